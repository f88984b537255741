//! Runs the file operations of several logs (a *group*) in parallel, so that their waits for the
//! disk overlap (decision 0034).
//!
//! - The directory's I/O thread takes part in the work, and waits until the whole group is done. No
//!   other queued work runs meanwhile, which preserves the order of the queue.
//! - All operations on one log run on one thread, so they keep their order.
//! - A sync may have to wait for the writes of all logs in the group. Groups are limited in size,
//!   so that this wait is not mistaken for a hung disk.

use std::sync::Arc;
use std::thread;

use ottla_platform::sync::Mutex;

use super::Directory;
use super::queue::Job;
use crate::journal::LogKey;

/// The maximum number of logs that are synced together. A rotating disk needs about half a second
/// to write to that many files.
const LOGS_PER_SYNC_GROUP_MAX: usize = 64;
/// The maximum total of unsynced bytes when several logs are synced together. Writing this much
/// takes about half a second at 32 MB/s.
const BYTES_PER_SYNC_GROUP_MAX: u64 = 16 << 20;
/// The maximum number of threads that work on a group of logs in parallel, including the
/// directory's I/O thread.
const THREADS_MAX: usize = 8;
/// When jobs run in parallel, one thread is used per this many jobs, up to `THREADS_MAX`. The
/// number is low because a [`LogJob`] is slow: it typically makes three or more syncs.
pub(crate) const JOBS_PER_THREAD: usize = 2;
/// The fewest logs that keep all threads busy.
pub(crate) const LOGS_PER_SHORT_STEP: usize = THREADS_MAX * JOBS_PER_THREAD;

/// Counts the logs that will be synced together as one group, and their unsynced bytes.
#[derive(Debug, Default)]
pub(crate) struct SyncGroupSize {
    logs: usize,
    bytes: u64,
}

impl SyncGroupSize {
    /// Adds a log to the group, or returns false if the log would exceed the group's limits. The
    /// first log always fits.
    pub(crate) fn try_add_log(&mut self, unsynced_bytes: u64) -> bool {
        let bytes = self.bytes.saturating_add(unsynced_bytes);
        let fits = self.logs == 0
            || (self.logs < LOGS_PER_SYNC_GROUP_MAX && bytes <= BYTES_PER_SYNC_GROUP_MAX);
        if fits {
            self.logs += 1;
            self.bytes = bytes;
        }
        fits
    }
}

/// Which threads do the file operations when several logs are processed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parallelism {
    /// Only the calling thread, which processes the logs in order. Simulation tests rely on that
    /// order.
    Caller,
    /// The operations run on the calling thread and on temporary threads, which exit when the work
    /// is done.
    OnDemand,
}

impl Parallelism {
    /// Calls `work` for every item, and returns the results in the order of the items. `OnDemand`
    /// uses one thread per `per_thread` items, up to `THREADS_MAX`.
    pub(crate) fn map<T: Send, R: Send>(
        self,
        items: Vec<T>,
        per_thread: usize,
        work: impl Fn(T) -> R + Sync,
    ) -> Vec<R> {
        let count = match self {
            Self::Caller => 1,
            Self::OnDemand => (items.len() / per_thread).min(THREADS_MAX),
        };
        let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
        let waiting = Mutex::new(items.into_iter().zip(&mut results));
        let next = || waiting.lock().next();
        run_on_threads(count, &|| {
            while let Some((item, result)) = next() {
                *result = Some(work(item));
            }
        });
        drop(waiting);
        results.into_iter().flatten().collect()
    }
}

/// Runs `work` on the calling thread, and on up to `count - 1` new threads.
fn run_on_threads(count: usize, work: &(dyn Fn() + Sync)) {
    if count <= 1 {
        return work();
    }
    thread::scope(|scope| {
        for _ in 1..count {
            let thread = thread::Builder::new().name("log-dir-sync".to_owned());
            // If spawning fails, the threads that are already running do all the work.
            if thread.spawn_scoped(scope, work).is_err() {
                break;
            }
        }
        work();
    });
}

/// A closure that works on the files of one log, and returns a follow-up job. The I/O thread runs
/// the follow-up jobs in queue order.
pub(crate) type FileTaskWithFollowUp = Box<dyn FnOnce(&Arc<Directory>) -> Job + Send>;

/// A job on the files of one log. It may run in parallel with the jobs of other logs.
pub(crate) struct LogJob {
    pub(crate) key: LogKey,
    /// The topic's name. Together with the partition index, it names the only partition directory
    /// that `work` may change. `conflicts_with` uses it to keep two jobs on the same directory from
    /// running in parallel.
    pub(crate) topic: Arc<str>,
    pub(crate) unsynced_bytes: u64,
    pub(crate) work: FileTaskWithFollowUp,
}

impl LogJob {
    /// Whether both jobs concern the same log or subdirectory, and so must not run in parallel.
    /// Topic names are compared ignoring case, because the file system may be case-insensitive.
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.key.partition == other.key.partition
            && (self.key.log == other.key.log || self.topic.eq_ignore_ascii_case(&other.topic))
    }
}

/// Runs `jobs` in parallel, so no two of them may use the same log or subdirectory. Each job
/// returns a closure with its remaining work. These closures run one after another, once all jobs
/// have returned.
pub(crate) fn run_jobs(directory: &Arc<Directory>, jobs: Vec<LogJob>, threads: Parallelism) {
    for rest in threads.map(jobs, JOBS_PER_THREAD, |job| (job.work)(directory)) {
        rest(directory);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn mapping_many_items_uses_all_threads_and_returns_results_in_order() {
        let all_threads = Barrier::new(THREADS_MAX);
        let items: Vec<usize> = (0..3 * THREADS_MAX).collect();
        let results = Parallelism::OnDemand.map(items.clone(), 1, |item| {
            all_threads.wait();
            (item, thread::current().id())
        });
        let (order, threads): (Vec<_>, HashSet<_>) = results.into_iter().unzip();
        assert_eq!((order, threads.len()), (items, THREADS_MAX));
    }

    #[test]
    fn a_group_is_limited_in_logs_and_in_bytes() {
        let admitted = |sizes: &[u64]| {
            let mut load = SyncGroupSize::default();
            sizes
                .iter()
                .take_while(|size| load.try_add_log(**size))
                .count()
        };
        assert_eq!(admitted(&[1; 1000]), LOGS_PER_SYNC_GROUP_MAX);
        assert_eq!(admitted(&[BYTES_PER_SYNC_GROUP_MAX / 2; 3]), 2);
        assert_eq!(admitted(&[u64::MAX, 1]), 1);
        assert_eq!(admitted(&[1, u64::MAX]), 1);
    }
}
