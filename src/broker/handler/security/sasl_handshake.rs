//! Refuses a `SaslHandshake` request that arrives on a listener without SASL, or after the client
//! has logged in. Handshakes that start a login are handled by the `net` crate instead.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    _cx: &Context,
    _request: SaslHandshakeRequest<'r>,
) -> SaslHandshakeResponse<'r> {
    SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState,
        mechanisms: Vec::new(),
    }
}
