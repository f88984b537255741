//! Shared code of the APIs that change the quorum. It validates a request in the same order as
//! Kafka, and maps the quorum's errors to Kafka's error codes.

use std::borrow::Cow;
use std::time::Duration;

use ottla_controller::ControllerError;
use ottla_metadata::feature::Feature;
use ottla_raft::members::{Order, OrderError};
use ottla_raft::{DirectoryId, NodeId};
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

const TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The error code and the message of a response.
pub(crate) type CodeAndMessage = (ErrorCode, Option<Cow<'static, str>>);

/// Parses the node id and the directory id of a voter. The error is a message for the client.
pub(crate) fn parse_voter(
    id: i32,
    directory: Uuid,
) -> Result<(NodeId, Option<DirectoryId>), String> {
    match u64::try_from(id) {
        Ok(id) if !directory.is_nil() => {
            Ok((NodeId(id), Some(DirectoryId(directory.into_bytes()))))
        }
        _ => Err("the request must name a voter by its node id and its directory id".to_owned()),
    }
}

/// Authorizes and validates a change to the Raft quorum, then waits for the change to complete or
/// time out. `order` is the requested change, or the reason why the request could not be parsed.
pub(crate) async fn change_quorum(
    cx: &Context,
    cluster_id: Option<&str>,
    order: Result<Order, String>,
    timeout_ms: i32,
) -> CodeAndMessage {
    let refused = |code, message: String| (code, Some(message.into()));
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        let code = ErrorCode::ClusterAuthorizationFailed;
        return (code, Some(code.message().into()));
    }
    let image = cx.broker.metadata.image();
    let own = cx.broker.cluster_id(&image);
    if cluster_id.is_some_and(|given| given != own) {
        let message = format!("the request names another cluster; this cluster's id is {own}");
        return refused(ErrorCode::InconsistentClusterId, message);
    }
    let order = match order {
        Ok(order) => order,
        Err(message) => return refused(ErrorCode::InvalidRequest, message),
    };
    let result = match cx.forward_error {
        Some(ControllerError::OutcomeUnknown) => Err(OrderError::OutcomeUnknown),
        Some(_) => Err(OrderError::NotLeader),
        None if !image.supports(Feature::Nodes) => Err(OrderError::Unsupported),
        None => {
            let patience = Duration::from_millis(timeout_ms.try_into().unwrap_or(0));
            let patience = patience.max(TIMEOUT_MIN);
            let done = tokio::time::timeout(patience, cx.broker.admin.quorum.order(order));
            done.await.unwrap_or(Err(OrderError::OutcomeUnknown))
        }
    };
    match result {
        Ok(()) => (ErrorCode::None, None),
        // Use a message that names the required feature level. The Raft crate's own error cannot
        // name that level.
        Err(error @ OrderError::Unsupported) => refused(
            quorum_change_error_code(order, error),
            Feature::Nodes.refusal().to_string(),
        ),
        Err(error) => refused(quorum_change_error_code(order, error), error.to_string()),
    }
}

fn quorum_change_error_code(order: Order, error: OrderError) -> ErrorCode {
    use OrderError as E;
    match error {
        E::NotLeader => ErrorCode::NotLeaderOrFollower,
        E::Unsupported => ErrorCode::UnsupportedVersion,
        E::InProgress | E::OutcomeUnknown | E::Behind(_) => ErrorCode::RequestTimedOut,
        // Kafka treats an unknown new voter as a voter that has not caught up yet, and reports a
        // timeout.
        E::NotAMember(_) | E::OtherDirectory(_) if matches!(order, Order::Add { .. }) => {
            ErrorCode::RequestTimedOut
        }
        E::NotAMember(_) | E::OtherDirectory(_) | E::NotAVoter(_) => ErrorCode::VoterNotFound,
        E::AlreadyVoter(_) => ErrorCode::DuplicateVoter,
        E::NotAController(_) | E::CostsMajority | E::NoSuccessor => ErrorCode::InvalidRequest,
    }
}
