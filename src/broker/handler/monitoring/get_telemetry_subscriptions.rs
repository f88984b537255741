//! `GetTelemetrySubscriptions`: tells a client which metrics to push and how often, and assigns it
//! an instance id if it has none.

use ottla_wire::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use uuid::Uuid;

use crate::handler::monitoring::telemetry::identify_client;
use crate::request::context::Context;

/// The ids of zstd, lz4, gzip and snappy, in order of preference. A client uses the first codec
/// that it supports.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse<'r> {
    let instance = match request.client_instance_id {
        none if none.is_nil() => Uuid::new_v4(),
        given => given,
    };
    let size_max = cx.broker.config.broker.telemetry_size_max;
    match cx
        .broker
        .client_metrics
        .subscribe(identify_client(cx, instance))
    {
        Ok(merged_subscription) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: merged_subscription.id,
            accepted_compression_types: COMPRESSION_TYPES.to_vec(),
            push_interval_ms: merged_subscription.interval_ms.cast_signed(),
            telemetry_max_bytes: size_max.cast_signed(),
            delta_temporality: true,
            requested_metrics: merged_subscription
                .metrics
                .iter()
                .map(|name| name.clone().into())
                .collect(),
            ..GetTelemetrySubscriptionsResponse::default()
        },
        Err(refusal) => GetTelemetrySubscriptionsResponse {
            error_code: refusal.into(),
            ..GetTelemetrySubscriptionsResponse::default()
        },
    }
}
