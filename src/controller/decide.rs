//! Turns commands into metadata records, using pure functions of the image, the command and a
//! random number generator.
//!
//! *Deciding* a command means validating it and computing its records and its outcome. The
//! controller's driver then commits the records.
//!
//! - A decision's records must apply without error to the image that they were computed from. The
//!   driver checks this, and tests rely on it.
//! - Admin operations such as creating topics are refused if they exceed
//!   [`Settings::operation_records_max`] records.
//! - Work that cannot be refused, such as fencing a broker, is split into *steps* instead. See
//!   [`Decision::is_last`].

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
mod memory;
mod mirrors;
pub(crate) mod missing_disks;
mod nodes;
mod partitions;
mod placement;
mod producer_ids;
mod reassignments;
pub(crate) mod recovery;
mod remote;
mod retention;
mod schedules;
mod schemas;
mod security;
pub(crate) mod spread;
pub(crate) mod throttles;
mod topics;

use std::time::Duration;

use ottla_config::group::ConsumerGroupConfig;
use ottla_config::keys::broker_keys;
use ottla_config::keys::topic_keys::{self, TopicKey};
use ottla_config::layers::MIN_INSYNC_REPLICAS;
use ottla_config::share::ShareGroupConfig;
use ottla_config::{ConfigSource, Layers, MinInsyncReplicas, NodeConfig, StaticConfig, agreement};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::CLUSTER_ID;
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::{BrokerId, ImageVersion, MetadataImage, PartitionImage, TopicImage};
use ottla_storage::LogId;

use crate::Sessions;
use crate::command::{Command, Outcome};

pub use draw::Draw;
pub use features::update as update_features;
pub use kept::expired as expired_deletions;
pub use schedules::pause_for_restore;
pub(crate) use spread::{check_leaving, spreads_replicas};
pub use topics::check_name;

/// The limit on the metadata records of one admin operation, such as creating topics. It bounds a
/// request's memory use, but still allows a topic with 100 000 partitions.
pub(crate) const OPERATION_RECORDS_MAX: usize = 1 << 17;
/// A large operation, such as fencing a broker, is committed in several steps. A step ends once it
/// has this many metadata records.
pub(crate) const RECORDS_PER_STEP_MAX: usize = 4_096;
/// How long a broker must be healthy and in sync before it is elected again as a preferred leader.
/// See [`Settings::return_delay`].
const PREFERRED_ELECTION_DELAY: Duration = Duration::from_secs(30);

/// The settings from this node's configuration that the controller uses to process commands.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `num.partitions`.
    pub partitions_default: i32,
    /// `default.replication.factor`. With `None`, the factor is the number of brokers, but at
    /// most 3.
    pub replication_factor_default: Option<i16>,
    /// The number of nodes in the initial quorum. They count towards the default replication factor
    /// even before they register. Otherwise the first node to start would create topics with a
    /// single replica, including `__consumer_offsets`.
    pub founder_count: usize,
    /// Whether a new cluster gets `flush.on.ack=true`.
    pub begins_with_flush_on_ack: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// The limit on the metadata records of one admin operation, such as creating topics.
    pub operation_records_max: usize,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `inter.broker.listener.name`: the listener on which brokers connect to each other.
    pub inter_broker_listener: String,
    /// `auto.leader.rebalance.enable`.
    pub rebalances_leaders: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub balance_interval: Duration,
    /// How long a broker must be healthy and in sync before it again leads the partitions for which
    /// it is the preferred leader. With `None`, the broker has to wait for the periodic leader
    /// balancing or a manual election.
    pub return_delay: Option<Duration>,
    /// The broker's consumer group settings, which limit the values of per-group configs.
    pub consumer_groups: ConsumerGroupConfig,
    /// The broker's share group settings, which limit the values of per-group configs.
    pub share_groups: ShareGroupConfig,
    /// The node's static configuration. It supplies the value of a topic config that has no dynamic
    /// override.
    pub fixed: StaticConfig,
    /// `log.dir.failure.timeout.ms`, which limits the wait for a partition's last leader.
    pub directory_failure_timeout: Duration,
}

impl Settings {
    /// Extracts the controller's settings from the node's configuration.
    pub fn new(config: &NodeConfig) -> Self {
        let interval = broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS.name;
        let returns_early =
            config.controller.rebalances_leaders && config.values.text(interval).is_none();
        Self {
            partitions_default: config.broker.partitions_default,
            replication_factor_default: config.broker.replication_factor_default,
            founder_count: config.peers.len(),
            begins_with_flush_on_ack: config.founds_cluster_with_flush_on_ack(),
            delete_topics: config.broker.delete_topics,
            consumer_groups: config.group.consumer.clone(),
            share_groups: config.group.share.clone(),
            operation_records_max: OPERATION_RECORDS_MAX,
            session_timeout: config.controller.session_timeout,
            inter_broker_listener: config.inter_broker_listener.clone(),
            rebalances_leaders: config.controller.rebalances_leaders,
            balance_interval: config.controller.balance_interval,
            return_delay: returns_early.then_some(PREFERRED_ELECTION_DELAY),
            fixed: config.values.clone(),
            directory_failure_timeout: config.storage.failure_timeout,
        }
    }

    /// The sources of a topic's configs: topic overrides, cluster-wide defaults and the static
    /// configuration. Per-broker overrides are ignored. Callers look up single keys in the result,
    /// because resolving the whole configuration would be too slow.
    fn topic_config_layers<'a>(
        &'a self,
        image: &'a MetadataImage,
        topic: &TopicImage,
    ) -> Layers<'a> {
        Layers {
            topic: image.topic_overrides(topic.id()),
            broker: None,
            cluster: image.cluster_overrides(),
            fixed: &self.fixed,
        }
    }

    fn is_topic_config_true(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        key: &TopicKey,
    ) -> bool {
        self.topic_config_layers(image, topic)
            .topic_value(key)
            .0
            .as_deref()
            == Some("true")
    }

    /// Whether every replica of `partition` syncs records before it acknowledges them.
    fn flushes_on_ack(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        partition: &PartitionImage,
    ) -> bool {
        let layers = self.topic_config_layers(image, topic);
        let all_have = |key: &TopicKey, wanted: &str| {
            let (value, source) = layers.topic_value(key);
            // A broker's default can differ from the controller's, for example halfway through a
            // rolling restart.
            let brokers_agree = || {
                let defaults = key.synonyms.iter();
                defaults
                    .flat_map(|it| agreement::values(image, it.broker))
                    .all(|(broker, value)| value == wanted || !partition.has_replica(broker))
            };
            value.as_deref() == Some(wanted) && (source == ConfigSource::Topic || brokers_agree())
        };
        // Releases older than `Feature::WriteAheadLog` acknowledge before the sync, even with
        // `flush.messages=1`.
        let flushes_each =
            image.supports(Feature::WriteAheadLog) && all_have(topic_keys::FLUSH_MESSAGES, "1");
        flushes_each || all_have(topic_keys::FLUSH_ON_ACK, "true")
    }

    fn allows_unclean_election(&self, image: &MetadataImage, topic: &TopicImage) -> bool {
        self.is_topic_config_true(image, topic, topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE)
    }

    fn min_insync_replicas(&self, image: &MetadataImage, topic: &TopicImage) -> MinInsyncReplicas {
        ottla_config::min_insync_replicas(&self.topic_config_layers(image, topic))
    }
}

/// The metadata records and the response that the controller has computed for a command.
#[derive(Clone, Debug)]
pub struct Decision<T> {
    /// The records to commit.
    pub records: Vec<Record>,
    /// The response to send once the records are applied.
    pub outcome: T,
    /// Whether the command is complete. If not, the controller commits these records and processes
    /// the same command again, on the updated image. Only the final outcome is returned to the
    /// caller.
    pub is_last: bool,
    /// A broker that leaves its ISRs, but will probably return with its logs. The partitions whose
    /// last leader it was now wait for it.
    pub(crate) awaited_broker: Option<BrokerId>,
}

impl<T> Decision<T> {
    const fn step(records: Vec<Record>, outcome: T, is_last: bool) -> Self {
        Self {
            records,
            outcome,
            is_last,
            awaited_broker: None,
        }
    }

    const fn last_step(records: Vec<Record>, outcome: T) -> Self {
        Self::step(records, outcome, true)
    }

    const fn awaiting(mut self, broker: Option<BrokerId>) -> Self {
        self.awaited_broker = broker;
        self
    }

    fn map<U>(self, wrap: impl FnOnce(T) -> U) -> Decision<U> {
        Decision {
            records: self.records,
            outcome: wrap(self.outcome),
            is_last: self.is_last,
            awaited_broker: self.awaited_broker,
        }
    }
}

/// Computes the records and the outcome of one command from the image and the brokers' sessions.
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
            topics::delete(settings, image, command).map(Outcome::DeleteTopics)
        }
        Command::AlterKeptTopics(command) => {
            kept::alter_deleted_topics(settings, image, command).map(Outcome::AlterKeptTopics)
        }
        Command::CreatePartitions(command) => {
            topics::add_partitions(settings, image, command, draw).map(Outcome::CreatePartitions)
        }
        Command::AlterConfigs(command) => {
            configs::alter(settings, image, command, sessions).map(Outcome::AlterConfigs)
        }
        Command::ElectLeaders(command) => {
            elections::elect_leaders(settings, image, command).map(Outcome::ElectLeaders)
        }
        Command::RecoverPartitions(command) => {
            recovery::recover_partitions(settings, image, command, sessions)
                .map(|()| Outcome::RecoverPartitions)
        }
        Command::ElectReplica(command) => {
            recovery::elect_replica(settings, image, command).map(Outcome::ElectReplica)
        }
        Command::AlterReassignments(command) => {
            reassignments::alter_reassignments(settings, image, command)
                .map(Outcome::AlterReassignments)
        }
        Command::UpdateFeatures(command) => {
            let mut decision = features::update(image, command);
            features::disable_new_features_on_upgrade(settings, image, &mut decision.records);
            decision.map(Outcome::UpdateFeatures)
        }
        Command::AlterNodes(command) => {
            nodes::alter_nodes(settings, image, command).map(Outcome::AlterNodes)
        }
        Command::UpdateMirror(command) => {
            mirrors::update_mirror(settings, image, command, draw).map(Outcome::UpdateMirror)
        }
        Command::UpdateRemote(change) => {
            remote::update_remote_metadata(settings, image, change, draw).map(Outcome::UpdateRemote)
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
        Command::MoveReplicas(survey) => {
            spread::start_automatic_moves(settings, image, survey).map(|()| Outcome::Balance)
        }
        Command::BalanceLeaders => {
            elections::run_periodic_balancing(settings, image).map(|()| Outcome::Balance)
        }
        Command::ReturnLeaders(broker) => {
            elections::elect_broker_as_preferred_leader(settings, image, *broker)
                .map(|()| Outcome::Balance)
        }
        Command::EndThrottles(survey) => Decision::last_step(
            throttles::unneeded_throttle_removals(settings, image, survey),
            Outcome::Balance,
        ),
        Command::RegisterBroker(command) => {
            brokers::register(settings, image, command, sessions).map(Outcome::RegisterBroker)
        }
        Command::ChangeBroker(command) => {
            brokers::change_broker_state(settings, image, command, sessions)
                .map(Outcome::ChangeBroker)
        }
        Command::AlterPartition(command) => {
            isr::alter_isrs(settings, image, command).map(Outcome::AlterPartition)
        }
        Command::AssignReplicas(command) => {
            directories::assign_replicas_to_dirs(settings, image, command, sessions)
                .map(Outcome::AssignReplicas)
        }
        Command::ReportDirectories(command) => {
            directory_states::record_directory_states(settings, image, command)
                .map(Outcome::ReportDirectories)
        }
        Command::Checkup(checkup) => {
            checkups::handle_checkup(settings, image, checkup).map(|()| Outcome::Checkup)
        }
        Command::Heartbeat(command) => {
            heartbeat::handle_heartbeat(settings, image, command, sessions).map(Outcome::Heartbeat)
        }
        Command::AllocateProducerIds { broker, epoch } => {
            producer_ids::allocate_block(image, *broker, *epoch).map(Outcome::AllocateProducerIds)
        }
    }
}

/// The metadata records that a new cluster writes first. The list is empty once any entry of the
/// metadata log has been applied.
pub fn first_records(settings: &Settings, image: &MetadataImage) -> Vec<Record> {
    if image.version() > ImageVersion::default() {
        return Vec::new();
    }
    let min_insync = settings.fixed.text(MIN_INSYNC_REPLICAS);
    let flush_on_ack = settings.begins_with_flush_on_ack.then_some("true");
    let chosen_id = settings.fixed.cluster_id();
    let text_id = chosen_id.filter(|id| id.parse::<LogId>().is_err());
    let values = [
        (MIN_INSYNC_REPLICAS, min_insync),
        (broker_keys::FLUSH_ON_ACK.name, flush_on_ack),
        (CLUSTER_ID, text_id),
    ];
    let records = values.into_iter().filter_map(|(key, value)| {
        Some(Record::Config {
            resource: Resource::Cluster,
            key: key.to_owned(),
            value: Some(value?.to_owned()),
        })
    });
    records.collect()
}

#[cfg(test)]
pub(crate) mod tests;
