//! `RepairLogs`: starts a verification (scrub) of this broker's logs, or makes a leader skip
//! damaged offsets that no replica can supply.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::repair_logs::{
    RepairLogsRequest, RepairLogsResponse, RepairedLog, RepairedLogTopic, SkippedOffsets,
};
use uuid::Uuid;

use super::named_logs::{PARTITIONS_MAX, find_replica, group_by_topic, topic_name};
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{TopicNameOrId, await_local_leader, find_leader_view};
use crate::upkeep::repair::skip;

pub(crate) async fn handle(
    cx: &Context,
    request: RepairLogsRequest,
) -> RepairLogsResponse<'static> {
    if !authorize(cx, Operation::Alter, Resource::Cluster) {
        let message = "this request needs the Alter permission on the cluster";
        return error_response(ErrorCode::ClusterAuthorizationFailed, message.to_owned());
    }
    let broker = &*cx.broker;
    let Some(topics) = &request.topics else {
        if request.skip_lost {
            let message = "a request to skip lost offsets must name its partitions";
            return error_response(ErrorCode::InvalidRequest, message.to_owned());
        }
        broker.scrubber.request_scrub_of_all_logs();
        return RepairLogsResponse::default();
    };
    let named = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| (topic.topic_id, *index))
    });
    let (wanted, has_more) = group_by_topic(named, PARTITIONS_MAX);
    if has_more {
        let message = format!("a request may name at most {PARTITIONS_MAX} partitions");
        return error_response(ErrorCode::InvalidRequest, message);
    }
    let image = broker.metadata.image();
    let mut response = RepairLogsResponse::default();
    let mut to_scrub = Vec::new();
    for (topic_id, indexes) in wanted {
        let mut partitions = Vec::new();
        for partition_index in indexes {
            let outcome = if request.skip_lost {
                skip_lost_offsets(cx, topic_id, partition_index, request.force).await
            } else {
                find_replica(broker, &image, topic_id, partition_index).map(|replica| {
                    to_scrub.push(replica.key());
                    RepairedLog::default()
                })
            };
            partitions.push(RepairedLog {
                partition_index,
                ..outcome.unwrap_or_else(|error_code| RepairedLog {
                    error_code,
                    ..RepairedLog::default()
                })
            });
        }
        response.topics.push(RepairedLogTopic {
            topic_id,
            name: topic_name(&image, topic_id).into(),
            partitions,
        });
    }
    if !request.skip_lost {
        broker.scrubber.request_scrub_of(to_scrub);
    }
    response
}

async fn skip_lost_offsets(
    cx: &Context,
    topic: Uuid,
    partition: i32,
    force: bool,
) -> Result<RepairedLog<'static>, ErrorCode> {
    // This call waits until the log is open. Its value is not needed.
    find_leader_view(cx, TopicNameOrId::Id(topic), partition, -1).await?;
    let replica = await_local_leader(&cx.broker, TopicNameOrId::Id(topic), partition).await?;
    let mut log = RepairedLog::default();
    match skip::skip_lost_ranges(&cx.broker, &replica, force).await {
        Ok(skipped) => {
            log.skipped
                .extend(skipped.iter().map(|offsets| SkippedOffsets {
                    start_offset: offsets.start.get(),
                    end_offset: offsets.end.get(),
                }));
        }
        Err(error) => {
            log.error_code = error.code();
            log.error_message = Some(error.to_string().into());
        }
    }
    Ok(log)
}

fn error_response(error_code: ErrorCode, message: String) -> RepairLogsResponse<'static> {
    RepairLogsResponse {
        error_code,
        error_message: Some(message.into()),
        ..RepairLogsResponse::default()
    }
}
