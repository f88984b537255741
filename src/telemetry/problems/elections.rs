//! What the elections of partitions without a leader wait for. Only the controller knows that.

use serde::{Deserialize, Serialize};

/// The name of an entry that holds an [`ElectionWait`]. Older releases cannot read such entries, so
/// a node sends them only if the request has this name among its keys.
pub const ELECTION_WAIT_ENTRY: &str = "election-wait";

/// Why the controller elects no leader. A *member* is a replica that was last known to hold all
/// acknowledged records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WaitReason {
    /// No replica of the ISR or the ELR can lead.
    EligibleReplica,
    /// The last leader may have records that no other replica has (invariant N4).
    LastLeader,
    /// The topic syncs records before it acknowledges them, so one member with a sound log is enough.
    SyncedMember,
    /// Each member may have lost records, so all of them must describe their logs.
    AllMembers,
    /// No member's log is credible, so all replicas must describe theirs.
    AllReplicas,
    /// The members run without their directories (invariant R17).
    MissingDisk,
    /// The topic allows unclean elections, but no replica runs.
    AnyReplica,
    /// The best log so far is a copy that a move has not finished (invariant R16).
    UnfinishedCopy,
    /// Brokers that run have not described their logs yet.
    LogReports,
    /// An election is possible, but absent replicas get a few seconds to return.
    Grace,
    /// Nothing is missing, and the election is about to be held.
    Due,
}

impl WaitReason {
    /// Whether the wait needs only one of its brokers.
    pub const fn is_one_enough(self) -> bool {
        matches!(
            self,
            Self::EligibleReplica
                | Self::SyncedMember
                | Self::MissingDisk
                | Self::AnyReplica
                | Self::Due
        )
    }

    /// Whether the wait ends within seconds, even if none of its brokers returns.
    pub const fn is_brief(self) -> bool {
        matches!(self, Self::Grace | Self::Due)
    }
}

/// Partitions of one topic whose elections wait for the same brokers, for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElectionWait {
    pub topic: String,
    /// At most [`Self::PARTITIONS_MAX`].
    pub partitions: Vec<i32>,
    pub reason: WaitReason,
    /// In ascending order, and never empty.
    pub brokers: Vec<i32>,
    /// The running replicas that a move is still adding, and that may have hardly any records.
    pub unfinished: Vec<i32>,
}

impl ElectionWait {
    /// This limit lets an entry fit into one string of Kafka's protocol.
    pub const PARTITIONS_MAX: usize = 1000;
}
