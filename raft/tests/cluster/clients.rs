//! The simulated users of the quorum: clients that propose and read, and the task with which the
//! leader maintains the membership.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla_raft::members::{Leaving, Seen, Spreading, next_change};
use ottla_raft::{LogIndex, Member, NodeId, ProposeError, Raft};
use tokio::time::sleep;

use crate::world::{NODE_IDS, SimulatedCluster};

impl SimulatedCluster {
    /// Proposes commands until the run ends, usually to the presumed leader and sometimes to
    /// another node.
    pub(crate) async fn propose_commands_until_test_ends(self: Rc<Self>, client: usize) {
        let mut count = 0_u64;
        let mut target = NODE_IDS[client % NODE_IDS.len()];
        while !self.is_over.get() {
            sleep(Duration::from_micros(
                self.with_rng(|rng| rng.below(15_000)),
            ))
            .await;
            let Some(running) = self.pick_current_or_replaced_process(target) else {
                target = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                continue;
            };
            count += 1;
            let size = self.with_rng(|rng| rng.index(700));
            let mut command = format!("{client}:{count}:").into_bytes();
            command.resize(command.len() + size, b'.');
            match running.raft.propose(command.clone()).await {
                Ok(applied) => self.history.on_acknowledged(applied.index, command),
                Err(ProposeError::NotLeader { leader }) => {
                    self.history.on_refused(command);
                    let random = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                    if leader.is_none() {
                        sleep(Duration::from_millis(20)).await;
                    }
                    target = leader.unwrap_or(random);
                }
                Err(ProposeError::OutcomeUnknown | ProposeError::Stopped(_)) => {
                    self.history.update_counts(|counts| counts.unknown += 1);
                }
                Err(ProposeError::DiskFull) => {
                    self.history.on_refused(command);
                    target = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                }
                Err(error) => panic!("unexpected refusal: {error}"),
            }
        }
    }

    /// Checks invariant Q3 until the run ends: when `Raft::barrier` succeeds, the node has applied
    /// every command acknowledged before the call.
    pub(crate) async fn check_reads_until_test_ends(self: Rc<Self>) {
        while !self.is_over.get() {
            sleep(Duration::from_micros(
                self.with_rng(|rng| rng.below(40_000)),
            ))
            .await;
            let Some(running) = self.random_node() else {
                continue;
            };
            let before = self.history.last_acknowledged_index();
            if let Ok(LogIndex(read)) = running.raft.barrier().await {
                self.history.update_counts(|counts| counts.barriers += 1);
                let state = running.state.current_state();
                let applied = *running.raft.applied().borrow();
                assert!(
                    applied.is_some_and(|applied| applied.0 >= read),
                    "Q3: not yet applied"
                );
                assert!(
                    before <= Some(state.last),
                    "Q3: {before:?} was acknowledged, {state:?}"
                );
            }
        }
    }

    /// While this process is the leader, updates the membership to match the reachable nodes and
    /// their current disks.
    pub(crate) async fn maintain_membership(self: Rc<Self>, node: NodeId, own: Member, raft: Raft) {
        loop {
            sleep(Duration::from_millis(500)).await;
            let metrics = raft.metrics();
            if raft.is_initialized().await.is_err() {
                return;
            }
            if metrics.leader != Some(node) {
                continue;
            }
            let is_seen = |other: &NodeId| {
                *other == node
                    || self.is_running(*other) && self.network.are_connected(node, *other)
            };
            let seen = NODE_IDS.into_iter().filter(is_seen);
            let seen: Vec<_> = seen
                .map(|seen| Seen {
                    node: seen,
                    member: if seen == node {
                        own.clone()
                    } else {
                        self.member(seen)
                    },
                })
                .collect();
            if let Some(change) = next_change(
                &metrics,
                &seen,
                &Leaving::default(),
                &BTreeMap::new(),
                &Spreading::default(),
            ) && raft.change_membership(change).await.is_ok()
            {
                self.history
                    .update_counts(|counts| counts.membership_changes += 1);
            }
        }
    }
}
