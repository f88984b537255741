//! Chooses which of the connections to the other nodes a request takes. Pure.
//!
//! Answers on one connection come in order, so a partition that waits for its followers delays the
//! requests behind it. Requests for the same partitions would wait anyway. They therefore share a
//! connection, and leave the others free.

use crate::metadata::{PartitionIndex, TopicId};

/// The connections to each other node.
const CONNECTIONS_MAX: usize = 8;
/// The requests that a connection to the quorum's port carries at once.
const IN_FLIGHT_MAX: usize = 16;

/// The partitions that a request writes.
pub(super) type Destination = (TopicId, Vec<PartitionIndex>);

#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) requests: usize,
    /// Whether the new request writes the same partitions as the one that took this connection when
    /// it was last idle.
    pub(super) has_same_destination: bool,
}

/// The index of the connection to take, or `None` for a new one.
pub(super) fn choose(loads: &[Load]) -> Option<usize> {
    debug_assert!(loads.len() <= CONNECTIONS_MAX, "too many connections");
    let is_fitting = |it: &Load| it.has_same_destination && it.requests < IN_FLIGHT_MAX;
    if let Some(index) = loads.iter().position(is_fitting) {
        return Some(index);
    }
    let least_used = (0..loads.len()).min_by_key(|&index| loads[index].requests);
    least_used.filter(|&index| loads[index].requests == 0 || loads.len() == CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Eight requests for one waiting partition took all connections, and delayed every other
    /// topic.
    #[test]
    fn requests_for_the_same_partitions_leave_the_other_connections_free() {
        let load = |requests, has_same_destination| Load {
            requests,
            has_same_destination,
        };
        let mut all_busy = vec![load(9, false); CONNECTIONS_MAX];
        all_busy[5].requests = 2;
        for (loads, expected) in [
            (vec![], None),
            (vec![load(0, false), load(8, true)], Some(1)),
            (vec![load(8, false), load(0, false)], Some(1)),
            (vec![load(1, false)], None),
            (vec![load(IN_FLIGHT_MAX, true)], None),
            (all_busy, Some(5)),
        ] {
            assert_eq!(choose(&loads), expected, "{loads:?}");
        }
    }
}
