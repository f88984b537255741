//! Encodes a coordinator's records as batches of its log, and decodes them when the log is
//! replayed.

use bytes::Bytes;
use ottla_storage::batch::{
    BatchBuilder, BatchView, BuildError, EndTxnMarker, NewRecord, ProducerStamp, RecordError,
    RecordsError,
};
use ottla_storage::producer_state::MarkerAppend;
use ottla_storage::time::WallMillis;
use ottla_wire::reader::DecodeError;
use ottla_wire::versioned::VersionedError;
use ottla_wire::writer::EncodeError;

/// The limit on the decompressed size of a batch when the log is read. It should not be reached,
/// because a coordinator writes uncompressed batches that fit in a segment.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// Why a log record cannot be decoded as a coordinator's record.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The key is malformed.
    #[error("its key: {0}")]
    Key(#[from] DecodeError),
    /// The value is malformed.
    #[error("its value: {0}")]
    Value(#[from] VersionedError),
}

/// A coordinator's record, which the log stores as a key and a value.
pub trait LogRecord: Sized {
    /// Returns the key and the value. A tombstone has no value.
    ///
    /// # Errors
    /// A name or a list is too long.
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError>;

    /// Decodes a record. Returns `None` for a record type that this release does not know.
    ///
    /// # Errors
    /// The key or the value is malformed.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, CodecError>;
}

/// Why records cannot be encoded as a batch.
#[derive(Debug, thiserror::Error)]
pub enum UnwritableError {
    /// A record is too long.
    #[error("a record")]
    Record(#[from] EncodeError),
    /// The batch cannot be built, for example because the records are too long.
    #[error("a batch")]
    Batch(#[from] BuildError),
}

/// Why a batch of a coordinator's log cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableError {
    /// The batch cannot be split into records.
    #[error("its records")]
    Records(#[from] RecordsError),
    /// A record is malformed.
    #[error("a record")]
    Record(#[from] RecordError),
    /// A record's key or value is not in the coordinator's format.
    #[error("a record")]
    Codec(#[from] CodecError),
}

/// Encodes the records as one batch with base offset 0.
///
/// # Errors
/// A record cannot be encoded or the batch cannot be built, for example because of a size limit of
/// the format.
pub fn encode(records: &[impl LogRecord], now: WallMillis) -> Result<Vec<u8>, UnwritableError> {
    encode_with_builder(BatchBuilder::new(), records, now)
}

/// Encodes the records as one batch, using the builder `batch`. The caller may have set a producer
/// id and epoch on the builder.
pub(super) fn encode_with_builder(
    mut batch: BatchBuilder,
    records: &[impl LogRecord],
    now: WallMillis,
) -> Result<Vec<u8>, UnwritableError> {
    for record in records {
        let (key, value) = record.encode()?;
        batch.append(&NewRecord {
            timestamp: now,
            key: Some(&key),
            value: value.as_deref(),
            headers: &[],
        })?;
    }
    Ok(batch.build()?)
}

/// Encodes the control batch that ends a transaction in one partition.
///
/// # Errors
/// Never fails in practice, because a marker takes only a few bytes.
pub fn encode_marker(end: &MarkerAppend, now: WallMillis) -> Result<Vec<u8>, UnwritableError> {
    let producer = ProducerStamp {
        id: end.id,
        epoch: end.epoch,
        base_sequence: None,
    };
    Ok(BatchBuilder::end_txn(producer, end.marker, now)?.build()?)
}

/// Returns the transaction marker in a control batch. Returns `None` if the batch has no valid
/// marker, for example after compaction.
pub(super) fn decode_txn_marker(
    batch: &BatchView<'_>,
) -> Result<Option<EndTxnMarker>, UnreadableError> {
    let records = batch.records(BATCH_BYTES_MAX)?;
    let first = records.iter().next().transpose()?;
    Ok(first.and_then(|record| EndTxnMarker::decode(record.key, record.value)))
}

/// Calls `replay` for each record of the batch, in order. Skips control batches, records without a
/// key, and unknown record types.
///
/// # Errors
/// The batch is not in the coordinator's format. `replay` may already have been called for some of
/// its records.
pub fn replay<R: LogRecord>(
    batch: &BatchView<'_>,
    replay: &mut impl FnMut(R),
) -> Result<(), UnreadableError> {
    if batch.header().attributes().is_control() {
        return Ok(());
    }
    let records = batch.records(BATCH_BYTES_MAX)?;
    for record in &records {
        let record = record?;
        let Some(key) = record.key else { continue };
        if let Some(record) = R::decode(key, record.value)? {
            replay(record);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ottla_metadata::{PartitionIndex, TopicId};

    use super::*;
    use crate::group::record::{ConsumerCurrentValue, Fact, Record};

    /// Invariant C2: a member may commit a partition's offsets with the epoch in which the
    /// partition was assigned to it. That stays true until the member has finished revoking the
    /// partition (KIP-1251).
    ///
    /// Regression: the log did not store that epoch for partitions being revoked, so such a commit
    /// failed after a coordinator failover.
    #[test]
    fn c2_the_assignment_epoch_of_a_revoking_partition_is_stored() {
        let topic = TopicId::from_wire([1; 16]).unwrap();
        let index = |index| PartitionIndex::from_wire(index).unwrap();
        let written = Record {
            group: "g".into(),
            fact: Fact::ConsumerCurrent(
                "m".into(),
                Some(ConsumerCurrentValue {
                    epoch: 3,
                    previous_epoch: 2,
                    state: 1,
                    assigned: [(topic, [index(0)].into())].into(),
                    revoking: [(topic, [index(1)].into())].into(),
                    assigned_since: [(topic, BTreeMap::from([(index(0), 2), (index(1), 3)]))]
                        .into(),
                }),
            ),
        };
        let bytes = encode(std::slice::from_ref(&written), WallMillis::ZERO).unwrap();
        let mut read = Vec::new();
        replay(&BatchView::parse(&bytes).unwrap(), &mut |record: Record| {
            read.push(record);
        })
        .unwrap();
        assert_eq!(read, [written]);
    }
}
