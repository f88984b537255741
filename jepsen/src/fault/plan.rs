//! The steps that the nemesis applies to a cluster.
//!
//! - Pure: a seed and the run's shape give the same steps.
//! - Steps refer to nodes by their place in an order. The nodes with a role, such as the leader of
//!   a partition, come first. The nemesis looks up these nodes when it runs the step.
//! - After each scenario all faults are healed, and the cluster gets a pause that is sometimes too
//!   short for it to recover.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::scenario::{self, Scenario};
use crate::relay;
use crate::rng::Rng;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    /// `kill -9`, then a restart.
    Kill,
    /// `SIGSTOP`, then `SIGCONT`.
    Pause,
    /// Some nodes receive no traffic from others.
    Cut,
    /// Single packets get lost, or all between a node and the clients.
    Loss,
    /// Packets come late, and out of order.
    Delay,
    /// Single calls to the controller come late or twice, or get no answer.
    Calls,
    /// A node loses power, and with it all unsynced data.
    Power,
    /// A disk hangs, fails or is full.
    Disk,
    /// The wall clock of a node jumps.
    Clock,
    /// Orderly stops, and nodes that come back without their data or without a disk.
    Maintenance,
    /// Partitions move to other nodes.
    Move,
    /// Nodes run an older release for a while.
    Upgrade,
    /// A disk returns different bytes from those that were written, or a node is restored from a
    /// backup.
    Damage,
}

impl Fault {
    /// All kinds.
    pub const ALL: [Self; 13] = [
        Self::Kill,
        Self::Pause,
        Self::Cut,
        Self::Loss,
        Self::Delay,
        Self::Calls,
        Self::Power,
        Self::Disk,
        Self::Clock,
        Self::Maintenance,
        Self::Move,
        Self::Upgrade,
        Self::Damage,
    ];

    /// Whether nodes must be run by `ottla-fault lossy-node`, which has the lossy disk and the
    /// relay.
    pub(super) fn needs_a_lossy_node(self) -> bool {
        matches!(self, Self::Power | Self::Disk | Self::Calls)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Cut => "cut",
            Self::Loss => "loss",
            Self::Delay => "delay",
            Self::Calls => "calls",
            Self::Power => "power",
            Self::Disk => "disk",
            Self::Clock => "clock",
            Self::Maintenance => "maintenance",
            Self::Move => "move",
            Self::Upgrade => "upgrade",
            Self::Damage => "damage",
        })
    }
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| kind.to_string() == name);
        found.ok_or_else(|| {
            let all: Vec<_> = Self::ALL.iter().map(ToString::to_string).collect();
            format!("{name:?} is no fault: {}", all.join(", "))
        })
    }
}

/// A node's current role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Leads this key.
    Leader(u64),
    /// Is in sync with the leader of this key.
    Follower(u64),
    /// Leads the metadata quorum.
    Controller,
    Any,
}

/// Nodes by their place in the order, from 0 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    At(usize),
    AllBut(usize),
    All,
}

/// The connections between two nodes that a cut affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    Everything,
    /// Followers' fetches and their answers, but no traffic of the quorum or the controller.
    Records,
}

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    /// Syncs in the first data directory, which has the metadata, never return.
    HangSyncs,
    HangAllSyncs,
    FailSyncs,
    SlowSyncs,
    /// No file grows.
    Full,
    /// Work on files with this text in their path hangs after the given number of steps.
    HangAt(&'static str, u64),
}

impl Disk {
    /// The fault's name in histories.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::HangSyncs | Self::HangAllSyncs => "hang-syncs",
            Self::FailSyncs => "fail-syncs",
            Self::SlowSyncs => "slow-syncs",
            Self::Full => "fill-disk",
            Self::HangAt(..) => "hang-at-file",
        }
    }
}

/// How a node comes to run without its second disk, which holds only partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    /// `--data` does not list the directory.
    LeftOut,
    /// An empty directory stands in for the disk, as beneath a mount point. Whatever the node
    /// writes to this stand-in is gone when the disk returns.
    Unmounted,
}

impl Absence {
    /// The fault's name in histories.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::LeftOut => "leave-out-disk",
            Self::Unmounted => "unmount-disk",
        }
    }
}

/// Which program a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Build {
    /// The one under test.
    Current,
    /// The release that `--older` names. It has neither a lossy disk nor a relay.
    Older,
}

/// One action or wait of the nemesis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A scenario begins.
    Begin(&'static str),
    Wait(Duration),
    /// Puts the nodes in order: one with the first role, one with the second, then the others at
    /// random.
    Order([Role; 2]),
    /// Waits until the node has an unanswered produce request.
    AwaitProduce(usize),
    /// Waits until the node has logged a line with this text since the previous step.
    AwaitLine(usize, &'static str),
    /// Waits until every partition has a leader and all its replicas in sync.
    AwaitWhole,
    Kill(Who),
    /// Kills the nodes and drops their unsynced data.
    PowerCut(Who),
    /// Asks the nodes to stop cleanly, and waits until they have.
    Stop(Who),
    /// Removes the data of nodes that are down.
    Wipe(Who),
    /// Damages some files of a node that is down. `Mend` waits until the node has repaired them.
    Damage(Who),
    /// Copies the data of nodes that are down.
    BackUp(Who),
    /// Replaces the data of nodes that are down with that copy.
    Restore(Who),
    /// The nodes lack their second disks from their next start on. `Mend` returns the disks, to one
    /// node at a time.
    RemoveDisk(Who, Absence),
    /// The nodes have their second disks again from their next start on. Several stand-ins must not
    /// vanish together, because they may hold every copy of a record.
    ReturnDisk(Who),
    Start(Who),
    Pause(Who),
    Resume(Who),
    /// Blocks the traffic from the first set of nodes to the second.
    Cut(Who, Who, Traffic),
    /// Drops this percentage of the packets.
    Lose(Who, Who, u8),
    /// Sends this percentage of the packets through a narrow queue, so that later packets overtake
    /// them.
    Delay(Who, Who, u8),
    /// Blocks all traffic between the clients and the nodes.
    CutClients(Who),
    /// Sets the wall clock ahead or behind by this many seconds. Monotonic clocks are not affected.
    SetClock(Who, i64),
    /// Ends all cuts, losses and delays.
    HealLinks,
    /// Sets how the relay treats the brokers' calls to whichever node is the controller.
    Calls(relay::Order),
    Disk(Who, Disk),
    /// Disks work again.
    HealDisks,
    /// Clients send no topic changes to these nodes until the next `Mend`.
    Avoid(Who),
    /// Clients whose topic was created or deleted meanwhile ask the avoided nodes about it.
    AskTheAvoided,
    /// Elects the preferred replicas, so that every node leads. Otherwise failovers leave all
    /// leaderships with the last survivor.
    SpreadLeaders,
    /// Each partition of the log workload gets other replicas: another order, other nodes, or one
    /// fewer.
    Move,
    /// Moves those partitions back to their original replicas.
    MoveBack,
    /// Moves the workload's replicas on these nodes to the data directory with this number.
    MoveToDirectory(Who, usize),
    /// Moves all replicas of every second partition of the workload to the nodes' second disks, and
    /// the others to their first disks.
    SpreadOverDisks,
    /// Lowers the feature level to the first one, and waits until an older release can open every
    /// node's metadata.
    Downgrade,
    /// The nodes run this build from their next start on.
    Install(Who, Build),
    /// The spare node joins the cluster.
    Grow,
    /// The node begins to leave the cluster. `Mend` waits until it has, and lets it in again with
    /// an empty disk.
    Decommission(usize),
    /// Undoes all faults. Every node runs the current build at its feature level, no link is cut,
    /// disks work, the spare node has left, and partitions are on, or moving to, their original
    /// replicas.
    Mend,
}

/// The parameters of the run for which steps are drawn.
#[derive(Clone, Debug)]
pub(super) struct RunShape {
    pub(super) total: Duration,
    pub(super) nodes: usize,
    pub(super) keys: u64,
    /// The brokers' session timeout, after which a silent node is replaced.
    pub(super) session: Duration,
}

/// The steps of one scenario while they are drawn.
#[derive(Debug)]
pub(super) struct Draft<'a> {
    pub(super) shape: &'a RunShape,
    pub(super) rng: &'a mut Rng,
    steps: Vec<Step>,
}

impl Draft<'_> {
    pub(super) fn step(&mut self, step: Step) -> &mut Self {
        self.steps.push(step);
        self
    }

    /// Waits for a random time between `from` and `to` milliseconds.
    pub(super) fn wait(&mut self, from: u64, to: u64) -> &mut Self {
        let time = Duration::from_millis(from + self.rng.below(to.saturating_sub(from).max(1)));
        self.step(Step::Wait(time))
    }

    /// Waits for a random time between `from` and `to` percent of a session.
    pub(super) fn wait_sessions(&mut self, from: u64, to: u64) -> &mut Self {
        let session = u64::try_from(self.shape.session.as_millis()).unwrap_or(u64::MAX);
        self.wait(session * from / 100, session * to / 100)
    }

    pub(super) fn key(&mut self) -> u64 {
        self.rng.below(self.shape.keys)
    }

    /// Cuts in one direction, the other, or both.
    pub(super) fn cut(&mut self, one: Who, other: Who, traffic: Traffic) -> &mut Self {
        let direction = self.rng.below(4);
        if direction != 0 {
            self.step(Step::Cut(one, other, traffic));
        }
        if direction != 1 {
            self.step(Step::Cut(other, one, traffic));
        }
        self
    }

    pub(super) fn cut_both_ways(&mut self, one: Who, other: Who) -> &mut Self {
        self.step(Step::Cut(one, other, Traffic::Everything))
            .step(Step::Cut(other, one, Traffic::Everything))
    }

    fn duration(&self) -> Duration {
        let times = self.steps.iter().map(|step| match step {
            Step::Wait(time) => *time,
            _ => Duration::ZERO,
        });
        times.sum()
    }
}

/// Draws scenarios until the run's time is filled. The last one may be cut short. They are drawn in
/// rounds, and each scenario occurs in a round as often as its weight says.
pub(super) fn draw(shape: &RunShape, scenarios: &[&Scenario], rng: &mut Rng) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut spent = Duration::ZERO;
    let mut left: Vec<&Scenario> = Vec::new();
    while spent < shape.total && !scenarios.is_empty() {
        if left.is_empty() {
            let weighted = scenarios.iter();
            left = weighted
                .flat_map(|one| std::iter::repeat_n(*one, one.weight))
                .collect();
        }
        let next = left.swap_remove(rng.index(left.len()));
        let mut draft = Draft {
            shape,
            rng,
            steps: vec![Step::Begin(next.name)],
        };
        (next.draw)(&mut draft);
        draft.step(Step::Mend).wait(100, 1200);
        spent += draft.duration();
        steps.append(&mut draft.steps);
    }
    steps
}

/// The scenarios of the mix that need no other kinds of faults than these.
pub(super) fn mix(faults: &[Fault], nodes: usize) -> Vec<&'static Scenario> {
    let is_possible = |scenario: &&Scenario| {
        scenario.is_mixed
            && scenario.nodes_min <= nodes
            && scenario.faults.iter().all(|fault| faults.contains(fault))
    };
    scenario::ALL.iter().filter(is_possible).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(nodes: usize) -> RunShape {
        RunShape {
            total: Duration::from_mins(1),
            nodes,
            keys: 8,
            session: Duration::from_secs(3),
        }
    }

    fn drawn(faults: &[Fault], nodes: usize, seed: u64) -> Vec<Step> {
        let scenarios = mix(faults, nodes);
        draw(&shape(nodes), &scenarios, &mut Rng::new(seed))
    }

    #[test]
    fn a_seed_repeats_its_steps() {
        let draw = |seed| drawn(&Fault::ALL, 3, seed);
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn only_the_asked_faults_are_drawn() {
        for seed in 0..100 {
            let steps = drawn(&[Fault::Kill, Fault::Pause], 3, seed);
            assert!(steps.iter().any(|step| matches!(step, Step::Kill(_))));
            let is_other = |step: &Step| {
                matches!(step, Step::Cut(..) | Step::Lose(..) | Step::Delay(..))
                    || matches!(step, Step::CutClients(_) | Step::SetClock(..))
                    || matches!(step, Step::PowerCut(_) | Step::Wipe(_) | Step::Stop(_))
            };
            assert!(!steps.iter().any(is_other), "seed {seed}: {steps:?}");
        }
        assert_eq!(drawn(&[], 3, 1), []);
    }

    #[test]
    fn a_node_alone_is_never_cut_off() {
        let steps = drawn(&Fault::ALL, 1, 1);
        assert!(!steps.is_empty());
        assert!(!steps.iter().any(|step| matches!(step, Step::Cut(..))));
    }

    /// Records that only stand-ins hold are lost with them, and no product could prevent that.
    #[test]
    fn several_stand_ins_never_vanish_together() {
        let mut returns = 0;
        let mut has_several_stand_ins = false;
        for step in (0..200).flat_map(|seed| drawn(&Fault::ALL, 3, seed)) {
            match step {
                Step::RemoveDisk(who, absence) => {
                    has_several_stand_ins =
                        absence == Absence::Unmounted && !matches!(who, Who::At(_));
                }
                Step::ReturnDisk(_) => {
                    assert!(!has_several_stand_ins);
                    returns += 1;
                }
                _ => {}
            }
        }
        assert!(returns > 0);
    }

    #[test]
    fn every_scenario_ends_mended() {
        for scenario in scenario::ALL {
            let steps = draw(&shape(5), &[scenario], &mut Rng::new(1));
            assert_eq!(steps.first(), Some(&Step::Begin(scenario.name)));
            assert!(matches!(steps[steps.len() - 2], Step::Mend));
        }
    }
}
