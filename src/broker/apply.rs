//! Applies each change of the metadata to this broker: it creates, reconfigures and deletes
//! replicas, and notifies the coordinators.
//!
//! - Deletions come before creations, so that a recreated topic does not collide with the deleted
//!   topic of the same name.
//! - Settings come before ISR changes. If `min.insync.replicas` was just raised, a leader that
//!   still used the old value could otherwise commit records with too small an ISR.
//! - Partitions are keyed by topic id, so a stale name never leads to another topic's log.
//! - A failure affects only its own replica. The rest of the change is still applied.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use ottla_config::agreement::{self, Holders};
use ottla_config::keys::broker_keys;
use ottla_config::{Layers, LiveConfig, StaticConfig, TopicConfig, TopicOrigin};
use ottla_metadata::mirror::Phase;
use ottla_metadata::publisher::{Published, Subscription};
use ottla_metadata::{
    BrokerId, BrokerImage, ConfigResource, ImageVersion, MetadataDelta, MetadataImage,
    PartitionImage, PartitionIndex, TopicId, TopicImage,
};
use ottla_replica::request::Refusal;
use ottla_replica::{PartitionChange, ReplicaKey, Replicas};
use ottla_storage::LeaderEpoch;
use ottla_telemetry::steps;

use super::Broker;
use crate::upkeep::{cordon, periodic_work};

/// The parts of a broker that are needed to apply metadata to its replicas.
#[derive(Clone, Copy, Debug)]
pub struct Here<'a> {
    /// This broker's id.
    pub id: BrokerId,
    /// The node's static settings. They apply to a topic unless a topic, broker or cluster setting
    /// overrides them.
    pub fixed: &'a StaticConfig,
    /// This broker's replicas.
    pub replicas: &'a Replicas,
}

impl Broker {
    /// Borrows the parts of this broker that are needed to apply metadata to its replicas.
    pub fn here(&self) -> Here<'_> {
        Here {
            id: self.id,
            fixed: &self.config.values,
            replicas: &self.replicas,
        }
    }
}

/// The effective configuration of a topic on this broker. If the topic's brokers have different
/// defaults for a setting that deletes data, the value that retains the most data is used
/// (invariant N2).
pub fn topic_config(here: Here<'_>, image: &MetadataImage, topic: TopicId) -> TopicConfig {
    let holders = match image.existing_or_kept(topic) {
        Some(found) => Holders::of_topic(here.id, image, found),
        None => Holders::ALL,
    };
    resolve_topic_config(here, image, topic, &holders)
}

/// The effective configuration of one partition on this broker.
pub fn partition_config(here: Here<'_>, image: &MetadataImage, key: ReplicaKey) -> TopicConfig {
    let holders = match existing_or_restorable_partition(image, key) {
        Some(found) => Holders::of(here.id, &found.replicas),
        None => Holders::ALL,
    };
    resolve_topic_config(here, image, key.topic, &holders)
}

fn resolve_topic_config(
    here: Here<'_>,
    image: &MetadataImage,
    topic: TopicId,
    holders: &Holders,
) -> TopicConfig {
    let layers = Layers {
        topic: image.topic_overrides(topic),
        broker: image.broker_overrides(here.id),
        cluster: image.cluster_overrides(),
        fixed: here.fixed,
    };
    let origin = match image.mirrors().topic(topic).map(|it| &it.phase) {
        None => TopicOrigin::Clients,
        Some(Phase::Following | Phase::Frozen(_)) => TopicOrigin::Mirror,
        Some(Phase::Aborting(_)) => TopicOrigin::Aborts,
        Some(Phase::Promoted(promotion)) => TopicOrigin::Promoted {
            first_epoch: promotion.first_epoch,
            first_producer_id: promotion.first_producer_id,
        },
    };
    let overrides = holders.topic_overrides(&layers, image);
    let agreed = TopicConfig::resolve(&Layers {
        topic: Some(&overrides),
        ..layers
    });
    let mut policies = holders.values(image, broker_keys::LOG_CLEANUP_POLICY.name);
    let may_compact = policies.any(|it| it.contains("compact"));
    TopicConfig {
        origin,
        flush_on_ack: agreed.flush_on_ack || image.inherits_durability(topic),
        needs_keys: agreed.needs_keys || (may_compact && TopicConfig::resolve(&layers).needs_keys),
        ..agreed
    }
}

/// Applies every published change and runs the periodic work, until the publisher is dropped.
pub async fn run(broker: Arc<Broker>, changes: Subscription) {
    broker.replicas.counters().steps.attach();
    tokio::select! {
        () = steps::timed("applying a change of the metadata to the replicas", apply_published_changes(&broker, changes)) => {}
        () = steps::timed("retention, or the expiry of producers or followers", periodic_work::run(&broker)) => {}
    }
}

async fn apply_published_changes(broker: &Broker, mut changes: Subscription) {
    let mut is_first = true;
    let mut level = None;
    while let Some(Published { delta, image }) = changes.next().await {
        let was_first = std::mem::take(&mut is_first);
        if was_first {
            // The first delta is relative to an empty image, so it lists no deletions. Topics may
            // have been deleted since startup, so look again for logs that the metadata do not
            // assign to this broker.
            set_strays_aside(broker.here(), &image);
        }
        broker
            .recently_live
            .apply_delta(ottla_telemetry::clock::mono(), &delta);
        let is_other_level = level.replace(image.feature_level()) != Some(image.feature_level());
        if is_other_level || changes_broker_config(broker.id, &delta) {
            cordon::apply_cordoned_dirs_setting(broker, &image);
        }
        let heals = ottla_config::healing::wait(&broker.config.values, &image).is_some();
        broker.follower_throttle.pace_healing(heals);
        broker
            .leader_throttle
            .forget_ended_copies(&image, broker.id);
        if changes_broker_config(broker.id, &delta) {
            let live = LiveConfig::resolve(&broker.config_layers(&image, None));
            match live.check() {
                Ok(live) => {
                    broker.metrics.set_slow_threshold_ms(live.slow_request_ms);
                    crate::client_memory::set_limit(&broker.replicas, &live);
                    broker.leader_throttle.set(live.leader_rate);
                    broker.follower_throttle.set(live.follower_rate);
                    for throttle in [&broker.leader_throttle, &broker.follower_throttle] {
                        throttle.cover_all_moves(live.is_balanced);
                    }
                    let moves = broker.replicas.directory_moves();
                    moves.set_rate(live.directory_rate);
                    broker.live.send_if_modified(|old| {
                        let is_other = *old != live;
                        *old = live;
                        is_other
                    });
                }
                // A dynamic setting can be invalid here although the controller accepted it,
                // because the controller does not know all of this node's static settings. An
                // earlier release that did not use the setting may also have stored it.
                Err(error) => {
                    tracing::error!(%error, "the dynamic settings have no effect on this node, \
                        because one is invalid: correct it with `ottla broker config set` or \
                        `ottla broker config unset`");
                }
            }
        }
        // Followers start to fetch during this call, so the throttles must be set before it.
        apply(broker.here(), &delta, &image);
        periodic_work::watch_handovers(broker, &delta);
        broker.client_metrics.metadata_changed(&delta, &image);
        if was_first {
            broker.replicas.resume_directory_moves();
        }
        let agreed = |name| agreement::duration(&broker.config_layers(&image, None), &image, name);
        let mut groups = broker.config.group.clone();
        groups.offsets_retention = agreed(broker_keys::OFFSETS_RETENTION_MINUTES.name);
        groups.consumer.assignment_interval = broker.live.borrow().assignment_interval;
        groups.consumer.is_assignment_interval_given =
            broker.live.borrow().is_assignment_interval_given;
        if let Some(topic) = image.topics().by_name(ottla_metadata::GROUP_TOPIC) {
            let segment_size = topic_config(broker.here(), &image, topic.id()).segment_size;
            // Limit the group coordinator's batches to what fits in both a segment and a fetch
            // response. Otherwise they could not be written or replicated. `fetched` is the largest
            // response that a follower accepts, which is more than the follower asks for.
            let fetched = broker.config.replica.fetch_response_size_max;
            let fetched = fetched.saturating_add(broker.config.network.request_size_max);
            groups.limit_events(segment_size.min(fetched));
        }
        broker.coordinators.metadata_changed(&delta, &image, groups);
        let mut transactions = broker.config.transaction.clone();
        transactions.id_expiration = agreed(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS.name);
        broker
            .transactions
            .metadata_changed(&delta, &image, transactions);
        crate::registry::on_metadata_change(broker, &image);
        broker.contact.record_applied_version(image.version());
        broker.applied.send_replace(image.version());
    }
}

/// Applies one delta to the replicas. `image` is the metadata after the change.
pub fn apply(here: Here<'_>, delta: &MetadataDelta, image: &MetadataImage) {
    here.replicas.set_feature_level(image.feature_level());
    delete_replicas(here, delta, image);
    let mut configs = ConfigCache::new(here, image);
    reconfigure_replicas(&mut configs, delta);
    apply_partition_changes(&mut configs, delta);
    report_inactive_brokers(here, delta, image.version());
    report_offline_followers(here, delta, image);
}

fn has_local_replica(here: Here<'_>, partition: &PartitionImage) -> bool {
    partition.has_replica(here.id)
}

/// Looks up a partition of an existing topic, or of a deleted topic that can still be restored.
fn existing_or_restorable_partition(
    image: &MetadataImage,
    key: ReplicaKey,
) -> Option<&Arc<PartitionImage>> {
    image.existing_or_kept(key.topic)?.partition(key.partition)
}

/// This broker's replicas of `topics`.
fn local_replicas_of(
    here: Here<'_>,
    topics: &BTreeMap<TopicId, Arc<TopicImage>>,
) -> Vec<ReplicaKey> {
    let mut keys = Vec::new();
    for (id, topic) in topics {
        let own = topic
            .partitions()
            .filter(|(_, it)| has_local_replica(here, it));
        keys.extend(own.map(|(partition, _)| ReplicaKey {
            topic: *id,
            partition,
        }));
    }
    keys
}

fn delete_replicas(here: Here<'_>, delta: &MetadataDelta, image: &MetadataImage) {
    let stays = |key: &ReplicaKey| {
        existing_or_restorable_partition(image, *key).is_some_and(|it| has_local_replica(here, it))
    };
    let deleted = local_replicas_of(here, &delta.topics_deleted).into_iter();
    let (kept, gone): (Vec<_>, Vec<_>) = deleted.partition(stays);
    if !kept.is_empty() {
        here.replicas.keep(&kept);
    }
    for key in local_replicas_of(here, &delta.topics_released) {
        if !stays(&key) {
            here.replicas.purge(key);
        }
    }
    if !delta.topics_deleted.is_empty() || !delta.topics_released.is_empty() {
        let was_known =
            |id| delta.topics_deleted.contains_key(&id) || delta.topics_released.contains_key(&id);
        here.replicas
            .purge_strays(|id| was_known(id) && image.existing_or_kept(id).is_none());
    }
    let mut moved = Vec::new();
    for ((topic, partition), change) in &delta.partitions {
        let was_here = change
            .old
            .as_ref()
            .is_some_and(|old| has_local_replica(here, old));
        if was_here && !has_local_replica(here, &change.new) {
            moved.push(ReplicaKey {
                topic: *topic,
                partition: *partition,
            });
        }
    }
    let missed_election = |key: ReplicaKey| {
        let change = delta.partitions.get(&(key.topic, key.partition))?;
        missed_outsider_election(here.id, change.old.as_ref()?, &change.new)
    };
    for (keys, refusal) in [(gone, Refusal::Gone), (moved, Refusal::NotLeader)] {
        if !keys.is_empty() {
            here.replicas.delete(&keys, refusal, missed_election);
        }
    }
}

/// The epoch of the partition's last outsider election, unless the replica of `me` has been in sync
/// since then. One delta can contain both the election and the replica's removal.
fn missed_outsider_election(
    me: BrokerId,
    old: &PartitionImage,
    new: &PartitionImage,
) -> Option<LeaderEpoch> {
    let was_member = old.isr.contains(&me) || old.elr.contains(&me);
    let has_followed = was_member && old.outsider_epoch == new.outsider_epoch;
    new.outsider_epoch.filter(|_| !has_followed)
}

/// A cache of effective topic configurations, shared by partitions that have the same settings.
/// Resolving a configuration costs more than applying it to a replica.
struct ConfigCache<'a> {
    here: Here<'a>,
    image: &'a MetadataImage,
    depends_on_replica_placement: bool,
    resolved: HashMap<(Option<TopicId>, Holders), Rc<TopicConfig>>,
}

impl<'a> ConfigCache<'a> {
    fn new(here: Here<'a>, image: &'a MetadataImage) -> Self {
        Self {
            here,
            image,
            depends_on_replica_placement: Holders::matter(image),
            resolved: HashMap::new(),
        }
    }

    fn config_of(&mut self, topic: TopicId, partition: &PartitionImage) -> Rc<TopicConfig> {
        let here = self.here;
        let image = self.image;
        let is_special = image.topic_overrides(topic).is_some()
            || image.mirrors().topic(topic).is_some()
            || image.inherits_durability(topic);
        let holders = if self.depends_on_replica_placement {
            Holders::of(here.id, &partition.replicas)
        } else {
            Holders::ALL
        };
        let entry = self.resolved.entry((is_special.then_some(topic), holders));
        let resolve =
            |(_, holders): &(_, Holders)| resolve_topic_config(here, image, topic, holders).into();
        entry.or_insert_with_key(resolve).clone()
    }
}

fn apply_partition_changes(configs: &mut ConfigCache<'_>, delta: &MetadataDelta) {
    let here = configs.here;
    let image = configs.image;
    let mut own = Vec::new();
    for ((topic, partition), change) in &delta.partitions {
        let Some(named) = image
            .topics()
            .by_id(*topic)
            .filter(|_| has_local_replica(here, &change.new))
        else {
            continue;
        };
        let key = ReplicaKey {
            topic: *topic,
            partition: *partition,
        };
        let config = configs.config_of(*topic, &change.new);
        let has_moved = change
            .old
            .as_ref()
            .is_some_and(|old| old.replicas != change.new.replicas);
        if has_moved && configs.depends_on_replica_placement {
            here.replicas.configure(key, &config);
        }
        own.push((key, named.name(), &change.new, config));
    }
    let changes = own
        .iter()
        .map(|(key, topic, partition, config)| PartitionChange {
            key: *key,
            topic,
            partition,
            config,
        });
    if !own.is_empty() {
        here.replicas.apply(changes.collect(), image);
    }
}

/// Tells this broker's leader replicas which other brokers have become inactive or have restarted.
/// The high watermark then need not wait for followers on those brokers.
fn report_inactive_brokers(here: Here<'_>, delta: &MetadataDelta, now: ImageVersion) {
    let is_active =
        |side: &Option<Arc<BrokerImage>>| side.as_ref().is_some_and(|broker| broker.is_active());
    let gone = delta.brokers.iter().filter(|(_, change)| {
        let is_other =
            change.old.as_ref().map(|old| old.epoch) != change.new.as_ref().map(|new| new.epoch);
        is_active(&change.old) && (is_other || !is_active(&change.new))
    });
    let gone: Vec<_> = gone
        .map(|(id, _)| *id)
        .filter(|id| *id != here.id)
        .collect();
    if !gone.is_empty() {
        here.replicas.brokers_gone(&gone, now);
    }
}

/// Tells the leader replicas on this broker not to wait for unavailable followers. A follower is
/// unavailable if its directory is offline, or if the controller keeps it out of the ISR (for a
/// full disk, or a slow or unreachable broker).
fn report_offline_followers(here: Here<'_>, delta: &MetadataDelta, image: &MetadataImage) {
    let tell = |topic: TopicId, index: PartitionIndex, partition: &PartitionImage| {
        if partition.leader != Some(here.id) {
            return;
        }
        for replica in partition.replicas.iter().filter(|id| **id != here.id) {
            if !is_replica_online(image, partition, *replica)
                || image.is_kept_out(topic, partition, *replica)
            {
                let partition = index;
                let key = ReplicaKey { topic, partition };
                here.replicas.replica_gone(key, *replica, image.version());
            }
        }
    };
    for ((topic, index), change) in &delta.partitions {
        tell(*topic, *index, &change.new);
    }
    let has_lost_a_directory = delta.brokers.values().any(|change| {
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return false;
        };
        old.directories
            .iter()
            .any(|dir| !new.directories.contains(dir))
    });
    if has_lost_a_directory {
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions() {
                tell(topic.id(), index, partition);
            }
        }
    }
}

/// Whether the broker `replica` is registered and has its replica of `partition` in an online
/// directory.
pub(crate) fn is_replica_online(
    image: &MetadataImage,
    partition: &PartitionImage,
    replica: BrokerId,
) -> bool {
    let found = image.brokers().find(replica);
    found
        .zip(partition.directory_of(replica))
        .is_some_and(|(found, directory)| found.is_online(directory))
}

/// Whether `delta` lists a config change for `broker` or for the whole cluster.
fn changes_broker_config(broker: BrokerId, delta: &MetadataDelta) -> bool {
    delta.configs.iter().any(|resource| match resource {
        ConfigResource::Cluster => true,
        ConfigResource::Broker(id) => *id == broker,
        ConfigResource::Topic(_) | ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {
            false
        }
    })
}

fn reconfigure_replicas(configs: &mut ConfigCache<'_>, delta: &MetadataDelta) {
    let here = configs.here;
    let image = configs.image;
    // Reconfigure all topics if the defaults of the cluster or of any broker have changed. Even
    // another broker's defaults matter: where the brokers' defaults differ, topics use the value
    // that retains the most data (invariant N2).
    let is_default =
        |it: &ConfigResource| matches!(it, ConfigResource::Cluster | ConfigResource::Broker(_));
    let topics: Vec<_> = if delta.configs.iter().any(is_default) {
        image.topics().iter().collect()
    } else {
        let changed = delta.configs.iter().filter_map(|resource| match resource {
            ConfigResource::Topic(id) => image.topics().by_id(*id),
            _ => None,
        });
        changed.collect()
    };
    for topic in topics {
        for (partition, state) in topic.partitions() {
            let topic = topic.id();
            let config = configs.config_of(topic, state);
            here.replicas
                .configure(ReplicaKey { topic, partition }, &config);
            if config.tiering.is_some()
                && let Some(replica) = here.replicas.find(topic, partition)
            {
                replica.learn_of_tier(image);
            }
        }
    }
}

/// Takes stray logs out of use. A log is stray if the metadata does not assign it to this broker,
/// or if it is an old copy of a replica that is now in another directory. This runs at startup
/// before the logs are scanned, and again when the broker applies its first image.
///
/// The logs are renamed rather than deleted, because the metadata may be wrong. Only two kinds are
/// deleted: the logs of purged topics, and the identical copy that a crash during a move between
/// directories leaves behind.
pub fn set_strays_aside(here: Here<'_>, image: &MetadataImage) {
    here.replicas.evict_strays(image);
}
