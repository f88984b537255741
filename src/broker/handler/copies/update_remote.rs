//! `UpdateRemote`: a broker asks the controller to record a change in the object store, such as an
//! upload, a backup, or the start of a sweep (the deletion of unneeded objects).

use ottla_controller::command::RemoteError;
use ottla_metadata::remote::RemoteChange;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::update_remote::{UpdateRemoteRequest, UpdateRemoteResponse};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Context, REQUEST_TIMEOUT_MS};

pub(crate) async fn handle(
    cx: &Context,
    request: UpdateRemoteRequest<'_>,
) -> UpdateRemoteResponse<'static> {
    match submit_change(cx, &request.change).await {
        Ok(version) => UpdateRemoteResponse {
            version: version.cast_signed(),
            ..UpdateRemoteResponse::default()
        },
        Err((error_code, message)) => UpdateRemoteResponse {
            error_code,
            error_message: Some(message.into()),
            ..UpdateRemoteResponse::default()
        },
    }
}

/// Sends the change to the controller, and returns a metadata version that includes it.
async fn submit_change(cx: &Context, change: &[u8]) -> Result<u64, (ErrorCode, String)> {
    if !authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        return Err((
            ErrorCode::ClusterAuthorizationFailed,
            "only a broker may send this request".to_owned(),
        ));
    }
    let change = RemoteChange::decode(change).ok_or_else(|| {
        (
            ErrorCode::InvalidRequest,
            "the requested change cannot be decoded".to_owned(),
        )
    })?;
    let answer = cx
        .await_controller(
            REQUEST_TIMEOUT_MS,
            cx.broker.admin.controller.update_remote(change),
        )
        .await;
    answer
        .map_err(|error| (error.code, error.message))?
        .map_err(|error| {
            let code = if error == RemoteError::Outdated {
                ErrorCode::InvalidUpdateVersion
            } else {
                ErrorCode::InvalidRequest
            };
            (code, error.to_string())
        })?;
    Ok(cx.broker.metadata.load().version().0)
}
