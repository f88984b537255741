//! What the handlers of transactions share.

use ottla_coordinator::transaction::request::TxnError;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode as _;
use crate::authorize::{Operation, Resource, authorize};
use crate::context::Context;

/// Whether the client may do that to the transactional id.
pub(super) fn check(cx: &Context, operation: Operation, id: &str) -> Result<(), ErrorCode> {
    if authorize(cx, operation, Resource::TransactionalId(id)) {
        Ok(())
    } else {
        Err(ErrorCode::TransactionalIdAuthorizationFailed)
    }
}

/// The code of a coordinator's refusal that the request's version knows.
pub(super) fn code(cx: &Context, error: TxnError) -> ErrorCode {
    let fenced_since = if cx.api == ApiKey::InitProducerId {
        4
    } else {
        2
    };
    match error {
        TxnError::Fenced if cx.version < fenced_since => ErrorCode::InvalidProducerEpoch,
        error => error.code(),
    }
}
