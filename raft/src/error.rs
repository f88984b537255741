//! The error types of a node's operations.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::types::NodeId;

/// The reason why a node failed to start. The cause must be fixed before the next attempt.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file system operation failed.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// The operation that failed, as a verb phrase for the message.
        action: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The file system's error.
        source: io::Error,
    },
    /// Synced data of the log or of a snapshot is damaged or missing.
    #[error("{} is damaged at byte {position}: {reason}", path.display())]
    Corrupt {
        /// The affected file or directory.
        path: PathBuf,
        /// The byte position of the damage, or 0 if no position applies.
        position: u64,
        /// A description of the check that failed.
        reason: &'static str,
    },
    /// A file was written by a newer version of this program.
    #[error("{} has format version {found}, newer than this program's {known}: run the newer release that wrote it", path.display())]
    NewerFormat {
        /// The file that cannot be read.
        path: PathBuf,
        /// The file's format version.
        found: u8,
        /// The newest version this program reads.
        known: u8,
    },
    /// The state machine failed to restore its state from the stored snapshot.
    #[error("cannot restore the state from the snapshot {}", path.display())]
    Restore {
        /// The snapshot file.
        path: PathBuf,
        /// The state machine's error.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The settings are invalid or contradict each other.
    #[error("invalid settings: {0}")]
    Config(&'static str),
    /// The consensus engine did not start.
    #[error("cannot start the consensus engine")]
    Engine(#[source] Fatal),
}

/// An error after which the node cannot continue, so its process must exit. The error is cheap to
/// clone.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the quorum node stopped: {0}")]
pub struct Fatal(pub Arc<dyn Error + Send + Sync>);

/// The reason why a proposal failed.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader and did not accept the command. The caller can safely resend the
    /// command to the leader.
    #[error("not the leader (the leader is {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The node accepted the command, but then lost its leadership or stopped. The command may or
    /// may not be applied later, so the caller must not report success.
    #[error("the outcome is unknown: the leadership ended before the command was applied")]
    OutcomeUnknown,
    /// The command was refused because it exceeds the size limit.
    #[error("a command of {size} bytes is larger than {max}")]
    TooLarge {
        /// The size of the command, in bytes.
        size: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// The command was refused because the log's disk is full. A retry can succeed once there is
    /// space.
    #[error("the disk of the quorum log is full")]
    DiskFull,
    /// The node has stopped. If it stopped during the call, the command may still be applied.
    #[error(transparent)]
    Stopped(#[from] Fatal),
}

/// Why `Raft::barrier` could not confirm that this node is the leader and up to date.
#[derive(Debug, thiserror::Error)]
pub enum BarrierError {
    /// This node is not the leader.
    #[error("not the leader (the leader is {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// No majority confirmed the leadership in time, or this leader has paused its heartbeats to
    /// let another voter lead.
    #[error("no majority confirmed the leadership")]
    NoQuorum,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Fatal),
}

/// Why a quorum was not initialised.
#[derive(Debug, thiserror::Error)]
pub enum InitializeError {
    /// The node has already stored a vote or entries. A second initialisation could create two
    /// clusters with conflicting histories.
    #[error("the quorum log is not empty")]
    NotEmpty,
    /// The given members do not include this node with its directory id.
    #[error("the initial members do not include this node with its directory")]
    NotAMember,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Fatal),
}

/// Why a membership change failed or has an unknown outcome.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader.
    #[error("not the leader (the leader is {leader:?})")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// An earlier change is not committed yet.
    #[error("an earlier membership change is not committed yet")]
    InProgress,
    /// The change refers to a node that is not a member. A node must be added as an observer first.
    #[error("node {node} is not a learner yet")]
    NotALearner {
        /// The node that is not a member.
        node: NodeId,
    },
    /// The change would leave the quorum without voters.
    #[error("a quorum needs at least one voter")]
    NoVoters,
    /// The node accepted the change, but then lost its leadership. The change may or may not be
    /// applied later.
    #[error("the outcome is unknown: the leadership ended before the change was applied")]
    OutcomeUnknown,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Fatal),
}
