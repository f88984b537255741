//! Sends and answers `TakeShareTurn` requests. Brokers use them to agree which broker delivers
//! records to a share group member next. See [`super::permission`].

use std::time::Duration;

use futures_util::future::join_all;
use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::take_share_turn::{TakeShareTurnRequest, TakeShareTurnResponse};

use super::permission::{CrossBrokerDeliveryMode, DeliveryPermissionRequest};
use super::session::{Session, SessionKey};
use crate::Broker;

/// How long this broker waits for another broker's answer to `TakeShareTurn`, which asks for
/// permission to deliver records to a member. After a timeout, this broker assumes that it has
/// permission, so an unresponsive broker cannot block deliveries.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// A broker whose answer has timed out is not asked again for this long, so that it does not delay
/// every fetch.
const SILENT_BROKER_BACKOFF: Duration = Duration::from_secs(5);

/// Returns whether this broker may deliver records to the session's member now, after asking the
/// other brokers if necessary. `is_rationed` means that the next records have failed repeatedly, so
/// they must be delivered in isolation from other records.
pub(super) async fn obtain_delivery_permission(
    broker: &Broker,
    session: &Session,
    is_rationed: bool,
) -> bool {
    let Some(permission_request) = session.with_permission_state(|state| {
        state.request_permission_if_needed(broker.id.get(), is_rationed)
    }) else {
        return true;
    };
    let mut others = brokers_to_ask(&broker.metadata.load(), broker.id);
    others.retain(|other| !has_timed_out_recently(broker, *other));
    let calls = others
        .into_iter()
        .map(|other| ask_peer_whether_to_wait(broker, other, session, permission_request));
    let has_objection = join_all(calls).await.contains(&true);
    session.with_permission_state(|state| state.finish_permission_request(has_objection))
}

/// Returns the brokers that get a `TakeShareTurn` request. These are all other unfenced brokers,
/// because the group member may fetch from any of them. The list is empty if the feature level is
/// too low for that API.
fn brokers_to_ask(image: &MetadataImage, own: BrokerId) -> Vec<BrokerId> {
    if !image.supports(Feature::ShareTurns) {
        return Vec::new();
    }
    let running = image.brokers().iter().filter(|it| !it.is_fenced);
    running.map(|it| it.id).filter(|id| *id != own).collect()
}

async fn ask_peer_whether_to_wait(
    broker: &Broker,
    other: BrokerId,
    session: &Session,
    permission_request: DeliveryPermissionRequest,
) -> bool {
    let request = TakeShareTurnRequest {
        group_id: session.group.to_string().into(),
        member_id: session.member.to_string().into(),
        broker_id: permission_request.broker,
        last_turn: permission_request.last_turn,
        care: permission_request.mode as i8,
    };
    let read = |response: TakeShareTurnResponse| response.must_wait;
    let call = broker.ask_peer(other, request, |_| true, read);
    let Ok(answer) = tokio::time::timeout(ANSWER_TIMEOUT, call).await else {
        broker
            .shares
            .silent_brokers
            .lock()
            .insert(other, clock::mono());
        return false;
    };
    answer == Ok(true)
}

fn has_timed_out_recently(broker: &Broker, other: BrokerId) -> bool {
    let timed_out = broker.shares.silent_brokers.lock().get(&other).copied();
    timed_out.is_some_and(|at| clock::mono().since(at) < SILENT_BROKER_BACKOFF)
}

/// Answers `TakeShareTurn`, with which another broker asks for permission to deliver records to a
/// share group's member. Returns whether that broker must wait.
pub(crate) fn answer_take_share_turn(
    broker: &Broker,
    request: &TakeShareTurnRequest<'_>,
) -> Result<bool, ErrorCode> {
    let permission_request = DeliveryPermissionRequest {
        last_turn: request.last_turn,
        broker: request.broker_id,
        mode: CrossBrokerDeliveryMode::from_code(request.care).ok_or(ErrorCode::InvalidRequest)?,
    };
    let key: SessionKey = ((&*request.group_id).into(), (&*request.member_id).into());
    let session = broker.shares.sessions.lock().get(&key).cloned();
    Ok(session.is_some_and(|it| it.answer_whether_peer_must_wait(permission_request)))
}
