//! The commands that brokers send for replication: heartbeats and ISR changes.

use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, PartitionEpoch, RecoveryState, TopicId};
use ottla_storage::ids::{DirectoryId, LeaderEpoch};

/// A broker's heartbeat. It renews the broker's session, and can ask to fence, unfence or shut down
/// the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker.
    pub broker: BrokerId,
    /// The broker's epoch.
    pub epoch: BrokerEpoch,
    /// The version of the metadata that the broker has applied to its replicas.
    pub applied: ImageVersion,
    /// Whether the broker asks to be fenced, or to stay fenced, because it cannot serve requests.
    pub wants_fence: bool,
    /// Whether the broker requests a controlled shutdown.
    pub wants_shut_down: bool,
    /// The directories that have failed since the broker started.
    pub offline_directories: Vec<DirectoryId>,
}

impl Heartbeat {
    /// Whether the broker asks to be fenced although it keeps running.
    pub(crate) const fn asks_to_step_aside(&self) -> bool {
        self.wants_fence && !self.wants_shut_down
    }
}

/// The controller's response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatAnswer {
    /// Whether the metadata that the broker has applied includes the broker's own registration.
    pub is_caught_up: bool,
    /// Whether the broker is fenced, so that it may neither lead nor join an ISR.
    pub is_fenced: bool,
    /// Whether the controlled shutdown is complete, so that the broker may exit.
    pub should_shut_down: bool,
}

/// A leader's request to change the ISRs of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartition {
    /// The leader.
    pub broker: BrokerId,
    /// The broker's epoch.
    pub epoch: BrokerEpoch,
    /// The changes by topic. Each partition succeeds or fails independently.
    pub topics: Vec<(TopicId, Vec<AlterPartitionOne>)>,
}

/// The requested change to one partition. The fields are raw values from another node and have not
/// been validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartitionOne {
    /// The partition.
    pub partition: i32,
    /// The leader epoch known to the sender.
    pub leader_epoch: i32,
    /// The partition epoch known to the sender. The change is refused if this is not the current
    /// partition epoch.
    pub partition_epoch: i32,
    /// The proposed ISR, as pairs of broker id and broker epoch. An unknown epoch is -1.
    pub isr: Vec<(i32, i64)>,
    /// The leader recovery state: 0 for recovered, 1 for recovering.
    pub recovery_state: i8,
}

/// A partition's state after an ISR change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredPartition {
    /// The leader, if the partition has one.
    pub leader: Option<BrokerId>,
    /// The partition's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Kafka's leader recovery state, which says whether the leader is still recovering from an
    /// unclean election.
    pub recovery_state: RecoveryState,
    /// The partition epoch, which the leader must send with its next change.
    pub partition_epoch: PartitionEpoch,
}

/// The result for each partition, grouped by topic, in the order of the command.
pub type AlteredPartitions = Vec<(
    TopicId,
    Vec<(i32, Result<AlteredPartition, AlterPartitionError>)>,
)>;

/// Why an ISR change returned an error for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlterPartitionError {
    /// No topic has this id.
    #[error("no topic has this id")]
    UnknownTopic,
    /// The topic has no such partition.
    #[error("the topic has no such partition")]
    UnknownPartition,
    /// The request has a newer leader epoch or partition epoch than this controller knows, so
    /// another controller may have been elected.
    #[error(
        "the request has a newer epoch than this controller knows, so another controller may have been elected"
    )]
    NotController,
    /// The sender's leader epoch is outdated.
    #[error("the partition is in leader epoch {current}")]
    FencedLeaderEpoch {
        /// The current leader epoch.
        current: LeaderEpoch,
    },
    /// The sender is not the partition's leader.
    #[error("the sender does not lead the partition")]
    NotLeader,
    /// The sender's partition epoch is outdated.
    #[error("the partition is at epoch {current}")]
    InvalidUpdateVersion {
        /// The current partition epoch.
        current: PartitionEpoch,
    },
    /// The proposed ISR contains a duplicate, or a broker that is not a replica.
    #[error("the ISR is not a set of the partition's replicas")]
    NotReplicas,
    /// The proposed ISR does not contain the leader.
    #[error("the ISR lacks the leader")]
    WithoutLeader,
    /// The recovery state is unknown, or conflicts with the proposed ISR or the partition's current
    /// state.
    #[error("the partition can't have this recovery state")]
    RecoveryState,
    /// A broker in the proposed ISR is not eligible, for example because it is fenced, has
    /// restarted, or has an offline data directory.
    #[error("broker {broker} is not eligible to join the ISR")]
    IneligibleReplica {
        /// The first ineligible broker in the proposed ISR.
        broker: BrokerId,
    },
    /// The request names the partition twice.
    #[error("the request names the partition twice")]
    Duplicate,
    /// This partition was skipped, because the request has already produced `RECORDS_PER_STEP_MAX`
    /// metadata records.
    #[error("the request changes too many partitions at once")]
    NotAttempted,
    /// The change was applied, and as a result the sender no longer leads the partition.
    #[error("the change ended the sender's leadership")]
    NewLeaderElected,
}
