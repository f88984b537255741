//! Reads of logs that may wait for the disk. Other threads make them, so that a data core goes on serving its connections.
//!
//! - A core reads only records that this process has lately written. The log knows which those are without a look at a file.
//! - Even those can have left the page cache. A core that notices a disk read hands over the rest, and the connection's next reads.
//! - Jobs are short and run in the order of their arrival. A long request makes one job after the other, so readers take turns.

use std::cell::Cell;
use std::time::Duration;

use ottla_platform::file::load_into_cache;
use ottla_platform::process::thread_disk_read_bytes;
use ottla_storage::{FileRange, LogView, Offset, ReadError, ReadLimits, fs};
use tokio::sync::{Semaphore, oneshot};

use crate::context::Context;
use crate::workers::Line;

/// Jobs that wait for disks at once.
const RUNNING_MAX: usize = 64;
/// A job that takes longer no longer counts as running, so that a disk that hangs does not stop the reads of other disks.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// This includes the threads of overdue jobs.
const THREAD_COUNT_MAX: usize = 4 * RUNNING_MAX;
/// Reads that are expected to be cold after one that was: more than one read-ahead serves. Loading records that are cached
/// costs a thread for nothing, so a few evicted pages must not keep a fast reader on this path.
const EXPECTED_COUNT: u8 = 32;

/// The threads of a broker.
#[derive(Debug)]
pub(crate) struct ColdReads {
    turns: Semaphore,
    line: Line,
}

impl Default for ColdReads {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(RUNNING_MAX),
            line: Line::new("cold-read", THREAD_COUNT_MAX, 0),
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

/// Whether the connection's next read is expected to need the disk, however new its records are. Asked once for each read.
pub(crate) fn is_expected(cx: &Context) -> bool {
    let left = &cx.connection.learned.cold_fetches;
    left.replace(left.get().saturating_sub(1)) > 0
}

pub(crate) fn expect_more(cx: &Context) {
    cx.connection.learned.cold_fetches.set(EXPECTED_COUNT);
}

/// Whether this core has caused disk reads since it last asked; never, on a kernel that does not count them.
///
/// A read with `RWF_NOWAIT` can't tell: it starts read-ahead, and succeeds if the disk is quick just then.
pub(crate) fn has_core_read_from_disk() -> bool {
    thread_local! {
        static SEEN: Cell<u64> = const { Cell::new(0) };
    }
    thread_disk_read_bytes().is_some_and(|bytes| SEEN.replace(bytes) < bytes)
}

/// How much the calling thread had read from disks at some moment.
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

/// Like [`LogView::read`], and the range is in the page cache afterwards, so that a core can send it. Not for a data core.
///
/// S9: bytes that have come from the disk are verified, however lately they were written.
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
        read_through(&range);
    }
    if before.have_grown() {
        range.distrust();
    } else if range.is_checked() {
        return Ok(range);
    }
    log.read(offset, limits)
}

/// Waits until the range is in the page cache.
fn read_through(range: &FileRange) {
    let Some(file) = range.file().and_then(fs::File::fd) else {
        // Only a small range has no descriptor of its own.
        drop(range.read_to_vec());
        return;
    };
    load_into_cache(file, range.position()..range.position() + range.len());
}
