//! Scans the batch headers of a log file, and skips the records.
//!
//! A scan stops at the size that the caller gives, not at the end of the file. Later bytes may
//! belong to a write in progress.

use std::io;

use crate::batch::{BatchHeader, HEADER_SIZE};
use crate::fs::File;
use crate::time::WallMillis;

/// The number of bytes that a header scan reads at once. One 4 KiB page is also the usual distance
/// between two indexed batches.
const READ_CHUNK_BYTES: usize = 4096;

/// Why a scan of a segment failed.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// There is no valid batch at a position where a batch must begin.
    #[error("no valid batch at position {position}")]
    Corrupt {
        /// Byte position in the segment.
        position: u64,
    },
    /// The file could not be read.
    #[error("cannot read at position {position}")]
    Io {
        /// Byte position in the segment.
        position: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl ScanError {
    /// Whether this error means that the segment file is corrupt, too short or missing. Returns
    /// false for other I/O errors, such as `EIO`.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } => true,
            Self::Io { source, .. } => matches!(
                source.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
            ),
        }
    }
}

/// Iterates over the headers of the batches in the byte range `position..end` of a segment file.
#[derive(Debug)]
pub(crate) struct HeaderScan<'a> {
    file: &'a dyn File,
    position: u64,
    end: u64,
    chunk: [u8; READ_CHUNK_BYTES],
    chunk_position: u64,
    chunk_len: usize,
}

impl<'a> HeaderScan<'a> {
    pub(crate) fn new(file: &'a dyn File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            chunk: [0; READ_CHUNK_BYTES],
            chunk_position: 0,
            chunk_len: 0,
        }
    }

    /// The position and header of the next batch; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, ScanError> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }
        let header = self.header_at(position)?;
        let next = position + header.size() as u64;
        if next > self.end {
            return Err(ScanError::Corrupt { position });
        }
        self.position = next;
        Ok(Some((position, header)))
    }

    fn header_at(&mut self, position: u64) -> Result<BatchHeader, ScanError> {
        if let Some(header) = self
            .buffered_header_at(position)
            .and_then(|bytes| BatchHeader::decode(bytes).ok())
        {
            return Ok(header);
        }
        self.chunk_len = self
            .file
            .read_at(&mut self.chunk, position)
            .map_err(|source| ScanError::Io { position, source })?;
        self.chunk_position = position;

        let bytes = self.chunk.get(..self.chunk_len).unwrap_or_default();
        BatchHeader::decode(bytes).map_err(|_| ScanError::Corrupt { position })
    }

    /// The buffered bytes from `position` on, if they include a complete header.
    fn buffered_header_at(&self, position: u64) -> Option<&[u8]> {
        let skip = usize::try_from(position.checked_sub(self.chunk_position)?).ok()?;
        self.chunk
            .get(skip..self.chunk_len)
            .filter(|bytes| bytes.len() >= HEADER_SIZE)
    }
}

/// The maximum timestamp of the file's first batch. Returns `None` if `size` is 0 or the batch has
/// no timestamp.
pub(crate) fn first_batch_max_timestamp(
    file: &dyn File,
    size: u64,
) -> Result<Option<WallMillis>, ScanError> {
    let first = HeaderScan::new(file, 0, size).next()?;
    let timestamp = first.map(|(_, header)| header.max_timestamp());
    Ok(timestamp.filter(|timestamp| *timestamp > WallMillis::NONE))
}
