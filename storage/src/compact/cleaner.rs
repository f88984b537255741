//! The node's cleaner threads. Each thread repeatedly picks the log that most needs compaction, and
//! runs one pass (a *round*) over it.
//!
//! - A log is cleaned by only one thread at a time.
//! - Overdue logs come first, such as a log that has exceeded `max.compaction.lag.ms`. The other
//!   logs follow by descending dirty ratio.
//! - A log whose last round failed comes last, so that it cannot starve the other logs.
//! - After a permanent error, a log is skipped for as long as `CompactedLog::is_uncleanable`
//!   returns true.
//! - Logs on a full disk are skipped, because compacted copies would use up the space that the
//!   directory needs to accept writes again.
//! - The cleaner threads only read and write files. The log's writer puts the compacted segments
//!   into the log.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use uuid::Uuid;

use super::compacted_log::CompactedLog;
use super::counters::CleanerCounters;
use super::error::CleanError;
use super::range::Dirtiness;
use super::round::{CleanReport, CleanTools};
use super::round_control::Waiting;
use crate::directory::events::Clock;
use crate::ids::{DirectoryId, Offset};
use crate::journal::LogKey;
use crate::log_dir::LogDir;
use crate::time::MonoMillis;

/// The `log.cleaner.*` settings of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanerConfig {
    /// `log.cleaner.threads`: the number of cleaner threads.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`: the total size in bytes of the key-to-offset maps. Each
    /// thread gets an equal share.
    pub map_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`: how full a map from keys to offsets may become, in
    /// percent.
    pub map_load_percent: u32,
    /// `log.cleaner.io.buffer.size`: the I/O buffer size in bytes, divided among all threads.
    pub io_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`: the limit on the cleaner's I/O rate, divided among
    /// all threads. `None` means no limit.
    pub bytes_per_second: Option<u64>,
    /// `log.cleaner.backoff.ms`: how long a thread waits after it found no log to clean, or after a
    /// failed round.
    pub backoff: Duration,
}

/// A handle to the node's compaction threads. Dropping the handle stops the threads.
#[derive(Debug)]
pub struct LogCleaner {
    shared: Arc<SharedCleanerState>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct SharedCleanerState {
    dirs: Vec<Arc<LogDir>>,
    clock: Arc<dyn Clock>,
    config: CleanerConfig,
    counters: Arc<CleanerCounters>,
    state: Mutex<SchedulingState>,
    stopped: Condvar,
}

#[derive(Debug, Default)]
struct SchedulingState {
    is_stopping: bool,
    /// The logs that are being cleaned. The key includes the directory, because two directories may
    /// hold the same partition.
    busy: BTreeSet<(DirectoryId, LogKey)>,
}

/// A log that a cleaner thread considers for its next compaction pass.
#[derive(Debug)]
struct CandidateLog {
    dir: DirectoryId,
    log: CompactedLog,
    dirtiness: Dirtiness,
}

impl CandidateLog {
    /// The log's priority. The log with the highest value is cleaned first. The criteria, in order:
    ///
    /// 1. A log without a failure goes before a log whose last compaction failed. An older failure
    ///    goes before a newer failure.
    /// 2. An overdue log goes first, such as a log that has exceeded `max.compaction.lag.ms`.
    /// 3. The log with the higher dirty ratio goes first.
    fn cleaning_priority(&self) -> (Reverse<MonoMillis>, bool, u32) {
        let Dirtiness { is_overdue, .. } = self.dirtiness;
        let ratio = self.dirtiness.ratio_ppm();
        (Reverse(self.log.last_failure_time()), is_overdue, ratio)
    }
}

impl LogCleaner {
    /// Starts the cleaner threads, which compact the logs in `dirs`.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(
        dirs: Vec<Arc<LogDir>>,
        clock: Arc<dyn Clock>,
        config: CleanerConfig,
        counters: Arc<CleanerCounters>,
    ) -> io::Result<Self> {
        let threads = config.threads;
        let shared = Arc::new(SharedCleanerState {
            dirs,
            clock,
            config,
            counters,
            state: Mutex::default(),
            stopped: Condvar::new(),
        });
        let mut cleaner = Self {
            shared,
            threads: Vec::new(),
        };
        for _ in 0..threads {
            let shared = Arc::clone(&cleaner.shared);
            let thread = thread::Builder::new().name("log-cleaner".to_owned());
            cleaner
                .threads
                .push(thread.spawn(move || shared.run_until_stopped())?);
        }
        Ok(cleaner)
    }

    /// Aborts any compaction in progress, and waits for the cleaner threads to exit.
    pub fn stop(mut self) {
        self.stop_threads();
    }

    fn stop_threads(&mut self) {
        self.shared.lock().is_stopping = true;
        self.shared.stopped.notify_all();
        for thread in self.threads.drain(..) {
            // Ignore a panic of the thread, which was reported when it happened. Recovery handles
            // any unfinished files as after a crash.
            let _ = thread.join();
        }
    }
}

impl Drop for LogCleaner {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

impl SharedCleanerState {
    fn lock(&self) -> MutexGuard<'_, SchedulingState> {
        self.state.lock()
    }

    fn run_until_stopped(&self) {
        loop {
            let is_done = self.reserve_next_log_to_clean().is_some_and(|chosen| {
                let is_done = self.compact_log(&chosen).is_ok();
                self.lock().busy.remove(&(chosen.dir, chosen.log.key()));
                is_done
            });
            // Back off if no log was picked or if compaction failed, for example because the disk
            // was full.
            let pause = if is_done {
                Duration::ZERO
            } else {
                self.config.backoff
            };
            if !self.sleep_unless_stopped(pause) {
                return;
            }
        }
    }

    /// Sleeps for `time`, or until the cleaner is stopped. Returns false if the cleaner was
    /// stopped.
    fn sleep_unless_stopped(&self, time: Duration) -> bool {
        let state = self.lock();
        let state = self
            .stopped
            .wait_timeout_while(state, time, |state| !state.is_stopping);

        !state.is_stopping
    }

    /// Picks the log that most needs compaction, and marks it as busy so that other threads skip
    /// it. Also updates the cleaner's gauges.
    fn reserve_next_log_to_clean(&self) -> Option<CandidateLog> {
        let mut best: Option<CandidateLog> = None;
        let mut max_dirty_ppm = 0;
        let mut uncleanable = 0;
        for dir in self.dirs.iter().filter(|dir| dir.failure().is_none()) {
            for log in dir.compacted() {
                if log.is_uncleanable() {
                    uncleanable += 1;
                    continue;
                }
                let dirtiness = match log.dirtiness() {
                    Ok(dirtiness) => dirtiness,
                    Err(error) => {
                        log_compaction_failure(&log, &error);
                        continue;
                    }
                };
                max_dirty_ppm = max_dirty_ppm.max(dirtiness.ratio_ppm());
                let is_candidate = !dir.is_disk_full()
                    && log.is_due(&dirtiness)
                    && !self.is_being_cleaned(dir.id(), log.key());
                let chosen = CandidateLog {
                    dir: dir.id(),
                    log,
                    dirtiness,
                };
                let is_better =
                    |best: &CandidateLog| chosen.cleaning_priority() > best.cleaning_priority();
                if is_candidate && best.as_ref().is_none_or(is_better) {
                    best = Some(chosen);
                }
            }
        }
        self.counters.set_gauges(max_dirty_ppm, uncleanable);
        // Mark the log as busy. Return `None` if another thread has started to clean it in the
        // meantime.
        best.filter(|best| self.lock().busy.insert((best.dir, best.log.key())))
    }

    fn is_being_cleaned(&self, dir: DirectoryId, key: LogKey) -> bool {
        self.lock().busy.contains(&(dir, key))
    }

    fn compact_log(&self, chosen: &CandidateLog) -> Result<(), CleanError> {
        let config = &self.config;
        let threads = config.threads.max(1);
        let share = |bytes: u64| bytes / u64::try_from(threads).unwrap_or(1);
        let tools = CleanTools {
            map_bytes: share(config.map_bytes),
            map_load_percent: config.map_load_percent,
            io_bytes: config.io_bytes / threads,
            bytes_per_second: config.bytes_per_second.map(share),
            hash_key: *Uuid::new_v4().as_bytes(),
            counters: Arc::clone(&self.counters),
        };
        let since = self.clock.mono();
        let result = chosen.log.clean(&tools, &mut &*self);
        let took = self.clock.mono().since(since);
        match &result {
            // The pass processed no segment, so there is nothing to count or log.
            Ok(report) if report.segments_before == 0 => {}
            Ok(report) => {
                self.counters
                    .count_completed_round(report.records_dropped, took);
                log_compaction_success(chosen, report, took);
            }
            Err(error) => log_compaction_failure(&chosen.log, error),
        }
        result.map(|_| ())
    }
}

impl Waiting for &SharedCleanerState {
    fn pass(&mut self, time: Duration) -> bool {
        self.sleep_unless_stopped(time)
    }
}

fn log_compaction_success(chosen: &CandidateLog, report: &CleanReport, took: Duration) {
    let millis = took.as_millis().max(1);
    // The cleaner reads the segments once to copy them (`bytes_before`), and their dirty part once
    // more to build its key-to-offset map.
    let bytes = u128::from(report.bytes_before) + u128::from(chosen.dirtiness.dirty_bytes);
    tracing::info!(
        topic = chosen.log.topic(),
        partition = chosen.log.key().partition,
        up_to = report.first_dirty.get(),
        segments_before = report.segments_before,
        segments_after = report.segments_after,
        bytes_before = report.bytes_before,
        bytes_after = report.bytes_after,
        records_dropped = report.records_dropped,
        millis,
        mb_per_second = bytes / 1000 / millis,
        "cleaned a log"
    );
}

fn log_compaction_failure(log: &CompactedLog, error: &CleanError) {
    let topic = log.topic();
    let partition = log.key().partition;
    let reason = error as &dyn std::error::Error;
    match error {
        CleanError::Aborted => tracing::debug!(topic, partition, "a round was given up"),
        CleanError::DiskFull => {
            tracing::warn!(
                topic,
                partition,
                "compaction failed, because the disk has no space for the cleaned copy; the cleaner will retry"
            );
        }
        _ if error.is_about_the_log() => {
            let segment_end = error
                .failed_batch_or_segment_offset()
                .and_then(|offset| log.end_offset_of_segment_containing(offset));
            tracing::error!(
                topic,
                partition,
                error = reason,
                segment_end = segment_end.map(Offset::get),
                "the log can't be cleaned, so compaction has stopped for it: see compaction-stuck in docs/reference/problems.md"
            );
        }
        _ => tracing::warn!(
            topic,
            partition,
            error = reason,
            "compaction failed; the cleaner will retry"
        ),
    }
}
