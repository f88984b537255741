//! What the handlers of transactions share.

use crate::broker::authorize::{Operation, Resource, authorize};
use crate::broker::context::Context;
use crate::coordinator::transaction::request::TxnError;
use crate::wire::api::ApiKey;
use crate::wire::error_code::ErrorCode;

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
        error => error.into(),
    }
}
