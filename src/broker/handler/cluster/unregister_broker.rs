//! `UnregisterBroker`: removes the registration of a broker that has left the cluster permanently.

use ottla_controller::command::{BrokerState, ChangeBroker};
use ottla_metadata::BrokerId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::ToErrorCode as _;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Context, REQUEST_TIMEOUT_MS};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse<'r> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        return error_response(ErrorCode::ClusterAuthorizationFailed, None);
    }
    let image = cx.broker.metadata.image();
    let broker = BrokerId::from_wire(request.broker_id);
    let Some(known) = broker.and_then(|broker| image.brokers().find(broker)) else {
        let message = format!(
            "Broker ID {} is not currently registered",
            request.broker_id
        );
        return error_response(ErrorCode::BrokerIdNotRegistered, Some(message));
    };
    let change = ChangeBroker {
        broker: known.id,
        epoch: known.epoch,
        to: BrokerState::Unregistered,
    };
    let changed = cx.broker.admin.controller.change_broker(change);
    match cx.await_controller(REQUEST_TIMEOUT_MS, changed).await {
        Ok(Ok(())) => {
            cx.broker.wait_until_metadata_applied().await;
            UnregisterBrokerResponse {
                error_message: None,
                ..UnregisterBrokerResponse::default()
            }
        }
        Ok(Err(error)) => error_response(error.code(), Some(error.to_string())),
        Err(error) => error_response(error.code, Some(error.message)),
    }
}

fn error_response<'r>(
    error_code: ErrorCode,
    message: Option<String>,
) -> UnregisterBrokerResponse<'r> {
    UnregisterBrokerResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: message.map(Into::into),
    }
}
