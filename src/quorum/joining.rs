//! The joining node's side of joining a cluster. The node finds the quorum's leader and sends it a
//! *join request*, which asks for membership, whenever the cluster's record of the node is missing
//! or outdated.
//!
//! - A node starts its search only at addresses that the operator gave, and at stored addresses
//!   that `AddressRoster` allows it to call. This keeps a node that runs on a copy of another
//!   cluster's disk from contacting that cluster.
//! - A broker sends no join request while it receives Raft calls from the leader and the cluster's
//!   record is correct. A controller-only node repeats its join request periodically, as a
//!   substitute for broker heartbeats.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::{NodeConfig, Peer};
use ottla_metadata::node::NodeRecord;
use ottla_metadata::record::{FEATURE_MAX, FEATURE_MIN};
use ottla_metadata::{BrokerId, ImageVersion};
use ottla_raft::Metrics;
use ottla_runtime::task;
use ottla_security::ClientSecurity;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::hello::Hello;
use super::join_request::{JoinRequest, JoinResponse, JoiningNode, Outcome};
use super::membership::MembershipManager;
use super::transport::{JoinTarget, Peers};
use super::{ThrottledWarning, raft_member};

/// The initial delay before a node repeats its request to join the quorum. The delay grows up to
/// `CHECK_INTERVAL`.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// If a member of the quorum gets no Raft call from the leader for this long, it searches for the
/// leader. A node also logs a warning only once its requests to join have been failing for this
/// long.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(2);
/// A node that searches for the leader asks the voters first, and then up to this many randomly
/// chosen observers.
const OBSERVERS_TO_ASK_FOR_LEADER: usize = 3;

/// The leader's latest decision on this node's request for membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionStatus {
    Pending,
    /// The leader has admitted this node. The first value is the time at which this node sent its
    /// request. The second is the version of the leader's metadata.
    Granted(MonoMillis, ImageVersion),
    Decommissioned,
    /// Another process is running with this node id. This process must exit. If it kept trying to
    /// join, it would take over the id as soon as the other process restarted.
    Duplicate(String),
}

/// What a node needs to request membership in the quorum: its own roles and address, and the
/// addresses to which it sends the request.
#[derive(Clone, Debug, Default)]
pub struct JoinClient {
    pub(super) record: NodeRecord,
    /// The addresses of `--join`.
    pub(super) seeds: Vec<Peer>,
    /// The address of this node's quorum listener. The node's own entry in `--peers`, if there is
    /// one, takes precedence.
    pub(super) address: Option<String>,
}

impl JoinClient {
    pub fn new(config: &NodeConfig, address: Option<String>) -> Self {
        let seeds = config.membership.join.clone();
        let mut record = NodeRecord {
            is_broker: config.roles.is_broker,
            is_controller: config.roles.is_controller,
            has_joined: !seeds.is_empty(),
            ..NodeRecord::default()
        };
        if !record.is_broker {
            record.rack.clone_from(&config.rack);
            (record.feature_min, record.feature_max) = (FEATURE_MIN, FEATURE_MAX);
        }
        Self {
            record,
            seeds,
            address,
        }
    }

    /// Asks the cluster to reserve an id for this node, and retries indefinitely.
    pub async fn request_node_id(&self, security: &ClientSecurity) -> BrokerId {
        let connections = Peers::new(None, &[], security);
        let request = JoinRequest::Id(self.record.clone());
        loop {
            if let Outcome::Id(id) = await_join_decision(&connections, &self.seeds, None, &request)
                .await
                .outcome
            {
                return id;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Whether any reachable node that is named in `--peers` or `--join` has this node's id among
    /// its members. This is only a query, not a request to join.
    pub async fn any_peer_lists_this_node(config: &NodeConfig, security: &ClientSecurity) -> bool {
        let connections = Peers::new(None, &[], security);
        let node = config.node_id;
        let peers = config.peers.iter().chain(&config.membership.join);
        for peer in peers.filter(|it| it.id != Some(node)) {
            if connections
                .remote_quorum_has_member(&peer.address(), node)
                .await
            {
                return true;
            }
        }
        false
    }

    /// Sends the leader a request for membership whenever the cluster's information about this node
    /// is missing or outdated, or this node stops hearing from the leader. A controller-only node
    /// also sends it periodically. Publishes the leader's decisions to `admission`.
    pub(super) async fn maintain_membership(
        self,
        manager: Arc<MembershipManager>,
        admission: watch::Sender<AdmissionStatus>,
    ) {
        let mut retry = JoinBackoff::default();
        let started = Instant::now();
        let connections = &manager.peer_poller.connections;
        loop {
            let metrics = manager.raft.metrics();
            let sent = clock::mono();
            let Some(joining_node) = self.describe_this_node(&manager, &metrics).await else {
                return;
            };
            let is_leader = metrics.leader == Some(metrics.node);
            let is_called = is_leader
                || manager
                    .raft
                    .since_leader()
                    .unwrap_or_else(|| started.elapsed())
                    < LEADER_SILENCE_MAX;
            let is_known =
                is_called && is_own_membership_up_to_date(&manager, &metrics, &joining_node);
            let is_listed = !joining_node.record.has_joined && joining_node.record.is_broker;
            let mut failure = None;
            if !is_known || !self.record.is_broker {
                let me = manager.peer_poller.listener_state.hello();
                let request = JoinRequest::Membership(joining_node);
                let response = if is_leader {
                    require_decision(manager.answer_join_request(request).await)
                } else {
                    send_join_request_to_targets(
                        connections,
                        self.join_request_targets(&manager, &metrics),
                        Some(&me),
                        &request,
                    )
                    .await
                };
                match response {
                    Ok(JoinResponse {
                        outcome: Outcome::Granted(version),
                        voters,
                        ..
                    }) => {
                        connections.roster().set_reported_voters(voters);
                        admission.send_replace(AdmissionStatus::Granted(sent, version));
                        failure = (!is_called).then(|| {
                            JoinFailure::Unanswered(
                                "the leader has accepted it, but sends no metadata. The leader's \
                                 log gives the reason"
                                    .to_owned(),
                            )
                        });
                    }
                    Ok(JoinResponse {
                        outcome: Outcome::Duplicate(reason),
                        ..
                    }) => {
                        admission.send_replace(AdmissionStatus::Duplicate(reason));
                        // The node is about to exit. Never return, because dropping `admission`
                        // would end `wait_until_admitted_to_quorum` and let the startup continue.
                        return std::future::pending().await;
                    }
                    Ok(JoinResponse {
                        outcome: Outcome::Decommissioned,
                        ..
                    }) => {
                        // This node was decommissioned. Sending that status on `admission` makes
                        // the process exit, so send it only if the node knows some voters, which
                        // shows that it has been a member. A node with an empty disk knows none. It
                        // keeps retrying, because the operator may soon recommission it.
                        if !metrics.voters.is_empty() {
                            admission.send_replace(AdmissionStatus::Decommissioned);
                        }
                        failure = Some(JoinFailure::Refused(format!(
                            "this node was decommissioned: run `ottla broker recommission {}` to let it rejoin",
                            me.node
                        )));
                    }
                    Ok(_) => {
                        let reason = "the leader's answer does not fit the request";
                        failure = Some(JoinFailure::Unanswered(reason.to_owned()));
                    }
                    Err(reason) => failure = Some(reason),
                }
            }
            // For a broker that is listed in --peers, log only refusals. Another task already warns
            // about unreachable voters.
            let failure = failure
                .map(|it| (matches!(it, JoinFailure::Refused(_)) || !is_listed).then_some(it));
            if is_known && failure.is_none() {
                retry = JoinBackoff::default();
                task::sleep_aligned(CHECK_INTERVAL).await;
            } else {
                retry.back_off(failure.flatten()).await;
            }
        }
    }

    /// Describes this node for a membership request. Returns `None` if the node's quorum address or
    /// cluster id is unknown.
    async fn describe_this_node(
        &self,
        manager: &MembershipManager,
        metrics: &Metrics,
    ) -> Option<JoiningNode> {
        let me = manager.peer_poller.listener_state.hello();
        let roster = manager.peer_poller.connections.roster();
        let is_unlisted = roster
            .own_address()
            .is_none_or(|own| !roster.is_configured_peer_address(&own));
        if roster.own_address().is_none() || (is_unlisted && own_member_entry(metrics).is_none()) {
            // Find out whether one of the `--peers` addresses is this node's own. The entries may
            // lack node ids, so ask each address who it is.
            manager.peer_poller.request_hellos().await;
        }
        if roster.own_address().is_none() {
            let stored = own_member_entry(metrics).map(|own| own.address.clone());
            roster.set_own_address(
                stored
                    .filter(|it| roster.is_configured_peer_address(it))
                    .or_else(|| self.address.clone())?,
            );
        }
        let address = roster.own_address()?;
        let has_joined = if roster.peers.is_empty() && self.seeds.is_empty() {
            manager.record(me.node).has_joined
        } else {
            !roster.is_configured_peer_address(&address)
        };
        Some(JoiningNode {
            node: me.node,
            directory: me.directory,
            quorum: me.quorum_id()?,
            address,
            record: NodeRecord {
                has_joined,
                ..self.record.clone()
            },
        })
    }

    /// Lists the nodes to which this node can send its membership request, starting with the most
    /// likely leader.
    fn join_request_targets(
        &self,
        manager: &MembershipManager,
        metrics: &Metrics,
    ) -> Vec<JoinTarget> {
        let mut voters: Vec<_> = metrics.voters.iter().collect();
        voters.sort_by_key(|(id, _)| Some(**id) != metrics.leader);
        let mut observers: Vec<_> = metrics.observers.iter().collect();
        observers.sort_by_cached_key(|_| Uuid::new_v4());
        let members = voters
            .into_iter()
            .chain(observers.into_iter().take(OBSERVERS_TO_ASK_FOR_LEADER));
        let members = members.filter(|(id, _)| **id != metrics.node);
        let members = members.map(|(id, member)| {
            JoinTarget::Member(ottla_raft::Peer {
                id: *id,
                member: member.clone(),
            })
        });
        let roster = manager.peer_poller.connections.roster();
        let is_listed = roster
            .own_address()
            .is_some_and(|own| roster.is_configured_peer_address(&own));
        let peers = roster
            .peers
            .iter()
            .filter(|_| !is_listed || own_member_entry(metrics).is_none());
        let given = self
            .seeds
            .iter()
            .chain(peers)
            .map(|peer| JoinTarget::Address(peer.address()));
        members.chain(given).collect()
    }
}

fn own_member_entry(metrics: &Metrics) -> Option<&ottla_raft::Member> {
    metrics
        .voters
        .get(&metrics.node)
        .or_else(|| metrics.observers.get(&metrics.node))
}

/// Whether the local Raft membership and the local metadata already match `joining_node`, which is
/// this node's description of itself.
fn is_own_membership_up_to_date(
    manager: &MembershipManager,
    metrics: &Metrics,
    joining_node: &JoiningNode,
) -> bool {
    let wanted = raft_member(joining_node.directory, joining_node.address.clone());
    // For a node that is listed in --peers, the address need not match, because the leader's
    // --peers may use another host name for it.
    let is_member = own_member_entry(metrics).is_some_and(|own| {
        *own == wanted || (own.directory == wanted.directory && !joining_node.record.has_joined)
    });
    is_member && manager.stored_record_matches(joining_node)
}

/// The reason why a request to join the quorum has not succeeded.
#[derive(Debug)]
enum JoinFailure {
    /// No leader was reached, or the leader sends no metadata to this node. The text explains
    /// which.
    Unanswered(String),
    /// A node refused the request, told this node to wait, or belongs to another quorum. The text
    /// explains that to the operator.
    Refused(String),
}

/// The backoff between attempts to join the quorum. It logs the cause once the attempts have been
/// failing for `LEADER_SILENCE_MAX`.
#[derive(Default)]
struct JoinBackoff {
    failing_since: Option<Instant>,
    warning: ThrottledWarning,
}

impl JoinBackoff {
    async fn back_off(&mut self, failure: Option<JoinFailure>) {
        let waited = self
            .failing_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        if let Some(JoinFailure::Unanswered(reason) | JoinFailure::Refused(reason)) =
            failure.filter(|_| waited >= LEADER_SILENCE_MAX)
        {
            self.warning.warn(format!(
                "waiting for the quorum's leader to admit this node: {reason}"
            ));
        }
        sleep((waited / 4).clamp(RETRY_DELAY_MIN, CHECK_INTERVAL)).await;
    }
}

/// Sends `request` to `seeds` repeatedly, until a leader decides on it. If `me` is given, only
/// responses from the quorum that `me` belongs to are accepted.
pub(super) async fn await_join_decision(
    connections: &Peers,
    seeds: &[Peer],
    me: Option<&Hello>,
    request: &JoinRequest,
) -> JoinResponse {
    let mut retry = JoinBackoff::default();
    loop {
        let targets = seeds.iter().map(|seed| JoinTarget::Address(seed.address()));
        match send_join_request_to_targets(connections, targets.collect(), me, request).await {
            Ok(response) => return response,
            Err(failure) => retry.back_off(Some(failure)).await,
        }
    }
}

/// Sends the request to one target after another, until a response is neither an error nor a
/// redirect. Follows one redirect per target.
async fn send_join_request_to_targets(
    connections: &Peers,
    targets: Vec<JoinTarget>,
    me: Option<&Hello>,
    request: &JoinRequest,
) -> Result<JoinResponse, JoinFailure> {
    let bytes = request.encode();
    let mut failures = Vec::new();
    for target in targets {
        let mut response = send_join_request_to_target(connections, &target, me, &bytes).await;
        if let Ok(JoinResponse {
            outcome: Outcome::Elsewhere(leader),
            voters,
            ..
        }) = &response
        {
            // Store the voters' addresses even if there is no leader, so that this node lists them
            // in its `Hello` responses. A candidate that is not listed there may conclude that this
            // node belongs to a copy of the cluster, and would not ask for its vote.
            connections.roster().set_reported_voters(voters.clone());
            if !leader.is_empty() {
                response = send_join_request_to_target(
                    connections,
                    &JoinTarget::Address(leader.clone()),
                    me,
                    &bytes,
                )
                .await;
            }
        }
        match response {
            Ok(response) if !matches!(response.outcome, Outcome::Elsewhere(_)) => {
                return require_decision(response);
            }
            Ok(_) => failures.insert(0, no_leader_failure()),
            Err(failure) => failures.push(failure),
        }
    }
    let first = failures
        .into_iter()
        .min_by_key(|it| matches!(it, JoinFailure::Unanswered(_)));
    Err(first.unwrap_or_else(no_leader_failure))
}

fn no_leader_failure() -> JoinFailure {
    JoinFailure::Unanswered(
        "the quorum has no leader. Start a majority of its voters. If they run, but one of them \
         has moved, restart them with --peers that name their present addresses"
            .to_owned(),
    )
}

/// Turns a response that tells this node to wait, or that redirects it, into a failure.
fn require_decision(response: JoinResponse) -> Result<JoinResponse, JoinFailure> {
    match response.outcome {
        Outcome::Wait(reason) => Err(JoinFailure::Refused(reason)),
        Outcome::Elsewhere(_) => Err(no_leader_failure()),
        _ => Ok(response),
    }
}

async fn send_join_request_to_target(
    connections: &Peers,
    target: &JoinTarget,
    me: Option<&Hello>,
    request: &[u8],
) -> Result<JoinResponse, JoinFailure> {
    let address = target.address();
    let answer = connections.send_join_request(target, request).await.map_err(|error| {
        JoinFailure::Unanswered(format!(
            "no quorum listener answers at {address} ({error}). Check that the node runs, that this is its quorum port (usually \
             9093) and not its client port, and that both nodes have the same secret and TLS settings"
        ))
    })?;
    let answer = answer.ok_or_else(|| {
        JoinFailure::Unanswered(format!(
            "the node at {address} runs a release that cannot be joined: upgrade the cluster first"
        ))
    })?;
    let response = JoinResponse::decode(&answer).ok_or_else(|| {
        JoinFailure::Unanswered(format!(
            "the node at {address} is not in a cluster yet: its log says what it waits for"
        ))
    })?;
    match me.filter(|me| {
        me.quorum_id()
            .is_some_and(|own| own != response.quorum_id())
    }) {
        None => Ok(response),
        Some(me) if me.cluster == Some(response.cluster) => {
            Err(JoinFailure::Refused(incarnation_mismatch_message(address)))
        }
        Some(_) => Err(JoinFailure::Refused(format!(
            "the node at {address} belongs to another cluster than this node's data: check --join and --data"
        ))),
    }
}

/// Formats the error message for a node at `address` that has this cluster's id, but stems from a
/// different recovery, restore or import.
pub(super) fn incarnation_mismatch_message(address: &str) -> String {
    format!(
        "the node at {address} belongs to another incarnation of this cluster, because the quorum was recovered, and the two refuse \
         each other. Stop the node that has the old metadata, and run `ottla quorum recover --rejoin` on it; see docs/recovery.md. \
         If the nodes were just imported from Kafka, they were given different --metadata instead; see docs/import.md. \
         After `ottla cluster restore`, one of the two belongs to the old cluster or has another restore id; see docs/backup.md"
    )
}
