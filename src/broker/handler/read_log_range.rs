//! `ReadLogRange`: the batches that another replica needs to fill a hole in its log.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::read_log_range::{ReadLogRangeRequest, ReadLogRangeResponse};

use crate::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(_: &Context, _: ReadLogRangeRequest) -> ReadLogRangeResponse<'static> {
    ReadLogRangeResponse {
        error_code: ErrorCode::UnsupportedVersion,
        ..ReadLogRangeResponse::default()
    }
}
