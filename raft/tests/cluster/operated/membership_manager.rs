//! Maintains the membership on the simulated leader, using the production rules. Membership
//! requests are stored in the log as commands: `4=promised` asks to make node 4 a voter, and
//! `2=withdrawn` asks to remove node 2 from the voters.

use std::rc::Rc;
use std::time::Duration;

use ottla_raft::members::{Change, Seating, Seen, Spreading, Step};
use ottla_raft::{Metrics, NodeId};
use tokio::time::sleep;

use super::{ClusterWithOperator, INITIAL_VOTER_COUNT, NODE_IDS, Process};

/// A voter that is silent for this long counts as dead, so the leader tries to replace it.
const DEAD_VOTER_TIMEOUT: Duration = Duration::from_secs(2);

impl Process {
    /// Builds the input for choosing the voters, from the commands that this process has applied
    /// since the last recovery.
    pub(super) fn voter_selection_input(&self) -> Seating {
        let mut seating = Seating {
            joined: NODE_IDS[INITIAL_VOTER_COUNT..].iter().copied().collect(),
            brokers_only: NODE_IDS.last().copied().into_iter().collect(),
            racks: NODE_IDS.map(|node| (node, (node.0 % 3).to_string())).into(),
            can_promise: true,
            ..Seating::default()
        };
        let commands = self
            .history
            .commands_since_recovery(self.state.current_state().last);
        let seats = commands
            .iter()
            .flat_map(|it| it.split(':'))
            .filter_map(|it| it.split_once('='));
        for (node, seat) in seats {
            let node = NodeId(node.parse().unwrap());
            for (name, nodes) in [
                ("promised", &mut seating.promised),
                ("withdrawn", &mut seating.withdrawn),
            ] {
                nodes.remove(&node);
                nodes.extend((seat == name).then_some(node));
            }
        }
        seating
    }
}

impl ClusterWithOperator {
    pub(super) async fn maintain_membership(self: Rc<Self>, process: Process) {
        let raft = &process.raft;
        let mut confirmed = None;
        loop {
            sleep(Duration::from_millis(150)).await;
            if !self.is_running(&process) {
                return;
            } else if raft.leader() != Some(raft.node()) {
                continue;
            }
            let metrics = raft.metrics();
            let mut seating = process.voter_selection_input();
            if confirmed != Some(metrics.term) {
                confirmed = raft.barrier().await.ok().map(|_| metrics.term);
                continue;
            }
            let silent = metrics
                .replicas
                .iter()
                .filter(|(_, it)| it.since_answer > Some(DEAD_VOTER_TIMEOUT));
            seating.dead = silent.map(|(node, _)| *node).collect();
            let reached = self
                .processes()
                .filter(|it| it.incarnation == process.incarnation)
                .map(|it| it.raft.node());
            let reached = reached.filter(|node| self.network.are_connected(raft.node(), *node));
            let seen: Vec<_> = reached
                .map(|node| Seen {
                    node,
                    member: self.member(node),
                })
                .collect();
            for arriving in seen
                .iter()
                .filter(|it| metrics.voters.get(&it.node) != Some(&it.member))
            {
                seating.dead.remove(&arriving.node);
            }
            let spreading = Spreading {
                moves_votes: true,
                ..Spreading::default()
            };
            match seating.next_step(&metrics, &seen, &spreading) {
                Some(Step::Change(change)) => {
                    let event =
                        self.check_and_classify_membership_change(&change, &metrics, &seating);
                    let is_done = raft.change_membership(change).await.is_ok();
                    event.inspect(|event| self.count_event_if(is_done, event));
                }
                Some(Step::Promise { from, to }) => {
                    let seats = [
                        from.map(|it| format!("{it}=automatic")),
                        to.map(|it| format!("{it}=promised")),
                    ];
                    if !self
                        .propose(&process, &seats.map(Option::unwrap_or_default).join(":"))
                        .await
                    {
                        confirmed = None;
                    }
                }
                Some(Step::Transfer(to)) => {
                    self.count_event_if(raft.transfer(to).await.is_ok(), "removals of the leader");
                }
                None => {}
            }
        }
    }

    /// Asserts that the membership change is allowed. Returns its name in `EVENT_NAMES`, or `None`
    /// if such changes are not counted.
    ///
    /// A new voter must not be a broker-only or withdrawn node. A voter may be removed only if the
    /// operator asked for it, its disk was replaced, or another node takes its place. Changes
    /// during joint consensus are not checked.
    fn check_and_classify_membership_change(
        &self,
        change: &Change,
        metrics: &Metrics,
        seating: &Seating,
    ) -> Option<&'static str> {
        let after = match change {
            Change::AddLearner(seen) => {
                return seating.joined.contains(&seen.node).then_some("joins");
            }
            Change::Voters(after) | Change::FewerVotes(after) if metrics.voter_sets.len() == 1 => {
                after
            }
            _ => return None,
        };
        let added: Vec<_> = after
            .iter()
            .filter(|it| !metrics.voters.contains_key(it))
            .collect();
        assert!(
            added
                .iter()
                .all(|it| !seating.brokers_only.contains(it) && !seating.withdrawn.contains(it))
        );
        let removed: Vec<_> = metrics
            .voters
            .iter()
            .filter(|(it, _)| !after.contains(it))
            .collect();
        match (&added[..], &removed[..]) {
            ([node], []) => seating.promised.contains(node).then_some("voters added"),
            (_, []) => None,
            ([_], [(node, _)]) => seating
                .dead
                .contains(node)
                .then_some("dead voters replaced"),
            ([], [(node, _)]) if seating.withdrawn.contains(node) => Some("voters removed"),
            ([], [(node, old)])
                if seating.promised.contains(node) && **old != self.member(**node) =>
            {
                Some("replaced disks")
            }
            _ => panic!("votes are lost: {change:?} of {metrics:?} with {seating:?}"),
        }
    }
}
