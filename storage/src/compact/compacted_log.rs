//! The cleaner's handle to an open log with compaction enabled.

use std::sync::Arc;

use super::deletes::TombstoneRemovalSchedule;
use super::error::CleanError;
use super::range::{
    self, CleaningRange, Dirtiness, LogCleaningInputs, SegmentCleaningInputs,
    choose_range_to_compact,
};
use super::round::{CleanReport, CleanTools, CompactionPass};
use super::round_control::Waiting;
use crate::directory::Fault;
use crate::holdup::{CleanupDelayKind, Holdup, Postdated};
use crate::ids::Offset;
use crate::journal::LogKey;
use crate::log::{CompactionConfig, LogShared};
use crate::segment::scan::first_batch_max_timestamp;
use crate::time::{MonoMillis, WallMillis};
use crate::view::{LogView, ReadError};

/// The cleaner's handle to an open log whose topic has compaction enabled.
#[derive(Clone, Debug)]
pub struct CompactedLog(pub(crate) Arc<LogShared>);

impl CompactedLog {
    /// The key that identifies the log.
    pub fn key(&self) -> LogKey {
        self.0.key
    }

    /// The topic's name.
    pub(crate) fn topic(&self) -> &str {
        &self.0.topic
    }

    /// Whether the log has any segment before its active segment. The cleaner never compacts the
    /// active segment.
    pub fn has_sealed_segments(&self) -> bool {
        self.0.view.load().segments.len() > 1
    }

    /// Whether the log may hold a tombstone or transaction marker that compaction could remove.
    /// Such a removal must wait for the other replicas, so the broker uses this method to decide
    /// whether to query their compaction progress.
    pub fn may_remove_deletes(&self) -> bool {
        self.has_sealed_segments()
            && self.tombstone_schedule() != TombstoneRemovalSchedule::Finished
    }

    /// The offset of the last record that every consumer may read, unless the topic limits how long
    /// compaction may be delayed.
    pub(super) fn kept_last_record(&self) -> Option<Offset> {
        let has_limit = self.0.config().compaction.lag_max.is_some();
        (!has_limit).then(|| self.0.stable_end().saturating_sub(1))
    }

    fn tombstone_schedule(&self) -> TombstoneRemovalSchedule {
        let schedule = self.0.mailbox.tombstone_schedule();
        schedule.while_keeping(self.kept_last_record())
    }

    /// Allows compaction to remove expired tombstones and transaction markers below `offset`. Every
    /// other replica must already have compacted its log up to `offset` (invariant R10).
    pub fn allow_deletes_below(&self, offset: Offset) {
        self.0.mailbox.set_tombstone_removal_end_offset(offset);
    }

    /// Whether the cleaner has given up on this log after a permanent error. It tries again once
    /// the log is truncated or reopened, or the segment that caused the error is deleted.
    pub fn is_uncleanable(&self) -> bool {
        let Some(uncleanable_offset) = self.0.mailbox.uncleanable_offset() else {
            return false;
        };
        let view = self.0.view.load();
        view.segments
            .first()
            .is_some_and(|first| first.base() <= uncleanable_offset)
    }

    /// The end offset of the segment that holds `offset`, which is the next segment's base offset.
    /// Returns `None` for the active segment.
    pub(super) fn end_offset_of_segment_containing(&self, offset: Offset) -> Option<Offset> {
        let view = self.0.view.load();
        let mut bases = view.segments.iter().map(|segment| segment.base());
        bases.find(|base| *base > offset)
    }

    /// The time at which the latest compaction of this log failed. Zero if that compaction
    /// succeeded, or if none has run yet.
    pub(super) fn last_failure_time(&self) -> MonoMillis {
        self.0.mailbox.last_failure_time()
    }

    /// Measures how much of the log needs compaction.
    ///
    /// # Errors
    /// A segment can't be read: [`CleanError`].
    pub fn dirtiness(&self) -> Result<Dirtiness, CleanError> {
        let view = self.0.view.load_full();
        let config = self.0.config();
        let range = self.cleaning_range(&view, &config.compaction);
        let range = range.map_err(|error| self.handle_error(error.into()))?;
        self.update_compaction_delay_warnings(&range, &config.compaction);
        Ok(range.dirtiness)
    }

    /// Updates the following warnings, which tell the operator why compaction of this log is
    /// delayed:
    ///
    /// - A record timestamp is far in the future.
    /// - Another replica may still need expired tombstones or transaction markers.
    /// - Compaction keeps failing. This warning is set elsewhere, and cleared here once the log no
    ///   longer needs compaction.
    fn update_compaction_delay_warnings(&self, range: &CleaningRange, config: &CompactionConfig) {
        let log = &*self.0;
        let now = log.directory.clock.expiry();
        let next = range.next.and_then(|next| {
            Some(Postdated {
                timestamp: next.latest?,
                end: next.end,
                wait: config.lag_min,
            })
        });
        let postdated = next.filter(|next| next.is_far_ahead(now));
        log.set_cleanup_delay_reason(
            CleanupDelayKind::CompactionTimestamp,
            postdated.map(Holdup::CompactionTimestamp),
        );
        let held_since = self
            .tombstone_schedule()
            .removal_blocked_since(now, log.mailbox.tombstone_removal_end_offset());
        let held = held_since.map(|horizon| Holdup::Deletes {
            horizon,
            delete_retention: config.delete_retention,
        });
        log.set_cleanup_delay_reason(CleanupDelayKind::Deletes, held);
        if !self.is_due(&range.dirtiness) {
            log.set_cleanup_delay_reason(CleanupDelayKind::Failures, None);
        }
    }

    /// Whether the log needs compaction now. The reason is either its dirty records, or tombstones
    /// and transaction markers that may have expired.
    pub fn is_due(&self, dirtiness: &Dirtiness) -> bool {
        let config = self.0.config();
        dirtiness.is_due(config.compaction.dirty_ppm_min) || self.needs_tombstone_removal(dirtiness)
    }

    /// Whether the already compacted part of the log is due for another pass, because it may hold
    /// expired tombstones or transaction markers.
    pub(super) fn needs_tombstone_removal(&self, dirtiness: &Dirtiness) -> bool {
        let LogShared {
            mailbox,
            directory,
            key,
            ..
        } = &*self.0;
        // The cleaner must wait until the whole compacted part of the log is known to be committed.
        // After a restart, the high watermark may be below the end of the compacted part for a
        // while.
        let is_stable =
            || directory.first_dirty_offsets.get(*key) <= Some(self.0.cleanable_end_offset());
        dirtiness.clean_bytes > 0
            && self.tombstone_schedule().is_pass_due(
                directory.clock.expiry(),
                mailbox.tombstone_removal_end_offset(),
            )
            && is_stable()
    }

    pub(super) fn cleaning_range(
        &self,
        view: &LogView,
        config: &CompactionConfig,
    ) -> Result<CleaningRange, ReadError> {
        let directory = &self.0.directory;
        let facts = LogCleaningInputs {
            log_start: view.log_start,
            log_end: view.log_end,
            checkpoint: directory.first_dirty_offsets.get(self.0.key),
            stable_end: self.0.cleanable_end_offset(),
            idle_end: self.0.mailbox.forced_compaction_end_offset(),
            now: if config.lag_min.is_zero() {
                directory.clock.wall()
            } else {
                directory.clock.expiry()
            },
            lag_min: config.lag_min,
            lag_max: config.lag_max,
        };
        let first_dirty = range::first_dirty_offset(&facts);
        let sealed = view.segments.len().saturating_sub(1);
        let mut segments = Vec::with_capacity(sealed);
        for at in 0..sealed {
            let end = view
                .segments
                .get(at + 1)
                .map_or(view.log_end, |next| next.base());
            let is_dirty = end > first_dirty;
            let mut latest = None;
            if is_dirty && !facts.lag_min.is_zero() {
                let max = view.segment_max_timestamp(at)?.map(|max| max.timestamp);
                latest = max.or_else(|| view.segments.get(at)?.modified_time().ok());
            }
            let is_asked = is_dirty && facts.lag_max.is_some();
            segments.push(SegmentCleaningInputs {
                end,
                size: view.segment_size(at),
                latest,
                first: if is_asked {
                    first_timestamp_of_segment(view, at)?
                } else {
                    None
                },
            });
        }
        let base = view
            .segments
            .first()
            .map_or(view.log_end, |first| first.base());
        Ok(choose_range_to_compact(base, segments.into_iter(), &facts))
    }

    /// Runs one compaction pass over the log, on the calling thread.
    ///
    /// # Errors
    /// Returns a [`CleanError`] if the pass fails or is aborted. Segments that the pass has already
    /// replaced stay compacted.
    pub fn clean(
        &self,
        tools: &CleanTools,
        waiting: &mut dyn Waiting,
    ) -> Result<CleanReport, CleanError> {
        let advanced_at = self.0.directory.now();
        self.0
            .set_cleanup_delay_reason(CleanupDelayKind::Round, Some(Holdup::Round { advanced_at }));
        let result = CompactionPass { log: self, tools }.run(waiting);
        self.0
            .set_cleanup_delay_reason(CleanupDelayKind::Round, None);
        let failed_at = match &result {
            Ok(_) => MonoMillis::ZERO,
            // Record a time of at least 1 ms, because zero means "did not fail".
            Err(_) => self.0.directory.now().max(MonoMillis::from_millis(1)),
        };
        self.0.mailbox.set_last_failure_time(failed_at);
        let result = result.map_err(|error| {
            tools.counters.count_failed_round();
            self.handle_error(error)
        });
        self.record_or_clear_failure(result.as_ref().err());
        result
    }

    fn record_or_clear_failure(&self, error: Option<&CleanError>) {
        // Do not record the failure if the log is uncleanable or has lost records. Both problems
        // are reported to the operator separately.
        let is_reported = self.is_uncleanable() || self.0.view.load().holes().next().is_some();
        let Some(error) = error.filter(|_| !is_reported) else {
            return self
                .0
                .set_cleanup_delay_reason(CleanupDelayKind::Failures, None);
        };
        let now = self.0.directory.now();
        let reason = error.to_string();
        self.0
            .update_cleanup_delay_reason(CleanupDelayKind::Failures, |known| {
                let (first_at, earlier) = match known {
                    Some(Holdup::Failures {
                        first_at, count, ..
                    }) => (first_at, count),
                    _ => (now, 0),
                };
                Some(Holdup::Failures {
                    first_at,
                    last_at: now,
                    count: earlier.saturating_add(1),
                    reason,
                })
            });
    }

    /// Applies the consequences of a compaction error, such as marking the log as uncleanable, and
    /// returns the error.
    ///
    /// If the log was closed or the failing segment was removed, this method only returns
    /// `Aborted`.
    fn handle_error(&self, error: CleanError) -> CleanError {
        // Removing a log or a segment renames its files. The resulting errors do not indicate
        // damage, so just abort the compaction.
        if self.0.is_closed() || self.is_error_from_removed_segment(&error) {
            return CleanError::Aborted;
        }
        if let CleanError::Segment { base, source } = &error {
            let view = self.0.view.load();
            view.segments
                .iter()
                .filter(|segment| segment.base() == *base)
                .for_each(|segment| segment.report_error_if_damage(source));
        }
        if error.is_about_the_log() {
            // Mark the log as uncleanable for as long as the segment with the failed offset exists.
            // If the error names no offset, any segment may be the cause, so use the log end
            // offset.
            let log_end = self.0.view.load().log_end;
            self.0
                .mailbox
                .set_uncleanable_offset(error.failed_batch_or_segment_offset().or(Some(log_end)));
        }
        if let CleanError::Io { source, is_sync } = &error {
            let source = source.kind().into();
            self.0.directory.handle_fault(if *is_sync {
                Fault::Sync(source)
            } else {
                Fault::Call(source)
            });
        }
        error
    }

    /// Whether the error concerns a segment that is no longer in the log, for example because
    /// retention has removed it.
    fn is_error_from_removed_segment(&self, error: &CleanError) -> bool {
        let CleanError::Segment { base, .. } = error else {
            return false;
        };
        let view = self.0.view.load();
        view.segments.iter().all(|segment| segment.base() != *base)
    }
}

fn first_timestamp_of_segment(view: &LogView, at: usize) -> Result<Option<WallMillis>, ReadError> {
    let Some(visible) = view.segment_at_index(at).filter(|visible| visible.size > 0) else {
        return Ok(None);
    };
    let base = visible.base();
    let fault = |source| ReadError::Segment { base, source };
    let file = visible.file().map_err(fault)?;
    first_batch_max_timestamp(file, visible.size).map_err(fault)
}
