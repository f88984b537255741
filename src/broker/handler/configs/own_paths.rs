//! Validates config changes that name this broker's key store, trust store or data directories.
//!
//! The broker validates such a change before forwarding the request, because the controller has no
//! access to the broker's files.

use ottla_config::cordon::{self, CORDONED_LOG_DIRS};
use ottla_config::security::tls::store_key;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::{alter_configs, incremental_alter_configs};

use super::config_resource::RESOURCE_TYPE_BROKER;
use crate::reply::Reply;
use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::{Body, Context};

/// The operation of `IncrementalAlterConfigs` that deletes a key.
const DELETE_OP: i8 = 1;
/// The operation of `IncrementalAlterConfigs` that removes items from a list value.
const SUBTRACT_OP: i8 = 3;

/// The config changes that a request makes to one resource.
struct ResourceChanges {
    kind: i8,
    name: String,
    /// The keys and their values in the request. The value is `None` if it is null, or if the
    /// operation is a delete or a subtract.
    values: Vec<(String, Option<String>)>,
}

/// Returns a response that refuses the whole request, if the request names key stores, trust stores
/// or directories that cannot be used.
pub(crate) async fn refuse_unusable_paths(cx: &Context, body: &Body) -> Option<Reply> {
    let changes = decode_changes(cx, body)?;
    // Skip the checks for an unauthorized client, so that it learns nothing about this node's
    // files. The controller denies its request.
    if !permits(cx, Operation::AlterConfigs, Resource::Cluster) {
        return None;
    }
    for change in changes
        .iter()
        .filter(|change| change.kind == RESOURCE_TYPE_BROKER)
    {
        if let Err(reason) = check_paths(cx, change).await {
            return Some(respond_with_error(
                cx,
                &changes,
                ErrorCode::InvalidRequest,
                &reason,
            ));
        }
    }
    None
}

/// If the request changes this broker's `cordoned.log.dirs`, waits until the controller has
/// recorded the cordoned directories. Topics created after the response then avoid these
/// directories. Returns an error response if the wait times out.
pub(crate) fn wait_for_cordoned_dirs_change(
    cx: &Context,
    body: &Body,
) -> impl Future<Output = Option<Reply>> + use<> {
    let is_own_cordon = |change: &ResourceChanges| {
        change.kind == RESOURCE_TYPE_BROKER
            && cx.broker.config.roles.is_broker
            && change.name.parse() == Ok(cx.broker.id.get())
            && change
                .values
                .iter()
                .any(|(key, _)| key == CORDONED_LOG_DIRS)
    };
    let changes = decode_changes(cx, body).filter(|changes| {
        changes.iter().any(is_own_cordon) && permits(cx, Operation::AlterConfigs, Resource::Cluster)
    });
    let pending = changes.map(|changes| (cx.clone(), changes));
    async move {
        let (cx, changes) = pending?;
        let reason =
            "The controller has not confirmed the cordoned log directories yet: try again.";
        let is_recorded = crate::upkeep::cordon::await_cordoned_dirs_in_metadata(&cx.broker).await;
        (!is_recorded)
            .then(|| respond_with_error(&cx, &changes, ErrorCode::RequestTimedOut, reason))
    }
}

fn check_cordoned_dirs(cx: &Context, change: &ResourceChanges) -> Result<(), String> {
    let named = change
        .values
        .iter()
        .find(|(key, _)| key == CORDONED_LOG_DIRS);
    let Some((_, Some(value))) = named else {
        return Ok(());
    };
    let own = cx.broker.id;
    if change.name.parse() == Ok(own.get()) {
        return cordon::check(value, &cx.broker.config.storage.dirs)
            .map_err(|error| error.to_string());
    }
    // Refuse directory paths that are meant for another broker. An empty resource name stands for
    // the cluster-wide defaults. That case passes here, because the controller refuses it.
    if cordon::has_paths(value) && !change.name.is_empty() {
        return Err(format!(
            "Unexpected broker id, expected {own}, but received {}: send paths for \
             {CORDONED_LOG_DIRS} to the broker that has them, while it runs.",
            change.name
        ));
    }
    Ok(())
}

async fn check_paths(cx: &Context, change: &ResourceChanges) -> Result<(), String> {
    check_cordoned_dirs(cx, change)?;
    let replaces_all = cx.api == ApiKey::AlterConfigs;
    let names_stores = change
        .values
        .iter()
        .any(|(key, _)| store_key(key).is_some());
    let own = cx.broker.id;
    if change.name.parse() != Ok(own.get()) {
        // Refuse a change of another broker's TLS key store or trust store. An empty resource name
        // stands for the cluster-wide defaults. That case passes here, because the controller
        // refuses it.
        if names_stores && !change.name.is_empty() {
            return Err(format!(
                "Unexpected broker id, expected {own}, but received {}: send a change of certificates to the broker that it is for.",
                change.name
            ));
        }
        return Ok(());
    }
    if !names_stores && !replaces_all {
        return Ok(());
    }
    let checked = cx.broker.security.check_stores(|overrides| {
        if replaces_all {
            overrides.clear();
        }
        for (key, value) in &change.values {
            match value {
                Some(value) => overrides.insert(key.clone(), value.clone()),
                None => overrides.remove(key),
            };
        }
    });
    checked.await.map_err(|error| {
        format!("Broker {own} keeps its certificates, and nothing was changed: {error}")
    })
}

fn decode_changes(cx: &Context, body: &Body) -> Option<Vec<ResourceChanges>> {
    let owned = |value: Option<std::borrow::Cow<'_, str>>| value.map(std::borrow::Cow::into_owned);
    Some(match cx.api {
        ApiKey::AlterConfigs => {
            let request =
                alter_configs::AlterConfigsRequest::decode(&mut body.reader(), cx.version);
            let changes = request
                .ok()?
                .resources
                .into_iter()
                .map(|one| ResourceChanges {
                    kind: one.resource_type,
                    name: one.resource_name.into_owned(),
                    values: one
                        .configs
                        .into_iter()
                        .map(|it| (it.name.into_owned(), owned(it.value)))
                        .collect(),
                });
            changes.collect()
        }
        ApiKey::IncrementalAlterConfigs => {
            let request = incremental_alter_configs::IncrementalAlterConfigsRequest::decode(
                &mut body.reader(),
                cx.version,
            );
            let changes = request
                .ok()?
                .resources
                .into_iter()
                .map(|one| ResourceChanges {
                    kind: one.resource_type,
                    name: one.resource_name.into_owned(),
                    values: one
                        .configs
                        .into_iter()
                        .map(|it| {
                            (
                                it.name.into_owned(),
                                owned(it.value).filter(|_| {
                                    ![DELETE_OP, SUBTRACT_OP].contains(&it.config_operation)
                                }),
                            )
                        })
                        .collect(),
                });
            changes.collect()
        }
        _ => return None,
    })
}

/// Builds an error response for `AlterConfigs` or `IncrementalAlterConfigs`, whose response types
/// have the same fields.
macro_rules! error_reply {
    ($module:ident :: $response:ident, $cx:ident, $changes:ident, $code:ident, $reason:ident) => {{
        let responses = $changes
            .iter()
            .map(|change| $module::AlterConfigsResourceResponse {
                error_code: $code,
                error_message: Some($reason.into()),
                resource_type: change.kind,
                resource_name: change.name.as_str().into(),
            });
        let response = $module::$response {
            throttle_time_ms: 0,
            responses: responses.collect(),
        };
        $cx.respond(|writer| response.encode(writer, $cx.version))
    }};
}

fn respond_with_error(
    cx: &Context,
    changes: &[ResourceChanges],
    code: ErrorCode,
    reason: &str,
) -> Reply {
    if cx.api == ApiKey::AlterConfigs {
        error_reply!(
            alter_configs::AlterConfigsResponse,
            cx,
            changes,
            code,
            reason
        )
    } else {
        error_reply!(
            incremental_alter_configs::IncrementalAlterConfigsResponse,
            cx,
            changes,
            code,
            reason
        )
    }
}
