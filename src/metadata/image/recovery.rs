//! Builds the image with which the cluster restarts after a quorum recovery, which replaces a lost
//! controller quorum (decision 0036).
//!
//! The recovery starts from an image that may be outdated. The metadata changes after that image,
//! the *lost history*, are unknown.
//!
//! - The lost history may have used higher epochs and producer ids, so the recovery raises epochs
//!   and producer ids by a wide margin.
//! - The lost history may have changed every ISR, so no partition keeps its leader, ISR or ELR. The
//!   replicas on surviving nodes form the last known ELR, and the controller elects the replica
//!   with the most complete log.
//! - The feature level rises far enough to lock out releases that cannot tell the recovered cluster
//!   from the original cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_storage::ids::{DirectoryId, LeaderEpoch};
use ottla_storage::time::WallMillis;

use crate::feature::Feature;
use crate::ids::{Incarnation, Location};
use crate::image::{
    ASSIGNMENTS, Assignments, MetadataImage, Rejection, ReplicaDirectory, TopicImage, squashed_name,
};
use crate::node::{NodeRecord, Seat};
use crate::record::{FEATURE, PartitionState, Record, Resource};
use crate::remote::GENERATION_MARGIN;
use crate::{BrokerEpoch, BrokerId, PartitionIndex, TopicId, epochs, is_internal};

/// A recovery of the quorum raises the next broker epoch and the next producer id by at least this
/// much.
pub const COUNTER_MARGIN: i64 = 1_000_000_000;
/// After a quorum recovery, a deleted topic stays restorable for at least this long. The topic may
/// still be needed: an operator may have restored it in one of the metadata changes that were lost.
const DELETED_TOPIC_RETENTION_MIN: Duration = Duration::from_hours(30 * 24);
/// A quorum recovery resolves a name conflict by renaming a topic to `NAME-ID`. `NAME` is cut to
/// this length to leave room for the id.
const TRUNCATED_TOPIC_NAME_LENGTH: usize = 200;
/// The topic settings under which no record expires or is compacted away.
pub const KEEPING_SETTINGS: &[(&str, &str)] = &[
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

/// A partition's log that was found on a node which survived the loss of the quorum.
#[derive(Clone, Debug)]
pub struct SurvivingLog {
    /// The node that holds the log.
    pub node: BrokerId,
    /// The data directory.
    pub directory: DirectoryId,
    /// The topic's name, taken from the name of the log's directory.
    pub name: String,
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// The last leader epoch in the log, if it is known.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether the broker had taken the log out of service, for example to make way for a newer
    /// topic with the same name.
    pub is_displaced: bool,
}

/// The inputs of a quorum recovery, apart from the old image.
#[derive(Clone, Debug)]
pub struct QuorumRecovery {
    /// The only voter of the new quorum.
    pub node: BrokerId,
    /// The nodes that will not come back with their data.
    pub lost: BTreeSet<BrokerId>,
    /// The logs found on the surviving nodes. The recovery uses them to add replicas, partitions
    /// and topics that the old image lacks.
    pub logs: Vec<SurvivingLog>,
    /// The internal topics and their partition counts. A count must not change, because it
    /// determines which partition holds a group or a transactional id.
    pub internal_topics: Vec<(&'static str, i32)>,
    /// The sequence number of this quorum recovery. It keeps the new epochs above those that
    /// earlier recoveries assigned.
    pub generation: u16,
    /// Whether the recovery turns off retention and compaction ([`KEEPING_SETTINGS`]) for the
    /// topics in the metadata that it starts from. Internal topics and the schema registry's topic
    /// are exempt, because they must stay compacted.
    pub keeps_records: bool,
    /// The time of the recovery.
    pub now: WallMillis,
}

/// The logs of one topic, by partition.
type LogsByPartition<'a> = BTreeMap<i32, Vec<&'a SurvivingLog>>;

impl MetadataImage {
    /// The topic with this id, if it exists, or was deleted but can still be restored.
    pub fn existing_or_kept(&self, id: TopicId) -> Option<&TopicImage> {
        let topic = self.topics.by_id(id).or_else(|| self.deletions.kept(id));
        topic.map(AsRef::as_ref)
    }

    /// The brokers that an earlier recovery of the quorum declared lost, and that have not
    /// registered since.
    pub fn lost_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let lost = self
            .brokers
            .iter()
            .filter(|it| it.incarnation == Incarnation::LOST_BROKER_PLACEHOLDER);
        lost.map(|broker| broker.id)
    }

    /// Whether the quorum was ever recovered. The next broker epoch reveals this: a recovery raises
    /// it by at least `COUNTER_MARGIN`, which is more than broker registrations ever add up to.
    pub const fn is_recovered(&self) -> bool {
        self.next_broker_epoch.get() >= COUNTER_MARGIN
    }

    /// Returns the first image of the recovered cluster.
    ///
    /// # Errors
    /// Fails if the resulting records are invalid, for example because raising a leader epoch or a
    /// partition epoch overflows.
    pub fn recovered(&self, recovery: &QuorumRecovery) -> Result<Self, Rejection> {
        let mut logs: BTreeMap<TopicId, LogsByPartition<'_>> = BTreeMap::new();
        for log in recovery.logs.iter().filter(|it| !self.is_purged(it.topic)) {
            let of_topic = logs.entry(log.topic).or_default();
            of_topic.entry(log.partition.get()).or_default().push(log);
        }
        let mut records = Vec::new();
        let none = LogsByPartition::new();
        for mut record in self.to_records() {
            let mut added = Vec::new();
            if let Record::Partition {
                topic,
                partition,
                state,
            } = &mut record
                && let Some(known) =
                    TopicId::from_wire(*topic).and_then(|id| self.existing_or_kept(id))
            {
                let logs = logs.get(&known.id()).unwrap_or(&none);
                recovery.prepare_partition_for_new_election(
                    state,
                    logs.get(partition).map_or(&[], Vec::as_slice),
                );
                if usize::try_from(*partition + 1) == Ok(known.partition_count()) {
                    added = recovery.new_partition_records(known.id(), logs, *partition + 1, 0);
                }
            }
            recovery.adapt_record_to_recovered_cluster(&mut record);
            records.push(record);
            records.append(&mut added);
        }
        if self.assignments(recovery.node) == Assignments::Nothing {
            // Cancel the decommissioning of this node, because it becomes the only voter.
            records.push(Record::Config {
                resource: Resource::Broker(recovery.node.get()),
                key: ASSIGNMENTS.to_owned(),
                value: None,
            });
        }
        records.push(Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level: self.feature_level().max(Feature::Nodes.level()),
        });
        for topic in self.topics.iter() {
            let must_be_compacted =
                is_internal(topic.name()) || self.is_registry_topic(topic.name());
            if recovery.keeps_records && !must_be_compacted {
                records.extend(config_records(topic.id(), KEEPING_SETTINGS));
            }
        }
        let mut image = Self::default();
        image.apply_records(&records)?;
        logs.retain(|id, _| image.existing_or_kept(*id).is_none());
        let owners = topics_with_unambiguous_names(&logs);
        for (id, logs) in &logs {
            image.apply_records(&recovery.new_topic_records(
                &image,
                *id,
                logs,
                owners.contains(id),
            ))?;
        }
        // An earlier recovery may have started from the same image. Derive the next broker epoch
        // and producer id from the clock, so that this recovery does not reuse the earlier
        // recovery's values.
        let clock = recovery.now.as_millis().saturating_mul(1000);
        // Stay above the values of earlier recoveries too. Each of them may have put the broker
        // epoch and the producer id a further `COUNTER_MARGIN` ahead of the clock.
        let lead = i64::from(recovery.generation.saturating_sub(1)) * COUNTER_MARGIN;
        let floor = clock.saturating_add(lead);
        let jump = |counter: i64| counter.max(floor).saturating_add(COUNTER_MARGIN);
        let epoch = BrokerEpoch::from_wire(jump(self.next_broker_epoch.get()));
        Ok(image.with_counters_from_snapshot(
            self.version,
            self.rejected,
            epoch.unwrap_or(self.next_broker_epoch),
            jump(self.next_producer_id),
        ))
    }
}

impl QuorumRecovery {
    fn is_node_lost(&self, node: i32) -> bool {
        BrokerId::from_wire(node).is_some_and(|node| self.lost.contains(&node))
    }

    /// Adjusts a record of the old image for the recovered cluster. Partition records are handled
    /// by `prepare_partition_for_new_election` instead.
    fn adapt_record_to_recovered_cluster(&self, record: &mut Record) {
        match record {
            Record::BrokerRegistration(registration) => {
                registration.fenced = true;
                registration.in_controlled_shutdown = false;
                if self.is_node_lost(registration.broker) {
                    registration.incarnation = Incarnation::LOST_BROKER_PLACEHOLDER.0.into_bytes();
                }
            }
            Record::TopicDeletion { kept_until, .. } => {
                *kept_until = self
                    .now
                    .saturating_add(DELETED_TOPIC_RETENTION_MIN)
                    .as_millis()
                    .max(*kept_until);
            }
            Record::Node {
                node,
                value: Some(value),
            } if *node == self.node.get() => {
                value.seat = Seat::Automatic;
                value.is_controller = true;
            }
            // A lost node must not hold a place among the new voters.
            Record::Node { value, .. } => *value = value.as_ref().and_then(NodeRecord::without_pin),
            Record::StoreHistory(history) => history.stamp = None,
            // `is_held` stops the deletion of unreferenced objects in the object store. An object
            // may be unreferenced only because the metadata about its upload was lost, and it may
            // hold the last copy of its records.
            Record::RemoteStore(store) => {
                store.is_held = true;
                store.generation += GENERATION_MARGIN * u64::from(self.generation.max(1));
            }
            _ => {}
        }
    }

    /// Adds the nodes that hold `logs` as replicas, raises the epochs, and clears the leader, ISR
    /// and ELR. The controller then elects the replica with the most complete log.
    fn prepare_partition_for_new_election(
        &self,
        state: &mut PartitionState,
        logs: &[&SurvivingLog],
    ) {
        let bytes = |directory: DirectoryId| directory.uuid().into_bytes();
        let location = |id| Location::of(DirectoryId::new(uuid::Uuid::from_bytes(id)));
        // A lost replica goes on naming its directory, so that the partition waits for that disk.
        let stored = ReplicaDirectory::decode(&state.directories, state.replicas.len());
        let homes = stored.into_iter().flatten();
        state.directories = homes
            .map(|it| bytes(it.lost_in.unwrap_or(it.reported)))
            .collect();
        for log in logs {
            let holds_it = |named| logs.iter().any(|it| bytes(it.directory) == named);
            let mut replicas = state.replicas.iter().zip(&mut state.directories);
            match replicas.find(|(id, _)| **id == log.node.get()) {
                Some((_, named)) if holds_it(*named) || location(*named) == Location::Damaged => {}
                Some((_, named)) => *named = bytes(log.directory),
                None => {
                    state.replicas.push(log.node.get());
                    state.directories.push(bytes(log.directory));
                }
            }
        }
        let in_logs = logs
            .iter()
            .map(|log| log.last_epoch.map_or(0, LeaderEpoch::get));
        let highest = in_logs.fold(state.leader_epoch, i32::max);
        let mut members = state.replicas.clone();
        if !members.iter().all(|id| self.is_node_lost(*id)) {
            members.retain(|id| !self.is_node_lost(*id));
        }
        state.last_known_elr = members;
        state.isr.clear();
        state.elr.clear();
        state.leader = BrokerId::to_wire(None);
        state.leader_epoch = epochs::epoch_after_quorum_recovery(highest, self.generation);
        state.partition_epoch =
            epochs::epoch_after_quorum_recovery(state.partition_epoch, self.generation);
        state.recovering = true;
    }

    /// Returns the records that create a topic's partitions, from index `first` up to the highest
    /// partition that has a log in `logs`. More partitions are added if the topic would otherwise
    /// have fewer than `count_min`. Returns nothing if `logs` is empty.
    ///
    /// A partition that has no log gets the same replicas as the highest partition in `logs`.
    fn new_partition_records(
        &self,
        topic: TopicId,
        logs: &LogsByPartition<'_>,
        first: i32,
        count_min: i32,
    ) -> Vec<Record> {
        let Some((last, of_last)) = logs.last_key_value() else {
            return Vec::new();
        };
        let partitions = (first..=(*last).max(count_min - 1)).map(|partition| {
            let mut state = PartitionState::default();
            self.prepare_partition_for_new_election(
                &mut state,
                logs.get(&partition).unwrap_or(of_last),
            );
            Record::Partition {
                topic: topic.to_bytes(),
                partition,
                state,
            }
        });
        partitions.collect()
    }

    /// Returns the records that create a topic which has logs on disk but is missing from the old
    /// metadata image. The topic's settings are lost, so it gets safe ones: an internal topic is
    /// compacted, and any other topic has unlimited retention.
    fn new_topic_records(
        &self,
        image: &MetadataImage,
        id: TopicId,
        logs: &LogsByPartition<'_>,
        owns_name: bool,
    ) -> Vec<Record> {
        let mut name = topic_name_from_logs(logs).to_owned();
        let is_taken =
            image.topics.by_name(&name).is_some() || image.topics.colliding_name(&name).is_some();
        if is_taken || !owns_name {
            name = format!("{name:.TRUNCATED_TOPIC_NAME_LENGTH$}-{id}");
        }
        let internal = self.internal_topics.iter().find(|it| it.0 == name);
        let settings: &[_] = match internal {
            Some(_) => &[
                ("cleanup.policy", "compact"),
                ("unclean.leader.election.enable", "false"),
            ],
            None => KEEPING_SETTINGS,
        };
        let mut records = vec![Record::Topic {
            id: id.to_bytes(),
            name,
        }];
        records.extend(self.new_partition_records(id, logs, 0, internal.map_or(0, |it| it.1)));
        records.extend(config_records(id, settings));
        records
    }
}

/// Takes the topic's name from the directory name of one of its logs. Prefers a log that its broker
/// was still using, because the directory of a log that was taken out of service may have an
/// outdated or truncated name.
fn topic_name_from_logs<'a>(logs: &LogsByPartition<'a>) -> &'a str {
    let named = logs.values().flatten().min_by_key(|log| log.is_displaced);
    named.map_or("", |&log| log.name.as_str())
}

/// Selects which of the `unknown` topics, which have logs but no metadata, may keep their names.
///
/// If several topics share a name, a topic is ruled out if a broker had taken any of its logs out
/// of service (`is_displaced`). If exactly one topic remains, it keeps the name. Otherwise none
/// does, because a wrong guess would serve a deleted topic's records to clients.
fn topics_with_unambiguous_names(
    unknown: &BTreeMap<TopicId, LogsByPartition<'_>>,
) -> BTreeSet<TopicId> {
    let mut by_name: BTreeMap<_, Vec<TopicId>> = BTreeMap::new();
    for (id, logs) in unknown {
        by_name
            .entry(squashed_name(topic_name_from_logs(logs)))
            .or_default()
            .push(*id);
    }
    let mut owners = BTreeSet::new();
    for mut rivals in by_name.into_values() {
        if rivals.len() > 1 {
            rivals.retain(|id| !unknown[id].values().flatten().any(|log| log.is_displaced));
        }
        if let [owner] = rivals[..] {
            owners.insert(owner);
        }
    }
    owners
}

fn config_records(
    topic: TopicId,
    settings: &'static [(&str, &str)],
) -> impl Iterator<Item = Record> {
    settings.iter().map(move |&(key, value)| Record::Config {
        resource: Resource::Topic(topic.to_bytes()),
        key: key.to_owned(),
        value: Some(value.to_owned()),
    })
}
