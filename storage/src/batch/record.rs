//! Decodes the records of a batch. Keys, values and headers are borrowed, and duplicate headers are
//! preserved.
//!
//! The decoder checks every length field against the number of remaining bytes. Each record must be
//! exactly as long as its length prefix says, and no bytes may follow the last record.

use std::borrow::Cow;

use super::compression::{DecompressError, UnknownCompression};
use super::header::{BatchHeader, TimestampType};
use super::varint::{read_i32, read_i64};
use super::view::BatchView;
use crate::cursor::Cursor;
use crate::ids::Offset;
use crate::time::WallMillis;

/// Why the records of a batch could not be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum RecordsError {
    /// The batch's attributes contain an unknown codec id.
    #[error(transparent)]
    Codec(#[from] UnknownCompression),
    /// The compressed records are invalid, or their decompressed size exceeds the caller's limit.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
}

/// Why the records of a batch cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A field is truncated, or its value is out of range.
    #[error("record {index} is malformed")]
    Malformed {
        /// The record's index in the batch.
        index: u32,
    },
    /// The record's fields take fewer bytes than its length prefix says.
    #[error("record {index} does not fill the length that it states")]
    Length {
        /// The record's index in the batch.
        index: u32,
    },
    /// The offset delta is negative, or adding it to the base offset overflows.
    #[error("record {index} has the offset delta {delta}")]
    OffsetDelta {
        /// The record's index in the batch.
        index: u32,
        /// The invalid offset delta.
        delta: i32,
    },
    /// The decompressed record exceeds the caller's size limit.
    #[error(
        "record {index} takes {size} bytes after decompression, but only {size_max} are allowed"
    )]
    TooLarge {
        /// The record's index in the batch.
        index: u32,
        /// The record's size in bytes, according to its length prefix.
        size: usize,
        /// The largest allowed size of a record, in bytes.
        size_max: usize,
    },
    /// Extra bytes follow the last record. The record count in the batch header determines which
    /// record is the last.
    #[error("{bytes} bytes follow the last of {count} records")]
    Trailing {
        /// The record count in the batch header.
        count: u32,
        /// The number of bytes found after the last record. There may be more, if decompression
        /// stopped before the end of the batch.
        bytes: usize,
    },
    /// The record count in the batch header is negative.
    #[error("the batch states {count} records")]
    Count {
        /// The record count in the header.
        count: i32,
    },
}

impl BatchView<'_> {
    /// Returns the batch's records, decompressed if necessary. Their uncompressed size must not
    /// exceed `size_max` bytes. Records that are not compressed are borrowed.
    ///
    /// # Errors
    /// See [`RecordsError`]. Retrying does not help.
    pub fn records(&self, size_max: usize) -> Result<RecordSet<'_>, RecordsError> {
        let codec = self.header().attributes().compression()?;
        let body = codec.decompress(self.body(), size_max)?;
        Ok(RecordSet {
            header: *self.header(),
            body,
        })
    }
}

/// The uncompressed records section of one batch.
#[derive(Clone, Debug)]
pub struct RecordSet<'a> {
    header: BatchHeader,
    body: Cow<'a, [u8]>,
}

impl RecordSet<'_> {
    /// The encoded records, without compression.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Iterates over the records together with their encoded bytes.
    pub(crate) fn iter_raw(&self) -> RawRecords<'_> {
        RawRecords(self.iter())
    }

    /// Iterates over the records, and stops after the first error.
    pub fn iter(&self) -> Records<'_> {
        Records {
            header: self.header,
            cursor: Cursor::new(&self.body),
            count: u32::try_from(self.header.record_count()).ok(),
            index: 0,
            is_done: false,
        }
    }
}

impl<'a> IntoIterator for &'a RecordSet<'_> {
    type Item = Result<Record<'a>, RecordError>;
    type IntoIter = Records<'a>;

    fn into_iter(self) -> Records<'a> {
        self.iter()
    }
}

/// One decoded record. Its key, value and headers are borrowed from the batch's uncompressed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The record's offset in the partition, which is the batch's base offset plus `offset_delta`.
    pub offset: Offset,
    /// The record's offset minus the batch's base offset.
    pub offset_delta: i32,
    /// The record's timestamp. With `LogAppendTime`, this is the batch's maximum timestamp.
    pub timestamp: WallMillis,
    /// The record's attribute bits, which the protocol does not use yet.
    pub attributes: i8,
    /// The key, or `None` for a null key. An empty key is not null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` for a null value. In a compacted topic, a null value makes the record a
    /// tombstone.
    pub value: Option<&'a [u8]>,
    /// The record's headers, in the order in which the producer sent them. Several headers may have
    /// the same key.
    pub headers: Headers<'a>,
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    /// The key. It is UTF-8 by convention, but that is not checked.
    pub key: &'a [u8],
    /// The value, or `None` for a null value.
    pub value: Option<&'a [u8]>,
}

/// The headers of one record. Their encoding has been validated, so iterating over them cannot
/// fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    count: u32,
}

impl Headers<'_> {
    /// How many headers there are.
    pub const fn count(&self) -> u32 {
        self.count
    }

    /// Whether the record has no headers.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl<'a> IntoIterator for Headers<'a> {
    type Item = Header<'a>;
    type IntoIter = HeaderIter<'a>;

    fn into_iter(self) -> HeaderIter<'a> {
        HeaderIter {
            cursor: Cursor::new(self.bytes),
            left: self.count,
        }
    }
}

/// An iterator over the headers of one record, in the order in which the producer sent them.
#[derive(Clone, Debug)]
pub struct HeaderIter<'a> {
    cursor: Cursor<'a>,
    left: u32,
}

impl<'a> Iterator for HeaderIter<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        self.left = self.left.checked_sub(1)?;
        read_record_header(&mut self.cursor)
    }
}

/// The records of a [`RecordSet`], in order.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: BatchHeader,
    cursor: Cursor<'a>,
    count: Option<u32>,
    index: u32,
    is_done: bool,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        let raw = self.next_raw_record()?;
        Some(raw.map(|raw| raw.record))
    }
}

/// A decoded record together with its encoded bytes, excluding the length prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawRecord<'a> {
    pub(crate) record: Record<'a>,
    pub(crate) bytes: &'a [u8],
}

impl<'a> RawRecord<'a> {
    /// Splits the encoded record around its timestamp delta. Returns the attributes byte before the
    /// delta, and all bytes after the delta.
    pub(super) fn attributes_and_bytes_after_timestamp(&self) -> Option<(i8, &'a [u8])> {
        let mut c = Cursor::new(self.bytes);
        let attributes = c.i8()?;
        read_i64(&mut c)?;
        Some((attributes, c.rest()))
    }
}

/// Iterates over the records of a [`RecordSet`] together with their encoded bytes.
#[derive(Clone, Debug)]
pub(crate) struct RawRecords<'a>(Records<'a>);

impl<'a> Iterator for RawRecords<'a> {
    type Item = Result<RawRecord<'a>, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next_raw_record()
    }
}

impl<'a> Records<'a> {
    fn next_raw_record(&mut self) -> Option<Result<RawRecord<'a>, RecordError>> {
        if self.is_done {
            return None;
        }
        let item = self.decode_next().transpose();
        self.is_done = !matches!(item, Some(Ok(_)));
        item
    }

    fn decode_next(&mut self) -> Result<Option<RawRecord<'a>>, RecordError> {
        let count = self.header.record_count();
        let count = self.count.ok_or(RecordError::Count { count })?;
        if self.index == count {
            let bytes = self.cursor.remaining();
            return if bytes == 0 {
                Ok(None)
            } else {
                Err(RecordError::Trailing { count, bytes })
            };
        }
        let index = self.index;
        let raw = self
            .next_record_bytes()
            .ok_or(RecordError::Malformed { index })?;
        let mut c = Cursor::new(raw);
        let fields = RecordWithDeltas::read(&mut c).ok_or(RecordError::Malformed { index })?;
        if c.remaining() != 0 {
            return Err(RecordError::Length { index });
        }
        self.index += 1;
        let record = self.resolve_offset_and_timestamp(&fields, index)?;
        Ok(Some(RawRecord { record, bytes: raw }))
    }

    fn next_record_bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(read_i32(&mut self.cursor)?).ok()?;
        self.cursor.bytes(length)
    }

    fn resolve_offset_and_timestamp(
        &self,
        fields: &RecordWithDeltas<'a>,
        index: u32,
    ) -> Result<Record<'a>, RecordError> {
        let delta = fields.offset_delta;
        let offset = u64::try_from(delta)
            .ok()
            .and_then(|delta| self.header.base_offset().checked_add(delta))
            .ok_or(RecordError::OffsetDelta { index, delta })?;
        let timestamp = match self.header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => self.header.max_timestamp(),
            // Wrap on overflow as Java does, so that the broker and the clients compute the same
            // timestamp.
            TimestampType::CreateTime => WallMillis::from_millis(
                self.header
                    .base_timestamp()
                    .as_millis()
                    .wrapping_add(fields.timestamp_delta),
            ),
        };
        Ok(Record {
            offset,
            offset_delta: delta,
            timestamp,
            attributes: fields.attributes,
            key: fields.key,
            value: fields.value,
            headers: fields.headers,
        })
    }
}

/// The fields of a record, with the offset and the timestamp still relative to the batch header.
struct RecordWithDeltas<'a> {
    attributes: i8,
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: Headers<'a>,
}

impl<'a> RecordWithDeltas<'a> {
    fn read(c: &mut Cursor<'a>) -> Option<Self> {
        Some(Self {
            attributes: c.i8()?,
            timestamp_delta: read_i64(c)?,
            offset_delta: read_i32(c)?,
            key: read_nullable_bytes(c)?,
            value: read_nullable_bytes(c)?,
            headers: read_record_headers(c)?,
        })
    }
}

/// Reads a length-prefixed byte string. Returns `Some(None)` for null (length -1), and `None` if
/// the input is malformed.
#[expect(
    clippy::option_option,
    reason = "null is a value of the format, the end is not"
)]
fn read_nullable_bytes<'a>(c: &mut Cursor<'a>) -> Option<Option<&'a [u8]>> {
    match read_i32(c)? {
        -1 => Some(None),
        length => Some(Some(c.bytes(usize::try_from(length).ok()?)?)),
    }
}

/// Reads the headers of a record, or returns `None` if they are malformed. Every header is
/// validated here, so iterating cannot fail later.
fn read_record_headers<'a>(c: &mut Cursor<'a>) -> Option<Headers<'a>> {
    let count = u32::try_from(read_i32(c)?).ok()?;
    let start = c.rest();
    for _ in 0..count {
        read_record_header(c)?;
    }
    let bytes = start.get(..start.len() - c.remaining())?;
    Some(Headers { bytes, count })
}

fn read_record_header<'a>(c: &mut Cursor<'a>) -> Option<Header<'a>> {
    let key = read_nullable_bytes(c)??;
    let value = read_nullable_bytes(c)?;
    Some(Header { key, value })
}
