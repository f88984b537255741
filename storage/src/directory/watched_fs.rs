//! A file system wrapper that detects a hung or broken disk. It times the slow calls, and takes the
//! directory offline on a disk error.
//!
//! - Calls such as syncs, opens and renames are timed. Writes to the page cache are not.
//! - Reads are timed only on threads that have called `watch_reads_of_this_thread`. The threads
//!   that serve requests need not call it, because a separate check detects when those threads
//!   hang.
//! - The timing of a sync or read starts after a grace period, so that a busy disk is not mistaken
//!   for a hung disk.
//! - A disk error during a client's read also takes the directory offline. Otherwise clients would
//!   retry on the broken disk forever.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::events::Clock;
use super::health::Health;
use super::watch::FsCallTracker;
use crate::fs::{DirEntry, File, FileStat, Fs, OpenMode, Space};
use crate::time::WallMillis;

/// The minimum throughput that is expected of a healthy disk: 32 MB/s.
const SLOW_DISK_BYTES_PER_MS: u64 = 32_000;
/// A file system call gets extra time before the disk counts as hung, in proportion to the bytes
/// that it must transfer. This is the most extra time that a call can get. Without the cap, a disk
/// that hangs during a large sync would go unnoticed for too long.
const HANG_DETECTION_DELAY_MAX: Duration = Duration::from_secs(10);
/// On a healthy disk, a read may be queued behind this many bytes of other reads: 1 MB from each of
/// 64 threads. Hung-disk detection allows each read extra time for such a backlog.
const ASSUMED_READ_BACKLOG_BYTES: u64 = 64_000_000;

thread_local! {
    static DETECTS_HUNG_READS: Cell<bool> = const { Cell::new(false) };
}

/// Starts timing the calling thread's reads, so that a read that does not return counts as a hung
/// disk.
pub fn watch_reads_of_this_thread() {
    DETECTS_HUNG_READS.set(true);
}

#[derive(Debug)]
pub(crate) struct WatchedFs {
    inner: Arc<dyn Fs>,
    detector: DiskFailureDetector,
}

#[derive(Clone, Debug)]
struct DiskFailureDetector {
    call_tracker: Arc<FsCallTracker>,
    health: Arc<Health>,
    clock: Arc<dyn Clock>,
}

impl DiskFailureDetector {
    fn run_with_hang_detection<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.run_with_delayed_hang_detection(0, call)
    }

    /// Runs `call` and times it to detect a hung disk. The timing starts after a grace period,
    /// which is the time that a slow disk needs to transfer `bytes`. The grace period is at most
    /// `HANG_DETECTION_DELAY_MAX`.
    fn run_with_delayed_hang_detection<T>(
        &self,
        bytes: u64,
        call: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let allowance =
            Duration::from_millis(bytes / SLOW_DISK_BYTES_PER_MS).min(HANG_DETECTION_DELAY_MAX);
        let due = self.clock.mono().saturating_add(allowance);
        self.go_offline_on_disk_error(self.call_tracker.track_call(due, call))
    }

    fn go_offline_on_disk_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| self.health.take_offline_if_disk_error(error))
    }
}

#[derive(Debug)]
struct WatchedFile {
    inner: Arc<dyn File>,
    /// Bytes written since the last sync began.
    unsynced: AtomicU64,
    detector: DiskFailureDetector,
}

impl WatchedFs {
    pub(crate) fn new(
        inner: Arc<dyn Fs>,
        call_tracker: Arc<FsCallTracker>,
        health: Arc<Health>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let detector = DiskFailureDetector {
            call_tracker,
            health,
            clock,
        };
        Self { inner, detector }
    }

    fn wrap_file(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(WatchedFile {
            inner,
            unsynced: AtomicU64::new(0),
            detector: self.detector.clone(),
        })
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if DETECTS_HUNG_READS.get() {
            let read = || self.inner.read_at(buf, position);
            return self
                .detector
                .run_with_delayed_hang_detection(ASSUMED_READ_BACKLOG_BYTES, read);
        }
        self.detector
            .go_offline_on_disk_error(self.inner.read_at(buf, position))
    }

    /// An error leaves the directory online, because the caller may fall back to the page cache.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.inner.read_uncached_at(buf, position)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let written = self
            .detector
            .go_offline_on_disk_error(self.inner.write_at(bufs, position))?;
        self.unsynced.fetch_add(written as u64, Ordering::Relaxed);
        Ok(written)
    }

    fn sync(&self) -> io::Result<()> {
        let bytes = self.unsynced.swap(0, Ordering::Relaxed);
        self.detector
            .run_with_delayed_hang_detection(bytes, || self.inner.sync())
    }

    fn start_sync(&self) -> io::Result<()> {
        // Give this call as much time as a `sync` before the disk is considered hung, because
        // `start_sync` also blocks while the disk's queue is full.
        let bytes = self.unsynced.load(Ordering::Relaxed);
        self.detector
            .run_with_delayed_hang_detection(bytes, || self.inner.start_sync())
    }

    fn write_back(&self, bytes: Range<u32>) -> io::Result<()> {
        let unsynced = self.unsynced.load(Ordering::Relaxed);
        self.detector
            .run_with_delayed_hang_detection(unsynced, || self.inner.write_back(bytes))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.allocate(len))
    }

    fn stat(&self) -> io::Result<FileStat> {
        self.detector.go_offline_on_disk_error(self.inner.stat())
    }

    fn link_count(&self) -> io::Result<u64> {
        self.detector
            .go_offline_on_disk_error(self.inner.link_count())
    }

    fn set_modified(&self, modified: WallMillis) -> io::Result<()> {
        self.inner.set_modified(modified)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.fd()
    }
}

impl Fs for WatchedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap_file(
            self.detector
                .run_with_hang_detection(|| self.inner.open(path, mode))?,
        ))
    }

    fn inode(&self, path: &Path) -> io::Result<u64> {
        self.detector
            .run_with_hang_detection(|| self.inner.inode(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.detector
            .run_with_hang_detection(|| self.inner.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.detector
            .run_with_hang_detection(|| self.inner.sync_dir(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap_file(
            self.detector
                .run_with_hang_detection(|| self.inner.lock(path))?,
        ))
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        self.detector
            .run_with_hang_detection(|| self.inner.space(dir))
    }

    fn reserved(&self, dir: &Path) -> io::Result<u64> {
        self.detector
            .run_with_hang_detection(|| self.inner.reserved(dir))
    }
}
