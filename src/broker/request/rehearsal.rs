//! Invariant A1: a broker authorizes a request before forwarding it, because the controller may
//! have no authorizer configured.
//!
//! Only the handlers know which permissions a request needs. The broker therefore does a dry run,
//! called a *rehearsal*: it runs the handler as if there were no controller, so nothing is changed.
//! The broker then forwards only the items that were not denied.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use ottla_controller::ControllerError;
use ottla_net::reply::{CloseReason, Reply};
use ottla_platform::collect::CollectTree as _;
use ottla_security::principal;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::header::decode_response_header;
use ottla_wire::messages::Request;
use ottla_wire::messages::alter_configs::AlterConfigsRequest;
use ottla_wire::messages::create_partitions::CreatePartitionsRequest;
use ottla_wire::messages::create_topics::CreateTopicsRequest;
use ottla_wire::messages::delete_topics::DeleteTopicsRequest;
use ottla_wire::messages::incremental_alter_configs::IncrementalAlterConfigsRequest;
use ottla_wire::reader::Reader;
use ottla_wire::writer::Writer;

use crate::handler::topics::create_topics::hide_configs_if_unauthorized;
use crate::request::authorize::has_authorizer;
use crate::request::context::{Body, ConnectionContext, Context};
use crate::request::dispatch::{SIZE_PREFIX_BYTES, forward_or_handle_locally, handle_locally};

impl Context {
    pub(crate) fn is_authorization_dry_run(&self) -> bool {
        self.connection.learned.rehearsal.is_some()
    }

    /// Records that an authorization check has failed, so that the denied items are not forwarded
    /// to the controller. This has an effect only during the local dry run that precedes
    /// forwarding.
    pub(crate) fn note_unauthorized(&self) {
        if let Some(has_denied) = &self.connection.learned.rehearsal {
            has_denied.store(true, Ordering::Relaxed);
        }
    }
}

pub(crate) async fn forward_if_authorized(cx: Context, body: Body) -> Reply {
    // A4: the controller is not told who is a person, so this node has to deny ClusterAction.
    let is_person = cx
        .connection
        .membership
        .as_ref()
        .is_some_and(|it| it.is_person());
    if !(has_authorizer(&cx) || is_person)
        || !cx.broker.config.is_clustered()
        || principal::is_node(&cx.connection.principal)
    {
        return forward_or_handle_locally(cx, body).await;
    }
    let has_denied = Arc::new(AtomicBool::new(false));
    let mut connection = ConnectionContext::clone(&cx.connection);
    (connection.learned.rehearsal, connection.allowance) =
        (Some(has_denied.clone()), Arc::default());
    let rehearsal = Context {
        connection: Rc::new(connection),
        forward_error: Some(ControllerError::NotController { leader: None }),
        ..cx.clone()
    };
    let rehearsed = handle_locally(rehearsal, body.clone()).settled().await;
    if !matches!(rehearsed, Reply::Ready(_)) {
        rehearsed
    } else if has_denied.load(Ordering::Relaxed) {
        let reply = Box::pin(forward_authorized_items(&cx, &body, rehearsed)).await;
        reply.unwrap_or(Reply::Close(CloseReason::UnreadableAnswer))
    } else {
        forward_or_handle_locally(cx, body).await
    }
}

/// Whether a request item, such as one topic, should be forwarded to the controller. `code` is the
/// item's result in this broker's dry run of the request.
///
/// The dry run acts as if there were no controller, so `NOT_CONTROLLER` means that the item is
/// valid and authorized. An item with a quota error is forwarded too, because the controller
/// enforces the mutation quota.
fn passed_dry_run(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController | ErrorCode::ThrottlingQuotaExceeded
    )
}

/// Forwards only the authorized items of a request, such as some of its topics, to the controller.
///
/// `rehearsed` is the response from a local dry run of the request, and shows which items passed.
/// Returns that response with the controller's results merged in. Only the five APIs below
/// authorize each item separately. For other APIs, nothing is forwarded and `rehearsed` is returned
/// unchanged.
async fn forward_authorized_items(cx: &Context, body: &Body, rehearsed: Reply) -> Option<Reply> {
    macro_rules! forward {
        ($request:ident . $items:ident, $results:ident, |$it:ident| $key:expr $(, $redact:path)?) => {
            forward!($request, $results, |$it| [$key], |request, passed| request
                .$items
                .retain(|$it| passed.contains(&$key)) $(, $redact)?)
        };
        ($request:ident, $results:ident, |$it:ident| $keys:expr, |$asked:ident, $passed:ident| $retain:expr $(, $redact:path)?) => {{
            let rehearsed = response_body(cx, rehearsed)?;
            let answer;
            let mut response =
                $request::decode_response(&mut Reader::new(&rehearsed), cx.version).ok()?;
            let open = response
                .$results
                .iter()
                .filter(|it| passed_dry_run(it.error_code));
            let $passed: BTreeSet<_> = open.flat_map(|$it| $keys).collect_tree();
            if !$passed.is_empty() {
                let mut $asked = $request::decode(&mut body.reader(), cx.version).ok()?;
                $retain;
                let rest = rebuild_request_with_body(body, &|writer| $asked.encode(writer, cx.version))?;
                answer = response_body(cx, forward_or_handle_locally(cx.clone(), rest).await)?;
                let decided = $request::decode_response(&mut Reader::new(&answer), cx.version)
                    .ok()?
                    .$results;
                let places = decided
                    .iter()
                    .enumerate()
                    .flat_map(|(at, $it)| $keys.into_iter().map(move |key| (key, at)));
                let places: BTreeMap<_, _> = places.collect_tree();
                for $it in response
                    .$results
                    .iter_mut()
                    .filter(|it| passed_dry_run(it.error_code))
                {
                    if let Some(at) = $keys.into_iter().find_map(|key| places.get(&key)) {
                        $it.clone_from(&decided[*at]);
                        $($redact(cx, $it);)?
                    }
                }
            }
            cx.respond(|writer| response.encode(writer, cx.version))
        }};
    }
    let key = |kind: i8, name: &dyn ToString| (kind, name.to_string());
    Some(match cx.api {
        ApiKey::CreateTopics => forward!(
            CreateTopicsRequest.topics,
            topics,
            |it| key(0, &it.name),
            hide_configs_if_unauthorized
        ),
        ApiKey::CreatePartitions => forward!(CreatePartitionsRequest.topics, results, |it| key(
            0, &it.name
        )),
        ApiKey::AlterConfigs => forward!(AlterConfigsRequest.resources, responses, |it| key(
            it.resource_type,
            &it.resource_name
        )),
        ApiKey::IncrementalAlterConfigs => {
            forward!(IncrementalAlterConfigsRequest.resources, responses, |it| {
                key(it.resource_type, &it.resource_name)
            })
        }
        ApiKey::DeleteTopics => {
            // Make one lookup key for the topic's name and one for its id. A result may have both,
            // while the request has only one of them.
            let keys = |name: Option<&str>, id: uuid::Uuid| {
                let keys = [
                    name.map(|name| key(0, &name)),
                    (!id.is_nil()).then(|| key(1, &id)),
                ];
                keys.into_iter().flatten().collect::<Vec<_>>()
            };
            forward!(
                DeleteTopicsRequest,
                responses,
                |it| keys(it.name.as_deref(), it.topic_id),
                |request, passed| {
                    request
                        .topic_names
                        .retain(|name| passed.contains(&key(0, name)));
                    request.topics.retain(|it| matches!(&keys(it.name.as_deref(), it.topic_id)[..], [one] if passed.contains(one)));
                }
            )
        }
        _ => rehearsed,
    })
}

/// Builds a request with the header of `body` and the message that `encode` writes.
pub(crate) fn rebuild_request_with_body(body: &Body, encode: &dyn Fn(&mut Writer)) -> Option<Body> {
    let mut writer = Writer::new();
    writer.raw(body.frame.get(..body.start)?);
    encode(&mut writer);
    Some(Body {
        frame: BytesMut::from(writer.finish().ok()?.into_bytes()?),
        start: body.start,
        limits: body.limits,
    })
}

/// The body of a response, without its size prefix and header.
pub(crate) fn response_body(cx: &Context, reply: Reply) -> Option<Bytes> {
    let Reply::Ready(response) = reply else {
        return None;
    };
    let frame = response.segments.into_bytes()?.slice(SIZE_PREFIX_BYTES..);
    let mut reader = Reader::new(&frame);
    decode_response_header(&mut reader, cx.api, cx.version).ok()?;
    Some(frame.slice(reader.position()..))
}
