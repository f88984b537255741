//! Tests of flushes that overlap with writes, of slow flushes, and of the I/O thread creating,
//! flushing or closing many logs together.

use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::LogEvent;
use ottla_storage::fs::Fs;
use ottla_storage::journal::Journal;
use ottla_storage::log::{LogConfig, PartitionLog};

use crate::support::*;

/// Starts a data directory on `disk`, runs recovery, and opens the log of partition 0.
fn recover_and_open_log(disk: &SimDisk, config: &Arc<LogConfig>) -> (Arc<Bench>, PartitionLog) {
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    bench.recover(config);
    let log = bench.create(key(0), config).unwrap();
    (Arc::new(bench), log)
}

/// One record is flushed while a second is being written. That flush must leave the file marked as
/// unsynced. Otherwise the next flush would report both records as durable without a sync, and a
/// power failure could lose an acknowledged record.
#[test]
fn a_write_that_overlaps_a_flush_is_synced_by_the_next() {
    let disk = SimDisk::new();
    let config = small_config();
    let (bench, mut log) = recover_and_open_log(&disk, &config);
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
            contents(&recover_and_open_log(&after, &config).1),
            contents(&log),
            "seed {seed}"
        );
    }
}

#[test]
fn a_large_sync_may_take_longer_before_the_disk_counts_as_hung() {
    let disk = SimDisk::new();
    let (bench, mut log) = recover_and_open_log(&disk, &Arc::default());
    for (bytes, age_ms) in [(640_000, 30), (1, 50)] {
        append_values(&mut log, epoch(1), &[&"x".repeat(bytes)]);
        log.request_flush();
        let observer = Arc::clone(&bench);
        let (tell, age) = sync_channel(1);
        disk.during_next_sync(move || {
            observer.clock.advance(Duration::from_millis(50));
            tell.send(observer.dir.oldest_call_age()).unwrap();
        });
        bench.dir.run_pending();
        assert_eq!(age.try_recv(), Ok(Duration::from_millis(age_ms)));
    }
}

/// Regression: a read that was only queued behind other reads was mistaken for a hung disk.
#[test]
fn a_read_has_a_grace_period_before_the_disk_counts_as_hung() {
    let disk = SimDisk::new();
    let (bench, mut log) = recover_and_open_log(&disk, &Arc::default());
    append_many(&mut log, 1);
    let age_after = |seconds| {
        let observer = Arc::clone(&bench);
        let (tell, age) = sync_channel(1);
        disk.during_next_read(move || {
            observer.clock.advance(Duration::from_secs(seconds));
            tell.send(observer.dir.oldest_call_age()).unwrap();
        });
        contents(&log);
        age.try_recv().unwrap().as_secs()
    };
    assert_eq!(age_after(5), 0, "a core's reads are not watched");
    ottla_storage::watch_reads_of_this_thread();
    assert_eq!([2, 5].map(age_after), [0, 3]);
}

/// On a saturated disk, a log can roll several times during one flush, and each roll queues jobs
/// for the I/O thread. If that thread ran only one job between two flushes, the jobs would pile up
/// until appends were refused or the disk was full.
#[test]
fn after_a_slow_flush_the_queued_jobs_run_before_the_next_flush() {
    let disk = SimDisk::new();
    let (bench, mut log) = recover_and_open_log(&disk, &small_config());
    append_many(&mut log, 100);
    log.request_flush();
    let clock = Arc::clone(&bench.clock);
    disk.during_next_sync(move || clock.advance(Duration::from_secs(1)));
    bench.dir.run_pending();
    // More than five segments were sealed, yet there are only two flush events: one for the request
    // above, and one for all the segments.
    let sealed = bench
        .files()
        .into_iter()
        .filter(|name| name.ends_with(".index"));
    assert!(sealed.count() > 5);
    assert_eq!(bench.events.of(key(0)).len(), 2);
}

/// A flush may run before a pending truncation has shortened the segment file. A power failure can
/// then bring the truncated records back, and the leader epoch cache must still have their epochs.
#[test]
fn a_flush_during_a_truncation_keeps_leader_epochs_consistent_with_records() {
    for seed in 0..200 {
        let disk = SimDisk::new();
        let config = small_config();
        let (bench, mut log) = recover_and_open_log(&disk, &config);
        append_values(&mut log, epoch(1), &["kept"]);
        append_values(&mut log, epoch(2), &["cut"]);
        bench.close(log);
        Arc::into_inner(bench).unwrap().dir.stop(1).unwrap();
        let (bench, mut log) = recover_and_open_log(&disk, &config);
        log.request_flush();
        log.truncate_to(offset(1), arrival().now).unwrap();
        disk.crash_in(seed % 10, seed);
        bench.dir.run_pending();
        disk.crash(seed);
        let (_bench, log) = recover_and_open_log(&disk, &config);
        for (base, epoch) in batch_epochs(&log) {
            assert_eq!(log.view().epoch_at(base), Some(epoch), "seed {seed}");
        }
    }
}

/// Creates a directory with `count` logs. Each has one flushed record, followed by an unflushed
/// record of `bytes` bytes.
fn create_unflushed_logs(
    disk: &SimDisk,
    count: u32,
    bytes: usize,
) -> (Arc<Bench>, Vec<PartitionLog>) {
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    let make = |partition| {
        let mut log = bench.create(key(partition), &Arc::default()).unwrap();
        append_values(&mut log, epoch(1), &["flushed"]);
        log.request_flush();
        bench.dir.run_pending();
        append_values(&mut log, epoch(1), &[&"x".repeat(bytes)]);
        log
    };
    let logs = (0..count).map(make).collect();
    bench.events.partition.lock().unwrap().clear();
    (Arc::new(bench), logs)
}

/// Simulates a power failure, runs recovery, and returns the log end offsets of the partitions
/// `0..count`.
fn crash_and_read_log_ends(disk: &SimDisk, count: u32, seed: u64) -> Vec<i64> {
    disk.crash(seed);
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    let config = Arc::default();
    bench.recover(&config);
    let end = |partition| {
        bench
            .create(key(partition), &config)
            .unwrap()
            .log_end()
            .get()
    };
    (0..count).map(end).collect()
}

/// Runs `work`, and returns how many asynchronous write-backs (`File::start_sync`) it started
/// before its first blocking sync.
fn count_write_backs_before_first_sync(disk: &SimDisk, work: impl FnOnce()) -> u64 {
    let same_disk = disk.clone();
    let (tell, counts) = sync_channel(1);
    let before = disk.counts().started_syncs;
    disk.during_next_sync(move || tell.send(same_disk.counts()).unwrap());
    work();
    counts.try_recv().unwrap().started_syncs - before
}

#[test]
fn flushing_many_logs_starts_all_write_backs_and_then_syncs_each_log() {
    let disk = SimDisk::new();
    let (bench, mut logs) = create_unflushed_logs(&disk, 10, 1);
    logs.iter_mut().for_each(PartitionLog::request_flush);
    let before = disk.counts().file_syncs;
    let started = count_write_backs_before_first_sync(&disk, || bench.dir.run_pending());
    assert_eq!((started, disk.counts().file_syncs - before), (10, 10));
    assert_eq!(crash_and_read_log_ends(&disk, 10, 1), [2; 10]);
}

/// The I/O thread flushes logs in groups of at most 64 logs or 16 MiB: it starts the write-back of
/// all, and then syncs each one. The first sync may wait for the whole group's data, so with a
/// larger group the disk could be mistaken for hung.
#[test]
fn timed_flushes_run_in_groups_of_limited_size() {
    for (count, bytes, in_first_group) in [(70, 1, 64), (20, 1_000_000, 16)] {
        let disk = SimDisk::new();
        let (bench, _logs) = create_unflushed_logs(&disk, count, bytes);
        let started = count_write_backs_before_first_sync(&disk, || bench.settle());
        assert_eq!(started, in_first_group);
        assert!(bench.dir.logs().iter().all(|(_, state)| !state.is_dirty));
    }
}

/// If a log were in the flush queue twice, two threads could flush it concurrently and overwrite
/// each other's temporary files.
#[test]
fn a_timed_flush_does_not_queue_a_waiting_log_twice() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    // Use a 5 ms flush timer for the log, so that advancing the clock fires none of the data
    // directory's other timers.
    let mut config = LogConfig::default();
    config.flush.dirty_age = Duration::from_millis(5);
    let mut log = bench.create(key(0), &Arc::new(config)).unwrap();
    for value in ["flushed", "waiting"] {
        bench.dir.run_pending();
        append_values(&mut log, epoch(1), &[value]);
        log.request_flush();
    }
    bench.events.partition.lock().unwrap().clear();
    bench.clock.advance(Duration::from_millis(5));
    let log = Arc::new(Mutex::new(log));
    let write = move || {
        let log = &mut log.lock().unwrap();
        append_values(log, epoch(1), &["more"]);
        log.request_flush();
    };
    // Run `write` in the middle of each of the next two syncs. The first sync belongs to the flush
    // requested above, and the second to the flush that the timer starts.
    let same_disk = disk.clone();
    disk.during_next_sync(move || {
        write();
        same_disk.during_next_sync(write);
    });
    bench.dir.run_pending();
    let flushed = [2, 3, 4].map(|end| LogEvent::Flushed { up_to: offset(end) });
    assert_eq!(bench.events.of(key(0)), flushed);
}

#[test]
fn flush_requests_that_fail_for_lack_of_descriptors_share_one_retry() {
    let disk = SimDisk::new();
    let (bench, mut log) = recover_and_open_log(&disk, &small_config());
    append_many(&mut log, 1);
    disk.spend_descriptors(true);
    for _ in 0..10 {
        log.request_flush();
        bench.dir.run_pending();
        bench.clock.advance(Duration::from_millis(300));
    }
    disk.spend_descriptors(false);
    for _ in 0..10 {
        bench.dir.run_pending();
        bench.clock.advance(Duration::from_millis(300));
    }
    let flushed = LogEvent::Flushed { up_to: offset(1) };
    assert_eq!(bench.events.of(key(0)), [flushed]);
}

#[test]
fn a_timed_flush_without_descriptors_is_retried_and_marks_the_log_clean() {
    let disk = SimDisk::new();
    let (bench, mut log) = recover_and_open_log(&disk, &small_config());
    append_many(&mut log, 1);
    for is_short in [true, false] {
        disk.spend_descriptors(is_short);
        bench.settle();
        assert_eq!(bench.dir.log(key(0)).unwrap().is_dirty, is_short);
    }
}

/// Invariant S7: a failed sync takes the data directory offline and is never retried. A failure to
/// start the asynchronous write-back before the sync has the same effect, even if the error looks
/// temporary.
#[test]
fn one_sync_failure_fails_all_logs_that_are_flushed_together() {
    let faults: [fn(&SimDisk); 2] = [SimDisk::fail_next_start_of_sync, |disk| {
        disk.fail_next_syncs(1);
    }];
    for fault in faults {
        let disk = SimDisk::new();
        let (bench, mut logs) = create_unflushed_logs(&disk, 3, 1);
        logs.iter_mut().for_each(PartitionLog::request_flush);
        fault(&disk);
        let before = disk.counts().file_syncs;
        bench.settle();
        assert!(bench.dir.failure().is_some());
        assert_eq!(disk.counts().file_syncs, before);
        for log in &logs {
            assert_eq!(log.flushed_end(), offset(1));
            assert_eq!(bench.events.of(log.key())[0], LogEvent::FlushFailed);
        }
    }
}

/// Invariant S7: after one sync of the partition journal has failed, later syncs must fail too. Two
/// flush threads may both sync the journal, and the kernel reports a write-back error only to the
/// first thread.
#[test]
fn a_journal_whose_sync_failed_never_reports_success() {
    let disk = SimDisk::new();
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    fs.create_dir(Path::new("/data")).unwrap();
    let journal = Journal::open(&fs, Path::new("/data")).unwrap();
    let number = journal.remove(key(0)).unwrap();
    disk.fail_next_syncs(1);
    assert!(journal.sync().is_err() && journal.sync().is_err());
    assert!(!journal.is_synced(number));
}

/// Checks durability (invariant S6) with real threads. The test blocks syncs while it queues its
/// requests, so that the I/O thread finds many requests waiting and handles them together.
#[test]
fn flushing_or_closing_many_logs_together_is_durable() {
    const LOG_COUNT: u32 = 100;
    let disk = SimDisk::new();
    let bench = start_with(Arc::new(disk.mount()), Path::new("/data"), |options| {
        options.tuning.threads = 1;
    })
    .unwrap();
    let (tell, made) = sync_channel(LOG_COUNT as usize);
    disk.hold_syncs();
    for partition in 0..LOG_COUNT {
        let tell = tell.clone();
        let done = Box::new(move |log| tell.send(log).unwrap());
        bench
            .dir
            .create(key(partition), TOPIC, Arc::default(), done);
    }
    drop(tell);
    disk.release_syncs();
    let mut logs: Vec<PartitionLog> = made.iter().map(Result::unwrap).collect();
    assert!(
        logs.iter()
            .map(PartitionLog::key)
            .eq((0..LOG_COUNT).map(key))
    );

    disk.hold_syncs();
    for log in &mut logs {
        append_values(log, epoch(1), &["flushed"]);
        log.request_flush();
    }
    disk.release_syncs();
    while logs.iter().any(|log| log.flushed_end() < offset(1)) {
        assert!(bench.dir.failure().is_none());
        std::thread::yield_now();
    }
    let ends = crash_and_read_log_ends(&disk.fork(), LOG_COUNT, 1);
    assert_eq!(ends, [1; LOG_COUNT as usize]);

    disk.hold_syncs();
    for mut log in logs {
        append_values(&mut log, epoch(1), &["closed"]);
        bench.dir.close(log, Box::new(|result| result.unwrap()));
    }
    disk.release_syncs();
    bench.dir.stop(1).unwrap();
    assert_eq!(
        crash_and_read_log_ends(&disk, LOG_COUNT, 2),
        [2; LOG_COUNT as usize]
    );
}

#[test]
fn checkpoints_are_written_again_only_after_a_change() {
    let disk = SimDisk::new();
    let (bench, mut logs) = create_unflushed_logs(&disk, 1, 1);
    bench.settle();
    let ten_minutes_later = || {
        bench.clock.advance(Duration::from_mins(10));
        bench.dir.run_pending();
        disk.read(Path::new("/data/recovery-point-offset-checkpoint"))
    };
    assert_eq!(ten_minutes_later().unwrap(), b"0\n1\norders 0 2\n");
    let before = disk.counts();
    ten_minutes_later();
    assert_eq!(disk.counts(), before);
    append_values(&mut logs[0], epoch(1), &["more"]);
    assert_eq!(ten_minutes_later().unwrap(), b"0\n1\norders 0 3\n");
}
