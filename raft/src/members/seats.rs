//! Decides which members are voters, given the members' roles and racks and the operator's requests
//! (*orders*). Pure: it uses no I/O and no clock.
//!
//! Before the leader makes a node a voter, it can store a *promise* in the metadata. The promise
//! reserves a place among the voters for that node while the node catches up.
//!
//! - A voter that is dead or lacks the `controller` role stays a voter until another node can
//!   replace it in the same change.
//! - A *joined* node is one that is not listed in its own `--peers`. It becomes a voter if an
//!   operator orders that, if it replaces another voter, or if there are fewer than three voters.
//!   After a disk replacement, it regains its vote through a promise.
//! - An order is stored before it is carried out, so the next leader can finish it.
//! - A node that is losing its vote can be elected to finish that change. It then transfers the
//!   leadership.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Change, Leaving, Seen, Spreading, choose_voters, has_joint_majority, is_caught_up, is_healthy,
    next_change,
};
use crate::metrics::Metrics;
use crate::types::NodeId;

/// While the quorum has fewer voters than this, the leader automatically promotes an observer that
/// is ready to vote.
const AUTO_PROMOTION_TARGET_VOTERS: usize = 3;

/// What the leader needs to know about the nodes in order to choose the voters, in addition to the
/// Raft membership.
#[derive(Clone, Debug, Default)]
pub struct Seating {
    /// The nodes that must give up their vote or their membership, for example because they are
    /// being decommissioned.
    pub leaving: Leaving,
    /// The nodes that lack the `controller` role, and so are not eligible as voters.
    pub brokers_only: BTreeSet<NodeId>,
    /// The nodes that were added with `--join`. Such a node is not listed in its own `--peers`.
    pub joined: BTreeSet<NodeId>,
    /// The nodes for which a place among the voters is reserved. The leader promotes such a node as
    /// soon as it has caught up.
    pub promised: BTreeSet<NodeId>,
    /// Whether the cluster's feature level allows storing `promised` in the metadata.
    pub can_promise: bool,
    /// The nodes whose removal from the voters an operator has requested. The removal may still be
    /// pending.
    pub withdrawn: BTreeSet<NodeId>,
    /// The nodes that have been silent long enough to be replaced. This excludes a node that has
    /// come back with a new disk.
    pub dead: BTreeSet<NodeId>,
    /// The rack of each node that has one.
    pub racks: BTreeMap<NodeId, String>,
    /// The nodes that have got far enough in a start to show that they can run, or `None` if that
    /// is not known. No other observer is chosen as a voter, because it may be about to exit.
    pub started: Option<BTreeSet<NodeId>>,
}

/// The leader's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Change the membership.
    Change(Change),
    /// Reserve a place among the voters for a node, cancel such a reservation, or do both in one
    /// log entry. See [`Seating::promised`].
    Promise {
        /// The node whose pending promotion to voter is cancelled.
        from: Option<NodeId>,
        /// The node that is to become a voter once it has caught up.
        to: Option<NodeId>,
    },
    /// Transfer the leadership to this voter, because the current leader has lost its vote or is
    /// about to lose it.
    Transfer(NodeId),
}

impl Seating {
    /// Returns the leader's next action, or `None` if there is nothing to do now. `metrics` must
    /// come from the leader. `seen` lists the nodes that the leader can reach. If nothing else is
    /// due, the action may move a vote to another rack.
    pub fn next_step(
        &self,
        metrics: &Metrics,
        seen: &[Seen],
        spreading: &Spreading,
    ) -> Option<Step> {
        let own = || {
            self.plan_transfer_from_observer(metrics)
                .or_else(|| self.plan_voter_reservation_update(metrics, seen, &spreading.pinned))
                .or_else(|| self.plan_voter_removal(metrics))
                .or_else(|| self.plan_observer_promotion(metrics))
                .or_else(|| self.plan_voter_replacement(metrics))
        };
        let own = (metrics.voter_sets.len() == 1).then(own).flatten();
        let needed = own.or_else(|| {
            let mut leaving = self.leaving.clone();
            let is_chosen = are_voters_chosen(metrics, |node| self.joined.contains(&node));
            let is_fulfilled =
                |node| spreading.pinned.contains(node) && metrics.voters.contains_key(node);
            let is_held_back = |node: &&NodeId| {
                is_chosen
                    || self.joined.contains(node)
                    || !self.may_vote(**node)
                    || !self.has_started(**node)
                    || !self.promised.iter().all(is_fulfilled)
            };
            leaving
                .votes
                .extend(metrics.observers.keys().filter(is_held_back));
            next_change(metrics, seen, &leaving, &self.racks, spreading).map(Step::Change)
        });
        needed.or_else(|| {
            let after = spreading.after_next_move(metrics, self)?;
            self.plan_step_towards_voters(metrics, after)
        })
    }

    /// Chooses the next leader: the other voter with the longest log, among the voters that are
    /// healthy, caught up and allowed to remain voters. `metrics` must come from the current
    /// leader.
    pub fn successor(&self, metrics: &Metrics) -> Option<NodeId> {
        let others = metrics.voters.keys().copied();
        let fit =
            others.filter(|node| *node != metrics.node && self.is_ready_to_vote(metrics, *node));
        fit.max_by_key(|node| metrics.replicas.get(node).map(|replica| replica.log_end))
    }

    pub(super) fn may_be_controller(&self, node: NodeId) -> bool {
        self.leaving.may_vote(node) && !self.brokers_only.contains(&node)
    }

    pub(super) fn may_vote(&self, node: NodeId) -> bool {
        self.may_be_controller(node) && !self.withdrawn.contains(&node)
    }

    pub(super) fn is_ready_to_vote(&self, metrics: &Metrics, node: NodeId) -> bool {
        self.may_vote(node) && is_healthy(metrics, node) && is_caught_up(metrics, node)
    }

    fn has_started(&self, node: NodeId) -> bool {
        self.started.as_ref().is_none_or(|it| it.contains(&node))
    }

    /// The observers that could vote now and have no promise. Those of `--peers` come first.
    pub(super) fn ready_observers(&self, metrics: &Metrics) -> Vec<NodeId> {
        let mut ready: Vec<_> = metrics.observers.keys().copied().collect();
        ready.retain(|node| self.is_ready_to_vote(metrics, *node) && !self.promised.contains(node));
        ready.retain(|node| self.has_started(*node));
        ready.sort_by_key(|node| self.joined.contains(node));
        ready
    }

    /// Chooses an observer to add to `voters`, preferring the rack that has the fewest voters.
    fn best_observer_to_promote(
        &self,
        metrics: &Metrics,
        voters: &BTreeSet<NodeId>,
    ) -> Option<NodeId> {
        let ready = self.ready_observers(metrics);
        let after = choose_voters(voters.clone(), &ready, voters.len() + 1, &self.racks);
        after.difference(voters).next().copied()
    }

    /// Plans a transfer of the leadership if the leader is not a voter.
    fn plan_transfer_from_observer(&self, metrics: &Metrics) -> Option<Step> {
        if metrics.voters.contains_key(&metrics.node) {
            return None;
        }
        self.successor(metrics).map(Step::Transfer)
    }

    /// Returns the next update of `promised`, the nodes with a reserved place among the voters:
    ///
    /// - A reservation ends once its node is a healthy voter, and the membership lists the node's
    ///   current disk. That of a `pinned` voter ends once the node is dead or may not vote.
    /// - If a non-voter with a reservation is dead or may not vote, the reservation passes to a
    ///   suitable observer, or ends if there is none.
    /// - A voter whose disk was replaced must be removed and added again. It gets a reservation if
    ///   it might otherwise not regain its vote. It gets none if the feature level is too low
    ///   (`can_promise`), or if an operator has requested its removal (`withdrawn`).
    fn plan_voter_reservation_update(
        &self,
        metrics: &Metrics,
        seen: &[Seen],
        pinned: &BTreeSet<NodeId>,
    ) -> Option<Step> {
        let has_new_disk = |node: NodeId| {
            let voter = metrics.voters.get(&node);
            let mut seen = seen.iter().filter(|seen| seen.node == node);
            seen.any(|seen| voter.is_some_and(|voter| voter.directory != seen.member.directory))
        };
        for &node in &self.promised {
            let from = Some(node);
            let is_unfit = self.dead.contains(&node) || !self.may_vote(node);
            if metrics.voters.contains_key(&node) {
                let has_ended = if pinned.contains(&node) {
                    is_unfit
                } else {
                    is_healthy(metrics, node) && !has_new_disk(node)
                };
                if has_ended {
                    return Some(Step::Promise { from, to: None });
                }
            } else if is_unfit {
                let to = self.best_observer_to_promote(metrics, &voter_ids(metrics));
                return Some(Step::Promise { from, to });
            }
        }
        // A voter whose disk was replaced is removed, and normally needs a reservation to become a
        // voter again. It needs none if the number of voters is odd and all nodes are listed in
        // `--peers`, because `next_change` then restores the odd number by itself.
        if !self.can_promise || (self.joined.is_empty() && metrics.voters.len() % 2 == 1) {
            return None;
        }
        let mut replaced = metrics
            .voters
            .keys()
            .copied()
            .filter(|node| has_new_disk(*node));
        let to =
            replaced.find(|node| !self.promised.contains(node) && !self.withdrawn.contains(node));
        to.map(|_| Step::Promise { from: None, to })
    }

    fn plan_voter_removal(&self, metrics: &Metrics) -> Option<Step> {
        self.withdrawn.iter().find_map(|node| {
            let mut after = voter_ids(metrics);
            after
                .remove(node)
                .then(|| self.plan_step_towards_voters(metrics, after))?
        })
    }

    fn plan_observer_promotion(&self, metrics: &Metrics) -> Option<Step> {
        let mut after = voter_ids(metrics);
        let mut waiting = self.promised.difference(&after).copied();
        let promised = waiting.find(|node| self.is_ready_to_vote(metrics, *node));
        let is_short = after.union(&self.promised).count() < AUTO_PROMOTION_TARGET_VOTERS;
        let needed = || {
            self.best_observer_to_promote(metrics, &after)
                .filter(|_| is_short)
        };
        let node = promised.or_else(needed)?;
        after.insert(node);
        has_joint_majority(metrics, &after).then_some(Step::Change(Change::Voters(after)))
    }

    fn plan_voter_replacement(&self, metrics: &Metrics) -> Option<Step> {
        // Replace a decommissioned voter only if the number of voters is odd. If it is even,
        // removing that voter leaves the odd number that the quorum should have.
        let is_odd = metrics.voters.len() % 2 == 1;
        let is_unfit = |node: &&NodeId| {
            self.dead.contains(node)
                || self.brokers_only.contains(node)
                || (is_odd && !self.leaving.may_vote(**node))
        };
        metrics.voters.keys().filter(is_unfit).find_map(|node| {
            // Do not replace a voter that is still in `promised`, the nodes with a reserved place
            // among the voters. Once it is no longer a voter, its reservation would pass to an
            // observer, and the quorum would gain two voters for one. If the voter is dead, cancel
            // its reservation now, so that a later step can replace it.
            if self.promised.contains(node) {
                let from = Some(*node);
                return self
                    .dead
                    .contains(node)
                    .then_some(Step::Promise { from, to: None });
            }
            let mut after = voter_ids(metrics);
            after.remove(node);
            after.insert(self.best_observer_to_promote(metrics, &after)?);
            self.plan_step_towards_voters(metrics, after)
        })
    }

    /// Plans the change to the voters `after`, or first a transfer of the leadership if the leader
    /// is not one of them.
    fn plan_step_towards_voters(&self, metrics: &Metrics, after: BTreeSet<NodeId>) -> Option<Step> {
        if !has_joint_majority(metrics, &after) {
            None
        } else if after.contains(&metrics.node) {
            Some(Step::Change(Change::FewerVotes(after)))
        } else {
            self.successor(metrics).map(Step::Transfer)
        }
    }
}

/// Whether an operator is assumed to choose the voters by hand: there are at least three, and at
/// least one was added with `--join`.
///
/// Normally the leader promotes nodes from `--peers` to make the number of voters odd. If this
/// returns true it does not, because it would interfere with an operator who adds one voter and
/// then removes another.
pub fn are_voters_chosen(metrics: &Metrics, has_joined: impl Fn(NodeId) -> bool) -> bool {
    metrics.voters.len() >= AUTO_PROMOTION_TARGET_VOTERS
        && metrics.voters.keys().copied().any(has_joined)
}

pub(super) fn voter_ids(metrics: &Metrics) -> BTreeSet<NodeId> {
    metrics.voters.keys().copied().collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::tests::{leader_metrics, mark_unresponsive, reachable_node_with_disk};
    use super::*;

    pub(crate) fn node_ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Builds a cluster of `count` healthy nodes, led by node 1. The first `voter_count` nodes are
    /// voters. The other nodes are observers that were added with `--join`.
    pub(crate) fn healthy_cluster(voter_count: u64, count: u8) -> (Metrics, Seating) {
        let mut metrics = leader_metrics(count);
        metrics.observers = metrics.voters.split_off(&NodeId(voter_count + 1));
        metrics.voter_sets = vec![voter_ids(&metrics)];
        let seating = Seating {
            joined: metrics.observers.keys().copied().collect(),
            can_promise: true,
            ..Seating::default()
        };
        (metrics, seating)
    }

    #[test]
    fn joined_nodes_are_promoted_automatically_only_below_three_voters() {
        let (metrics, seating) = healthy_cluster(3, 7);
        assert_eq!(
            seating.next_step(
                &metrics,
                &[
                    reachable_node_with_disk(4, 4),
                    reachable_node_with_disk(5, 5)
                ],
                &Spreading::default()
            ),
            None
        );
        let (metrics, mut seating) = healthy_cluster(2, 5);
        (seating.brokers_only, seating.withdrawn) = (node_ids(&[3]), node_ids(&[4]));
        let promoted = Step::Change(Change::Voters(node_ids(&[1, 2, 5])));
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(promoted)
        );
    }

    /// Regression: a leader with `--join` polls no `--peers`, so it never promoted a founder.
    #[test]
    fn a_ready_founder_becomes_the_third_voter_unless_an_operator_removed_it() {
        let (mut metrics, mut seating) = healthy_cluster(2, 4);
        seating.joined = node_ids(&[1]);
        seating.withdrawn = node_ids(&[3]);
        let promoted = Step::Change(Change::Voters(node_ids(&[1, 2, 4])));
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(promoted)
        );
        mark_unresponsive(&mut metrics, 4);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            None
        );
    }

    #[test]
    fn a_leader_without_a_vote_transfers_the_leadership() {
        let (mut metrics, seating) = healthy_cluster(3, 4);
        metrics.node = NodeId(4);
        mark_unresponsive(&mut metrics, 3);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(Step::Transfer(NodeId(2)))
        );
    }

    #[test]
    fn a_dead_voter_is_replaced_by_an_observer_in_the_rack_with_the_fewest_voters() {
        let (mut metrics, mut seating) = healthy_cluster(5, 7);
        let racks = ["a", "b", "a", "c", "b", "a", "c"].map(str::to_owned);
        seating.racks = (1..).map(NodeId).zip(racks).collect();
        mark_unresponsive(&mut metrics, 4);
        mark_unresponsive(&mut metrics, 5);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            None
        );
        seating.dead = node_ids(&[4, 5]);
        let replaced = Step::Change(Change::FewerVotes(node_ids(&[1, 2, 3, 5, 7])));
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(replaced)
        );
        seating.brokers_only = node_ids(&[6, 7]);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            None
        );
    }

    #[test]
    fn a_leader_transfers_leadership_before_it_is_demoted() {
        let (mut metrics, mut seating) = healthy_cluster(4, 4);
        mark_unresponsive(&mut metrics, 4);
        seating.withdrawn = node_ids(&[1]);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(Step::Transfer(NodeId(3)))
        );
    }

    #[test]
    fn the_place_of_a_voter_with_a_new_disk_is_reserved_until_the_node_is_dead() {
        let (metrics, mut seating) = healthy_cluster(3, 4);
        let from = None;
        let to = Some(NodeId(3));
        assert_eq!(
            seating.next_step(
                &metrics,
                &[reachable_node_with_disk(3, 9)],
                &Spreading::default()
            ),
            Some(Step::Promise { from, to })
        );
        seating.promised = node_ids(&[3]);
        let (mut metrics, _) = healthy_cluster(2, 4);
        mark_unresponsive(&mut metrics, 3);
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            None
        );
        seating.dead = node_ids(&[3]);
        let from = to;
        let to = Some(NodeId(4));
        assert_eq!(
            seating.next_step(&metrics, &[], &Spreading::default()),
            Some(Step::Promise { from, to })
        );
    }
}
