//! Sends this broker's own requests, and those that it forwards for clients, to the controller.
//!
//! The controller is the quorum's leader, so its id and address come from this node's view of the
//! quorum. If that view is out of date, the node that receives the call refuses it, and may name
//! the current leader.
//!
//! - If this node is the controller, its broker's calls are still encoded and passed to
//!   `ControllerService`, like calls from other nodes.
//! - A call that reached no controller is retried until its timeout. A call that may have had an
//!   effect is not retried.
//! - While a write to this node's quorum log hangs, the node cannot learn of a new leader. It then
//!   asks the other members if the leader that it knows fails or is silent.
//! - The connections run on the quorum's Tokio runtime, so that one busy data core cannot delay the
//!   calls of other threads.

use std::error::Error;
use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_controller::QuorumView;
use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion};
use ottla_raft::{NodeId, Peer};
use ottla_security::groups::Groups;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::api::ApiKey;
use ottla_wire::envelope::{Answer, BrokerCall, Envelope, ForwardCall};
use ottla_wire::groups;
use ottla_wire::messages::ControllerRequest;
use ottla_wire::reader::Reader;
use ottla_wire::writer::{EncodeError, Writer};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::controller_service::ControllerService;
use super::members;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::controller_channel";

/// The pauses between attempts to reach the controller.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));
/// How often a pending call checks whether the quorum's leader has changed.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a forwarded request keeps waiting for the old leader's answer after the quorum's leader
/// has changed. An answer may still come, because the request itself may have caused the change, as
/// `TransferQuorum` does.
const RESPONSE_TIMEOUT_AFTER_LEADER_CHANGE: Duration = Duration::from_secs(2);
/// After a write to its quorum log has taken this long, a node may have missed an election.
const HANGING_WRITE_AGE_MIN: Duration = Duration::from_secs(1);
/// The value of `Inner::leader_hint` when no `NotController` answer has suggested a leader to try
/// next.
const NO_LEADER_HINT: i32 = -1;

/// The class of a call to another node. Each class has its own connection, so a slow call does not
/// block calls of other classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CarryClass {
    /// The broker's own requests, such as its registration, heartbeats and ISR changes.
    Lifecycle,
    /// Admin requests that are forwarded for clients.
    Admin,
    /// Requests to partition leaders that are made to compute consumer lag.
    Backlog,
    /// Kafka requests that this node passes to a chosen node, which need not be the controller. The
    /// web console is one sender.
    Relay,
    /// Requests that change the quorum's voters or its leader. They can take as long as an
    /// election.
    QuorumOrder,
}

/// A future that yields the answer to a call.
pub type Carried<'a> = Pin<Box<dyn Future<Output = Result<Vec<u8>, CarryError>> + Send + 'a>>;

/// Why a call to another node failed.
#[derive(Debug, thiserror::Error)]
pub enum CarryError {
    /// The call was not sent, so it is safe to retry.
    #[error("{0}")]
    NotSent(#[source] Box<dyn Error + Send + Sync>),
    /// The call may have reached the other node.
    #[error("{0}")]
    Unknown(#[source] Box<dyn Error + Send + Sync>),
}

/// The transport for calls to other nodes.
pub trait Carry: fmt::Debug + Send + Sync {
    /// Sends the body of a call to a member of the quorum and waits for the body of its answer.
    fn carry<'a>(
        &'a self,
        peer: &'a Peer,
        class: CarryClass,
        body: &'a [u8],
        within: Duration,
    ) -> Carried<'a>;
}

/// Why the controller did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unanswered {
    /// No controller was reached before the timeout, or before this node began to shut down. The
    /// request had no effect.
    #[error("the controller is unreachable")]
    NoController,
    /// This node is the controller, so it must handle the client's request itself.
    #[error("this node is the controller")]
    Mine,
    /// The request may or may not have taken effect.
    #[error("the controller changed, or did not answer in time")]
    OutcomeUnknown,
    /// The call exceeds the maximum frame size, and was not sent.
    #[error("the request is too large to be sent to the controller")]
    TooLarge,
    /// This node's metadata differ from the controller's at the same version, so the node must
    /// exit.
    #[error(
        "the metadata of this node differ from those of the controller, probably because a data directory was restored from a \
         backup. Save a copy of each node's `raft` first. \
         To keep this node's metadata, stop all nodes and replace the directory `raft` of the others with a copy of this \
         node's. To keep the controller's, remove this node's directory `raft`"
    )]
    Diverged,
}

/// The controller's answer to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answered {
    /// The version of the controller's metadata when it answered.
    pub version: ImageVersion,
    /// The encoded response. It includes the response header for a forwarded client request, but
    /// not for the broker's own request.
    pub body: Vec<u8>,
}

/// A client's request to forward to the controller.
#[derive(Clone, Debug)]
pub(crate) struct ClientRequest {
    /// The listener on which the request arrived.
    pub listener: Arc<str>,
    /// The client's principal.
    pub principal: Arc<str>,
    pub groups: Groups,
    /// The client's address.
    pub client: String,
    /// The request's header and body.
    pub frame: Vec<u8>,
}

/// The channel to the controller. Clones share their state.
#[derive(Clone, Debug)]
pub struct ControllerChannel(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    service: ControllerService,
    quorum: Arc<dyn QuorumView>,
    carry: Box<dyn Carry>,
    /// This process's broker epoch, once it has registered.
    registration: watch::Sender<Option<BrokerEpoch>>,
    runtime: Handle,
    /// The quorum leader named in the last `NotController` answer, or `NO_LEADER_HINT`. The next
    /// attempt to call the controller reads and clears it.
    leader_hint: AtomicI32,
    /// A counter for trying the quorum's members in rotation while no leader is known.
    rotation: AtomicUsize,
    is_stopping: AtomicBool,
}

/// The contents of a call to the controller. Each attempt adds an envelope with the sender, the
/// addressee and the metadata version.
enum Call {
    Broker {
        api_key: i16,
        api_version: i16,
        message: Vec<u8>,
    },
    Forward(ClientRequest),
}

impl ControllerChannel {
    /// Creates the channel. `service` answers the calls while this node is the controller, and all
    /// calls run on `runtime`.
    pub fn new(
        service: ControllerService,
        quorum: Arc<dyn QuorumView>,
        carry: Box<dyn Carry>,
        runtime: Handle,
    ) -> Self {
        let registration = watch::Sender::new(None);
        Self(Arc::new(Inner {
            service,
            quorum,
            carry,
            registration,
            runtime,
            leader_hint: AtomicI32::new(NO_LEADER_HINT),
            rotation: AtomicUsize::new(0),
            is_stopping: AtomicBool::new(false),
        }))
    }

    /// From now on, calls fail without retrying if they reach no controller. Call this at shutdown,
    /// when too few nodes may be left to elect a controller.
    pub(crate) fn stop(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
    }

    /// The channel that publishes this process's broker epoch.
    pub(crate) fn broker_epoch_sender(&self) -> watch::Sender<Option<BrokerEpoch>> {
        self.0.registration.clone()
    }

    /// Sends one of this broker's own requests to the controller. The request and the response use
    /// the API's newest version.
    ///
    /// # Errors
    /// [`Unanswered`] if the request cannot be sent, or the controller gives no usable answer
    /// within the timeout `within`.
    pub(crate) async fn ask<R: ControllerRequest>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<Answered, Unanswered> {
        let api_version = R::API.served().max;
        let mut writer = Writer::new();
        request.encode(&mut writer, api_version);
        let segments = writer.finish().map_err(|_| Unanswered::TooLarge)?;
        let call = Call::Broker {
            api_key: R::API.code(),
            api_version,
            message: segments.into_bytes().unwrap_or_default().into(),
        };
        self.spawn_call(call, within).await
    }

    /// Forwards a client's request to the controller.
    ///
    /// # Errors
    /// [`Unanswered`] if the controller gives no usable answer in time. `Unanswered::Mine` means
    /// that this node is the controller.
    pub(crate) async fn forward(
        &self,
        request: ClientRequest,
        within: Duration,
    ) -> Result<Answered, Unanswered> {
        self.spawn_call(Call::Forward(request), within).await
    }

    /// Sends an encoded `RelayCall` to the node `to`, and returns the answer. Returns `None` if
    /// `to` is not a member of the quorum, or if the call fails or times out.
    pub(crate) async fn relay(
        &self,
        to: BrokerId,
        body: Vec<u8>,
        within: Duration,
    ) -> Option<Vec<u8>> {
        let inner = Arc::clone(&self.0);
        let quorum = self.0.quorum.metrics();
        let (_, member) = members::voters_and_observers(&quorum).find(|(id, _)| *id == to)?;
        let peer = Peer {
            id: members::node_id(to),
            member: member.clone(),
        };
        let call = async move {
            inner
                .carry
                .carry(&peer, CarryClass::Relay, &body, within)
                .await
        };
        self.0.runtime.spawn(call).await.ok()?.ok()
    }

    async fn spawn_call(&self, call: Call, within: Duration) -> Result<Answered, Unanswered> {
        let inner = Arc::clone(&self.0);
        let calling = async move { inner.call_with_retries(&call, within).await };
        let called = self.0.runtime.spawn(calling).await;
        // The task is cancelled only when the node shuts down its runtime.
        called.unwrap_or(Err(Unanswered::OutcomeUnknown))
    }
}

fn is_quorum_change_request(frame: &[u8]) -> bool {
    let api = Reader::new(frame).i16().ok().and_then(ApiKey::from_code);
    matches!(
        api,
        Some(ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::TransferQuorum)
    )
}

impl Inner {
    async fn call_with_retries(
        &self,
        call: &Call,
        within: Duration,
    ) -> Result<Answered, Unanswered> {
        let deadline = clock::mono().saturating_add(within);
        let mut backoff = BACKOFF;
        let mut failed = None;
        loop {
            let target = self.choose_target(failed.filter(|_| self.may_have_missed_election()));
            failed = target.as_ref().map(|it| members::node_id(it.leader));
            if let Some(target) = target
                && let AttemptOutcome::Answered(answered) =
                    self.call_once(call, target, deadline).await?
            {
                return Ok(answered);
            }
            let pause = backoff.fail();
            if self.is_stopping.load(Ordering::Relaxed) || deadline.since(clock::mono()) <= pause {
                return Err(Unanswered::NoController);
            }
            tokio::time::sleep(pause).await;
        }
    }

    fn may_have_missed_election(&self) -> bool {
        self.quorum.write_age() >= HANGING_WRITE_AGE_MIN
    }

    /// Calls `target`. If it is silent while this node may have missed an election, the broker's own
    /// call also goes to the other members in turn, until one answers as the controller. A client's
    /// request does not, because it must not take effect twice.
    async fn call_once(
        &self,
        call: &Call,
        target: Target,
        deadline: MonoMillis,
    ) -> Result<AttemptOutcome, Unanswered> {
        let silent = members::node_id(target.leader);
        let mut first = pin!(self.call_target(call, target, deadline));
        if matches!(call, Call::Forward(_)) {
            return first.await;
        }
        loop {
            if let Ok(outcome) = tokio::time::timeout(LEADER_CHECK_INTERVAL, &mut first).await {
                return outcome;
            }
            if !self.may_have_missed_election() {
                continue;
            }
            let other = self.choose_target(Some(silent));
            let Some(other) = other.filter(|it| it.peer.is_some()) else {
                continue;
            };
            tokio::select! {
                biased;
                outcome = &mut first => return match outcome {
                    // The second call may have had an effect.
                    Ok(AttemptOutcome::Retry) => Err(Unanswered::OutcomeUnknown),
                    outcome => outcome,
                },
                outcome = self.call_target(call, other, deadline) => {
                    if matches!(outcome, Ok(AttemptOutcome::Answered(_))) {
                        return outcome;
                    }
                }
            }
        }
    }

    async fn call_target(
        &self,
        call: &Call,
        target: Target,
        deadline: MonoMillis,
    ) -> Result<AttemptOutcome, Unanswered> {
        let body = self.encode_call(call, target.leader);
        let body = body.map_err(|_| Unanswered::TooLarge)?;
        let class = match call {
            Call::Broker { .. } => CarryClass::Lifecycle,
            Call::Forward(request) if is_quorum_change_request(&request.frame) => {
                CarryClass::QuorumOrder
            }
            Call::Forward(_) => CarryClass::Admin,
        };
        let bytes = match target.peer {
            None if class != CarryClass::Lifecycle => return Err(Unanswered::Mine),
            None => {
                let within = deadline.since(clock::mono());
                let answer = tokio::time::timeout(within, self.service.answer(&body)).await;
                answer.map_err(|_| Unanswered::OutcomeUnknown)?.bytes
            }
            Some(peer) => {
                let within = deadline.since(clock::mono());
                let carried = tokio::select! {
                    carried = self.carry.carry(&peer, class, &body, within) => carried,
                    () = self.wait_for_leader_change(target.leader, class) => return Err(Unanswered::OutcomeUnknown),
                };
                match carried {
                    Ok(bytes) => bytes,
                    Err(CarryError::NotSent(error)) => {
                        tracing::debug!(
                            target: LOG_TARGET,
                            leader = %target.leader,
                            error,
                            "the controller is unreachable"
                        );
                        self.leader_hint.store(NO_LEADER_HINT, Ordering::Relaxed);
                        return Ok(AttemptOutcome::Retry);
                    }
                    Err(CarryError::Unknown(error)) => {
                        tracing::debug!(
                            target: LOG_TARGET,
                            leader = %target.leader,
                            error,
                            "no answer of the controller"
                        );
                        self.leader_hint.store(NO_LEADER_HINT, Ordering::Relaxed);
                        return Err(Unanswered::OutcomeUnknown);
                    }
                }
            }
        };
        self.on_answer(&bytes)
    }

    /// Decodes the answer to a call, and updates `leader_hint`.
    fn on_answer(&self, bytes: &[u8]) -> Result<AttemptOutcome, Unanswered> {
        if bytes.is_empty() {
            // An empty answer means that the other node is still starting.
            self.leader_hint.store(NO_LEADER_HINT, Ordering::Relaxed);
            return Ok(AttemptOutcome::Retry);
        }
        match Answer::decode(bytes) {
            Ok(Answer::Ok {
                image_version,
                body,
            }) => Ok(AttemptOutcome::Answered(Answered {
                version: ImageVersion(image_version),
                body: body.to_vec(),
            })),
            Ok(Answer::NotController { leader }) => {
                self.leader_hint
                    .store(leader.unwrap_or(NO_LEADER_HINT), Ordering::Relaxed);
                Ok(AttemptOutcome::Retry)
            }
            Ok(Answer::Stranger) => {
                self.leader_hint.store(NO_LEADER_HINT, Ordering::Relaxed);
                Ok(AttemptOutcome::Retry)
            }
            Ok(Answer::Diverged) => Err(Unanswered::Diverged),
            // The controller cannot answer, or this release cannot decode its answer. A retry would
            // have the same result.
            Ok(Answer::Unanswerable) | Err(_) => Err(Unanswered::OutcomeUnknown),
        }
    }

    /// Chooses the node to call, in this order of preference:
    ///
    /// 1. The leader named in the last `NotController` answer.
    /// 2. The leader that this node knows.
    /// 3. The other members, in rotation. A node that was removed from the quorum needs this,
    ///    because it no longer learns of new leaders.
    ///
    /// The node `except` is never chosen.
    fn choose_target(&self, except: Option<NodeId>) -> Option<Target> {
        let metrics = self.quorum.metrics();
        let hint = self.leader_hint.swap(NO_LEADER_HINT, Ordering::Relaxed);
        let hint = u64::try_from(hint).ok().map(NodeId);
        let is_allowed = |node: &NodeId| Some(*node) != except;
        let is_other = |node: &NodeId| *node != metrics.node && is_allowed(node);
        let anybody = || {
            let members = metrics.voters.keys().chain(metrics.observers.keys());
            let others: Vec<_> = members.copied().filter(is_other).collect();
            let turn = self.rotation.fetch_add(1, Ordering::Relaxed);
            others.get(turn.checked_rem(others.len())?).copied()
        };
        let known = hint
            .filter(is_other)
            .or_else(|| metrics.leader.filter(is_allowed));
        let node = known.or_else(anybody)?;
        let leader = i32::try_from(node.0).ok().and_then(BrokerId::from_wire)?;
        if node == metrics.node {
            let peer = None;
            return Some(Target { leader, peer });
        }
        let voter = metrics.voters.get(&node);
        let member = voter.or_else(|| metrics.observers.get(&node))?;
        let peer = Some(Peer {
            id: node,
            member: member.clone(),
        });
        Some(Target { leader, peer })
    }

    /// Waits until this node learns of a new quorum leader other than `asked`, the node to which
    /// the call was sent. For a forwarded request, it then waits another
    /// `RESPONSE_TIMEOUT_AFTER_LEADER_CHANGE`, so that the former leader can still answer.
    async fn wait_for_leader_change(&self, asked: BrokerId, class: CarryClass) {
        // `known` is the leader that this node knows now. It may already differ from `asked`, if a
        // better informed node suggested `asked`. That is not a leader change, so wait for a leader
        // that is neither of the two.
        let known = self.quorum.leader();
        loop {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            let now = self.quorum.leader();
            if now.is_some() && now != known && now != Some(asked) {
                break;
            }
        }
        if class != CarryClass::Lifecycle {
            tokio::time::sleep(RESPONSE_TIMEOUT_AFTER_LEADER_CHANGE).await;
        }
    }

    fn encode_call(&self, call: &Call, addressee: BrokerId) -> Result<Vec<u8>, EncodeError> {
        let envelope = self.envelope(addressee);
        match call {
            Call::Broker {
                api_key,
                api_version,
                message,
            } => BrokerCall {
                envelope,
                api_key: *api_key,
                api_version: *api_version,
                message,
            }
            .encode(),
            Call::Forward(request) => ForwardCall {
                envelope,
                listener: (*request.listener).into(),
                principal: (*request.principal).into(),
                client: request.client.as_str().into(),
                frame: &request.frame,
            }
            .encode()
            .and_then(|call| groups::wrap(&request.groups, call)),
        }
    }

    fn envelope(&self, addressee: BrokerId) -> Envelope {
        let image = self.service.metadata_publisher().image();
        Envelope {
            cluster: self.service.cluster_uuid(),
            sender: self.service.node_id().get(),
            sender_epoch: BrokerEpoch::to_wire(*self.registration.borrow()),
            addressee: addressee.get(),
            image_version: image.version().0,
            image_digest: image.digest(),
        }
    }
}

/// The node to which a call is sent.
struct Target {
    leader: BrokerId,
    /// The identity and address of the target node. `None` if the target is this node.
    peer: Option<Peer>,
}

/// The outcome of one attempt to call the controller.
enum AttemptOutcome {
    Answered(Answered),
    Retry,
}
