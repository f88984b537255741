//! Finds out which batches of a damaged segment are intact, and which offsets are lost. This module
//! does not modify any file.
//!
//! - An intact batch has a valid CRC. The CRC does not cover the base offset or the leader epoch,
//!   so these fields are checked against the neighbouring batches, the offset index and the leader
//!   epoch checkpoint.
//! - Damage that begins at or above the recovery point counts as an interrupted write (a torn
//!   tail), and all later batches are dropped. Damage below the recovery point leaves a range of
//!   lost offsets (a hole).

use std::ops::Range;
use std::sync::Arc;

use crate::batch::{BatchHeader, BatchView, HEADER_SIZE, LogOrder};
use crate::epoch_cache::EpochCache;
use crate::fs::File;
use crate::ids::{LeaderEpoch, Offset};
use crate::segment::checked::IndexCursor;
use crate::segment::reader::BatchReader;
use crate::segment::scan::ScanError;
use crate::segment::visible::VisibleSegment;
use crate::segment::{FileKind, Segment, SegmentDir};

const READ_CHUNK_BYTES: usize = 1 << 20;

/// The offsets and leader epochs that a segment's batches must agree with. These values come from
/// outside the segment's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentConstraints<'a> {
    pub(crate) base: Offset,
    /// The base offset of the next segment, if there is one.
    pub(crate) next: Option<Offset>,
    pub(crate) recovery_point: Offset,
    pub(crate) epochs: &'a EpochCache,
}

/// Intact batches that lie one after the other in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IntactRange {
    pub(crate) bytes: Range<u64>,
    pub(crate) offsets: Range<Offset>,
}

/// A range of lost offsets, and the leader epoch of the last intact batch before the range.
pub(crate) type Hole = (Range<Offset>, Option<LeaderEpoch>);

/// The ranges of intact batches in a segment's file, and the ranges of offsets that are lost.
#[derive(Debug, Default)]
pub(crate) struct SegmentAnalysis {
    pub(crate) pieces: Vec<IntactRange>,
    pub(crate) holes: Vec<Hole>,
    /// Whether the leader epoch checkpoint is considered wrong, because two or more consecutive
    /// batches contradict it.
    pub(crate) are_epochs_wrong: bool,
    /// If true, the file is damaged at or above the recovery point, and `pieces` omits everything
    /// after the damage, even intact batches.
    pub(crate) has_cut_tail: bool,
}

/// Batches of one epoch with no gap between their bytes or their offsets. The leader epoch
/// checkpoint has no boundary among them, so a batch with a wrong epoch cannot hide among its
/// neighbours.
#[derive(Clone, Debug)]
struct ContiguousBatches {
    bytes: Range<u64>,
    offsets: Range<Offset>,
    epoch: Option<LeaderEpoch>,
    /// The checkpoint's epoch for the last offset of each batch, which is what a read compares. The
    /// first offset may lie below the log start, where the checkpoint begins.
    epoch_in_checkpoint: Option<LeaderEpoch>,
    is_single: bool,
    /// Whether these batches directly follow zeroed bytes. If so, the zeros may extend into the
    /// first batch's base offset. The CRC would not reveal that, because it does not include the
    /// base offset.
    is_after_zeros: bool,
    /// Whether the offsets of these batches agree with an adjacent batch, the offset index, or the
    /// segment's start or end offset. A valid CRC is not enough, because it does not cover a
    /// batch's base offset.
    is_confirmed: bool,
}

/// Reads a whole segment, and finds its intact batches and its lost offsets. `file` holds the
/// segment's file and the file's size, or is `None` if the file is missing.
pub(crate) fn analyze_segment(
    home: &Arc<SegmentDir>,
    constraints: SegmentConstraints<'_>,
    file: Option<(&dyn File, u64)>,
) -> Result<SegmentAnalysis, ScanError> {
    let mut runs = match file {
        Some((file, size)) => find_contiguous_batches(home, constraints, file, size)?,
        None => Vec::new(),
    };
    confirm_offsets_by_adjacent_batches(&mut runs, constraints);
    let are_epochs_wrong = runs
        .iter()
        .any(|run| !run.is_single && constraints.contradicts_epoch_checkpoint(run));
    let mut kept = Vec::new();
    for run in runs {
        let is_in_other_epoch = !are_epochs_wrong && constraints.contradicts_epoch_checkpoint(&run);
        if !is_in_other_epoch && constraints.are_offsets_possible(&run, kept.last()) {
            push_resolving_conflicts(&mut kept, run);
        }
    }
    Ok(SegmentAnalysis {
        are_epochs_wrong,
        ..find_intact_ranges_and_holes(&kept, constraints, file.map_or(0, |(_, size)| size))
    })
}

fn find_contiguous_batches(
    home: &Arc<SegmentDir>,
    SegmentConstraints {
        base, next, epochs, ..
    }: SegmentConstraints<'_>,
    file: &dyn File,
    size: u64,
) -> Result<Vec<ContiguousBatches>, ScanError> {
    let segment = Arc::new(Segment::new_damaged(base, Arc::clone(home), size));
    let mut index = IndexCursor::new(VisibleSegment {
        segment: &segment,
        size,
        index: None,
    });
    let index_crc = home
        .checksums
        .expected_crc(&FileKind::OffsetIndex.file_name(base));
    // Trust the offset index only if it has a checksum. In that case the loop below skips any batch
    // that contradicts the index.
    let is_index_guarded = index_crc
        .map_err(|source| ScanError::Io {
            position: 0,
            source,
        })?
        .is_some();
    let mut reader = BatchReader::new(file, size, READ_CHUNK_BYTES);
    let mut runs: Vec<ContiguousBatches> = Vec::new();
    let mut exposed = None;
    loop {
        let position = reader.position();
        let header = match reader.next() {
            Ok(Some(batch)) => *batch.header(),
            Ok(None) => return Ok(runs),
            Err(ScanError::Corrupt { .. }) => {
                let resumed = next_intact_batch_position(file, position, size)?.unwrap_or(size);
                exposed = is_preceded_by_zero_bytes(file, resumed)?.then_some(resumed);
                reader.seek(resumed);
                continue;
            }
            Err(error) => return Err(error),
        };
        let bytes = position..reader.position();
        let offsets = header.base_offset()..header.next_offset();
        let epoch = header.leader_epoch();
        let epoch_in_checkpoint = epochs.epoch_for_offset(header.last_offset());
        let is_as_indexed = index
            .last_offset_of_batch_at(position)
            .map(|last| last == header.last_offset());
        if is_index_guarded && is_as_indexed == Some(false) {
            continue;
        }
        // A batch that starts at `next`, the next segment's base offset, always begins a new run of
        // contiguous batches. Batches from that offset on are left over from a truncation. Keeping
        // them in a separate run allows them to be dropped without the earlier batches.
        match runs.last_mut().filter(|_| Some(offsets.start) != next) {
            Some(run)
                if (run.bytes.end, run.offsets.end) == (position, offsets.start)
                    && (run.epoch, run.epoch_in_checkpoint) == (epoch, epoch_in_checkpoint) =>
            {
                (run.bytes.end, run.offsets.end, run.is_single) = (bytes.end, offsets.end, false);
            }
            _ => runs.push(ContiguousBatches {
                bytes,
                offsets,
                epoch,
                epoch_in_checkpoint,
                is_single: true,
                is_after_zeros: exposed == Some(position),
                is_confirmed: is_as_indexed == Some(true),
            }),
        }
    }
}

/// Whether the eight bytes before `position` are zero, as they are at the end of a zeroed sector.
fn is_preceded_by_zero_bytes(file: &dyn File, position: u64) -> Result<bool, ScanError> {
    let mut before = [1; 8];
    file.read_at(&mut before, position.saturating_sub(8))
        .map_err(|source| ScanError::Io { position, source })?;
    Ok(before == [0; 8])
}

/// The file position of the first intact batch after the damaged batch at position `damaged`, or
/// `None` if no intact batch follows.
pub(crate) fn next_intact_batch_position(
    file: &dyn File,
    damaged: u64,
    size: u64,
) -> Result<Option<u64>, ScanError> {
    let is_intact = |position| {
        let mut reader = BatchReader::new(file, size, 0);
        reader.seek(position);
        match reader.next() {
            Ok(batch) => Ok(batch.is_some_and(|batch| is_batch_well_formed(&batch))),
            Err(ScanError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    };
    let mut chunk = vec![0; READ_CHUNK_BYTES];
    let mut start = damaged;
    loop {
        let count = file
            .read_at(&mut chunk, start)
            .map_err(|source| ScanError::Io {
                position: start,
                source,
            })?;
        for (position, bytes) in (start..).zip(chunk[..count].windows(HEADER_SIZE)) {
            let Ok(header) = BatchHeader::decode(bytes) else {
                continue;
            };
            let end = position + header.size() as u64;
            if position == damaged {
                // First try to skip the damaged batch by its length field. A bytewise search could
                // mistake a record's value for a batch.
                if end == size {
                    return Ok(None);
                }
                if end < size && is_intact(end)? {
                    return Ok(Some(end));
                }
            } else if end <= size && is_header_plausible(&header) && is_intact(position)? {
                return Ok(Some(position));
            }
        }
        if count < READ_CHUNK_BYTES {
            return Ok(None);
        }
        start += (READ_CHUNK_BYTES - HEADER_SIZE + 1) as u64;
    }
}

/// Whether the header's fields have plausible values. Random bytes almost never pass, so the search
/// for a batch computes few CRCs.
fn is_header_plausible(header: &BatchHeader) -> bool {
    let is_counted =
        (0..=i64::from(header.last_offset_delta()) + 1).contains(&header.record_count().into());
    is_counted && header.attributes().bits() >> 7 == 0 && header.base_offset().get() >> 56 == 0
}

fn is_batch_well_formed(batch: &BatchView<'_>) -> bool {
    LogOrder::new(Offset::ZERO, None).check(batch).is_ok()
}

fn confirm_offsets_by_adjacent_batches(
    runs: &mut [ContiguousBatches],
    constraints: SegmentConstraints<'_>,
) {
    let end = constraints.next.unwrap_or(constraints.recovery_point);
    for at in 0..runs.len() {
        let run = &runs[at];
        let start_before = at
            .checked_sub(1)
            .map_or(constraints.base, |before| runs[before].offsets.end);
        let end_after = runs.get(at + 1).map_or(end, |after| after.offsets.start);
        runs[at].is_confirmed = run.is_confirmed
            || !run.is_single
            || (run.offsets.start == start_before && !run.is_after_zeros)
            || run.offsets.end == end_after;
    }
}

impl SegmentConstraints<'_> {
    fn contradicts_epoch_checkpoint(&self, run: &ContiguousBatches) -> bool {
        // The checkpoint is reliable only below the recovery point.
        let known = run
            .epoch_in_checkpoint
            .filter(|_| run.offsets.start < self.recovery_point);
        known.is_some() && known != run.epoch
    }

    /// Whether the offsets of the batches in `run` are plausible for this segment. `before` is the
    /// last run that was accepted.
    fn are_offsets_possible(
        &self,
        run: &ContiguousBatches,
        before: Option<&ContiguousBatches>,
    ) -> bool {
        let is_inside =
            run.offsets.start >= self.base && self.next.is_none_or(|next| run.offsets.end <= next);
        // In the last segment, some batch must end exactly at the recovery point. If the previous
        // batch ends below that point and the very next one ends above it, the latter probably has
        // a damaged base offset.
        let (position, offset) = before.map_or((0, self.base), |before| {
            (before.bytes.end, before.offsets.end)
        });
        let jumps = self.next.is_none()
            && position == run.bytes.start
            && offset < self.recovery_point
            && self.recovery_point < run.offsets.end;
        is_inside && (run.is_confirmed || !(jumps || run.is_after_zeros))
    }
}

/// Appends `run`, a sequence of contiguous batches, to `kept`. If `run` conflicts with the last run
/// in `kept`, at least one of the two is dropped:
///
/// - If their offsets overlap, a run survives only if other evidence, such as the offset index,
///   confirms its offsets (`is_confirmed`). If both runs are confirmed, the earlier one wins.
/// - If they do not overlap but the leader epoch decreases, the earlier run wins, unless it is a
///   single batch.
fn push_resolving_conflicts(kept: &mut Vec<ContiguousBatches>, run: ContiguousBatches) {
    while let Some(last) = kept.last() {
        let overlaps = run.offsets.start < last.offsets.end;
        if !overlaps && last.epoch <= run.epoch {
            break;
        }
        let is_last_right = if overlaps {
            last.is_confirmed
        } else {
            !last.is_single
        };
        if is_last_right {
            return;
        }
        kept.pop();
        if overlaps && !run.is_confirmed {
            return;
        }
    }
    kept.push(run);
}

fn find_intact_ranges_and_holes(
    runs: &[ContiguousBatches],
    constraints: SegmentConstraints<'_>,
    size: u64,
) -> SegmentAnalysis {
    let mut contents = SegmentAnalysis::default();
    let mut position = 0;
    let mut offset = constraints.base;
    let mut epoch = None;
    for run in runs {
        let follows = run.bytes.start == position;
        if !follows && offset >= constraints.recovery_point {
            contents.has_cut_tail = true;
            return contents;
        }
        if !follows && offset < run.offsets.start {
            contents.holes.push((offset..run.offsets.start, epoch));
        }
        match contents.pieces.last_mut() {
            Some(piece) if follows => {
                (piece.bytes.end, piece.offsets.end) = (run.bytes.end, run.offsets.end);
            }
            _ => {
                let start = if follows { offset } else { run.offsets.start };
                contents.pieces.push(IntactRange {
                    bytes: run.bytes.clone(),
                    offsets: start..run.offsets.end,
                });
            }
        }
        (position, offset, epoch) = (run.bytes.end, run.offsets.end, run.epoch);
    }
    let end = constraints.next.unwrap_or(constraints.recovery_point);
    if offset < end && offset < constraints.recovery_point {
        contents.holes.push((offset..end, epoch));
    }
    contents.has_cut_tail =
        constraints.next.is_none() && position < size && offset >= constraints.recovery_point;
    contents
}
