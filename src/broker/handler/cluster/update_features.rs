//! `UpdateFeatures`: upgrades or downgrades the cluster's feature level.

use ottla_controller::command::{FeatureChange, FeatureError, FeatureUpdate, UpdateFeatures};
use ottla_controller::decide::update_features;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::update_features::{
    FeatureUpdateKey, UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::{Body, Context};

/// The first version whose response has no per-feature results.
const FIRST_VERSION_WITHOUT_PER_FEATURE_RESULTS: i16 = 2;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: UpdateFeaturesRequest<'r>,
) -> UpdateFeaturesResponse<'r> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        return error_response(ErrorCode::ClusterAuthorizationFailed, None);
    }
    let Some(command) = parse_command(cx, &request) else {
        let message = "The controller does not support the given upgrade type.";
        return error_response(ErrorCode::InvalidUpdateVersion, Some(message.to_owned()));
    };
    if let Err(error) = update_features(&cx.broker.metadata.image(), &command).outcome {
        return feature_error_response(&error);
    }
    let updated = cx.broker.admin.controller.update_features(command);
    match cx.await_controller(request.timeout_ms, updated).await {
        Ok(Ok(())) => {
            cx.broker.wait_until_metadata_applied().await;
            let names = request.feature_updates.into_iter();
            let results = names.map(|update| UpdatableFeatureResult {
                feature: update.feature,
                error_code: ErrorCode::None,
                error_message: None,
            });
            UpdateFeaturesResponse {
                error_message: None,
                results: results
                    .take_while(|_| cx.version < FIRST_VERSION_WITHOUT_PER_FEATURE_RESULTS)
                    .collect(),
                ..UpdateFeaturesResponse::default()
            }
        }
        Ok(Err(error)) => feature_error_response(&error),
        Err(error) => error_response(error.code, Some(error.message)),
    }
}

/// Whether the request is malformed, or invalid according to this broker's metadata. Such a request
/// is refused here and not forwarded, because a controller that runs an older release might not be
/// able to explain the refusal.
pub(crate) fn is_refused_without_forwarding(cx: &Context, body: &Body) -> bool {
    let request = UpdateFeaturesRequest::decode(&mut body.reader(), cx.version);
    let command = request.ok().and_then(|request| parse_command(cx, &request));
    command.is_none_or(|command| {
        let decided = update_features(&cx.broker.metadata.image(), &command);
        decided.outcome.is_err()
    })
}

fn parse_command(cx: &Context, request: &UpdateFeaturesRequest<'_>) -> Option<UpdateFeatures> {
    let updates = request.feature_updates.iter();
    Some(UpdateFeatures {
        updates: updates
            .map(|update| parse_update(cx, update))
            .collect::<Option<_>>()?,
        validate_only: request.validate_only,
    })
}

/// Refuses the whole update with Kafka's message, which names the first feature that cannot be
/// updated.
fn feature_error_response<'r>(error: &FeatureError) -> UpdateFeaturesResponse<'r> {
    error_response(
        ErrorCode::InvalidUpdateVersion,
        Some(format!(
            "The update failed for all features since the following feature had an error: {error}"
        )),
    )
}

fn parse_update(cx: &Context, update: &FeatureUpdateKey<'_>) -> Option<FeatureUpdate> {
    let change = match update.upgrade_type {
        _ if cx.version == 0 && update.allow_downgrade => FeatureChange::SafeDowngrade,
        1 => FeatureChange::Upgrade,
        2 => FeatureChange::SafeDowngrade,
        3 => FeatureChange::UnsafeDowngrade,
        _ => return None,
    };
    Some(FeatureUpdate {
        feature: update.feature.to_string(),
        level: update.max_version_level,
        change,
    })
}

fn error_response<'r>(
    error_code: ErrorCode,
    message: Option<String>,
) -> UpdateFeaturesResponse<'r> {
    UpdateFeaturesResponse {
        error_code,
        error_message: message.map(Into::into),
        ..UpdateFeaturesResponse::default()
    }
}
