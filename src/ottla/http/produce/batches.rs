//! Chooses the partition of each record, and packs the records into batches that their topic
//! accepts. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_client::partition_of_key;
use ottla_storage::batch::{BatchBuilder, BuildError, NewRecord};
use ottla_storage::time::WallMillis;

use super::cloud_event::Headers;
use super::content::Record;
use super::refusal::{Code, Refusal};
use crate::metadata::PartitionIndex;

/// The most that a record without headers takes beside its key and value, in a batch with one
/// timestamp.
const RECORD_OVERHEAD_MAX: usize = 23;

/// What the batches depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    /// At least one.
    pub(super) partition_count: u32,
    /// The partition of the records that have neither a key nor a partition.
    pub(super) keyless: PartitionIndex,
    pub(super) batch_size_max: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) partition: PartitionIndex,
    pub(super) bytes: Bytes,
    /// The positions of its records in the request.
    pub(super) positions: Vec<usize>,
}

pub(super) fn no_partition(number: u32, count: usize) -> Refusal {
    Code::UnknownPartition.because(format!(
        "The topic has {count} partitions, numbered from 0, so there is no partition {number}."
    ))
}

impl Layout {
    fn partition(&self, record: &Record) -> Result<PartitionIndex, Refusal> {
        let count = self.partition_count;
        debug_assert!(count > 0, "the topic has no partitions");
        let number = match (record.partition, &record.key) {
            (Some(named), _) => named.get().unsigned_abs(),
            (None, Some(key)) => partition_of_key(key, count),
            (None, None) => return Ok(self.keyless),
        };
        let index = PartitionIndex::from_wire(number.cast_signed());
        index
            .filter(|_| number < count)
            .ok_or_else(|| no_partition(number, count as usize))
    }

    /// The batches of each partition are in the order of their records. A record that is too large
    /// has a batch to itself. Only a request with a single record has `headers`.
    pub(super) fn pack(
        &self,
        records: &[Record],
        headers: &Headers,
        now: WallMillis,
    ) -> Result<Vec<Batch>, Refusal> {
        let headers: Vec<_> = headers
            .iter()
            .map(|(key, value)| (key.as_bytes(), Some(value.as_slice())))
            .collect();
        let mut open: BTreeMap<PartitionIndex, Open> = BTreeMap::new();
        let mut batches = Vec::new();
        for (position, record) in records.iter().enumerate() {
            let partition = self.partition(record)?;
            let new = NewRecord {
                timestamp: now,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers,
            };
            let size = new.key.map_or(0, <[u8]>::len) + new.value.map_or(0, <[u8]>::len);
            let batch = open.entry(partition).or_insert_with(Open::new);
            let would_take = batch.builder.size_uncompressed() + size + RECORD_OVERHEAD_MAX;
            if !batch.positions.is_empty() && would_take > self.batch_size_max {
                batches.push(std::mem::replace(batch, Open::new()).close(partition)?);
            }
            batch.builder.append(&new)?;
            batch.positions.push(position);
        }
        for (partition, batch) in open {
            batches.push(batch.close(partition)?);
        }
        Ok(batches)
    }
}

struct Open {
    builder: BatchBuilder,
    positions: Vec<usize>,
}

impl Open {
    fn new() -> Self {
        Self {
            builder: BatchBuilder::new(),
            positions: Vec::new(),
        }
    }

    fn close(self, partition: PartitionIndex) -> Result<Batch, BuildError> {
        debug_assert!(!self.positions.is_empty(), "the batch has no records");
        Ok(Batch {
            partition,
            bytes: self.builder.build()?.into(),
            positions: self.positions,
        })
    }
}

impl From<BuildError> for Refusal {
    fn from(error: BuildError) -> Self {
        Code::TooLarge.because(format!("The records do not fit into a batch: {error}."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(number: i32) -> PartitionIndex {
        PartitionIndex::from_wire(number).unwrap()
    }

    fn layout() -> Layout {
        Layout {
            partition_count: 1000,
            keyless: index(5),
            batch_size_max: 400,
        }
    }

    /// The hashes are those of the Java client in the tests of the command line's partitioner.
    #[test]
    fn a_named_partition_wins_and_a_key_goes_where_java_sends_it() {
        for (key, partition, expected) in [
            (Some("abc"), None, Ok(107)),
            (Some("foobar"), None, Ok(166)),
            (Some(""), None, Ok(681)),
            (None, None, Ok(5)),
            (Some("abc"), Some(999), Ok(999)),
            (None, Some(1000), Err(Code::UnknownPartition)),
        ] {
            let record = Record {
                key: key.map(Vec::from),
                value: None,
                partition: partition.map(index),
            };
            let chosen = layout().partition(&record).map_err(|it| it.code);
            assert_eq!(chosen, expected.map(index), "{record:?}");
        }
    }

    #[test]
    fn only_a_record_that_is_too_large_makes_a_batch_too_large() {
        let sized = |partition, size| Record {
            key: None,
            value: Some(vec![0; size]),
            partition: Some(index(partition)),
        };
        let records = [
            sized(0, 150),
            sized(1, 1),
            sized(0, 150),
            sized(0, 150),
            sized(0, 500),
            sized(0, 1),
        ];
        let batches = layout()
            .pack(&records, &Headers::new(), WallMillis::from_millis(1))
            .unwrap();
        let shapes: Vec<_> = batches
            .iter()
            .map(|it| {
                (
                    it.partition.get(),
                    it.positions.clone(),
                    it.bytes.len() > 400,
                )
            })
            .collect();
        assert_eq!(
            shapes,
            [
                (0, vec![0, 2], false),
                (0, vec![3], false),
                (0, vec![4], true),
                (0, vec![5], false),
                (1, vec![1], false)
            ]
        );
    }
}
