//! The metadata of a node, apart from its quorum membership and its broker registration.

use rkyv::{Archive, Deserialize, Serialize};

/// A node's roles and voting status. No record is stored for the default case: a node that is
/// listed in `--peers`, is both broker and controller, and has `Seat::Automatic`.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Whether the node registers as a broker.
    pub is_broker: bool,
    /// Whether the node may vote in the quorum.
    pub is_controller: bool,
    /// Whether the node was added to a running cluster: with `--join`, or with a `--peers` list
    /// that names only other nodes.
    pub has_joined: bool,
    /// The rack of a node that is not a broker. A broker's rack is in its registration.
    pub rack: Option<String>,
    /// The lowest feature level that a controller-only node supports. It is 0 for a broker.
    pub feature_min: u16,
    /// The highest feature level that a controller-only node supports. It is 0 for a broker.
    pub feature_max: u16,
    /// Whether the node should be a voter.
    pub seat: Seat,
}

impl Default for NodeRecord {
    fn default() -> Self {
        Self {
            is_broker: true,
            is_controller: true,
            has_joined: false,
            rack: None,
            feature_min: 0,
            feature_max: 0,
            seat: Seat::Automatic,
        }
    }
}

/// Whether a node should be a voter in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Seat {
    /// The quorum's leader decides whether the node votes.
    Automatic,
    /// The node becomes a voter once it has caught up. The value then returns to `Automatic`.
    Promised,
    /// An operator has removed the node from the voters.
    Withdrawn,
    /// An operator has added the node to the voters. This is a promise that lasts until the node
    /// dies or leaves. Added in metadata format version 27.
    Pinned,
}

impl Seat {
    /// Whether a place among the voters is reserved for the node.
    pub const fn is_promised(self) -> bool {
        matches!(self, Self::Promised | Self::Pinned)
    }
}

impl NodeRecord {
    /// The record as it is stored at a feature level that has no [`Seat::Pinned`].
    pub fn without_pin(&self) -> Option<Self> {
        let mut record = self.clone();
        if record.seat != Seat::Pinned {
            return Some(record);
        }
        record.seat = Seat::Automatic;
        (record != Self::default()).then_some(record)
    }
}
