//! Batches without records that stand for a range of offsets.
//!
//! A *filler* is a valid empty batch, like the empty batches that compaction leaves. A *placeholder* is a filler whose CRC is inverted.
//! It marks lost records. A reader that does not know placeholders sees a CRC error, so that reader cannot silently skip the lost records.

use std::ops::Range;

use super::header::{Attributes, BatchHeader, HEADER_SIZE};
use super::view::{BatchView, crc_of};
use crate::ids::{LeaderEpoch, Offset};

/// The most offsets that one filler or placeholder can cover.
pub(crate) const OFFSET_SPAN_MAX: u64 = i32::MAX as u64;

/// Encodes a filler, which is a valid batch that covers `offsets` but has no records. The range must not be empty or longer than
/// [`OFFSET_SPAN_MAX`].
pub(crate) fn filler(offsets: &Range<Offset>, epoch: Option<LeaderEpoch>) -> [u8; HEADER_SIZE] {
    encode_empty_batch(offsets, epoch, |crc| crc)
}

/// If `batch` is a filler (a batch without records) and the offset `end` splits its range, returns a filler for the part from `end` on.
///
/// For example, a repaired leader has replaced the lost offsets 10 to 19 with one filler, and a follower's log ends at offset 15. The
/// follower cannot append the whole filler, so it appends a filler for the offsets 15 to 19.
pub(crate) fn rest_of_filler(batch: &BatchView<'_>, end: Offset) -> Option<[u8; HEADER_SIZE]> {
    let header = batch.header();
    let does_straddle = header.base_offset() < end && end <= header.last_offset();
    (does_straddle && is_filler(header) && batch.is_crc_valid())
        .then(|| filler(&(end..header.next_offset()), header.leader_epoch()))
}

/// Encodes a placeholder, which marks the records at `offsets` as lost. A placeholder is an empty batch with an inverted CRC. The range
/// must not be empty or longer than `OFFSET_SPAN_MAX`.
pub(crate) fn placeholder(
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
    if !(1..=OFFSET_SPAN_MAX).contains(&count) {
        // Invariant S2: no batch can cover this range, so return invalid bytes. Appends reject them, and reads report them as damage.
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
    // The fallback is never used, because encoding fails only for a size that does not fit the length field.
    let bytes = |header: &BatchHeader| header.encode().unwrap_or([0; HEADER_SIZE]);
    header.crc = stored(crc_of(&bytes(&header)));
    bytes(&header)
}

/// Whether the batch has no records and no producer. The CRC is not checked, so this is also true for a placeholder.
pub(crate) fn is_filler(header: &BatchHeader) -> bool {
    header.record_count == 0 && header.producer_id().is_none()
}

pub(crate) fn is_placeholder(batch: &BatchView<'_>) -> bool {
    is_filler(batch.header()) && batch.header().crc == !batch.computed_crc()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Invariant S2: an empty or oversized offset range is encoded as invalid bytes, and not as a batch with wrong offsets.
    #[test]
    fn s2_a_range_that_no_batch_can_cover_gives_no_valid_filler() {
        for (count, is_valid) in [
            (0, false),
            (1, true),
            (OFFSET_SPAN_MAX, true),
            (OFFSET_SPAN_MAX + 1, false),
        ] {
            let bytes = filler(&(Offset::ZERO..Offset::ZERO.saturating_add(count)), None);
            assert_eq!(BatchView::parse(&bytes).is_ok(), is_valid, "{count}");
        }
    }
}
