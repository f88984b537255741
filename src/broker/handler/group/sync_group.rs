//! `SyncGroup`: the leader of a classic group submits the assignments of all members, and each
//! member receives its own.

use bytes::Bytes;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::MemberId;
use ottla_coordinator::group::request::{Sync, Synced};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: SyncGroupRequest<'r>,
) -> SyncGroupResponse<'r> {
    match send_sync_group_to_coordinator(cx, &request).await {
        Ok(synced) => SyncGroupResponse {
            protocol_type: Some(synced.protocol_type.to_string().into()),
            protocol_name: Some(synced.protocol.to_string().into()),
            assignment: synced.assignment.to_vec().into(),
            ..SyncGroupResponse::default()
        },
        Err(error_code) => SyncGroupResponse {
            error_code,
            ..SyncGroupResponse::default()
        },
    }
}

async fn send_sync_group_to_coordinator(
    cx: &Context,
    request: &SyncGroupRequest<'_>,
) -> Result<Synced, ErrorCode> {
    let assignments = request.assignments.iter().map(|one| {
        let assignment = Bytes::copy_from_slice(&one.assignment);
        (MemberId::from(&*one.member_id), assignment)
    });
    let sync = Sync {
        group: group::check_member_access(cx, &request.group_id)?,
        by: group::member_identity(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        ),
        protocol_type: request.protocol_type.as_deref().map(group::owned_str),
        protocol: request.protocol_name.as_deref().map(group::owned_str),
        assignments: assignments.collect(),
    };
    let synced = group::ask_coordinator(cx, &request.group_id, sync).await;
    synced.map_err(|error| match error {
        // The Java consumer treats `COORDINATOR_LOAD_IN_PROGRESS` as fatal here, but rejoins after
        // `REBALANCE_IN_PROGRESS`.
        GroupError::LoadInProgress => ErrorCode::RebalanceInProgress,
        error => error.code(),
    })
}
