//! `RemoveRaftVoter`: a voter of the quorum becomes an observer (KIP-853).

use ottla_raft::members::Order;
use ottla_wire::messages::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::quorum_order::{change_quorum, parse_voter};
use crate::request::context::{Context, REQUEST_TIMEOUT_MS};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: RemoveRaftVoterRequest<'r>,
) -> RemoveRaftVoterResponse<'r> {
    let order = parse_voter(request.voter_id, request.voter_directory_id)
        .map(|(node, directory)| Order::Remove { node, directory });
    let (error_code, error_message) =
        change_quorum(cx, request.cluster_id.as_deref(), order, REQUEST_TIMEOUT_MS).await;
    RemoveRaftVoterResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}
