//! A consumer group and a share group that catch up at each audit. Neither may skip a record,
//! whatever has happened in between.
//!
//! The worker leaves one job of each partition open until the next audit. The finished jobs then
//! lie beyond the group's start offset, where only the exact state of the queue keeps them from
//! being delivered again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anyhow::{Context as _, Result, ensure};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetFetchRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupHeartbeatRequest,
};
use kafka_protocol::records::RecordBatchDecoder;
use uuid::Uuid;

use super::client::{Client, Coordinator, accepted, only, parse};
use super::ledger::{Fact, Ledger, Log, RecordId, Rule, Truth};
use super::operator::PATIENCE;
use super::retry;
use super::topics::Topic;
use crate::frames::text;

const GROUP: &str = "billing";
pub(super) const QUEUE: &str = "workers";
const MEMBER: &str = "worker";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
/// The epochs with which a member joins its group or opens a session, and with which it ends them.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;

#[derive(Debug, Default)]
pub(super) struct Readers {
    consumed: BTreeSet<RecordId>,
    /// The jobs that the worker has ever tried to accept. The queue need not deliver them again.
    accepted_jobs: BTreeSet<RecordId>,
    /// Each job is released at most once, so that it never reaches the limit of deliveries.
    released_jobs: BTreeSet<RecordId>,
}

impl Readers {
    /// Checks where the group would continue in this log, and commits the log's end.
    pub(super) fn consume(
        &mut self,
        client: &mut Client,
        ledger: &mut Ledger,
        log: &Log,
    ) -> Result<()> {
        let Log {
            topic, partition, ..
        } = *log;
        let stuck = |error: anyhow::Error| {
            Rule::NotCured.broken(error.context("the consumer group cannot work"))
        };
        let position = retry(PATIENCE, || position(client, topic, partition)).map_err(stuck)?;
        let skipped = ledger
            .lasting(log)
            .find(|(offset, record)| *offset < position && !self.consumed.contains(&record.id));
        // A partition that has lost its only replica reuses offsets that the group has committed.
        ensure!(
            ledger.endangered.contains(topic) || skipped.is_none() && position <= log.offsets.end,
            Rule::RecordSkipped.broken(format!(
                "the group is at {position} in {topic}-{partition} with the offsets {:?}, and has \
                 not read {skipped:?}",
                log.offsets
            ))
        );
        ledger.judge_position(log, position)?;
        self.consumed
            .extend(log.records.iter().map(|(_, record)| record.id));
        retry(PATIENCE, || commit(client, log)).map_err(stuck)?;
        ledger.set(
            Fact::Committed(topic, partition, log.offsets.end),
            Truth::Yes,
        );
        Ok(())
    }

    /// Takes jobs from the queue until the worker has received every record of this log.
    pub(super) fn work(
        &mut self,
        client: &mut Client,
        ledger: &mut Ledger,
        log: &Log,
        topic_id: Uuid,
    ) -> Result<()> {
        let mut due: BTreeSet<_> = log.records.iter().map(|(_, job)| job.id).collect();
        due.retain(|id| !self.accepted_jobs.contains(id));
        let mut verdict = Ok(());
        let worked = retry(PATIENCE, || {
            heartbeat(client, log.topic, OPEN)?;
            while let Some(open) = due.first().copied() {
                let taken = client.with_leader(log.topic, log.partition, |client, node| {
                    let delivery = Delivery::fetch(client, node, topic_id, log.partition)?;
                    verdict = delivery
                        .jobs
                        .values()
                        .try_for_each(|id| ledger.judge_delivery(*id));
                    // A second attempt would not see the wrong delivery again.
                    if verdict.is_err() {
                        due.clear();
                        return Ok(());
                    }
                    due.retain(|id| !delivery.jobs.values().any(|job| job == id));
                    self.finish(client, ledger, &delivery)
                });
                taken.with_context(|| {
                    format!("the queue does not deliver {:?}", ledger.entries()[open])
                })?;
            }
            heartbeat(client, log.topic, CLOSE)
        });
        verdict?;
        Ok(worked.map_err(|error| Rule::RecordSkipped.broken(error))?)
    }

    /// Releases the first job that the worker has not had before, and accepts the others.
    fn finish(
        &mut self,
        client: &mut Client,
        ledger: &mut Ledger,
        delivery: &Delivery,
    ) -> Result<()> {
        let is_new =
            |id: &RecordId| !self.accepted_jobs.contains(id) && !self.released_jobs.contains(id);
        let released = delivery.jobs.values().copied().find(is_new);
        let mut finished: Vec<_> = delivery.jobs.values().copied().collect();
        finished.retain(|id| Some(*id) != released);
        self.released_jobs.extend(released);
        self.accepted_jobs.extend(&finished);
        ledger.finish_jobs(&finished, Truth::Maybe);
        delivery.acknowledge(client, released)?;
        ledger.finish_jobs(&finished, Truth::Yes);
        Ok(())
    }
}

pub(super) fn position(client: &mut Client, topic: Topic, partition: i32) -> Result<i64> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text(topic).into())
        .with_partition_indexes(vec![partition]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text(GROUP).into())
        .with_topics(Some(vec![topic]));
    let node = client.coordinator(Coordinator::Group, GROUP)?;
    let response = client.call(node, 7, &request)?;
    accepted(response.error_code)?;
    let answer = only(only(response.topics)?.partitions)?;
    accepted(answer.error_code)?;
    Ok(answer.committed_offset)
}

fn commit(client: &mut Client, log: &Log) -> Result<()> {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(log.partition)
        .with_committed_offset(log.offsets.end);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text(log.topic).into())
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(GROUP).into())
        .with_topics(vec![topic]);
    let node = client.coordinator(Coordinator::Group, GROUP)?;
    accepted(only(only(client.call(node, 8, &request)?.topics)?.partitions)?.error_code)
}

fn heartbeat(client: &mut Client, topic: Topic, epoch: i32) -> Result<()> {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(QUEUE).into())
        .with_member_id(text(MEMBER))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![text(topic).into()]));
    let node = client.coordinator(Coordinator::Group, QUEUE)?;
    accepted(client.call(node, 1, &request)?.error_code)
}

/// The answer to one fetch of the worker.
struct Delivery {
    node: i32,
    topic_id: Uuid,
    partition: i32,
    /// The offsets that the worker has acquired. Some of them may have no job.
    acquired: Vec<RangeInclusive<i64>>,
    /// The job at each offset.
    jobs: BTreeMap<i64, RecordId>,
}

impl Delivery {
    /// Opens a session, and fetches once.
    fn fetch(client: &mut Client, node: i32, topic_id: Uuid, partition: i32) -> Result<Self> {
        let wanted = FetchPartition::default().with_partition_index(partition);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(QUEUE).into()))
            .with_member_id(Some(text(MEMBER)))
            .with_share_session_epoch(OPEN)
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(topic_id)
                    .with_partitions(vec![wanted]),
            ]);
        let response = client.call(node, 1, &request)?;
        accepted(response.error_code)?;
        let data = only(only(response.responses)?.partitions)?;
        accepted(data.error_code)?;
        let runs = data.acquired_records.iter();
        let acquired: Vec<_> = runs.map(|run| run.first_offset..=run.last_offset).collect();
        ensure!(!acquired.is_empty(), "the worker gets no jobs");
        let mut jobs = BTreeMap::new();
        for batch in RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default())? {
            for record in batch.records.iter().filter(|record| !record.control) {
                if acquired.iter().any(|run| run.contains(&record.offset)) {
                    jobs.insert(record.offset, parse(record)?.id);
                }
            }
        }
        Ok(Self {
            node,
            topic_id,
            partition,
            acquired,
            jobs,
        })
    }

    /// Accepts all jobs but one, and closes the session.
    fn acknowledge(&self, client: &mut Client, released: Option<RecordId>) -> Result<()> {
        let answer = |offset| {
            let is_released = self
                .jobs
                .get(&offset)
                .is_some_and(|id| Some(*id) == released);
            if is_released { RELEASE } else { ACCEPT }
        };
        let batches = self.acquired.iter().map(|run| {
            AcknowledgementBatch::default()
                .with_first_offset(*run.start())
                .with_last_offset(*run.end())
                .with_acknowledge_types(run.clone().map(answer).collect())
        });
        let finished = AcknowledgePartition::default()
            .with_partition_index(self.partition)
            .with_acknowledgement_batches(batches.collect());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(QUEUE).into()))
            .with_member_id(Some(text(MEMBER)))
            .with_share_session_epoch(CLOSE)
            .with_topics(vec![
                AcknowledgeTopic::default()
                    .with_topic_id(self.topic_id)
                    .with_partitions(vec![finished]),
            ]);
        let response = client.call(self.node, 1, &request)?;
        accepted(response.error_code)?;
        accepted(only(only(response.responses)?.partitions)?.error_code)
    }
}
