//! Reads and writes a log's `.txnindex` files, which list its aborted transactions. The functions
//! here block on the disk, so the threads that serve requests must not call them.
//!
//! - These files must be durable before a producer snapshot is written. The snapshot does not
//!   include aborted transactions, and recovery normally replays only the log after the snapshot.
//! - Invariant S8: a log with aborted transactions is marked by an empty flag file,
//!   [`FLAG_FILE_NAME`]. In such a log, even a segment without aborts gets a `.txnindex` file, so
//!   that recovery can detect a lost one.
//! - The flag file is listed in the `checksums` file, so that recovery can detect its loss too.
//! - Recovery replays the whole log if a `.txnindex` file is lost or damaged, or if the flag file
//!   is lost.

use std::io;

use super::files::ignore_missing;
use crate::checksums::is_corruption_error;
use crate::directory::{Fault, replace_file_atomically};
use crate::fs::OpenMode;
use crate::ids::Offset;
use crate::index::{AbortedTransaction, AbortedTxnIndex};
use crate::segment::{FileKind, SegmentDir, replace_small_file};
use crate::view::LogView;

/// An empty file whose presence shows that the log has aborted transactions.
pub(crate) const FLAG_FILE_NAME: &str = "has-aborted-transactions";
/// The size limit for reading a transaction index. It equals the maximum segment size. An index
/// cannot be larger than that, because each entry is smaller than the abort marker that it
/// describes.
const FILE_BYTES_MAX: u64 = 1 << 31;

/// Where the last call of [`save_indexes_incrementally`] stopped, so that the next call can
/// continue there. `end` was the log end offset, and `generation` was the number of times that the
/// log had been truncated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexSaveProgress {
    generation: u64,
    end: Offset,
}

fn has_flag_file(home: &SegmentDir) -> io::Result<bool> {
    match home.fs.open(&home.dir.join(FLAG_FILE_NAME), OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        opened => opened.map(|_| true),
    }
}

/// Reads the transaction index of the segment at `base`. Returns `None` if the file is missing or
/// does not match its checksum.
pub(crate) fn read_index(home: &SegmentDir, base: Offset) -> io::Result<Option<Vec<u8>>> {
    match home
        .checksums
        .read_verified(&FileKind::TransactionIndex.file_name(base), FILE_BYTES_MAX)
    {
        Err(error) if error.kind() == io::ErrorKind::NotFound || is_corruption_error(&error) => {
            Ok(None)
        }
        bytes => bytes.map(Some),
    }
}

/// Merges the transaction indexes of the segments that held `offsets` into one encoded index. Does
/// not read the segments' `.log` files, so it works even if they are lost. Returns `None` if a
/// needed index is missing or damaged.
pub(crate) fn merge_indexes(
    home: &SegmentDir,
    offsets: std::ops::Range<Offset>,
) -> io::Result<Option<Vec<u8>>> {
    let names = home.checksums.file_names()?;
    let files = names
        .iter()
        .filter_map(|name| FileKind::parse_file_name(name));
    let mut bases: Vec<_> = files
        .filter(|(base, kind)| *kind == FileKind::TransactionIndex && *base < offsets.end)
        .map(|(base, _)| base)
        .collect();
    let Some(first) = bases.iter().rposition(|base| *base <= offsets.start) else {
        return Ok(None);
    };
    bases.push(offsets.end);
    let mut all = Vec::new();
    for segment in bases[first..].windows(2) {
        let Some(entries) =
            read_index(home, segment[0])?.and_then(|bytes| AbortedTransaction::decode_all(&bytes))
        else {
            return Ok(None);
        };
        all.extend(
            entries
                .into_iter()
                .filter(|entry| (segment[0]..segment[1]).contains(&entry.last_offset)),
        );
    }
    Ok(Some(AbortedTransaction::encode_all(all.into_iter())))
}

/// The base and end offset of each segment, starting with the segment that contains the offset
/// `from`. Clips the ranges at `end`, and skips empty ranges.
fn segment_offset_ranges(
    view: &LogView,
    from: Offset,
    end: Offset,
) -> impl Iterator<Item = (Offset, Offset)> {
    let all = view
        .segments
        .iter()
        .enumerate()
        .skip(view.index_of_segment_containing(from));
    let all = all.map(move |(at, segment)| (segment.base(), view.segment_end_offset(at).min(end)));
    all.filter(|(base, end)| base < end)
}

/// Whether the log has an aborted transaction, according to either `view` or the flag file on disk.
pub(super) fn has_aborted_transactions(home: &SegmentDir, view: &LogView) -> Result<bool, Fault> {
    Ok(!view.transactions.aborted.is_empty()
        || has_flag_file(home).map_err(Fault::from_io_error)?)
}

/// Durably writes the aborted transactions of `view` to the index files in `home`.
pub(crate) fn save(home: &SegmentDir, view: &LogView) -> Result<(), Fault> {
    save_indexes_from_offset(home, view, Offset::ZERO)
}

/// Saves the segments' transaction indexes like [`save`], but skips the indexes that an earlier
/// call has saved completely. If the log was truncated since that call, nothing is skipped.
/// Compaction needs no special handling, because the cleaner writes a new index for each segment
/// that it rewrites.
pub(super) fn save_indexes_incrementally(home: &SegmentDir, view: &LogView) -> Result<(), Fault> {
    let saved = home.aborted_saved.lock().take();
    let from = match saved.filter(|saved| saved.generation == view.generation) {
        Some(saved) if has_flag_file(home).map_err(Fault::from_io_error)? => saved.end,
        _ => Offset::ZERO,
    };
    save_indexes_from_offset(home, view, from)?;
    *home.aborted_saved.lock() =
        (!view.transactions.aborted.is_empty()).then_some(IndexSaveProgress {
            generation: view.generation,
            end: view.log_end,
        });
    Ok(())
}

fn save_indexes_from_offset(home: &SegmentDir, view: &LogView, from: Offset) -> Result<(), Fault> {
    let aborted = &view.transactions.aborted;
    let flag = home.dir.join(FLAG_FILE_NAME);
    if aborted.is_empty() {
        home.checksums.remove_entry(FLAG_FILE_NAME)?;
        return ignore_missing(home.fs.remove(&flag)).map_err(Fault::from_io_error);
    }
    let mut files = vec![(FLAG_FILE_NAME.to_owned(), Vec::new())];
    for (base, end) in segment_offset_ranges(view, from, view.log_end) {
        let bytes = AbortedTransaction::encode_all(aborted.aborted_in_range(base, end));
        if read_index(home, base)
            .map_err(Fault::from_io_error)?
            .as_ref()
            != Some(&bytes)
        {
            replace_file_atomically(
                &*home.fs,
                &home.path(base, FileKind::TransactionIndex),
                &bytes,
            )?;
        }
        files.push((FileKind::TransactionIndex.file_name(base), bytes));
    }
    if !has_flag_file(home).map_err(Fault::from_io_error)? {
        replace_file_atomically(&*home.fs, &flag, &[])?;
    }
    let files: Vec<_> = files
        .iter()
        .map(|(name, bytes)| (name.as_str(), bytes.as_slice()))
        .collect();
    home.checksums.record_checksums_of_files(&files)?;
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)
}

/// Writes the transaction index of a newly compacted segment, if the log has aborted transactions.
/// The index is empty, because compaction removes aborted records.
pub(crate) fn save_empty_index_if_needed(home: &SegmentDir, base: Offset) -> Result<(), Fault> {
    if has_flag_file(home).map_err(Fault::from_io_error)? {
        replace_small_file(home, base, FileKind::TransactionIndex, &[])?;
    }
    Ok(())
}

/// Loads the aborted transactions whose markers are below `end`, the offset of a producer snapshot.
/// Returns `None` if an expected file is missing or damaged.
pub(super) fn load(
    home: &SegmentDir,
    view: &LogView,
    end: Offset,
) -> io::Result<Option<AbortedTxnIndex>> {
    let mut aborted = AbortedTxnIndex::default();
    if !has_flag_file(home)? {
        return Ok(home
            .checksums
            .expected_crc(FLAG_FILE_NAME)?
            .is_none()
            .then_some(aborted));
    }
    for (base, end) in segment_offset_ranges(view, Offset::ZERO, end) {
        let bytes = read_index(home, base)?;
        let Some(entries) = bytes.and_then(|bytes| AbortedTransaction::decode_all(&bytes)) else {
            return Ok(None);
        };
        // The index of a truncated segment may also list transactions beyond the segment's end.
        let own = |entry: &AbortedTransaction| (base..end).contains(&entry.last_offset);
        entries
            .into_iter()
            .filter(own)
            .for_each(|entry| aborted.push(entry));
    }
    Ok(Some(aborted))
}
