//! Requests about one topic or one partition, each over a connection of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::Request;
use ottla::wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla::wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla::wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;
use ottla::wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use ottla::wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla::wire::records::Records;
use ottla_storage::{ProducerEpoch, ProducerId};

use super::client::{Answer, CallError, Connection};
use super::outcome::OperationError;
use super::shared::Shared;
use super::worker::read_records;

/// How long a node may work on an admin request. The client times out a little later.
pub(super) const ADMIN_WITHIN: Duration = Duration::from_secs(4);
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
pub(super) const DATA_WITHIN: Duration = Duration::from_secs(2);
/// How long a node may hold a produce request.
const PRODUCE_HELD: Duration = Duration::from_millis(1500);
const READ_BYTES: i32 = 64 << 20;

/// A partition, with its leader and leader epoch.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) id: Uuid,
    pub(super) partition: i32,
    pub(super) leader: i32,
    pub(super) epoch: i32,
}

/// A topic to create.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicShape<'a> {
    pub(super) name: &'a str,
    pub(super) partitions: i32,
    pub(super) replication: i16,
}

/// Builds a produce request with batches for one partition.
pub(super) fn produce_request(
    topic: &str,
    id: Uuid,
    partition: i32,
    batches: Vec<u8>,
    acks: i16,
    held: Duration,
) -> ProduceRequest<'_> {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: millis(held),
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            topic_id: id,
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(Records::Shared(batches.into())),
            }],
        }],
    }
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

impl Shared {
    pub(super) async fn ask<R: Request>(
        &self,
        node: i32,
        request: &R,
        within: Duration,
    ) -> Result<Answer<R>, OperationError> {
        let address = self.addresses.get(&node).ok_or(OperationError::NoLeader)?;
        let connection = Connection::open(*address, within).await;
        let mut connection = connection.map_err(OperationError::Call)?;
        let answer = connection.call(request, within).await;
        answer.map_err(OperationError::Call)
    }

    /// Asks a node to create a topic, and returns the topic's id.
    pub(super) async fn create_on(
        &self,
        node: i32,
        topic: TopicShape<'_>,
        configs: &[(&str, &str)],
    ) -> Result<Uuid, OperationError> {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).to_owned().into(),
            value: Some((*value).to_owned().into()),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.to_owned().into(),
                num_partitions: topic.partitions,
                replication_factor: topic.replication,
                configs: configs.iter().map(config).collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: millis(ADMIN_WITHIN),
            validate_only: false,
        };
        let answer = self.ask(node, &request, ANSWER_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let created = response.topics.first();
        accepted(created.map(|created| created.error_code))?;
        Ok(created.map_or(Uuid::nil(), |created| created.topic_id))
    }

    /// Makes an idempotent producer.
    pub(super) async fn new_producer(
        &self,
        node: i32,
    ) -> Result<(ProducerId, ProducerEpoch), OperationError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..InitProducerIdRequest::default()
        };
        let answer = self.ask(node, &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        let id = ProducerId::from_wire(response.producer_id);
        let id = id.zip(ProducerEpoch::from_wire(response.producer_epoch));
        id.ok_or_else(|| OperationError::Call(CallError::Garbled("no producer id".to_owned())))
    }

    /// Asks a node to delete a topic.
    pub(super) async fn delete_on(&self, node: i32, name: &str) -> Result<(), OperationError> {
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: Some(name.to_owned().into()),
                ..DeleteTopicState::default()
            }],
            topic_names: Vec::new(),
            timeout_ms: millis(ADMIN_WITHIN),
        };
        let answer = self.ask(node, &request, ANSWER_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(response.responses.first().map(|topic| topic.error_code))
    }

    /// Asks a node for the metadata of one topic.
    pub(super) async fn describe_on(
        &self,
        node: i32,
        name: &str,
    ) -> Result<Answer<MetadataRequest<'static>>, OperationError> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.to_owned().into()),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        self.ask(node, &request, DATA_WITHIN).await
    }

    /// Finds the leader of a topic's first partition, according to `node`.
    pub(super) async fn find_on(&self, node: i32, name: &str) -> Result<Place, OperationError> {
        self.find_partition_on(node, name, 0).await
    }

    /// Finds a partition's leader, according to `node`. Like any client, this one never returns to
    /// a leader that it knows to be deposed.
    pub(super) async fn find_partition_on(
        &self,
        node: i32,
        name: &str,
        index: i32,
    ) -> Result<Place, OperationError> {
        let answer = self.describe_on(node, name).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let topic = response.topics.first();
        accepted(topic.map(|topic| topic.error_code))?;
        let partition = topic.and_then(|topic| {
            let mut all = topic.partitions.iter();
            Some((
                topic.topic_id,
                all.find(|told| told.partition_index == index)?,
            ))
        });
        let (id, partition) = partition.ok_or(OperationError::NoLeader)?;
        let mut epochs = self.leader_epochs.borrow_mut();
        let latest = epochs.entry((id, index)).or_default();
        *latest = partition.leader_epoch.max(*latest);
        if partition.leader_id < 0 || partition.leader_epoch < *latest {
            return Err(OperationError::NoLeader);
        }
        Ok(Place {
            id,
            partition: index,
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
        })
    }

    /// Appends a batch to a topic, and returns its base offset.
    pub(super) async fn append_to(
        &self,
        name: &str,
        place: &Place,
        batch: Vec<u8>,
        acks: i16,
    ) -> Result<i64, OperationError> {
        let request = produce_request(name, place.id, place.partition, batch, acks, PRODUCE_HELD);
        let answer = self.ask(place.leader, &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let topic = response.responses.first();
        let told = topic.and_then(|topic| topic.partition_responses.first());
        accepted(told.map(|told| told.error_code))?;
        Ok(told.map_or(-1, |told| told.base_offset))
    }

    /// Deletes the records below the offset `before`.
    pub(super) async fn trim(
        &self,
        name: &str,
        place: &Place,
        before: i64,
    ) -> Result<(), OperationError> {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: name.to_owned().into(),
                partitions: vec![DeleteRecordsPartition {
                    partition_index: place.partition,
                    offset: before,
                }],
            }],
            timeout_ms: millis(DATA_WITHIN),
        };
        let answer = self.ask(place.leader, &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let topic = response.topics.first();
        let told = topic.and_then(|topic| topic.partitions.first());
        accepted(told.map(|told| told.error_code))
    }

    /// Returns the log start offset.
    async fn start_of(&self, name: &str, place: &Place) -> Result<i64, OperationError> {
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: name.to_owned().into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: place.partition,
                    current_leader_epoch: place.epoch,
                    // -2 asks for the earliest offset.
                    timestamp: -2,
                }],
            }],
            ..ListOffsetsRequest::default()
        };
        let answer = self.ask(place.leader, &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        let topic = response.topics.first();
        let told = topic.and_then(|topic| topic.partitions.first());
        accepted(told.map(|told| told.error_code))?;
        Ok(told.map_or(0, |told| told.offset))
    }

    /// All values that can be read, by their offsets. One answer holds no more than one segment.
    pub(super) async fn read_all(
        &self,
        name: &str,
        place: &Place,
    ) -> Result<BTreeMap<u64, i64>, OperationError> {
        let garbled = |problem| OperationError::Call(CallError::Garbled(problem));
        let start = self.start_of(name, place).await?;
        let mut position = u64::try_from(start).map_err(|error| garbled(error.to_string()))?;
        let mut found = BTreeMap::new();
        loop {
            let bytes = self.read_from(name, place, position.cast_signed()).await?;
            let (records, next) = read_records(&bytes, position).map_err(garbled)?;
            if next == position {
                return Ok(found);
            }
            found.extend(records.iter().map(|one| (one.offset.0, one.value.0)));
            position = next;
        }
    }

    /// Fetches a partition's batches from `offset` on, with one request.
    async fn read_from(
        &self,
        name: &str,
        place: &Place,
        offset: i64,
    ) -> Result<Vec<u8>, OperationError> {
        let request = FetchRequest {
            max_wait_ms: 0,
            min_bytes: 0,
            topics: vec![FetchTopic {
                topic: name.to_owned().into(),
                topic_id: place.id,
                partitions: vec![FetchPartition {
                    partition: place.partition,
                    current_leader_epoch: place.epoch,
                    fetch_offset: offset,
                    partition_max_bytes: READ_BYTES,
                    ..FetchPartition::default()
                }],
            }],
            ..FetchRequest::default()
        };
        let answer = self.ask(place.leader, &request, DATA_WITHIN).await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        accepted(Some(response.error_code))?;
        let topic = response.responses.first();
        let told = topic.and_then(|topic| topic.partitions.first());
        accepted(told.map(|told| told.error_code))?;
        let records = told.and_then(|told| told.records.as_ref()?.as_slice());
        Ok(records.unwrap_or_default().to_vec())
    }
}

pub(super) fn accepted(code: Option<ErrorCode>) -> Result<(), OperationError> {
    match code {
        Some(ErrorCode::None) => Ok(()),
        Some(code) => Err(OperationError::Refused(code)),
        None => Err(OperationError::Call(CallError::Garbled(
            "nothing about what was asked".to_owned(),
        ))),
    }
}
