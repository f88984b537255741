//! Flushes logs in groups, so that many logs share one sync of the partition journal.
//!
//! If the write-ahead log is enabled, logs with few new bytes are flushed by copying those bytes to
//! the write-ahead log. The remaining logs are flushed in these steps:
//!
//! 1. Ask the kernel to start writing all logs of the group. This step is only an optimization.
//! 2. Sync each log's data, leader epochs and directory entries.
//! 3. Sync the journal if a log's *dirty mark* is not durable yet. That mark makes recovery scan
//!    the log after a crash.
//! 4. Report success. Recovery is now certain to find the flushed records (invariant S6).
//!
//! A dirty log also has a flush timer. The timer flushes the log, and clears the dirty mark unless
//! a write or file operation is pending. While producers wait for the write-ahead log, the timers
//! yield: they run one at a time, and leave a log's sync to the write-ahead log if it has entries.
//!
//! No log is in a group twice. Each group comes either from the flush queue or from the flush
//! timers. A log has at most one queued flush and one flush timer. A retry goes through the same
//! queue or timer.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::events::LogEvent;
use super::group::{JOBS_PER_THREAD, Parallelism, SyncGroupSize};
use super::queue::TimerAction;
use super::{Directory, Fault, TRANSIENT_ERROR_RETRY_DELAY};
use crate::log::LogShared;
use crate::time::MonoMillis;
use crate::view::LogView;
use crate::write_ahead::{self, LogAwaitingFlush, WRITE_BYTES_MAX};

/// When logs are synced in parallel, one thread is used for about this many logs. A thread for each
/// log would be wasteful, because starting a thread costs about as much CPU time as four syncs.
pub(crate) const LOGS_PER_THREAD: usize = 8;

/// Flush timers that are later than this no longer yield to producers, and run in groups.
const TIMER_YIELDS_FOR: Duration = Duration::from_millis(500);
/// A timer with a shorter period never yields, because its setting promises a prompt sync.
const YIELDING_TIMER_PERIOD_MIN: Duration = Duration::from_secs(10);

/// Flushes the open logs among `logs` in groups of limited size. Sends `Flushed` or `FlushFailed`
/// for each log, except that after a temporary failure it sends nothing and retries the flush
/// later.
pub(crate) fn flush(directory: &Arc<Directory>, logs: Vec<Arc<LogShared>>, threads: Parallelism) {
    let mut logs = try_flush_via_write_ahead_log(directory, logs)
        .into_iter()
        .peekable();
    while logs.peek().is_some() {
        let mut load = SyncGroupSize::default();
        let group =
            std::iter::from_fn(|| logs.next_if(|log| load.try_add_log(log.unsynced_bytes())));
        flush_logs_together(directory, group.collect(), false, threads);
    }
}

/// Flushes logs by copying their new bytes to the shared write-ahead log, where possible. Returns
/// the logs that must sync their own files.
fn try_flush_via_write_ahead_log(
    directory: &Directory,
    logs: Vec<Arc<LogShared>>,
) -> Vec<Arc<LogShared>> {
    let is_allowed = directory.write_ahead.is_allowed();
    let mut others = Vec::new();
    let mut group = Vec::new();
    let mut bytes = 0;
    for log in logs.into_iter().filter(|log| !log.is_closed()) {
        let is_sync_due = log.begin_flush();
        if is_allowed
            && !is_sync_due
            && let Some(unflushed) = log.unflushed_batches(&log.view.load())
        {
            bytes += unflushed.bytes.len() as u64;
            group.push((log, unflushed));
        } else {
            others.push(log);
        }
        if bytes >= WRITE_BYTES_MAX {
            others.extend(try_flush_group_via_write_ahead_log(
                directory,
                std::mem::take(&mut group),
            ));
            bytes = 0;
        }
    }
    others.extend(try_flush_group_via_write_ahead_log(directory, group));
    others
}

/// Flushes the logs with one sync of the write-ahead log. Returns the logs that must sync their own
/// files instead.
fn try_flush_group_via_write_ahead_log(
    directory: &Directory,
    group: Vec<LogAwaitingFlush>,
) -> Vec<Arc<LogShared>> {
    let (taken, refused) = write_ahead::flush_logs(directory, group);
    sync_journal_if_logs_newly_dirty(directory, taken.iter().map(|(log, _)| &**log));
    for (log, unflushed) in taken {
        complete_flush(directory, &log, || log.finish_write_ahead_flush(&unflushed));
    }
    refused.into_iter().map(|(log, _)| log).collect()
}

/// Flushes the log `first`, whose flush timer has fired, together with other logs whose timers are
/// due. If a flushed log has stayed idle, the journal then records that the log needs no recovery
/// after a crash.
pub(crate) fn flush_logs_with_due_timers(
    directory: &Arc<Directory>,
    first: Weak<LogShared>,
    threads: Parallelism,
) {
    let mut group = Vec::new();
    let mut load = SyncGroupSize::default();
    let now = directory.now();
    let calls_for_short_steps = directory.write_ahead.calls_for_short_steps(now);
    let yields = |log: &LogShared| {
        calls_for_short_steps && log.config().flush.flush_delay() >= YIELDING_TIMER_PERIOD_MIN
    };
    let lateness = match first.upgrade() {
        Some(log) if yields(&log) => TIMER_YIELDS_FOR,
        _ => Duration::ZERO,
    };
    let due = std::iter::from_fn(|| directory.queue.take_late_flush_timer(now, lateness));
    let timers = std::iter::once(first).chain(due);
    for log in timers.filter_map(|log| log.upgrade()) {
        if yields(&log) && log.try_leave_sync_to_write_ahead_log() {
            continue;
        }
        if !load.try_add_log(log.unsynced_bytes()) {
            // The group is full. Requeue this log's timer as due immediately, so that the log is
            // flushed with a later group.
            directory
                .queue
                .set_timer(MonoMillis::ZERO, TimerAction::Settle(Arc::downgrade(&log)));
            break;
        }
        group.push(log);
    }
    flush_logs_together(directory, group, true, threads);
}

/// Asks the kernel to start writing each log's active segment to disk, and does not wait. The later
/// syncs then finish sooner.
fn start_write_back(directory: &Directory, logs: &[Arc<LogShared>]) {
    for log in logs.iter().take_while(|_| !directory.is_offline()) {
        if let Err(source) = log.start_sync() {
            directory.handle_fault(Fault::Sync(source));
        }
    }
}

/// Syncs a log's files, and returns the state of the log that is now durable. The error says
/// whether a retry may succeed.
fn sync_log(directory: &Directory, log: &LogShared) -> Result<Arc<LogView>, SyncFailure> {
    let view = log.view.load_full();
    if directory.is_offline() {
        return Err(SyncFailure::Permanent);
    }
    let Err(fault) = log.sync(&view) else {
        return Ok(view);
    };
    let failed = if fault.is_transient() {
        SyncFailure::Temporary
    } else {
        SyncFailure::Permanent
    };
    // A failed sync takes the directory offline (invariant S7). Do that now, so that parallel flush
    // threads stop syncing too.
    directory.handle_fault(fault);
    Err(failed)
}

enum SyncFailure {
    Temporary,
    Permanent,
}

fn flush_logs_together(
    directory: &Arc<Directory>,
    mut logs: Vec<Arc<LogShared>>,
    is_settling: bool,
    threads: Parallelism,
) {
    logs.retain(|log| !log.is_closed());
    if logs.len() > 1 {
        start_write_back(directory, &logs);
    }
    let mut synced: Vec<(Arc<LogShared>, Arc<LogView>)> = Vec::with_capacity(logs.len());
    let work = |log: Arc<LogShared>| (sync_log(directory, &log), log);
    let per_thread = if directory.write_ahead.calls_for_short_steps(directory.now()) {
        JOBS_PER_THREAD
    } else {
        LOGS_PER_THREAD
    };
    for (result, log) in threads.map(logs, per_thread, work) {
        match result {
            Ok(view) => synced.push((log, view)),
            // A temporary failure loses no data, so the flush is retried.
            Err(SyncFailure::Temporary) if is_settling => {
                let due = directory.now().saturating_add(TRANSIENT_ERROR_RETRY_DELAY);
                directory
                    .queue
                    .set_timer(due, TimerAction::Settle(Arc::downgrade(&log)));
            }
            Err(SyncFailure::Temporary) => log.schedule_flush_retry(),
            Err(SyncFailure::Permanent) => {
                directory.events.partition(log.key, LogEvent::FlushFailed);
            }
        }
    }
    sync_journal_if_logs_newly_dirty(directory, synced.iter().map(|(log, _)| &**log));
    for (log, view) in synced {
        complete_flush(directory, &log, || {
            // The records are durable even if `finish_flush` fails. The journal then keeps an older
            // recovery point, so recovery scans more.
            if let Err(error) = log.finish_flush(&view, is_settling) {
                directory.handle_fault(Fault::from_io_error(error));
            }
        });
    }
}

/// Syncs the journal if it has an unsynced record that marks one of `logs` as dirty. That record
/// makes recovery scan the log after a crash.
fn sync_journal_if_logs_newly_dirty<'a>(
    directory: &Directory,
    mut logs: impl Iterator<Item = &'a LogShared>,
) {
    if logs.any(LogShared::is_dirty_mark_unsynced)
        && let Err(source) = directory.journal.sync()
    {
        directory.handle_fault(Fault::Sync(source));
    }
}

/// Sends `FlushFailed` if the directory is offline. Otherwise calls `finish` to advance the log's
/// flushed offset, and sends `Flushed`.
fn complete_flush(directory: &Directory, log: &LogShared, finish: impl FnOnce()) {
    if directory.is_offline() {
        directory.events.partition(log.key, LogEvent::FlushFailed);
        return;
    }
    finish();
    let up_to = log.flushed_offset();
    directory
        .events
        .partition(log.key, LogEvent::Flushed { up_to });
}
