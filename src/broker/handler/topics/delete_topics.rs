//! `DeleteTopics`: deletes topics by name or, from version 6 on, by id.

use std::borrow::Cow;

use ottla_controller::command::{DeleteTopics, TopicRef};
use ottla_metadata::{MetadataImage, TopicId};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};

use crate::handler::repeated;
use crate::request::admin_error::DeleteTopicErrorCode as _;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

/// The first version that can name topics by id.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 6;
/// The first version in which a client that exceeds its controller mutation quota gets an error
/// instead of only being throttled.
const FIRST_VERSION_WITH_QUOTA_ERROR: i16 = 5;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DeleteTopicsRequest<'r>,
) -> DeleteTopicsResponse<'r> {
    let states = if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
        request.topics
    } else {
        let named = request.topic_names.into_iter();
        named
            .map(|name| DeleteTopicState {
                name: Some(name),
                topic_id: Uuid::nil(),
            })
            .collect()
    };
    let image = cx.broker.metadata.image();
    let (states, twice) =
        repeated::split_unique_and_repeated(states, |state| (state.name.clone(), state.topic_id));
    let duplicate = "Duplicate topic name or topic id.";
    let mut responses: Vec<_> = twice
        .into_iter()
        .map(|state| error_result(state, ErrorCode::InvalidRequest, duplicate))
        .collect();
    let mut asked = Vec::with_capacity(states.len());
    let mut mutations = cx.controller_mutation_budget(FIRST_VERSION_WITH_QUOTA_ERROR);
    for mut state in states {
        let checked = check_deletion(cx, &image, &mut state).and_then(|topic| {
            let code = ErrorCode::ThrottlingQuotaExceeded;
            let is_admitted = mutations.try_spend(partition_count(&image, &topic));
            is_admitted
                .then_some(topic)
                .ok_or_else(|| (code, code.message()))
        });
        match checked {
            Ok(topic) => asked.push((state, topic)),
            Err((code, message)) => responses.push(error_result(state, code, message)),
        }
    }
    let topics = asked.iter().map(|(_, topic)| topic.clone()).collect();
    let deleted = cx.broker.admin.controller.delete_topics(DeleteTopics {
        topics,
        now: clock::latest(),
    });
    let outcome = cx.await_controller(request.timeout_ms, deleted).await;
    if outcome.is_ok() {
        cx.broker.wait_until_metadata_applied().await;
    }
    let results: Vec<_> = match outcome {
        Ok(outcome) => outcome
            .into_iter()
            .map(|result| result.map_err(|error| (error.code(cx.version), error.to_string())))
            .collect(),
        Err(error) => vec![Err((error.code, error.message)); asked.len()],
    };
    let gone = asked
        .iter()
        .zip(&results)
        .filter(|(_, result)| result.is_ok());
    mutations.charge_quota(
        gone.map(|((_, topic), _)| partition_count(&image, topic))
            .sum(),
    );
    for ((state, _), result) in asked.into_iter().zip(results) {
        responses.push(match result {
            Ok(topic) => DeletableTopicResult {
                name: Some(Cow::Owned(topic.name)),
                topic_id: topic.id.uuid(),
                error_code: ErrorCode::None,
                error_message: None,
            },
            Err((code, message)) => error_result(state, code, message),
        });
    }
    DeleteTopicsResponse {
        throttle_time_ms: 0,
        responses,
    }
}

fn error_result<'r>(
    state: DeleteTopicState<'r>,
    error_code: ErrorCode,
    message: impl Into<Cow<'r, str>>,
) -> DeletableTopicResult<'r> {
    DeletableTopicResult {
        name: state.name,
        topic_id: state.topic_id,
        error_code,
        error_message: Some(message.into()),
    }
}

fn partition_count(image: &MetadataImage, topic: &TopicRef) -> u64 {
    let found = match topic {
        TopicRef::Name(name) => image.topics().by_name(name),
        TopicRef::Id(id) => image.topics().by_id(*id),
    };
    found.map_or(0, |topic| topic.partition_count() as u64)
}

/// Validates and authorizes the deletion of one topic. If a deletion by id is denied but the
/// principal may describe the topic, the topic's name is added to `state` for the response.
fn check_deletion(
    cx: &Context,
    image: &MetadataImage,
    state: &mut DeleteTopicState<'_>,
) -> Result<TopicRef, (ErrorCode, &'static str)> {
    let id = TopicId::from_wire(state.topic_id.into_bytes());
    let invalid = |message| Err((ErrorCode::InvalidRequest, message));
    let topic = match (&state.name, id) {
        (Some(_), Some(_)) => {
            return invalid("You may not specify both topic name and topic id.");
        }
        (None, None) => return invalid("Neither topic name nor id were specified."),
        (Some(name), None) => TopicRef::Name(name.to_string()),
        (None, Some(id)) => TopicRef::Id(id),
    };
    if permits(cx, Operation::Delete, Resource::Cluster) {
        return Ok(topic);
    }
    let unknown = |code: ErrorCode| Err((code, code.message()));
    let denied = Err((ErrorCode::TopicAuthorizationFailed, "Authorization failed."));
    let may = |operation, name: &str| authorize(cx, operation, Resource::Topic(name));
    match &topic {
        TopicRef::Name(name) if !may(Operation::Describe, name) => return denied,
        TopicRef::Name(name) if !may(Operation::Delete, name) => {
            let is_there = image.topics().by_name(name).is_some();
            return if is_there {
                denied
            } else {
                unknown(ErrorCode::UnknownTopicOrPartition)
            };
        }
        TopicRef::Name(_) => {}
        TopicRef::Id(id) => {
            // Refuse an id that is not in `image`, because the ACL check needs the topic's name. If
            // the id were passed on, the controller might find the topic in its newer metadata, and
            // delete it without an ACL check.
            let Some(name) = image.topics().by_id(*id).map(|topic| topic.name()) else {
                if !permits(cx, Operation::Delete, Resource::Cluster) {
                    cx.note_unauthorized();
                }
                return unknown(ErrorCode::UnknownTopicId);
            };
            if !may(Operation::Delete, name) {
                let is_visible = permits(cx, Operation::Describe, Resource::Topic(name));
                state.name = is_visible.then(|| name.to_string().into());
                return denied;
            }
        }
    }
    Ok(topic)
}
