//! Decides which of the source's batches may fill a hole. Pure.

use std::ops::Range;

use ottla_storage::{LeaderEpoch, Offset};

use crate::records::progress::markers::headers;

/// The part of the source's response that fits into a hole.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) bytes: usize,
    pub(super) end: Offset,
    has_gaps: bool,
}

/// Describes the records before and after a hole in a compacted log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Surroundings {
    pub(super) has_earlier_records: bool,
    pub(super) has_later_gaps: bool,
}

impl Piece {
    /// Returns `None` if the first batch is from another history. `epoch_at` tells the local log's
    /// leader epoch at an offset.
    pub(super) fn of(
        records: &[u8],
        hole: &Range<Offset>,
        epoch_at: &dyn Fn(Offset) -> Option<LeaderEpoch>,
    ) -> Option<Self> {
        let mut piece = Self {
            bytes: 0,
            end: hole.start,
            has_gaps: false,
        };
        for header in headers(records) {
            let first = header.base_offset().max(hole.start);
            let is_other_history = header.leader_epoch() != epoch_at(first);
            if piece.end == hole.end || is_other_history {
                break;
            }
            piece.has_gaps |=
                first > piece.end || header.record_count() <= header.last_offset_delta();
            if header.next_offset() <= hole.end {
                piece.bytes += header.size();
            } else if first < hole.end && header.record_count() > 0 {
                // A batch that crosses the end of the hole must come from another history.
                break;
            }
            piece.end = header.next_offset().min(hole.end);
        }
        (piece.end > hole.start).then_some(piece)
    }

    /// Whether filling the hole could bring deleted keys back. Unlike the cleaners of replicas
    /// (R10), those of the two clusters do not wait for each other. The source's cleaner may have
    /// removed a tombstone or a marker for an earlier local record, and the local cleaner may have
    /// removed one for a record in the hole.
    pub(super) fn may_revive_keys(&self, around: Surroundings) -> bool {
        let may_lack_tombstones = self.has_gaps && around.has_earlier_records;
        may_lack_tombstones || around.has_later_gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::last_batch::tests::batch;

    #[test]
    fn x4_a_piece_has_only_batches_of_the_same_history() {
        let whole = |base| batch(base, 1, &[0, 1], "v");
        let foreign = |base| batch(base, 2, &[0, 1], "v");
        let thinned = batch(10, 1, &[1], "v");
        let size = whole(10).len();
        let piece = |bytes, end: u32, has_gaps| {
            Some(Piece {
                bytes,
                end: end.into(),
                has_gaps,
            })
        };
        let table = [
            (
                "all of it",
                [whole(10), whole(12), whole(14)].concat(),
                piece(2 * size, 14, false),
            ),
            ("its beginning", whole(10), piece(size, 12, false)),
            ("another history", foreign(10), None),
            (
                "a fork inside",
                [whole(10), foreign(12)].concat(),
                piece(size, 12, false),
            ),
            ("across its end", batch(10, 1, &[0, 1, 2, 3, 4], "v"), None),
            ("a batch is compacted", whole(12), piece(size, 14, true)),
            (
                "a record is compacted",
                thinned.clone(),
                piece(thinned.len(), 12, true),
            ),
            ("all is compacted", whole(20), piece(0, 14, true)),
        ];
        let hole = Offset::from(10)..Offset::from(14);
        for (case, records, expected) in table {
            assert_eq!(
                Piece::of(&records, &hole, &|_| Some(1.into())),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn x4_a_repair_never_brings_deleted_keys_back() {
        let table = [
            (false, true, false, false),
            (true, false, false, false),
            (true, true, false, true),
            (false, false, true, true),
        ];
        for (has_gaps, has_earlier_records, has_later_gaps, expected) in table {
            let piece = Piece {
                bytes: 1,
                end: 14.into(),
                has_gaps,
            };
            let around = Surroundings {
                has_earlier_records,
                has_later_gaps,
            };
            assert_eq!(
                piece.may_revive_keys(around),
                expected,
                "{piece:?} {around:?}"
            );
        }
    }
}
