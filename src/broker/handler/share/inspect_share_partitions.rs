//! `InspectSharePartitions`: a share group's coordinator asks for the group's state in the
//! partitions that this broker leads.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::inspect_share_partitions::{
    InspectSharePartitionsRequest, InspectSharePartitionsResponse,
};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::share::inspect;

pub(crate) async fn handle(
    cx: &Context,
    request: InspectSharePartitionsRequest<'_>,
) -> InspectSharePartitionsResponse<'static> {
    let (error_code, partitions) = if authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        (
            ErrorCode::None,
            inspect::inspect_local_partitions(cx, &request).await,
        )
    } else {
        (ErrorCode::ClusterAuthorizationFailed, Vec::new())
    };
    InspectSharePartitionsResponse {
        error_code,
        partitions,
    }
}
