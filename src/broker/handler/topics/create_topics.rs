//! `CreateTopics`: asks the controller to create topics, and returns their effective settings.
//! Automatic topic creation uses this API too.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ottla_config::agreement;
use ottla_controller::command::{
    Assignment, CreateTopicError, CreateTopics, CreatedTopic, NewTopic,
};
use ottla_metadata::{is_internal, schedules};
use ottla_security::{principal, shortened};
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::header::decode_response_header;
use ottla_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};
use ottla_wire::reader::{DecodeError, Reader};

use crate::ToErrorCode as _;
use crate::handler::repeated;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::{ConnectionContext, Context};
use crate::request::dispatch::Dispatcher;
use crate::request::read_only;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::create_topics";

/// The timeout of an automatic topic creation. The requests that trigger a creation, such as
/// `Metadata`, have no timeout field.
const AUTO_CREATE_TIMEOUT_MS: i32 = 5_000;
/// The first version in which a client that exceeds its controller mutation quota gets an error
/// instead of only being throttled.
const FIRST_VERSION_WITH_QUOTA_ERROR: i16 = 6;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: CreateTopicsRequest<'r>,
) -> CreateTopicsResponse<'r> {
    let (single, twice) =
        repeated::split_unique_and_repeated(request.topics.iter().collect(), |topic| &topic.name);
    let (allowed, refused): (Vec<_>, Vec<_>) = single
        .into_iter()
        .partition(|topic| may_create_topic(cx, &topic.name) && may_write_to_target(cx, topic));
    let mut mutations = cx.controller_mutation_budget(FIRST_VERSION_WITH_QUOTA_ERROR);
    let is_within_quota =
        |topic: &&CreatableTopic<'r>| mutations.try_spend(requested_partition_count(cx, topic));
    let (allowed, throttled): (Vec<_>, Vec<_>) = allowed.into_iter().partition(is_within_quota);
    let mut made = 0;
    let command = CreateTopics {
        topics: allowed.iter().map(|topic| parse_new_topic(topic)).collect(),
        validate_only: request.validate_only,
    };
    let created = cx.broker.admin.controller.create_topics(command);
    let mut topics = Vec::with_capacity(request.topics.len());
    match cx.await_controller(request.timeout_ms, created).await {
        Ok(outcome) => {
            cx.broker.wait_until_metadata_applied().await;
            if !request.validate_only {
                made = outcome
                    .iter()
                    .flatten()
                    .map(|topic| u64::from(topic.partitions.unsigned_abs()))
                    .sum();
            }
            let results = allowed.into_iter().zip(outcome);
            topics.extend(
                results.map(|(topic, result)| topic_result(cx, topic.name.clone(), result)),
            );
        }
        Err(error) => topics.extend(allowed.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name.clone(),
            error_code: error.code,
            error_message: Some(error.message.clone().into()),
            ..CreatableTopicResult::default()
        })),
    }
    mutations.charge_quota(made);
    topics.extend(
        twice
            .into_iter()
            .map(|topic| topic_result(cx, topic.name.clone(), Err(CreateTopicError::Duplicate))),
    );
    topics.extend(throttled.into_iter().map(|topic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code: ErrorCode::ThrottlingQuotaExceeded,
        error_message: Some(ErrorCode::ThrottlingQuotaExceeded.message().into()),
        ..CreatableTopicResult::default()
    }));
    topics.extend(refused.into_iter().map(|topic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code: ErrorCode::TopicAuthorizationFailed,
        error_message: Some(match targets_of(topic).next() {
            Some(target) => format!(
                "Authorization failed. A schedule needs Create on its name, and Write on its target {}.",
                shortened(target)
            )
            .into(),
            None => "Authorization failed.".into(),
        }),
        ..CreatableTopicResult::default()
    }));
    CreateTopicsResponse {
        throttle_time_ms: 0,
        topics,
    }
}

/// Whether the client has the Create permission on the cluster or on the topic.
pub(crate) fn may_create_topic(cx: &Context, name: &str) -> bool {
    permits(cx, Operation::Create, Resource::Cluster)
        || authorize(cx, Operation::Create, Resource::Topic(name))
}

/// Whoever may write to a schedule topic thereby writes to its target. So its creator must have that
/// right.
fn may_write_to_target(cx: &Context, topic: &CreatableTopic<'_>) -> bool {
    targets_of(topic).all(|target| authorize(cx, Operation::Write, Resource::Topic(target)))
}

/// The values of `schedule.target`, which a request can give more than once. The controller trims
/// them too.
fn targets_of<'t>(topic: &'t CreatableTopic<'_>) -> impl Iterator<Item = &'t str> {
    let given = topic
        .configs
        .iter()
        .filter(|it| it.name == schedules::TARGET);
    let names = given.filter_map(|it| it.value.as_deref().map(str::trim));
    names.filter(|it| !it.is_empty())
}

fn requested_partition_count(cx: &Context, topic: &CreatableTopic<'_>) -> u64 {
    match u64::try_from(topic.num_partitions) {
        Ok(count) => count,
        Err(_) if topic.assignments.is_empty() => cx
            .broker
            .config
            .broker
            .partitions_default
            .unsigned_abs()
            .into(),
        Err(_) => topic.assignments.len() as u64,
    }
}

/// Builds the request to create a topic with the cluster's default partition count, replication
/// factor and configs.
pub(crate) fn topic_with_defaults(name: &str) -> CreatableTopic<'_> {
    CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        ..CreatableTopic::default()
    }
}

/// Creates topics automatically, as if the client had sent `CreateTopics`, and returns the error of
/// each refused topic.
///
/// A topic may be missing even if no error is returned for it, because timeouts, throttling and
/// controller changes are only logged.
pub(crate) async fn request_auto_creation(
    cx: &Context,
    topics: Vec<CreatableTopic<'_>>,
) -> BTreeMap<String, ErrorCode> {
    let request = CreateTopicsRequest {
        topics,
        timeout_ms: AUTO_CREATE_TIMEOUT_MS,
        validate_only: false,
    };
    // If all topics are internal, create them as the node's principal. The cluster needs them
    // regardless of this client's permissions.
    let connection = if request.topics.iter().all(|topic| is_internal(&topic.name)) {
        ConnectionContext::of_node(principal::NODE)
    } else {
        ConnectionContext::clone(&cx.connection)
    };
    let dispatcher = Dispatcher::new(cx.broker.clone(), cx.core.clone(), connection);
    let answer = dispatcher.ask(&request).await.unwrap_or_default();
    let is_paused = cx.broker.metadata.load().read_only().is_some() && read_only::only_pauses(cx);
    let mut refusals = BTreeMap::new();
    match decode_response(&answer) {
        Ok(response) => {
            for topic in response.topics {
                match topic.error_code {
                    // `TopicAlreadyExists` counts as success: a concurrent request has just created
                    // the topic.
                    ErrorCode::None | ErrorCode::TopicAlreadyExists => {}
                    // Leave these temporary errors out of `refusals`. A later request tries to
                    // create the topic again.
                    ErrorCode::NotController
                    | ErrorCode::RequestTimedOut
                    | ErrorCode::ThrottlingQuotaExceeded => {
                        let name = topic.name;
                        let reason = topic.error_message;
                        tracing::info!(
                            target: LOG_TARGET,
                            %name,
                            reason = reason.as_deref(),
                            "a topic was not created"
                        );
                    }
                    ErrorCode::PolicyViolation if is_paused => {}
                    code => {
                        refusals.insert(topic.name.into_owned(), code);
                    }
                }
            }
        }
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET,
                %error,
                "cannot decode the controller's response to an automatic topic creation"
            );
        }
    }
    refusals
}

fn decode_response(answer: &[u8]) -> Result<CreateTopicsResponse<'_>, DecodeError> {
    let api = ApiKey::CreateTopics;
    let version = ApiKey::CreateTopics.served().max;
    let mut reader = Reader::new(answer);
    decode_response_header(&mut reader, api, version)?;
    CreateTopicsResponse::decode(&mut reader, version)
}

fn parse_new_topic(topic: &CreatableTopic<'_>) -> NewTopic {
    let assignments = topic.assignments.iter().map(|assignment| Assignment {
        partition: assignment.partition_index,
        brokers: assignment.broker_ids.clone(),
    });
    let configs = topic.configs.iter().map(|config| {
        (
            config.name.to_string(),
            config.value.as_ref().map(ToString::to_string),
        )
    });
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn topic_result<'r>(
    cx: &Context,
    name: Cow<'r, str>,
    result: Result<CreatedTopic, CreateTopicError>,
) -> CreatableTopicResult<'r> {
    if cx.is_authorization_dry_run()
        && !permits(cx, Operation::DescribeConfigs, Resource::Topic(&name))
    {
        cx.note_unauthorized();
    }
    let created = match result {
        Ok(created) => created,
        Err(error) => {
            return CreatableTopicResult {
                name,
                error_code: error.code(),
                error_message: Some(error.to_string().into()),
                ..CreatableTopicResult::default()
            };
        }
    };
    let mut result = CreatableTopicResult {
        name,
        topic_id: created.id.uuid(),
        error_code: ErrorCode::None,
        error_message: None,
        topic_config_error_code: ErrorCode::None,
        num_partitions: created.partitions,
        replication_factor: created.replication_factor,
        configs: Some(effective_configs(cx, &created)),
    };
    hide_configs_if_unauthorized(cx, &mut result);
    result
}

/// Hides the configs, partition count and replication factor of a successful `result`, unless the
/// client may describe the topic's configs.
pub(crate) fn hide_configs_if_unauthorized(cx: &Context, result: &mut CreatableTopicResult<'_>) {
    if result.error_code == ErrorCode::None
        && !permits(
            cx,
            Operation::DescribeConfigs,
            Resource::Topic(&result.name),
        )
    {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed;
        (
            result.num_partitions,
            result.replication_factor,
            result.configs,
        ) = (-1, -1, None);
    }
}

fn effective_configs(cx: &Context, created: &CreatedTopic) -> Vec<CreatableTopicConfigs<'static>> {
    let image = cx.broker.metadata.image();
    let layers = cx.broker.config_layers(&image, Some(&created.overrides));
    let replication_factor = usize::try_from(created.replication_factor).unwrap_or(0);
    let holders = match image.topics().by_id(created.id) {
        Some(topic) => agreement::Holders::of_topic(cx.broker.id, &image, topic),
        None => agreement::Holders::ALL,
    };
    let entries = holders
        .topic_entries(&layers, &image, replication_factor, |_| true)
        .into_iter();
    let shown = entries.map(|entry| CreatableTopicConfigs {
        name: entry.name.into(),
        value: entry.value.map(Cow::Owned),
        read_only: entry.is_read_only,
        config_source: entry.source.wire_code(),
        is_sensitive: entry.is_sensitive,
    });
    shown.collect()
}
