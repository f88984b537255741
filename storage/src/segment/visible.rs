//! A segment as seen through a `LogView`, which is a reader's snapshot of the log. Appends after
//! the snapshot are not visible.
//!
//! Invariant S8: an index only provides a position at or before the target of a search. If the
//! index is missing or is found to be damaged, the search scans the segment from its start.

use std::sync::Arc;

use super::checked::BatchBoundary;
use super::index_files::IndexFiles;
use super::scan::{HeaderScan, ScanError};
use super::stored_index::{IndexEntries, SegmentIndexSnapshot};
use super::{MaxTimestampAndOffset, Segment};
use crate::batch::BatchHeader;
use crate::fs::File;
use crate::ids::Offset;
use crate::index::{IndexLimits, SegmentIndex};
use crate::time::WallMillis;
use crate::view::ReadError;

/// The first `size` bytes of a segment. They are the bytes that existed when the reader's `LogView`
/// snapshot was taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VisibleSegment<'a> {
    pub(crate) segment: &'a Arc<Segment>,
    pub(crate) size: u64,
    /// For the active segment, the snapshot of its indexes that the `LogView` holds. `None` for a
    /// sealed segment.
    pub(crate) index: Option<&'a SegmentIndexSnapshot>,
}

impl<'a> VisibleSegment<'a> {
    /// The segment's index entries, from memory if available and otherwise from the index files.
    pub(crate) fn index_entries(&self) -> Box<dyn IndexEntries + 'a> {
        match (self.index, self.segment.index.load_full()) {
            (Some(index), _) => Box::new(index.clone()),
            (None, Some(index)) => Box::new(SegmentIndexSnapshot::clone(&index)),
            (None, None) => Box::new(IndexFiles::of(self.segment)),
        }
    }

    /// Converts a scan error into a `ReadError`. If the error indicates damage, also marks the
    /// segment as suspect (in need of repair).
    pub(crate) fn on_scan_error(&self, source: ScanError) -> ReadError {
        self.segment.report_error_if_damage(&source);
        ReadError::Segment {
            base: self.base(),
            source,
        }
    }

    pub(crate) fn first_boundary(&self) -> BatchBoundary {
        BatchBoundary::After(0, self.base())
    }

    /// A batch boundary at or before the batch that holds `offset`.
    pub(crate) fn boundary_at_or_before(&self, offset: Offset) -> BatchBoundary {
        self.search_index(|index| index.entry_at_or_before_offset(offset))
            .map_or_else(|| self.first_boundary(), BatchBoundary::Indexed)
    }

    /// A batch boundary at or before the byte `position`.
    pub(crate) fn boundary_at_or_before_position(&self, position: u64) -> BatchBoundary {
        self.search_index(|index| index.entry_at_or_before_position(position))
            .map_or_else(|| self.first_boundary(), BatchBoundary::Indexed)
    }

    /// A batch boundary before the byte `position`, or the first boundary if `position` is 0.
    pub(crate) fn boundary_before_position(&self, position: u64) -> BatchBoundary {
        match position.checked_sub(1) {
            Some(before) => self.boundary_at_or_before_position(before),
            None => self.first_boundary(),
        }
    }

    pub(crate) fn base(&self) -> Offset {
        self.segment.base()
    }

    pub(crate) fn file(&self) -> Result<&'a dyn File, ScanError> {
        self.segment.file().map_err(|source| ScanError::Io {
            position: 0,
            source,
        })
    }

    /// Builds an appendable index from this segment's index entries below `end`.
    pub(crate) fn build_index_below(
        &self,
        end: Offset,
        limits: IndexLimits,
    ) -> Option<SegmentIndex> {
        self.search_index(|index| index.build_index_below(self.base(), end, limits))
    }

    fn search_index<T>(&self, search: impl Fn(&dyn IndexEntries) -> Option<T>) -> Option<T> {
        match self.index {
            Some(index) => search(index),
            None => self.segment.search_index(search),
        }
    }

    /// Starts a scan of the batch headers at the byte `position`.
    pub(crate) fn scan_headers_from(&self, position: u64) -> Result<HeaderScan<'_>, ScanError> {
        Ok(HeaderScan::new(self.file()?, position, self.size))
    }

    /// The byte position of the last indexed batch that begins at or before `position`.
    pub(crate) fn indexed_position_at_or_before(&self, position: u64) -> Option<u64> {
        self.search_index(|index| index.entry_at_or_before_position(position))
            .map(|entry| u64::from(entry.position))
    }

    /// The first batch whose last offset is at or above `offset`, with its position.
    pub(crate) fn first_batch_at_or_after(
        &self,
        offset: Offset,
    ) -> Result<Option<(u64, BatchHeader)>, ScanError> {
        if self.size == 0 {
            return Ok(None);
        }
        let floor = self
            .search_index(|index| index.entry_at_or_before_offset(offset))
            .map_or(0, |entry| u64::from(entry.position));
        match self.scan_to_offset(floor, offset) {
            // The index entry may be wrong, so scan again from the start of the segment.
            Err(ScanError::Corrupt { .. }) if floor > 0 => self.scan_to_offset(0, offset),
            result => result,
        }
    }

    /// Finds the batch that ends at the byte `position`, and returns its last offset plus one.
    /// `position` must be a batch boundary. For position 0, returns the segment's base offset.
    pub(crate) fn end_offset_at_position(&self, position: u64) -> Result<Offset, ScanError> {
        let floor = self.boundary_before_position(position).position();
        let end_from = |from| {
            let mut end = self.base();
            let mut scan = HeaderScan::new(self.file()?, from, position);
            while let Some((_, header)) = scan.next()? {
                end = header.next_offset();
            }
            Ok(end)
        };
        match end_from(floor) {
            // The index pointed at no valid batch, so scan from the start of the segment.
            Err(ScanError::Corrupt { .. }) if floor > 0 => end_from(0),
            result => result,
        }
    }

    fn scan_to_offset(
        &self,
        from: u64,
        offset: Offset,
    ) -> Result<Option<(u64, BatchHeader)>, ScanError> {
        if from >= self.size {
            return Err(ScanError::Corrupt { position: from });
        }
        let mut scan = self.scan_headers_from(from)?;
        while let Some((position, header)) = scan.next()? {
            if header.last_offset() >= offset {
                // The scan started at `from`, which comes from the index unless it is 0. If the
                // very first batch already begins after `offset`, the index may have pointed past
                // the wanted batch. Fail, so that the caller scans from the start of the segment.
                let is_too_far = position == from && from > 0 && header.base_offset() > offset;
                return if is_too_far {
                    Err(ScanError::Corrupt { position })
                } else {
                    Ok(Some((position, header)))
                };
            }
        }
        Ok(None)
    }

    /// Returns the batch boundary at which to start a search for `timestamp`. All records before
    /// the boundary have lower timestamps.
    pub(crate) fn boundary_before_timestamp(&self, timestamp: WallMillis) -> BatchBoundary {
        let early = self.search_index(|index| index.last_time_entry_before(timestamp));
        early.map_or_else(
            || self.first_boundary(),
            |early| self.boundary_at_or_before(early.offset),
        )
    }

    /// The highest timestamp of a sealed segment. Uses the cached value, or else the last time
    /// index entry, or else a scan of the batch headers.
    pub(crate) fn sealed_max_timestamp(&self) -> Result<Option<MaxTimestampAndOffset>, ScanError> {
        if let Some(known) = self.segment.cached_max_timestamp() {
            return Ok(*known);
        }
        let found = match self.search_index(|index| index.last_time_entry()) {
            Some(entry) => Some(MaxTimestampAndOffset {
                timestamp: entry.timestamp,
                offset: entry.offset,
            }),
            None => self.scan_max_timestamp()?,
        };
        Ok(self.segment.cache_max_timestamp(found))
    }

    fn scan_max_timestamp(&self) -> Result<Option<MaxTimestampAndOffset>, ScanError> {
        let mut max: Option<MaxTimestampAndOffset> = None;
        if self.size > 0 {
            let mut scan = self.scan_headers_from(0)?;
            while let Some((_, header)) = scan.next()? {
                let timestamp = header.max_timestamp();
                let offset = header.last_offset();
                if header.record_count() > 0
                    && timestamp > max.map_or(WallMillis::NONE, |max| max.timestamp)
                {
                    max = Some(MaxTimestampAndOffset { timestamp, offset });
                }
            }
        }
        Ok(max)
    }
}
