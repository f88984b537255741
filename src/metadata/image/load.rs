//! Counts each broker's replicas and leaderships, so that handling a heartbeat does not require a
//! scan of all partitions.

use std::collections::BTreeMap;

use crate::{BrokerId, PartitionImage};

/// Counts one broker's partitions by the broker's role in them. Deleted topics do not count, even
/// while they can be restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// Partitions with a replica on the broker.
    pub replicas: usize,
    /// Like `replicas`, but without the replicas that a reassignment is still adding.
    pub settled: usize,
    /// Partitions whose ISR contains the broker.
    pub in_sync: usize,
    /// Partitions that the broker leads.
    pub led: usize,
    /// Partitions that need a new leader, and for which the broker is a candidate. See
    /// [`PartitionImage::awaits`].
    pub awaited: usize,
    /// The number of the broker's replicas that are out of sync. It excludes the replicas of
    /// leaderless partitions, and replicas that a reassignment is adding.
    pub lagging: usize,
    /// The number of partitions that the broker does not lead, although it is their preferred
    /// leader and is in sync.
    pub displaced: usize,
}

/// The partition counts of each broker that has a replica. The counts are derived data, so digests
/// and snapshots omit them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PartitionCountsByBroker(BTreeMap<BrokerId, BrokerLoad>);

impl PartitionCountsByBroker {
    pub(super) fn counts_of_broker(&self, broker: BrokerId) -> BrokerLoad {
        self.0.get(&broker).copied().unwrap_or_default()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (BrokerId, BrokerLoad)> {
        self.0.iter().map(|(broker, load)| (*broker, *load))
    }

    pub(super) fn add_partition(&mut self, partition: &PartitionImage) {
        self.update_counts(partition, usize::saturating_add);
    }

    pub(super) fn subtract_partition(&mut self, partition: &PartitionImage) {
        self.update_counts(partition, usize::saturating_sub);
    }

    fn update_counts(&mut self, partition: &PartitionImage, step: fn(usize, usize) -> usize) {
        for broker in partition.replicas.iter().copied() {
            let load = self.0.entry(broker).or_default();
            let is_in_sync = partition.isr.contains(&broker);
            let is_settled = partition.is_settled(broker);
            let is_preferred = partition.replicas.first() == Some(&broker);
            let is_lagging = is_settled && !is_in_sync && partition.leader.is_some();
            let leads = partition.leader == Some(broker);
            for (count, has_role) in [
                (&mut load.replicas, true),
                (&mut load.settled, is_settled),
                (&mut load.in_sync, is_in_sync),
                (&mut load.led, leads),
                (&mut load.awaited, partition.awaits(broker)),
                (&mut load.lagging, is_lagging),
                (&mut load.displaced, is_preferred && is_in_sync && !leads),
            ] {
                *count = step(*count, usize::from(has_role));
            }
            if load.replicas == 0 {
                self.0.remove(&broker);
            }
        }
    }
}
