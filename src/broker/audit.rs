//! Records administrative requests in the audit log, on the node that the client talks to.
//!
//! The request is carried through and recorded even if its client leaves before the answer.

mod targets;

use super::context::{Body, Context};
use super::reply::Reply;
use crate::security::audit::Act;
use crate::wire::error_code::ErrorCode;
use crate::wire::header::decode_response_header;
use crate::wire::reader::Reader;

/// Bytes of a frame's size.
const SIZE_BYTES: usize = 4;

pub(super) fn is_recorded(cx: &Context) -> bool {
    cx.broker.security.audit.is_some()
        && !cx.connection.is_forwarded
        && targets::reader(cx.api).is_some()
}

/// Has `route` answer the request, and records what became of it before the answer leaves.
pub(super) fn answer(cx: Context, body: Body, route: fn(Context, Body) -> Reply) -> Reply {
    let request = Body {
        frame: body.frame.clone(),
        start: body.start,
    };
    let recorded = tokio::task::spawn_local(async move {
        let reply = route(cx.clone(), body).settled().await;
        if let Reply::Ready(response) = &reply {
            let response = response.segments.clone().into_bytes().unwrap_or_default();
            record(
                &cx,
                &request,
                response.get(SIZE_BYTES..).unwrap_or_default(),
            )
            .await;
        }
        reply
    });
    // The task is cancelled only with its core, and so is whoever waits here.
    Reply::held(async { recorded.await.unwrap_or(Reply::Silent) })
}

async fn record(cx: &Context, request: &Body, response: &[u8]) {
    let (Some(log), Some(read)) = (&cx.broker.security.audit, targets::reader(cx.api)) else {
        return;
    };
    let mut response = Reader::new(response);
    let targets = decode_response_header(&mut response, cx.api, cx.version)
        .and_then(|_| read(&mut request.reader(), &mut response, cx.version));
    let targets = targets.inspect_err(
        |error| tracing::error!(api = %cx.api, %error, "a request is missing in the audit log"),
    );
    let acts = targets.unwrap_or_default().into_iter().map(|target| Act {
        principal: &cx.connection.principal,
        address: cx.connection.peer.to_string(),
        listener: &cx.connection.listener,
        client_id: cx.client_id.as_deref(),
        api: cx.api.name(),
        target: target.name,
        detail: target.detail,
        allowed: !matches!(
            target.error,
            ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed
        ),
        error: target.error.is_error().then(|| target.error.name()),
    });
    log.record(&acts.collect::<Vec<_>>()).await;
}
