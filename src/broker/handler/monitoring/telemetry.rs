//! Identifies the client and maps errors to error codes, for `GetTelemetrySubscriptions` and
//! `PushTelemetry`. As in Kafka, these APIs need no permission.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_security::shortened;
use ottla_wire::error_code::ErrorCode;
use uuid::Uuid;

use crate::client_metrics::{Client, Refusal};
use crate::request::context::Context;

/// Kafka's placeholder for the software name and version of a client that has not sent them.
const UNKNOWN_SOFTWARE: &str = "unknown";

pub(crate) fn identify_client(cx: &Context, instance: Uuid) -> Client {
    let connection = &cx.connection;
    let software = connection.learned.software.borrow().clone();
    let (software_name, software_version) =
        software.unwrap_or_else(|| (UNKNOWN_SOFTWARE.to_owned(), UNKNOWN_SOFTWARE.to_owned()));
    Client {
        instance_id: URL_SAFE_NO_PAD.encode(instance.as_bytes()),
        principal: connection.principal.clone(),
        id: cx.client_id.as_deref().map(|id| shortened(id).to_owned()),
        software_name,
        software_version,
        address: connection.peer.ip().to_canonical().to_string(),
        port: connection.peer.port().to_string(),
        connection: Arc::downgrade(&connection.learned.alive),
    }
}

impl From<Refusal> for ErrorCode {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Terminated => Self::InvalidRequest,
            Refusal::TooEarly => Self::ThrottlingQuotaExceeded,
            Refusal::UnknownSubscription => Self::UnknownSubscriptionId,
            Refusal::UnknownCompression => Self::UnsupportedCompressionType,
            Refusal::TooLarge => Self::TelemetryTooLarge,
            Refusal::Unreadable => Self::InvalidRecord,
        }
    }
}
