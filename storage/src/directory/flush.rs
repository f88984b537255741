//! Flushes logs in groups, so that many logs share one sync of the journal.
//!
//! Logs with few new bytes go first, and share one sync of the write-ahead log. The others sync their own files.
//!
//! A flush first syncs the data, leader epochs and directory entries of every log. It then syncs the journal, if the record that marks one
//! of these logs as dirty is not durable yet. Only then does it report success, so recovery finds all flushed records (invariant S6).
//!
//! The write-back of all logs in a group starts before the first of them is synced. That only saves time: a log counts as
//! flushed when its own syncs have succeeded.
//!
//! A dirty log also has a *settle* timer, which flushes the log and marks it clean if no write has arrived during that flush.
//!
//! No log is in a group twice, because a group comes either from the queue of flushes or from the settle timers, and a log has at most one
//! entry in each. Retries also go through that queue or those timers.

use std::sync::{Arc, Weak};

use super::events::LogEvent;
use super::group::{GroupSize, Threads};
use super::queue::TimerAction;
use super::{Directory, Fault, RETRY_AFTER};
use crate::log::LogShared;
use crate::time::MonoMillis;
use crate::view::LogView;
use crate::write_ahead::{self, WRITE_BYTES_MAX, Waiting};

/// The number of logs to sync that justifies another thread. Starting a thread costs about as much CPU time as four syncs.
pub(crate) const LOGS_PER_THREAD: usize = 8;

/// Flushes the logs, one group after the other, and reports the outcome to each log's owner.
pub(crate) fn flush(directory: &Arc<Directory>, logs: Vec<Arc<LogShared>>, threads: Threads) {
    let mut logs = flush_via_write_ahead(directory, logs)
        .into_iter()
        .peekable();
    while logs.peek().is_some() {
        let mut load = GroupSize::default();
        let group = std::iter::from_fn(|| logs.next_if(|log| load.admit(log.unsynced_bytes())));
        flush_group(directory, group.collect(), false, threads);
    }
}

/// Flushes the logs that can use the write-ahead log, and returns the others.
fn flush_via_write_ahead(directory: &Directory, logs: Vec<Arc<LogShared>>) -> Vec<Arc<LogShared>> {
    let is_allowed = directory.write_ahead.is_allowed();
    let mut others = Vec::new();
    let mut group = Vec::new();
    let mut bytes = 0;
    for log in logs.into_iter().filter(|log| !log.is_closed()) {
        let is_sync_due = log.begin_flush();
        if is_allowed
            && !is_sync_due
            && let Some(extension) = log.extension(&log.view.load())
        {
            bytes += extension.bytes.len() as u64;
            group.push((log, extension));
        } else {
            others.push(log);
        }
        if bytes >= WRITE_BYTES_MAX {
            others.extend(flush_extensions(directory, std::mem::take(&mut group)));
            bytes = 0;
        }
    }
    others.extend(flush_extensions(directory, group));
    others
}

/// Flushes the logs with one sync of the write-ahead log. Returns the logs that must sync their own files instead.
fn flush_extensions(directory: &Directory, group: Vec<Waiting>) -> Vec<Arc<LogShared>> {
    let (taken, refused) = write_ahead::append(directory, group);
    sync_dirty_marks(directory, taken.iter().map(|(log, _)| &**log));
    for (log, extension) in taken {
        report_flush_outcome(directory, &log, || log.finish_extension(&extension));
    }
    refused.into_iter().map(|(log, _)| log).collect()
}

/// Flushes a log whose flush timer has fired, together with other logs whose timers are due. Each log is then marked clean in the
/// journal, unless it was written to during the flush or has pending file jobs.
pub(crate) fn settle(directory: &Arc<Directory>, first: Weak<LogShared>, threads: Threads) {
    let (mut group, mut load, now) = (Vec::new(), GroupSize::default(), directory.now());
    let due = std::iter::from_fn(|| directory.queue.take_settle(now));
    let timers = std::iter::once(first).chain(due);
    for log in timers.filter_map(|log| log.upgrade()) {
        if !load.admit(log.unsynced_bytes()) {
            // The group is full. Requeue this log's timer, so that the log starts the next group after other work has had its turn.
            directory
                .queue
                .at(MonoMillis::ZERO, TimerAction::Settle(Arc::downgrade(&log)));
            break;
        }
        group.push(log);
    }
    flush_group(directory, group, true, threads);
}

/// Starts the write-back of every log's active segment without waiting for it, so that the syncs that follow finish sooner.
fn start_syncs(directory: &Directory, logs: &[Arc<LogShared>]) {
    for log in logs.iter().take_while(|_| !directory.is_offline()) {
        if let Err(source) = log.start_sync() {
            directory.handle(Fault::Sync(source));
        }
    }
}

/// Syncs a log, and returns the view that is now durable. The error says whether a retry may succeed.
fn sync(directory: &Directory, log: &LogShared) -> Result<Arc<LogView>, SyncFailure> {
    let view = log.view.load_full();
    if directory.is_offline() {
        return Err(SyncFailure::Finally);
    }
    let Err(fault) = log.sync(&view) else {
        return Ok(view);
    };
    let failed = if fault.is_passing() {
        SyncFailure::ForNow
    } else {
        SyncFailure::Finally
    };
    // Report the fault to the directory at once, so that no thread goes on to another log after a failed sync (invariant S7).
    directory.handle(fault);
    Err(failed)
}

enum SyncFailure {
    ForNow,
    Finally,
}

fn flush_group(
    directory: &Arc<Directory>,
    mut logs: Vec<Arc<LogShared>>,
    is_settling: bool,
    threads: Threads,
) {
    logs.retain(|log| !log.is_closed());
    if logs.len() > 1 {
        start_syncs(directory, &logs);
    }
    let mut synced: Vec<(Arc<LogShared>, Arc<LogView>)> = Vec::with_capacity(logs.len());
    let work = |log: Arc<LogShared>| (sync(directory, &log), log);
    for (result, log) in threads.map(logs, LOGS_PER_THREAD, work) {
        match result {
            Ok(view) => synced.push((log, view)),
            // A temporary failure loses no data, so the flush is retried.
            Err(SyncFailure::ForNow) if is_settling => {
                let due = directory.now().saturating_add(RETRY_AFTER);
                directory
                    .queue
                    .at(due, TimerAction::Settle(Arc::downgrade(&log)));
            }
            Err(SyncFailure::ForNow) => log.request_flush_later(),
            Err(SyncFailure::Finally) => directory.events.partition(log.key, LogEvent::FlushFailed),
        }
    }
    sync_dirty_marks(directory, synced.iter().map(|(log, _)| &**log));
    for (log, view) in synced {
        report_flush_outcome(directory, &log, || {
            // If this fails, the data is still durable. The journal keeps an older recovery point, so recovery only scans more.
            if let Err(error) = log.finish_flush(&view, is_settling) {
                directory.handle(Fault::of_call(error));
            }
        });
    }
}

/// Syncs the journal records that mark these logs as dirty, so that recovery scans the logs after a crash.
fn sync_dirty_marks<'a>(directory: &Directory, mut logs: impl Iterator<Item = &'a LogShared>) {
    if logs.any(LogShared::is_dirty_mark_unsynced)
        && let Err(source) = directory.journal.sync()
    {
        directory.handle(Fault::Sync(source));
    }
}

/// Tells the log's owner the outcome of a flush. `finish` raises the flushed end, unless the directory has failed meanwhile.
fn report_flush_outcome(directory: &Directory, log: &LogShared, finish: impl FnOnce()) {
    if directory.is_offline() {
        directory.events.partition(log.key, LogEvent::FlushFailed);
        return;
    }
    finish();
    let up_to = log.flushed();
    directory
        .events
        .partition(log.key, LogEvent::Flushed { up_to });
}
