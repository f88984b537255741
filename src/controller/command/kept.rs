//! The commands for deleted topics that are kept so that they can be restored.

use ottla_metadata::TopicId;
use ottla_metadata::record::DeferredMarker;
use ottla_storage::time::WallMillis;

use super::{CreateTopicError, OperationTooLarge};

/// A change that concerns kept topics, which are deleted but can still be restored.
#[derive(Clone, Debug)]
pub enum AlterKeptTopics {
    /// Restore a kept topic.
    Restore {
        /// The topic.
        id: TopicId,
        /// The name under which the topic is restored.
        name: String,
    },
    /// Permanently remove a kept topic. The second field is the current time.
    Purge(TopicId, WallMillis),
    /// Purge the kept topics that have expired by the given time.
    Expire(WallMillis),
    /// Record the outcome of a transaction that includes a deleted topic.
    DeferMarker {
        /// The topic.
        id: TopicId,
        /// The transaction's producer.
        producer_id: i64,
        /// The marker that the topic's logs lack.
        marker: DeferredMarker,
    },
    /// Record that the transaction marker stored by `DeferMarker` is now committed in the logs of the restored topic.
    MarkerWritten {
        /// The topic.
        id: TopicId,
        /// The transaction's producer.
        producer_id: i64,
    },
}

/// Why a kept topic was not restored or purged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeptTopicError {
    /// No kept topic has the id.
    #[error(
        "no such deleted topic is kept: it has been restored or purged; `ottla topic deleted` lists the kept ones"
    )]
    NotKept,
    /// A topic cannot be created under the name.
    #[error("{0} Restore the topic under another name with --as.")]
    Name(CreateTopicError),
    /// The name is that of an internal topic.
    #[error("{0} is the name of an internal topic: choose another name")]
    Internal(String),
    /// The brokers that had all records of a partition have been decommissioned.
    #[error(
        "the topic cannot be restored, because every broker that held all records of partition {0} has left the cluster"
    )]
    NoReplica(i32),
    /// The topic has too many partitions.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
}
