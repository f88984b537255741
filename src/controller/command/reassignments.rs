//! The command that reassigns partitions to other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_balance::Flaw;
use ottla_metadata::feature::{Feature, LevelTooLow};
use ottla_metadata::{BrokerId, PartitionIndex, TopicId};

use super::{AssignmentError, OperationTooLarge};

/// The size in bytes of each partition's largest replica, as recently reported by the brokers.
pub type LogSizes = Arc<BTreeMap<(TopicId, PartitionIndex), u64>>;

/// Reassignments to start, change or cancel. Each partition succeeds or fails independently.
#[derive(Clone, Debug, Default)]
pub struct AlterReassignments {
    /// The reassignments, in the order of the request.
    pub partitions: Vec<Reassignment>,
    /// Whether a reassignment may change a partition's replication factor.
    pub allows_other_factor: bool,
}

/// The target assignment of one partition.
#[derive(Clone, Debug)]
pub struct Reassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The target replicas, with the preferred leader first. `None` cancels the reassignment in
    /// progress.
    pub replicas: Option<Vec<i32>>,
}

/// Why a reassignment was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReassignError {
    /// There is no such topic or partition.
    #[error("There is no partition {topic}-{partition}.")]
    UnknownPartition {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// The request names the partition more than once.
    #[error("The request names {topic}-{partition} more than once.")]
    Duplicate {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// There is no reassignment to cancel.
    #[error("No partition reassignment is in progress.")]
    NotReassigning,
    /// The target replicas are invalid.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The reassignment would change the replication factor, which the request does not allow.
    #[error("The replication factor is changed from {from} to {to}")]
    OtherFactor {
        /// The current replication factor, or the target factor of the reassignment in progress.
        from: usize,
        /// The requested replication factor.
        to: usize,
    },
    /// The target replicas would keep fewer records than the present ones.
    #[error(
        "The move of {topic}-{partition} could delete records, because {}: {}.",
        flaw.reason(*broker),
        flaw.cure(*broker)
    )]
    KeepsLess {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
        /// The setting that is the cause.
        flaw: Flaw,
        /// The broker that has this setting.
        broker: BrokerId,
    },
    /// Cancelling the reassignment could lose records, or leave the partition without a leader.
    #[error(
        "The move of {topic}-{partition} cannot be cancelled: none of its former replicas is in sync, so records would be \
         lost. Wait for the move to finish, and then move the partition back."
    )]
    Unclean {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// The feature level is too low: some nodes may run a release that cannot complete a
    /// reassignment.
    #[error("{}", LevelTooLow::new(Feature::Reassignments.name(), *since).at(*level))]
    Level {
        /// The cluster's feature level.
        level: u16,
        /// The required feature level.
        since: u16,
    },
    /// The request would produce too many metadata records.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
}
