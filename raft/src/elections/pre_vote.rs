//! Asks the voters before an election, so that a node that cannot win or is not needed does not raise the term.
//!
//! A pre-vote stores nothing, and safety does not depend on it. openraft 0.9 has no pre-vote of its own.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use tokio::task::JoinSet;

use crate::engine::{Engine, LogId, Membership, Vote};
use crate::network::Network;
use crate::node::Inner;
use crate::types::NodeId;

/// Whether a majority of the voters would vote for `node`, and its own vote has not changed meanwhile.
pub(super) async fn canvass(node: NodeId, engine: &Engine, network: &Network) -> bool {
    let metrics = engine.server_metrics().borrow().clone();
    let membership = metrics.membership_config.membership();
    let vote = Vote::new(metrics.vote.leader_id.term + 1, node);
    let last = engine.data_metrics().borrow().last_log;
    let mut answers = JoinSet::new();
    for voter in membership.voter_ids().filter(|voter| *voter != node) {
        if let Some(member) = membership.get_node(&voter).cloned() {
            let network = network.clone();
            answers.spawn(async move {
                network
                    .pre_vote(voter, &member, &vote, last)
                    .await
                    .then_some(voter)
            });
        }
    }
    let mut granted = BTreeSet::from([node]);
    while !is_majority(membership, |voter| granted.contains(&voter)) {
        let Some(answer) = answers.join_next().await else {
            return false;
        };
        granted.extend(answer.ok().flatten());
    }
    let own = engine.with_raft_state(|state| *state.vote_ref()).await;
    own == Ok(metrics.vote)
}

/// While the voters change, this takes a majority of both the old and the new ones.
fn is_majority(membership: &Membership, counts: impl Fn(NodeId) -> bool) -> bool {
    let mut sets = membership.get_joint_config().iter();
    sets.all(|set| set.iter().filter(|voter| counts(**voter)).count() > set.len() / 2)
}

impl Inner {
    /// Whether this node would vote for a candidate whose log ends with `last`.
    pub(crate) async fn would_vote(&self, last: Option<LogId>) -> bool {
        // The engine answers only between two writes, so an election that waits for this disk is not overtaken.
        let state = self
            .engine
            .with_raft_state(|state| (state.vote_ref().committed, state.vote_last_modified()));
        let Ok((has_leader, voted)) = state.await else {
            return false;
        };
        let mut lease = self.log.writes().last() * super::WRITES_PER_ELECTION;
        if has_leader {
            lease = lease.max(self.config.timing.lease);
        }
        voted.is_none_or(|at| at.elapsed() > lease)
            && !self.leads_a_majority()
            && self.standing().may_vote()
            && last >= self.engine.data_metrics().borrow().last_log
    }

    /// Whether this node leads, wants to go on, and has a majority that answers. openraft's lease does not cover the leader itself.
    pub(crate) fn leads_a_majority(&self) -> bool {
        let (me, metrics) = (self.config.node, self.engine.server_metrics());
        let metrics = metrics.borrow();
        let answers = |voter| {
            let last = self.network.contacts.last(voter);
            voter == me || last.is_some_and(|at| at.elapsed() < self.config.timing.lease)
        };
        let hands_over =
            self.proposing.try_read().is_err() || self.elections.is_aside.load(Ordering::Relaxed);
        metrics.current_leader == Some(me)
            && !hands_over
            && is_majority(metrics.membership_config.membership(), answers)
    }
}
