//! A partition's log on its leader: batches in the node's format, and the producer state that
//! validates each append.

use std::collections::BTreeMap;
use std::fmt::Debug;

use ottla::coordinator::batch::{self, LogRecord};
use ottla::coordinator::core::TopicPartition;
use ottla::coordinator::transaction::shard::Record;
use ottla::metadata::GROUP_TOPIC;
use ottla_storage::batch::{BatchMut, BatchView, EndTxnMarker};
use ottla_storage::producer_state::{
    AppendOrigin, AppendedBatch, MarkerAppend, ProducerAppend, ProducerError, ProducerStates,
    StagedProducers, TxnContext, Verdict,
};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};

use crate::rng::Rng;
use crate::sim::check::Violation;

/// The position of the partition of `__consumer_offsets` among the logs. Those before it hold data.
pub(super) const OFFSETS: usize = 3;
/// The position of the partition of `__transaction_state`, which is the last.
pub(super) const STATES: usize = 4;
/// Larger than any batch of a history.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// A batch could not be written or read.
pub(super) fn malformed(error: impl Debug) -> Violation {
    Violation::new("log", format!("{error:?}"))
}

/// A partition of the topic that producers write to and consumers commit offsets for.
pub(super) fn data_partition(index: usize) -> TopicPartition {
    TopicPartition {
        topic: "t".into(),
        partition: i32::try_from(index).unwrap_or(i32::MAX),
    }
}

/// The name of a log that transactions write to.
pub(super) fn name_of(log: usize) -> TopicPartition {
    if log != OFFSETS {
        return data_partition(log);
    }
    TopicPartition {
        topic: GROUP_TOPIC.into(),
        partition: 0,
    }
}

/// Batches in their order, each with the offset after it.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) leader_epoch: i32,
    pub(super) batches: Vec<(Vec<u8>, Offset)>,
    /// How many of them are committed.
    pub(super) committed: usize,
    pub(super) stalled_until: u64,
    pub(super) producers: ProducerStates,
}

impl Log {
    pub(super) const fn new() -> Self {
        Self {
            leader_epoch: 0,
            batches: Vec::new(),
            committed: 0,
            stalled_until: 0,
            producers: ProducerStates::new(Offset::ZERO),
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |(_, end)| *end)
    }

    pub(super) fn high_watermark(&self) -> Offset {
        let committed = self.batches[..self.committed].last();
        committed.map_or(Offset::ZERO, |(_, end)| *end)
    }

    pub(super) fn uncommitted_count(&self) -> usize {
        self.batches.len() - self.committed
    }

    /// Runs the checks of `PartitionLog::prepare` in the same order, and then appends.
    pub(super) fn append(
        &mut self,
        mut bytes: Vec<u8>,
        origin: AppendOrigin,
        context: TxnContext,
    ) -> Result<Result<Verdict, ProducerError>, Violation> {
        let base = self.end();
        let epoch = LeaderEpoch::from_wire(self.leader_epoch).unwrap_or(LeaderEpoch::ZERO);
        let stamped = BatchMut::parse(&mut bytes);
        stamped.map_err(malformed)?.stamp(base, epoch);
        let batch = BatchView::parse(&bytes).map_err(malformed)?;
        let header = *batch.header();
        let states = &self.producers;
        let mut staged = StagedProducers::new();
        if let Some(append) = ProducerAppend::of(&header) {
            let verdict = states.check(&staged, &append, origin);
            if verdict != Ok(Verdict::New) {
                return Ok(verdict);
            }
            if let Err(error) = states.check_in_transaction(&staged, &append, context) {
                return Ok(Err(error));
            }
            staged.add(states, &append, AppendedBatch::of(&header));
        } else if let Some(marker) = marker_in(&batch)? {
            let append = MarkerAppend {
                id: header.producer_id().unwrap_or_default(),
                epoch: header.producer_epoch().unwrap_or_default(),
                marker,
                version: context.version,
            };
            if let Err(error) = states.check_marker(&staged, &append) {
                return Ok(Err(error));
            }
            staged.add_marker(states, &append, (base, header.max_timestamp()));
        }
        self.producers.commit(staged, header.next_offset());
        self.batches.push((bytes, header.next_offset()));
        Ok(Ok(Verdict::New))
    }

    /// Elects a follower, which has all committed batches and a random prefix of the rest. Returns
    /// whether a batch was lost.
    pub(super) fn elect(&mut self, rng: &mut Rng) -> Result<bool, Violation> {
        let lost = rng.index(self.uncommitted_count() + 1);
        self.batches.truncate(self.batches.len() - lost);
        self.leader_epoch += 1;
        self.producers = ProducerStates::new(Offset::ZERO);
        for (bytes, _) in &self.batches {
            let batch = BatchView::parse(bytes).map_err(malformed)?;
            self.producers.replay(&batch).map_err(malformed)?;
        }
        Ok(lost > 0)
    }

    /// The records that the cleaner leaves of the first `count` batches of `__transaction_state`,
    /// as one batch. Returns `None` if none are left.
    pub(super) fn compacted(
        &self,
        count: usize,
        keeps_tombstones: bool,
    ) -> Result<Option<Vec<u8>>, Violation> {
        let mut last = BTreeMap::new();
        for (bytes, _) in &self.batches[..count] {
            let records = records_in::<Record>(&BatchView::parse(bytes).map_err(malformed)?)?;
            last.extend(records.into_iter().map(|it| (it.id.clone(), it)));
        }
        last.retain(|_, it| keeps_tombstones || it.value.is_some());
        let left: Vec<_> = last.into_values().collect();
        let bytes = (!left.is_empty()).then(|| batch::encode(&left, WallMillis::ZERO));
        bytes.transpose().map_err(malformed)
    }
}

/// The records of a coordinator's batch.
pub(super) fn records_in<R: LogRecord>(batch: &BatchView<'_>) -> Result<Vec<R>, Violation> {
    let mut records = Vec::new();
    batch::replay(batch, &mut |record| records.push(record)).map_err(malformed)?;
    Ok(records)
}

/// The marker of a control batch.
pub(super) fn marker_in(batch: &BatchView<'_>) -> Result<Option<EndTxnMarker>, Violation> {
    if !batch.header().attributes().is_control() {
        return Ok(None);
    }
    read_first(batch, EndTxnMarker::decode).map(Some)
}

/// Applies `read` to the key and the value of a batch's first record.
pub(super) fn read_first<T>(
    batch: &BatchView<'_>,
    read: impl FnOnce(Option<&[u8]>, Option<&[u8]>) -> Option<T>,
) -> Result<T, Violation> {
    let records = batch.records(BATCH_BYTES_MAX).map_err(malformed)?;
    let first = records.iter().next().transpose().map_err(malformed)?;
    let found = first.and_then(|record| read(record.key, record.value));
    found.ok_or_else(|| malformed(batch.header()))
}
