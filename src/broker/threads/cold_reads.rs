//! Runs *cold* reads, which may block on the disk, in a thread pool, so that they do not stall the
//! threads that serve connections.
//!
//! - A thread that serves connections (a *data core*) reads only records that this process wrote
//!   recently, since those are probably in the page cache. A log can tell without any I/O which of
//!   its records are recent.
//! - Even recent records may have left the page cache. If the thread notices that it has read from
//!   the disk, it hands the rest of the request, and the connection's next reads, to the pool.
//! - The pool's jobs are short and run in arrival order. A long request submits one job at a time,
//!   so readers take turns.

use std::cell::Cell;
use std::time::Duration;

use ottla_platform::file::load_into_cache;
use ottla_platform::process::thread_disk_read_bytes;
use ottla_storage::{FileRange, LogView, Offset, ReadError, ReadLimits, fs};
use tokio::sync::{Semaphore, oneshot};

use crate::request::context::Context;
use crate::threads::thread_pool::ThreadPool;

/// The maximum number of concurrent disk reads, not counting reads that have run for longer than
/// `READ_PRESUMED_HUNG_AFTER`.
const CONCURRENT_READS_MAX: usize = 64;
/// A read that has taken this long no longer counts against `CONCURRENT_READS_MAX`. Otherwise the
/// reads of one hung disk could use up that limit and block the reads of other disks.
const READ_PRESUMED_HUNG_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of threads in the pool, including threads that are stuck in a read for longer
/// than `READ_PRESUMED_HUNG_AFTER`.
const THREAD_COUNT_MAX: usize = 4 * CONCURRENT_READS_MAX;
/// After a read that needed the disk, this many further reads of the connection go straight to the
/// thread pool. The number is large enough to get past the data that the kernel has read ahead. It
/// is small enough that a consumer of cached records soon leaves the pool again.
const READS_TO_OFFLOAD_AFTER_CACHE_MISS: u8 = 32;

/// A broker's pool of threads for log reads that may block on the disk (cold reads).
#[derive(Debug)]
pub(crate) struct DiskReadPool {
    running_permits: Semaphore,
    pool: ThreadPool,
}

impl Default for DiskReadPool {
    fn default() -> Self {
        Self {
            running_permits: Semaphore::new(CONCURRENT_READS_MAX),
            pool: ThreadPool::new("cold-read", THREAD_COUNT_MAX, 0),
        }
    }
}

impl crate::Broker {
    /// Runs a short job that reads a log on a thread that may block on the disk.
    pub async fn read_from_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.disk_reads.run(job).await
    }
}

impl DiskReadPool {
    /// Runs `job` on a thread of the pool, and returns the job's result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let turn = self.running_permits.acquire().await;
        let (answer, mut answered) = oneshot::channel();
        self.pool.push(Box::new(move || {
            ottla_storage::watch_reads_of_this_thread();
            if !answer.is_closed() {
                let _ = answer.send(job());
            }
        }));
        let in_time = tokio::time::timeout(READ_PRESUMED_HUNG_AFTER, &mut answered).await;
        drop(turn);
        let done = match in_time {
            Ok(done) => done,
            Err(_) => answered.await,
        };
        done.unwrap_or_else(|_| unreachable!("whoever panics ends the process"))
    }
}

/// Whether the connection's next read should go to the thread pool because a recent read needed the
/// disk. The hint lasts for a fixed number of calls, so call this once per read.
pub(crate) fn take_cold_read_hint(cx: &Context) -> bool {
    let left = &cx.connection.learned.cold_fetches;
    left.replace(left.get().saturating_sub(1)) > 0
}

pub(crate) fn set_cold_read_hint(cx: &Context) {
    cx.connection
        .learned
        .cold_fetches
        .set(READS_TO_OFFLOAD_AFTER_CACHE_MISS);
}

/// Whether the calling thread has read from a disk since it last called this function. Always
/// `false` on a kernel without I/O accounting.
///
/// Reading with `RWF_NOWAIT` would not tell reliably whether data are cached. Such a read starts
/// read-ahead, and on a fast disk it then succeeds even for uncached data.
pub(crate) fn has_read_disk_since_last_check() -> bool {
    thread_local! {
        static LAST_DISK_READ_BYTES: Cell<u64> = const { Cell::new(0) };
    }
    thread_disk_read_bytes().is_some_and(|bytes| LAST_DISK_READ_BYTES.replace(bytes) < bytes)
}

/// A snapshot of the number of bytes that the calling thread has read from disks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskReadSnapshot(Option<u64>);

impl DiskReadSnapshot {
    pub(crate) fn now() -> Self {
        Self(thread_disk_read_bytes())
    }

    pub(crate) fn has_thread_read_disk_since(self) -> bool {
        thread_disk_read_bytes() > self.0
    }
}

/// Like [`LogView::read`], for a thread that must not block. Returns `None` if the read may need
/// the disk.
pub(crate) fn read_if_likely_in_page_cache(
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

/// Like [`LogView::read`], but also loads the range into the page cache, so that sending it will
/// not block. This function blocks, so do not call it on a thread that serves connections.
///
/// Invariant S9: bytes that come from the disk are verified, even if they were written recently.
/// For `wants_copy`, see [`LogView::verify`].
pub(crate) fn read_into_page_cache(
    log: &LogView,
    offset: Offset,
    limits: ReadLimits,
    wants_copy: bool,
) -> Result<FileRange, ReadError> {
    if offset >= limits.upper_bound {
        return log.read(offset, limits);
    }
    let before = DiskReadSnapshot::now();
    let range = log.locate(offset, limits)?;
    if range.is_checked() {
        load_into_page_cache(&range);
    }
    if before.has_thread_read_disk_since() {
        range.distrust();
    }
    log.verify(offset, range, wants_copy)
}

/// Tries to load the range into the page cache, and blocks meanwhile. Errors are ignored.
fn load_into_page_cache(range: &FileRange) {
    let Some(file) = range.file().and_then(fs::File::fd) else {
        // Without a file descriptor, fall back to an ordinary read.
        drop(range.read_to_vec());
        return;
    };
    load_into_cache(file, range.position()..range.position() + range.len());
}
