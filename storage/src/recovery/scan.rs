//! Recovers a log after an unclean shutdown. Checks the batches of the segment that contains the
//! recovery point, and of the later segments.

use std::sync::Arc;

use super::intact::next_intact_batch_position;
use super::leftovers::{self, LogFileListing};
use super::salvage::remove_offset_and_time_indexes;
use super::write_back::{Rewriter, should_skip_rewrite, store_if_only_cached};
use super::{
    Fault, FileKind, LeaderEpoch, LogContext, LogState, Offset, OpenError, ReadError, RecoveredLog,
    ScanError, epochs,
};
use crate::batch::{BatchHeader, CheckError, LogOrder};
use crate::epoch_cache::EpochCache;
use crate::fs::{File, OpenMode};
use crate::log::rebuild::rebuild_producers;
use crate::log::{ActiveSegmentState, LoadedLog, Transactions, add_batch_to_index, aside, files};
use crate::producer_state::ProducerStates;
use crate::segment::linked::{self, HardLinkStatus};
use crate::segment::reader::BatchReader;
use crate::segment::{Segment, read_placeholder_header, write_index_files};
use crate::time::WallMillis;

/// The result of scanning one segment.
#[derive(Debug)]
struct ScannedSegment {
    base: Offset,
    file: Arc<dyn File>,
    /// The position at which the valid batches end.
    size: u64,
    file_size: u64,
    segment_state: ActiveSegmentState,
    epochs: Vec<(LeaderEpoch, Offset)>,
    end: LogOrder,
    is_hole: bool,
    /// Whether intact batches may follow the damage, which begins at byte position `size`. If so,
    /// the bytes from there on are copied to an `.aside` file before the segment is truncated.
    has_batches_after_damage: bool,
    /// The position of the first batch that is not known to be synced.
    unsynced_from: Option<u64>,
}

/// The result of scanning a whole log, before the contents of any file are changed.
#[derive(Debug)]
struct ScannedLog {
    /// The base offsets and sizes of the segments that lie entirely below the recovery point and
    /// need no scan.
    trusted: Vec<(Offset, u64)>,
    scanned: Vec<ScannedSegment>,
    /// The base offsets of the segments that are not part of the recovered log.
    surplus: Vec<Offset>,
    log_end: Offset,
}

/// Scans a log that was not closed cleanly, truncates it after its last valid batch, and syncs it.
/// If a damaged segment has to be repaired first, the error contains that segment's base offset.
pub(super) fn recover(context: &LogContext, state: &LogState) -> Result<RecoveredLog, OpenError> {
    // This loop ends, because each further scan stops at an earlier batch.
    loop {
        if let Some(state) = scan_and_store(context, state)? {
            return Ok(RecoveredLog {
                state,
                was_salvaged: false,
            });
        }
    }
}

/// Returns the log's new state, or `None` if the log must be scanned again.
fn scan_and_store(context: &LogContext, state: &LogState) -> Result<Option<LogState>, OpenError> {
    let listing = leftovers::clean_up_and_list_files(&context.home)?;
    let mut outcome = scan_log(context, state, &listing)?;
    let last = outcome.scanned.last();
    let has_lost_synced =
        outcome.log_end < state.recovery_point && state.log_start < state.recovery_point;
    if has_lost_synced || last.is_some_and(|last| last.is_hole) {
        let (base, position) = last.map_or((state.log_start, 0), |last| (last.base, last.size));
        return Err(ReadError::Segment {
            base,
            source: ScanError::Corrupt { position },
        }
        .into());
    }
    context.mark_in_doubt_if(outcome.may_have_lost_tail(state, &listing))?;
    if outcome.log_end < state.log_start || outcome.precedes_restart(state, &listing) {
        // The log was emptied and restarted, and a crash left the old segments behind. Drop all of
        // them now.
        outcome.discard_all_segments(&listing);
        outcome.log_end = state.log_start;
    }
    apply_scan_result_to_files(context, state, outcome, &listing)
}

fn scan_log(
    context: &LogContext,
    state: &LogState,
    listing: &LogFileListing,
) -> Result<ScannedLog, OpenError> {
    // Include the segment at `state.active_base` in the scan, because it may have been written to
    // after `state` was recorded.
    let from = state
        .recovery_point
        .min(state.active_base.max(state.log_start));
    let first = listing
        .bases
        .partition_point(|base| *base <= from)
        .saturating_sub(1);
    let mut outcome = ScannedLog {
        trusted: Vec::new(),
        scanned: Vec::new(),
        surplus: Vec::new(),
        log_end: state.log_start,
    };
    let mut order: Option<LogOrder> = None;
    let written_epochs = epochs::read_checkpoint(&context.home)?;
    // Segments are deleted only after the new log start is durable. So if the first segment begins
    // above the log start, records are lost.
    let mut is_broken = listing
        .bases
        .first()
        .is_some_and(|first| *first > state.log_start);
    for (at, base) in listing.bases.iter().copied().enumerate() {
        let next = listing.bases.get(at + 1).copied();
        // A scanned segment must end exactly where the next segment begins. After a gap or an
        // overlap, drop all remaining segments.
        is_broken = is_broken || order.is_some_and(|order| order.next_offset() != base);
        if is_broken {
            outcome.surplus.push(base);
            continue;
        }
        if at < first {
            outcome
                .trusted
                .push((base, valid_size_of_synced_segment(context, base, next)?));
            continue;
        }
        let start = LogOrder::new(base, order.and_then(|order| order.last_epoch()));
        let scanned = scan_segment(context, base, next, start, state, &written_epochs)?;
        order = Some(scanned.end);
        outcome.log_end = scanned.end.next_offset();
        outcome.scanned.push(scanned);
    }
    Ok(outcome)
}

/// Returns the number of valid bytes in a fully synced segment, one that lies below the recovery
/// point. Normally this is the file size. However, a truncation first creates the next segment and
/// then shortens this file. A crash between those steps leaves stale batches at the end of the
/// file.
fn valid_size_of_synced_segment(
    context: &LogContext,
    base: Offset,
    next: Option<Offset>,
) -> Result<u64, OpenError> {
    let file = open_segment(context, base, OpenMode::Read)?;
    let size = file.stat().map_err(Fault::from_io_error)?.len;
    let segment = Arc::new(Segment::new_sealed(base, Arc::clone(&context.home), size));
    let visible = crate::segment::visible::VisibleSegment {
        segment: &segment,
        size,
        index: None,
    };
    let beyond = next
        .map(|next| visible.first_batch_at_or_after(next))
        .transpose();
    let beyond = beyond
        .map_err(|source| ReadError::Segment { base, source })?
        .flatten();
    match (beyond, next) {
        // The file has a batch with offsets at or above `next`, the next segment's base offset. If
        // the preceding batches end exactly at `next`, the batch is left over from an interrupted
        // truncation. Otherwise a base offset is damaged.
        (Some((position, _)), Some(next)) => match visible.end_offset_at_position(position) {
            Ok(end) if end == next => Ok(position),
            found => {
                let source = found.err().unwrap_or(ScanError::Corrupt { position });
                Err(ReadError::Segment { base, source }.into())
            }
        },
        _ => Ok(size),
    }
}

fn open_segment(
    context: &LogContext,
    base: Offset,
    mode: OpenMode,
) -> Result<Arc<dyn File>, OpenError> {
    let path = context.home.path(base, FileKind::Log);
    Ok(context
        .home
        .fs
        .open(&path, mode)
        .map_err(Fault::from_io_error)?)
}

fn scan_segment(
    context: &LogContext,
    base: Offset,
    next: Option<Offset>,
    order: LogOrder,
    state: &LogState,
    epochs: &EpochCache,
) -> Result<ScannedSegment, OpenError> {
    let file = open_segment(context, base, OpenMode::Existing)?;
    let file_size = file.stat().map_err(Fault::from_io_error)?.len;
    let mut scanned = ScannedSegment {
        base,
        file: Arc::clone(&file),
        size: 0,
        file_size,
        segment_state: ActiveSegmentState::new(base, &context.config.segment),
        epochs: Vec::new(),
        end: order,
        is_hole: false,
        has_batches_after_damage: false,
        unsynced_from: None,
    };
    let hole = read_placeholder_header(&*file, file_size).map_err(Fault::from_io_error)?;
    if let Some(header) = hole.filter(|header| header.base_offset() == base) {
        scanned.end = LogOrder::new(
            header.next_offset(),
            header.leader_epoch().max(order.last_epoch()),
        );
        scanned.is_hole = true;
        scanned.add_batch(&header);
    } else {
        let mut rewriter = None;
        let mut unsynced_from = None;
        scanned.scan_batches(next, state, epochs, |position, batch| {
            unsynced_from.get_or_insert(position);
            let rewriter = if let Some(rewriter) = &mut rewriter {
                rewriter
            } else {
                let skips = should_skip_rewrite(&context.home, base, &*file, position)?;
                rewriter.insert(Rewriter::new(Arc::clone(&file), position, skips)?)
            };
            rewriter.add(batch)
        })?;
        if let Some(rewriter) = rewriter {
            rewriter.finish()?;
        }
        scanned.unsynced_from = unsynced_from;
    }
    Ok(scanned)
}

impl ScannedSegment {
    /// Reads the segment's batches, and stops at the first batch that is invalid or belongs to the
    /// next segment. `ScanError::Corrupt` means that the segment must be rebuilt from its intact
    /// batches (salvaged). `on_unsynced` gets the position and the bytes of each valid batch that
    /// is not known to be synced.
    fn scan_batches(
        &mut self,
        next: Option<Offset>,
        state: &LogState,
        epochs: &EpochCache,
        mut on_unsynced: impl FnMut(u64, &[u8]) -> Result<(), Fault>,
    ) -> Result<(), OpenError> {
        let base = self.base;
        let unreadable = |source| OpenError::from(ReadError::Segment { base, source });
        let file = Arc::clone(&self.file);
        let mut reader = BatchReader::new(&*file, self.file_size, 1 << 20);
        // A deletion raises the recovery point to the log start without a sync. The deleted batches
        // must be on the disk too, because a later scan reads the segment from its beginning.
        let is_all_unsynced = state.recovery_point <= state.log_start;
        loop {
            let batch = match reader.next() {
                Ok(Some(batch)) if next.is_none_or(|next| batch.header().base_offset() < next) => {
                    batch
                }
                Ok(_) => return Ok(()),
                Err(ScanError::Corrupt { .. }) => {
                    let is_torn_tail = self.end.next_offset() >= state.recovery_point
                        && Some(self.end.next_offset()) != next;
                    self.has_batches_after_damage = is_torn_tail
                        && next_intact_batch_position(&*file, self.size, self.file_size)
                            .map_err(unreadable)?
                            .is_some();
                    return Ok(());
                }
                Err(error) => return Err(unreadable(error)),
            };
            let header = batch.header();
            let from = self.end.next_offset();
            // The CRC covers neither the base offset nor the leader epoch. For a synced batch,
            // check the offset against the recovery point and the epoch against the epoch
            // checkpoint.
            let is_synced = (state.log_start..state.recovery_point).contains(&from);
            let epoch = epochs
                .epoch_for_offset(header.last_offset())
                .filter(|_| is_synced);
            let jumps = is_synced
                && next.is_none()
                && header.base_offset() > from
                && header.next_offset() > state.recovery_point;
            let damaged = ScanError::Corrupt {
                position: self.size,
            };
            if jumps || (epoch.is_some() && epoch != header.leader_epoch()) {
                return Err(unreadable(damaged));
            }
            match self.end.check(&batch) {
                Ok(()) => {
                    if is_all_unsynced || header.next_offset() > state.recovery_point {
                        on_unsynced(self.size, batch.bytes())?;
                    }
                    self.add_batch(header);
                }
                // This batch is out of order with the previous batch, and either could be the
                // damaged one. The error makes the caller run `salvage_segment`, which examines the
                // whole segment.
                Err(CheckError::Offset { .. } | CheckError::Epoch { .. }) if self.size > 0 => {
                    return Err(unreadable(damaged));
                }
                Err(_) => {
                    self.has_batches_after_damage = true;
                    return Ok(());
                }
            }
        }
    }

    fn has_trailing_bytes(&self) -> bool {
        self.size < self.file_size
    }

    fn add_batch(&mut self, header: &BatchHeader) {
        add_batch_to_index(&mut self.segment_state.index, None, header, self.size);
        if self.segment_state.first_timestamp.is_none() && header.max_timestamp() > WallMillis::NONE
        {
            self.segment_state.first_timestamp = Some(header.max_timestamp());
        }
        if let Some(epoch) = header.leader_epoch()
            && self.epochs.last().is_none_or(|(last, _)| *last != epoch)
        {
            self.epochs.push((epoch, header.base_offset()));
        }
        self.size += header.size() as u64;
        self.segment_state.size = self.size;
    }
}

impl ScannedLog {
    /// Whether the files suggest that the log was once longer than what recovery has found.
    ///
    /// Returns true even for a torn last batch beyond the recovery point. The stored recovery point
    /// may be out of date, so that batch may have been synced and only damaged later.
    fn may_have_lost_tail(&self, state: &LogState, listing: &LogFileListing) -> bool {
        let has_cut_tail = self
            .scanned
            .last()
            .is_some_and(ScannedSegment::has_trailing_bytes);
        // The names of the remaining files can reveal that a later segment was lost. For example, a
        // roll writes a producer snapshot that is named after the new segment's base offset. The
        // snapshot is still there if that segment's file is lost.
        let has_lost_segment = listing
            .highest_offset_in_file_names()
            .is_some_and(|named| named >= self.log_end && named > state.recovery_point);
        has_cut_tail || has_lost_segment || !self.surplus.is_empty()
    }

    /// Whether the log is small and has no index files. Only then may recovery skip writing the
    /// indexes. An existing index must be rewritten, because it could point to bytes that were
    /// truncated.
    fn is_small_and_unindexed(&self, state: &LogState, listing: &LogFileListing) -> bool {
        let has_index = |base| {
            listing.has_file(base, FileKind::OffsetIndex)
                || listing.has_file(base, FileKind::TimeIndex)
        };
        self.scanned.last().is_some_and(|last| {
            files::is_small_log(state.log_start, listing.bases.len(), last.size)
                && !has_index(last.base)
        })
    }

    /// Whether the log was restarted at its own end, so that its old segments must not supply
    /// producers. A log that retention has emptied differs in that it keeps its last leader epoch,
    /// and one that was truncated to its start in that it has a snapshot there.
    fn precedes_restart(&self, state: &LogState, listing: &LogFileListing) -> bool {
        let has_old_segment = listing.bases.first().is_some_and(|it| *it < self.log_end);
        has_old_segment
            && self.log_end == state.log_start
            && state.last_epoch.is_none()
            && !listing.has_file(self.log_end, FileKind::ProducerSnapshot)
    }

    fn discard_all_segments(&mut self, listing: &LogFileListing) {
        self.trusted.clear();
        self.scanned.clear();
        self.surplus.clone_from(&listing.bases);
    }
}

/// Durably applies the result of the scan to the log's files, and returns the state to record in
/// the journal. Returns `None` if the kernel has dropped scanned batches that the disk lacks.
fn apply_scan_result_to_files(
    context: &LogContext,
    state: &LogState,
    outcome: ScannedLog,
    listing: &LogFileListing,
) -> Result<Option<LogState>, OpenError> {
    let home = &context.home;
    let skips_index_and_snapshot =
        context.is_crowded && outcome.is_small_and_unindexed(state, listing);
    // Rename the segments that are not part of the recovered log to `.aside`. Go from last to
    // first, so that another crash still leaves a prefix of the log.
    for base in outcome.surplus.iter().rev() {
        tracing::warn!(dir = %home.dir.display(), %base, "setting aside a segment that starts after the recovered end of the log");
        aside::rename_segment(home, *base, context.now)?;
        leftovers::remove_segment(home, *base)?;
    }
    for (base, size) in &outcome.trusted {
        let file = open_segment(context, *base, OpenMode::Existing)?;
        truncate_and_sync(context, *base, file, *size, false)?;
    }
    let epochs = recovered_epochs(context, state, &outcome)?;
    epochs::write_checkpoint_if_changed(home, &epochs)?;
    let log_end = outcome.log_end;
    let mut found = LoadedLog {
        log_start: state.log_start.min(log_end),
        log_end,
        segments: Vec::new(),
        active: ActiveSegmentState::new(log_end, &context.config.segment),
        written_epochs: epochs.clone(),
        epochs,
        producers: ProducerStates::new(log_end),
        replayed_from: log_end,
        transactions: Transactions::default(),
        set_aside: Vec::new(),
    };
    let sealed = |base, size| {
        Segment::new_sealed_detecting_placeholder(base, Arc::clone(home), size)
            .map(Arc::new)
            .map_err(Fault::from_io_error)
    };
    for (base, size) in outcome.trusted {
        found.segments.push(sealed(base, size)?);
    }
    let count = outcome.scanned.len();
    for (at, mut scanned) in outcome.scanned.into_iter().enumerate() {
        let from = scanned.end.next_offset();
        if scanned.has_batches_after_damage {
            tracing::warn!(dir = %home.dir.display(), %from, "truncating the log at a damaged \
                batch; the records after it were not known to be synced, and are set aside");
            aside::copy_segment_tail(home, &*scanned.file, scanned.size, from, context.now)?;
        } else if at + 1 == count && scanned.has_trailing_bytes() {
            let bytes = scanned.file_size - scanned.size;
            tracing::warn!(dir = %home.dir.display(), %from, bytes, "truncating the log at an \
                unfinished or damaged last batch, which was not known to be synced");
        }
        scanned.file = truncate_and_sync(
            context,
            scanned.base,
            scanned.file,
            scanned.size,
            at + 1 == count,
        )?;
        if let Some(start) = scanned.unsynced_from {
            let stored =
                store_if_only_cached(home, scanned.base, scanned.file, start..scanned.size);
            scanned.file = match stored {
                // These batches were never synced, so the log ends before them. A salvage could
                // leave a hole instead.
                Err(error) if error.damaged_segment_base_offset().is_some() => return Ok(None),
                stored => stored?,
            };
        }
        if context.is_disk_full {
            // An old index could point to bytes that were truncated.
            remove_offset_and_time_indexes(home, scanned.base)?;
        } else if !skips_index_and_snapshot {
            // The scan added the entries in ascending order, so closing the index cannot fail.
            let _ = scanned.segment_state.index.close();
            write_index_files(home, scanned.base, &scanned.segment_state.index)?;
        }
        if at + 1 == count {
            found.segments.push(Arc::new(Segment::new_unsealed(
                scanned.base,
                Arc::clone(home),
                Some(scanned.file),
            )));
            found.active = scanned.segment_state;
        } else {
            found.segments.push(sealed(scanned.base, scanned.size)?);
        }
    }
    if count == 0 {
        files::ensure_sole_segment_has_file(home, 1, log_end)?;
        found.segments.push(Arc::new(Segment::new_unsealed(
            log_end,
            Arc::clone(home),
            None,
        )));
    }
    let first = found.segments.first().map_or(log_end, |first| first.base());
    found.log_start = found.log_start.max(first).min(log_end);
    // A log without an epoch needs its snapshot even on a full disk: see `precedes_restart`.
    let saves_space = context.is_disk_full && found.epochs.latest().is_some();
    finish_recovery(
        context,
        state,
        &found,
        skips_index_and_snapshot || saves_space,
    )
    .map(Some)
}

/// Truncates a segment's file to `size` bytes, syncs the file and returns it.
///
/// A file with another hard link must not be modified. If it needs truncating or will receive
/// appends, it is replaced with a copy.
fn truncate_and_sync(
    context: &LogContext,
    base: Offset,
    file: Arc<dyn File>,
    size: u64,
    is_active: bool,
) -> Result<Arc<dyn File>, Fault> {
    let path = context.home.path(base, FileKind::Log);
    let is_longer = size < file.stat().map_err(Fault::from_io_error)?.len;
    if (is_longer || is_active)
        && linked::classify_hard_links(&*context.home.fs, &path, &*file)? != HardLinkStatus::Own
    {
        return linked::replace_with_copy(&*context.home.fs, &path, &*file, size);
    }
    if is_longer {
        file.set_len(size).map_err(Fault::from_io_error)?;
    }
    // Sync even if the size is unchanged, because the file may never have been synced.
    file.sync().map_err(Fault::Sync)?;
    Ok(file)
}

fn recovered_epochs(
    context: &LogContext,
    state: &LogState,
    outcome: &ScannedLog,
) -> Result<EpochCache, OpenError> {
    let trusted = outcome.trusted.iter().copied();
    let mut epochs = epochs::load_or_rebuild(context, state.log_start, trusted)?.all;
    // For the scanned offsets, take the epochs from the batches, because the checkpoint may
    // describe batches that were truncated. First remove the checkpoint's entries for these
    // offsets. If one with a higher epoch remained, `assign` would restart the first scanned
    // batch's epoch at that batch, even if the epoch began in an earlier segment.
    if let Some(first) = outcome.scanned.first() {
        epochs.truncate_from_end(first.base);
    }
    for (epoch, start) in outcome.scanned.iter().flat_map(|scanned| &scanned.epochs) {
        epochs.assign(*epoch, *start);
    }
    epochs.truncate_from_end(outcome.log_end);
    epochs.truncate_from_start(state.log_start);
    Ok(epochs)
}

/// Writes the producer snapshot unless `skips_snapshot` is set, syncs the directory, and returns
/// the log's new state.
fn finish_recovery(
    context: &LogContext,
    state: &LogState,
    found: &LoadedLog,
    skips_snapshot: bool,
) -> Result<LogState, OpenError> {
    let home = &context.home;
    let log_end = found.log_end;
    let mut view = found.view();
    files::remove_snapshots_above(home, log_end)?;
    if !skips_snapshot {
        let expiry = context.config.producers.expiry;
        let mut rebuilt = rebuild_producers(&view, home, context.expiry, expiry)?;
        // Drop expired producers first. Otherwise, loading the new snapshot could make them count
        // as recently active.
        rebuilt.producers.expire(context.expiry, expiry);
        view.transactions = rebuilt.transactions.view_for_readers();
        files::write_snapshot(home, &view, &rebuilt.producers.encode())?;
    }
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?;
    Ok(LogState {
        topic: Arc::clone(&state.topic),
        recovery_point: log_end,
        log_end,
        log_start: found.log_start,
        high_watermark: state.high_watermark.clamp(found.log_start, log_end),
        last_epoch: view.last_epoch(),
        active_base: view.active_base(),
        active_size: found.active.size,
        is_dirty: false,
    })
}
