//! The commands for unclean elections, which may elect a replica that is neither in the ISR nor an
//! eligible leader replica (ELR).

use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerEpoch, BrokerId, PartitionIndex, TopicId};
use ottla_storage::Offset;
use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::ids::LeaderEpoch;

/// One replica's description of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The broker that hosts the replica.
    pub broker: BrokerId,
    /// The broker epoch at the time of the report. A restart invalidates the report, because the
    /// broker may have lost records.
    pub broker_epoch: BrokerEpoch,
    /// The partition's leader epoch as known to the replica. A new epoch invalidates the report,
    /// because the log may have changed.
    pub leader_epoch: LeaderEpoch,
    /// The last leader epoch in the log.
    pub last_epoch: Option<LeaderEpoch>,
    /// The start offsets of the latest leader epochs in the log.
    pub epochs: Vec<EpochEntry>,
    /// The high watermark as known to the replica.
    pub high_watermark: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// Whether the log has no known or suspected damage.
    pub is_intact: bool,
    /// Whether the log may have lost synced records at its end.
    pub is_in_doubt: bool,
}

/// The replicas' descriptions of their logs, for one partition that has no leader.
#[derive(Clone, Debug)]
pub struct PartitionLogs {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// At most one report from each replica.
    pub reports: Vec<LogReport>,
    /// How long ago the first report arrived.
    pub waited: Duration,
}

/// A request for unclean elections in leaderless partitions, with the replicas' descriptions of
/// their logs.
#[derive(Clone, Debug)]
pub struct RecoverPartitions {
    /// The reports for each partition. A partition appears at most once.
    pub partitions: Vec<PartitionLogs>,
    /// Whether an operator has asked for unclean elections of these partitions.
    pub is_chosen: bool,
}

/// An operator's choice of a partition's leader.
#[derive(Clone, Debug)]
pub struct ElectReplica {
    /// The topic's name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The broker whose replica is to lead.
    pub replica: i32,
    /// The leader epoch that the partition had when the operator compared its replicas. The
    /// election fails if the epoch has changed since then. `None` skips this check.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Why the controller did not elect the replica that an operator named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectReplicaError {
    /// The cluster's feature level is too low.
    #[error("{}", Feature::Repair.refusal().at(*.0))]
    Level(u16),
    /// There is no such topic or partition.
    #[error("there is no such partition")]
    UnknownPartition,
    /// The broker has no replica of the partition.
    #[error(
        "broker {0} has no replica of this partition: choose one that `ottla topic describe` lists"
    )]
    NotReplica(i32),
    /// The replica cannot lead now, because its broker is unavailable or its log is offline.
    #[error(
        "the replica on broker {0} cannot lead, because the broker is down or its log is offline: \
         start the broker or choose another replica"
    )]
    NotAvailable(BrokerId),
    /// The partition's leader epoch differs from the epoch in the operator's request.
    #[error(
        "the partition's leader epoch is now {current}, so its logs may have changed: compare the replicas again"
    )]
    OtherEpoch {
        /// The partition's leader epoch.
        current: LeaderEpoch,
    },
    /// The partition's epochs cannot rise any further.
    #[error("the partition has used up its epochs and cannot change its leader")]
    NoEpochLeft,
}
