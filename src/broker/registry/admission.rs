//! Validates the schema ids of produced records against the registry, and caches the valid ones.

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
use crate::request::context::Context;

/// How long a cached schema id is trusted. Its next use after that checks it against the registry
/// again. The id stays valid unless the registry refuses it, so producers that use cached ids keep
/// working while the registry is unavailable.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long a produce request waits for the schema registry to confirm that a cached schema id is
/// still valid. After this timeout, the id is accepted.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(100);
const CACHED_IDS_MAX: usize = 100_000;

/// The cache of valid schema ids. The key is the path of the registry request that validates an id,
/// such as `/schemas/ids/7/valid?subject=t-value`. The value is the time of the last check.
#[derive(Debug, Default)]
pub(super) struct ValidIdCache(Mutex<HashMap<String, MonoMillis>>);

fn lock_valid_ids(cx: &Context) -> MutexGuard<'_, HashMap<String, MonoMillis>> {
    cx.broker.schemas.valid_ids.0.lock()
}

/// Checks that the schema `id` is valid for `topic`. `part` says where the record uses the id, and
/// is either "key" or "value".
pub(crate) async fn check_schema_id(
    cx: &Context,
    topic: &str,
    part: &str,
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
    let is_known = match lock_valid_ids(cx).get_mut(&target) {
        Some(asked) if now.since(*asked) < RECHECK_INTERVAL => return Ok(()),
        Some(asked) => {
            *asked = now;
            true
        }
        None => false,
    };
    let asking = Box::pin(validate_with_registry(
        Context::for_internal_request(cx.broker.clone(), cx.core.clone(), cx.api),
        target,
    ));
    if !is_known {
        return asking.await;
    }
    match tokio::time::timeout(RECHECK_TIMEOUT, tokio::task::spawn_local(asking)).await {
        Ok(Ok(refused @ Err((ErrorCode::InvalidRecord, _)))) => refused,
        _ => Ok(()),
    }
}

/// Asks the registry whether an id is valid, and updates the cache with the answer.
async fn validate_with_registry(node: Context, target: String) -> Result<(), (ErrorCode, String)> {
    let request = RestRequest {
        method: "GET".to_owned(),
        target,
        body: Bytes::new(),
    };
    let reply = match request.parse() {
        Ok(call) => {
            route::call_leader_with_retries(&node, &Origin::of_request(&node), &call, &request)
                .await
        }
        Err(refusal) => Reply::from(refusal),
    };
    let mut valid_ids = lock_valid_ids(&node);
    if reply.is_success() {
        if valid_ids.len() >= CACHED_IDS_MAX {
            valid_ids.clear();
        }
        valid_ids.insert(request.target, clock::mono());
        return Ok(());
    }
    let (code, message) = reply.error().unwrap_or_default();
    if reply.status >= 500 || code == Code::Disabled as u64 {
        // The registry is unavailable or disabled. Report `NOT_ENOUGH_REPLICAS`, because producers
        // retry after that error.
        return Err((ErrorCode::NotEnoughReplicas, message));
    }
    valid_ids.remove(&request.target);
    Err((ErrorCode::InvalidRecord, message))
}
