//! The time index. For a given timestamp, it gives the offset at which a search should start.
//!
//! An entry holds an offset and the segment's highest timestamp up to that offset. The last slot of
//! the index is reserved for the final entry, which is added when the segment is rolled or closed.

use super::active::ActiveIndex;
use super::bytes::IndexBytes;
use super::entry::IndexEntry;
use super::list::ListSnapshot;
use super::{IndexError, partition_point, relative_offset};
use crate::cursor::Cursor;
use crate::ids::Offset;
use crate::time::WallMillis;

/// An entry of the time index. `offset` is absolute here. The index file stores offsets relative to
/// the segment's base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEntry {
    /// The highest timestamp in the segment up to `offset`.
    pub timestamp: WallMillis,
    /// The last offset of the first batch that has `timestamp`.
    pub offset: Offset,
}

impl IndexEntry for TimeEntry {
    const SIZE: usize = 12;

    fn offset(self) -> Offset {
        self.offset
    }

    fn rises_above(self, last: Self) -> bool {
        self.timestamp > last.timestamp && self.offset >= last.offset
    }

    fn encode(self, base: Offset) -> impl Iterator<Item = u8> {
        let offset = relative_offset(base, self.offset).unwrap_or_default();
        self.timestamp
            .as_millis()
            .to_be_bytes()
            .into_iter()
            .chain(offset.to_be_bytes())
    }

    fn decode(base: Offset, bytes: &[u8]) -> Option<Self> {
        let mut c = Cursor::new(bytes);
        let timestamp = WallMillis::from_millis(c.i64()?);
        let offset = base.checked_add(u64::try_from(c.i32()?).ok()?)?;
        Some(Self { timestamp, offset })
    }
}

/// The time index of the segment that is being written.
pub type ActiveTimeIndex = ActiveIndex<TimeEntry>;

/// An immutable snapshot of the active segment's time index, for readers.
pub(crate) type TimeIndexSnapshot = ListSnapshot<TimeEntry>;

/// The time index of a sealed segment.
pub type TimeIndexBytes<'a> = IndexBytes<'a, TimeEntry>;

impl ActiveTimeIndex {
    /// Appends an entry, unless the last entry already has the same or a higher timestamp.
    ///
    /// # Errors
    /// - [`IndexError::Full`] if at most one slot is free. The last slot is reserved for the entry
    ///   that closes the segment.
    /// - [`IndexError::OutOfRange`] if the offset does not fit the segment.
    /// - [`IndexError::NotRising`] if the entry has a higher timestamp but a lower offset than the
    ///   last entry.
    pub(crate) fn append(&mut self, entry: TimeEntry) -> Result<(), IndexError> {
        if self.is_full() {
            return Err(self.index_full_error());
        }
        self.append_last(entry)
    }

    /// Like [`Self::append`], but may also use the index's last slot. Call it when the segment is
    /// rolled or closed.
    ///
    /// # Errors
    /// The errors of [`Self::append`], except that `Full` is returned only if no slot at all is
    /// free.
    pub(crate) fn append_last(&mut self, entry: TimeEntry) -> Result<(), IndexError> {
        let is_later = self
            .last()
            .is_none_or(|last| entry.timestamp > last.timestamp);
        match self.push(entry) {
            // No new entry is needed, because the last entry has the same or a higher timestamp.
            Err(IndexError::NotRising { .. }) if !is_later => Ok(()),
            result => result,
        }
    }

    /// Whether at most one slot is free, so that the segment must be rolled. The last slot is
    /// reserved for the entry added at the roll.
    pub(crate) const fn is_full(&self) -> bool {
        self.remaining_capacity() <= 1
    }
}

/// The last entry whose timestamp is below `target`. All records up to the entry's offset are older
/// than `target`, so a search may start there. If there is no such entry, the search must begin at
/// the start of the segment.
pub(crate) fn last_entry_older_than(
    len: usize,
    get: impl Fn(usize) -> Option<TimeEntry>,
    target: WallMillis,
) -> Option<TimeEntry> {
    let end = partition_point(len, |i| {
        get(i).is_some_and(|entry| entry.timestamp < target)
    });
    get(end.checked_sub(1)?)
}
