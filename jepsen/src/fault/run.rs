//! One run from an empty directory to a report: start, work under faults, heal, read everything,
//! judge.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla::clock;
use ottla::config::keys::broker_keys::BROKER_SESSION_TIMEOUT_MS;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;

use super::audit::Audit;
use super::cluster::{Cluster, ClusterOptions, make_dir};
use super::companion::{Companion, Findings};
use super::idle::Idle;
use super::keyed::Keyed;
use super::nemesis::{Nemesis, stop, supervise_nodes};
use super::network::NetworkKind;
use super::page::{self, Page};
use super::passing::{Habit, Passing};
use super::plan::{self, Fault, RunShape};
use super::recorder::Recorder;
use super::replicas;
use super::report::{Report, Result as Outcome};
use super::scenario::met;
use super::setup::{Setup, describe_build};
use super::shared::{Shared, TOPIC};
use super::topic::TopicShape;
use super::worker::Worker;
use super::workload::{Client, Workload, finish_queue, finish_transactions};
use crate::history::{self, Attempt, History, MicroOp};
use crate::rng::Rng;
use crate::txn::Thread;
use crate::{queue, transactions};

/// The timeouts for the cluster to start serving, to recover after a fault (which normally takes
/// two seconds), and to be read. A shorter one applies if something is already known to be wrong.
const START_WITHIN: Duration = Duration::from_mins(1);
pub(super) const RECOVER_WITHIN: Duration = Duration::from_secs(30);
const DRAIN_WITHIN: Duration = Duration::from_mins(1);
const LEFTOVERS_WITHIN: Duration = Duration::from_secs(10);
/// A cluster at rest must go this long without a call to the controller.
const QUIET_FOR: Duration = Duration::from_millis(500);
/// The number of clients that read everything at the end.
pub(super) const READER_COUNT: u64 = 2;
/// The number of clients with short-lived topics, for each habit.
const HABITS: [(Habit, usize); 3] = [
    (Habit::Use, 4),
    (Habit::Recreate, 4),
    (Habit::WriteSeldom, 10),
];
/// The pause between two attempts to write to a key.
const TRY_EVERY: Duration = Duration::from_millis(50);
const CONFIG: [&str; 2] = [
    "metadata.log.max.snapshot.interval.ms=2000",
    "log.cleaner.backoff.ms=300",
];
/// Most faults have to last for about one session of a broker, so the shorter it is, the more of
/// them a run has.
const SHORT_TIMEOUTS: [&str; 4] = [
    // A busy machine can stall a disk for longer than the default allows.
    "log.dir.stall.ms=4000",
    "broker.session.timeout.ms=1500",
    "broker.heartbeat.interval.ms=250",
    "replica.lag.time.max.ms=1500",
];

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The program whose `node start` is run.
    pub program: PathBuf,
    /// The program of an older release, for rolling upgrades.
    pub older: Option<PathBuf>,
    /// `ottla-fault` itself, which is its own guard.
    pub guard: PathBuf,
    /// How many nodes.
    pub nodes: usize,
    /// What clients do.
    pub workload: Workload,
    /// How long clients work.
    pub seconds: u64,
    /// Operations a second, all clients together.
    pub rate: u32,
    /// A scenario's name, or `random`.
    pub scenario: String,
    /// The kinds of faults that a mix may use.
    pub faults: Vec<Fault>,
    /// The seed, which reproduces the run's choices.
    pub seed: u64,
    /// The directory for the history, the report and the logs. It must be empty or not exist yet.
    pub out: PathBuf,
    /// Partitions of the topic.
    pub partitions: u32,
    /// Further replicated partitions, of which a few get a record now and then.
    pub idle_partitions: u32,
    /// Client threads.
    pub workers: u64,
    /// How links are cut. `None` chooses by what the faults need and the machine allows.
    pub network: Option<NetworkKind>,
    /// `KEY=VALUE` settings of all nodes.
    pub config: Vec<String>,
    /// Whether clients and nodes use TLS, SCRAM and ACLs.
    pub is_secure: bool,
    /// Whether the nodes keep their default timeouts instead of shortened ones.
    pub has_default_timeouts: bool,
    /// A program with further clients, whose verdict joins the report.
    pub beside: Option<PathBuf>,
}

/// Runs a workload under faults and judges it. All processes and links are gone when this returns,
/// but the directory stays.
///
/// # Errors
/// The run could not be carried out, so there is no verdict on the cluster.
pub fn run(options: &Options) -> Result<Report> {
    let setup = Setup::of(options)?;
    make_dir(&options.out)?;
    // Use stderr, because stdout is for the report. The line is only informative, so errors are
    // ignored.
    let _ = writeln!(
        io::stderr().lock(),
        "{}, seed {}: {} s on {} nodes; the report will be {}",
        options.scenario,
        options.seed,
        options.seconds,
        options.nodes,
        options.out.join("report.html").display()
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start a runtime")?;
    let local = LocalSet::new();
    local.block_on(&runtime, async {
        tokio::select! {
            report = carry_out(options, &setup) => report,
            signal = interrupted() => bail!(
                "the run was ended by {}; what it wrote is in {}",
                signal?,
                options.out.display()
            ),
        }
    })
}

async fn interrupted() -> Result<&'static str> {
    let mut term = signal(SignalKind::terminate()).context("listen for signals")?;
    let mut int = signal(SignalKind::interrupt()).context("listen for signals")?;
    tokio::select! {
        _ = term.recv() => Ok("SIGTERM"),
        _ = int.recv() => Ok("SIGINT"),
    }
}

async fn carry_out(options: &Options, setup: &Setup) -> Result<Report> {
    let mut rng = Rng::new(options.seed);
    let program = setup.lossy.as_ref().unwrap_or(&options.program);
    let mut build = describe_build(program)?;
    if let Some(older) = options.older.as_ref().filter(|_| setup.has_upgrades()) {
        build = format!("{build} and {}", describe_build(older)?);
    }
    let mut cluster = Cluster::start(cluster_options(options, setup))?;
    let recorder = Recorder::create(&options.out).context("create the history")?;
    let mut shared = Shared::new(
        cluster.addresses(),
        cluster.ids(),
        options.partitions,
        recorder,
    );
    let sets_expiration = |setting: &String| setting.starts_with("producer.id.expiration.ms=");
    shared.keeps_producers = !options.config.iter().any(sets_expiration);
    let shared = Rc::new(shared);
    let replication = options.nodes.min(3);
    let nodes_flush_on_ack = options.config.iter().any(|it| it == "flush.on.ack=true");
    let flushes_on_ack = nodes_flush_on_ack || setup.flushes_on_ack();
    let copies = i16::try_from(replication)?;
    let configs = [
        ("min.insync.replicas", if copies >= 3 { "2" } else { "1" }),
        (
            "flush.on.ack",
            if flushes_on_ack { "true" } else { "false" },
        ),
    ];
    let create = async {
        let topic = TopicShape {
            name: TOPIC,
            partitions: i32::try_from(options.partitions)?,
            replication: copies,
        };
        shared.create_topic(topic, &configs, START_WITHIN).await?;
        if options.workload == Workload::Queue {
            super::queue::prepare(&shared, copies, &configs, START_WITHIN).await?;
        }
        // With a generator of its own, a seed draws the same faults with and without idle
        // partitions.
        let idle_rng = Rng::new(!options.seed);
        Idle::create(
            Rc::clone(&shared),
            idle_rng,
            options.idle_partitions,
            copies,
            &configs,
            START_WITHIN,
        )
        .await
    };
    let idle = tokio::select! {
        created = create => {
            created.with_context(|| format!("node-N.log in {} may tell", options.out.display()))?
        }
        ended = await_node_exit(&mut cluster) => bail!("{}", ended?),
    };
    let keyed = Keyed::new(Rc::clone(&shared), rng.fork(), copies, &configs);
    let habits = HABITS.iter();
    let habits = habits.flat_map(|(habit, count)| std::iter::repeat_n(*habit, *count));
    let passing = (1..).zip(habits).map(|(number, habit)| {
        Passing::new(
            Rc::clone(&shared),
            rng.fork(),
            number,
            habit,
            copies,
            configs.to_vec(),
        )
    });
    let mut beside = Beside {
        keyed,
        idle,
        passing: passing.collect(),
    };
    let mut followers = JoinSet::new();
    for &address in shared.addresses.values() {
        followers.spawn_local(Rc::clone(&shared).follow(address));
    }
    let companion = match &options.beside {
        Some(program) => Some(Rc::new(Companion::start(program, options, &shared).await?)),
        None => None,
    };
    if shared
        .become_whole(replication, START_WITHIN)
        .await
        .is_none()
    {
        bail!("the partitions have no leaders or not all replicas in sync");
    }

    let cluster = Rc::new(RefCell::new(cluster));
    let audit = Audit::start(&shared, &cluster, &mut followers);
    let began = clock::uptime();
    shared.view.borrow_mut().forget_changes(began);
    shared
        .until
        .set(began + Duration::from_secs(options.seconds));
    let work = async {
        let (faults, clients) = work(
            options,
            setup,
            &shared,
            &cluster,
            companion.clone(),
            &mut rng,
        )
        .await?;
        let worked = clock::uptime().saturating_sub(began);
        let recovered = shared.become_whole(replication, patience(&shared)).await;
        anyhow::Ok((faults, clients, worked, recovered))
    };
    let (work, ()) = tokio::join!(work, beside.run());
    let (faults, clients, worked, recovered) = work?;
    let within = match recovered {
        Some(_) => DRAIN_WITHIN,
        None => LEFTOVERS_WITHIN,
    };
    let now = clock::uptime();
    let reading = async {
        if options.workload.has_transactions() {
            let reader = thread(options, options.workers);
            finish_transactions(clients, &shared, reader, patience(&shared)).await;
            return Ok(());
        }
        read_everything(options, &shared, now + within, &mut rng).await?;
        if options.workload == Workload::Queue {
            finish_queue(clients, &shared, patience(&shared)).await;
        }
        anyhow::Ok(())
    };
    let finishing = beside.finish(now + within.min(patience(&shared)));
    tokio::join!(reading, finishing).0?;
    let findings = match companion {
        Some(companion) => companion.finish().await?,
        None => Findings::default(),
    };
    supervise_nodes(&shared, &cluster)?;
    let mut met = cluster.borrow().met();
    let is_whole = match recovered {
        Some(_) => shared.become_whole(replication, RECOVER_WITHIN).await,
        None => None,
    };
    if is_whole.is_some() {
        // Only lossy nodes have a relay that sees calls.
        if setup.lossy.is_some() && !options.is_secure {
            check_quiet(&shared, &cluster).await?;
        }
        compare_replicas(&shared, &cluster, replication, &beside).await?;
    } else if shared.problems.borrow().is_empty() {
        shared.problem(unrecovered_problem());
    }

    followers.shutdown().await;
    supervise_nodes(&shared, &cluster)?;
    let is_audited = audit.finish();
    let edn = shared.recorder.borrow_mut().finish();
    let edn = edn.context("write the history")?;
    let history = History::read(&edn).context("read the history back")?;
    let verdict = options.workload.check(&history);
    let view = shared.view.borrow();
    met.extend(shared.met.borrow().iter());
    met.extend(cluster.borrow().network().met());
    met.extend(transactions::events(&history));
    met.extend(queue::events(&history));
    met.insert(met::LEADER_CHANGE, view.leader_changes);
    met.insert(met::UNCLEAR_AND_WRITTEN, count_unclear_writes(&history));
    let is_met = |event: &&str| met.get(event).is_some_and(|count| *count > 0);
    let must_meet = setup.must_meet.iter().copied();
    let mut not_covered: Vec<_> = must_meet.filter(|event| !is_met(event)).collect();
    not_covered.extend((!is_audited).then_some("a metadata log without a gap"));
    if findings.is_inconclusive() {
        not_covered.push("the events that the program of --beside names");
    }
    let mut problems = shared.problems.borrow().clone();
    problems.extend(findings.problems);
    let report = Report {
        result: Outcome::of(&verdict, &problems, &not_covered),
        workload: options.workload.stored_name().to_owned(),
        scenario: options.scenario.clone(),
        seed: options.seed,
        build,
        nodes: options.nodes,
        clients: options.workers,
        rate: options.rate,
        network: setup.network.to_string(),
        has_lossy_disks: setup.lossy.is_some(),
        flushes_on_ack,
        missing: setup.missing.clone(),
        worked_ms: millis(worked),
        faults,
        met,
        epoch_rises: view.epoch_rises,
        out_of_range: *shared.out_of_range.borrow(),
        recovered_ms: recovered.map(millis),
        problems,
        not_covered,
        beside: findings.notes,
        verdict,
    };
    let recorder = shared.recorder.borrow();
    let changes = view.changes.iter().map(|(at, position, state)| {
        let since = at.saturating_sub(recorder.started());
        (since, *position, state.clone())
    });
    let page = Page {
        report: &report,
        history: &history,
        nemesis_steps: recorder.nemesis_steps(),
        changes: &changes.collect::<Vec<_>>(),
        nodes: shared.addresses.len(),
        partitions: shared.keys.len(),
        end: page::end(&history),
    };
    fs::write(options.out.join("report.html"), page.html()).context("write the report")?;
    let path = options.out.join("report.json");
    let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    serde_json::to_writer_pretty(file, &report).context("write the report")?;
    fs::write(options.out.join("report.txt"), report.to_string()).context("write the report")?;
    // Keep the nodes' data only for an invalid run, where they are needed to find the cause.
    if report.result != Outcome::Invalid
        && let Some(cluster) = Rc::into_inner(cluster)
    {
        cluster.into_inner().remove_data()?;
    }
    Ok(report)
}

/// How long to wait for work that the faults have delayed. It is shorter once a problem is known.
pub(super) fn patience(shared: &Shared) -> Duration {
    if shared.problems.borrow().is_empty() {
        RECOVER_WITHIN
    } else {
        LEFTOVERS_WITHIN
    }
}

/// The problem to report for a cluster that does not recover.
pub(super) fn unrecovered_problem() -> String {
    let within = RECOVER_WITHIN.as_secs();
    format!("the cluster was not whole {within} s after the last fault")
}

/// Waits until a node exits by itself, and returns a message with its error.
async fn await_node_exit(cluster: &mut Cluster) -> Result<String> {
    loop {
        if let Some(last_words) = cluster.last_words()? {
            return Ok(last_words);
        }
        sleep(TRY_EVERY).await;
    }
}

/// How many values were read whose sends had no clear outcome.
fn count_unclear_writes(history: &History) -> u64 {
    let attempts = history.attempts().iter();
    let polled = attempts.clone().flat_map(Attempt::polled);
    let read: HashSet<_> = polled
        .flat_map(|(_, records)| records)
        .map(|record| record.value)
        .collect();
    let unclear = attempts.filter(|attempt| attempt.outcome == history::Outcome::Info);
    let sent = unclear
        .flat_map(Attempt::micro_ops)
        .filter(|micro_op| match micro_op {
            MicroOp::Send { value, .. } => read.contains(value),
            MicroOp::Poll(_) => false,
        });
    sent.count().try_into().unwrap_or(u64::MAX)
}

/// Checks that an intact cluster without clients goes quiet, so that brokers send the controller
/// nothing but heartbeats.
async fn check_quiet(shared: &Shared, cluster: &RefCell<Cluster>) -> Result<()> {
    let calls = || cluster.borrow().met().get(met::CALL).copied();
    let until = clock::uptime() + LEFTOVERS_WITHIN;
    while clock::uptime() < until {
        let before = calls();
        sleep(QUIET_FOR).await;
        supervise_nodes(shared, cluster)?;
        if calls() == before {
            return Ok(());
        }
    }
    shared.problem("brokers keep calling the controller although nothing happens".to_owned());
    Ok(())
}

/// Stops all nodes and checks that their logs are the same.
async fn compare_replicas(
    shared: &Shared,
    cluster: &RefCell<Cluster>,
    replication: usize,
    beside: &Beside,
) -> Result<()> {
    let ids = cluster.borrow().ids();
    if !stop(shared, cluster, &ids).await? {
        return Ok(());
    }
    let data = cluster.borrow().data_dirs();
    for difference in replicas::differences(&data, TOPIC, &shared.keys, replication)? {
        shared.problem(difference);
    }
    beside.idle.check(&data)?;
    beside.keyed.check(&data)
}

/// The topics beside that of the log workload, and their clients.
#[derive(Debug)]
struct Beside {
    keyed: Keyed,
    idle: Idle,
    passing: Vec<Passing>,
}

impl Beside {
    async fn run(&mut self) {
        let mut running = JoinSet::new();
        for mut topic in self.passing.drain(..) {
            running.spawn_local(async move {
                topic.run().await;
                topic
            });
        }
        tokio::join!(self.keyed.run(), self.idle.run());
        self.passing = running.join_all().await;
    }

    /// Runs the final checks, once all faults are healed.
    async fn finish(&mut self, until: Duration) {
        let mut running = JoinSet::new();
        for mut topic in self.passing.drain(..) {
            running.spawn_local(async move { topic.finish(until).await });
        }
        tokio::join!(self.keyed.finish(until), self.idle.finish(until));
        running.join_all().await;
    }
}

/// The settings of all nodes. A later one overrides an earlier one.
fn node_config(options: &Options) -> Vec<String> {
    let mut config = CONFIG.to_vec();
    if !options.has_default_timeouts {
        config.extend(SHORT_TIMEOUTS);
    }
    config.extend(options.workload.config());
    let config = config.into_iter().map(str::to_owned);
    config.chain(options.config.iter().cloned()).collect()
}

/// The time after which the nodes of this run replace a silent broker.
fn session(options: &Options) -> Result<Duration> {
    let config = node_config(options);
    let mut latest_first = config.iter().rev();
    let set = latest_first.find_map(|pair| pair.strip_prefix("broker.session.timeout.ms="));
    let millis = set.or(BROKER_SESSION_TIMEOUT_MS.default);
    let millis = millis.and_then(|text| text.parse().ok());
    let millis = millis.context("broker.session.timeout.ms must be a number of milliseconds")?;
    Ok(Duration::from_millis(millis))
}

fn cluster_options(options: &Options, setup: &Setup) -> ClusterOptions {
    ClusterOptions {
        program: options.program.clone(),
        older: options.older.clone(),
        has_spare: setup.needs_a_spare(),
        guard: options.guard.clone(),
        nodes: options.nodes,
        network: setup.network,
        lossy: setup.lossy.clone(),
        has_relays: !options.is_secure,
        controllers: Vec::new(),
        own_config: BTreeMap::new(),
        faketime: setup.faketime.clone(),
        config: node_config(options),
        is_secure: options.is_secure,
        dir: options.out.clone(),
    }
}

/// Runs the clients and the nemesis until the time is over and the last operation has ended.
async fn work(
    options: &Options,
    setup: &Setup,
    shared: &Rc<Shared>,
    cluster: &Rc<RefCell<Cluster>>,
    companion: Option<Rc<Companion>>,
    rng: &mut Rng,
) -> Result<(BTreeMap<&'static str, u64>, Vec<Client>)> {
    let shape = RunShape {
        total: Duration::from_secs(options.seconds),
        nodes: options.nodes,
        keys: u64::from(options.partitions),
        session: session(options)?,
    };
    let nemesis = Nemesis {
        shared: Rc::clone(shared),
        cluster: Rc::clone(cluster),
        companion,
        rng: rng.fork(),
        replication: options.nodes.min(3),
        order: cluster.borrow().ids(),
        is_whole: true,
        has_seen_line: false,
        is_downgraded: false,
        done: BTreeMap::new(),
        homes: Vec::new(),
        log_ends: BTreeMap::new(),
    };
    let nemesis = nemesis.run(plan::draw(&shape, &setup.scenarios, rng));
    let pace = Rc::new(Pace::new(Rc::clone(shared), options.rate));
    let mut workers = JoinSet::new();
    for number in 0..options.workers {
        let mut worker = Client::new(
            options.workload,
            shared,
            thread(options, number),
            rng.fork(),
        );
        let pace = Rc::clone(&pace);
        workers.spawn_local(async move {
            while pace.turn().await {
                worker.step().await;
            }
            worker
        });
    }
    let done = nemesis.await?;
    let mut clients = Vec::new();
    while let Some(worker) = workers.join_next().await {
        clients.push(worker.context("a client ended early")?);
    }
    Ok((done, clients))
}

/// The workers have the first thread numbers, and the final readers have the following ones.
fn thread(options: &Options, number: u64) -> Thread {
    let count = options.workers + READER_COUNT;
    Thread { number, count }
}

/// After the faults, writes one value to every key and reads every key completely.
async fn read_everything(
    options: &Options,
    shared: &Rc<Shared>,
    until: Duration,
    rng: &mut Rng,
) -> Result<()> {
    let threads = options.workers + READER_COUNT;
    let mut readers: Vec<_> = (options.workers..threads)
        .map(|number| Worker::new(Rc::clone(shared), number, threads, rng.fork()))
        .collect();
    if let Some(writer) = readers.first_mut() {
        for &key in &shared.keys {
            while !writer.send_one(key).await {
                if clock::uptime() >= until {
                    shared.problem(format!(
                        "partition {} takes no values after the faults",
                        key.0
                    ));
                    break;
                }
                sleep(TRY_EVERY).await;
            }
        }
    }
    let mut draining = JoinSet::new();
    for mut reader in readers {
        draining.spawn_local(async move { reader.drain(until).await });
    }
    while let Some(drained) = draining.join_next().await {
        if !drained.context("a reader ended early")? {
            shared.problem("not everything could be read after the faults".to_owned());
        }
    }
    Ok(())
}

/// Paces operations at a steady rate. Missed turns are not made up later.
#[derive(Debug)]
struct Pace {
    between: Duration,
    next: RefCell<Duration>,
    shared: Rc<Shared>,
}

impl Pace {
    fn new(shared: Rc<Shared>, rate: u32) -> Self {
        Self {
            between: Duration::from_secs(1) / rate.max(1),
            next: RefCell::new(clock::uptime()),
            shared,
        }
    }

    /// Waits for a turn; false when the run is over.
    async fn turn(&self) -> bool {
        let now = clock::uptime();
        let due = {
            let mut next = self.next.borrow_mut();
            let due = (*next).max(now);
            *next = due + self.between;
            due
        };
        sleep(due.saturating_sub(now)).await;
        !self.shared.is_over()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
