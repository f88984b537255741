//! `RestoreTopic`: restores a deleted topic whose data are still kept, under its old name or a new
//! one.

use std::time::Duration;

use ottla_controller::command::{AlterKeptTopics, KeptTopicError};
use ottla_metadata::TopicId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::restore_topic::{RestoreTopicRequest, RestoreTopicResponse};

use super::kept::{self, CodeAndMessage};
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

const WAIT_UNTIL_WRITABLE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: RestoreTopicRequest<'r>,
) -> RestoreTopicResponse<'r> {
    let (error_code, error_message) = restore(cx, &request).await;
    RestoreTopicResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}

async fn restore(cx: &Context, request: &RestoreTopicRequest<'_>) -> CodeAndMessage {
    let denied = (ErrorCode::TopicAuthorizationFailed, None);
    let may = |operation, name: &str| {
        permits(cx, operation, Resource::Cluster) || authorize(cx, operation, Resource::Topic(name))
    };
    if !may(Operation::Create, &request.name) {
        return denied;
    }
    let id = TopicId::new(request.topic_id);
    let Some(old) = kept::deleted_topic_name(cx, id) else {
        cx.note_unauthorized();
        return kept::code_and_message(&KeptTopicError::NotKept);
    };
    // Under a new name, different ACLs apply to the records. Renaming therefore needs `Read` on the
    // old name and `Write` on the new name.
    let may_copy = || {
        authorize(cx, Operation::Read, Resource::Topic(&old))
            && authorize(cx, Operation::Write, Resource::Topic(&request.name))
    };
    if !may(Operation::Delete, &old) || (*old != *request.name && !may_copy()) {
        return denied;
    }
    let image = cx.broker.metadata.image();
    if let Some(target) = image.schedule_target(id)
        && !authorize(cx, Operation::Write, Resource::Topic(target))
    {
        let message = format!("Restoring a schedule needs Write on its target {target}.");
        return (ErrorCode::TopicAuthorizationFailed, Some(message.into()));
    }
    let name = request.name.to_string();
    let change = AlterKeptTopics::Restore { id, name };
    let outcome = kept::ask_controller_to_alter_deleted_topic(cx, request.timeout_ms, change).await;
    // A mirrored topic whose mirror has since been deleted stays read-only for a moment after the
    // restore. Wait until it is writable, because producers would get a fatal error until then.
    let is_orphan = || {
        cx.broker
            .metadata
            .load()
            .mirrors()
            .orphans()
            .any(|(it, _)| it == id)
    };
    if !outcome.0.is_error() {
        let mut applied = cx.broker.applied.subscribe();
        let _ = tokio::time::timeout(
            WAIT_UNTIL_WRITABLE_TIMEOUT,
            applied.wait_for(|_| !is_orphan()),
        )
        .await;
    }
    outcome
}
