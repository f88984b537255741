//! Takes each kind of change of the voters through each of its steps, and kills a node there.
//!
//! A *step* is an entry that the leader appends for the change. The entry reaches a chosen set of
//! nodes, and then the leader or a node that gains or loses a vote dies. Every such set is tried.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use ottla_raft::{Metrics, NodeId};
use tokio::time::{Instant, sleep};

use super::{ClusterWithOperator, Process};

/// This leaves time to lose an entry after the leader has appended it.
const LATENCY: Duration = Duration::from_millis(10);
/// The slowest simulated disk stores an entry within this time.
const DELIVERY_TIME: Duration = Duration::from_millis(130);
/// A change has ended if the leader appends no membership for this long. It exceeds the time after
/// which a silent voter is replaced.
const QUIET_TIME: Duration = Duration::from_secs(3);
const LEADER: NodeId = NodeId(1);

/// What starts a change.
#[derive(Clone, Copy, Debug)]
enum Cause {
    /// The operator's order, as the simulated leader stores it.
    Order(&'static str),
    Start(u64),
    Death(u64),
    NewDisk(u64),
}

/// A kind of change. Nodes 1 and 4 share a rack, as do nodes 2 and 5.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// The number of steps if nothing interrupts the change.
    pub(crate) steps: usize,
    voters: &'static [u64],
    observers: &'static [u64],
    cause: Cause,
    /// The running nodes that gain or lose a vote, except for the first leader.
    concerned: &'static [u64],
}

pub(crate) const KINDS: [Kind; 8] = [
    Kind {
        name: "a second voter",
        steps: 2,
        voters: &[1],
        observers: &[],
        cause: Cause::Start(2),
        concerned: &[2],
    },
    Kind {
        name: "a third voter",
        steps: 2,
        voters: &[1, 2],
        observers: &[],
        cause: Cause::Start(3),
        concerned: &[3],
    },
    Kind {
        name: "an added voter",
        steps: 1,
        voters: &[1, 2, 3],
        observers: &[4],
        cause: Cause::Order("4=promised"),
        concerned: &[4],
    },
    Kind {
        name: "a removed voter",
        steps: 1,
        voters: &[1, 2, 3, 5],
        observers: &[],
        cause: Cause::Order("2=withdrawn"),
        concerned: &[2],
    },
    Kind {
        name: "a removed leader",
        steps: 1,
        voters: &[1, 2, 3, 4],
        observers: &[],
        cause: Cause::Order("1=withdrawn"),
        concerned: &[1],
    },
    Kind {
        name: "a vote that moves to another rack",
        steps: 3,
        voters: &[1, 2, 4],
        observers: &[],
        cause: Cause::Start(3),
        concerned: &[3, 4],
    },
    Kind {
        name: "a replaced dead voter",
        steps: 2,
        voters: &[1, 2, 3],
        observers: &[5],
        cause: Cause::Death(2),
        concerned: &[5],
    },
    Kind {
        name: "a replaced disk",
        steps: 3,
        voters: &[1, 2, 3],
        observers: &[],
        cause: Cause::NewDisk(3),
        concerned: &[3],
    },
];

/// Where a change is interrupted, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interruption {
    pub(crate) kind: Kind,
    /// The number of earlier membership entries of the change.
    pub(crate) step: usize,
    /// One bit for each running node but the leader, set if the entry reaches it.
    pub(crate) receivers: u32,
    /// The node that dies, or `None` for the leader.
    pub(crate) victim: Option<u64>,
}

/// What an [`Interruption`] led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The change has fewer steps.
    NoSuchStep,
    /// The quorum has fewer nodes.
    NoSuchReceivers,
    ResumedWithoutVictim,
    /// The victim was needed for a majority.
    ResumedWithVictim,
}

impl Kind {
    pub(crate) fn victims(self) -> impl Iterator<Item = Option<u64>> {
        self.concerned.iter().copied().map(Some).chain([None])
    }
}

impl Interruption {
    /// Panics unless writes resume whenever a majority of each configuration runs, under a leader
    /// that votes.
    pub(crate) async fn simulate(self, seed: u64) -> Outcome {
        let world = ClusterWithOperator::new(seed);
        world.network.set_min_latency(LATENCY);
        world.prepare(self.kind).await;
        let outcome = world.interrupt(self).await;
        world.shut_down().await;
        outcome
    }
}

impl ClusterWithOperator {
    async fn prepare(self: &Rc<Self>, kind: Kind) {
        let voters: Vec<_> = kind.voters.iter().copied().map(NodeId).collect();
        self.create_quorum(&voters).await;
        for node in kind.observers {
            self.start_node(NodeId(*node)).await;
        }
        let count = kind.voters.len() + kind.observers.len();
        self.wait_until("the quorum is ready for the change", async || {
            let Some(leader) = self.find_leader_that_can_commit().await else {
                return false;
            };
            leader.raft.transfer(LEADER).await.is_ok()
                && leader.raft.node() == LEADER
                && leader.raft.metrics().replicas.len() == count
        })
        .await;
    }

    async fn interrupt(self: &Rc<Self>, plan: Interruption) -> Outcome {
        let first = self.process(LEADER).unwrap();
        let mut seen = first.raft.metrics().membership_at;
        match plan.kind.cause {
            Cause::Order(order) => assert!(self.propose(&first, order).await),
            Cause::Start(node) => self.start_node(NodeId(node)).await,
            Cause::Death(node) => self.cut_power(NodeId(node)),
            Cause::NewDisk(node) => self.restart_with_empty_disk(NodeId(node)).await,
        }
        let mut leader = first;
        for _ in 0..=plan.step {
            let Some(found) = self.leader_with_membership_after(seen).await else {
                return Outcome::NoSuchStep;
            };
            leader = found;
            seen = leader.raft.metrics().membership_at;
        }
        let leader = leader.raft.node();
        let mut others: Vec<_> = self.processes().map(|it| it.raft.node()).collect();
        others.retain(|node| *node != leader);
        if plan.receivers >> others.len() != 0 {
            return Outcome::NoSuchReceivers;
        }
        for (bit, node) in others.into_iter().enumerate() {
            if plan.receivers >> bit & 1 == 0 {
                self.network.sever(leader, node);
            }
        }
        sleep(DELIVERY_TIME).await;
        let victim = plan.victim.map_or(leader, NodeId);
        self.cut_power(victim);
        sleep(LATENCY * 2).await;
        self.network.heal();

        // The leader may go on with the change, and only then lack a majority.
        self.wait_until(&format!("writes resume after {plan:?}"), async || {
            !self.runs_majority_of_each_configuration() || self.commits_under_a_voter().await
        })
        .await;
        let outcome = if self.runs_majority_of_each_configuration() {
            Outcome::ResumedWithoutVictim
        } else {
            Outcome::ResumedWithVictim
        };
        self.start_node(victim).await;
        self.wait_until(&format!("all run after {plan:?}"), async || {
            self.commits_under_a_voter().await
        })
        .await;
        outcome
    }

    /// Waits until a leader has appended a membership entry after the one at `seen`.
    async fn leader_with_membership_after(
        &self,
        seen: Option<ottla_raft::LogIndex>,
    ) -> Option<Process> {
        let began = Instant::now();
        while began.elapsed() < QUIET_TIME {
            let mut leaders = self.leaders();
            if let Some(leader) = leaders.find(|it| it.raft.metrics().membership_at > seen) {
                return Some(leader);
            }
            sleep(LATENCY / 2).await;
        }
        None
    }

    /// Whether the running nodes are a majority of every set of voters that one of them knows.
    fn runs_majority_of_each_configuration(&self) -> bool {
        let has_majority = |metrics: &Metrics, set: &BTreeSet<NodeId>| {
            let runs = |node: &&NodeId| {
                self.process(**node).is_some() && metrics.voters[node] == self.member(**node)
            };
            set.iter().filter(runs).count() > set.len() / 2
        };
        let mut all: Vec<_> = self.processes().map(|it| it.raft.metrics()).collect();
        all.retain(|metrics| !metrics.voters.is_empty());
        !all.is_empty()
            && all.iter().all(|metrics| {
                let mut sets = metrics.voter_sets.iter();
                sets.all(|set| has_majority(metrics, set))
            })
    }

    /// Whether a leader that votes commits a command, and no change is half done.
    async fn commits_under_a_voter(&self) -> bool {
        let leader = self.find_leader_that_can_commit().await;
        leader.map(|it| it.raft.metrics()).is_some_and(|metrics| {
            metrics.voter_sets.len() == 1 && metrics.voters.contains_key(&metrics.node)
        })
    }
}
