//! The numbers and identifiers of a quorum. Each has its own type, so that they cannot be mixed up.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl From<u64> for $name {
            fn from(raw: u64) -> Self {
                Self(raw)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The id of a voter or observer. A member is identified by this id together with its directory
    /// id.
    NodeId
}
number! {
    /// A Raft term. Each term has at most one leader (invariant Q2).
    Term
}
number! {
    /// The number of an entry in the replicated log, starting at 0.
    LogIndex
}

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 16]);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }
    };
}

uuid! {
    /// The cluster that a node belongs to.
    ClusterId
}
uuid! {
    /// The id of the directory that holds a node's log. A wiped disk gets a new id, so the quorum
    /// treats its node as a new member.
    DirectoryId
}

/// The data that the membership stores for each node id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The id of the directory that holds the node's log.
    pub directory: DirectoryId,
    /// The `host:port` of the node's quorum listener.
    pub address: String,
}

/// The destination of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's node id.
    pub id: NodeId,
    /// The peer's address and directory id.
    pub member: Member,
}

/// The current term and its leader, as far as this node knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The latest term this node has seen.
    pub term: Term,
    /// The leader of `term`, if known. A new leader's state machine may be outdated, so call
    /// `Raft::barrier` before reading the state.
    pub leader: Option<NodeId>,
}
