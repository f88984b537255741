//! The commands with which a broker reports the state of its data directories, and which directory
//! holds each replica.

use ottla_metadata::image::DirectoryStates;
use ottla_metadata::{BrokerEpoch, BrokerId, TopicId};
use ottla_storage::ids::DirectoryId;

/// A broker's report of which data directories are full, and which are cordoned (closed to new
/// replicas).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportDirectories {
    /// The broker.
    pub broker: BrokerId,
    /// The broker's epoch.
    pub epoch: BrokerEpoch,
    /// The directory states, which replace the broker's previous report.
    pub states: DirectoryStates,
}

/// A broker's report of which data directory holds each listed replica. The report need not list
/// all of the broker's replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignReplicas {
    /// The broker.
    pub broker: BrokerId,
    /// The broker's epoch.
    pub epoch: BrokerEpoch,
    /// The partitions in each directory. Each partition succeeds or fails independently.
    pub directories: ByDirectory<i32>,
}

/// Partitions by directory, then by topic.
pub type ByDirectory<T> = Vec<(DirectoryId, Vec<(TopicId, Vec<T>)>)>;

/// The result for each partition, in the order of the command.
pub type AssignedReplicas = ByDirectory<AssignedReplica>;

/// A partition's index, and the result of recording which directory holds the broker's replica.
pub type AssignedReplica = (i32, Result<(), AssignReplicaError>);

/// Why the directory of a replica was not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignReplicaError {
    /// No topic has this id.
    #[error("no topic has this id")]
    UnknownTopic,
    /// The topic has no such partition.
    #[error("the topic has no such partition")]
    UnknownPartition,
    /// The sender has no replica of the partition.
    #[error("the sender has no replica of the partition")]
    NotReplica,
    /// The directory id is a reserved value that a broker may not report, such as
    /// `DIRECTORY_UNASSIGNED`.
    #[error("the id names no directory")]
    NotADirectory,
    /// The request names the partition twice.
    #[error("the request names the partition twice")]
    Duplicate,
    /// This partition was skipped, because the request has already produced `RECORDS_PER_STEP_MAX`
    /// metadata records.
    #[error("the request changes too many partitions at once")]
    NotAttempted,
    /// The partition waits for the directory that the metadata name. The broker should repeat the
    /// report when the metadata have changed.
    #[error("the partition waits for the missing directory of this replica")]
    DirectoryAwaited,
}
