//! Applies retention to closed logs without opening them.
//!
//! - Each log is checked in a separate job, one after the other, so other work on the I/O thread
//!   waits for at most one check.
//! - The result of a check is cached until the log's oldest segment expires, or the log's settings
//!   or status change.
//! - The new log start is durable in the journal before any file is removed. A crash in between
//!   leaves files below the log start, which the next check removes.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::Mutex;

use super::{Catalog, LogDir, LogStatus, SharedLogConfig, names, open};
use crate::directory::{Directory, Fault};
use crate::fs::OpenMode;
use crate::holdup::{CleanupDelayKind, Holdup};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::files::{self, RemovedSegment};
use crate::log::{
    LoadedLog, describe_segment_if_future_dated, expires_at, plan_segment_deletions,
    report_deleted_segments,
};
use crate::recovery::{self, LogContext, OpenError};
use crate::segment::FileKind;
use crate::time::WallMillis;
use crate::view::LogView;

/// A callback with which `LogDir::retain` asks its caller to open a closed log. Retention needs the
/// log to be open in two cases:
///
/// - The log needs recovery.
/// - Records above the recorded high watermark have expired. Only the leader knows whether they are
///   committed.
pub type NeedsLeader = Box<dyn FnOnce() + Send>;

/// The closed logs that are waiting for a retention check.
#[derive(Debug, Default)]
pub(super) struct PendingRetentionChecks(Mutex<RetentionCheckQueue>);

#[derive(Default)]
struct RetentionCheckQueue {
    logs: BTreeMap<LogKey, (SharedLogConfig, NeedsLeader)>,
    /// Whether a job that checks the next log is queued or running on the I/O thread.
    is_job_posted: bool,
}

impl std::fmt::Debug for RetentionCheckQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.logs.keys()).finish()
    }
}

/// The result of a closed log's retention check.
#[derive(Clone, Debug)]
pub(super) struct RetentionCheckResult {
    /// The settings that the check used.
    config: SharedLogConfig,
    /// When the log's oldest segment expires under `config`, or `WallMillis::MAX` if no further
    /// check is needed.
    due: WallMillis,
}

impl PendingRetentionChecks {
    fn lock(&self) -> MutexGuard<'_, RetentionCheckQueue> {
        self.0.lock()
    }
}

impl LogDir {
    /// Queues a retention check of a closed log, and returns at once. Does nothing if the log's
    /// status is not `Closed`, or if the last check shows that no segment is due yet.
    pub fn retain(&self, key: LogKey, config: SharedLogConfig, needs_leader: NeedsLeader) {
        if !matches!(self.status(key), LogStatus::Closed)
            || self.retention_due(key, &config).is_some()
        {
            return;
        }
        let mut line = self.waiting.lock();
        line.logs.insert(key, (config, needs_leader));
        if !std::mem::replace(&mut line.is_job_posted, true) {
            drop(line);
            queue_next_retention_check(&self.directory, &self.catalog, &self.waiting);
        }
    }

    /// The time at which a closed log needs its next [`LogDir::retain`] call, or `WallMillis::MAX`
    /// for an unknown log.
    ///
    /// Returns `None` if the log is not closed, has not been checked with `config` yet, or needs a
    /// check now.
    pub fn retention_due(&self, key: LogKey, config: &SharedLogConfig) -> Option<WallMillis> {
        if !matches!(self.status(key), LogStatus::Closed) {
            return None;
        }
        if self.directory.journal.state(key).is_none() {
            return Some(WallMillis::MAX);
        }
        let RetentionCheckResult { config: used, due } =
            self.catalog.cached_retention_check(key)?;
        (used == *config && self.directory.clock.expiry() < due).then_some(due)
    }

    /// The time from which a closed log is considered idle, computed from its active segment's
    /// modification time. Once a log of a compacted topic is idle, the caller opens it, so that the
    /// cleaner can compact the records in the active segment too.
    ///
    /// Returns `None` if the log is unknown or the segment's modification time cannot be read.
    pub fn idle_at(&self, key: LogKey, config: &SharedLogConfig) -> Option<WallMillis> {
        let state = self.directory.journal.state(key)?;
        let home = self
            .directory
            .path
            .join(names::log_dir_name(&state.topic, key.partition));
        let path = home.join(FileKind::Log.file_name(state.active_base));
        let file = self.directory.fs.open(&path, OpenMode::Read).ok()?;
        Some(config.becomes_idle_at(file.stat().ok()?.modified))
    }
}

fn queue_next_retention_check(
    directory: &Directory,
    catalog: &Arc<Catalog>,
    waiting: &Arc<PendingRetentionChecks>,
) {
    let catalog = Arc::clone(catalog);
    let waiting = Arc::clone(waiting);
    directory
        .queue
        .push_exclusive_job(Box::new(move |directory| {
            let mut line = waiting.lock();
            let is_ending = directory.is_offline() || directory.queue.is_closed();
            let next = line.logs.pop_first().filter(|_| !is_ending);
            let Some((key, (config, needs_leader))) = next else {
                *line = RetentionCheckQueue::default();
                return;
            };
            drop(line);
            run_retention_check(directory, &catalog, key, config, needs_leader);
            queue_next_retention_check(directory, &catalog, &waiting);
        }));
}

fn run_retention_check(
    directory: &Arc<Directory>,
    catalog: &Catalog,
    key: LogKey,
    config: SharedLogConfig,
    needs_leader: NeedsLeader,
) {
    // The log may have been opened or removed since the check was queued.
    let state = directory.journal.state(key);
    let is_closed =
        matches!(catalog.status(key), LogStatus::Closed) && !catalog.is_being_removed(key);
    let Some(state) = state.filter(|_| is_closed) else {
        return;
    };
    match delete_expired_segments(directory, key, &state, &config) {
        Ok(Some(due)) => catalog.cache_retention_check(key, RetentionCheckResult { config, due }),
        Ok(None) => needs_leader(),
        Err(error) => {
            tracing::warn!(%key, error = &error as &dyn std::error::Error, "could not apply retention to a closed log");
            open::report_disk_or_resource_error(directory, &error);
            if open::is_log_damage(&error) {
                let due = WallMillis::MAX;
                catalog.cache_retention_check(key, RetentionCheckResult { config, due });
            }
        }
    }
}

/// Applies retention to a closed log. Returns the expiry time of its oldest remaining segment, or
/// `None` if the log must be opened first.
fn delete_expired_segments(
    directory: &Arc<Directory>,
    key: LogKey,
    state: &LogState,
    config: &SharedLogConfig,
) -> Result<Option<WallMillis>, OpenError> {
    let name = names::log_dir_name(&state.topic, key.partition);
    let context = LogContext::new(directory, key, &name, Arc::clone(config));
    let Some(found) = unless_damaged(recovery::load_segments(&context, state))? else {
        return Ok(None);
    };
    let view = found.view();
    let reasons = plan_segment_deletions(
        &config.retention,
        &view,
        directory.clock.expiry(),
        state.log_end,
    );
    let count = reasons.len();
    if count > 0 {
        let shortened = state_after_deletion(state, &view, count);
        if shortened.log_start > state.high_watermark {
            return Ok(None);
        }
        let kept = view.segment_end_offset(count - 1)..=view.log_end;
        let snapshots = files::snapshot_offsets(&context.home).map_err(Fault::from_io_error)?;
        if !snapshots.iter().any(|offset| kept.contains(offset)) {
            let Some(loaded) = unless_damaged(recovery::load(&context, state))? else {
                return Ok(None);
            };
            save_producers(directory, &context, &loaded);
        }
        let removed = view.segments.iter().take(count);
        let removed: Vec<_> = removed.map(|segment| RemovedSegment::of(segment)).collect();
        let active_base = shortened.active_base;
        let log_start = shortened.log_start;
        directory
            .journal
            .put(key, shortened)
            .map_err(Fault::from_io_error)?;
        directory.journal.sync().map_err(Fault::Sync)?;
        recovery::epochs::trim_checkpoint_start(&context.home, log_start)?;
        files::ensure_sole_segment_has_file(
            &context.home,
            view.segments.len() - count,
            active_base,
        )?;
        files::rename_to_deleted(&context.home, &removed)?;
        let delay = config.retention.file_delete_delay;
        files::delete_segments_later(directory, &context.home, removed, delay);
        report_deleted_segments(&context.home, &view, &reasons);
    }
    let postdated =
        describe_segment_if_future_dated(&config.retention, &view, count, directory.clock.wall());
    let holdup = postdated.map(Holdup::RetentionTimestamp);
    directory
        .cleanup_delays
        .update(key, CleanupDelayKind::RetentionTimestamp, |_| holdup);
    let due = expires_at(&config.retention, &view, count)?;
    Ok(Some(due.unwrap_or(WallMillis::MAX)))
}

/// Returns `None` if the log's files are damaged or do not match the journal. The log must then be
/// opened, which recovers it.
fn unless_damaged(
    loaded: Result<Option<LoadedLog>, OpenError>,
) -> Result<Option<LoadedLog>, OpenError> {
    match loaded {
        Err(error) if error.damaged_segment_base_offset().is_some() => Ok(None),
        other => other,
    }
}

/// Writes a snapshot of the log's producers, which must outlast their records (invariant S13). A
/// failure does not stop the deletion, because the disk may be full.
fn save_producers(directory: &Arc<Directory>, context: &LogContext, log: &LoadedLog) {
    if log.producers.is_empty() {
        return;
    }
    let home = &context.home;
    let written = files::write_snapshot(home, &log.view(), &log.producers.encode());
    let synced = written.and_then(|()| {
        let synced = home.fs.sync_dir(&home.dir);
        synced.map_err(Fault::from_sync_dir_error)
    });
    if let Err(fault) = synced {
        directory.handle_fault(fault);
    }
}

/// The log's state after its first `count` segments are deleted. If no segment remains, the log is
/// empty and keeps its end offset.
fn state_after_deletion(state: &LogState, view: &LogView, count: usize) -> LogState {
    let first = view.segments.get(count).map(|first| first.base());
    let mut state = state.clone();
    if first.is_none() {
        state.active_base = state.log_end;
        state.active_size = 0;
    }
    let start: Offset = first.unwrap_or(state.log_end);
    state.log_start = state.log_start.max(start);
    state
}
