//! Decides whether a partition waits for a disk that is missing (invariant R17).
//!
//! A broker that lacks a replica's directory starts an empty log in another one, for example when it
//! is asked to describe the log. It cannot tell a disk that was replaced from one that is not
//! mounted, and several brokers may lack their disks at once. So the controller gives up a member's
//! directory only while another member has its own.

use ottla_metadata::feature::Feature;
use ottla_metadata::image::ReplicaDirectory;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};
use ottla_storage::ids::DirectoryId;

use crate::decide::recovery::available_replicas;

/// What to store for a lost replica. It keeps naming the replica's `home`, if the feature
/// level allows that.
pub(super) fn lost_directory(image: &MetadataImage, home: Option<DirectoryId>) -> ReplicaDirectory {
    ReplicaDirectory::lost(home.filter(|_| image.supports(Feature::LostDirectories)))
}

/// Whether the broker's registration lacks the directory that holds its replica.
pub(crate) fn is_directory_missing(
    image: &MetadataImage,
    partition: &PartitionImage,
    id: BrokerId,
) -> bool {
    let found = image.brokers().find(id).zip(partition.home_of(id));
    found.is_some_and(|(broker, home)| !broker.is_online(home))
}

/// Whether the replica's directory is missing, and may hold the only copy of acknowledged records.
/// The metadata must then keep naming it, whatever the broker reports. A damaged member is no
/// substitute, because the metadata do not say whether it has its own directory.
pub(super) fn is_directory_awaited(
    image: &MetadataImage,
    partition: &PartitionImage,
    id: BrokerId,
) -> bool {
    let is_substitute = |other| partition.is_member(other) && !partition.is_damaged(other);
    partition.leader.is_none()
        && partition.is_member(id)
        && is_directory_missing(image, partition, id)
        && !available_replicas(image, partition).any(is_substitute)
}

/// The replicas whose directories are awaited, and whose brokers are active. An unclean election
/// can make such a replica lead with an empty log.
pub(super) fn replicas_without_disks<'a>(
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
) -> impl Iterator<Item = BrokerId> + 'a {
    partition
        .replicas
        .iter()
        .copied()
        .filter(|id| image.brokers().is_active(*id) && is_directory_awaited(image, partition, *id))
}

/// A partition's only replica, if it is lost and the metadata do not say where. When its broker is
/// asked for the log, it starts an empty one, and the report of that directory is accepted.
pub(crate) fn only_replica_without_home(partition: &PartitionImage) -> Option<BrokerId> {
    match partition.replicas[..] {
        [only] if partition.stored_directory_of(only) == Some(ReplicaDirectory::lost(None)) => {
            Some(only)
        }
        _ => None,
    }
}
