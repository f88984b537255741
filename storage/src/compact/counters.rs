//! Statistics of the cleaner since the process started.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The counters of one node's cleaner. They are updated independently, so reading several gives no consistent snapshot.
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
    pub(crate) fn count_round(&self, records_dropped: u64, took: Duration) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        self.records_dropped
            .fetch_add(records_dropped, Ordering::Relaxed);
        let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        self.last_round_ms.store(millis, Ordering::Relaxed);
    }

    pub(crate) fn count_failed_round(&self) {
        self.failed_rounds.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_read(&self, bytes: u64) {
        self.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_written(&self, bytes: u64) {
        self.bytes_written.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_log_gauges(&self, max_dirty_ppm: u32, uncleanable: usize) {
        self.max_dirty_ppm
            .store(max_dirty_ppm.into(), Ordering::Relaxed);
        let uncleanable = u64::try_from(uncleanable).unwrap_or(u64::MAX);
        self.uncleanable.store(uncleanable, Ordering::Relaxed);
    }

    /// The number of completed rounds.
    pub fn rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }

    /// The number of rounds that failed or were aborted, for example because of a truncation, a full disk or an uncleanable log.
    pub fn failed_rounds(&self) -> u64 {
        self.failed_rounds.load(Ordering::Relaxed)
    }

    /// Bytes of log files read.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    /// Bytes of log files written.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written.load(Ordering::Relaxed)
    }

    /// Records that finished rounds have dropped.
    pub fn records_dropped(&self) -> u64 {
        self.records_dropped.load(Ordering::Relaxed)
    }

    /// How long the last finished round took, in milliseconds.
    pub fn last_round_ms(&self) -> u64 {
        self.last_round_ms.load(Ordering::Relaxed)
    }

    /// The highest dirty ratio of any log at the cleaner's last check, in percent.
    pub fn max_dirty_percent(&self) -> u64 {
        self.max_dirty_ppm.load(Ordering::Relaxed) / 10_000
    }

    /// The number of logs that cannot be cleaned. The broker logs the reason for each.
    pub fn uncleanable(&self) -> u64 {
        self.uncleanable.load(Ordering::Relaxed)
    }
}
