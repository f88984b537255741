//! What is thrown away at the front of a log: what lies below the log start, what is too old, what is too much.
//!
//! - Oldest first, whole segments only, and never past the high watermark. The active segment goes as any other, once all of
//!   it is due: the log goes on in a new one, empty, at the offset where it ended.
//! - The log start moves first, in the view and in the journal, then the files go. A crash in between leaves files
//!   below the log start, which the next open removes.
//! - Each deletion is logged with its reason: somebody will ask where the records went.

use std::sync::Arc;
use std::time::Duration;

use super::files::{self, RemovedSegment};
use super::{LogShared, PartitionLog, RetentionConfig};
use crate::directory::{Directory, Fault};
use crate::holdup::{Holdup, Kind, Postdated};
use crate::ids::Offset;
use crate::segment::scan::ScanError;
use crate::segment::{Home, Segment};
use crate::time::WallMillis;
use crate::view::{LogView, ReadError};

/// Limits the decompression of the one batch in which the retained records begin.
const SEARCH_WORK_MAX: usize = 16 << 20;

/// What a retention pass removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// Segments.
    pub segments: usize,
    /// Bytes of their log files.
    pub bytes: u64,
}

/// What lets a segment go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    BelowLogStart,
    Size,
    Age,
}

impl Reason {
    const ALL: [(Self, &str); 3] = [
        (Self::BelowLogStart, "below the log start"),
        (Self::Size, "more than retention.bytes"),
        (Self::Age, "older than retention.ms"),
    ];
}

impl PartitionLog {
    /// Moves the log start up to `to`, which the caller bounds by the high watermark. False if it is there already.
    ///
    /// Segments wholly below go with the next [`PartitionLog::apply_retention`].
    pub fn advance_log_start(&mut self, to: Offset) -> bool {
        let to = to.min(self.bounds.log_end);
        if to <= self.bounds.log_start {
            return false;
        }
        self.snapshot_before_losing(to);
        self.bounds.log_start = to;
        Arc::make_mut(&mut self.epochs).truncate_from_start(to);
        if self.view().transactions.is_partial {
            self.transactions.start_at(&self.producers, to);
        }
        self.publish();
        // If the journal does not take it now, the next record of this log carries it.
        if let Err(error) = self.shared.journal() {
            self.shared.directory.handle(Fault::of_call(error));
        }
        true
    }

    /// Ends the active segment if all of it lies below the log start, so that retention removes it like any other.
    pub fn roll_if_passed(&mut self, now: WallMillis) {
        let is_passed = self.bounds.log_start == self.bounds.log_end && self.active.size > 0;
        if is_passed && self.is_ready() && !self.is_swapping() && !self.is_backlogged() {
            self.roll(now);
        }
    }

    /// Removes the segments that the settings no longer keep.
    pub fn apply_retention(&mut self, now: WallMillis, high_watermark: Offset) -> Removed {
        let config = Arc::clone(&self.config);
        let removed = self.remove_due(&config.retention, now, high_watermark);
        let postdated = postdated(&config.retention, &self.view(), 0, now);
        // Such a segment never rolls by its age. Once it is sealed, it can be deleted without the records that follow.
        let is_active = postdated.is_some() && self.segments.len() == 1;
        if is_active && self.is_ready() && !self.is_swapping() && !self.is_backlogged() {
            self.roll(now);
        }
        self.shared.set_holdup(
            Kind::RetentionTimestamp,
            postdated.map(Holdup::RetentionTimestamp),
        );
        removed
    }

    /// Whether retention would remove all records below `offset` if a segment began there.
    pub fn has_expired_below(&self, offset: Offset) -> bool {
        let (limits, view) = (&self.config.retention, self.view());
        let at = view.segment_at(offset);
        let is_too_much = |limit| {
            let later: u64 = (at + 1..view.segments.len())
                .map(|at| view.size_of(at))
                .sum();
            later + view.bytes_since(offset).unwrap_or(0) >= limit
        };
        let is_too_old = |age| {
            let oldest_kept = self.shared.directory.clock.expiry().saturating_sub(age);
            let has_timestamps =
                |at| view.size_of(at) == 0 || matches!(view.max_timestamp_of(at), Ok(Some(_)));
            (0..=at).all(has_timestamps)
                && view
                    .offset_for_timestamp(oldest_kept, SEARCH_WORK_MAX)
                    .is_ok_and(|hit| hit.is_none_or(|hit| hit.offset >= offset))
        };
        limits.is_enabled
            && (limits.bytes.is_some_and(is_too_much) || limits.age.is_some_and(is_too_old))
    }

    /// Removes only the segments that lie below the log start, whatever the settings say about age and size.
    pub fn remove_passed(&mut self, now: WallMillis) -> Removed {
        self.roll_if_passed(now);
        self.shared.set_holdup(Kind::RetentionTimestamp, None);
        let limits = RetentionConfig {
            is_enabled: false,
            ..self.config.retention
        };
        self.remove_due(&limits, now, self.bounds.log_start)
    }

    fn remove_due(
        &mut self,
        limits: &RetentionConfig,
        now: WallMillis,
        high_watermark: Offset,
    ) -> Removed {
        // While cleaned segments are put in place the names are in motion: the next pass does it.
        if !self.is_ready() || self.shared.directory.is_offline() || self.is_swapping() {
            return Removed::default();
        }
        self.roll_if_overdue(now);
        self.finish_if_idle(now);
        let view = self.shared.view.load_full();
        let expiry = now.min(self.shared.directory.clock.confirmed());
        let due = removable(limits, &view, expiry, high_watermark);
        let count = due.len();
        let is_all = count == view.segments.len();
        // The next pass finds the same.
        if count == 0 || (is_all && self.is_backlogged()) {
            return Removed::default();
        }
        self.snapshot_before_losing(view.end_of(count - 1));
        let removed = view.segments.get(..count).unwrap_or_default();
        self.shared.add_leaving(removed);
        let next = is_all.then(|| self.next_segment(now).0);
        let kept = view.segments.iter().skip(count).cloned();
        self.segments = kept.chain(next).collect();
        let start = self.segments.first().map(|first| first.base());
        // Not earlier: until the segments go, a crash may bring an earlier log start back.
        self.transactions
            .forget_aborted(Offset::ZERO, start.unwrap_or_default());
        #[expect(
            clippy::disallowed_methods,
            reason = "the caller has asked the judge about this retention"
        )]
        if !start.is_some_and(|start| self.advance_log_start(start)) {
            self.publish();
        }
        self.post_removal(removed);
        tell(&self.shared.home, &view, &due);
        Removed {
            segments: count,
            bytes: (0..count).map(|at| view.size_of(at)).sum(),
        }
    }

    /// When [`PartitionLog::apply_retention`] will next have something to do, unless the log or its settings change before.
    /// `None` if something is left over now, for example above the high watermark, or if the moment cannot be told.
    pub fn retention_due(&mut self, now: WallMillis) -> Option<WallMillis> {
        if !self.is_ready() || self.is_swapping() {
            return None;
        }
        let (limits, view) = (&self.config.retention, self.view());
        let expiry = expires_at(limits, &view, 0).ok()?;
        let idle = self.idle_due().ok()?;
        let first = expiry.into_iter().chain(self.roll_due()).chain(idle).min();
        let is_done = removable(limits, &view, now, view.log_end).is_empty();
        is_done.then(|| first.unwrap_or(WallMillis::MAX))
    }

    /// The earliest moment at which [`PartitionLog::expire_producers`] may have work, unless the log or its settings change before.
    pub fn producer_expiry_due(&self) -> WallMillis {
        let idle_since = self.producers.idle_since().min(self.snapshots.idle_since());
        idle_since.saturating_add(self.config.producers.expiry)
    }

    fn post_removal(&self, removed: &[Arc<Segment>]) {
        let removed: Vec<_> = removed
            .iter()
            .map(|segment| RemovedSegment::of(segment))
            .collect();
        let delay = self.config.retention.file_delete_delay;
        self.shared
            .post(move |directory, log| take_away(directory, log, removed, delay));
    }
}

/// Why each of the segments at the front may go, as far as they may; the last one, too, unless it is empty.
pub(crate) fn removable(
    limits: &RetentionConfig,
    view: &LogView,
    now: WallMillis,
    high_watermark: Offset,
) -> Vec<Reason> {
    let mut size = view.size_bytes();
    let mut due = Vec::new();
    while due.len() < view.segments.len() {
        let own = view.size_of(due.len());
        let next = view.segments.get(due.len() + 1).map(|next| next.base());
        let is_empty_end = next.is_none() && own == 0;
        if is_empty_end || next.unwrap_or(view.log_end) > high_watermark {
            break;
        }
        let is_too_much = || limits.bytes.is_some_and(|bytes| size - own >= bytes);
        let reason = if next.is_some_and(|next| next <= view.log_start) {
            Reason::BelowLogStart
        } else if limits.is_enabled && is_too_much() {
            Reason::Size
        } else if is_expired(limits, view, due.len(), now) {
            Reason::Age
        } else {
            break;
        };
        size -= own;
        due.push(reason);
    }
    due
}

/// Logs what goes, a line for each reason.
pub(crate) fn tell(home: &Home, view: &LogView, due: &[Reason]) {
    for (reason, why) in Reason::ALL {
        let of_it = || (0..due.len()).filter(|at| due.get(*at) == Some(&reason));
        let Some(last) = of_it().next_back() else {
            continue;
        };
        let next = view.segments.get(last + 1).map(|next| next.base());
        let first = of_it().next().and_then(|at| view.segments.get(at));
        tracing::info!(
            log = %home.dir.display(),
            segments = of_it().count(),
            bytes = of_it().map(|at| view.size_of(at)).sum::<u64>(),
            from = %first.map_or(view.log_start, |first| first.base()),
            before = %next.unwrap_or(view.log_end),
            reason = why,
            "deleted records"
        );
    }
}

/// Whether a segment is too old. One whose age can't be told now may be told it later, and stays until then.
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

/// When a segment will be too old; `None` is never.
pub(crate) fn expires_at(
    limits: &RetentionConfig,
    view: &LogView,
    at: usize,
) -> Result<Option<WallMillis>, ReadError> {
    let segment = view.segments.get(at).filter(|_| view.size_of(at) > 0);
    let age_max = limits.age.filter(|_| limits.is_enabled);
    let (Some(segment), Some(age_max)) = (segment, age_max) else {
        return Ok(None);
    };
    let newest = match view.max_timestamp_of(at)? {
        Some(max) => max.timestamp,
        // No record has a timestamp: the time of the last write stands in.
        None => segment.modified().map_err(|source| ReadError::Segment {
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

/// The segment at `at`, if a timestamp far in the future keeps it from expiring.
pub(crate) fn postdated(
    limits: &RetentionConfig,
    view: &LogView,
    at: usize,
    now: WallMillis,
) -> Option<Postdated> {
    let segment = Postdated {
        wait: limits.age.filter(|_| limits.is_enabled)?,
        // `is_expired` logs the error.
        timestamp: view.max_timestamp_of(at).ok()??.timestamp,
        end: view.end_of(at),
    };
    segment.is_far_ahead(now).then_some(segment)
}

fn take_away(
    directory: &Arc<Directory>,
    log: &Arc<LogShared>,
    removed: Vec<RemovedSegment>,
    delay: Duration,
) {
    // What is left then lies below the log start, where retention finds it after the next start.
    if directory.is_offline() || log.is_closed() {
        return;
    }
    match log.in_directory(|| rename_all(directory, log, &removed)) {
        Ok(()) => files::remove_later(directory, &log.home, removed, delay),
        Err(fault) => {
            if fault.is_passing() {
                log.post_again(move |directory, log| take_away(directory, log, removed, delay));
            }
            directory.handle(fault);
        }
    }
}

/// The journal durably first: else a crash could keep the old log start and only a part of what lies behind it. Then what says
/// where the log ends, before the last file goes that did.
fn rename_all(
    directory: &Directory,
    log: &LogShared,
    removed: &[RemovedSegment],
) -> Result<(), Fault> {
    log.journal().map_err(Fault::of_call)?;
    directory.journal.sync().map_err(Fault::Sync)?;
    // As it is now: what has come since is in a file, and what goes next has its own turn here.
    let view = log.view.load();
    // Should the journal be damaged later, the first epoch still shows that these segments were removed on purpose.
    log.write_epochs(&view)?;
    files::keep_end(&log.home, view.segments.len(), view.active_base())?;
    files::rename_all(&log.home, removed)
}
