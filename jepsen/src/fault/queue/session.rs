//! A member's share session with one node. It has one partition at a time, and ends with its
//! connection.

use std::time::Duration;

use ottla::wire::Uuid;
use ottla::wire::messages::Request;
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use ottla::wire::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use ottla::wire::messages::share_fetch::{
    FetchPartition, FetchTopic, ForgottenTopic, PartitionData, ShareFetchRequest,
};
use ottla::wire::records::Records;

use super::GROUP;
use crate::fault::client::{Answer, CallError, Connection};
use crate::fault::outcome::OperationError;
use crate::fault::shared::{Shared, TOPIC};
use crate::fault::topic::{DATA_WITHIN, accepted, millis};
use crate::fault::worker::read_records;
use crate::history::{Key, Offset};
use crate::queue::{Acknowledgement, Lent, Loan};

const CONNECT_WITHIN: Duration = Duration::from_millis(500);
const FETCH_HELD: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Session {
    pub(super) node: i32,
    connection: Connection,
    member: String,
    topic_id: Uuid,
    epoch: i32,
    key: Option<Key>,
}

impl Session {
    pub(super) async fn connect(
        shared: &Shared,
        node: i32,
        member: &str,
    ) -> Result<Self, OperationError> {
        let address = shared
            .addresses
            .get(&node)
            .ok_or(OperationError::NoLeader)?;
        let connection = Connection::open(*address, CONNECT_WITHIN).await;
        Ok(Self {
            node,
            connection: connection.map_err(OperationError::Call)?,
            member: member.to_owned(),
            topic_id: shared.view.borrow().topic_id,
            epoch: 0,
            key: None,
        })
    }

    /// Borrows records of `key`. With `is_strict`, the node splits batches so that it lends no more
    /// than `records`.
    pub(super) async fn borrow(
        &mut self,
        key: Key,
        records: u64,
        is_strict: bool,
    ) -> Result<Loan, OperationError> {
        let topic_id = self.topic_id;
        let records = i32::try_from(records).unwrap_or(i32::MAX);
        let previous = self.key.replace(key).filter(|previous| *previous != key);
        let forgotten = previous.map(|key| ForgottenTopic {
            topic_id,
            partitions: vec![index(key)],
        });
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.clone().into()),
            share_session_epoch: self.next_epoch(),
            max_wait_ms: millis(FETCH_HELD),
            min_bytes: 1,
            max_records: records,
            batch_size: records,
            share_acquire_mode: is_strict.into(),
            topics: vec![FetchTopic {
                topic_id,
                partitions: vec![FetchPartition {
                    partition_index: index(key),
                    ..FetchPartition::default()
                }],
            }],
            forgotten_topics_data: forgotten.into_iter().collect(),
            ..ShareFetchRequest::default()
        };
        let before = self.leader_epoch(key).await?;
        let answer = self.call(&request).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        let mut loan = Loan {
            key,
            epoch: None,
            records: Vec::new(),
        };
        for data in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            accepted(Some(data.error_code))?;
            loan.records.extend(
                lent(data).map_err(|problem| OperationError::Call(CallError::Garbled(problem)))?,
            );
        }
        if !loan.records.is_empty() && self.leader_epoch(key).await? == before {
            loan.epoch = before;
        }
        Ok(loan)
    }

    pub(super) async fn acknowledge(
        &mut self,
        key: Key,
        all: &[(Offset, Acknowledgement)],
    ) -> Result<(), OperationError> {
        let runs = all.chunk_by(|(one, _), (next, _)| one.0 + 1 == next.0);
        let batches = runs.map(|run| AcknowledgementBatch {
            first_offset: run[0].0.0.cast_signed(),
            last_offset: run[run.len() - 1].0.0.cast_signed(),
            acknowledge_types: run.iter().map(|(_, kind)| *kind as i8).collect(),
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.clone().into()),
            share_session_epoch: self.next_epoch(),
            is_renew_ack: all.iter().any(|(_, kind)| *kind == Acknowledgement::Renew),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: vec![AcknowledgePartition {
                    partition_index: index(key),
                    acknowledgement_batches: batches.collect(),
                }],
            }],
        };
        let answer = self.call(&request).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        let mut partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        accepted(partitions.next().map(|one| one.error_code))
    }

    /// The epoch in which this node believes that it leads the key.
    async fn leader_epoch(&mut self, key: Key) -> Result<Option<u64>, OperationError> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(TOPIC.into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let answer = self.call(&request).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let led =
            partitions.find(|one| one.partition_index == index(key) && one.leader_id == self.node);
        Ok(led.and_then(|one| one.leader_epoch.try_into().ok()))
    }

    async fn call<R: Request>(&mut self, request: &R) -> Result<Answer<R>, OperationError> {
        self.connection
            .call(request, DATA_WITHIN)
            .await
            .map_err(OperationError::Call)
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }
}

/// The log of this workload has no gaps, so the answer must hold a record for each acquired offset.
fn lent(data: &PartitionData<'_>) -> Result<Vec<Lent>, String> {
    let bytes = data.records.as_ref().and_then(Records::as_slice);
    let (records, _) = read_records(bytes.unwrap_or_default(), 0)?;
    let mut records = records.into_iter();
    let mut lent = Vec::new();
    for range in &data.acquired_records {
        for offset in range.first_offset..=range.last_offset {
            let record = records.find(|one| one.offset.0.cast_signed() == offset);
            let record =
                record.ok_or_else(|| format!("offset {offset} was acquired and not sent"))?;
            lent.push(Lent {
                offset: record.offset,
                value: record.value,
                delivery_count: range.delivery_count.unsigned_abs().into(),
            });
        }
    }
    Ok(lent)
}

fn index(key: Key) -> i32 {
    i32::try_from(key.0).unwrap_or(i32::MAX)
}
