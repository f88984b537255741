//! Room kept back for the time when the disk is full.
//!
//! When a write meets a full disk, the ballast is given up, so that the journal, deletions and coordinators can go on
//! while produce is refused. When there is room for it again, and for as much again, it is taken back and the
//! directory heals.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::Directory;
use crate::fs::{Fs, OpenMode, write_all_at};

const FILE_NAME: &str = ".ballast";
/// A disk that was full has room again when at least this much is free.
const ROOM_BYTES_MIN: u64 = 1 << 20;
/// How often a full disk is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const CHUNK_BYTES: usize = 1 << 20;

/// Takes the ballast when a directory starts, and returns whether there was room for it. A directory that `is_used` starts without
/// it, so that an operator can read and delete what has filled the disk.
pub(crate) fn take_at_start(
    fs: &dyn Fs,
    dir: &std::path::Path,
    bytes: u64,
    is_used: bool,
) -> io::Result<bool> {
    let size = fs
        .open(&dir.join(FILE_NAME), OpenMode::Read)
        .and_then(|file| file.stat())
        .map_or(0, |stat| stat.len);
    if is_used && size < bytes && !has_room(fs, dir, bytes) {
        return Ok(false);
    }
    take(fs, dir, bytes).map(|()| true).inspect_err(|_| {
        // A start that fails must not leave the disk full.
        let _ = fs.remove(&dir.join(FILE_NAME));
    })
}

/// The free bytes with which a full directory accepts writes again.
pub(crate) fn room_needed(bytes: u64) -> u64 {
    bytes.saturating_mul(2).max(ROOM_BYTES_MIN)
}

fn has_room(fs: &dyn Fs, dir: &std::path::Path, bytes: u64) -> bool {
    let room = room_needed(bytes);
    fs.space(dir).is_ok_and(|space| space.available >= room)
}

/// Makes the ballast if it is not whole. Written, not only reserved: some file systems reserve nothing.
fn take(fs: &dyn Fs, dir: &std::path::Path, bytes: u64) -> io::Result<()> {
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
    let chunk = vec![0; CHUNK_BYTES];
    let mut at = len;
    while at < bytes {
        let take = usize::try_from(bytes - at)
            .unwrap_or(CHUNK_BYTES)
            .min(CHUNK_BYTES);
        write_all_at(&*file, chunk.get(..take).unwrap_or(&chunk), at)?;
        at += take as u64;
    }
    file.sync()
}

/// Gives the ballast up, and looks again and again whether there is room for it.
pub(super) fn heal(directory: &Arc<Directory>) {
    if directory.is_offline() || !directory.is_full() {
        return;
    }
    give_up(directory);
    let (fs, bytes) = (&*directory.fs, directory.ballast_bytes);
    if has_room(fs, &directory.path, bytes) && take(fs, &directory.path, bytes).is_ok() {
        directory.has_space_again();
        return;
    }
    directory.after(LOOK_EVERY, heal);
}

pub(crate) fn give_up(directory: &Directory) {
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
