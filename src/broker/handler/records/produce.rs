//! `Produce`: validates each partition's batch, submits it to the partition's queue, and waits for
//! the results.
//!
//! The request is decoded into a `ResolvedRequest`, which has one `PartitionBatch` for each batch.
//! `checks` validates the batches, `contents` applies their topics' rules for records, and
//! `transaction` verifies transactional batches with their coordinator.
//!
//! - A batch is not copied unless validation rewrites it. The request's buffer is split into one
//!   piece per partition, and the leader writes the offset and the leader epoch into that piece.
//! - A batch is validated before it enters the queue, so that the partition's other producers do
//!   not wait for the validation.
//! - Each partition has its own result. The response is sent when all results are known, or at the
//!   deadline. A batch that still waits for its log to open at the deadline is dropped, so that the
//!   client's retry creates no duplicate.
//! - A broker that knows its metadata to be outdated appends nothing. If the broker's process was
//!   paused, the broker waits to hear from the controller before appending: see
//!   [`contact`](crate::control::contact).
//! - If a log's disk cannot keep up, the request is delayed before the append. Later requests on
//!   the same connection wait too.
//! - A request with `acks=0` gets no response. If any partition fails, the broker closes the
//!   connection, because nothing else would make the client look up the leader again.

mod checks;
mod contents;
mod schedule;
mod schemas;
mod transaction;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use ottla_metadata::{MetadataImage, is_internal};
use ottla_replica::Replica;
use ottla_replica::request::{
    Acks, Batch, Done, OrderGuard, Produce, Refusal, Request, RequestError, Submission, Writer,
};
use ottla_replica::view::View;
use ottla_storage::Sequence;
use ottla_storage::log::PrepareError;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::validate::{Arrival, RejectedRecord, ValidateError};
use ottla_telemetry::clock;
use ottla_telemetry::holdings::Holder;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use ottla_wire::reader::DecodeError;
use ottla_wire::records::{Records, range_within};
use ottla_wire::{Uuid, wording};

use crate::ToErrorCode as _;
use crate::reply::{CloseReason, Reply};
use crate::request::authorize::{Operation, Resource, authorize, find_allowed_topic};
use crate::request::context::{Body, Context};
use crate::request::partitions::{self, PartitionLookupError, TopicNameOrId};
use crate::request::read_only;
use crate::request::wait::{Outcome, PendingResults, outcome_or_timeout};
use crate::transactions::TransactionIdentity;
use checks::{BatchValidation, RequestValidation};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::produce";

/// The minimum timeout of a produce request to a log that must first be opened or created. The
/// client's timeout is meant only for the wait for acknowledgements, and may be too short for
/// opening a log.
const LOG_OPEN_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// Writes are delayed when the disk cannot keep up. A delay shorter than this is skipped, because
/// the timer would stretch it to at least 1 ms.
const BACKPRESSURE_DELAY_MIN: Duration = Duration::from_micros(500);
/// If a request has more partitions than this, its handler yields after each
/// [`APPEND_TURN_DURATION`], so that the thread can serve other connections.
const APPENDS_WITHOUT_YIELD_MAX: usize = 16;
const APPEND_TURN_DURATION: Duration = Duration::from_millis(2);
/// The first version that allows zstd compression.
const FIRST_VERSION_WITH_ZSTD: i16 = 7;
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 13;
/// The client id of Kafka's admin tools. Clients with any other id may not produce to the internal
/// topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// A decoded produce request, with the target replica or an error for each batch. It does not
/// borrow from the request's buffer.
#[derive(Debug)]
struct ResolvedRequest {
    acks: i16,
    deadline: MonoMillis,
    topics: Vec<RequestedTopic>,
    batches: Vec<PartitionBatch>,
    is_behind: bool,
    /// The transactional id and the producer of the request's transactional batches, if there are
    /// any.
    claim: Option<TransactionIdentity>,
    content_refusals: contents::RefusalResponses,
}

#[derive(Debug)]
struct RequestedTopic {
    name: Arc<str>,
    id: Uuid,
    rules: contents::ContentRules,
}

#[derive(Debug)]
struct PartitionBatch {
    topic: usize,
    partition: i32,
    /// The byte range of the batch within the request frame. `ResolvedRequest::batches` lists the
    /// batches in the order in which the frame holds them.
    range: Range<usize>,
    target: Result<Arc<Replica>, ErrorCode>,
    /// The base sequence of the batch, if the batch is transactional.
    sequence_in_transaction: Option<Sequence>,
    writer: Writer,
}

impl ResolvedRequest {
    /// Sets the error `code` on every batch that has no error yet, so that nothing is appended.
    fn refuse_all(mut self, code: ErrorCode) -> Self {
        for batch in self.batches.iter_mut().filter(|batch| batch.target.is_ok()) {
            batch.target = Err(code);
        }
        self
    }
}

pub(crate) fn start(cx: Context, body: Body) -> Reply {
    let resolved = match resolve_request(&cx, &body) {
        Ok(resolved) => resolved,
        Err(error) => return cx.close_as_undecodable(error),
    };
    if !resolved.is_behind && !cx.broker.contact.is_catching_up_after_pause(clock::mono()) {
        return validate_and_append(cx, body.frame, resolved);
    }
    Reply::held(async move {
        cx.broker.contact.await_catch_up_after_pause().await;
        if resolved.is_behind {
            let version = cx.broker.metadata.load().version();
            partitions::await_metadata_applied(&cx.broker, version).await;
        }
        match resolve_request(&cx, &body) {
            Ok(resolved) => validate_and_append(cx, body.frame, resolved),
            Err(error) => cx.close_as_undecodable(error),
        }
    })
}

/// Refuses versions 0 to 2, which are advertised only for compatibility with old clients.
pub(crate) fn refuse_unsupported_version(cx: &Context, body: &Body) -> Reply {
    tracing::warn!(
        target: LOG_TARGET,
        peer = %cx.connection.peer,
        client_id = cx.client_id.as_deref(),
        "rejected a Produce request of version {}; upgrade the client to one for Kafka 2.1 or later",
        cx.version
    );
    let mut reader = body.reader();
    let request = match ProduceRequest::decode(&mut reader, cx.version) {
        Ok(request) => request,
        Err(error) => return cx.close_as_undecodable(error),
    };
    if request.acks == 0 {
        return Reply::Close(CloseReason::UnacknowledgedProduceFailed);
    }
    let response = error_response(&request, ErrorCode::UnsupportedVersion);
    cx.respond(|writer| response.encode(writer, cx.version))
}

/// The response that gives every partition of a request the same error.
pub(crate) fn error_response<'r>(
    request: &'r ProduceRequest<'_>,
    code: ErrorCode,
) -> ProduceResponse<'r> {
    let refused = |index| partition_error_response(index, code);
    let topics = request.topic_data.iter().map(|topic| TopicProduceResponse {
        name: Cow::Borrowed(&topic.name),
        topic_id: topic.topic_id,
        partition_responses: topic
            .partition_data
            .iter()
            .map(|p| refused(p.index))
            .collect(),
    });
    ProduceResponse {
        responses: topics.collect(),
        ..ProduceResponse::default()
    }
}

fn partition_error_response(
    index: i32,
    error_code: ErrorCode,
) -> PartitionProduceResponse<'static> {
    let base_offset = -1;
    PartitionProduceResponse {
        index,
        error_code,
        base_offset,
        ..Default::default()
    }
}

/// Decodes the request, and finds the replica for each batch.
fn resolve_request(cx: &Context, body: &Body) -> Result<ResolvedRequest, DecodeError> {
    let mut reader = body.reader();
    let request = ProduceRequest::decode(&mut reader, cx.version)?;
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let image = cx.broker.metadata.load();
    let now = clock::mono();
    let mut resolved = ResolvedRequest {
        acks: request.acks,
        deadline: now.saturating_add(timeout),
        topics: Vec::with_capacity(request.topic_data.len()),
        batches: Vec::new(),
        is_behind: false,
        claim: None,
        content_refusals: BTreeMap::new(),
    };
    let is_acks_valid = (-1..=1).contains(&request.acks);
    let mut transactional = Vec::new();
    for asked in &request.topic_data {
        let named = if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
            TopicNameOrId::Id(asked.topic_id)
        } else {
            TopicNameOrId::Name(&asked.name)
        };
        let found = find_allowed_topic(cx, &image, Operation::Write, named);
        let (name, id) = match &found {
            Ok(topic) => (
                topic.name().clone(),
                Uuid::from_bytes(topic.id().to_bytes()),
            ),
            Err(_) => (Arc::from(&*asked.name), asked.topic_id),
        };
        let refusal = if is_acks_valid {
            error_if_topic_is_not_writable(cx, &image, &name)
        } else {
            Some(ErrorCode::InvalidRequiredAcks)
        };
        for data in &asked.partition_data {
            let batch = data.records.as_ref().and_then(Records::as_slice);
            let batch = batch.unwrap_or_default();
            let in_transaction = transaction::header_if_transactional(batch);
            transactional.extend(in_transaction);
            let target = match (refusal, &found) {
                (_, Err(missing)) => Err(missing.error_code()),
                (Some(code), _) => Err(code),
                (None, Ok(topic)) => {
                    let leader = partitions::find_local_leader(&cx.broker, topic, data.index);
                    resolved.is_behind |= matches!(leader, Err(PartitionLookupError::NotApplied));
                    if leader
                        .as_ref()
                        .is_ok_and(|replica| must_open_log_first(replica))
                    {
                        let opened_by = now.saturating_add(LOG_OPEN_TIMEOUT_MIN);
                        resolved.deadline = resolved.deadline.max(opened_by);
                    }
                    leader.map_err(|missing| missing.error_code())
                }
            };
            resolved.batches.push(PartitionBatch {
                topic: resolved.topics.len(),
                partition: data.index,
                range: range_within(&body.frame, batch).unwrap_or(0..0),
                target,
                sequence_in_transaction: in_transaction.and_then(|header| header.base_sequence()),
                writer: Writer::Client,
            });
        }
        let rules = found.map_or_default(|it| contents::ContentRules::of(cx, &image, it));
        resolved.topics.push(RequestedTopic { name, id, rules });
    }
    if !transactional.is_empty() {
        let may_write = |id: &&str| authorize(cx, Operation::Write, Resource::TransactionalId(id));
        match request.transactional_id.as_deref().filter(may_write) {
            Some(id) => match transaction::identify_producer(cx, id, &transactional) {
                Ok(claim) => resolved.claim = claim,
                Err(code) => resolved = resolved.refuse_all(code),
            },
            None => {
                for batch in &mut resolved.batches {
                    batch.target = Err(ErrorCode::TransactionalIdAuthorizationFailed);
                }
            }
        }
    }
    resolved.is_behind &= !partitions::is_metadata_applied(&cx.broker, &image);
    Ok(resolved)
}

/// Whether the log has to be opened or created before anything can be written to it.
fn must_open_log_first(replica: &Replica) -> bool {
    match &**replica.view() {
        View::Closed => true,
        View::Led(led) => led.log.is_unwritten(),
        View::Refused(_) | View::Followed(_) => false,
    }
}

fn error_if_topic_is_not_writable(
    cx: &Context,
    image: &MetadataImage,
    name: &str,
) -> Option<ErrorCode> {
    let is_closed = is_internal(name) && cx.client_id.as_deref() != Some(ADMIN_CLIENT_ID);
    if is_closed || image.is_registry_topic(name) {
        return Some(ErrorCode::InvalidTopicException);
    }
    read_only::arrival_error(cx, image)
}

/// Splits the frame into its batches, validates them, and appends them.
fn validate_and_append(cx: Context, frame: BytesMut, mut resolved: ResolvedRequest) -> Reply {
    let mut checks = RequestValidation::new(cx.holding.clone());
    let arrival = Arrival {
        now: clock::wall(),
        accepts_zstd: cx.version >= FIRST_VERSION_WITH_ZSTD,
        checked: None,
    };
    let mut rest = frame;
    let mut consumed = 0;
    let mut pause = Duration::ZERO;
    for (batch_index, asked) in resolved.batches.iter().enumerate() {
        // A partition with null or empty records gets an empty buffer.
        let mut bytes = BytesMut::new();
        if asked.range.start >= consumed && !asked.range.is_empty() {
            rest.advance(asked.range.start - consumed);
            bytes = rest.split_to(asked.range.len());
            consumed = asked.range.end;
        }
        if let Ok(replica) = &asked.target {
            if let View::Led(led) = &**replica.view() {
                pause = pause.max(led.log.write_pause(bytes.len()));
            }
            checks.add(BatchValidation {
                batch_index,
                guard: order_guard(&cx, replica, &bytes),
                bytes,
                policy: replica.policy(),
                arrival,
                result: None,
            });
        }
    }
    let must_pause = pause >= BACKPRESSURE_DELAY_MIN;
    if checks.try_validate_on_this_thread()
        && !must_pause
        && transaction::are_all_transactions_already_open(&resolved)
        && !contents::needs_check(&cx, &resolved)
    {
        return append_and_respond(cx, resolved, checks);
    }
    Reply::held(async move {
        let start = clock::mono();
        let mut checks = checks.validate_rest_in_pools(&cx.broker.worker_pools).await;
        if contents::needs_check(&cx, &resolved) {
            Box::pin(contents::refuse_invalid_batches(
                &cx,
                &mut resolved,
                &mut checks,
            ))
            .await;
        }
        if must_pause {
            tokio::time::sleep(pause).await;
        }
        transaction::verify_batches(&cx, &mut resolved).await;
        cx.broker.contact.await_catch_up_after_pause().await;
        // Extend the deadline by the time spent above, because the client's timeout is meant only
        // for the wait for acknowledgements.
        let deadline = resolved.deadline.saturating_add(clock::mono().since(start));
        append_and_respond(
            cx,
            ResolvedRequest {
                deadline,
                ..resolved
            },
            checks,
        )
    })
}

fn order_guard(cx: &Context, replica: &Replica, batch: &[u8]) -> Option<OrderGuard> {
    if !cx.connection.learned.needs_order_guard.get() {
        return None;
    }
    OrderGuard::new(replica, batch)
}

/// Refuses the batches that a read-only cluster does not take. It runs just before the append, so
/// that their order guards report the failure.
fn refuse_as_read_only(cx: &Context, image: &MetadataImage, resolved: &mut ResolvedRequest) {
    for batch in resolved.batches.iter_mut().filter(|it| it.target.is_ok()) {
        let is_in_transaction = batch.sequence_in_transaction.is_some();
        if let Some(code) = read_only::write_error(cx, image, is_in_transaction) {
            transaction::untrack_batch_unless_retriable(cx, batch, code);
            batch.target = Err(code);
        }
    }
}

/// Submits each valid batch to its partition.
fn append_and_respond(
    cx: Context,
    mut resolved: ResolvedRequest,
    checks: RequestValidation,
) -> Reply {
    if cx.broker.contact.has_outdated_metadata() {
        resolved = resolved.refuse_all(ErrorCode::NotLeaderOrFollower);
    }
    let wait =
        PendingResults::with_memory_account(resolved.batches.len(), client_memory_account(&cx));
    let image = cx.broker.metadata.load();
    if read_only::refusal_reason_in_image(&cx, &image).is_some() {
        refuse_as_read_only(&cx, &image, &mut resolved);
    }
    let mut left = Vec::new();
    let turn_end = (resolved.batches.len() > APPENDS_WITHOUT_YIELD_MAX)
        .then(|| clock::uptime() + APPEND_TURN_DURATION);
    for batch in checks.into_batches() {
        let batch_index = batch.batch_index;
        let Some(
            asked @ PartitionBatch {
                target: Ok(replica),
                writer,
                ..
            },
        ) = resolved.batches.get(batch_index)
        else {
            continue;
        };
        let checked = match batch.result.transpose() {
            Ok(checked) => checked,
            Err(error) => {
                let error = RequestError::from(PrepareError::from(error));
                wait.register_pending_result(batch_index).tell(Err(error));
                continue;
            }
        };
        let deletion = image.deletions().find(replica.key().topic);
        let produce = Produce {
            batch: Batch {
                writer: *writer,
                bytes: batch.bytes,
                accepts_zstd: batch.arrival.accepts_zstd,
                checked,
                topic_deleted_at: deletion.map(|it| it.deleted_at),
                holding: cx.holding.clone(),
                guard: batch.guard,
            },
            acks: match resolved.acks {
                0 => Acks::None,
                1 if !is_in_controlled_shutdown(&cx, &image) => Acks::Leader,
                _ => Acks::All,
            },
            deadline: resolved.deadline,
            by: wait.register_pending_result(batch_index),
        };
        transaction::track_batch_if_it_opens_transaction(&cx, asked, &wait);
        let mut submission = Submission::from(Request::Produce(produce));
        // Defer the batch if its partition's queue is full, or if this request has used up its
        // turn. Once one batch is deferred, defer all later ones too, so that each partition's
        // batches stay in order.
        let is_in = left.is_empty()
            && turn_end.is_none_or(|end| clock::uptime() < end)
            && replica
                .poll_submit(&mut submission, Waker::noop())
                .is_ready();
        if !is_in {
            left.push((replica.clone(), submission));
        }
    }
    if left.is_empty() {
        return respond_when_complete(cx, resolved, wait);
    }
    Reply::held(async move {
        submit_remaining_batches(left, resolved.deadline).await;
        respond_when_complete(cx, resolved, wait)
    })
}

/// Returns the client that is charged for the memory of new producer ids, or `None` for the
/// broker's own requests. The result is cached per connection, because the lookup takes a lock that
/// other connections share.
fn client_memory_account(cx: &Context) -> Option<Holder> {
    if cx.is_internal_request() {
        return None;
    }
    let client_id = cx.client_id.as_deref().unwrap_or_default();
    let mut last = cx.connection.learned.producer.borrow_mut();
    last.take_if(|(known, _)| known.as_str() != client_id);
    let (_, holder) = last.get_or_insert_with(|| (client_id.to_owned(), cx.memory_account()));
    Some(holder.clone())
}

/// Whether this broker is in controlled shutdown.
/// During the shutdown, `acks=1` is treated as `acks=all`, because the broker may exit before the
/// followers have caught up.
fn is_in_controlled_shutdown(cx: &Context, image: &MetadataImage) -> bool {
    let registration = image.brokers().find(cx.broker.id);
    registration.is_some_and(|it| it.in_controlled_shutdown)
}

/// Submits, in order, the batches that could not be submitted at once. Yields to other connections
/// regularly. If a partition's queue is still full at `deadline`, the remaining batches time out.
async fn submit_remaining_batches(left: Vec<(Arc<Replica>, Submission)>, deadline: MonoMillis) {
    let mut turn_end = Duration::ZERO;
    for (replica, mut submission) in left {
        if clock::uptime() >= turn_end {
            tokio::task::yield_now().await;
            turn_end = clock::uptime() + APPEND_TURN_DURATION;
        }
        let room = std::future::poll_fn(|task| replica.poll_submit(&mut submission, task.waker()));
        let time_left = deadline.since(clock::mono());
        if tokio::time::timeout(time_left, room).await.is_err() {
            return;
        }
    }
}

/// Responds once every batch has a result, or at the deadline. The wait does not hold up the
/// connection's later requests.
fn respond_when_complete(
    cx: Context,
    resolved: ResolvedRequest,
    wait: Arc<PendingResults>,
) -> Reply {
    if wait.has_all_results() {
        return finish_request(&cx, &resolved, &wait);
    }
    Reply::waiting(async move {
        let replica = |batch_index: usize| resolved.batches.get(batch_index)?.target.as_ref().ok();
        wait.await_results_until(&cx, resolved.deadline, replica)
            .await;
        finish_request(&cx, &resolved, &wait)
    })
}

/// Records the outcomes of the batches, and builds the reply.
fn finish_request(cx: &Context, resolved: &ResolvedRequest, wait: &PendingResults) -> Reply {
    let outcomes = wait.take_results();
    let is_error = |batch: &PartitionBatch, outcome: &Option<Outcome>| {
        batch.target.is_err() || !matches!(outcome, Some(Ok(_)))
    };
    for (batch, outcome) in resolved.batches.iter().zip(&outcomes) {
        if let Ok(replica) = &batch.target {
            let has_moved = matches!(
                outcome,
                Some(Err(
                    RequestError::Refused(Refusal::NotLeader) | RequestError::NotLeaderBeforeAppend
                ))
            );
            let has_failed = is_error(batch, outcome) && !has_moved;
            let traffic = replica.traffic();
            traffic.add(|flows| &flows.produces, 1);
            traffic.add(|flows| &flows.failed_produces, has_failed.into());
        }
    }
    if resolved.acks == 0 {
        let has_failed = resolved
            .batches
            .iter()
            .zip(&outcomes)
            .any(|(p, o)| is_error(p, o));
        return if has_failed {
            Reply::Close(CloseReason::UnacknowledgedProduceFailed)
        } else {
            Reply::Silent
        };
    }
    let image = cx.broker.metadata.load();
    let mut responses: Vec<_> = resolved.topics.iter().map(empty_topic_response).collect();
    let mut leaders = partitions::LeaderHints::default();
    for (index, (batch, outcome)) in resolved.batches.iter().zip(outcomes).enumerate() {
        let mut response = match (&batch.target, outcome) {
            (Err(code @ (ErrorCode::PolicyViolation | ErrorCode::NotEnoughReplicas)), _)
                if image.read_only().is_some() =>
            {
                PartitionProduceResponse {
                    error_message: image.read_only().map(|it| it.to_string().into()),
                    ..partition_error_response(batch.partition, *code)
                }
            }
            (Err(code), _) => resolved
                .content_refusals
                .get(&index)
                .cloned()
                .unwrap_or_else(|| partition_error_response(batch.partition, *code)),
            (Ok(replica), outcome) => match outcome_or_timeout(outcome) {
                Ok(done) => {
                    let key = replica.key();
                    let remote = image.remote();
                    let start = remote.visible_start(key.topic, key.partition, done.log_start);
                    success_response(batch.partition, &done, start.get())
                }
                Err(error) => batch_error_response(batch.partition, &error),
            },
        };
        transaction::untrack_batch_unless_retriable(cx, batch, response.error_code);
        if response.error_code == ErrorCode::NotLeaderOrFollower
            && let Some(topic) = resolved.topics.get(batch.topic)
        {
            let topic = ottla_metadata::TopicId::new(topic.id);
            let (leader_id, leader_epoch) = leaders.add(cx, &image, topic, batch.partition);
            response.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            };
        }
        if let Some(topic) = responses.get_mut(batch.topic) {
            topic.partition_responses.push(response);
        }
    }
    let node_endpoints = leaders.into_endpoints(|node_id, host, port, rack| NodeEndpoint {
        node_id,
        host,
        port,
        rack,
    });
    let response = ProduceResponse {
        responses,
        node_endpoints,
        ..ProduceResponse::default()
    };
    cx.respond(|writer| response.encode(writer, cx.version))
}

fn empty_topic_response(topic: &RequestedTopic) -> TopicProduceResponse<'_> {
    TopicProduceResponse {
        name: Cow::Borrowed(&topic.name),
        topic_id: topic.id,
        partition_responses: Vec::new(),
    }
}

fn success_response(
    index: i32,
    done: &Done,
    log_start_offset: i64,
) -> PartitionProduceResponse<'static> {
    PartitionProduceResponse {
        index,
        base_offset: done.base_offset.get(),
        log_append_time_ms: done.log_append_time.unwrap_or(WallMillis::NONE).as_millis(),
        log_start_offset,
        ..Default::default()
    }
}

/// Builds the error response for a batch that failed validation, or whose append failed or timed
/// out.
fn batch_error_response(index: i32, error: &RequestError) -> PartitionProduceResponse<'static> {
    let record_errors = match error {
        RequestError::Prepare(PrepareError::Invalid(
            ValidateError::InvalidRecords { records }
            | ValidateError::InvalidTimestamps { records },
        )) => records.iter().map(to_record_error).collect(),
        _ => Vec::new(),
    };
    let error_code = error.code();
    if error_code == ErrorCode::UnknownServerError {
        tracing::error!(
            target: LOG_TARGET,
            error = error as &dyn std::error::Error,
            "produce failed unexpectedly"
        );
    }
    let is_before_append = matches!(error, RequestError::NotLeaderBeforeAppend);
    PartitionProduceResponse {
        record_errors,
        error_message: wording::batch_error_message(error, is_before_append).map(Cow::Owned),
        ..partition_error_response(index, error_code)
    }
}

fn to_record_error(record: &RejectedRecord) -> BatchIndexAndErrorMessage<'static> {
    BatchIndexAndErrorMessage {
        batch_index: i32::try_from(record.index).unwrap_or(i32::MAX),
        batch_index_error_message: Some(Cow::Owned(record.reason.to_string())),
    }
}
