//! Log compaction. The *cleaner* removes all records of a key except the latest.
//!
//! A *round* cleans one log. First the round reads the *dirty* part, which no earlier round has
//! processed, and builds a map from each key to its latest offset. Then the round copies the
//! segments up to the end of the dirty part, leaving out the superseded records. Each *group* of
//! adjacent segments becomes one new segment, the *copy*. The log's writer replaces the original
//! segments with the copy.
//!
//! - The active segment is never cleaned. Cleaning also stays below the high watermark, the last
//!   stable offset and the persisted recovery point. No later truncation, transaction abort or
//!   crash recovery is expected to reach the cleaned segments.
//! - Offsets, epochs, sequences and the order of records never change. A copy has the same end
//!   offset as the last segment that it replaces, so compaction creates no gap between segments.
//! - Every leader epoch keeps its first batch, even if that batch becomes empty, so the epoch's
//!   start can be rebuilt from the batches.
//! - Readers can always read the latest value of each key, because they see a copy replace the
//!   original segments atomically. On disk the replacement takes several steps. A crash after any
//!   step leaves either the originals or the copy (see `swap`).
//! - If a round is needed only to remove expired tombstones or transaction markers, it skips the
//!   dirty part (see `deletes`).
//! - If a log cannot be cleaned, the cleaner logs the reason and continues with the other logs.
//!
//! The choices are explained in docs/decisions/0018-the-cleaner.md.

pub(crate) mod checkpoint;
mod cleaner;
mod compacted_log;
mod copy;
mod counters;
pub(crate) mod deletes;
mod error;
mod group;
pub(crate) mod mailbox;
mod offset_map;
mod range;
mod round_control;

mod round;
pub(crate) mod rules;
mod scan;
pub(crate) mod swap;
mod throttle;
mod transactions;

pub use cleaner::{CleanerConfig, LogCleaner};
pub use compacted_log::CompactedLog;
pub use counters::CleanerCounters;
pub use error::CleanError;
pub use offset_map::HashKey;
pub use range::Dirtiness;
pub use round::{CleanReport, CleanTools};
pub use round_control::Waiting;
pub use rules::RuleError;
