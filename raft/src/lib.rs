//! A durable, replicated log of opaque commands, built on openraft. It knows nothing about Kafka.
//!
//! Start each node with [`Raft::start`]. In a new quorum, exactly one node then sets the initial
//! members. Submit commands to the leader with [`Raft::propose`]. Every node applies the committed
//! commands to its [`StateMachine`].
//!
//! - Invariant Q1: committed entries are applied once, in order, on every node.
//! - Invariant Q2: a term has at most one leader.
//! - Invariant Q3: when `Raft::barrier` succeeds, the node has applied every entry that was
//!   committed before the call.
//! - Invariant Q4: votes and entries are synced before they are acknowledged, so a power failure
//!   cannot undo them.
//!
//! A broken invariant, a failed sync or damage to durable data stops the node (see
//! [`Raft::fatal`]). A node with a full disk keeps running: it refuses new commands, and uses the
//! log's preallocated space for votes and elections.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod archive;
mod config;
mod convert;
mod cursor;
mod elections;
mod engine;
mod erase;
mod error;
pub mod fs;
mod handler;
pub mod inspect;
mod jitter;
mod log;
mod machine;
pub mod majority;
pub mod members;
mod metrics;
mod network;
mod node;
mod ports;
mod progress;
mod remains;
mod repair;
mod rpc;
mod snapshot;
mod transfer;
mod types;

#[cfg(test)]
mod format_tests;

pub use config::{IoMode, RaftConfig, Timing};
pub use error::{BarrierError, Fatal, InitializeError, MembershipError, ProposeError, StartError};
pub use metrics::{Metrics, Replica};
pub use node::Raft;
pub use ports::{CallClass, CallFuture, StateMachine, Transport, TransportError};
pub use remains::Remains;
pub use types::{ClusterId, DirectoryId, Leadership, LogIndex, Member, NodeId, Peer, Term};

/// A command that was applied on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The command's index in the log.
    pub index: LogIndex,
    /// The state machine's response.
    pub response: Vec<u8>,
}
