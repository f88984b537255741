//! Repairs a damaged segment of a closed log. The intact batches become new segments. Lost offsets
//! (holes) are covered by *placeholders*, which are segments with a single empty batch.
//!
//! - Invariant S10: the log keeps its end offset and its leader epochs, and no intact batch below
//!   the recovery point is dropped.
//! - Invariant S5: the damaged file is not modified. After its intact batches are copied, it is
//!   renamed with the suffix `.aside`.
//! - The new files are put in place in descending offset order. If a crash interrupts the repair,
//!   the damaged file overlaps the new files, so the next recovery repairs it again.

use std::ops::Range;

use super::intact::{self, Hole, IntactRange, SegmentAnalysis, SegmentConstraints};
use super::write_back::{is_intact_on_disk, verify_batches};
use super::{
    Fault, FileKind, LeaderEpoch, LogContext, LogState, Offset, OpenError, ReadError, SegmentDir,
    epochs, leftovers, load, open_segment_if_exists,
};
use crate::batch::{HEADER_SIZE, OFFSETS_PER_BATCH_MAX, encode_lost_records_placeholder};
use crate::compact::swap::SWAP_SUFFIX;
use crate::epoch_cache::EpochCache;
use crate::fs::{File, OpenMode, write_all_at};
use crate::log::files::ignore_missing;
use crate::log::{aborted_files, aside};
use crate::segment::replace_small_file;
use crate::time::WallMillis;

/// How often a salvage is tried if the file keeps changing between its analysis and its copy.
const ATTEMPTS_MAX: u32 = 5;

/// The contents of a new segment: either bytes copied from the damaged file, or a placeholder for
/// lost offsets.
enum ReplacementSegment<'a> {
    Copy(&'a dyn File, Range<u64>),
    Hole(Range<Offset>, Option<LeaderEpoch>),
}

impl ReplacementSegment<'_> {
    fn size(&self) -> u64 {
        match self {
            Self::Copy(_, bytes) => bytes.end - bytes.start,
            Self::Hole(..) => HEADER_SIZE as u64,
        }
    }
}

/// Repairs the damaged or missing segment at `base`: keeps its intact batches, covers lost offsets
/// with empty batches, and rebuilds the indexes.
///
/// A batch may be intact only in the page cache. If the kernel drops its page before the batch is
/// copied, the copy is discarded and the segment is analysed again.
pub(super) fn salvage_segment(
    context: &LogContext,
    state: &LogState,
    base: Offset,
) -> Result<(), OpenError> {
    for _ in 1..ATTEMPTS_MAX {
        match try_salvage(context, state, base) {
            Err(error) if error.damaged_segment_base_offset() == Some(base) => {}
            outcome => return outcome,
        }
    }
    try_salvage(context, state, base)
}

fn try_salvage(context: &LogContext, state: &LogState, base: Offset) -> Result<(), OpenError> {
    let home = &context.home;
    let next = leftovers::clean_up_and_list_files(home)?
        .bases
        .into_iter()
        .find(|other| *other > base);
    let file = open_segment_if_exists(home, base)?;
    let stat = file
        .as_ref()
        .map(|file| file.stat())
        .transpose()
        .map_err(Fault::from_io_error)?;
    let size = stat.map_or(0, |stat| stat.len);
    let mut epochs = epochs::read_checkpoint(home)?;
    let constraints = SegmentConstraints {
        base,
        next,
        recovery_point: state.recovery_point,
        epochs: &epochs,
    };
    let contents =
        intact::analyze_segment(home, constraints, file.as_deref().map(|file| (file, size)));
    let SegmentAnalysis {
        pieces,
        holes,
        are_epochs_wrong,
        has_cut_tail,
    } = contents.map_err(|source| ReadError::Segment { base, source })?;
    context.mark_in_doubt_if(has_cut_tail)?;
    if are_epochs_wrong {
        epochs::remove_checkpoint(home)?;
        epochs.clear();
    }
    // Keep the file if all its batches are intact. The reads above may have come from the page
    // cache, so check the bytes on disk too. If the disk has different bytes, the file is rewritten
    // from the page cache.
    let is_whole = matches!(&pieces[..], [IntactRange { bytes, .. }] if *bytes == (0..size))
        && is_intact_on_disk(&*home.fs, &home.path(base, FileKind::Log), 0..size)?;
    let copies = pieces.iter().filter(|_| !is_whole).zip(file.iter().cycle());
    let mut parts: Vec<_> = copies
        .map(|(piece, file)| {
            (
                piece.offsets.start,
                ReplacementSegment::Copy(&**file, piece.bytes.clone()),
            )
        })
        .collect();
    for hole in &holes {
        let lost = hole.0.start.max(state.log_start)..hole.0.end;
        if !lost.is_empty() {
            tracing::error!(
                dir = %home.dir.display(),
                first = %lost.start,
                last = lost.end.get() - 1,
                "records are damaged or missing in this replica"
            );
        }
        parts.extend(plan_placeholder_segments(hole, &epochs));
    }
    let end = pieces.last().map_or(base, |piece| piece.offsets.end);
    if let Some((hole, _)) = holes
        .last()
        .filter(|(hole, _)| next.is_none() && hole.end > end)
    {
        // The last records of the log are lost. A placeholder segment stands in for them, but
        // cannot be appended to, so create an empty active segment after it.
        home.fs
            .open(&home.path(hole.end, FileKind::Log), OpenMode::Create)
            .map_err(Fault::from_io_error)?;
    }
    let modified = match stat {
        Some(stat) => stat.modified,
        None => segment_modified_time(home, next)?.unwrap_or(context.now),
    };
    let replaced = (!is_whole && size > 0).then_some(context.now);
    let mut sizes: Vec<_> = parts
        .iter()
        .map(|(start, part)| (*start, part.size()))
        .collect();
    sizes.extend(is_whole.then_some((base, size)));
    // A range of lost offsets at the segment's end may span later segments whose `.log` files are
    // missing. Merge the transaction indexes for the whole range, so that its aborted transactions
    // stay known.
    let last_hole = holes
        .last()
        .map(|(hole, _)| hole.clone())
        .filter(|hole| hole.start >= end);
    let aborted = last_hole
        .map(|hole| aborted_files::merge_indexes(home, hole))
        .transpose()
        .map_err(Fault::from_io_error)?
        .flatten();
    replace_damaged_segment(
        home,
        base..end,
        aborted.as_deref(),
        parts,
        modified,
        replaced,
    )?;
    for (start, size) in sizes {
        load::rebuild_index(context, start, size)?;
    }
    if is_whole {
        tracing::info!(dir = %home.dir.display(), %base, "the segment's records are intact, and its indexes are rebuilt");
    }
    Ok(())
}

/// The modification time of the segment at `base`, if that segment exists. Replacement segments
/// inherit this time, because retention uses it for a segment that has no record timestamps.
pub(super) fn segment_modified_time(
    home: &SegmentDir,
    base: Option<Offset>,
) -> Result<Option<WallMillis>, Fault> {
    let file = base
        .map(|base| open_segment_if_exists(home, base))
        .transpose()?
        .flatten();
    file.map(|file| Ok(file.stat().map_err(Fault::from_io_error)?.modified))
        .transpose()
}

/// Plans the segments that stand in for a range of lost offsets. Each holds one empty batch. The
/// range is split where the leader epoch changes, so that the epochs can still be rebuilt from the
/// batches.
fn plan_placeholder_segments<'a>(
    hole: &Hole,
    epochs: &EpochCache,
) -> Vec<(Offset, ReplacementSegment<'a>)> {
    let (offsets, before) = hole;
    let mut parts = Vec::new();
    let mut start = offsets.start;
    while start < offsets.end {
        // End this placeholder segment where the next leader epoch starts, but ignore the log's
        // first epoch. That epoch's start offset moves with the log start, so it may lie in the
        // middle of a lost batch. The batch would then span two `Hole` segments, and could not be
        // restored from another replica.
        let next_epoch = epochs
            .entries()
            .iter()
            .skip(1)
            .map(|entry| entry.start)
            .find(|next| *next > start);
        let end = offsets
            .end
            .min(start.saturating_add(OFFSETS_PER_BATCH_MAX))
            .min(next_epoch.unwrap_or(Offset::MAX));
        // Without the checkpoint, any later epoch may have begun among the lost records.
        let known = epochs.epoch_for_offset(end.saturating_sub(1));
        let epoch = known.and_then(|_| known.max(*before));
        parts.push((start, ReplacementSegment::Hole(start..end, epoch)));
        start = end;
    }
    parts
}

/// Writes `parts` as the new segments that replace a damaged segment.
///
/// - `intact` runs from the damaged segment's base offset to the end of its last intact batch.
/// - `aborted` is the transaction index for the offsets after `intact`, if known.
/// - If `replaced` is set, the damaged file is kept as an `.aside` file with that timestamp in its
///   name.
fn replace_damaged_segment(
    home: &SegmentDir,
    intact: Range<Offset>,
    aborted: Option<&[u8]>,
    mut parts: Vec<(Offset, ReplacementSegment<'_>)>,
    modified: WallMillis,
    replaced: Option<WallMillis>,
) -> Result<(), OpenError> {
    let sync_names = || {
        home.fs
            .sync_dir(&home.dir)
            .map_err(Fault::from_sync_dir_error)
    };
    let base = intact.start;
    let path = home.path(base, FileKind::Log);
    let swap = path.with_added_extension(SWAP_SUFFIX);
    parts.sort_by_key(|(start, _)| std::cmp::Reverse(*start));
    for (start, part) in &parts {
        if *start >= intact.end {
            reset_index_files(home, *start, aborted)?;
        } else if *start != base {
            prepare_indexes_for_split(home, base, *start)?;
        }
        // Sync the directory before creating this segment, so that the segment cannot survive a
        // crash without the files written before it. Those are its transaction index and the new
        // segments with higher offsets, as this loop runs from the highest offset down.
        sync_names()?;
        let name = if *start == base {
            swap.clone()
        } else {
            home.path(*start, FileKind::Log)
        };
        write_segment(home, &name, modified, |file| match part {
            ReplacementSegment::Copy(from, bytes) => {
                aside::copy_range_and_sync(*from, bytes.clone(), file)?;
                verify_batches(file, base, 0..part.size(), |_| Ok(()))
            }
            ReplacementSegment::Hole(offsets, epoch) => {
                let placeholder = encode_lost_records_placeholder(offsets, *epoch);
                Ok(write_all_at(file, &placeholder, 0).map_err(Fault::from_io_error)?)
            }
        })?;
    }
    remove_offset_and_time_indexes(home, base)?;
    sync_names()?;
    let has_first = parts.last().is_some_and(|(start, _)| *start == base);
    if let Some(now) = replaced {
        aside::rename_segment(home, base, now)?;
        if !has_first {
            // Nothing of the segment is left. Keep an empty file, because its name records the log
            // end.
            home.fs
                .open(&path, OpenMode::Create)
                .map_err(Fault::from_io_error)?;
        }
    }
    if has_first {
        home.fs.rename(&swap, &path).map_err(Fault::from_io_error)?;
    }
    Ok(sync_names()?)
}

/// Writes a log file under a temporary name, syncs it, and gives it the name `path`.
pub(super) fn write_segment<E: From<Fault>>(
    home: &SegmentDir,
    path: &std::path::Path,
    modified: WallMillis,
    fill: impl FnOnce(&dyn File) -> Result<(), E>,
) -> Result<(), E> {
    let temporary = path.with_added_extension("tmp");
    let file = home
        .fs
        .open(&temporary, OpenMode::Create)
        .map_err(Fault::from_io_error)?;
    file.set_len(0).map_err(Fault::from_io_error)?;
    fill(&*file).inspect_err(|_| {
        // A partial file would keep the last free blocks of a full disk.
        let _ = home.fs.remove(&temporary);
    })?;
    file.set_modified(modified).map_err(Fault::from_io_error)?;
    file.sync().map_err(Fault::Sync)?;
    let renamed = home.fs.rename(&temporary, path);
    Ok(renamed.map_err(Fault::from_io_error)?)
}

/// Prepares the index files for a new segment with the base offset `start`, which is split off the
/// segment at `base`. The new segment gets a copy of the whole transaction index. That is harmless,
/// because a segment ignores the entries outside its own offsets.
pub(super) fn prepare_indexes_for_split(
    home: &SegmentDir,
    base: Offset,
    start: Offset,
) -> Result<(), Fault> {
    let aborted = aborted_files::read_index(home, base).map_err(Fault::from_io_error)?;
    reset_index_files(home, start, aborted.as_deref())
}

fn reset_index_files(
    home: &SegmentDir,
    start: Offset,
    aborted: Option<&[u8]>,
) -> Result<(), Fault> {
    remove_offset_and_time_indexes(home, start)?;
    match aborted {
        Some(bytes) => replace_small_file(home, start, FileKind::TransactionIndex, bytes),
        None => remove_if_exists(home, start, FileKind::TransactionIndex),
    }
}

pub(super) fn remove_offset_and_time_indexes(home: &SegmentDir, base: Offset) -> Result<(), Fault> {
    remove_if_exists(home, base, FileKind::OffsetIndex)?;
    remove_if_exists(home, base, FileKind::TimeIndex)
}

fn remove_if_exists(home: &SegmentDir, base: Offset, kind: FileKind) -> Result<(), Fault> {
    ignore_missing(home.fs.remove(&home.path(base, kind))).map_err(Fault::from_io_error)
}
