//! `DescribeConfigs`: returns config values and their sources, for topics, groups, client metrics
//! subscriptions, brokers and loggers.
//!
//! ottla also uses this API for status reports of its own. The modules `access_status`, `activity`
//! and `node_facts` build them.

use std::borrow::Cow;

use ottla_config::describe::{self, ConfigEntry};
use ottla_config::keys::topic_keys;
use ottla_config::{ConfigSource, Layers, StaticConfig, agreement};
use ottla_controller::command::{AlterConfigsError, NamedResource};
use ottla_controller::decide::check_name;
use ottla_metadata::{BrokerId, ConfigResource};
use ottla_platform::collect::CollectTree as _;
use ottla_security::access::STATUS_RESOURCE;
use ottla_telemetry::activity::ACTIVITY_RESOURCE;
use ottla_telemetry::facts::FACTS_RESOURCE;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};

use crate::handler::configs::config_resource::{RESOURCE_TYPE_TOPIC, check_access, parse_resource};
use crate::handler::configs::loggers;
use crate::handler::monitoring::{activity, node_facts};
use crate::handler::repeated::{ANSWER_TOO_LARGE, AnswerBudget};
use crate::handler::security::access_status;
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeConfigsRequest<'r>,
) -> DescribeConfigsResponse<'r> {
    let optional_fields = RequestedOptionalFields {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let mut results = Vec::with_capacity(request.resources.len());
    let mut has_activity = false;
    let mut has_facts = false;
    let mut budget = AnswerBudget::new();
    for resource in request.resources {
        let is_activity = resource.resource_type == ACTIVITY_RESOURCE;
        let is_facts = resource.resource_type == FACTS_RESOURCE;
        // Any name yields the settings of a group, so only topics count as different resources.
        let topic =
            (resource.resource_type == RESOURCE_TYPE_TOPIC).then(|| resource.resource_name.clone());
        let found = if let Err(code) = budget.admit(cx, (resource.resource_type, topic)) {
            Err((code, Some(ANSWER_TOO_LARGE.into())))
        } else if is_facts && !std::mem::replace(&mut has_facts, true) {
            let found = node_facts::facts_as_config_entries(cx, &resource).await;
            found.map_err(|code| (code, None))
        } else if !is_activity {
            authorize_and_describe_resource(
                cx,
                &parse_resource(resource.resource_type, &resource.resource_name),
                |name| asks_for(&resource, name),
            )
        } else if std::mem::replace(&mut has_activity, true) {
            Err((
                ErrorCode::InvalidRequest,
                Some("Ask for one section at a time.".into()),
            ))
        } else {
            let names = resource
                .configuration_keys
                .iter()
                .flatten()
                .map(|key| &**key)
                .collect_tree();
            let found =
                activity::statistics_as_config_entries(cx, &resource.resource_name, &names).await;
            found.map_err(|code| (code, None))
        };
        let mut result = resource_result(resource, found, optional_fields);
        if is_activity && !result.error_code.is_error() {
            result.error_message =
                activity::incomplete_group_list_warning(cx, &result.resource_name).map(Into::into);
        }
        budget.spend(result.configs.iter().map(size_of_config).sum());
        results.push(result);
    }
    DescribeConfigsResponse {
        throttle_time_ms: 0,
        results,
    }
}

fn size_of_config(config: &DescribeConfigsResourceResult<'_>) -> usize {
    let value_bytes = config.value.as_deref().map_or(0, str::len);
    let one = size_of_val(config) + config.name.len() + value_bytes;
    one * (1 + config.synonyms.len()) + config.documentation.as_deref().map_or(0, str::len)
}

/// The optional fields that the client has requested for each config.
#[derive(Clone, Copy)]
struct RequestedOptionalFields {
    synonyms: bool,
    documentation: bool,
}

fn resource_result(
    resource: DescribeConfigsResource<'_>,
    found: Result<Vec<ConfigEntry>, ErrorCodeAndMessage>,
    optional_fields: RequestedOptionalFields,
) -> DescribeConfigsResult<'_> {
    let (error_code, error_message, entries) = match found {
        Ok(entries) => (ErrorCode::None, None, entries),
        Err((code, message)) => (code, message, Vec::new()),
    };
    let configs = entries
        .into_iter()
        .filter(|entry| asks_for(&resource, &entry.name))
        .map(|entry| config_response(entry, optional_fields))
        .collect();
    DescribeConfigsResult {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs,
    }
}

/// A null list and an empty list both select all keys.
fn asks_for(resource: &DescribeConfigsResource<'_>, name: &str) -> bool {
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    keys.is_empty() || keys.iter().any(|key| key == name)
}

type ErrorCodeAndMessage = (ErrorCode, Option<Cow<'static, str>>);

/// A request can name thousands of topics, so their unwanted settings are not even built.
fn authorize_and_describe_resource(
    cx: &Context,
    resource: &NamedResource,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<ConfigEntry>, ErrorCodeAndMessage> {
    check_access(cx, Operation::DescribeConfigs, resource).map_err(|code| (code, None))?;
    match resource {
        NamedResource::Topic(name) => describe_topic(cx, name, is_wanted),
        NamedResource::Broker(name) if name.is_empty() => Ok(cluster_defaults(cx)),
        NamedResource::Broker(name) => describe_broker(cx, name),
        NamedResource::Group(name) => describe_group(cx, name),
        NamedResource::ClientMetrics(name) => describe_metrics_subscription(cx, name),
        NamedResource::Loggers(broker) => loggers::levels_as_config_entries(cx, broker),
        NamedResource::Other {
            kind: STATUS_RESOURCE,
            ..
        } => Ok(access_status::status_as_config_entries(cx)),
        NamedResource::Other { kind, .. } => {
            let error = AlterConfigsError::UnsupportedResource { kind: *kind };
            Err((ErrorCode::InvalidRequest, Some(error.to_string().into())))
        }
    }
}

fn describe_topic(
    cx: &Context,
    name: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<ConfigEntry>, ErrorCodeAndMessage> {
    if let Err(error) = check_name(name) {
        let message = format!("Topic name is invalid: {error}");
        return Err((ErrorCode::InvalidTopicException, Some(message.into())));
    }
    let image = cx.broker.metadata.image();
    let Some(topic) = image.topics().by_name(name) else {
        return Err((ErrorCode::UnknownTopicOrPartition, None));
    };
    let layers = cx
        .broker
        .config_layers(&image, image.topic_overrides(topic.id()));
    let holders = agreement::Holders::of_topic(cx.broker.id, &image, topic);
    let mut entries = holders.topic_entries(&layers, &image, topic.replication_factor(), is_wanted);
    if image.inherits_durability(topic.id())
        && let Some(entry) = entries
            .iter_mut()
            .find(|it| it.name == topic_keys::FLUSH_ON_ACK.key.name)
    {
        entry.value = Some("true".to_owned());
    }
    Ok(entries)
}

fn describe_group(cx: &Context, name: &str) -> Result<Vec<ConfigEntry>, ErrorCodeAndMessage> {
    if name.is_empty() {
        let message = AlterConfigsError::GroupName.to_string();
        return Err((ErrorCode::InvalidRequest, Some(message.into())));
    }
    let image = cx.broker.metadata.image();
    let layers = cx.broker.config_layers(&image, None);
    Ok(describe::group_entries(
        &layers,
        image.group_overrides(name),
    ))
}

fn describe_metrics_subscription(
    cx: &Context,
    name: &str,
) -> Result<Vec<ConfigEntry>, ErrorCodeAndMessage> {
    if name.is_empty() {
        let message = "Client metrics subscription name must not be empty";
        return Err((ErrorCode::InvalidRequest, Some(message.into())));
    }
    let image = cx.broker.metadata.image();
    let resource = ConfigResource::ClientMetrics(name.into());
    Ok(describe::subscription_entries(
        image.configs().find(&resource),
    ))
}

fn describe_broker(cx: &Context, name: &str) -> Result<Vec<ConfigEntry>, ErrorCodeAndMessage> {
    let own = cx.broker.id;
    let image = cx.broker.metadata.image();
    if name.parse::<i32>() != Ok(own.get()) {
        let other = name.parse().ok().and_then(BrokerId::from_wire);
        if let Some(set) = other.and_then(|id| image.broker_overrides(id)) {
            return Ok(dynamic_broker_configs(Layers {
                broker: Some(set),
                ..Layers::of_static(&StaticConfig::default())
            }));
        }
        let message =
            format!("Unexpected broker id, expected {own} or empty string, but received {name}");
        return Err((ErrorCode::InvalidRequest, Some(message.into())));
    }
    // Estimate the replication factor that the controller uses if none is configured: the number of
    // brokers, but at most 3.
    let mut count = image.brokers().iter().count();
    if !image.has_separate_controllers() {
        count = count.max(cx.broker.config.peers.len());
    }
    Ok(describe::broker_entries(
        &cx.broker.config_layers(&image, None),
        count.clamp(1, 3),
    ))
}

/// Returns the broker configs that were set dynamically as defaults for the whole cluster.
fn cluster_defaults(cx: &Context) -> Vec<ConfigEntry> {
    let image = cx.broker.metadata.image();
    let set = image.cluster_overrides();
    let mut entries = dynamic_broker_configs(Layers {
        cluster: set,
        ..Layers::of_static(&StaticConfig::default())
    });
    // As in Kafka, keep only the cluster-wide synonyms. Synonyms from other sources can differ from
    // broker to broker.
    for entry in &mut entries {
        entry
            .synonyms
            .retain(|it| it.source == ConfigSource::Cluster);
    }
    entries
}

/// Returns the configs that are set dynamically in the broker or cluster layer of `layers`. Static
/// configs are left out, because this node does not know the static configs of other brokers.
fn dynamic_broker_configs(layers: Layers<'_>) -> Vec<ConfigEntry> {
    let mut entries = describe::broker_entries(&layers, 1);
    let is_set = |name: &str| {
        let layers = [layers.broker, layers.cluster];
        layers
            .into_iter()
            .flatten()
            .any(|set| set.contains_key(name))
    };
    entries.retain(|entry| is_set(&entry.name));
    entries
}

fn config_response(
    entry: ConfigEntry,
    optional_fields: RequestedOptionalFields,
) -> DescribeConfigsResourceResult<'static> {
    let synonyms = if optional_fields.synonyms {
        entry.synonyms
    } else {
        Vec::new()
    };
    let synonyms = synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
        name: synonym.name.into(),
        value: synonym.value.map(Cow::Owned),
        source: synonym.source.wire_code(),
    });
    DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: entry.value.map(Cow::Owned),
        read_only: entry.is_read_only,
        config_source: entry.source.wire_code(),
        is_sensitive: entry.is_sensitive,
        synonyms: synonyms.collect(),
        config_type: entry.kind.wire_code(),
        documentation: optional_fields
            .documentation
            .then(|| entry.documentation.into()),
    }
}
