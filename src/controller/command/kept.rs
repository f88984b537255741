//! The commands for deleted topics that are kept so that they can be restored.

use ottla_metadata::TopicId;
use ottla_metadata::record::DeferredMarker;
use ottla_storage::time::WallMillis;

use super::{CreateTopicError, OperationTooLarge};

/// A change that concerns kept topics, which are deleted but can still be restored.
#[derive(Clone, Debug)]
pub enum AlterKeptTopics {
    /// Restore a deleted topic whose data is still kept.
    Restore {
        /// The topic.
        id: TopicId,
        /// The name under which the topic is restored.
        name: String,
    },
    /// Permanently remove a deleted topic that is still restorable. The second field is the current
    /// time.
    Purge(TopicId, WallMillis),
    /// Purge deleted topics whose restore period has ended by the given time, and drop old entries
    /// from the list of past deletions.
    Expire(WallMillis),
    /// Store the commit or abort marker of a transaction that includes a deleted topic, to be
    /// written if the topic is restored.
    DeferMarker {
        /// The topic.
        id: TopicId,
        /// The transaction's producer.
        producer_id: i64,
        /// The commit or abort marker to write to the topic's logs if the topic is restored.
        marker: DeferredMarker,
    },
    /// Record that a deferred transaction marker is now committed in the logs of a restored topic.
    /// `DeferMarker` stored the marker while the topic was deleted.
    MarkerWritten {
        /// The topic.
        id: TopicId,
        /// The transaction's producer.
        producer_id: i64,
    },
}

/// Why a deleted topic was not restored or purged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeptTopicError {
    /// No restorable deleted topic has this id.
    #[error(
        "no such deleted topic is kept: it has been restored or purged; `ottla topic deleted` lists the kept ones"
    )]
    NotKept,
    /// The name for the restored topic is not usable, for example because it is invalid or taken.
    #[error(
        "{0} Restore the topic under another name with --as. If a client has created a topic of this name, \
         stop the topic's producers and consumers, because both can create it again."
    )]
    Name(CreateTopicError),
    /// The name for the restored topic belongs to an internal topic.
    #[error("{0} is the name of an internal topic: choose another name")]
    Internal(String),
    /// No broker that had all records of this partition is still registered.
    #[error(
        "the topic cannot be restored, because every broker that held all records of partition {0} has left the cluster; \
         if one still has its data, recommission and start it"
    )]
    NoReplica(i32),
    /// The topic has too many partitions to be restored in one operation.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
}
