//! The events that a data directory sends to the rest of the node, and the clock that the directory
//! reads.
//!
//! - Events may be sent from any thread that uses the directory, so a receiver must not block. It
//!   should queue the event and return.
//! - An event is only a hint that some state has changed. The receiver reads the current state from
//!   the log or the directory.

use std::fmt::Debug;

use crate::ids::{DirectoryId, Offset};
use crate::journal::LogKey;
use crate::time::{MonoMillis, WallMillis};

/// The source of time for the I/O threads. Code on the threads that serve requests usually receives
/// the time as an argument instead.
pub trait Clock: Debug + Send + Sync {
    /// The monotonic time, which never goes backwards.
    fn mono(&self) -> MonoMillis;

    /// The wall-clock time.
    fn wall(&self) -> WallMillis;

    /// The latest wall-clock time that can be trusted. Expiry checks never use a later time, so a
    /// system clock that is set too far ahead does not cause early deletion of data. The default
    /// implementation sets no limit.
    fn confirmed(&self) -> WallMillis {
        WallMillis::MAX
    }

    /// The current time to use when deciding whether records or other state have expired.
    /// It is the wall-clock time, capped at the latest time that can be trusted (`confirmed`).
    fn expiry(&self) -> WallMillis {
        self.wall().min(self.confirmed())
    }
}

/// Receives the events of a directory.
pub trait LogEvents: Debug + Send + Sync {
    /// Reports an event of one log.
    fn partition(&self, key: LogKey, event: LogEvent);

    /// Reports an event of the whole directory.
    fn directory(&self, directory: DirectoryId, event: DirectoryEvent);
}

/// An event that concerns one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEvent {
    /// All records below `up_to` were on stable storage when this event was sent. A later
    /// truncation can lower that offset, so read the current value from
    /// [`PartitionLog::flushed_end`](crate::log::PartitionLog::flushed_end).
    Flushed {
        /// The offset after the last flushed record.
        up_to: Offset,
    },
    /// A flush failed: the directory is offline (invariant S7).
    FlushFailed,
    /// The I/O thread has finished changing the log's files after a truncation or compaction.
    /// Operations that were refused in the meantime can be retried.
    FilesReady,
    /// The cleaner is waiting for the log's writer to call
    /// [`PartitionLog::serve_cleaner`](crate::log::PartitionLog::serve_cleaner).
    CleanerWaits,
    /// A log that was not closed cleanly has passed its recovery scan, and may be opened.
    Recovered {
        /// The log end offset after recovery.
        log_end: Offset,
    },
    /// The recovery scan of a log failed. `LogDir::status` returns the reason.
    RecoveryFailed,
    /// A segment or index of an open log appears to be corrupt.
    ///
    /// - If [`LogView::is_suspect`](crate::LogView::is_suspect) is true, a segment is damaged. Its
    ///   intact batches must be [copied into new segments](crate::log_dir::Repair::Salvage).
    /// - A damaged index only has to be [rebuilt](crate::log::PartitionLog::rebuild_indexes).
    Damaged,
    /// The log may start a new segment again, because the I/O thread has finished enough of the
    /// log's [pending jobs](crate::log::PartitionLog::is_backlogged).
    CaughtUp,
}

/// An event that concerns a whole directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryEvent {
    /// The directory is offline until the node restarts, for example because a sync failed
    /// (invariant S7).
    Offline,
    /// The disk is full. Appends from clients are refused until space is freed.
    DiskFull,
    /// The disk has free space again, so appends are accepted.
    SpaceBack,
}
