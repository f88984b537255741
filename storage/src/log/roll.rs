//! Decides when to roll a log, and seals the old segment.
//!
//! The roll itself changes only memory. The new segment's file is created by its first write. A job
//! on the I/O thread writes the old segment's indexes and the producer snapshot, and requests a
//! sync.

use std::sync::Arc;

use super::snapshots::SnapshotJob;
use super::{ActiveSegmentState, PartitionLog};
use crate::batch::BatchHeader;
use crate::directory::{Directory, Fault};
use crate::ids::Offset;
use crate::index::SegmentIndex;
use crate::log::LogShared;
use crate::segment::{Segment, write_index_files};
use crate::time::WallMillis;

/// The properties of an incoming batch that decide whether the log must roll.
#[derive(Clone, Copy, Debug)]
pub(super) struct IncomingBatch {
    pub(super) size: u64,
    pub(super) max_timestamp: WallMillis,
    pub(super) last_offset: Offset,
}

impl IncomingBatch {
    pub(super) fn of(header: &BatchHeader, base_offset: Offset) -> Self {
        let span = u64::try_from(header.last_offset_delta()).unwrap_or(0);
        Self {
            size: header.size() as u64,
            max_timestamp: header.max_timestamp(),
            last_offset: base_offset.saturating_add(span),
        }
    }
}

impl PartitionLog {
    /// Whether the log must roll before `incoming` is appended. `pending` counts the bytes that are
    /// prepared but not yet written.
    pub(super) fn is_roll_due(
        &self,
        incoming: IncomingBatch,
        pending: u64,
        now: WallMillis,
    ) -> bool {
        let limits = &self.config.segment;
        let size = self.active.size + pending;
        if size == 0 {
            // An empty segment rolls only if the offset is too far from its base offset to be
            // indexed. The index's size limit is ignored, because the first batch needs no entry,
            // and a new segment would have the same limit.
            return !self.active.index.can_express(incoming.last_offset);
        }
        size + incoming.size > u64::from(limits.bytes)
            || self.exceeds_segment_age(incoming.max_timestamp, now)
            || !self.active.index.has_room_for(incoming.last_offset)
    }

    fn exceeds_segment_age(&self, max_timestamp: WallMillis, now: WallMillis) -> bool {
        let limits = &self.config.segment;
        let age_max =
            i64::try_from(limits.age.saturating_sub(limits.jitter).as_millis()).unwrap_or(i64::MAX);
        let age = match (self.active.first_timestamp, self.active.created) {
            (Some(first), _) => max_timestamp.millis_since(first),
            (None, Some(created)) => now.millis_since(created),
            (None, None) => 0,
        };
        age > age_max
    }

    /// Starts a new active segment at the log end, and seals the old one unless it is empty.
    pub(super) fn roll(&mut self, now: WallMillis) {
        let view = self.build_view();
        let (next, old) = self.start_next_segment(now);
        let Some(segment) = self.active_segment().cloned() else {
            return;
        };
        if segment.base() == next.base() {
            // The old segment is empty and has the same base offset, so the new one simply replaces
            // it.
            self.replace_active_segment(next);
            return;
        }
        let snapshot_job = self.build_snapshot_job_for_roll(view);
        self.seal_segment(&segment, old, snapshot_job);
        self.segments = self.segments.iter().cloned().chain([next]).collect();
        self.publish_view();
    }

    /// Creates a new active segment at the log end. Returns the new segment, and the writer's state
    /// of the previous active segment. The caller must add the new segment to `segments`.
    pub(super) fn start_next_segment(
        &mut self,
        now: WallMillis,
    ) -> (Arc<Segment>, ActiveSegmentState) {
        let base = self.bounds.log_end;
        let mut segment_state = ActiveSegmentState::new(base, &self.config.segment);
        segment_state.created = Some(now);
        let old = std::mem::replace(&mut self.active, segment_state);
        let home = Arc::clone(&self.shared.home);
        (Arc::new(Segment::new_unsealed(base, home, None)), old)
    }

    fn replace_active_segment(&mut self, next: Arc<Segment>) {
        let kept = self.segments.len().saturating_sub(1);
        self.segments = self
            .segments
            .iter()
            .take(kept)
            .cloned()
            .chain([next])
            .collect();
        self.publish_view();
    }

    /// Seals `segment` at its current size, and posts the job that writes its indexes and runs
    /// `snapshot_job`.
    pub(super) fn seal_segment(
        &self,
        segment: &Arc<Segment>,
        mut segment_state: ActiveSegmentState,
        snapshot_job: SnapshotJob,
    ) {
        if let Err(error) = segment_state.index.close() {
            // This can fail only if batches were indexed out of order. The index is only a cache,
            // so the log continues.
            tracing::error!(log = %self.shared.key, %error, "could not finish the index of a \
                segment; no records are affected, but please report this as a bug");
        }
        segment.seal(segment_state.size, &segment_state.index);
        let sealed = SealJob {
            is_retry: false,
            segment: Arc::clone(segment),
            index: segment_state.index,
            snapshot_job,
        };
        self.shared
            .post_job(move |directory, log| sealed.run(directory, log));
    }
}

/// A job for the I/O thread that writes a newly sealed segment's index files, and the producer
/// snapshot if one is due.
struct SealJob {
    segment: Arc<Segment>,
    index: SegmentIndex,
    snapshot_job: SnapshotJob,
    /// Whether this job has failed before. A retry may run after jobs that were posted later.
    is_retry: bool,
}

impl SealJob {
    fn run(self, directory: &Arc<Directory>, log: &Arc<LogShared>) {
        // Write nothing if the file names may now belong to another segment. A closed log may have
        // been deleted and recreated, and the cleaner may have replaced this segment while the job
        // waited for a retry.
        if directory.is_offline() || log.is_closed() || self.segment.has_stopped_using_index_files()
        {
            return;
        }
        match log.run_on_files(|| self.write_files(log)) {
            Ok(()) => {
                self.segment.drop_in_memory_index();
                // The sync lets the recovery point advance to the next segment's base offset.
                log.request_sync();
            }
            // Writing the files failed, so the segment keeps its index in memory. If no retry
            // writes them, recovery rebuilds them (invariant S8).
            Err(fault) => {
                if fault.is_transient() {
                    let retry = Self {
                        is_retry: true,
                        ..self
                    };
                    log.schedule_job_retry(move |directory, log| retry.run(directory, log));
                }
                directory.handle_fault(fault);
            }
        }
    }

    fn write_files(&self, log: &Arc<LogShared>) -> Result<(), Fault> {
        let home = self.segment.home();
        write_index_files(home, self.segment.base(), &self.index)?;
        self.snapshot_job.write(log, self.is_retry)?;
        log.mark_dir_unsynced();
        Ok(())
    }
}
