//! Decides when an open log writes producer snapshots.
//!
//! - A snapshot holds all producers, so it can be large. A segment roll may therefore skip a large
//!   snapshot until the log has grown by several times the snapshot's size. Snapshots thus take a
//!   fraction of the log's space, and the replay after a crash stays bounded.
//! - The latest skipped snapshot stays in memory (`postponed`).
//! - Invariant S13: before retention removes a segment that a replay would need, the log writes a
//!   snapshot that makes the segment unnecessary.
//! - A compacted log does not skip snapshots. A replay from an old snapshot could miss a
//!   transaction marker that the cleaner has removed.
//! - The thread that appends to the log only clones the producer state. The I/O thread encodes it.

use std::time::Duration;

use super::{LogShared, PartitionLog, aborted_files};
use crate::directory::Fault;
use crate::ids::Offset;
use crate::producer_state::ProducerStates;
use crate::segment::{FileKind, replace_small_file};
use crate::time::WallMillis;
use crate::view::LogView;

/// A producer snapshot up to this size (one disk block) is cheap enough to be written at every
/// roll.
const SMALL_SNAPSHOT_BYTES_MAX: u64 = 4096;
/// Segment rolls may skip writing a large producer snapshot until the log has grown by this
/// multiple of the snapshot's size.
const LOG_GROWTH_TO_SNAPSHOT_SIZE_RATIO: u64 = 4;

/// The producer state that results from the batches below `offset`.
#[derive(Debug)]
struct Snapshot {
    offset: Offset,
    producers: ProducerStates,
}

impl Snapshot {
    fn of(producers: &ProducerStates, offset: Offset) -> Self {
        let producers = producers.clone();
        Self { offset, producers }
    }
}

/// Tracks the log's last written producer snapshot, and holds a newer one (`postponed`) whose write
/// has been postponed.
#[derive(Debug)]
pub(super) struct SnapshotTracker {
    /// The offset from which a rebuild of the producer state would replay the log. Normally the
    /// last written snapshot has this offset.
    written: Offset,
    /// The total size of the segments that were sealed since the last producer snapshot. `None`
    /// means that the size is unknown, in which case the next segment roll writes a snapshot.
    bytes_since_snapshot: Option<u64>,
    postponed: Option<Box<Snapshot>>,
}

impl SnapshotTracker {
    /// Creates the tracker for a log whose producer state, `producers`, has just been rebuilt.
    /// `written` is the offset from which the log was replayed for that rebuild.
    pub(super) fn new(view: &LogView, producers: &ProducerStates, written: Offset) -> Self {
        let is_postponed = written < view.active_base() && !producers.is_empty();
        Self {
            written,
            bytes_since_snapshot: None,
            postponed: is_postponed.then(|| Box::new(Snapshot::of(producers, view.log_end))),
        }
    }

    /// Expires idle producers in the snapshot whose write has been postponed (`postponed`), if
    /// there is one. That snapshot would otherwise keep them in memory.
    pub(super) fn expire_idle_producers(&mut self, now: WallMillis, expiration: Duration) {
        if let Some(postponed) = &mut self.postponed {
            postponed.producers.remove_some_expired(now, expiration);
        }
    }

    pub(super) fn producer_last_seen_lower_bound(&self) -> WallMillis {
        let postponed = self.postponed.as_ref();
        postponed.map_or(WallMillis::MAX, |postponed| {
            postponed.producers.idle_since_lower_bound()
        })
    }
}

/// A job that writes the transaction indexes of `view`, and optionally a producer snapshot at or
/// below the view's log end.
#[derive(Debug)]
pub(super) struct SnapshotJob {
    view: LogView,
    snapshot: Option<Box<Snapshot>>,
    /// A superseded snapshot. Freeing a large snapshot is slow, so the job carries it to the I/O
    /// thread to be dropped there.
    _outdated: Option<Box<Snapshot>>,
}

impl SnapshotJob {
    /// Writes the transaction indexes and the producer snapshot, unless they may be stale or
    /// incomplete. The caller must then sync the directory. `is_retry` means that this job has
    /// failed before, so jobs that were queued after it may have run in the meantime.
    pub(super) fn write(&self, log: &LogShared, is_retry: bool) -> Result<(), Fault> {
        let view = &self.view;
        let home = &log.home;
        // Write nothing if this job may be running out of order and the log has aborted
        // transactions. The job could overwrite newer transaction indexes, or save state that is
        // valid only once the cleaner has finished replacing segment files. Skipping it is safe,
        // because the producer state can still be rebuilt from an earlier snapshot.
        let is_out_of_order = is_retry
            || log.has_job_awaiting_retry()
            || view
                .segments
                .iter()
                .any(|segment| segment.has_stopped_using_index_files());
        let is_unsafe = is_out_of_order && aborted_files::has_aborted_transactions(home, view)?;
        if is_unsafe || view.transactions.is_partial {
            return Ok(());
        }
        aborted_files::save_indexes_incrementally(home, view)?;
        let Some(snapshot) = &self.snapshot else {
            return Ok(());
        };
        let bytes = snapshot.producers.encode();
        replace_small_file(home, snapshot.offset, FileKind::ProducerSnapshot, &bytes)
    }
}

impl PartitionLog {
    /// Decides whether a segment roll writes a producer snapshot or skips it. `view` shows the log
    /// up to the end of the segment being sealed.
    pub(super) fn build_snapshot_job_for_roll(&mut self, view: LogView) -> SnapshotJob {
        let size = self.producers.snapshot_size();
        let roll_write_policy = &self.shared.directory.roll_write_policy;
        let may_leave_out = roll_write_policy
            .may_skip_full_file_write(size <= SMALL_SNAPSHOT_BYTES_MAX)
            && !self.config.compaction.is_enabled;
        let snapshots = &mut self.snapshots;
        let bytes_since_snapshot = snapshots
            .bytes_since_snapshot
            .map(|it| it + view.active.size);
        let outdated = snapshots.postponed.take();
        let mut snapshot = Some(Box::new(Snapshot::of(&self.producers, view.log_end)));
        if may_leave_out
            && bytes_since_snapshot
                .is_some_and(|bytes| bytes / LOG_GROWTH_TO_SNAPSHOT_SIZE_RATIO < size)
        {
            snapshots.postponed = snapshot.take();
            snapshots.bytes_since_snapshot = bytes_since_snapshot;
        } else {
            snapshots.written = view.log_end;
            snapshots.bytes_since_snapshot = Some(0);
        }
        SnapshotJob {
            view,
            snapshot,
            _outdated: outdated,
        }
    }

    /// Prepares for the removal of the segments below `offset`. If rebuilding the producer state
    /// would need any of them, queues a job that writes a later snapshot.
    ///
    /// Call this before the log forgets the aborted transactions below `offset`, because the job
    /// also writes transaction indexes. These indexes must still list the old transactions, in case
    /// a crash restores the old log start.
    pub(super) fn ensure_snapshot_before_deletion(&mut self, offset: Offset) {
        if self.snapshots.written >= offset {
            return;
        }
        // The postponed snapshot is the better one, because a truncation is less likely to reach
        // it.
        match self.snapshots.postponed.take() {
            Some(postponed) if postponed.offset >= offset => self.post_snapshot(postponed),
            _ if self.producers.is_empty() => {}
            _ => self.post_snapshot(Box::new(Snapshot::of(&self.producers, self.bounds.log_end))),
        }
    }

    /// Call this after a truncation. If that has left neither a record nor an epoch, only a snapshot
    /// tells a recovery that the log was not restarted, and still has its producers.
    pub(super) fn ensure_snapshot_if_without_epochs(&mut self) {
        if self.epochs.latest().is_none() && self.bounds.log_start == self.bounds.log_end {
            self.ensure_snapshot_before_deletion(self.bounds.log_end);
        }
    }

    /// Queues the write of the postponed producer snapshot, if any.
    pub(super) fn post_postponed_snapshot(&mut self) {
        if let Some(postponed) = self.snapshots.postponed.take() {
            self.post_snapshot(postponed);
        }
    }

    fn post_snapshot(&mut self, snapshot: Box<Snapshot>) {
        self.snapshots.written = snapshot.offset;
        self.snapshots.bytes_since_snapshot = Some(0);
        let snapshot_job = SnapshotJob {
            view: self.build_view(),
            snapshot: Some(snapshot),
            _outdated: None,
        };
        self.shared.post_job(move |directory, log| {
            if directory.is_offline() || log.is_closed() {
                return;
            }
            // Make the producer snapshot durable at once. The next job may remove the segments
            // below the snapshot's offset, and the producer state could then no longer be rebuilt
            // from their batches.
            let write_durably = || {
                snapshot_job.write(log, false)?;
                let synced = log.home.fs.sync_dir(&log.home.dir);
                synced.map_err(Fault::from_sync_dir_error)
            };
            if let Err(fault) = log.run_on_files(write_durably) {
                directory.handle_fault(fault);
            }
        });
    }
}
