//! `ReadLogRange`: returns batches to another replica that has lost its own copy to disk damage.
//! The read runs in a thread pool.

use ottla_replica::repair::Need;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::read_log_range::{ReadLogRangeRequest, ReadLogRangeResponse};

use super::named_logs::{find_replica, unavailable_error_code};
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::upkeep::repair::donor::{self, RANGE_RESPONSE_BYTES_MAX};

pub(crate) async fn handle(
    cx: &Context,
    request: ReadLogRangeRequest,
) -> ReadLogRangeResponse<'static> {
    read_range(cx, &request)
        .await
        .unwrap_or_else(|error_code| ReadLogRangeResponse {
            error_code,
            ..ReadLogRangeResponse::default()
        })
}

async fn read_range(
    cx: &Context,
    request: &ReadLogRangeRequest,
) -> Result<ReadLogRangeResponse<'static>, ErrorCode> {
    if !authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let need = requested_range(request).ok_or(ErrorCode::InvalidRequest)?;
    let image = cx.broker.metadata.image();
    let replica = find_replica(
        &cx.broker,
        &image,
        request.topic_id,
        request.partition_index,
    )?;
    replica.ask_open();
    let bytes_max = request
        .max_bytes
        .clamp(1, RANGE_RESPONSE_BYTES_MAX)
        .unsigned_abs();
    let donor_replica = replica.clone();
    // The read may block on the disk, so it belongs in the pool for long jobs. A job is first tried
    // in the pool for short jobs, with a limited `work_max`. Return `None` there, so that it is run
    // again in the pool for long jobs, where `work_max` is `usize::MAX`.
    let read = move |work_max| {
        (work_max == usize::MAX).then(|| donor_replica.lend(&need, bytes_max.into()))
    };
    let lent = cx.broker.worker_pools.run_with_growing_budget(read).await;
    lent.map(donor::build_response)
        .ok_or_else(|| unavailable_error_code(&replica))
}

fn requested_range(request: &ReadLogRangeRequest) -> Option<Need> {
    let offsets = Offset::from_wire(request.start_offset)?..Offset::from_wire(request.end_offset)?;
    let leader_epoch = LeaderEpoch::from_wire(request.leader_epoch)?;
    (!offsets.is_empty()).then_some(Need {
        leader_epoch,
        offsets,
    })
}
