//! Tests of a restart after a failed sync. The page cache survives such a restart, and has bytes
//! that the disk lacks.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::fs::{Fs, OpenMode, StdFs};
use ottla_storage::journal;
use ottla_storage::log::PartitionLog;

use crate::support::*;

const DATA_DIR: &str = "/data";

fn start_and_recover(fs: Arc<dyn Fs>, dir: &Path) -> (Bench, PartitionLog) {
    let bench = start(fs, dir).unwrap();
    bench.recover(&small_config());
    let log = bench.create(key(0), &small_config()).unwrap();
    (bench, log)
}

fn restart(disk: &SimDisk) -> (Bench, PartitionLog) {
    start_and_recover(Arc::new(disk.mount()), Path::new(DATA_DIR))
}

/// Invariants S1 and S7. Regression: recovery only synced the segment, which stored nothing. The
/// recovery point then rose above records that the next reboot lost.
#[test]
fn records_whose_sync_failed_are_on_the_disk_after_recovery() {
    // The larger number fills several segments.
    for unsynced in [3, 40] {
        let disk = SimDisk::new();
        let (bench, mut log) = restart(&disk);
        append_many(&mut log, 5);
        bench.flush(&mut log);
        append_many(&mut log, unsynced);
        let expected = contents(&log);
        disk.fail_next_syncs(1);
        bench.flush(&mut log);
        assert!(bench.dir.failure().is_some());
        disk.kill();

        let (_bench, log) = restart(&disk);
        assert_eq!(log.flushed_end(), offset(5 + unsynced));
        disk.crash(1);
        let (_bench, log) = restart(&disk);
        assert!(log.view().holes().next().is_none());
        assert_eq!(contents(&log), expected);
    }
}

/// Regression: only the batches above the log start were written again. The next reboot left a gap
/// at the beginning of their segment, and recovery dropped everything after it.
#[test]
fn records_behind_deleted_ones_whose_sync_failed_are_on_the_disk_after_recovery() {
    let disk = SimDisk::new();
    let (bench, mut log) = restart(&disk);
    append_many(&mut log, 6);
    assert!(log.advance_log_start(offset(4)));
    let expected = contents(&log);
    assert_eq!(expected.len(), 2);
    let file = Fs::open(&disk.mount(), &first_segment(), OpenMode::Existing).unwrap();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    disk.kill();
    drop((log, bench));

    let (_bench, log) = restart(&disk);
    assert_eq!(log.flushed_end(), offset(6));
    disk.crash(1);
    let (_bench, log) = restart(&disk);
    assert_eq!(log.flushed_end(), offset(6));
    assert!(log.view().holes().next().is_none());
    assert_eq!(contents(&log), expected);
}

fn first_segment() -> PathBuf {
    format!("{DATA_DIR}/{TOPIC}-0/{:020}.log", 0).into()
}

/// Kills the node after a failed sync of its first segment. Writing those bytes again is in vain,
/// and the kernel drops their pages at moments that depend on `seed`.
fn fail_sync_then_drop_pages(disk: &SimDisk, seed: u64) {
    let file = Fs::open(&disk.mount(), &first_segment(), OpenMode::Existing).unwrap();
    disk.make_rewrites_vain();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    disk.kill();
    disk.drop_pages(10, seed);
}

/// Invariant S6. Regression: a page of deleted batches was dropped after the scan, and recovery took
/// that for damage. The unsynced records behind them became a hole.
#[test]
fn a_page_that_is_dropped_after_the_scan_leaves_no_hole() {
    for seed in 0..100 {
        let disk = SimDisk::new();
        let (_bench, mut log) = restart(&disk);
        append_many(&mut log, 20);
        assert!(log.advance_log_start(offset(4)));
        let appended = contents(&log);
        fail_sync_then_drop_pages(&disk, seed);

        let (_bench, log) = restart(&disk);
        assert_eq!(log.view().holes().next(), None, "seed {seed}");
        assert!(appended.starts_with(&contents(&log)), "seed {seed}");
    }
}

/// Regression: the salvage copied zeros in place of batches that it had just found intact, and the
/// log went offline.
#[test]
fn a_damaged_log_opens_if_pages_are_dropped_during_its_salvage() {
    for seed in 0..100 {
        let disk = SimDisk::new();
        let (bench, mut log) = restart(&disk);
        append_many(&mut log, 3);
        bench.flush(&mut log);
        disk.corrupt(&first_segment(), |bytes| bytes[70] ^= 1);
        append_many(&mut log, 9);
        fail_sync_then_drop_pages(&disk, seed);

        let (_bench, log) = restart(&disk);
        assert_eq!(log.view().holes().count(), 1, "seed {seed}");
        assert!(log.log_end() >= offset(3), "seed {seed}");
    }
}

/// Regression: the lost records left a gap in the journal, so the start after the next reboot took
/// the journal for damaged.
#[test]
fn a_journal_whose_sync_failed_is_on_the_disk_after_a_restart() {
    let disk = SimDisk::new();
    let (_bench, mut log) = restart(&disk);
    append_many(&mut log, 5);
    let path = Path::new(DATA_DIR).join(journal::FILE_NAME);
    let file = Fs::open(&disk.mount(), &path, OpenMode::Existing).unwrap();
    disk.make_rewrites_vain();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    disk.kill();

    let _bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let cached = disk.read(&path);
    disk.crash(1);
    assert_eq!(disk.read(&path), cached);
}

/// Regression: the start skipped the new journal for lack of space, and nothing tried it again.
#[test]
fn a_journal_whose_sync_failed_is_stored_once_a_full_disk_has_space() {
    let disk = SimDisk::new();
    let (_bench, mut log) = restart(&disk);
    append_many(&mut log, 5);
    let path = Path::new(DATA_DIR).join(journal::FILE_NAME);
    let file = Fs::open(&disk.mount(), &path, OpenMode::Existing).unwrap();
    disk.fail_next_syncs(1);
    assert!(file.sync().is_err());
    disk.kill();

    disk.limit_space(Some(0));
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let leftover = disk.read(&path.with_added_extension("tmp"));
    disk.limit_space(None);
    bench.settle();
    let cached = disk.read(&path);
    disk.crash(1);
    assert_eq!(disk.read(&path), cached);
    assert_eq!(leftover, None);
}

/// A full copy-on-write file system refuses even a write to existing bytes.
#[test]
fn a_disk_that_refuses_writes_still_starts_after_a_kill() {
    let disk = SimDisk::new();
    let (bench, mut log) = restart(&disk);
    append_many(&mut log, 5);
    bench.flush(&mut log);
    disk.kill();
    disk.refuse_writes(true);
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    bench.recover(&small_config());
    assert!(bench.dir.failure().is_none());
}

#[test]
fn recovery_changes_neither_a_hard_linked_segment_nor_the_age_of_a_segment() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let (bench, mut log) = start_and_recover(Arc::new(StdFs), &data);
    append_many(&mut log, 40);
    let expected = contents(&log);
    let names = bench.files().into_iter().filter(|it| it.ends_with(".log"));
    let segments: Vec<_> = names
        .map(|name| data.join(format!("{TOPIC}-0")).join(name))
        .collect();
    drop((log, bench));
    let link = root.path().join("link");
    std::fs::hard_link(&segments[0], &link).unwrap();
    let last_change = || {
        let metadata = std::fs::metadata(&link).unwrap();
        (metadata.ctime(), metadata.ctime_nsec(), metadata.nlink())
    };
    let before = last_change();
    let own = std::fs::File::options().write(true).open(&segments[1]);
    let own = own.unwrap();
    let long_ago = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1000);
    own.set_modified(long_ago).unwrap();
    // File times are only as precise as the kernel's tick.
    std::thread::sleep(std::time::Duration::from_millis(20));

    let (_bench, log) = start_and_recover(Arc::new(StdFs), &data);
    assert_eq!(contents(&log), expected);
    assert_eq!(last_change(), before);
    assert_eq!(own.metadata().unwrap().modified().unwrap(), long_ago);
}
