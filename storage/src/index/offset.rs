//! The offset index. For a given offset, it gives the byte position in the segment file at which a
//! search should start.
//!
//! An entry holds the *last* offset of a batch and the position of that batch's first byte. To find
//! a target offset, take the last entry whose offset is at most the target, and scan the segment
//! forward from that entry's position.

use super::active::ActiveIndex;
use super::bytes::IndexBytes;
use super::entry::IndexEntry;
use super::list::ListSnapshot;
use super::{IndexError, partition_point, relative_offset};
use crate::cursor::Cursor;
use crate::ids::Offset;

/// An entry of the offset index. `offset` is absolute here. The index file stores offsets relative
/// to the segment's base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of the batch.
    pub offset: Offset,
    /// Where the batch begins in the segment file.
    pub position: u32,
}

impl IndexEntry for OffsetEntry {
    const SIZE: usize = 8;

    fn offset(self) -> Offset {
        self.offset
    }

    fn rises_above(self, last: Self) -> bool {
        self.offset > last.offset && self.position > last.position
    }

    fn encode(self, base: Offset) -> impl Iterator<Item = u8> {
        let offset = relative_offset(base, self.offset).unwrap_or_default();
        offset
            .to_be_bytes()
            .into_iter()
            .chain(self.position.to_be_bytes())
    }

    fn decode(base: Offset, bytes: &[u8]) -> Option<Self> {
        let mut c = Cursor::new(bytes);
        let offset = base.checked_add(u64::try_from(c.i32()?).ok()?)?;
        Some(Self {
            offset,
            position: u32::try_from(c.i32()?).ok()?,
        })
    }
}

/// The offset index of the segment that is being written.
pub type ActiveOffsetIndex = ActiveIndex<OffsetEntry>;

/// An immutable snapshot of the active segment's offset index, for readers.
pub(crate) type OffsetIndexSnapshot = ListSnapshot<OffsetEntry>;

/// The offset index of a sealed segment.
pub type OffsetIndexBytes<'a> = IndexBytes<'a, OffsetEntry>;

impl ActiveOffsetIndex {
    /// Appends an entry.
    ///
    /// # Errors
    /// [`IndexError::Full`], [`IndexError::OutOfRange`] or [`IndexError::NotRising`]. After an
    /// error, the index is unchanged.
    pub(crate) fn append(&mut self, entry: OffsetEntry) -> Result<(), IndexError> {
        if self.is_full() {
            return Err(self.index_full_error());
        }
        self.push(entry)
    }

    /// Whether the index has no room for another entry, so that the segment must be rolled.
    pub(crate) const fn is_full(&self) -> bool {
        self.remaining_capacity() == 0
    }
}

/// The last entry whose offset is at most `target`. If there is none, the search must begin at the
/// start of the segment.
pub(crate) fn last_entry_at_or_below(
    len: usize,
    get: impl Fn(usize) -> Option<OffsetEntry>,
    target: Offset,
) -> Option<OffsetEntry> {
    let end = partition_point(len, |i| get(i).is_some_and(|entry| entry.offset <= target));
    get(end.checked_sub(1)?)
}
