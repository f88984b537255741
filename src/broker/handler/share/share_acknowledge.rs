//! `ShareAcknowledge`: a member of a share group accepts, releases, rejects or renews records
//! without fetching more.

use ottla_wire::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};

use super::LeaderEndpoints;
use crate::request::context::Context;
use crate::share::acknowledge::RequestedAcks;
use crate::share::session::{self, CLOSING_EPOCH, Session};
use crate::share::{self, Refusal};

pub(crate) async fn handle(
    cx: &Context,
    request: ShareAcknowledgeRequest<'_>,
) -> ShareAcknowledgeResponse<'static> {
    acknowledge_records(cx, &request)
        .await
        .unwrap_or_else(|refusal| ShareAcknowledgeResponse {
            error_code: refusal.code,
            error_message: refusal.message,
            ..ShareAcknowledgeResponse::default()
        })
}

async fn acknowledge_records(
    cx: &Context,
    request: &ShareAcknowledgeRequest<'_>,
) -> Result<ShareAcknowledgeResponse<'static>, Refusal> {
    let name = share::check_member_access(
        cx,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    session::check_partition_count(
        cx,
        request.topics.iter().map(|it| it.partitions.len()).sum(),
    )?;
    let session = Session::find_and_advance_epoch(cx, &name, request.share_session_epoch)?;
    let mut requested = RequestedAcks::default();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let mut batches = partition
                .acknowledgement_batches
                .iter()
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            requested.add(
                (topic.topic_id, partition.partition_index),
                &mut batches,
                request.is_renew_ack,
            );
        }
    }
    let applied = requested.apply(cx, &session);
    if request.share_session_epoch == CLOSING_EPOCH {
        session.close();
    }
    let mut responses = Vec::<ShareAcknowledgeTopicResponse<'_>>::new();
    let mut leaders = LeaderEndpoints::default();
    for (key @ (topic_id, partition_index), outcome) in
        applied.save_and_wait(share::state_save_deadline()).await
    {
        let (leader_id, leader_epoch) = leaders.hint_at_leader(cx, key, &[outcome.code]);
        let current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
        let data = PartitionData {
            partition_index,
            error_code: outcome.code,
            error_message: outcome.message,
            current_leader,
        };
        match responses.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
            _ => responses.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions: vec![data],
            }),
        }
    }
    let endpoints = leaders
        .0
        .into_iter()
        .map(|(node_id, (host, port, rack))| NodeEndpoint {
            node_id,
            host: host.into(),
            port,
            rack: rack.map(Into::into),
        });
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: session.lock_duration_millis(cx),
        responses,
        node_endpoints: endpoints.collect(),
        ..ShareAcknowledgeResponse::default()
    })
}
