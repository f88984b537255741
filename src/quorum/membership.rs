//! The task that maintains the quorum's membership. On the leader, the task adapts the membership
//! to the running nodes and to operators' requests. While there is no leader, the task logs which
//! voters are missing.
//!
//! Only this task changes the membership. The handlers of join requests and operators' requests
//! record the desired change and wake the task.

mod admission;
mod orders;
mod registry;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_controller::command::AlterNodes;
use ottla_metadata::BrokerId;
use ottla_metadata::node::Seat;
use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_raft::members::{self, Seating, Seen, Spreading, Step};
use ottla_raft::{Member, Metrics, NodeId, Raft, Term};
use ottla_runtime::task;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::bootstrap::PeerResponse;
use super::joining::incarnation_mismatch_message;
use super::{PeerPoller, ThrottledWarning, WhoLeaves, broker_id, node_id, raft_member};

pub use orders::QuorumHandle;
pub use registry::NodeRegistry;

/// The name of this module's logger. Operators' settings refer to it, so it keeps the module's
/// former path.
const LOG_TARGET: &str = "ottla_quorum::keeper";

/// How often the membership manager checks whether the quorum has a leader, and whether the
/// membership needs a change.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After this many consecutive checks without a leader, the node logs which voters are missing. A
/// normal election takes far less time.
const LEADERLESS_CHECKS_BEFORE_WARNING: u32 = 6;
/// While the quorum has no leader, the warning about missing voters is repeated once in this many
/// checks.
const CHECKS_PER_WARNING: u32 = 20;
/// How long the leader remembers a node's request to join. A node that has not been admitted yet
/// repeats its request within this time.
const JOIN_REQUEST_TTL: Duration = Duration::from_secs(3);
/// A node that is being decommissioned loses its vote once it has been silent for this long, even
/// if it still has replicas. An election or a quick restart takes less time.
const LEAVING_VOTER_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the task that maintains the quorum's membership. The handlers of join requests and
/// of voter changes share it.
pub(super) struct MembershipManager {
    pub(super) raft: Raft,
    pub(super) peer_poller: PeerPoller,
    leaving: WhoLeaves,
    /// Access to the node records in the metadata. `None` if the quorum runs without a controller,
    /// in which case only the nodes of `--peers` can be members.
    registry: Option<NodeRegistry>,
    runtime: Handle,
    wake: Notify,
    /// Serializes operators' requests. The lock is held while a change of the voters is checked and
    /// stored, and throughout a leadership transfer that an operator has requested.
    order_lock: tokio::sync::Mutex<()>,
    admissions: Mutex<AdmissionState>,
    pub(super) refuses_joins: AtomicBool,
}

#[derive(Default)]
struct AdmissionState {
    /// The nodes that are waiting to be added to the quorum, each with the time of its last
    /// accepted request.
    joining_nodes: BTreeMap<NodeId, (Member, Instant)>,
    /// The controller-only nodes among a new cluster's initial nodes, each with the highest feature
    /// level that it supports.
    founders: BTreeMap<BrokerId, u16>,
    /// Rate-limits the warnings about peers that belong to another recovery or restore of this
    /// cluster.
    foreign_peer_warning: ThrottledWarning,
}

/// The membership manager's state for one Raft term in which this node is the leader.
#[derive(Default)]
struct LeaderState {
    /// The Raft term in which this node is the leader. The field is set only after a majority has
    /// confirmed the leadership, and this node has applied all entries that were committed earlier.
    term: Option<Term>,
    /// When this leader started to monitor each node. Silence before that time does not count
    /// towards declaring the node dead.
    known_since: BTreeMap<NodeId, Instant>,
}

impl MembershipManager {
    pub(super) fn new(
        raft: Raft,
        peer_poller: PeerPoller,
        leaving: WhoLeaves,
        registry: Option<NodeRegistry>,
    ) -> Arc<Self> {
        Arc::new(Self {
            raft,
            peer_poller,
            leaving,
            registry,
            runtime: Handle::current(),
            wake: Notify::new(),
            order_lock: tokio::sync::Mutex::default(),
            admissions: Mutex::default(),
            refuses_joins: AtomicBool::new(false),
        })
    }

    fn lock_admission_state(&self) -> MutexGuard<'_, AdmissionState> {
        self.admissions.lock()
    }

    /// The main loop of the membership manager. It runs until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        let mut leaderless = 0_u32;
        let mut leader_state = LeaderState::default();
        let mut leadership = self.raft.leadership();
        let me = self.raft.node();
        let mut greeted = None;
        loop {
            // The last branch wakes the task as soon as this node becomes the leader. An operator
            // may be waiting for it to finish a voter change that the previous leader started.
            tokio::select! {
                () = task::sleep_aligned(CHECK_INTERVAL) => {}
                () = self.wake.notified() => {}
                Ok(now) = leadership.wait_for(move |now| now.leader == Some(me) && Some(now.term) != greeted) => greeted = Some(now.term),
            }
            let leader = self.raft.leader();
            leaderless = if leader.is_some() {
                0
            } else {
                leaderless.saturating_add(1)
            };
            if leaderless % CHECKS_PER_WARNING == LEADERLESS_CHECKS_BEFORE_WARNING {
                self.log_missing_voters().await;
            }
            self.raft.set_leaving((self.leaving)().votes.contains(&me));
            if leader == Some(me) {
                self.reconcile_membership(&mut leader_state).await;
            }
        }
    }

    /// On the leader, takes the next step towards the desired membership, if one is due.
    async fn reconcile_membership(&self, leader_state: &mut LeaderState) {
        let seen = self.poll_reachable_nodes().await;
        let metrics = self.raft.metrics();
        if leader_state.term != Some(metrics.term) {
            if self.raft.barrier().await.is_ok() {
                *leader_state = LeaderState {
                    term: Some(metrics.term),
                    ..LeaderState::default()
                };
                self.wake.notify_one();
            }
            return;
        }
        let (mut seating, spreading) = self.voter_selection_input();
        if let Some(registry) = &self.registry {
            let silences = leader_state.measure_silences(&metrics, &seen, registry);
            for (node, silence) in silences {
                if silence >= registry.replace_after {
                    seating.dead.insert(node);
                } else if silence < LEAVING_VOTER_TIMEOUT
                    && seating.leaving.votes.contains(&node)
                    && registry.has_replicas(node)
                {
                    seating.leaving.still_moving.insert(node);
                }
            }
            if let Some(node) = registry.mark_dead_nodes_as_leaving(&metrics, &mut seating) {
                // Ignore a failure to remove the node's record, because the next check tries again.
                drop(self.alter_nodes(AlterNodes::Forget(node)).await);
                return;
            }
        }
        let Some(step) = seating.next_step(&metrics, &seen, &spreading) else {
            return;
        };
        match self
            .execute_membership_change(step, &metrics, &seating)
            .await
        {
            Ok(()) => self.wake.notify_one(),
            Err(error) => tracing::warn!(
                target: LOG_TARGET,
                "a change of the quorum's members failed, and will be retried: {error}"
            ),
        }
    }

    async fn execute_membership_change(
        &self,
        step: Step,
        metrics: &Metrics,
        seating: &Seating,
    ) -> Result<(), String> {
        match step {
            Step::Change(change) => {
                let text = members::describe_next(&change, metrics);
                let changed = self.raft.change_membership(change).await;
                changed.map_err(|error| format!("{error} ({text})"))?;
                tracing::info!(target: LOG_TARGET, "{text}");
                let voters = self.raft.metrics().voters;
                for node in &seating.dead {
                    if metrics.voters.contains_key(node) && !voters.contains_key(node) {
                        tracing::warn!(
                            target: LOG_TARGET,
                            "node {node} has been silent for controller.quorum.replace.after.ms, and no longer votes"
                        );
                    }
                }
            }
            Step::Promise { from, to } => {
                // Back off while an operator's request to change the voters is being stored. That
                // request and this step could otherwise change the records of the same nodes at the
                // same time.
                let Ok(_no_order) = self.order_lock.try_lock() else {
                    tokio::time::sleep(orders::ORDER_POLL_INTERVAL).await;
                    return Ok(());
                };
                let seats = [(from, Seat::Automatic), (to, Seat::Promised)].into_iter();
                let seats = seats.filter_map(|(node, seat)| Some((broker_id(node?)?, seat)));
                self.alter_nodes(AlterNodes::Seats(seats.collect()))
                    .await
                    .map_err(|error| error.to_string())?;
            }
            Step::Transfer(to) => self.raft.transfer(to).await.map_err(|error| {
                format!("the transfer of the quorum's leadership to node {to} failed: {error}")
            })?,
        }
        Ok(())
    }

    fn voter_selection_input(&self) -> (Seating, Spreading) {
        let registry = self.registry.as_ref();
        let stored = registry.map(NodeRegistry::voter_selection_input);
        let (mut seating, spreading) = stored.unwrap_or_default();
        seating.leaving = (self.leaving)();
        (seating, spreading)
    }

    /// Returns the nodes that are known to be running, each with its current directory id and
    /// address:
    ///
    /// - this node;
    /// - the nodes that recently asked to join;
    /// - the nodes of `--peers` that answer and belong to this quorum, unless they were added with
    ///   `--join`.
    async fn poll_reachable_nodes(&self) -> Vec<Seen> {
        let responses = self.peer_poller.request_hellos().await;
        let me = self.peer_poller.listener_state.hello();
        let mut admissions = self.lock_admission_state();
        let is_stranger = |response: &&PeerResponse| {
            response
                .hello
                .is_some_and(|it| it.cluster == me.cluster && it.quorum_id() != me.quorum_id())
        };
        if let Some(stranger) = responses.iter().find(is_stranger) {
            admissions
                .foreign_peer_warning
                .warn(incarnation_mismatch_message(&stranger.peer.address()));
        }
        let listed = responses
            .into_iter()
            .filter_map(|PeerResponse { peer, hello }| {
                let hello = hello.filter(|hello| {
                    hello.quorum_id() == me.quorum_id() && peer.id.is_none_or(|id| id == hello.node)
                })?;
                // Skip a node that was added with --join, because it reports its own address when
                // it asks for membership.
                (!self.record(hello.node).has_joined).then(|| {
                    (
                        node_id(hello.node),
                        raft_member(hello.directory, peer.address()),
                    )
                })
            });
        let mut seen: Vec<_> = listed.collect();
        let own = self.peer_poller.connections.roster().own_address();
        let own = own.map(|address| (node_id(me.node), raft_member(me.directory, address)));
        admissions
            .joining_nodes
            .retain(|_, (_, at)| at.elapsed() < JOIN_REQUEST_TTL);
        let joining_nodes = admissions
            .joining_nodes
            .iter()
            .map(|(node, (member, _))| (*node, member.clone()));
        for (node, member) in own.into_iter().chain(joining_nodes) {
            if seen.iter().all(|(other, _)| *other != node) {
                seen.push((node, member));
            }
        }
        seen.into_iter()
            .map(|(node, member)| Seen { node, member })
            .collect()
    }

    async fn log_missing_voters(&self) {
        let mut seen = self.poll_reachable_nodes().await;
        let metrics = self.raft.metrics();
        let me = self.peer_poller.listener_state.hello();
        if metrics.voters.is_empty() && self.peer_poller.peers.is_empty() {
            // This node is still joining, and `JoinClient::maintain_membership` already logs why it
            // has not been admitted.
            return;
        }
        let roster = self.peer_poller.connections.roster();
        for (node, voter) in metrics
            .voters
            .iter()
            .filter(|(_, voter)| !roster.is_configured_peer_address(&voter.address))
        {
            let hello = self
                .peer_poller
                .connections
                .exchange_hellos(voter.address.clone(), &me)
                .await;
            let hello = hello
                .ok()
                .filter(|it| node_id(it.node) == *node && it.quorum_id() == me.quorum_id());
            seen.extend(hello.map(|it| Seen {
                node: *node,
                member: raft_member(it.directory, voter.address.clone()),
            }));
        }
        if let Some(missing) = members::describe_missing(&metrics, &seen) {
            let resolved: String = metrics
                .voters
                .iter()
                .filter(|(node, _)| seen.iter().all(|it| it.node != **node))
                .map(|(_, voter)| super::describe_dns_resolution(&voter.address))
                .collect();
            tracing::warn!(
                target: LOG_TARGET,
                "{missing}{resolved}. If a majority of the voters is lost for good, see `ottla quorum recover --help`"
            );
        }
    }
}

impl LeaderState {
    /// Returns how long each node has not answered the leader. Besides the quorum's members, this
    /// considers nodes that only have a record in the metadata.
    fn measure_silences(
        &mut self,
        metrics: &Metrics,
        seen: &[Seen],
        registry: &NodeRegistry,
    ) -> Vec<(NodeId, Duration)> {
        let before = std::mem::take(&mut self.known_since);
        let now = Instant::now();
        let nodes = metrics.replicas.keys().copied().chain(registry.nodes());
        self.known_since = nodes
            .map(|node| (node, before.get(&node).copied().unwrap_or(now)))
            .collect_tree();
        // The nodes in `seen` are running, but the leader may not have sent them a Raft call yet.
        // Restart their timeouts, so that they are not declared dead. Skip the voters whose
        // directory and address are unchanged, because the leader already calls those.
        let arriving = seen
            .iter()
            .filter(|seen| metrics.voters.get(&seen.node) != Some(&seen.member));
        self.known_since
            .extend(arriving.map(|seen| (seen.node, now)));
        let silences = self.known_since.iter().map(|(node, since)| {
            let answered = metrics.replicas.get(node).and_then(|it| it.since_answer);
            let silence = answered.unwrap_or(Duration::MAX).min(since.elapsed());
            (*node, silence)
        });
        silences.collect()
    }
}

/// Logs each change of the quorum's leader.
pub(super) async fn log_leader_changes(raft: Raft) {
    let mut leadership = raft.leadership();
    let mut logged = None;
    loop {
        let now = *leadership.borrow_and_update();
        if let Some(leader) = now.leader
            && logged != Some((now.term, leader))
        {
            tracing::info!(target: LOG_TARGET, "node {leader} leads the quorum in term {}", now.term);
            logged = Some((now.term, leader));
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}
