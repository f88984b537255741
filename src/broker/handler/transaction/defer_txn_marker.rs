//! `DeferTxnMarker`: a transaction coordinator cannot write a commit or abort marker to a deleted
//! topic, so it stores the marker in the metadata instead. If the topic is restored, the marker is
//! then written to its logs.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::defer_txn_marker::{DeferTxnMarkerRequest, DeferTxnMarkerResponse};

use crate::handler::topics::kept;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::transactions::defer_marker_command;

pub(crate) async fn handle(
    cx: &Context,
    request: DeferTxnMarkerRequest,
) -> DeferTxnMarkerResponse<'static> {
    let (error_code, error_message) = if !authorize(cx, Operation::ClusterAction, Resource::Cluster)
    {
        (ErrorCode::ClusterAuthorizationFailed, None)
    } else if request.producer_epoch < 0 {
        (ErrorCode::InvalidProducerEpoch, None)
    } else {
        kept::ask_controller_to_alter_deleted_topic(
            cx,
            request.timeout_ms,
            defer_marker_command(&request),
        )
        .await
    };
    DeferTxnMarkerResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}
