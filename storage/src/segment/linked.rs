//! Avoids modifying a segment file that has a hard link outside its log, as after an import from
//! Kafka (decision 0038).
//!
//! Such a file is replaced by a copy before it is modified. That happens in two cases: when a
//! truncation shortens the file, and when recovery shortens the file or makes it the active
//! segment. Appends need no copy, because only sealed segments are linked. Repairs and the log
//! cleaner need no copy, because they write new files.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::directory::Fault;
use crate::fs::{File, Fs, OpenMode};
use crate::log::aside::copy_range_and_sync;

/// Whether an open segment file has a hard link other than the segment's own path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HardLinkStatus {
    /// The file has no hard link other than the segment's own path, so it may be modified in place.
    Own,
    /// The segment's path refers to the file, and so does at least one other hard link.
    Shared,
    /// The segment's path was removed or now names a different file, but the open file still has a
    /// hard link elsewhere. That link may belong to another program, such as Kafka.
    Others,
}

/// Classifies the hard links of `file`, which was opened as `path`.
pub(crate) fn classify_hard_links(
    fs: &dyn Fs,
    path: &Path,
    file: &dyn File,
) -> Result<HardLinkStatus, Fault> {
    let links = file.link_count().map_err(Fault::from_io_error)?;
    if links == 0 {
        return Ok(HardLinkStatus::Own);
    }
    let inode = file.stat().map_err(Fault::from_io_error)?.inode;
    match fs.inode(path) {
        Ok(named) if named == inode && links == 1 => Ok(HardLinkStatus::Own),
        Ok(named) if named == inode => Ok(HardLinkStatus::Shared),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Fault::from_io_error(error)),
        Ok(_) | Err(_) => Ok(HardLinkStatus::Others),
    }
}

/// Replaces `path` with a synced copy of the first `size` bytes of `file`, and returns the copy.
/// The caller syncs the directory.
pub(crate) fn replace_with_copy(
    fs: &dyn Fs,
    path: &Path,
    file: &dyn File,
    size: u64,
) -> Result<Arc<dyn File>, Fault> {
    let temporary = path.with_added_extension("tmp");
    let copy = fs
        .open(&temporary, OpenMode::Create)
        .map_err(Fault::from_io_error)?;
    let placed = copy_range_and_sync(file, 0..size, &*copy)
        .and_then(|()| fs.rename(&temporary, path).map_err(Fault::from_io_error));
    if placed.is_err() {
        // Remove the partial copy to free its disk space. If the removal fails, the copy is removed
        // when the log is next opened.
        let _ = fs.remove(&temporary);
    }
    placed.map(|()| copy)
}
