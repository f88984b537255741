//! Works out what a run can use on this machine. Anything missing is reported, never silently
//! replaced.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

use super::network::{NetworkKind, obstacle_to_delays};
use super::plan::{self, Fault};
use super::run::Options;
use super::scenario::{self, Scenario, met};
use super::workload::Workload;
use crate::txn;

/// The scenarios of a run and the means to carry them out.
#[derive(Debug)]
pub(super) struct Setup {
    pub(super) scenarios: Vec<&'static Scenario>,
    pub(super) must_meet: Vec<&'static str>,
    pub(super) network: NetworkKind,
    /// The `ottla-fault` beside the named program, which runs the nodes if their disks lose what
    /// was not synced. It may be of another build.
    pub(super) lossy: Option<PathBuf>,
    /// The path of libfaketime, which makes wall clocks jump.
    pub(super) faketime: Option<PathBuf>,
    /// The features that are unavailable for this run, with the reasons.
    pub(super) missing: Vec<String>,
}

impl Setup {
    /// Reduces the requested faults to those that are possible here. A scenario that was requested
    /// by name runs completely or not at all.
    pub(super) fn of(options: &Options) -> Result<Self> {
        let program = &options.program;
        ensure!(
            program.is_file(),
            "there is no program {}: cargo build --release --bin ottla, or name it with --ottla",
            program.display()
        );
        check_workload(options)?;
        let is_mix = options.scenario == scenario::RANDOM;
        let named = scenario::ALL
            .iter()
            .find(|one| one.name == options.scenario);
        let mut faults = match named {
            Some(one) => {
                let min = one.nodes_min;
                ensure!(options.nodes >= min, "{} needs {min} nodes", one.name);
                one.faults.to_vec()
            }
            None if is_mix => options.faults.clone(),
            None => {
                let names = scenario::ALL.iter().map(|one| one.name);
                let names: Vec<_> = names.chain([scenario::RANDOM]).collect();
                bail!(
                    "no scenario is called {:?}; there are {}",
                    options.scenario,
                    names.join(", ")
                )
            }
        };
        if options.nodes < 2 {
            faults.retain(|fault| *fault != Fault::Cut);
        }
        let mut missing = Vec::new();
        if options.is_secure && faults.contains(&Fault::Calls) {
            faults.retain(|fault| *fault != Fault::Calls);
            missing.push(
                "no single calls are lost or repeated, because the relay cannot read TLS"
                    .to_owned(),
            );
        }
        let network = choose_network(options.network, &mut faults, &mut missing);
        let lossy = choose_disk(&options.program, &mut faults, &mut missing);
        let faketime = choose_clock(&mut faults, &mut missing);
        check_older(options.older.as_deref(), &mut faults, &mut missing)?;
        let (scenarios, mut must_meet) = if let Some(one) = named {
            let lacks = one.faults.iter().any(|fault| !faults.contains(fault));
            let why = missing.join("; ");
            ensure!(!lacks, "{} can't be run here: {why}", one.name);
            (vec![one], one.must_meet.to_vec())
        } else {
            let scenarios = plan::mix(&faults, options.nodes);
            let asked = options.faults.iter().map(ToString::to_string);
            let asked = asked.collect::<Vec<_>>().join(", ");
            let why = missing.join("; ");
            ensure!(
                !scenarios.is_empty(),
                "no scenario of the mix can be run with {asked} alone here. {why}"
            );
            (scenarios, must_meet(&faults, options.nodes))
        };
        if is_mix && options.workload.has_transactions() && must_meet.contains(&met::LEADER_CHANGE)
        {
            must_meet.push(txn::COORDINATOR_MOVE);
        }
        must_meet.extend([met::ENTRY_CHECKED, met::REPLICA_CHECKED, met::EPOCH_CHECKED]);
        must_meet.extend((options.idle_partitions > 0).then_some(met::IDLE_RECORD));
        Ok(Self {
            scenarios,
            must_meet,
            network,
            lossy,
            faketime,
            missing,
        })
    }

    /// Whether a further node has to be ready to join.
    pub(super) fn needs_a_spare(&self) -> bool {
        self.scenarios.iter().any(|scenario| scenario.needs_a_spare)
    }

    /// Whether nodes run the older release for a while.
    pub(super) fn has_upgrades(&self) -> bool {
        let mut scenarios = self.scenarios.iter();
        scenarios.any(|scenario| scenario.faults.contains(&Fault::Upgrade))
    }

    /// Whether producers are answered only after syncs.
    pub(super) fn flushes_on_ack(&self) -> bool {
        self.scenarios
            .iter()
            .any(|scenario| scenario.flushes_on_ack)
    }
}

/// The name and version that a program reports, and its path.
pub(super) fn describe_build(program: &Path) -> Result<String> {
    let path = program.display();
    let said = Command::new(program).arg("--version").output();
    let said = said.with_context(|| format!("run {path}"))?;
    let version = String::from_utf8_lossy(&said.stdout);
    Ok(format!("{} from {path}", version.trim()))
}

fn check_workload(options: &Options) -> Result<()> {
    let workload = options.workload;
    ensure!(
        workload == Workload::W1 || options.older.is_none(),
        "--older does not go with the {workload} workload: older releases have no transactions or share groups"
    );
    let (workers_min, partitions_min) = match workload {
        Workload::W1 => (1, 1),
        // One for each transaction version.
        Workload::W3 => (2, 1),
        // Half of the workers are members, and two of those must compete.
        Workload::Queue => (4, 1),
        Workload::W4 => (txn::copy::PARTS, txn::copy::PARTS),
    };
    ensure!(
        options.workers >= u64::try_from(workers_min)?,
        "the {workload} workload needs {workers_min} workers"
    );
    ensure!(
        options.partitions >= u32::try_from(partitions_min)?,
        "the {workload} workload needs {partitions_min} partitions"
    );
    Ok(())
}

/// The events that every mix needs to be conclusive.
fn must_meet(faults: &[Fault], nodes: usize) -> Vec<&'static str> {
    let mut all = Vec::new();
    if nodes > 1 && !faults.is_empty() {
        all.push(met::LEADER_CHANGE);
    }
    if faults.contains(&Fault::Kill) {
        all.push(met::DEATH_AT_WORK);
    }
    all
}

fn choose_network(
    asked: Option<NetworkKind>,
    faults: &mut Vec<Fault>,
    missing: &mut Vec<String>,
) -> NetworkKind {
    let cuts = [Fault::Cut, Fault::Loss, Fault::Delay];
    let is_cut = faults.iter().any(|fault| cuts.contains(fault));
    let network = match asked {
        Some(network) => network,
        None if !is_cut => NetworkKind::Plain,
        None => {
            let (network, obstacle) = NetworkKind::that_can_be_cut();
            missing.extend(obstacle.map(|why| {
                format!("links are cut by proxies, which lose no packets and hold none up, because {why}")
            }));
            network
        }
    };
    if is_cut && network == NetworkKind::Plain {
        missing.push("links can't be cut on the network that was asked for".to_owned());
    }
    let is_real = network == NetworkKind::Namespaces;
    let obstacle = (is_real && faults.contains(&Fault::Delay))
        .then(obstacle_to_delays)
        .flatten();
    missing.extend(obstacle.map(|why| format!("no packets are held up, because {why}")));
    faults.retain(|fault| match fault {
        Fault::Cut => network != NetworkKind::Plain,
        Fault::Loss => is_real,
        Fault::Delay => is_real && obstacle.is_none(),
        _ => true,
    });
    network
}

/// Where Debian and others put the library.
const FAKETIME: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib64/faketime/libfaketime.so.1",
    "/usr/lib/faketime/libfaketime.so.1",
];

pub(super) fn faketime() -> Option<PathBuf> {
    let mut all = FAKETIME.iter().map(PathBuf::from);
    all.find(|path| path.is_file())
}

fn choose_clock(faults: &mut Vec<Fault>, missing: &mut Vec<String>) -> Option<PathBuf> {
    if !faults.contains(&Fault::Clock) {
        return None;
    }
    let found = faketime();
    if found.is_none() {
        faults.retain(|fault| *fault != Fault::Clock);
        missing.push(
            "no wall clock jumps, because there is no libfaketime (Debian: libfaketime)".to_owned(),
        );
    }
    found
}

fn check_older(
    older: Option<&Path>,
    faults: &mut Vec<Fault>,
    missing: &mut Vec<String>,
) -> Result<()> {
    if let Some(older) = older {
        ensure!(
            older.is_file(),
            "--older: there is no program {}",
            older.display()
        );
    } else if faults.contains(&Fault::Upgrade) {
        faults.retain(|fault| *fault != Fault::Upgrade);
        missing.push(
            "no rolling upgrades, because no older release was named with --older".to_owned(),
        );
    }
    Ok(())
}

fn choose_disk(
    program: &Path,
    faults: &mut Vec<Fault>,
    missing: &mut Vec<String>,
) -> Option<PathBuf> {
    if !faults.iter().any(|fault| fault.needs_a_lossy_node()) {
        return None;
    }
    let lossy = program.with_file_name("ottla-fault");
    if lossy.is_file() {
        return Some(lossy);
    }
    faults.retain(|fault| !fault.needs_a_lossy_node());
    missing.push(format!(
        "disks and calls lose nothing, because {} is not there: it is built by \
         cargo build -p ottla-jepsen",
        lossy.display()
    ));
    None
}
