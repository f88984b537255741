//! Names and creates the log's segment files.
//!
//! A segment is filled with zeros and synced under a temporary name, and then renamed. Its blocks
//! are therefore allocated before the first frame is written. Unless the file system is
//! copy-on-write, later writes need no new space, and their syncs need no journal commit.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::fs::{File, Fs};

/// The file name of the *spare*, a preallocated segment that becomes the next active segment.
pub(crate) const SPARE_FILE_NAME: &str = "spare.log";
const TEMP_FILE_NAME: &str = "unfinished.log";
const ZERO_FILL_CHUNK_SIZE: usize = 256 << 10;

pub(super) fn file_name(number: u64) -> String {
    format!("{number:020}.log")
}

pub(super) fn parse_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log")?;
    let is_number = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { digits.parse().ok() } else { None }
}

/// The numbers of the segments among `names`, in ascending order.
pub(super) fn parse_sorted_numbers(names: &[String]) -> Vec<u64> {
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| parse_number(name)).collect();
    numbers.sort_unstable();
    numbers
}

/// Durably creates a file of `size` zero bytes. The file appears under `name` only when it is
/// complete.
pub(super) fn create_zero_filled(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
    size: u32,
) -> io::Result<Arc<dyn File>> {
    create(fs, dir, name, size, &[])
}

/// Like `create_zero_filled`, but the file starts with `frames`.
pub(super) fn create(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
    size: u32,
    frames: &[u8],
) -> io::Result<Arc<dyn File>> {
    let unfinished = dir.join(TEMP_FILE_NAME);
    remove_if_exists(fs, &unfinished)?;
    let file = fs.create(&unfinished)?;
    if let Err(error) = persist_zero_padded(&*file, size, frames) {
        // Free the space in case the disk is full. If the removal fails too, the next startup
        // removes the file.
        let _ = fs.remove(&unfinished);
        return Err(error);
    }
    fs.rename(&unfinished, &dir.join(name))?;
    fs.sync_dir(dir)?;
    Ok(file)
}

/// Writes `frames`, padded with zeros to `size` bytes, and syncs the file.
fn persist_zero_padded(file: &dyn File, size: u32, frames: &[u8]) -> io::Result<()> {
    let zeros = vec![0; ZERO_FILL_CHUNK_SIZE];
    let mut position = 0;
    while position < u64::from(size) {
        let left = usize::try_from(u64::from(size) - position).unwrap_or(ZERO_FILL_CHUNK_SIZE);
        let chunk = zeros
            .get(..left.min(ZERO_FILL_CHUNK_SIZE))
            .unwrap_or(&zeros);
        file.write_at(position, chunk)?;
        position += u64::try_from(chunk.len()).unwrap_or(0);
    }
    if !frames.is_empty() {
        file.write_at(0, frames)?;
    }
    file.sync()
}

pub(super) fn remove_if_exists(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match fs.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub(super) fn remove_temp_file(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    remove_if_exists(fs, &dir.join(TEMP_FILE_NAME))
}
