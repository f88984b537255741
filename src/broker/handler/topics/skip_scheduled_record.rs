//! `SkipScheduledRecord`: an operator gives up the record at which the deliveries of a schedule
//! topic's partition fail.

use ottla_storage::Offset;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::skip_scheduled_record::{
    SkipScheduledRecordRequest, SkipScheduledRecordResponse,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};
use crate::request::read_only;
use crate::schedules::Call;

pub(crate) async fn handle(
    cx: &Context,
    request: SkipScheduledRecordRequest<'_>,
) -> SkipScheduledRecordResponse<'static> {
    let (error_code, message) = skip(cx, &request).await.err().unwrap_or_default();
    SkipScheduledRecordResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Into::into),
    }
}

async fn skip(
    cx: &Context,
    request: &SkipScheduledRecordRequest<'_>,
) -> Result<(), (ErrorCode, Option<String>)> {
    // This loses a record, so it needs the same right as `DeleteRecords`.
    if !authorize(cx, Operation::Delete, Resource::Topic(&request.topic)) {
        return Err((ErrorCode::TopicAuthorizationFailed, None));
    }
    if let Some(reason) = read_only::refusal_reason(cx) {
        return Err((ErrorCode::PolicyViolation, Some(reason.to_string())));
    }
    let named = TopicNameOrId::Name(&request.topic);
    let replica = partitions::await_local_leader(&cx.broker, named, request.partition).await;
    let key = replica.map_err(|code| (code, None))?.key();
    let offset = Offset::from_wire(request.offset).ok_or((ErrorCode::OffsetOutOfRange, None))?;
    let call = |answer| Call::Skip {
        offset,
        is_dry_run: request.validate_only,
        answer,
    };
    if cx.broker.schedules.ask(key, call).await == Some(true) {
        return Ok(());
    }
    let message = format!(
        "Only a record whose delivery fails can be skipped, and that is not the one at offset {offset}."
    );
    Err((ErrorCode::InvalidRequest, Some(message)))
}
