//! Partitions that move to other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::feature::{Feature, LevelTooLow};
use ottla_metadata::{PartitionIndex, TopicId};

use super::{AssignmentError, OperationTooLarge};

/// Bytes of the largest replica of each partition, as the brokers told them lately.
pub type LogSizes = Arc<BTreeMap<(TopicId, PartitionIndex), u64>>;

/// Moves to begin, to change or to cancel: each partition by itself.
#[derive(Clone, Debug, Default)]
pub struct AlterReassignments {
    /// In the order of the request.
    pub partitions: Vec<Reassignment>,
    /// Whether a partition may get more or fewer replicas than it has.
    pub allows_other_factor: bool,
}

/// Where one partition shall be.
#[derive(Clone, Debug)]
pub struct Reassignment {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its replicas, the preferred leader first; `None` cancels the move that is going on.
    pub replicas: Option<Vec<i32>>,
}

/// Why a partition does not move.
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
    /// The request names it twice.
    #[error("The request names {topic}-{partition} more than once.")]
    Duplicate {
        /// The topic's name.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// A move was to be cancelled, and there is none.
    #[error("No partition reassignment is in progress.")]
    NotReassigning,
    /// The brokers can't be its replicas.
    #[error(transparent)]
    Assignment(#[from] AssignmentError),
    /// The request forbids another number of replicas.
    #[error("The replication factor is changed from {from} to {to}")]
    OtherFactor {
        /// Replicas that it has, or will have after the move that is going on.
        from: usize,
        /// Replicas that were asked for.
        to: usize,
    },
    /// None of the former replicas has all records any more.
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
    /// An older release in the cluster would not know how to go on with the move.
    #[error("{}", LevelTooLow::new(Feature::Reassignments.name(), *since).at(*level))]
    Level {
        /// The cluster's.
        level: u16,
        /// The lowest that will do.
        since: u16,
    },
    /// More facts than one operation may make.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
}
