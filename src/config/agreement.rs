//! The settings that all nodes should agree on, and the values that apply while they differ
//! (decision 0045).
//!
//! Each node declares its values, and the controller records them in the metadata. A setting that
//! deletes data takes the value that keeps the most data. For a partition's records, only the nodes
//! that hold its replicas count. For any other setting, a difference changes nothing and is only
//! reported.
//!
//! A missing line weakens nothing. If a node's configuration omits a setting that deletes or syncs
//! data, the node *carries* its declared value over to the next run, unless the default is as safe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, Overrides, TopicImage};

use crate::describe::{self, ConfigEntry, Synonym};
use crate::keys::key::list_items;
use crate::keys::{broker_keys, remote_keys, security_keys, topic_keys};
use crate::{ConfigSource, Layers, NodeConfig, StaticConfig};

/// The setting that turns off sidelining, and the early removal of silent followers from ISRs.
pub const SIDELINE_ENABLE: &str = broker_keys::BROKER_SIDELINE_ENABLE.name;
/// The name under which a broker declares whether it has an object store. The store's URL may hold
/// a secret, so it is not declared.
pub const HAS_STORE: &str = remote_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name;
/// The name under which a node declares the bytes of memory that it may use.
const MEMORY: &str = "node.memory.bytes";
const AUTHORIZER: &str = security_keys::AUTHORIZER_CLASS_NAME.name;
/// Kafka's stock `server.properties` has this line, so it does not show that anybody chose a week.
const STOCK_RETENTION: (&str, &str) = (broker_keys::LOG_RETENTION_HOURS.name, "168");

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
    On,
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
            Self::On => values.max_by_key(|it| *it == "true").map(str::to_owned),
            Self::Common => {
                let common = values.map(list_items).reduce(|mut common, other| {
                    common.retain(|item| other.contains(item));
                    common
                });
                Some(common?.join(","))
            }
        }
    }

    /// Whether `value` protects some data that `other` does not.
    fn prefers(self, value: &str, other: &str) -> bool {
        self.of([value, other].into_iter())
            .is_some_and(|it| it != other)
    }
}

/// The topic setting for which the broker setting `name` provides the default.
fn topic_key(name: &str) -> Option<&'static topic_keys::TopicKey> {
    let mut keys = topic_keys::TOPIC_KEYS.iter();
    keys.find(|key| key.synonyms.first().is_some_and(|it| it.broker == name))
}

/// This node's own value of a setting, and the layer that it comes from.
fn own_entry(layers: &Layers<'_>, name: &str) -> (Option<String>, ConfigSource) {
    match (topic_key(name), broker_keys::find(name)) {
        (Some(key), _) => layers.topic_value(key),
        (None, Some(key)) => layers.broker_value(&key),
        (None, None) => (None, ConfigSource::Default),
    }
}

/// This node's own value of a setting, or an empty string if the setting has no value.
fn own_value(layers: &Layers<'_>, name: &str) -> String {
    own_entry(layers, name).0.unwrap_or_default()
}

impl Scope {
    /// Whether a node declares the setting even if its configuration does not have it.
    const fn includes(self, config: &NodeConfig) -> bool {
        match self {
            Self::Brokers => config.roles.is_broker,
            Self::Controllers => config.roles.is_controller,
            Self::All => true,
            Self::Given => false,
        }
    }
}

/// The values that a node declares to the cluster: those that it was started with, those that it
/// has carried over, and the `memory` in bytes that it may use.
pub fn declare(config: &NodeConfig, memory: Option<u64>) -> Overrides {
    let layers = Layers::of_static(&config.values);
    let declared = SETTINGS.iter().filter(|(name, scope, _)| {
        let is_given = config.values.text_or_carried(name).is_some();
        match scope {
            Scope::Brokers => scope.includes(config),
            Scope::Controllers | Scope::Given => scope.includes(config) || is_given,
            // A3: these values are free text, which may be a secret from a config provider.
            Scope::All => !config.values.is_secret(name),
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
    let mut declared: Overrides = declared.collect();
    // An empty value stands for no authorizer. The class may be a secret, but its presence is not.
    if config.security.authorizer.is_some() {
        let class = declared.entry(AUTHORIZER.to_owned());
        class.or_insert_with(|| "on".to_owned());
    } else {
        declared.insert(AUTHORIZER.to_owned(), String::new());
    }
    if config.roles.is_broker {
        let has_store = config.remote.url.is_some();
        declared.insert(HAS_STORE.to_owned(), has_store.to_string());
    }
    declared.extend(memory.map(|bytes| (MEMORY.to_owned(), bytes.to_string())));
    declared
}

/// The bytes of memory that each node has declared. A node of an older release declares none.
pub fn memories(image: &MetadataImage) -> impl Iterator<Item = (BrokerId, u64)> {
    let all = image.declared_settings();
    all.filter_map(|(node, declared)| Some((node, declared.get(MEMORY)?.parse().ok()?)))
}

/// The settings that a node carries over, each with the rule that tells which value is safer.
fn carried_settings() -> impl Iterator<Item = (&'static str, Scope, Safest)> {
    SETTINGS.iter().filter_map(|&(name, scope, safest)| {
        let safest = if name == broker_keys::FLUSH_ON_ACK.name {
            Safest::On
        } else if name == broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name {
            Safest::Smallest
        } else {
            safest
        };
        (safest != Safest::Own && scope != Scope::Given).then_some((name, scope, safest))
    })
}

/// Whether the configuration has the setting `name`, in any of its units.
fn is_written_out(fixed: &StaticConfig, name: &str) -> bool {
    let synonyms = topic_key(name).into_iter().flat_map(|it| it.synonyms);
    let mut names = synonyms.map(|it| it.broker).chain([name]);
    names.any(|name| {
        let text = fixed.text(name);
        text.is_some_and(|text| (name, text) != STOCK_RETENTION)
    })
}

/// The static value of a setting on each node that has declared one.
fn static_values<'a>(
    image: &'a MetadataImage,
    name: &'a str,
) -> impl Iterator<Item = (BrokerId, &'a str)> {
    let all = image.declared_settings();
    all.filter_map(move |(node, declared)| Some((node, declared.get(name)?.as_str())))
}

/// A node that is starting, and the metadata that it has caught up with.
#[derive(Clone, Copy, Debug)]
pub struct Start<'a> {
    pub config: &'a NodeConfig,
    pub image: &'a MetadataImage,
    /// Whether the node's disk was empty.
    pub has_new_disk: bool,
}

/// What a starting node makes of the settings that delete or sync data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// The values that stand in for missing lines.
    pub carried: Overrides,
    /// The values that are written out, and keep or sync less than those of the last run.
    pub weakened: Vec<Weakened>,
}

/// A change of a setting through which a node keeps or syncs less.
#[derive(Debug, PartialEq, Eq)]
pub struct Weakened {
    pub name: &'static str,
    pub before: String,
    pub now: String,
}

impl<'a> Start<'a> {
    fn last_value(self, name: &'a str) -> Option<&'a str> {
        let mut all = static_values(self.image, name);
        all.find_map(|(node, value)| (node == self.config.node_id).then_some(value))
    }

    fn others(self, name: &'a str) -> impl Iterator<Item = (BrokerId, &'a str)> {
        static_values(self.image, name).filter(move |(node, _)| *node != self.config.node_id)
    }

    fn agreed_value(self, name: &'a str) -> Option<&'a str> {
        let mut values = self.others(name).map(|(_, value)| value);
        let first = values.next()?;
        values.all(|it| it == first).then_some(first)
    }

    /// Decides which values the node carries over. Its configuration must not carry any yet.
    pub fn settle(self) -> Settlement {
        let fixed = &self.config.values;
        let mut settlement = Settlement::default();
        for (name, scope, safest) in carried_settings() {
            if scope == Scope::Brokers && !scope.includes(self.config) {
                continue;
            }
            let own = own_value(&Layers::of_static(fixed), name);
            let last = self.last_value(name);
            if is_written_out(fixed, name) {
                let before = last.filter(|it| safest.prefers(it, &own));
                settlement.weakened.extend(before.map(|before| Weakened {
                    name,
                    before: before.to_owned(),
                    now: own,
                }));
                continue;
            }
            let follows = (self.has_new_disk || last.is_none()) && scope.includes(self.config);
            let agreed = self.agreed_value(name).filter(|_| follows);
            // A node with a new disk may have both. Its last value has protected the other
            // replicas too, so it gives that up only for a safer one.
            let earlier = match (last, agreed) {
                (Some(last), Some(agreed)) if safest.prefers(last, agreed) => Some(last),
                _ => agreed.or(last),
            };
            if let Some(value) = earlier.filter(|it| safest.prefers(it, &own)) {
                settlement.carried.insert(name.to_owned(), value.to_owned());
            }
        }
        settlement
    }

    /// Checks that the node would not stop enforcing ACLs only because a line is missing.
    ///
    /// # Errors
    /// The node must not serve.
    pub fn check_authorizer(self) -> Result<(), MissingAuthorizer> {
        if !self.config.security.omits_authorizer {
            return Ok(());
        }
        match self.last_value(AUTHORIZER) {
            Some("") => return Ok(()),
            Some(_) => return Err(MissingAuthorizer::HadOne),
            None => {}
        }
        let is_broker = |node| self.image.brokers().find(node).is_some();
        let brokers = self.others(AUTHORIZER).filter(|(node, _)| is_broker(*node));
        let mut brokers = brokers.peekable();
        let others_have_one = brokers.peek().is_some() && brokers.all(|(_, it)| !it.is_empty());
        if others_have_one && self.config.roles.is_broker {
            return Err(MissingAuthorizer::OthersHaveOne);
        }
        Ok(())
    }
}

/// Why a node without `authorizer.class.name` may not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingAuthorizer {
    #[error("this node had {AUTHORIZER} at its last start. {AUTHORIZER_ADVICE}")]
    HadOne,
    #[error("all other brokers have {AUTHORIZER}. {AUTHORIZER_ADVICE}")]
    OthersHaveOne,
}

const AUTHORIZER_ADVICE: &str = "Without it, the node would ignore every ACL. Add the line to its \
    configuration, or set authorizer.class.name=off if every client may do everything. Remove that \
    value before a rollback, because release 0.1.8 reads it as on";

/// A value that stands in for a missing line, and that no dynamic value overrides.
#[derive(Debug, PartialEq, Eq)]
pub struct Carried<'a> {
    pub name: &'a str,
    pub value: &'a str,
    has_stock_line: bool,
}

/// The carried values that are in force on the node with these `layers`.
pub fn carried<'a>(layers: &Layers<'a>) -> impl Iterator<Item = Carried<'a>> {
    let fixed = layers.fixed;
    let in_force = fixed
        .carried()
        .filter(|(name, _)| own_entry(layers, name).1 == ConfigSource::Static);
    in_force.map(move |(name, value)| Carried {
        name,
        value,
        has_stock_line: name == broker_keys::LOG_RETENTION_MS.name
            && fixed.text(STOCK_RETENTION.0).is_some(),
    })
}

impl Carried<'_> {
    /// What happens on `node`, and what would happen there after a rollback.
    pub fn message(&self, node: BrokerId) -> String {
        let Self { name, value, .. } = self;
        let stock = if self.has_stock_line {
            " (log.retention.hours=168 does not count, because Kafka's stock file has it)"
        } else {
            ""
        };
        let effect = if keeps_more(name, value, &self.default()) {
            "delete data that is kept now"
        } else {
            "sync less often"
        };
        format!(
            "the configuration of node {node} lacks {name}{stock}, so the node goes on with the cluster's earlier \
             {name}={value}; a rollback to release 0.1.8 would use the default, and {effect}"
        )
    }

    /// The two ways to end the warning.
    pub fn cure(&self) -> String {
        let Self { name, value, .. } = self;
        format!(
            "put the line {name}={value} back, or write out the value that you want, such as the default {name}={}; \
             then restart the node",
            self.default()
        )
    }

    fn default(&self) -> String {
        own_value(&Layers::of_static(&StaticConfig::default()), self.name)
    }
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
    setting.is_some_and(|(.., safest)| safest.prefers(value, other))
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
mod tests;
