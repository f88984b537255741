//! The command for leader elections that a client requests.

use super::OperationTooLarge;

/// The type of a requested leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// Elects the first replica, if it is in sync.
    Preferred,
    /// Elects an available replica of a leaderless partition, even if it is out of sync. The
    /// partition loses any records that the elected replica lacks.
    Unclean,
}

/// A client's request to elect partition leaders.
#[derive(Clone, Debug)]
pub struct ElectLeaders {
    /// The type of election.
    pub kind: ElectionKind,
    /// The partitions by topic, or `None` for all partitions.
    pub partitions: Option<Vec<(String, Vec<i32>)>>,
}

/// The election results for one topic. Each partition appears at most once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicElections {
    /// The topic.
    pub topic: String,
    /// The result for each partition. If the request was for all partitions, the list omits
    /// partitions that needed no election.
    pub partitions: Vec<(i32, Result<(), ElectionError>)>,
}

/// Why no leader was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectionError {
    /// There is no such topic or partition.
    #[error("there is no such partition")]
    UnknownPartition,
    /// The preferred replica already leads, or an unclean election was requested for a partition
    /// that has a leader.
    #[error("the partition needs no election")]
    NotNeeded,
    /// The preferred replica cannot take over, for example because it is out of sync, or its broker
    /// is fenced or drained.
    #[error("the preferred replica is not in sync, or its broker is unavailable")]
    PreferredNotAvailable,
    /// None of the replicas is available.
    #[error("the brokers of all replicas are unavailable")]
    NobodyAvailable,
    /// An unclean election must compare the replicas' logs, but the replicas have not described
    /// their logs yet.
    #[error(
        "the replicas have not described their logs yet, perhaps because they are still recovering them: try again"
    )]
    NotAnswered,
    /// The request would produce too many metadata records.
    #[error(transparent)]
    TooLarge(#[from] OperationTooLarge),
    /// The leader change is still pending. The current leader steps down only when its followers
    /// have every acknowledged record.
    #[error(
        "the followers still lack records that the leader has acknowledged; the leadership will move as soon as they have them"
    )]
    HandingOver,
}
