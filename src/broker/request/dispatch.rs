//! Routes each request to the handler of its API, or forwards it to the controller.
//!
//! A typical handler is `async fn handle<'r>(cx: &Context, request: XRequest<'r>) -> XResponse<'r>`
//! in `handler/AREA/x.rs`, and finds the API version in `cx.version`. The connection's later requests
//! usually do not start until the handler has finished.
//!
//! Produce and Fetch do their own decoding and encoding, because they must wait without blocking
//! later requests, and must avoid copying records. Expensive requests run on
//! [other threads](crate::threads::long_requests).

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_config::SecurityProtocol;
use ottla_config::security::ListenerSecurity;
use ottla_metadata::feature::Feature;
use ottla_metadata::quota::QuotaKey;
use ottla_security::groups::Membership;
use ottla_security::principal;
use ottla_telemetry::callers::CallerTraffic;
use ottla_wire::api::ApiKey;
use ottla_wire::frame::encode_request;
use ottla_wire::header::{RequestHeader, decode_response_header};
use ottla_wire::messages::{self, Request};
use ottla_wire::private;
use ottla_wire::reader::Reader;

use super::apis::{is_for_controller, is_served_on_quorum_listener};
use super::context::{Body, ConnectionContext, Context};
use super::metrics::RequestKind;
use super::quota::{QuotaMeter, count_as_f64, is_exempt_from_quotas};
use super::{audit, limits};
use crate::reply::{CloseReason, Holding, Reply, Served, Service};
use crate::threads::core::Core;
use crate::threads::long_requests::LongRequestPool;
use crate::{Broker, handler};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::dispatch";

/// Serves the requests of one connection.
#[derive(Debug)]
pub struct Dispatcher {
    broker: Arc<Broker>,
    core: Rc<Core>,
    connection: Rc<ConnectionContext>,
    /// The client id of the last request. It is cached because it rarely changes.
    client_id: RefCell<Option<Rc<str>>>,
    /// The cached traffic counters of `client_id`, which are looked up on first use.
    traffic: RefCell<Option<Arc<CallerTraffic>>>,
}

impl Dispatcher {
    /// A dispatcher for a connection that has just been made.
    pub fn new(broker: Arc<Broker>, core: Rc<Core>, connection: ConnectionContext) -> Self {
        Self {
            broker,
            core,
            connection: Rc::new(connection),
            client_id: RefCell::new(None),
            traffic: RefCell::new(None),
        }
    }

    fn request_context(&self, header: &RequestHeader<'_>, holding: Option<Holding>) -> Context {
        let mut client_id = self.client_id.borrow_mut();
        if client_id.as_deref() != header.client_id.as_deref() {
            *client_id = header.client_id.as_deref().map(Rc::from);
            self.traffic.take();
        }
        Context {
            broker: self.broker.clone(),
            core: self.core.clone(),
            connection: self.connection.clone(),
            api: header.api,
            version: header.version,
            correlation_id: header.correlation_id,
            client_id: client_id.clone(),
            forward_error: None,
            holding,
        }
    }
}

impl Service for Dispatcher {
    fn start(&self, frame: BytesMut) -> Reply {
        self.start_request(frame, None)
    }

    fn start_holding(&self, frame: BytesMut, holding: Holding) -> Reply {
        self.start_request(frame, Some(holding))
    }

    fn finished(&self, served: &Served) {
        let kind = match ApiKey::from_code(served.api_key) {
            Some(ApiKey::Fetch) if self.connection.learned.is_follower.get() => {
                RequestKind::FollowerFetch
            }
            // Other brokers use this request to check connectivity. Do not count it as client
            // traffic.
            Some(ApiKey::ApiVersions)
                if self.client_id.borrow().as_deref() == Some(crate::peers::CLIENT_ID) =>
            {
                return;
            }
            Some(api) => RequestKind::Api(api),
            None => return,
        };
        let peer = self.connection.peer;
        let client_id = self.client_id.borrow();
        self.broker
            .metrics
            .record_request(kind, served, peer, client_id.as_deref());
        if matches!(kind, RequestKind::Api(api) if !is_exempt_from_quotas(api)) {
            let of_client = || {
                let client_id = client_id.as_deref().unwrap_or_default();
                self.broker
                    .callers
                    .of(&self.connection.principal, client_id, peer.ip())
            };
            let mut traffic = self.traffic.borrow_mut();
            traffic
                .get_or_insert_with(of_client)
                .served(served.request_bytes, served.response_bytes);
            let meter = QuotaMeter {
                broker: &self.broker,
                connection: &self.connection,
                client_id: client_id.as_deref(),
            };
            meter.charge_without_throttling(
                QuotaKey::RequestPercentage,
                served.local.as_secs_f64() * 100.0,
            );
        }
    }

    fn authenticated(&mut self, principal: Arc<str>) {
        let connection = Rc::make_mut(&mut self.connection);
        connection.principal = principal;
        // Reset the cached quotas and traffic counters, which belong to the previous principal.
        connection.allowance = Arc::default();
        self.traffic.take();
    }

    fn share_membership(&mut self, membership: Arc<Membership>) {
        Rc::make_mut(&mut self.connection).membership = Some(membership);
    }

    fn throttle(&self) -> Option<Duration> {
        self.connection.allowance.remaining_throttle()
    }
}

/// The length of a frame's size prefix.
pub(crate) const SIZE_PREFIX_BYTES: usize = 4;

impl Dispatcher {
    /// Handles the request `frame` and returns the response frame. Both frames are without the size
    /// prefix. Returns `None` if there is no response, or if the response includes file ranges.
    pub async fn answer(&self, frame: BytesMut) -> Option<Bytes> {
        match self.start(frame).settled().await {
            Reply::Ready(response) => {
                Some(response.segments.into_bytes()?.slice(SIZE_PREFIX_BYTES..))
            }
            Reply::Close(reason) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    %reason,
                    "cannot answer an internal or forwarded request"
                );
                None
            }
            Reply::Silent | Reply::Waiting(_) | Reply::Held(_) => None,
        }
    }

    /// Handles `request` as if this connection's client had sent it in the API's newest version.
    /// Returns the response with its header.
    pub async fn ask<R: Request>(&self, request: &R) -> Option<Bytes> {
        let header = RequestHeader {
            api: R::API,
            version: R::API.served().max,
            correlation_id: 0,
            client_id: None,
        };
        let frame = encode_request(&header, |writer| request.encode(writer, header.version));
        let frame = frame.ok()?.into_bytes()?.slice(SIZE_PREFIX_BYTES..);
        self.answer(frame.into()).await
    }

    /// Returns the reason to refuse a request on the quorum's listener, if any:
    ///
    /// - Only brokers serve `api`.
    /// - The request requires a login, but the client is anonymous.
    /// - The node has not loaded the current ACLs yet.
    fn quorum_listener_refusal(&self, api: ApiKey) -> Option<CloseReason> {
        if !is_served_on_quorum_listener(api) {
            return Some(CloseReason::OnlyForBrokers(api));
        }
        let caller = &self.connection.principal;
        let is_status = matches!(
            api,
            ApiKey::ApiVersions
                | ApiKey::SaslHandshake
                | ApiKey::DescribeCluster
                | ApiKey::DescribeQuorum
                | ApiKey::DescribeNodes
        );
        if !is_status
            && **caller == *principal::ANONYMOUS
            && is_login_the_only_access_control(&self.broker)
        {
            return Some(CloseReason::Anonymous(api));
        }
        let needs_acls = api != ApiKey::ApiVersions && !principal::is_node(caller);
        (needs_acls && self.broker.security.access.is_too_early_for(caller))
            .then_some(CloseReason::Starting)
    }

    fn start_request(&self, frame: BytesMut, holding: Option<Holding>) -> Reply {
        let mut reader = Reader::new(&frame);
        let header = match RequestHeader::decode(&mut reader) {
            Ok(header) => header,
            Err(error) => return Reply::Close(error.into()),
        };
        if self.connection.is_to_quorum
            && let Some(reason) = self.quorum_listener_refusal(header.api)
        {
            return Reply::Close(reason);
        }
        let start = reader.position();
        let is_served = header.is_served();
        let cx = self.request_context(&header, holding);
        let body = match limits::admit(&cx, frame, start) {
            Ok(body) => body,
            Err(excess) => {
                return Reply::Close(CloseReason::TooLarge {
                    api: cx.api,
                    excess,
                });
            }
        };
        if is_served {
            audit::route_and_audit(cx, body, route)
        } else {
            handler::refuse_unsupported_version(&cx, &body)
        }
    }
}

/// Decides whether to refuse the request, forward it to the controller, or handle it on this node.
fn route(cx: Context, body: Body) -> Reply {
    if matches!(cx.api, ApiKey::Metadata | ApiKey::FindCoordinator)
        && cx.broker.contact.has_misleading_metadata()
        && !cx.is_from_own_client()
    {
        // Close the connection, so that the client gets current metadata from another broker.
        // ottla's own tools are still served, so that operators can diagnose this broker.
        Reply::Close(CloseReason::StaleMetadata)
    } else if is_for_controller(cx.api)
        && !cx.connection.is_forwarded
        && !is_exempt_from_forwarding(&cx, &body)
    {
        Reply::held(check_local_paths_and_forward(cx, body))
    } else {
        handle_locally(cx, body)
    }
}

/// Most requests of at least this size run on the threads of `LongRequestPool`. A large request can
/// name many resources, so handling it on the data core could delay that thread's other
/// connections.
const OFFLOADED_REQUEST_BYTES_MIN: usize = 8 << 10;
/// A `JoinGroup` request of at least this size is handled in `LongRequestPool`. The threshold is
/// low because even small requests add up to a large response: the group's leader receives the
/// request data of every member.
const OFFLOADED_JOIN_GROUP_BYTES_MIN: usize = 1 << 10;

pub(crate) fn handle_locally(cx: Context, body: Body) -> Reply {
    if cx.api == ApiKey::CallRegistry {
        // Run the call in the pool for long requests, because parsing a schema can be slow. Use
        // `waiting` rather than `held`, so that the connection's later requests can start
        // meanwhile: another broker forwards the calls of many clients over one connection.
        Reply::waiting(LongRequestPool::handle_request(cx, body, dispatch))
    } else if is_long_running_request(&cx, &body) {
        Reply::held(LongRequestPool::handle_request(cx, body, dispatch))
    } else {
        dispatch(cx, body)
    }
}

/// Whether the request should go to `LongRequestPool`, because handling it on this thread could
/// delay other connections.
fn is_long_running_request(cx: &Context, body: &Body) -> bool {
    match cx.api {
        // These handlers themselves limit how long they occupy the thread.
        ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::StoreShareState => false,
        // Even a small request of these APIs can have a large response.
        ApiKey::DescribeConfigs
        | ApiKey::DescribeLogDirs
        | ApiKey::DescribeLogs
        | ApiKey::RepairLogs
        | ApiKey::ListKeptTopics
        | ApiKey::DescribeTopicPartitions
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ShareGroupDescribe
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::DescribeAcls
        | ApiKey::DescribeClientQuotas
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::DescribeProducers
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions
        | ApiKey::ListGroups
        | ApiKey::ListConfigResources
        | ApiKey::ListPartitionReassignments
        | ApiKey::ElectLeaders
        | ApiKey::DeleteAcls
        | ApiKey::ReadProducers
        | ApiKey::DescribeMirrors
        // Telemetry requests can be slow: their handlers match regular expressions, decompress
        // payloads, and share a lock with the metrics page.
        | ApiKey::GetTelemetrySubscriptions
        | ApiKey::PushTelemetry => true,
        _ if body.frame.len() >= OFFLOADED_REQUEST_BYTES_MIN => true,
        ApiKey::JoinGroup => body.frame.len() >= OFFLOADED_JOIN_GROUP_BYTES_MIN,
        ApiKey::Metadata => handler::topics::metadata::is_expensive_to_answer(cx, body),
        ApiKey::OffsetFetch => {
            let request =
                messages::offset_fetch::OffsetFetchRequest::decode(&mut body.reader(), cx.version);
            request.is_ok_and(|request| {
                let is_about_all = request.groups.iter().any(|group| group.topics.is_none());
                is_about_all || (request.groups.is_empty() && request.topics.is_none())
            })
        }
        _ => false,
    }
}

/// Whether no authorizer is configured and every client listener requires authentication.
/// Authentication is then the only access control, and an anonymous client on the quorum's listener
/// would bypass it.
fn is_login_the_only_access_control(broker: &Broker) -> bool {
    if broker.security.access.has_authorizer() {
        return false;
    }
    if broker.config.roles.is_broker {
        return broker
            .config
            .security
            .listeners
            .iter()
            .all(ListenerSecurity::authenticates);
    }
    // A controller-only node has no client listeners, so it checks the brokers' endpoints in the
    // metadata. An endpoint does not say whether a TLS listener requires client certificates, so
    // assume that it does.
    let image = broker.metadata.image();
    let plain = SecurityProtocol::Plaintext.wire_code();
    let mut endpoints = image
        .brokers()
        .iter()
        .flat_map(|it| &it.endpoints)
        .peekable();
    endpoints.peek().is_some() && endpoints.all(|it| it.security_protocol != plain)
}

/// Whether this node answers the request itself, although requests of its API are normally
/// forwarded to the controller.
fn is_exempt_from_forwarding(cx: &Context, body: &Body) -> bool {
    match cx.api {
        ApiKey::IncrementalAlterConfigs => {
            handler::configs::incremental_alter_configs::changes_only_loggers(cx, body)
        }
        ApiKey::UpdateFeatures => {
            handler::cluster::update_features::is_refused_without_forwarding(cx, body)
        }
        // Do not forward the following APIs if the feature level is too low for them, but refuse
        // the request on this node. The controller may run an older release, which could not tell
        // the client why the request fails.
        ApiKey::ElectReplica => handler::replicas::elect_replica::is_feature_level_too_low(cx),
        ApiKey::RestoreTopic | ApiKey::PurgeTopic | ApiKey::DeferTxnMarker => {
            !cx.broker.metadata.load().supports(Feature::KeptTopics)
        }
        ApiKey::AddRaftVoter
        | ApiKey::RemoveRaftVoter
        | ApiKey::TransferQuorum
        | ApiKey::DescribeNodes => !cx.broker.metadata.load().supports(Feature::Nodes),
        ApiKey::UpdateMirror => !cx.broker.metadata.load().supports(Feature::Mirrors),
        ApiKey::UpdateRemote => !cx.broker.metadata.load().supports(Feature::Remote),
        ApiKey::CreateAcls
        | ApiKey::DeleteAcls
        | ApiKey::AlterClientQuotas
        | ApiKey::AlterUserScramCredentials => handler::security::is_feature_level_too_low(cx),
        _ => false,
    }
}

/// Forwards a request to the controller, after validating any settings in it that name paths on
/// this broker. If the request changes this broker's `cordoned.log.dirs`, also waits for the change
/// to take effect.
async fn check_local_paths_and_forward(cx: Context, body: Body) -> Reply {
    if let Some(refusal) = handler::configs::own_paths::refuse_unusable_paths(&cx, &body).await {
        return refusal;
    }
    let confirmation = handler::configs::own_paths::wait_for_cordoned_dirs_change(&cx, &body);
    let reply = super::own_loggers::apply_log_levels_and_forward_rest(cx, body).await;
    confirmation.await.unwrap_or(reply)
}

/// Forwards the request to the controller, or handles it locally if this node is the controller. If
/// forwarding fails, the error is stored in `cx.forward_error`, and the local handler builds the
/// response.
pub(crate) async fn forward_or_handle_locally(mut cx: Context, body: Body) -> Reply {
    match cx
        .broker
        .forward_to_controller(&cx.connection, &body.frame)
        .await
    {
        Some(Ok(answer)) => return reply_from_controller(&cx, &answer),
        Some(Err(error)) => cx.forward_error = Some(error),
        None => {}
    }
    handle_locally(cx, body).settled().await
}

/// Turns the controller's response to a forwarded request into the reply to the client.
fn reply_from_controller(cx: &Context, answer: &[u8]) -> Reply {
    // The controller enforces the controller mutation quota for these three APIs. Read the throttle
    // time, which is the first field of their responses, and apply it to the client's connection.
    if matches!(
        cx.api,
        ApiKey::CreateTopics | ApiKey::DeleteTopics | ApiKey::CreatePartitions
    ) {
        let mut reader = Reader::new(answer);
        let wait =
            decode_response_header(&mut reader, cx.api, cx.version).and_then(|_| reader.i32());
        let wait = wait.ok().and_then(|millis| u64::try_from(millis).ok());
        cx.connection
            .allowance
            .throttle_for(Duration::from_millis(wait.unwrap_or(0)));
    }
    match private::encode_answer(cx.correlation_id, private::answer_body(answer)) {
        Ok(segments) => Reply::Ready(segments.into()),
        Err(error) => Reply::Close(CloseReason::Answer(error)),
    }
}

/// Decodes the request, lets the handler answer it, and encodes the answer.
///
/// Trailing bytes after the message are ignored, as in Kafka, because librdkafka's Metadata
/// requests have some.
macro_rules! handle {
    ($cx:ident, $body:ident, $area:ident :: $module:ident :: $request:ident) => {
        handle!(held, $cx, $body, $area::$module::$request)
    };
    ($reply:ident, $cx:ident, $body:ident, $area:ident :: $module:ident :: $request:ident) => {
        Reply::$reply(async move {
            let mut reader = $body.reader();
            let request = match messages::$module::$request::decode(&mut reader, $cx.version) {
                Ok(request) => request,
                Err(error) => return $cx.close_as_undecodable(error),
            };
            let response = handler::$area::$module::handle(&$cx, request).await;
            $cx.respond(|writer| response.encode(writer, $cx.version))
        })
    };
}

fn dispatch(cx: Context, body: Body) -> Reply {
    match cx.api {
        ApiKey::Produce => {
            cx.quota_meter().charge_and_throttle(
                QuotaKey::ProducerByteRate,
                count_as_f64(body.frame.len() as u64),
            );
            handler::records::produce::start(cx, body)
        }
        ApiKey::Fetch => handler::records::fetch::start_fetch(cx, body),
        ApiKey::ListOffsets => handle!(cx, body, records::list_offsets::ListOffsetsRequest),
        ApiKey::FindCoordinator => {
            handle!(cx, body, group::find_coordinator::FindCoordinatorRequest)
        }
        ApiKey::ApiVersions => handle!(cx, body, cluster::api_versions::ApiVersionsRequest),
        ApiKey::Metadata => match handler::topics::metadata::all_topics_cache_slot(&cx, &body) {
            Some(made) => handler::topics::metadata::answer_all_topics(cx, body, made),
            None => handle!(cx, body, topics::metadata::MetadataRequest),
        },
        ApiKey::CreateTopics => handle!(cx, body, topics::create_topics::CreateTopicsRequest),
        ApiKey::DeleteTopics => handle!(cx, body, topics::delete_topics::DeleteTopicsRequest),
        ApiKey::InitProducerId => handle!(
            cx,
            body,
            transaction::init_producer_id::InitProducerIdRequest
        ),
        ApiKey::DescribeConfigs => {
            handle!(cx, body, configs::describe_configs::DescribeConfigsRequest)
        }
        ApiKey::AlterConfigs => handle!(cx, body, configs::alter_configs::AlterConfigsRequest),
        ApiKey::CreatePartitions => {
            handle!(cx, body, topics::create_partitions::CreatePartitionsRequest)
        }
        ApiKey::IncrementalAlterConfigs => {
            handle!(
                cx,
                body,
                configs::incremental_alter_configs::IncrementalAlterConfigsRequest
            )
        }
        ApiKey::ElectLeaders => handle!(cx, body, replicas::elect_leaders::ElectLeadersRequest),
        ApiKey::ElectReplica => handle!(cx, body, replicas::elect_replica::ElectReplicaRequest),
        ApiKey::AlterPartitionReassignments => {
            handle!(
                cx,
                body,
                replicas::alter_partition_reassignments::AlterPartitionReassignmentsRequest
            )
        }
        ApiKey::ListPartitionReassignments => {
            handle!(
                cx,
                body,
                replicas::list_partition_reassignments::ListPartitionReassignmentsRequest
            )
        }
        ApiKey::DescribeQuorum => {
            handle!(cx, body, cluster::describe_quorum::DescribeQuorumRequest)
        }
        ApiKey::AddRaftVoter => handle!(cx, body, cluster::add_raft_voter::AddRaftVoterRequest),
        ApiKey::RemoveRaftVoter => {
            handle!(cx, body, cluster::remove_raft_voter::RemoveRaftVoterRequest)
        }
        ApiKey::TransferQuorum => {
            handle!(cx, body, cluster::transfer_quorum::TransferQuorumRequest)
        }
        ApiKey::DescribeNodes => handle!(cx, body, cluster::describe_nodes::DescribeNodesRequest),
        ApiKey::DescribeMirrors => {
            handle!(cx, body, copies::describe_mirrors::DescribeMirrorsRequest)
        }
        ApiKey::ManageMirror => handle!(cx, body, copies::manage_mirror::ManageMirrorRequest),
        ApiKey::UpdateMirror => handle!(cx, body, copies::update_mirror::UpdateMirrorRequest),
        ApiKey::DescribeRemote => handle!(cx, body, copies::describe_remote::DescribeRemoteRequest),
        ApiKey::ManageRemote => handle!(cx, body, copies::manage_remote::ManageRemoteRequest),
        ApiKey::UpdateRemote => handle!(cx, body, copies::update_remote::UpdateRemoteRequest),
        ApiKey::CoordinateRemote => {
            handle!(cx, body, copies::coordinate_remote::CoordinateRemoteRequest)
        }
        ApiKey::ReadProducers => handle!(cx, body, copies::read_producers::ReadProducersRequest),
        ApiKey::DescribeCluster => {
            handle!(cx, body, cluster::describe_cluster::DescribeClusterRequest)
        }
        ApiKey::UpdateFeatures => {
            handle!(cx, body, cluster::update_features::UpdateFeaturesRequest)
        }
        ApiKey::UnregisterBroker => {
            handle!(
                cx,
                body,
                cluster::unregister_broker::UnregisterBrokerRequest
            )
        }
        ApiKey::ListConfigResources => {
            handle!(
                cx,
                body,
                configs::list_config_resources::ListConfigResourcesRequest
            )
        }
        ApiKey::DescribeTopicPartitions => {
            handle!(
                cx,
                body,
                topics::describe_topic_partitions::DescribeTopicPartitionsRequest
            )
        }
        ApiKey::DeleteRecords => handle!(cx, body, records::delete_records::DeleteRecordsRequest),
        ApiKey::OffsetForLeaderEpoch => {
            handle!(
                cx,
                body,
                records::offset_for_leader_epoch::OffsetForLeaderEpochRequest
            )
        }
        ApiKey::OffsetCommit => handle!(cx, body, group::offset_commit::OffsetCommitRequest),
        ApiKey::OffsetFetch => handle!(cx, body, group::offset_fetch::OffsetFetchRequest),
        ApiKey::JoinGroup => handle!(cx, body, group::join_group::JoinGroupRequest),
        ApiKey::Heartbeat => handle!(cx, body, group::heartbeat::HeartbeatRequest),
        ApiKey::LeaveGroup => handle!(cx, body, group::leave_group::LeaveGroupRequest),
        ApiKey::SyncGroup => handle!(cx, body, group::sync_group::SyncGroupRequest),
        ApiKey::DescribeGroups => handle!(cx, body, group::describe_groups::DescribeGroupsRequest),
        ApiKey::ListGroups => handle!(cx, body, group::list_groups::ListGroupsRequest),
        ApiKey::DeleteGroups => handle!(cx, body, group::delete_groups::DeleteGroupsRequest),
        ApiKey::OffsetDelete => handle!(cx, body, group::offset_delete::OffsetDeleteRequest),
        ApiKey::ConsumerGroupHeartbeat => handle!(
            cx,
            body,
            group::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest
        ),
        ApiKey::ConsumerGroupDescribe => handle!(
            cx,
            body,
            group::consumer_group_describe::ConsumerGroupDescribeRequest
        ),
        ApiKey::ShareFetch => handler::share::share_fetch::start(cx, &body),
        ApiKey::ShareGroupHeartbeat => {
            handle!(
                cx,
                body,
                share::share_group_heartbeat::ShareGroupHeartbeatRequest
            )
        }
        ApiKey::ShareGroupDescribe => {
            handle!(
                cx,
                body,
                share::share_group_describe::ShareGroupDescribeRequest
            )
        }
        ApiKey::ShareAcknowledge => {
            handle!(cx, body, share::share_acknowledge::ShareAcknowledgeRequest)
        }
        ApiKey::DescribeShareGroupOffsets => handle!(
            cx,
            body,
            share::describe_share_group_offsets::DescribeShareGroupOffsetsRequest
        ),
        ApiKey::AlterShareGroupOffsets => handle!(
            cx,
            body,
            share::alter_share_group_offsets::AlterShareGroupOffsetsRequest
        ),
        ApiKey::DeleteShareGroupOffsets => handle!(
            cx,
            body,
            share::delete_share_group_offsets::DeleteShareGroupOffsetsRequest
        ),
        ApiKey::TakeShareTurn => handle!(cx, body, share::take_share_turn::TakeShareTurnRequest),
        ApiKey::DescribeSchedules => handle!(
            cx,
            body,
            topics::describe_schedules::DescribeSchedulesRequest
        ),
        ApiKey::SkipScheduledRecord => handle!(
            cx,
            body,
            topics::skip_scheduled_record::SkipScheduledRecordRequest
        ),
        ApiKey::InspectSharePartitions => handle!(
            cx,
            body,
            share::inspect_share_partitions::InspectSharePartitionsRequest
        ),
        // Let the connection's later requests run while this one waits, because another broker
        // sends the state of many share partitions over one connection.
        ApiKey::StoreShareState => {
            handle!(
                waiting,
                cx,
                body,
                share::store_share_state::StoreShareStateRequest
            )
        }
        ApiKey::AlterReplicaLogDirs => {
            handle!(
                cx,
                body,
                replicas::alter_replica_log_dirs::AlterReplicaLogDirsRequest
            )
        }
        ApiKey::SaslHandshake => handle!(cx, body, security::sasl_handshake::SaslHandshakeRequest),
        ApiKey::DescribeAcls => handle!(cx, body, security::describe_acls::DescribeAclsRequest),
        ApiKey::CreateAcls => handle!(cx, body, security::create_acls::CreateAclsRequest),
        ApiKey::DeleteAcls => handle!(cx, body, security::delete_acls::DeleteAclsRequest),
        ApiKey::SaslAuthenticate => handle!(
            cx,
            body,
            security::sasl_authenticate::SaslAuthenticateRequest
        ),
        ApiKey::DescribeClientQuotas => handle!(
            cx,
            body,
            security::describe_client_quotas::DescribeClientQuotasRequest
        ),
        ApiKey::AlterClientQuotas => {
            handle!(
                cx,
                body,
                security::alter_client_quotas::AlterClientQuotasRequest
            )
        }
        ApiKey::DescribeUserScramCredentials => handle!(
            cx,
            body,
            security::describe_user_scram_credentials::DescribeUserScramCredentialsRequest
        ),
        ApiKey::AlterUserScramCredentials => handle!(
            cx,
            body,
            security::alter_user_scram_credentials::AlterUserScramCredentialsRequest
        ),
        ApiKey::AddOffsetsToTxn => handle!(
            cx,
            body,
            transaction::add_offsets_to_txn::AddOffsetsToTxnRequest
        ),
        ApiKey::EndTxn => handle!(cx, body, transaction::end_txn::EndTxnRequest),
        ApiKey::TxnOffsetCommit => handle!(
            cx,
            body,
            transaction::txn_offset_commit::TxnOffsetCommitRequest
        ),
        ApiKey::DescribeProducers => {
            handle!(
                cx,
                body,
                transaction::describe_producers::DescribeProducersRequest
            )
        }
        ApiKey::DescribeTransactions => {
            handle!(
                cx,
                body,
                transaction::describe_transactions::DescribeTransactionsRequest
            )
        }
        ApiKey::ListTransactions => handle!(
            cx,
            body,
            transaction::list_transactions::ListTransactionsRequest
        ),
        ApiKey::GetTelemetrySubscriptions => handle!(
            cx,
            body,
            monitoring::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest
        ),
        ApiKey::PushTelemetry => {
            handle!(cx, body, monitoring::push_telemetry::PushTelemetryRequest)
        }
        // Do not make the connection's later requests wait for this one. These versions come from
        // other brokers, each of which verifies many transactions over one connection.
        ApiKey::AddPartitionsToTxn
            if cx.version
                >= handler::transaction::add_partitions_to_txn::FIRST_INTER_BROKER_VERSION =>
        {
            handle!(
                waiting,
                cx,
                body,
                transaction::add_partitions_to_txn::AddPartitionsToTxnRequest
            )
        }
        ApiKey::AddPartitionsToTxn => {
            handle!(
                cx,
                body,
                transaction::add_partitions_to_txn::AddPartitionsToTxnRequest
            )
        }
        ApiKey::WriteTxnMarkers => {
            handle!(
                waiting,
                cx,
                body,
                transaction::write_txn_markers::WriteTxnMarkersRequest
            )
        }
        ApiKey::CallRegistry => handler::call_registry::start(cx, body),
        ApiKey::DescribeLogDirs => handle!(
            cx,
            body,
            replicas::describe_log_dirs::DescribeLogDirsRequest
        ),
        ApiKey::DescribeLogs => handle!(cx, body, replicas::describe_logs::DescribeLogsRequest),
        ApiKey::ReadLogRange => handle!(cx, body, replicas::read_log_range::ReadLogRangeRequest),
        ApiKey::RepairLogs => handle!(cx, body, replicas::repair_logs::RepairLogsRequest),
        ApiKey::ListKeptTopics => {
            handle!(cx, body, topics::list_kept_topics::ListKeptTopicsRequest)
        }
        ApiKey::RestoreTopic => handle!(cx, body, topics::restore_topic::RestoreTopicRequest),
        ApiKey::PurgeTopic => handle!(cx, body, topics::purge_topic::PurgeTopicRequest),
        ApiKey::DeferTxnMarker => handle!(
            cx,
            body,
            transaction::defer_txn_marker::DeferTxnMarkerRequest
        ),
    }
}
