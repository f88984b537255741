//! Checks a range of a segment file for damage before the range is handed to a reader (invariant
//! S9).

use std::ops::Range;
use std::sync::Arc;

use super::copies::{BUFFER_BYTES_MAX, SegmentCopy};
use super::{FileRange, LogView, ReadError};
use crate::batch::HEADER_SIZE;
use crate::ids::Offset;
use crate::segment::checked::{BatchBoundary, VerifyingBatchReader};
use crate::segment::scan::ScanError;
use crate::segment::trust::VerifiedRange;
use crate::segment::visible::VisibleSegment;

/// Limits the read buffer that verification asks for, so that the bytes stay in the CPU cache until
/// they are checksummed.
const VERIFY_CHUNK_BYTES: usize = 256 << 10;

impl FileRange {
    /// The bytes that must be intact. They include the first batch even if the range is empty,
    /// which means that this batch, according to its header, reaches beyond the read's upper bound.
    /// If that header is corrupt and nobody notices, later reads return nothing too.
    fn bytes_to_verify(&self) -> Range<u64> {
        self.position..self.position + self.len.max(1)
    }

    /// Whether the first batch begins at or before `offset`. If it does not, a damaged header may
    /// have made the lookup skip a batch.
    fn begins_by(&self, offset: Offset) -> bool {
        self.base.is_some_and(|base| base <= offset)
    }
}

impl LogView {
    /// Whether the records from `offset` on are in the active segment and are known to have been
    /// written in the last few seconds. Such records are very likely in the page cache. Does no
    /// I/O.
    pub fn is_lately_written(&self, offset: Offset) -> bool {
        let Some(segment) = self.active_segment().filter(|it| it.base() <= offset) else {
            return false;
        };
        let now = segment.home().monotonic_now();
        now.is_some_and(|now| {
            self.active
                .written
                .is_offset_recently_written(&segment.verification_cache, offset, now)
        })
    }

    /// Whether `range`, the result of a lookup of `offset`, needs no verification, because its
    /// bytes were recently written or verified.
    pub(super) fn is_range_trusted(
        &self,
        segment: VisibleSegment<'_>,
        offset: Offset,
        range: &FileRange,
    ) -> bool {
        if segment.segment.is_excerpt {
            return true;
        }
        if range.is_empty() && range.has_more {
            // The range is empty because the first batch exceeds the reader's size limit. A later
            // read will fetch that batch, so there is nothing to verify yet.
            return true;
        }
        let Some(now) = segment.segment.home().monotonic_now() else {
            return false;
        };
        let verification_cache = &segment.segment.verification_cache;
        let bytes = range.bytes_to_verify();
        let is_written = segment.index.is_some()
            && self.active.written.is_position_recently_written(
                verification_cache,
                bytes.start,
                now,
            );
        let is_within = |known: VerifiedRange| {
            known.offsets.start <= offset
                && known.bytes.start <= bytes.start
                && bytes.end <= known.bytes.end
        };
        (is_written && range.begins_by(offset))
            || verification_cache
                .recently_verified_range(now)
                .is_some_and(is_within)
    }

    /// Verifies the `range` that [`LogView::locate`] has returned for `offset` on this view, unless
    /// its bytes are trusted.
    ///
    /// Set `wants_copy` if the bytes would be read again, as for encryption.
    /// [`FileRange::in_memory`] then has them, if a buffer is free.
    ///
    /// # Errors
    /// The segment is damaged or cannot be read. A damaged segment is also marked for repair.
    pub fn verify(
        &self,
        offset: Offset,
        mut range: FileRange,
        wants_copy: bool,
    ) -> Result<FileRange, ReadError> {
        let at = self.index_of_segment_containing(offset);
        let Some((segment, base)) = self.segment_at_index(at).zip(range.base) else {
            return Ok(range);
        };
        range.is_checked = true;
        if self.is_range_trusted(segment, offset, &range) {
            return Ok(range);
        }
        let now = segment.segment.home().monotonic_now();
        let bytes = range.bytes_to_verify();
        let verification_cache = &segment.segment.verification_cache;
        let mut from = match now.and_then(|now| verification_cache.recently_verified_range(now)) {
            // Continuing the previous verification saves a sequential reader from repeating it if
            // the index is sparse or missing.
            Some(known) if known.bytes.end == bytes.start && known.offsets.end <= offset => {
                BatchBoundary::After(known.bytes.end, known.offsets.end)
            }
            _ if range.begins_by(offset) => segment.boundary_at_or_before_position(bytes.start),
            _ => segment.boundary_at_or_before(offset),
        };
        let mut outcome = self.verify_from(at, segment, from, bytes.clone(), wants_copy);
        if let (BatchBoundary::Indexed(_), Err(ScanError::Corrupt { position })) = (from, &outcome)
            && *position == from.position()
        {
            // The index entry may be damaged instead of its batch (invariant S8). The batches
            // before it tell which of the two is right.
            from = segment.boundary_before_position(from.position());
            outcome = self.verify_from(at, segment, from, bytes, wants_copy);
        }
        let (to, copy) = outcome.map_err(|source| segment.on_scan_error(source))?;
        if let Some(copy) = copy {
            range.copy = Some(Arc::new(copy));
        }
        if let Some(now) = now {
            let verified = VerifiedRange {
                bytes: from.position()..to.position(),
                offsets: from.offset().min(base)..to.offset(),
            };
            verification_cache.record_verified_range(verified, now);
        }
        Ok(range)
    }

    /// Verifies `segment`, which is `self.segments[at]`, from `from` to the end of `bytes`. Returns
    /// the boundary after the verified batches, and their copy if one is wanted and fits a buffer.
    fn verify_from(
        &self,
        at: usize,
        segment: VisibleSegment<'_>,
        from: BatchBoundary,
        bytes: Range<u64>,
        wants_copy: bool,
    ) -> Result<(BatchBoundary, Option<SegmentCopy>), ScanError> {
        // The header of the following batch confirms the offsets of the last one.
        let read_end = bytes.end + HEADER_SIZE as u64;
        let shared = SegmentCopy::with_shared_buffer();
        let keeps_copy =
            wants_copy && shared.is_some() && read_end <= from.position() + BUFFER_BYTES_MAX as u64;
        let capacity = if keeps_copy {
            BUFFER_BYTES_MAX
        } else {
            VERIFY_CHUNK_BYTES
        };
        let mut copy = shared.unwrap_or_default();

        let mut reader = VerifyingBatchReader::new(
            self.expected_segment_contents(at, segment),
            segment.file()?,
            from,
            capacity,
        );
        reader.batch_reader().limit_read_ahead(read_end);
        reader.batch_reader().swap_buffer(&mut copy.buffer);
        let to = verify_batches(&mut reader, bytes)?;
        copy.range = reader.batch_reader().swap_buffer(&mut copy.buffer);
        Ok((to, keeps_copy.then_some(copy)))
    }
}

/// Verifies the batches up to the end of `bytes`, and checks that one of them begins where `bytes`
/// begins. Returns the boundary after them.
fn verify_batches(
    reader: &mut VerifyingBatchReader<'_>,
    bytes: Range<u64>,
) -> Result<BatchBoundary, ScanError> {
    let mut has_met_start = false;
    while reader.next_boundary().position() < bytes.end {
        has_met_start |= reader.next_boundary().position() == bytes.start;
        if !reader.verify_and_skip_batch()? {
            break;
        }
    }
    reader.verify_last_batch_offsets()?;
    if !has_met_start {
        return Err(ScanError::Corrupt {
            position: bytes.start,
        });
    }
    Ok(reader.next_boundary())
}
