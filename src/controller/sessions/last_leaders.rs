//! Tracks the partitions that wait for their last leader (invariant N4, decision 0065). Pure: it
//! uses no I/O and no clock.
//!
//! A leader that is alone in its ISR acknowledges records with `acks=1` that no other replica has.
//! If it leaves the ISR because it stops or its disk hangs, it still has these records and will
//! probably return. Another replica is elected only when both of these hold:
//!
//! - The last leader's session has expired, or it has been absent for `log.dir.failure.timeout.ms`.
//! - A successor has been running for a session. After a stop of all nodes, that gives the last
//!   leader a session to return, however long the cluster was down.
//!
//! The wait also ends when the last leader's directory fails, or an operator elects a replica. A
//! broker that dies under the eyes of the controller is not waited for.
//!
//! The metadata do not say why a leader has left. So a new controller waits for every last leader
//! that is still in the ELR.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicId};
use ottla_storage::ids::{DirectoryId, LeaderEpoch};
use ottla_storage::time::MonoMillis;

use crate::PartitionKey;
use crate::command::Outcome;
use crate::decide::Decision;

/// A last leader that has left its partition without a leader, and is still eligible to lead.
#[derive(Clone, Debug, Hash)]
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
    /// `known` is the partition from which to take the directory. Below feature level 29, the
    /// report of a hang erases it in `partition`.
    fn of(
        image: &MetadataImage,
        key: PartitionKey,
        partition: &PartitionImage,
        known: &PartitionImage,
    ) -> Option<Self> {
        let leader =
            eligible_last_leader(&partition.isr, &partition.elr, &partition.last_known_elr)?;
        let directories = match known.home_of(leader) {
            Some(home) => vec![home],
            None => image.brokers().find(leader)?.directories.clone(),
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

    /// Finds the waits that begin with `decision`, which has changed the image `before` into
    /// `after`.
    pub(crate) fn begun_by(
        decision: &Decision<Outcome>,
        before: &MetadataImage,
        after: &MetadataImage,
    ) -> Vec<Self> {
        let Some(leaving) = decision.awaited_broker else {
            return Vec::new();
        };
        let found = decision.records.iter().filter_map(|record| {
            let Record::PartitionChange(change) = record else {
                return None;
            };
            let topic = TopicId::from_wire(change.topic)?;
            let key = (topic, PartitionIndex::from_wire(change.partition)?);
            let old = find_partition(before, key).filter(|old| old.isr.contains(&leaving))?;
            Self::of(after, key, find_partition(after, key)?, old)
        });
        found.collect()
    }
}

fn find_partition(image: &MetadataImage, key: PartitionKey) -> Option<&PartitionImage> {
    Some(image.topics().by_id(key.0)?.partition(key.1)?)
}

/// The absences that elections wait for, each with the time at which it began.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Waits(BTreeMap<PartitionKey, (Absence, MonoMillis)>);

impl Waits {
    pub(super) const NONE: Self = Self(BTreeMap::new());

    pub(super) fn begin(&mut self, now: MonoMillis, absences: Vec<Absence>) {
        for absence in absences {
            self.0.insert(absence.key, (absence, now));
        }
    }

    /// Forgets the waits of partitions that have had a leader since. An absence that `image` does
    /// not show yet is kept for `timeout`, because its records may still be committed.
    pub(super) fn forget_ended(
        &mut self,
        now: MonoMillis,
        timeout: Duration,
        image: &MetadataImage,
    ) {
        self.0.retain(|key, (absence, since)| {
            find_partition(image, *key).is_some_and(|partition| {
                let is_pending = partition.leader_epoch < absence.leader_epoch;
                partition.leader.is_none() || (is_pending && now.since(*since) < timeout)
            })
        });
    }

    /// When the partition began to wait for `leader`. `None` if it does not wait for that broker,
    /// or the log's directory has failed.
    pub(super) fn since(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        leader: BrokerId,
    ) -> Option<MonoMillis> {
        let (absence, since) = self.0.get(&key)?;
        let broker = image.brokers().find(leader)?;
        let has_log = absence.directories.iter().all(|it| broker.is_online(*it));
        (absence.leader == leader && has_log).then_some(*since)
    }
}
