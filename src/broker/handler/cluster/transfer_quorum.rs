//! `TransferQuorum`: the leader of the quorum hands its leadership to another voter.

use ottla_raft::NodeId;
use ottla_raft::members::Order;
use ottla_wire::messages::transfer_quorum::{TransferQuorumRequest, TransferQuorumResponse};

use super::quorum_order::change_quorum;
use crate::request::context::Context;

pub(crate) async fn handle(
    cx: &Context,
    request: TransferQuorumRequest,
) -> TransferQuorumResponse<'static> {
    let order = if request.voter_id < -1 {
        Err("the request must name a voter by its node id, or leave the choice to the leader with -1".to_owned())
    } else {
        let to = request.voter_id.try_into().ok().map(NodeId);
        Ok(Order::Transfer { to })
    };
    let (error_code, error_message) = change_quorum(cx, None, order, request.timeout_ms).await;
    TransferQuorumResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}
