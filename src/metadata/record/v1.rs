//! Format version 1 of entries and snapshots. These types never change.
//!
//! Version 1 reuses the parent module's types for broker registrations and partitions, which are
//! the same in all versions so far. A future version that needs different fields must define new
//! types, and leave the shared types unchanged.

use rkyv::{Archive, Deserialize, Serialize};

use super::{
    BrokerChange, BrokerRegistration, EncodeError, PartitionChange, PartitionState,
    Record as Newest, Resource as Any,
};

/// A [`super::Record`] as stored in format version 1.
#[derive(Archive, Serialize, Deserialize)]
pub(crate) enum Record {
    FeatureLevel {
        name: String,
        level: u16,
    },
    BrokerRegistration(BrokerRegistration),
    BrokerChange(BrokerChange),
    BrokerRemoval {
        broker: i32,
        epoch: i64,
    },
    Topic {
        id: [u8; 16],
        name: String,
    },
    Partition {
        topic: [u8; 16],
        partition: i32,
        state: PartitionState,
    },
    PartitionChange(PartitionChange),
    TopicRemoval {
        id: [u8; 16],
    },
    Config {
        resource: Resource,
        key: String,
        value: Option<String>,
    },
    ProducerIds {
        broker: i32,
        broker_epoch: i64,
        next: i64,
    },
}

/// A [`super::Resource`] as stored in format version 1.
#[derive(Archive, Serialize, Deserialize)]
pub(crate) enum Resource {
    Topic([u8; 16]),
    Broker(i32),
    Cluster,
}

/// A [`super::Entry`] as stored in format version 1.
#[derive(Archive, Serialize, Deserialize)]
pub(super) struct Entry {
    decided_on: u64,
    records: Vec<Record>,
}

impl TryFrom<super::Entry> for Entry {
    type Error = EncodeError;

    fn try_from(entry: super::Entry) -> Result<Self, EncodeError> {
        Ok(Self {
            decided_on: entry.decided_on,
            records: to_v1(entry.records)?,
        })
    }
}

impl From<Entry> for super::Entry {
    fn from(entry: Entry) -> Self {
        Self {
            decided_on: entry.decided_on,
            records: from_v1(entry.records),
        }
    }
}

/// Converts records from the newest format version to version 1.
pub(crate) fn to_v1(records: Vec<Newest>) -> Result<Vec<Record>, EncodeError> {
    records.into_iter().map(Record::try_from).collect()
}

/// Converts records from format version 1 to the newest version.
pub(crate) fn from_v1(records: Vec<Record>) -> Vec<Newest> {
    records.into_iter().map(Newest::from).collect()
}

impl TryFrom<Newest> for Record {
    type Error = EncodeError;

    fn try_from(record: Newest) -> Result<Self, EncodeError> {
        Ok(match record {
            Newest::FeatureLevel { name, level } => Self::FeatureLevel { name, level },
            Newest::BrokerRegistration(registration) => Self::BrokerRegistration(registration),
            Newest::BrokerChange(change) => Self::BrokerChange(change),
            Newest::BrokerRemoval { broker, epoch } => Self::BrokerRemoval { broker, epoch },
            Newest::Topic { id, name } => Self::Topic { id, name },
            Newest::Partition {
                topic,
                partition,
                state,
            } => Self::Partition {
                topic,
                partition,
                state,
            },
            Newest::PartitionChange(change) => Self::PartitionChange(change),
            Newest::TopicRemoval { id } => Self::TopicRemoval { id },
            Newest::Config {
                resource,
                key,
                value,
            } => Self::Config {
                resource: match resource {
                    Any::Topic(id) => Resource::Topic(id),
                    Any::Broker(id) => Resource::Broker(id),
                    Any::Cluster => Resource::Cluster,
                    Any::Group(_) => return Err(EncodeError::Unknown("configs of groups")),
                    Any::ClientMetrics(_) => return Err(super::CLIENT_METRICS_UNSUPPORTED_ERROR),
                },
                key,
                value,
            },
            Newest::ProducerIds {
                broker,
                broker_epoch,
                next,
            } => Self::ProducerIds {
                broker,
                broker_epoch,
                next,
            },
            Newest::Credential { .. }
            | Newest::Administrator { .. }
            | Newest::Acl { .. }
            | Newest::Quota { .. } => return Err(super::SECURITY_UNSUPPORTED_ERROR),
            Newest::Condition(_) => return Err(super::NODE_CONDITIONS_UNSUPPORTED_ERROR),
            Newest::MirrorHistory { .. } => return Err(super::MIRROR_HISTORIES_UNSUPPORTED_ERROR),
            Newest::MirrorStanding { .. } | Newest::Site(_) => {
                return Err(super::STANDBYS_UNSUPPORTED_ERROR);
            }
            Newest::Handover { .. } => return Err(super::LEADER_HANDOVERS_UNSUPPORTED_ERROR),
            Newest::StoreHistory(_) => return Err(super::OBJECT_STORE_HISTORY_UNSUPPORTED_ERROR),
            Newest::DirectoryStates { .. } => {
                return Err(super::DIRECTORY_STATES_UNSUPPORTED_ERROR);
            }
            Newest::Mirror { .. } | Newest::MirroredTopic { .. } => {
                return Err(super::MIRRORS_UNSUPPORTED_ERROR);
            }
            Newest::RemoteStore(_) | Newest::RemoteLog { .. } | Newest::Backup { .. } => {
                return Err(super::REMOTE_STORAGE_UNSUPPORTED_ERROR);
            }
            Newest::UncleanElection { .. } => {
                return Err(super::UNCLEAN_ELECTIONS_UNSUPPORTED_ERROR);
            }
            Newest::OutsiderElection { .. } => {
                return Err(super::OUTSIDER_ELECTIONS_UNSUPPORTED_ERROR);
            }
            Newest::TopicDeletion { .. }
            | Newest::TopicRestoration { .. }
            | Newest::TopicPurge { .. }
            | Newest::DeferredMarker { .. } => {
                return Err(super::RESTORABLE_DELETIONS_UNSUPPORTED_ERROR);
            }
            Newest::Node { .. } => return Err(super::NODE_RECORDS_UNSUPPORTED_ERROR),
        })
    }
}

impl From<Record> for Newest {
    fn from(record: Record) -> Self {
        match record {
            Record::FeatureLevel { name, level } => Self::FeatureLevel { name, level },
            Record::BrokerRegistration(registration) => Self::BrokerRegistration(registration),
            Record::BrokerChange(change) => Self::BrokerChange(change),
            Record::BrokerRemoval { broker, epoch } => Self::BrokerRemoval { broker, epoch },
            Record::Topic { id, name } => Self::Topic { id, name },
            Record::Partition {
                topic,
                partition,
                state,
            } => Self::Partition {
                topic,
                partition,
                state,
            },
            Record::PartitionChange(change) => Self::PartitionChange(change),
            Record::TopicRemoval { id } => Self::TopicRemoval { id },
            Record::Config {
                resource,
                key,
                value,
            } => Self::Config {
                resource: match resource {
                    Resource::Topic(id) => Any::Topic(id),
                    Resource::Broker(id) => Any::Broker(id),
                    Resource::Cluster => Any::Cluster,
                },
                key,
                value,
            },
            Record::ProducerIds {
                broker,
                broker_epoch,
                next,
            } => Self::ProducerIds {
                broker,
                broker_epoch,
                next,
            },
        }
    }
}
