//! The `broker.assignments` setting, which drains or decommissions a broker.
//!
//! It is a dynamic config of the broker, so it persists after the broker has been unregistered.

use crate::{BrokerId, MetadataImage, PartitionImage};

/// The name of the per-broker dynamic config that holds the broker's `Assignments`.
pub const ASSIGNMENTS: &str = "broker.assignments";

/// The kinds of work that the controller may assign to a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Assignments {
    /// The broker holds replicas and leads partitions.
    #[default]
    All,
    /// The broker is drained. It holds replicas, but leads a partition only if no other replica
    /// can.
    Replicas,
    /// The broker is being decommissioned. It loses its replicas, and then its vote in the quorum
    /// and its registration.
    Nothing,
}

impl Assignments {
    /// The valid values of `broker.assignments`.
    pub const VALUES: &[&str] = &["all", "replicas", "none"];

    /// Parses a value of `broker.assignments`. An unknown value means `All`.
    pub fn parse(value: &str) -> Self {
        match value {
            "replicas" => Self::Replicas,
            "none" => Self::Nothing,
            _ => Self::All,
        }
    }
}

impl MetadataImage {
    /// Returns the broker's `broker.assignments` setting, which says whether it may hold replicas
    /// and lead partitions. The broker need not be registered.
    pub fn assignments(&self, broker: BrokerId) -> Assignments {
        let overrides = self.broker_overrides(broker);
        let value = overrides.and_then(|values| values.get(ASSIGNMENTS));
        value.map_or_else(Assignments::default, |value| Assignments::parse(value))
    }

    /// The brokers that are being or have been decommissioned.
    pub fn leaving(&self) -> impl Iterator<Item = BrokerId> {
        let limited = self.configs().brokers();
        limited.filter(|broker| self.assignments(*broker) == Assignments::Nothing)
    }

    /// Whether the replica's broker is down or cannot use it. A damaged replica is in use.
    pub fn is_unavailable(&self, partition: &PartitionImage, broker: BrokerId) -> bool {
        let running = self.brokers().find(broker).filter(|it| !it.is_fenced);
        let place = running.zip(partition.directory_of(broker));
        place
            .is_none_or(|(it, directory)| !it.is_online(directory) && !partition.is_damaged(broker))
    }

    /// Whether a move other than a decommission is replacing an unavailable replica. The metadata
    /// do not record who started a move, so every such move counts as healing.
    pub fn is_being_healed(&self, partition: &PartitionImage) -> bool {
        let removing = || partition.removing_replicas.iter();
        removing().any(|id| self.is_unavailable(partition, *id))
            && removing().all(|id| self.assignments(*id) != Assignments::Nothing)
    }

    /// Whether the broker holds at least one replica.
    pub fn has_any_replica(&self, broker: BrokerId) -> bool {
        self.topics().load(broker).replicas > 0
    }
}
