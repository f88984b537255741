//! Two kinds of batch that cover a range of offsets but contain no records.
//!
//! - A *filler* is a valid empty batch, like the empty batches that compaction leaves.
//! - A *placeholder* marks lost records. It is a filler with an inverted CRC, so readers get an
//!   error instead of silently skipping ahead.

use std::ops::Range;

use super::header::{Attributes, BatchHeader, HEADER_SIZE};
use super::view::{BatchView, compute_batch_crc};
use crate::ids::{LeaderEpoch, Offset};

/// The maximum number of offsets that one empty batch may cover. The limit exists because a batch's
/// last offset delta is an `i32`.
pub(crate) const OFFSETS_PER_BATCH_MAX: u64 = i32::MAX as u64;

/// Encodes a filler, which is a valid batch that covers `offsets` but has no records. The range
/// must not be empty or longer than [`OFFSETS_PER_BATCH_MAX`].
pub(crate) fn encode_offset_gap_filler(
    offsets: &Range<Offset>,
    epoch: Option<LeaderEpoch>,
) -> [u8; HEADER_SIZE] {
    encode_empty_batch(offsets, epoch, |crc| crc)
}

/// Returns a copy of the filler (empty batch) `batch`, shortened so that it starts at the log end
/// offset `end`. Returns `None` unless `batch` is a valid filler that covers both `end - 1` and
/// `end`.
///
/// For example, the leader has a filler for offsets 10 to 19, and a follower's log end offset
/// is 15. The whole filler would overlap the follower's log, so the follower appends a filler for
/// offsets 15 to 19.
pub(crate) fn trim_filler_to_start_at(
    batch: &BatchView<'_>,
    end: Offset,
) -> Option<[u8; HEADER_SIZE]> {
    let header = batch.header();
    let does_straddle = header.base_offset() < end && end <= header.last_offset();
    (does_straddle && has_no_records_or_producer(header) && batch.is_crc_valid())
        .then(|| encode_offset_gap_filler(&(end..header.next_offset()), header.leader_epoch()))
}

/// Encodes a placeholder, which marks the records at `offsets` as lost. A placeholder is an empty
/// batch with an inverted CRC. The range must not be empty or longer than `OFFSETS_PER_BATCH_MAX`.
pub(crate) fn encode_lost_records_placeholder(
    offsets: &Range<Offset>,
    epoch: Option<LeaderEpoch>,
) -> [u8; HEADER_SIZE] {
    encode_empty_batch(offsets, epoch, |crc| !crc)
}

fn encode_empty_batch(
    offsets: &Range<Offset>,
    epoch: Option<LeaderEpoch>,
    stored: fn(u32) -> u32,
) -> [u8; HEADER_SIZE] {
    let count = offsets.end.since(offsets.start).unwrap_or(0);
    if !(1..=OFFSETS_PER_BATCH_MAX).contains(&count) {
        // The range is empty or too long. Return bytes that fail to parse, so that wrong offsets
        // cannot enter a log (invariant S2).
        return [0; HEADER_SIZE];
    }
    let mut header = BatchHeader {
        base_offset: offsets.start,
        size: HEADER_SIZE,
        partition_leader_epoch: LeaderEpoch::to_wire(epoch),
        crc: 0,
        attributes: Attributes::default(),
        last_offset_delta: i32::try_from(count).unwrap_or(i32::MAX) - 1,
        base_timestamp: -1,
        max_timestamp: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    };
    // `encode` cannot fail here, because `HEADER_SIZE` fits in the length field.
    let bytes = |header: &BatchHeader| header.encode().unwrap_or([0; HEADER_SIZE]);
    header.crc = stored(compute_batch_crc(&bytes(&header)));
    bytes(&header)
}

/// Whether the batch has no records and no producer id. The CRC is not checked.
pub(crate) fn has_no_records_or_producer(header: &BatchHeader) -> bool {
    header.record_count == 0 && header.producer_id().is_none()
}

pub(crate) fn is_lost_records_placeholder(batch: &BatchView<'_>) -> bool {
    has_no_records_or_producer(batch.header()) && batch.header().crc == !batch.computed_crc()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A filler is an empty batch that stands for a range of offsets. If no batch can represent the
    /// range, the encoded bytes must be invalid. A valid batch with wrong offsets would be worse,
    /// because it could break invariant S2 (offsets increase).
    #[test]
    fn s2_a_filler_for_an_empty_or_oversized_range_is_invalid() {
        for (count, is_valid) in [
            (0, false),
            (1, true),
            (OFFSETS_PER_BATCH_MAX, true),
            (OFFSETS_PER_BATCH_MAX + 1, false),
        ] {
            let bytes =
                encode_offset_gap_filler(&(Offset::ZERO..Offset::ZERO.saturating_add(count)), None);
            assert_eq!(BatchView::parse(&bytes).is_ok(), is_valid, "{count}");
        }
    }
}
