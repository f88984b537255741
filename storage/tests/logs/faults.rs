//! Tests that a data directory distinguishes a broken disk from a temporary lack of file
//! descriptors or disk space.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::fs::{OpenMode, write_all_at};
use ottla_storage::log::{
    FollowerAppendError, LogConfig, PartitionLog, RetentionConfig, TruncateError, WriteError,
};
use ottla_storage::{DirectoryEvent, LogEvent, OpenError, ReadError};

use crate::support::*;

const DATA_DIR: &str = "/data";

/// A directory on a simulated disk that can run out of file descriptors.
struct FaultyDiskFixture {
    disk: SimDisk,
    bench: Bench,
    config: Arc<LogConfig>,
}

impl FaultyDiskFixture {
    fn new() -> Self {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        Self {
            disk,
            bench,
            config: small_config(),
        }
    }

    fn open_log(&self) -> PartitionLog {
        self.bench.create(key(0), &self.config).unwrap()
    }

    /// Runs the pending I/O jobs for three simulated seconds with no file descriptors available,
    /// and for three more with descriptors. Then asserts that the data directory is still online.
    fn run_jobs_without_then_with_descriptors(&self) {
        for is_spent in [true, false] {
            self.disk.spend_descriptors(is_spent);
            for _ in 0..3 {
                self.bench.clock.advance(Duration::from_secs(1));
                self.bench.dir.run_pending();
            }
        }
        self.assert_directory_online();
    }

    fn assert_directory_online(&self) {
        let failure = self.bench.dir.failure();
        assert!(failure.is_none(), "{failure:?}");
        assert!(
            !self
                .bench
                .events
                .of(key(0))
                .contains(&LogEvent::FlushFailed)
        );
    }
}

/// Regression: an append that found no free file descriptor took the data directory offline. A node
/// with no other data directory exited.
#[test]
fn an_append_fails_without_descriptors_and_succeeds_once_they_are_free() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    fixture.disk.spend_descriptors(true);
    let first = replicated_batch(offset(0), epoch(1), &["a"]);
    let refused = log.append_as_follower(&first, arrival().now);
    assert!(
        matches!(
            refused,
            Err(FollowerAppendError::Write(WriteError::OutOfResources))
        ),
        "{refused:?}"
    );
    fixture.assert_directory_online();
    fixture.disk.spend_descriptors(false);
    let expected = append_many(&mut log, 1);
    assert_eq!(contents(&log), expected);
}

#[test]
fn opening_and_recovering_a_log_succeed_once_file_descriptors_are_free() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    append_many(&mut log, 30);
    fixture.bench.close(log);
    fixture.disk.spend_descriptors(true);
    let refused = fixture.bench.create(key(0), &fixture.config).map(drop);
    assert!(
        matches!(refused, Err(OpenError::OutOfResources { .. })),
        "{refused:?}"
    );
    fixture.run_jobs_without_then_with_descriptors();
    append_many(&mut fixture.open_log(), 3);

    fixture.disk.kill();
    let bench = start(Arc::new(fixture.disk.mount()), Path::new(DATA_DIR)).unwrap();
    let fixture = FaultyDiskFixture { bench, ..fixture };
    fixture.disk.spend_descriptors(true);
    fixture.bench.recover(&fixture.config);
    assert_eq!(fixture.bench.dir.unrecovered(), [key(0)]);
    fixture.run_jobs_without_then_with_descriptors();
    assert_eq!(contents(&fixture.open_log()).len(), 33);
}

#[test]
fn file_jobs_are_retried_after_running_out_of_descriptors() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    append_many(&mut log, 3);
    log.request_flush();
    fixture.run_jobs_without_then_with_descriptors();
    assert_eq!(log.flushed_end(), offset(3));

    append_many(&mut log, 30);
    log.truncate_to(offset(10), arrival().now).unwrap();
    fixture.run_jobs_without_then_with_descriptors();
    assert!(log.is_ready());
    append_many(&mut log, 30);
    fixture.bench.dir.run_pending();

    let retention = RetentionConfig {
        bytes: Some(0),
        file_delete_delay: Duration::ZERO,
        ..RetentionConfig::default()
    };
    log.set_config(Arc::new(LogConfig {
        retention,
        ..(*fixture.config).clone()
    }));
    log.apply_retention(arrival().now, log.log_end());
    fixture.run_jobs_without_then_with_descriptors();
    let mut files = fixture.bench.files();
    files.retain(|name| name.ends_with(".log"));
    assert_eq!(files, [format!("{:020}.log", log.log_end().get())]);

    let done = Box::new(|result: Result<_, _>| result.unwrap());
    let dir = &fixture.bench.dir;
    dir.delete(key(0), Some(log), Duration::ZERO, done);
    fixture.run_jobs_without_then_with_descriptors();
    let names = fixture.bench.fs.list(Path::new(DATA_DIR)).unwrap();
    assert!(!names.iter().any(|entry| entry.is_dir), "{names:?}");
}

/// Regression: if a follower's truncation failed for lack of file descriptors or disk space, the
/// replica stayed offline until a restart.
#[test]
fn a_truncation_without_descriptors_or_disk_space_leaves_the_log_unchanged() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    let expected = append_many(&mut log, 60);
    fixture.bench.close(log);
    let mut log = fixture.open_log();
    let cut = |log: &mut PartitionLog| log.truncate_to(offset(3), arrival().now);
    fixture.disk.spend_descriptors(true);
    let refused = cut(&mut log);
    assert!(
        matches!(refused, Err(TruncateError::Shortage)),
        "{refused:?}"
    );
    fixture.disk.spend_descriptors(false);
    fixture.disk.refuse_writes(true);
    for refused in [
        cut(&mut log).map(drop),
        log.restart_at(offset(90), arrival().now),
    ] {
        assert!(
            matches!(refused, Err(TruncateError::Shortage)),
            "{refused:?}"
        );
    }
    assert!(fixture.bench.dir.is_disk_full());
    fixture.disk.refuse_writes(false);
    assert_eq!((contents(&log), log.flushed_end()), (expected, offset(60)));
    fixture.run_jobs_without_then_with_descriptors();
    append_many(&mut log, 1);
    fixture.bench.settle();
    assert_eq!(log.flushed_end(), offset(61));
    assert_eq!(cut(&mut log).unwrap(), offset(3));
    fixture.run_jobs_without_then_with_descriptors();
    assert_eq!(append_many(&mut log, 1)[0].0, 3);
}

/// Regression: shortening a segment file failed on a full disk, but the next flush still marked the
/// log as needing no recovery. After a restart, the truncated records were served again.
#[test]
fn shortening_a_segment_file_is_retried_after_a_full_disk() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    let expected = append_many(&mut log, 5);
    log.truncate_to(offset(3), arrival().now).unwrap();
    fixture.disk.refuse_cuts(true);
    fixture.bench.settle();
    let events = fixture.bench.events.directory.lock().unwrap().clone();
    assert!(events.contains(&DirectoryEvent::DiskFull));
    fixture.disk.refuse_cuts(false);
    fixture.run_jobs_without_then_with_descriptors();
    fixture.bench.settle();
    let first = Path::new(DATA_DIR).join(format!("{TOPIC}-0/{:020}.log", 0));
    let size = fixture.disk.read(&first).unwrap().len() as u64;
    assert_eq!(size, log.view().size_bytes());
    assert_eq!(contents(&log), expected[..3]);
}

/// Regression: retention failed to remove a segment file, and retried later. Meanwhile the follower
/// had emptied its log with `restart_at`, and the new segment had the same file name. The retry
/// therefore deleted the new segment.
#[test]
fn a_retried_segment_deletion_spares_a_new_segment_with_the_same_name() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    append_many(&mut log, 60);
    fixture.bench.settle();
    let retention = RetentionConfig {
        bytes: Some(2500),
        ..RetentionConfig::default()
    };
    log.set_config(Arc::new(LogConfig {
        retention,
        ..(*fixture.config).clone()
    }));
    assert!(log.apply_retention(arrival().now, log.log_end()).segments > 0);
    fixture.disk.spend_descriptors(true);
    fixture.bench.dir.run_pending();
    fixture.disk.spend_descriptors(false);
    log.restart_at(offset(0), arrival().now).unwrap();
    fixture.bench.dir.run_pending();
    for _ in 0..3 {
        if log.is_ready() && log.log_end() == offset(0) {
            append_many(&mut log, 3);
        }
        fixture.bench.clock.advance(Duration::from_secs(1));
        fixture.bench.dir.run_pending();
    }
    fixture.bench.close(log);
    assert_eq!(contents(&fixture.open_log()).len(), 3);
}

/// Regression: a data directory stayed online although every read from its disk failed, so clients
/// retried their fetches forever.
#[test]
fn a_read_that_fails_takes_the_directory_offline() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    append_many(&mut log, 60);
    fixture.bench.dir.run_pending();
    let view = log.view();
    fixture.disk.fail_reads();
    let failed = view.read(offset(3), read_limits(100));
    assert!(matches!(failed, Err(ReadError::Segment { .. })));
    let events = fixture.bench.events.directory.lock().unwrap().clone();
    assert_eq!(events, [DirectoryEvent::Offline]);
    assert!(fixture.bench.dir.failure().is_some());
}

/// Regression: a truncation found a corrupt batch while it rebuilt the producer state. That took
/// the whole data directory offline, although only one partition was damaged.
#[test]
fn damage_found_by_a_truncation_leaves_the_directory_online() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    append_many(&mut log, 60);
    fixture.bench.dir.run_pending();
    let dir = Path::new(DATA_DIR).join(format!("{TOPIC}-0"));
    for name in fixture.bench.files() {
        if name.ends_with(".snapshot") {
            fixture.bench.fs.remove(&dir.join(name)).unwrap();
        }
    }
    let first = dir.join(format!("{:020}.log", 0));
    let first = fixture.bench.fs.open(&first, OpenMode::Existing).unwrap();
    write_all_at(&*first, &[0xff; 100], 200).unwrap();
    log.truncate_to(offset(50), arrival().now).unwrap();
    fixture.bench.dir.run_pending();
    assert!(fixture.bench.events.of(key(0)).contains(&LogEvent::Damaged));
    assert!(fixture.bench.dir.failure().is_none());
    fixture.bench.create(key(1), &fixture.config).unwrap();
}

#[test]
fn a_log_closed_during_a_truncation_is_recovered_when_it_is_reopened() {
    let fixture = FaultyDiskFixture::new();
    let mut log = fixture.open_log();
    let mut expected = append_many(&mut log, 5);
    fixture.bench.settle();
    log.truncate_to(offset(3), arrival().now).unwrap();
    fixture.disk.spend_descriptors(true);
    fixture.bench.dir.run_pending();
    fixture.disk.spend_descriptors(false);
    assert!(!log.is_ready());
    fixture.bench.close(log);
    let mut log = fixture.open_log();
    assert!(
        !fixture.bench.dir.was_salvaged(key(0)),
        "nothing is damaged"
    );
    // The log was closed before the truncation had finished. As after a crash, the truncated
    // records may therefore have reappeared.
    assert!(log.log_end() >= offset(3));
    expected.retain(|(at, _)| *at < log.log_end().get());
    expected.extend(append_many(&mut log, 3));
    assert_eq!(contents(&log), expected);
}
