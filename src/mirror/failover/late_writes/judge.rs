//! Decides which records of a former source count as late writes. Pure.

use std::collections::BTreeMap;

use ottla_client::mirror::OffsetRange;
use ottla_metadata::PartitionIndex;
use ottla_metadata::epochs::MIRROR_LEAD;
use ottla_storage::Offset;

use crate::status::beyond;

/// How the source's topic relates to the promoted topic of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// The topic that was mirrored. Its records after the end offsets of the promotion are late.
    Original,
    /// The source has recreated the topic, so all its records are late.
    Successor,
    /// The source's topic now mirrors this cluster. Its leader epochs are higher than it would have
    /// reached by itself.
    Reversed,
}

/// `lowest_epoch` is the lowest leader epoch of the source's partitions, if the source lists any.
pub(super) fn relation(
    is_same_topic: bool,
    lowest_epoch: Option<i32>,
    first_epoch: i32,
) -> Relation {
    if lowest_epoch.is_none_or(|epoch| epoch >= first_epoch) {
        return Relation::Reversed;
    }
    if is_same_topic {
        Relation::Original
    } else {
        Relation::Successor
    }
}

/// Whether a topic that the mirror has never copied was written by the source's clients, and not by
/// a mirror there.
pub(super) fn is_written_by_clients(lowest_epoch: Option<i32>) -> bool {
    lowest_epoch.is_some_and(|epoch| epoch < MIRROR_LEAD)
}

/// The late writes of one topic. A partition whose end is unknown keeps the range that was `known`
/// before.
pub(super) fn ranges(
    promoted_ends: &[i64],
    source_ends: &BTreeMap<PartitionIndex, Offset>,
    known: &[OffsetRange],
) -> Vec<OffsetRange> {
    let mut late = beyond(
        promoted_ends,
        source_ends
            .iter()
            .map(|(index, end)| (index.get(), end.get())),
    );
    let has_answered = |partition| source_ends.keys().any(|index| index.get() == partition);
    late.extend(known.iter().filter(|it| !has_answered(it.partition)));
    late.sort_unstable_by_key(|it| it.partition);
    late
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_of_the_sources_own_clients_are_late() {
        let table = [
            (true, Some(99), Relation::Original),
            (false, Some(0), Relation::Successor),
            (true, Some(100), Relation::Reversed),
            (false, Some(100), Relation::Reversed),
        ];
        for (is_same_topic, lowest_epoch, expected) in table {
            assert_eq!(
                relation(is_same_topic, lowest_epoch, 100),
                expected,
                "{is_same_topic} {lowest_epoch:?}"
            );
        }
        assert!(is_written_by_clients(Some(MIRROR_LEAD - 1)));
        assert!(!is_written_by_clients(Some(MIRROR_LEAD)));
    }

    #[test]
    fn a_partition_that_does_not_answer_keeps_its_late_writes() {
        let range = |partition, start, end| OffsetRange {
            partition,
            start,
            end,
        };
        let known = [range(0, 10, 11)];
        let table = [
            (vec![Some(12), Some(20)], vec![range(0, 10, 12)]),
            (
                vec![None, Some(21)],
                vec![range(0, 10, 11), range(1, 20, 21)],
            ),
            (vec![Some(10), Some(19)], vec![]),
            // The source has added the third partition after the promotion.
            (vec![Some(10), Some(20), Some(3_u32)], vec![range(2, 0, 3)]),
        ];
        for (ends, expected) in table {
            let answers = ends.iter().enumerate().filter_map(|(at, end)| {
                Some((PartitionIndex::from_position(at)?, Offset::from((*end)?)))
            });
            assert_eq!(
                ranges(&[10, 20], &answers.collect(), &known),
                expected,
                "{ends:?}"
            );
        }
    }
}
