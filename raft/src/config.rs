//! What a node of the quorum must be told, with defaults for the rest.

use std::time::Duration;

use crate::types::{ClusterId, DirectoryId, NodeId};

/// The settings of one node.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The cluster: calls from another one are refused.
    pub cluster: ClusterId,
    /// This node.
    pub node: NodeId,
    /// The directory that holds its log: calls addressed to another one are refused.
    pub directory: DirectoryId,
    /// How fast a lost leader is noticed.
    pub timing: Timing,
    /// The size of the files of the log, written in advance. It must be more than 64 KiB. A command that does not fit gets a larger
    /// file, which is written before the command is taken.
    pub segment_size: u32,
    /// The largest command that [`Raft::propose`](crate::Raft::propose) takes.
    pub command_size_max: u32,
    /// A snapshot is taken after this many entries, or after commands that would fill 16 segments.
    pub snapshot_every: u64,
    /// Entries that stay in the log although a snapshot covers them, for followers a little behind.
    pub entries_kept: u64,
    /// Where the log's writes and syncs run.
    pub io: IoMode,
    /// The seed of the randomness in election timeouts; `None` takes one from the system.
    pub seed: Option<u64>,
}

impl RaftConfig {
    /// The settings of a node in production.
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

/// How fast a lost leader is noticed. All nodes of a quorum should have the same.
///
/// None of it depends on how far the nodes are from each other: a leader's heartbeats don't wait for answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// How long a voter keeps to the leader that it heard last, and votes for nobody else.
    pub lease: Duration,
    /// What a node waits beyond the lease before it stands for election: a part of this, drawn anew each time.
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
    /// On a thread of their own: production.
    Thread,
    /// On the runtime, each group after a delay of up to this much: simulations on a virtual clock.
    Task {
        /// The longest time from a write to its completion.
        delay_max: Duration,
    },
}
