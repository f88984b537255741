//! Reads the batches of a segment sequentially through a buffer. The buffer exceeds its configured
//! capacity only to hold a larger batch.
//!
//! The CRC of every batch is checked (invariant S4), so that callers such as the cleaner never
//! rewrite damaged data.

use std::ops::Range;

use crate::batch::{BatchHeader, BatchView, CRC_INPUT_START, HEADER_SIZE};
use crate::crc::Crc32c;
use crate::fs::File;
use crate::segment::scan::ScanError;

/// For a batch above this size, the CRC is verified before the read buffer grows to hold the batch.
/// A corrupt length field therefore cannot cause a huge allocation.
const UNVERIFIED_BATCH_BYTES_MAX: usize = 16 << 20;

/// Reads the batches in the first `size` bytes of a file.
#[derive(Debug)]
pub(crate) struct BatchReader<'a> {
    file: &'a dyn File,
    size: u64,
    /// Where in the file the unread part of the buffer begins.
    position: u64,
    buffer: Vec<u8>,
    /// `buffer[start..end]` is the unread part of the buffer.
    start: usize,
    end: usize,
    capacity: usize,
    /// The position up to which the buffer is filled in advance.
    read_ahead_end: u64,
    /// The number of bytes read from the file since the last call of `take_bytes_read`.
    bytes_read: u64,
    bypasses_cache: bool,
}

impl<'a> BatchReader<'a> {
    pub(crate) fn new(file: &'a dyn File, size: u64, capacity: usize) -> Self {
        Self {
            file,
            size,
            position: 0,
            buffer: Vec::new(),
            start: 0,
            end: 0,
            capacity: capacity.max(4096),
            read_ahead_end: size,
            bytes_read: 0,
            bypasses_cache: false,
        }
    }

    /// Reads the disk instead of the page cache from now on. Call this only if
    /// `fs::can_bypass_cache` allows it.
    pub(crate) fn bypass_cache(&mut self) {
        self.bypasses_cache = true;
    }

    /// Tells the reader that the bytes from `end` on are probably not needed.
    pub(crate) fn limit_read_ahead(&mut self, end: u64) {
        self.read_ahead_end = end.min(self.size);
    }

    /// Exchanges the reader's buffer with `other`, whose contents are ignored. Returns the bytes of
    /// the file that `other` then begins with.
    pub(crate) fn swap_buffer(&mut self, other: &mut Vec<u8>) -> Range<u64> {
        std::mem::swap(&mut self.buffer, other);
        let start = self.position - self.start as u64;
        let held = start..start + self.end as u64;
        self.seek(self.position);
        held
    }

    /// The byte position in the file at which the next batch begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Discards the buffered bytes, so that the next read begins at the byte `position`.
    pub(crate) fn seek(&mut self, position: u64) {
        (self.position, self.start, self.end) = (position, 0, 0);
    }

    /// The header of the next batch, without moving past it.
    pub(crate) fn peek(&mut self) -> Result<BatchHeader, ScanError> {
        if self.end - self.start < HEADER_SIZE {
            self.fill_buffer(HEADER_SIZE)?;
        }
        let unread = self.buffer.get(self.start..self.end).unwrap_or_default();
        let position = self.position;
        BatchHeader::decode(unread).map_err(|_| ScanError::Corrupt { position })
    }

    /// Whether all batches have been read.
    pub(crate) fn is_at_end(&self) -> bool {
        self.position >= self.size
    }

    /// Returns the number of bytes read from the file since the previous call.
    pub(crate) fn take_bytes_read(&mut self) -> u64 {
        std::mem::take(&mut self.bytes_read)
    }

    /// The next batch; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<BatchView<'_>>, ScanError> {
        if self.is_at_end() {
            return Ok(None);
        }
        let position = self.position;
        let corrupt = ScanError::Corrupt { position };
        let size = match self.buffered_batch_size() {
            Some(size) => size,
            None => self
                .buffer_next_batch()?
                .ok_or(ScanError::Corrupt { position })?,
        };
        match BatchView::parse(self.advance(size)) {
            Ok(batch) if batch.is_crc_valid() => Ok(Some(batch)),
            _ => Err(corrupt),
        }
    }

    /// Verifies the next batch like [`Self::next`], but returns only the batch's header. A large
    /// batch is read in pieces, so the buffer does not grow beyond its configured capacity.
    pub(crate) fn verify_and_skip_batch(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        if self.is_at_end() || self.buffered_batch_size().is_some() {
            return Ok(self.next()?.map(|batch| *batch.header()));
        }
        if self.end - self.start < HEADER_SIZE {
            self.refill_buffer()?;
        }
        let position = self.position;
        let header = self.peek()?;
        let is_valid = header.size() as u64 <= self.size - position
            && self.checksum_and_skip(header.size())? == Some(header.crc());
        if is_valid {
            Ok(Some(header))
        } else {
            Err(ScanError::Corrupt { position })
        }
    }

    /// Advances past a batch whose header is in the buffer. Returns its computed CRC, or `None` if
    /// the file ends inside the batch.
    fn checksum_and_skip(&mut self, size: usize) -> Result<Option<u32>, ScanError> {
        let mut crc = Crc32c::new();
        let mut left = size - CRC_INPUT_START;
        self.advance(CRC_INPUT_START);
        while left > 0 {
            if self.start == self.end {
                self.refill_buffer()?;
            }
            let piece = self.advance(left.min(self.end - self.start));
            if piece.is_empty() {
                return Ok(None);
            }
            crc.update(piece);
            left -= piece.len();
        }
        Ok(Some(crc.value()))
    }

    fn advance(&mut self, count: usize) -> &[u8] {
        let begin = self.start;
        self.start += count;
        self.position += count as u64;
        self.buffer.get(begin..self.start).unwrap_or_default()
    }

    /// The size of the next batch if all of it is in the buffer.
    fn buffered_batch_size(&self) -> Option<usize> {
        let unread = self.buffer.get(self.start..self.end)?;
        let header = BatchHeader::decode(unread).ok()?;
        (header.size() <= unread.len()).then_some(header.size())
    }

    /// Reads the next batch into the buffer. Returns its size, or `None` if the batch is
    /// incomplete.
    fn buffer_next_batch(&mut self) -> Result<Option<usize>, ScanError> {
        self.refill_buffer()?;
        if let Some(size) = self.buffered_batch_size() {
            return Ok(Some(size));
        }
        let position = self.position;
        let needed = self.peek()?.size();
        // A corrupt length must not cause a huge allocation, so check it against the file size, and
        // verify a large batch's CRC first.
        if needed as u64 > self.size - position {
            return Ok(None);
        }
        if needed > UNVERIFIED_BATCH_BYTES_MAX {
            self.verify_and_skip_batch()?;
            self.seek(position);
        }
        self.fill_buffer(needed)?;
        Ok(self.buffered_batch_size())
    }

    fn refill_buffer(&mut self) -> Result<(), ScanError> {
        let end = if self.position < self.read_ahead_end {
            self.read_ahead_end
        } else {
            self.size
        };
        let left = usize::try_from(end - self.position).unwrap_or(usize::MAX);
        self.fill_buffer(self.capacity.min(left))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize, ScanError> {
        let read = if self.bypasses_cache {
            self.file.read_uncached_at(buffer, position)
        } else {
            self.file.read_at(buffer, position)
        };
        read.map_err(|source| ScanError::Io { position, source })
    }

    fn fill_buffer(&mut self, count: usize) -> Result<(), ScanError> {
        let position = self.position;
        let unread = self.start..self.end;
        let kept = unread.len().min(count);
        self.buffer.copy_within(unread, 0);
        if let Some(missing) = count.checked_sub(self.buffer.len()) {
            self.buffer.reserve_exact(missing);
            self.buffer.resize(count, 0);
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let read = self.read_at(
            buffer.get_mut(kept..count).unwrap_or_default(),
            position + kept as u64,
        );
        self.buffer = buffer;
        let read = read?;
        self.bytes_read += read as u64;
        (self.start, self.end) = (0, kept + read);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::batch::{BatchBuilder, NewRecord};
    use crate::fs::{Fs, OpenMode, StdFs, write_all_at};
    use crate::ids::Offset;

    fn batch_with_value_size(base: u32, size: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new().base_offset(Offset::from(base));
        let value = vec![7; size];
        let value = Some(value.as_slice());
        builder
            .append(&NewRecord {
                value,
                ..NewRecord::default()
            })
            .unwrap();
        builder.build().unwrap()
    }

    fn write_and_read_base_offsets(path: &Path, bytes: &[u8]) -> Result<Vec<i64>, ScanError> {
        let file = StdFs.open(path, OpenMode::Create).unwrap();
        file.set_len(0).unwrap();
        write_all_at(&*file, bytes, 0).unwrap();
        let mut reader = BatchReader::new(&*file, bytes.len() as u64, 0);
        let mut skipper = BatchReader::new(&*file, bytes.len() as u64, 0);
        let mut found = Vec::new();
        loop {
            let read = reader.next().map(|it| it.map(|batch| *batch.header()));
            assert_eq!(
                format!("{:?}", skipper.verify_and_skip_batch()),
                format!("{read:?}")
            );
            assert!(skipper.buffer.len() <= 4096);
            let Some(header) = read? else { break };
            found.push(header.base_offset().get());
        }
        assert!(reader.take_bytes_read() >= bytes.len() as u64);
        Ok(found)
    }

    #[test]
    fn batches_of_any_size_are_read_in_order_and_corruption_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let sizes = [10, 4000, 20_000, 0, 4096 - 70, 3, 100_000, 1];
        let bytes: Vec<u8> = (0..)
            .zip(sizes)
            .flat_map(|(base, size)| batch_with_value_size(base, size))
            .collect();
        assert_eq!(
            write_and_read_base_offsets(&path, &bytes).unwrap(),
            [0, 1, 2, 3, 4, 5, 6, 7]
        );
        for at in [3, 9, 16, 40, 200, 9000, 90_000, bytes.len() - 1] {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x40;
            // Bytes 0 to 7 hold the base offset. The CRC does not cover them, so this reader cannot
            // detect damage there.
            if at > 7 {
                assert!(
                    write_and_read_base_offsets(&path, &damaged).is_err(),
                    "byte {at}"
                );
            }
        }
        assert!(write_and_read_base_offsets(&path, &bytes[..bytes.len() - 1]).is_err());
    }
}
