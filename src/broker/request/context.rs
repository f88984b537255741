//! The context that a handler receives with each request: the broker, the connection and the
//! request's header.
//!
//! A context is made for each request and is cheap to clone. A context never leaves its thread, so
//! a handler's future need not be `Send`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::BytesMut;
use ottla_controller::ControllerError;
use ottla_coordinator::Caller;
use ottla_metadata::quota::QuotaKey;
use ottla_replica::ReplicaKey;
use ottla_security::client::Login;
use ottla_security::groups::{Groups, Membership};
use ottla_security::principal;
use ottla_storage::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use ottla_telemetry::holdings::Holder;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::frame;
use ottla_wire::own_client::is_own_client;
use ottla_wire::reader::{DecodeError, Limits, Reader};
use ottla_wire::writer::Writer;

use super::quota::{Allowance, is_exempt_from_quotas};
use super::read_only;
use crate::Broker;
use crate::control::admin::ControllerCallError;
use crate::fetch_session::LastFetchCache;
use crate::reply::{CloseReason, FileSlice, Holding, Reply, Response};
use crate::threads::core::Core;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::context";

/// How long a request without a timeout field waits for the controller. It equals Kafka's default
/// `request.timeout.ms`.
pub(crate) const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// The client's identity, and the state that the requests of one connection share.
#[derive(Clone, Debug)]
pub struct ConnectionContext {
    /// The listener's name.
    pub listener: Arc<str>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The principal as which the client's requests are authorized.
    pub principal: Arc<str>,
    /// The client's groups, if it has logged in with a token.
    pub membership: Option<Arc<Membership>>,
    /// Whether another broker forwarded this connection's requests on behalf of a client. A
    /// forwarded request is not forwarded again.
    pub is_forwarded: bool,
    /// Whether the client has connected to the quorum's listener, where it expects a controller and
    /// not a broker.
    pub is_to_quorum: bool,
    /// State from the connection's earlier requests.
    pub learned: Learned,
    /// The connection's quota state. It is shared, because expensive requests are handled on other
    /// threads.
    pub allowance: Arc<Allowance>,
}

impl ConnectionContext {
    pub fn new(listener: Arc<str>, peer: SocketAddr, principal: Arc<str>) -> Self {
        Self {
            listener,
            peer,
            principal,
            membership: None,
            is_forwarded: false,
            is_to_quorum: false,
            learned: Learned::default(),
            allowance: Arc::default(),
        }
    }

    /// Gives the stand-in for another node's client the groups of that client.
    #[must_use]
    pub fn with_groups(self, groups: Vec<String>) -> Self {
        Self {
            membership: Membership::of_groups(groups.into()).map(Arc::new),
            ..self
        }
    }

    /// The groups that the client has now.
    pub(crate) fn groups(&self) -> Groups {
        self.membership
            .as_ref()
            .map_or(Groups::NONE, |it| it.groups())
    }

    /// A stand-in connection for requests that the node itself makes.
    pub fn of_node(principal: &str) -> Self {
        Self::new("".into(), ([0, 0, 0, 0], 0).into(), principal.into())
    }
}

/// The state that handlers keep between the requests of a connection.
#[derive(Clone, Debug, Default)]
pub struct Learned {
    /// Whether the client has named librdkafka, or a binding of it, as its software.
    pub(crate) is_librdkafka: Cell<bool>,
    /// Whether the client's batches get an [`OrderGuard`](ottla_replica::request::OrderGuard).
    pub(crate) needs_order_guard: Cell<bool>,
    /// `Some` during a dry run of a handler, which only checks the request's authorization (see the
    /// module `rehearsal`). The `AtomicBool` becomes true when an ACL check fails.
    pub(crate) rehearsal: Option<Arc<std::sync::atomic::AtomicBool>>,
    /// The name and version of the client's software, if the client has sent them.
    pub(crate) software: RefCell<Option<(String, String)>>,
    /// Dropped with the connection, so a weak reference to it shows whether the connection is still
    /// open.
    pub(crate) alive: Arc<()>,
    /// Whether the last fetch came from a follower.
    pub(crate) is_follower: Cell<bool>,
    /// How many of the connection's next log reads go straight to the thread pool, because a recent
    /// read needed the disk.
    pub(crate) cold_fetches: Cell<u8>,
    /// A cache of the partitions in the connection's last `Fetch` request, for clients that do not
    /// use fetch sessions.
    pub(crate) last_fetch: LastFetchCache,
    /// The share sessions that were opened over this connection. The sessions are closed when the
    /// connection closes.
    pub(crate) share_sessions: RefCell<Vec<Arc<crate::share::session::CloseSessionOnDrop>>>,
    /// A cache for `Produce`: the last request's client id, and the account that tracks the memory
    /// of that client's producer state.
    pub(crate) producer: RefCell<Option<(String, Holder)>>,
    /// For each partition, the batch from this connection that is to open a transaction there. The
    /// producer's later batches must not be appended before it. The entry is removed once a
    /// transactional batch for the partition has succeeded, or has failed with a non-retriable
    /// error.
    pub(crate) first_unsent: RefCell<BTreeMap<ReplicaKey, UnconfirmedBatch>>,
    /// For each partition, the first batch that must be sent again because the schema registry was
    /// unavailable or the clock was in doubt.
    pub(crate) first_unchecked: RefCell<BTreeMap<ReplicaKey, UnconfirmedBatch>>,
}

/// A batch that the producer may have to resend. The producer's later batches must not be appended
/// before this batch.
#[derive(Clone, Debug)]
pub(crate) struct UnconfirmedBatch {
    /// A later batch has to wait for this one only if it has the same producer id, producer epoch
    /// and leader epoch. The leader epoch is compared because, after a change of leader, the
    /// producer may have resent this batch to another broker.
    pub(crate) writer: (ProducerId, ProducerEpoch, LeaderEpoch),
    pub(crate) sequence: Sequence,
    /// A handle for awaiting the result of the batch's `Produce` request. Set once the batch is
    /// submitted to its partition.
    pub(crate) request: Weak<crate::request::wait::PendingResults>,
}

impl UnconfirmedBatch {
    /// Whether this batch must reach the log before `other`.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        self.writer == other.writer && self.sequence < other.sequence
    }
}

/// The context in which a handler serves one request.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    /// The state that all of the node's requests share.
    pub broker: Arc<Broker>,
    /// The state of the thread on which the handler runs.
    pub core: Rc<Core>,
    /// The connection on which the request arrived.
    pub connection: Rc<ConnectionContext>,
    /// The request's API.
    pub api: ApiKey,
    /// The API version of the request and of its response.
    pub version: i16,
    /// The correlation id from the request's header.
    pub correlation_id: i32,
    /// The client id from the request's header.
    pub client_id: Option<Rc<str>>,
    /// Set if forwarding the request to the controller has failed. The local handler then reports
    /// this error instead of retrying.
    pub(crate) forward_error: Option<ControllerError>,
    /// The request's reservation in the memory budget for requests. Code that keeps the request's
    /// bytes after the response must also keep a clone of the reservation.
    pub(crate) holding: Option<Holding>,
}

/// A request's frame and where its body starts.
#[derive(Clone, Debug)]
pub(crate) struct Body {
    pub(crate) frame: BytesMut,
    pub(crate) start: usize,
    /// What the body may contain: see [`limits`](super::limits).
    pub(crate) limits: Limits,
}

impl Body {
    pub(crate) fn reader(&self) -> Reader<'_> {
        let bytes = self.frame.get(self.start..).unwrap_or_default();
        Reader::with_limits(bytes, self.limits)
    }
}

impl Context {
    /// A context for work that the node itself starts, without a client's request.
    pub(crate) fn for_internal_request(broker: Arc<Broker>, core: Rc<Core>, api: ApiKey) -> Self {
        Self {
            broker,
            core,
            connection: Rc::new(ConnectionContext::of_node(principal::NODE)),
            api,
            version: api.served().max,
            correlation_id: 0,
            client_id: None,
            forward_error: None,
            holding: None,
        }
    }

    /// Whether the request comes from the command line, the console or a mirror.
    pub(crate) fn is_from_own_client(&self) -> bool {
        self.client_id.as_deref().is_some_and(is_own_client)
    }

    /// Whether a node made the request on its own behalf, for example for a mirror. Such requests
    /// have the peer port 0. The principal alone does not show this, because an operator who uses
    /// `--secret-file` has a node's principal too.
    pub(crate) fn is_internal_request(&self) -> bool {
        principal::is_node(&self.connection.principal) && self.connection.peer.port() == 0
    }

    /// Whether the client uses the same user and listener as this node does for its own requests to
    /// other brokers. Without a shared secret, nothing else tells a node from a client.
    pub(crate) fn is_connected_like_a_node(&self) -> bool {
        let broker = &self.broker;
        let has_own_user = match &broker.security.to_brokers.login {
            Some(Login::Password(own)) => {
                principal::user_name(&self.connection.principal) == Some(&own.user)
            }
            _ => !broker.security.access.knows_nodes(),
        };
        has_own_user && *self.connection.listener == *broker.config.inter_broker_listener
    }

    /// Identifies the client, so that a coordinator can count the state that this request creates
    /// against the client's memory limit. `None` for a request that a node made on its own behalf.
    pub(crate) fn client_identity_for_memory_limit(&self) -> Option<Caller> {
        let connection = &self.connection;
        let client_id = self.client_id.as_deref().unwrap_or_default();
        let caller = || {
            Caller::new(
                connection.principal.clone(),
                client_id,
                connection.peer.ip(),
            )
        };
        (!self.is_internal_request()).then(caller)
    }

    /// The account to which memory held for this client is charged (`client.state.max.bytes`). This
    /// takes a lock.
    pub(crate) fn memory_account(&self) -> Holder {
        let client_id = self.client_id.as_deref().unwrap_or_default();
        let holdings = &self.broker.replicas.counters().holdings;
        holdings.holder(
            &self.connection.principal,
            client_id,
            self.connection.peer.ip(),
        )
    }

    /// Waits for the controller's `answer` for up to `timeout_ms`. Fails at once if the cluster is
    /// read-only and refuses this request, or if forwarding the request to the controller has
    /// already failed.
    pub(crate) async fn await_controller<T>(
        &self,
        timeout_ms: i32,
        answer: impl Future<Output = Result<T, ControllerError>>,
    ) -> Result<T, ControllerCallError> {
        if let Some(reason) = read_only::refusal_reason(self) {
            return Err(ControllerCallError {
                code: ErrorCode::PolicyViolation,
                message: reason.to_string(),
            });
        }
        match self.forward_error {
            Some(error) => Err(error.into()),
            None => self.broker.await_controller(timeout_ms, answer).await,
        }
    }

    /// Encodes a response whose bytes are all in memory.
    pub(crate) fn respond(&self, body: impl FnOnce(&mut Writer)) -> Reply {
        self.respond_with_files(Vec::new(), body)
    }

    /// Encodes a response that includes ranges of files.
    pub(crate) fn respond_with_files(
        &self,
        files: Vec<FileSlice>,
        body: impl FnOnce(&mut Writer),
    ) -> Reply {
        self.respond_in_version(self.version, files, body)
    }

    /// Like `respond_with_files`, but encodes the response in `version` instead of the request's
    /// version.
    pub(crate) fn respond_in_version(
        &self,
        version: i16,
        files: Vec<FileSlice>,
        body: impl FnOnce(&mut Writer),
    ) -> Reply {
        let throttle = self.throttle_time();
        let encoded = frame::encode_response(self.api, version, self.correlation_id, |writer| {
            if let Some(wait) = throttle {
                writer.set_throttle(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX));
            }
            body(writer);
            for &(code, count) in writer.error_codes() {
                if self.connection.learned.rehearsal.is_none()
                    || code == ErrorCode::ClusterAuthorizationFailed
                {
                    self.broker.metrics.count_errors(self.api, code, count);
                }
                if code == ErrorCode::UnknownServerError {
                    tracing::error!(
                        target: LOG_TARGET,
                        peer = %self.connection.peer,
                        client_id = self.client_id.as_deref(),
                        api = %self.api,
                        version,
                        "answered UNKNOWN_SERVER_ERROR: please report this as a bug"
                    );
                }
            }
        });
        match encoded {
            Ok(segments) => Reply::Ready(Response { segments, files }),
            Err(source) => Reply::Close(CloseReason::Response {
                api: self.api,
                source,
            }),
        }
    }

    /// The quota throttle time for this response: how long the client must wait before its next
    /// request.
    fn throttle_time(&self) -> Option<Duration> {
        let is_replication = self.api == ApiKey::Fetch && self.connection.learned.is_follower.get();
        if is_replication || is_exempt_from_quotas(self.api) {
            return None;
        }
        // A charge of 0 uses no quota, but brings the throttle time up to date. This request's real
        // duration is charged after the response, so it delays the next request.
        self.quota_meter()
            .charge_and_throttle(QuotaKey::RequestPercentage, 0.0);
        self.connection.allowance.remaining_throttle()
    }

    /// Returns the reply that closes the connection because the request's body is malformed or too
    /// large.
    pub(crate) fn close_as_undecodable(&self, source: DecodeError) -> Reply {
        let api = self.api;
        Reply::Close(match source {
            DecodeError::OverLimit(excess) => CloseReason::TooLarge { api, excess },
            _ => CloseReason::Body { api, source },
        })
    }
}
