//! The driver's interface to the quorum. It is kept small, so that tests can replace it with a
//! fake.

use std::pin::Pin;
use std::time::Duration;

use ottla_metadata::BrokerId;
use ottla_raft::members::{Order, OrderError};
use ottla_raft::{BarrierError, Leadership, NodeId, ProposeError, Raft};
use tokio::sync::watch;

/// Why a quorum operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumError {
    /// This node is not the leader, or could not confirm its leadership with a majority. Nothing
    /// was written.
    #[error("this node does not lead the quorum")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<BrokerId>,
    },
    /// The entry may or may not be committed.
    #[error("the leadership ended before the entry was applied")]
    OutcomeUnknown,
    /// The entry is too large; nothing was done.
    #[error("an entry of {size} bytes is larger than {max}")]
    TooLarge {
        /// The entry's size in bytes.
        size: usize,
        /// The maximum size of an entry in bytes.
        max: usize,
    },
    /// The disk is full; nothing was done.
    #[error("the disk of the quorum log is full")]
    DiskFull,
    /// The quorum has stopped in this process.
    #[error("the quorum has stopped")]
    Stopped,
}

/// The quorum's current term and leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leader {
    /// The current Raft term.
    pub term: u64,
    /// The leader, if known.
    pub node: Option<BrokerId>,
}

/// The operations of the Raft quorum that the controller uses.
#[allow(
    async_fn_in_trait,
    reason = "the driver is its only user and stays on one thread"
)]
pub trait Quorum {
    /// The maximum size of an entry in bytes.
    fn entry_size_max(&self) -> usize;

    /// Appends an entry and returns the state machine's answer once this node has applied it.
    async fn propose(&self, entry: Vec<u8>) -> Result<Vec<u8>, QuorumError>;

    /// Confirms that this node still leads, and waits until it has applied every entry committed
    /// before the call (invariant Q3).
    async fn barrier(&self) -> Result<(), QuorumError>;

    /// The current term and leader.
    fn leader(&self) -> Leader;

    /// Whether the node is a voter.
    fn has_vote(&self, node: BrokerId) -> bool;

    /// Waits until the leader or the term changes. Returns false once the quorum has stopped.
    /// Cancel safe.
    async fn leadership_changed(&mut self) -> bool;
}

/// Implements `Quorum` with a real Raft node.
#[derive(Clone, Debug)]
pub struct RaftQuorum {
    raft: Raft,
    leadership: watch::Receiver<Leadership>,
}

impl RaftQuorum {
    /// Wraps a Raft node for use by the driver.
    pub fn new(raft: Raft) -> Self {
        let leadership = raft.leadership();
        Self { raft, leadership }
    }
}

fn to_broker_id(node: NodeId) -> Option<BrokerId> {
    i32::try_from(node.0).ok().and_then(BrokerId::from_wire)
}

impl Quorum for RaftQuorum {
    fn entry_size_max(&self) -> usize {
        self.raft.command_size_max()
    }

    async fn propose(&self, entry: Vec<u8>) -> Result<Vec<u8>, QuorumError> {
        match self.raft.propose(entry).await {
            Ok(applied) => Ok(applied.response),
            Err(ProposeError::NotLeader { leader }) => Err(QuorumError::NotLeader {
                leader: leader.and_then(to_broker_id),
            }),
            Err(ProposeError::OutcomeUnknown) => Err(QuorumError::OutcomeUnknown),
            Err(ProposeError::TooLarge { size, max }) => Err(QuorumError::TooLarge { size, max }),
            Err(ProposeError::DiskFull) => Err(QuorumError::DiskFull),
            Err(ProposeError::Stopped(_)) => Err(QuorumError::Stopped),
        }
    }

    async fn barrier(&self) -> Result<(), QuorumError> {
        match self.raft.barrier().await {
            Ok(_) => Ok(()),
            Err(BarrierError::NotLeader { leader }) => Err(QuorumError::NotLeader {
                leader: leader.and_then(to_broker_id),
            }),
            // Report `NotLeader` rather than `OutcomeUnknown`, because a leadership check appends
            // nothing to the log.
            Err(BarrierError::NoQuorum) => Err(QuorumError::NotLeader { leader: None }),
            Err(BarrierError::Stopped(_)) => Err(QuorumError::Stopped),
        }
    }

    fn leader(&self) -> Leader {
        let leadership = *self.leadership.borrow();
        Leader {
            term: leadership.term.0,
            node: leadership.leader.and_then(to_broker_id),
        }
    }

    fn has_vote(&self, node: BrokerId) -> bool {
        let mut voters = self.raft.metrics().voters.into_keys();
        voters.any(|voter| to_broker_id(voter) == Some(node))
    }

    async fn leadership_changed(&mut self) -> bool {
        self.leadership.changed().await.is_ok()
    }
}

/// The interface through which request handlers inspect the quorum and change its members.
pub trait QuorumView: std::fmt::Debug + Send + Sync {
    /// A snapshot of the quorum's current state.
    fn metrics(&self) -> ottla_raft::Metrics;

    /// The current leader, if known. This default builds the full metrics, so a node overrides it
    /// with a cheaper lookup.
    fn leader(&self) -> Option<BrokerId> {
        self.metrics().leader.and_then(to_broker_id)
    }

    /// How long the current write to this node's log has taken so far, or zero if there is none.
    fn write_age(&self) -> Duration {
        Duration::ZERO
    }

    /// Changes the quorum's voters or its leader at an operator's request, and waits for the
    /// result. Only the leader can do this. This default implementation fails with `NotLeader`.
    fn order(&self, _: Order) -> Pin<Box<dyn Future<Output = Result<(), OrderError>> + Send>> {
        Box::pin(async { Err(OrderError::NotLeader) })
    }
}
