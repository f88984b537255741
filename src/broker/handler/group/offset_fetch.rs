//! `OffsetFetch`: returns the committed offsets of groups.
//!
//! A broker returns no offsets once it knows that its metadata are out of date. Another broker may
//! have become the coordinator and acknowledged newer commits (invariant C2).

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::{FetchOffsets, FetchedOffset, TopicPartition};
use ottla_metadata::TopicId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use uuid::Uuid;

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::handler::repeated::AnswerBudget;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

/// The first version with an error code for the whole group. Earlier versions repeat the error for
/// each partition.
const FIRST_VERSION_WITH_GROUP_LEVEL_ERROR: i16 = 2;
/// The first version in which a request can name several groups.
const FIRST_VERSION_WITH_MULTIPLE_GROUPS: i16 = 8;
/// The first version that identifies topics by id instead of by name.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 10;

/// Limits the copies of the offsets' metadata strings. The key is a group and a partition.
type MetadataBudget = AnswerBudget<(Arc<str>, TopicPartition)>;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: OffsetFetchRequest<'r>,
) -> OffsetFetchResponse<'r> {
    let mut budget = MetadataBudget::new();
    if cx.version >= FIRST_VERSION_WITH_MULTIPLE_GROUPS {
        let mut groups = Vec::with_capacity(request.groups.len());
        let mut listed = BTreeSet::new();
        for asked in request.groups {
            // Skip a repeated request for all offsets of the same group. Otherwise a short request
            // could cause a huge response.
            if asked.topics.is_none() && !listed.insert(asked.group_id.clone()) {
                continue;
            }
            groups.push(fetch_group_offsets(cx, asked, request.require_stable, &mut budget).await);
        }
        return OffsetFetchResponse {
            groups,
            ..OffsetFetchResponse::default()
        };
    }
    let topics = request.topics.map(|topics| {
        let topic = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        topic.collect()
    });
    let asked = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    };
    let partitions =
        (cx.version < FIRST_VERSION_WITH_GROUP_LEVEL_ERROR).then(|| asked.topics.clone());
    let answer = fetch_group_offsets(cx, asked, request.require_stable, &mut budget).await;
    let topics = match partitions.flatten() {
        Some(asked) if answer.error_code != ErrorCode::None => {
            let topics = asked.into_iter();
            let refused = topics.map(|topic| topic_error_response(topic, answer.error_code));
            refused.collect()
        }
        _ => answer.topics,
    };
    OffsetFetchResponse {
        topics: topics.into_iter().map(to_legacy_topic).collect(),
        error_code: answer.error_code,
        ..OffsetFetchResponse::default()
    }
}

/// Converts a topic's response to the format of the versions before
/// `FIRST_VERSION_WITH_MULTIPLE_GROUPS`.
fn to_legacy_topic(topic: OffsetFetchResponseTopics<'_>) -> OffsetFetchResponseTopic<'_> {
    let partitions = topic.partitions.into_iter();
    let partitions = partitions.map(|partition| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    });
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: partitions.collect(),
    }
}

async fn fetch_group_offsets<'r>(
    cx: &Context,
    asked: OffsetFetchRequestGroup<'r>,
    require_stable: bool,
    budget: &mut MetadataBudget,
) -> OffsetFetchResponseGroup<'r> {
    let refused = |group_id, error_code| OffsetFetchResponseGroup {
        group_id,
        error_code,
        ..OffsetFetchResponseGroup::default()
    };
    if let Err(code) = group::check_access(cx, Operation::Describe, &asked.group_id) {
        return refused(asked.group_id, code);
    }
    let mut allowed = Vec::new();
    let mut denied = Vec::new();
    let mut named = Vec::new();
    let of = asked.topics.map(|topics| {
        let mut of = Vec::new();
        for topic in topics {
            match authorized_topic_name(cx, &topic) {
                Ok(name) => {
                    of.extend(topic.partition_indexes.iter().map(|p| TopicPartition {
                        topic: name.clone(),
                        partition: *p,
                    }));
                    allowed.push((name, topic.partition_indexes.len()));
                    named.push(topic);
                }
                Err(code) => denied.push(topic_error_response(topic, code)),
            }
        }
        of
    });
    let wants_all = of.is_none();
    // The coordinator validates group membership only if the request has a member id or a member
    // epoch.
    let member = asked.member_id.as_deref().unwrap_or_default();
    let is_member = !member.is_empty() || asked.member_epoch >= 0;
    let by = is_member.then(|| group::member_identity(member, None, asked.member_epoch));
    let fetch = FetchOffsets {
        group: (&*asked.group_id).into(),
        by,
        of,
        require_stable,
    };
    match fetch_from_coordinator(cx, &asked.group_id, fetch).await {
        Ok(offsets) => {
            if wants_all {
                let by_topic = offsets.chunk_by(|a, b| a.of.topic == b.of.topic);
                allowed.extend(
                    by_topic.filter_map(|all| Some((all.first()?.of.topic.clone(), all.len()))),
                );
            }
            let group = group::owned_str(&asked.group_id);
            let offsets = offsets
                .into_iter()
                .map(|offset| partition_response_within(cx, budget, &group, offset));
            // As in Kafka, topics are listed in request order, with the refused topics last.
            let mut answers = topic_responses(cx, allowed, offsets);
            answers.extend(denied);
            OffsetFetchResponseGroup {
                group_id: asked.group_id,
                topics: answers,
                ..OffsetFetchResponseGroup::default()
            }
        }
        // aiokafka reads only the partitions' errors. It would find no offset, and skip or repeat
        // records.
        Err(
            error @ (GroupError::Restoring
            | GroupError::LoadInProgress
            | GroupError::NotCoordinator),
        ) => {
            let code = error.code();
            let waiting = named.into_iter().map(|it| topic_error_response(it, code));
            OffsetFetchResponseGroup {
                topics: waiting.chain(denied).collect(),
                ..refused(asked.group_id, code)
            }
        }
        Err(error) => refused(asked.group_id, error.code()),
    }
}

async fn fetch_from_coordinator(
    cx: &Context,
    group: &str,
    fetch: FetchOffsets,
) -> Result<Vec<FetchedOffset>, GroupError> {
    // Invariant C2: refuse the request if this broker's metadata are known to be out of date. A
    // broker that merely cannot reach the controller keeps serving, because librdkafka does not
    // retry a refused request.
    cx.broker.contact.await_catch_up_after_pause().await;
    if cx.broker.contact.has_unapplied_fencing() {
        return Err(GroupError::NotCoordinator);
    }
    if cx.broker.contact.is_stale() {
        return Err(GroupError::LoadInProgress);
    }
    match group::ask_coordinator(cx, group, fetch).await {
        Ok(fetched) => Ok(fetched.offsets),
        // Consumers older than Kafka 3.9 treat `COORDINATOR_NOT_AVAILABLE` as fatal here
        // (KAFKA-17267). Report `COORDINATOR_LOAD_IN_PROGRESS` instead, which makes them retry.
        Err(GroupError::NotAvailable) => Err(GroupError::LoadInProgress),
        Err(error) => Err(error),
    }
}

/// Returns the topic's name. Fails if its id is unknown, or if the client may not describe the
/// topic.
fn authorized_topic_name(
    cx: &Context,
    topic: &OffsetFetchRequestTopics<'_>,
) -> Result<Arc<str>, ErrorCode> {
    let name = if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
        let image = cx.broker.metadata.load();
        let found = image.topics().by_id(TopicId::new(topic.topic_id));
        found.ok_or(ErrorCode::UnknownTopicId)?.name().clone()
    } else {
        group::owned_str(&topic.name)
    };
    if authorize(cx, Operation::Describe, Resource::Topic(&name)) {
        Ok(name)
    } else {
        Err(ErrorCode::TopicAuthorizationFailed)
    }
}

/// Groups `offsets` by topic. `counts` lists the topics in order, each with its number of offsets.
///
/// Topics that the client may not describe are left out. Versions that use topic ids also leave out
/// deleted topics.
fn topic_responses(
    cx: &Context,
    counts: Vec<(Arc<str>, usize)>,
    mut offsets: impl Iterator<Item = OffsetFetchResponsePartitions<'static>>,
) -> Vec<OffsetFetchResponseTopics<'static>> {
    let image = cx.broker.metadata.load();
    let by_topic = counts.into_iter().filter_map(|(name, count)| {
        let partitions = offsets.by_ref().take(count).collect();
        let id = image.topics().by_name(&name).map(|topic| topic.id().uuid());
        if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS && id.is_none()
            || !permits(cx, Operation::Describe, Resource::Topic(&name))
        {
            return None;
        }
        Some(OffsetFetchResponseTopics {
            name: name.to_string().into(),
            topic_id: id.unwrap_or(Uuid::nil()),
            partitions,
        })
    });
    by_topic.collect()
}

fn partition_response_within(
    cx: &Context,
    budget: &mut MetadataBudget,
    group: &Arc<str>,
    offset: FetchedOffset,
) -> OffsetFetchResponsePartitions<'static> {
    let metadata_bytes = offset.committed.as_ref().map_or(0, |it| it.metadata.len());
    if metadata_bytes > 0 {
        if let Err(code) = budget.admit(cx, (group.clone(), offset.of.clone())) {
            return partition_response_without_offset(offset.of.partition, code);
        }
        budget.spend(metadata_bytes);
    }
    partition_response(offset)
}

fn partition_response(offset: FetchedOffset) -> OffsetFetchResponsePartitions<'static> {
    if offset.is_unstable {
        return partition_response_without_offset(
            offset.of.partition,
            ErrorCode::UnstableOffsetCommit,
        );
    }
    let Some(committed) = offset.committed else {
        return partition_response_without_offset(offset.of.partition, ErrorCode::None);
    };
    OffsetFetchResponsePartitions {
        partition_index: offset.of.partition,
        committed_offset: committed.offset,
        committed_leader_epoch: committed.leader_epoch,
        metadata: Some(committed.metadata.to_string().into()),
        error_code: ErrorCode::None,
    }
}

fn partition_response_without_offset(
    partition_index: i32,
    error_code: ErrorCode,
) -> OffsetFetchResponsePartitions<'static> {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some("".into()),
        error_code,
    }
}

fn topic_error_response(
    topic: OffsetFetchRequestTopics<'_>,
    code: ErrorCode,
) -> OffsetFetchResponseTopics<'_> {
    let partitions = topic.partition_indexes.iter();
    OffsetFetchResponseTopics {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: partitions
            .map(|partition| partition_response_without_offset(*partition, code))
            .collect(),
    }
}
