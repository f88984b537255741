//! The errors of batch validation. The broker, not this crate, maps them to the protocol's error
//! codes.

use crate::batch::{BuildError, DecompressError, RecordError, UnknownCompression};
use crate::ids::ProducerId;
use crate::time::WallMillis;

/// Why a client's batch is rejected. Each variant names its protocol error code in parentheses.
#[derive(Debug, thiserror::Error)]
pub enum ValidateError {
    /// The bytes do not hold a complete batch (`INVALID_RECORD`).
    #[error("{size} bytes of records hold no batch")]
    NoBatch {
        /// How many bytes were sent.
        size: usize,
    },
    /// A message set in a format from before Kafka 0.11 (`INVALID_RECORD`).
    #[error("message format {magic} is not accepted, only record batches")]
    OldMagic {
        /// The message format version: 0 or 1.
        magic: i8,
    },
    /// The batch's length or magic byte is invalid (`CORRUPT_MESSAGE`).
    #[error("the records are corrupt")]
    Corrupt,
    /// More bytes follow the first batch, although only one batch for each partition is allowed
    /// (`INVALID_RECORD`).
    #[error(
        "{trailing} bytes follow the first batch, but a request may have only one batch for each partition"
    )]
    SeveralBatches {
        /// How many bytes follow the first batch.
        trailing: usize,
    },
    /// A base offset other than 0 (`INVALID_RECORD`).
    #[error("the batch's base offset is {offset}, not 0")]
    BaseOffset {
        /// The base offset.
        offset: i64,
    },
    /// The batch exceeds `max.message.bytes` (`MESSAGE_TOO_LARGE`).
    #[error("a batch of {size} bytes is larger than max.message.bytes {size_max}")]
    TooLarge {
        /// The batch's size in bytes. If recompression was stopped at the limit, this is the size
        /// of the output so far.
        size: usize,
        /// The value of `max.message.bytes`.
        size_max: usize,
    },
    /// The batch exceeds `segment.bytes` (`RECORD_LIST_TOO_LARGE`).
    #[error("a batch of {size} bytes is larger than segment.bytes {size_max}")]
    LargerThanSegment {
        /// The batch's size.
        size: usize,
        /// The value of `segment.bytes`.
        size_max: usize,
    },
    /// The batch's contents do not match its CRC (`CORRUPT_MESSAGE`).
    #[error(
        "the batch is corrupt: its stored checksum (crc) is {claimed:08x}, but its content has {computed:08x}"
    )]
    Crc {
        /// The CRC stored in the header.
        claimed: u32,
        /// The CRC computed from the contents.
        computed: u32,
    },
    /// The record count does not match the offset range, or the batch is empty (`INVALID_RECORD`).
    #[error("the batch claims {count} records and a last offset delta of {last_offset_delta}")]
    OffsetRange {
        /// The record count in the batch header.
        count: i32,
        /// The last offset delta in the batch header.
        last_offset_delta: i32,
    },
    /// The client sent a control batch, which only a broker may write (`INVALID_RECORD`).
    #[error("clients may not write control records")]
    ControlBatch,
    /// A transactional batch without a producer id (`INVALID_RECORD`).
    #[error("a transactional batch needs a producer id")]
    TransactionWithoutProducer,
    /// A producer id without a sequence (`INVALID_RECORD`).
    #[error("producer {id} sent no base sequence")]
    MissingSequence {
        /// The producer.
        id: ProducerId,
    },
    /// A producer id without an epoch (`INVALID_RECORD`).
    #[error("producer {id} sent no epoch")]
    MissingEpoch {
        /// The producer.
        id: ProducerId,
    },
    /// The batch has a delete horizon, which only compaction may set (`INVALID_RECORD`).
    #[error("clients may not set a delete horizon")]
    DeleteHorizon,
    /// The batch has the timestamp type `LogAppendTime`, which only a leader may set
    /// (`INVALID_TIMESTAMP`).
    #[error("clients may not set the timestamp type LogAppendTime")]
    LogAppendTime,
    /// A codec number that does not exist (`UNSUPPORTED_COMPRESSION_TYPE`).
    #[error(transparent)]
    UnknownCompression(#[from] UnknownCompression),
    /// The batch uses zstd, but the request's version does not support it
    /// (`UNSUPPORTED_COMPRESSION_TYPE`).
    #[error("zstd needs Produce version 7 or later")]
    ZstdTooEarly,
    /// The records do not decompress, or use a codec feature that Java clients cannot read
    /// (`INVALID_RECORD`).
    #[error("the records do not decompress: {0}")]
    Decompress(DecompressError),
    /// The decompressed records exceed the size limit (`MESSAGE_TOO_LARGE`).
    #[error("the records decompress to more than {size_max} bytes")]
    DecompressedTooLarge {
        /// The maximum decompressed size of a batch's records, in bytes.
        size_max: usize,
    },
    /// The records cannot be decoded, or one of them exceeds the size limit (`INVALID_RECORD`).
    #[error(transparent)]
    Malformed(#[from] RecordError),
    /// Some records are invalid, but not because of their timestamps (`INVALID_RECORD`).
    #[error("{} records are invalid", records.len())]
    InvalidRecords {
        /// The invalid records, in batch order. A long list is truncated.
        records: Vec<RejectedRecord>,
    },
    /// At least one timestamp is out of range (`INVALID_TIMESTAMP`). `records` is empty if only the
    /// header was checked.
    #[error("timestamps out of range in {} records", records.len())]
    InvalidTimestamps {
        /// All invalid records, not only those with a bad timestamp, in batch order. A long list is
        /// truncated.
        records: Vec<RejectedRecord>,
    },
    /// Recompressing the batch with the topic's codec failed (`UNKNOWN_SERVER_ERROR`).
    #[error("cannot recompress the batch")]
    Recompress(#[from] BuildError),
}

impl From<DecompressError> for ValidateError {
    fn from(error: DecompressError) -> Self {
        match error {
            DecompressError::TooLarge { size_max } => Self::DecompressedTooLarge { size_max },
            error @ DecompressError::Corrupt { .. } => Self::Decompress(error),
        }
    }
}

/// A record that caused its batch to be rejected. The response lists it in `recordErrors`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedRecord {
    /// The record's index in the batch.
    pub index: u32,
    /// Why the record is invalid.
    pub reason: RejectReason,
}

/// Why a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    /// The record has no key, but the topic is compacted.
    #[error("a compacted topic does not accept a record without a key")]
    NoKey,
    /// The record's offset delta differs from its index in the batch.
    #[error("offset delta {delta} is not the record's index")]
    OffsetDelta {
        /// The record's offset delta.
        delta: i32,
    },
    /// The timestamp differs from the leader's clock by more than the topic allows.
    #[error("timestamp {timestamp} is out of range, the leader's clock says {now}")]
    Timestamp {
        /// The record's timestamp.
        timestamp: WallMillis,
        /// The leader's current time.
        now: WallMillis,
    },
}
