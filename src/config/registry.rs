//! The settings of the schema registry, and of the topics that require valid schema ids.

use ottla_metadata::Overrides;

use crate::keys::{registry_keys, topic_keys};
use crate::listener::conflict;
use crate::typed::Typed;
use crate::{ConfigError, HttpConfig, Layers};

/// The setting that turns the registry on or off in the whole cluster.
pub const ENABLE: &str = registry_keys::SCHEMA_REGISTRY_ENABLE.name;
/// The setting that gives the registry a port of its own.
pub const LISTENER: &str = registry_keys::SCHEMA_REGISTRY_LISTENER.name;

pub(crate) const TOPIC_NAME_STRATEGY: &str =
    "io.confluent.kafka.serializers.subject.TopicNameStrategy";
pub(crate) const RECORD_NAME_STRATEGY: &str =
    "io.confluent.kafka.serializers.subject.RecordNameStrategy";
pub(crate) const TOPIC_RECORD_NAME_STRATEGY: &str =
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";

/// Whether a topic setting needs the feature level of the registry.
pub fn is_topic_setting(name: &str) -> bool {
    [
        topic_keys::CONFLUENT_KEY_SCHEMA_VALIDATION,
        topic_keys::CONFLUENT_KEY_SUBJECT_NAME_STRATEGY,
        topic_keys::CONFLUENT_VALUE_SCHEMA_VALIDATION,
        topic_keys::CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY,
        topic_keys::SCHEMA_REGISTRY_MANAGED,
    ]
    .iter()
    .any(|it| it.key.name == name)
}

/// The value of `schema.registry.enable`.
pub fn is_enabled(layers: &Layers<'_>) -> bool {
    Typed(*layers).flag(registry_keys::SCHEMA_REGISTRY_ENABLE)
}

/// How the subject of a key or value is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The full name of the record's type.
    Record,
    /// `TOPIC-`, followed by that name.
    TopicAndRecord,
}

impl Strategy {
    /// The strategies for a topic's keys and values. Each is `None` unless the topic requires valid
    /// schema ids there.
    pub fn required_by(settings: &Overrides) -> [Option<Self>; 2] {
        [
            (
                topic_keys::CONFLUENT_KEY_SCHEMA_VALIDATION,
                topic_keys::CONFLUENT_KEY_SUBJECT_NAME_STRATEGY,
            ),
            (
                topic_keys::CONFLUENT_VALUE_SCHEMA_VALIDATION,
                topic_keys::CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY,
            ),
        ]
        .map(|(validation, strategy)| {
            settings
                .get(validation.key.name)
                .filter(|it| *it == "true")?;
            Some(match settings.get(strategy.key.name).map(String::as_str) {
                Some(RECORD_NAME_STRATEGY) => Self::Record,
                Some(TOPIC_RECORD_NAME_STRATEGY) => Self::TopicAndRecord,
                _ => Self::Topic,
            })
        })
    }
}

/// The access that other machines have to the registry in a cluster without logins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnonymousAccess {
    None,
    Read,
    Write,
}

/// The settings that a node reads at its start.
#[derive(Clone, PartialEq, Eq)]
pub struct RegistryConfig {
    /// The listener that serves only the registry.
    pub listener: Option<HttpConfig>,
    pub anonymous: AnonymousAccess,
    /// `http.console.registry.url`.
    pub console_url: Option<String>,
}

// A3: the URL may contain a password.
impl std::fmt::Debug for RegistryConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RegistryConfig")
            .field("listener", &self.listener)
            .field("anonymous", &self.anonymous)
            .finish_non_exhaustive()
    }
}

impl RegistryConfig {
    pub(crate) fn resolve(
        typed: &Typed<'_>,
        http: Option<&HttpConfig>,
    ) -> Result<Self, ConfigError> {
        let has_tls = http.is_some_and(|it| it.has_tls);
        let other_scheme = if has_tls { "http://" } else { "https://" };
        if typed
            .text(registry_keys::SCHEMA_REGISTRY_LISTENER)
            .is_some_and(|it| it.starts_with(other_scheme))
        {
            return Err(conflict(
                registry_keys::SCHEMA_REGISTRY_LISTENER,
                "uses TLS if, and only if, http.listener does: give both the same scheme"
                    .to_owned(),
            ));
        }
        Ok(Self {
            listener: HttpConfig::resolve(typed, registry_keys::SCHEMA_REGISTRY_LISTENER)?
                .map(|it| HttpConfig { has_tls, ..it }),
            anonymous: match typed
                .text(registry_keys::SCHEMA_REGISTRY_ANONYMOUS)
                .as_deref()
            {
                Some("read") => AnonymousAccess::Read,
                Some("write") => AnonymousAccess::Write,
                _ => AnonymousAccess::None,
            },
            console_url: typed
                .text(registry_keys::HTTP_CONSOLE_REGISTRY_URL)
                .filter(|it| !it.is_empty()),
        })
    }
}
