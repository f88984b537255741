//! `OffsetDelete`: deletes a group's committed offsets for topics to which no member subscribes.

use ottla_coordinator::group::request::{DeleteOffsets, TopicPartition};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: OffsetDeleteRequest<'r>,
) -> OffsetDeleteResponse<'r> {
    match delete_offsets(cx, request).await {
        Ok(topics) => OffsetDeleteResponse {
            topics,
            ..OffsetDeleteResponse::default()
        },
        Err(error_code) => OffsetDeleteResponse {
            error_code,
            ..OffsetDeleteResponse::default()
        },
    }
}

async fn delete_offsets<'r>(
    cx: &Context,
    request: OffsetDeleteRequest<'r>,
) -> Result<Vec<OffsetDeleteResponseTopic<'r>>, ErrorCode> {
    group::check_access(cx, Operation::Delete, &request.group_id)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let mut of = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let partition = asked.partition_index;
            let error_code =
                error_if_unauthorized_or_unknown(cx, &topic.name, partition).unwrap_or_default();
            if error_code == ErrorCode::None {
                of.push(TopicPartition {
                    topic: group::owned_str(&topic.name),
                    partition,
                });
            }
            partitions.push(OffsetDeleteResponsePartition {
                partition_index: partition,
                error_code,
            });
        }
        topics.push(OffsetDeleteResponseTopic {
            name: topic.name,
            partitions,
        });
    }
    let delete = DeleteOffsets {
        group: (&*request.group_id).into(),
        of,
    };
    let deleted = group::ask_coordinator(cx, &request.group_id, delete).await;
    let deleted = deleted.map_err(|error| error.code())?;
    let mut codes = deleted.iter().map(group::error_code_of);
    let all = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in all.filter(|partition| partition.error_code == ErrorCode::None) {
        partition.error_code = codes.next().unwrap_or_default();
    }
    Ok(topics)
}

/// Returns the error for an unauthorized or unknown partition. Such a partition is not sent to the
/// coordinator.
fn error_if_unauthorized_or_unknown(
    cx: &Context,
    topic: &str,
    partition: i32,
) -> Option<ErrorCode> {
    if !authorize(cx, Operation::Read, Resource::Topic(topic)) {
        return Some(ErrorCode::TopicAuthorizationFailed);
    }
    let image = cx.broker.metadata.load();
    let found = partitions::find_topic(&image, TopicNameOrId::Name(topic));
    let found = found.and_then(|topic| partitions::find_partition(topic, partition));
    found.err().map(|missing| missing.error_code())
}
