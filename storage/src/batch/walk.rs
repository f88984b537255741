//! A streaming scan over the records of a batch, for validation and lookups.
//!
//! The scan reports each record's index, offset delta and timestamp, and whether the record has a
//! key. It skips the contents of keys, values and headers, but checks the encoding as strictly as
//! the in-memory decoder `Records` does.
//!
//! The scan decompresses incrementally, so the decompressed records do not have to fit in memory.

use std::cell::RefCell;
use std::io::{self, Read, Write};
use std::ops::ControlFlow;

use super::compression::{Compression, DecompressError};
use super::header::{BatchHeader, TimestampType};
use super::record::RecordError;
use super::unpack::Decompressor;
use super::varint::{read_i32, read_i64};
use super::view::BatchView;
use crate::cursor::Cursor;
use crate::time::WallMillis;

const DECOMPRESSION_BUFFER_SIZE: usize = 256 << 10;
/// The maximum encoded size of a varint.
const VARINT_SIZE_MAX: usize = 10;

/// A record's metadata, without its key, value and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordSummary {
    pub(crate) index: u32,
    pub(crate) offset_delta: i32,
    pub(crate) timestamp: WallMillis,
    pub(crate) has_key: bool,
}

/// The limits that apply while the records of a batch are scanned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordScanLimits {
    /// The maximum total size in bytes of a batch's records after decompression. It does not apply
    /// to uncompressed batches.
    pub(crate) section_size_max: usize,
    /// The maximum size in bytes of one record after decompression. It does not apply to
    /// uncompressed batches.
    pub(crate) record_size_max: usize,
    /// Whether to reject LZ4 data that Kafka's Java clients cannot read.
    pub(crate) is_strict: bool,
}

impl RecordScanLimits {
    /// No limits, for batches that are already in a log.
    pub(crate) const UNLIMITED: Self = Self {
        section_size_max: usize::MAX,
        record_size_max: usize::MAX,
        is_strict: false,
    };
}

/// Why the scan of a batch's records failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordScanError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// The decompressed bytes could not be written to the caller's `copy` writer.
    #[error(transparent)]
    Copy(io::Error),
}

/// Calls `visit` with the metadata of each record in `batch`, until `visit` returns `Break`. If
/// `copy` is given, the uncompressed records are written to `copy`.
///
/// Returns the uncompressed size of the records in bytes. After a `Break`, the size and the copy
/// may cover only a part of the batch.
pub(crate) fn scan_records(
    batch: &BatchView<'_>,
    codec: Compression,
    limits: &RecordScanLimits,
    mut copy: Option<&mut dyn Write>,
    visit: impl FnMut(RecordSummary) -> ControlFlow<()>,
) -> Result<usize, RecordScanError> {
    let header = batch.header();
    if codec == Compression::None {
        if let Some(copy) = &mut copy {
            copy.write_all(batch.body())
                .map_err(RecordScanError::Copy)?;
        }
        visit_records(header, &mut batch.body(), usize::MAX, visit)?;
        return Ok(batch.body().len());
    }
    let mut section = DecompressingReader {
        codec,
        source: Decompressor::new(codec, batch.body(), limits.is_strict),
        buffer: DECOMPRESSION_BUFFER.take(),
        start: 0,
        end: 0,
        size: 0,
        size_max: limits.section_size_max,
        copy,
    };
    section.buffer.resize(DECOMPRESSION_BUFFER_SIZE, 0);
    let scanned = visit_records(header, &mut section, limits.record_size_max, visit);
    DECOMPRESSION_BUFFER.set(section.buffer);
    let size = section.size;
    scanned.map(|()| size)
}

thread_local! {
    static DECOMPRESSION_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A stream of the uncompressed bytes of a batch's records.
trait RecordBytesReader {
    /// Returns the next bytes without consuming them. The slice has at least `count` bytes, unless
    /// the stream ends sooner. `count` must not exceed `DECOMPRESSION_BUFFER_SIZE`.
    fn peek_bytes(&mut self, count: usize) -> Result<&[u8], RecordScanError>;

    /// Skips `count` bytes. Returns false if fewer than `count` bytes remain.
    fn skip_bytes(&mut self, count: usize) -> Result<bool, RecordScanError>;
}

impl RecordBytesReader for &[u8] {
    fn peek_bytes(&mut self, _count: usize) -> Result<&[u8], RecordScanError> {
        Ok(self)
    }

    fn skip_bytes(&mut self, count: usize) -> Result<bool, RecordScanError> {
        let rest = self.get(count..);
        *self = rest.unwrap_or_default();
        Ok(rest.is_some())
    }
}

struct DecompressingReader<'a, 'c> {
    codec: Compression,
    source: Decompressor<'a>,
    buffer: Vec<u8>,
    /// `buffer[start..end]` has been decompressed but not yet consumed.
    start: usize,
    end: usize,
    /// The total number of bytes decompressed so far.
    size: usize,
    size_max: usize,
    copy: Option<&'c mut dyn Write>,
}

impl DecompressingReader<'_, '_> {
    /// Decompresses more bytes into the buffer. Returns the number of new bytes, which is 0 at the
    /// end of the input.
    fn refill_buffer(&mut self) -> Result<usize, RecordScanError> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        let room = self.buffer.get_mut(self.end..).unwrap_or_default();
        let count = self.source.read(room).map_err(|source| {
            let codec = self.codec;
            DecompressError::Corrupt { codec, source }
        })?;
        self.size = self.size.saturating_add(count);
        if self.size > self.size_max {
            let size_max = self.size_max;
            return Err(DecompressError::TooLarge { size_max }.into());
        }
        if let Some(copy) = &mut self.copy {
            let new = room.get(..count).unwrap_or_default();
            copy.write_all(new).map_err(RecordScanError::Copy)?;
        }
        self.end += count;
        Ok(count)
    }
}

impl RecordBytesReader for DecompressingReader<'_, '_> {
    fn peek_bytes(&mut self, count: usize) -> Result<&[u8], RecordScanError> {
        while self.end - self.start < count && self.refill_buffer()? > 0 {}
        Ok(self.buffer.get(self.start..self.end).unwrap_or_default())
    }

    fn skip_bytes(&mut self, mut count: usize) -> Result<bool, RecordScanError> {
        loop {
            let here = count.min(self.end - self.start);
            self.start += here;
            count -= here;
            if count == 0 {
                return Ok(true);
            }
            if self.refill_buffer()? == 0 {
                return Ok(false);
            }
        }
    }
}

fn visit_records<S: RecordBytesReader>(
    header: &BatchHeader,
    section: &mut S,
    record_size_max: usize,
    mut visit: impl FnMut(RecordSummary) -> ControlFlow<()>,
) -> Result<(), RecordScanError> {
    let count = header.record_count();
    let count = u32::try_from(count).map_err(|_| RecordError::Count { count })?;
    for index in 0..count {
        let malformed = RecordError::Malformed { index };
        let seen = section.peek_bytes(VARINT_SIZE_MAX)?;
        let mut front = Cursor::new(seen);
        let size = read_i32(&mut front).and_then(|size| usize::try_from(size).ok());
        let size = size.ok_or(malformed)?;
        if size > record_size_max {
            let size_max = record_size_max;
            return Err(RecordError::TooLarge {
                index,
                size,
                size_max,
            }
            .into());
        }
        let front_size = seen.len() - front.remaining();
        let fields = if let Some(record) = front.bytes(size) {
            let mut record = Cursor::new(record);
            let fields = RecordSummaryWithDeltas::read(&mut record).ok_or(malformed)?;
            if record.remaining() != 0 {
                return Err(RecordError::Length { index }.into());
            }
            section.skip_bytes(front_size + size)?;
            fields
        } else {
            section.skip_bytes(front_size)?;
            let mut record = StreamingFieldReader {
                section,
                left: size,
                failure: None,
            };
            let fields = RecordSummaryWithDeltas::read(&mut record);
            if let Some(failure) = record.failure {
                return Err(failure);
            }
            if fields.is_some() && record.left != 0 {
                return Err(RecordError::Length { index }.into());
            }
            fields.ok_or(malformed)?
        };
        if visit(fields.to_summary(header, index)?).is_break() {
            return Ok(());
        }
    }
    match section.peek_bytes(1)?.len() {
        0 => Ok(()),
        bytes => Err(RecordError::Trailing { count, bytes }.into()),
    }
}

/// Reads the fields of a record one after another.
trait FieldReader {
    fn read_byte(&mut self) -> Option<u8>;
    fn read_varint(&mut self) -> Option<i32>;
    fn read_varlong(&mut self) -> Option<i64>;
    fn skip_bytes(&mut self, count: usize) -> Option<()>;

    /// Skips a length-prefixed byte string. Returns `Some(true)` if it is present, `Some(false)` if
    /// it is null, and `None` on failure.
    #[inline]
    fn skip_nullable_bytes(&mut self) -> Option<bool> {
        match self.read_varint()? {
            -1 => Some(false),
            length => self
                .skip_bytes(usize::try_from(length).ok()?)
                .map(|()| true),
        }
    }
}

impl FieldReader for Cursor<'_> {
    #[inline]
    fn read_byte(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    #[inline]
    fn read_varint(&mut self) -> Option<i32> {
        read_i32(self)
    }

    #[inline]
    fn read_varlong(&mut self) -> Option<i64> {
        read_i64(self)
    }

    #[inline]
    fn skip_bytes(&mut self, count: usize) -> Option<()> {
        self.bytes(count).map(drop)
    }
}

/// Reads the fields of a record that is only partly in the decompression buffer, and refills the
/// buffer as needed.
struct StreamingFieldReader<'s, S> {
    section: &'s mut S,
    left: usize,
    /// The error from `section`, if reading from it failed. It lets the caller distinguish such a
    /// failure from a malformed record.
    failure: Option<RecordScanError>,
}

impl<S: RecordBytesReader> StreamingFieldReader<'_, S> {
    fn read_field<T>(&mut self, read: impl FnOnce(&mut Cursor<'_>) -> Option<T>) -> Option<T> {
        let next = self.section.peek_bytes(VARINT_SIZE_MAX);
        let next = next.map_err(|error| self.failure = Some(error)).ok()?;
        let (next, _) = next.split_at(next.len().min(self.left));
        let mut cursor = Cursor::new(next);
        let value = read(&mut cursor)?;
        let count = next.len() - cursor.remaining();
        self.skip_bytes(count).map(|()| value)
    }
}

impl<S: RecordBytesReader> FieldReader for StreamingFieldReader<'_, S> {
    fn read_byte(&mut self) -> Option<u8> {
        self.read_field(|next| next.read_byte())
    }

    fn read_varint(&mut self) -> Option<i32> {
        self.read_field(read_i32)
    }

    fn read_varlong(&mut self) -> Option<i64> {
        self.read_field(read_i64)
    }

    fn skip_bytes(&mut self, count: usize) -> Option<()> {
        self.left = self.left.checked_sub(count)?;
        let passed = self.section.skip_bytes(count);
        let passed = passed.map_err(|error| self.failure = Some(error)).ok()?;
        passed.then_some(())
    }
}

struct RecordSummaryWithDeltas {
    timestamp_delta: i64,
    offset_delta: i32,
    has_key: bool,
}

impl RecordSummaryWithDeltas {
    #[inline]
    fn read(steps: &mut impl FieldReader) -> Option<Self> {
        let _attributes = steps.read_byte()?;
        let fields = Self {
            timestamp_delta: steps.read_varlong()?,
            offset_delta: steps.read_varint()?,
            has_key: steps.skip_nullable_bytes()?,
        };
        let _has_value = steps.skip_nullable_bytes()?;
        for _ in 0..u32::try_from(steps.read_varint()?).ok()? {
            // A header's key must not be null.
            steps.skip_nullable_bytes()?.then_some(())?;
            let _has_value = steps.skip_nullable_bytes()?;
        }
        Some(fields)
    }

    #[inline]
    fn to_summary(&self, header: &BatchHeader, index: u32) -> Result<RecordSummary, RecordError> {
        let delta = self.offset_delta;
        let is_within = u64::try_from(delta)
            .is_ok_and(|delta| header.base_offset().checked_add(delta).is_some());
        if !is_within {
            return Err(RecordError::OffsetDelta { index, delta });
        }
        let base = header.base_timestamp().as_millis();
        Ok(RecordSummary {
            index,
            offset_delta: delta,
            timestamp: match header.attributes().timestamp_type() {
                TimestampType::LogAppendTime => header.max_timestamp(),
                // Wrap on overflow as Java does, so that the broker and the clients compute the
                // same timestamp.
                TimestampType::CreateTime => {
                    WallMillis::from_millis(base.wrapping_add(self.timestamp_delta))
                }
            },
            has_key: self.has_key,
        })
    }
}
