//! Validates each record of a client's batch, and recompresses the batch in the same pass if the
//! topic requires another codec.

use std::io::{self, Write};
use std::ops::ControlFlow;

use super::error::{RejectReason, RejectedRecord, ValidateError};
use super::{Check, Checked, Policy, TimestampType, check_size};
use crate::batch::{
    BatchView, BuildError, CompressError, Compression, Compressor, DecompressError, HEADER_SIZE,
    RecordScanError, RecordScanLimits, RecordSummary, fill_in_batch_header, scan_records,
};
use crate::time::WallMillis;

/// The maximum number of invalid records that are reported. Without a limit, a small request could
/// cause a very large response.
const RECORD_ERRORS_MAX: usize = 1000;
/// The typical compression ratio of clients' batches. It is used to estimate the CPU cost of
/// validating a batch before decompressing it.
const TYPICAL_COMPRESSION_RATIO: usize = 4;

/// Checks every record of `batch`. If the codecs `source` and `target` differ, also recompresses
/// the batch with `target`. Returns `Check::Longer` if the estimated or the actual cost exceeds the
/// CPU budget `work_left`.
pub(super) fn check_and_recompress(
    batch: &BatchView<'_>,
    source: Compression,
    target: Compression,
    policy: &Policy,
    now: WallMillis,
    work_left: &mut usize,
) -> Result<Check, ValidateError> {
    let work_per_byte = if source == target {
        source.decompression_cost_per_byte()
    } else {
        source.decompression_cost_per_byte() + target.compression_cost_per_byte()
    };
    let affordable = work_left.checked_div(work_per_byte).unwrap_or(usize::MAX);
    let expected = match source {
        Compression::None => batch.body().len(),
        _ => batch.body().len().saturating_mul(TYPICAL_COMPRESSION_RATIO),
    };
    if expected > affordable {
        return Ok(Check::Longer);
    }
    let limits = RecordScanLimits {
        section_size_max: affordable.min(policy.decompressed_size_max),
        record_size_max: policy.record_size_max,
        is_strict: true,
    };
    let mut copy = if source == target {
        None
    } else {
        Some(Recompressor::new(target, policy)?)
    };
    let mut verdict = RecordValidator::default();
    let out = copy.as_mut().map(|copy| copy as &mut dyn Write);
    let walked = scan_records(batch, source, &limits, out, |record| {
        verdict.check_record(&record, policy, now);
        ControlFlow::Continue(())
    });
    match walked {
        Ok(size) => {
            *work_left = work_left.saturating_sub(size.saturating_mul(work_per_byte));
        }
        Err(RecordScanError::Record(error)) => return Err(error.into()),
        Err(RecordScanError::Decompress(DecompressError::TooLarge { size_max }))
            if size_max < policy.decompressed_size_max =>
        {
            return Ok(Check::Longer);
        }
        Err(RecordScanError::Decompress(error)) => return Err(error.into()),
        Err(RecordScanError::Copy(source)) => {
            if let Some(copy) = copy {
                check_size(copy.compressor.output_size(), policy)?;
            }
            return Err(compression_error(target, source));
        }
    }
    let max_timestamp = verdict.into_result()?;
    let rewritten = copy.map(|copy| copy.finish(batch, policy)).transpose()?;
    Ok(Check::Passed(Checked { max_timestamp }, rewritten))
}

/// Collects the highest timestamp and the invalid records while the records of one batch are
/// checked.
#[derive(Debug)]
struct RecordValidator {
    max_timestamp: WallMillis,
    rejected: Vec<RejectedRecord>,
    has_invalid_timestamp: bool,
}

impl Default for RecordValidator {
    fn default() -> Self {
        Self {
            max_timestamp: WallMillis::NONE,
            rejected: Vec::new(),
            has_invalid_timestamp: false,
        }
    }
}

impl RecordValidator {
    #[inline]
    fn check_record(&mut self, record: &RecordSummary, policy: &Policy, now: WallMillis) {
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        if let Some(reason) = reason_to_reject_record(record, policy, now) {
            self.has_invalid_timestamp |= matches!(reason, RejectReason::Timestamp { .. });
            if self.rejected.len() < RECORD_ERRORS_MAX {
                let index = record.index;
                self.rejected.push(RejectedRecord { index, reason });
            }
        }
    }

    /// Fails if any record was rejected. Otherwise returns the highest timestamp, or
    /// `WallMillis::NONE` if all timestamps are negative.
    fn into_result(self) -> Result<WallMillis, ValidateError> {
        match self.rejected {
            records if self.has_invalid_timestamp => {
                Err(ValidateError::InvalidTimestamps { records })
            }
            records if !records.is_empty() => Err(ValidateError::InvalidRecords { records }),
            _ => Ok(self.max_timestamp),
        }
    }
}

#[inline]
fn reason_to_reject_record(
    record: &RecordSummary,
    policy: &Policy,
    now: WallMillis,
) -> Option<RejectReason> {
    let delta = record.offset_delta;
    if u32::try_from(delta) != Ok(record.index) {
        return Some(RejectReason::OffsetDelta { delta });
    }
    if policy.is_compacted && !record.has_key {
        return Some(RejectReason::NoKey);
    }
    let timestamp = record.timestamp;
    let is_in_range = is_timestamp_accepted(timestamp, policy, now);
    (!is_in_range).then_some(RejectReason::Timestamp { timestamp, now })
}

/// Whether the topic accepts this timestamp. A missing timestamp is always accepted, and so is any
/// timestamp with `LogAppendTime`.
#[inline]
pub(super) fn is_timestamp_accepted(
    timestamp: WallMillis,
    policy: &Policy,
    now: WallMillis,
) -> bool {
    let rules = &policy.timestamps;
    if rules.kind == TimestampType::LogAppendTime || timestamp == WallMillis::NONE {
        return true;
    }
    now.millis_since(timestamp) <= rules.before_ms_max
        && timestamp.millis_since(now) <= rules.after_ms_max
}

/// A writer that takes a batch's uncompressed records and compresses them with the topic's codec.
struct Recompressor {
    codec: Compression,
    compressor: Compressor,
    size_max: usize,
}

impl Recompressor {
    fn new(codec: Compression, policy: &Policy) -> Result<Self, ValidateError> {
        let compressor = Compressor::new(codec, &policy.levels, vec![0; HEADER_SIZE]);
        Ok(Self {
            codec,
            compressor: compressor.map_err(|source| compression_error(codec, source))?,
            size_max: policy.message_size_max,
        })
    }

    fn finish(self, batch: &BatchView<'_>, policy: &Policy) -> Result<Vec<u8>, ValidateError> {
        let codec = self.codec;
        let out = self.compressor.finish();
        let out = out.map_err(|source| compression_error(codec, source))?;
        check_size(out.len(), policy)?;
        Ok(fill_in_batch_header(*batch.header(), out, codec)?)
    }
}

impl Write for Recompressor {
    /// Fails if earlier writes have made the output larger than `max.message.bytes`. This bounds
    /// the memory that an oversized batch uses.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.compressor.output_size() > self.size_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.compressor.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.compressor.flush()
    }
}

fn compression_error(codec: Compression, source: io::Error) -> ValidateError {
    BuildError::from(CompressError { codec, source }).into()
}
