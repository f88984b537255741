//! Builds the `DescribeConfigs` entries of a topic, a broker, a consumer group or a subscription:
//! values with their sources and synonyms.
//!
//! No entry contains the value of a secret.

use crate::keys::key::{ConfigKey, Effect, Kind};
use crate::keys::{broker_keys, group_keys, remote_keys, topic_keys};
use crate::layers::Found;
use crate::security::tls;
use crate::{ConfigSource, Layers, Overrides, subscription, topic};

/// The rates that throttle replica moves. Kafka describes them only while they are set, and scripts
/// rely on that to find leftover throttles.
const THROTTLES: [&str; 3] = crate::move_throttle::RATES;
/// Kafka describes it as dynamic, although neither Kafka nor ottla lets a running listener change
/// its protocol.
const PROTOCOL_MAP: &str = broker_keys::LISTENER_SECURITY_PROTOCOL_MAP.name;

/// One setting as `DescribeConfigs` reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// The value, or `None` if it is null or a secret.
    pub value: Option<String>,
    /// Whether the setting cannot change at run time.
    pub is_read_only: bool,
    /// Whether the value is a secret.
    pub is_sensitive: bool,
    /// The layer that the value comes from.
    pub source: ConfigSource,
    /// The value in each layer that has one, starting with the effective value.
    pub synonyms: Vec<Synonym>,
    pub kind: Kind,
    pub documentation: &'static str,
}

/// A setting's value in one layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key under which the layer has the value.
    pub name: String,
    /// The value, or `None` if it is a secret.
    pub value: Option<String>,
    pub source: ConfigSource,
}

pub(crate) fn topic_entry(
    layers: &Layers<'_>,
    entry: &topic_keys::TopicKey,
    replication_factor: usize,
) -> ConfigEntry {
    let (mut value, mut source) = layers.topic_value(entry);
    // MirrorMaker copies every value that is not a default, and Kafka would refuse this setting.
    if entry.key.name == topic_keys::FLUSH_ON_ACK.key.name && source != ConfigSource::Topic {
        source = ConfigSource::Default;
    }
    if entry.key.name == topic_keys::MIN_INSYNC_REPLICAS.key.name {
        value = Some(
            topic::min_insync_replicas(layers)
                .of(replication_factor)
                .to_string(),
        );
    }
    shown(
        &entry.key,
        value,
        source,
        layers.topic_answers(entry),
        false,
    )
}

/// Describes every broker config, sorted by name.
///
/// Keys outside the tables, such as those from the file of an older Kafka, come last.
/// `replication_factor` applies to new topics if none is configured.
pub fn broker_entries(layers: &Layers<'_>, replication_factor: usize) -> Vec<ConfigEntry> {
    let keys = broker_keys::all();
    let known = keys.iter().map(|key| {
        let (value, source) = layers.broker_value(key);
        let value = derived(layers, key.name, replication_factor).or(value);
        let answers = layers.broker_answers(key);
        let is_writable = key.is_dynamic() || key.is_stored_only() || key.name == PROTOCOL_MAP;
        let mut entry = shown(key, value, source, answers, !is_writable);
        if key.is_stored_only() && matches!(source, ConfigSource::Broker | ConfigSource::Cluster) {
            entry.documentation = if key.effect == Effect::Used {
                "This value is unused: ottla stores it, and only the value that was given at start takes effect."
            } else {
                "This value is unused: it belongs to a key of Apache Kafka that ottla stores and does not use."
            };
        }
        if layers.fixed.is_secret(key.name) {
            hidden(entry)
        } else {
            entry
        }
    });
    let known = known.filter(|entry| {
        entry.source != ConfigSource::Default || !THROTTLES.contains(&&*entry.name)
    });
    let stores = renewed_stores(layers);
    let tolerated = layers.fixed.iter().filter(|(name, _)| {
        broker_keys::find(name).is_none() && !stores.iter().any(|store| store.name == *name)
    });
    let tolerated = tolerated.map(|(name, _)| ConfigEntry {
        name: name.to_owned(),
        // Its type is unknown, so it may be a secret.
        value: None,
        is_read_only: true,
        is_sensitive: true,
        source: ConfigSource::Static,
        synonyms: Vec::new(),
        kind: Kind::Password,
        documentation: broker_keys::find_given(name).map_or(
            "A key that ottla does not know; it was given at start and has no effect.",
            |key| key.doc,
        ),
    });
    let tolerated: Vec<_> = tolerated.collect();
    known.chain(stores).chain(tolerated).collect()
}

/// The key store and trust store settings that `kafka-configs` has set for the broker's listeners.
fn renewed_stores(layers: &Layers<'_>) -> Vec<ConfigEntry> {
    let entry = |(name, text): (&String, &String)| {
        let (_, key) = tls::store_key(name)?;
        let source = ConfigSource::Broker;
        let found = Found {
            name: name.clone(),
            text: text.clone(),
            source,
        };
        let entry = shown(&key, Some(text.clone()), source, vec![found], false);
        Some(ConfigEntry {
            name: name.clone(),
            ..entry
        })
    };
    layers
        .broker
        .into_iter()
        .flatten()
        .filter_map(entry)
        .collect()
}

fn hidden(mut entry: ConfigEntry) -> ConfigEntry {
    (entry.value, entry.is_sensitive) = (None, true);
    for synonym in &mut entry.synonyms {
        synonym.value = None;
    }
    entry
}

/// Describes every config of a consumer group, sorted by name.
pub fn group_entries(layers: &Layers<'_>, own: Option<&Overrides>) -> Vec<ConfigEntry> {
    let entry = |entry: &group_keys::GroupKey| {
        let own = own.and_then(|own| own.get(entry.key.name));
        let own = own.map(|text| Found {
            name: entry.key.name.to_owned(),
            text: text.clone(),
            source: ConfigSource::Group,
        });
        let below = broker_keys::find(entry.broker).map(|key| layers.broker_answers(&key));
        let answers: Vec<Found> = own.into_iter().chain(below.unwrap_or_default()).collect();
        let winner = answers.first();
        let source = winner.map_or(ConfigSource::Default, |winner| winner.source);
        let value = winner.map(|winner| winner.text.clone());
        let value = value.or_else(|| entry.key.default.map(str::to_owned));
        shown(&entry.key, value, source, answers, false)
    };
    group_keys::GROUP_KEYS.iter().map(entry).collect()
}

/// Describes every config of a client metrics subscription, sorted by name. As in Kafka, a default
/// is not listed as a synonym.
pub fn subscription_entries(own: Option<&Overrides>) -> Vec<ConfigEntry> {
    let entry = |key: &ConfigKey| {
        let Some(text) = own.and_then(|own| own.get(key.name)) else {
            let value = key.default.map(str::to_owned);
            return shown(key, value, ConfigSource::Default, Vec::new(), false);
        };
        let source = ConfigSource::ClientMetrics;
        let found = Found {
            name: key.name.to_owned(),
            text: text.clone(),
            source,
        };
        shown(key, Some(text.clone()), source, vec![found], false)
    };
    subscription::keys().iter().map(entry).collect()
}

/// The effective value of a setting whose default is derived. It is reported because tools parse
/// these settings as numbers.
fn derived(layers: &Layers<'_>, name: &str, replication_factor: usize) -> Option<String> {
    let given = |key| layers.broker_value(key).0;
    let replication_factor = given(broker_keys::DEFAULT_REPLICATION_FACTOR)
        .and_then(|text| text.parse().ok())
        .unwrap_or(replication_factor);
    if name == broker_keys::DEFAULT_REPLICATION_FACTOR.name {
        return Some(replication_factor.to_string());
    }
    if name == broker_keys::MIN_INSYNC_REPLICAS.name {
        let minimum = topic::min_insync_replicas(layers).of(replication_factor);
        return Some(minimum.to_string());
    }
    if name == remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name {
        return given(remote_keys::REMOTE_STORAGE_URL).map(|url| (!url.is_empty()).to_string());
    }
    if name == broker_keys::BROKER_ID.name && given(broker_keys::BROKER_ID).as_deref() == Some("-1")
    {
        return given(broker_keys::NODE_ID);
    }
    None
}

fn shown(
    key: &ConfigKey,
    value: Option<String>,
    source: ConfigSource,
    answers: Vec<Found>,
    is_read_only: bool,
) -> ConfigEntry {
    let is_sensitive = key.is_sensitive();
    let synonyms = answers.into_iter().map(|answer| Synonym {
        name: answer.name,
        value: (!is_sensitive).then_some(answer.text),
        source: answer.source,
    });
    ConfigEntry {
        name: key.name.to_owned(),
        value: value.filter(|_| !is_sensitive),
        is_read_only,
        is_sensitive,
        source,
        synonyms: synonyms.collect(),
        kind: key.kind,
        documentation: key.doc,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Overrides, Sources, StaticConfig};

    fn fixed(pairs: &[(&str, &str)]) -> StaticConfig {
        let flags = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        StaticConfig::read(&Sources {
            flags,
            ..Sources::default()
        })
        .unwrap()
    }

    #[test]
    fn secrets_are_not_shown() {
        let fixed = fixed(&[
            ("ssl.key.password", "hush"),
            ("listener.name.x.secret", "hush"),
        ]);
        let entries = broker_entries(&Layers::of_static(&fixed), 1);
        assert!(!format!("{entries:?}").contains("hush"));
        let entry = entries
            .iter()
            .find(|entry| entry.name == "ssl.key.password")
            .unwrap();
        assert!(entry.is_sensitive && entry.source == ConfigSource::Static);
    }

    /// Otherwise a script that looks for leftover throttles would find three on every broker.
    #[test]
    fn throttles_are_described_only_while_they_are_set() {
        let fixed = fixed(&[]);
        let broker: Overrides = [(THROTTLES[1].to_owned(), "1000".to_owned())].into();
        let layers = Layers {
            broker: Some(&broker),
            ..Layers::of_static(&fixed)
        };
        let names = broker_entries(&layers, 1)
            .into_iter()
            .map(|entry| entry.name);
        let throttles: Vec<_> = names
            .filter(|name| THROTTLES.contains(&name.as_str()))
            .collect();
        assert_eq!(throttles, [THROTTLES[1]]);
    }

    #[test]
    fn what_is_derived_has_its_value() {
        let fixed = fixed(&[("node.id", "7")]);
        let entries = broker_entries(&Layers::of_static(&fixed), 3);
        for (name, value) in [
            ("default.replication.factor", "3"),
            ("min.insync.replicas", "2"),
            ("broker.id", "7"),
        ] {
            let entry = entries.iter().find(|entry| entry.name == name).unwrap();
            assert_eq!(entry.value.as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn a_topics_entry_names_its_source_and_synonyms() {
        let fixed = fixed(&[("log.retention.hours", "1")]);
        let topic: Overrides = [("segment.bytes".to_owned(), "1048576".to_owned())].into();
        let layers = Layers {
            topic: Some(&topic),
            ..Layers::of_static(&fixed)
        };
        let keys = topic_keys::TOPIC_KEYS.iter();
        let entries: Vec<_> = keys.map(|key| topic_entry(&layers, key, 3)).collect();
        let by_name = |name| entries.iter().find(|entry| entry.name == name).unwrap();
        let retention = by_name("retention.ms");
        assert_eq!(retention.value.as_deref(), Some("3600000"));
        assert_eq!(retention.source, ConfigSource::Static);
        assert_eq!(retention.synonyms[0].name, "log.retention.hours");
        assert_eq!(retention.synonyms[0].value.as_deref(), Some("1"));
        let segment = by_name("segment.bytes");
        assert_eq!(segment.source, ConfigSource::Topic);
        assert_eq!(segment.synonyms.len(), 2);
        assert_eq!(by_name("min.insync.replicas").value.as_deref(), Some("2"));
        assert!(!segment.is_read_only);
    }
}
