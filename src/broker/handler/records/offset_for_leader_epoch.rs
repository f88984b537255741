//! `OffsetForLeaderEpoch`: returns the end offset of a leader epoch.
//! Consumers and followers use this request to find the offset at which they have diverged from the
//! leader's log.

use ottla_storage::LeaderEpoch;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};

use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: OffsetForLeaderEpochRequest<'r>,
) -> OffsetForLeaderEpochResponse<'r> {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let partition = asked.partition;
            partitions.push(
                find_epoch_end(cx, &topic.topic, asked)
                    .await
                    .unwrap_or_else(|error_code| EpochEndOffset {
                        error_code,
                        partition,
                        ..Default::default()
                    }),
            );
        }
        topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions,
        });
    }
    OffsetForLeaderEpochResponse {
        topics,
        ..OffsetForLeaderEpochResponse::default()
    }
}

async fn find_epoch_end(
    cx: &Context,
    topic: &str,
    asked: &OffsetForLeaderPartition,
) -> Result<EpochEndOffset, ErrorCode> {
    let is_follower = permits(cx, Operation::ClusterAction, Resource::Cluster);
    if !is_follower && !authorize(cx, Operation::Describe, Resource::Topic(topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let named = TopicNameOrId::Name(topic);
    let led = partitions::find_leader_view(cx, named, asked.partition, asked.current_leader_epoch)
        .await?;
    // If the request has no epoch, or the lookup finds no end offset for it, report -1 rather than
    // the log end offset.
    let epoch = LeaderEpoch::from_wire(asked.leader_epoch);
    let found = epoch.and_then(|epoch| led.end_offset_for(epoch));
    let mut answer = EpochEndOffset {
        partition: asked.partition,
        ..Default::default()
    };
    if let Some(found) = found {
        answer.leader_epoch = found.epoch.get();
        answer.end_offset = found.end.get();
    }
    Ok(answer)
}
