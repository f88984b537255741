//! The settings of topics, as the brokers resolve them.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use ottla_client::Client;
use ottla_metadata::remote::TIERING;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use serde::Serialize;

/// Kafka's code for the resource type "topic".
pub(super) const TOPIC_RESOURCE: i8 = 2;

/// The minimum ISR size for writes with `acks=all`.
pub(crate) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

#[derive(Debug, Serialize)]
pub(crate) struct Setting {
    key: String,
    value: Option<String>,
    source: &'static str,
}

impl Setting {
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    pub(super) fn value(&self) -> Option<&String> {
        self.value.as_ref()
    }

    pub(super) fn source(&self) -> &'static str {
        self.source
    }
}

pub(super) fn is_tiered(settings: &[Setting]) -> bool {
    settings
        .iter()
        .any(|it| it.key == TIERING && it.value.as_deref() == Some("true"))
}

/// The settings of each topic: all of them, or those with one key.
pub(crate) async fn settings(
    client: &mut Client,
    topics: &[String],
    key: Option<&'static str>,
) -> Result<BTreeMap<String, Vec<Setting>>> {
    let keys = key.as_ref().map(std::slice::from_ref);
    let described = described(client, topics, keys).await?;
    let of_topic = |(name, settings)| match settings {
        Ok(settings) => Ok((name, settings)),
        Err(message) => Err(anyhow!("settings of {name}: {message}")),
    };
    described.into_iter().map(of_topic).collect()
}

/// The settings of each topic, or the reason why the broker refuses them.
pub(crate) type Described = BTreeMap<String, Result<Vec<Setting>, String>>;

/// Asks for all settings of the topics, or for those with these keys.
pub(crate) async fn described(
    client: &mut Client,
    topics: &[String],
    keys: Option<&[&'static str]>,
) -> Result<Described> {
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let resource = |name: &'_ String| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: name.clone().into(),
        configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).into()).collect()),
    };
    let request = DescribeConfigsRequest {
        resources: topics.iter().map(resource).collect(),
        ..DescribeConfigsRequest::default()
    };
    let answer = client.call_any(&request).await?;
    let mut settings = BTreeMap::new();
    for topic in answer.decode()?.results {
        // The topic was deleted in the meantime.
        if topic.error_code == ErrorCode::UnknownTopicOrPartition {
            continue;
        }
        if topic.error_code.is_error() {
            let message = topic.error_message.as_deref();
            let message = message.unwrap_or_else(|| topic.error_code.message());
            settings.insert(topic.resource_name.to_string(), Err(message.to_owned()));
            continue;
        }
        let of_topic = topic.configs.iter().map(|config| Setting {
            key: config.name.to_string(),
            value: config.value.as_ref().map(ToString::to_string),
            source: ottla_cli_base::configs::source(config.config_source),
        });
        settings.insert(topic.resource_name.to_string(), Ok(of_topic.collect()));
    }
    Ok(settings)
}

/// The `min.insync.replicas` among a topic's settings.
pub(crate) fn min_insync_replicas(settings: &[Setting]) -> Option<usize> {
    let found = settings.iter().find(|one| one.key == MIN_INSYNC_REPLICAS)?;
    found.value.as_ref()?.parse().ok()
}
