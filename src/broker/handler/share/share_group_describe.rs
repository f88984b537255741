//! `ShareGroupDescribe`: returns each requested share group's state, its members, and their
//! assigned partitions.

use ottla_coordinator::group::share::DescribeShare;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    TopicPartitions,
};

use crate::handler::{group, share};
use crate::request::authorize::{
    GROUP_OPERATIONS, Operation, Resource, allowed_operations, authorize,
};
use crate::request::context::Context;
use crate::share::Refusal;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ShareGroupDescribeRequest<'r>,
) -> ShareGroupDescribeResponse<'r> {
    let mut groups = Vec::new();
    for group_id in group::distinct_ids(request.group_ids) {
        let mut described = describe_group(cx, &group_id)
            .await
            .unwrap_or_else(|refusal| DescribedGroup {
                error_code: refusal.code,
                error_message: refusal.message,
                ..DescribedGroup::default()
            });
        if request.include_authorized_operations && !described.error_code.is_error() {
            described.authorized_operations =
                allowed_operations(cx, Resource::Group(&group_id), GROUP_OPERATIONS);
        }
        groups.push(DescribedGroup {
            group_id,
            ..described
        });
    }
    ShareGroupDescribeResponse {
        groups,
        ..ShareGroupDescribeResponse::default()
    }
}

async fn describe_group(cx: &Context, id: &str) -> Result<DescribedGroup<'static>, Refusal> {
    let group = share::check_group_id_and_access(cx, Operation::Describe, id)?;
    let described = share::ask_coordinator(cx, id, DescribeShare(group)).await?;
    let image = cx.broker.metadata.image();
    let mut members = Vec::new();
    for (id, member) in described.members {
        let mut topic_partitions = Vec::new();
        for (topic, indexes) in member.assigned {
            let Some(topic) = image.topics().by_id(topic) else {
                continue;
            };
            if !authorize(cx, Operation::Describe, Resource::Topic(topic.name())) {
                return Err(Refusal::new(
                    ErrorCode::TopicAuthorizationFailed,
                    "The group has topics that the client may not describe.",
                ));
            }
            topic_partitions.push(TopicPartitions {
                topic_id: topic.id().uuid(),
                topic_name: topic.name().to_string().into(),
                partitions: indexes.iter().map(|it| it.get()).collect(),
            });
        }
        members.push(Member {
            member_id: id.to_string().into(),
            rack_id: member.rack.map(|rack| rack.to_string().into()),
            member_epoch: member.epoch,
            client_id: member.client.id.to_string().into(),
            client_host: member.client.host.to_string().into(),
            subscribed_topic_names: member
                .topics
                .iter()
                .map(|it| it.to_string().into())
                .collect(),
            assignment: Assignment { topic_partitions },
        });
    }
    Ok(DescribedGroup {
        group_state: described.state.into(),
        group_epoch: described.epoch,
        assignment_epoch: described.epoch,
        assignor_name: "simple".into(),
        members,
        ..DescribedGroup::default()
    })
}
