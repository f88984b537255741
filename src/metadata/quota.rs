//! The entities, keys and values of client quotas. The names are the same as in Kafka. Pure: it
//! uses no I/O and no clock.
//!
//! These types are part of metadata format version 4, so their variants must keep their order.

use rkyv::{Archive, Deserialize, Serialize};

/// The name of the entity type for users in quota requests.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// Names a specific user, client id or IP address. `Default` stands for every user, client id or
/// address that has no quota of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum EntityName {
    Default,
    Named(String),
}

impl EntityName {
    /// Converts a name from a request, in which null means the default entity.
    pub fn from_wire(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Named(name.to_owned()))
    }

    pub fn to_wire(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// The entity to which a quota applies: a user, a client id, a pair of both, or an IP address.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize,
)]
pub struct QuotaEntity {
    pub user: Option<EntityName>,
    pub client_id: Option<EntityName>,
    pub ip: Option<EntityName>,
}

impl QuotaEntity {
    /// The entity's components, as pairs of entity type and name.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &EntityName)> {
        let all = [
            (USER, &self.user),
            (CLIENT_ID, &self.client_id),
            (IP, &self.ip),
        ];
        all.into_iter()
            .filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
    }

    /// The field for the entity type `kind`, or `None` if the type is unknown.
    pub fn part_mut(&mut self, kind: &str) -> Option<&mut Option<EntityName>> {
        match kind {
            USER => Some(&mut self.user),
            CLIENT_ID => Some(&mut self.client_id),
            IP => Some(&mut self.ip),
            _ => None,
        }
    }
}

impl std::fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut parts: Vec<_> = self
            .parts()
            .map(|(kind, name)| format!("{kind}={}", name.to_wire().unwrap_or("<default>")))
            .collect();
        parts.sort();
        f.write_str(&parts.join(", "))
    }
}

/// The quantity that a quota limits. `ControllerMutationRate` applies to the whole cluster, and the
/// others to each broker separately.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize,
)]
pub enum QuotaKey {
    /// Bytes of produce requests per second.
    ProducerByteRate,
    /// Bytes of fetch responses per second.
    ConsumerByteRate,
    /// Time spent in handlers, in percent of one core.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
    /// New connections per second from one address.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }
}

/// A quota's limit: a finite `f64` above zero. It is stored as a bit pattern, so that metadata
/// records can be compared exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct QuotaValue(u64);

impl QuotaValue {
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then(|| Self(value.to_bits()))
    }

    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}
