//! `DescribeRemote`: reports the status of the object store, of backups, and of the deletion of
//! unneeded objects (sweeps).

use ottla_wire::messages::describe_remote::{DescribeRemoteRequest, DescribeRemoteResponse};

use crate::remote::{Call, ask_tiering_thread_for_client};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle(
    cx: &Context,
    _: DescribeRemoteRequest,
) -> DescribeRemoteResponse<'static> {
    let (error_code, error_message, status) =
        ask_tiering_thread_for_client(cx, Operation::Describe, Call::Describe).await;
    DescribeRemoteResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        status: status.into(),
    }
}
