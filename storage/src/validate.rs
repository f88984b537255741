//! Validates a client's batch before the leader appends it. Pure: it uses no I/O and no clock.
//!
//! - A batch is accepted or rejected as a whole. A rejected batch may already have been modified,
//!   so its bytes must not be used.
//! - The cost of checking a compressed batch is not known in advance. [`check`] therefore
//!   decompresses incrementally, and stops when the caller's CPU budget runs out. The caller then
//!   repeats the check on a thread that may run for longer.
//! - A batch is normally checked and updated in the buffer in which it arrived. It is copied only
//!   to change its codec.
//! - No check depends on the log. Offsets, leader epochs and producer state are handled on append.
//!
//! The checks run in Kafka's order: framing, number of batches, base offset, size, CRC, header
//! fields, records, recompression and the segment size limit. The CRC is checked before the header
//! fields that it covers, so that a flipped bit is reported as corruption and not as a client
//! error.

mod error;
mod records;
#[cfg(test)]
mod tests;

pub use error::{RejectReason, RejectedRecord, ValidateError};

use crate::batch::{
    Attributes, BatchError, BatchHeader, BatchMut, BatchView, Compression, CompressionLevels,
    TimestampType,
};
use crate::ids::Offset;
use crate::time::WallMillis;

/// Checksumming and scanning this many bytes costs one unit of the CPU budget of `check`. One unit
/// is about the cost of decompressing one byte of LZ4.
const SCANNED_BYTES_PER_WORK_UNIT: usize = 4;

/// How much of a batch is validated (`validate.records`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordChecks {
    /// Check every record, and decompress the batch if necessary.
    #[default]
    Full,
    /// Validate an uncompressed batch as with `Full`, and a compressed batch as with `Header`.
    ByCodec,
    /// Check only the batch header. The records are still read on a compacted topic, for
    /// recompression, or to find a maximum timestamp that the client left unset.
    Header,
}

/// Whether the client or the leader sets timestamps, and how far a client's timestamps may differ
/// from the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampPolicy {
    /// `message.timestamp.type`: whether records keep the client's timestamps or get the time of
    /// the append.
    pub kind: TimestampType,
    /// `message.timestamp.before.max.ms`: how far a client's timestamp may be behind the leader's
    /// clock.
    pub before_ms_max: i64,
    /// `message.timestamp.after.max.ms`: how far a client's timestamp may be ahead of the leader's
    /// clock.
    pub after_ms_max: i64,
}

/// The settings with which a topic's batches are validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// `max.message.bytes`: the maximum size of a whole batch, after compression.
    pub message_size_max: usize,
    /// `segment.bytes`: a larger batch is rejected, because it would not fit in a segment.
    pub segment_size_max: usize,
    /// The maximum decompressed size of all records in a compressed batch.
    pub decompressed_size_max: usize,
    /// `max.decompressed.message.bytes`: the maximum decompressed size of one record in a
    /// compressed batch.
    pub record_size_max: usize,
    /// Whether `cleanup.policy` includes `compact`, so that every record needs a key.
    pub is_compacted: bool,
    /// The rules for timestamps.
    pub timestamps: TimestampPolicy,
    /// `compression.type`. `None` stands for `producer`, which keeps the client's codec.
    pub compression: Option<Compression>,
    /// `compression.*.level`: the level of each codec, used when the leader recompresses a batch.
    pub levels: CompressionLevels,
    /// `validate.records`: whether each record is checked, or only the batch header.
    pub records: RecordChecks,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            message_size_max: 1_048_588,
            segment_size_max: 1 << 30,
            decompressed_size_max: usize::MAX,
            record_size_max: usize::MAX,
            is_compacted: false,
            timestamps: TimestampPolicy {
                kind: TimestampType::CreateTime,
                before_ms_max: i64::MAX,
                after_ms_max: 3_600_000,
            },
            compression: None,
            levels: CompressionLevels::default(),
            records: RecordChecks::default(),
        }
    }
}

/// The inputs to validation that depend on the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The leader's clock, read once for the request.
    pub now: WallMillis,
    /// Whether the request's version supports zstd (Produce 7 and later).
    pub accepts_zstd: bool,
    /// The result of an earlier call of [`check`], or `None` if the batch has not been checked yet.
    pub checked: Option<Checked>,
}

/// The result of a successful check of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The highest timestamp that the client set.
    max_timestamp: WallMillis,
}

/// The result of validating a batch, if no error was found: either the batch is valid, or the
/// validation could not be finished.
#[derive(Debug)]
pub enum Check {
    /// The batch is valid. The second field holds the recompressed batch if the topic requires a
    /// different codec.
    Passed(Checked, Option<Vec<u8>>),
    /// The caller's CPU budget is too small for this batch. The caller must repeat the check with a
    /// larger budget.
    Longer,
}

/// A batch that has passed validation and may be appended.
#[derive(Debug)]
pub struct Validated {
    header: BatchHeader,
    rewritten: Option<Vec<u8>>,
    append_time: Option<WallMillis>,
}

impl Validated {
    /// The header of the batch to append; its base offset is 0.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The bytes to append. These are the recompressed batch if there is one, and otherwise the
    /// client's `original`.
    pub fn bytes<'a>(&'a mut self, original: &'a mut [u8]) -> &'a mut [u8] {
        match &mut self.rewritten {
            Some(bytes) => bytes,
            None => original,
        }
    }

    /// The recompressed batch, or `None` if the client's bytes should be appended.
    pub(crate) fn into_rewritten(self) -> Option<Vec<u8>> {
        self.rewritten
    }

    /// The number of offsets that the batch occupies, which equals its record count.
    pub const fn offset_count(&self) -> u32 {
        self.header.last_offset_delta().unsigned_abs() + 1
    }

    /// The value for `logAppendTimeMs` in the Produce response. For a `CreateTime` topic it is
    /// `None`, which is sent as -1.
    pub(crate) const fn append_time(&self) -> Option<WallMillis> {
        self.append_time
    }
}

/// Validates the batch that a client sent for one partition, and sets the timestamp type and
/// maximum timestamp in the batch's header.
///
/// # Errors
/// See [`ValidateError`]. After an error, `records` must not be used.
pub fn validate(
    records: &mut [u8],
    policy: &Policy,
    arrival: Arrival,
) -> Result<Validated, ValidateError> {
    let (checked, mut rewritten) = match arrival.checked {
        Some(checked) => (checked, None),
        None => match check(records, policy, arrival, &mut { usize::MAX })? {
            Check::Passed(checked, rewritten) => (checked, rewritten),
            Check::Longer => unreachable!("there is no more than all the work"),
        },
    };
    let kind = policy.timestamps.kind;
    let (max, append_time) = match kind {
        TimestampType::CreateTime => (checked.max_timestamp, None),
        TimestampType::LogAppendTime => (arrival.now, Some(arrival.now)),
    };
    let bytes = rewritten.as_deref_mut().unwrap_or(records);
    let mut batch = BatchMut::parse(bytes).map_err(|_| ValidateError::Corrupt)?;
    batch.set_timestamps(kind, max);
    let header = *batch.header();
    let size = header.size();
    let size_max = policy.segment_size_max;
    if size > size_max {
        return Err(ValidateError::LargerThanSegment { size, size_max });
    }
    Ok(Validated {
        header,
        rewritten,
        append_time,
    })
}

/// Checks the batch that a client sent for one partition. `work_left` is the CPU budget. If the
/// check passes, its cost is subtracted.
///
/// One unit of work is roughly the cost of decompressing one byte of LZ4. Returns `Check::Longer`
/// if the budget is too small.
///
/// # Errors
/// Fails like [`validate`], except that the batch's size is not checked against `segment.bytes`.
pub fn check(
    records: &[u8],
    policy: &Policy,
    arrival: Arrival,
    work_left: &mut usize,
) -> Result<Check, ValidateError> {
    let batch = parse_single_batch(records)?;
    check_base_offset_and_size(batch.header(), policy)?;
    let Some(left) = work_left.checked_sub(records.len() / SCANNED_BYTES_PER_WORK_UNIT) else {
        return Ok(Check::Longer);
    };
    *work_left = left;
    check_crc(&batch)?;
    let source = check_header(batch.header(), arrival)?;
    let target = policy.compression.unwrap_or(source);
    if must_read_records(batch.header(), policy, source, target) {
        return records::check_and_recompress(
            &batch,
            source,
            target,
            policy,
            arrival.now,
            work_left,
        );
    }
    let max_timestamp = check_header_timestamps(batch.header(), policy, arrival.now)?;
    Ok(Check::Passed(Checked { max_timestamp }, None))
}

fn parse_single_batch(records: &[u8]) -> Result<BatchView<'_>, ValidateError> {
    let batch = BatchView::parse(records).map_err(|error| match error {
        BatchError::Truncated { .. } => ValidateError::NoBatch {
            size: records.len(),
        },
        BatchError::OldMagic { magic } => ValidateError::OldMagic { magic },
        BatchError::NegativeBaseOffset { offset } => ValidateError::BaseOffset { offset },
        BatchError::UnknownMagic { .. } | BatchError::Length { .. } => ValidateError::Corrupt,
    })?;
    match records.len() - batch.bytes().len() {
        0 => Ok(batch),
        trailing => Err(ValidateError::SeveralBatches { trailing }),
    }
}

fn check_base_offset_and_size(header: &BatchHeader, policy: &Policy) -> Result<(), ValidateError> {
    if header.base_offset() != Offset::ZERO {
        return Err(ValidateError::BaseOffset {
            offset: header.base_offset().get(),
        });
    }
    check_size(header.size(), policy)
}

fn check_crc(batch: &BatchView<'_>) -> Result<(), ValidateError> {
    let claimed = batch.header().crc();
    let computed = batch.computed_crc();
    if claimed == computed {
        Ok(())
    } else {
        Err(ValidateError::Crc { claimed, computed })
    }
}

const fn check_size(size: usize, policy: &Policy) -> Result<(), ValidateError> {
    let size_max = policy.message_size_max;
    if size > size_max {
        Err(ValidateError::TooLarge { size, size_max })
    } else {
        Ok(())
    }
}

/// Checks the header's record count, attributes and producer fields. Returns the batch's codec.
fn check_header(header: &BatchHeader, arrival: Arrival) -> Result<Compression, ValidateError> {
    let count = header.record_count();
    let last_offset_delta = header.last_offset_delta();
    if last_offset_delta < 0 || i64::from(count) != i64::from(last_offset_delta) + 1 {
        return Err(ValidateError::OffsetRange {
            count,
            last_offset_delta,
        });
    }
    let attributes = header.attributes();
    if attributes.is_control() {
        return Err(ValidateError::ControlBatch);
    }
    check_producer_fields(header, attributes)?;
    if attributes.has_delete_horizon() {
        return Err(ValidateError::DeleteHorizon);
    }
    if attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Err(ValidateError::LogAppendTime);
    }
    match attributes.compression()? {
        Compression::Zstd if !arrival.accepts_zstd => Err(ValidateError::ZstdTooEarly),
        codec => Ok(codec),
    }
}

fn check_producer_fields(
    header: &BatchHeader,
    attributes: Attributes,
) -> Result<(), ValidateError> {
    match header.producer_id() {
        None if attributes.is_transactional() => Err(ValidateError::TransactionWithoutProducer),
        Some(id) if header.base_sequence().is_none() => Err(ValidateError::MissingSequence { id }),
        Some(id) if header.producer_epoch().is_none() => Err(ValidateError::MissingEpoch { id }),
        _ => Ok(()),
    }
}

/// Whether validation must read the batch's records, and not just the header. Three cases need the
/// records regardless of `validate.records`:
/// - The topic is compacted, so each record needs a key.
/// - The batch must be recompressed.
/// - The topic uses `CreateTime`, and the header's maximum timestamp is below its base timestamp.
///   Some clients leave the maximum unset.
fn must_read_records(
    header: &BatchHeader,
    policy: &Policy,
    source: Compression,
    target: Compression,
) -> bool {
    let is_requested = match policy.records {
        RecordChecks::ByCodec => source == Compression::None,
        RecordChecks::Full => true,
        RecordChecks::Header => false,
    };
    let has_false_max = policy.timestamps.kind == TimestampType::CreateTime
        && header.max_timestamp() < header.base_timestamp();
    is_requested || policy.is_compacted || source != target || has_false_max
}

/// Checks the header's timestamps, for a batch whose records are not read. Returns the maximum
/// timestamp.
fn check_header_timestamps(
    header: &BatchHeader,
    policy: &Policy,
    now: WallMillis,
) -> Result<WallMillis, ValidateError> {
    let base = header.base_timestamp();
    let max = header.max_timestamp();
    let is_refused = |time| !records::is_timestamp_accepted(time, policy, now);
    if is_refused(base) || is_refused(max) {
        return Err(ValidateError::InvalidTimestamps {
            records: Vec::new(),
        });
    }
    Ok(max)
}
