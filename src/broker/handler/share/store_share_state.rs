//! `StoreShareState`: a partition leader asks the group coordinator to load or save a share group's
//! progress in that partition.

use ottla_coordinator::group::share::StoreShare;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::store_share_state::{StoreShareStateRequest, StoreShareStateResponse};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::share::store;

pub(crate) async fn handle(
    cx: &Context,
    request: StoreShareStateRequest<'_>,
) -> StoreShareStateResponse<'static> {
    let (error_code, state) = match load_or_save_state(cx, &request).await {
        Ok(state) => (ErrorCode::None, state),
        Err(code) => (code, Vec::new()),
    };
    StoreShareStateResponse {
        error_code,
        state: state.into(),
    }
}

async fn load_or_save_state(
    cx: &Context,
    request: &StoreShareStateRequest<'_>,
) -> Result<Vec<u8>, ErrorCode> {
    if !authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let index = PartitionIndex::from_wire(request.partition).ok_or(ErrorCode::InvalidRequest)?;
    let asked = StoreShare {
        group: (&*request.group_id).into(),
        of: (TopicId::new(request.topic_id), index),
        state: store::decode_state(&request.state)?,
    };
    store::encode_state(
        &cx.broker,
        &store::load_or_save_at_local_coordinator(&cx.broker, asked).await?,
    )
}
