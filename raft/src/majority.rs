//! Determines whether a majority of the voters still answers the leader. Pure: it uses no I/O and
//! no clock.
//!
//! A leader that is cut off from the other nodes still considers itself the leader, because it
//! cannot learn of a newer term. Health reports therefore treat a leader as working only while a
//! majority of the voters keeps answering it.

use std::time::Duration;

use crate::metrics::Metrics;
use crate::types::NodeId;

/// How long a voter counts as reachable after its last response. This must exceed
/// `HEARTBEAT_PAUSE_DURATION`, the time for which a leader deliberately sends no heartbeats so that
/// another voter can be elected.
const VOTER_UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

/// If no majority of the voters has answered recently, returns the voters that have not. Otherwise
/// returns `None`.
///
/// `voters` pairs each voter's id with the time since its last answer: `None` if it has never
/// answered, and zero for the leader itself.
pub fn missing<Id>(voters: impl IntoIterator<Item = (Id, Option<Duration>)>) -> Option<Vec<Id>> {
    let (heard, silent): (Vec<_>, Vec<_>) = voters
        .into_iter()
        .partition(|(_, since)| since.is_some_and(|since| since < VOTER_UNREACHABLE_AFTER));
    (heard.len() <= silent.len()).then(|| silent.into_iter().map(|(id, _)| id).collect())
}

/// Formats the message that `leader` has lost its majority because the `silent` voters do not
/// answer.
pub fn describe(leader: impl std::fmt::Display, silent: &[impl ToString]) -> String {
    let silent: Vec<_> = silent.iter().map(ToString::to_string).collect();
    format!(
        "node {leader} has lost its majority, because it gets no answer from node {}. Start the nodes that are down, or \
         restore the network between them",
        silent.join(" and node ")
    )
}

impl Metrics {
    /// Returns the voters that do not answer, if this node considers itself the leader but has lost
    /// its majority.
    ///
    /// During a membership change, the leader needs a majority in both the old and the new voter
    /// set.
    pub fn lost_majority(&self) -> Option<Vec<NodeId>> {
        if self.leader != Some(self.node) {
            return None;
        }
        let since_answer = |voter: &NodeId| {
            if *voter == self.node {
                Some(Duration::ZERO)
            } else {
                self.replicas.get(voter)?.since_answer
            }
        };
        let mut sets = self.voter_sets.iter();
        sets.find_map(|set| missing(set.iter().map(|voter| (*voter, since_answer(voter)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing_voters(seconds: &[Option<u64>]) -> Option<Vec<i32>> {
        missing((1..).zip(seconds.iter().map(|since| since.map(Duration::from_secs))))
    }

    #[test]
    fn voters_are_reported_missing_unless_a_majority_answered_recently() {
        assert_eq!(missing_voters(&[Some(0)]), None);
        assert_eq!(missing_voters(&[Some(0), Some(2), None]), None);
        assert_eq!(missing_voters(&[Some(0), Some(3), None]), Some(vec![2, 3]));
        assert_eq!(missing_voters(&[Some(0), Some(60)]), Some(vec![2]));
    }
}
