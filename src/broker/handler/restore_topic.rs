//! `RestoreTopic`: brings a kept topic back, under its old name or another.

use ottla_controller::command::{AlterKeptTopics, KeptTopicError};
use ottla_metadata::TopicId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::restore_topic::{RestoreTopicRequest, RestoreTopicResponse};

use super::kept::{self, Outcome};
use crate::authorize::{Operation, Resource, authorize, permits};
use crate::context::Context;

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

async fn restore(cx: &Context, request: &RestoreTopicRequest<'_>) -> Outcome {
    let denied = (ErrorCode::TopicAuthorizationFailed, None);
    let may = |operation, name: &str| {
        permits(cx, operation, Resource::Cluster) || authorize(cx, operation, Resource::Topic(name))
    };
    if !may(Operation::Create, &request.name) {
        return denied;
    }
    let id = TopicId::new(request.topic_id);
    let Some(old) = kept::name_of(cx, id) else {
        cx.note_unauthorized();
        return kept::refusal(&KeptTopicError::NotKept);
    };
    // Under another name, this copies the records from one name's ACLs to another's.
    let may_copy = || {
        authorize(cx, Operation::Read, Resource::Topic(&old))
            && authorize(cx, Operation::Write, Resource::Topic(&request.name))
    };
    if !may(Operation::Delete, &old) || (*old != *request.name && !may_copy()) {
        return denied;
    }
    let name = request.name.to_string();
    kept::alter(
        cx,
        request.timeout_ms,
        AlterKeptTopics::Restore { id, name },
    )
    .await
}
