//! Loads a shard by replaying its log in chunks.

use ottla_storage::batch::{BatchError, BatchView};
use ottla_storage::{LogView, Offset, ReadError, ReadLimits};

use super::Machine;
use crate::batch::UnreadableError;

/// How many bytes of a log the coordinator's thread replays before it turns to other work. At least
/// one batch is read, whatever its size.
const REPLAY_CHUNK_BYTES: u64 = 1 << 17;

/// Why a log cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("cannot read the log at offset {at}")]
    Read { at: Offset, source: ReadError },
    #[error("cannot read the log at offset {at}")]
    Io { at: Offset, source: std::io::Error },
    #[error("cannot parse a batch at offset {at}")]
    Batch { at: Offset, source: BatchError },
    #[error("cannot load the batch at offset {at}")]
    Contents { at: Offset, source: UnreadableError },
}

/// The progress of replaying a log.
#[derive(Debug, Default)]
pub(super) struct ReplayCursor {
    next: Offset,
}

impl ReplayCursor {
    pub(super) fn new(log: &LogView) -> Self {
        Self {
            next: log.log_start(),
        }
    }

    /// The first offset that has not been read.
    pub(super) fn next_offset(&self) -> Offset {
        self.next
    }

    /// Replays the next chunk, and returns whether all records below `end` have been replayed.
    pub(super) fn replay_chunk(
        &mut self,
        log: &LogView,
        end: Offset,
        shard: &mut impl Machine,
    ) -> Result<bool, LoadError> {
        let at = self.next;
        if at >= end {
            return Ok(true);
        }
        let limits = ReadLimits {
            upper_bound: end,
            bytes_max: REPLAY_CHUNK_BYTES,
            is_one_batch_due: true,
        };
        let range = log.read(at, limits);
        let range = range.map_err(|source| LoadError::Read { at, source })?;
        let bytes = range.read_to_vec();
        let bytes = bytes.map_err(|source| LoadError::Io { at, source })?;
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let at = self.next;
            let batch = match BatchView::parse(rest) {
                Ok(batch) => batch,
                // The read was cut off inside this batch. The next read starts at the beginning of
                // the batch.
                Err(error) if error.is_truncation() && rest.len() < bytes.len() => break,
                Err(source) => return Err(LoadError::Batch { at, source }),
            };
            let replayed = shard.replay(&batch);
            replayed.map_err(|source| LoadError::Contents { at, source })?;
            self.next = batch.header().last_offset().next();
            rest = rest.get(batch.bytes().len()..).unwrap_or_default();
        }
        // An empty read before `end` means that compaction has removed the remaining records.
        Ok(bytes.is_empty() || self.next >= end)
    }
}
