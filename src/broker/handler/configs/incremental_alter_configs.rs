//! `IncrementalAlterConfigs`: changes individual config keys, and leaves the other keys as they
//! are.

use std::borrow::Cow;

use ottla_config::keys::broker_keys;
use ottla_config::keys::key::ConfigKey;
use ottla_controller::command::{
    AlterConfigs, AlterResource, ConfigChange, ConfigOp, LOGGERS, NamedResource,
};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use crate::ToErrorCode as _;
use crate::handler::configs::config_resource::{check_access, parse_resource};
use crate::handler::configs::loggers;
use crate::request::authorize::Operation;
use crate::request::context::{Body, Context, REQUEST_TIMEOUT_MS};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::incremental_alter_configs";

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: IncrementalAlterConfigsRequest<'r>,
) -> IncrementalAlterConfigsResponse<'r> {
    let checked: Vec<_> = request
        .resources
        .iter()
        .map(|resource| parse_change_or_alter_loggers(cx, resource, request.validate_only))
        .collect();
    let results = submit_valid_changes(cx, checked, request.validate_only).await;
    let responses = request.resources.into_iter().zip(results).map(
        |(resource, (error_code, error_message))| AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        },
    );
    let responses = responses.collect();
    IncrementalAlterConfigsResponse {
        throttle_time_ms: 0,
        responses,
    }
}

/// The error code and the error message for one resource.
pub(crate) type ErrorCodeAndMessage = (ErrorCode, Option<Cow<'static, str>>);

/// Sends the `Ok` entries of `checked` to the controller. Returns one result for each entry, in
/// order. An `Err` entry is returned as it is.
pub(crate) async fn submit_valid_changes(
    cx: &Context,
    checked: Vec<Result<AlterResource, ErrorCodeAndMessage>>,
    validate_only: bool,
) -> Vec<ErrorCodeAndMessage> {
    let changes = AlterConfigs {
        resources: checked.iter().flatten().cloned().collect(),
        validate_only,
    };
    let mut outcome = send_changes_to_controller(cx, changes).await.into_iter();
    let results = checked.into_iter().map(|checked| match checked {
        Ok(_) => outcome
            .next()
            .unwrap_or((ErrorCode::UnknownServerError, None)),
        Err(known) => known,
    });
    results.collect()
}

/// Sends the changes to the controller, and returns one result per resource.
async fn send_changes_to_controller(
    cx: &Context,
    changes: AlterConfigs,
) -> Vec<ErrorCodeAndMessage> {
    let count = changes.resources.len();
    if count == 0 {
        return Vec::new();
    }
    let unused: Vec<_> = changes
        .resources
        .iter()
        .filter(|_| !changes.validate_only)
        .map(broker_configs_without_effect)
        .collect();
    let altered = cx.broker.admin.controller.alter_configs(changes);
    match cx.await_controller(REQUEST_TIMEOUT_MS, altered).await {
        Ok(outcome) => {
            cx.broker.wait_until_metadata_applied().await;
            for (keys, result) in unused.iter().zip(&outcome) {
                if result.is_ok() && !keys.is_empty() {
                    let keys = keys.join(", ");
                    tracing::warn!(
                        target: LOG_TARGET,
                        %keys,
                        "unused broker settings were set at run time: they are stored and have no effect"
                    );
                }
            }
            let results = outcome.into_iter().map(|result| match result {
                Ok(()) => (ErrorCode::None, None),
                Err(error) => (error.code(), Some(error.to_string().into())),
            });
            results.collect()
        }
        Err(error) => vec![(error.code, Some(error.message.into())); count],
    }
}

/// Returns the broker config keys in `change` that ottla stores but ignores. Keys that `change`
/// deletes are left out.
fn broker_configs_without_effect(change: &AlterResource) -> Vec<&'static str> {
    let names: Vec<_> = match (&change.resource, &change.change) {
        (NamedResource::Broker(_), ConfigChange::Incremental(ops)) => {
            let set = ops.iter().filter(|(_, op)| !matches!(op, ConfigOp::Delete));
            set.map(|(name, _)| name).collect()
        }
        (NamedResource::Broker(_), ConfigChange::Replace(values)) => {
            values.iter().map(|(name, _)| name).collect()
        }
        _ => Vec::new(),
    };
    let keys = names.into_iter().filter_map(|name| broker_keys::find(name));
    keys.filter(ConfigKey::is_stored_only)
        .map(|key| key.name)
        .collect()
}

/// Whether the request changes only loggers. The receiving broker handles such a request without
/// the controller.
pub(crate) fn changes_only_loggers(cx: &Context, body: &Body) -> bool {
    let request = IncrementalAlterConfigsRequest::decode(&mut body.reader(), cx.version);
    request.is_ok_and(|request| {
        let mut kinds = request.resources.iter().map(|one| one.resource_type);
        !request.resources.is_empty() && kinds.all(|kind| kind == LOGGERS)
    })
}

/// Authorizes and parses the change to one resource. Returns `Ok` with the change if it must be
/// sent to the controller, and `Err` with the result for the client if not.
///
/// `Err` need not be a failure. This function applies a change of loggers itself, and reports its
/// success as `Err` with `ErrorCode::None`.
fn parse_change_or_alter_loggers(
    cx: &Context,
    resource: &AlterConfigsResource<'_>,
    validate_only: bool,
) -> Result<AlterResource, ErrorCodeAndMessage> {
    let target = parse_resource(resource.resource_type, &resource.resource_name);
    check_access(cx, Operation::AlterConfigs, &target).map_err(|code| (code, None))?;
    let ops = resource
        .configs
        .iter()
        .map(parse_config_op)
        .collect::<Result<Vec<_>, _>>()?;
    if let NamedResource::Loggers(broker) = &target {
        if cx.is_authorization_dry_run() {
            return Err((ErrorCode::NotController, None));
        }
        let altered = loggers::alter(cx, broker, &ops, validate_only);
        return Err(altered.map_or_else(|refused| refused, |()| (ErrorCode::None, None)));
    }
    Ok(AlterResource {
        resource: target,
        change: ConfigChange::Incremental(ops),
    })
}

fn parse_config_op(
    config: &AlterableConfig<'_>,
) -> Result<(String, ConfigOp), ErrorCodeAndMessage> {
    let value = config.value.as_ref().map(ToString::to_string);
    let op = match config.config_operation {
        0 => ConfigOp::Set(value),
        1 => ConfigOp::Delete,
        2 => ConfigOp::Append(value),
        3 => ConfigOp::Subtract(value),
        other => {
            let message = format!("Unknown config operation type {other}.");
            return Err((ErrorCode::InvalidRequest, Some(message.into())));
        }
    };
    Ok((config.name.to_string(), op))
}
