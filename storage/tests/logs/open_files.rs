//! Tests of a data directory whose logs outnumber its open file limit: which files it closes, and
//! how that affects reads and writes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::FileRange;
use ottla_storage::batch::BatchBuilder;
use ottla_storage::fs::{Fs, StdFs};
use ottla_storage::log::{FollowerAppendError, LogConfig, PartitionLog, SegmentConfig, WriteError};

use crate::compaction::support::{
    clean_with, cleaner_tools, commit_and_flush, config, keyed_batch,
};
use crate::support::*;

const OPEN_FILES_MAX: usize = 6;

/// A data directory that is limited to [`OPEN_FILES_MAX`] open files. `others` holds twice that
/// many logs, with one flushed record each.
struct DirAtOpenFileLimit {
    bench: Bench,
    others: Vec<PartitionLog>,
}

impl DirAtOpenFileLimit {
    fn new(fs: Arc<dyn Fs>, path: &Path) -> Self {
        let bench = start_with(fs, path, |options| {
            options.tuning.open_files = OPEN_FILES_MAX;
        })
        .unwrap();
        let create = |partition| {
            let mut log = bench.create(key(partition), &small_config()).unwrap();
            append_many(&mut log, 1);
            log.request_flush();
            bench.dir.run_pending();
            log
        };
        let others = (1..).take(2 * OPEN_FILES_MAX).map(create).collect();
        Self { bench, others }
    }

    fn on_simulated_disk(disk: &SimDisk) -> Self {
        Self::new(Arc::new(disk.mount()), Path::new("/data"))
    }

    /// Reads every log in `others` twice. Opening their files makes the directory close the idle
    /// files of the log under test.
    fn evict_idle_files(&self) {
        for log in self.others.iter().chain(&self.others) {
            assert_eq!(contents(log).len(), 1);
        }
    }
}

/// Counts the file descriptors of this process that refer to segment files in `dir` or its
/// subdirectories.
fn count_open_segment_files(dir: &Path) -> usize {
    let dir = dir.canonicalize().unwrap();
    let all = std::fs::read_dir("/proc/self/fd").unwrap();
    all.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok())
        .filter(|path| path.starts_with(&dir) && path.to_string_lossy().contains(".log"))
        .count()
}

/// Reads one batch at each offset of the log. Returns each read's `FileRange`, with a copy of its
/// bytes for later comparison.
fn read_range_at_each_offset(log: &PartitionLog) -> Vec<(FileRange, Vec<u8>)> {
    let view = log.view();
    let hold = |at| {
        let range = view.read(offset(at), read_limits(1)).unwrap();
        let bytes = range.read_to_vec().unwrap();
        (range, bytes)
    };
    let end = u32::try_from(log.log_end().get()).unwrap();
    (0..end).map(hold).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn writing_and_reading_many_logs_stays_within_the_open_file_limit() {
    let root = tempfile::tempdir().unwrap();
    let mut crowd = DirAtOpenFileLimit::new(Arc::new(StdFs), root.path());
    for log in &mut crowd.others {
        append_values(log, epoch(1), &["again"]);
        assert!(count_open_segment_files(root.path()) <= OPEN_FILES_MAX);
        crowd.bench.dir.run_pending();
    }
    let held: Vec<_> = crowd
        .others
        .iter()
        .flat_map(read_range_at_each_offset)
        .collect();
    for (range, bytes) in &held {
        assert_eq!(&range.read_to_vec().unwrap(), bytes);
        assert!((1..=OPEN_FILES_MAX).contains(&count_open_segment_files(root.path())));
    }
    for log in &crowd.others {
        let wanted = [(0, "value 0".to_owned()), (1, "again".to_owned())];
        assert_eq!(contents(log), wanted);
    }
}

#[test]
fn a_large_file_range_keeps_its_descriptor_when_idle_files_are_closed() {
    let root = tempfile::tempdir().unwrap();
    let crowd = DirAtOpenFileLimit::new(Arc::new(StdFs), root.path());
    let mut log = crowd.bench.create(key(0), &Arc::default()).unwrap();
    append_values(&mut log, epoch(1), &[&"x".repeat(64 << 10)]);
    crowd.bench.settle();
    let range = log.view().read(offset(0), read_limits(1)).unwrap();
    crowd.evict_idle_files();
    assert!(range.file().unwrap().fd().is_some());
}

/// Invariant S7: a file must be synced through the same descriptor that wrote to it.
#[test]
fn an_unsynced_file_stays_open_so_that_a_sync_error_is_detected() {
    let disk = SimDisk::new();
    let crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
    let mut log = crowd.bench.create(key(0), &small_config()).unwrap();
    let written = append_many(&mut log, 1);
    crowd.evict_idle_files();
    disk.spend_descriptors(true);
    assert_eq!(contents(&log), written);
    disk.spend_descriptors(false);
    // The directory could not close the unsynced file during `evict_idle_files`, and requested a
    // flush instead. Make that flush fail.
    disk.fail_next_syncs(1);
    crowd.bench.dir.run_pending();
    assert!(crowd.bench.dir.failure().is_some());
    assert_eq!(log.flushed_end(), offset(0));
}

#[test]
fn at_the_open_file_limit_appends_to_closed_files_fail_until_a_flush() {
    let disk = SimDisk::new();
    let mut crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
    let (busy, waiting) = crowd.others.split_at_mut(OPEN_FILES_MAX);
    for log in busy.iter_mut() {
        append_many(log, 1);
    }
    let records = replicated_batch(offset(1), epoch(1), &["late"]);
    let late = &mut waiting[0];
    assert!(late.view().write_pause(1) > Duration::ZERO);
    assert!(matches!(
        late.append_as_follower(&records, arrival().now),
        Err(FollowerAppendError::Write(WriteError::OutOfResources))
    ));
    // At the limit, a log whose file is already open can still append without a pause, and any log
    // can still be read.
    assert_eq!(busy[0].view().write_pause(1), Duration::ZERO);
    append_many(&mut busy[0], 1);
    assert_eq!(contents(&waiting[1]).len(), 1);
    crowd.bench.dir.run_pending();
    let late = &mut waiting[0];
    late.append_as_follower(&records, arrival().now).unwrap();
    assert_eq!(contents(late).len(), 2);
    assert!(crowd.bench.dir.failure().is_none());
}

#[test]
fn writers_are_not_slowed_while_the_disk_keeps_up() {
    let fs = Arc::new(SimDisk::new().mount());
    let bench = start_with(fs, Path::new("/data"), |it| it.tuning.open_files = 60).unwrap();
    let mut logs = Vec::new();
    for partition in 0..100 {
        let mut log = bench.create(key(partition), &small_config()).unwrap();
        assert_eq!(log.view().write_pause(1), Duration::ZERO, "{partition}");
        append_many(&mut log, 1);
        logs.push(log);
    }
}

#[test]
fn failing_to_reopen_a_file_for_lack_of_descriptors_is_not_damage() {
    let disk = SimDisk::new();
    let crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
    let first = &crowd.others[0];
    disk.spend_descriptors(true);
    first.view().read(offset(0), read_limits(1)).unwrap_err();
    disk.spend_descriptors(false);
    assert!(!first.view().is_suspect());
    assert_eq!(contents(first).len(), 1);
}

#[test]
fn a_segment_file_replaced_while_closed_counts_as_damaged() {
    let root = tempfile::tempdir().unwrap();
    let crowd = DirAtOpenFileLimit::new(Arc::new(StdFs), root.path());
    let path = root.path().join(format!("{TOPIC}-1/{:020}.log", 0));
    let copy = path.with_extension("copy");
    std::fs::copy(&path, &copy).unwrap();
    std::fs::rename(&copy, &path).unwrap();
    let view = crowd.others[0].view();
    view.read(offset(0), read_limits(1)).unwrap_err();
    assert!(view.is_suspect());
}

/// Invariant S5: the bytes of a `FileRange` do not change, even if its file is closed and then
/// renamed or deleted.
#[test]
fn file_ranges_stay_readable_after_their_closed_file_is_replaced_or_deleted() {
    type LogOperation = fn(PartitionLog, &Bench) -> Option<PartitionLog>;
    fn append_in_epoch_2(log: &mut PartitionLog, bench: &Bench) {
        for _ in 0..20 {
            bench.dir.run_pending();
            append_values(log, epoch(2), &["another history"]);
        }
    }
    let changes: [(&str, LogOperation); 6] = [
        ("retention", |mut log, _| {
            let later = arrival().now.saturating_add(Duration::from_hours(24 * 8));
            assert!(log.apply_retention(later, log.log_end()).segments > 1);
            Some(log)
        }),
        ("truncation", |mut log, bench| {
            log.truncate_to(offset(0), arrival().now).unwrap();
            append_in_epoch_2(&mut log, bench);
            Some(log)
        }),
        ("setting aside", |mut log, bench| {
            log.truncate_and_set_aside(offset(2), arrival().now)
                .unwrap();
            append_in_epoch_2(&mut log, bench);
            Some(log)
        }),
        ("compaction", |mut log, bench| {
            let report = clean_with(&mut log, bench, &cleaner_tools(), |_, _, _| {}).unwrap();
            assert!(report.records_dropped > 0);
            Some(log)
        }),
        ("deletion", |log, bench| {
            let done = Box::new(Result::unwrap);
            bench.dir.delete(key(0), Some(log), Duration::ZERO, done);
            None
        }),
        ("deletion after closing", |log, bench| {
            bench.close(log);
            bench.dir.purge(key(0));
            None
        }),
    ];
    let config = Arc::new(LogConfig {
        segment: SegmentConfig {
            bytes: 400,
            ..config().segment.clone()
        },
        ..LogConfig::clone(&config())
    });
    for (name, change) in changes {
        let crowd = DirAtOpenFileLimit::on_simulated_disk(&SimDisk::new());
        let mut log = crowd.bench.create(key(0), &config).unwrap();
        for round in 0..12 {
            let value = format!("value {round}");
            let batch = keyed_batch(BatchBuilder::new(), &[("a", Some(&value))], 1_000_000);
            append(&mut log, epoch(1), batch).unwrap();
            crowd.bench.dir.run_pending();
        }
        commit_and_flush(&mut log, &crowd.bench);
        let held = read_range_at_each_offset(&log);
        crowd.evict_idle_files();
        let log = change(log, &crowd.bench);
        crowd.bench.settle();
        crowd.evict_idle_files();
        for (range, bytes) in &held {
            assert_eq!(range.read_to_vec().ok().as_ref(), Some(bytes), "{name}");
        }
        assert!(log.is_none_or(|log| !log.view().is_suspect()), "{name}");
        assert!(crowd.bench.dir.failure().is_none(), "{name}");
    }
}

const FIRST_SEGMENT_PATH: &str = "/data/orders-0/00000000000000000000.log";

/// Returns a log that was truncated to its first batch, and a `FileRange` read before the
/// truncation. Holding that range delays the shortening of the segment file.
fn truncated_log_with_reader(crowd: &DirAtOpenFileLimit) -> (PartitionLog, FileRange) {
    let mut log = crowd.bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 3);
    let range = log.view().read(offset(0), read_limits(1)).unwrap();
    log.truncate_to(offset(1), arrival().now).unwrap();
    crowd.bench.dir.run_pending();
    (log, range)
}

fn assert_append_and_flush_succeed(log: &mut PartitionLog, bench: &Bench) {
    append_values(log, epoch(2), &["later"]);
    log.request_flush();
    bench.dir.run_pending();
    assert!(bench.dir.failure().is_none());
    assert_eq!(log.flushed_end(), log.log_end());
}

/// The renamed file is not shortened, because its one link could belong to another program.
#[test]
fn a_deferred_truncation_of_a_deleted_segment_does_not_block_flushes() {
    let disk = SimDisk::new();
    let crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
    let (mut log, range) = truncated_log_with_reader(&crowd);
    let kept = range.read_to_vec().unwrap();
    log.truncate_to(offset(0), arrival().now).unwrap();
    crowd.bench.dir.run_pending();
    drop(range);
    crowd.evict_idle_files();
    assert_append_and_flush_succeed(&mut log, &crowd.bench);
    let deleted = Path::new(FIRST_SEGMENT_PATH).with_added_extension("deleted");
    assert!(disk.read(&deleted).unwrap().starts_with(&kept));
}

#[test]
fn a_pending_truncation_of_a_missing_file_does_not_block_flushes() {
    for leaves_the_log in [false, true] {
        let disk = SimDisk::new();
        let crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
        let (mut log, range) = truncated_log_with_reader(&crowd);
        drop(range);
        crowd.evict_idle_files();
        disk.lose(Path::new(FIRST_SEGMENT_PATH));
        if leaves_the_log {
            log.restart_at(offset(9), arrival().now).unwrap();
            crowd.bench.dir.run_pending();
        }
        assert_append_and_flush_succeed(&mut log, &crowd.bench);
        assert_eq!(log.view().is_suspect(), !leaves_the_log);
    }
}

#[test]
fn a_file_lost_during_a_truncation_leaves_the_directory_online() {
    let disk = SimDisk::new();
    let crowd = DirAtOpenFileLimit::on_simulated_disk(&disk);
    let mut log = crowd.bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 3);
    crowd.bench.settle();
    log.truncate_and_set_aside(offset(1), arrival().now)
        .unwrap();
    crowd.evict_idle_files();
    disk.lose(Path::new(FIRST_SEGMENT_PATH));
    crowd.bench.dir.run_pending();
    assert!(crowd.bench.dir.failure().is_none());
    assert!(log.view().is_suspect());
}

/// A log must not hold a file descriptor while its truncation is queued for the I/O thread.
/// Otherwise many queued truncations would use up the descriptors that they need to finish.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn truncating_many_logs_stays_within_the_open_file_limit() {
    let root = tempfile::tempdir().unwrap();
    let mut crowd = DirAtOpenFileLimit::new(Arc::new(StdFs), root.path());
    for log in &mut crowd.others {
        append_many(log, 1);
        log.request_flush();
        crowd.bench.dir.run_pending();
    }
    for log in &mut crowd.others {
        log.truncate_to(offset(1), arrival().now).unwrap();
        assert!(count_open_segment_files(root.path()) <= OPEN_FILES_MAX);
    }
    crowd.bench.dir.run_pending();
    crowd.evict_idle_files();
}

#[test]
fn deleting_an_unsynced_log_frees_its_descriptor() {
    let DirAtOpenFileLimit { bench, others } =
        DirAtOpenFileLimit::on_simulated_disk(&SimDisk::new());
    for mut log in others {
        let records = replicated_batch(offset(1), epoch(1), &["unsynced"]);
        log.append_as_follower(&records, arrival().now).unwrap();
        let done = Box::new(Result::unwrap);
        bench.dir.delete(log.key(), Some(log), Duration::ZERO, done);
        bench.dir.run_pending();
    }
}

#[test]
fn a_small_log_gets_no_index_or_snapshot_files_if_its_directory_has_many_logs() {
    let disk = SimDisk::new();
    let config = small_config();
    let start = || {
        let fs = Arc::new(disk.mount());
        let bench = start_with(fs, Path::new("/data"), |it| it.tuning.crowded_from = 1).unwrap();
        bench.recover(&config);
        bench
    };
    let send = |log: &mut PartitionLog, sequence| {
        append(
            log,
            epoch(1),
            producer_batch(7, sequence, &["a"], 1_000_000),
        )
        .unwrap();
    };
    let bench = start();
    let mut log = bench.create(key(0), &config).unwrap();
    send(&mut log, 0);
    bench.settle();
    let files = bench.files();
    let before = disk.counts();
    bench.close(log);
    let after = disk.counts();
    assert_eq!(
        (after.file_syncs, after.dir_syncs),
        (before.file_syncs, before.dir_syncs)
    );
    assert!(bench.dir.scrub(key(0), offset(0), 1 << 20).is_some());
    let mut log = bench.create(key(0), &config).unwrap();
    send(&mut log, 1);
    drop((log, bench));
    disk.kill();

    let bench = start();
    assert_eq!(bench.files(), files);
    let mut log = bench.create(key(0), &config).unwrap();
    // Send sequence number 1 again. It is deduplicated even without a snapshot: recovery has
    // rebuilt the producer state from the batches.
    send(&mut log, 1);
    assert_eq!(log.log_end(), offset(2));
    // Once records are deleted, the producer state cannot be rebuilt from the batches, so closing
    // the log must write a snapshot.
    log.advance_log_start(offset(2));
    bench.close(log);
    assert!(bench.files().iter().any(|name| name.ends_with(".snapshot")));
}

/// Regression: a fetch response to a stalled client referred to the files of many deleted logs.
/// Each file stayed open, which left no file descriptors for appends.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn readers_of_deleted_logs_do_not_exhaust_the_file_descriptors() {
    let root = tempfile::tempdir().unwrap();
    let bench = start_with(Arc::new(StdFs), root.path(), |it| it.tuning.open_files = 24).unwrap();
    let create = |partition| {
        let mut log = bench.create(key(partition), &small_config()).unwrap();
        append_many(&mut log, 1);
        log.request_flush();
        bench.dir.run_pending();
        log
    };
    let logs: Vec<_> = (0..40).map(create).collect();
    let held: Vec<_> = logs.iter().flat_map(read_range_at_each_offset).collect();
    for log in logs {
        let done = Box::new(Result::unwrap);
        bench.dir.delete(log.key(), Some(log), Duration::ZERO, done);
        bench.dir.run_pending();
    }
    assert_eq!(contents(&create(40)).len(), 1);
    assert!(count_open_segment_files(root.path()) <= 24);
    for (range, bytes) in &held {
        assert!(range.read_to_vec().ok().is_none_or(|read| read == *bytes));
    }
}

/// Regression: a pending flush timer kept a log's segment files open for a minute after the log was
/// no longer in use.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn a_closed_log_holds_no_descriptor() {
    let root = tempfile::tempdir().unwrap();
    let bench = start_with(Arc::new(StdFs), root.path(), |_| ()).unwrap();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 1);
    assert_eq!(count_open_segment_files(root.path()), 1);
    bench.close(log);
    assert_eq!(count_open_segment_files(root.path()), 0);
}

#[test]
fn the_open_file_limit_can_be_lowered_at_run_time() {
    let root = tempfile::tempdir().unwrap();
    let mut crowd = DirAtOpenFileLimit::new(Arc::new(StdFs), root.path());
    let files = crowd.bench.dir.segment_files();
    files.set_limit(10 * OPEN_FILES_MAX);
    crowd.evict_idle_files();
    assert!(files.open_count() >= 2 * OPEN_FILES_MAX);

    let log_count = files.log_count();
    crowd.bench.close(crowd.others.pop().unwrap());
    assert_eq!(files.log_count(), log_count - 1);

    files.set_limit(OPEN_FILES_MAX);
    let mut log = crowd.bench.create(key(100), &small_config()).unwrap();
    append_many(&mut log, 1);
    assert!(files.open_count() <= OPEN_FILES_MAX);
}
