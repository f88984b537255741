//! Removes records from a batch, for compaction.
//!
//! The new batch has the same offsets, sequences, epochs and producer id. If any record remains,
//! the batch also keeps its codec.
//!
//! The remaining records are normally copied byte for byte. When compaction sets the batch's delete
//! horizon, their timestamp deltas are rewritten, because the horizon is stored in the base
//! timestamp field.

use super::builder::{BuildError, assemble_batch};
use super::compression::{Compression, CompressionLevels};
use super::header::{BatchHeader, TimestampType};
use super::record::RawRecord;
use super::varint::{varint_size, write_i32, write_i64};
use crate::time::WallMillis;

/// Rebuilds a batch with only the records in `kept`, which must not be empty. If `horizon` is
/// given, it is stored in the batch as the time from which the cleaner may remove the batch's
/// tombstones and transaction markers.
///
/// # Errors
/// [`BuildError`]: the codec failed, or the batch has become too large.
pub(crate) fn rebuild_with_records(
    header: &BatchHeader,
    kept: &[RawRecord<'_>],
    horizon: Option<WallMillis>,
) -> Result<Vec<u8>, BuildError> {
    let mut out = *header;
    out.record_count = i32::try_from(kept.len()).map_err(|_| BuildError::TooLarge)?;
    if header.attributes.timestamp_type() == TimestampType::CreateTime {
        let latest = kept.iter().map(|raw| raw.record.timestamp).max();
        out.max_timestamp = latest.unwrap_or(WallMillis::NONE).as_millis();
    }
    let mut body = Vec::new();
    if let Some(horizon) = horizon {
        out.attributes = out.attributes.with_delete_horizon(true);
        out.base_timestamp = horizon.as_millis();
        for raw in kept {
            write_record_with_new_base_timestamp(&mut body, raw, horizon)
                .ok_or(BuildError::TooLarge)?;
        }
    } else {
        for raw in kept {
            let length = i32::try_from(raw.bytes.len()).map_err(|_| BuildError::TooLarge)?;
            write_i32(&mut body, length);
            body.extend_from_slice(raw.bytes);
        }
    }
    // The default is never used, because an unknown codec would already have caused an error when
    // the records were read.
    let codec = header.attributes.compression().unwrap_or_default();
    assemble_batch(out, &body, codec, &CompressionLevels::default())
}

/// Rebuilds a batch without any records. The header keeps its offsets, sequences, producer and
/// delete horizon.
///
/// # Errors
/// Never fails in practice, because the result is only a header.
pub(crate) fn rebuild_without_records(header: &BatchHeader) -> Result<Vec<u8>, BuildError> {
    let mut out = *header;
    out.record_count = 0;
    if header.delete_horizon().is_none() {
        out.base_timestamp = header.max_timestamp;
    }
    assemble_batch(out, &[], Compression::None, &CompressionLevels::default())
}

/// Writes a record with its timestamp delta relative to `base`. Returns `None` if the record has
/// become too large.
fn write_record_with_new_base_timestamp(
    out: &mut Vec<u8>,
    raw: &RawRecord<'_>,
    base: WallMillis,
) -> Option<()> {
    let (attributes, rest) = raw.attributes_and_bytes_after_timestamp()?;
    let at = raw.record.timestamp.as_millis();
    let delta = at.wrapping_sub(base.as_millis());
    let size = 1 + varint_size(delta) + rest.len();
    write_i32(out, i32::try_from(size).ok()?);
    out.extend(attributes.to_be_bytes());
    write_i64(out, delta);
    out.extend_from_slice(rest);
    Some(())
}
