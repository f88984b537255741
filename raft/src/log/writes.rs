//! Measures how long the log's writes take. The node uses the durations to extend its election
//! timeouts and to detect a slow or hung disk.

use std::sync::MutexGuard;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::time::Instant;

/// How long the recorded write durations stay valid after the last write. Without this limit, an
/// idle log could report a slow disk forever.
const WRITE_DURATIONS_EXPIRE_AFTER: Duration = Duration::from_secs(30);
/// How long a write may take before a leader stops sending heartbeats. A hung disk should cause an
/// election, but a slow sync should not.
pub(crate) const WRITE_TIME_MAX: Duration = Duration::from_secs(1);
/// For each KiB that it writes, a write may take this much longer than `WRITE_TIME_MAX`. That
/// allows for a disk as slow as about 4 MiB/s.
const EXTRA_WRITE_TIME_PER_KIB: Duration = Duration::from_micros(250);

#[derive(Debug, Default)]
pub(crate) struct WriteTimer(Mutex<WriteTimes>);

#[derive(Debug, Default)]
struct WriteTimes {
    begun: Option<Instant>,
    /// The size of the entries in the current write, in bytes.
    size: usize,
    ended: Option<Instant>,
    /// The durations of the most recent writes, newest first.
    durations: [Duration; 3],
}

impl WriteTimer {
    pub(super) fn begin_write(&self, size: usize) {
        let mut times = self.lock_times();
        times.begun = Some(Instant::now());
        times.size = size;
    }

    /// Records the end of a write, whether it succeeded or failed. A subsequent wait for disk space
    /// is not measured.
    pub(super) fn end_write(&self) {
        let mut times = self.lock_times();
        if let Some(begun) = times.begun.take() {
            times.durations.rotate_right(1);
            (times.durations[0], times.ended) = (begun.elapsed(), Some(Instant::now()));
        }
    }

    /// Runs `work`, a disk operation such as deleting a segment. Stall detection treats the
    /// operation as a write of `size` bytes, but the operation is not added to the recent write
    /// durations.
    pub(super) fn run_with_stall_detection<T>(&self, size: usize, work: impl FnOnce() -> T) -> T {
        self.begin_write(size);
        let result = work();
        self.lock_times().begun = None;
        result
    }

    /// How long the current write or tracked disk operation has taken so far. Zero if none is in
    /// progress.
    pub(crate) fn current_write_age(&self) -> Duration {
        self.lock_times()
            .begun
            .map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Whether the current write has exceeded the time allowed for its size.
    pub(super) fn is_current_write_overdue(&self) -> bool {
        let kib = u32::try_from(self.lock_times().size >> 10).unwrap_or(u32::MAX);
        self.current_write_age() > WRITE_TIME_MAX + EXTRA_WRITE_TIME_PER_KIB * kib
    }

    /// The duration of the last write or the age of the current write, whichever is greater. A
    /// write that ended more than `WRITE_DURATIONS_EXPIRE_AFTER` ago counts as zero.
    pub(crate) fn observed_write_time(&self) -> Duration {
        self.recent_durations()[0].max(self.current_write_age())
    }

    /// The shortest duration among the last three writes, so that one slow sync has no effect. Zero
    /// if there have been fewer than three writes, or if their recorded durations have expired.
    pub(crate) fn shortest_recent_write(&self) -> Duration {
        self.recent_durations()
            .into_iter()
            .min()
            .unwrap_or_default()
    }

    fn recent_durations(&self) -> [Duration; 3] {
        let times = self.lock_times();
        let ended = times
            .ended
            .filter(|at| at.elapsed() < WRITE_DURATIONS_EXPIRE_AFTER);
        ended.map_or_default(|_| times.durations)
    }

    fn lock_times(&self) -> MutexGuard<'_, WriteTimes> {
        self.0.lock()
    }
}
