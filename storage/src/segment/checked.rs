//! Reads the batches of a segment, and verifies their CRCs, offsets and leader epochs (invariant
//! S9).
//!
//! A batch's CRC protects neither its leader epoch nor its base offset. The reader checks the epoch
//! against the log's leader epoch cache. It checks the base offset against the neighbouring
//! batches, and against the offset index where compaction has left a gap.
//!
//! Because that check involves the next batch, a batch is fully verified only after the next one
//! has been read, or after [`VerifyingBatchReader::verify_last_batch_offsets`] has succeeded.

use super::reader::BatchReader;
use super::scan::ScanError;
use super::stored_index::IndexEntries;
use super::visible::VisibleSegment;
use crate::batch::{BatchHeader, BatchView};
use crate::epoch_cache::EpochCache;
use crate::fs::File;
use crate::ids::Offset;
use crate::index::{OffsetEntry, partition_point};

/// A segment, with the end offset and the leader epochs that its batches must agree with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentExpectations<'a> {
    pub(crate) segment: VisibleSegment<'a>,
    /// The offset after the segment's last batch.
    pub(crate) end: Offset,
    pub(crate) epochs: &'a EpochCache,
}

/// The byte position at which a batch should begin in a segment, and what is known about that
/// batch's offsets. The batch that is found there is verified against these offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BatchBoundary {
    /// The batch's byte position, and the lowest base offset that the batch may have. That offset
    /// is the previous batch's last offset plus one, or the segment's base offset for the first
    /// batch.
    After(u64, Offset),
    /// The batch's entry in the offset index, which holds its byte position and its last offset.
    Indexed(OffsetEntry),
}

impl BatchBoundary {
    pub(crate) fn position(self) -> u64 {
        match self {
            Self::After(position, _) => position,
            Self::Indexed(entry) => entry.position.into(),
        }
    }

    /// An exclusive upper bound for the offsets of the batches before this position.
    pub(crate) fn offset(self) -> Offset {
        match self {
            Self::After(_, offset) | Self::Indexed(OffsetEntry { offset, .. }) => offset,
        }
    }
}

/// Looks up entries of a segment's offset index by file position. The positions must be requested
/// in ascending order.
pub(crate) struct IndexCursor<'a> {
    segment: VisibleSegment<'a>,
    /// The opened offset index, and the number of the next entry to examine. `None` until the first
    /// lookup. The index is opened lazily because a read needs it only at a gap in the offsets, and
    /// most reads meet none.
    open: Option<(Box<dyn IndexEntries + 'a>, usize)>,
}

impl<'a> IndexCursor<'a> {
    pub(crate) fn new(segment: VisibleSegment<'a>) -> Self {
        Self {
            segment,
            open: None,
        }
    }

    /// The last offset of the batch at `position`, if the index has an entry for it.
    pub(crate) fn last_offset_of_batch_at(&mut self, position: u64) -> Option<Offset> {
        let is_before = |entry: &OffsetEntry| u64::from(entry.position) < position;
        let (index, at) = self.open.get_or_insert_with(|| {
            let index = self.segment.index_entries();
            let at = partition_point(index.offset_entry_count(), |at| {
                index.offset_entry(at).as_ref().is_some_and(is_before)
            });
            (index, at)
        });
        while index.offset_entry(*at).as_ref().is_some_and(is_before) {
            *at += 1;
        }
        let entry = index.offset_entry(*at)?;
        (u64::from(entry.position) == position).then_some(entry.offset)
    }
}

/// Reads and verifies the batches of a segment, starting at a known batch boundary.
pub(crate) struct VerifyingBatchReader<'a> {
    batches: BatchReader<'a>,
    order: OffsetAndEpochChecker<'a>,
}

struct OffsetAndEpochChecker<'a> {
    expected: SegmentExpectations<'a>,
    next: BatchBoundary,
    /// The byte position and the last offset of the most recently read batch.
    previous: Option<(u64, Offset)>,
    index: IndexCursor<'a>,
}

impl<'a> VerifyingBatchReader<'a> {
    /// Creates a reader with a buffer of `capacity` bytes. `file` must be the segment's log file.
    pub(crate) fn new(
        expected: SegmentExpectations<'a>,
        file: &'a dyn File,
        from: BatchBoundary,
        capacity: usize,
    ) -> Self {
        let mut batches = BatchReader::new(file, expected.segment.size, capacity);
        batches.seek(from.position());
        let index = IndexCursor::new(expected.segment);
        Self {
            batches,
            order: OffsetAndEpochChecker {
                expected,
                next: from,
                previous: None,
                index,
            },
        }
    }

    pub(crate) fn batch_reader(&mut self) -> &mut BatchReader<'a> {
        &mut self.batches
    }

    /// Where the next batch begins.
    pub(crate) fn next_boundary(&self) -> BatchBoundary {
        self.order.next
    }

    /// The next batch, or `None` at the segment's end.
    pub(crate) fn next(&mut self) -> Result<Option<BatchView<'_>>, ScanError> {
        let position = self.batches.position();
        let batch = self.batches.next()?;
        self.order
            .check_next_batch_or_segment_end(position, batch.as_ref().map(BatchView::header))?;
        Ok(batch)
    }

    /// Makes the same checks as [`Self::next`] without keeping the batch. Returns false at the
    /// segment's end.
    pub(crate) fn verify_and_skip_batch(&mut self) -> Result<bool, ScanError> {
        let position = self.batches.position();
        let header = self.batches.verify_and_skip_batch()?;
        self.order
            .check_next_batch_or_segment_end(position, header.as_ref())?;
        Ok(header.is_some())
    }

    /// Verifies the offsets of the most recently read batch against the next batch's header, or
    /// against the segment's end offset. For a batch that follows an offset gap, this may be the
    /// only check of the base offset.
    pub(crate) fn verify_last_batch_offsets(&mut self) -> Result<(), ScanError> {
        let position = self.batches.position();
        let is_right = if self.batches.is_at_end() {
            self.order.is_at_expected_end()
        } else {
            let base = self.batches.peek()?.base_offset();
            self.order.is_valid_next_base_offset(base)
        };
        if is_right {
            Ok(())
        } else {
            Err(ScanError::Corrupt { position })
        }
    }
}

impl OffsetAndEpochChecker<'_> {
    fn check_next_batch_or_segment_end(
        &mut self,
        position: u64,
        header: Option<&BatchHeader>,
    ) -> Result<(), ScanError> {
        let is_right = match header {
            Some(header) => self.check_and_advance(position, header),
            None => self.is_at_expected_end(),
        };
        is_right
            .then_some(())
            .ok_or(ScanError::Corrupt { position })
    }

    fn check_and_advance(&mut self, position: u64, header: &BatchHeader) -> bool {
        let base = header.base_offset();
        let last = header.last_offset();
        let is_in_place = match self.next {
            BatchBoundary::Indexed(entry) => entry.offset == last,
            BatchBoundary::After(_, next) => {
                self.is_valid_next_base_offset(base)
                    && (base == next || self.agrees_with_index(position, last))
            }
        };
        self.expected.segment.segment.note_batch(position, header);
        self.previous = Some((position, last));
        self.next = BatchBoundary::After(position + header.size() as u64, header.next_offset());
        let epoch = self.expected.epochs.epoch_for_offset(last);
        is_in_place
            && last < self.expected.end
            && (epoch.is_none() || epoch == header.leader_epoch())
    }

    /// Whether the next batch may have the base offset `base`. An offset gap after the previous
    /// batch is allowed, unless the offset index disagrees with that batch about its last offset.
    /// The apparent gap may then come from a corrupt base offset in that batch.
    fn is_valid_next_base_offset(&mut self, base: Offset) -> bool {
        let next = self.next.offset();
        base == next
            || (base > next
                && self
                    .previous
                    .is_none_or(|(at, offset)| self.agrees_with_index(at, offset)))
    }

    fn agrees_with_index(&mut self, position: u64, last: Offset) -> bool {
        self.index
            .last_offset_of_batch_at(position)
            .is_none_or(|indexed| indexed == last)
    }

    fn is_at_expected_end(&self) -> bool {
        matches!(self.next, BatchBoundary::After(_, next) if next == self.expected.end)
    }
}
