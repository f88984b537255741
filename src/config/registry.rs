//! The settings of the schema registry, and of the topics that require valid schema ids.

use ottla_metadata::Overrides;
use ottla_metadata::schemas::MANAGED;

use crate::key::{ConfigKey, Kind, Update, Valid, dynamic};
use crate::listener::conflict;
use crate::node::Typed;
use crate::topic_keys::TopicKey;
use crate::{ConfigError, HttpConfig, Layers};

/// The setting that turns the registry on or off in the whole cluster.
pub const ENABLE: &str = "schema.registry.enable";
/// The setting that gives the registry a port of its own.
pub const LISTENER: &str = "schema.registry.listener";
const ANONYMOUS: &str = "schema.registry.anonymous";
const CONSOLE_URL: &str = "http.console.registry.url";

const BY_TOPIC: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const BY_RECORD: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
const BY_BOTH: &str = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";

pub(crate) static BROKER_KEYS: &[ConfigKey] = &[
    ConfigKey {
        default: None,
        update: Update::ReadOnly,
        ..dynamic(
            CONSOLE_URL,
            Kind::Password,
            "",
            "The URL of an outside schema registry that the console reads instead of the cluster's own. It may contain `user:password@`.",
        )
    },
    ConfigKey {
        valid: Valid::OneOf(&["local", "read", "write"]),
        update: Update::ReadOnly,
        ..dynamic(
            ANONYMOUS,
            Kind::String,
            "local",
            "What other machines may do with the schema registry over HTTP if the cluster has no logins. With `local`, they are refused.",
        )
    },
    dynamic(
        ENABLE,
        Kind::Boolean,
        "true",
        "Whether the brokers serve the schema registry. An upgrade of the cluster to feature level 18 sets this to false.",
    ),
    ConfigKey {
        update: Update::ReadOnly,
        ..dynamic(
            LISTENER,
            Kind::String,
            "off",
            "A further HTTP address that serves only the schema registry, such as :8081. It uses TLS if http.listener does.",
        )
    },
];

const fn flag(name: &'static str, doc: &'static str) -> TopicKey {
    TopicKey {
        key: dynamic(name, Kind::Boolean, "false", doc),
        synonyms: &[],
    }
}

const fn strategy(name: &'static str, doc: &'static str) -> TopicKey {
    let key = ConfigKey {
        valid: Valid::OneOf(&[BY_TOPIC, BY_RECORD, BY_BOTH]),
        ..dynamic(name, Kind::String, BY_TOPIC, doc)
    };
    TopicKey { key, synonyms: &[] }
}

pub(crate) const KEY_VALIDATION: TopicKey = flag(
    "confluent.key.schema.validation",
    "Whether the broker rejects a record whose key lacks the id of a schema in the key's subject.",
);
pub(crate) const KEY_STRATEGY: TopicKey = strategy(
    "confluent.key.subject.name.strategy",
    "How the broker finds the subject of a key when it validates schema ids.",
);
pub(crate) const VALUE_VALIDATION: TopicKey = flag(
    "confluent.value.schema.validation",
    "Whether the broker rejects a record whose value lacks the id of a schema in the value's subject.",
);
pub(crate) const VALUE_STRATEGY: TopicKey = strategy(
    "confluent.value.subject.name.strategy",
    "How the broker finds the subject of a value when it validates schema ids.",
);
pub(crate) const MANAGEMENT: TopicKey = flag(
    MANAGED,
    "On the topic _schemas, whether ottla's schema registry is its only writer. It has no effect on other topics.",
);

/// Whether a topic setting needs the feature level of the registry.
pub fn is_topic_setting(name: &str) -> bool {
    [
        KEY_VALIDATION,
        KEY_STRATEGY,
        VALUE_VALIDATION,
        VALUE_STRATEGY,
        MANAGEMENT,
    ]
    .iter()
    .any(|it| it.key.name == name)
}

/// The value of `schema.registry.enable`.
pub fn is_enabled(layers: &Layers<'_>) -> bool {
    Typed(*layers).flag(ENABLE)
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
    /// The strategies of a topic's keys and values, each only if the topic requires valid schema ids there.
    pub fn required_by(settings: &Overrides) -> [Option<Self>; 2] {
        [
            (&KEY_VALIDATION, &KEY_STRATEGY),
            (&VALUE_VALIDATION, &VALUE_STRATEGY),
        ]
        .map(|(validation, strategy)| {
            settings
                .get(validation.key.name)
                .filter(|it| *it == "true")?;
            Some(match settings.get(strategy.key.name).map(String::as_str) {
                Some(BY_RECORD) => Self::Record,
                Some(BY_BOTH) => Self::TopicAndRecord,
                _ => Self::Topic,
            })
        })
    }
}

/// What other machines may do with the registry in a cluster without logins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnonymousAccess {
    None,
    Read,
    Write,
}

/// The settings that a node reads at its start.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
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
            .text(LISTENER)
            .is_some_and(|it| it.starts_with(other_scheme))
        {
            return Err(conflict(
                LISTENER,
                "uses TLS if, and only if, http.listener does: give both the same scheme"
                    .to_owned(),
            ));
        }
        Ok(Self {
            listener: HttpConfig::resolve(typed, LISTENER)?.map(|it| HttpConfig { has_tls, ..it }),
            anonymous: match typed.text(ANONYMOUS).as_deref() {
                Some("read") => AnonymousAccess::Read,
                Some("write") => AnonymousAccess::Write,
                _ => AnonymousAccess::None,
            },
            console_url: typed.text(CONSOLE_URL).filter(|it| !it.is_empty()),
        })
    }
}
