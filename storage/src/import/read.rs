//! Reads the files of a log that Apache Kafka wrote, without changing any.

use std::io;
use std::path::Path;

use super::ImportError;
use crate::batch::BatchView;
use crate::checkpoint::{LEADER_EPOCH_FILE, decode_epochs};
use crate::compact::swap::SWAP_SUFFIX;
use crate::epoch_cache::EpochCache;
use crate::fs::{Fs, OpenMode, StdFs, read_all};
use crate::ids::Offset;
use crate::recovery::intact::next_intact_batch_position;
use crate::segment::FileKind;
use crate::segment::reader::BatchReader;
use crate::segment::scan::ScanError;

/// Where the usable batches of a file end.
#[derive(Clone, Copy, Debug)]
pub struct FileEnd {
    /// The position after the last usable batch.
    pub position: u64,
    /// Whether the file has more bytes after `position`.
    pub is_early: bool,
    /// Whether an intact batch follows the unusable bytes at `position`.
    pub hides_batches: bool,
}

/// The base offsets and sizes of a log's segments, in order.
///
/// # Errors
/// The directory cannot be read, or the cleaner was replacing segments in it.
pub fn segments(dir: &Path) -> Result<Vec<(Offset, u64)>, ImportError> {
    let mut segments = Vec::new();
    for entry in StdFs
        .list(dir)
        .map_err(|error| ImportError::Read(dir.to_owned(), error))?
    {
        let path = dir.join(&entry.name);
        if path.extension().is_some_and(|it| it == SWAP_SUFFIX) {
            return Err(ImportError::Swapping(path));
        } else if let Some((base, FileKind::Log)) = FileKind::parse(&entry.name) {
            segments.push((
                base,
                path.metadata()
                    .map_err(|error| ImportError::Read(path, error))?
                    .len(),
            ));
        }
    }
    Ok(segments)
}

/// Calls `accept` for each batch of a file, until `accept` returns false or a batch fails its checksum.
///
/// # Errors
/// The file cannot be read, or holds messages of an old format.
pub fn read_batches(
    path: &Path,
    accept: &mut dyn FnMut(&BatchView<'_>) -> bool,
) -> Result<FileEnd, ImportError> {
    let unreadable = |error| ImportError::Read(path.to_owned(), error);
    let file = StdFs.open(path, OpenMode::Read).map_err(unreadable)?;
    let size = file.stat().map_err(unreadable)?.len;
    let mut reader = BatchReader::new(&*file, size, 1 << 20);
    let position = loop {
        let position = reader.position();
        match reader.next() {
            Ok(Some(batch)) if accept(&batch) => {}
            Err(ScanError::Io { source, .. }) => return Err(unreadable(source)),
            _ => break position,
        }
    };
    // A legacy message has its CRC just before the magic byte. That distinguishes magic 0 from the zeros that a torn write leaves.
    let mut head = [0; 17];
    let count = file.read_at(&mut head, position).map_err(unreadable)?;
    if count == head.len() && head[16] < 2 && head[12..15] != [0; 3] {
        return Err(ImportError::OldFormat(path.to_owned()));
    }
    let is_early = position < size;
    let hides_batches = is_early
        && next_intact_batch_position(&*file, position, size)
            .map_err(|error| unreadable(io::Error::other(error)))?
            .is_some();
    Ok(FileEnd {
        position,
        is_early,
        hides_batches,
    })
}

/// The log's checkpoint of leader epochs, if it can be read.
pub(super) fn epoch_checkpoint(dir: &Path) -> Option<EpochCache> {
    decode_epochs(&read_all(&StdFs, &dir.join(LEADER_EPOCH_FILE), 16 << 20).ok()?).ok()
}
