//! The leader's side of joining. The leader checks a node's request to join (its *application*), stores the node's roles, and wakes the
//! membership task, which adds the node.
//!
//! - The leader commits the node's roles to the metadata before it accepts the application. Thus no leader can make the node a voter
//!   without knowing its roles.
//! - An application from a new address is refused while another process with the same node id answers at the old address.

use std::net::IpAddr;
use std::sync::Arc;

use ottla_controller::command::{AlterNodes, NodeError};
use tokio::time::Instant;

use super::MembershipManager;
use super::registry::AlterNodesError;
use crate::application::{JoinRequest, JoinResponse, JoiningNode, Outcome};
use crate::{broker_id, describe_dns_resolution, node_id, raft_member, split_host_port};

impl From<AlterNodesError> for Outcome {
    fn from(error: AlterNodesError) -> Self {
        Self::Wait(error.to_string())
    }
}

impl MembershipManager {
    /// Handles a node's encoded request to join the quorum (`application`). Returns the encoded response, or an empty vector after a
    /// failure. The work runs on the quorum's runtime, which owns the connections to other nodes.
    pub(crate) async fn answer(self: Arc<Self>, application: &[u8]) -> Vec<u8> {
        let Some(application) = JoinRequest::decode(application) else {
            return Vec::new();
        };
        let runtime = self.runtime.clone();
        let ruled =
            runtime.spawn(async move { self.answer_application(application).await.encode() });
        ruled.await.unwrap_or_default()
    }

    pub(crate) async fn answer_application(&self, application: JoinRequest) -> JoinResponse {
        let (Ok(outcome) | Err(outcome)) = self.decide_join_request(application).await;
        let me = self.asking.listener_state.hello();
        JoinResponse {
            cluster: me.cluster.unwrap_or_default(),
            incarnation: me.incarnation,
            voters: self.asking.connections.roster().member_addresses(None),
            outcome,
        }
    }

    async fn decide_join_request(&self, application: JoinRequest) -> Result<Outcome, Outcome> {
        if self.raft.barrier().await.is_err() {
            let mut metrics = self.raft.metrics();
            let leader = metrics.leader.filter(|leader| *leader != metrics.node);
            let leader = leader.and_then(|leader| metrics.voters.remove(&leader));
            return Err(Outcome::Elsewhere(leader.unwrap_or_default().address));
        }
        match application {
            JoinRequest::Cluster => {}
            JoinRequest::Id(record) => {
                let members = self
                    .raft
                    .metrics()
                    .replicas
                    .into_keys()
                    .filter_map(broker_id);
                let highest = members.fold(self.asking.listener_state.hello().node, Ord::max);
                let reserved = self
                    .alter_nodes(AlterNodes::Reserve(highest, record))
                    .await?;
                return Ok(Outcome::Id(
                    reserved.ok_or(AlterNodesError::Refused(NodeError::NoIdLeft))?,
                ));
            }
            JoinRequest::Membership(applicant) => self.check_and_admit_node(applicant).await?,
        }
        let version = self
            .registry
            .as_ref()
            .map(|it| it.metadata.load().version());
        Ok(Outcome::Granted(version.unwrap_or_default()))
    }

    async fn check_and_admit_node(&self, applicant: JoiningNode) -> Result<(), Outcome> {
        let (id, node) = (applicant.node, node_id(applicant.node));
        if Some(applicant.quorum) != self.asking.listener_state.hello().quorum_id() {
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
        let wanted = raft_member(applicant.directory, applicant.address.clone());
        let is_member = known.as_ref() == Some(&wanted);
        let answered = metrics.replicas.get(&node).and_then(|it| it.since_answer);
        if !is_member || answered.is_none_or(|since| since > super::JOIN_REQUEST_TTL) {
            let pending = self
                .lock_admission_state()
                .applicants
                .get(&node)
                .map(|(it, _)| it.clone());
            let others = known.into_iter().chain(pending).map(|it| it.address);
            match self
                .check_node_is_reachable_and_unique(&applicant, others.collect())
                .await
            {
                // Two processes claim this node id. The one that is asking now matches the stored membership, so the other is a copy
                // that asked to join while the real member was down. `Duplicate` would make the real member exit, so answer `Wait`.
                Err(Outcome::Duplicate(reason)) if is_member => return Err(Outcome::Wait(reason)),
                checked => checked?,
            }
        }
        // Ask the controller to store the applicant's `NodeRecord`. It may refuse the node because of the cluster's feature level.
        // Skip this step only if the stored record is already correct, and the applicant is a member or is in this leader's --peers.
        let is_listed = self
            .asking
            .connections
            .roster()
            .is_configured_peer_address(&applicant.address);
        if !self.stored_record_matches(&applicant) || !(is_member || is_listed) {
            let described = self
                .alter_nodes(AlterNodes::Describe(id, applicant.record.clone()))
                .await;
            if matches!(
                described,
                Err(AlterNodesError::Refused(NodeError::NotBegun))
            ) && !applicant.record.is_broker
                && !applicant.record.has_joined
            {
                self.lock_admission_state()
                    .founders
                    .insert(id, applicant.record.feature_max);
                let founders = self.lock_admission_state().founders.clone();
                self.alter_nodes(AlterNodes::Begin(founders)).await?;
            }
            described?;
        }
        if is_member {
            self.lock_admission_state().applicants.remove(&node);
        } else {
            self.lock_admission_state()
                .applicants
                .insert(node, (wanted, Instant::now()));
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Checks that the applicant answers at the address that it gave, and that no second process with the same node id answers at any of
    /// the addresses in `others`.
    async fn check_node_is_reachable_and_unique(
        &self,
        applicant: &JoiningNode,
        others: Vec<String>,
    ) -> Result<(), Outcome> {
        let (id, address, me) = (
            applicant.node,
            &applicant.address,
            self.asking.listener_state.hello(),
        );
        let ask = |address: &String| {
            self.asking
                .connections
                .request_hello_and_addresses(address.clone())
        };
        let problem = match ask(address).await {
            Ok((hello, _)) if (hello.node, hello.directory) == (id, applicant.directory) => None,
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
            // A node that answers at `other` with the same id is a duplicate, unless it reports `address` as its own address.
            // In that case it is the joining node itself, reached under a second host name.
            if let Ok((hello, members)) = ask(other).await
                && (hello.node, hello.quorum_id()) == (id, me.quorum_id())
                && !members.contains(&(id, address.clone()))
            {
                return Err(Outcome::Duplicate(format!(
                    "node {id} is already running at {other}. Stop that process, or give this node an empty data directory and another --id"
                )));
            }
        }
        Ok(())
    }
}
