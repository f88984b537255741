//! Builds transactional batches, and filters fetched batches as a `read_committed` consumer does.
//!
//! Pure. Like Kafka's consumers, a reader trusts the broker. It drops the records of the listed
//! aborted transactions, and treats all others as committed.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use ottla_storage::batch::{BatchBuilder, Batches, EndTxnMarker, NewRecord, ProducerStamp};
use ottla_storage::time::WallMillis;
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use crate::history::{Offset, Record, Value};

const RECORDS_BYTES_MAX: usize = 1 << 20;

/// A producer id with its epoch, as they are on the wire.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// A transactional batch of a producer id and epoch.
pub(super) fn batch(
    values: &[Value],
    identity: Identity,
    sequence: i32,
    timestamp: WallMillis,
) -> Result<Vec<u8>> {
    let stamp = ProducerStamp {
        id: ProducerId::from_wire(identity.id).context("a negative producer id")?,
        epoch: ProducerEpoch::from_wire(identity.epoch).context("a negative producer epoch")?,
        base_sequence: Sequence::from_wire(sequence),
    };
    let mut builder = BatchBuilder::new().producer(stamp).transactional(true);
    for value in values {
        builder.append(&NewRecord {
            timestamp,
            value: Some(value.0.to_string().as_bytes()),
            ..NewRecord::default()
        })?;
    }
    Ok(builder.build()?)
}

/// The committed records from `from` on, and the position after the last complete batch. `aborted`
/// holds the first offset and the producer id of each aborted transaction.
pub(super) fn committed(
    bytes: &[u8],
    mut aborted: Vec<(i64, i64)>,
    from: u64,
) -> Result<(Vec<Record>, u64)> {
    aborted.sort_unstable();
    let mut aborted = aborted.into_iter().peekable();
    let mut aborting = BTreeSet::new();
    let mut records = Vec::new();
    let mut position = from;
    for batch in Batches::new(bytes) {
        let batch = match batch {
            // A node may truncate the last batch of an answer.
            Err(error) if error.is_truncation() => break,
            batch => batch?,
        };
        ensure!(
            batch.is_crc_valid(),
            "a damaged batch behind offset {position}"
        );
        let header = batch.header();
        while let Some((_, id)) = aborted.next_if(|(first, _)| *first <= header.last_offset().get())
        {
            aborting.insert(id);
        }
        let producer = ProducerId::to_wire(header.producer_id());
        for record in &batch.records(RECORDS_BYTES_MAX)? {
            let record = record?;
            let offset = u64::try_from(record.offset.get())?;
            if header.attributes().is_control() {
                let marker = EndTxnMarker::decode(record.key, record.value);
                if !marker
                    .with_context(|| format!("offset {offset} holds no marker"))?
                    .is_commit
                {
                    aborting.remove(&producer);
                }
            } else if offset >= from && !aborting.contains(&producer) {
                let text = record
                    .value
                    .and_then(|value| std::str::from_utf8(value).ok());
                let value = text.and_then(|text| text.parse().ok());
                records.push(Record {
                    offset: Offset(offset),
                    value: Value(
                        value.with_context(|| format!("offset {offset} holds nobody's value"))?,
                    ),
                });
            }
        }
        position = position.max(header.next_offset().get().try_into()?);
    }
    Ok((records, position))
}

#[cfg(test)]
mod tests {
    use ottla_storage::batch::BatchMut;

    use super::*;

    fn marker(id: i64, is_commit: bool) -> Vec<u8> {
        let stamp = ProducerStamp {
            id: ProducerId::from_wire(id).unwrap(),
            epoch: ProducerEpoch::from_wire(0).unwrap(),
            base_sequence: None,
        };
        let marker = EndTxnMarker {
            is_commit,
            coordinator_epoch: 0,
        };
        BatchBuilder::end_txn(stamp, marker, WallMillis::ZERO)
            .unwrap()
            .build()
            .unwrap()
    }

    /// Builds a log with one batch per offset. `Ok` is a producer's value, and `Err` is a marker
    /// that commits if its number is 1.
    fn log(entries: &[(i64, Result<i64, u8>)]) -> Vec<u8> {
        let mut log = Vec::new();
        for (offset, (id, entry)) in (0..).zip(entries) {
            let mut bytes = match *entry {
                Ok(value) => batch(
                    &[Value(value)],
                    Identity { id: *id, epoch: 0 },
                    0,
                    WallMillis::ZERO,
                )
                .unwrap(),
                Err(kind) => marker(*id, kind == 1),
            };
            let offset = ottla_storage::Offset::from_wire(offset).unwrap();
            let epoch = ottla_storage::LeaderEpoch::from_wire(0).unwrap();
            BatchMut::parse(&mut bytes).unwrap().stamp(offset, epoch);
            log.append(&mut bytes);
        }
        log
    }

    #[test]
    fn only_what_the_broker_calls_aborted_is_dropped() {
        let bytes = log(&[
            (7, Ok(10)),
            (7, Err(1)),
            (7, Ok(11)),
            (8, Ok(12)),
            (7, Err(0)),
            (7, Ok(13)),
            (8, Err(1)),
            (7, Err(1)),
        ]);
        let read = |aborted, from| {
            let (records, position) = committed(&bytes, aborted, from).unwrap();
            (
                records.iter().map(|record| record.value.0).collect(),
                position,
            )
        };
        assert_eq!(read(vec![(2, 7)], 0), (vec![10, 12, 13], 8));
        assert_eq!(read(vec![(2, 7)], 4), (vec![13], 8));
        assert_eq!(read(vec![], 0), (vec![10, 11, 12, 13], 8));
    }
}
