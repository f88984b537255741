//! `PushTelemetry`: receives a client's metrics.

use ottla_storage::batch::Compression;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::push_telemetry::{PushTelemetryRequest, PushTelemetryResponse};

use crate::client_metrics::TelemetryPush;
use crate::handler::monitoring::telemetry::identify_client;
use crate::request::context::Context;

/// Kafka reserves the UUIDs 0 and 1, so they are not valid client instance ids.
const RESERVED_UUID_MAX: u128 = 1;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(
    cx: &Context,
    request: PushTelemetryRequest<'_>,
) -> PushTelemetryResponse {
    let instance = request.client_instance_id;
    let mut codecs = Compression::ALL.into_iter();
    let push = TelemetryPush {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        compression: codecs.find(|codec| codec.id() == i16::from(request.compression_type)),
        payload: &request.metrics,
    };
    let error_code = if instance.as_u128() <= RESERVED_UUID_MAX {
        ErrorCode::InvalidRequest
    } else {
        let pushed = cx.broker.client_metrics.handle_push(
            identify_client(cx, instance),
            &cx.memory_account(),
            &push,
        );
        pushed.map_or_else(ErrorCode::from, |()| ErrorCode::None)
    };
    PushTelemetryResponse {
        throttle_time_ms: 0,
        error_code,
    }
}
