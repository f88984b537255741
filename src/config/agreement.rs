//! The settings that all nodes should agree on, and the values that apply while they differ
//! (decision 0045).
//!
//! Each node declares its values, and the controller records them in the metadata. A setting that
//! deletes data takes the value that keeps the most data. For a partition's records, only the nodes
//! that hold its replicas count. For any other setting, a difference changes nothing and is only
//! reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, Overrides, TopicImage};

use crate::describe::{self, ConfigEntry, Synonym};
use crate::keys::key::list_items;
use crate::keys::{broker_keys, remote_keys, security_keys, topic_keys};
use crate::{ConfigSource, Layers, NodeConfig};

/// The setting that turns off sidelining, and the early removal of silent followers from ISRs.
pub const SIDELINE_ENABLE: &str = broker_keys::BROKER_SIDELINE_ENABLE.name;
/// The name under which a broker declares whether it has an object store. The store's URL may hold
/// a secret, so it is not declared.
pub const HAS_STORE: &str = remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name;

/// The nodes that declare their value of a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Brokers,
    /// The controllers, and any broker on which the setting is set although it has no effect there.
    Controllers,
    All,
    /// The nodes on which the setting is set explicitly.
    Given,
}

/// The rule that selects the effective value while the nodes differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Safest {
    /// Each node uses its own value.
    Own,
    /// The largest value. A negative number means no limit, so it counts as the largest.
    Largest,
    Smallest,
    /// The items that all lists have.
    Common,
    Off,
}

#[rustfmt::skip]
const SETTINGS: &[(&str, Scope, Safest)] = &[
    (security_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name, Scope::All, Safest::Own),
    (security_keys::AUTHORIZER_CLASS_NAME.name, Scope::All, Safest::Own),
    (broker_keys::AUTO_CREATE_TOPICS_ENABLE.name, Scope::Brokers, Safest::Own),
    (remote_keys::BACKUP_ENABLE.name, Scope::Brokers, Safest::Own),
    (remote_keys::BACKUP_RETENTION_MS.name, Scope::Brokers, Safest::Largest),
    (broker_keys::BALANCE_REPAIR_AFTER_MS.name, Scope::Given, Safest::Largest),
    (broker_keys::BROKER_SESSION_TIMEOUT_MS.name, Scope::Given, Safest::Own),
    (broker_keys::BROKER_SIDELINE_ENABLE.name, Scope::Given, Safest::Off),
    (broker_keys::DEFAULT_REPLICATION_FACTOR.name, Scope::Controllers, Safest::Own),
    (broker_keys::DELETE_TOPIC_ENABLE.name, Scope::Controllers, Safest::Own),
    (broker_keys::DELETE_TOPIC_RETENTION_FREE_PERCENT.name, Scope::Brokers, Safest::Smallest),
    (broker_keys::DELETE_TOPIC_RETENTION_MS.name, Scope::Controllers, Safest::Largest),
    (broker_keys::FLUSH_ON_ACK.name, Scope::Brokers, Safest::Own),
    (broker_keys::LOG_CLEANER_DELETE_RETENTION_MS.name, Scope::Brokers, Safest::Largest),
    (broker_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS.name, Scope::Brokers, Safest::Largest),
    (broker_keys::LOG_CLEANUP_POLICY.name, Scope::Brokers, Safest::Common),
    (broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name, Scope::Brokers, Safest::Own),
    (broker_keys::LOG_RETENTION_BYTES.name, Scope::Brokers, Safest::Largest),
    (broker_keys::LOG_RETENTION_MS.name, Scope::Brokers, Safest::Largest),
    (broker_keys::MESSAGE_MAX_BYTES.name, Scope::Brokers, Safest::Own),
    (broker_keys::NUM_PARTITIONS.name, Scope::Controllers, Safest::Own),
    (broker_keys::OFFSETS_RETENTION_MINUTES.name, Scope::Brokers, Safest::Largest),
    (broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name, Scope::Given, Safest::Own),
    (broker_keys::PRODUCER_ID_EXPIRATION_MS.name, Scope::Brokers, Safest::Own),
    (broker_keys::REPLICA_LAG_TIME_MAX_MS.name, Scope::Given, Safest::Own),
    (security_keys::SUPER_USERS.name, Scope::All, Safest::Own),
    (broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR.name, Scope::Given, Safest::Own),
    (broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS.name, Scope::Brokers, Safest::Largest),
    (broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name, Scope::Controllers, Safest::Own),
];

impl Safest {
    fn of<'a>(self, values: impl Iterator<Item = &'a str>) -> Option<String> {
        let size = |text: &&str| text.parse::<u64>().unwrap_or(u64::MAX);
        match self {
            Self::Own => None,
            Self::Largest => values.max_by_key(size).map(str::to_owned),
            Self::Smallest => values.min_by_key(size).map(str::to_owned),
            Self::Off => values.min_by_key(|it| *it == "true").map(str::to_owned),
            Self::Common => {
                let common = values.map(list_items).reduce(|mut common, other| {
                    common.retain(|item| other.contains(item));
                    common
                });
                Some(common?.join(","))
            }
        }
    }
}

/// The topic setting for which the broker setting `name` provides the default.
fn topic_key(name: &str) -> Option<&'static topic_keys::TopicKey> {
    let mut keys = topic_keys::TOPIC_KEYS.iter();
    keys.find(|key| key.synonyms.first().is_some_and(|it| it.broker == name))
}

/// This node's own value of a setting, or an empty string if the setting has no value.
fn own_value(layers: &Layers<'_>, name: &str) -> String {
    let value = match topic_key(name) {
        Some(key) => layers.topic_value(key).0,
        None => broker_keys::find(name).and_then(|key| layers.broker_value(&key).0),
    };
    value.unwrap_or_default()
}

/// The values that a node declares to the cluster, from the settings that it was started with.
pub fn declare(config: &NodeConfig) -> Overrides {
    let layers = Layers::of_static(&config.values);
    let roles = config.roles;
    let declared = SETTINGS.iter().filter(|(name, scope, _)| {
        let is_given = config.values.text(name).is_some();
        match scope {
            Scope::Brokers => roles.is_broker,
            Scope::Controllers => roles.is_controller || is_given,
            // A3: these values are free text, which may be a secret from a config provider.
            Scope::All => !config.values.is_secret(name),
            Scope::Given => is_given,
        }
    });
    let declared = declared.map(|&(name, ..)| {
        // Sort the items, so that lists compare equal regardless of their order.
        let value = own_value(&layers, name);
        let separator = if name == security_keys::SUPER_USERS.name {
            ";"
        } else {
            ","
        };
        let items: BTreeSet<_> = value.split(separator).map(str::trim).collect();
        (name.to_owned(), Vec::from_iter(items).join(separator))
    });
    let has_store = config.remote.url.is_some().to_string();
    let store = roles.is_broker.then(|| (HAS_STORE.to_owned(), has_store));
    declared.chain(store).collect()
}

/// Whether `node` has yet to declare its settings.
pub fn lacks_declaration(image: &MetadataImage, node: BrokerId) -> bool {
    image.supports(Feature::Checkups) && image.declared_settings().all(|(other, _)| other != node)
}

/// The same, if other nodes have declared theirs.
pub fn is_undeclared(image: &MetadataImage, node: BrokerId) -> bool {
    image.declared_settings().next().is_some() && lacks_declaration(image, node)
}

/// A broker's values of the settings that decide what becomes of a replica there.
pub fn replica_settings(image: &MetadataImage, broker: BrokerId) -> Overrides {
    let deleting = deleting_defaults().map(|(name, _)| name);
    let names = deleting.chain([broker_keys::MESSAGE_MAX_BYTES.name, HAS_STORE]);
    let found = names.filter_map(|name| {
        let (_, value) = values(image, name).find(|(node, _)| *node == broker)?;
        Some((name.to_owned(), value.to_owned()))
    });
    found.collect()
}

/// The value of a setting on each node that has declared it, including dynamic values.
pub fn values<'a>(
    image: &'a MetadataImage,
    name: &'a str,
) -> impl Iterator<Item = (BrokerId, &'a str)> {
    let key = broker_keys::find(name).filter(crate::keys::key::ConfigKey::is_dynamic);
    image
        .declared_settings()
        .filter_map(move |(node, declared)| {
            let declared = declared.get(name)?;
            let layers = image
                .broker_overrides(node)
                .into_iter()
                .chain(image.cluster_overrides());
            let mut dynamic = layers.filter_map(|it| it.get(name));
            let dynamic = dynamic.find(|text| key.is_some_and(|key| key.normalise(text).is_ok()));
            Some((node, dynamic.unwrap_or(declared).as_str()))
        })
}

/// The nodes whose settings determine the retention of some records, from one node's point of view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Holders {
    /// `None` stands for all nodes.
    nodes: Option<BTreeSet<BrokerId>>,
    /// Whether this node is one of them. Its settings then count even before it has declared them.
    has_own: bool,
}

impl Holders {
    /// Every node, whether it holds a replica or not.
    pub const ALL: Self = Self {
        nodes: None,
        has_own: true,
    };

    /// The nodes with these replicas, as node `me` sees them.
    pub fn of<'a>(me: BrokerId, replicas: impl IntoIterator<Item = &'a BrokerId>) -> Self {
        let nodes: BTreeSet<_> = replicas.into_iter().copied().collect();
        Self {
            has_own: nodes.contains(&me),
            nodes: Some(nodes),
        }
    }

    /// The nodes with a replica of any partition of a topic. While the nodes agree, this skips the
    /// partitions and returns all nodes.
    pub fn of_topic(me: BrokerId, image: &MetadataImage, topic: &TopicImage) -> Self {
        if !Self::matter(image) {
            return Self::ALL;
        }
        Self::of(me, topic.partitions().flat_map(|(_, it)| &it.replicas))
    }

    /// Whether the nodes differ in a topic default that deletes data.
    pub fn matter(image: &MetadataImage) -> bool {
        deleting_defaults().any(|(name, _)| {
            let mut values = values(image, name).map(|(_, value)| value);
            let first = values.next();
            values.any(|value| Some(value) != first)
        })
    }

    /// The values that the holders have declared for a setting. This does not consult the node's
    /// local settings.
    pub fn values<'a>(
        &'a self,
        image: &'a MetadataImage,
        name: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let counts = |node: &BrokerId| self.nodes.as_ref().is_none_or(|it| it.contains(node));
        values(image, name).filter_map(move |(node, value)| counts(&node).then_some(value))
    }

    fn value(&self, layers: &Layers<'_>, image: &MetadataImage, name: &str) -> String {
        let own = own_value(layers, name);
        let all = self.has_own.then_some(own.as_str()).into_iter();
        let all = all.chain(self.values(image, name));
        let setting = SETTINGS.iter().find(|(other, ..)| *other == name);
        setting
            .and_then(|(.., safest)| safest.of(all))
            .unwrap_or(own)
    }

    /// A topic's overrides, plus the safest value of each default that deletes data.
    pub fn topic_overrides(&self, layers: &Layers<'_>, image: &MetadataImage) -> Overrides {
        let mut overrides = layers.topic.cloned().unwrap_or_default();
        for (name, topic_name) in deleting_defaults() {
            if !overrides.contains_key(topic_name) {
                overrides.insert(topic_name.to_owned(), self.value(layers, image, name));
            }
        }
        overrides
    }

    /// Describes the wanted settings of a topic with their effective values, sorted by name. Mirrors
    /// copy these values, so one node's shorter default must not appear.
    pub fn topic_entries(
        &self,
        layers: &Layers<'_>,
        image: &MetadataImage,
        replication_factor: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<ConfigEntry> {
        let describe = |key: &topic_keys::TopicKey| {
            let mut entry = describe::topic_entry(layers, key, replication_factor);
            let default = deleting_defaults().find(|(_, name)| *name == key.key.name);
            if let Some((name, _)) = default.filter(|_| entry.source != ConfigSource::Topic) {
                let agreed = Some(self.value(layers, image, name));
                if agreed != entry.value {
                    (entry.value, entry.source) = (agreed, ConfigSource::Static);
                    let winner = key.synonyms.first().map(|it| Synonym {
                        name: it.broker.to_owned(),
                        value: entry.value.clone(),
                        source: entry.source,
                    });
                    entry.synonyms.splice(..0, winner);
                }
            }
            entry
        };
        let keys = topic_keys::TOPIC_KEYS.iter();
        keys.filter(|it| is_wanted(it.key.name))
            .map(describe)
            .collect()
    }
}

/// The broker settings that delete data and are defaults for topics, each with the name of its
/// topic setting.
pub fn deleting_defaults() -> impl Iterator<Item = (&'static str, &'static str)> {
    // Describing a topic needs these names, and finding them searches all topic settings.
    static NAMES: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
        let deleting = SETTINGS.iter().filter(|(.., it)| *it != Safest::Own);
        deleting
            .filter_map(|(name, ..)| Some((*name, topic_key(name)?.key.name)))
            .collect()
    });
    NAMES.iter().copied()
}

/// The value that the node with these `layers` must use for a setting that is not specific to a
/// partition.
pub fn value(layers: &Layers<'_>, image: &MetadataImage, name: &str) -> String {
    Holders::ALL.value(layers, image, name)
}

/// Like [`value`], for a setting in milliseconds or minutes. The largest duration stands for no
/// limit.
pub fn duration(layers: &Layers<'_>, image: &MetadataImage, name: &str) -> Duration {
    let unit = if name.ends_with(".minutes") {
        60_000
    } else {
        1
    };
    value(layers, image, name)
        .parse()
        .map_or(Duration::MAX, |count: u64| {
            Duration::from_millis(count.saturating_mul(unit))
        })
}

/// The defaults of topics and groups that the node with these `layers` uses, by the names of the
/// broker settings.
pub fn defaults(layers: &Layers<'_>, image: &MetadataImage) -> Overrides {
    let of_topics = topic_keys::TOPIC_KEYS
        .iter()
        .filter_map(|it| Some(it.synonyms.first()?.broker));
    let names = of_topics.chain([broker_keys::OFFSETS_RETENTION_MINUTES.name]);
    names
        .map(|name| (name.to_owned(), value(layers, image, name)))
        .collect()
}

/// Whether the setting `name` deletes data, and `value` keeps some data that `other` would delete.
pub fn keeps_more(name: &str, value: &str, other: &str) -> bool {
    let setting = SETTINGS.iter().find(|it| it.0 == name);
    let safest = setting.and_then(|(.., safest)| safest.of([value, other].into_iter()));
    safest.is_some_and(|it| it != other)
}

/// A setting on which the nodes differ.
#[derive(Debug)]
pub struct Difference<'a> {
    pub name: &'static str,
    /// The nodes that have each value. The rarest value comes first.
    pub values: Vec<(&'a str, Vec<BrokerId>)>,
    /// The value that keeps the most data, or `None` if each node uses its own value.
    pub used: Option<String>,
}

impl Difference<'_> {
    /// The nodes that lack the most common value, or all nodes if the values are equally common.
    pub fn deviating(&self) -> impl Iterator<Item = BrokerId> {
        let most = self.values.last().map(|(_, nodes)| nodes.len());
        let is_tie = self.values.first().map(|(_, nodes)| nodes.len()) == most;
        let groups = self.values.iter().map(|(_, nodes)| nodes);
        let deviating = groups.filter(move |nodes| is_tie || Some(nodes.len()) < most);
        deviating.flatten().copied()
    }

    /// Whether only the nodes that hold a partition's replicas decide its value.
    pub fn is_by_partition(&self) -> bool {
        deleting_defaults().any(|(name, _)| name == self.name)
    }
}

/// All settings on which the nodes differ.
pub fn differences(image: &MetadataImage) -> impl Iterator<Item = Difference<'_>> {
    SETTINGS.iter().filter_map(|&(name, _, safest)| {
        let mut nodes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (node, value) in values(image, name) {
            nodes.entry(value).or_default().push(node);
        }
        let used = safest.of(nodes.keys().copied());
        let mut values = Vec::from_iter(nodes);
        values.sort_by_key(|(_, nodes)| nodes.len());
        (values.len() > 1).then_some(Difference { name, values, used })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_compared_setting_exists_and_the_defaults_of_topics_are_found() {
        for (name, ..) in SETTINGS {
            assert!(broker_keys::find(name).is_some(), "{name}");
            assert!(
                !name.starts_with("log.") || topic_key(name).is_some(),
                "{name}"
            );
        }
    }

    /// N2. A broker that joins without the cluster's retention setting, and holds no replica, must
    /// not make every topic keep records for the default of a week.
    #[test]
    fn only_the_holders_of_a_partition_have_a_say_in_its_retention() {
        use ottla_metadata::image::Condition;
        use ottla_metadata::node::NodeRecord;
        use ottla_metadata::record::Record;

        let mut image = MetadataImage::default();
        for (node, value) in [(1, "10"), (2, "20"), (3, "30")] {
            let known = NodeRecord {
                is_broker: false,
                ..NodeRecord::default()
            };
            let values = vec![("log.retention.ms".to_owned(), value.to_owned())];
            let settings = Condition::Settings { node, values }.into();
            let value = Some(known);
            let records = [Record::Node { node, value }, settings];
            image.apply_records(&records).unwrap();
        }
        assert!(Holders::matter(&image));
        // Node 9 has not declared its default of a week yet.
        let fixed = crate::StaticConfig::default();
        let id = |node: &i32| BrokerId::from_wire(*node).unwrap();
        for (replicas, expected) in [
            (&[1][..], "10"),
            (&[1, 2], "20"),
            (&[3, 1], "30"),
            (&[1, 9], "604800000"),
        ] {
            let replicas: Vec<_> = replicas.iter().map(id).collect();
            let holders = Holders::of(id(&9), &replicas);
            let overrides = holders.topic_overrides(&Layers::of_static(&fixed), &image);
            assert_eq!(overrides["retention.ms"], expected, "{replicas:?}");
        }
    }

    #[test]
    fn the_safest_value_keeps_the_most() {
        let of = |safest: Safest, values: &[&str]| safest.of(values.iter().copied()).unwrap();
        assert_eq!(of(Safest::Largest, &["9", "10"]), "10");
        assert_eq!(of(Safest::Largest, &["-1", "10"]), "-1");
        assert_eq!(of(Safest::Smallest, &["10", "0"]), "0");
        assert_eq!(
            of(Safest::Common, &["compact,delete", "compact"]),
            "compact"
        );
        assert_eq!(of(Safest::Common, &["delete", "compact"]), "");
        assert_eq!(of(Safest::Off, &["true", "false"]), "false");
    }
}
