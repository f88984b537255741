//! Refuses a `SaslAuthenticate` request that arrives outside a login. During a login, the `net`
//! crate handles this API.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    _cx: &Context,
    _request: SaslAuthenticateRequest<'r>,
) -> SaslAuthenticateResponse<'r> {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState,
        error_message: Some(
            "SaslAuthenticate request received after successful authentication".into(),
        ),
        ..SaslAuthenticateResponse::default()
    }
}
