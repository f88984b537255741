//! A simulated network that delays and drops messages at random. Tests can also cut its links and
//! add firewall rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ottla_raft::{CallClass, CallFuture, NodeId, Peer, Raft, Transport, TransportError};
use ottla_sim_disk::rng::Rng;
use tokio::time::Instant;

use crate::history::History;

/// The simulated network. All nodes of one simulation run share it.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<NetworkState>>);

struct NetworkState {
    rng: Rng,
    history: History,
    /// The current process of each node, with its incarnation number.
    nodes: BTreeMap<NodeId, (u64, Raft)>,
    /// The incarnation numbers of stale processes. A process is stale if a newer process has taken
    /// over its node id. It can still make calls.
    stale_processes: BTreeSet<u64>,
    /// The one-way links `(from, to)` on which every message is lost.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The one-way links on which even the calls that are already under way are lost.
    severed: BTreeSet<(NodeId, NodeId)>,
    /// Firewall rules, keyed by `(node, is_incoming)`. Each rule blocks the node's incoming or
    /// outgoing calls, but not responses. A blocked call fails at once if the value is `true`, and
    /// is silently dropped if it is `false`.
    closed: BTreeMap<(NodeId, bool), bool>,
    /// A node that freezes periodically, and the start time of this fault. The node is responsive
    /// for the first 50 ms of every 500 ms.
    limping: Option<(NodeId, Instant)>,
    drop_percent: u64,
    delay_us_max: u64,
    /// The minimum one-way latency between nodes.
    distance: Duration,
}

/// How long a connection waits for a silent peer before it fails.
const SILENT_PEER_TIMEOUT: Duration = Duration::from_secs(1);

impl Network {
    pub(crate) fn new(rng: Rng, history: History) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            rng,
            history,
            nodes: BTreeMap::new(),
            stale_processes: BTreeSet::new(),
            cut: BTreeSet::new(),
            severed: BTreeSet::new(),
            closed: BTreeMap::new(),
            limping: None,
            drop_percent: 0,
            delay_us_max: 1000,
            distance: Duration::ZERO,
        })))
    }

    pub(crate) fn set_min_latency(&self, distance: Duration) {
        self.lock().distance = distance;
    }

    /// Whether the link between the two nodes is uncut in both directions. Firewall rules and
    /// random drops are not considered.
    pub(crate) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        let wires = self.lock();
        !wires.cut.contains(&(one, other)) && !wires.cut.contains(&(other, one))
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().unwrap()
    }

    pub(crate) fn attach(&self, node: NodeId, incarnation: u64, raft: Raft) {
        self.lock().nodes.insert(node, (incarnation, raft));
    }

    pub(crate) fn detach(&self, node: NodeId) {
        self.lock().nodes.remove(&node);
    }

    /// Drops the network's handles to all nodes. This breaks the reference cycle that would
    /// otherwise leak the network and the nodes.
    pub(crate) fn detach_all(&self) {
        self.lock().nodes.clear();
    }

    pub(crate) fn allow_calls_from_stale_process(&self, incarnation: u64) {
        self.lock().stale_processes.insert(incarnation);
    }

    pub(crate) fn set_loss_and_delay(&self, drop_percent: u64, delay_us_max: u64) {
        let mut wires = self.lock();
        wires.drop_percent = drop_percent;
        wires.delay_us_max = delay_us_max;
    }

    pub(crate) fn cut_one_way(&self, from: NodeId, to: NodeId) {
        self.lock().cut.insert((from, to));
    }

    /// Loses every call from `from` to `to` that has not arrived yet.
    pub(crate) fn sever(&self, from: NodeId, to: NodeId) {
        self.lock().severed.insert((from, to));
    }

    pub(crate) fn heal(&self) {
        let mut wires = self.lock();
        wires.cut.clear();
        wires.severed.clear();
        wires.closed.clear();
        wires.limping = None;
    }

    pub(crate) fn add_firewall_rule(&self, node: NodeId, is_incoming: bool, refuses: bool) {
        self.lock().closed.insert((node, is_incoming), refuses);
    }

    pub(crate) fn freeze_node_periodically(&self, node: NodeId) {
        self.lock().limping = Some((node, Instant::now()));
    }

    /// Returns `Some(true)` if a firewall rule refuses the call, `Some(false)` if a rule drops the
    /// call, and `None` if no rule applies.
    fn firewall_verdict_for_call(&self, from: NodeId, to: NodeId) -> Option<bool> {
        let wires = self.lock();
        wires
            .closed
            .get(&(from, false))
            .or_else(|| wires.closed.get(&(to, true)))
            .copied()
    }

    /// How long a message takes from one node to another; `None` if it is lost.
    fn random_delay_unless_message_lost(&self, from: NodeId, to: NodeId) -> Option<Duration> {
        let mut wires = self.lock();
        let percent = wires.drop_percent;
        let is_lost = wires.cut.contains(&(from, to)) || wires.rng.chance(percent);
        if is_lost {
            wires.history.update_counts(|counts| counts.drops += 1);
            return None;
        }
        let delay_us_max = wires.delay_us_max;
        let limping = wires.limping.filter(|(node, _)| [from, to].contains(node));
        let phase = limping.map_or(0, |(_, since)| since.elapsed().subsec_millis() % 500);
        let stopped = Duration::from_millis(if phase < 50 {
            0
        } else {
            500 - u64::from(phase)
        });
        Some(stopped + wires.distance + Duration::from_micros(wires.rng.below(delay_us_max)))
    }

    fn current_process_of_node(&self, node: NodeId) -> Option<(u64, Raft)> {
        self.lock().nodes.get(&node).cloned()
    }
}

/// The transport of one simulated process of a node. Once a newer process has replaced it, its
/// calls fail, unless the test has called `allow_calls_from_stale_process`.
pub(crate) struct ProcessTransport {
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) network: Network,
}

impl ProcessTransport {
    async fn round_trip(&self, to: NodeId, request: Vec<u8>) -> Option<Vec<u8>> {
        if self
            .network
            .firewall_verdict_for_call(self.node, to)
            .is_some()
        {
            return None;
        }
        tokio::time::sleep(
            self.network
                .random_delay_unless_message_lost(self.node, to)?,
        )
        .await;
        if self.network.lock().severed.contains(&(self.node, to)) {
            return None;
        }
        let (incarnation, raft) = self.network.current_process_of_node(to)?;
        let answer = raft.handle(&request).await;
        // Drop the response if, during the call, the recipient has stopped or restarted, or the
        // caller has lost its network access.
        let still = self
            .network
            .current_process_of_node(to)
            .map(|(incarnation, _)| incarnation);
        if still != Some(incarnation) || !self.may_make_calls() {
            return None;
        }
        tokio::time::sleep(
            self.network
                .random_delay_unless_message_lost(to, self.node)?,
        )
        .await;
        Some(answer)
    }

    fn may_make_calls(&self) -> bool {
        if self
            .network
            .lock()
            .stale_processes
            .contains(&self.incarnation)
        {
            return true;
        }
        let own = self
            .network
            .current_process_of_node(self.node)
            .map(|(incarnation, _)| incarnation);
        // Allow the call if this is the node's current process, or if the node has none. A process
        // that is still starting has not been attached to the network yet.
        own.is_none_or(|own| own == self.incarnation)
    }
}

impl Transport for ProcessTransport {
    fn call<'a>(
        &'a self,
        peer: &'a Peer,
        _: CallClass,
        request: Vec<u8>,
        timeout: Duration,
    ) -> CallFuture<'a> {
        Box::pin(async move {
            if !self.may_make_calls()
                || self.network.current_process_of_node(peer.id).is_none()
                || self.network.firewall_verdict_for_call(self.node, peer.id) == Some(true)
            {
                return Err(TransportError::Unreachable("nobody is there".into()));
            }
            let Some(answer) = self.round_trip(peer.id, request).await else {
                tokio::time::sleep(timeout.min(SILENT_PEER_TIMEOUT)).await;
                return Err(TransportError::Broken("no answer".into()));
            };
            Ok(answer)
        })
    }
}
