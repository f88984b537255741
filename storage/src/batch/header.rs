//! The 61-byte header of a record batch.
//!
//! A [`BatchHeader`] is a decoded copy, which is cheap to make and can outlive the buffer. Decoding
//! validates only the magic byte, the length and the base offset. Do not assume that the other
//! fields are valid.

use super::compression::{Compression, UnknownCompression};
use super::view::BatchError;
use crate::cursor::Cursor;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// The combined size in bytes of a batch's first two fields, the base offset and the length. The
/// length field does not count these bytes.
pub const LENGTH_PREFIX_SIZE: usize = 12;
/// The size of a batch header in bytes.
pub const HEADER_SIZE: usize = 61;

pub(super) const MAGIC: i8 = 2;
/// The byte position in a batch at which the CRC's input begins. The input extends to the end of
/// the batch.
pub(crate) const CRC_INPUT_START: usize = 21;
/// The number of bytes up to and including the magic byte. It is the same in every Kafka message
/// format.
const MAGIC_END_POSITION: usize = 17;

/// The source of a batch's timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer set a timestamp for each record.
    CreateTime,
    /// The leader set the batch's maximum timestamp on append, and that timestamp applies to all
    /// records.
    LogAppendTime,
}

/// The 16 attribute bits of a batch. Bits that the protocol does not define are preserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attributes(i16);

impl Attributes {
    const CODEC_MASK: i16 = 0x07;
    const LOG_APPEND_TIME_BIT: i16 = 0x08;
    const TRANSACTIONAL_BIT: i16 = 0x10;
    const CONTROL_BATCH_BIT: i16 = 0x20;
    const DELETE_HORIZON_BIT: i16 = 0x40;

    /// Wraps the raw bits of a header.
    pub const fn from_bits(bits: i16) -> Self {
        Self(bits)
    }

    /// The raw bits, as stored in the header.
    pub(crate) const fn bits(self) -> i16 {
        self.0
    }

    /// The codec of the records section.
    ///
    /// # Errors
    /// [`UnknownCompression`] if the codec id is 5, 6 or 7.
    pub const fn compression(self) -> Result<Compression, UnknownCompression> {
        Compression::from_id(self.0 & Self::CODEC_MASK)
    }

    /// Who set the batch's timestamps: the producer (`CreateTime`) or the leader (`LogAppendTime`).
    pub const fn timestamp_type(self) -> TimestampType {
        if self.has_bit(Self::LOG_APPEND_TIME_BIT) {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// Whether the batch belongs to a transaction.
    pub const fn is_transactional(self) -> bool {
        self.has_bit(Self::TRANSACTIONAL_BIT)
    }

    /// Whether the batch holds control records, such as transaction markers, instead of data.
    pub const fn is_control(self) -> bool {
        self.has_bit(Self::CONTROL_BATCH_BIT)
    }

    /// Whether the base timestamp field holds a delete horizon, which is the time from which the
    /// cleaner may remove the batch's tombstones.
    pub(crate) const fn has_delete_horizon(self) -> bool {
        self.has_bit(Self::DELETE_HORIZON_BIT)
    }

    /// Returns a copy with the compression codec set to `codec`.
    #[must_use]
    pub(crate) const fn with_compression(self, codec: Compression) -> Self {
        Self((self.0 & !Self::CODEC_MASK) | codec.id())
    }

    /// Returns a copy with the timestamp type set to `kind`.
    #[must_use]
    pub(crate) const fn with_timestamp_type(self, kind: TimestampType) -> Self {
        self.with_bit(
            Self::LOG_APPEND_TIME_BIT,
            matches!(kind, TimestampType::LogAppendTime),
        )
    }

    /// Returns a copy with the transactional bit set or cleared.
    #[must_use]
    pub(crate) const fn with_transactional(self, on: bool) -> Self {
        self.with_bit(Self::TRANSACTIONAL_BIT, on)
    }

    /// Returns a copy with the delete horizon bit set or cleared.
    #[must_use]
    pub(super) const fn with_delete_horizon(self, on: bool) -> Self {
        self.with_bit(Self::DELETE_HORIZON_BIT, on)
    }

    /// Returns a copy with the control bit set or cleared.
    #[must_use]
    pub(crate) const fn with_control(self, on: bool) -> Self {
        self.with_bit(Self::CONTROL_BATCH_BIT, on)
    }

    const fn has_bit(self, bit: i16) -> bool {
        self.0 & bit != 0
    }

    const fn with_bit(self, bit: i16, on: bool) -> Self {
        Self(if on { self.0 | bit } else { self.0 & !bit })
    }
}

/// The decoded header of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub(super) base_offset: Offset,
    pub(super) size: usize,
    pub(super) partition_leader_epoch: i32,
    pub(super) crc: u32,
    pub(super) attributes: Attributes,
    pub(super) last_offset_delta: i32,
    pub(super) base_timestamp: i64,
    pub(super) max_timestamp: i64,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) base_sequence: i32,
    pub(super) record_count: i32,
}

impl BatchHeader {
    /// Decodes the header at the start of `bytes`. The slice does not have to contain the batch's
    /// records.
    ///
    /// # Errors
    /// [`BatchError::Truncated`] if the header is incomplete. Any other error means that the batch
    /// is invalid, so more bytes will not help.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        let size = Self::read_batch_size(bytes)?;
        let truncated = BatchError::Truncated {
            have: bytes.len(),
            need: HEADER_SIZE,
        };
        let header = Self::read_fields(Cursor::new(bytes), size).ok_or(truncated)?;
        header.map_err(|offset| BatchError::NegativeBaseOffset { offset })
    }

    /// Checks the length field and the magic byte, and returns the size of the whole batch. Reads
    /// only the first 17 bytes.
    fn read_batch_size(bytes: &[u8]) -> Result<usize, BatchError> {
        let truncated = BatchError::Truncated {
            have: bytes.len(),
            need: MAGIC_END_POSITION,
        };
        let mut prefix = Cursor::new(bytes);
        let frame = |c: &mut Cursor<'_>| {
            let _base_offset = c.i64()?;
            let length = c.i32()?;
            let _epoch_or_crc = c.i32()?;
            Some((length, c.i8()?))
        };
        let (length, magic) = frame(&mut prefix).ok_or(truncated)?;
        match magic {
            MAGIC => {}
            0 | 1 => return Err(BatchError::OldMagic { magic }),
            _ => return Err(BatchError::UnknownMagic { magic }),
        }
        let size = usize::try_from(length)
            .ok()
            .map(|length| length + LENGTH_PREFIX_SIZE);
        size.filter(|size| *size >= HEADER_SIZE)
            .ok_or(BatchError::Length { length })
    }

    /// Decodes the header's fields. Returns `None` if the header is incomplete, and
    /// `Some(Err(base_offset))` if the base offset is negative.
    fn read_fields(mut c: Cursor<'_>, size: usize) -> Option<Result<Self, i64>> {
        let base_offset = c.i64()?;
        let _length = c.i32()?;
        let partition_leader_epoch = c.i32()?;
        let _magic = c.i8()?;
        let crc = c.u32()?;
        let attributes = Attributes(c.i16()?);
        let last_offset_delta = c.i32()?;
        let base_timestamp = c.i64()?;
        let max_timestamp = c.i64()?;
        let producer_id = c.i64()?;
        let producer_epoch = c.i16()?;
        let base_sequence = c.i32()?;
        let record_count = c.i32()?;
        let Some(base_offset) = Offset::from_wire(base_offset) else {
            return Some(Err(base_offset));
        };
        Some(Ok(Self {
            base_offset,
            size,
            partition_leader_epoch,
            crc,
            attributes,
            last_offset_delta,
            base_timestamp,
            max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            record_count,
        }))
    }

    /// Encodes the header. Returns `None` if the batch's size does not fit the length field.
    pub(super) fn encode(&self) -> Option<[u8; HEADER_SIZE]> {
        let length = i32::try_from(self.size.checked_sub(LENGTH_PREFIX_SIZE)?).ok()?;
        let mut out = [0; HEADER_SIZE];
        let mut rest = out.as_mut_slice();
        let fields: [&[u8]; 13] = [
            &self.base_offset.get().to_be_bytes(),
            &length.to_be_bytes(),
            &self.partition_leader_epoch.to_be_bytes(),
            &MAGIC.to_be_bytes(),
            &self.crc.to_be_bytes(),
            &self.attributes.bits().to_be_bytes(),
            &self.last_offset_delta.to_be_bytes(),
            &self.base_timestamp.to_be_bytes(),
            &self.max_timestamp.to_be_bytes(),
            &self.producer_id.to_be_bytes(),
            &self.producer_epoch.to_be_bytes(),
            &self.base_sequence.to_be_bytes(),
            &self.record_count.to_be_bytes(),
        ];
        for field in fields {
            let (head, tail) = rest.split_at_mut_checked(field.len())?;
            head.copy_from_slice(field);
            rest = tail;
        }
        rest.is_empty().then_some(out)
    }

    /// The first offset that the batch covers. Producers normally send 0, and the leader assigns
    /// the real offset on append.
    pub const fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// The last offset that the batch covers, even if compaction has removed the record at that
    /// offset.
    ///
    /// A negative last offset delta is treated as 0 here. [`LogOrder`](super::LogOrder) and
    /// validation reject a batch with such a delta.
    pub const fn last_offset(&self) -> Offset {
        self.base_offset
            .saturating_add(self.non_negative_last_offset_delta())
    }

    /// The offset after the batch.
    pub const fn next_offset(&self) -> Offset {
        self.last_offset().next()
    }

    /// The header's last offset delta, or 0 if that delta is negative.
    const fn non_negative_last_offset_delta(&self) -> u64 {
        if self.last_offset_delta < 0 {
            0
        } else {
            self.last_offset_delta.unsigned_abs() as u64
        }
    }

    /// The size of the whole batch in bytes, its header included.
    pub const fn size(&self) -> usize {
        self.size
    }

    /// The epoch of the leader that appended the batch. Producers normally leave it unset (`None`).
    pub const fn leader_epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::from_wire(self.partition_leader_epoch)
    }

    /// The CRC-32C that is stored in the header. This method does not verify it.
    pub const fn crc(&self) -> u32 {
        self.crc
    }

    /// The attribute bits.
    pub const fn attributes(&self) -> Attributes {
        self.attributes
    }

    /// The last offset minus the base offset, as stated in the header.
    pub const fn last_offset_delta(&self) -> i32 {
        self.last_offset_delta
    }

    /// The time from which the cleaner may remove the batch's tombstones and transaction markers.
    /// `None` until the cleaner sets the time.
    pub fn delete_horizon(&self) -> Option<WallMillis> {
        let is_horizon = self.attributes.has_delete_horizon();
        is_horizon.then_some(self.base_timestamp())
    }

    /// The base of the records' timestamp deltas. If the batch has a delete horizon, this field
    /// holds the horizon.
    pub(crate) const fn base_timestamp(&self) -> WallMillis {
        WallMillis::from_millis(self.base_timestamp)
    }

    /// The highest record timestamp, as stated in the header. With `LogAppendTime`, it is the time
    /// at which the leader appended the batch.
    pub const fn max_timestamp(&self) -> WallMillis {
        WallMillis::from_millis(self.max_timestamp)
    }

    /// The producer id, or `None` if the producer is not idempotent.
    pub const fn producer_id(&self) -> Option<ProducerId> {
        ProducerId::from_wire(self.producer_id)
    }

    /// The producer's epoch.
    pub const fn producer_epoch(&self) -> Option<ProducerEpoch> {
        ProducerEpoch::from_wire(self.producer_epoch)
    }

    /// The sequence number of the first offset. It is `None` for control batches and for producers
    /// that are not idempotent.
    pub const fn base_sequence(&self) -> Option<Sequence> {
        Sequence::from_wire(self.base_sequence)
    }

    /// The sequence number of the last offset.
    pub const fn last_sequence(&self) -> Option<Sequence> {
        match self.base_sequence() {
            Some(base) if self.last_offset_delta >= 0 => {
                Some(base.wrapping_add(self.last_offset_delta.unsigned_abs()))
            }
            other => other,
        }
    }

    /// The record count that is stored in the header. This method does not compare it with the
    /// actual records.
    pub const fn record_count(&self) -> i32 {
        self.record_count
    }
}
