//! Tracks the offsets that a member has printed and committed, per partition.
//!
//! The member commits only the offsets of printed records. The exception is the start position, if
//! the group had no offset inside the log. Committing it makes the next member resume there,
//! wherever the log ends by then.

use std::collections::{BTreeMap, BTreeSet};

use ottla_platform::collect::CollectTree as _;

use super::member::TopicIdPartition;

/// The offset after the last printed record, and the group's committed offset.
#[derive(Clone, Copy, Debug)]
struct Entry {
    printed: i64,
    committed: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger(BTreeMap<TopicIdPartition, Entry>);

impl Ledger {
    /// Starts to track a partition. `position` is the group's committed offset or the configured
    /// start.
    pub(super) fn start(
        &mut self,
        id_partition: TopicIdPartition,
        position: i64,
        committed: Option<i64>,
    ) {
        let entry = Entry {
            printed: position,
            committed,
        };
        self.0.insert(id_partition, entry);
    }

    /// Records that everything below `next` was printed. Ignores a partition that is no longer
    /// being read.
    pub(super) fn printed(&mut self, id_partition: TopicIdPartition, next: i64) {
        if let Some(entry) = self.0.get_mut(&id_partition) {
            entry.printed = entry.printed.max(next);
        }
    }

    /// Records that reading has jumped to `position`, where the next member must resume too.
    pub(super) fn moved(&mut self, id_partition: TopicIdPartition, position: i64) {
        if let Some(entry) = self.0.get_mut(&id_partition) {
            entry.printed = position;
        }
    }

    pub(super) fn committed(&mut self, id_partition: TopicIdPartition, offset: i64) {
        if let Some(entry) = self.0.get_mut(&id_partition) {
            entry.committed = Some(offset);
        }
    }

    /// The offsets that need committing in these partitions.
    pub(super) fn due_of(
        &self,
        id_partitions: &BTreeSet<TopicIdPartition>,
    ) -> BTreeMap<TopicIdPartition, i64> {
        let mut due = self.due();
        due.retain(|id_partition, _| id_partitions.contains(id_partition));
        due
    }

    /// The offsets that need committing.
    pub(super) fn due(&self) -> BTreeMap<TopicIdPartition, i64> {
        let due = self.0.iter();
        let due = due.filter(|(_, entry)| entry.committed != Some(entry.printed));
        due.map(|(id_partition, entry)| (*id_partition, entry.printed))
            .collect_tree()
    }

    /// Stops tracking partitions that this member no longer owns.
    pub(super) fn forget(&mut self, id_partitions: &BTreeSet<TopicIdPartition>) {
        self.0
            .retain(|id_partition, _| !id_partitions.contains(id_partition));
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::Uuid;

    use super::*;

    const A: TopicIdPartition = (Uuid::from_u128(1), 0);
    const B: TopicIdPartition = (Uuid::from_u128(1), 1);

    #[test]
    fn only_what_was_printed_is_due_and_once() {
        let mut ledger = Ledger::default();
        ledger.start(A, 10, Some(10));
        assert!(ledger.due().is_empty());
        ledger.printed(A, 15);
        assert_eq!(ledger.due(), BTreeMap::from([(A, 15)]));
        ledger.printed(A, 17);
        ledger.committed(A, 15);
        assert_eq!(ledger.due(), BTreeMap::from([(A, 17)]));
        ledger.committed(A, 17);
        assert!(ledger.due().is_empty());
    }

    #[test]
    fn a_chosen_start_is_due_and_a_committed_one_is_not() {
        let mut ledger = Ledger::default();
        ledger.start(A, 20, None);
        ledger.start(B, 20, Some(20));
        assert_eq!(ledger.due(), BTreeMap::from([(A, 20)]));
    }

    /// This happens if a leader loses the end of its log, or if retention overtakes the reader.
    #[test]
    fn where_a_log_was_cut_is_due_in_either_direction() {
        for to in [50, 800] {
            let mut ledger = Ledger::default();
            ledger.start(A, 90, Some(90));
            ledger.printed(A, 100);
            ledger.moved(A, to);
            // A commit that was already in flight does not change the read position.
            ledger.committed(A, 100);
            assert_eq!(ledger.due(), BTreeMap::from([(A, to)]));
            ledger.printed(A, to + 1);
            assert_eq!(ledger.due(), BTreeMap::from([(A, to + 1)]));
        }
    }

    /// After a log was truncated, the group's offset lies before its start or beyond its end.
    #[test]
    fn a_start_elsewhere_than_what_was_committed_is_due_backwards_too() {
        let mut ledger = Ledger::default();
        ledger.start(A, 800, Some(10));
        ledger.start(B, 50, Some(100));
        assert_eq!(ledger.due(), BTreeMap::from([(A, 800), (B, 50)]));
    }

    #[test]
    fn what_is_printed_of_a_partition_that_was_given_up_is_not_due() {
        let mut ledger = Ledger::default();
        ledger.start(A, 0, Some(0));
        ledger.start(B, 0, Some(0));
        ledger.printed(A, 1);
        ledger.printed(B, 2);
        assert_eq!(
            ledger.due_of(&BTreeSet::from([B])),
            BTreeMap::from([(B, 2)])
        );
        ledger.forget(&BTreeSet::from([A]));
        ledger.printed(A, 9);
        ledger.committed(A, 9);
        assert_eq!(ledger.due(), BTreeMap::from([(B, 2)]));
    }
}
