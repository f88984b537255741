//! Tells this broker's leaders that they have been replaced, when the metadata cannot, for example
//! because their disk hangs (decision 0016).
//!
//! A deposed leader refuses its waiting writes and its fetches, so that its clients look for the
//! new leader. A partition that no other replica can lead is left alone, because its readers have
//! nowhere else to go. That includes a partition whose other replicas get no metadata either.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{BrokerId, ImageVersion, MetadataImage, PartitionImage};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::LeaderEpoch;

use crate::Broker;

/// What this broker has heard of the end of its leaderships.
#[derive(Debug, Default)]
pub(crate) struct Deposals {
    /// The version of each other node's metadata.
    versions: BTreeMap<BrokerId, ImageVersion>,
    /// The leaderships that a report of a lost replica has ended, and that are not deposed yet.
    lost: BTreeMap<ReplicaKey, LeaderEpoch>,
    /// The leaders that were deposed because the broker has heard of its fence.
    fenced: BTreeMap<ReplicaKey, Arc<Replica>>,
    /// What the last update acted on.
    judged: Option<Facts>,
}

#[derive(Debug, PartialEq, Eq)]
struct Facts {
    /// The version of this broker's metadata.
    version: ImageVersion,
    /// Whether newer metadata have fenced this broker.
    is_fenced: bool,
    /// The nodes that have newer metadata.
    ahead: BTreeSet<BrokerId>,
}

impl Deposals {
    pub(crate) fn record_version(&mut self, node: BrokerId, version: ImageVersion) {
        self.versions.insert(node, version);
    }

    /// Records that the controller has accepted the loss of a replica. `image` must be older than
    /// that.
    pub(crate) fn record_loss(&mut self, image: &MetadataImage, key: ReplicaKey) {
        if let Some(partition) = partition_of(image, key) {
            self.lost.insert(key, partition.leader_epoch);
            self.judged = None;
        }
    }

    /// Deposes the leaders of lost replicas, and all leaders while the broker knows of a fence that
    /// its metadata lack. Withdraws the latter afterwards, because the news may have come from a
    /// node whose metadata had diverged.
    pub(crate) fn update(&mut self, broker: &Broker) {
        let image = broker.metadata.image();
        let version = image.version();
        if !broker.contact.has_unapplied_fencing() {
            for replica in std::mem::take(&mut self.fenced).into_values() {
                replica.set_deposed(None);
            }
        }
        let ahead = self.versions.iter().filter(|(_, other)| **other > version);
        let facts = Facts {
            version,
            is_fenced: broker.contact.is_fenced_after(version),
            ahead: ahead.map(|(id, _)| *id).collect_tree(),
        };
        if self.judged.as_ref() == Some(&facts) {
            return;
        }
        if facts.is_fenced {
            for replica in broker.replicas.all() {
                if depose(broker, &image, &facts.ahead, replica.key()) {
                    self.fenced.insert(replica.key(), replica);
                }
            }
        }
        self.lost.retain(|key, epoch| {
            let is_current = partition_of(&image, *key)
                .is_some_and(|it| it.leader == Some(broker.id) && it.leader_epoch == *epoch);
            let is_deposed = is_current && depose(broker, &image, &facts.ahead, *key);
            if is_deposed {
                broker.contact.record_deposed_in_version(version);
            }
            is_current && !is_deposed
        });
        self.judged = Some(facts);
    }
}

fn partition_of(image: &MetadataImage, key: ReplicaKey) -> Option<&Arc<PartitionImage>> {
    image.topics().by_id(key.topic)?.partition(key.partition)
}

/// Ends the leadership that this broker has in `image`, if a node in `ahead` can succeed it.
/// Returns whether it has deposed a leader.
fn depose(
    broker: &Broker,
    image: &MetadataImage,
    ahead: &BTreeSet<BrokerId>,
    key: ReplicaKey,
) -> bool {
    let Some(partition) = partition_of(image, key) else {
        return false;
    };
    let can_lead = |id| ahead.contains(&id) && image.brokers().is_active(id);
    if !has_successor(partition, broker.id, can_lead) {
        return false;
    }
    let Some(replica) = broker.replicas.find(key.topic, key.partition) else {
        return false;
    };
    replica.set_deposed(Some(partition.leader_epoch));
    true
}

/// Whether `me` leads the partition, and the controller can elect another replica in its place.
fn has_successor(
    partition: &PartitionImage,
    me: BrokerId,
    can_lead: impl Fn(BrokerId) -> bool,
) -> bool {
    let mut eligible = partition.isr.iter().chain(&partition.elr);
    partition.leader == Some(me) && eligible.any(|id| *id != me && can_lead(*id))
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{PartitionEpoch, RecoveryState};

    use super::*;

    /// Invariant N1. This broker is number 1, and broker 3 is fenced.
    #[test]
    fn a_leader_is_deposed_only_if_another_replica_can_be_elected() {
        let id = |raw: i32| BrokerId::from_wire(raw).unwrap();
        let ids = |raw: &[i32]| raw.iter().copied().map(id).collect();
        for (leader, isr, elr, expected) in [
            (Some(1), &[1, 2][..], &[][..], true),
            (Some(1), &[1], &[2], true),
            (Some(1), &[1], &[], false),
            (Some(1), &[1], &[3], false),
            (Some(2), &[1, 2], &[], false),
            (None, &[], &[1, 2], false),
        ] {
            let partition = PartitionImage {
                replicas: ids(&[1, 2, 3]),
                directories: Vec::new(),
                lost_in: Vec::new(),
                isr: ids(isr),
                elr: ids(elr),
                last_known_elr: Vec::new(),
                adding_replicas: Vec::new(),
                removing_replicas: Vec::new(),
                leader: leader.map(id),
                leader_epoch: LeaderEpoch::ZERO,
                partition_epoch: PartitionEpoch::ZERO,
                recovery_state: RecoveryState::Recovered,
                unclean_epoch: None,
                outsider_epoch: None,
                is_handing_over: false,
            };
            let found = has_successor(&partition, id(1), |it| it != id(3));
            assert_eq!(found, expected, "{leader:?} {isr:?} {elr:?}");
        }
    }
}
