//! The two sparse indexes of a segment, in Kafka's layout. Pure.
//!
//! - S8: an index is a cache. It may be lost, rebuilt or refused; no answer depends on it. A lookup
//!   may return a place that is too early, never one that is too late.
//! - Entries only rise: offsets and positions strictly, timestamps strictly with offsets that do
//!   not fall. An append that would break this is refused, and bytes that break it are corrupt.
//! - The active segment's index is in memory, appended to by one writer and read by anybody who
//!   holds a snapshot; a sealed segment's is in its files.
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
pub(crate) use aborted::{AbortedIndex, AbortedSnapshot};
pub use active::ActiveIndex;
pub use bytes::IndexBytes;
pub(crate) use entry::IndexEntry;
pub use list::ListSnapshot;
pub(crate) use offset::floor;
pub use offset::{ActiveOffsetIndex, OffsetEntry, OffsetIndexBytes, OffsetIndexSnapshot};
pub use segment::{IndexLimits, SegmentIndex, TimestampOffset};
pub(crate) use time::last_before;
pub use time::{ActiveTimeIndex, TimeEntry, TimeIndexBytes, TimeIndexSnapshot};

use crate::ids::Offset;

/// No index file is larger.
pub(crate) const INDEX_BYTES_MAX: u64 = 1 << 30;

/// Why an entry or an index file is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    /// The index holds as many entries as it may.
    #[error("index of segment {base} is full with {entries} entries")]
    Full {
        /// The segment's base offset.
        base: Offset,
        /// How many it holds.
        entries: usize,
    },
    /// The offset is not within `i32::MAX` of the segment's base.
    #[error("offset {offset} does not fit the segment at {base}")]
    OutOfRange {
        /// The segment's base offset.
        base: Offset,
        /// The entry's offset.
        offset: Offset,
    },
    /// The entry does not lie behind the last one.
    #[error("entry {entry} of the index of segment {base} is out of order")]
    NotRising {
        /// The segment's base offset.
        base: Offset,
        /// The entry's place.
        entry: usize,
    },
    /// The file's size is no multiple of the entry's.
    #[error("index of segment {base} has {size} bytes, which is not a multiple of {entry_size}")]
    Size {
        /// The segment's base offset.
        base: Offset,
        /// The file's size.
        size: usize,
        /// The entry's size.
        entry_size: usize,
    },
}

/// How far `offset` lies behind the segment's base, if the format can express it.
fn relative(base: Offset, offset: Offset) -> Result<u32, IndexError> {
    let distance = offset
        .since(base)
        .and_then(|distance| i32::try_from(distance).ok());
    distance
        .map(i32::unsigned_abs)
        .ok_or(IndexError::OutOfRange { base, offset })
}

/// The number of leading entries for which `is_before` holds, given that it holds for a prefix.
pub(crate) fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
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
