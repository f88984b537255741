//! `ManageRemote`: an operator starts a backup, or a sweep that deletes unneeded objects from the
//! object store.

use ottla_wire::messages::manage_remote::{ManageRemoteRequest, ManageRemoteResponse};

use crate::remote::{Call, ask_tiering_thread_for_client};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle(
    cx: &Context,
    request: ManageRemoteRequest<'_>,
) -> ManageRemoteResponse<'static> {
    let (error_code, error_message, ticket) =
        ask_tiering_thread_for_client(cx, Operation::Alter, |answer| {
            Call::Manage(request.action.into_owned(), answer)
        })
        .await;
    ManageRemoteResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        ticket: ticket.into(),
    }
}
