//! Settings of topics, brokers and groups that commands of `ottla` read and change by themselves.

use anyhow::{Result, bail};
use ottla_client::Client;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::Serialize;

/// What has settings, with Kafka's codes.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Topic = 2,
    Broker = 4,
    Loggers = 8,
    ClientMetrics = 16,
    Group = 32,
}

/// Kafka's codes of what to do with a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Kafka's code of the source of a value that nobody has set.
const DEFAULT_SOURCE: i8 = 5;
/// Kafka's names of the sources of a broker's settings, the strongest first.
pub(super) const OF_ONE_BROKER: &str = "DYNAMIC_BROKER_CONFIG";
pub(super) const OF_ALL_BROKERS: &str = "DYNAMIC_DEFAULT_BROKER_CONFIG";
pub(super) const STATIC: &str = "STATIC_BROKER_CONFIG";
pub(super) const DEFAULT: &str = "DEFAULT_CONFIG";

/// A topic or a broker whose settings are to change; a value of `None` is the default.
pub(super) struct Change<'a> {
    pub kind: Kind,
    pub name: String,
    pub configs: Vec<(&'a str, Option<String>)>,
}

/// The values that somebody gave these settings, each with the name of the topic or broker that has it.
pub(super) async fn described(
    client: &mut Client,
    kind: Kind,
    names: &[String],
    keys: &[&str],
) -> Result<Vec<(String, String)>> {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.as_str().into(),
        configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..DescribeConfigsRequest::default()
    };
    let answer = client.call_any(&request).await?;
    let results = answer.decode()?.results.into_iter();
    let values = results.flat_map(|result| {
        let name = result.resource_name.to_string();
        let configs = result
            .configs
            .into_iter()
            .filter(|config| config.config_source != DEFAULT_SOURCE);
        configs.filter_map(move |config| Some((name.clone(), config.value?.to_string())))
    });
    Ok(values.collect())
}

/// A setting as a broker describes it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Entry {
    pub key: String,
    /// `None` if it has no value, or if the value is a secret.
    pub value: Option<String>,
    pub source: &'static str,
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub read_only: bool,
    pub sensitive: bool,
    pub documentation: Option<String>,
}

/// Kafka's name of where a value comes from.
pub(super) fn source(code: i8) -> &'static str {
    match code {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => OF_ONE_BROKER,
        3 => OF_ALL_BROKERS,
        4 => STATIC,
        DEFAULT_SOURCE => DEFAULT,
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

fn type_name(code: i8) -> &'static str {
    match code {
        1 => "boolean",
        2 => "string",
        3 => "int",
        4 => "short",
        5 => "long",
        6 => "double",
        7 => "list",
        8 => "class",
        9 => "password",
        _ => "unknown",
    }
}

/// Every setting of one resource.
pub(super) async fn entries(client: &mut Client, kind: Kind, name: &str) -> Result<Vec<Entry>> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: kind as i8,
            resource_name: name.into(),
            configuration_keys: None,
        }],
        include_documentation: true,
        ..DescribeConfigsRequest::default()
    };
    let answer = client.call_any(&request).await?;
    let result = answer.decode()?.results.pop().unwrap_or_default();
    if result.error_code.is_error() {
        bail!(
            "settings of {}: {}",
            if name.is_empty() { "all brokers" } else { name },
            result
                .error_message
                .unwrap_or_else(|| result.error_code.message().into())
        );
    }
    let entries = result.configs.into_iter().map(|config| Entry {
        key: config.name.into(),
        value: config.value.map(Into::into),
        source: source(config.config_source),
        kind: type_name(config.config_type),
        read_only: config.read_only,
        sensitive: config.is_sensitive,
        documentation: config.documentation.map(Into::into),
    });
    Ok(entries.collect())
}

/// Every setting of one resource that has a value, with that value.
pub(super) async fn all(
    client: &mut Client,
    kind: Kind,
    name: &str,
) -> Result<Vec<(String, String)>> {
    let entries = entries(client, kind, name).await?.into_iter();
    Ok(entries
        .filter_map(|entry| Some((entry.key, entry.value?)))
        .collect())
}

/// Changes settings, or only checks whether it would work.
///
/// # Errors
/// The first refusal: `subject` and the name say whose.
pub(super) async fn alter(
    client: &mut Client,
    changes: &[Change<'_>],
    validate_only: bool,
    subject: &str,
) -> Result<()> {
    let resources = changes.iter().map(|change| {
        let configs = change.configs.iter().map(|(key, value)| AlterableConfig {
            name: (*key).into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.as_deref().map(Into::into),
        });
        AlterConfigsResource {
            resource_type: change.kind as i8,
            resource_name: change.name.as_str().into(),
            configs: configs.collect(),
        }
    });
    let request = IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        validate_only,
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    let mut refused = response.responses.iter();
    if let Some(refused) = refused.find(|one| one.error_code.is_error()) {
        let message = refused.error_message.as_deref();
        let message = message.unwrap_or_else(|| refused.error_code.message());
        let whose = format!("{subject} {}", refused.resource_name);
        bail!("{}: {message}", whose.trim_end());
    }
    Ok(())
}
