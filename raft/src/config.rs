//! The settings of a Raft node, and their defaults.

use std::time::Duration;

use crate::types::{ClusterId, DirectoryId, NodeId};

/// The settings of one node.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The id of the cluster. The node refuses calls from other clusters.
    pub cluster: ClusterId,
    /// This node's id.
    pub node: NodeId,
    /// The id of the directory that holds this node's log. The node refuses calls that are
    /// addressed to another directory.
    pub directory: DirectoryId,
    /// The heartbeat interval and the election timeouts.
    pub timing: Timing,
    /// The usual size of a preallocated log segment, in bytes. It must be more than 64 KiB. If a
    /// command does not fit, the log preallocates a larger segment before it accepts the command.
    pub segment_size: u32,
    /// The size of the largest command that [`Raft::propose`](crate::Raft::propose) accepts, in
    /// bytes.
    pub command_size_max: u32,
    /// The number of entries between two snapshots. The node takes a snapshot earlier if the
    /// commands since the last snapshot would fill 16 log segments.
    pub snapshot_every: u64,
    /// How many entries stay in the log although a snapshot already includes them. They let a
    /// slightly lagging follower catch up without being sent the snapshot.
    pub entries_kept: u64,
    /// Where the log's writes and syncs run.
    pub io: IoMode,
    /// The seed for randomizing election timeouts. With `None`, the system provides the randomness.
    pub seed: Option<u64>,
}

impl RaftConfig {
    /// Returns the default settings for production.
    pub fn new(cluster: ClusterId, node: NodeId, directory: DirectoryId) -> Self {
        Self {
            cluster,
            node,
            directory,
            timing: Timing::default(),
            segment_size: 4 << 20,
            command_size_max: 32 << 20,
            snapshot_every: 10_000,
            entries_kept: 1_000,
            io: IoMode::Thread,
            seed: None,
        }
    }
}

/// The timeouts that determine how fast a failed leader is detected. All nodes of a quorum should
/// use the same values.
///
/// A high network latency does not call for higher values, because a leader sends heartbeats
/// without waiting for responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The leader lease: for this long after it has heard from its leader, a voter normally refuses
    /// to vote for another node.
    pub lease: Duration,
    /// A follower that stops hearing from its leader waits for `lease`, plus a random delay of up
    /// to this long, before it starts an election. Failed elections lengthen the delay.
    pub spread: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(60),
            lease: Duration::from_millis(240),
            spread: Duration::from_millis(240),
        }
    }
}

/// Where the log's writes and syncs run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoMode {
    /// On a dedicated thread. Production uses this mode.
    Thread,
    /// On the async runtime, with a random delay before each group of writes. Simulations on a
    /// virtual clock use this mode.
    Task {
        /// The upper bound of the random delay.
        delay_max: Duration,
    },
}
