//! Rejects a `SaslHandshake` request on a listener without SASL, or after the login. The `net` crate handles handshakes that start a login.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::context::Context;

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
