//! `Heartbeat`: keeps the session of a classic group's member alive.

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::Heartbeat;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::context::Context;

pub(crate) async fn handle(cx: &Context, request: HeartbeatRequest<'_>) -> HeartbeatResponse {
    HeartbeatResponse {
        error_code: send_heartbeat_to_coordinator(cx, &request)
            .await
            .err()
            .unwrap_or_default(),
        ..HeartbeatResponse::default()
    }
}

async fn send_heartbeat_to_coordinator(
    cx: &Context,
    request: &HeartbeatRequest<'_>,
) -> Result<(), ErrorCode> {
    let heartbeat = Heartbeat {
        group: group::check_member_access(cx, &request.group_id)?,
        by: group::member_identity(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        ),
    };
    match group::ask_coordinator(cx, &request.group_id, heartbeat).await {
        // As in Kafka, a heartbeat succeeds while the coordinator is loading, because most clients
        // would abandon their session after an error. This is safe: the member's session timeout
        // restarts once the group is loaded.
        Ok(()) | Err(GroupError::LoadInProgress) => Ok(()),
        Err(error) => Err(error.code()),
    }
}
