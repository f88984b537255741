//! The flow control between a follower and its leader (decision 0013).

/// The flow-control window: how much a follower allows its leader to send without an
/// acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// How many fetches may wait at the leader. If there are more, the oldest one is answered
    /// without waiting for records.
    pub fetch_count: u32,
    /// The leader starts no further response while this many bytes of records are in flight.
    pub bytes: u32,
    /// How many earlier fetches were still unanswered when the follower sent this one.
    pub in_flight: u32,
}
