//! `PurgeTopic`: permanently removes a deleted topic that could still be restored. The request
//! comes from an operator, or from a broker whose disk is filling up.

use ottla_controller::command::{AlterKeptTopics, KeptTopicError};
use ottla_metadata::TopicId;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::purge_topic::{PurgeTopicRequest, PurgeTopicResponse};

use super::kept;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: PurgeTopicRequest<'r>,
) -> PurgeTopicResponse<'r> {
    let id = TopicId::new(request.topic_id);
    let is_allowed = permits(cx, Operation::ClusterAction, Resource::Cluster)
        || permits(cx, Operation::Delete, Resource::Cluster)
        || authorize(cx, Operation::Delete, Resource::Topic(&request.name));
    let (error_code, error_message) = if !is_allowed {
        (ErrorCode::TopicAuthorizationFailed, None)
    } else if kept::deleted_topic_name(cx, id).is_some_and(|name| *name == *request.name) {
        kept::ask_controller_to_alter_deleted_topic(
            cx,
            request.timeout_ms,
            AlterKeptTopics::Purge(id, clock::wall()),
        )
        .await
    } else {
        kept::code_and_message(&KeptTopicError::NotKept)
    };
    PurgeTopicResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}
