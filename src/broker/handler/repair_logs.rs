//! `RepairLogs`: starts a scrub, or skips the offsets that no replica has any more.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::repair_logs::{RepairLogsRequest, RepairLogsResponse};

use crate::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(_: &Context, _: RepairLogsRequest) -> RepairLogsResponse<'static> {
    RepairLogsResponse {
        error_code: ErrorCode::UnsupportedVersion,
        ..RepairLogsResponse::default()
    }
}
