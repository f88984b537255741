//! The durable Raft log. It stores votes, entries, truncations and purges as one stream of
//! checksummed frames, in segment files that are preallocated with zeros.
//!
//! - The stream is append-only. A truncation is a frame like any other, so old frames are never
//!   overwritten and truncated entries cannot reappear.
//! - A write is reported as complete only after it has been synced (invariant Q4). Frames that
//!   arrive during a sync are queued, and then share one write and one sync.
//! - After a crash, the log opens as a prefix of the stream that contains every synced frame.
//!   Recovery zeroes the rest of the segment before anything is appended.
//! - If a frame that is known to have been synced is damaged, the log refuses to open. Recovery
//!   never cuts off such a frame.

mod durable;
mod entries;
pub(crate) mod frame;
mod recovery;
mod room;
mod salvage;
mod segment;
mod store;
mod writer;
mod writes;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod room_tests;
#[cfg(test)]
mod suite_tests;

pub(crate) use recovery::{rename_log_files_aside, verify};
pub(crate) use salvage::{IntactFrames, salvage_single_node_log};
pub(crate) use segment::SPARE_FILE_NAME;
pub(crate) use store::LogStore;
pub(crate) use writes::WRITE_TIME_MAX;
