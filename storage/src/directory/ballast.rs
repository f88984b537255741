//! The reserve file `.ballast`, which occupies disk space that can be freed when the disk is full.
//!
//! When the disk fills up, the broker refuses produce requests and deletes this file. Internal
//! writes, such as those of the coordinators, can then use the freed space. Once enough space is
//! free (see `free_bytes_needed_to_resume_writes`), the broker recreates the file and accepts
//! produce requests again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::{Directory, is_disk_full_error};
use crate::fs::{Fs, OpenMode, Space, write_all_at};

const FILE_NAME: &str = ".ballast";
/// A full disk must regain at least this much free space before clients may append again.
const FREE_BYTES_TO_RESUME_WRITES_MIN: u64 = 1 << 20;
/// How often a full disk is checked for free space.
const FREE_SPACE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const ZERO_FILL_CHUNK_BYTES: usize = 1 << 20;

/// Creates the file that reserves `bytes` of disk space.
///
/// If the disk is too full and the directory has been used before (`is_used`), returns `Ok(false)`
/// without creating the file. The caller then marks the disk as full, which deletes an existing
/// file. The node can still start, so that an operator can read or delete data.
pub(crate) fn reserve_disk_space_at_startup(
    fs: &dyn Fs,
    dir: &std::path::Path,
    bytes: u64,
    is_used: bool,
) -> io::Result<bool> {
    let size = fs
        .open(&dir.join(FILE_NAME), OpenMode::Read)
        .and_then(|file| file.stat())
        .map_or(0, |stat| stat.len);
    if is_used && size < bytes && !has_room_to_accept_writes(fs, dir, bytes) {
        return Ok(false);
    }
    if is_used && size > 0 && refuses_writes(fs, dir, size) {
        return Ok(false);
    }
    create_space_reserve_file(fs, dir, bytes)
        .map(|()| true)
        .inspect_err(|_| {
            // Remove the partly written file, so that a failed startup does not leave the disk
            // full.
            let _ = fs.remove(&dir.join(FILE_NAME));
        })
}

/// Whether the reserve file of `size` bytes cannot grow. On a copy-on-write file system, the quorum's
/// log then needs the reserved space before any log has had a chance to find the disk full. The free
/// space does not prove this, because a privileged process may write when none is reported.
fn refuses_writes(fs: &dyn Fs, dir: &std::path::Path, size: u64) -> bool {
    let is_short = |space: Space| space.available < FREE_BYTES_TO_RESUME_WRITES_MIN;
    let try_growing = || {
        let file = fs.open(&dir.join(FILE_NAME), OpenMode::Existing)?;
        write_all_at(&*file, &vec![0; ZERO_FILL_CHUNK_BYTES], size)?;
        file.set_len(size)
    };
    fs.space(dir).is_ok_and(is_short) && try_growing().is_err_and(|it| is_disk_full_error(&it))
}

/// How many bytes must be free before a directory on a full disk accepts writes again. `bytes` is
/// the size of the directory's reserve file.
pub(crate) fn free_bytes_needed_to_resume_writes(bytes: u64) -> u64 {
    bytes.saturating_mul(2).max(FREE_BYTES_TO_RESUME_WRITES_MIN)
}

fn has_room_to_accept_writes(fs: &dyn Fs, dir: &std::path::Path, bytes: u64) -> bool {
    let room = free_bytes_needed_to_resume_writes(bytes);
    fs.space(dir).is_ok_and(|space| space.available >= room)
}

/// Creates the reserve file with a size of `bytes`, or extends an existing file. Writes zeros if
/// preallocating the space fails.
fn create_space_reserve_file(fs: &dyn Fs, dir: &std::path::Path, bytes: u64) -> io::Result<()> {
    if bytes == 0 {
        return Ok(());
    }
    let file = fs.open(&dir.join(FILE_NAME), OpenMode::Create)?;
    let len = file.stat()?.len;
    if len >= bytes {
        return Ok(());
    }
    if file.allocate(bytes).is_ok() {
        file.set_len(bytes)?;
        return file.sync();
    }
    let chunk = vec![0; ZERO_FILL_CHUNK_BYTES];
    let mut at = len;
    while at < bytes {
        let take = usize::try_from(bytes - at)
            .unwrap_or(ZERO_FILL_CHUNK_BYTES)
            .min(ZERO_FILL_CHUNK_BYTES);
        write_all_at(&*file, chunk.get(..take).unwrap_or(&chunk), at)?;
        at += take as u64;
    }
    file.sync()
}

/// Called when the disk is full. Frees space by deleting the reserve file, which is kept for that
/// purpose. Then polls until the disk has enough room to recreate the file and to accept appends
/// again.
pub(super) fn on_disk_full(directory: &Arc<Directory>) {
    if directory.is_offline() || !directory.is_full() {
        return;
    }
    delete_space_reserve_file(directory);
    let fs = &*directory.fs;
    let bytes = directory.ballast_bytes;
    if has_room_to_accept_writes(fs, &directory.path, bytes)
        && create_space_reserve_file(fs, &directory.path, bytes).is_ok()
    {
        directory.clear_disk_full_flag();
        return;
    }
    directory.run_after(FREE_SPACE_POLL_INTERVAL, on_disk_full);
}

pub(crate) fn delete_space_reserve_file(directory: &Directory) {
    match directory.fs.remove(&directory.path.join(FILE_NAME)) {
        Ok(()) => {
            tracing::warn!(path = %directory.path.display(), "deleted the reserve file .ballast, \
                so that deletions and internal writes can continue on the full disk");
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(path = %directory.path.display(), %error, "could not delete the reserve \
                file .ballast to free space on the full disk");
        }
    }
}
