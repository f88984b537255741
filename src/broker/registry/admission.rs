//! Asks the registry whether a record may carry a schema id, and remembers the ids that it has admitted.

use std::collections::HashMap;
use std::sync::MutexGuard;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::registry::Strategy;
use ottla_platform::sync::Mutex;
use ottla_registry::{Code, Reply};
use ottla_schema::id::SchemaId;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::{Origin, RestRequest, route};
use crate::context::Context;

/// An admitted id is checked again after this time, in the background. Producers therefore go on while the registry is unavailable.
const FRESH_FOR: Duration = Duration::from_secs(30);
/// A producer waits this long for that check, which is enough for a registry that works.
const RECHECK_WITHIN: Duration = Duration::from_millis(100);
const REMEMBERED_MAX: usize = 100_000;

/// When each question was last asked whose answer was yes.
#[derive(Debug, Default)]
pub(super) struct Admitted(Mutex<HashMap<String, MonoMillis>>);

fn admitted(cx: &Context) -> MutexGuard<'_, HashMap<String, MonoMillis>> {
    cx.broker.schemas.admitted.0.lock()
}

/// Checks the id of a record's `part`, which is `key` or `value`.
pub(crate) async fn check(
    cx: &Context,
    (topic, part): (&str, &str),
    strategy: Strategy,
    id: SchemaId,
) -> Result<(), (ErrorCode, String)> {
    let kind = if matches!(id, SchemaId::Number(_)) {
        "ids"
    } else {
        "guids"
    };
    // A topic's name needs no escapes in a URL.
    let target = match strategy {
        Strategy::Topic => format!("/schemas/{kind}/{id}/valid?subject={topic}-{part}"),
        Strategy::Record => format!("/schemas/{kind}/{id}/valid"),
        Strategy::TopicAndRecord => format!("/schemas/{kind}/{id}/valid?subjectPrefix={topic}-"),
    };
    let now = clock::mono();
    let is_known = match admitted(cx).get_mut(&target) {
        Some(asked) if now.since(*asked) < FRESH_FOR => return Ok(()),
        Some(asked) => {
            *asked = now;
            true
        }
        None => false,
    };
    let asking = Box::pin(ask(
        Context::of_node(cx.broker.clone(), cx.core.clone(), cx.api),
        target,
    ));
    if !is_known {
        return asking.await;
    }
    match tokio::time::timeout(RECHECK_WITHIN, tokio::task::spawn_local(asking)).await {
        Ok(Ok(refused @ Err((ErrorCode::InvalidRecord, _)))) => refused,
        _ => Ok(()),
    }
}

async fn ask(node: Context, target: String) -> Result<(), (ErrorCode, String)> {
    let request = RestRequest {
        method: "GET".to_owned(),
        target,
        body: Bytes::new(),
    };
    let reply = match request.parse() {
        Ok(call) => route::to_leader(&node, &Origin::of(&node), &call, &request).await,
        Err(refusal) => Reply::from(refusal),
    };
    let mut admitted = admitted(&node);
    if reply.is_success() {
        if admitted.len() >= REMEMBERED_MAX {
            admitted.clear();
        }
        admitted.insert(request.target, clock::mono());
        return Ok(());
    }
    let (code, message) = reply.error().unwrap_or_default();
    if reply.status >= 500 || code == Code::Disabled as u64 {
        // Every producer sends the batch again after this error.
        return Err((ErrorCode::NotEnoughReplicas, message));
    }
    admitted.remove(&request.target);
    Err((ErrorCode::InvalidRecord, message))
}
