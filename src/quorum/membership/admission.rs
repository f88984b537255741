//! The leader's side of joining. The leader checks a node's join request, stores the node's roles,
//! and wakes the membership manager, which adds the node.
//!
//! - The leader commits the node's roles to the metadata before it accepts the join request. Thus
//!   no leader can make the node a voter without knowing its roles.
//! - A join request from a new address is refused while another process with the same node id
//!   answers at the old address.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_controller::command::{AlterNodes, NodeError};
use tokio::time::Instant;

use super::MembershipManager;
use super::registry::AlterNodesError;
use crate::join_request::{JoinRequest, JoinResponse, JoiningNode, Outcome};
use crate::{broker_id, describe_dns_resolution, node_id, raft_member, split_host_port};

impl From<AlterNodesError> for Outcome {
    fn from(error: AlterNodesError) -> Self {
        Self::Wait(error.to_string())
    }
}

impl MembershipManager {
    /// Handles a node's encoded request to join the quorum (`request`). Returns the encoded
    /// response, or an empty vector after a failure. The work runs on the quorum's runtime, which
    /// owns the connections to other nodes.
    pub(crate) async fn on_join_call(self: Arc<Self>, request: &[u8]) -> Vec<u8> {
        let is_open = !self.refuses_joins.load(Ordering::Relaxed);
        let Some(request) = JoinRequest::decode(request).filter(|_| is_open) else {
            return Vec::new();
        };
        let runtime = self.runtime.clone();
        let response =
            runtime.spawn(async move { self.answer_join_request(request).await.encode() });
        response.await.unwrap_or_default()
    }

    pub(crate) async fn answer_join_request(&self, request: JoinRequest) -> JoinResponse {
        let (Ok(outcome) | Err(outcome)) = self.decide_join_request(request).await;
        let me = self.peer_poller.listener_state.hello();
        JoinResponse {
            cluster: me.cluster.unwrap_or_default(),
            incarnation: me.incarnation,
            voters: self.peer_poller.connections.roster().member_addresses(None),
            outcome,
        }
    }

    async fn decide_join_request(&self, request: JoinRequest) -> Result<Outcome, Outcome> {
        if self.raft.barrier().await.is_err() {
            let mut metrics = self.raft.metrics();
            let leader = metrics.leader.filter(|leader| *leader != metrics.node);
            let leader = leader.and_then(|leader| metrics.voters.remove(&leader));
            return Err(Outcome::Elsewhere(leader.unwrap_or_default().address));
        }
        match request {
            JoinRequest::Cluster => {}
            JoinRequest::Id(record) => {
                let members = self
                    .raft
                    .metrics()
                    .replicas
                    .into_keys()
                    .filter_map(broker_id);
                let highest = members.fold(self.peer_poller.listener_state.hello().node, Ord::max);
                let reserved = self
                    .alter_nodes(AlterNodes::Reserve(highest, record))
                    .await?;
                return Ok(Outcome::Id(
                    reserved.ok_or(AlterNodesError::Refused(NodeError::NoIdLeft))?,
                ));
            }
            JoinRequest::Membership(joining_node) => self.admit_node(joining_node).await?,
        }
        let version = self
            .registry
            .as_ref()
            .map(|it| it.metadata.load().version());
        Ok(Outcome::Granted(version.unwrap_or_default()))
    }

    /// Checks the joining node, stores its record, and queues it to be added unless it is a member.
    async fn admit_node(&self, joining_node: JoiningNode) -> Result<(), Outcome> {
        let id = joining_node.node;
        let node = node_id(joining_node.node);
        if Some(joining_node.quorum) != self.peer_poller.listener_state.hello().quorum_id() {
            return Err(Outcome::Wait("it belongs to another cluster".to_owned()));
        }
        let mut metrics = self.raft.metrics();
        let known = metrics
            .voters
            .remove(&node)
            .or_else(|| metrics.observers.remove(&node));
        if known.is_none() && (self.leaving)().members.contains(&node) {
            return Err(Outcome::Decommissioned);
        }
        let wanted = raft_member(joining_node.directory, joining_node.address.clone());
        let is_member = known.as_ref() == Some(&wanted);
        let answered = metrics.replicas.get(&node).and_then(|it| it.since_answer);
        if !is_member || answered.is_none_or(|since| since > super::JOIN_REQUEST_TTL) {
            let pending = self
                .lock_admission_state()
                .joining_nodes
                .get(&node)
                .map(|(it, _)| it.clone());
            let others = known.into_iter().chain(pending).map(|it| it.address);
            match self
                .verify_joining_node(&joining_node, others.collect())
                .await
            {
                // Two processes claim this node id. The one that is asking now matches the stored
                // membership, so the other is a copy that asked to join while the real member was
                // down. `Duplicate` would make the real member exit, so answer `Wait`.
                Err(Outcome::Duplicate(reason)) if is_member => return Err(Outcome::Wait(reason)),
                checked => checked?,
            }
        }
        // Ask the controller to store the joining node's `NodeRecord`. It may refuse the node
        // because of the cluster's feature level. Skip this step only if the stored record is
        // already correct, and the joining node is a member or is in this leader's --peers.
        let is_listed = self
            .peer_poller
            .connections
            .roster()
            .is_configured_peer_address(&joining_node.address);
        if !self.stored_record_matches(&joining_node) || !(is_member || is_listed) {
            let described = self
                .alter_nodes(AlterNodes::Describe(id, joining_node.record.clone()))
                .await;
            if matches!(
                described,
                Err(AlterNodesError::Refused(NodeError::NotBegun))
            ) && !joining_node.record.is_broker
                && !joining_node.record.has_joined
            {
                self.lock_admission_state()
                    .founders
                    .insert(id, joining_node.record.feature_max);
                let founders = self.lock_admission_state().founders.clone();
                self.alter_nodes(AlterNodes::Begin(founders)).await?;
            }
            described?;
        }
        if is_member {
            self.lock_admission_state().joining_nodes.remove(&node);
        } else {
            self.lock_admission_state()
                .joining_nodes
                .insert(node, (wanted, Instant::now()));
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Checks that the joining node answers at the address that it gave, and that no second process
    /// with the same node id answers at any of the addresses in `others`.
    async fn verify_joining_node(
        &self,
        joining_node: &JoiningNode,
        others: Vec<String>,
    ) -> Result<(), Outcome> {
        let id = joining_node.node;
        let address = &joining_node.address;
        let me = self.peer_poller.listener_state.hello();
        let call_hello = |address: &String| {
            self.peer_poller
                .connections
                .request_hello_and_addresses(address.clone())
        };
        let problem = match call_hello(address).await {
            Ok((hello, _)) if (hello.node, hello.directory) == (id, joining_node.directory) => None,
            Ok((hello, _)) => Some(format!(
                "another process answers there as node {}{}",
                hello.node,
                describe_dns_resolution(address)
            )),
            Err(error) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            let is_named = split_host_port(address).0.parse::<IpAddr>().is_err();
            let advice = if is_named {
                "If this node has a new IP address, it joins as soon as the leader's DNS has it. Otherwise open"
            } else {
                "Open"
            };
            return Err(Outcome::Wait(format!(
                "the leader, node {}, cannot reach this node at {address} ({problem}). {advice} that port to the other nodes, or give \
                 an address that they can reach with --quorum-listen and --quorum-advertise",
                me.node
            )));
        }
        for other in others.iter().filter(|other| *other != address) {
            // A node that answers at `other` with the same id is a duplicate, unless it reports
            // `address` as its own address. In that case it is the joining node itself, reached
            // under a second host name.
            if let Ok((hello, members)) = call_hello(other).await
                && (hello.node, hello.quorum_id()) == (id, me.quorum_id())
                && !members.contains(&(id, address.clone()))
            {
                return Err(Outcome::Duplicate(format!(
                    "node {id} is already running at {other}. If this node replaces that process, stop that one. Otherwise give this \
                     node a new data directory and another --id"
                )));
            }
        }
        Ok(())
    }
}
