//! Writes batches into a hole (a range of lost offsets) of a closed log. On disk, a hole is a
//! segment with a single *placeholder* batch.
//!
//! The batches become a new segment, so no intact segment is rewritten. Any unfilled offsets on
//! either side remain a hole. A crash during `HolePatch::apply` can leave a placeholder that
//! overlaps the next segment. The placeholder is shortened when the log is next opened.

use std::ops::Range;

use super::salvage::{
    prepare_indexes_for_split, remove_offset_and_time_indexes, segment_modified_time, write_segment,
};
use super::{Fault, FileKind, LogContext, Offset, OpenError, epochs, leftovers};
use crate::batch::{
    BatchHeader, Batches, LogOrder, encode_lost_records_placeholder, encode_offset_gap_filler,
    has_no_records_or_producer,
};
use crate::fs::write_all_at;
use crate::ids::LeaderEpoch;
use crate::log::files::remove_snapshots_above;
use crate::view::LogView;

/// Batches that have been checked to fit a *hole*, a range of offsets that the log has lost through
/// damage.
#[derive(Debug)]
pub(crate) struct HolePatch {
    /// The whole range of lost offsets, of which this patch may fill only a part, and the log's
    /// leader epoch at the start of that range.
    hole: (Range<Offset>, Option<LeaderEpoch>),
    /// The part of the missing range that this patch fills.
    offsets: Range<Offset>,
    bytes: Vec<u8>,
    /// Whether the leader epoch of any batch in the patch differs from the epoch in `hole`.
    has_other_epochs: bool,
    /// The leader epoch at the end of the patch. If the offsets right after the patch are still
    /// missing, their placeholder batch gets at least this epoch, unless `has_lost_epochs` is set.
    last_epoch: Option<LeaderEpoch>,
    /// Whether the hole's epochs are unknown. What remains of it then gets no epoch either, because
    /// a guess would make the log disagree with the replicas that have those records.
    has_lost_epochs: bool,
}

impl HolePatch {
    /// Builds a patch for a hole, which is a range of offsets that the log has lost through damage.
    /// `offsets` must be a non-empty part of one hole, and `records` must hold all the batches of
    /// that part. Returns `None` if the range or any batch fails validation.
    pub(crate) fn new(view: &LogView, offsets: Range<Offset>, records: &[u8]) -> Option<Self> {
        let at = view.index_of_segment_containing(offsets.start);
        let segment = view.segments.get(at).filter(|segment| segment.is_hole())?;
        let hole = segment.base()..view.segment_end_offset(at);
        if offsets.is_empty() || offsets.end > hole.end {
            return None;
        }
        // The log start offset may lie inside the first batch of `records`. In that case, start the
        // patch at that batch's base offset. Deleted offsets before that batch remain a hole, so
        // that they are copied again if the log start moves back.
        let requested = offsets.start.max(hole.start);
        let first = BatchHeader::decode(records).ok().filter(|first| {
            let fits = at == 0 || first.base_offset() >= hole.start;
            !has_no_records_or_producer(first) && first.last_offset() >= hole.start && fits
        });
        let start = first.map_or(requested, |first| first.base_offset().min(requested));
        let offsets = if offsets.start <= view.log_start {
            start
        } else {
            offsets.start
        }..offsets.end;
        let epoch = view.epoch_at(hole.start.max(view.log_start));
        let mut patch = Self {
            hole: (hole, epoch),
            offsets,
            bytes: Vec::with_capacity(records.len()),
            has_other_epochs: false,
            last_epoch: epoch,
            has_lost_epochs: segment.has_lost_epochs(),
        };
        let mut order = LogOrder::new(patch.offsets.start, None);
        for batch in Batches::new(records) {
            let batch = batch.ok()?;
            let header = batch.header();
            if header.next_offset() <= patch.offsets.end && order.check(&batch).is_ok() {
                patch.has_other_epochs |= header.leader_epoch() != epoch;
                patch.bytes.extend_from_slice(batch.bytes());
            } else if !has_no_records_or_producer(header) {
                // Only a filler may extend beyond `offsets`. A new one then takes its place.
                return None;
            }
        }
        patch.last_epoch = order.last_epoch().or(epoch);
        let rest = order.next_offset()..patch.offsets.end;
        if !rest.is_empty() {
            patch
                .bytes
                .extend_from_slice(&encode_offset_gap_filler(&rest, patch.last_epoch));
        }
        Some(patch)
    }

    pub(crate) fn apply(&self, context: &LogContext) -> Result<(), OpenError> {
        let home = &context.home;
        let (hole, epoch) = &self.hole;
        let offsets = &self.offsets;
        let sync_names = || {
            home.fs
                .sync_dir(&home.dir)
                .map_err(Fault::from_sync_dir_error)
        };
        let modified = segment_modified_time(home, Some(hole.start))?.unwrap_or(context.now);
        let write = |base: Offset, bytes: &[u8]| {
            if base == hole.start {
                remove_offset_and_time_indexes(home, base)?;
            } else {
                prepare_indexes_for_split(home, hole.start, base)?;
            }
            sync_names()?;
            write_segment(home, &home.path(base, FileKind::Log), modified, |file| {
                write_all_at(file, bytes, 0).map_err(Fault::from_io_error)
            })?;
            sync_names()
        };
        let leave_hole = |rest: Range<Offset>, epoch: Option<LeaderEpoch>| {
            let epoch = epoch.filter(|_| !self.has_lost_epochs);
            write(rest.start, &encode_lost_records_placeholder(&rest, epoch))
        };
        if self.has_other_epochs {
            epochs::remove_checkpoint(home)?;
        }
        if context.config.compaction.is_enabled {
            // The patch comes from another replica, where compaction may have removed different
            // aborted transactions. Delete the producer snapshots above `hole.start`, so that
            // opening the log rebuilds the list of aborted transactions from the batches.
            remove_snapshots_above(home, hole.start)?;
        }
        if offsets.end < hole.end {
            leave_hole(offsets.end..hole.end, self.last_epoch.max(*epoch))?;
        }
        write(offsets.start, &self.bytes)?;
        if hole.start < offsets.start {
            leave_hole(hole.start..offsets.start, *epoch)?;
        } else if offsets.start < hole.start {
            leftovers::remove_segment(home, hole.start)?;
            sync_names()?;
        }
        Ok(())
    }

    /// The first of the lost offsets that this patch fills.
    pub(crate) fn start_offset(&self) -> Offset {
        self.offsets.start
    }
}
