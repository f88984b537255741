//! Chooses voters so that the quorum survives the loss of a rack. Pure: it uses no I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};

use super::seats::voter_ids;
use super::{Seating, is_healthy};
use crate::metrics::Metrics;
use crate::types::NodeId;

/// What the leader needs besides the [`Seating`] to spread the votes over racks.
#[derive(Clone, Debug, Default)]
pub struct Spreading {
    /// Whether the leader may take the vote of a healthy voter.
    pub moves_votes: bool,
    /// The nodes that are no brokers.
    pub controllers_only: BTreeSet<NodeId>,
    /// The nodes of [`Seating::promised`] that an operator has added. Their promise lasts while
    /// they vote.
    pub pinned: BTreeSet<NodeId>,
}

/// Adds `candidates` to `voters` until there are `count`, or no candidate is left. Each comes from
/// a rack that has the fewest voters so far. Among equals, the earlier candidate wins.
pub fn choose_voters(
    mut voters: BTreeSet<NodeId>,
    candidates: &[NodeId],
    count: usize,
    racks: &BTreeMap<NodeId, String>,
) -> BTreeSet<NodeId> {
    while voters.len() < count {
        let free = candidates.iter().filter(|node| !voters.contains(node));
        let Some(next) = free.min_by_key(|node| votes_beside(**node, &voters, racks)) else {
            break;
        };
        voters.insert(*next);
    }
    voters
}

/// The number of voters in the rack of `node`.
fn votes_beside(
    node: NodeId,
    voters: &BTreeSet<NodeId>,
    racks: &BTreeMap<NodeId, String>,
) -> usize {
    let rack = racks.get(&node);
    voters.iter().filter(|it| racks.get(it) == rack).count()
}

impl Spreading {
    /// Drops one of an even number of `voters`, unless only the leader and pinned voters are left.
    /// A silent voter goes first, and a controller-only node last.
    pub(super) fn without_spare_voter(
        &self,
        metrics: &Metrics,
        voters: &BTreeSet<NodeId>,
        racks: &BTreeMap<NodeId, String>,
    ) -> BTreeSet<NodeId> {
        let mut kept = voters.clone();
        kept.retain(|node| *node == metrics.node || self.pinned.contains(node));
        let all = Vec::from_iter(voters.clone());
        let mut healthy = all.clone();
        healthy.retain(|node| is_healthy(metrics, *node));
        let mut controllers = healthy.clone();
        controllers.retain(|node| self.controllers_only.contains(node));
        for candidates in [controllers, healthy, all] {
            kept = choose_voters(kept, &candidates, voters.len() - 1, racks);
        }
        kept
    }

    /// The voters after one vote has left the rack that holds their majority. Returns `None` unless
    /// such moves can end that majority.
    pub(super) fn after_next_move(
        &self,
        metrics: &Metrics,
        seating: &Seating,
    ) -> Option<BTreeSet<NodeId>> {
        let mut voters = voter_ids(metrics);
        let mut members = metrics.voters.keys().chain(metrics.observers.keys());
        let is_at_rest = voters.len() % 2 == 1
            && voters
                .iter()
                .all(|it| seating.is_ready_to_vote(metrics, *it))
            && seating.promised.is_subset(&voters)
            && members.all(|node| seating.racks.contains_key(node));
        if !self.moves_votes || !is_at_rest {
            return None;
        }
        let minority = voters.len() / 2;
        let racks = &seating.racks;
        let mut givers = Vec::from_iter(voters.clone());
        givers.retain(|node| votes_beside(*node, &voters, racks) > minority);
        givers.retain(|node| !self.pinned.contains(node));
        // A controller-only node has the fewest possible successors, so it chooses first.
        givers.sort_by_key(|node| (!self.controllers_only.contains(node), *node == metrics.node));
        let mut first = None;
        for giver in givers {
            let mut takers = seating.ready_observers(metrics);
            takers.retain(|node| votes_beside(*node, &voters, racks) < minority);
            if self.controllers_only.contains(&giver) {
                takers.retain(|node| self.controllers_only.contains(node));
            }
            let mut others = voters.clone();
            others.remove(&giver);
            let after = choose_voters(others, &takers, voters.len(), racks);
            if after.len() == voters.len() {
                voters = after;
                first.get_or_insert_with(|| voters.clone());
            }
            if votes_beside(giver, &voters, racks) <= minority {
                return first;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
