//! `AddRaftVoter`: an observer of the quorum becomes a voter (KIP-853).
//!
//! The broker ignores `ack_when_committed`: it reports success only after the change is committed.

use ottla_raft::members::Order;
use ottla_wire::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};

use super::quorum_order::{change_quorum, parse_voter};
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AddRaftVoterRequest<'r>,
) -> AddRaftVoterResponse<'r> {
    let cluster_id = request.cluster_id.as_deref();
    let (error_code, error_message) = change_quorum(
        cx,
        cluster_id,
        parse_add_voter_request(cx, &request),
        request.timeout_ms,
    )
    .await;
    AddRaftVoterResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}

/// Validates the request, and converts it into a command to add the voter. As in Kafka, the request
/// must name an endpoint for the quorum's listener. The endpoint's address is unused: the new voter
/// is already an observer, so the leader knows its address.
fn parse_add_voter_request(
    cx: &Context,
    request: &AddRaftVoterRequest<'_>,
) -> Result<Order, String> {
    let (node, directory) = parse_voter(request.voter_id, request.voter_directory_id)?;
    let name = &cx.broker.config.security.quorum.name;
    let mut listeners = request.listeners.iter();
    if !listeners.any(|listener| listener.name.eq_ignore_ascii_case(name)) {
        return Err(format!(
            "the request has no endpoint for the quorum's listener {name}: check the new voter's controller.listener.names"
        ));
    }
    Ok(Order::Add { node, directory })
}
