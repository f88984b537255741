//! A file system whose slow calls are known to be under way, and whose failures take the directory offline.
//!
//! - Everything that may wait for a disk is watched. Reads and page-cache writes are not: the cores make them inline,
//!   and a core that hangs in one stops publishing its own tick. Threads that read in a core's place have their reads watched.
//! - A sync begins to age once a slow disk would have written its bytes, and a read once it would have served the reads ahead of it.
//! - A failing disk is noticed here also when a client's read meets it: else clients would be sent back to it for ever.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::events::Clock;
use super::health::Health;
use super::watch::Watch;
use crate::fs::{DirEntry, File, FileStat, Fs, OpenMode, Space};
use crate::time::WallMillis;

/// What a disk that works is expected to write or read at least: 32 MB/s.
const BYTES_PER_MILLISECOND: u64 = 32_000;
/// The kernel may have written most of the bytes long ago, and a disk that hangs must still be noticed.
const ALLOWANCE_MAX: Duration = Duration::from_secs(10);
/// A read may have to wait for those of all other watched threads: 64 reads of a megabyte each.
const BYTES_AHEAD_OF_READ: u64 = 64_000_000;

thread_local! {
    static ARE_READS_WATCHED: Cell<bool> = const { Cell::new(false) };
}

/// From now on, a read of the calling thread that does not return counts as a sign that its directory hangs.
pub fn watch_reads_of_this_thread() {
    ARE_READS_WATCHED.set(true);
}

#[derive(Debug)]
pub(crate) struct WatchedFs {
    inner: Arc<dyn Fs>,
    watcher: Watcher,
}

#[derive(Clone, Debug)]
struct Watcher {
    watch: Arc<Watch>,
    health: Arc<Health>,
    clock: Arc<dyn Clock>,
}

impl Watcher {
    fn during<T>(&self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.while_moving(0, call)
    }

    /// Watches a call that has to wait until the disk has moved so many bytes.
    fn while_moving<T>(&self, bytes: u64, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let allowance = Duration::from_millis(bytes / BYTES_PER_MILLISECOND).min(ALLOWANCE_MAX);
        let due = self.clock.mono().saturating_add(allowance);
        self.judged(self.watch.during(due, call))
    }

    fn judged<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| self.health.judge(error))
    }
}

#[derive(Debug)]
struct WatchedFile {
    inner: Arc<dyn File>,
    /// Bytes written since the last sync began.
    unsynced: AtomicU64,
    watcher: Watcher,
}

impl WatchedFs {
    pub(crate) fn new(
        inner: Arc<dyn Fs>,
        (watch, health): (Arc<Watch>, Arc<Health>),
        clock: Arc<dyn Clock>,
    ) -> Self {
        let watcher = Watcher {
            watch,
            health,
            clock,
        };
        Self { inner, watcher }
    }

    fn file(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(WatchedFile {
            inner,
            unsynced: AtomicU64::new(0),
            watcher: self.watcher.clone(),
        })
    }
}

impl File for WatchedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if ARE_READS_WATCHED.get() {
            let read = || self.inner.read_at(buf, position);
            return self.watcher.while_moving(BYTES_AHEAD_OF_READ, read);
        }
        self.watcher.judged(self.inner.read_at(buf, position))
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let written = self.watcher.judged(self.inner.write_at(bufs, position))?;
        self.unsynced.fetch_add(written as u64, Ordering::Relaxed);
        Ok(written)
    }

    fn sync(&self) -> io::Result<()> {
        let bytes = self.unsynced.swap(0, Ordering::Relaxed);
        self.watcher.while_moving(bytes, || self.inner.sync())
    }

    fn start_sync(&self) -> io::Result<()> {
        // The call waits while the disk's queue is full.
        let bytes = self.unsynced.load(Ordering::Relaxed);
        self.watcher.while_moving(bytes, || self.inner.start_sync())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watcher.during(|| self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.watcher.during(|| self.inner.allocate(len))
    }

    fn stat(&self) -> io::Result<FileStat> {
        self.watcher.judged(self.inner.stat())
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
        Ok(self.file(self.watcher.during(|| self.inner.open(path, mode))?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.watcher.during(|| self.inner.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.watcher.during(|| self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watcher.during(|| self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.watcher.during(|| self.inner.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.watcher.during(|| self.inner.sync_dir(dir))
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.file(self.watcher.during(|| self.inner.lock(path))?))
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        self.watcher.during(|| self.inner.space(dir))
    }

    fn reserved(&self, dir: &Path) -> io::Result<u64> {
        self.watcher.during(|| self.inner.reserved(dir))
    }
}
