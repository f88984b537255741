//! Tests of how the cleaner's threads choose the next log to compact, and when they skip a log.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::Clock;
use ottla_storage::compact::{CleanError, CleanerConfig, CleanerCounters, LogCleaner, Waiting};
use ottla_storage::log::{LogConfig, PartitionLog, SegmentConfig};
use ottla_storage::log_dir::LogDir;

use crate::support::*;

use super::support::*;

const RESERVED_DISK_BYTES: u64 = 4096;

struct RunningCleaner {
    dir: Arc<LogDir>,
    counters: Arc<CleanerCounters>,
    cleaner: LogCleaner,
}

#[expect(
    clippy::disallowed_methods,
    reason = "the cleaner's threads run in real time"
)]
fn sleep_millis(millis: u64) {
    thread::sleep(Duration::from_millis(millis));
}

/// Starts one cleaner thread for the data directory of `bench`. The directory has no I/O thread, so
/// the test must run the directory's jobs.
fn start_cleaner(bench: Bench) -> RunningCleaner {
    let config = CleanerConfig {
        threads: 1,
        map_bytes: 1 << 20,
        map_load_percent: 90,
        io_bytes: 512,
        bytes_per_second: None,
        backoff: Duration::from_millis(1),
    };
    let counters = Arc::new(CleanerCounters::default());
    let dir = Arc::new(bench.dir);
    let clock: Arc<dyn Clock> = bench.clock;
    let dirs = vec![Arc::clone(&dir)];
    let cleaner = LogCleaner::start(dirs, clock, config, Arc::clone(&counters)).unwrap();
    RunningCleaner {
        dir,
        counters,
        cleaner,
    }
}

impl RunningCleaner {
    /// Answers the cleaner's requests to `logs` and runs the directory's I/O jobs, as a broker
    /// would, until `is_done` returns true. Returns false if that has not happened after about 20
    /// seconds.
    fn answer_cleaner_requests_until(
        &self,
        logs: &mut [&mut PartitionLog],
        is_done: impl Fn(&CleanerCounters) -> bool,
    ) -> bool {
        for _ in 0..20_000 {
            for log in logs.iter_mut() {
                log.serve_cleaner();
            }
            self.dir.run_pending();
            if is_done(&self.counters) {
                return true;
            }
            sleep_millis(1);
        }
        false
    }
}

fn start_with_reserved_disk_space() -> (SimDisk, Bench) {
    let disk = SimDisk::new();
    let bench = start_with(Arc::new(disk.mount()), Path::new(DATA), |options| {
        options.tuning.ballast_bytes = RESERVED_DISK_BYTES;
    });
    (disk, bench.unwrap())
}

/// Regression: the cleaner kept retrying the dirtiest log although the disk had no room for a
/// compacted copy of its segments. No other log was compacted. Writing the copy could also use up
/// the last free space, so that appends failed.
#[test]
fn a_log_too_large_to_copy_does_not_starve_the_others() {
    let (disk, bench) = start_with_reserved_disk_space();
    let large = Arc::new(LogConfig {
        segment: SegmentConfig {
            bytes: 20_000,
            ..config().segment.clone()
        },
        ..LogConfig::clone(&config())
    });
    let mut first = bench.create(key(0), &large).unwrap();
    let mut second = bench.create(key(1), &config()).unwrap();
    for log in [&mut first, &mut second] {
        for round in 0..20 {
            append_keyed(log, &[("a", Some(&format!("value {round}")))]);
        }
        append_until_roll(log);
        commit_and_flush(log, &bench);
    }
    // Clean part of the second log, so that the first log is the dirtiest.
    clean_once(&mut second, &bench);
    append_keyed(&mut second, &[("a", Some("last"))]);
    let last = second.log_end().get() - 1;
    append_until_roll(&mut second);
    commit_and_flush(&mut second, &bench);
    disk.limit_space(Some(2 * RESERVED_DISK_BYTES + 5000));
    let writes = disk.counts().writes;
    let refused = clean_with(&mut first, &bench, &cleaner_tools(), |_, _, _| {}).unwrap_err();
    assert!(matches!(refused, CleanError::DiskFull), "{refused}");
    assert_eq!(disk.counts().writes, writes, "nothing is begun");

    let running = start_cleaner(bench);
    let mut logs = [&mut first, &mut second];
    assert!(running.answer_cleaner_requests_until(&mut logs, |counters| counters.rounds() > 0));
    assert_eq!(offsets_of_key(&read_records(&second), "a"), [last]);
    assert!(!running.dir.is_disk_full());
    running.cleaner.stop();
}

#[test]
fn the_cleaner_skips_a_full_disk() {
    let (disk, bench) = start_with_reserved_disk_space();
    let mut log = bench.create(key(0), &config()).unwrap();
    for _ in 0..40 {
        append_keyed(&mut log, &[("a", Some("value"))]);
    }
    append_until_roll(&mut log);
    commit_and_flush(&mut log, &bench);
    disk.limit_space(Some(0));
    // The directory notices a full disk when a write fails, so try to create a log.
    assert!(bench.create(key(1), &config()).is_err());
    assert!(bench.dir.is_disk_full());
    let running = start_cleaner(bench);
    for _ in 0..50 {
        log.serve_cleaner();
        sleep_millis(1);
    }
    assert_eq!(running.counters.failed_rounds(), 0);
    running.cleaner.stop();
}

/// Simulates a hung disk. The log accepts the cleaner's compacted segments, but the I/O jobs that
/// would rename their files never run.
struct HungDisk<'a> {
    log: &'a mut PartitionLog,
    bench: &'a Bench,
    pauses: u32,
    goes_offline: bool,
}

impl fmt::Debug for HungDisk<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HungDisk")
    }
}

impl Waiting for HungDisk<'_> {
    fn pass(&mut self, time: Duration) -> bool {
        if time.is_zero() {
            return true;
        }
        self.pauses += 1;
        assert!(self.pauses < 20, "the round waits for ever");
        if self.log.serve_cleaner() && self.goes_offline {
            self.bench.dir.give_up(Duration::from_secs(30));
        }
        self.bench.clock.advance(Duration::from_secs(10));
        true
    }
}

/// Regression: on a hung disk, the cleaner's thread waited forever for compacted segments to be
/// renamed into place. That stopped compaction in all data directories.
#[test]
fn a_hung_disk_does_not_block_the_cleaner() {
    for goes_offline in [false, true] {
        let (_disk, bench, mut log) = open(&config());
        for round in 0..40 {
            append_keyed(&mut log, &[("a", Some(&format!("value {round}")))]);
        }
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        let mut hanging = HungDisk {
            log: &mut log,
            bench: &bench,
            pauses: 0,
            goes_offline,
        };
        let result = find_compacted_log(&bench, key(0)).clean(&cleaner_tools(), &mut hanging);
        assert!(matches!(result, Err(CleanError::Aborted)), "{result:?}");
        if goes_offline {
            assert!(hanging.pauses <= 2, "{} pauses", hanging.pauses);
        } else {
            // The disk recovers and the pending renames complete. The next cleaning round compacts
            // the rest of the log.
            bench.dir.run_pending();
            clean_once(&mut log, &bench);
            assert_eq!(offsets_of_key(&read_records(&log), "a"), [39]);
        }
    }
}
