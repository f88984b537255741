//! Commands become facts: pure functions of the image, the command and drawn randomness.
//!
//! - A decision's facts apply to the image it was decided on; `driver` checks it, tests rely on it.
//! - A user's operation is atomic and makes at most [`Settings::operation_records_max`] facts. What
//!   the cluster itself must do (fencing) is cut into steps instead: see [`Decision::is_last`].

mod brokers;
mod checkups;
mod configs;
mod directories;
mod directory_states;
mod draw;
mod elections;
mod features;
mod growth;
mod heartbeat;
mod isr;
mod kept;
mod mirrors;
mod nodes;
mod partitions;
mod placement;
mod producer_ids;
mod reassignments;
pub(crate) mod recovery;
mod remote;
mod schemas;
mod security;
mod spread;
mod topics;

use std::time::Duration;

use ottla_config::group::ConsumerGroupConfig;
use ottla_config::layers::MIN_INSYNC_REPLICAS;
use ottla_config::share::ShareGroupConfig;
use ottla_config::topic_keys::{self, TopicKey};
use ottla_config::{Layers, MinInsyncReplicas, NodeConfig, StaticConfig};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::CLUSTER_ID;
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::{ImageVersion, MetadataImage, TopicImage};
use ottla_storage::LogId;

use crate::Sessions;
use crate::command::{Command, Outcome};

pub use draw::Draw;
pub use features::update as update_features;
pub use kept::expired as expired_deletions;
pub use spread::{check_leaving, spreads_replicas};
pub use topics::check_name;

/// What one user operation may make at most. It bounds the memory that a request can claim, and admits a topic of 100 000 partitions.
pub const OPERATION_RECORDS_MAX: usize = 1 << 17;
/// What one step of an unlimited operation makes at most.
pub(crate) const STEP_RECORDS_MAX: usize = 4_096;

/// The node's own settings that decisions depend on.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `num.partitions`.
    pub partitions_default: i32,
    /// `default.replication.factor`; `None` is min(3, brokers).
    pub replication_factor_default: Option<i16>,
    /// Nodes that the quorum was to begin with. They count as brokers before they have registered: the first of three that
    /// is up would otherwise make topics with one replica for good, those of the consumer groups too.
    pub founder_count: usize,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// Facts that one user operation may make.
    pub operation_records_max: usize,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `inter.broker.listener.name`: where brokers, this one too, reach each other.
    pub inter_broker_listener: String,
    /// `auto.leader.rebalance.enable`.
    pub rebalances_leaders: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub balance_interval: Duration,
    /// What the configs of a consumer group are checked against.
    pub consumer_groups: ConsumerGroupConfig,
    /// The bounds of a share group's settings.
    pub share_groups: ShareGroupConfig,
    /// What was given at start: the lowest layer of topic configs.
    pub fixed: StaticConfig,
}

impl Settings {
    /// The settings of a node.
    pub fn new(config: &NodeConfig) -> Self {
        Self {
            partitions_default: config.broker.partitions_default,
            replication_factor_default: config.broker.replication_factor_default,
            founder_count: config.peers.len(),
            delete_topics: config.broker.delete_topics,
            consumer_groups: config.group.consumer.clone(),
            share_groups: config.group.share.clone(),
            operation_records_max: OPERATION_RECORDS_MAX,
            session_timeout: config.controller.session_timeout,
            inter_broker_listener: config.inter_broker_listener.clone(),
            rebalances_leaders: config.controller.rebalances_leaders,
            balance_interval: config.controller.balance_interval,
            fixed: config.values.clone(),
        }
    }

    /// The layers of a topic's configuration as the controller sees them: dynamic values of single brokers aside. Decisions look up
    /// single keys, because resolving all of them costs many times more than changing a partition.
    fn layers<'a>(&'a self, image: &'a MetadataImage, topic: &TopicImage) -> Layers<'a> {
        Layers {
            topic: image.topic_overrides(topic.id()),
            broker: None,
            cluster: image.cluster_overrides(),
            fixed: &self.fixed,
        }
    }

    fn is_set(&self, image: &MetadataImage, topic: &TopicImage, key: &TopicKey) -> bool {
        self.layers(image, topic).topic_value(key).0.as_deref() == Some("true")
    }

    fn flushes_on_ack(&self, image: &MetadataImage, topic: &TopicImage) -> bool {
        let (count, _) = self
            .layers(image, topic)
            .topic_value(topic_keys::FLUSH_MESSAGES);
        // A broker of a release without this level acknowledges before the sync, whatever the count is.
        let flushes_each = count.as_deref() == Some("1") && image.supports(Feature::WriteAheadLog);
        flushes_each || self.is_set(image, topic, topic_keys::FLUSH_ON_ACK)
    }

    fn allows_unclean_election(&self, image: &MetadataImage, topic: &TopicImage) -> bool {
        self.is_set(image, topic, topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE)
    }

    fn min_insync_replicas(&self, image: &MetadataImage, topic: &TopicImage) -> MinInsyncReplicas {
        ottla_config::min_insync_replicas(&self.layers(image, topic))
    }
}

/// Facts, and the answer once they are applied.
#[derive(Clone, Debug)]
pub struct Decision<T> {
    /// The facts.
    pub records: Vec<Record>,
    /// The answer.
    pub outcome: T,
    /// Whether this is all. If not, the same command is decided again once these facts are applied,
    /// and only the last outcome counts.
    pub is_last: bool,
}

impl<T> Decision<T> {
    const fn last(records: Vec<Record>, outcome: T) -> Self {
        Self {
            records,
            outcome,
            is_last: true,
        }
    }

    fn map<U>(self, wrap: impl FnOnce(T) -> U) -> Decision<U> {
        Decision {
            records: self.records,
            outcome: wrap(self.outcome),
            is_last: self.is_last,
        }
    }
}

/// Decides one command over an image, and over what was heard of brokers.
pub fn decide(
    settings: &Settings,
    image: &MetadataImage,
    command: &Command,
    draw: &mut Draw,
    sessions: &Sessions,
) -> Decision<Outcome> {
    match command {
        Command::CreateTopics(command) => {
            topics::create(settings, image, command, draw).map(Outcome::CreateTopics)
        }
        Command::DeleteTopics(command) => {
            topics::delete(settings, image, command, None).map(Outcome::DeleteTopics)
        }
        Command::DeleteAndKeepTopics(command, now) => {
            topics::delete(settings, image, command, Some(*now)).map(Outcome::DeleteTopics)
        }
        Command::AlterKeptTopics(command) => {
            kept::alter(settings, image, command).map(Outcome::AlterKeptTopics)
        }
        Command::CreatePartitions(command) => {
            topics::add_partitions(settings, image, command, draw).map(Outcome::CreatePartitions)
        }
        Command::AlterConfigs(command) => {
            configs::alter(settings, image, command).map(Outcome::AlterConfigs)
        }
        Command::ElectLeaders(command) => {
            elections::elect(settings, image, command).map(Outcome::ElectLeaders)
        }
        Command::RecoverPartitions(command) => {
            recovery::recover(settings, image, command).map(|()| Outcome::RecoverPartitions)
        }
        Command::ElectReplica(command) => {
            recovery::elect_replica(settings, image, command).map(Outcome::ElectReplica)
        }
        Command::AlterReassignments(command) => {
            reassignments::alter(settings, image, command).map(Outcome::AlterReassignments)
        }
        Command::UpdateFeatures(command) => {
            let mut decision = features::update(image, command);
            features::turn_off_at_upgrade(settings, image, &mut decision.records);
            decision.map(Outcome::UpdateFeatures)
        }
        Command::AlterNodes(command) => {
            nodes::alter(settings, image, command).map(Outcome::AlterNodes)
        }
        Command::UpdateMirror(command) => {
            mirrors::update(settings, image, command, draw).map(Outcome::UpdateMirror)
        }
        Command::UpdateRemote(change) => {
            remote::update(settings, image, change, draw).map(Outcome::UpdateRemote)
        }
        Command::CreateAcls(acls) => security::create_acls(image, acls).map(Outcome::CreateAcls),
        Command::DeleteAcls(filters) => {
            security::delete_acls(image, filters).map(Outcome::DeleteAcls)
        }
        Command::AlterCredentials(command) => {
            security::alter_credentials(image, command).map(Outcome::AlterCredentials)
        }
        Command::AlterQuotas(command) => {
            security::alter_quotas(image, command).map(Outcome::AlterQuotas)
        }
        Command::Balance(sizes) => {
            elections::balance(settings, image, sizes.as_ref()).map(|()| Outcome::Balance)
        }
        Command::RegisterBroker(command) => {
            brokers::register(settings, image, command).map(Outcome::RegisterBroker)
        }
        Command::ChangeBroker(command) => {
            brokers::change(settings, image, command).map(Outcome::ChangeBroker)
        }
        Command::AlterPartition(command) => {
            isr::alter(settings, image, command).map(Outcome::AlterPartition)
        }
        Command::AssignReplicas(command) => {
            directories::assign(settings, image, command).map(Outcome::AssignReplicas)
        }
        Command::ReportDirectories(command) => {
            directory_states::report(settings, image, command).map(Outcome::ReportDirectories)
        }
        Command::Checkup(checkup) => {
            checkups::attend(settings, image, checkup).map(|()| Outcome::Checkup)
        }
        Command::Heartbeat(command) => {
            heartbeat::hear(settings, image, command, sessions).map(Outcome::Heartbeat)
        }
        Command::AllocateProducerIds { broker, epoch } => {
            producer_ids::allocate(image, *broker, *epoch).map(Outcome::AllocateProducerIds)
        }
    }
}

/// The facts that come before all others in a new cluster.
pub fn first_records(settings: &Settings, image: &MetadataImage) -> Vec<Record> {
    if image.version() > ImageVersion::default() {
        return Vec::new();
    }
    let given = settings.fixed.text(MIN_INSYNC_REPLICAS);
    let min_insync = given.map(|value| Record::Config {
        resource: Resource::Cluster,
        key: MIN_INSYNC_REPLICAS.to_owned(),
        value: Some(value.to_owned()),
    });
    let chosen = settings.fixed.cluster_id();
    let chosen = chosen.filter(|id| id.parse::<LogId>().is_err());
    let cluster_id = chosen.map(|id| Record::Config {
        resource: Resource::Cluster,
        key: CLUSTER_ID.to_owned(),
        value: Some(id.to_owned()),
    });
    min_insync.into_iter().chain(cluster_id).collect()
}

#[cfg(test)]
pub(crate) mod tests;
