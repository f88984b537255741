//! The plan of a history: what the clients and operators do, and which faults occur.

use super::world::World;
use crate::rng::Rng;
use crate::sim::simulated::{Outcome, Simulated, all_but};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Schedule,
    /// A record that the target refuses until an operator skips it.
    SchedulePoison,
    /// Writes the key of a record that is about to be due.
    CancelJustInTime,
    Cancel,
    BeginTransaction,
    EndTransaction,
    WaitBriefly,
    WaitAnHour,
    TogglePause,
    Skip,
    /// An operator tries to change the topic's delay.
    ChangeDelay,
    HandOver,
    Crash,
    /// A successor is elected, and the old leader does not learn of it for a while.
    CutOff,
    /// An unclean election, of a shorter log or of one that has led before.
    CutLog,
    DelayCommits,
    DelayReplication,
    FailTarget,
    JumpClock,
    StopClock,
    SkewClock,
    MendClock,
}

/// Each act with its weight. These are no faults, so they excuse no repeat.
const ORDINARY: &[(Act, u64)] = &[
    (Act::Schedule, 100),
    (Act::SchedulePoison, 1),
    (Act::CancelJustInTime, 14),
    (Act::Cancel, 10),
    (Act::BeginTransaction, 8),
    (Act::EndTransaction, 12),
    (Act::WaitBriefly, 30),
    (Act::WaitAnHour, 1),
    (Act::TogglePause, 2),
    (Act::Skip, 8),
    (Act::ChangeDelay, 2),
    (Act::HandOver, 8),
];

const FAULTS: &[(Act, u64)] = &[
    (Act::Crash, 6),
    (Act::CutOff, 6),
    (Act::CutLog, 4),
    (Act::DelayCommits, 3),
    (Act::DelayReplication, 3),
    (Act::FailTarget, 3),
    (Act::JumpClock, 2),
    (Act::StopClock, 1),
    (Act::SkewClock, 3),
];

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) replaces: bool,
    /// Each act with the seed of its choices, so that shrinking leaves the other acts as they were.
    pub(super) events: Vec<(Act, u64)>,
}

impl Simulated for Plan {
    const KINDS: &'static [&'static str] = &[
        "record delivered",
        "record repeated after a fault",
        "record cancelled or replaced in time",
        "record aborted",
        "record skipped",
        "record cut from the log",
        "write refused for the clock",
        "write refused as too late",
        "delivery by a leader that is cut off",
        "delivery partly acknowledged",
        "answer of the target lost",
        "round waits for a transaction",
        "round waits for replication",
        "round waits for a confirmation",
        "progress closed",
        "progress clipped",
        "commit overwrites a successor's",
        "log trimmed",
        "delivery shortened",
        "older log elected",
        "handover learnt late",
    ];

    fn draw(seed: u64, events: usize) -> Self {
        let mut rng = Rng::new(seed);
        // Each history has only some kinds of faults, so that one kind does not excuse all the others.
        let fault_percent = [0, 25, 50, 100][rng.index(4)];
        let mut acts = ORDINARY.to_vec();
        acts.extend(FAULTS.iter().filter(|_| rng.chance(fault_percent)));
        acts.push((Act::MendClock, 6));
        let weighted = acts
            .iter()
            .flat_map(|(act, weight)| (0..*weight).map(|_| *act));
        let weighted: Vec<_> = weighted.collect();
        let replaces = rng.chance(70);
        let events = (0..events).map(|_| (weighted[rng.index(weighted.len())], rng.next_u64()));
        Self {
            replaces,
            events: events.collect(),
        }
    }

    fn event_count(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self {
            replaces: self.replaces,
            events: all_but(&self.events, at, count),
        }
    }

    fn lines(&self) -> Vec<String> {
        let shape = format!("schedule.replace={}", self.replaces);
        let events = self.events.iter().map(|(act, _)| format!("{act:?}"));
        std::iter::once(shape).chain(events).collect()
    }

    fn play(&self, is_told: bool) -> Outcome {
        World::new(self.replaces, is_told).run(self)
    }
}
