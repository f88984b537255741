//! The status that a node reports for `DescribeQuorum` and for diagnostics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::types::{LogIndex, Member, NodeId, Term};

/// The status of one node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metrics {
    /// This node's id.
    pub node: NodeId,
    /// The latest term that this node has seen.
    pub term: Term,
    /// The leader of `term`, if known. Also `None` if the leader has timed out, or while this
    /// node's log is blocked by a full disk.
    pub leader: Option<NodeId>,
    /// The index after the last entry of this node's log.
    pub log_end: LogIndex,
    /// The index after the last entry that this node knows to be committed.
    pub high_watermark: LogIndex,
    /// The last entry applied to the state machine.
    pub applied: Option<LogIndex>,
    /// The last entry that is included in the current snapshot.
    pub snapshot: Option<LogIndex>,
    /// The index of the last entry that was purged from the front of the log.
    pub purged: Option<LogIndex>,
    /// The voters. During a membership change, this map is the union of the old and the new voter
    /// set.
    pub voters: BTreeMap<NodeId, Member>,
    /// The voters, normally as one set. During a membership change there are two sets, first the
    /// old voters and then the new ones, and a commit needs a majority of each. A new leader that
    /// finds two sets must complete the change by proposing the second as the voters.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// The observers, which openraft calls learners.
    pub observers: BTreeMap<NodeId, Member>,
    /// The index of the entry that set the current membership, or `None` if there is no membership
    /// yet.
    pub membership_at: Option<LogIndex>,
    /// On the leader, the replication progress of every member, including the leader. Empty on
    /// other nodes.
    pub replicas: BTreeMap<NodeId, Replica>,
    /// Whether the log or a snapshot lacks disk space.
    pub is_disk_full: bool,
}

/// A member's replication progress, as known to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// The index after the last entry that the member has acknowledged as durable, or `None` if the
    /// leader knows of no such entry.
    pub log_end: Option<LogIndex>,
    /// The time since the member last answered this process, or `None` if it never has. While
    /// sending entries or snapshots to the member fails, its answers to heartbeats do not reset
    /// this time.
    pub since_answer: Option<Duration>,
    /// The time since the member last had the leader's whole log, or `None` if this leader has not
    /// seen it caught up.
    pub since_caught_up: Option<Duration>,
}
