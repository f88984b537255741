//! Decides the next membership change. The leader compares the stored membership with the nodes
//! that answer, and with the directory ids that they report. Pure: it uses no I/O and no clock.
//!
//! - A voter is identified by its node id *and its directory id*. When a disk is replaced, the
//!   leader removes the old voter, adds the node as an observer, and promotes it once it has caught
//!   up.
//! - The leader makes one change at a time. It removes a replaced voter only if the other voters
//!   that answer are a majority of all voters. Otherwise the change could not be committed, and
//!   would block all later entries.
//! - A change that a previous leader left unfinished is completed first. Until then, commits need a
//!   majority of both the old and the new voters, although the list of voters may look final.
//! - The stored membership takes precedence over `--peers`, which supplies addresses. No member is
//!   removed for being absent from `--peers`.
//! - With three or more voters, the leader aims for an odd number of voters. Four voters tolerate
//!   only one failure, like three, but each commit needs one more acknowledgement.
//!
//! This file has the rules for the nodes listed in `--peers`. [`Seating`] adds the rules for node
//! roles, for nodes that joined later, for dead voters and for operators' requests.

mod orders;
mod racks;
mod seats;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::metrics::Metrics;
use crate::types::{Member, NodeId};

pub use orders::{Order, OrderError};
pub use racks::{Spreading, choose_voters};
pub use seats::{Seating, Step, are_voters_chosen};

/// A member that has not answered for this long does not count as healthy.
const UNRESPONSIVE_MEMBER_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of entries by which an observer may lag behind the leader and still be
/// promoted to voter.
const PROMOTION_LAG_MAX: u64 = 100;

/// A node that is currently reachable, with the directory id and the address that the node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The id that the node reported.
    pub node: NodeId,
    /// The node's directory id and quorum address.
    pub member: Member,
}

/// The nodes that must stop being voters or leave the quorum, whether or not they are reachable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaving {
    /// The nodes that must not vote, but remain observers.
    pub votes: BTreeSet<NodeId>,
    /// The nodes that must leave the membership altogether.
    pub members: BTreeSet<NodeId>,
    /// The nodes of `votes` that run and still have replicas to give away. Such a node keeps its
    /// vote if the quorum would tolerate fewer failures without it.
    pub still_moving: BTreeSet<NodeId>,
}

impl Leaving {
    fn may_vote(&self, node: NodeId) -> bool {
        !self.votes.contains(&node) && !self.members.contains(&node)
    }
}

/// Whether the leader will promote any of the `waiting_count` running nodes that are waiting to
/// become voters. If `voter_count` is odd and at least three, two nodes must be waiting, because
/// promoting only one would make the number even.
pub fn is_vote_due(voter_count: usize, waiting_count: usize) -> bool {
    waiting_count > usize::from(voter_count > 2 && voter_count % 2 == 1)
}

/// The next change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a node as an observer.
    AddLearner(Seen),
    /// Removes an observer whose disk was replaced, so that it can be added again with its new
    /// directory id.
    RemoveLearner(NodeId),
    /// Removes an observer that is leaving the quorum.
    Dismiss(NodeId),
    /// Sets the voters. Former voters that are not in the set leave the membership.
    Voters(BTreeSet<NodeId>),
    /// Sets the voters. Former voters that are not in the set become observers.
    FewerVotes(BTreeSet<NodeId>),
    /// Changes a member's address and keeps its directory id.
    Address(NodeId, String),
}

/// Returns the next membership change, or `None` if no change is both needed and safe now.
/// `metrics` must come from the leader. `seen` lists the reachable nodes of the cluster.
pub fn next_change(
    metrics: &Metrics,
    seen: &[Seen],
    leaving: &Leaving,
    racks: &BTreeMap<NodeId, String>,
    spreading: &Spreading,
) -> Option<Change> {
    if let [_, .., after] = &metrics.voter_sets[..] {
        // Two voter sets (joint consensus) mean that a membership change is unfinished, so finish
        // it.
        return Some(Change::FewerVotes(after.clone()));
    }
    let mut observers = metrics.observers.keys();
    if let Some(node) = observers.find(|node| leaving.members.contains(node)) {
        return Some(Change::Dismiss(*node));
    }
    plan_demotion_of_leaving_voters(metrics, seen, leaving, racks, spreading).or_else(|| {
        seen.iter()
            .find_map(|one| next_change_for_node(metrics, one, seen, leaving, racks))
    })
}

/// Returns the change that demotes the voters in `leaving`. To keep the number of voters odd, it
/// may promote or demote one more node. Returns `None` if no voter has to leave yet, if the leader
/// itself is leaving, or if too few voters are healthy to commit the change.
fn plan_demotion_of_leaving_voters(
    metrics: &Metrics,
    seen: &[Seen],
    leaving: &Leaving,
    racks: &BTreeMap<NodeId, String>,
    spreading: &Spreading,
) -> Option<Change> {
    let voters = || metrics.voters.keys().copied();
    let mut after: BTreeSet<_> = voters().filter(|node| leaving.may_vote(*node)).collect();
    if after.len() == metrics.voters.len() || !after.contains(&metrics.node) {
        return None;
    }
    if after.len() % 2 == 0 {
        let ready = promotable_observers(metrics, seen, leaving);
        let count = after.len() + 1;
        after = choose_voters(after, &ready, count, racks);
    }
    let mut lingering = Vec::from_iter(voters());
    lingering.retain(|node| leaving.still_moving.contains(node) && !after.contains(node));
    // A voter that makes the number even only adds a node that can fail.
    let possible = (after.len() + lingering.len()).min(metrics.voters.len());
    let odd = possible - usize::from(possible % 2 == 0);
    after = choose_voters(after, &lingering, odd, racks);
    if after.len() % 2 == 0 && after.len() > 2 {
        after = spreading.without_spare_voter(metrics, &after, racks);
    }
    let is_change = !after.iter().copied().eq(voters());
    (is_change && has_joint_majority(metrics, &after)).then_some(Change::FewerVotes(after))
}

/// Whether a majority of the current voters has responded recently, and also a majority of `after`,
/// the voters after a proposed change.
fn has_joint_majority(metrics: &Metrics, after: &BTreeSet<NodeId>) -> bool {
    let healthy = |set: &BTreeSet<NodeId>| {
        set.iter()
            .filter(|node| is_healthy(metrics, **node))
            .count()
    };
    let before = metrics.voters.keys().copied().collect();
    [&before, after]
        .iter()
        .all(|set| healthy(set) > set.len() / 2)
}

fn promotable_observers(metrics: &Metrics, seen: &[Seen], leaving: &Leaving) -> Vec<NodeId> {
    let has_same_disk = |seen: &&Seen| {
        let known = metrics.observers.get(&seen.node);
        known.is_some_and(|known| known.directory == seen.member.directory)
    };
    let nodes = seen.iter().filter(has_same_disk).map(|seen| seen.node);
    let ready = nodes.filter(|node| leaving.may_vote(*node) && is_caught_up(metrics, *node));
    Vec::from_iter(ready.collect::<BTreeSet<_>>())
}

fn next_change_for_node(
    metrics: &Metrics,
    seen: &Seen,
    all: &[Seen],
    leaving: &Leaving,
    racks: &BTreeMap<NodeId, String>,
) -> Option<Change> {
    debug_assert!(all.contains(seen));
    let node = seen.node;
    let has_same_disk = |known: &Member| known.directory == seen.member.directory;
    let known = metrics.voters.get(&node);
    let known = known.or_else(|| metrics.observers.get(&node));
    // A node may answer at two addresses. Keep its stored address as long as the node still answers
    // there.
    let is_known_there = |known: &Member| {
        let mut of_node = all.iter().filter(|other| other.node == node);
        of_node.any(|other| other.member == *known)
    };
    if known.is_some_and(|known| has_same_disk(known) && !is_known_there(known)) {
        return Some(Change::Address(node, seen.member.address.clone()));
    }
    if let Some(voter) = metrics.voters.get(&node) {
        let is_replaced = !has_same_disk(voter) && node != metrics.node;
        return (is_replaced && has_healthy_majority_without(metrics, node)).then(|| {
            let others = metrics.voters.keys().filter(|voter| **voter != node);
            Change::Voters(others.copied().collect())
        });
    }
    match metrics.observers.get(&node) {
        None if leaving.members.contains(&node) => None,
        None => Some(Change::AddLearner(seen.clone())),
        Some(observer) if !has_same_disk(observer) => Some(Change::RemoveLearner(node)),
        Some(_) => {
            let ready = promotable_observers(metrics, all, leaving);
            let is_odd = metrics.voters.len() % 2 == 1;
            let needed = if is_odd && metrics.voters.len() > 2 {
                2
            } else {
                1
            };
            let count = metrics.voters.len() + needed;
            let after = choose_voters(seats::voter_ids(metrics), &ready, count, racks);
            (after.len() == count).then_some(Change::Voters(after))
        }
    }
}

fn is_healthy(metrics: &Metrics, node: NodeId) -> bool {
    let replica = metrics.replicas.get(&node);
    let since = replica.and_then(|replica| replica.since_answer);
    since.is_some_and(|since| since < UNRESPONSIVE_MEMBER_TIMEOUT)
}

/// Whether the healthy voters other than `node` are a majority of all voters.
fn has_healthy_majority_without(metrics: &Metrics, node: NodeId) -> bool {
    debug_assert!(metrics.voters.contains_key(&node));
    let others = metrics.voters.keys().filter(|voter| **voter != node);
    let healthy = others.filter(|voter| is_healthy(metrics, **voter));
    healthy.count() > metrics.voters.len() / 2
}

/// Whether `node` lags by at most `PROMOTION_LAG_MAX` entries and has the latest membership entry.
/// Without that entry, the node might not know that it is a member, and would refuse to vote.
fn is_caught_up(metrics: &Metrics, node: NodeId) -> bool {
    let end = metrics
        .replicas
        .get(&node)
        .and_then(|replica| replica.log_end);
    end.is_some_and(|end| {
        Some(end) > metrics.membership_at
            && end.0.saturating_add(PROMOTION_LAG_MAX) >= metrics.log_end.0
    })
}

/// Formats the log message for `change`, which the leader with these `metrics` is about to make.
pub fn describe_next(change: &Change, metrics: &Metrics) -> String {
    describe(change, &metrics.voters)
}

/// Formats a log message that describes `change`. `voters` are the voters before the change.
pub(crate) fn describe(change: &Change, voters: &BTreeMap<NodeId, Member>) -> String {
    match change {
        Change::AddLearner(seen) => format!("node {} joins the quorum as an observer", seen.node),
        Change::RemoveLearner(node) => {
            format!("node {node} has a new disk, so it rejoins the quorum as a new observer")
        }
        Change::Dismiss(node) => format!("node {node} is no longer a member of the quorum"),
        Change::Address(node, address) => {
            format!("node {node} is at a new quorum address, {address}")
        }
        Change::FewerVotes(after) => {
            let after: Vec<_> = after.iter().map(ToString::to_string).collect();
            format!("the voters are nodes {} from now on", after.join(", "))
        }
        Change::Voters(after) => {
            let joins = after.iter().find(|node| !voters.contains_key(node));
            let leaves = voters.keys().find(|node| !after.contains(node));
            match (joins, leaves) {
                (Some(node), _) => format!("node {node} has caught up and becomes a voter"),
                (None, Some(node)) => {
                    format!(
                        "node {node} has a new disk, so it is removed from the voters until it has caught up"
                    )
                }
                (None, None) => "completed an interrupted change of the voters".to_owned(),
            }
        }
    }
}

/// Explains why this node has no leader: too few voters are available, or the node has not been
/// admitted to the quorum. Returns `None` if neither is the case. `seen` lists the nodes that
/// answer, including the local node.
pub fn describe_missing(metrics: &Metrics, seen: &[Seen]) -> Option<String> {
    let voters = &metrics.voters;
    if voters.is_empty() {
        return Some(
            "this node's disk is new to the quorum, and no leader has admitted the node yet. To elect a leader, a \
             majority of the voters must run with their original data. Below feature level 9, --peers of every node must \
             also name this node. If this node has run before, check that --data (log.dirs) names the directories of its last \
             run. If it was decommissioned, run `ottla broker recommission`"
                .to_owned(),
        );
    }
    metrics
        .voter_sets
        .iter()
        .find_map(|set| explain_missing_majority(set, voters, seen))
}

/// Explains which voters of `set` are unreachable or have lost their disk. Returns `None` if the
/// available voters are a majority of `set`.
fn explain_missing_majority(
    set: &BTreeSet<NodeId>,
    voters: &BTreeMap<NodeId, Member>,
    seen: &[Seen],
) -> Option<String> {
    let voters = voters.iter().filter(|(node, _)| set.contains(node));
    let missing = voters.filter_map(|(node, voter)| {
        let answer = seen.iter().find(|seen| seen.node == *node);
        match answer.map(|answer| answer.member.directory == voter.directory) {
            Some(true) => None,
            Some(false) => Some(format!(
                "node {node} runs with another data directory, or an emptied one"
            )),
            None => Some(format!("node {node} does not answer")),
        }
    });
    let missing: Vec<_> = missing.collect();
    let needed = set.len() / 2 + 1;
    (set.len() - missing.len() < needed).then(|| {
        format!(
            "the quorum has no leader: {needed} of its {} voters must run with the data that they last voted with, but {}. \
             Start the nodes that are down, and check the network between the nodes. If a node has lately run with another \
             --data (log.dirs), even by mistake, start it with that again, because the newest records are there",
            set.len(),
            missing.join("; ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Replica;
    use crate::types::{DirectoryId, LogIndex, Term};

    const JUST_NOW: Option<Duration> = Some(Duration::ZERO);

    pub(super) fn member_with_disk(number: u8) -> Member {
        Member {
            directory: DirectoryId([number; 16]),
            address: format!("h{number}:9093"),
        }
    }

    pub(super) fn reachable_node_with_disk(node: u64, number: u8) -> Seen {
        Seen {
            node: NodeId(node),
            member: member_with_disk(number),
        }
    }

    /// Returns the metrics of node 1 as the leader of voters 1 to `count`. All are healthy and
    /// caught up, and node n has disk n.
    pub(super) fn leader_metrics(count: u8) -> Metrics {
        let nodes = || (1..=count).map(|node| NodeId(u64::from(node)));
        let replica = Replica {
            log_end: Some(LogIndex(1000)),
            since_answer: JUST_NOW,
            since_caught_up: JUST_NOW,
        };
        Metrics {
            node: NodeId(1),
            term: Term(1),
            leader: Some(NodeId(1)),
            log_end: LogIndex(1000),
            high_watermark: LogIndex(1000),
            applied: Some(LogIndex(999)),
            snapshot: None,
            purged: None,
            voters: nodes().zip((1..=count).map(member_with_disk)).collect(),
            voter_sets: vec![nodes().collect()],
            observers: BTreeMap::new(),
            membership_at: Some(LogIndex(0)),
            replicas: nodes().map(|node| (node, replica)).collect(),
            is_disk_full: false,
        }
    }

    /// Returns the next change when no node is leaving.
    fn next_change_with_none_leaving(metrics: &Metrics, seen: &[Seen]) -> Option<Change> {
        next_change(
            metrics,
            seen,
            &Leaving::default(),
            &BTreeMap::new(),
            &Spreading::default(),
        )
    }

    pub(super) fn mark_unresponsive(metrics: &mut Metrics, node: u64) {
        let replica = metrics.replicas.get_mut(&NodeId(node)).unwrap();
        replica.since_answer = Some(UNRESPONSIVE_MEMBER_TIMEOUT);
    }

    fn change_to_voters(nodes: &[u64]) -> Change {
        Change::Voters(nodes.iter().copied().map(NodeId).collect())
    }

    #[test]
    fn the_membership_is_unchanged_while_no_directory_id_changes() {
        let all = [
            reachable_node_with_disk(1, 1),
            reachable_node_with_disk(2, 2),
            reachable_node_with_disk(3, 3),
        ];
        assert_eq!(
            next_change_with_none_leaving(&leader_metrics(3), &all),
            None
        );
        // Nodes that do not answer cause no change either.
        assert_eq!(
            next_change_with_none_leaving(&leader_metrics(3), &all[..1]),
            None
        );
    }

    #[test]
    fn a_voter_with_a_new_disk_is_removed_then_rejoins_and_is_promoted() {
        let wiped = [reachable_node_with_disk(3, 9)];
        let mut metrics = leader_metrics(3);
        mark_unresponsive(&mut metrics, 3);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &wiped),
            Some(change_to_voters(&[1, 2]))
        );
        metrics.voters.remove(&NodeId(3));
        metrics.replicas.remove(&NodeId(3));
        let add = Some(Change::AddLearner(wiped[0].clone()));
        assert_eq!(next_change_with_none_leaving(&metrics, &wiped), add);
        metrics.observers.insert(NodeId(3), member_with_disk(9));
        assert_eq!(
            next_change_with_none_leaving(&metrics, &wiped),
            None,
            "it has nothing yet"
        );
        let behind = Replica {
            log_end: Some(LogIndex(1000 - PROMOTION_LAG_MAX - 1)),
            ..Replica::default()
        };
        metrics.replicas.insert(NodeId(3), behind);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &wiped),
            None,
            "it is too far behind"
        );
        let near = Replica {
            log_end: Some(LogIndex(1000 - PROMOTION_LAG_MAX)),
            ..Replica::default()
        };
        metrics.replicas.insert(NodeId(3), near);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &wiped),
            Some(change_to_voters(&[1, 2, 3]))
        );
        metrics.membership_at = near.log_end;
        let none = next_change_with_none_leaving(&metrics, &wiped);
        assert_eq!(none, None, "it does not know yet that it may vote");
        // Node 3 loses its disk again before it is promoted to voter. It now reports another disk,
        // 8, so its observer entry is removed.
        let again = Some(Change::RemoveLearner(NodeId(3)));
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(3, 8)]),
            again
        );
    }

    #[test]
    fn a_wiped_voter_is_removed_only_if_the_other_healthy_voters_are_a_majority() {
        let mut metrics = leader_metrics(3);
        mark_unresponsive(&mut metrics, 2);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(3, 9)]),
            None
        );
        // Voter 2 of two has a new disk. It is not removed, because the other voter alone is not a
        // majority.
        assert_eq!(
            next_change_with_none_leaving(&leader_metrics(2), &[reachable_node_with_disk(2, 9)]),
            None
        );
        let mut metrics = leader_metrics(5);
        mark_unresponsive(&mut metrics, 4);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(5, 9)]),
            Some(change_to_voters(&[1, 2, 3, 4]))
        );
        mark_unresponsive(&mut metrics, 3);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(5, 9)]),
            None
        );
    }

    #[test]
    fn missing_voters_are_reported_with_the_reason() {
        let metrics = leader_metrics(3);
        assert_eq!(
            describe_missing(
                &metrics,
                &[
                    reachable_node_with_disk(1, 1),
                    reachable_node_with_disk(2, 2),
                    reachable_node_with_disk(3, 9)
                ]
            ),
            None,
            "two are enough, and will find each other"
        );
        let said = describe_missing(
            &metrics,
            &[
                reachable_node_with_disk(3, 3),
                reachable_node_with_disk(1, 9),
            ],
        )
        .unwrap();
        assert!(said.contains("2 of its 3 voters"), "{said}");
        let missing =
            "node 1 runs with another data directory, or an emptied one; node 2 does not answer.";
        assert!(said.contains("another --data (log.dirs)"), "{said}");
        assert!(said.contains(missing), "{said}");
        // A node with a wiped disk knows no voters.
        let wiped =
            describe_missing(&leader_metrics(0), &[reachable_node_with_disk(3, 9)]).unwrap();
        assert!(wiped.contains("new to the quorum"), "{wiped}");
    }

    #[test]
    fn the_address_of_a_moved_voter_or_learner_is_updated() {
        let moved = |number| {
            let mut seen = reachable_node_with_disk(u64::from(number), number);
            seen.member.address = "elsewhere:9093".to_owned();
            seen
        };
        let mut metrics = leader_metrics(3);
        metrics.observers.insert(NodeId(4), member_with_disk(4));
        for number in [1, 3, 4] {
            let node = NodeId(u64::from(number));
            let change = Change::Address(node, "elsewhere:9093".to_owned());
            assert_eq!(
                next_change_with_none_leaving(&metrics, &[moved(number)]),
                Some(change)
            );
        }
        let both = [moved(3), reachable_node_with_disk(3, 3)];
        assert_eq!(
            next_change_with_none_leaving(&metrics, &both),
            None,
            "it has two names"
        );
        // If the directory has changed as well as the address, the node counts as a different
        // voter.
        let mut other = moved(3);
        other.member.directory = DirectoryId([9; 16]);
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[other]),
            Some(change_to_voters(&[1, 2]))
        );
    }

    /// Regression: the leader died halfway through promoting node 3, and the next leader never
    /// finished the change. Commits thus kept needing a majority of the old voters too, which were
    /// only nodes 1 and 2. Losing either node stopped the quorum, and no log message explained why.
    #[test]
    fn an_interrupted_membership_change_is_completed_first() {
        let mut metrics = leader_metrics(3);
        let sets = [&[1, 2][..], &[1, 2, 3]].map(|set| set.iter().copied().map(NodeId).collect());
        metrics.voter_sets = sets.into();
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(3, 9)]),
            Some(demotion_of_all_except(&[1, 2, 3]))
        );
        metrics.node = NodeId(4);
        let ended = next_change_with_none_leaving(&metrics, &[]);
        assert_eq!(
            ended,
            Some(demotion_of_all_except(&[1, 2, 3])),
            "a leader that loses its vote stays a member"
        );
        let said = describe_missing(
            &metrics,
            &[
                reachable_node_with_disk(1, 1),
                reachable_node_with_disk(3, 3),
            ],
        )
        .unwrap();
        assert!(said.contains("2 of its 2 voters"), "{said}");
        assert!(said.contains("node 2 does not answer"), "{said}");
    }

    #[test]
    fn a_sole_voter_adds_a_reachable_peer_as_a_learner() {
        let metrics = leader_metrics(1);
        let add = Some(Change::AddLearner(reachable_node_with_disk(2, 2)));
        assert_eq!(
            next_change_with_none_leaving(
                &metrics,
                &[
                    reachable_node_with_disk(1, 1),
                    reachable_node_with_disk(2, 2)
                ]
            ),
            add
        );
    }

    fn leaving_nodes(votes: &[u64], members: &[u64]) -> Leaving {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        Leaving {
            votes: nodes(votes),
            members: nodes(members),
            still_moving: BTreeSet::new(),
        }
    }

    fn demotion_of_all_except(nodes: &[u64]) -> Change {
        Change::FewerVotes(nodes.iter().copied().map(NodeId).collect())
    }

    #[test]
    fn the_demotion_of_leaving_voters_prefers_an_odd_voter_count() {
        let after = |metrics: &Metrics, votes| {
            next_change(
                metrics,
                &[],
                &leaving_nodes(votes, &[]),
                &BTreeMap::new(),
                &Spreading::default(),
            )
        };
        assert_eq!(
            after(&leader_metrics(5), &[4, 5]),
            Some(demotion_of_all_except(&[1, 2, 3]))
        );
        assert_eq!(
            after(&leader_metrics(5), &[2]),
            Some(demotion_of_all_except(&[1, 3, 4]))
        );
        let mut metrics = leader_metrics(5);
        mark_unresponsive(&mut metrics, 2);
        assert_eq!(
            after(&metrics, &[5]),
            Some(demotion_of_all_except(&[1, 3, 4]))
        );
        assert_eq!(
            after(&leader_metrics(3), &[3]),
            Some(demotion_of_all_except(&[1, 2]))
        );
        assert_eq!(
            after(&leader_metrics(2), &[2]),
            Some(demotion_of_all_except(&[1]))
        );
        // The leader, node 1, does not demote itself: another node must become leader first. If
        // node 1 is the only voter, that cannot happen.
        assert_eq!(after(&leader_metrics(5), &[1]), None);
        assert_eq!(after(&leader_metrics(1), &[1]), None);
        // Node 3 is not demoted, because nodes 1 and 2 would be the only voters and node 2 does not
        // answer.
        let mut metrics = leader_metrics(3);
        mark_unresponsive(&mut metrics, 2);
        assert_eq!(after(&metrics, &[3]), None);
    }

    /// Regression: one of three nodes gave up its vote when its decommission began, so the loss of
    /// another one stopped the quorum for as long as the replicas moved.
    #[test]
    fn a_voter_whose_replicas_still_move_stays_if_the_quorum_needs_it() {
        type Ids = &'static [u64];
        // The number of voters and of observers, the leaving nodes, those of them that still move,
        // and the next voters.
        let table: [(u8, u8, Ids, Ids, Ids); 11] = [
            (3, 0, &[3], &[3], &[]),
            (3, 0, &[3], &[], &[1, 2]),
            (3, 1, &[3], &[3], &[1, 2, 4]),
            (3, 0, &[2, 3], &[2, 3], &[]),
            (3, 0, &[2, 3], &[3], &[1]),
            (5, 0, &[5], &[5], &[]),
            (5, 0, &[4, 5], &[4, 5], &[]),
            (5, 0, &[4, 5], &[5], &[1, 2, 3]),
            (4, 0, &[4], &[4], &[1, 2, 3]),
            (4, 1, &[3, 4], &[3, 4], &[1, 2, 5]),
            (2, 0, &[2], &[2], &[1]),
        ];
        for (voter_count, observer_count, votes, moving, expected) in table {
            let count = voter_count + observer_count;
            let (metrics, _) = seats::tests::healthy_cluster(voter_count.into(), count);
            let seen = (1..=count).map(|it| reachable_node_with_disk(it.into(), it));
            let leaving = Leaving {
                still_moving: seats::tests::node_ids(moving),
                ..leaving_nodes(votes, &[])
            };
            let change = next_change(
                &metrics,
                &Vec::from_iter(seen),
                &leaving,
                &BTreeMap::new(),
                &Spreading::default(),
            );
            let expected = (!expected.is_empty()).then(|| demotion_of_all_except(expected));
            assert_eq!(change, expected, "{voter_count} voters, {leaving:?}");
        }
    }

    #[test]
    fn a_learner_takes_the_place_of_a_voter_that_leaves() {
        let mut metrics = leader_metrics(3);
        let replica = metrics.replicas[&NodeId(1)];
        metrics.observers.insert(NodeId(4), member_with_disk(4));
        metrics.replicas.insert(NodeId(4), replica);
        let seen = [reachable_node_with_disk(4, 4)];
        assert_eq!(
            next_change_with_none_leaving(&metrics, &seen),
            None,
            "a fourth voter helps nobody"
        );
        let taken = next_change(
            &metrics,
            &seen,
            &leaving_nodes(&[3], &[]),
            &BTreeMap::new(),
            &Spreading::default(),
        );
        assert_eq!(taken, Some(demotion_of_all_except(&[1, 2, 4])));
        // The observer is leaving too, so it cannot replace the voter.
        let taken = next_change(
            &metrics,
            &seen,
            &leaving_nodes(&[3, 4], &[]),
            &BTreeMap::new(),
            &Spreading::default(),
        );
        assert_eq!(taken, Some(demotion_of_all_except(&[1, 2])));
        let gone = next_change(
            &metrics,
            &seen,
            &leaving_nodes(&[], &[4]),
            &BTreeMap::new(),
            &Spreading::default(),
        );
        assert_eq!(gone, Some(Change::Dismiss(NodeId(4))));
        metrics.observers.clear();
        let again = next_change(
            &metrics,
            &seen,
            &leaving_nodes(&[], &[4]),
            &BTreeMap::new(),
            &Spreading::default(),
        );
        assert_eq!(again, None, "it still runs, and is let in no more");
    }

    #[test]
    fn a_fourth_and_fifth_voter_are_promoted_together() {
        let mut metrics = leader_metrics(3);
        let replica = metrics.replicas[&NodeId(1)];
        for number in [4, 5] {
            let node = NodeId(u64::from(number));
            metrics.observers.insert(node, member_with_disk(number));
            metrics.replicas.insert(node, replica);
        }
        assert_eq!(
            next_change_with_none_leaving(&metrics, &[reachable_node_with_disk(5, 5)]),
            None
        );
        let both = [
            reachable_node_with_disk(4, 4),
            reachable_node_with_disk(5, 5),
        ];
        assert_eq!(
            next_change_with_none_leaving(&metrics, &both),
            Some(change_to_voters(&[1, 2, 3, 4, 5]))
        );
    }

    #[test]
    fn completing_the_leaders_removal_is_not_logged_as_a_disk_replacement() {
        let mut metrics = leader_metrics(3);
        let said = describe_next(&change_to_voters(&[1, 2]), &metrics);
        assert!(said.starts_with("node 3 has a new disk"), "{said}");
        metrics.voter_sets.push([NodeId(2), NodeId(3)].into());
        let said = describe_next(
            &next_change_with_none_leaving(&metrics, &[]).unwrap(),
            &metrics,
        );
        assert_eq!(said, "the voters are nodes 2, 3 from now on");
    }
}
