//! Scans the dirty logs after an unclean stop. The scans run on their own threads, while the clean
//! logs are already served.
//!
//! A scan that runs out of disk space, descriptors or memory is retried later. The log stays
//! unrecovered until then. The retry does not wait for a full disk to recover, because retention
//! frees space only in an open log.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::{Catalog, LogDir, LogStatus, SharedLogConfig, names, open};
use crate::directory::events::LogEvent;
use crate::directory::group::{JOBS_PER_THREAD, Parallelism, SyncGroupSize};
use crate::directory::{Directory, Fault, TRANSIENT_ERROR_RETRY_DELAY};
use crate::fs::OpenMode;
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::pace::Backoff;
use crate::recovery::{self, LogContext, OpenError, RecoveredLog};
use crate::segment::FileKind;
use crate::time::MonoMillis;
use crate::write_ahead;

/// After a recovery scan finds that a log may have lost its last records, `uncertain_ends` reports
/// the log for this long. A time limit is needed because no later event can show that nothing was
/// lost.
const DOUBT_REPORT_DURATION: Duration = Duration::from_hours(24);

/// The pauses between the scans of a log while the disk is full. They grow, because each scan reads
/// a segment on the I/O thread.
const FULL_DISK_BACKOFF: Backoff =
    Backoff::new(TRANSIENT_ERROR_RETRY_DELAY, Duration::from_mins(1));

/// Records that a log may have lost its last records, even synced ones. `offset` is the log end
/// that the recovery scan found.
#[derive(Debug)]
pub(super) struct LogEndInDoubt {
    offset: Offset,
    found_at: MonoMillis,
}

/// The logs that are still to be scanned.
type PendingScans = Mutex<VecDeque<LogKey>>;

/// Takes the next logs for recovery to scan: either one large log, or several small ones. Small
/// logs are scanned in parallel, because their scans spend most of their time waiting for syncs.
fn take_next_logs_to_scan(directory: &Directory, pending: &PendingScans) -> Option<Vec<LogKey>> {
    let mut pending = pending.lock();
    let mut load = SyncGroupSize::default();
    let next = || {
        pending
            .pop_front_if(|key| load.try_add_log(active_segment_size(directory, *key).unwrap_or(0)))
    };
    Some(std::iter::from_fn(next).collect::<Vec<_>>()).filter(|group| !group.is_empty())
}

/// The file size of the segment that the journal lists as active. The size estimates how much a
/// recovery scan must read and sync.
fn active_segment_size(directory: &Directory, key: LogKey) -> Option<u64> {
    let state = directory.journal.state(key)?;
    let dir = directory
        .path
        .join(names::log_dir_name(&state.topic, key.partition));
    let file = directory
        .fs
        .open(
            &dir.join(FileKind::Log.file_name(state.active_base)),
            OpenMode::Read,
        )
        .ok()?;
    Some(file.stat().ok()?.len)
}

impl LogDir {
    /// The logs that may have lost their last records, according to recovery scans in the past 24
    /// hours. Each comes with the first offset that may be lost.
    pub fn uncertain_ends(&self) -> Vec<(LogKey, Offset)> {
        let now = self.directory.now();
        let mut ends = self.catalog.uncertain_ends.lock();
        ends.retain(|_, end| now.since(end.found_at) < DOUBT_REPORT_DURATION);
        ends.iter().map(|(key, end)| (*key, end.offset)).collect()
    }

    /// Starts scanning every unrecovered log. A [`LogEvent`] reports the outcome of each scan. If
    /// `tuning.threads` is 0, the scans run on the calling thread.
    ///
    /// # Errors
    /// A thread could not be spawned.
    pub fn recover(&self, config: &SharedLogConfig) -> io::Result<()> {
        let keys = self.unrecovered();
        if keys.is_empty() {
            return Ok(());
        }
        tracing::info!(path = %self.directory.path.display(), logs = keys.len(), "scanning after \
            an unclean stop (a crash, kill or power failure) to recover the logs");
        let pending: Arc<PendingScans> = Arc::new(Mutex::new(keys.into()));
        if self.tuning.threads == 0 {
            scan_pending_logs(
                &self.directory,
                &self.catalog,
                &pending,
                config,
                Parallelism::Caller,
            );
        }
        let mut threads = self.threads.lock();
        for _ in 0..self.tuning.threads {
            let directory = Arc::clone(&self.directory);
            let catalog = Arc::clone(&self.catalog);
            let pending = Arc::clone(&pending);
            let config = Arc::clone(config);
            let name = "log-dir-recovery".to_owned();
            let work = move || {
                scan_pending_logs(
                    &directory,
                    &catalog,
                    &pending,
                    &config,
                    Parallelism::OnDemand,
                );
            };
            threads.push(thread::Builder::new().name(name).spawn(work)?);
        }
        Ok(())
    }
}

fn scan_pending_logs(
    directory: &Arc<Directory>,
    catalog: &Arc<Catalog>,
    pending: &PendingScans,
    config: &SharedLogConfig,
    threads: Parallelism,
) {
    let goes_on = || !directory.is_offline() && !directory.queue.is_closed();
    while goes_on()
        && let Some(group) = take_next_logs_to_scan(directory, pending)
    {
        threads.map(group, JOBS_PER_THREAD, |key| {
            if goes_on() {
                run_recovery_scan(directory, catalog, key, config, FULL_DISK_BACKOFF);
            }
        });
    }
}

/// Scans one log and reports the outcome. After a temporary error, schedules another scan instead.
fn run_recovery_scan(
    directory: &Arc<Directory>,
    catalog: &Arc<Catalog>,
    key: LogKey,
    config: &SharedLogConfig,
    mut backoff: Backoff,
) {
    // The log may have been removed, or even recreated, since this scan was queued. Lock it against
    // removal, then check that it still needs the scan.
    let Some(_claim) = catalog.try_lock_log_files(key) else {
        return;
    };
    let is_unrecovered = matches!(catalog.status(key), LogStatus::Unrecovered);
    if directory.journal.state(key).is_none() || catalog.is_being_removed(key) || !is_unrecovered {
        return;
    }
    let (status, event) = match recover_log(directory, catalog, key, config, &[]) {
        Ok(LogState { log_end, .. }) => (LogStatus::Closed, LogEvent::Recovered { log_end }),
        Err(error) if error.is_passing() => {
            tracing::warn!(%key, error = &error as &dyn std::error::Error, "could not recover a log, and will retry");
            open::report_disk_or_resource_error(directory, &error);
            let due = directory.now().saturating_add(backoff.fail());
            return schedule_scan_attempt(directory, catalog, key, config, backoff, due);
        }
        Err(error) => {
            tracing::error!(%key, error = &error as &dyn std::error::Error, "recovery failed: the log is offline");
            open::report_disk_or_resource_error(directory, &error);
            (
                LogStatus::Offline(Arc::new(error)),
                LogEvent::RecoveryFailed,
            )
        }
    };
    catalog.set_status(key, status);
    directory.events.partition(key, event);
}

/// Called after a log's recovery scan. If the log may have lost records and that has not been
/// reported yet, writes a warning. It then also stores the log end offset, from which records may
/// be missing, for `uncertain_ends`.
fn report_pending_loss_warning(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    state: &LogState,
) {
    if !directory.doubts.take_loss_warning(key) {
        return;
    }
    tracing::warn!(
        topic = &*state.topic,
        partition = key.partition,
        offset = state.log_end.get(),
        "this replica may lack records that it had from this offset on, because a write was unfinished or a file was damaged"
    );
    let end = LogEndInDoubt {
        offset: state.log_end,
        found_at: directory.now(),
    };
    catalog.uncertain_ends.lock().insert(key, end);
}

/// Schedules a recovery scan after a delay. Such scans are rare, so they run on the I/O thread
/// instead of a recovery thread.
pub(super) fn schedule_recovery_scan(
    directory: &Arc<Directory>,
    catalog: &Arc<Catalog>,
    key: LogKey,
    config: &SharedLogConfig,
) {
    let now = directory.now();
    schedule_scan_attempt(directory, catalog, key, config, FULL_DISK_BACKOFF, now);
}

/// Like [`schedule_recovery_scan`], but while the disk is full, the scan also waits until `due`.
fn schedule_scan_attempt(
    directory: &Arc<Directory>,
    catalog: &Arc<Catalog>,
    key: LogKey,
    config: &SharedLogConfig,
    backoff: Backoff,
    due: MonoMillis,
) {
    let catalog = Arc::clone(catalog);
    let config = Arc::clone(config);
    directory.run_after(TRANSIENT_ERROR_RETRY_DELAY, move |directory| {
        if directory.is_offline() {
            return;
        }
        if directory.is_full() && directory.now() < due {
            schedule_scan_attempt(directory, &catalog, key, &config, backoff, due);
        } else {
            run_recovery_scan(directory, &catalog, key, &config, backoff);
        }
    });
}

/// Recovers a closed log, and records the result in the journal. `suspects` are the base offsets of
/// segments that have failed a check.
pub(super) fn recover_log(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: &SharedLogConfig,
    suspects: &[Offset],
) -> Result<LogState, OpenError> {
    // Remove this log's entries from the write-ahead log. It can still have entries if a temporary
    // error prevented a clean close.
    write_ahead::remove_log_entries(directory, key)?;
    let state = directory.journal.state(key).ok_or(OpenError::Unknown)?;
    let name = names::log_dir_name(&state.topic, key.partition);
    let context = LogContext::new(directory, key, &name, Arc::clone(config));
    let RecoveredLog {
        state,
        was_salvaged,
    } = recovery::recover(&context, &state, suspects)?;
    if was_salvaged {
        catalog.lock_salvaged_logs().insert(key);
    }
    report_pending_loss_warning(directory, catalog, key, &state);

    directory
        .journal
        .put(key, state.clone())
        .map_err(Fault::from_io_error)?;
    Ok(state)
}
