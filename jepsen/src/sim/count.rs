//! Counts each kind of event, because a history in which nothing happens proves nothing.

use std::collections::BTreeMap;
use std::fmt;

/// The kinds that a run has to have seen, in the order in which they are printed.
pub(super) const KINDS: &[&str] = &[
    "produce acknowledged by all",
    "produce acknowledged by the leader",
    "produce refused or unclear",
    "consumer read",
    "records deleted",
    "topic deleted",
    "deleted topic kept",
    "kept topic purged",
    "move begun",
    "move ended",
    "move to another target",
    "move cancelled",
    "fetch held back by a throttle",
    "answer sent ahead of an acknowledgement",
    "answer of an ended stream",
    "answer of an earlier leader epoch",
    "fetch hurried",
    "fetch session lost",
    "fetch without a session",
    "resting partition left out of a fetch",
    "resting partition woken",
    "idle partition moved",
    "idle partition with a new leader",
    "replicas changed without a copy",
    "log cleaned",
    "election",
    "election from the ELR",
    "election of the preferred",
    "handover after a write with acks=1",
    "election, unclean",
    "election, unclean by choice",
    "logs described for an election",
    "partition without a leader",
    "ISR shrink",
    "ISR expansion",
    "truncation of a batch or more",
    "log begun anew behind its leader",
    "first batch with the log start inside",
    "controller change",
    "proposal with unclear outcome",
    "snapshot installed",
    "process killed",
    "lost page cache",
    "start with a write-ahead log",
    "disk replaced",
    "failed sync",
    "page cache kept after a failed sync",
    "clean stop",
    "restart",
    "process paused",
    "link cut",
    "broker fenced",
    "controlled shutdown",
    "duplicated RPC",
    "delayed RPC",
    "lost RPC",
    "index files lost",
];

/// The kinds that mirrored and tiered histories must have seen as well.
pub(super) const POLICY_KINDS: &[&str] = &[
    "batches mirrored",
    "source's log start followed",
    "log begun anew behind its source",
    "records set aside in a reversal",
    "mirror promoted",
    "produce refused by a mirrored log",
    "mirror's step declined by a writable log",
    "upload recorded",
    "uploaded records dropped locally",
    "local start asked to pass the remote log",
    "leader's log set aside for the remote log",
];

/// The kinds that histories with disk damage must have seen as well.
pub(super) const DAMAGE_KINDS: &[&str] = &[
    "history with disk damage",
    "bit flipped",
    "sector zeroed",
    "file shortened",
    "file lost",
    "segment damaged",
    "index damaged",
    "checkpoint damaged",
    "journal damaged",
    "log directory removed",
    "older data directory restored",
    "damage under a running node",
    "damage under a stopped node",
    "damage on two nodes at once",
    "damage found by a scrub",
    "consumer read refused because of damage",
    "replica reported as damaged",
    "damaged leader replaced",
    "range repaired from another replica",
    "node whole again after damage",
];

/// Counts by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Counts {
    kinds: Vec<&'static str>,
    counts: BTreeMap<&'static str, u64>,
}

impl Default for Counts {
    fn default() -> Self {
        Self::of_kinds(
            &[
                KINDS,
                POLICY_KINDS,
                super::faulty::KINDS,
                DAMAGE_KINDS,
                super::healing::KINDS,
            ]
            .concat(),
        )
    }
}

impl Counts {
    /// Counts for these kinds, all starting at zero.
    pub(super) fn of_kinds(kinds: &[&'static str]) -> Self {
        Self {
            kinds: kinds.to_vec(),
            counts: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, kind: &'static str) {
        debug_assert!(self.kinds.contains(&kind), "{kind}");
        *self.counts.entry(kind).or_default() += 1;
    }

    pub(super) fn of(&self, kind: &str) -> u64 {
        self.counts.get(kind).copied().unwrap_or(0)
    }

    /// Adds another history's counts.
    pub(super) fn merge(&mut self, other: &Self) {
        for (kind, count) in &other.counts {
            *self.counts.entry(kind).or_default() += count;
        }
    }

    /// The kinds that never happened.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        let kinds = self.kinds.iter().copied();
        kinds.filter(|kind| self.of(kind) == 0).collect()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for kind in &self.kinds {
            writeln!(f, "  {:>12}  {kind}", self.of(kind))?;
        }
        Ok(())
    }
}
