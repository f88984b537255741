//! Truncates a log, or empties it and restarts it at another offset. The writer updates the state
//! in memory, and the I/O thread then changes the files.
//!
//! - The new end is visible at once; appends wait until the files are in place
//!   ([`PartitionLog::is_ready`]).
//! - Only whole batches are removed, and bytes that a reader may still use are not overwritten.
//!   Instead, the segment is sealed at the truncation point, and the log continues in a new file.
//!   The old file is shortened once it has no readers left.
//! - Before any segment file changes, the partition journal durably records the new log end and
//!   marks the log dirty. If a crash leaves a file too long, recovery truncates it at the next
//!   segment's base offset.
//! - Segments are removed from last to first, so that a crash always leaves a prefix of the log.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::files::{self, RemovedSegment};
use super::rebuild::{RebuiltProducerState, rebuild_producers};
use super::shared::TruncatedTail;
use super::snapshots::SnapshotTracker;
use super::{ActiveSegmentState, LogShared, PartitionLog, WriterPhase, aside, index_limits};
use crate::directory::aside_notes::{AsideNote, NotedOffsets};
use crate::directory::events::LogEvent;
use crate::directory::{Directory, Fault, is_transient_error};
use crate::ids::Offset;
use crate::index::{OffsetEntry, SegmentIndex};
use crate::producer_state::ProducerStates;
use crate::segment::checked::{SegmentExpectations, VerifyingBatchReader};
use crate::segment::scan::{HeaderScan, ScanError};
use crate::segment::{FileKind, Segment, SegmentDir, write_index_files};
use crate::time::WallMillis;
use crate::view::{LogView, ReadError};
use crate::write_ahead;

/// Passes the result of a truncation's file work from the I/O thread to the writer.
#[derive(Debug, Default)]
pub(crate) struct TruncationResultSlot {
    pub(crate) is_done: AtomicBool,
    rebuilt: Mutex<Option<RebuiltProducerState>>,
}

impl TruncationResultSlot {
    pub(super) fn take_rebuilt_state(&self) -> Option<RebuiltProducerState> {
        self.rebuilt.lock().take()
    }

    fn finish(&self, rebuilt: RebuiltProducerState) {
        *self.rebuilt.lock() = Some(rebuilt);
        self.is_done.store(true, Ordering::Release);
    }
}

/// The segment that contains the truncation point. Its batches before that point stay in the log.
#[derive(Debug)]
struct TruncatedSegment {
    segment: Arc<Segment>,
    index: SegmentIndex,
    /// The segment as it was before the truncation. Readers of older views may still hold it.
    before: Weak<Segment>,
    size: u64,
}

/// What a truncation leaves of a log.
enum Remainder {
    /// The log keeps its history up to the new end, and with it the producers of its deleted
    /// records. `kept` may be empty.
    Prefix {
        kept: Vec<Arc<Segment>>,
        cut: Option<TruncatedSegment>,
    },
    /// The log starts again without a history, in a segment with this base offset.
    Nothing { base: Offset },
}

/// What happens to the records that a truncation removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposal {
    Delete,
    /// They are kept for a day in `.aside` files.
    SetAside,
    /// Like `SetAside`, and the data directory gets an [`AsideNote`].
    SetAsideWithNote,
}

/// A job for the I/O thread that applies one truncation to the log's files and rebuilds the
/// producer state.
#[derive(Debug)]
struct TruncationJob {
    removed: Vec<RemovedSegment>,
    cut: Option<TruncatedSegment>,
    view: Arc<LogView>,
    /// Whether the log starts again without a history.
    is_restart: bool,
    slot: Arc<TruncationResultSlot>,
    delete_after: Duration,
    now: WallMillis,
    producer_expiry: Duration,
    disposal: Disposal,
    /// The offsets that the log had before the truncation.
    former_offsets: Range<Offset>,
    /// The producer state from before the truncation. Freeing a large state is slow, so the I/O
    /// thread drops it.
    outdated: Option<(ProducerStates, SnapshotTracker)>,
}

/// Why a log could not be truncated.
#[derive(Debug, thiserror::Error)]
pub enum TruncateError {
    /// The I/O thread is still replacing files for an earlier truncation or for the cleaner. Retry
    /// after `LogEvent::FilesReady`.
    #[error("an earlier truncation or compaction is still replacing files")]
    Truncating,
    /// The disk is full, or there are no descriptors or no memory left: try again later.
    #[error("out of disk space, file descriptors or memory")]
    Shortage,
    /// Reading the segment that contains the truncation point failed.
    #[error("cannot read segment {base}")]
    Segment {
        /// The segment's base offset.
        base: Offset,
        /// The read error.
        source: ScanError,
    },
    /// Writing the new offsets to the journal failed.
    #[error("cannot write to the partition journal")]
    Journal {
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl PartitionLog {
    /// Removes every batch that contains an offset at or above `target`, and the leader epochs that
    /// start in the removed range.
    ///
    /// Returns the new log end, which is the end of the last remaining batch, or the log start if
    /// none remains. It can be below `target`, if `target` lay inside a batch or compaction had
    /// removed the records just before it.
    ///
    /// - A `target` at or above the log end removes no batch. It still removes the leader epochs
    ///   that start at or above `target`, such as the epoch of a leader that failed before its
    ///   first append.
    /// - A `target` below the log start empties the log and restarts it at `target`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn truncate_to(
        &mut self,
        target: Offset,
        now: WallMillis,
    ) -> Result<Offset, TruncateError> {
        self.truncate_at_batch_boundary(target, now, Disposal::Delete)
            .map_err(|error| self.report_if_out_of_resources(error))
    }

    /// Like [`PartitionLog::truncate_to`], but saves the removed records in `.aside` files, which
    /// are kept for a day.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn truncate_and_set_aside(
        &mut self,
        target: Offset,
        now: WallMillis,
    ) -> Result<Offset, TruncateError> {
        self.truncate_at_batch_boundary(target, now, Disposal::SetAside)
            .map_err(|error| self.report_if_out_of_resources(error))
    }

    /// Like [`PartitionLog::truncate_and_set_aside`], and leaves a note that lasts as long as the
    /// files.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn truncate_and_set_aside_with_note(
        &mut self,
        target: Offset,
        now: WallMillis,
    ) -> Result<Offset, TruncateError> {
        self.truncate_at_batch_boundary(target, now, Disposal::SetAsideWithNote)
            .map_err(|error| self.report_if_out_of_resources(error))
    }

    fn truncate_at_batch_boundary(
        &mut self,
        target: Offset,
        now: WallMillis,
        disposal: Disposal,
    ) -> Result<Offset, TruncateError> {
        self.check_truncatable()?;
        if target >= self.bounds.log_end {
            if Arc::make_mut(&mut self.epochs).truncate_from_end(target) {
                self.ensure_snapshot_if_without_epochs();
                self.publish_view();
            }
            return Ok(self.bounds.log_end);
        }
        if target < self.bounds.log_start {
            self.clear_and_restart_at(target, target, now, disposal)?;
            return Ok(target);
        }
        let view = self.shared.view.load_full();
        let at = view.index_of_segment_containing(target);
        let Some(visible) = view.segment_at_index(at) else {
            return Ok(self.bounds.log_end);
        };
        let fault = |source| {
            visible.segment.report_error_if_damage(&source);
            TruncateError::Segment {
                base: visible.base(),
                source,
            }
        };
        let (position, new_end) =
            find_truncation_point(view.expected_segment_contents(at, visible), target)
                .map_err(fault)?;
        if new_end < self.bounds.log_start {
            // The log start lies inside a removed batch or a gap, so the log restarts empty.
            let start = self.bounds.log_start;
            self.clear_and_restart_at(start, start, now, disposal)?;
            return Ok(start);
        }
        let cut = if position > 0 {
            Some(
                self.build_truncated_segment(&view, at, position, new_end)
                    .map_err(fault)?,
            )
        } else {
            None
        };
        let kept = view.segments.iter().take(at).cloned();
        let kept: Vec<_> = kept
            .chain(cut.iter().map(|cut| Arc::clone(&cut.segment)))
            .collect();
        let removed = view
            .segments
            .get(if cut.is_some() { at + 1 } else { at }..)
            .unwrap_or_default();
        let remainder = Remainder::Prefix { kept, cut };
        self.publish_truncation(new_end, remainder, removed, now, disposal)?;
        Ok(new_end)
    }

    /// Removes all records, and restarts the empty log at the offset `start`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn restart_at(&mut self, start: Offset, now: WallMillis) -> Result<(), TruncateError> {
        self.clear_and_restart_at(start, start, now, Disposal::Delete)
    }

    /// Like [`PartitionLog::restart_at`], but keeps the records for a day, in files that end with
    /// `.aside`.
    ///
    /// # Errors
    /// [`TruncateError`]; the log is then unchanged.
    pub fn restart_and_set_aside(
        &mut self,
        start: Offset,
        now: WallMillis,
    ) -> Result<(), TruncateError> {
        self.clear_and_restart_at(start, start, now, Disposal::SetAside)
    }

    /// Removes all records, and restarts the empty log at `start`. The new segment gets the base
    /// offset `base`, which may be below `start`.
    pub(super) fn clear_and_restart_at(
        &mut self,
        base: Offset,
        start: Offset,
        now: WallMillis,
        disposal: Disposal,
    ) -> Result<(), TruncateError> {
        self.check_truncatable()?;
        let removed = Arc::clone(&self.segments);
        let epochs = std::mem::take(&mut self.epochs);
        let log_start = std::mem::replace(&mut self.bounds.log_start, start);
        self.publish_truncation(start, Remainder::Nothing { base }, &removed, now, disposal)
            .map_err(|error| {
                self.epochs = epochs;
                self.bounds.log_start = log_start;
                self.report_if_out_of_resources(error)
            })
    }

    /// If `error` is a lack of disk space, file descriptors or memory, reports it to the data
    /// directory and returns `Shortage`. Returns any other error unchanged.
    fn report_if_out_of_resources(&self, error: TruncateError) -> TruncateError {
        match error {
            TruncateError::Segment {
                source: ScanError::Io { source, .. },
                ..
            }
            | TruncateError::Journal { source }
                if is_transient_error(&source) =>
            {
                self.shared
                    .directory
                    .handle_fault(Fault::from_io_error(source));
                TruncateError::Shortage
            }
            error => error,
        }
    }

    fn check_truncatable(&mut self) -> Result<(), TruncateError> {
        let is_waiting = matches!(self.phase, WriterPhase::Truncating(_)) && !self.is_ready();
        if is_waiting || self.is_swapping_segments() {
            Err(TruncateError::Truncating)
        } else {
            Ok(())
        }
    }

    /// Builds a version of the segment at index `at` that ends after `size` bytes. The result
    /// shares the original's file but not its index.
    fn build_truncated_segment(
        &self,
        view: &LogView,
        at: usize,
        size: u64,
        end: Offset,
    ) -> Result<TruncatedSegment, ScanError> {
        let Some(visible) = view.segment_at_index(at) else {
            return Err(ScanError::Corrupt { position: size });
        };
        let file = visible.file()?;
        let limits = index_limits(&self.config.segment);
        let kept = visible.build_index_below(end, limits);
        let mut index = kept.unwrap_or_else(|| SegmentIndex::new(visible.base(), limits));
        let indexed = index.offsets().last();
        let mut scan = HeaderScan::new(
            file,
            indexed.map_or(0, |entry| u64::from(entry.position)),
            size,
        );
        while let Some((position, header)) = scan.next()? {
            add_batch_to_index(&mut index, indexed, &header, position);
        }
        let segment = Arc::new(visible.segment.new_sharing_file());
        let before = Arc::downgrade(visible.segment);
        Ok(TruncatedSegment {
            segment,
            index,
            before,
            size,
        })
    }

    /// Makes a truncation visible to readers, and posts the job that applies it to the files. The
    /// truncated log ends at `end`. It consists of `remainder` and a new active segment.
    fn publish_truncation(
        &mut self,
        end: Offset,
        remainder: Remainder,
        removed: &[Arc<Segment>],
        now: WallMillis,
        disposal: Disposal,
    ) -> Result<(), TruncateError> {
        let former_offsets = self.shared.view.load().log_start..self.bounds.log_end;
        let is_restart = matches!(remainder, Remainder::Nothing { .. });
        let (base, kept, mut cut) = match remainder {
            Remainder::Prefix { kept, cut } => (end, kept, cut),
            Remainder::Nothing { base } => (base, Vec::new(), None),
        };
        if let Some(cut) = &mut cut {
            // The entries are a prefix of a valid index, so they ascend and closing the index
            // cannot fail.
            let _ = cut.index.close();
            cut.segment.seal(cut.size, &cut.index);
        }
        let mut epochs = Arc::clone(&self.epochs);
        Arc::make_mut(&mut epochs).truncate_from_end(end);
        let mut active = ActiveSegmentState::new(base, &self.config.segment);
        active.created = Some(now);
        let next = Arc::new(Segment::new_unsealed(
            base,
            Arc::clone(&self.shared.home),
            None,
        ));
        // If no segment is kept, forget all transactions, including those below the new log start.
        let kept_end = if kept.is_empty() { Offset::ZERO } else { end };
        let transactions = self.transactions.after_truncation(kept_end);
        let view = Arc::new(LogView {
            log_start: self.bounds.log_start.min(end),
            log_end: end,
            epochs: Arc::clone(&epochs),
            segments: kept.into_iter().chain([next]).collect(),
            active: active.view(),
            transactions: transactions.view_for_readers(),
            generation: self.bounds.generation + 1,
            writes: self.bounds.writes,
        });
        self.shared
            .begin_truncation(&view)
            .map_err(|source| TruncateError::Journal { source })?;
        self.bounds.log_start = view.log_start;
        self.bounds.log_end = end;
        self.bounds.generation = view.generation;
        self.segments = Arc::clone(&view.segments);
        self.epochs = epochs;
        self.active = active;
        let producers = std::mem::replace(&mut self.producers, ProducerStates::new(end));
        let snapshots = SnapshotTracker::new(&view, &self.producers, end);
        let snapshots = std::mem::replace(&mut self.snapshots, snapshots);
        self.transactions = transactions;
        self.shared.publish_view(Arc::clone(&view));
        self.reset_cleaner_after_truncation(end);
        let slot = Arc::new(TruncationResultSlot::default());
        self.phase = WriterPhase::Truncating(Arc::clone(&slot));
        let truncation = TruncationJob {
            removed: removed
                .iter()
                .rev()
                .map(|segment| RemovedSegment::of(segment))
                .collect(),
            cut,
            view,
            is_restart,
            slot,
            delete_after: self.config.retention.file_delete_delay,
            now,
            producer_expiry: self.config.producers.expiry,
            disposal,
            former_offsets,
            outdated: Some((producers, snapshots)),
        };
        self.shared
            .post_already_counted_job(move |directory, log| truncation.run(directory, log));
        Ok(())
    }
}

/// Finds where to truncate a segment: just after the last batch that lies entirely below `target`,
/// or at the segment's start if there is no such batch. Returns that point as a file position and
/// as an offset.
///
/// The offset is the end of the last remaining batch, even if compaction has left a gap before the
/// next batch. The truncation starts a new segment at this offset, and a gap between two segments
/// would look like lost records.
fn find_truncation_point(
    expected: SegmentExpectations<'_>,
    target: Offset,
) -> Result<(u64, Offset), ScanError> {
    let segment = expected.segment;
    if segment.segment.is_hole() || target <= segment.base() {
        return Ok((0, segment.base()));
    }
    let before = Offset::from_wire(target.get() - 1).unwrap_or_default();
    let mut reader = VerifyingBatchReader::new(
        expected,
        segment.file()?,
        segment.boundary_at_or_before(before),
        16 << 10,
    );
    loop {
        let boundary = reader.next_boundary();
        if reader
            .next()?
            .is_none_or(|batch| batch.header().last_offset() >= target)
        {
            reader.verify_last_batch_offsets()?;
            return Ok((boundary.position(), boundary.offset()));
        }
    }
}

/// Adds a batch to an index that is being rebuilt. `indexed` is the last entry that the index had
/// before the rebuild. A batch at or before that entry's position gets no new entry.
pub(crate) fn add_batch_to_index(
    index: &mut SegmentIndex,
    indexed: Option<OffsetEntry>,
    header: &crate::batch::BatchHeader,
    position: u64,
) {
    let position = u32::try_from(position).unwrap_or(u32::MAX);
    if indexed.is_some_and(|entry| position <= entry.position) {
        index.observe_tail(header);
    } else if let Err(error) = index.observe(header, position) {
        // A full index still works, because lookups scan the batches after its last entry.
        tracing::debug!(%error, "rebuilding an index");
        index.observe_tail(header);
    }
}

impl TruncationJob {
    fn run(mut self, directory: &Arc<Directory>, log: &Arc<LogShared>) {
        drop(self.outdated.take());
        // The log may have been removed meanwhile, and its file names may now belong to another
        // log.
        if directory.is_offline() || log.is_closed() {
            return;
        }
        // If an earlier job is waiting for a retry, this job must wait too. The truncated log may
        // create files with the same names as before, and the earlier job would then act on the
        // wrong files.
        if log.has_job_awaiting_retry() {
            log.schedule_job_retry(move |directory, log| self.run(directory, log));
            return;
        }
        let cut = self.cut.take();
        if let Err(fault) = self.apply_to_files(directory, log, cut.as_ref()) {
            // Repeating the job is safe, because the completed steps removed only files that the
            // truncation must remove anyway.
            self.cut = cut;
            if fault.is_transient() {
                log.schedule_job_retry(move |directory, log| self.run(directory, log));
            }
            return directory.handle_fault(fault);
        }
        files::delete_segments_later(
            directory,
            &log.home,
            std::mem::take(&mut self.removed),
            self.delete_after,
        );
        if let Some(cut) = cut {
            log.add_truncated_tail(TruncatedTail {
                file: cut.segment.file_handle(),
                segment: cut.segment,
                size: cut.size,
                before: cut.before,
            });
        }
        log.request_sync();
        self.rebuild_producer_state(directory, log);
    }

    /// Rebuilds the producer state of the truncated log, and allows appends again.
    fn rebuild_producer_state(self, directory: &Arc<Directory>, log: &Arc<LogShared>) {
        if directory.is_offline() || log.is_closed() {
            return;
        }
        let producers = rebuild_producers(
            &self.view,
            &log.home,
            self.now.min(log.directory.clock.confirmed()),
            self.producer_expiry,
        );
        match producers.map_err(ReadError::try_into_io_fault) {
            Ok(producers) => {
                self.slot.finish(producers);
                directory.events.partition(log.key, LogEvent::FilesReady);
            }
            Err(Ok(fault)) => {
                if fault.is_transient() {
                    log.schedule_job_retry(move |directory, log| {
                        self.rebuild_producer_state(directory, log);
                    });
                }
                directory.handle_fault(fault);
            }
            Err(Err(error)) => {
                let reason = &error as &dyn std::error::Error;
                tracing::error!(log = %log.key, error = reason, "cannot read a log after truncating it, so it is treated as damaged");
                directory.events.partition(log.key, LogEvent::Damaged);
            }
        }
    }

    fn back_up_truncated_records(
        &self,
        directory: &Directory,
        home: &Arc<SegmentDir>,
        cut: Option<&TruncatedSegment>,
    ) -> Result<(), Fault> {
        let mut bases: Vec<_> = self.removed.iter().map(RemovedSegment::base).collect();
        if let Some(cut) = cut.filter(|_| !bases.contains(&self.view.log_end)) {
            match cut.segment.file() {
                Err(error) if cut.segment.detect_missing_file(&error) => {}
                file => {
                    let file = file.map_err(Fault::from_io_error)?;
                    aside::copy_segment_tail(home, file, cut.size, self.view.log_end, self.now)?;
                    bases.push(self.view.log_end);
                }
            }
        }
        for segment in &self.removed {
            segment.keep_file_open_for_readers()?;
            aside::rename_segment(home, segment.base(), self.now)?;
        }
        aside::schedule_deletion(
            directory,
            home,
            bases
                .into_iter()
                .map(|base| aside::file_name(base, self.now))
                .collect(),
        );
        Ok(())
    }

    fn apply_to_files(
        &self,
        directory: &Arc<Directory>,
        log: &Arc<LogShared>,
        cut: Option<&TruncatedSegment>,
    ) -> Result<(), Fault> {
        write_ahead::remove_log_entries(directory, log.key)?;
        if self.is_restart {
            // The snapshots that the new segment would continue describe the discarded records.
            let continued = self.view.active_base()..=self.view.log_end;
            files::remove_snapshots_if(&log.home, |offset| continued.contains(&offset))?;
        }
        directory.journal.sync().map_err(Fault::Sync)?;
        if self.disposal == Disposal::SetAsideWithNote {
            directory.write_aside_note(AsideNote {
                key: log.key,
                offsets: NotedOffsets {
                    start: self.view.log_end.max(self.former_offsets.start),
                    end: Some(self.former_offsets.end),
                },
                since: self.now,
            })?;
        }
        if self.disposal != Disposal::Delete {
            self.back_up_truncated_records(directory, &log.home, cut)?;
        }
        for segment in &self.removed {
            // A snapshot at the new end is still right, and may be the only one.
            let is_at_end = segment.base() == self.view.log_end;
            let kept = is_at_end.then_some(FileKind::ProducerSnapshot);
            segment.rename_files_to_deleted_except(&log.home, kept)?;
        }
        files::remove_snapshots_above(&log.home, self.view.log_end)?;
        if let Some(cut) = cut {
            if let Some(before) = cut.before.upgrade() {
                before.stop_using_index_files();
            }
            write_index_files(&log.home, cut.segment.base(), &cut.index)?;
            cut.segment.drop_in_memory_index();
        }
        let view = &self.view;
        files::ensure_sole_segment_has_file(&log.home, view.segments.len(), view.active_base())?;
        log.write_epoch_checkpoint_if_changed(view)?;
        directory.first_dirty_offsets.write(directory)?;
        log.home
            .fs
            .sync_dir(&log.home.dir)
            .map_err(Fault::from_sync_dir_error)
    }
}
