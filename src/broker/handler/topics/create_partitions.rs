//! `CreatePartitions`: adds partitions to existing topics.

use ottla_controller::command::{CreatePartitions, CreatePartitionsError, MorePartitions};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};

use crate::ToErrorCode as _;
use crate::handler::repeated;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

/// The first version in which a client that exceeds its controller mutation quota gets an error
/// instead of only being throttled.
const FIRST_VERSION_WITH_QUOTA_ERROR: i16 = 3;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: CreatePartitionsRequest<'r>,
) -> CreatePartitionsResponse<'r> {
    let may_alter = |topic: &CreatePartitionsTopic<'r>| {
        authorize(cx, Operation::Alter, Resource::Topic(&topic.name))
    };
    let (single, twice) =
        repeated::split_unique_and_repeated(request.topics, |topic| topic.name.clone());
    let (allowed, refused): (Vec<_>, Vec<_>) = single.into_iter().partition(may_alter);
    let image = cx.broker.metadata.image();
    let more = |topic: &CreatePartitionsTopic<'r>| {
        let present = image
            .topics()
            .by_name(&topic.name)
            .map_or(0, |known| known.partition_count());
        u64::try_from(topic.count)
            .unwrap_or(0)
            .saturating_sub(present as u64)
    };
    let mut mutations = cx.controller_mutation_budget(FIRST_VERSION_WITH_QUOTA_ERROR);
    let (allowed, throttled): (Vec<_>, Vec<_>) = allowed
        .into_iter()
        .partition(|topic| mutations.try_spend(more(topic)));
    let command = CreatePartitions {
        topics: allowed.iter().map(parse_added_partitions).collect(),
        validate_only: request.validate_only,
    };
    let added = cx.broker.admin.controller.create_partitions(command);
    let outcome = cx.await_controller(request.timeout_ms, added).await;
    if outcome.is_ok() {
        cx.broker.wait_until_metadata_applied().await;
    }
    let codes: Vec<(ErrorCode, Option<String>)> = match outcome {
        Ok(outcome) => outcome
            .into_iter()
            .map(|result| match result {
                Ok(()) => (ErrorCode::None, None),
                Err(error) => (error.code(), Some(error.to_string())),
            })
            .collect(),
        Err(error) => vec![(error.code, Some(error.message)); allowed.len()],
    };
    let grown = allowed
        .iter()
        .zip(&codes)
        .filter(|(_, (code, _))| !code.is_error() && !request.validate_only);
    mutations.charge_quota(grown.map(|(topic, _)| more(topic)).sum());
    let duplicate = CreatePartitionsError::Duplicate;
    let duplicate = (duplicate.code(), Some(duplicate.to_string()));
    let twice = twice.into_iter().map(|topic| (topic, duplicate.clone()));
    let results = allowed.into_iter().zip(codes).chain(twice);
    let results = results.map(
        |(topic, (error_code, message))| CreatePartitionsTopicResult {
            name: topic.name,
            error_code,
            error_message: message.map(Into::into),
        },
    );
    let mut results: Vec<_> = results.collect();
    for (topics, error_code) in [
        (refused, ErrorCode::TopicAuthorizationFailed),
        (throttled, ErrorCode::ThrottlingQuotaExceeded),
    ] {
        results.extend(topics.into_iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code,
            error_message: None,
        }));
    }
    CreatePartitionsResponse {
        throttle_time_ms: 0,
        results,
    }
}

fn parse_added_partitions(topic: &CreatePartitionsTopic<'_>) -> MorePartitions {
    let assignments = topic.assignments.as_ref().map(|assignments| {
        assignments
            .iter()
            .map(|assignment| assignment.broker_ids.clone())
            .collect()
    });
    MorePartitions {
        topic: topic.name.to_string(),
        total: topic.count,
        assignments,
    }
}
