//! Tests that rolling or deleting a segment does not get more expensive as a log accumulates
//! segments and producers.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_sim_disk::SimDisk;
use ottla_storage::Offset;
use ottla_storage::fs::{DirEntry, File, Fs, OpenMode, Space};
use ottla_storage::log::PartitionLog;

use crate::compaction::support::{DATA, file};
use crate::support::*;

/// Counts how often files whose names end with `suffix` are opened.
#[derive(Debug)]
pub struct OpenCountingFs {
    fs: Box<dyn Fs>,
    suffix: &'static str,
    count: AtomicUsize,
}

impl OpenCountingFs {
    pub fn of(disk: &SimDisk, suffix: &'static str) -> Arc<Self> {
        Arc::new(Self {
            fs: Box::new(disk.mount()),
            suffix,
            count: AtomicUsize::new(0),
        })
    }

    pub fn take(&self) -> usize {
        self.count.swap(0, Ordering::Relaxed)
    }
}

impl Fs for OpenCountingFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if path.to_str().unwrap().ends_with(self.suffix) {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        self.fs.open(path, mode)
    }

    fn inode(&self, path: &Path) -> io::Result<u64> {
        self.fs.inode(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.fs.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.fs.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.fs.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.fs.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.fs.lock(path)
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        self.fs.space(dir)
    }
}

pub fn start_with_log(disk: &SimDisk) -> (Bench, PartitionLog) {
    start_with_log_on_fs(Arc::new(disk.mount()), true)
}

pub fn start_with_log_on_fs(fs: Arc<dyn Fs>, has_cheap_rolls: bool) -> (Bench, PartitionLog) {
    let bench = start(fs, Path::new(DATA)).unwrap();
    bench.dir.allow_cheap_rolls(has_cheap_rolls);
    bench.recover(&small_config());
    let log = bench.create(key(0), &small_config()).unwrap();
    (bench, log)
}

/// Appends `count` batches that each need a segment of their own.
pub fn append_segments(bench: &Bench, log: &mut PartitionLog, count: u32) {
    for _ in 0..count {
        append_values(log, epoch(1), &[&"x".repeat(600)]);
        bench.dir.run_pending();
    }
}

/// Whether the log's `checksums` file has the format used before feature level 21. In that format,
/// the last line is the CRC of all the preceding lines.
fn has_old_checksum_format(disk: &SimDisk) -> bool {
    let bytes = disk.read(&file("checksums")).unwrap();
    let (body, own) = bytes.split_at(bytes.len() - 9);
    own == format!("{:08x}\n", crc32fast::hash(body)).as_bytes()
}

/// From feature level 21 on (`has_cheap_rolls`), a segment roll only appends to the log's
/// `checksums` file, once that file has grown large. At lower levels, every roll rewrites the whole
/// file.
#[test]
fn from_feature_level_21_on_a_roll_appends_to_the_checksum_file() {
    for has_cheap_rolls in [true, false] {
        let disk = SimDisk::new();
        let rewrites = OpenCountingFs::of(&disk, "checksums.tmp");
        let (bench, mut log) = start_with_log_on_fs(rewrites.clone(), has_cheap_rolls);
        append_segments(&bench, &mut log, 40);
        rewrites.take();
        append_segments(&bench, &mut log, 100);
        assert_eq!(rewrites.take(), if has_cheap_rolls { 0 } else { 100 });
        assert_eq!(has_old_checksum_format(&disk), !has_cheap_rolls);
        bench.close(log);
        assert!(has_old_checksum_format(&disk));
    }
}

#[test]
fn the_checksums_of_deleted_segments_do_not_pile_up() {
    let disk = SimDisk::new();
    let (bench, mut log) = start_with_log(&disk);
    append_segments(&bench, &mut log, 50);
    for start in 1..200 {
        append_segments(&bench, &mut log, 1);
        log.advance_log_start(offset(start));
        assert_eq!(log.remove_passed(arrival().now).segments, 1);
        let text = String::from_utf8(disk.read(&file("checksums")).unwrap()).unwrap();
        assert!(text.lines().count() <= 4 * 52, "{start}");
    }
}

#[test]
fn appended_checksums_survive_a_power_failure_at_any_step() {
    let full = SimDisk::new();
    let (bench, mut log) = start_with_log(&full);
    append_segments(&bench, &mut log, 40);
    bench.close(log);
    for changes in 0..30 {
        let disk = full.fork();
        disk.kill();
        let (bench, mut log) = start_with_log(&disk);
        append_segments(&bench, &mut log, 3);
        bench.settle();
        append_values(&mut log, epoch(1), &[&"x".repeat(600)]);
        disk.crash_in(changes, changes);
        bench.dir.run_pending();
        disk.call_off_crash();
        disk.crash(changes);
        let (bench, mut log) = start_with_log(&disk);
        assert!(contents(&log).len() >= 43, "{changes}");
        append_segments(&bench, &mut log, 1);
        bench.close(log);
        assert!(has_old_checksum_format(&disk), "{changes}");
        let text = String::from_utf8(disk.read(&file("checksums")).unwrap()).unwrap();
        // Skip segment 42, the last segment that was rolled before the power failure. The checksums
        // of its indexes may be missing.
        let unfinished = format!("{:020}", 42);
        let is_guarded = |name: &&String| name.ends_with("index") && !name.starts_with(&unfinished);
        for name in bench.files().iter().filter(is_guarded) {
            let crc = crc32fast::hash(&disk.read(&file(name)).unwrap());
            assert!(
                text.contains(&format!("{crc:08x} {name}\n")),
                "{changes} {name}"
            );
        }
    }
}

const PRODUCER_COUNT: u32 = 600;

/// Appends one batch for each of many producers. A segment holds about fourteen of these batches.
fn append_from_many_producers(bench: &Bench, log: &mut PartitionLog) {
    for id in 0..PRODUCER_COUNT {
        append(
            log,
            epoch(1),
            producer_batch(id.into(), 0, &["v"], 1_000_000),
        )
        .unwrap();
        bench.dir.run_pending();
    }
}

fn reopen_copy_as_if_killed(disk: &SimDisk) -> PartitionLog {
    let killed = disk.fork();
    killed.kill();
    start_with_log(&killed).1
}

/// From feature level 21 on (`has_cheap_rolls`), a segment roll may skip the producer snapshot. At
/// lower levels, every roll writes a snapshot, so the snapshots of many producers can be larger
/// than the log.
#[test]
fn producer_snapshots_use_less_disk_space_than_the_log() {
    for has_cheap_rolls in [true, false] {
        let disk = SimDisk::new();
        let (bench, mut log) = start_with_log_on_fs(Arc::new(disk.mount()), has_cheap_rolls);
        append_from_many_producers(&bench, &mut log);
        let mut snapshots = bench.files();
        snapshots.retain(|name| name.ends_with(".snapshot"));
        let size_of = |name: &String| disk.read(&file(name)).unwrap().len() as u64;
        let size: u64 = snapshots.iter().map(size_of).sum();
        assert_eq!(size < log.view().size_bytes(), has_cheap_rolls, "{size}");
        assert_eq!(
            reopen_copy_as_if_killed(&disk).producers().encode(),
            log.producers().encode()
        );
    }
}

#[test]
fn producer_state_from_deleted_segments_survives_a_kill_and_a_truncation() {
    for is_truncated_before in [false, true] {
        let disk = SimDisk::new();
        let (bench, mut log) = start_with_log(&disk);
        append_from_many_producers(&bench, &mut log);
        if is_truncated_before {
            log.truncate_to(offset(PRODUCER_COUNT - 5), arrival().now)
                .unwrap();
            bench.dir.run_pending();
            assert!(log.is_ready());
        }
        let known = log.producers().len();
        assert_eq!(Offset::from(u32::try_from(known).unwrap()), log.log_end());
        log.advance_log_start(offset(PRODUCER_COUNT - 50));
        assert!(log.remove_passed(arrival().now).segments > 30);
        bench.dir.run_pending();
        assert_eq!(reopen_copy_as_if_killed(&disk).producers().len(), known);
        append_many(&mut log, 2);
        log.truncate_to(log.log_end().saturating_sub(1), arrival().now)
            .unwrap();
        bench.dir.run_pending();
        assert!(log.is_ready());
        assert_eq!(log.producers().len(), known);
    }
}

/// Regression: deleting all records rolls the log, and that roll skipped its producer snapshot. All
/// earlier snapshots were below the new log start offset, so a restart lost the producer state.
#[test]
fn producer_state_survives_a_kill_after_all_records_were_deleted() {
    let disk = SimDisk::new();
    let (bench, mut log) = start_with_log(&disk);
    append_from_many_producers(&bench, &mut log);
    log.advance_log_start(log.log_end());
    log.remove_passed(arrival().now);
    bench.dir.run_pending();
    assert_eq!(
        reopen_copy_as_if_killed(&disk).producers().len(),
        PRODUCER_COUNT as usize
    );
}
