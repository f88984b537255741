//! Reads the files of a log that Apache Kafka wrote. No file is modified.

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

/// Where `read_batches` stopped in a segment file, and what follows that position.
#[derive(Clone, Copy, Debug)]
pub struct FileEnd {
    /// The byte position after the last accepted batch.
    pub position: u64,
    /// Whether the file has more bytes after `position`.
    pub is_early: bool,
    /// Whether an intact batch was found beyond `position`.
    pub hides_batches: bool,
}

/// The base offsets and sizes of a log's segments, in order.
///
/// # Errors
/// The directory cannot be read, or it contains a `.swap` file because Kafka's cleaner was
/// interrupted while replacing segments.
pub fn segments(dir: &Path) -> Result<Vec<(Offset, u64)>, ImportError> {
    let mut segments = Vec::new();
    for entry in StdFs
        .list(dir)
        .map_err(|error| ImportError::Read(dir.to_owned(), error))?
    {
        let path = dir.join(&entry.name);
        if path.extension().is_some_and(|it| it == SWAP_SUFFIX) {
            return Err(ImportError::Swapping(path));
        } else if let Some((base, FileKind::Log)) = FileKind::parse_file_name(&entry.name) {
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

/// Calls `accept` for each batch of a segment file. Stops when `accept` returns false, or at a
/// batch that cannot be parsed.
///
/// # Errors
/// The file cannot be read, or holds messages in a format from before Kafka 0.11.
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
    // Check whether reading stopped at a legacy message, whose magic (byte 16) is 0 or 1. Zeros
    // left by an interrupted write also look like magic 0. To exclude that case, require that the
    // message's CRC, which starts at byte 12, does not begin with three zero bytes.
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

/// Reads the `leader-epoch-checkpoint` file in `dir`. Returns `None` if the file is missing,
/// unreadable or malformed.
pub(super) fn read_epoch_checkpoint(dir: &Path) -> Option<EpochCache> {
    decode_epochs(&read_all(&StdFs, &dir.join(LEADER_EPOCH_FILE), 16 << 20).ok()?).ok()
}
