//! Group flush: many logs, one sync of the journal.
//!
//! Order: data, epochs and names of every log; then the journal, if it holds a dirty mark that is not yet durable;
//! only then is anything announced. So whatever was announced is found again by recovery (S6).
//!
//! The write-back of all logs in a group starts before the first of them is synced. That only saves time: a log counts as
//! flushed when its own syncs have succeeded.
//!
//! No log is in a group twice, because a group comes either from the queue of flushes or from the settle timers, and a log has at
//! most one entry in each. Retries take the same two ways.

use std::sync::{Arc, Weak};

use super::events::LogEvent;
use super::group::{Load, Threads};
use super::queue::Later;
use super::{Directory, Fault, RETRY_AFTER};
use crate::log::LogShared;
use crate::time::MonoMillis;
use crate::view::LogView;

/// Starting a thread costs about as much CPU time as four syncs.
const LOGS_PER_THREAD: usize = 8;

/// Flushes the logs, one group after the other, and announces what is durable.
pub(crate) fn flush(directory: &Arc<Directory>, logs: Vec<Arc<LogShared>>, threads: Threads) {
    let mut logs = logs.into_iter().peekable();
    while logs.peek().is_some() {
        let mut load = Load::default();
        let group = std::iter::from_fn(|| logs.next_if(|log| load.admit(log.unsynced_bytes())));
        run(directory, group.collect(), false, threads);
    }
}

/// Flushes a log whose timer went off, in one group with others that are due, and marks those clean that are quiet.
pub(crate) fn settle(directory: &Arc<Directory>, first: Weak<LogShared>, threads: Threads) {
    let (mut group, mut load, now) = (Vec::new(), Load::default(), directory.now());
    let due = std::iter::from_fn(|| directory.queue.take_settle(now));
    let timers = std::iter::once(first).chain(due);
    for log in timers.filter_map(|log| log.upgrade()) {
        if !load.admit(log.unsynced_bytes()) {
            // It starts the next group, after other work has had its turn.
            directory
                .queue
                .at(MonoMillis::ZERO, Later::Settle(Arc::downgrade(&log)));
            break;
        }
        group.push(log);
    }
    run(directory, group, true, threads);
}

/// Lets the disk write to all files at once, so that the syncs find most of their work done.
fn start_syncs(directory: &Directory, logs: &[Arc<LogShared>]) {
    for log in logs.iter().take_while(|_| !directory.is_offline()) {
        if let Err(source) = log.start_sync() {
            directory.handle(Fault::Sync(source));
        }
    }
}

/// Syncs a log and returns what it held. The error says whether another try may succeed.
fn sync(directory: &Directory, log: &LogShared, is_settling: bool) -> Result<Arc<LogView>, Failed> {
    let view = if is_settling {
        log.view.load_full()
    } else {
        log.take_for_flush()
    };
    if directory.is_offline() {
        return Err(Failed::Finally);
    }
    let Err(fault) = log.sync(&view) else {
        return Ok(view);
    };
    let failed = if fault.is_passing() {
        Failed::ForNow
    } else {
        Failed::Finally
    };
    // Handled at once, so that no thread goes on to another log after a failed sync (S7).
    directory.handle(fault);
    Err(failed)
}

enum Failed {
    ForNow,
    Finally,
}

fn run(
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
    let work = |log: Arc<LogShared>| (sync(directory, &log, is_settling), log);
    for (result, log) in threads.map(logs, LOGS_PER_THREAD, work) {
        match result {
            Ok(view) => synced.push((log, view)),
            // It took nothing away: the same flush is done again.
            Err(Failed::ForNow) if is_settling => {
                let due = directory.now().saturating_add(RETRY_AFTER);
                directory.queue.at(due, Later::Settle(Arc::downgrade(&log)));
            }
            Err(Failed::ForNow) => log.request_flush_later(),
            Err(Failed::Finally) => directory.events.partition(log.key, LogEvent::FlushFailed),
        }
    }
    if synced.iter().any(|(log, _)| log.is_mark_unsynced())
        && let Err(source) = directory.journal.sync()
    {
        directory.handle(Fault::Sync(source));
    }
    for (log, view) in synced {
        announce(directory, &log, &view, is_settling);
    }
}

fn announce(directory: &Arc<Directory>, log: &Arc<LogShared>, view: &LogView, is_settling: bool) {
    if directory.is_offline() {
        directory.events.partition(log.key, LogEvent::FlushFailed);
        return;
    }
    match log.finish_flush(view, is_settling) {
        Ok(up_to) => directory
            .events
            .partition(log.key, LogEvent::Flushed { up_to }),
        // The data is safe; only the journal did not hear of it, so recovery will look at more than it must.
        Err(error) => {
            directory.handle(Fault::of_call(error));
            directory.events.partition(
                log.key,
                LogEvent::Flushed {
                    up_to: log.flushed(),
                },
            );
        }
    }
}
