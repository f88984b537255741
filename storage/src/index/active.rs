//! The in-memory offset index or time index of the active segment.
//!
//! [`ActiveIndex::push`] ensures that the entries are in order and that their offsets fit the file
//! format. `SegmentIndex` decides which batches get an entry.

use super::bytes::IndexBytes;
use super::entry::IndexEntry;
use super::list::{AppendOnlyList, ListSnapshot};
use super::{IndexError, relative_offset};
use crate::ids::Offset;

/// The in-memory offset index or time index of the active segment, depending on the entry type `E`.
#[derive(Debug)]
pub struct ActiveIndex<E> {
    base: Offset,
    entries_max: usize,
    list: AppendOnlyList<E>,
}

impl<E: IndexEntry> ActiveIndex<E> {
    /// Creates an empty index for the segment with base offset `base`. The index accepts as many
    /// entries as fit in `size_max` bytes.
    pub(crate) fn new(base: Offset, size_max: usize) -> Self {
        Self {
            base,
            entries_max: size_max / E::SIZE,
            list: AppendOnlyList::new(),
        }
    }

    /// Loads an index from the bytes of its file, so that appending can continue.
    ///
    /// # Errors
    /// [`IndexError::Size`] or [`IndexError::NotRising`] if the file is corrupt, and
    /// [`IndexError::Full`] if it has more entries than the in-memory list can hold. In each case
    /// the caller must rebuild the file.
    pub(crate) fn from_bytes(
        base: Offset,
        bytes: &[u8],
        size_max: usize,
    ) -> Result<Self, IndexError> {
        let stored = IndexBytes::new(base, bytes);
        stored.verify()?;
        let mut index = Self::new(base, size_max);
        // Load all entries even if they exceed `size_max`, which may have been lowered since the
        // file was written.
        for entry in (0..stored.len()).filter_map(|i| stored.get(i)) {
            if !index.list.push(entry) {
                return Err(index.index_full_error());
            }
        }
        Ok(index)
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// [`IndexError::OutOfRange`], [`IndexError::NotRising`] or [`IndexError::Full`], checked in
    /// this order. After an error, the index is unchanged.
    pub(super) fn push(&mut self, entry: E) -> Result<(), IndexError> {
        relative_offset(self.base, entry.offset())?;
        if self.last().is_some_and(|last| !entry.rises_above(last)) {
            return Err(IndexError::NotRising {
                base: self.base,
                entry: self.len(),
            });
        }
        if self.remaining_capacity() > 0 && self.list.push(entry) {
            Ok(())
        } else {
            Err(self.index_full_error())
        }
    }

    /// The number of entries that can still be added.
    pub(super) const fn remaining_capacity(&self) -> usize {
        self.entries_max.saturating_sub(self.len())
    }

    pub(super) const fn index_full_error(&self) -> IndexError {
        IndexError::Full {
            base: self.base,
            entries: self.len(),
        }
    }

    /// The number of entries.
    pub(crate) const fn len(&self) -> usize {
        self.list.len()
    }

    /// The last entry, or `None` if the index is empty.
    pub(crate) fn last(&self) -> Option<E> {
        self.list.last()
    }

    /// A snapshot of the current entries, for readers.
    pub(crate) fn snapshot(&self) -> ListSnapshot<E> {
        self.list.snapshot()
    }

    /// Encodes the entries in the index file format, starting at entry number `first`. Pass 0 to
    /// get the whole file.
    pub fn encode_from(&self, first: usize) -> Vec<u8> {
        let entries = (first..self.len()).filter_map(|i| self.list.get(i));
        entries.flat_map(|entry| entry.encode(self.base)).collect()
    }
}
