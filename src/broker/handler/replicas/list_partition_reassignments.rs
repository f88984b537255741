//! `ListPartitionReassignments`: lists the partitions that are moving to other brokers.

use ottla_metadata::{PartitionImage, PartitionIndex, TopicImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use crate::handler::topics::topic_view::wire_broker_ids;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ListPartitionReassignmentsRequest<'r>,
) -> ListPartitionReassignmentsResponse<'r> {
    if !authorize(cx, Operation::Describe, Resource::Cluster) {
        // As in Kafka, the error response repeats the requested partitions.
        let topics = request.topics.into_iter().flatten().map(|topic| {
            let indexes = topic.partition_indexes.into_iter();
            let partitions = indexes.map(|partition_index| OngoingPartitionReassignment {
                partition_index,
                ..Default::default()
            });
            OngoingTopicReassignment {
                name: topic.name,
                partitions: partitions.collect(),
            }
        });
        return ListPartitionReassignmentsResponse {
            topics: topics.collect(),
            ..error_response(ErrorCode::ClusterAuthorizationFailed)
        };
    }
    if cx.forward_error.is_some() {
        return error_response(ErrorCode::NotController);
    }
    let image = cx.broker.metadata.image();
    let topics: Vec<_> = match &request.topics {
        None => image
            .topics()
            .iter_by_name()
            .map(|topic| ongoing_reassignments(topic, topic.partitions()))
            .collect(),
        Some(topics) => topics
            .iter()
            .filter_map(|wanted| {
                let topic = image.topics().by_name(&wanted.name)?;
                let indexes = wanted.partition_indexes.iter();
                let partitions = indexes.filter_map(|index| {
                    let index = PartitionIndex::from_wire(*index)?;
                    Some((index, topic.partition(index)?))
                });
                Some(ongoing_reassignments(topic, partitions))
            })
            .collect(),
    };
    ListPartitionReassignmentsResponse {
        error_message: None,
        topics: topics
            .into_iter()
            .filter(|topic| !topic.partitions.is_empty())
            .collect(),
        ..ListPartitionReassignmentsResponse::default()
    }
}

fn ongoing_reassignments<'r, 'i>(
    topic: &TopicImage,
    partitions: impl Iterator<Item = (PartitionIndex, &'i std::sync::Arc<PartitionImage>)>,
) -> OngoingTopicReassignment<'r> {
    let moving = partitions.filter(|(_, partition)| partition.is_reassigning());
    let partitions = moving.map(|(index, partition)| OngoingPartitionReassignment {
        partition_index: index.get(),
        replicas: wire_broker_ids(&partition.replicas),
        adding_replicas: wire_broker_ids(&partition.adding_replicas),
        removing_replicas: wire_broker_ids(&partition.removing_replicas),
    });
    OngoingTopicReassignment {
        partitions: partitions.collect(),
        name: topic.name().to_string().into(),
    }
}

fn error_response<'r>(error_code: ErrorCode) -> ListPartitionReassignmentsResponse<'r> {
    ListPartitionReassignmentsResponse {
        error_code,
        error_message: Some(error_code.message().into()),
        ..ListPartitionReassignmentsResponse::default()
    }
}
