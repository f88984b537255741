//! Tests of a restart on a file system that syncs a segment without storing it, as ext4 on Linux 6.18
//! does after a failed sync (decision 0004). They use real files, so that they also cover
//! direct I/O. The module `crash` draws the same faults at random on the simulated disk.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_storage::fs::{DirEntry, File, FileStat, Fs, OpenMode, Space, StdFs};
use ottla_storage::log::{LogConfig, PartitionLog};
use ottla_storage::time::WallMillis;

use crate::support::*;

/// The number of records that are on the disk. The page cache has more.
const STORED: usize = 2;

/// Real files, except that the reads and writes of one segment reach only its page cache. A second
/// file stands for that cache.
#[derive(Debug)]
struct UnwrittenFs {
    segment: PathBuf,
    cache: PathBuf,
    /// Whether the kernel drops the cached pages when a copy of the segment begins.
    drops_cache: bool,
    is_replaced: AtomicBool,
}

#[derive(Debug)]
struct UnwrittenFile {
    disk: Arc<dyn File>,
    cache: Arc<dyn File>,
}

impl Fs for UnwrittenFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if self.drops_cache && path == self.segment.with_added_extension("tmp") {
            std::fs::copy(&self.segment, &self.cache)?;
        }
        let disk = StdFs.open(path, mode)?;
        if path != self.segment || self.is_replaced.load(Ordering::Relaxed) {
            return Ok(disk);
        }
        let cache = StdFs.open(&self.cache, mode)?;
        Ok(Arc::new(UnwrittenFile { disk, cache }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.is_replaced
            .fetch_or(to == self.segment, Ordering::Relaxed);
        StdFs.rename(from, to)
    }

    fn inode(&self, path: &Path) -> io::Result<u64> {
        Ok(self.open(path, OpenMode::Read)?.stat()?.inode)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        StdFs.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        StdFs.create_dir(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        StdFs.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        StdFs.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        StdFs.lock(path)
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        StdFs.space(dir)
    }
}

impl File for UnwrittenFile {
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.read_uncached_at(buf, position)
    }

    fn link_count(&self) -> io::Result<u64> {
        self.disk.link_count()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.cache.read_at(buf, position)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.cache.write_at(bufs, position)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.cache.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.cache.allocate(len)
    }

    fn stat(&self) -> io::Result<FileStat> {
        self.cache.stat()
    }

    fn set_modified(&self, modified: WallMillis) -> io::Result<()> {
        self.cache.set_modified(modified)
    }
}

/// A killed node whose last records are only in the page cache of their segment.
struct KilledNode {
    root: tempfile::TempDir,
    fs: Arc<UnwrittenFs>,
    records: Vec<(i64, String)>,
}

impl KilledNode {
    /// With `is_flushed`, the write-ahead log has the last records too.
    fn new(is_flushed: bool, drops_cache: bool) -> Self {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let segment = data.join(format!("{TOPIC}-0/{:020}.log", 0));
        let bench = start(Arc::new(StdFs), &data).unwrap();
        bench.dir.allow_write_ahead_log(is_flushed);
        let mut log = bench.create(key(0), &config()).unwrap();
        for _ in 0..STORED {
            append_many(&mut log, 1);
            bench.flush(&mut log);
        }
        let mut on_disk = std::fs::read(&segment).unwrap();
        append_many(&mut log, 3);
        if is_flushed {
            bench.flush(&mut log);
        }
        let records = contents(&log);
        drop((log, bench));

        let cache = root.path().join("cache");
        let size = std::fs::copy(&segment, &cache).unwrap();
        on_disk.resize(size.try_into().unwrap(), 0);
        std::fs::write(&segment, on_disk).unwrap();
        let fs = Arc::new(UnwrittenFs {
            segment,
            cache,
            drops_cache,
            is_replaced: AtomicBool::new(false),
        });
        Self { root, fs, records }
    }

    fn start_on(&self, fs: Arc<dyn Fs>) -> Bench {
        // In a crowded directory, recovery writes no snapshot, which would read the batches again.
        let data = self.root.path().join("data");
        let bench = start_with(fs, &data, |options| options.tuning.crowded_from = 0).unwrap();
        bench.recover(&config());
        bench
    }

    /// Starts the node while the page cache still has the records.
    fn restart(&self) -> Bench {
        let bench = self.start_on(Arc::<UnwrittenFs>::clone(&self.fs));
        assert!(self.fs.is_replaced.load(Ordering::Relaxed));
        bench
    }

    /// Starts the node with only what the disk has.
    fn reboot(&self) -> (Bench, PartitionLog) {
        let bench = self.start_on(Arc::new(StdFs));
        let log = bench.create(key(0), &config()).unwrap();
        (bench, log)
    }
}

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig::default())
}

#[test]
fn a_segment_that_the_disk_does_not_store_is_copied() {
    for is_flushed in [false, true] {
        let node = KilledNode::new(is_flushed, false);
        drop(node.restart());
        let (_bench, log) = node.reboot();
        assert_eq!(contents(&log), node.records);
    }
}

/// Regression: the copy had zeros in place of the records, and the write-ahead log was then removed.
#[test]
fn flushed_records_survive_if_their_pages_are_dropped_during_the_copy() {
    let node = KilledNode::new(true, true);
    drop(node.restart());
    let (_bench, log) = node.reboot();
    assert_eq!(contents(&log), node.records);
}

/// Regression: the log was opened with zeros in place of its last records, and claimed to have them.
#[test]
fn a_log_ends_before_unflushed_records_whose_pages_are_dropped_during_the_copy() {
    let node = KilledNode::new(false, true);
    let bench = node.restart();
    let log = bench.create(key(0), &config()).unwrap();
    assert_eq!(log.log_end().get(), STORED as i64);
    assert_eq!(contents(&log), node.records[..STORED]);
}
