//! `FindCoordinator`: returns the broker that coordinates a group or a transactional id.
//!
//! An authorized request tries to create the coordinator's internal topic if it is missing.
//!
//! If the cluster needs an upgrade to support transactions, a request for a transaction coordinator
//! gets an authorization error. That error makes clients fail at once instead of retrying until
//! they time out.

use std::borrow::Cow;

use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};

use super::coordinator_topic;
use crate::handler::{group, transaction};
use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::Context;
use crate::request::partitions::advertised_endpoint;
use crate::transactions;

/// The first version in which a request can name several keys.
const FIRST_VERSION_WITH_MULTIPLE_KEYS: i16 = 4;
/// The values of the request's `key_type`, which says whether the keys are group ids or
/// transactional ids.
const GROUP_KEY_TYPE: i8 = 0;
const TRANSACTION_KEY_TYPE: i8 = 1;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: FindCoordinatorRequest<'r>,
) -> FindCoordinatorResponse<'r> {
    let keys = if cx.version >= FIRST_VERSION_WITH_MULTIPLE_KEYS {
        request.coordinator_keys.as_slice()
    } else {
        std::slice::from_ref(&request.key)
    };
    let may_ask = |resource| permits(cx, Operation::Describe, resource);
    match request.key_type {
        GROUP_KEY_TYPE if keys.iter().any(|key| may_ask(Resource::Group(key))) => {
            coordinator_topic::ensure_offsets_topic(cx).await;
        }
        TRANSACTION_KEY_TYPE
            if transactions::are_enabled(&cx.broker.metadata.load())
                && keys
                    .iter()
                    .any(|key| may_ask(Resource::TransactionalId(key))) =>
        {
            coordinator_topic::ensure_transaction_topic(cx).await;
        }
        _ => {}
    }
    let image = cx.broker.metadata.image();
    if cx.version >= FIRST_VERSION_WITH_MULTIPLE_KEYS {
        let keys = request.coordinator_keys.into_iter();
        let coordinators = keys.map(|key| locate_coordinator(cx, &image, request.key_type, key));
        return FindCoordinatorResponse {
            coordinators: coordinators.collect(),
            ..FindCoordinatorResponse::default()
        };
    }
    let found = locate_coordinator(cx, &image, request.key_type, request.key);
    FindCoordinatorResponse {
        error_code: found.error_code,
        error_message: found.error_message,
        node_id: found.node_id,
        host: found.host,
        port: found.port,
        ..FindCoordinatorResponse::default()
    }
}

fn locate_coordinator<'r>(
    cx: &Context,
    image: &MetadataImage,
    key_type: i8,
    key: Cow<'r, str>,
) -> Coordinator<'r> {
    // If the feature level is too low for transactions, return an authorization error, which
    // clients treat as fatal. A new cluster has no feature level until all of its initial nodes
    // have registered. It must not return that error, so `needs_upgrade_for` is false then.
    let is_level_too_low =
        key_type == TRANSACTION_KEY_TYPE && image.needs_upgrade_for(Feature::Transactions);
    let located = match key_type {
        _ if is_level_too_low => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        GROUP_KEY_TYPE => group::check_access(cx, Operation::Describe, &key)
            .map(|()| cx.broker.coordinators.locate(image, &key)),
        TRANSACTION_KEY_TYPE => transaction::check_access(cx, Operation::Describe, &key)
            .map(|()| cx.broker.transactions.locate(image, &key)),
        _ => Err(ErrorCode::InvalidRequest),
    };
    let found = located.and_then(|located| {
        let leader = located.and_then(|(_, leader)| leader);
        let found = leader.and_then(|id| Some((id, advertised_endpoint(cx, image, id)?)));
        let (id, (host, port, _)) = found.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok((id, host, port))
    });
    match found {
        Ok((id, host, port)) => Coordinator {
            key,
            node_id: id.get(),
            host: host.into(),
            port,
            error_message: Some("".into()),
            ..Coordinator::default()
        },
        Err(error_code) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code,
            error_message: Some(if is_level_too_low {
                Feature::Transactions.refusal().to_string().into()
            } else {
                error_code.message().into()
            }),
            ..Coordinator::default()
        },
    }
}
