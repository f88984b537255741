//! Lookups in a segment's offset index and time index. The same code serves indexes in memory and
//! indexes in files.
//!
//! A lookup in a corrupt index does not panic, but may return `None` or a wrong entry.

use crate::ids::Offset;
use crate::index::{
    self, IndexLimits, OffsetEntry, OffsetIndexSnapshot, SegmentIndex, TimeEntry, TimeIndexSnapshot,
};
use crate::time::WallMillis;

/// The entries of a segment's offset and time index.
pub(crate) trait IndexEntries {
    fn offset_entry_count(&self) -> usize;
    fn offset_entry(&self, at: usize) -> Option<OffsetEntry>;
    fn time_entry_count(&self) -> usize;
    fn time_entry(&self, at: usize) -> Option<TimeEntry>;

    /// The last entry of the offset index whose offset is at or below `offset`.
    fn entry_at_or_before_offset(&self, offset: Offset) -> Option<OffsetEntry> {
        index::last_entry_at_or_below(
            self.offset_entry_count(),
            |at| self.offset_entry(at),
            offset,
        )
    }

    /// The last entry of the offset index whose byte position is at or below `position`.
    fn entry_at_or_before_position(&self, position: u64) -> Option<OffsetEntry> {
        let is_below = |at| {
            let entry = self.offset_entry(at);
            entry.is_some_and(|entry| u64::from(entry.position) <= position)
        };
        let above = index::partition_point(self.offset_entry_count(), is_below);
        self.offset_entry(above.checked_sub(1)?)
    }

    /// The last entry of the time index whose timestamp is below `timestamp`.
    fn last_time_entry_before(&self, timestamp: WallMillis) -> Option<TimeEntry> {
        index::last_entry_older_than(self.time_entry_count(), |at| self.time_entry(at), timestamp)
    }

    /// The last entry of the time index. In an index file, it holds the highest timestamp of the
    /// whole segment.
    fn last_time_entry(&self) -> Option<TimeEntry> {
        self.time_entry(self.time_entry_count().checked_sub(1)?)
    }

    /// Builds an appendable index from the entries below the offset `end`, for the segment at
    /// `base`. Stops at an entry that cannot be read. Returns `None` if the entries do not form a
    /// valid index.
    fn build_index_below(
        &self,
        base: Offset,
        end: Offset,
        limits: IndexLimits,
    ) -> Option<SegmentIndex> {
        let relative = |offset: Offset| u32::try_from(offset.since(base)?).ok();
        let mut offsets = Vec::new();
        for entry in (0..)
            .map_while(|at| self.offset_entry(at))
            .take_while(|entry| entry.offset < end)
        {
            offsets.extend_from_slice(&relative(entry.offset)?.to_be_bytes());
            offsets.extend_from_slice(&entry.position.to_be_bytes());
        }
        let mut times = Vec::new();
        for entry in (0..)
            .map_while(|at| self.time_entry(at))
            .take_while(|entry| entry.offset < end)
        {
            times.extend_from_slice(&entry.timestamp.as_millis().to_be_bytes());
            times.extend_from_slice(&relative(entry.offset)?.to_be_bytes());
        }
        SegmentIndex::from_bytes(base, limits, &offsets, &times).ok()
    }
}

/// An in-memory snapshot of a segment's offset index and time index.
#[derive(Clone, Debug)]
pub(crate) struct SegmentIndexSnapshot {
    offsets: OffsetIndexSnapshot,
    times: TimeIndexSnapshot,
}

impl SegmentIndexSnapshot {
    /// Takes a snapshot of the current entries.
    pub(crate) fn snapshot(index: &SegmentIndex) -> Self {
        Self {
            offsets: index.offsets().snapshot(),
            times: index.times().snapshot(),
        }
    }
}

impl IndexEntries for SegmentIndexSnapshot {
    fn offset_entry_count(&self) -> usize {
        self.offsets.len()
    }

    fn offset_entry(&self, at: usize) -> Option<OffsetEntry> {
        self.offsets.get(at)
    }

    fn time_entry_count(&self) -> usize {
        self.times.len()
    }

    fn time_entry(&self, at: usize) -> Option<TimeEntry> {
        self.times.get(at)
    }
}
