//! Lists a log's files. First finishes any segment swap that a crash interrupted, and removes
//! temporary files.

use super::{Fault, FileKind, Offset, OpenError, ReadError, SegmentDir};
use crate::compact::swap::{CLEANED_SUFFIX, INDEX_KINDS, SWAP_SUFFIX};
use crate::fs::OpenMode;
use crate::log::aside;
use crate::log::files::{DELETED_SUFFIX, ignore_missing};
use crate::segment::scan::HeaderScan;

/// The segment files in a log's directory, in ascending order of base offset.
#[derive(Debug, Default)]
pub(super) struct LogFileListing {
    pub(super) bases: Vec<Offset>,
    files: Vec<(Offset, FileKind)>,
    /// The names of the `.aside` files, which keep damaged or truncated records for an operator.
    pub(super) set_aside: Vec<String>,
}

impl LogFileListing {
    pub(super) fn has_file(&self, base: Offset, kind: FileKind) -> bool {
        self.files.binary_search(&(base, kind)).is_ok()
    }

    /// The highest offset in the name of any segment, index or snapshot file.
    pub(super) fn highest_offset_in_file_names(&self) -> Option<Offset> {
        self.files.last().map(|(offset, _)| *offset)
    }
}

/// Lists a log's directory. First replaces old segments with any pending `.log.swap` files, and
/// deletes leftover temporary files.
pub(super) fn clean_up_and_list_files(home: &SegmentDir) -> Result<LogFileListing, OpenError> {
    let entries = home.fs.list(&home.dir).map_err(Fault::from_io_error)?;
    let mut files = Vec::new();
    let mut swaps = Vec::new();
    let mut set_aside = Vec::new();
    for entry in entries {
        let Some((name, suffix)) = entry.name.rsplit_once('.') else {
            continue;
        };
        match suffix {
            SWAP_SUFFIX => match FileKind::parse_file_name(name) {
                Some((base, FileKind::Log)) => swaps.push(base),
                _ => remove_if_exists(home, &entry.name)?,
            },
            DELETED_SUFFIX | CLEANED_SUFFIX | "tmp" => remove_if_exists(home, &entry.name)?,
            aside::SUFFIX => set_aside.push(entry.name),
            _ => files.extend(FileKind::parse_file_name(&entry.name)),
        }
    }
    for base in swaps {
        finish_interrupted_segment_swap(home, base, &mut files)?;
    }
    files.sort_unstable();
    files.dedup();
    let logs = files.iter().filter(|(_, kind)| *kind == FileKind::Log);
    let bases = logs.map(|(base, _)| *base).collect();
    Ok(LogFileListing {
        bases,
        files,
        set_aside,
    })
}

fn remove_if_exists(home: &SegmentDir, name: &str) -> Result<(), Fault> {
    ignore_missing(home.fs.remove(&home.dir.join(name))).map_err(Fault::from_io_error)
}

/// Finishes a compaction that a crash interrupted: the compacted `.swap` file at `base` replaces
/// the segments that it was made from. See `compact::swap`.
///
/// The `.swap` file spans the same offsets as those segments, so every segment that starts within
/// its offsets is one of them.
fn finish_interrupted_segment_swap(
    home: &SegmentDir,
    base: Offset,
    files: &mut Vec<(Offset, FileKind)>,
) -> Result<(), OpenError> {
    let path = home.path(base, FileKind::Log);
    let swap = path.with_added_extension(SWAP_SUFFIX);
    let file = home
        .fs
        .open(&swap, OpenMode::Read)
        .map_err(Fault::from_io_error)?;
    let size = file.stat().map_err(Fault::from_io_error)?.len;
    let fault = |source| ReadError::Segment { base, source };
    let mut headers = HeaderScan::new(&*file, 0, size);
    let mut end = base;
    while let Some((_, header)) = headers.next().map_err(fault)? {
        end = header.next_offset();
    }
    drop(file);
    let is_original = |at: Offset, kind: FileKind| {
        (at == base && INDEX_KINDS.contains(&kind)) || (at > base && at < end)
    };
    for (at, kind) in files.iter().filter(|(at, kind)| is_original(*at, *kind)) {
        ignore_missing(home.fs.remove(&home.path(*at, *kind))).map_err(Fault::from_io_error)?;
    }
    files.retain(|(at, kind)| !is_original(*at, *kind));
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?;
    home.fs.rename(&swap, &path).map_err(Fault::from_io_error)?;
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?;
    files.push((base, FileKind::Log));
    tracing::info!(dir = %home.dir.display(), %base, %end, "finished putting cleaned segments in place");
    Ok(())
}

/// Removes the files of a segment.
pub(crate) fn remove_segment(home: &SegmentDir, base: Offset) -> Result<(), Fault> {
    for kind in FileKind::ALL {
        ignore_missing(home.fs.remove(&home.path(base, kind))).map_err(Fault::from_io_error)?;
    }
    Ok(())
}
