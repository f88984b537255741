//! `CoordinateRemote`: a request between brokers that concerns the object store, for example to
//! perform one step of a backup.

use ottla_wire::messages::coordinate_remote::{CoordinateRemoteRequest, CoordinateRemoteResponse};

use crate::remote::{Call, ask_tiering_thread_for_client};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle(
    cx: &Context,
    request: CoordinateRemoteRequest<'_>,
) -> CoordinateRemoteResponse<'static> {
    let (error_code, error_message, outcome) =
        ask_tiering_thread_for_client(cx, Operation::ClusterAction, |answer| {
            Call::Coordinate(request.step.into_owned(), answer)
        })
        .await;
    CoordinateRemoteResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        outcome: outcome.into(),
    }
}
