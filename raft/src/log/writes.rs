//! Times the log's writes, so that elections can wait for a slow disk and the node can report it.

use std::sync::MutexGuard;
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::time::Instant;

/// An idle log makes no new measurement, so an older one says too little about the disk.
const COUNTS_FOR: Duration = Duration::from_secs(30);
/// How long a write may take before a leader falls silent: a slow sync should not cost an election, a disk that hangs should.
pub(crate) const SYNC_MAX: Duration = Duration::from_secs(1);
/// How much longer it may take for each KiB: the disk may be as slow as 4 MiB a second.
const KIB_SYNC_MAX: Duration = Duration::from_micros(250);

#[derive(Debug, Default)]
pub(crate) struct Writes(Mutex<Times>);

#[derive(Debug, Default)]
struct Times {
    begun: Option<Instant>,
    /// Bytes of entries in the write that has begun.
    size: usize,
    ended: Option<Instant>,
    /// The newest comes first.
    durations: [Duration; 3],
}

impl Writes {
    pub(super) fn begin(&self, size: usize) {
        let mut times = self.times();
        times.begun = Some(Instant::now());
        times.size = size;
    }

    /// The write has succeeded or failed. The time that it then waits for space does not count.
    pub(super) fn end(&self) {
        let mut times = self.times();
        if let Some(begun) = times.begun.take() {
            times.durations.rotate_right(1);
            (times.durations[0], times.ended) = (begun.elapsed(), Some(Instant::now()));
        }
    }

    /// Runs other work of the writer, behind which the next write waits. It counts for the age, but is no measurement of a write.
    pub(super) fn beside<T>(&self, size: usize, work: impl FnOnce() -> T) -> T {
        self.begin(size);
        let result = work();
        self.times().begun = None;
        result
    }

    /// How long the write that is under way has taken so far.
    pub(crate) fn age(&self) -> Duration {
        self.times().begun.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Whether the write that is under way takes longer than its size explains.
    pub(super) fn is_overdue(&self) -> bool {
        let kib = u32::try_from(self.times().size >> 10).unwrap_or(u32::MAX);
        self.age() > SYNC_MAX + KIB_SYNC_MAX * kib
    }

    /// How long the last write took, or the current one if that is longer.
    pub(crate) fn last(&self) -> Duration {
        self.recent()[0].max(self.age())
    }

    /// The shortest of the last writes, which one slow sync does not change.
    pub(crate) fn usual(&self) -> Duration {
        self.recent().into_iter().min().unwrap_or_default()
    }

    fn recent(&self) -> [Duration; 3] {
        let times = self.times();
        let ended = times.ended.filter(|at| at.elapsed() < COUNTS_FOR);
        ended.map(|_| times.durations).unwrap_or_default()
    }

    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock()
    }
}
