//! Tests of moving a log to another data directory. The log stays in use during the move, and a
//! crash at any step must lose no records.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;
use ottla_storage::log::PartitionLog;
use ottla_storage::log_dir::{FutureLog, LogStatus, MoveError};
use ottla_storage::{Clock, DirectoryId};
use uuid::Uuid;

use crate::support::*;

/// The source and the destination data directory of a log move. Both are on the same simulated
/// disk.
struct SourceAndDestinationDirs {
    from: Bench,
    to: Bench,
}

impl SourceAndDestinationDirs {
    fn start(disk: &SimDisk) -> Self {
        let start = |path: &str, id| {
            start_with(Arc::new(disk.mount()), Path::new(path), |options| {
                options.new_id = DirectoryId::new(Uuid::from_u128(id));
            })
            .unwrap()
        };
        Self {
            from: start("/a", 1),
            to: start("/b", 2),
        }
    }

    fn begin_move(&self) -> FutureLog {
        let future = self.to.dir.begin_future(&self.from.dir, key(0));
        future.unwrap().unwrap()
    }

    /// Closes `log`, copies the rest of it to `future`, deletes the original, and opens the log in
    /// the destination directory. Returns `None` if a step fails, for example after a simulated
    /// power failure.
    fn finish_move(&self, log: PartitionLog, future: FutureLog) -> Option<PartitionLog> {
        let view = log.view();
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = move |result: Result<(), _>| sender.send(result.is_ok()).unwrap();
        self.from.dir.close(log, Box::new(done));
        self.from.dir.run_pending();
        if !receiver.recv().unwrap() || future.finish(&view).is_err() {
            return None;
        }
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let done = move |result: Result<(), _>| sender.send(result.is_ok()).unwrap();
        self.from
            .dir
            .delete(key(0), None, Duration::ZERO, Box::new(done));
        self.from.dir.run_pending();
        let is_removed = receiver.recv().unwrap();
        is_removed.then(|| self.to.create(key(0), &small_config()).ok())?
    }
}

fn apply_random_operation(log: &mut PartitionLog, bench: &Bench, rng: &mut Rng) {
    let at = |rng: &mut Rng, log: &PartitionLog| {
        let start = log.log_start().get();
        let end = log.log_end().get();
        let span = u64::try_from(end - start).unwrap();
        offset(u32::try_from(start).unwrap() + u32::try_from(rng.below(span + 1)).unwrap())
    };
    match rng.below(6) {
        0 => {
            let to = at(rng, log);
            log.truncate_to(to, bench.clock.wall()).unwrap();
            // Let the I/O jobs of the truncation run, so that the log accepts appends again.
            bench.dir.run_pending();
            assert!(log.is_ready());
        }
        1 => {
            let to = at(rng, log);
            log.advance_log_start(to);
            log.apply_retention(bench.clock.wall(), log.log_end());
            bench.settle();
        }
        2 => {
            let sequence = i32::try_from(rng.below(1000)).unwrap();
            let id = i64::try_from(rng.below(1000)).unwrap();
            let batch = producer_batch(id, sequence, &["from a producer"], 1_000_000);
            append(log, epoch(1), batch).unwrap();
        }
        _ => drop(append_many(log, u32::try_from(rng.below(30)).unwrap())),
    }
}

#[test]
fn a_log_that_changes_during_a_move_keeps_its_records_and_state() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let dirs = SourceAndDestinationDirs::start(&SimDisk::new());
        let config = small_config();
        let mut log = dirs.from.create(key(0), &config).unwrap();
        append_many(&mut log, 40);
        let mut future = dirs.begin_move();
        for _ in 0..rng.below(8) {
            apply_random_operation(&mut log, &dirs.from, &mut rng);
            if rng.chance(70) {
                future.catch_up(&log.view(), &mut |_, _| true).unwrap();
            }
            if rng.chance(20) {
                // Simulate a restart, after which the move resumes with the existing copy.
                drop(future);
                assert_eq!(dirs.to.dir.futures().unwrap(), [key(0)]);
                future = dirs.begin_move();
            }
        }
        log.assign_epoch(epoch(3));
        let bounds = (log.log_start(), log.log_end());
        let records = contents(&log);
        let view = log.view();
        let producers = log.producers().encode();
        let mut log = dirs.finish_move(log, future).unwrap();
        assert_eq!((log.log_start(), log.log_end()), bounds, "seed {seed}");
        assert_eq!(log.flushed_end(), bounds.1);
        assert_eq!(contents(&log), records, "seed {seed}");
        // Skip this check if all records are deleted. Such a log may lose its producer state on any
        // reopening, even without a move.
        if bounds.0 < bounds.1 {
            assert_eq!(log.producers().encode(), producers, "seed {seed}");
        }
        assert_eq!(log.view().last_epoch(), view.last_epoch());
        assert_eq!(dirs.to.dir.futures().unwrap(), []);
        assert_eq!(dirs.from.dir.log(key(0)), None);
        append_values(&mut log, epoch(3), &["more"]);
        assert_eq!(contents(&log).len(), records.len() + 1);
    }
}

/// The cluster metadata assigns the log to the source directory until the move is complete. So if
/// both directories have the log after a crash, the test reads the log in the source directory.
#[test]
fn a_power_failure_at_any_step_of_a_move_loses_no_record() {
    let mut moved = 0;
    for changes in 0.. {
        let disk = SimDisk::new();
        let dirs = SourceAndDestinationDirs::start(&disk);
        let config = small_config();
        let mut log = dirs.from.create(key(0), &config).unwrap();
        append_many(&mut log, 25);
        let mut future = dirs.begin_move();
        future.catch_up(&log.view(), &mut |_, _| true).unwrap();
        append_many(&mut log, 25);
        log.request_flush();
        dirs.from.dir.run_pending();
        assert_eq!(log.flushed_end(), log.log_end());
        let records = contents(&log);
        disk.crash_in(changes, changes);
        let is_whole = dirs.finish_move(log, future).is_some();
        disk.call_off_crash();
        disk.crash(changes);
        drop(dirs);
        let dirs = SourceAndDestinationDirs::start(&disk);
        dirs.from.recover(&config);
        dirs.to.recover(&config);
        let home = if dirs.from.dir.log(key(0)).is_some() {
            assert!(!is_whole);
            &dirs.from
        } else {
            moved += 1;
            &dirs.to
        };
        assert!(home.dir.log(key(0)).is_some(), "after {changes} changes");
        assert!(matches!(home.dir.status(key(0)), LogStatus::Closed));
        let log = home.create(key(0), &config).unwrap();
        assert_eq!(contents(&log), records, "after {changes} changes");
        if is_whole {
            assert!(changes > 20 && moved > 1, "there was something to cut");
            return;
        }
    }
}

#[test]
fn a_move_that_is_cancelled_or_out_of_space_leaves_the_source_log_intact() {
    let disk = SimDisk::new();
    let dirs = SourceAndDestinationDirs::start(&disk);
    let mut log = dirs.from.create(key(0), &small_config()).unwrap();
    append_many(&mut log, 50);
    let mut future = dirs.begin_move();
    let stopped = future.catch_up(&log.view(), &mut |_, _| false);
    assert_eq!(stopped, Err(MoveError::Stopped));
    disk.limit_space(Some(10));
    let full = future.catch_up(&log.view(), &mut |_, _| true);
    assert_eq!(full, Err(MoveError::NoRoom));
    assert!(!dirs.to.dir.is_disk_full());
    disk.limit_space(None);
    future.catch_up(&log.view(), &mut |_, _| true).unwrap();
    drop(future);
    dirs.to.dir.remove_future(key(0)).unwrap();
    assert_eq!(dirs.to.dir.futures().unwrap(), []);
    assert_eq!(contents(&log).len(), 50);
}

#[test]
fn a_moved_log_stays_marked_as_possibly_incomplete() {
    let disk = SimDisk::new();
    let config = small_config();
    let first_run = SourceAndDestinationDirs::start(&disk);
    let mut log = first_run.from.create(key(0), &config).unwrap();
    append_many(&mut log, 3);
    first_run.from.close(log);
    disk.kill();
    // This file lists the logs that may have lost records. If the file is damaged, every log in the
    // directory counts as listed.
    disk.plant(Path::new("/a/logs-in-doubt"), b"damaged".to_vec());
    let dirs = SourceAndDestinationDirs::start(&disk);
    dirs.from.recover(&config);
    assert_eq!(dirs.from.dir.logs_in_doubt(), [key(0)]);
    let log = dirs.from.create(key(0), &config).unwrap();
    let _moved = dirs.finish_move(log, dirs.begin_move()).unwrap();
    assert_eq!(dirs.to.dir.logs_in_doubt(), [key(0)]);
}
