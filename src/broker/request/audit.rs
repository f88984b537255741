//! Records administrative requests in the audit log, on the node that the client talks to.
//!
//! A request is completed and recorded even if its client disconnects early, or if it produces no
//! response.

pub(crate) mod interventions;
mod mirrors;
pub(crate) mod targets;

use std::collections::BTreeMap;

use ottla_metadata::MetadataImage;
use ottla_security::audit::Act;
use ottla_security::{principal, shortened};
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::header::decode_response_header;
use ottla_wire::reader::Reader;

use super::apis::{self, Audit};
use super::context::{Body, Context};
use crate::reply::Reply;
use interventions::OperatorIntervention;
use targets::Target;

/// The length of a frame's size prefix.
const SIZE_PREFIX_BYTES: usize = 4;
/// Limits the audit lines of one request: for each error code, at most this many failed targets
/// (such as topics) get a line. One more line gives the number of omitted targets.
const LINES_PER_ERROR_MAX: usize = 20;

/// The kind of an audited request: a call of an administrative API, or an operator's use of an API
/// that applications use too.
enum AuditedRequestKind {
    Administration(targets::TargetExtractor),
    Intervention(OperatorIntervention),
}

fn classify_for_audit(cx: &Context, body: &Body) -> Option<AuditedRequestKind> {
    if cx.broker.security.audit.is_none()
        || cx.connection.is_forwarded
        || is_marker_from_coordinator(cx)
    {
        return None;
    }
    match apis::rules(cx.api).audit {
        Audit::Never => None,
        Audit::Always(extractor) => Some(AuditedRequestKind::Administration(extractor)),
        Audit::Only(recognize) => recognize(cx, body).map(AuditedRequestKind::Intervention),
    }
}

/// Whether this is a `WriteTxnMarkers` request from a transaction coordinator, rather than from an
/// operator who aborts a transaction. The sender counts as a coordinator if it has a node's
/// principal, or uses the same user, listener and client id as this node would.
fn is_marker_from_coordinator(cx: &Context) -> bool {
    cx.api == ApiKey::WriteTxnMarkers
        && (principal::is_node(&cx.connection.principal)
            || (cx.is_connected_like_a_node()
                && cx.broker.config.has_other_nodes()
                && cx.client_id.as_deref() == Some(crate::peers::CLIENT_ID)))
}

/// Passes the request to `route`. If the request must be audited, writes its outcome to the audit
/// log before the response is sent.
pub(crate) fn route_and_audit(cx: Context, body: Body, route: fn(Context, Body) -> Reply) -> Reply {
    let Some(mut subject) = classify_for_audit(&cx, &body) else {
        return route(cx, body);
    };
    let request = body.clone();
    let recorded = tokio::task::spawn_local(async move {
        if let AuditedRequestKind::Intervention(it) = &mut subject
            && !it.check_needs_audit(&cx).await
        {
            return route(cx, body).settled().await;
        }
        let before = cx.broker.metadata.image();
        let reply = route(cx.clone(), body).settled().await;
        let response = match &reply {
            Reply::Ready(response) => response.segments.clone().into_bytes(),
            _ => None,
        };
        let response = response
            .as_deref()
            .and_then(|bytes| bytes.get(SIZE_PREFIX_BYTES..));
        write_outcome_to_audit_log(
            &cx,
            &subject,
            &before,
            &request,
            response.unwrap_or_default(),
        )
        .await;
        reply
    });
    // The spawned task is cancelled only when this thread's runtime stops, and then nobody waits
    // for the reply.
    Reply::held(async { recorded.await.unwrap_or(Reply::Silent) })
}

async fn write_outcome_to_audit_log(
    cx: &Context,
    subject: &AuditedRequestKind,
    before: &MetadataImage,
    request: &Body,
    response: &[u8],
) {
    let Some(log) = &cx.broker.security.audit else {
        return;
    };
    let mut response = Reader::new(response);
    let targets =
        decode_response_header(&mut response, cx.api, cx.version).and_then(|_| match subject {
            AuditedRequestKind::Administration(read) => {
                read(&mut request.reader(), &mut response, cx.version)
            }
            AuditedRequestKind::Intervention(it) => {
                it.targets(before, &mut request.reader(), &mut response, cx.version)
            }
        });
    let is_known = targets.is_ok();
    let mut targets = targets.unwrap_or_else(|_| {
        vec![Target {
            name: "Unknown".to_owned(),
            detail: Some("the request got no response, and may have been carried out".to_owned()),
            error: ErrorCode::None,
        }]
    });
    if cx.api == ApiKey::UpdateMirror {
        mirrors::add_mirror_details(&mut targets, before, &mut request.reader(), cx.version);
    }
    cap_failed_targets_per_error(&mut targets);
    let groups = cx.connection.groups();
    let acts = targets.iter().map(|target| Act {
        principal: shortened(&cx.connection.principal),
        groups: &groups,
        address: cx.connection.peer.to_string(),
        listener: &cx.connection.listener,
        client_id: cx.client_id.as_deref().map(shortened),
        api: cx.api.name(),
        target: shortened(&target.name),
        detail: target.detail.as_deref(),
        allowed: !target.error.is_denial(),
        error: if is_known {
            target.error.is_error().then(|| target.error.name())
        } else {
            Some("NO_RESPONSE")
        },
    });
    log.record(&acts.collect::<Vec<_>>()).await;
}

/// Limits the number of audit lines for resources on which a request failed, because any client can
/// send a request that fails for a million names. For each error code, the first
/// `LINES_PER_ERROR_MAX` targets are kept, and one entry with a count replaces the others. Targets
/// without an error are always kept.
fn cap_failed_targets_per_error(targets: &mut Vec<Target>) {
    let mut counts = BTreeMap::new();
    targets.retain_mut(|target| {
        if !target.error.is_error() {
            return true;
        }
        target.detail = target
            .detail
            .as_deref()
            .map(|detail| shortened(detail).to_owned());
        let count = counts.entry(target.error).or_insert(0);
        *count += 1;
        *count <= LINES_PER_ERROR_MAX
    });
    let rests = counts
        .into_iter()
        .filter(|(_, count)| *count > LINES_PER_ERROR_MAX);
    targets.extend(rests.map(|(error, count)| Target {
        name: format!("{} more", count - LINES_PER_ERROR_MAX),
        detail: None,
        error,
    }));
}
