//! The quorum listener. It serves ottla's private calls between nodes, and the Kafka requests of
//! admin tools (KIP-919).
//!
//! - A private call requires a principal that the security policy accepts as a node. Kafka requests
//!   go to the broker's handlers, which apply the ACLs.
//! - Until this node has found its cluster, it answers only `Hello`. A Raft call gets an empty
//!   response, which no caller mistakes for a vote or an acknowledgement.
//! - The Raft layer checks the identities in a call before the call has any effect.
//! - Calls from brokers go to a service that the node installs later in its startup. Each
//!   connection has its own handler, which is dropped when the connection closes.
//!
//! The answer to `Hello` says whether this node belongs to a quorum. A restarting node must not
//! deny that, or a peer with a wiped disk could create the cluster a second time. Therefore:
//!
//! - A node whose disk has a cluster id does not answer `Hello` until its Raft log is open, except
//!   right after an import or restore.
//! - A node still reports its quorum after Raft has stopped.

use std::cell::OnceCell;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use ottla_broker::reply::{CloseReason, Reply, Served, Service};
use ottla_broker::request::dispatch::Dispatcher;
use ottla_broker::threads::core::Core;
use ottla_metadata::BrokerId;
use ottla_net::CoreStart;
use ottla_platform::sync::Mutex;
use ottla_raft::Raft;
use ottla_security::groups::Membership;
use ottla_security::{Policy, principal};
use ottla_wire::api::ApiKey;
use ottla_wire::header::HeaderError;
use ottla_wire::private::{PrivateApi, PrivateRequest, encode_answer};
use tokio::time::Instant;
use uuid::Uuid;

use super::hello::{Hello, PeersDigest};
use super::membership::MembershipManager;
use super::roster::AddressRoster;

/// After a call from a member of an existing cluster, a node with an empty disk creates no new
/// cluster for this long. A running member calls again well within this time.
const BOOTSTRAP_DELAY_AFTER_MEMBER_CALL: Duration = Duration::from_secs(5);

/// A future that resolves to the body of a response. It runs on the listener's thread.
pub type CallAnswer = Pin<Box<dyn Future<Output = Vec<u8>>>>;

/// The service that answers calls from brokers.
pub trait ServeBrokers: Send + Sync {
    /// Creates the handler for one connection, on the listener's thread. The handler is dropped
    /// when the connection closes.
    fn connected(&self, core: &Rc<Core>) -> Box<dyn BrokerConnection>;

    /// Answers a periodic health check from another node, which arrives as the body of a `Hello`
    /// call. Returns `None` for any other body.
    fn checkup(&self, _body: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Answers a health check, like `checkup`, for a caller that has authenticated as a node.
    /// `_source` is the caller's address.
    fn authenticated_checkup(&self, body: &[u8], _source: IpAddr) -> Option<Vec<u8>> {
        self.checkup(body)
    }

    /// Creates the dispatcher for the Kafka requests of one connection. Returning `None` closes the
    /// connection.
    fn client(&self, _: &Rc<Core>, _: SocketAddr, _principal: Arc<str>) -> Option<Dispatcher> {
        None
    }
}

/// Handles the calls on one connection from a broker. Each method takes the body of the call.
pub trait BrokerConnection {
    /// Answers a call that a broker makes on its own behalf, such as a heartbeat.
    fn broker(&self, body: BytesMut) -> CallAnswer;

    /// Answers a client's request that a broker has forwarded.
    fn forward(&self, body: BytesMut) -> CallAnswer;

    /// Answers a query for the lag of consumer groups.
    fn backlog(&self, body: BytesMut) -> CallAnswer;

    /// Answers a request that another node relays to this broker, for example on behalf of a user
    /// of that node's web console.
    fn relay(&self, body: BytesMut) -> CallAnswer;
}

/// The state that all connections of the listener share. It is filled in step by step during
/// startup.
#[derive(Clone)]
pub(super) struct ListenerState(Arc<Inner>);

/// A handle for installing the service that answers calls from brokers.
#[derive(Clone)]
pub struct BrokerDoor(pub(super) ListenerState);

impl std::fmt::Debug for BrokerDoor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BrokerDoor").finish_non_exhaustive()
    }
}

impl BrokerDoor {
    /// Installs the service that answers calls from brokers. Does nothing if a service is already
    /// installed.
    pub fn serve(&self, brokers: Arc<dyn ServeBrokers>) {
        self.0.lock_broker_service().get_or_insert(brokers);
    }

    /// Drops the installed service at shutdown. The service and the quorum refer to each other, so
    /// otherwise neither would be freed.
    pub(super) fn drop_service(&self) {
        self.0.lock_broker_service().take();
    }
}

struct Inner {
    hello: Mutex<Hello>,
    roster: AddressRoster,
    manager: OnceLock<Weak<MembershipManager>>,
    raft: OnceLock<Raft>,
    /// Set once `Raft::is_initialized` has returned true, or has failed because Raft has stopped.
    /// Raft need not be asked again after that.
    has_quorum: AtomicBool,
    /// Set at the first start after an import or restore. The disk then has a cluster id, but has
    /// never taken part in that cluster's quorum.
    is_newly_imported: AtomicBool,
    last_member_call: Mutex<Option<(BrokerId, IpAddr, Instant)>>,
    brokers: Mutex<Option<Arc<dyn ServeBrokers>>>,
}

impl ListenerState {
    /// Creates the state for a node whose quorum has not started yet.
    pub(super) fn new(hello: Hello, roster: AddressRoster) -> Self {
        Self(Arc::new(Inner {
            hello: Mutex::new(hello),
            roster,
            manager: OnceLock::new(),
            raft: OnceLock::new(),
            has_quorum: AtomicBool::new(false),
            is_newly_imported: AtomicBool::new(false),
            last_member_call: Mutex::default(),
            brokers: Mutex::new(None),
        }))
    }

    fn lock_broker_service(&self) -> MutexGuard<'_, Option<Arc<dyn ServeBrokers>>> {
        self.0.brokers.lock()
    }

    /// The id and address of the cluster member that called last, and the time of its call.
    fn lock_last_member_call(&self) -> MutexGuard<'_, Option<(BrokerId, IpAddr, Instant)>> {
        self.0.last_member_call.lock()
    }

    /// Returns the id and IP address of a member of an existing cluster that has called this node
    /// recently. Returns `None` if there was no such call, or if this node already belongs to a
    /// cluster.
    pub(super) fn member_that_called_recently(&self) -> Option<(BrokerId, IpAddr)> {
        let (node, address, at) = (*self.lock_last_member_call())?;
        (self.hello().cluster.is_none() && at.elapsed() < BOOTSTRAP_DELAY_AFTER_MEMBER_CALL)
            .then_some((node, address))
    }

    pub(super) fn hello(&self) -> Hello {
        *self.0.hello.lock()
    }

    /// Sets the two ids that this node reports in its `Hello`: the cluster id, and the id that the
    /// cluster got at its last recovery, restore or import (`incarnation`).
    pub(super) fn set_cluster(&self, cluster: Uuid, incarnation: Option<Uuid>) {
        let mut hello = self.0.hello.lock();
        (hello.cluster, hello.incarnation) = (Some(cluster), incarnation);
    }

    /// Sets the directory id that this node announces in its `Hello`. After discarding a damaged
    /// quorum log, a node announces its new voter id in this field instead.
    pub(super) fn set_directory_id(&self, directory: Uuid) {
        let mut hello = self.0.hello.lock();
        hello.directory = directory;
    }

    /// Makes this node report that a quorum exists, even if its own log is empty.
    pub(super) fn set_initialized(&self) {
        let mut hello = self.0.hello.lock();
        hello.is_initialized = true;
    }

    /// Marks the node as newly imported or restored. Such a node answers `Hello` even before its
    /// Raft log is open.
    pub(super) fn set_newly_imported(&self) {
        self.0.is_newly_imported.store(true, Ordering::Relaxed);
    }

    /// Sets the checksum of `--peers` that this node reports in its `Hello`. The checksum changes
    /// when the node learns the ids of peers that were listed only by address.
    pub(super) fn set_peers_digest(&self, peers: PeersDigest) {
        let mut hello = self.0.hello.lock();
        hello.peers = peers;
    }

    /// Starts answering other nodes' requests to join the quorum. `manager` decides whether to
    /// grant them.
    pub(super) fn set_membership_manager(&self, manager: &Arc<MembershipManager>) {
        let _ = self.0.manager.set(Arc::downgrade(manager));
    }

    /// Starts accepting Raft calls.
    pub(super) fn set_raft(&self, raft: Raft) {
        let _ = self.0.raft.set(raft);
    }
}

impl ListenerState {
    /// Whether the Raft node is initialized. Also true if Raft has stopped. A positive result is
    /// cached, so that the leader's periodic `Hello` calls do not wake the quorum's thread.
    async fn has_quorum(&self, raft: &Raft) -> bool {
        let known = &self.0.has_quorum;
        if !known.load(Ordering::Relaxed) && raft.is_initialized().await.unwrap_or(true) {
            known.store(true, Ordering::Relaxed);
        }
        known.load(Ordering::Relaxed)
    }

    /// Returns the `Hello` with which this node answers a caller, or `None` if the node cannot tell
    /// yet whether a quorum was ever created.
    async fn hello_for_response(&self) -> Option<Hello> {
        let hello = self.hello();
        let is_initialized = match self.0.raft.get() {
            // Peers ignore a quorum without a cluster id, but they wait for a silent node.
            _ if hello.is_initialized && hello.cluster.is_none() => return None,
            _ if hello.is_initialized => true,
            Some(raft) => self.has_quorum(raft).await,
            None if self.0.is_newly_imported.load(Ordering::Relaxed) => false,
            None if hello.cluster.is_some() => return None,
            None => false,
        };
        Some(Hello {
            is_initialized,
            ..hello
        })
    }
}

/// The state of one incoming connection.
pub(super) struct QuorumConnection {
    listener_state: ListenerState,
    core: Rc<Core>,
    policy: Arc<Policy>,
    peer: SocketAddr,
    principal: Arc<str>,
    membership: Option<Arc<Membership>>,
    broker_connection: OnceCell<Box<dyn BrokerConnection>>,
    client: OnceCell<Dispatcher>,
}

impl QuorumConnection {
    fn answer_health_check(&self, body: &[u8]) -> Option<Vec<u8>> {
        let brokers = self.listener_state.lock_broker_service().clone()?;
        if &*self.principal == principal::ANONYMOUS {
            return brokers.checkup(body);
        }
        brokers.authenticated_checkup(body, self.peer.ip())
    }

    fn kafka_dispatcher(&self) -> Option<&Dispatcher> {
        if self.client.get().is_none() {
            let brokers = self.listener_state.lock_broker_service().clone()?;
            let mut client = brokers.client(&self.core, self.peer, self.principal.clone())?;
            if let Some(membership) = &self.membership {
                client.share_membership(membership.clone());
            }
            let _ = self.client.set(client);
        }
        self.client.get()
    }

    fn broker_connection(&self) -> Option<&dyn BrokerConnection> {
        if self.broker_connection.get().is_none() {
            let brokers = self.listener_state.lock_broker_service().clone()?;
            let _ = self.broker_connection.set(brokers.connected(&self.core));
        }
        self.broker_connection.get().map(AsRef::as_ref)
    }
}

impl Service for QuorumConnection {
    fn authenticated(&mut self, principal: Arc<str>) {
        if let Some(client) = self.client.get_mut() {
            client.authenticated(principal.clone());
        }
        self.principal = principal;
    }

    fn share_membership(&mut self, membership: Arc<Membership>) {
        if let Some(client) = self.client.get_mut() {
            client.share_membership(membership.clone());
        }
        self.membership = Some(membership);
    }

    fn throttle(&self) -> Option<Duration> {
        self.client.get()?.throttle()
    }

    fn finished(&self, served: &Served) {
        if let Some(client) = self.client.get() {
            client.finished(served);
        }
    }

    fn start(&self, mut frame: BytesMut) -> Reply {
        let request = match PrivateRequest::decode(&frame) {
            Ok(request) => request,
            Err(HeaderError::UnknownApi { key, .. }) if ApiKey::from_code(key).is_some() => {
                return match self.kafka_dispatcher() {
                    Some(client) => client.start(frame),
                    None => Reply::Close(CloseReason::Starting),
                };
            }
            Err(error) => return Reply::Close(error.into()),
        };
        if let Err(refusal) = self.policy.admit(&self.principal) {
            return Reply::Close(CloseReason::Refused(refusal));
        }
        let correlation_id = request.correlation_id;
        let start = frame.len() - request.body.len();
        match request.api {
            PrivateApi::Hello => {
                let listener_state = self.listener_state.clone();
                if let Some(report) = self.answer_health_check(request.body) {
                    return reply_with_body(correlation_id, &report);
                }
                let caller = request
                    .body
                    .try_into()
                    .ok()
                    .map(i32::from_be_bytes)
                    .and_then(BrokerId::from_wire);
                // Record the call if it comes from a member of an existing cluster. Such a caller
                // sends either just its node id, or a `Hello` in which `is_initialized` is set.
                let greeting = Hello::decode(request.body).ok();
                if let Some(member) =
                    caller.or_else(|| Some(greeting.filter(|it| it.is_initialized)?.node))
                {
                    *listener_state.lock_last_member_call() =
                        Some((member, self.peer.ip(), Instant::now()));
                } else if greeting.is_some_and(|it| it.cluster.is_none())
                    && listener_state.member_that_called_recently().is_some()
                {
                    // The caller has an empty disk, but a member of an existing cluster has
                    // recently called this node. Withhold the `Hello`, so that the caller cannot
                    // create a second cluster.
                    return reply_with_body(correlation_id, b"");
                }
                let known = listener_state.0.roster.addresses_for_hello(caller);
                Reply::held(async move {
                    let hello = listener_state.hello_for_response().await;
                    let hello = hello.map(|hello| hello.encode_response(&known));
                    reply_with_body(correlation_id, &hello.unwrap_or_default())
                })
            }
            api @ (PrivateApi::Broker | PrivateApi::Forward | PrivateApi::Backlog) => {
                let Some(broker_connection) = self.broker_connection() else {
                    return reply_with_body(correlation_id, b"");
                };
                frame.advance(start);
                let answered = match api {
                    PrivateApi::Broker => broker_connection.broker(frame),
                    PrivateApi::Backlog => broker_connection.backlog(frame),
                    _ => broker_connection.forward(frame),
                };
                Reply::held(async move { reply_with_body(correlation_id, &answered.await) })
            }
            PrivateApi::Join => {
                let Some(manager) = self.listener_state.0.manager.get().and_then(Weak::upgrade)
                else {
                    return reply_with_body(correlation_id, b"");
                };
                frame.advance(start);
                Reply::held(async move {
                    reply_with_body(correlation_id, &manager.on_join_call(&frame).await)
                })
            }
            PrivateApi::Relay => {
                frame.advance(start);
                match self
                    .broker_connection()
                    .map(|broker_connection| broker_connection.relay(frame))
                {
                    // Handle relayed requests concurrently, because a console command sends several
                    // at once.
                    Some(answered) => {
                        Reply::waiting(
                            async move { reply_with_body(correlation_id, &answered.await) },
                        )
                    }
                    None => reply_with_body(correlation_id, b""),
                }
            }
            PrivateApi::Consensus | PrivateApi::Snapshot => {
                let Some(raft) = self.listener_state.0.raft.get().cloned() else {
                    return reply_with_body(correlation_id, b"");
                };
                Reply::held(async move {
                    let body = frame.get(start..).unwrap_or_default();
                    reply_with_body(correlation_id, &raft.handle(body).await)
                })
            }
        }
    }
}

fn reply_with_body(correlation_id: i32, body: &[u8]) -> Reply {
    match encode_answer(correlation_id, body) {
        Ok(segments) => Reply::Ready(segments.into()),
        Err(error) => Reply::Close(CloseReason::Answer(error)),
    }
}

/// Creates the service for each connection, from the listener's shared state and security policy.
#[derive(Clone)]
pub(super) struct QuorumConnectionFactory(pub(super) ListenerState, pub(super) Arc<Policy>);

impl CoreStart for QuorumConnectionFactory {
    type Service = QuorumConnection;

    fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> QuorumConnection> {
        let core = Core::start();
        Box::new(move |peer| QuorumConnection {
            listener_state: self.0.clone(),
            policy: self.1.clone(),
            peer,
            principal: principal::ANONYMOUS.into(),
            membership: None,
            client: OnceCell::new(),
            core: core.clone(),
            broker_connection: OnceCell::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::hello::PeersDigest;
    use super::*;

    fn hello_before_log_opens(cluster: Option<Uuid>) -> Option<Hello> {
        let hello = Hello {
            node: BrokerId::from_wire(1).unwrap(),
            directory: Uuid::from_u128(1),
            cluster,
            is_initialized: false,
            peers: PeersDigest(0),
            incarnation: None,
        };
        let listener_state = ListenerState::new(hello, AddressRoster::default());
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime
            .unwrap()
            .block_on(listener_state.hello_for_response())
    }

    #[test]
    fn a_node_with_a_cluster_id_withholds_hello_until_its_log_is_open() {
        assert!(hello_before_log_opens(None).is_some_and(|hello| !hello.is_initialized));
        assert_eq!(hello_before_log_opens(Some(Uuid::from_u128(2))), None);
    }
}
