//! One cell of the sweep: give a node its role and its fault, watch the writes and the cluster's
//! health, cure it, and read everything.
//!
//! Nothing is read before the cure, so the checker counts an acknowledged record as lost unless the
//! final reads return it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use ottla::clock;
use ottla::telemetry::problems::Problem;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{Defect, Programs, Role};
use crate::fault::cluster::{Cluster, ClusterOptions, make_dir};
use crate::fault::nemesis::{stop, supervise_nodes};
use crate::fault::network::NetworkKind;
use crate::fault::plan::{Disk, Traffic};
use crate::fault::recorder::Recorder;
use crate::fault::shared::{Shared, TOPIC};
use crate::fault::topic::TopicShape;
use crate::fault::worker::Worker;
use crate::fault::workload::Workload;
use crate::history::{Datum, History, Key};
use crate::log::Word;
use crate::rng::Rng;

/// The longest time for which a partition may acknowledge nothing.
const STALL_MAX: Duration = Duration::from_secs(15);
/// The delay before the first health check. It exceeds a broker's session, so that a transient
/// report does not count.
const SETTLED_AFTER: Duration = Duration::from_secs(12);
const NAMED_WITHIN: Duration = Duration::from_secs(30);
/// The limit for each step before the fault and after the cure. A slow broker stays sidelined for
/// 30 s.
const STEP_WITHIN: Duration = Duration::from_mins(1);
const WRITE_EVERY: Duration = Duration::from_millis(200);
const TRY_EVERY: Duration = Duration::from_millis(500);

/// The first broker is the faulty node, unless the first separate controller is.
const BROKERS: [i32; 3] = [1, 2, 3];
const CONTROLLERS: [i32; 3] = [4, 5, 6];
/// The other end of a cut. It leads the quorum if the faulty node does not.
const PARTNER: i32 = 2;
const PARTITIONS: u32 = 3;
/// Each partition has a writer, and each of the two final reads has a client.
const CLIENTS: u64 = PARTITIONS as u64 + 2;
/// The settings that a node may miss. Without the first one, it would delete records of
/// [`OLD_AGE`].
const SETTINGS: [&str; 2] = [
    "log.retention.ms=-1",
    "delete.topic.retention.ms=2592000000",
];
const OLD_AGE: Duration = Duration::from_hours(30 * 24);
/// Kafka's code for the settings of a topic.
const TOPIC_RESOURCE: i8 = 2;

/// The result of a cell.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) acknowledged: u64,
    /// The longest time for which a partition acknowledged nothing during the fault.
    pub(super) stall: Duration,
    /// The expected codes whose problems named the faulty node.
    pub(super) codes: BTreeSet<String>,
    pub(super) failures: Vec<String>,
}

#[derive(serde::Deserialize)]
struct Health {
    problems: Vec<Problem>,
}

struct Cell<'a> {
    programs: &'a Programs,
    dir: &'a Path,
    role: Role,
    defect: Defect,
    faulty: i32,
    cluster: RefCell<Cluster>,
    shared: Rc<Shared>,
    row: RefCell<Row>,
}

/// Runs a cell on this thread. The nodes' data stay in `dir` only if it fails.
pub(super) fn run(programs: &Programs, role: Role, defect: Defect, dir: &Path) -> Result<Row> {
    let cell = Cell::start(programs, role, defect, dir)?;
    let shared = &cell.shared;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let outcome = runtime.block_on(async {
        let following = shared
            .addresses
            .values()
            .map(|at| Rc::clone(shared).follow(*at));
        tokio::select! {
            outcome = cell.carry_out() => outcome,
            _ = join_all(following) => Ok(()),
        }
    });
    drop(runtime);
    supervise_nodes(shared, &cell.cluster)?;
    let history = History::read(&shared.recorder.borrow_mut().finish()?)?;
    let verdict = Workload::W1.check(&history);
    fs::write(dir.join("report.txt"), verdict.to_string())?;
    let mut row = cell.row.take();
    row.failures = shared.problems.take();
    if let Err(error) = outcome {
        row.failures.push(format!("{error:#}"));
    } else if verdict.verdict != Word::Valid {
        row.failures
            .push("the history is not valid: see report.txt".to_owned());
    }
    if row.failures.is_empty() {
        cell.cluster.into_inner().remove_data()?;
    }
    Ok(row)
}

impl<'a> Cell<'a> {
    fn start(programs: &'a Programs, role: Role, defect: Defect, dir: &'a Path) -> Result<Self> {
        make_dir(dir)?;
        let (faulty, controllers) = match role {
            Role::SeparateController => (CONTROLLERS[0], CONTROLLERS.to_vec()),
            _ => (BROKERS[0], Vec::new()),
        };
        let mut own_config = BTreeMap::new();
        if defect == Defect::MissingSettings {
            let others = BROKERS
                .iter()
                .chain(&controllers)
                .filter(|id| **id != faulty);
            own_config.extend(others.map(|id| (*id, SETTINGS.as_slice())));
        }
        let cluster = Cluster::start(ClusterOptions {
            program: programs.ottla.clone(),
            older: None,
            guard: programs.harness.clone(),
            nodes: BROKERS.len() + controllers.len(),
            controllers,
            has_spare: defect == Defect::Clone,
            network: NetworkKind::Namespaces,
            lossy: (defect == Defect::SlowDisk).then(|| programs.harness.clone()),
            has_relays: false,
            faketime: programs
                .faketime
                .clone()
                .filter(|_| matches!(defect, Defect::Clock(_))),
            // Timeouts keep their defaults, because setting them delays or disables what the
            // checkups do.
            config: vec!["log.retention.check.interval.ms=1000".to_owned()],
            own_config,
            is_secure: false,
            dir: dir.to_owned(),
        })?;
        let mut addresses = cluster.addresses();
        addresses.retain(|id, _| BROKERS.contains(id));
        let mut shared = Shared::new(
            addresses,
            BROKERS.into(),
            PARTITIONS,
            Recorder::create(dir)?,
        );
        if defect == Defect::MissingSettings {
            shared.record_age = OLD_AGE;
        }
        Ok(Self {
            programs,
            dir,
            role,
            defect,
            faulty,
            cluster: RefCell::new(cluster),
            shared: Rc::new(shared),
            row: RefCell::default(),
        })
    }

    async fn carry_out(&self) -> Result<()> {
        let client =
            |number| Worker::new(Rc::clone(&self.shared), number, CLIENTS, Rng::new(number));
        let mut writers: Vec<_> = self
            .shared
            .keys
            .iter()
            .map(|key| (*key, client(key.0)))
            .collect();
        self.create_topic().await.context("before the fault")?;
        self.write_during(&mut writers, sleep(TRY_EVERY)).await;
        self.assign_role().await.context("before the fault")?;

        self.inject()?;
        let (named, stall) = tokio::select! {
            watched = self.write_during(&mut writers, self.watch_health()) => watched,
            Err(error) = self.sustain() => return Err(error),
        };
        self.row.borrow_mut().stall = stall;
        if let Err(error) = named {
            self.shared.problem(format!("{error:#}"));
        }

        self.cure().await?;
        let (whole, _) = self.write_during(&mut writers, self.become_whole()).await;
        whole.context("after the cure")?;
        let is_read = client(CLIENTS - 2).drain(clock::uptime() + STALL_MAX).await;
        ensure!(is_read, "not all records can be read after the cure");
        // If the node has lost records or metadata, that shows only once it leads.
        let visit = self.lead(self.faulty, [BROKERS[0]; 3]).await;
        visit.context("after the cure")?;
        let is_read = client(CLIENTS - 1).drain(clock::uptime() + STALL_MAX).await;
        ensure!(
            is_read,
            "not all records can be read once the cured node leads"
        );
        Ok(())
    }

    async fn create_topic(&self) -> Result<()> {
        let flushes = (self.defect == Defect::SlowDisk).to_string();
        let configs = [("min.insync.replicas", "2"), ("flush.on.ack", &flushes)];
        let topic = TopicShape {
            name: TOPIC,
            partitions: PARTITIONS.try_into()?,
            replication: BROKERS.len().try_into()?,
        };
        self.shared
            .create_topic(topic, &configs, STEP_WITHIN)
            .await?;
        self.become_whole().await
    }

    async fn assign_role(&self) -> Result<()> {
        match self.role {
            Role::Controller | Role::SeparateController => self.lead(self.faulty, BROKERS).await,
            Role::Leader => self.lead(PARTNER, BROKERS).await,
            Role::Follower => self.lead(PARTNER, BROKERS.map(|id| id.max(PARTNER))).await,
        }
    }

    async fn become_whole(&self) -> Result<()> {
        let whole = self.shared.become_whole(BROKERS.len(), STEP_WITHIN).await;
        whole
            .map(drop)
            .with_context(|| format!("not all replicas are in sync within {STEP_WITHIN:?}"))
    }

    /// Moves the leadership of the quorum and of each partition. A request that fails is repeated.
    async fn lead(&self, controller: i32, leaders: [i32; 3]) -> Result<()> {
        let shared = &self.shared;
        let until = clock::uptime() + STEP_WITHIN;
        let homes = leaders.map(|leader| {
            let mut replicas = BROKERS.to_vec();
            replicas.sort_by_key(|id| *id != leader);
            replicas
        });
        let leader_of = |key: &Key| shared.view.borrow().leader(*key);
        while !shared.keys.iter().map(leader_of).eq(leaders.map(Some)) {
            ensure!(
                clock::uptime() < until,
                "the partitions do not get the leaders {leaders:?}"
            );
            let _ = shared.move_to(TOPIC, &homes).await;
            let _ = shared.elect_preferred().await;
            sleep(TRY_EVERY).await;
        }
        while shared.view.borrow().controller != Some(controller) {
            ensure!(
                clock::uptime() < until,
                "node {controller} does not become the controller"
            );
            self.ottla(&["quorum", "transfer", &controller.to_string()])
                .await?;
            sleep(TRY_EVERY).await;
        }
        Ok(())
    }

    /// Writes until `work` is done and each partition has acknowledged a later record. Also returns
    /// the longest stall.
    async fn write_during<T>(
        &self,
        writers: &mut [(Key, Worker)],
        work: impl Future<Output = T>,
    ) -> (T, Duration) {
        self.shared.until.set(Duration::MAX);
        let work = async {
            let done = work.await;
            self.shared.until.set(clock::uptime());
            done
        };
        let writing = writers
            .iter_mut()
            .map(|(key, writer)| self.write(*key, writer));
        let (done, stalls) = tokio::join!(work, join_all(writing));
        (done, stalls.into_iter().max().unwrap_or_default())
    }

    async fn write(&self, key: Key, writer: &mut Worker) -> Duration {
        let mut since = clock::uptime();
        let mut stall = Duration::ZERO;
        loop {
            let is_last = clock::uptime() >= self.shared.until.get();
            let is_acknowledged = writer.send_one(key).await;
            stall = stall.max(clock::uptime().saturating_sub(since));
            if stall > STALL_MAX {
                self.shared.problem(format!(
                    "partition {} acknowledged nothing for {STALL_MAX:?}",
                    key.0
                ));
            }
            sleep(WRITE_EVERY).await;
            if is_acknowledged {
                since = clock::uptime();
                self.row.borrow_mut().acknowledged += 1;
            }
            if is_last && (is_acknowledged || stall > STALL_MAX) {
                return stall;
            }
        }
    }

    fn inject(&self) -> Result<()> {
        self.record("fault");
        let mut cluster = self.cluster.borrow_mut();
        let id = self.faulty;
        match self.defect {
            Defect::Closed(port, direction, how) => {
                cluster.network().close(id, port, direction, how)
            }
            Defect::CutPair => {
                cluster.network().cut(id, PARTNER, Traffic::Everything)?;
                cluster.network().cut(PARTNER, id, Traffic::Everything)
            }
            Defect::SlowDisk => cluster.set_disk_fault(id, Some(Disk::SlowSyncs)),
            Defect::Clock(seconds) => cluster.set_clock(id, seconds),
            Defect::Clone => cluster.start_clone(id),
            // `sustain` makes the node limp, and the settings have been missing since its start.
            Defect::Limping | Defect::MissingSettings => Ok(()),
        }
    }

    /// Does the work that a fault needs for as long as it lasts.
    async fn sustain(&self) -> Result<()> {
        loop {
            match self.defect {
                Defect::Limping => {
                    self.cluster.borrow_mut().pause(self.faulty)?;
                    sleep(Duration::from_millis(450)).await;
                    self.cluster.borrow_mut().resume(self.faulty)?;
                    sleep(Duration::from_millis(50)).await;
                }
                // The quorum uses its disk only when the metadata change.
                Defect::SlowDisk => {
                    let value = (OLD_AGE + clock::uptime()).as_millis().to_string();
                    let change = [("retention.ms", Some(value.as_str()))];
                    let _ = self.shared.configure(TOPIC_RESOURCE, TOPIC, &change).await;
                    sleep(2 * TRY_EVERY).await;
                }
                _ => return Ok(()),
            }
        }
    }

    async fn cure(&self) -> Result<()> {
        self.record("cure");
        if self.defect == Defect::MissingSettings {
            stop(&self.shared, &self.cluster, &[self.faulty]).await?;
            self.cluster.borrow_mut().configure(self.faulty, &SETTINGS);
        }
        let mut cluster = self.cluster.borrow_mut();
        if let Ok(clone) = cluster.spare()
            && !cluster.has_ended(clone)?
        {
            self.shared.problem("the clone has not exited".to_owned());
            cluster.kill(clone)?;
        }
        cluster.mend()
    }

    /// Waits until the problems with the expected codes name the faulty node and no intact one.
    async fn watch_health(&self) -> Result<()> {
        let until = clock::uptime() + NAMED_WITHIN;
        let expected = self.defect.codes(self.role);
        sleep(SETTLED_AFTER).await;
        loop {
            let printed = self.ottla(&["cluster", "health", "--json"]).await?;
            fs::write(self.dir.join("health.json"), &printed)?;
            let Health { mut problems } =
                serde_json::from_slice(&printed).context("parse health.json")?;
            problems.retain(|it| it.known_code().is_some_and(|code| expected.contains(&code)));
            let mut named: BTreeSet<_> = problems.iter().flat_map(affected_nodes).collect();
            if self.defect == Defect::CutPair {
                named.remove(&PARTNER);
            }
            if named.iter().eq([&self.faulty]) {
                problems.retain(|it| affected_nodes(it).any(|id| id == self.faulty));
                self.row.borrow_mut().codes = problems.into_iter().map(|it| it.code).collect();
                return Ok(());
            }
            ensure!(
                clock::uptime() < until,
                "the expected problems name the nodes {named:?} instead of node {}: see health.json",
                self.faulty
            );
            sleep(2 * TRY_EVERY).await;
        }
    }

    /// Runs a command against an intact broker, and returns its output whatever its exit code is.
    async fn ottla(&self, words: &[&str]) -> Result<Vec<u8>> {
        let (_, broker) = self
            .shared
            .addresses
            .last_key_value()
            .context("no broker")?;
        let mut command = Command::new(&self.programs.ottla);
        command.env_clear().env("OTTLA_PROFILE", "").args(words);
        command.args(["--timeout", "5s", "--bootstrap", &broker.to_string()]);
        let output = spawn_blocking(move || command.output()).await?;
        Ok(output.context("run ottla")?.stdout)
    }

    /// Records a step with the wall clock's time, by which it can be found in the nodes' logs.
    fn record(&self, step: &'static str) {
        let now = Datum::Int(clock::wall().as_millis());
        self.shared.recorder.borrow_mut().nemesis(step, now);
    }
}

fn affected_nodes(problem: &Problem) -> impl Iterator<Item = i32> {
    problem
        .affects
        .iter()
        .filter_map(|it| match it.split_once(':')? {
            ("node" | "broker", id) => id.parse().ok(),
            _ => None,
        })
}
