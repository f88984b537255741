//! Encodes and decodes the records of `__transaction_state` in Kafka's format
//! (docs/formats/transaction-state.md).

use std::sync::Arc;

use bytes::Bytes;
use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::WallMillis;
use ottla_wire::messages::data::transaction_log::{
    PartitionsSchema, TYPE, TransactionLogKey, TransactionLogValue,
};
use ottla_wire::reader::Reader;
use ottla_wire::versioned;
use ottla_wire::writer::EncodeError;

use crate::batch::{CodecError, LogRecord};
use crate::core::{TopicPartition, by_topic};
use crate::transaction::shard::Record;
use crate::transaction::state::{Producer, State, Transaction};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

impl LogRecord for Record {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let transactional_id = (*self.id).into();
        let key = versioned::written(|writer| {
            writer.i16(TYPE);
            TransactionLogKey { transactional_id }.encode(writer, KEY_VERSION);
        })?;
        let value = self.value.as_ref().map(to_log_value);
        let value = value.map(|value| versioned::encode(&value, VALUE_VERSION));
        Ok((key, value.transpose()?))
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, CodecError> {
        let mut reader = Reader::new(key);
        if reader.i16()? != TYPE {
            return Ok(None);
        }
        let key = TransactionLogKey::decode(&mut reader, KEY_VERSION)?;
        let value = value.map(versioned::decode).transpose()?;
        Ok(Some(Self {
            id: (*key.transactional_id).into(),
            value: value.as_ref().and_then(from_log_value),
        }))
    }
}

fn to_log_value(transaction: &Transaction) -> TransactionLogValue<'_> {
    let topics = by_topic(&transaction.partitions).into_iter();
    let topics = topics.map(|(topic, partition_ids)| PartitionsSchema {
        topic: topic.into(),
        partition_ids,
    });
    let status = (0..)
        .zip(State::ALL)
        .find(|(_, it)| *it == transaction.state);
    TransactionLogValue {
        producer_id: transaction.producer.id,
        previous_producer_id: transaction.previous_id.unwrap_or(-1),
        next_producer_id: transaction.next_id.unwrap_or(-1),
        producer_epoch: transaction.producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: status.map_or(0, |(status, _)| status),
        transaction_partitions: (transaction.state != State::Empty).then(|| topics.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_at.as_millis(),
        transaction_start_timestamp_ms: transaction.started_at.as_millis(),
        client_transaction_version: match transaction.version {
            TxnVersion::V1 => 0,
            TxnVersion::V2 => 2,
        },
        ..TransactionLogValue::default()
    }
}

/// Converts the value of a transaction log record to a `Transaction`. Returns `None` if its state
/// is not in `State::ALL`, such as Kafka's `Dead`. The caller then treats the record as a
/// tombstone.
fn from_log_value(value: &TransactionLogValue<'_>) -> Option<Transaction> {
    let given = |id: i64| (id >= 0).then_some(id);
    let topics = value.transaction_partitions.iter().flatten();
    let partitions = topics.flat_map(|schema| {
        let topic: Arc<str> = (*schema.topic).into();
        schema
            .partition_ids
            .iter()
            .map(move |partition| TopicPartition {
                topic: topic.clone(),
                partition: *partition,
            })
    });
    Some(Transaction {
        producer: Producer {
            id: value.producer_id,
            epoch: value.producer_epoch,
        },
        previous_id: given(value.previous_producer_id),
        next_id: given(value.next_producer_id),
        last_epoch: None,
        timeout_ms: value.transaction_timeout_ms,
        state: *State::ALL.get(usize::try_from(value.transaction_status).ok()?)?,
        partitions: partitions.collect(),
        started_at: WallMillis::from_millis(value.transaction_start_timestamp_ms),
        updated_at: WallMillis::from_millis(value.transaction_last_update_timestamp_ms),
        version: if value.client_transaction_version >= 2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_encoded_as_in_kafka() {
        let transaction = Transaction {
            producer: Producer {
                id: 7,
                epoch: i16::MAX,
            },
            previous_id: Some(7),
            next_id: Some(9),
            last_epoch: None,
            timeout_ms: 60_000,
            state: State::Prepare { is_commit: false },
            partitions: [0, 2]
                .map(|partition| TopicPartition {
                    topic: "t".into(),
                    partition,
                })
                .into(),
            started_at: WallMillis::from_millis(5),
            updated_at: WallMillis::from_millis(6),
            version: TxnVersion::V2,
        };
        let record = Record {
            id: "id".into(),
            value: Some(transaction),
        };
        let (key, value) = record.encode().unwrap();
        assert_eq!(*key, *b"\0\0\0\x02id");
        let long = i64::to_be_bytes;
        let expected: [&[u8]; 11] = [
            &[0, 1],
            &long(7),
            &[0x7f, 0xff, 0, 0, 0xea, 0x60, 3],
            &[2, 2, b't', 3, 0, 0, 0, 0, 0, 0, 0, 2, 0],
            &long(6),
            &long(5),
            &[3, 0, 8],
            &long(7),
            &[1, 8],
            &long(9),
            &[2, 2, 0, 2],
        ];
        assert_eq!(value.as_deref(), Some(&*expected.concat()));
        assert_eq!(
            Record::decode(&key, value.as_deref()).unwrap(),
            Some(record)
        );
    }
}
