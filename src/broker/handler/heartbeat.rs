//! `Heartbeat`: a member of a classic group is still there.

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::Heartbeat;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::group;
use crate::ToErrorCode as _;
use crate::context::Context;

pub(crate) async fn handle(cx: &Context, request: HeartbeatRequest<'_>) -> HeartbeatResponse {
    HeartbeatResponse {
        error_code: heartbeat(cx, &request).await.err().unwrap_or_default(),
        ..HeartbeatResponse::default()
    }
}

async fn heartbeat(cx: &Context, request: &HeartbeatRequest<'_>) -> Result<(), ErrorCode> {
    let heartbeat = Heartbeat {
        group: group::member_of(cx, &request.group_id)?,
        by: group::identity(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        ),
    };
    match group::ask(cx, &request.group_id, heartbeat).await {
        // As in Kafka: the member's session begins anew with the loaded group, and most clients would give theirs up.
        Ok(()) | Err(GroupError::LoadInProgress) => Ok(()),
        Err(error) => Err(error.code()),
    }
}
