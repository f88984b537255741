//! `DeleteRecords`: advances the log start offset of partitions. Records below the new offset
//! become unreadable at once. Segment files that hold only such records are deleted as soon as
//! possible.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::is_internal;
use ottla_replica::Replica;
use ottla_replica::request::{DeleteRecords, Request, Submission};
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsTopicResult,
};

use crate::ToErrorCode as _;
use crate::apply::partition_config;
use crate::remote::Call;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};
use crate::request::read_only;
use crate::request::wait::{PendingResults, outcome_or_timeout};

/// The special offset that requests deletion up to the high watermark.
const HIGH_WATERMARK_SENTINEL_OFFSET: i64 = -1;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DeleteRecordsRequest<'r>,
) -> DeleteRecordsResponse<'r> {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = clock::mono().saturating_add(timeout);
    let mut parts = Vec::new();
    for topic in &request.topics {
        for asked in &topic.partitions {
            parts.push(prepare_deletion(cx, &topic.name, asked, deadline).await);
        }
    }
    let wait = PendingResults::new(parts.len());
    for (part, found) in parts.iter().enumerate() {
        let Ok((replica, before)) = found else {
            continue;
        };
        let by = wait.register_pending_result(part);
        let ask = DeleteRecords {
            before: *before,
            deadline,
            by,
        };
        let mut submission = Submission::from(Request::DeleteRecords(ask));
        std::future::poll_fn(|task| replica.poll_submit(&mut submission, task.waker())).await;
    }
    let replica = |part: usize| parts.get(part)?.as_ref().ok().map(|(replica, _)| replica);
    wait.await_results_until(cx, deadline, replica).await;
    let mut outcomes = wait.take_results().into_iter();
    let mut results = parts
        .iter()
        .map(|found| match (found, outcomes.next().flatten()) {
            (Err(code), _) => Err(*code),
            (Ok((replica, _)), outcome) => outcome_or_timeout(outcome)
                .map(|done| {
                    cx.broker
                        .remote
                        .visible_start(replica.key(), done.log_start)
                })
                .map(Offset::get)
                .map_err(|error| error.code()),
        });
    let mut result = |partition_index| match results.next() {
        Some(Ok(low_watermark)) => DeleteRecordsPartitionResult {
            partition_index,
            low_watermark,
            error_code: ErrorCode::None,
        },
        Some(Err(error_code)) => DeleteRecordsPartitionResult {
            partition_index,
            low_watermark: -1,
            error_code,
        },
        None => unreachable!("a result per partition asked for"),
    };
    let topics = request
        .topics
        .into_iter()
        .map(|topic| DeleteRecordsTopicResult {
            partitions: topic
                .partitions
                .iter()
                .map(|p| result(p.partition_index))
                .collect(),
            name: topic.name,
        });
    DeleteRecordsResponse {
        topics: topics.collect(),
        ..DeleteRecordsResponse::default()
    }
}

/// Validates the request for one partition. Returns the partition's leader replica, and the offset
/// below which records are to be deleted. An offset of `None` stands for the high watermark.
/// For a tiered partition, this also records the new log start offset in the metadata.
async fn prepare_deletion(
    cx: &Context,
    topic: &str,
    asked: &DeleteRecordsPartition,
    deadline: MonoMillis,
) -> Result<(Arc<Replica>, Option<Offset>), ErrorCode> {
    if !authorize(cx, Operation::Delete, Resource::Topic(topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    if read_only::refusal_reason(cx).is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    let named = TopicNameOrId::Name(topic);
    let replica = partitions::await_local_leader(&cx.broker, named, asked.partition_index).await?;
    if is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let image = cx.broker.metadata.image();
    if !partition_config(cx.broker.here(), &image, replica.key())
        .cleanup
        .delete
    {
        return Err(ErrorCode::PolicyViolation);
    }
    // The records of a schedule topic may still wait. Only its leader knows which are finished.
    if image.schedule_target(replica.key().topic).is_some() && !cx.is_internal_request() {
        return Err(ErrorCode::PolicyViolation);
    }
    let before = match asked.offset {
        HIGH_WATERMARK_SENTINEL_OFFSET => None,
        offset => Some(Offset::from_wire(offset).ok_or(ErrorCode::OffsetOutOfRange)?),
    };
    if !image.is_tiered(replica.key().topic) {
        return Ok((replica, before));
    }
    // Refuse a mirrored topic here. The replica would refuse it too, but only after the new start
    // offset was recorded in the metadata.
    if image.mirrors().writer_of(replica.key().topic).is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    // Record the new log start offset in the metadata first, because the offset also applies to the
    // records in the object store. The caller then advances the start of the local log, as for a
    // topic that is not tiered.
    let led = partitions::find_leader_view(cx, named, asked.partition_index, -1).await?;
    let key = replica.key();
    let before = before.unwrap_or_else(|| led.high_watermark());
    if before > led.high_watermark() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    if before > cx.broker.remote.log_start(key, &led.log) {
        let recorded = cx.broker.remote.ask_tiering_thread(|answer| {
            Call::StartAt(key, led.state.leader_epoch, before, answer)
        });
        let recorded = tokio::time::timeout(deadline.since(clock::mono()), recorded).await;
        recorded
            .map_err(|_| ErrorCode::RequestTimedOut)?
            .map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    }
    Ok((replica, Some(before)))
}
