//! Runs *cold* reads, which may block on the disk, on separate threads, so that a data core keeps serving its connections.
//!
//! - A data core reads only records that this process wrote recently. The log can identify them without touching a file.
//! - Even those may have left the page cache. If a core notices that it has read from the disk, it hands the rest of the request,
//!   and the connection's next reads, to these threads.
//! - Jobs are short and run in arrival order. A long request submits one job at a time, so readers take turns.

use std::cell::Cell;
use std::time::Duration;

use ottla_platform::file::load_into_cache;
use ottla_platform::process::thread_disk_read_bytes;
use ottla_storage::{FileRange, LogView, Offset, ReadError, ReadLimits, fs};
use tokio::sync::{Semaphore, oneshot};

use crate::context::Context;
use crate::workers::ThreadPool;

/// The most jobs that run at once.
const RUNNING_MAX: usize = 64;
/// After this time a job stops counting against `RUNNING_MAX`, so that a hung disk does not block the reads of other disks.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// The most threads, including those that overdue jobs occupy.
const THREAD_COUNT_MAX: usize = 4 * RUNNING_MAX;
/// After a read that needed the disk, this many further reads of the connection go straight to the thread pool. The number exceeds what
/// one kernel read-ahead covers. It is still small, so that a few evicted pages do not keep a reader of cached records on the pool.
const ASSUMED_COLD_READS: u8 = 32;

/// A broker's pool of threads for cold reads.
#[derive(Debug)]
pub(crate) struct ColdReads {
    turns: Semaphore,
    line: ThreadPool,
}

impl Default for ColdReads {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(RUNNING_MAX),
            line: ThreadPool::new("cold-read", THREAD_COUNT_MAX, 0),
        }
    }
}

impl ColdReads {
    /// Runs `job` on one of the threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let turn = self.turns.acquire().await;
        let (answer, mut answered) = oneshot::channel();
        self.line.push(Box::new(move || {
            ottla_storage::watch_reads_of_this_thread();
            if !answer.is_closed() {
                let _ = answer.send(job());
            }
        }));
        let in_time = tokio::time::timeout(OVERDUE_AFTER, &mut answered).await;
        drop(turn);
        let done = match in_time {
            Ok(done) => done,
            Err(_) => answered.await,
        };
        done.unwrap_or_else(|_| unreachable!("whoever panics ends the process"))
    }
}

/// Whether to treat the connection's next read as cold, even if its records are recent. Each call counts down, so call it once per read.
pub(crate) fn is_expected(cx: &Context) -> bool {
    let left = &cx.connection.learned.cold_fetches;
    left.replace(left.get().saturating_sub(1)) > 0
}

pub(crate) fn expect_more(cx: &Context) {
    cx.connection.learned.cold_fetches.set(ASSUMED_COLD_READS);
}

/// Whether this core has read from a disk since its last call. Always `false` on a kernel without I/O accounting.
///
/// `RWF_NOWAIT` cannot detect a cold read: it starts read-ahead, and succeeds if the disk happens to be fast enough.
pub(crate) fn has_core_read_from_disk() -> bool {
    thread_local! {
        static SEEN: Cell<u64> = const { Cell::new(0) };
    }
    thread_disk_read_bytes().is_some_and(|bytes| SEEN.replace(bytes) < bytes)
}

/// A snapshot of the number of bytes that the calling thread has read from disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskReads(Option<u64>);

impl DiskReads {
    pub(crate) fn now() -> Self {
        Self(thread_disk_read_bytes())
    }

    pub(crate) fn have_grown(self) -> bool {
        thread_disk_read_bytes() > self.0
    }
}

/// Like [`LogView::read`], for a data core. Returns `None` if the read may need the disk.
pub(crate) fn read_if_warm(
    log: &LogView,
    offset: Offset,
    limits: ReadLimits,
) -> Result<Option<FileRange>, ReadError> {
    if offset < limits.upper_bound && !log.is_lately_written(offset) {
        return Ok(None);
    }
    let range = log.locate(offset, limits)?;
    Ok(range.is_checked().then_some(range))
}

/// Like [`LogView::read`], but also loads the range into the page cache, so that a core can send it. Do not call it on a data core.
///
/// Invariant S9: bytes that come from the disk are verified, even if they were written recently.
pub(crate) fn load(
    log: &LogView,
    offset: Offset,
    limits: ReadLimits,
) -> Result<FileRange, ReadError> {
    if offset >= limits.upper_bound {
        return log.read(offset, limits);
    }
    let before = DiskReads::now();
    let range = log.locate(offset, limits)?;
    if range.is_checked() {
        load_into_page_cache(&range);
    }
    if before.have_grown() {
        range.distrust();
    } else if range.is_checked() {
        return Ok(range);
    }
    log.read(offset, limits)
}

/// Waits until the range is in the page cache.
fn load_into_page_cache(range: &FileRange) {
    let Some(file) = range.file().and_then(fs::File::fd) else {
        // A range without a file descriptor is always small, so simply read it.
        drop(range.read_to_vec());
        return;
    };
    load_into_cache(file, range.position()..range.position() + range.len());
}
