//! Retention for an open log: deletes the oldest segments when they are below the log start, too
//! old, or over the size limit.
//!
//! - Only whole segments are deleted, oldest first, and never past the high watermark. The active
//!   segment is deleted too once all of it has expired. The log then continues in a new, empty
//!   segment at its end offset.
//! - The new log start is published to readers and written to the partition journal before the
//!   files are removed. A crash in between leaves files below the log start, which the next
//!   retention pass removes.
//! - Each deletion is logged with its reason, so that an operator can find out why records are
//!   gone.

use std::sync::Arc;
use std::time::Duration;

use super::files::{self, RemovedSegment};
use super::{LogShared, PartitionLog, RetentionConfig};
use crate::directory::{Directory, Fault};
use crate::holdup::{CleanupDelayKind, Holdup, Postdated};
use crate::ids::Offset;
use crate::segment::scan::ScanError;
use crate::segment::{Segment, SegmentDir};
use crate::time::WallMillis;
use crate::view::{LogView, ReadError};

/// Limits how much of a batch is decompressed in the search for the oldest record that has not
/// expired.
const DECOMPRESSED_BYTES_PER_BATCH_MAX: usize = 16 << 20;

/// The amount of data that a retention pass removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// The number of segments.
    pub segments: usize,
    /// The total size of the segments' log files.
    pub bytes: u64,
}

/// Why retention deletes a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionReason {
    BelowLogStart,
    Size,
    Age,
}

impl DeletionReason {
    const ALL_WITH_DESCRIPTIONS: [(Self, &str); 3] = [
        (Self::BelowLogStart, "below the log start"),
        (Self::Size, "more than retention.bytes"),
        (Self::Age, "older than retention.ms"),
    ];
}

impl PartitionLog {
    /// Advances the log start to `to`, which must not exceed the high watermark. Returns false if
    /// the log start did not move.
    ///
    /// [`PartitionLog::apply_retention`] later deletes the segments that lie entirely below the new
    /// log start.
    pub fn advance_log_start(&mut self, to: Offset) -> bool {
        let to = to.min(self.bounds.log_end);
        if to <= self.bounds.log_start {
            return false;
        }
        self.bounds.log_start = to;
        Arc::make_mut(&mut self.epochs).truncate_from_start(to);
        if self.view().transactions.is_partial {
            self.transactions.forget_holes_below(&self.producers, to);
        }
        self.publish_view();
        // If this write fails, the log's next journal record stores the new log start.
        if let Err(error) = self.shared.write_journal_record() {
            self.shared
                .directory
                .handle_fault(Fault::from_io_error(error));
        }
        true
    }

    /// Rolls the active segment if all of it lies below the log start, so that retention can delete
    /// it. Does nothing if the log cannot roll now, for example during a truncation.
    pub(crate) fn roll_if_passed(&mut self, now: WallMillis) {
        let is_passed = self.bounds.log_start == self.bounds.log_end && self.active.size > 0;
        if is_passed && self.is_ready() && !self.is_swapping_segments() && !self.is_backlogged() {
            self.roll(now);
        }
    }

    /// Removes the segments that are below the log start or have expired, and the oldest segments
    /// of a log that exceeds its size limit. Only segments below `high_watermark` are removed.
    pub fn apply_retention(&mut self, now: WallMillis, high_watermark: Offset) -> Removed {
        let config = Arc::clone(&self.config);
        let removed = self.remove_deletable_segments(&config.retention, now, high_watermark);
        let postdated = describe_segment_if_future_dated(&config.retention, &self.view(), 0, now);
        // Roll the active segment if it has a timestamp far in the future, because `segment.ms`
        // might never trigger a roll. Later records then go to a new segment, so they are not lost
        // when the future-dated segment is deleted.
        let is_active = postdated.is_some() && self.segments.len() == 1;
        if is_active && self.is_ready() && !self.is_swapping_segments() && !self.is_backlogged() {
            self.roll(now);
        }
        self.shared.set_cleanup_delay_reason(
            CleanupDelayKind::RetentionTimestamp,
            postdated.map(Holdup::RetentionTimestamp),
        );
        removed
    }

    /// Whether all records below `offset` are beyond the retention limit on size or on age. Segment
    /// boundaries are ignored: the result is computed as if a segment began at `offset`.
    pub fn has_expired_below(&self, offset: Offset) -> bool {
        let limits = &self.config.retention;
        let view = self.view();
        let at = view.index_of_segment_containing(offset);
        let is_too_much = |limit| {
            let later: u64 = (at + 1..view.segments.len())
                .map(|at| view.segment_size(at))
                .sum();
            later + view.bytes_since(offset).unwrap_or(0) >= limit
        };
        let is_too_old = |age| {
            let oldest_kept = self.shared.directory.clock.expiry().saturating_sub(age);
            let has_timestamps = |at| {
                view.segment_size(at) == 0 || matches!(view.segment_max_timestamp(at), Ok(Some(_)))
            };
            (0..=at).all(has_timestamps)
                && view
                    .offset_for_timestamp(oldest_kept, DECOMPRESSED_BYTES_PER_BATCH_MAX)
                    .is_ok_and(|hit| hit.is_none_or(|hit| hit.offset >= offset))
        };
        limits.is_enabled
            && (limits.bytes.is_some_and(is_too_much) || limits.age.is_some_and(is_too_old))
    }

    /// Removes only the segments that lie entirely below the log start. This ignores `retention.ms`
    /// and `retention.bytes`.
    pub fn remove_passed(&mut self, now: WallMillis) -> Removed {
        self.roll_if_passed(now);
        self.shared
            .set_cleanup_delay_reason(CleanupDelayKind::RetentionTimestamp, None);
        let limits = RetentionConfig {
            is_enabled: false,
            ..self.config.retention
        };
        self.remove_deletable_segments(&limits, now, self.bounds.log_start)
    }

    fn remove_deletable_segments(
        &mut self,
        limits: &RetentionConfig,
        now: WallMillis,
        high_watermark: Offset,
    ) -> Removed {
        // While a truncation or the cleaner is renaming files, leave the deletion to the next pass.
        if !self.is_ready() || self.shared.directory.is_offline() || self.is_swapping_segments() {
            return Removed::default();
        }
        self.roll_if_compaction_overdue(now);
        self.allow_cleaning_if_idle(now);
        let view = self.shared.view.load_full();
        let expiry = now.min(self.shared.directory.clock.confirmed());
        let due = plan_segment_deletions(limits, &view, expiry, high_watermark);
        let count = due.len();
        let is_all = count == view.segments.len();
        // Deleting all segments rolls the log. A log with too many pending I/O jobs must not roll,
        // so it waits for the next pass.
        if count == 0 || (is_all && self.is_backlogged()) {
            return Removed::default();
        }
        self.ensure_snapshot_before_deletion(view.segment_end_offset(count - 1));
        let removed = view.segments.get(..count).unwrap_or_default();
        self.shared.track_removed_segments(removed);
        let next = is_all.then(|| self.start_next_segment(now).0);
        let kept = view.segments.iter().skip(count).cloned();
        self.segments = kept.chain(next).collect();
        let start = self.segments.first().map(|first| first.base());
        // Forget the aborted transactions of the removed segments. That must not happen as soon as
        // the log start offset passes them: while their segments exist, a crash may restore an
        // earlier log start offset.
        self.transactions
            .forget_aborted_in_range(Offset::ZERO, start.unwrap_or_default());
        #[expect(
            clippy::disallowed_methods,
            reason = "the caller has asked the judge about this retention"
        )]
        if !start.is_some_and(|start| self.advance_log_start(start)) {
            self.publish_view();
        }
        self.queue_segment_file_removal(removed);
        report_deleted_segments(&self.shared.home, &view, &due);
        Removed {
            segments: count,
            bytes: (0..count).map(|at| view.segment_size(at)).sum(),
        }
    }

    /// The time at which [`PartitionLog::apply_retention`] will next have work, assuming that the
    /// log and its settings do not change.
    ///
    /// Returns `WallMillis::MAX` if there is no deadline. Returns `None` if the time is unknown, or
    /// if a segment is already due for deletion, such as an expired segment above the high
    /// watermark.
    pub fn retention_due(&mut self, now: WallMillis) -> Option<WallMillis> {
        if !self.is_ready() || self.is_swapping_segments() {
            return None;
        }
        let limits = &self.config.retention;
        let view = self.view();
        let expiry = expires_at(limits, &view, 0).ok()?;
        let idle = self.idle_cleaning_deadline().ok()?;
        let first = expiry
            .into_iter()
            .chain(self.compaction_roll_deadline())
            .chain(idle)
            .min();
        let is_done = plan_segment_deletions(limits, &view, now, view.log_end).is_empty();
        is_done.then(|| first.unwrap_or(WallMillis::MAX))
    }

    /// The earliest time at which [`PartitionLog::expire_producers`] may have work, assuming that
    /// the log and its settings do not change.
    pub fn producer_expiry_due(&self) -> WallMillis {
        let idle_since = self
            .producers
            .idle_since_lower_bound()
            .min(self.snapshots.producer_last_seen_lower_bound());
        idle_since.saturating_add(self.config.producers.expiry)
    }

    fn queue_segment_file_removal(&self, removed: &[Arc<Segment>]) {
        let removed: Vec<_> = removed
            .iter()
            .map(|segment| RemovedSegment::of(segment))
            .collect();
        let delay = self.config.retention.file_delete_delay;
        self.shared
            .post_job(move |directory, log| remove_segment_files(directory, log, removed, delay));
    }
}

/// Finds the oldest segments that retention may delete, and returns the reason for each. An empty
/// active segment is never included.
pub(crate) fn plan_segment_deletions(
    limits: &RetentionConfig,
    view: &LogView,
    now: WallMillis,
    high_watermark: Offset,
) -> Vec<DeletionReason> {
    let mut size = view.size_bytes();
    let mut due = Vec::new();
    while due.len() < view.segments.len() {
        let own = view.segment_size(due.len());
        let next = view.segments.get(due.len() + 1).map(|next| next.base());
        let is_empty_end = next.is_none() && own == 0;
        if is_empty_end || next.unwrap_or(view.log_end) > high_watermark {
            break;
        }
        let is_too_much = || limits.bytes.is_some_and(|bytes| size - own >= bytes);
        let reason = if next.is_some_and(|next| next <= view.log_start) {
            DeletionReason::BelowLogStart
        } else if limits.is_enabled && is_too_much() {
            DeletionReason::Size
        } else if is_expired(limits, view, due.len(), now) {
            DeletionReason::Age
        } else {
            break;
        };
        size -= own;
        due.push(reason);
    }
    due
}

/// Logs that the oldest segments of `view` were deleted. `due` holds the reason for each deleted
/// segment, in order. Segments with the same reason share one log line.
pub(crate) fn report_deleted_segments(home: &SegmentDir, view: &LogView, due: &[DeletionReason]) {
    for (reason, why) in DeletionReason::ALL_WITH_DESCRIPTIONS {
        let of_it = || (0..due.len()).filter(|at| due.get(*at) == Some(&reason));
        let Some(last) = of_it().next_back() else {
            continue;
        };
        let next = view.segments.get(last + 1).map(|next| next.base());
        let first = of_it().next().and_then(|at| view.segments.get(at));
        tracing::info!(
            log = %home.dir.display(),
            segments = of_it().count(),
            bytes = of_it().map(|at| view.segment_size(at)).sum::<u64>(),
            from = %first.map_or(view.log_start, |first| first.base()),
            before = %next.unwrap_or(view.log_end),
            reason = why,
            "deleted records"
        );
    }
}

/// Whether the segment at index `at` is older than `retention.ms`. Logs a warning and returns false
/// if the age cannot be read.
fn is_expired(limits: &RetentionConfig, view: &LogView, at: usize, now: WallMillis) -> bool {
    match expires_at(limits, view, at) {
        Ok(due) => due.is_some_and(|due| now >= due),
        Err(error) => {
            if let Some(segment) = view.segments.get(at) {
                let dir = segment.home().dir.display();
                tracing::warn!(%dir, base = %segment.base(), %error, "could not determine the age \
                    of a segment, so retention keeps it for now");
            }
            false
        }
    }
}

/// When the segment at index `at` expires by age. Returns `None` if the segment is empty or
/// missing, or if no age limit applies.
pub(crate) fn expires_at(
    limits: &RetentionConfig,
    view: &LogView,
    at: usize,
) -> Result<Option<WallMillis>, ReadError> {
    let segment = view.segments.get(at).filter(|_| view.segment_size(at) > 0);
    let age_max = limits.age.filter(|_| limits.is_enabled);
    let (Some(segment), Some(age_max)) = (segment, age_max) else {
        return Ok(None);
    };
    let newest = match view.segment_max_timestamp(at)? {
        Some(max) => max.timestamp,
        // No record has a timestamp, so use the file's modification time.
        None => segment
            .modified_time()
            .map_err(|source| ReadError::Segment {
                base: segment.base(),
                source: ScanError::Io {
                    position: 0,
                    source,
                },
            })?,
    };
    let just_kept = newest.saturating_add(age_max);
    Ok(Some(just_kept.saturating_add(Duration::from_millis(1))))
}

/// Describes the segment at index `at` if a timestamp far in the future keeps it from expiring.
/// Returns `None` otherwise.
pub(crate) fn describe_segment_if_future_dated(
    limits: &RetentionConfig,
    view: &LogView,
    at: usize,
    now: WallMillis,
) -> Option<Postdated> {
    let segment = Postdated {
        wait: limits.age.filter(|_| limits.is_enabled)?,
        // A read error can be ignored here, because `is_expired` logs it.
        timestamp: view.segment_max_timestamp(at).ok()??.timestamp,
        end: view.segment_end_offset(at),
    };
    segment.is_far_ahead(now).then_some(segment)
}

fn remove_segment_files(
    directory: &Arc<Directory>,
    log: &Arc<LogShared>,
    removed: Vec<RemovedSegment>,
    delay: Duration,
) {
    // Returning early leaves the segment files on disk, which is safe. Their records lie below the
    // log start, so retention removes the files after the log is next loaded.
    if directory.is_offline() || log.is_closed() {
        return;
    }
    match log.run_on_files(|| commit_segment_removal(directory, log, &removed)) {
        Ok(()) => files::delete_segments_later(directory, &log.home, removed, delay),
        Err(fault) => {
            if fault.is_transient() {
                log.schedule_job_retry(move |directory, log| {
                    remove_segment_files(directory, log, removed, delay);
                });
            }
            directory.handle_fault(fault);
        }
    }
}

/// Makes the new log start durable, and then renames the files of the removed segments to
/// `.deleted`. In the opposite order, a crash could restore the old log start without its segments.
fn commit_segment_removal(
    directory: &Directory,
    log: &LogShared,
    removed: &[RemovedSegment],
) -> Result<(), Fault> {
    log.write_journal_record().map_err(Fault::from_io_error)?;
    directory.journal.sync().map_err(Fault::Sync)?;
    // This is the log's latest state, which may be newer than this job. That is safe: records
    // appended in the meantime already have a segment file, and if more segments were deleted in
    // the meantime, this function will run again.
    let view = log.view.load();
    // Write the leader epoch checkpoint before the renames. Its first entry begins at the new log
    // start, so recovery can tell that the segments were deleted on purpose even if the journal is
    // damaged.
    log.write_epoch_checkpoint_if_changed(&view)?;
    // Make sure that a segment file remains, because its name tells recovery where an empty log
    // ends.
    files::ensure_sole_segment_has_file(&log.home, view.segments.len(), view.active_base())?;
    files::rename_to_deleted(&log.home, removed)
}
