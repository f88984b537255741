//! Checks that an append request could have come from a correct leader.
//!
//! openraft checks the order of a request's entries only in debug builds. Without this module, a
//! gap in the indexes would reach the log and stop the node. A decreasing term would make the log
//! look outdated in an election, so committed entries could be lost.

use crate::archive::{EntryRecord, LogIdRecord, VoteRecord};

/// Whether an append request meets all of these conditions:
///
/// - The indexes of `entries` follow `previous` without a gap, and stay below `u64::MAX`.
/// - The terms never decrease, and never exceed the leader's term in `vote`.
/// - If `committed` has a lower term than the request's last entry, `committed` also has a lower
///   index.
pub(super) fn is_well_formed(
    vote: &VoteRecord,
    previous: Option<LogIdRecord>,
    entries: &[EntryRecord],
    committed: Option<LogIdRecord>,
) -> bool {
    let last = entries.last().map(|entry| entry.id).or(previous);
    if let Some((last, committed)) = last.zip(committed)
        && committed.term < last.term
        && committed.index >= last.index
    {
        return false;
    }
    let mut before = previous;
    if before.is_some_and(|id| id.term > vote.term) {
        return false;
    }
    entries.iter().all(|entry| {
        let id = entry.id;
        let next = before.map_or(Some(0), |before| before.index.checked_add(1));
        let floor = before.map_or(0, |before| before.term);
        before = Some(id);
        // Reject the highest possible index, because openraft adds one to the last index.
        let is_next = next == Some(id.index) && id.index < u64::MAX;
        is_next && floor <= id.term && id.term <= vote.term
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::PayloadRecord;

    fn log_id(term: u64, index: u64) -> LogIdRecord {
        LogIdRecord { term, index }
    }

    fn is_well_formed_append(previous: Option<LogIdRecord>, ids: &[LogIdRecord]) -> bool {
        let vote = VoteRecord {
            term: 5,
            voted_for: Some(1),
            is_committed: true,
        };
        let entry = |id: &LogIdRecord| EntryRecord {
            id: *id,
            payload: PayloadRecord::Blank,
        };
        let entries: Vec<_> = ids.iter().map(entry).collect();
        is_well_formed(&vote, previous, &entries, None)
    }

    #[test]
    fn consecutive_entries_with_nondecreasing_terms_are_accepted() {
        assert!(is_well_formed_append(None, &[]));
        assert!(is_well_formed_append(Some(log_id(5, 7)), &[]));
        assert!(is_well_formed_append(
            None,
            &[log_id(0, 0), log_id(1, 1), log_id(5, 2)]
        ));
        assert!(is_well_formed_append(
            Some(log_id(3, 7)),
            &[log_id(3, 8), log_id(4, 9)]
        ));
    }

    #[test]
    fn gaps_decreasing_terms_and_future_terms_are_refused() {
        for (previous, ids) in [
            (None, vec![log_id(1, 1)]),
            (Some(log_id(3, 7)), vec![log_id(3, 7)]),
            (Some(log_id(3, 7)), vec![log_id(3, 9)]),
            (Some(log_id(3, 7)), vec![log_id(3, 8), log_id(3, 10)]),
            (Some(log_id(3, 7)), vec![log_id(3, 8), log_id(3, 8)]),
            (Some(log_id(3, 7)), vec![log_id(2, 8)]),
            (Some(log_id(3, 7)), vec![log_id(4, 8), log_id(3, 9)]),
            (Some(log_id(3, 7)), vec![log_id(6, 8)]),
            (Some(log_id(6, 7)), vec![]),
            (Some(log_id(3, u64::MAX)), vec![log_id(3, 0)]),
            (Some(log_id(3, u64::MAX - 1)), vec![log_id(3, u64::MAX)]),
        ] {
            assert!(
                !is_well_formed_append(previous, &ids),
                "{previous:?} {ids:?}"
            );
        }
    }
}
