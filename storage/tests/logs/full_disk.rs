//! Tests of how a full disk gets its space back: logs open after a kill, and purges are counted.
//!
//! The simulated disk frees nothing when a file is deleted, so these tests set its free space.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::log::{LogConfig, RetentionConfig};
use ottla_storage::{Clock as _, LogEvent};

use crate::support::*;

const DATA_DIR: &str = "/data";
/// What the reserve file leaves. It is too little for the directory to accept writes again.
const RESERVE_BYTES: u64 = 10_000;

fn start_on(disk: &SimDisk) -> Bench {
    start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap()
}

fn pass_seconds(bench: &Bench, seconds: u32) {
    for _ in 0..seconds {
        bench.clock.advance(Duration::from_secs(1));
        bench.dir.run_pending();
    }
}

/// Starts the directory after a kill, and lets the first scan fail for lack of space.
fn restart_without_space(disk: &SimDisk, config: &Arc<LogConfig>) -> Bench {
    disk.kill();
    let bench = start_on(disk);
    disk.limit_space(Some(0));
    bench.recover(config);
    assert_eq!(bench.dir.unrecovered(), [key(0)]);
    bench
}

fn count_files(bench: &Bench, suffix: &str) -> usize {
    let files = bench.files();
    files.iter().filter(|name| name.ends_with(suffix)).count()
}

/// Regression: the scan waited until the disk had room, which only the log's retention could make.
#[test]
fn a_killed_log_opens_on_a_full_disk_and_retention_deletes_its_segments() {
    let disk = SimDisk::new();
    let config = Arc::new(LogConfig {
        retention: RetentionConfig {
            bytes: Some(1),
            file_delete_delay: Duration::ZERO,
            ..RetentionConfig::default()
        },
        ..LogConfig::clone(&small_config())
    });
    let bench = start_on(&disk);
    let mut log = bench.create(key(0), &config).unwrap();
    let mut written = append_many(&mut log, 30);
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    let idempotent = || producer_batch(7, 0, &["last"], 1_000_000);
    append(&mut log, epoch(1), idempotent()).unwrap();
    written.push((30, "last".to_owned()));
    drop((log, bench));

    let bench = restart_without_space(&disk, &config);
    let snapshots = count_files(&bench, ".snapshot");
    disk.limit_space(Some(RESERVE_BYTES));
    pass_seconds(&bench, 1);
    let mut log = bench.create(key(0), &config).unwrap();
    assert!(bench.dir.is_disk_full());
    assert_eq!(contents(&log), written);
    // The active segment's old index is gone, and the reserve has paid for no new one.
    assert_eq!(count_files(&bench, ".log"), 3);
    assert_eq!(count_files(&bench, ".index"), 2);
    assert_eq!(count_files(&bench, ".snapshot"), snapshots);

    log.apply_retention(bench.clock.wall(), log.log_end());
    pass_seconds(&bench, 1);
    assert_eq!(count_files(&bench, ".log"), 1);
    assert_eq!(count_files(&bench, ".deleted"), 0);

    disk.limit_space(None);
    pass_seconds(&bench, 1);
    append(&mut log, epoch(1), idempotent()).unwrap();
    assert_eq!(log.log_end(), offset(31), "the retry is recognized");
}

#[test]
fn a_log_is_read_without_the_indexes_that_do_not_fit() {
    let disk = SimDisk::new();
    let config = small_config();
    let bench = start_on(&disk);
    let mut log = bench.create(key(0), &config).unwrap();
    let written = append_many(&mut log, 30);
    drop((log, bench));

    let bench = restart_without_space(&disk, &config);
    disk.limit_space(Some(RESERVE_BYTES));
    pass_seconds(&bench, 1);
    disk.limit_space(Some(1));
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(count_files(&bench, ".index"), 0);
    assert_eq!(count_files(&bench, ".tmp"), 0);
    assert_eq!(contents(&log), written);
}

/// The records after a damaged batch must be copied before the log is truncated. Partial copies
/// would take the space that the other logs need for their retention.
#[test]
fn a_scan_that_does_not_fit_leaves_no_partial_copy_and_is_repeated_less_often() {
    let disk = SimDisk::new();
    let config = Arc::new(LogConfig::default());
    let bench = start_on(&disk);
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 300);
    drop((log, bench));
    let segment = Path::new(DATA_DIR).join("orders-0/00000000000000000000.log");
    disk.corrupt(&segment, |bytes| bytes[140] ^= 1);

    let bench = restart_without_space(&disk, &config);
    let mut scans = Vec::new();
    for second in 1..=20 {
        disk.limit_space(Some(RESERVE_BYTES));
        pass_seconds(&bench, 1);
        if bench.dir.space().unwrap().available == 0 {
            scans.push(second);
        }
        assert_eq!(count_files(&bench, ".aside"), 0);
    }
    assert_eq!(scans, [1, 3, 7, 15]);

    disk.limit_space(None);
    pass_seconds(&bench, 2);
    let log_end = offset(1);
    assert_eq!(bench.events.of(key(0)), [LogEvent::Recovered { log_end }]);
    assert_eq!(count_files(&bench, ".aside"), 1);
}

/// Regression: on btrfs, the quorum's log found no space, so the node never came to open a log, and
/// kept its reserve file.
#[test]
fn a_directory_that_starts_on_a_full_disk_deletes_its_reserve_file() {
    let disk = SimDisk::new();
    for (free, is_full) in [(None, false), (Some(1 << 20), false), (Some(0), true)] {
        disk.kill();
        disk.limit_space(free);
        let bench = start_with(Arc::new(disk.mount()), Path::new(DATA_DIR), |options| {
            options.tuning.ballast_bytes = RESERVE_BYTES;
        });
        let bench = bench.unwrap();
        bench.dir.run_pending();
        assert_eq!(bench.dir.is_disk_full(), is_full);
        let reserve = disk.read(&Path::new(DATA_DIR).join(".ballast"));
        assert_eq!(reserve.is_none(), is_full);
    }
}

/// As on btrfs, the space of the purged log appears later.
#[test]
fn a_purged_log_is_pending_and_then_hidden_until_its_space_appears() {
    let disk = SimDisk::new();
    let bench = start_on(&disk);
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 30);
    bench.close(log);
    let size = bench.dir.size_on_disk(key(0));
    disk.limit_space(Some(RESERVE_BYTES));

    bench.dir.purge(key(0));
    assert!(bench.dir.has_pending_deletion());
    pass_seconds(&bench, 20);
    assert!(!bench.dir.has_pending_deletion());
    assert_eq!(bench.dir.bytes_freed_but_hidden(), size);

    disk.limit_space(Some(RESERVE_BYTES + size));
    pass_seconds(&bench, 1);
    assert_eq!(bench.dir.bytes_freed_but_hidden(), 0);
}
