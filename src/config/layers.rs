//! The layers that a value can come from, and which of them wins.
//!
//! In order of precedence, the layers are the topic's override, the broker's dynamic value, the
//! cluster's dynamic default, the static value from startup, and the built-in default. In each
//! layer below the topic's, a topic key is looked up under the names of its broker synonyms, in
//! order. A value that the node has carried over from its last run counts as static.
//!
//! A schedule topic has its own defaults for a few keys, and inherits no values for them.
//!
//! Static values can differ between nodes. A setting on which the controller and a partition's
//! leader must agree is therefore not read from the static layer. Instead, the controller makes its
//! own static value the cluster's default when the cluster is created.

use crate::keys::broker_keys;
use crate::keys::key::ConfigKey;
use crate::keys::topic_keys::TopicKey;
use crate::{StaticConfig, schedule};
pub use ottla_metadata::Overrides;

/// The name of the setting for the minimum size of the ISR.
///
/// The leader commits nothing while the ISR is below the minimum, and the controller relies on that
/// to decide which former ISR members have all committed records (KIP-966). If the two used
/// different minimums, the leader could commit records that the next leader lacks.
pub const MIN_INSYNC_REPLICAS: &str = broker_keys::MIN_INSYNC_REPLICAS.name;

/// The layer that a value comes from. `DescribeConfigs` reports it as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// An override of the topic.
    Topic,
    /// A dynamic value of this broker.
    Broker,
    /// A dynamic default of all brokers.
    Cluster,
    /// Given at the node's start.
    Static,
    /// The built-in default.
    Default,
    /// Set for a logger of this broker.
    Logger,
    /// An override of the consumer group.
    Group,
    /// Set for a client metrics subscription.
    ClientMetrics,
}

impl ConfigSource {
    /// The number in `DescribeConfigs` responses.
    pub const fn wire_code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::Cluster => 3,
            Self::Static => 4,
            Self::Default => 5,
            Self::Logger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }
}

/// A setting's value in one layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// The key under which the layer has the value.
    pub name: String,
    /// The value, in that key's unit.
    pub text: String,
    pub source: ConfigSource,
}

impl Found {
    /// Whether the value may take effect. An earlier release may have stored a dynamic value that
    /// is now refused because it deletes everything. Static values were validated at startup.
    fn is_legal(&self) -> bool {
        let is_stored = matches!(self.source, ConfigSource::Broker | ConfigSource::Cluster);
        let is_refused = || {
            let key = broker_keys::find(&self.name);
            key.is_some_and(|key| key.normalise(&self.text).is_err())
        };
        !(is_stored && is_refused())
    }
}

/// The layers as one node sees them.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// The overrides of the topic in question, if it has any.
    pub topic: Option<&'a Overrides>,
    /// Dynamic values of this broker.
    pub broker: Option<&'a Overrides>,
    /// Dynamic defaults of all brokers.
    pub cluster: Option<&'a Overrides>,
    /// The static values from startup.
    pub fixed: &'a StaticConfig,
}

impl<'a> Layers<'a> {
    /// Layers with only the static values.
    pub const fn of_static(fixed: &'a StaticConfig) -> Self {
        Self {
            topic: None,
            broker: None,
            cluster: None,
            fixed,
        }
    }

    /// A topic key's values in all layers, in order of precedence. Below the topic's layer, each
    /// value is in the unit of its broker key.
    pub(crate) fn topic_answers(&self, key: &TopicKey) -> Vec<Found> {
        let own = self
            .topic
            .and_then(|values| found(values, key.key.name, ConfigSource::Topic));
        if let Some(fixed) = schedule::fixed_value(self.topic, key.key.name) {
            let default = Found {
                name: key.key.name.to_owned(),
                text: fixed.to_owned(),
                source: ConfigSource::Default,
            };
            return own.into_iter().chain([default]).collect();
        }
        let names = key.synonyms.iter().map(|synonym| synonym.broker);
        own.into_iter().chain(self.below_topic(names)).collect()
    }

    /// A broker key's values in all layers, in order of precedence.
    pub(crate) fn broker_answers(&self, key: &ConfigKey) -> Vec<Found> {
        self.below_topic(std::iter::once(key.name))
    }

    /// The winning value of a topic key in its own unit, or its default.
    pub fn topic_value(&self, key: &TopicKey) -> (Option<String>, ConfigSource) {
        let answers = self.topic_answers(key);
        let Some(winner) = answers.into_iter().find(Found::is_legal) else {
            return (key.key.default.map(str::to_owned), ConfigSource::Default);
        };
        if winner.source == ConfigSource::Topic {
            return (Some(winner.text), winner.source);
        }
        let synonym = key
            .synonyms
            .iter()
            .find(|synonym| synonym.broker == winner.name);
        let text = match synonym {
            Some(synonym) => synonym.convert(&winner.text),
            None => winner.text,
        };
        (Some(text), winner.source)
    }

    /// The winning value of a broker key, or its default.
    pub fn broker_value(&self, key: &ConfigKey) -> (Option<String>, ConfigSource) {
        match self.broker_answers(key).into_iter().next() {
            Some(winner) => (Some(winner.text), winner.source),
            None => (key.default.map(str::to_owned), ConfigSource::Default),
        }
    }

    fn below_topic(&self, names: impl Iterator<Item = &'static str> + Clone) -> Vec<Found> {
        let mut answers = Vec::new();
        // Skip the dynamic layers for keys that are read only at startup, because an earlier
        // release may have stored values for them.
        let dynamic = names.clone().filter(|name| {
            broker_keys::find(name).is_some_and(|key| key.is_dynamic() || key.is_stored_only())
        });
        for name in dynamic.clone() {
            answers.extend(
                self.broker
                    .and_then(|map| found(map, name, ConfigSource::Broker)),
            );
        }
        for name in dynamic {
            answers.extend(
                self.cluster
                    .and_then(|map| found(map, name, ConfigSource::Cluster)),
            );
        }
        let own = names.clone().filter(|name| *name != MIN_INSYNC_REPLICAS);
        for name in own {
            answers.extend(self.fixed.text_or_carried(name).map(|text| Found {
                name: name.to_owned(),
                text: text.to_owned(),
                source: ConfigSource::Static,
            }));
        }
        for name in names {
            let default = broker_keys::find(name).and_then(|key| key.default);
            answers.extend(default.map(|text| Found {
                name: name.to_owned(),
                text: text.to_owned(),
                source: ConfigSource::Default,
            }));
        }
        answers
    }
}

fn found(values: &Overrides, name: &str, source: ConfigSource) -> Option<Found> {
    let text = values.get(name)?.clone();
    Some(Found {
        name: name.to_owned(),
        text,
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sources;
    use crate::keys::topic_keys;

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

    fn overrides(pairs: &[(&str, &str)]) -> Overrides {
        pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect()
    }

    #[test]
    fn the_upper_layer_wins_and_all_answer_in_order() {
        let key = topic_keys::find("retention.ms").unwrap();
        let fixed = fixed(&[
            ("log.retention.minutes", "10"),
            ("log.retention.hours", "1"),
        ]);
        let cluster = overrides(&[("log.retention.ms", "5")]);
        let topic = overrides(&[("retention.ms", "7")]);
        let mut layers = Layers::of_static(&fixed);
        assert_eq!(
            layers.topic_value(key),
            (Some("600000".to_owned()), ConfigSource::Static)
        );
        layers.cluster = Some(&cluster);
        assert_eq!(
            layers.topic_value(key),
            (Some("5".to_owned()), ConfigSource::Cluster)
        );
        layers.topic = Some(&topic);
        assert_eq!(
            layers.topic_value(key),
            (Some("7".to_owned()), ConfigSource::Topic)
        );
        let names: Vec<String> = layers
            .topic_answers(key)
            .into_iter()
            .map(|f| f.name)
            .collect();
        assert_eq!(
            names,
            [
                "retention.ms",
                "log.retention.ms",
                "log.retention.minutes",
                "log.retention.hours",
                "log.retention.hours"
            ]
        );
    }

    /// An earlier release may have stored `log.retention.ms=0` for all brokers. That value would
    /// delete every sealed segment.
    #[test]
    fn a_stored_value_that_is_refused_today_opens_and_has_no_effect() {
        let key = topic_keys::find("retention.ms").unwrap();
        let fixed = fixed(&[("log.retention.hours", "1")]);
        let broker = [("log.retention.ms", "0")];
        let cluster = [("log.retention.ms", "5")];
        let broker = overrides(&broker);
        let cluster = overrides(&cluster);
        let mut layers = Layers::of_static(&fixed);
        layers.broker = Some(&broker);
        assert_eq!(
            layers.topic_value(key),
            (Some("3600000".to_owned()), ConfigSource::Static)
        );
        layers.cluster = Some(&cluster);
        let found = layers.topic_value(key);
        assert_eq!(found, (Some("5".to_owned()), ConfigSource::Cluster));
    }

    /// A leader that restarts with a lower minimum must not commit alone. The controller would
    /// still use the higher minimum, and assume that former ISR members have all committed records.
    #[test]
    fn the_minimum_of_in_sync_replicas_is_the_clusters_and_no_nodes() {
        let key = topic_keys::find(MIN_INSYNC_REPLICAS).unwrap();
        let fixed = fixed(&[(MIN_INSYNC_REPLICAS, "1")]);
        let cluster = overrides(&[(MIN_INSYNC_REPLICAS, "2")]);
        let mut layers = Layers::of_static(&fixed);
        assert_eq!(layers.topic_value(key).1, ConfigSource::Default);
        layers.cluster = Some(&cluster);
        let found = layers.topic_value(key);
        assert_eq!(found, (Some("2".to_owned()), ConfigSource::Cluster));
        assert_eq!(layers.topic_answers(key).len(), 1);
    }

    #[test]
    fn a_default_in_hours_is_the_topics_default_in_milliseconds() {
        let fixed = fixed(&[]);
        let layers = Layers::of_static(&fixed);
        for entry in topic_keys::TOPIC_KEYS {
            let (value, source) = layers.topic_value(entry);
            assert_eq!(source, ConfigSource::Default);
            if entry.key.name != "min.insync.replicas" {
                assert_eq!(value.as_deref(), entry.key.default, "{}", entry.key.name);
            }
        }
    }
}
