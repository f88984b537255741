//! The sparse offset index and time index of a segment, in Kafka's layout. Pure: it uses no I/O and
//! no clock.
//!
//! - Invariant S8: an index is only a cache. Requests return the same results if an index is lost,
//!   rebuilt or rejected. A lookup may return a position before the wanted batch, but never after
//!   that batch.
//! - In the offset index, offsets and positions strictly increase. In the time index, timestamps
//!   strictly increase and offsets never decrease. An entry that violates this order is not
//!   appended, and a file that violates it is corrupt.
//! - The active segment's indexes are in memory. One writer appends entries, and readers use
//!   snapshots. A sealed segment's indexes are read from the index files, once those are written.
//!
//! The layout is in docs/formats/indexes.md.

mod aborted;
mod active;
mod bytes;
mod entry;
mod list;
mod offset;
mod segment;
mod time;

pub use aborted::AbortedTransaction;
pub(crate) use aborted::{AbortedTxnIndex, AbortedTxnSnapshot};
pub use active::ActiveIndex;
pub use bytes::IndexBytes;
pub(crate) use entry::IndexEntry;
pub(crate) use offset::OffsetIndexSnapshot;
pub(crate) use offset::last_entry_at_or_below;
pub use offset::{ActiveOffsetIndex, OffsetEntry, OffsetIndexBytes};
pub(crate) use segment::TimestampOffset;
pub use segment::{IndexLimits, SegmentIndex};
pub(crate) use time::TimeIndexSnapshot;
pub(crate) use time::last_entry_older_than;
pub use time::{ActiveTimeIndex, TimeEntry, TimeIndexBytes};

use crate::ids::Offset;

/// The maximum size of an index file.
pub(crate) const INDEX_BYTES_MAX: u64 = 1 << 30;

/// Why an entry cannot be added to an index, or why an index file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// The index has reached its maximum number of entries.
    #[error("index of segment {base} is full with {entries} entries")]
    Full {
        /// The segment's base offset.
        base: Offset,
        /// The number of entries in the index.
        entries: usize,
    },
    /// The offset is below the segment's base offset, or more than `i32::MAX` above it.
    #[error("offset {offset} does not fit the segment at {base}")]
    OutOfRange {
        /// The segment's base offset.
        base: Offset,
        /// The entry's offset.
        offset: Offset,
    },
    /// The entry is invalid, or out of order relative to the previous entry.
    #[error("entry {entry} of the index of segment {base} is out of order")]
    NotRising {
        /// The segment's base offset.
        base: Offset,
        /// The entry's number in the index, starting at 0.
        entry: usize,
    },
    /// The file size is not a multiple of the entry size.
    #[error("index of segment {base} has {size} bytes, which is not a multiple of {entry_size}")]
    Size {
        /// The segment's base offset.
        base: Offset,
        /// The size of the index file in bytes.
        size: usize,
        /// The size of one entry in bytes.
        entry_size: usize,
    },
}

/// Returns `offset - base`. Fails if the result is negative or exceeds `i32::MAX`.
fn relative_offset(base: Offset, offset: Offset) -> Result<u32, IndexError> {
    let distance = offset
        .since(base)
        .and_then(|distance| i32::try_from(distance).ok());
    distance
        .map(i32::unsigned_abs)
        .ok_or(IndexError::OutOfRange { base, offset })
}

/// Like `slice::partition_point`, but searches the numbers `0..len`. Returns the first number for
/// which `is_before` is false, or `len` if there is none. `is_before` must also be false for all
/// higher numbers.
pub(crate) fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut low = 0;
    let mut high = len;
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests;
