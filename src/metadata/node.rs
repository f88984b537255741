//! What the cluster knows about a node besides its membership and its registration as a broker.

use rkyv::{Archive, Deserialize, Serialize};

/// The roles of a node and its claim to a vote. A node that is in `--peers`, has both roles and has an automatic seat needs no record.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Whether it registers as a broker.
    pub is_broker: bool,
    /// Whether it may vote.
    pub is_controller: bool,
    /// Whether it entered a running cluster without being in its own `--peers`.
    pub has_joined: bool,
    /// The rack of a node that is not a broker. A broker's rack is in its registration.
    pub rack: Option<String>,
    /// The lowest feature level of a node that is not a broker, or 0.
    pub feature_min: u16,
    /// The highest feature level of a node that is not a broker, or 0.
    pub feature_max: u16,
    /// Whether it is to have a vote.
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

/// Whether a node is to have a vote in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Seat {
    /// The leader decides.
    Automatic,
    /// It gets a vote once it has caught up. Its seat is then automatic again.
    Promised,
    /// An operator has removed it from the voters.
    Withdrawn,
}
