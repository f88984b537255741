//! Finds the replicas that a `DescribeLogs`, `ReadLogRange` or `RepairLogs` request names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_replica::Replica;
use ottla_replica::request::Refusal;
use ottla_replica::view::View;
use ottla_wire::error_code::ErrorCode;
use uuid::Uuid;

use crate::Broker;
use crate::request::partitions::{TopicNameOrId, find_partition, find_topic};

/// The most partitions that one request may name.
pub(crate) const PARTITIONS_MAX: usize = 100_000;

/// Distinct partition indexes, grouped by topic id.
pub(crate) type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<i32>>;

/// Groups the first `limit` partitions by topic. Also returns whether there were more partitions.
pub(crate) fn group_by_topic(
    mut partitions: impl Iterator<Item = (Uuid, i32)>,
    limit: usize,
) -> (PartitionsByTopic, bool) {
    let mut topics = PartitionsByTopic::new();
    for (topic, partition) in partitions.by_ref().take(limit) {
        topics.entry(topic).or_default().insert(partition);
    }
    (topics, partitions.next().is_some())
}

/// The name of a topic, or an empty string if there is no such topic.
pub(crate) fn topic_name(image: &MetadataImage, topic: Uuid) -> String {
    let topic = find_topic(image, TopicNameOrId::Id(topic));
    topic.map_or_default(|it| it.name().to_string())
}

/// Returns this broker's replica of a partition. The replica may be the leader or a follower.
pub(crate) fn find_replica(
    broker: &Broker,
    image: &MetadataImage,
    topic: Uuid,
    partition: i32,
) -> Result<Arc<Replica>, ErrorCode> {
    let topic =
        find_topic(image, TopicNameOrId::Id(topic)).map_err(|missing| missing.error_code())?;
    let (index, _) = find_partition(topic, partition).map_err(|missing| missing.error_code())?;
    let replica = broker.replicas.find(topic.id(), index);
    replica.ok_or(ErrorCode::NotLeaderOrFollower)
}

/// The error code for a replica that cannot serve a request: `KAFKA_STORAGE_ERROR` if it is
/// offline, else `REPLICA_NOT_AVAILABLE`.
pub(crate) fn unavailable_error_code(replica: &Replica) -> ErrorCode {
    match **replica.view() {
        View::Refused(Refusal::Offline) => ErrorCode::KafkaStorageError,
        _ => ErrorCode::ReplicaNotAvailable,
    }
}
