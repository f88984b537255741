//! Chooses the broker for work that must run once in the cluster, such as backups and the
//! comparison of a mirror with its source.

use ottla_metadata::{BrokerId, MetadataImage};

/// Returns the active broker with the lowest id. Brokers with different images can disagree for a
/// moment.
pub fn broker_in_charge(image: &MetadataImage) -> Option<BrokerId> {
    image
        .brokers()
        .iter()
        .filter(|it| it.is_active())
        .map(|it| it.id)
        .min()
}
