//! `ConsumerGroupHeartbeat`: a member joins a consumer group, stays in it or leaves it, and
//! receives its assignment (KIP-848).

use std::time::Duration;

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::{GroupId, InstanceId, MemberId};
use ottla_coordinator::group::request::{ConsumerHeard, ConsumerHeartbeat, Partitions};
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_security::shortened;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    RequestedTopicPartitions, TopicPartitions,
};
use uuid::Uuid;

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::{Operation, Resource, authorize, sight};
use crate::request::context::Context;

/// The first version in which the client generates its own member id.
const FIRST_VERSION_WITH_CLIENT_GENERATED_MEMBER_ID: i16 = 1;
/// The member epoch that a client sends to join the group.
const JOIN_GROUP_MEMBER_EPOCH: i32 = 0;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ConsumerGroupHeartbeatRequest<'r>,
) -> ConsumerGroupHeartbeatResponse<'r> {
    if !cx.broker.coordinators.config().consumer.is_enabled {
        return error_response(ErrorCode::UnsupportedVersion, None);
    }
    if let Err(code) = group::check_access(cx, Operation::Read, &request.group_id) {
        return error_response(code, None);
    }
    let mut names = request.subscribed_topic_names.iter().flatten();
    if !names.all(|name| authorize(cx, Operation::Describe, Resource::Topic(name))) {
        return error_response(ErrorCode::TopicAuthorizationFailed, None);
    }
    let needs_id = cx.version < FIRST_VERSION_WITH_CLIENT_GENERATED_MEMBER_ID
        && request.member_epoch == JOIN_GROUP_MEMBER_EPOCH;
    let member = if request.member_id.is_empty() && needs_id {
        MemberId::from(Uuid::new_v4().to_string())
    } else {
        MemberId::from(&*request.member_id)
    };
    let rebalance_timeout = u64::try_from(request.rebalance_timeout_ms).ok();
    let names = request.subscribed_topic_names.as_ref();
    let topics = names.map(|names| {
        names
            .iter()
            .map(|name| group::owned_str(name))
            .collect_tree()
    });
    let heartbeat = ConsumerHeartbeat {
        group: GroupId::from(&*request.group_id),
        member,
        epoch: request.member_epoch,
        instance: request.instance_id.as_deref().map(InstanceId::from),
        rack: request.rack_id.as_deref().map(group::owned_str),
        rebalance_timeout: rebalance_timeout.map(Duration::from_millis),
        topics,
        topics_regex: request
            .subscribed_topic_regex
            .as_deref()
            .map(group::owned_str),
        assignor: request.server_assignor.as_deref().map(group::owned_str),
        owned: request.topic_partitions.as_deref().map(owned_partitions),
        client: group::client_id_and_host(cx),
        sight: sight(cx),
    };
    match group::ask_coordinator(cx, &request.group_id, heartbeat).await {
        Ok(heard) => success_response(&heard),
        Err(error) => error_response(error.code(), Some(error_message(cx, &request, &error))),
    }
}

fn error_message(
    cx: &Context,
    request: &ConsumerGroupHeartbeatRequest<'_>,
    error: &GroupError,
) -> String {
    let group = shortened(&request.group_id);
    match error {
        GroupError::UnsupportedAssignor => {
            let assignors = &cx.broker.coordinators.config().consumer.assignors;
            let names: Vec<_> = assignors.iter().map(|assignor| assignor.name()).collect();
            format!(
                "ServerAssignor {} is not supported. Supported assignors: {}.",
                shortened(request.server_assignor.as_deref().unwrap_or_default()),
                names.join(", ")
            )
        }
        GroupError::UnknownMemberId => {
            format!(
                "Member {} is not a member of group {group}.",
                shortened(&request.member_id)
            )
        }
        GroupError::GroupIdNotFound => format!("Consumer group {group} not found."),
        _ => group::error_message(group, error),
    }
}

/// Collects the partitions that a member owns. If the request names a topic more than once, its
/// entries are merged.
fn owned_partitions(topics: &[RequestedTopicPartitions]) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in topics {
        let indexes = topic.partitions.iter();
        let indexes = indexes.filter_map(|raw| PartitionIndex::from_wire(*raw));
        let known = partitions.entry(TopicId::new(topic.topic_id));
        known.or_default().extend(indexes);
    }
    partitions
}

fn success_response(heard: &ConsumerHeard) -> ConsumerGroupHeartbeatResponse<'static> {
    let assignment = heard.assignment.as_ref().map(|assignment| {
        let topics = assignment.iter();
        let topics = topics.map(|(id, partitions)| TopicPartitions {
            topic_id: id.uuid(),
            partitions: partitions.iter().map(|p| p.get()).collect(),
        });
        Assignment {
            topic_partitions: topics.collect(),
        }
    });
    let interval = heard.heartbeat_interval.as_millis();
    ConsumerGroupHeartbeatResponse {
        member_id: Some(heard.member.as_str().to_owned().into()),
        member_epoch: heard.epoch,
        heartbeat_interval_ms: i32::try_from(interval).unwrap_or(i32::MAX),
        assignment,
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

fn error_response(
    error_code: ErrorCode,
    message: Option<String>,
) -> ConsumerGroupHeartbeatResponse<'static> {
    ConsumerGroupHeartbeatResponse {
        error_code,
        error_message: message.map(Into::into),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owned_partitions_of_a_topic_listed_twice_are_merged() {
        let named = |partitions: &[i32]| RequestedTopicPartitions {
            topic_id: Uuid::from_u128(7),
            partitions: partitions.to_vec(),
        };
        let all = owned_partitions(&[named(&[0, 1]), named(&[2])]);
        assert_eq!(all, owned_partitions(&[named(&[0, 1, 2])]));
    }
}
