//! Reads and changes the settings of topics, brokers and groups on behalf of other commands.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, bail};
use ottla_client::{Client, Refused};
use ottla_config::keys::{broker_keys, group_keys, topic_keys};
use ottla_config::{ConfigSource, Overrides, TopicConfig};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::Serialize;

use crate::failover::has_lost_controller;
use crate::output::optional;
use crate::value::KeyValue;
use crate::waiting::Waiting;
use crate::{embedded, say};

/// The types of resource that have settings, with Kafka's codes.
#[derive(Clone, Copy)]
pub enum Kind {
    Topic = 2,
    Broker = 4,
    Loggers = 8,
    ClientMetrics = 16,
    Group = 32,
}

/// Kafka's codes for the operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Kafka's code for the source of a default value.
const DEFAULT_SOURCE: i8 = 5;
/// Kafka's names for the sources of a broker's settings, in order of precedence.
pub const OF_ONE_BROKER: &str = "DYNAMIC_BROKER_CONFIG";
pub const OF_ALL_BROKERS: &str = "DYNAMIC_DEFAULT_BROKER_CONFIG";
pub const STATIC: &str = "STATIC_BROKER_CONFIG";
pub const DEFAULT: &str = "DEFAULT_CONFIG";
/// The sources of the values that were set for one topic or group.
pub const OF_TOPIC: &str = "DYNAMIC_TOPIC_CONFIG";
pub const OF_GROUP: &str = "DYNAMIC_GROUP_CONFIG";

/// Changes to the settings of one resource. A value of `None` restores the default.
pub struct Change<'a> {
    pub kind: Kind,
    pub name: String,
    pub configs: Vec<(&'a str, Option<String>)>,
}

/// Settings that have been set, and the resources whose settings the user may not read.
pub struct Readable {
    /// Each value with the name of the topic or broker that has it.
    pub values: Vec<(String, String)>,
    pub forbidden: Vec<String>,
}

/// Returns the values of [`readable`], and warns if some could not be read, because the caller then
/// assumes the defaults.
pub async fn described(
    client: &mut Client,
    kind: Kind,
    names: &[String],
    keys: &[&str],
) -> Result<Vec<(String, String)>> {
    /// A command that watches would repeat the warning every second.
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    let Readable { values, forbidden } = readable(client, kind, names, keys).await?;
    if !forbidden.is_empty()
        && (embedded::is_inside_node() || !HAS_WARNED.swap(true, Ordering::Relaxed))
    {
        let resource = match kind {
            Kind::Broker => "the cluster".to_owned(),
            _ => listed(&forbidden),
        };
        say(&format!(
            "warning: you lack the DescribeConfigs permission on {resource}, so the result assumes default settings"
        ));
    }
    Ok(values)
}

/// Reads the explicitly set values of these settings. A deleted topic has none, and neither has a
/// broker that the responding broker declines to describe.
pub async fn readable(
    client: &mut Client,
    kind: Kind,
    names: &[String],
    keys: &[&str],
) -> Result<Readable> {
    let request = request_for(kind, names, keys);
    let answer = client.call_any(&request).await?;
    let results = answer.decode()?.results;
    let forbidden = results.iter().filter(|it| {
        matches!(
            it.error_code,
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed
        )
    });
    let forbidden = forbidden.map(|it| it.resource_name.to_string()).collect();
    let values = results.into_iter().flat_map(|result| {
        let name = result.resource_name.to_string();
        let configs = result
            .configs
            .into_iter()
            .filter(|config| config.config_source != DEFAULT_SOURCE);
        configs.filter_map(move |config| Some((name.clone(), config.value?.to_string())))
    });
    Ok(Readable {
        values: values.collect(),
        forbidden,
    })
}

/// The values of these settings that topics have themselves. A topic without any is left out, and so
/// is one whose settings the user may not read.
pub async fn own_of_topics(
    client: &mut Client,
    topics: &[String],
    keys: &[&str],
) -> Result<BTreeMap<String, Overrides>> {
    let request = request_for(Kind::Topic, topics, keys);
    let answer = client.call_any(&request).await?;
    let mut own = BTreeMap::<_, Overrides>::new();
    for result in answer.decode()?.results {
        for config in result.configs {
            if config.config_source == ConfigSource::Topic.wire_code()
                && let Some(value) = config.value
            {
                let values = own.entry(result.resource_name.to_string()).or_default();
                values.insert(config.name.into_owned(), value.into_owned());
            }
        }
    }
    Ok(own)
}

pub fn request_for<'a>(
    kind: Kind,
    names: &'a [String],
    keys: &[&'a str],
) -> DescribeConfigsRequest<'a> {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.as_str().into(),
        configuration_keys: Some(keys.iter().map(|key| (*key).into()).collect()),
    });
    DescribeConfigsRequest {
        resources: resources.collect(),
        ..DescribeConfigsRequest::default()
    }
}

/// Refuses to remove a setting that neither this release nor the broker knows. `described` are the
/// keys that the broker has listed. Brokers accept the removal of any key, as Kafka's do, so a
/// typing mistake would look like a success.
pub fn check_removal<'a>(
    kind: Kind,
    key: &str,
    mut described: impl Iterator<Item = &'a str>,
) -> Result<()> {
    let (reason, command) = match kind {
        _ if described.any(|known| known == key) => return Ok(()),
        Kind::Topic if topic_keys::find(key).is_none() => {
            // This is the error of `--set`, which suggests a key.
            let refusal = TopicConfig::normalise(&[(key.to_owned(), String::new())].into()).err();
            (optional(refusal), "topic describe TOPIC --configs")
        }
        Kind::Broker if broker_keys::find_given(key).is_none() => (
            format!("brokers have no setting {key}"),
            "broker config list --all",
        ),
        Kind::Group if group_keys::GROUP_KEYS.iter().all(|it| it.key.name != key) => (
            format!("groups have no setting {key}"),
            "group config list GROUP",
        ),
        _ => return Ok(()),
    };
    bail!("nothing was changed: {reason} (`ottla {command}` lists the settings)")
}

/// Points out valid settings that may not do what the user expects.
pub fn review(settings: &[KeyValue]) {
    note_flush(settings);
    for KeyValue { key, value } in settings {
        if let Some(warning) = warning_on_retention(key, value) {
            say(&format!("warning: {warning}"));
        }
    }
}

/// A retention below one second that has no unit was probably meant as days or hours.
pub fn warning_on_retention(key: &str, value: &str) -> Option<String> {
    let is_retention = key.trim_start_matches("log.") == topic_keys::RETENTION_MS.key.name;
    let is_tiny = matches!(value.parse::<u16>(), Ok(1..1000));
    (is_retention && is_tiny).then(|| {
        format!("{key}={value} keeps records for only {value} ms; if you mean days, write {value}d")
    })
}

/// Notes that `flush.messages`, or its broker setting, guarantees less than in Kafka if it is set
/// above 1 without `flush.on.ack`.
fn note_flush(settings: &[KeyValue]) {
    let is_waiting =
        |it: &KeyValue| it.key == topic_keys::FLUSH_ON_ACK.key.name && it.value == "true";
    if settings.iter().any(is_waiting) {
        return;
    }
    for KeyValue { key, value } in settings {
        let is_count = key == topic_keys::FLUSH_MESSAGES.key.name
            || key == broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name;
        let is_like_kafka = matches!(value.parse(), Ok(1 | i64::MAX));
        if is_count && !is_like_kafka {
            say(&format!("note: {}", TopicConfig::flush_notice(key)));
        }
    }
}

/// A setting as a broker describes it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Entry {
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

/// Kafka's name for the source of a value.
pub fn source(code: i8) -> &'static str {
    match code {
        1 => OF_TOPIC,
        2 => OF_ONE_BROKER,
        3 => OF_ALL_BROKERS,
        4 => STATIC,
        DEFAULT_SOURCE => DEFAULT,
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        8 => OF_GROUP,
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
pub async fn entries(client: &mut Client, kind: Kind, name: &str) -> Result<Vec<Entry>> {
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
pub async fn all(client: &mut Client, kind: Kind, name: &str) -> Result<Vec<(String, String)>> {
    let entries = entries(client, kind, name).await?.into_iter();
    Ok(entries
        .filter_map(|entry| Some((entry.key, entry.value?)))
        .collect())
}

/// Changes settings, or only validates the changes.
///
/// # Errors
/// Returns the first refusal, prefixed with `subject` and the resource's name.
pub async fn alter(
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
    let mut waiting = Waiting::new(client.timeout());
    loop {
        let answer = client.call_any(&request).await?;
        let responses = answer.decode()?.responses;
        let Some(refused) = responses.iter().find(|one| one.error_code.is_error()) else {
            return Ok(());
        };
        let message = refused.error_message.as_deref();
        let message = message.unwrap_or_else(|| refused.error_code.message());
        // Setting or removing a value twice does no harm, so an unknown outcome is retried too.
        if !(has_lost_controller(refused.error_code) && waiting.pause(message).await) {
            let whose = format!("{subject} {}", refused.resource_name);
            bail!(Refused {
                code: refused.error_code,
                message: format!("{}: {message}", whose.trim_end())
            });
        }
    }
}
