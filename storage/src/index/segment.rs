//! Maintains the offset index and the time index of one segment, both on append and during
//! recovery.
//!
//! The caller passes each batch to [`SegmentIndex::observe`] in order. The entries that it adds
//! depend only on the batches and the `IndexLimits`, so recovery can rebuild the indexes from the
//! segment.

use super::offset::{ActiveOffsetIndex, OffsetEntry};
use super::time::{ActiveTimeIndex, TimeEntry};
use super::{IndexError, relative_offset};
use crate::batch::BatchHeader;
use crate::ids::Offset;
use crate::time::WallMillis;

/// The settings that determine the size and density of a segment's indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexLimits {
    /// `segment.index.bytes`: the maximum size of each index file, in bytes.
    pub size_max: usize,
    /// `index.interval.bytes`: an index entry is added each time the segment has grown by more than
    /// this many bytes.
    pub interval: u64,
}

impl Default for IndexLimits {
    fn default() -> Self {
        Self {
            size_max: 10 * 1024 * 1024,
            interval: 4096,
        }
    }
}

/// A timestamp, and the offset of the batch in which it first occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    /// The batch's maximum timestamp.
    pub timestamp: WallMillis,
    /// The last offset of the first batch with this timestamp.
    pub offset: Offset,
}

/// The indexes of the segment that is being written or recovered.
#[derive(Debug)]
pub struct SegmentIndex {
    base: Offset,
    interval: u64,
    offsets: ActiveOffsetIndex,
    times: ActiveTimeIndex,
    bytes_since_entry: u64,
    max_timestamp: Option<TimestampOffset>,
    /// The expected base offset of the next batch, used to detect offset gaps. `None` just after
    /// loading.
    next_offset: Option<Offset>,
    /// The offset index entry of the previous batch, if that batch was not indexed. It is kept in
    /// case the next batch leaves a gap in the offsets, because `observe` indexes the batches on
    /// both sides of a gap.
    unindexed: Option<OffsetEntry>,
}

impl SegmentIndex {
    /// The indexes of an empty segment.
    pub(crate) fn new(base: Offset, limits: IndexLimits) -> Self {
        Self {
            base,
            interval: limits.interval,
            offsets: ActiveOffsetIndex::new(base, limits.size_max),
            times: ActiveTimeIndex::new(base, limits.size_max),
            bytes_since_entry: 0,
            max_timestamp: None,
            next_offset: Some(base),
            unindexed: None,
        }
    }

    /// Loads the indexes of a segment that was closed cleanly.
    ///
    /// The index files do not cover the last batches of the segment. To restore the complete state,
    /// call [`Self::observe_tail`] for each batch from the position of the last offset index entry
    /// to the end of the segment.
    ///
    /// # Errors
    /// An index file is invalid, and the caller must rebuild the indexes.
    pub fn from_bytes(
        base: Offset,
        limits: IndexLimits,
        offsets: &[u8],
        times: &[u8],
    ) -> Result<Self, IndexError> {
        let offsets = ActiveOffsetIndex::from_bytes(base, offsets, limits.size_max)?;
        let times = ActiveTimeIndex::from_bytes(base, times, limits.size_max)?;
        let last = times.last();
        let max_timestamp = last.map(|entry| TimestampOffset {
            timestamp: entry.timestamp,
            offset: entry.offset,
        });
        let interval = limits.interval;
        Ok(Self {
            base,
            interval,
            offsets,
            times,
            bytes_since_entry: 0,
            max_timestamp,
            next_offset: None,
            unindexed: None,
        })
    }

    /// Whether a batch that ends at `last_offset` fits this segment. Both indexes need a free slot,
    /// and the offset must be within `i32::MAX` of the base offset.
    pub(crate) fn has_room_for(&self, last_offset: Offset) -> bool {
        let is_full = self.offsets.is_full() || self.times.is_full();
        !is_full && self.can_express(last_offset)
    }

    /// Whether `last_offset` is in `base..=base + i32::MAX`, the range that an index entry can
    /// store. Does not check for free slots.
    pub(crate) fn can_express(&self, last_offset: Offset) -> bool {
        relative_offset(self.base, last_offset).is_ok()
    }

    /// Updates the indexes for the next batch, which begins at `position` in the segment.
    ///
    /// # Errors
    /// [`IndexError::Full`] or [`IndexError::OutOfRange`] if the caller did not roll the segment
    /// after [`Self::has_room_for`] returned false. [`IndexError::NotRising`] if the batches are
    /// out of order.
    pub(crate) fn observe(&mut self, batch: &BatchHeader, position: u32) -> Result<(), IndexError> {
        let max_before = self.max_timestamp;
        self.update_max_timestamp(batch);
        let entry = OffsetEntry {
            offset: batch.last_offset(),
            position,
        };
        let is_due = self.bytes_since_entry > self.interval;
        // Index the batches on both sides of an offset gap, so that a reader can tell the gap from
        // a corrupt base offset. Stop indexing gaps once the index is half full, to leave room for
        // the entries that `interval` requires.
        let is_gap = self
            .next_offset
            .is_some_and(|next| next < batch.base_offset())
            && self.offsets.remaining_capacity() > self.offsets.len() + 2
            && self.times.remaining_capacity() > 2;
        if let Some(before) = self.unindexed.take().filter(|_| is_gap) {
            self.add_entries(before, max_before)?;
        }
        if is_due || is_gap {
            self.add_entries(entry, self.max_timestamp)?;
        } else {
            self.unindexed = Some(entry);
        }
        if is_due {
            self.bytes_since_entry = 0;
        }
        self.advance_past_batch(batch);
        Ok(())
    }

    /// Updates the highest timestamp and the next offset for `batch`, as `observe` does, but adds
    /// no index entries.
    ///
    /// After [`Self::from_bytes`], call this for each batch from the last
    /// offset index entry onward. If the offset index is empty, start at the first batch.
    pub(crate) fn observe_tail(&mut self, batch: &BatchHeader) {
        self.update_max_timestamp(batch);
        self.advance_past_batch(batch);
    }

    /// Adds the segment's highest timestamp to the time index, if it is not there yet. Call it when
    /// the segment is rolled or closed.
    ///
    /// # Errors
    /// [`IndexError::Full`] if the time index has no free slot. Also fails if the new entry is out
    /// of order or out of range.
    pub(crate) fn close(&mut self) -> Result<(), IndexError> {
        match self.max_timestamp {
            Some(TimestampOffset { timestamp, offset }) => {
                self.times.append_last(TimeEntry { timestamp, offset })
            }
            None => Ok(()),
        }
    }

    /// The highest timestamp in the segment, together with the last offset of the earliest batch
    /// that contains this timestamp. Batches without records are ignored. `None` if no record has a
    /// timestamp.
    pub(crate) const fn max_timestamp(&self) -> Option<TimestampOffset> {
        self.max_timestamp
    }

    /// The offset index.
    pub const fn offsets(&self) -> &ActiveOffsetIndex {
        &self.offsets
    }

    /// The time index.
    pub const fn times(&self) -> &ActiveTimeIndex {
        &self.times
    }

    /// Adds `entry` to the offset index, and `max`, the highest timestamp so far, to the time
    /// index. The two must be added together. After loading, only the batches from the last
    /// offset entry on are scanned for the highest timestamp, so the time index must already
    /// account for all earlier batches.
    fn add_entries(
        &mut self,
        entry: OffsetEntry,
        max: Option<TimestampOffset>,
    ) -> Result<(), IndexError> {
        self.offsets.append(entry)?;
        if let Some(TimestampOffset { timestamp, offset }) = max {
            self.times.append(TimeEntry { timestamp, offset })?;
        }
        Ok(())
    }

    fn update_max_timestamp(&mut self, batch: &BatchHeader) {
        // Ignore the empty batches that compaction leaves, because a timestamp lookup would find no
        // record in them.
        if batch.record_count() == 0 {
            return;
        }
        let timestamp = batch.max_timestamp();
        let so_far = self
            .max_timestamp
            .map_or(WallMillis::NONE, |max| max.timestamp);
        if timestamp > so_far {
            self.max_timestamp = Some(TimestampOffset {
                timestamp,
                offset: batch.last_offset(),
            });
        }
    }

    fn advance_past_batch(&mut self, batch: &BatchHeader) {
        self.next_offset = Some(batch.next_offset());
        let size = u64::try_from(batch.size()).unwrap_or(u64::MAX);
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(size);
    }
}
