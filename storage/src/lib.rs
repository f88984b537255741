//! The storage engine: partition logs and the data directories that hold them. It does not depend
//! on the broker or the quorum.
//!
//! This crate's public items are meant only for ottla's other crates and its tests.

#![warn(missing_docs)]

pub mod batch;
pub mod checkpoint;
mod checksums;
pub mod clean_shutdown;
pub mod compact;
mod crc;
mod cursor;
mod directory;
pub mod epoch_cache;
pub mod fs;
pub mod holdup;
pub mod ids;
pub mod import;
pub mod index;
pub mod journal;
pub mod log;
pub mod log_dir;
pub mod meta_properties;
pub mod pace;
pub mod partition_metadata;
pub mod producer_state;
mod properties;
mod recovery;
mod segment;
pub mod time;
pub mod validate;
pub mod verify;
mod view;
mod write_ahead;

pub use ids::{DirectoryId, LeaderEpoch, LogId, Offset, ProducerEpoch, ProducerId, Sequence};

pub use directory::DirectoryFailure;
pub use directory::events::{Clock, DirectoryEvent, LogEvent, LogEvents};
pub use directory::queue::QueueFull;
pub use directory::watched_fs::watch_reads_of_this_thread;
pub use recovery::OpenError;
pub use segment::scan::ScanError;
pub use view::{
    Excerpt, FileRange, LogReader, LogView, ReadError, ReadLimits, Scrubbed, SegmentOutline,
    Sifted, TimestampHit,
};
