//! The members of the quorum, as requests and health checks report them.

use std::time::Duration;

use ottla_metadata::{BrokerId, MetadataImage};
use ottla_raft::members::are_voters_chosen;
use ottla_raft::members::is_vote_due;
use ottla_raft::{Member, Metrics, NodeId};

/// A dedicated controller counts as running for this long after its last response to the Raft
/// leader.
pub(crate) const CONTROLLER_LIVENESS_TIMEOUT: Duration = Duration::from_secs(3);
/// While the quorum has fewer voters than this, an observer that is eligible to vote is expected to
/// become a voter.
const DESIRED_VOTERS_MIN: usize = 3;

/// Iterates over all members of the quorum: first the voters, then the observers.
pub(crate) fn voters_and_observers(quorum: &Metrics) -> impl Iterator<Item = (BrokerId, &Member)> {
    let members = quorum.voters.iter().chain(&quorum.observers);
    members
        .filter_map(|(node, member)| Some((BrokerId::from_wire(node.0.try_into().ok()?)?, member)))
}

pub(crate) fn voters(quorum: &Metrics) -> Vec<BrokerId> {
    let voters = voters_and_observers(quorum).take(quorum.voters.len());
    voters.map(|(id, _)| id).collect()
}

/// Whether a member is this node, or has recently answered this node as its leader.
pub(crate) fn has_answered(quorum: &Metrics, id: BrokerId) -> bool {
    let since = quorum
        .replicas
        .get(&node_id(id))
        .and_then(|it| it.since_answer);
    node_id(id) == quorum.node || since.is_some_and(|since| since < CONTROLLER_LIVENESS_TIMEOUT)
}

/// Converts a broker id to its Raft node id, which is the same number.
pub fn node_id(id: BrokerId) -> NodeId {
    NodeId(id.get().unsigned_abs().into())
}

/// The host and port of a member's quorum listener. Returns `None` for a standalone node, which has
/// no such listener.
pub(crate) fn quorum_endpoint(member: &Member) -> Option<(String, u16)> {
    let (host, port) = member.address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// Returns the running nodes that may be about to become voters. Until they have become voters,
/// stopping one of the current voters may cost the quorum its majority.
///
/// Only the Raft leader knows which controller-only nodes are running. Any other node considers
/// only itself and the unfenced brokers.
pub(crate) fn awaited_voters(quorum: &Metrics, image: &MetadataImage) -> Vec<BrokerId> {
    let votes = |id| {
        quorum
            .voter_sets
            .iter()
            .all(|set| set.contains(&node_id(id)))
    };
    let brokers = image.brokers().iter().filter(|one| !one.is_fenced);
    let others = image
        .nodes()
        .filter(|(id, node)| !node.is_broker && has_answered(quorum, *id));
    let running = brokers.map(|one| one.id).chain(others.map(|(id, _)| id));
    let mut awaited = Vec::new();
    let mut peers = Vec::new();
    for id in running.filter(|id| !votes(*id) && image.may_vote(*id)) {
        let node = image.node(id).cloned().unwrap_or_default();
        let is_being_added = quorum
            .voter_sets
            .last()
            .is_some_and(|set| set.contains(&node_id(id)));
        if is_being_added || node.seat.is_promised() || quorum.voters.len() < DESIRED_VOTERS_MIN {
            awaited.push(id);
        } else if !node.has_joined {
            peers.push(id);
        }
    }
    let has_joined = |node| {
        image
            .nodes()
            .any(|(id, it)| node_id(id) == node && it.has_joined)
    };
    let is_due =
        is_vote_due(quorum.voters.len(), peers.len()) && !are_voters_chosen(quorum, has_joined);
    if quorum.voter_sets.len() > 1 || is_due {
        awaited.append(&mut peers);
    }
    awaited
}
