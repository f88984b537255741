//! `CallRegistry`: carries a call to the schema registry's REST API. The `ottla` CLI sends this
//! request, as do brokers that forward a call.

use bytes::Bytes;
use ottla_registry::{BODY_BYTES_MAX, Code};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::call_registry::{CallRegistryRequest, CallRegistryResponse};

use crate::authorize::{Operation, Resource, authorize};
use crate::context::Context;
use crate::registry::{self, Origin, RestRequest};

pub(crate) async fn handle(
    cx: &Context,
    request: CallRegistryRequest<'_>,
) -> CallRegistryResponse<'static> {
    // Copy at most one byte more than the limit. That is enough for the registry to refuse an
    // oversized body.
    let body = Bytes::copy_from_slice(request.body.get(..=BODY_BYTES_MAX).unwrap_or(&request.body));
    let rest = RestRequest {
        method: request.method.into_owned(),
        target: request.target.into_owned(),
        body,
    };
    let mut origin = Origin::of_request(cx);
    let mut error_code = ErrorCode::None;
    let reply = match request.principal {
        None => registry::authorize_and_answer(cx.clone(), origin, rest).await,
        Some(principal) if authorize(cx, Operation::ClusterAction, Resource::Cluster) => {
            origin.principal = principal.into();
            origin.address = request.address.parse().unwrap_or(origin.address);
            registry::answer_forwarded_call(&cx.broker, &origin, &rest).await
        }
        Some(_) => {
            error_code = ErrorCode::ClusterAuthorizationFailed;
            Code::Unavailable
                .because(format!(
                    "{} needs ClusterAction on the cluster to pass calls of the schema registry \
                     on.",
                    origin.principal
                ))
                .into()
        }
    };
    CallRegistryResponse {
        error_code,
        status: reply.status,
        body: reply.body.into_bytes().into(),
        ..CallRegistryResponse::default()
    }
}
