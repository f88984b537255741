//! The transaction APIs, with their authorization and error codes.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod defer_txn_marker;
pub(crate) mod describe_producers;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod init_producer_id;
pub(crate) mod list_transactions;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use ottla_coordinator::transaction::request::TxnError;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode as _;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::read_only;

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
