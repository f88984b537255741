//! `ElectLeaders`: runs preferred or unclean elections. From feature level 7 on, an unclean
//! election compares the available replicas' logs.

use ottla_controller::command::{ElectLeaders, ElectionError, ElectionKind, TopicElections};
use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};

use crate::control::admin::controller_timeout;
use crate::control::unclean_recovery;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::{Broker, ToErrorCode};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ElectLeadersRequest<'r>,
) -> ElectLeadersResponse<'r> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        return error_response(request, ErrorCode::ClusterAuthorizationFailed, None);
    }
    let kind = match request.election_type {
        0 => ElectionKind::Preferred,
        1 => ElectionKind::Unclean,
        other => {
            let message = format!("Unknown election type {other}");
            return error_response(request, ErrorCode::InvalidRequest, Some(&message));
        }
    };
    let topics = request.topic_partitions.as_ref();
    let partitions = topics.map(|topics| {
        let topics = topics.iter();
        topics
            .map(|topic| (topic.topic.to_string(), topic.partitions.clone()))
            .collect()
    });
    let elected = async {
        let controller = &cx.broker.admin.controller;
        let command = ElectLeaders { kind, partitions };
        let mut outcome = controller.elect_leaders(command).await?;
        unclean_recovery::retry_unanswered_elections(&cx.broker, &mut outcome).await?;
        Ok(outcome)
    };
    match cx.await_controller(request.timeout_ms, elected).await {
        Ok(mut outcome) => {
            if kind == ElectionKind::Preferred {
                wait_for_preferred_leaders(&cx.broker, &mut outcome, request.timeout_ms).await;
            }
            cx.broker.wait_until_metadata_applied().await;
            ElectLeadersResponse {
                replica_election_results: outcome.into_iter().map(topic_response).collect(),
                ..ElectLeadersResponse::default()
            }
        }
        Err(error) => error_response(request, error.code, Some(&error.message)),
    }
}

/// Waits until the old leaders have handed their partitions over to the preferred replicas. A
/// successful result in `outcome` becomes an error if the preferred replica has not become the
/// leader in time.
async fn wait_for_preferred_leaders(
    broker: &Broker,
    outcome: &mut [TopicElections],
    timeout_ms: i32,
) {
    // Wait for only half of the request's timeout, so that the response arrives before the client
    // times out.
    let deadline = clock::mono().saturating_add(controller_timeout(timeout_ms) / 2);
    let mut versions = broker.metadata.versions();
    for TopicElections { topic, partitions } in outcome {
        for (index, result) in partitions.iter_mut().filter(|(_, it)| it.is_ok()) {
            loop {
                *result = check_preferred_replica_is_leader(&broker.metadata.load(), topic, *index);
                if *result != Err(ElectionError::HandingOver) {
                    break;
                }
                let left = deadline.since(clock::mono());
                let changed = tokio::time::timeout(left, versions.changed()).await;
                if !matches!(changed, Ok(Ok(()))) {
                    break;
                }
            }
        }
    }
}

fn check_preferred_replica_is_leader(
    image: &MetadataImage,
    topic: &str,
    index: i32,
) -> Result<(), ElectionError> {
    let found = image.topics().by_name(topic);
    let found = found.zip(PartitionIndex::from_wire(index));
    let partition = found.and_then(|(topic, index)| topic.partition(index));
    let partition = partition.ok_or(ElectionError::UnknownPartition)?;
    if partition.is_handing_over {
        Err(ElectionError::HandingOver)
    } else if partition.leader.as_ref() == partition.replicas.first() {
        Ok(())
    } else {
        Err(ElectionError::PreferredNotAvailable)
    }
}

fn topic_response<'r>(elections: TopicElections) -> ReplicaElectionResult<'r> {
    let partitions = elections.partitions.into_iter().map(|(index, result)| {
        let error = result.err();
        PartitionResult {
            partition_id: index,
            error_code: error.as_ref().map_or(ErrorCode::None, ToErrorCode::code),
            error_message: error.map(|error| error.to_string().into()),
        }
    });
    ReplicaElectionResult {
        topic: elections.topic.into(),
        partition_result: partitions.collect(),
    }
}

/// Refuses the whole request. The error is repeated for each partition, because version 0 has no
/// top-level error code.
fn error_response<'r>(
    request: ElectLeadersRequest<'r>,
    error_code: ErrorCode,
    message: Option<&str>,
) -> ElectLeadersResponse<'r> {
    let topics = request.topic_partitions.unwrap_or_default();
    let results = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|index| PartitionResult {
            partition_id: index,
            error_code,
            error_message: message.map(|message| message.to_owned().into()),
        });
        ReplicaElectionResult {
            topic: topic.topic,
            partition_result: partitions.collect(),
        }
    });
    ElectLeadersResponse {
        throttle_time_ms: 0,
        error_code,
        replica_election_results: results.collect(),
    }
}
