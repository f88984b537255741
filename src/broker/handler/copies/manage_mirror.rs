//! `ManageMirror`: an operator creates, changes, promotes or deletes a mirror.

use ottla_wire::messages::manage_mirror::{ManageMirrorRequest, ManageMirrorResponse};

use crate::mirrors::{Asked, call_mirror_task};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ManageMirrorRequest<'r>,
) -> ManageMirrorResponse<'r> {
    let asked = Asked::Manage {
        name: request.name.into_owned(),
        action: request.action.into_owned(),
        order: request.order.into_owned(),
    };
    // Require the same permission as `CreateAcls` (`Alter` on the cluster), because a mirror can
    // create ACLs.
    let (error_code, error_message, receipt) = call_mirror_task(cx, Operation::Alter, asked).await;
    ManageMirrorResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        receipt: receipt.into(),
    }
}
