//! Helpers for describing a partition's replicas to clients.

use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};

use crate::request::partitions::is_advertised_to_clients;

/// Converts broker ids to the protocol's integers.
pub(crate) fn wire_broker_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.get()).collect()
}

/// Returns the broker ids of the offline replicas. A replica is offline if its broker is
/// unregistered or fenced, or if the replica's directory is offline.
pub(crate) fn offline_replicas(image: &MetadataImage, partition: &PartitionImage) -> Vec<i32> {
    let offline = partition
        .replicas
        .iter()
        .zip(&partition.directories)
        .filter(|(id, directory)| {
            let Some(broker) = image.brokers().find(**id) else {
                return true;
            };
            broker.is_fenced || !broker.is_online(**directory)
        });
    offline.map(|(id, _)| id.get()).collect()
}

/// Whether the broker is registered and is advertised to clients as live.
pub(crate) fn is_broker_alive(image: &MetadataImage, id: BrokerId) -> bool {
    image
        .brokers()
        .find(id)
        .is_some_and(|broker| is_advertised_to_clients(broker))
}
