//! Statistics of the cleaner since the process started.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The counters of one node's log cleaner. Each counter is updated on its own, so two values may be
/// from different moments.
#[derive(Debug, Default)]
pub struct CleanerCounters {
    rounds: AtomicU64,
    failed_rounds: AtomicU64,
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    records_dropped: AtomicU64,
    last_round_ms: AtomicU64,
    max_dirty_ppm: AtomicU64,
    uncleanable: AtomicU64,
}

impl CleanerCounters {
    pub(crate) fn count_completed_round(&self, records_dropped: u64, took: Duration) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        self.records_dropped
            .fetch_add(records_dropped, Ordering::Relaxed);
        let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.last_round_ms.store(millis, Ordering::Relaxed);
    }

    pub(crate) fn count_failed_round(&self) {
        self.failed_rounds.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_bytes_read(&self, bytes: u64) {
        self.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_bytes_written(&self, bytes: u64) {
        self.bytes_written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Sets the highest dirty ratio and the number of uncleanable logs.
    pub(crate) fn set_gauges(&self, max_dirty_ppm: u32, uncleanable: usize) {
        self.max_dirty_ppm
            .store(max_dirty_ppm.into(), Ordering::Relaxed);
        let uncleanable = u64::try_from(uncleanable).unwrap_or(u64::MAX);
        self.uncleanable.store(uncleanable, Ordering::Relaxed);
    }

    /// The number of completed compaction passes, each over one log. A pass that processed no
    /// segment is not counted.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// The number of compaction passes that failed or were aborted, for example because of a
    /// truncation, a full disk or a corrupt segment.
    pub fn failed_rounds(&self) -> u64 {
        self.failed_rounds.load(Ordering::Relaxed)
    }

    /// The number of bytes that the cleaner has read from segment files.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    /// The number of bytes that the cleaner has written to segment files.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written.load(Ordering::Relaxed)
    }

    /// The number of records that completed compaction passes have removed.
    pub fn records_dropped(&self) -> u64 {
        self.records_dropped.load(Ordering::Relaxed)
    }

    /// The duration in milliseconds of the last completed compaction pass. A pass that processed no
    /// segment is ignored.
    pub fn last_round_ms(&self) -> u64 {
        self.last_round_ms.load(Ordering::Relaxed)
    }

    /// The highest dirty ratio among the cleanable logs, in percent. It is updated whenever a
    /// cleaner thread looks for work.
    pub fn max_dirty_percent(&self) -> u64 {
        self.max_dirty_ppm.load(Ordering::Relaxed) / 10_000
    }

    /// The number of logs that the cleaner has given up on after a permanent error.
    pub fn uncleanable(&self) -> u64 {
        self.uncleanable.load(Ordering::Relaxed)
    }
}
