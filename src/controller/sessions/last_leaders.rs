//! Tracks the partitions that wait for their last leader (invariant N4, decision 0014). Pure: it
//! uses no I/O and no clock.
//!
//! A leader that is alone in its ISR acknowledges records with `acks=1` that no other replica has.
//! If it leaves the ISR at its own request, for example because its disk hangs, it still has these
//! records and will probably return. No other replica is elected until one of these happens:
//!
//! - The last leader is elected again, or an operator elects another replica.
//! - Its session expires.
//! - Its directory fails.
//! - `log.dir.failure.timeout.ms` has passed.
//!
//! The metadata do not say why a leader has left. So a new controller waits for every last leader
//! that is still in the ELR.

use std::collections::BTreeMap;

use ottla_metadata::ids::Location;
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicId};
use ottla_storage::ids::{DirectoryId, LeaderEpoch};
use ottla_storage::time::MonoMillis;

use crate::{Command, PartitionKey};

/// A last leader that has left its partition without a leader, and is still eligible to lead.
#[derive(Clone, Debug)]
pub(crate) struct Absence {
    key: PartitionKey,
    leader: BrokerId,
    /// The leader epoch in which the partition has no leader.
    leader_epoch: LeaderEpoch,
    /// The directory that holds the log, or all of the broker's if the metadata do not name it.
    directories: Vec<DirectoryId>,
}

/// The replica that was the last member of an empty ISR, if it is still in the ELR.
pub(crate) fn eligible_last_leader(
    isr: &[BrokerId],
    elr: &[BrokerId],
    last_known_elr: &[BrokerId],
) -> Option<BrokerId> {
    let last = last_known_elr.first().copied();
    last.filter(|id| isr.is_empty() && elr.contains(id))
}

impl Absence {
    /// `known` is the partition from which to take the directory, because the report of a hang
    /// replaces it in `partition`.
    fn of(
        image: &MetadataImage,
        key: PartitionKey,
        partition: &PartitionImage,
        known: &PartitionImage,
    ) -> Option<Self> {
        let leader =
            eligible_last_leader(&partition.isr, &partition.elr, &partition.last_known_elr)?;
        let directory = known.directory_of(leader)?;
        let directories = if Location::of(directory) == Location::Directory {
            vec![directory]
        } else {
            image.brokers().find(leader)?.directories.clone()
        };
        (partition.replicas.len() > 1).then_some(Self {
            key,
            leader,
            leader_epoch: partition.leader_epoch,
            directories,
        })
    }

    /// Finds every last leader that is absent in `image`.
    pub(super) fn all_in(image: &MetadataImage) -> Vec<Self> {
        let mut found = Vec::new();
        for topic in image.topics().iter() {
            found.extend(topic.partitions().filter_map(|(index, partition)| {
                Self::of(image, (topic.id(), index), partition, partition)
            }));
        }
        found
    }

    /// Finds the last leaders that `command` has taken out of their ISRs at their own request. Its
    /// `records` have changed the image `before` into `after`.
    pub(crate) fn requested_by(
        command: &Command,
        records: &[Record],
        before: &MetadataImage,
        after: &MetadataImage,
    ) -> Vec<Self> {
        let requester = match command {
            Command::Heartbeat(heartbeat) if heartbeat.asks_to_step_aside() => heartbeat.broker,
            Command::AssignReplicas(report) => report.broker,
            _ => return Vec::new(),
        };
        let found = records.iter().filter_map(|record| {
            let Record::PartitionChange(change) = record else {
                return None;
            };
            let topic = TopicId::from_wire(change.topic)?;
            let key = (topic, PartitionIndex::from_wire(change.partition)?);
            let old = find_partition(before, key).filter(|old| old.isr.contains(&requester))?;
            Self::of(after, key, find_partition(after, key)?, old)
        });
        found.filter(|it| it.leader == requester).collect()
    }
}

fn find_partition(image: &MetadataImage, key: PartitionKey) -> Option<&PartitionImage> {
    Some(image.topics().by_id(key.0)?.partition(key.1)?)
}

/// The absences that elections wait for, each with the end of its wait.
#[derive(Clone, Debug, Default)]
pub(super) struct Waits(BTreeMap<PartitionKey, (Absence, MonoMillis)>);

impl Waits {
    pub(super) const NONE: Self = Self(BTreeMap::new());

    pub(super) fn begin(&mut self, absences: Vec<Absence>, until: MonoMillis) {
        for absence in absences {
            self.0.insert(absence.key, (absence, until));
        }
    }

    /// Forgets the waits whose time is up, and those of partitions that have had a leader since.
    pub(super) fn forget_ended(&mut self, now: MonoMillis, image: &MetadataImage) {
        self.0.retain(|key, (absence, until)| {
            let is_open = |partition: &PartitionImage| {
                partition.leader.is_none() || partition.leader_epoch < absence.leader_epoch
            };
            now < *until && find_partition(image, *key).is_some_and(is_open)
        });
    }

    /// Whether the partition waits for `leader`, provided that its session is valid.
    pub(super) fn holds(
        &self,
        now: MonoMillis,
        image: &MetadataImage,
        key: PartitionKey,
        leader: BrokerId,
    ) -> bool {
        let Some(((absence, until), broker)) = self.0.get(&key).zip(image.brokers().find(leader))
        else {
            return false;
        };
        let mut directories = absence.directories.iter();
        absence.leader == leader && now < *until && directories.all(|it| broker.is_online(*it))
    }
}
