//! `OffsetCommit`: stores a group's committed offsets.
//!
//! The handler refuses unknown and unauthorized partitions individually, and sends the remaining
//! offsets to the group coordinator. The coordinator can refuse the whole commit, or a single
//! offset, for example because its metadata string is too long.

use std::time::Duration;

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::{CommitOffsets, NewOffset, TopicPartition};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use uuid::Uuid;

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::{Operation, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{self, TopicNameOrId};

/// The first version that has a specific error code for an unknown group.
const FIRST_VERSION_WITH_GROUP_ID_NOT_FOUND: i16 = 9;
/// The first version that identifies topics by id instead of by name.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 10;

pub(crate) async fn handle<'r>(
    cx: &Context,
    mut request: OffsetCommitRequest<'r>,
) -> OffsetCommitResponse<'r> {
    let topics = std::mem::take(&mut request.topics);
    let mut offsets = Vec::new();
    let access = group::check_access(cx, Operation::Read, &request.group_id);
    let checked = {
        let image = cx.broker.metadata.load();
        let check = |topic| check_and_collect_offsets(cx, &image, access, topic, &mut offsets);
        topics.into_iter().map(check).collect::<Vec<_>>()
    };
    let codes = if offsets.is_empty() {
        Vec::new()
    } else {
        commit_offsets(cx, &request, offsets).await
    };
    let mut codes = codes.into_iter();
    let answer = |mut topic: OffsetCommitResponseTopic<'r>| {
        // `codes` has one entry for each partition that passed the checks, in request order.
        for partition in &mut topic.partitions {
            if partition.error_code == ErrorCode::None {
                partition.error_code = codes.next().unwrap_or_default();
            }
        }
        topic
    };
    OffsetCommitResponse {
        topics: checked.into_iter().map(answer).collect(),
        ..OffsetCommitResponse::default()
    }
}

/// Checks one topic's partitions, and adds the valid offsets to `offsets`. Returns the topic's
/// response with the errors found so far.
fn check_and_collect_offsets<'r>(
    cx: &Context,
    image: &MetadataImage,
    group_access: Result<(), ErrorCode>,
    topic: OffsetCommitRequestTopic<'r>,
    offsets: &mut Vec<NewOffset>,
) -> OffsetCommitResponseTopic<'r> {
    let named = topic_name_or_id(cx, &topic.name, topic.topic_id);
    let found = group_access.and_then(|()| {
        find_allowed_topic(cx, image, Operation::Read, named)
            .map_err(|missing| missing.error_code())
    });
    let check = |partition: &OffsetCommitRequestPartition<'_>| {
        let metadata = partition.committed_metadata.as_deref();
        offsets.push(build_offset_to_commit(
            found?,
            partition.partition_index,
            partition.committed_offset,
            partition.committed_leader_epoch,
            metadata,
        )?);
        Ok(())
    };
    let mut check = check;
    let partitions = topic.partitions.iter().map(|partition| {
        let error_code = check(partition).err().unwrap_or_default();
        OffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code,
        }
    });
    let partitions = partitions.collect();
    OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions,
    }
}

/// Builds an offset to commit. Fails if the topic has no such partition.
pub(crate) fn build_offset_to_commit(
    topic: &TopicImage,
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    metadata: Option<&str>,
) -> Result<NewOffset, ErrorCode> {
    partitions::find_partition(topic, partition).map_err(|missing| missing.error_code())?;
    Ok(NewOffset {
        of: TopicPartition {
            topic: topic.name().clone(),
            partition,
        },
        offset,
        leader_epoch,
        metadata: group::owned_str(metadata.unwrap_or_default()),
    })
}

fn topic_name_or_id<'n>(cx: &Context, name: &'n str, id: Uuid) -> TopicNameOrId<'n> {
    if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
        TopicNameOrId::Id(id)
    } else {
        TopicNameOrId::Name(name)
    }
}

/// Sends the offsets to the coordinator, and returns one error code for each offset.
async fn commit_offsets(
    cx: &Context,
    request: &OffsetCommitRequest<'_>,
    offsets: Vec<NewOffset>,
) -> Vec<ErrorCode> {
    let count = offsets.len();
    let retention = u64::try_from(request.retention_time_ms).ok();
    let commit = CommitOffsets {
        group: (&*request.group_id).into(),
        by: group::member_identity(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id_or_member_epoch,
        ),
        knows_unknown_group: cx.version >= FIRST_VERSION_WITH_GROUP_ID_NOT_FOUND,
        retention: retention.map(Duration::from_millis),
        offsets,
        transaction: None,
    };
    match group::ask_coordinator(cx, &request.group_id, commit).await {
        Ok(results) => results.iter().map(group::error_code_of).collect(),
        Err(GroupError::TooLarge) => vec![ErrorCode::InvalidCommitOffsetSize; count],
        Err(error) => vec![error.code(); count],
    }
}
