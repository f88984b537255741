//! What each broker is given to do: a dynamic config of its own, which stays when its registration goes.

use crate::{BrokerId, MetadataImage};

/// The dynamic config of one broker that says it.
pub const ASSIGNMENTS: &str = "broker.assignments";

/// What a broker is given to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Assignments {
    /// Replicas and leaderships.
    #[default]
    All,
    /// Replicas, and leaderships only where no other replica can lead.
    Replicas,
    /// Nothing: it gives up what it has, then its vote in the quorum and its registration.
    Nothing,
}

impl Assignments {
    /// The values of the config.
    pub const VALUES: &[&str] = &["all", "replicas", "none"];

    /// What a value of the config says.
    pub fn parse(value: &str) -> Self {
        match value {
            "replicas" => Self::Replicas,
            "none" => Self::Nothing,
            _ => Self::All,
        }
    }
}

impl MetadataImage {
    /// What a broker is given to do, whether it is registered or not.
    pub fn assignments(&self, broker: BrokerId) -> Assignments {
        let overrides = self.broker_overrides(broker);
        let value = overrides.and_then(|values| values.get(ASSIGNMENTS));
        value.map_or_else(Assignments::default, |value| Assignments::parse(value))
    }

    /// The brokers that are to have nothing, registered or not.
    pub fn leaving(&self) -> impl Iterator<Item = BrokerId> {
        let limited = self.configs().brokers();
        limited.filter(|broker| self.assignments(*broker) == Assignments::Nothing)
    }

    /// Whether a broker has a replica.
    pub fn has_any_replica(&self, broker: BrokerId) -> bool {
        self.topics().load(broker).replicas > 0
    }
}
