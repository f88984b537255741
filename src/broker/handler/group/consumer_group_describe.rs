//! `ConsumerGroupDescribe`: describes groups of the new consumer protocol, with each member's
//! current and target assignment.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_coordinator::group::request::{
    ConsumerDescribed, ConsumerDescribedMember, DescribeConsumer, Partitions,
};
use ottla_metadata::MetadataImage;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
    Member, TopicPartitions,
};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::{
    GROUP_OPERATIONS, Operation, Resource, allowed_operations, authorize,
};
use crate::request::context::Context;

/// The values of the response field `member_type`, which tells whether a member uses the classic or
/// the new consumer protocol.
const MEMBER_TYPE_CLASSIC: i8 = 0;
const MEMBER_TYPE_CONSUMER: i8 = 1;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ConsumerGroupDescribeRequest<'r>,
) -> ConsumerGroupDescribeResponse<'r> {
    let names = group::distinct_ids(request.group_ids);
    let mut groups = Vec::with_capacity(names.len());
    for id in names {
        let mut described = describe_group(cx, id).await;
        if request.include_authorized_operations && described.error_code == ErrorCode::None {
            let resource = Resource::Group(&described.group_id);
            described.authorized_operations = allowed_operations(cx, resource, GROUP_OPERATIONS);
        }
        groups.push(described);
    }
    ConsumerGroupDescribeResponse {
        groups,
        ..ConsumerGroupDescribeResponse::default()
    }
}

async fn describe_group<'r>(cx: &Context, id: Cow<'r, str>) -> DescribedGroup<'r> {
    let refused = |group_id, error_code, message: Option<String>| DescribedGroup {
        error_code,
        error_message: message.map(Cow::Owned),
        group_id,
        ..DescribedGroup::default()
    };
    if !cx.broker.coordinators.config().consumer.is_enabled {
        return refused(id, ErrorCode::UnsupportedVersion, None);
    }
    if let Err(code) = group::check_access(cx, Operation::Describe, &id) {
        return refused(id, code, None);
    }
    if id.is_empty() {
        return refused(id, ErrorCode::InvalidGroupId, None);
    }
    match group::ask_coordinator(cx, &id, DescribeConsumer((&*id).into())).await {
        Ok(described) => {
            let group = group_response(id, described, &cx.broker.metadata.load());
            if may_describe_assigned_topics(cx, &group) {
                return group;
            }
            let message = "The group has topics that the client may not describe.".to_owned();
            refused(
                group.group_id,
                ErrorCode::TopicAuthorizationFailed,
                Some(message),
            )
        }
        Err(error) => {
            let message = group::error_message(&id, &error);
            refused(id, error.code(), Some(message))
        }
    }
}

/// Whether the client may describe every topic in the members' current and target assignments.
fn may_describe_assigned_topics(cx: &Context, group: &DescribedGroup<'_>) -> bool {
    let members = group.members.iter();
    let assignments = members.flat_map(|member| [&member.assignment, &member.target_assignment]);
    let topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    let names: BTreeSet<&str> = topics.map(|topic| &*topic.topic_name).collect_tree();
    names
        .into_iter()
        .all(|name| authorize(cx, Operation::Describe, Resource::Topic(name)))
}

fn group_response<'r>(
    group_id: Cow<'r, str>,
    described: ConsumerDescribed,
    image: &MetadataImage,
) -> DescribedGroup<'r> {
    let members = described.members.into_iter();
    DescribedGroup {
        group_id,
        group_state: described.state.into(),
        group_epoch: described.epoch,
        assignment_epoch: described.assignment_epoch,
        assignor_name: described.assignor.to_string().into(),
        members: members
            .map(|member| member_response(member, image))
            .collect(),
        ..DescribedGroup::default()
    }
}

fn member_response(member: ConsumerDescribedMember, image: &MetadataImage) -> Member<'static> {
    let topics = member.topics.iter().map(|topic| topic.to_string().into());
    // Kafka reports an empty string, not null, for a member that does not subscribe by pattern.
    let regex = member.topics_regex.as_deref().unwrap_or_default();
    Member {
        member_id: member.member.as_str().to_owned().into(),
        instance_id: member.instance.map(|id| id.as_str().to_owned().into()),
        rack_id: member.rack.map(|rack| rack.to_string().into()),
        member_epoch: member.epoch,
        client_id: member.client.id.to_string().into(),
        client_host: member.client.host.to_string().into(),
        subscribed_topic_names: topics.collect(),
        subscribed_topic_regex: Some(regex.to_owned().into()),
        assignment: assignment_response(&member.assigned, image),
        target_assignment: assignment_response(&member.target, image),
        member_type: if member.is_classic {
            MEMBER_TYPE_CLASSIC
        } else {
            MEMBER_TYPE_CONSUMER
        },
    }
}

/// Converts an assignment for the response, leaving out deleted topics.
fn assignment_response(partitions: &Partitions, image: &MetadataImage) -> Assignment<'static> {
    let topics = partitions.iter().filter_map(|(id, partitions)| {
        Some(TopicPartitions {
            topic_id: id.uuid(),
            topic_name: image.topics().by_id(*id)?.name().to_string().into(),
            partitions: partitions.iter().map(|p| p.get()).collect(),
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
