//! Reads and writes the position of one group. A share group's start offsets take the place of committed offsets.

use anyhow::{Context as _, Result};
use ottla_client::{Client, ClientError, Committed, CommittedOffsets, Link};

use super::Commits;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use crate::wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use crate::wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

/// `None` if the coordinator refuses to tell them.
pub(super) async fn start_offsets(
    coordinator: &Link,
    group: &str,
) -> Result<Option<CommittedOffsets>, ClientError> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        }],
        with_counts: false,
        with_progress: false,
    };
    let answer = match coordinator.call(&request).await {
        Err(ClientError::NoCommonVersion { .. }) => return Ok(None),
        answer => answer?,
    };
    let Some(found) = answer
        .decode()?
        .groups
        .pop()
        .filter(|it| matches!(it.error_code, ErrorCode::None | ErrorCode::GroupIdNotFound))
    else {
        return Ok(None);
    };
    let mut offsets = CommittedOffsets::new();
    for topic in found.topics {
        for it in topic.partitions {
            let start = (it.start_offset >= 0).then(|| Committed {
                offset: it.start_offset,
                leader_epoch: None,
                metadata: String::new(),
            });
            offsets.insert(
                (topic.topic_name.to_string(), it.partition_index),
                if it.error_code.is_error() {
                    Err(it.error_code)
                } else {
                    Ok(start)
                },
            );
        }
    }
    Ok(Some(offsets))
}

/// The inner result is `false` if the coordinator has refused because the group has members.
pub(super) async fn store(
    client: &mut Client,
    group: &str,
    is_shared: bool,
    commits: &Commits<'_>,
) -> Result<Result<bool, ErrorCode>> {
    if commits.is_empty() {
        return Ok(Ok(true));
    }
    let codes = if is_shared {
        set_starts(client, group, commits).await
    } else {
        commit(client, group, commits).await
    };
    let codes = codes.with_context(|| format!("cannot store the offsets of the group {group}"))?;
    Ok(match codes.into_iter().find(|code| code.is_error()) {
        None => Ok(true),
        Some(
            ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress | ErrorCode::NonEmptyGroup,
        ) => Ok(false),
        Some(code) => Err(code),
    })
}

async fn set_starts(
    client: &mut Client,
    group: &str,
    commits: &Commits<'_>,
) -> Result<Vec<ErrorCode>, ClientError> {
    let topics = commits
        .chunk_by(|one, next| one.0.topic == next.0.topic)
        .map(|commits| AlterShareGroupOffsetsRequestTopic {
            topic_name: commits[0].0.topic.as_str().into(),
            copies: Vec::new(),
            partitions: commits
                .iter()
                .map(|(key, offset, _)| AlterShareGroupOffsetsRequestPartition {
                    partition_index: key.index.get(),
                    start_offset: offset.get(),
                })
                .collect(),
        });
    let answer = client
        .call_coordinator(
            group,
            &AlterShareGroupOffsetsRequest {
                group_id: group.into(),
                topics: topics.collect(),
            },
        )
        .await?;
    let response = answer.decode()?;
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    Ok(partitions
        .map(|it| it.error_code)
        .chain([response.error_code])
        .collect())
}

async fn commit(
    client: &mut Client,
    group: &str,
    commits: &Commits<'_>,
) -> Result<Vec<ErrorCode>, ClientError> {
    let topics = commits
        .chunk_by(|one, next| one.0.topic == next.0.topic)
        .map(|commits| {
            let partitions =
                commits
                    .iter()
                    .map(|(key, offset, metadata)| OffsetCommitRequestPartition {
                        partition_index: key.index.get(),
                        committed_offset: offset.get(),
                        committed_leader_epoch: -1,
                        committed_metadata: Some((*metadata).into()),
                    });
            OffsetCommitRequestTopic {
                name: commits[0].0.topic.as_str().into(),
                partitions: partitions.collect(),
                ..OffsetCommitRequestTopic::default()
            }
        });
    let request = OffsetCommitRequest {
        group_id: group.into(),
        topics: topics.collect(),
        ..OffsetCommitRequest::default()
    };
    let answer = client.call_coordinator(group, &request).await?;
    Ok(answer
        .decode()?
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.error_code)
        .collect())
}
