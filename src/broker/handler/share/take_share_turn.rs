//! `TakeShareTurn`: another broker asks whether it may deliver records to a member of a share group
//! now, or must wait.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::take_share_turn::{TakeShareTurnRequest, TakeShareTurnResponse};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::share::permission_requests;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(
    cx: &Context,
    request: TakeShareTurnRequest<'_>,
) -> TakeShareTurnResponse {
    let answer = if authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        permission_requests::answer_take_share_turn(&cx.broker, &request)
    } else {
        Err(ErrorCode::ClusterAuthorizationFailed)
    };
    TakeShareTurnResponse {
        error_code: answer.err().unwrap_or(ErrorCode::None),
        must_wait: answer == Ok(true),
    }
}
