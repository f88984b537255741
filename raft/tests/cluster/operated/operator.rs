//! The simulated operator's actions, and the faults that are injected between them.

use std::path::Path;
use std::rc::Rc;

use ottla_raft::members::{Order, OrderError};
use ottla_raft::{NodeId, Remains, StateMachine as _};

use super::{ClusterWithOperator, DIR, NODE_IDS, Process};
use crate::history::HashingStateMachine;

impl ClusterWithOperator {
    /// Performs one random action or injects one random fault.
    pub(super) async fn take_random_action(self: &Rc<Self>) {
        let node = self.pick_random(&NODE_IDS);
        let directory = None;
        match self.random_below(40) {
            0..=7 => self.start_node(node).await,
            8..=13 => self.start_node_wiping_pre_recovery_disk(node).await,
            14..=18 => {
                self.submit_admin_request(Order::Add { node, directory })
                    .await;
            }
            19..=23 => {
                self.submit_admin_request(Order::Remove { node, directory })
                    .await;
            }
            24..=27 => {
                self.submit_admin_request(Order::Transfer { to: Some(node) })
                    .await;
            }
            28..=30 => self.cut_power(node),
            31 | 32 => {
                for other in NODE_IDS.into_iter().filter(|other| *other != node) {
                    self.network.cut_one_way(other, node);
                    if self.random_below(4) > 0 {
                        self.network.cut_one_way(node, other);
                    }
                }
            }
            33 | 34 => self.replace_disk_if_safe(node).await,
            35 => self.recover_quorum_from(node).await,
            _ => self.network.heal(),
        }
    }

    async fn submit_admin_request(self: &Rc<Self>, order: Order) {
        // Skip the request if a node's disk has been wiped and the membership does not show its new
        // directory id yet. For a second after the wipe, the leader still considers that node
        // healthy, and could accept an unsafe request. A real operator would not act that quickly.
        let Some(leader) = self
            .find_leader_that_can_commit()
            .await
            .filter(|it| self.members_have_current_directory_ids(it))
        else {
            return;
        };
        let node = match order.check(&leader.raft.metrics(), &leader.voter_selection_input()) {
            Ok(node) => node,
            Err(error) => {
                return self.count_event_if(
                    error == OrderError::CostsMajority,
                    "refusals that kept the majority",
                );
            }
        };
        let seat = match order {
            Order::Add { .. } => "promised",
            Order::Remove { .. } => "withdrawn",
            Order::Transfer { .. } => {
                // Run the transfer concurrently with the next faults.
                let world = self.clone();
                self.tasks.borrow_mut().spawn_local(async move {
                    let is_done = leader.raft.transfer(node).await.is_ok();
                    world.count_event_if(is_done && node != leader.raft.node(), "transfers");
                });
                return;
            }
        };
        self.propose(&leader, &format!("{node}={seat}")).await;
    }

    fn members_have_current_directory_ids(&self, leader: &Process) -> bool {
        let metrics = leader.raft.metrics();
        metrics
            .voters
            .iter()
            .chain(&metrics.observers)
            .all(|(node, it)| *it == self.member(*node))
    }

    /// Restarts the member `node` with an empty disk, provided that the quorum has a leader, at
    /// least three voters and a stable membership.
    async fn replace_disk_if_safe(self: &Rc<Self>, node: NodeId) {
        let is_safe = self
            .find_leader_that_can_commit()
            .await
            .is_some_and(|leader| {
                let metrics = leader.raft.metrics();
                let seating = leader.voter_selection_input();
                let is_settled =
                    metrics.voter_sets.len() == 1 && metrics.membership_at <= metrics.applied;
                let all_stay = metrics
                    .voters
                    .keys()
                    .all(|it| !seating.withdrawn.contains(it));
                let is_member = metrics.replicas.contains_key(&node);
                is_member
                    && is_settled
                    && all_stay
                    && metrics.voters.len() >= 3
                    && self.members_have_current_directory_ids(&leader)
            });
        if is_safe {
            self.restart_with_empty_disk(node).await;
        }
    }

    pub(super) async fn restart_with_empty_disk(self: &Rc<Self>, node: NodeId) {
        self.cut_power(node);
        let host = self.new_host_with_empty_disk();
        self.hosts.borrow_mut().insert(node, host);
        self.start_node(node).await;
    }

    /// Starts a node. If its disk predates the latest recovery of the quorum, the node gets an
    /// empty disk first.
    pub(super) async fn start_node_wiping_pre_recovery_disk(self: &Rc<Self>, node: NodeId) {
        if self
            .host(node)
            .is_some_and(|it| it.incarnation < self.quorum_recovery_count())
        {
            self.count_event_if(true, "nodes that rejoined");
            self.restart_with_empty_disk(node).await;
        }
        self.start_node(node).await;
    }

    /// Recovers the quorum from the disk of `node`, which becomes the only voter. Does nothing if
    /// `node` is down or has applied no command.
    async fn recover_quorum_from(self: &Rc<Self>, node: NodeId) {
        let Some(process) = self
            .process(node)
            .filter(|it| it.state.current_state().last > 0)
        else {
            return;
        };
        let applied = process.state.current_state().last;
        self.cut_power(node);
        // In about half of the cases, let the other voters keep committing for a second, so that
        // the recovery starts from a stale disk.
        if applied % 2 == 0 {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        let mut host = self.host(node).unwrap();
        let history = process.history.copy_for_recovered_quorum(applied);
        let fs = host.disk.disk.mount();
        let dir = Path::new(DIR);
        let (mut machine, state) = HashingStateMachine::new(node, history.clone());
        let remains = Remains::read(&fs, dir, &mut machine).unwrap();
        let last = state.current_state().last;
        assert!(
            last >= applied && remains.damage.is_empty(),
            "the survivor had applied {applied}: {remains:?}"
        );
        history.record_last_recovered_index(last);
        let (term, _) = remains
            .begin_anew(&fs, dir, node, self.member(node), &machine.snapshot())
            .unwrap();
        let mut old = self
            .processes()
            .filter(|it| it.incarnation == process.incarnation);
        assert!(old.all(|it| it.raft.metrics().term < term));
        self.count_event_if(true, "recoveries");
        self.count_event_if(
            process.history.last_acknowledged_index() > Some(last),
            "recoveries from a survivor that was behind",
        );
        self.histories.borrow_mut().push(history);
        host.incarnation = self.quorum_recovery_count();
        self.hosts.borrow_mut().insert(node, host);
        self.start_node(node).await;
    }
}
