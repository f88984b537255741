//! A borrowed view of one batch, and an iterator over the batches in a buffer.

use super::header::{BatchHeader, CRC_INPUT_START, HEADER_SIZE};

/// Why bytes cannot be parsed as a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The buffer ends before the batch is complete.
    #[error("a batch of at least {need} bytes is truncated after {have} bytes")]
    Truncated {
        /// The number of bytes available.
        have: usize,
        /// The minimum number of bytes needed.
        need: usize,
    },
    /// The bytes are a message in a legacy format that predates record batches.
    #[error("message format {magic} is no longer supported")]
    OldMagic {
        /// The magic byte, which is 0 or 1.
        magic: i8,
    },
    /// The magic byte matches no known format.
    #[error("unknown magic byte (message format) {magic}")]
    UnknownMagic {
        /// The unknown magic byte.
        magic: i8,
    },
    /// The length field is negative, or too small for a batch header.
    #[error("batch length {length} is too small for a batch header")]
    Length {
        /// The length field.
        length: i32,
    },
    /// The base offset is negative.
    #[error("negative base offset {offset}")]
    NegativeBaseOffset {
        /// The base offset.
        offset: i64,
    },
}

impl BatchError {
    /// Whether the error is `Truncated`: the buffer ends in the middle of a batch, for example
    /// after an incomplete write.
    pub const fn is_truncation(&self) -> bool {
        matches!(self, Self::Truncated { .. })
    }
}

/// A complete batch in a borrowed buffer. The length, magic byte and base offset have been checked,
/// but the CRC and the records have not.
#[derive(Clone, Copy, Debug)]
pub struct BatchView<'a> {
    header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> BatchView<'a> {
    /// Parses the batch at the start of `buffer`, and ignores any bytes after it.
    ///
    /// # Errors
    /// [`BatchError::Truncated`] if the buffer ends before the batch does. Another variant if the
    /// batch's header is invalid.
    pub fn parse(buffer: &'a [u8]) -> Result<Self, BatchError> {
        let header = BatchHeader::decode(buffer)?;
        let truncated = BatchError::Truncated {
            have: buffer.len(),
            need: header.size(),
        };
        let bytes = buffer.get(..header.size()).ok_or(truncated)?;
        Ok(Self { header, bytes })
    }

    /// The decoded header.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The whole batch, header included.
    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The bytes after the header, which hold the records. They are not decompressed.
    pub fn body(&self) -> &'a [u8] {
        self.bytes.get(HEADER_SIZE..).unwrap_or_default()
    }

    /// Computes the batch's CRC-32C from its contents.
    pub fn computed_crc(&self) -> u32 {
        compute_batch_crc(self.bytes)
    }

    /// Whether the CRC in the header matches the batch's contents.
    pub fn is_crc_valid(&self) -> bool {
        self.header.crc == self.computed_crc()
    }
}

/// Computes the CRC-32C of an encoded batch. The CRC covers the bytes from the attributes field to
/// the end of the batch.
pub(super) fn compute_batch_crc(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(batch.get(CRC_INPUT_START..).unwrap_or_default())
}

/// An iterator over the consecutive batches in a buffer. It stops after the first error.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    buffer: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> Batches<'a> {
    /// Creates an iterator that begins at the first byte of `buffer`.
    pub const fn new(buffer: &'a [u8]) -> Self {
        Self {
            buffer,
            position: 0,
            failed: false,
        }
    }

    /// The byte position of the next batch in the buffer. After an error, it is the position of the
    /// batch that could not be parsed.
    pub const fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = self
            .buffer
            .get(self.position..)
            .filter(|rest| !rest.is_empty())?;
        if self.failed {
            return None;
        }
        let batch = BatchView::parse(rest);
        match &batch {
            Ok(batch) => self.position += batch.header.size(),
            Err(_) => self.failed = true,
        }
        Some(batch)
    }
}
