//! Loads a log that was closed cleanly.
//!
//! Loading does not scan the whole log. To detect a missing or shortened segment, it reads the
//! batches after each segment's last index entry. It reads further batches if it must rebuild
//! indexes, leader epochs or the producer state.

use std::sync::Arc;

use super::epochs::LoadedEpochs;
use super::leftovers::{self, LogFileListing};
use super::{
    Fault, FileKind, LoadedLog, LogContext, LogState, Offset, OpenError, ReadError, epochs,
};
use crate::epoch_cache::EpochCache;
use crate::fs::{File, OpenMode};
use crate::index::{INDEX_BYTES_MAX, IndexEntry, OffsetEntry, SegmentIndex};
use crate::log::rebuild::rebuild_producers;
use crate::log::{ActiveSegmentState, Transactions, add_batch_to_index, files, index_limits};
use crate::producer_state::ProducerStates;
use crate::segment::checked::VerifyingBatchReader;
use crate::segment::scan::{HeaderScan, ScanError, first_batch_max_timestamp};
use crate::segment::{Segment, write_index_files};
use crate::view::LogView;

/// Loads a cleanly closed log. Returns `None` if its files do not match the recorded `state`, in
/// which case the log needs recovery.
pub(crate) fn load(context: &LogContext, state: &LogState) -> Result<Option<LoadedLog>, OpenError> {
    let Some(mut found) = load_segments(context, state)? else {
        return Ok(None);
    };
    let active_size = found.active.size;
    let size_of = |segment: &Arc<Segment>| segment.sealed_size().unwrap_or(active_size);
    let sizes = found.segments.iter();
    let sizes = sizes.map(|segment| (segment.base(), size_of(segment)));
    let log_start = found.log_start;
    let LoadedEpochs { mut all, written } = epochs::load_or_rebuild(context, log_start, sizes)?;
    all.truncate_from_end(state.log_end.next());
    all.truncate_from_start(log_start);
    // If the latest leader epoch has no records yet, it can be missing from the checkpoint file.
    // Restore it from `state`.
    if let Some(last) = state.last_epoch
        && all.latest().is_none_or(|latest| latest.epoch < last)
    {
        all.assign(last, state.log_end);
    }
    found.epochs = all;
    found.written_epochs = written;
    check_segment_end_offsets(&found.view())?;
    // Drop the checksums of segments that no longer exist. Do this after
    // `check_segment_end_offsets`: if that check detects a lost segment, the repair needs the
    // checksum entries to find the segment's indexes.
    let has_segment = |base| {
        found
            .segments
            .binary_search_by_key(&base, |segment| segment.base())
            .is_ok()
    };
    let checksums = &context.home.checksums;
    let mut gone = checksums.file_names().map_err(Fault::from_io_error)?;
    gone.retain(|name| FileKind::parse_file_name(name).is_some_and(|(base, _)| !has_segment(base)));
    checksums
        .remove_entries_from_memory(gone)
        .map_err(Fault::from_io_error)?;
    let rebuilt = rebuild_producers(
        &found.view(),
        &context.home,
        context.expiry,
        context.config.producers.expiry,
    )?;
    found.producers = rebuilt.producers;
    found.transactions = rebuilt.transactions;
    found.replayed_from = rebuilt.replayed_from;
    Ok(Some(found))
}

/// Loads the segments of a cleanly closed log. Unlike [`load`], this leaves the leader epochs and
/// the producer state empty.
pub(crate) fn load_segments(
    context: &LogContext,
    state: &LogState,
) -> Result<Option<LoadedLog>, OpenError> {
    super::verify_or_restore_partition_metadata(context)?;
    let listing = leftovers::clean_up_and_list_files(&context.home)?;
    let Some((sealed, active)) = find_segment_files(context, state, &listing)? else {
        return Ok(None);
    };
    let first = sealed.first().map_or(state.active_base, |(base, _)| *base);
    if sealed.is_empty() && active.is_none() {
        // Create an empty segment file. Its name holds its base offset, so the log end offset is
        // still known if the directory's journal, which `state` comes from, is lost.
        files::ensure_sole_segment_has_file(&context.home, 1, state.active_base)?;
    }
    let mut segments = Vec::with_capacity(sealed.len() + 1);
    // A crash during retention can leave segments below the log start. They are loaded too, and the
    // next retention pass deletes them.
    for (base, size) in sealed {
        let is_indexed = listing.has_file(base, FileKind::OffsetIndex)
            && listing.has_file(base, FileKind::TimeIndex);
        if !is_indexed {
            match rebuild_index(context, base, size) {
                // The first lookup asks for the index again, and scans the segment until it exists.
                Err(OpenError::DiskFull) if context.is_disk_full => {}
                rebuilt => rebuilt?,
            }
        }
        let home = Arc::clone(&context.home);
        segments.push(Arc::new(
            Segment::new_sealed_detecting_placeholder(base, home, size)
                .map_err(Fault::from_io_error)?,
        ));
    }
    let segment_state = load_active_segment_state(context, state, active.as_ref())?;
    let home = Arc::clone(&context.home);
    segments.push(Arc::new(Segment::new_unsealed(
        state.active_base,
        home,
        active,
    )));
    Ok(Some(LoadedLog {
        log_start: first.max(state.log_start).min(state.log_end),
        log_end: state.log_end,
        segments,
        active: segment_state,
        epochs: EpochCache::new(),
        written_epochs: EpochCache::new(),
        producers: ProducerStates::new(state.log_end),
        replayed_from: state.log_end,
        transactions: Transactions::default(),
        set_aside: listing.set_aside,
    }))
}

/// Checks that each segment ends at the next segment's base offset, and the last segment at the log
/// end. Skips the segments that lie entirely below the log start.
fn check_segment_end_offsets(view: &LogView) -> Result<(), ReadError> {
    for at in view.index_of_segment_containing(view.log_start)..view.segments.len() {
        let Some(segment) = view.segment_at_index(at) else {
            continue;
        };
        let base = segment.base();
        let end = view.segment_end_offset(at);
        let checked = if segment.index.is_none() {
            let found = read_sealed_end_offset(segment.segment, segment.size);
            found.and_then(|found| {
                if found == end {
                    Ok(())
                } else {
                    Err(ScanError::Corrupt {
                        position: segment.size,
                    })
                }
            })
        } else if segment.size > 0 {
            // Verify the last batches of the active segment. Their headers were used to rebuild the
            // in-memory index, but have not been checked for damage yet.
            segment.file().and_then(|file| {
                let mut reader = VerifyingBatchReader::new(
                    view.expected_segment_contents(at, segment),
                    file,
                    segment.boundary_at_or_before(end),
                    16 << 10,
                );
                while reader.verify_and_skip_batch()? {}
                Ok(())
            })
        } else {
            Ok(())
        };
        checked.map_err(|source| ReadError::Segment { base, source })?;
    }
    Ok(())
}

/// The offset after a sealed segment's last batch. The scan starts at the last index entry, if
/// there is one. No file is left open.
fn read_sealed_end_offset(segment: &Segment, size: u64) -> Result<Offset, ScanError> {
    let open = |kind| segment.home().fs.open(&segment.path(kind), OpenMode::Read);
    let last_entry = || {
        let index = open(FileKind::OffsetIndex).ok()?;
        let mut bytes = [0; OffsetEntry::SIZE];
        index
            .read_at(
                &mut bytes,
                index
                    .stat()
                    .ok()?
                    .len
                    .checked_sub(OffsetEntry::SIZE as u64)?,
            )
            .ok()?;
        OffsetEntry::decode(segment.base(), &bytes)
            .map(|entry| u64::from(entry.position))
            .filter(|position| *position < size)
    };
    let file = open(FileKind::Log).map_err(|source| ScanError::Io {
        position: 0,
        source,
    })?;
    let mut headers = HeaderScan::new(&*file, last_entry().unwrap_or(0), size);
    let mut end = segment.base();
    while let Some((_, header)) = headers.next()? {
        end = header.next_offset();
    }
    Ok(end)
}

type SegmentFiles = (Vec<(Offset, u64)>, Option<Arc<dyn File>>);

/// Returns the base offset and size of each sealed segment, and the active segment's file if it
/// exists. Returns `None` if the files do not match the recorded `state`.
fn find_segment_files(
    context: &LogContext,
    state: &LogState,
    listing: &LogFileListing,
) -> Result<Option<SegmentFiles>, OpenError> {
    let mut sealed = Vec::with_capacity(listing.bases.len());
    let mut active = None;
    for base in &listing.bases {
        let path = context.home.path(*base, FileKind::Log);
        let mode = if *base == state.active_base {
            OpenMode::Existing
        } else {
            OpenMode::Read
        };
        let file = context
            .home
            .fs
            .open(&path, mode)
            .map_err(Fault::from_io_error)?;
        let size = file.stat().map_err(Fault::from_io_error)?.len;
        match base.cmp(&state.active_base) {
            std::cmp::Ordering::Less => sealed.push((*base, size)),
            std::cmp::Ordering::Equal if size == state.active_size => active = Some(file),
            // The active segment has an unexpected size, or a later segment exists. `state` may be
            // stale after a power failure, so the log needs recovery.
            _ => return Ok(None),
        }
    }
    let first = sealed.first().map_or(state.active_base, |(base, _)| *base);
    if (active.is_none() && state.active_size > 0) || first > state.log_start {
        return Ok(None);
    }
    Ok(Some((sealed, active)))
}

pub(super) fn rebuild_index(
    context: &LogContext,
    base: Offset,
    size: u64,
) -> Result<(), OpenError> {
    let path = context.home.path(base, FileKind::Log);
    let file = context
        .home
        .fs
        .open(&path, OpenMode::Read)
        .map_err(Fault::from_io_error)?;
    let mut segment_state = ActiveSegmentState::new(base, &context.config.segment);
    add_batches_to_index(&mut segment_state, &*file, base, size, None)?;
    // `add_batches_to_index` added the entries in ascending order, so closing the index cannot
    // fail.
    let _ = segment_state.index.close();
    write_index_files(&context.home, base, &segment_state.index)?;
    Ok(())
}

/// Rebuilds the writer's state of the active segment from its index files, and from the batches
/// after the last index entry.
fn load_active_segment_state(
    context: &LogContext,
    state: &LogState,
    file: Option<&Arc<dyn File>>,
) -> Result<ActiveSegmentState, OpenError> {
    let base = state.active_base;
    let mut segment_state = ActiveSegmentState::new(base, &context.config.segment);
    segment_state.created = Some(context.now);
    let Some(file) = file else {
        return Ok(segment_state);
    };
    if let Some(index) = read_index(context, base, state.active_size) {
        segment_state.index = index;
    }
    let indexed = segment_state.index.offsets().last();
    add_batches_to_index(
        &mut segment_state,
        &**file,
        base,
        state.active_size,
        indexed,
    )?;
    let first = first_batch_max_timestamp(&**file, state.active_size);
    segment_state.first_timestamp = first.map_err(|source| ReadError::Segment { base, source })?;
    segment_state.created = Some(
        segment_state
            .first_timestamp
            .map_or(context.now, |first| first.min(context.now)),
    );
    Ok(segment_state)
}

fn read_index(context: &LogContext, base: Offset, size: u64) -> Option<SegmentIndex> {
    let read = |kind: FileKind| {
        context
            .home
            .checksums
            .read_verified(&kind.file_name(base), INDEX_BYTES_MAX)
            .ok()
    };
    let offsets = read(FileKind::OffsetIndex)?;
    let times = read(FileKind::TimeIndex)?;
    let limits = index_limits(&context.config.segment);
    let index = SegmentIndex::from_bytes(base, limits, &offsets, &times).ok()?;
    let is_within = index
        .offsets()
        .last()
        .is_none_or(|last| u64::from(last.position) < size);
    is_within.then_some(index)
}

fn add_batches_to_index(
    segment_state: &mut ActiveSegmentState,
    file: &dyn File,
    base: Offset,
    size: u64,
    indexed: Option<OffsetEntry>,
) -> Result<(), OpenError> {
    let fault = |source| ReadError::Segment { base, source };
    let from = indexed.map_or(0, |entry| u64::from(entry.position));
    let mut scan = HeaderScan::new(file, from, size);
    let mut next = base;
    while let Some((position, header)) = scan.next().map_err(fault)? {
        // Invariant S9: reject an out-of-order base offset before it gets into the index, because
        // the repair of a segment trusts the index.
        if header.base_offset() < next {
            return Err(fault(ScanError::Corrupt { position }).into());
        }
        next = header.next_offset();
        add_batch_to_index(&mut segment_state.index, indexed, &header, position);
    }
    segment_state.size = size;
    Ok(())
}
