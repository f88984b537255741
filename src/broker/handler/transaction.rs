//! Authorization and error codes for the transaction APIs.

use ottla_coordinator::transaction::request::TxnError;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode as _;
use crate::authorize::{Operation, Resource, authorize};
use crate::context::Context;
use crate::read_only;

/// Authorizes `operation` on the transactional id.
pub(super) fn check_access(cx: &Context, operation: Operation, id: &str) -> Result<(), ErrorCode> {
    if authorize(cx, operation, Resource::TransactionalId(id)) {
        Ok(())
    } else {
        Err(ErrorCode::TransactionalIdAuthorizationFailed)
    }
}

/// Maps a coordinator's error to a code that the request's version supports.
pub(super) fn code_for_version(cx: &Context, error: TxnError) -> ErrorCode {
    let fenced_since = if cx.api == ApiKey::InitProducerId {
        4
    } else {
        2
    };
    match error {
        TxnError::Fenced if cx.version < fenced_since => ErrorCode::InvalidProducerEpoch,
        TxnError::ReadOnly if read_only::only_pauses(cx) => ErrorCode::CoordinatorLoadInProgress,
        error => error.code(),
    }
}
