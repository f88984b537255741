//! `AlterPartitionReassignments`: starts or cancels moves of partitions to other brokers.

use ottla_controller::command::{AlterReassignments, ReassignError, Reassignment};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};

use crate::ToErrorCode;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterPartitionReassignmentsRequest<'r>,
) -> AlterPartitionReassignmentsResponse<'r> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        return unauthorized_response(request.topics);
    }
    let command = AlterReassignments {
        partitions: request
            .topics
            .iter()
            .flat_map(requested_reassignments)
            .collect(),
        allows_other_factor: request.allow_replication_factor_change,
    };
    let altered = cx.broker.admin.controller.alter_reassignments(command);
    let mut results = match cx.await_controller(request.timeout_ms, altered).await {
        Ok(results) => results.into_iter(),
        Err(error) => return error_response(error.code, error.message),
    };
    cx.broker.wait_until_metadata_applied().await;
    let responses = request.topics.into_iter().map(|topic| {
        let results = topic.partitions.iter().zip(results.by_ref());
        let partitions = results
            .map(|(partition, result)| partition_response(partition.partition_index, result));
        ReassignableTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: request.allow_replication_factor_change,
        error_message: None,
        responses: responses.collect(),
        ..AlterPartitionReassignmentsResponse::default()
    }
}

fn requested_reassignments(topic: &ReassignableTopic<'_>) -> Vec<Reassignment> {
    let partitions = topic.partitions.iter().map(|partition| Reassignment {
        topic: topic.name.to_string(),
        partition: partition.partition_index,
        replicas: partition.replicas.clone(),
    });
    partitions.collect()
}

fn partition_response<'r>(
    partition_index: i32,
    result: Result<(), ReassignError>,
) -> ReassignablePartitionResponse<'r> {
    let error = result.err();
    ReassignablePartitionResponse {
        partition_index,
        error_code: error.as_ref().map_or(ErrorCode::None, ToErrorCode::code),
        error_message: error.map(|error| error.to_string().into()),
    }
}

/// The response to an unauthorized request. As in Kafka, it repeats the error for each partition.
fn unauthorized_response(
    topics: Vec<ReassignableTopic<'_>>,
) -> AlterPartitionReassignmentsResponse<'_> {
    let error_code = ErrorCode::ClusterAuthorizationFailed;
    let responses = topics.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| ReassignablePartitionResponse {
                partition_index: partition.partition_index,
                error_code,
                error_message: Some(error_code.message().into()),
            });
        ReassignableTopicResponse {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    AlterPartitionReassignmentsResponse {
        responses: responses.collect(),
        ..error_response(error_code, error_code.message().to_owned())
    }
}

fn error_response<'r>(
    error_code: ErrorCode,
    message: String,
) -> AlterPartitionReassignmentsResponse<'r> {
    AlterPartitionReassignmentsResponse {
        error_code,
        error_message: Some(message.into()),
        ..AlterPartitionReassignmentsResponse::default()
    }
}
