//! Flushes that run beside writes, and flushes that take long.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::log::{LogConfig, PartitionLog};

use crate::support::*;

/// The directory on a disk, and its log.
fn open(disk: &SimDisk, config: &Arc<LogConfig>) -> (Arc<Bench>, PartitionLog) {
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    bench.recover(config);
    let log = bench.create(key(0), config).unwrap();
    (Arc::new(bench), log)
}

/// The flush of one record runs while the next is being written. If that flush clears the mark of the second write, the next
/// one syncs nothing and announces both: with `flush.on.ack`, an acknowledged record is lost in a power cut.
#[test]
fn a_write_that_overlaps_a_flush_is_synced_by_the_next() {
    let (disk, config) = (SimDisk::new(), small_config());
    let (bench, mut log) = open(&disk, &config);
    append_many(&mut log, 1);
    log.request_flush();
    let io_thread = Arc::clone(&bench);
    disk.during_next_write(move || io_thread.dir.run_pending());
    append_many(&mut log, 1);
    assert_eq!(log.flushed_end(), offset(1));
    log.request_flush();
    bench.dir.run_pending();
    assert_eq!(log.flushed_end(), offset(2));
    for seed in 0..20 {
        let after = disk.fork();
        after.crash(seed);
        assert_eq!(
            contents(&open(&after, &config).1),
            contents(&log),
            "seed {seed}"
        );
    }
}

#[test]
fn a_sync_ages_only_after_the_time_that_its_bytes_take() {
    let disk = SimDisk::new();
    let (bench, mut log) = open(&disk, &Arc::default());
    for (bytes, age_ms) in [(640_000, 30), (1, 50)] {
        append_values(&mut log, epoch(1), &[&"x".repeat(bytes)]);
        log.request_flush();
        let (watchman, (tell, age)) = (Arc::clone(&bench), std::sync::mpsc::sync_channel(1));
        disk.during_next_sync(move || {
            watchman.clock.advance(Duration::from_millis(50));
            tell.send(watchman.dir.oldest_call_age()).unwrap();
        });
        bench.dir.run_pending();
        assert_eq!(age.try_recv(), Ok(Duration::from_millis(age_ms)));
    }
}

/// At the disk's limit a flush covers several segments, and each of them has jobs. With one job for each flush they pile up,
/// until appends are refused or the disk is full.
#[test]
fn jobs_catch_up_after_a_long_flush() {
    let disk = SimDisk::new();
    let (bench, mut log) = open(&disk, &small_config());
    append_many(&mut log, 100);
    log.request_flush();
    let clock = Arc::clone(&bench.clock);
    disk.during_next_sync(move || clock.advance(Duration::from_secs(1)));
    bench.dir.run_pending();
    // The job of each sealed segment asks for a flush, and they share one.
    let sealed = bench
        .files()
        .into_iter()
        .filter(|name| name.ends_with(".index"));
    assert!(sealed.count() > 5);
    assert_eq!(bench.events.of(key(0)).len(), 2);
}

/// Whenever the power goes, the records that come back have their epochs.
#[test]
fn a_flush_that_overtakes_a_truncation_keeps_epochs_and_records_together() {
    for seed in 0..200 {
        let (disk, config) = (SimDisk::new(), small_config());
        let (bench, mut log) = open(&disk, &config);
        append_values(&mut log, epoch(1), &["kept"]);
        append_values(&mut log, epoch(2), &["cut"]);
        bench.close(log);
        Arc::into_inner(bench).unwrap().dir.stop(1).unwrap();
        let (bench, mut log) = open(&disk, &config);
        log.request_flush();
        log.truncate_to(offset(1), arrival().now).unwrap();
        disk.crash_in(seed % 10, seed);
        bench.dir.run_pending();
        disk.crash(seed);
        let (_bench, log) = open(&disk, &config);
        for (base, epoch) in batch_epochs(&log) {
            assert_eq!(log.view().epoch_at(base), Some(epoch), "seed {seed}");
        }
    }
}
