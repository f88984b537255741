//! `DescribeLogs`: what this broker's replicas hold.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::MetadataImage;
use ottla_replica::Replicas;
use ottla_replica::view::View;
use ottla_storage::LeaderEpoch;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsResponse, DescribedLog, DescribedLogTopic,
};
use uuid::Uuid;

use crate::Broker;
use crate::authorize::{Operation, Resource, authorize, permits};
use crate::context::Context;
use crate::partitions::{Named, find_partition, find_topic};

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(
    cx: &Context,
    request: DescribeLogsRequest,
) -> DescribeLogsResponse<'static> {
    let mut response = DescribeLogsResponse::default();
    if !permits(cx, Operation::ClusterAction, Resource::Cluster)
        && !authorize(cx, Operation::Describe, Resource::Cluster)
    {
        response.error_code = ErrorCode::ClusterAuthorizationFailed;
        return response;
    }
    response.broker_epoch = cx
        .broker
        .epoch()
        .map_or(-1, ottla_metadata::BrokerEpoch::get);
    let image = cx.broker.metadata.image();
    let mut wanted: BTreeMap<Uuid, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics.unwrap_or_default() {
        wanted
            .entry(topic.topic_id)
            .or_default()
            .extend(topic.partitions);
    }
    for (topic_id, partitions) in wanted {
        let name = find_topic(&image, Named::Id(topic_id)).map(|topic| topic.name().to_string());
        let partitions = partitions.into_iter().map(|partition_index| {
            let described = describe(&cx.broker, &image, topic_id, partition_index, request.open);
            DescribedLog {
                partition_index,
                ..described.unwrap_or_else(|error_code| DescribedLog {
                    error_code,
                    ..DescribedLog::default()
                })
            }
        });
        response.topics.push(DescribedLogTopic {
            topic_id,
            name: name.unwrap_or_default().into(),
            partitions: partitions.collect(),
        });
    }
    response
}

fn describe(
    broker: &Broker,
    image: &MetadataImage,
    topic_id: Uuid,
    partition: i32,
    open: bool,
) -> Result<DescribedLog, ErrorCode> {
    let topic = find_topic(image, Named::Id(topic_id)).map_err(|missing| missing.error_code())?;
    let (index, known) =
        find_partition(topic, partition).map_err(|missing| missing.error_code())?;
    let replica = broker.replicas.find(topic.id(), index);
    let replica = replica.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let view = replica.view_owned();
    let (leader_epoch, high_watermark, log) = match &*view {
        View::Led(led) => (led.state.leader_epoch, led.high_watermark(), &led.log),
        View::Followed(it) => (it.leader_epoch, it.high_watermark, &it.log),
        View::Refused(ottla_replica::request::Refusal::Offline) => {
            return Err(ErrorCode::KafkaStorageError);
        }
        View::Closed | View::Refused(_) if open => {
            replica.ask_open();
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        View::Closed | View::Refused(_) => {
            let dir = broker.replicas.home_of(&replica);
            let dir = dir.filter(|dir| broker.replicas.answers(dir));
            let state = dir.and_then(|dir| dir.log(Replicas::log_key(replica.key())));
            let state = state.filter(|state| !state.is_dirty);
            let state = state.ok_or(ErrorCode::ReplicaNotAvailable)?;
            return Ok(DescribedLog {
                leader_epoch: known.leader_epoch.get(),
                last_epoch: LeaderEpoch::to_wire(state.last_epoch),
                log_start_offset: state.log_start.get(),
                high_watermark: state.high_watermark.get(),
                log_end_offset: state.log_end.get(),
                ..DescribedLog::default()
            });
        }
    };
    Ok(DescribedLog {
        leader_epoch: leader_epoch.get(),
        last_epoch: LeaderEpoch::to_wire(log.last_epoch()),
        log_start_offset: log.log_start().get(),
        high_watermark: high_watermark.get(),
        log_end_offset: log.log_end().get(),
        ..DescribedLog::default()
    })
}
