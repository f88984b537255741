//! Reads the offset index or time index of a sealed segment from the bytes of the index file.
//!
//! Lookups never panic on corrupt bytes, but their results are reliable only after
//! [`IndexBytes::verify`] has succeeded.

use std::marker::PhantomData;

use super::IndexError;
use super::entry::IndexEntry;
use crate::ids::Offset;

/// An index of a sealed segment, which reads its entries directly from the bytes of the index file.
#[derive(Clone, Copy, Debug)]
pub struct IndexBytes<'a, E> {
    base: Offset,
    bytes: &'a [u8],
    entries: PhantomData<E>,
}

impl<'a, E: IndexEntry> IndexBytes<'a, E> {
    /// The size of one entry in the index file, in bytes.
    pub const ENTRY_SIZE: usize = E::SIZE;

    /// Wraps the bytes of an index file without checking them. `base` is the segment's base offset.
    pub const fn new(base: Offset, bytes: &'a [u8]) -> Self {
        Self {
            base,
            bytes,
            entries: PhantomData,
        }
    }

    /// Checks that the file consists of complete, valid entries in ascending order.
    ///
    /// # Errors
    /// [`IndexError::Size`] or [`IndexError::NotRising`]. The caller must then rebuild the file.
    pub fn verify(&self) -> Result<(), IndexError> {
        let base = self.base;
        let size = self.bytes.len();
        let entry_size = E::SIZE;
        if !size.is_multiple_of(entry_size) {
            return Err(IndexError::Size {
                base,
                size,
                entry_size,
            });
        }
        let mut last: Option<E> = None;
        for i in 0..self.len() {
            let rising = self
                .get(i)
                .filter(|entry| last.is_none_or(|l| entry.rises_above(l)));
            last = Some(rising.ok_or(IndexError::NotRising { base, entry: i })?);
        }
        Ok(())
    }

    /// The number of complete entries in the file.
    pub const fn len(&self) -> usize {
        self.bytes.len() / E::SIZE
    }

    /// Whether the index has no entries.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entry at `index`, or `None` if `index` is out of bounds or the entry is invalid.
    pub fn get(&self, index: usize) -> Option<E> {
        let start = index.checked_mul(E::SIZE)?;
        E::decode(self.base, self.bytes.get(start..)?)
    }

    /// The last entry, or `None` if the index is empty or that entry is invalid.
    pub fn last(&self) -> Option<E> {
        self.get(self.len().checked_sub(1)?)
    }
}
