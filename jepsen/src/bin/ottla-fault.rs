//! `ottla-fault`: runs nodes under faults.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use ottla::node::Disks;
use ottla_jepsen::fault::{self, Fault, NetworkKind, Workload};
use ottla_jepsen::history::History;
use ottla_jepsen::load;
use ottla_jepsen::log::Word;
use ottla_jepsen::lossy::LossyDisk;
use ottla_jepsen::sim;

/// Nothing is wrong.
const VALID: u8 = 0;
/// Something is wrong.
const INVALID: u8 = 1;
/// The run could not be carried out, or the file could not be read.
const NOT_RUN: u8 = 2;
/// Nothing is wrong, and too little happened to tell.
const MET_TOO_LITTLE: u8 = 3;

#[derive(Parser)]
#[command(name = "ottla-fault", version = ottla::VERSION, about = "Runs ottla nodes under faults")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run `ottla` on a disk that loses what was not synced when the process dies.
    LossyNode {
        #[command(flatten)]
        disk: DiskArguments,
        /// The last process died alone: what it wrote is there
        #[arg(long)]
        keep_cache: bool,
        /// Some of what is written is durable before its sync, in no order
        #[arg(long)]
        write_back: bool,
        /// Listen here for other nodes and pass their calls on to the same port of 127.0.0.2, as
        /// the orders on stdin say
        #[arg(long, value_name = "HOST:PORT")]
        relay: Option<SocketAddr>,
        /// What `ottla` is told, for example `node start --data LIVE/data`.
        #[arg(last = true, required = true)]
        arguments: Vec<OsString>,
    },
    /// Make the live directory what a power cut would leave now; the node must be down.
    PowerCut {
        #[command(flatten)]
        disk: DiskArguments,
    },
    /// Run a workload under faults and judge it. Exit code 0: valid, 1: not, 2: it could not be
    /// run, 3: inconclusive.
    #[command(alias = "w1")]
    Run(RunArguments),
    /// Give one node each fault in each role, as root. Exit code 0: all cells passed, 1: not, 2: it
    /// could not be run.
    Sweep(fault::Sweep),
    /// Say what scenarios there are.
    List,
    /// Run histories of a simulated cluster and judge each. Exit code 0: all valid, 1: not.
    Sim(SimArguments),
    /// Run histories of tiered storage and backups over a store that fails and lies. Exit code 0:
    /// all valid, 1: not.
    Tiering(SimArguments),
    /// Run histories of a simulated cluster whose disks also damage files. Exit code 0: all valid,
    /// 1: not.
    Disks(SimArguments),
    /// Run histories of a simulated cluster in racks, whose nodes also die for good. Exit code 0:
    /// all valid, 1: not.
    Healing(SimArguments),
    /// Run histories of simulated consumer groups and judge each. Exit code 0: all valid, 1: not.
    Groups(SimArguments),
    /// Run histories of a simulated share group and judge each. Exit code 0: all valid, 1: not.
    Queues(SimArguments),
    /// Run histories of a simulated schedule topic and judge each. Exit code 0: all valid, 1: not.
    Schedules(SimArguments),
    /// Run histories of simulated transactions and judge each. Exit code 0: all valid, 1: not.
    Transactions(SimArguments),
    /// Check every short history of one partition. Exit code 0: all valid, 1: not.
    Exhaustive {
        /// The most writes, faults and ends of timers in a history of three replicas
        #[arg(long, default_value_t = 3)]
        cost: usize,
        /// Check only partitions with this many replicas
        #[arg(long)]
        replicas: Option<usize>,
    },
    /// Drive many consumer groups as the orders on stdin say: find, join, hold SECONDS, lose NODE,
    /// back, check.
    GroupsLoad(GroupsLoadArguments),
    /// Judge a history again, by the rules of its workload: `*.edn` or `*.jsonl`. It holds what
    /// clients saw, not what a run has met nor what replicas hold. Exit code 0: valid, 1: not, 2:
    /// it could not be read, 3: inconclusive.
    Check {
        /// The file.
        history: PathBuf,
        /// The whole verdict as JSON
        #[arg(long)]
        json: bool,
    },
    /// Remove what a run made when its end of the pipe closes.
    #[command(name = fault::guard::SUBCOMMAND, hide = true)]
    Guard,
}

#[derive(Subcommand)]
enum RunCommand {
    /// Play the life of a cluster with a store and a standby. Exit code 0: all lifetimes are valid,
    /// 1: not, 2: they could not be run.
    Lifetime(Box<fault::Lifetime>),
}

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
struct RunArguments {
    #[command(subcommand)]
    command: Option<RunCommand>,
    /// What is done: a name of `ottla-fault list`, or random
    #[arg(default_value = fault::scenario::RANDOM)]
    scenario: String,
    /// What clients do: log (sends and polls), transactions, copy (an exactly-once copy through
    /// three groups), queue (a share group)
    #[arg(long, default_value = "log")]
    workload: Workload,
    /// How many nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// How long clients work
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Operations a second, all clients together
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// What may happen in random: kill, pause, cut, loss, delay, calls, power, disk, clock,
    /// maintenance, move, upgrade, damage [default: all]
    #[arg(long, value_delimiter = ',')]
    faults: Option<Vec<Fault>>,
    /// Repeats the choices of a run, not what comes of them [default: a new one, which is printed]
    #[arg(long)]
    seed: Option<u64>,
    /// Where history, report and logs go [default: ottla-fault-SEED]
    #[arg(long)]
    out: Option<PathBuf>,
    /// Partitions of the topic
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1000))]
    partitions: u32,
    /// Further replicated partitions that are mostly idle: a few of them get a record now and then
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=100_000))]
    idle_partitions: u32,
    /// Client threads [default: 100 for log, 20 for transactions, 10 for copy, 40 for queue]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    workers: Option<u64>,
    /// How links are cut: namespaces (root), proxies, or plain for no cuts
    /// [default: what is needed and allowed]
    #[arg(long)]
    network: Option<NetworkKind>,
    /// A setting of all nodes (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<String>,
    /// Use TLS on every port, SCRAM for clients, a shared secret for nodes, and ACLs
    #[arg(long)]
    secure: bool,
    /// Keep the nodes' default timeouts. Faults then last longer, because they follow the brokers'
    /// session
    #[arg(long)]
    default_timeouts: bool,
    /// Run this program with further clients during the faults, and add its verdict to the report
    /// (see jepsen/README.md)
    #[arg(long, value_name = "PROGRAM", conflicts_with = "secure")]
    beside: Option<PathBuf>,
    /// The program to run [default: `ottla` beside this one]
    #[arg(long, env = "OTTLA_BIN")]
    ottla: Option<PathBuf>,
    /// `ottla` of an older release, for rolling upgrades
    #[arg(long, value_name = "PROGRAM")]
    older: Option<PathBuf>,
}

#[derive(clap::Args)]
struct SimArguments {
    /// How many seeds
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Faults and client operations in a history, about
    #[arg(long, default_value_t = 300)]
    events: usize,
    /// Histories at a time [default: one for each processor]
    #[arg(long)]
    threads: Option<usize>,
    /// Run each seed twice and compare
    #[arg(long)]
    twice: bool,
    /// End with the first history that breaks a rule, and look for no shorter one
    #[arg(long)]
    until_broken: bool,
    /// Where to write what happened in the shortest failing histories, step by step
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(clap::Args)]
struct GroupsLoadArguments {
    /// Nodes to ask first
    #[arg(long, value_delimiter = ',', required = true)]
    bootstrap: Vec<SocketAddr>,
    /// What the groups read; it is there
    #[arg(long)]
    topic: String,
    /// How many groups
    #[arg(long, default_value_t = 1000)]
    groups: usize,
    /// Members of each group
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// What they speak
    #[arg(long, default_value = "classic")]
    protocol: load::Protocol,
    /// Between two heartbeats of a classic member
    #[arg(long, default_value_t = 3000)]
    heartbeat_ms: u64,
    /// Between two commits of a member
    #[arg(long, default_value_t = 5000)]
    commit_ms: u64,
    /// Repeats when each member begins its intervals
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl GroupsLoadArguments {
    fn options(self) -> load::Options {
        load::Options {
            bootstrap: self.bootstrap,
            topic: self.topic,
            groups: self.groups,
            members: self.members,
            protocol: self.protocol,
            heartbeat: Duration::from_millis(self.heartbeat_ms),
            commit: Duration::from_millis(self.commit_ms),
            seed: self.seed,
        }
    }
}

impl SimArguments {
    fn options(&self) -> sim::Options {
        sim::Options {
            seed: self.seed,
            seeds: self.seeds,
            events: self.events,
            threads: self.threads.unwrap_or_else(processor_count),
            twice: self.twice,
            until_broken: self.until_broken,
        }
    }
}

impl RunArguments {
    fn options(self) -> anyhow::Result<fault::Options> {
        let guard = std::env::current_exe().context("find this program")?;
        if self.scenario != fault::scenario::RANDOM && self.faults.is_some() {
            let _ = writeln!(
                io::stderr().lock(),
                "warning: --faults says what random may do, and changes nothing here"
            );
        }
        let seed = self.seed.unwrap_or_else(new_seed);
        let out = || format!("ottla-fault-{seed}").into();
        Ok(fault::Options {
            program: self.ottla.unwrap_or_else(|| guard.with_file_name("ottla")),
            older: self.older,
            guard,
            nodes: self.nodes.into(),
            workload: self.workload,
            seconds: self.seconds,
            rate: self.rate,
            scenario: self.scenario,
            faults: self.faults.unwrap_or_else(|| Fault::ALL.to_vec()),
            seed,
            out: self.out.unwrap_or_else(out),
            partitions: self.partitions,
            idle_partitions: self.idle_partitions,
            workers: self.workers.unwrap_or(match self.workload {
                Workload::W1 => 100,
                Workload::W3 => 20,
                Workload::W4 => 10,
                Workload::Queue => 40,
            }),
            network: self.network,
            config: self.config,
            is_secure: self.secure,
            has_default_timeouts: self.default_timeouts,
            beside: self.beside,
        })
    }
}

fn setting(text: &str) -> Result<String, &'static str> {
    let pair = text.contains('=').then(|| text.to_owned());
    pair.ok_or("a setting is KEY=VALUE")
}

fn new_seed() -> u64 {
    let now = ottla::clock::wall().as_millis();
    // Keep only the last ten digits, so that the seed is short enough to type.
    u64::try_from(now).unwrap_or_default() % 10_000_000_000
}

fn print(text: &impl std::fmt::Display) -> anyhow::Result<()> {
    write!(io::stdout().lock(), "{text}").context("print")
}

/// Prints a verdict and returns the matching exit code.
fn tell(text: &impl std::fmt::Display, is_valid: bool) -> anyhow::Result<ExitCode> {
    print(text)?;
    Ok(ExitCode::from(if is_valid { VALID } else { INVALID }))
}

fn run_under_faults(arguments: RunArguments) -> anyhow::Result<ExitCode> {
    if let Some(RunCommand::Lifetime(lifetime)) = &arguments.command {
        return Ok(ExitCode::from(if lifetime.run(new_seed())? {
            VALID
        } else {
            INVALID
        }));
    }
    let report = fault::run(&arguments.options()?)?;
    print(&report)?;
    Ok(ExitCode::from(match report.result {
        fault::Outcome::Valid => VALID,
        fault::Outcome::Invalid => INVALID,
        fault::Outcome::MetTooLittle => MET_TOO_LITTLE,
    }))
}

fn list() -> anyhow::Result<ExitCode> {
    let all = fault::scenario::ALL.iter();
    let lines = all.map(|one| {
        let needs = if one.needs_root() {
            " (as root)"
        } else if one.faults.contains(&Fault::Upgrade) {
            " (with --older)"
        } else {
            ""
        };
        format!("{:<24}{}{needs}\n", one.name, one.about)
    });
    let mix = format!("{:<24}a mix of these\n", fault::scenario::RANDOM);
    let lifetime = format!(
        "{:<24}all features, with faults and an operator's actions\n",
        "lifetime"
    );
    print(&lines.chain([mix, lifetime]).collect::<String>())?;
    Ok(ExitCode::SUCCESS)
}

fn simulate(
    arguments: &SimArguments,
    run: fn(&sim::Options) -> sim::Report,
) -> anyhow::Result<ExitCode> {
    // Show the simulated nodes' logs, which helps to debug a single seed.
    if std::env::var_os("OTTLA_LOG").is_some() {
        ottla::telemetry::start()?;
    }
    let report = run(&arguments.options());
    if let Some(out) = &arguments.out {
        write_stories(&report, out)?;
    }
    tell(&report, report.is_valid())
}

fn search_all_histories(cost: usize, replicas: Option<usize>) -> anyhow::Result<ExitCode> {
    let mut bounds = sim::exhaustive::Bound::all(cost);
    bounds.retain(|bound| replicas.is_none_or(|count| bound.shape.replicas == count));
    let state_count = AtomicUsize::new(0);
    let broken_count = AtomicUsize::new(0);
    sim::exhaustive::run(&bounds, processor_count(), |finding| {
        state_count.fetch_add(finding.state_count, Ordering::Relaxed);
        broken_count.fetch_add(finding.failure.is_some().into(), Ordering::Relaxed);
        // If stdout has failed, the summary reports that.
        let _ = print(&finding);
    });
    let broken_count = broken_count.into_inner();
    let summary = format!(
        "{} states, and {broken_count} of {} searches found a fault\n",
        state_count.into_inner(),
        bounds.len()
    );
    tell(&summary, broken_count == 0)
}

fn processor_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn write_stories(report: &sim::Report, out: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(out).with_context(|| format!("create {}", out.display()))?;
    for (seed, story) in report.stories() {
        let path = out.join(format!("sim-{seed}.txt"));
        std::fs::write(&path, story.join("\n"))
            .with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

fn check(history: &Path, json: bool) -> anyhow::Result<ExitCode> {
    let history = History::read(history)?;
    let verdict = Workload::of(&history).check(&history);
    if json {
        verdict.write_json(io::stdout().lock())?;
    } else {
        print(&verdict)?;
    }
    Ok(ExitCode::from(match verdict.verdict {
        Word::Valid => VALID,
        Word::Invalid => INVALID,
        Word::Unknown => MET_TOO_LITTLE,
    }))
}

#[derive(clap::Args)]
struct DiskArguments {
    /// Where the process works; rebuilt from the durable directory at every start.
    #[arg(long)]
    live: PathBuf,
    /// Where synced bytes and names are kept.
    #[arg(long)]
    durable: PathBuf,
}

impl DiskArguments {
    fn open(&self, keep_cache: bool) -> anyhow::Result<LossyDisk> {
        let disk = if keep_cache {
            LossyDisk::reopen(&self.live, &self.durable)
        } else {
            LossyDisk::open(&self.live, &self.durable)
        };
        let at = |path: &Path| path.display().to_string();
        disk.with_context(|| format!("rebuild {} from {}", at(&self.live), at(&self.durable)))
    }
}

fn main() -> ExitCode {
    run(Arguments::parse().command).unwrap_or_else(|error| {
        // If stderr fails, there is nowhere left to report the error.
        let _ = writeln!(io::stderr().lock(), "ottla-fault: {error:#}");
        ExitCode::from(NOT_RUN)
    })
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::LossyNode {
            disk,
            keep_cache,
            write_back,
            relay,
            arguments,
        } => {
            let disk = disk.open(keep_cache)?;
            let disk = Arc::new(if write_back { disk.write_back() } else { disk });
            if let Some(front) = relay {
                ottla_jepsen::relay::start(front).with_context(|| format!("listen at {front}"))?;
            }
            let disks = Disks {
                storage: disk.clone(),
                raft: disk,
            };
            let arguments = std::iter::once(OsString::from("ottla")).chain(arguments);
            Ok(ottla::cli::run(arguments, &disks))
        }
        Command::PowerCut { disk } => {
            disk.open(false)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Run(arguments) => run_under_faults(arguments),
        Command::Sweep(sweep) => Ok(ExitCode::from(if sweep.run()? { VALID } else { INVALID })),
        Command::List => list(),
        Command::Sim(arguments) => simulate(&arguments, sim::run),
        Command::Tiering(arguments) => simulate(&arguments, sim::tiering::run),
        Command::Disks(arguments) => simulate(&arguments, sim::disks::run),
        Command::Healing(arguments) => simulate(&arguments, sim::healing::run),
        Command::Groups(arguments) => simulate(&arguments, sim::groups::run),
        Command::Queues(arguments) => simulate(&arguments, sim::queues::run),
        Command::Schedules(arguments) => simulate(&arguments, sim::schedules::run),
        Command::Transactions(arguments) => simulate(&arguments, sim::transactions::run),
        Command::Exhaustive { cost, replicas } => search_all_histories(cost, replicas),
        Command::GroupsLoad(arguments) => {
            load::run(arguments.options())?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Check { history, json } => check(&history, json),
        Command::Guard => {
            fault::guard::serve(io::stdin().lock()).context("remove what a run made")?;
            Ok(ExitCode::SUCCESS)
        }
    }
}
