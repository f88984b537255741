//! Builds the image with which the cluster restarts after a recovery of the quorum (decision 0036).
//!
//! The recovery starts from an image that may be outdated. The metadata changes after that image, the *lost history*, are unknown.
//!
//! - The lost history may have used higher epochs and producer ids, so all of these jump ahead.
//! - It may have changed every ISR, so no partition keeps its leader, ISR or ELR. The replicas on surviving nodes form the last known ELR,
//!   and the controller elects the one with the most complete log.
//! - The feature level rises far enough to lock out releases that cannot tell the recovered cluster from the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_storage::ids::{DirectoryId, LeaderEpoch};
use ottla_storage::time::WallMillis;

use crate::feature::Feature;
use crate::ids::{DIRECTORY_UNASSIGNED, Incarnation, Location};
use crate::image::{ASSIGNMENTS, Assignments, MetadataImage, Rejection, TopicImage, squashed_name};
use crate::node::Seat;
use crate::record::{FEATURE, PartitionState, Record, Resource};
use crate::remote::GENERATION_MARGIN;
use crate::{BrokerEpoch, BrokerId, PartitionIndex, TopicId, epochs, is_internal};

/// A recovery of the quorum raises the next broker epoch and the next producer id by at least this much.
pub const COUNTER_MARGIN: i64 = 1_000_000_000;
/// After a recovery, a deleted topic stays restorable for at least this long, because a lost metadata change may have restored it.
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);
/// When a recovery renames a topic, it truncates the name to this length to leave room for the appended topic id.
const RENAMED_LENGTH_MAX: usize = 200;
/// The topic settings under which no record expires or is compacted away.
pub const KEEPING_SETTINGS: &[(&str, &str)] = &[
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

/// The log of a partition on a surviving node.
#[derive(Clone, Debug)]
pub struct SurvivingLog {
    /// The node.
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
    /// Whether the log was set aside, or was renamed to make way for a newer topic with the same name.
    pub is_displaced: bool,
}

/// The inputs of a quorum recovery, apart from the old image.
#[derive(Clone, Debug)]
pub struct QuorumRecovery {
    /// The only voter of the new quorum.
    pub node: BrokerId,
    /// The nodes that will not come back with their data.
    pub lost: BTreeSet<BrokerId>,
    /// The logs that become replicas. Replicas, partitions and topics that the old image lacks are added to it.
    pub logs: Vec<SurvivingLog>,
    /// The internal topics and their partition counts. The counts must be preserved, because coordinators use them to locate a key.
    pub internal_topics: Vec<(&'static str, i32)>,
    /// The number of this recovery. Its epochs are above those of every recovery with a lower number.
    pub generation: u16,
    /// Whether the topics in the old image also get [`KEEPING_SETTINGS`], as the newly found topics do.
    pub keeps_records: bool,
    /// The time of the recovery.
    pub now: WallMillis,
}

/// The logs of one topic, by partition.
type Logs<'a> = BTreeMap<i32, Vec<&'a SurvivingLog>>;

impl MetadataImage {
    /// The topic with this id, if it exists or is kept.
    pub fn existing_or_kept(&self, id: TopicId) -> Option<&TopicImage> {
        let topic = self.topics.by_id(id).or_else(|| self.deletions.kept(id));
        topic.map(AsRef::as_ref)
    }

    /// The brokers that an earlier recovery declared lost, and that have not registered since.
    pub fn lost_brokers(&self) -> impl Iterator<Item = BrokerId> {
        let lost = self
            .brokers
            .iter()
            .filter(|it| it.incarnation == Incarnation::LOST);
        lost.map(|broker| broker.id)
    }

    /// Whether the quorum was ever recovered. Ordinary registrations never raise the broker epoch as far as a recovery does.
    pub const fn is_recovered(&self) -> bool {
        self.next_broker_epoch.get() >= COUNTER_MARGIN
    }

    /// Returns the first image of the recovered cluster.
    ///
    /// # Errors
    /// Fails if the jump would overflow an epoch.
    pub fn recovered(&self, recovery: &QuorumRecovery) -> Result<Self, Rejection> {
        let mut logs: BTreeMap<TopicId, Logs<'_>> = BTreeMap::new();
        for log in recovery.logs.iter().filter(|it| !self.is_purged(it.topic)) {
            let of_topic = logs.entry(log.topic).or_default();
            of_topic.entry(log.partition.get()).or_default().push(log);
        }
        let (mut records, none) = (Vec::new(), Logs::new());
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
                recovery.reset(state, logs.get(partition).map_or(&[], Vec::as_slice));
                if usize::try_from(*partition + 1) == Ok(known.partition_count()) {
                    added = recovery.new_partitions(known.id(), logs, *partition + 1, 0);
                }
            }
            recovery.adjust_record(&mut record);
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
        let owners = name_owners(&logs);
        for (id, logs) in &logs {
            image.apply_records(&recovery.new_topic(&image, *id, logs, owners.contains(id)))?;
        }
        // An earlier recovery may have started from the same image. Basing the counters on the clock keeps the two from overlapping.
        let clock = recovery.now.as_millis().saturating_mul(1000);
        // Each earlier recovery may have put the counters another `COUNTER_MARGIN` ahead of the clock.
        let lead = i64::from(recovery.generation.saturating_sub(1)) * COUNTER_MARGIN;
        let floor = clock.saturating_add(lead);
        let jump = |counter: i64| counter.max(floor).saturating_add(COUNTER_MARGIN);
        let epoch = BrokerEpoch::from_wire(jump(self.next_broker_epoch.get()));
        Ok(image.with_counters(
            self.version,
            self.rejected,
            epoch.unwrap_or(self.next_broker_epoch),
            jump(self.next_producer_id),
        ))
    }
}

impl QuorumRecovery {
    fn is_lost(&self, node: i32) -> bool {
        BrokerId::from_wire(node).is_some_and(|node| self.lost.contains(&node))
    }

    /// Adjusts a record for the recovered cluster. Partition records are handled by `reset` instead.
    fn adjust_record(&self, record: &mut Record) {
        match record {
            Record::BrokerRegistration(registration) => {
                registration.fenced = true;
                registration.in_controlled_shutdown = false;
                if self.is_lost(registration.broker) {
                    registration.incarnation = Incarnation::LOST.0.into_bytes();
                }
            }
            Record::TopicDeletion { kept_until, .. } => {
                *kept_until = self
                    .now
                    .saturating_add(KEPT_FOR)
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
            Record::StoreHistory(history) => history.stamp = None,
            // Suspend the deletion of unreferenced objects. Lost metadata changes may have recorded uploads whose local copies are gone.
            Record::RemoteStore(store) => {
                store.is_held = true;
                store.generation += GENERATION_MARGIN * u64::from(self.generation.max(1));
            }
            _ => {}
        }
    }

    /// Adds the surviving `logs` as replicas and clears the leader, ISR and ELR, so that an unclean recovery elects the next leader.
    fn reset(&self, state: &mut PartitionState, logs: &[&SurvivingLog]) {
        let bytes = |directory: DirectoryId| directory.uuid().into_bytes();
        let location = |id| Location::of(DirectoryId::new(uuid::Uuid::from_bytes(id)));
        state
            .directories
            .resize(state.replicas.len(), bytes(DIRECTORY_UNASSIGNED));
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
        if !members.iter().all(|id| self.is_lost(*id)) {
            members.retain(|id| !self.is_lost(*id));
        }
        state.last_known_elr = members;
        state.isr.clear();
        state.elr.clear();
        state.leader = BrokerId::to_wire(None);
        state.leader_epoch = epochs::after_recovery(highest, self.generation);
        state.partition_epoch = epochs::after_recovery(state.partition_epoch, self.generation);
        state.recovering = true;
    }

    /// Creates the partitions from index `first` up to the highest one that has a log, so that the topic has at least `count_min`. A
    /// partition without a log gets the same replicas as that highest one.
    fn new_partitions(
        &self,
        topic: TopicId,
        logs: &Logs<'_>,
        first: i32,
        count_min: i32,
    ) -> Vec<Record> {
        let Some((last, of_last)) = logs.last_key_value() else {
            return Vec::new();
        };
        let partitions = (first..=(*last).max(count_min - 1)).map(|partition| {
            let mut state = PartitionState::default();
            self.reset(&mut state, logs.get(&partition).unwrap_or(of_last));
            Record::Partition {
                topic: topic.to_bytes(),
                partition,
                state,
            }
        });
        partitions.collect()
    }

    /// Creates a topic that has logs but is missing from the old image. Its settings are lost, so an internal topic becomes compacted, and
    /// any other gets settings that let no record expire.
    fn new_topic(
        &self,
        image: &MetadataImage,
        id: TopicId,
        logs: &Logs<'_>,
        owns_name: bool,
    ) -> Vec<Record> {
        let mut name = topic_name_in_logs(logs).to_owned();
        let is_taken =
            image.topics.by_name(&name).is_some() || image.topics.colliding_name(&name).is_some();
        if is_taken || !owns_name {
            name = format!("{name:.RENAMED_LENGTH_MAX$}-{id}");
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
        records.extend(self.new_partitions(id, logs, 0, internal.map_or(0, |it| it.1)));
        records.extend(config_records(id, settings));
        records
    }
}

/// The topic's name according to its logs. Displaced logs are used last, because their names may be outdated or truncated.
fn topic_name_in_logs<'a>(logs: &Logs<'a>) -> &'a str {
    let named = logs.values().flatten().min_by_key(|log| log.is_displaced);
    named.map_or("", |&log| log.name.as_str())
}

/// Selects the newly found topics that may keep their names. If several have the same name and exactly one of them has no displaced logs,
/// that topic gets the name.
///
/// In any other conflict no topic gets the name, because a wrong guess would serve a deleted topic's records as the current ones.
fn name_owners(unknown: &BTreeMap<TopicId, Logs<'_>>) -> BTreeSet<TopicId> {
    let mut by_name: BTreeMap<_, Vec<TopicId>> = BTreeMap::new();
    for (id, logs) in unknown {
        by_name
            .entry(squashed_name(topic_name_in_logs(logs)))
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
