//! `ReadProducers`: returns a snapshot of a partition's producer state to a follower.
//! A follower needs the snapshot if it skips the records that are already in tiered storage,
//! because it cannot then rebuild the state from its own log.

use ottla_storage::Offset;
use ottla_storage::producer_state::ProducerStates;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::read_producers::{ReadProducersRequest, ReadProducersResponse};

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

/// The maximum number of producers in a response, which keeps the response at about 1 MB. The least
/// recently active producers are left out, because they are the least likely to retry a batch.
const PRODUCERS_MAX: usize = 20_000;

pub(crate) async fn handle(
    cx: &Context,
    request: ReadProducersRequest,
) -> ReadProducersResponse<'static> {
    match read_producer_snapshot(cx, &request).await {
        Ok(snapshot) => ReadProducersResponse {
            snapshot: snapshot.into(),
            ..ReadProducersResponse::default()
        },
        Err(error_code) => ReadProducersResponse {
            error_code,
            ..ReadProducersResponse::default()
        },
    }
}

async fn read_producer_snapshot(
    cx: &Context,
    request: &ReadProducersRequest,
) -> Result<Vec<u8>, ErrorCode> {
    if !authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let below = Offset::from_wire(request.below_offset).ok_or(ErrorCode::InvalidRequest)?;
    let named = TopicNameOrId::Id(request.topic_id);
    let (replica, _) = partitions::find_leader_replica_and_view(
        cx,
        named,
        request.partition_index,
        request.leader_epoch,
    )
    .await?;
    let mut producers = replica
        .producers()
        .await
        .ok_or(ErrorCode::OffsetNotAvailable)?;
    // Encode in a thread pool, because encoding sorts all producers, and there may be millions.
    let encode = move |_| {
        let all = std::mem::take(&mut producers);
        Some(ProducerStates::encode_below(all, below, PRODUCERS_MAX))
    };
    Ok(cx.broker.worker_pools.run_with_growing_budget(encode).await)
}
