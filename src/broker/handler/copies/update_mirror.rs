//! `UpdateMirror`: a broker asks the controller to record a change to a *mirror*, which copies
//! topics from another cluster.

use ottla_controller::command::{MirrorError, UpdateMirror};
use ottla_metadata::mirror::MirrorChange;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::update_mirror::{UpdateMirrorRequest, UpdateMirrorResponse};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Context, REQUEST_TIMEOUT_MS};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: UpdateMirrorRequest<'r>,
) -> UpdateMirrorResponse<'r> {
    let (error_code, message) = submit_change(cx, &request).await;
    UpdateMirrorResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Into::into),
    }
}

async fn submit_change(
    cx: &Context,
    request: &UpdateMirrorRequest<'_>,
) -> (ErrorCode, Option<String>) {
    let may = |operation| authorize(cx, operation, Resource::Cluster);
    if !may(Operation::ClusterAction) || !may(Operation::Alter) {
        return (ErrorCode::ClusterAuthorizationFailed, None);
    }
    let Some(change) = MirrorChange::decode(&request.change) else {
        return (
            ErrorCode::InvalidRequest,
            Some("the requested change cannot be decoded".to_owned()),
        );
    };
    let command = UpdateMirror {
        name: request.name.to_string(),
        change: Box::new(change),
    };
    match cx
        .await_controller(
            REQUEST_TIMEOUT_MS,
            cx.broker.admin.controller.update_mirror(command),
        )
        .await
    {
        Ok(Ok(())) => {
            cx.broker.wait_until_metadata_applied().await;
            (ErrorCode::None, None)
        }
        Ok(Err(error @ MirrorError::Outdated)) => {
            (ErrorCode::InvalidUpdateVersion, Some(error.to_string()))
        }
        Ok(Err(error)) => (ErrorCode::InvalidRequest, Some(error.to_string())),
        Err(error) => (error.code, Some(error.message)),
    }
}
