//! `CallRegistry`: carries a call to the schema registry's REST API. The `ottla` CLI sends this
//! request, as do brokers that forward a call.

use bytes::Bytes;
use ottla_registry::{BODY_BYTES_MAX, Code};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::groups::RegistryCall;
use ottla_wire::messages::call_registry::CallRegistryResponse;

use crate::registry::{self, Origin, RestRequest};
use crate::reply::Reply;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Body, Context};

pub(crate) fn start(cx: Context, body: Body) -> Reply {
    Reply::held(async move {
        let call = match RegistryCall::decode(&mut body.reader(), cx.version) {
            Ok(call) => call,
            Err(error) => return cx.close_as_undecodable(error),
        };
        let response = handle(&cx, call).await;
        cx.respond(|writer| response.encode(writer, cx.version))
    })
}

async fn handle(cx: &Context, call: RegistryCall<'_>) -> CallRegistryResponse<'static> {
    let request = call.request;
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
            origin.groups = call.groups.into();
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
