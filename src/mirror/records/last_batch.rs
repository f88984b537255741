//! Decides whether two logs have the same batch at the end of their presumed common prefix. Pure.
//!
//! X4: leader epochs alone do not reveal every divergence, because a source that is rolled back to
//! a disk snapshot reuses an epoch.

use ottla_storage::Offset;
use ottla_storage::batch::BatchHeader;
use ottla_wire::error_code::ErrorCode;

/// A leader's response to a fetch of one offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The first batch that reaches the offset.
    Batch(BatchHeader),
    Nothing {
        high_watermark: Offset,
    },
    Refused(ErrorCode),
}

/// Whether two batches, each the first one of its log that reaches `offset`, come from different
/// histories.
pub(crate) fn differ(offset: Offset, one: &BatchHeader, other: &BatchHeader) -> bool {
    // A cleaner removes batches and extends empty ones over the gaps, so only a non-empty batch
    // that contains the offset is evidence.
    let is_evidence = |it: &BatchHeader| it.base_offset() <= offset && it.record_count() > 0;
    if !is_evidence(one) || !is_evidence(other) {
        return false;
    }
    let has_same_offsets =
        one.base_offset() == other.base_offset() && one.last_offset() == other.last_offset();
    let has_same_writer = one.leader_epoch() == other.leader_epoch()
        && one.producer_id() == other.producer_id()
        && one.base_sequence() == other.base_sequence();
    if !has_same_offsets || !has_same_writer {
        return true;
    }
    is_as_written(one) && is_as_written(other) && one.crc() != other.crc()
}

/// Whether the batch is untouched by a cleaner, which changes the checksum when it removes a record
/// or sets a delete horizon.
fn is_as_written(header: &BatchHeader) -> bool {
    header.record_count() > header.last_offset_delta() && header.delete_horizon().is_none()
}

/// The last batch of the local log, and the source's response to a fetch of that batch's last
/// offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) own: BatchHeader,
    pub(crate) reply: Option<Reply>,
    /// The source's log start offset. It is requested only after an out-of-range error.
    pub(crate) source_start: Option<Offset>,
    pub(crate) is_compacted: bool,
    /// Whether the response had batches of other partitions, which may have left no room for this
    /// partition's batch.
    pub(crate) has_other_batches: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The batches are the same, or the source no longer has its batch.
    Continue,
    Stop,
    AskAgain,
    /// The source cannot return the batch at the moment.
    Wait(ErrorCode),
}

impl Facts {
    pub(crate) fn judge(&self) -> Verdict {
        let offset = self.own.last_offset();
        match self.reply {
            Some(Reply::Batch(theirs)) if differ(offset, &self.own, &theirs) => Verdict::Stop,
            Some(Reply::Batch(_)) => Verdict::Continue,
            // Check the log start, because Kafka also returns this error while it cannot find a
            // tiered segment.
            Some(Reply::Refused(ErrorCode::OffsetOutOfRange))
                if self.source_start > Some(offset) =>
            {
                Verdict::Continue
            }
            Some(Reply::Refused(code)) => Verdict::Wait(code),
            _ if self.has_other_batches => Verdict::AskAgain,
            // Kafka before 4.0 can leave a gap at the very end of a compacted log.
            Some(Reply::Nothing { high_watermark })
                if self.is_compacted && high_watermark > offset =>
            {
                Verdict::Continue
            }
            _ => Verdict::Wait(ErrorCode::OffsetNotAvailable),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use ottla_storage::batch::{BatchBuilder, NewRecord};

    use super::*;

    /// A batch with a record of this value at each of the `deltas`.
    pub(crate) fn batch(base: u32, epoch: u16, deltas: &[i32], value: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new()
            .base_offset(base.into())
            .leader_epoch(epoch.into());
        let record = NewRecord {
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        };
        for delta in deltas {
            builder.append_at(*delta, &record).unwrap();
        }
        builder.build().unwrap()
    }

    fn header(base: u32, epoch: u16, deltas: &[i32], value: &str) -> BatchHeader {
        BatchHeader::decode(&batch(base, epoch, deltas, value)).unwrap()
    }

    /// The batch at the offsets 8 and 9, with one byte of its header changed.
    fn altered(position: usize, byte: u8) -> BatchHeader {
        let mut bytes = batch(8, 1, &[0, 1], "other");
        bytes[position] = byte;
        BatchHeader::decode(&bytes).unwrap()
    }

    #[test]
    fn x4_batches_differ_unless_compaction_explains_it() {
        let own = header(8, 1, &[0, 1], "own");
        let table = [
            ("the same", own, false),
            ("other records", header(8, 1, &[0, 1], "other"), true),
            ("another epoch", header(8, 2, &[0, 1], "own"), true),
            ("a later first offset", header(9, 1, &[0], "own"), true),
            ("a later last offset", header(8, 1, &[0, 1, 2], "own"), true),
            ("a record is compacted", header(8, 1, &[1], "own"), false),
            (
                "compacted, in another epoch",
                header(8, 2, &[1], "own"),
                true,
            ),
            (
                "the batch is compacted",
                header(10, 2, &[0], "other"),
                false,
            ),
            ("a delete horizon", altered(22, 0x40), false),
            ("an empty batch", altered(60, 0), false),
        ];
        for (case, other, expected) in table {
            assert_eq!(differ(9.into(), &own, &other), expected, "{case}");
            assert_eq!(differ(9.into(), &other, &own), expected, "{case}");
        }
    }

    #[test]
    fn x4_a_copy_continues_without_the_batch_only_if_the_source_has_removed_it() {
        use ErrorCode::{KafkaStorageError, OffsetNotAvailable, OffsetOutOfRange};
        use Verdict::{AskAgain, Continue, Stop, Wait};
        let own = header(8, 1, &[0, 1], "own");
        let silent = Facts {
            own,
            reply: None,
            source_start: None,
            is_compacted: false,
            has_other_batches: false,
        };
        let said = |reply| Facts {
            reply: Some(reply),
            ..silent
        };
        let starts_at = |start: u32| Facts {
            source_start: Some(start.into()),
            ..said(Reply::Refused(OffsetOutOfRange))
        };
        let ends_at = |end: u32| {
            said(Reply::Nothing {
                high_watermark: end.into(),
            })
        };
        let compacted = |facts| Facts {
            is_compacted: true,
            ..facts
        };
        let crowded = |facts| Facts {
            has_other_batches: true,
            ..facts
        };
        let table = [
            (said(Reply::Batch(own)), Continue),
            (said(Reply::Batch(header(8, 1, &[0, 1], "other"))), Stop),
            (starts_at(10), Continue),
            (starts_at(9), Wait(OffsetOutOfRange)),
            (
                said(Reply::Refused(OffsetOutOfRange)),
                Wait(OffsetOutOfRange),
            ),
            (
                said(Reply::Refused(KafkaStorageError)),
                Wait(KafkaStorageError),
            ),
            (silent, Wait(OffsetNotAvailable)),
            (ends_at(10), Wait(OffsetNotAvailable)),
            (compacted(ends_at(10)), Continue),
            (compacted(ends_at(9)), Wait(OffsetNotAvailable)),
            (crowded(compacted(ends_at(10))), AskAgain),
        ];
        for (facts, expected) in table {
            assert_eq!(facts.judge(), expected, "{facts:?}");
        }
    }
}
