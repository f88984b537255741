//! Reads and writes the positions of one group. A share group's progress takes the place of
//! committed offsets.
//!
//! An offset is stored without its leader epoch. The mirror may have clamped the offset to the
//! local log's bounds, and the epoch would not match the new offset.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use ottla_client::{Client, ClientError, CommittedOffsets, Link};
use ottla_coordinator::share::Stored;
use ottla_metadata::schedules;
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, CopiedProgress,
};
use ottla_wire::messages::delete_groups::DeleteGroupsRequest;
use ottla_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use ottla_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponsePartition,
};
use ottla_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_wire::versioned;

use super::position::{Group, Kind, Later, Position, Positions};
use crate::partition::TopicPartition;

/// The format version in which a queue's progress includes its failure counts
/// (docs/formats/share-groups.md).
const PROGRESS_VERSION: i16 = 1;
/// A coordinator writes a request in one batch, so a queue's progress is sent in pieces of about
/// this size.
const PIECE_BYTES: usize = 256 << 10;
/// The approximate bytes that each partition adds to that batch, apart from its progress.
const PARTITION_BYTES: usize = 512;

/// Why a coordinator has not made a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    HasMembers,
    Code(ErrorCode),
}

pub(super) type Outcome = Result<(), Refusal>;

/// A negative offset means that nothing is committed.
pub(super) fn of_consumers(group: &str, committed: CommittedOffsets) -> Positions {
    let later = match group {
        schedules::GROUP => Later::Steps,
        _ => Later::Unread,
    };
    let positions = committed.into_iter().filter_map(|((topic, index), found)| {
        let position = found.map(|it| {
            let it = it?;
            Some(Position {
                offset: Offset::from_wire(it.offset)?,
                metadata: it.metadata,
                is_from_consumer: it.leader_epoch.is_some(),
                later: later.clone(),
            })
        });
        Some((TopicPartition::from_wire(&topic, index)?, position))
    });
    Positions::new(positions.collect())
}

/// Reads a queue's positions. Returns `None` if the coordinator refuses the request.
pub(super) async fn of_queue(
    coordinator: &Link,
    group: &str,
) -> Result<Option<Positions>, ClientError> {
    match coordinator.call(&describe(group)).await {
        Err(ClientError::NoCommonVersion { .. }) => Ok(None),
        answer => Ok(described(answer?.decode()?)),
    }
}

/// Reads a group's positions from its coordinator, and waits if the coordinator is moving. Returns
/// `None` if it refuses the request.
pub(super) async fn read_positions(
    client: &mut Client,
    group: &str,
    kind: Kind,
) -> Result<Option<Positions>, ClientError> {
    let found = match kind {
        Kind::Consumer => client
            .committed(group)
            .await
            .map(|it| Some(of_consumers(group, it))),
        Kind::Queue => {
            let answer = client.call_coordinator(group, &describe(group)).await;
            answer.and_then(|it| Ok(described(it.decode()?)))
        }
    };
    match found {
        Err(ClientError::Refused {
            code: ErrorCode::GroupIdNotFound,
            ..
        }) => Ok(Some(Positions::default())),
        Err(
            ClientError::NoCommonVersion { .. }
            | ClientError::Refused {
                code: ErrorCode::GroupAuthorizationFailed,
                ..
            },
        ) => Ok(None),
        found => found,
    }
}

/// The request uses tagged fields, which Kafka and earlier ottla releases ignore.
fn describe(group: &str) -> DescribeShareGroupOffsetsRequest<'_> {
    DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        }],
        with_counts: true,
        with_progress: true,
    }
}

fn described(mut response: DescribeShareGroupOffsetsResponse<'_>) -> Option<Positions> {
    let group = response.groups.pop();
    let group =
        group.filter(|it| matches!(it.error_code, ErrorCode::None | ErrorCode::GroupIdNotFound))?;
    let mut positions = Vec::new();
    for topic in group.topics {
        for it in topic.partitions {
            let found = if it.error_code.is_error() {
                Err(it.error_code)
            } else {
                Ok(queue_position(&it))
            };
            positions.push((
                TopicPartition::from_wire(&topic.topic_name, it.partition_index)?,
                found,
            ));
        }
    }
    Some(Positions::new(positions))
}

fn queue_position(partition: &DescribeShareGroupOffsetsResponsePartition<'_>) -> Option<Position> {
    let bytes = partition.progress.as_deref();
    let progress = bytes.and_then(|it| versioned::decode::<Stored>(it).ok()?.progress);
    Some(match progress {
        Some(progress) => Position {
            offset: Offset::from_wire(progress.start)?,
            metadata: String::new(),
            is_from_consumer: progress.log_epoch >= 0,
            later: Later::Exact(progress),
        },
        None => Position {
            offset: Offset::from_wire(partition.start_offset)?,
            metadata: String::new(),
            is_from_consumer: true,
            later: Later::Hidden {
                lag: u64::try_from(partition.lag).ok(),
                end: Offset::from_wire(partition.end_offset),
            },
        },
    })
}

fn outcome(codes: impl IntoIterator<Item = ErrorCode>) -> Outcome {
    match codes.into_iter().find(|code| code.is_error()) {
        None => Ok(()),
        Some(
            ErrorCode::UnknownMemberId
            | ErrorCode::RebalanceInProgress
            | ErrorCode::NonEmptyGroup
            | ErrorCode::GroupSubscribedToTopic,
        ) => Err(Refusal::HasMembers),
        Some(code) => Err(Refusal::Code(code)),
    }
}

/// `commits` must be sorted by partition.
pub(super) async fn store(
    client: &mut Client,
    group: &str,
    kind: Kind,
    commits: &[(TopicPartition, Position)],
) -> Result<Outcome> {
    if commits.is_empty() {
        return Ok(Ok(()));
    }
    let stored = match kind {
        Kind::Consumer => commit(client, group, commits).await,
        Kind::Queue => {
            let starts = commits.iter().map(|(key, it)| (key, Some(it)));
            set_starts(client, group, starts.collect()).await
        }
    };
    stored.with_context(|| format!("cannot store the offsets of the group {group}"))
}

/// A partition without a position starts where `share.auto.offset.reset` says.
async fn set_starts(
    client: &mut Client,
    group: &str,
    starts: Vec<(&TopicPartition, Option<&Position>)>,
) -> Result<Outcome> {
    let mut rest = starts.into_iter().peekable();
    while rest.peek().is_some() {
        let mut topics: Vec<AlterShareGroupOffsetsRequestTopic<'_>> = Vec::new();
        let mut bytes = 0;
        while let Some((key, position)) = rest.next_if(|_| bytes < PIECE_BYTES) {
            let last = topics.pop_if(|it| it.topic_name == key.topic);
            let mut topic = last.unwrap_or_else(|| AlterShareGroupOffsetsRequestTopic {
                topic_name: key.topic.as_str().into(),
                ..AlterShareGroupOffsetsRequestTopic::default()
            });
            topic
                .partitions
                .push(AlterShareGroupOffsetsRequestPartition {
                    partition_index: key.index.get(),
                    start_offset: Offset::to_wire(position.map(|it| it.offset)),
                });
            if let Some(Later::Exact(progress)) = position.map(|it| &it.later) {
                let state = Stored {
                    progress: Some(progress.clone()),
                    ..Stored::default()
                };
                let encoded = versioned::encode(&state, PROGRESS_VERSION)?;
                bytes += encoded.len();
                topic.copies.push(CopiedProgress {
                    partition_index: key.index.get(),
                    progress: Vec::from(encoded).into(),
                });
            }
            bytes += PARTITION_BYTES;
            topics.push(topic);
        }
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.into(),
            topics,
        };
        let answer = client.call_coordinator(group, &request).await?;
        let response = answer.decode()?;
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let stored = outcome(
            partitions
                .map(|it| it.error_code)
                .chain([response.error_code]),
        );
        if stored.is_err() {
            return Ok(stored);
        }
    }
    Ok(Ok(()))
}

async fn commit(
    client: &mut Client,
    group: &str,
    commits: &[(TopicPartition, Position)],
) -> Result<Outcome> {
    let topics = commits
        .chunk_by(|one, next| one.0.topic == next.0.topic)
        .map(|commits| {
            let partitions = commits
                .iter()
                .map(|(key, position)| OffsetCommitRequestPartition {
                    partition_index: key.index.get(),
                    committed_offset: position.offset.get(),
                    committed_leader_epoch: -1,
                    committed_metadata: Some(position.metadata.as_str().into()),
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
    let response = answer.decode()?;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    Ok(outcome(partitions.map(|it| it.error_code)))
}

pub(super) async fn delete_group(client: &mut Client, group: &str) -> Result<Outcome> {
    let request = DeleteGroupsRequest {
        groups_names: vec![group.into()],
    };
    let answer = client.call_coordinator(group, &request).await;
    let answer = answer.with_context(|| format!("cannot delete the group {group}"))?;
    let codes = answer.decode()?.results.into_iter().map(|it| it.error_code);
    Ok(outcome(
        codes.filter(|code| *code != ErrorCode::GroupIdNotFound),
    ))
}

/// Deletes the local positions in these sorted partitions, which the source's group `there` lacks.
pub(super) async fn delete_offsets(
    client: &mut Client,
    group: &str,
    there: &Group,
    partitions: &[TopicPartition],
) -> Result<Outcome> {
    if partitions.is_empty() {
        return Ok(Ok(()));
    }
    let deleted = match there.kind {
        Kind::Consumer => delete_commits(client, group, partitions).await,
        Kind::Queue => delete_progress(client, group, there, partitions).await,
    };
    deleted.with_context(|| format!("cannot delete offsets of the group {group}"))
}

async fn delete_commits(
    client: &mut Client,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Outcome> {
    let topics = partitions
        .chunk_by(|one, next| one.topic == next.topic)
        .map(|keys| OffsetDeleteRequestTopic {
            name: keys[0].topic.as_str().into(),
            partitions: keys
                .iter()
                .map(|it| OffsetDeleteRequestPartition {
                    partition_index: it.index.get(),
                })
                .collect(),
        });
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    Ok(outcome(
        partitions
            .map(|it| it.error_code)
            .chain([response.error_code]),
    ))
}

/// A queue can delete its progress only for a whole topic, so single partitions are reset instead.
async fn delete_progress(
    client: &mut Client,
    group: &str,
    there: &Group,
    partitions: &[TopicPartition],
) -> Result<Outcome> {
    let single = partitions.iter().filter(|it| there.has_topic(&it.topic));
    let reset = set_starts(client, group, single.map(|key| (key, None)).collect()).await?;
    let names = partitions.iter().map(|it| it.topic.as_str());
    let whole: BTreeSet<_> = names.filter(|it| !there.has_topic(it)).collect_tree();
    if reset.is_err() || whole.is_empty() {
        return Ok(reset);
    }
    let topics = whole
        .into_iter()
        .map(|it| DeleteShareGroupOffsetsRequestTopic {
            topic_name: it.into(),
        });
    let request = DeleteShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    let codes = response.responses.iter().map(|it| it.error_code);
    Ok(outcome(codes.chain([response.error_code])))
}
