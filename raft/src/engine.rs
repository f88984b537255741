//! Aliases for openraft's types with this crate's type parameters filled in. The crate calls the
//! openraft instance the *engine*.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, WatchReceiverOf};
use openraft::impls::leader_id_std::LeaderId;

use crate::machine::StateMachineAdapter;
use crate::types::{Member, NodeId};

openraft::declare_raft_types!(
    /// The type parameters of openraft. With this `LeaderId`, a term has at most one leader, as in
    /// standard Raft (invariant Q2).
    pub(crate) Types:
        D = Command,
        R = CommandResponse,
        NodeId = NodeId,
        Node = Member,
        LeaderId = LeaderId<u64, NodeId>,
);

pub(crate) type Engine = openraft::Raft<Types, StateMachineAdapter>;
pub(crate) type Entry = <Types as openraft::RaftTypeConfig>::Entry;
pub(crate) type LogId = LogIdOf<Types>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, NodeId>>;
pub(crate) type Membership = openraft::Membership<NodeId, Member>;
pub(crate) type StoredMembership = StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<Types>;
/// The content of a snapshot: the serialized state of the state machine.
pub(crate) type SnapshotData = Arc<Vec<u8>>;
pub(crate) type Snapshot = SnapshotOf<Types, SnapshotData>;
pub(crate) type FlushCallback = openraft::storage::IOFlushed<Types>;
pub(crate) type FatalEngineError = openraft::errors::Fatal<Types>;
pub(crate) type EngineMetrics = openraft::RaftMetrics<Types>;
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<Types>;
pub(crate) type EngineWatchReceiver<T> = WatchReceiverOf<Types, T>;

/// A placeholder for the places where openraft requires a node id although there is no node.
pub(crate) const NO_NODE_ID: NodeId = NodeId(u64::MAX);

/// The opaque bytes that a caller proposes and the state machine applies.
#[derive(Clone, Default)]
pub(crate) struct Command(pub(crate) Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command({} bytes)", self.0.len())
    }
}

/// A command may hold a secret, so its bytes are never shown.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The bytes that the state machine returns when it applies a command. Empty for a log entry that
/// is not a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandResponse(pub(crate) Vec<u8>);
