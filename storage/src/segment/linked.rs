//! Keeps changes away from a segment file that also has a name outside its log, as after an import from Kafka (decision 0038).
//!
//! Only sealed segments are linked. Repairs and the cleaner write new files anyway, so two places need a copy first: the cut after a
//! truncation, and a recovery that shortens a segment or makes it the active one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;

use crate::directory::Fault;
use crate::fs::{File, Fs, OpenMode};
use crate::log::aside::copy_bytes;

/// Who can see a change to an open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Names {
    /// Only the log.
    Own,
    /// The log and somebody else.
    Shared,
    /// The file has left the log, and the name that it still has may be somebody else's.
    Others,
}

/// Looks at the names of `file`, which was opened as `path`.
pub(crate) fn names(file: &dyn File, path: &Path) -> io::Result<Names> {
    let open = file.fd().map(rustix::fs::fstat).transpose()?;
    let Some(open) = open.filter(|open| open.st_nlink > 0) else {
        return Ok(Names::Own);
    };
    match rustix::fs::stat(path) {
        Ok(named) if named.st_ino == open.st_ino && open.st_nlink == 1 => Ok(Names::Own),
        Ok(named) if named.st_ino == open.st_ino => Ok(Names::Shared),
        Ok(_) | Err(Errno::NOENT) => Ok(Names::Others),
        Err(error) => Err(error.into()),
    }
}

/// Gives the name `path` to a synced copy of the first `size` bytes of `file`, and returns the copy. The caller syncs the directory.
pub(crate) fn replace_with_copy(
    fs: &dyn Fs,
    path: &Path,
    file: &dyn File,
    size: u64,
) -> Result<Arc<dyn File>, Fault> {
    let temporary = path.with_added_extension("tmp");
    let copy = fs
        .open(&temporary, OpenMode::Create)
        .map_err(Fault::of_call)?;
    let placed = copy_bytes(file, 0..size, &*copy)
        .and_then(|()| fs.rename(&temporary, path).map_err(Fault::of_call));
    if placed.is_err() {
        // Half a copy must not keep the disk full. If it stays, the next opening of the log removes it.
        let _ = fs.remove(&temporary);
    }
    placed.map(|()| copy)
}
