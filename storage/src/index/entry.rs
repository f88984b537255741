//! The trait for index entries, which lets the offset index and the time index share their code.

use crate::ids::Offset;

/// A fixed-size entry of a sorted index.
#[expect(
    unnameable_types,
    reason = "sealed: the two entries of Kafka's formats are all there are"
)]
pub trait IndexEntry: Copy {
    /// The size of one entry in the index file, in bytes.
    const SIZE: usize;

    /// The last offset of the batch that the entry refers to.
    fn offset(self) -> Offset;

    /// Whether this entry may follow `last` in an index.
    fn rises_above(self, last: Self) -> bool;

    /// Encodes the entry as [`Self::SIZE`] bytes. The entry's offset must be between the segment's
    /// `base` offset and `base + i32::MAX`.
    fn encode(self, base: Offset) -> impl Iterator<Item = u8>;

    /// Decodes the entry at the start of `bytes`. Returns `None` if the entry is incomplete or
    /// invalid.
    fn decode(base: Offset, bytes: &[u8]) -> Option<Self>;
}
