//! Derives a replica's role from its partition's metadata.

use ottla_metadata::{BrokerId, PartitionImage, RecoveryState};
use ottla_storage::ids::{LeaderEpoch, Offset};

use super::effect::{Event, FollowerMetadata, IsrMembership, LeaderMetadata, LogBounds};

/// The role that the metadata assign to this broker.
#[derive(Clone, Debug)]
pub enum AssignedRole {
    Lead(LeaderMetadata),
    Follow(FollowerMetadata),
}

impl AssignedRole {
    pub fn of(partition: &PartitionImage, me: BrokerId) -> Self {
        if partition.leader == Some(me) {
            return Self::Lead(leadership_from_metadata(partition));
        }
        Self::Follow(FollowerMetadata {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            unclean_epoch: partition.unclean_epoch,
            outsider_epoch: partition.outsider_epoch,
            is_recovering: partition.recovery_state == RecoveryState::Recovering,
            is_replaced: is_replaced(partition, me),
            membership: isr_membership(partition, me),
        })
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        match self {
            Self::Lead(leadership) => leadership.leader_epoch,
            Self::Follow(following) => following.leader_epoch,
        }
    }

    /// The event that gives this role to a replica whose log is ready. `high_watermark` is the one
    /// that was stored with the log.
    pub fn into_event(self, bounds: LogBounds, high_watermark: Offset) -> Event {
        match self {
            Self::Lead(leadership) => Event::Lead {
                leadership,
                bounds,
                high_watermark,
            },
            Self::Follow(following) => Event::Follow {
                following,
                bounds,
                high_watermark,
            },
        }
    }
}

/// See [`FollowerMetadata::is_replaced`]. The controller keeps a damaged replica in the ISR or the
/// ELR if no other member can lead, for example while the leader shuts down.
fn is_replaced(partition: &PartitionImage, broker: BrokerId) -> bool {
    let is_eligible = partition.isr.contains(&broker) || partition.elr.contains(&broker);
    partition.is_damaged(broker) && partition.leader.is_some() && !is_eligible
}

fn isr_membership(partition: &PartitionImage, broker: BrokerId) -> IsrMembership {
    if partition.isr.contains(&broker) {
        IsrMembership::InSync
    } else if partition.adding_replicas.contains(&broker) {
        IsrMembership::Adding
    } else {
        IsrMembership::OutOfSync
    }
}

fn leadership_from_metadata(partition: &PartitionImage) -> LeaderMetadata {
    LeaderMetadata {
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.iter().copied().collect(),
        settled_count: partition.settled_count(),
        isr: partition.isr.iter().copied().collect(),
        is_handing_over: partition.is_handing_over,
    }
}
