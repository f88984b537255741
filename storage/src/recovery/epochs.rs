//! Loads a log's leader epochs from the checkpoint file, and reads any missing epochs from the
//! batches.
//!
//! Invariant R6: a log must know the epochs of all its records. Without them, a follower could not
//! find where its log diverges from the leader's.

use std::io;

use super::{Fault, FileKind, LogContext, Offset, OpenError, ReadError, SegmentDir};
use crate::checkpoint::{LEADER_EPOCH_FILE, decode_epochs, encode_epochs};
use crate::checksums::is_corruption_error;
use crate::epoch_cache::EpochCache;
use crate::fs::OpenMode;
use crate::log::files::ignore_missing;
use crate::segment::scan::HeaderScan;

/// The size limit for reading the leader epoch checkpoint. With one line per election, a larger
/// file is implausible and counts as damaged.
const CHECKPOINT_BYTES_MAX: u64 = 16 << 20;

const DAMAGED_CHECKPOINT_WARNING: &str =
    "the checkpoint of leader epochs is damaged: they are read from the batches";

/// A log's leader epochs. `all` combines the epochs in the checkpoint file with the epochs that
/// were read from batches.
#[derive(Debug)]
pub(super) struct LoadedEpochs {
    pub(super) all: EpochCache,
    /// The epochs that the checkpoint file holds.
    pub(super) written: EpochCache,
}

/// Loads the leader epochs from the checkpoint file. If the checkpoint does not reach back to
/// `log_start`, reads the earlier epochs from the batches. `segments` yields each segment's base
/// offset and size.
///
/// The checkpoint can lack early epochs if, for example, the file was damaged or a crash has undone
/// an advance of the log start.
pub(super) fn load_or_rebuild(
    context: &LogContext,
    log_start: Offset,
    segments: impl Iterator<Item = (Offset, u64)>,
) -> Result<LoadedEpochs, OpenError> {
    let written = read_checkpoint(&context.home)?;
    let first = written.entries().first().map(|entry| entry.start);
    if first.is_some_and(|first| first <= log_start) {
        let all = written.clone();
        return Ok(LoadedEpochs { all, written });
    }
    let before = read_epochs_from_batches(context, segments, first.unwrap_or(Offset::MAX))?;
    let all = before.entries().iter().chain(written.entries());
    let all = EpochCache::from_entries(all.copied());
    Ok(LoadedEpochs { all, written })
}

/// Reads the checkpoint. A missing or damaged file yields no epochs.
pub(crate) fn read_checkpoint(home: &SegmentDir) -> Result<EpochCache, OpenError> {
    let path = home.dir.join(LEADER_EPOCH_FILE);
    match home
        .checksums
        .read_verified(LEADER_EPOCH_FILE, CHECKPOINT_BYTES_MAX)
    {
        Ok(bytes) => Ok(decode_epochs(&bytes).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "{DAMAGED_CHECKPOINT_WARNING}");
            EpochCache::new()
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(EpochCache::new()),
        // Log at info level, because a checksum mismatch has harmless causes too: a crash between
        // writing the file and its checksum, or an older release that writes no checksums.
        Err(error) if is_corruption_error(&error) => {
            tracing::info!(path = %path.display(), %error, "the leader epochs are read from the batches instead of their checkpoint");
            Ok(EpochCache::new())
        }
        Err(error) => Err(Fault::from_io_error(error).into()),
    }
}

/// Infers the log start offset from the leader epoch checkpoint. `first` is the base offset of the
/// first segment on disk.
///
/// Retention trims the checkpoint before it deletes a segment. So if the checkpoint starts at or
/// above `first`, the earlier segments were deleted on purpose, and the checkpoint's start is
/// returned. Otherwise the result is `None`.
pub(crate) fn infer_log_start(
    home: &SegmentDir,
    first: Offset,
) -> Result<Option<Offset>, OpenError> {
    Ok(read_checkpoint(home)?
        .entries()
        .first()
        .map(|entry| entry.start)
        .filter(|start| *start >= first))
}

/// Trims a closed log's leader epoch checkpoint to the new log start offset `start`. The caller
/// syncs the directory.
pub(crate) fn trim_checkpoint_start(home: &SegmentDir, start: Offset) -> Result<(), OpenError> {
    let mut epochs = read_checkpoint(home)?;
    if epochs.truncate_from_start(start) {
        home.checksums.write_files_with_checksums(&[(
            LEADER_EPOCH_FILE,
            encode_epochs(&epochs).as_bytes(),
        )])?;
    }
    Ok(())
}

/// Writes `epochs` to the checkpoint file, unless the file already holds exactly these epochs. An
/// unchanged file needs no sync, because it was synced when it was written. The caller syncs the
/// directory.
pub(crate) fn write_checkpoint_if_changed(
    home: &SegmentDir,
    epochs: &EpochCache,
) -> Result<(), Fault> {
    let text = encode_epochs(epochs);
    let files = [(LEADER_EPOCH_FILE, text.as_bytes())];
    match home
        .checksums
        .read_verified(LEADER_EPOCH_FILE, CHECKPOINT_BYTES_MAX)
    {
        Ok(bytes) if bytes == text.as_bytes() => home.checksums.record_checksums_of_files(&files),
        _ => home.checksums.write_files_with_checksums(&files),
    }
}

/// Removes the leader epoch checkpoint. The epochs are rebuilt from the batches when the log is
/// next opened.
pub(super) fn remove_checkpoint(home: &SegmentDir) -> Result<(), Fault> {
    ignore_missing(home.fs.remove(&home.dir.join(LEADER_EPOCH_FILE))).map_err(Fault::from_io_error)
}

/// The epochs of the batches that begin below `end`.
fn read_epochs_from_batches(
    context: &LogContext,
    segments: impl Iterator<Item = (Offset, u64)>,
    end: Offset,
) -> Result<EpochCache, OpenError> {
    let mut epochs = EpochCache::new();
    for (base, size) in segments.take_while(|(base, _)| *base < end) {
        if size == 0 {
            continue;
        }
        let path = context.home.path(base, FileKind::Log);
        let file = context.home.fs.open(&path, OpenMode::Read);
        let file = file.map_err(Fault::from_io_error)?;
        let fault = |source| ReadError::Segment { base, source };
        let mut headers = HeaderScan::new(&*file, 0, size);
        while let Some((_, header)) = headers.next().map_err(fault)? {
            if header.base_offset() >= end {
                break;
            }
            // Ignore an epoch that is lower than the previous one. This can occur in an empty batch
            // that stands in for lost records, because such a batch has only a guessed epoch.
            let is_rising = |epoch: &_| epochs.latest().is_none_or(|latest| latest.epoch <= *epoch);
            if let Some(epoch) = header.leader_epoch().filter(is_rising) {
                epochs.assign(epoch, header.base_offset());
            }
        }
    }
    Ok(epochs)
}
