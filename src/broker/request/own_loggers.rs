//! Splits an `IncrementalAlterConfigs` request that names both loggers and other resources. Only
//! this broker can change its loggers, and only the controller can change the rest.

use ottla_controller::command::LOGGERS;
use ottla_net::reply::{CloseReason, Reply};
use ottla_wire::api::ApiKey;
use ottla_wire::messages::Request as _;
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};
use ottla_wire::reader::Reader;

use crate::request::context::{Body, Context};
use crate::request::dispatch::handle_locally;
use crate::request::rehearsal::{forward_if_authorized, rebuild_request_with_body, response_body};

/// Applies a request's log level changes on this broker, and forwards the rest of the request to
/// the controller.
pub(crate) async fn apply_log_levels_and_forward_rest(cx: Context, body: Body) -> Reply {
    if !has_logger_resources(&cx, &body) {
        return forward_if_authorized(cx, body).await;
    }
    let reply = Box::pin(handle_mixed_request(&cx, &body)).await;
    reply.unwrap_or(Reply::Close(CloseReason::UnreadableAnswer))
}

fn has_logger_resources(cx: &Context, body: &Body) -> bool {
    if cx.api != ApiKey::IncrementalAlterConfigs {
        return false;
    }
    let request = IncrementalAlterConfigsRequest::decode(&mut body.reader(), cx.version);
    request.is_ok_and(|request| request.resources.iter().any(is_logger_resource))
}

fn is_logger_resource(resource: &AlterConfigsResource<'_>) -> bool {
    resource.resource_type == LOGGERS
}

/// Handles the loggers locally and forwards the other resources, then merges the results in the
/// order of the request.
async fn handle_mixed_request(cx: &Context, body: &Body) -> Option<Reply> {
    let request = IncrementalAlterConfigsRequest::decode(&mut body.reader(), cx.version).ok()?;
    let part = |of_loggers: bool| {
        let mut part = request.clone();
        part.resources
            .retain(|it| is_logger_resource(it) == of_loggers);
        rebuild_request_with_body(body, &|writer| part.encode(writer, cx.version))
    };
    let own = response_body(cx, handle_locally(cx.clone(), part(true)?).settled().await)?;
    let rest = response_body(cx, forward_if_authorized(cx.clone(), part(false)?).await)?;
    let own =
        IncrementalAlterConfigsRequest::decode_response(&mut Reader::new(&own), cx.version).ok()?;
    let mut response =
        IncrementalAlterConfigsRequest::decode_response(&mut Reader::new(&rest), cx.version)
            .ok()?;
    let mut own_results = own.responses.into_iter();
    let mut other_results = std::mem::take(&mut response.responses).into_iter();
    for resource in &request.resources {
        let result = if is_logger_resource(resource) {
            own_results.next()
        } else {
            other_results.next()
        };
        response.responses.push(result?);
    }
    Some(cx.respond(|writer| response.encode(writer, cx.version)))
}
