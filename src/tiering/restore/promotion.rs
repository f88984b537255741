//! Decides when a restored topic becomes writable. Pure.

use std::collections::BTreeMap;

use ottla_metadata::PartitionIndex;
use ottla_platform::collect::CollectTree as _;
use ottla_storage::{LeaderEpoch, Offset};

/// A report that a leader has copied a whole partition, and that its replicas have confirmed the
/// records up to `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Completion {
    pub(super) partition: PartitionIndex,
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Offset,
}

pub(super) struct Facts {
    /// Whether the groups have yet to get their positions.
    pub(super) awaits_positions: bool,
    /// The current leader epoch of each partition.
    pub(super) epochs: Vec<(PartitionIndex, LeaderEpoch)>,
    /// The reports of all brokers, including former leaders.
    pub(super) completions: Vec<Completion>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// One completion for each partition, in their order.
    Promote(Vec<Completion>),
    AwaitPositions,
    AwaitLeader(PartitionIndex),
}

impl Facts {
    pub(super) fn judge(&self) -> Verdict {
        if self.awaits_positions {
            return Verdict::AwaitPositions;
        }
        let reports = self.completions.iter();
        let reports: BTreeMap<_, _> = reports
            .map(|it| ((it.partition, it.epoch), *it))
            .collect_tree();
        let mut current = Vec::new();
        for &(partition, epoch) in &self.epochs {
            // Only the current leader's report counts. After an unclean election, the new leader
            // may have records left to copy.
            let Some(completion) = reports.get(&(partition, epoch)) else {
                return Verdict::AwaitLeader(partition);
            };
            current.push(*completion);
        }
        Verdict::Promote(current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_current_leader_must_have_finished() {
        let index = |raw| PartitionIndex::from_wire(raw).unwrap();
        let done = |partition, epoch: u16, end: u32| Completion {
            partition: index(partition),
            epoch: epoch.into(),
            end: end.into(),
        };
        let both = vec![done(0, 5, 10), done(1, 7, 0)];
        for (awaits_positions, completions, expected) in [
            (false, both.clone(), Verdict::Promote(both.clone())),
            (
                false,
                vec![done(1, 6, 3), done(1, 7, 0), done(0, 5, 10)],
                Verdict::Promote(both.clone()),
            ),
            (true, both.clone(), Verdict::AwaitPositions),
            (false, vec![], Verdict::AwaitLeader(index(0))),
            (false, vec![done(0, 5, 10)], Verdict::AwaitLeader(index(1))),
            (
                false,
                vec![done(0, 5, 10), done(1, 6, 3)],
                Verdict::AwaitLeader(index(1)),
            ),
        ] {
            let facts = Facts {
                awaits_positions,
                epochs: both.iter().map(|it| (it.partition, it.epoch)).collect(),
                completions,
            };
            assert_eq!(facts.judge(), expected, "{:?}", facts.completions);
        }
    }
}
