//! Tells this broker's leaders that they have been replaced, when the metadata cannot, for example
//! because their disk hangs (decision 0016).
//!
//! A deposed leader refuses its waiting writes and its fetches, so that its clients look for the
//! new leader. A partition that no other replica can lead is left alone, because its readers have
//! nowhere else to go.

use std::sync::Arc;

use ottla_metadata::{BrokerId, ImageVersion, MetadataImage, PartitionImage};
use ottla_replica::{Replica, ReplicaKey};

use super::Broker;

/// The leaders that were deposed because the broker has heard of its fence.
#[derive(Debug, Default)]
pub(super) struct FencedLeaders {
    /// The version of the metadata in which they led.
    version: Option<ImageVersion>,
    replicas: Vec<Arc<Replica>>,
}

impl FencedLeaders {
    /// Deposes all leaders while the broker knows of a fence that its metadata lack. Withdraws that
    /// afterwards, because the news may have come from a node whose metadata had diverged.
    pub(super) fn update(&mut self, broker: &Broker) {
        let image = broker.metadata.image();
        let version = image.version();
        if !broker.contact.has_unapplied_fencing() {
            for replica in std::mem::take(self).replicas {
                replica.set_deposed(None);
            }
        } else if broker.contact.is_fenced_after(version) && self.version != Some(version) {
            let mut replicas = broker.replicas.all();
            replicas.retain(|replica| depose(broker, &image, replica.key()));
            *self = Self {
                version: Some(version),
                replicas,
            };
        }
    }
}

/// Ends the leadership that this broker has in `image`, which must be older than the change that
/// has replaced it. Returns whether it has deposed a leader.
pub(super) fn depose(broker: &Broker, image: &MetadataImage, key: ReplicaKey) -> bool {
    let topic = image.topics().by_id(key.topic);
    let Some(partition) = topic.and_then(|topic| topic.partition(key.partition)) else {
        return false;
    };
    let is_active = |id| image.brokers().find(id).is_some_and(|it| it.is_active());
    if !has_successor(partition, broker.id, is_active) {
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
    is_active: impl Fn(BrokerId) -> bool,
) -> bool {
    let mut eligible = partition.isr.iter().chain(&partition.elr);
    partition.leader == Some(me) && eligible.any(|id| *id != me && is_active(*id))
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{PartitionEpoch, RecoveryState};
    use ottla_storage::LeaderEpoch;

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
                is_handing_over: false,
            };
            let found = has_successor(&partition, id(1), |it| it != id(3));
            assert_eq!(found, expected, "{leader:?} {isr:?} {elr:?}");
        }
    }
}
