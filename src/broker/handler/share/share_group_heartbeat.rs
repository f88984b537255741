//! `ShareGroupHeartbeat`: a member joins a share group, stays in it or leaves it, and learns its
//! partitions.

use ottla_coordinator::group::share::ShareHeartbeat;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

use crate::handler::{group, share};
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::share::{Refusal, check_member_access};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ShareGroupHeartbeatRequest<'r>,
) -> ShareGroupHeartbeatResponse<'r> {
    pass_heartbeat_to_coordinator(cx, request)
        .await
        .unwrap_or_else(|refusal| ShareGroupHeartbeatResponse {
            error_code: refusal.code,
            error_message: refusal.message,
            ..ShareGroupHeartbeatResponse::default()
        })
}

async fn pass_heartbeat_to_coordinator<'r>(
    cx: &Context,
    request: ShareGroupHeartbeatRequest<'r>,
) -> Result<ShareGroupHeartbeatResponse<'r>, Refusal> {
    let (group, member) =
        check_member_access(cx, Some(&request.group_id), Some(&request.member_id))?;
    let names = request.subscribed_topic_names;
    if !names
        .iter()
        .flatten()
        .all(|name| authorize(cx, Operation::Describe, Resource::Topic(name)))
    {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let heartbeat = ShareHeartbeat {
        group,
        member,
        epoch: request.member_epoch,
        rack: request.rack_id.as_deref().map(group::owned_str),
        topics: names.map(|names| {
            names
                .iter()
                .map(|name| group::owned_str(name))
                .collect_tree()
        }),
        client: group::client_id_and_host(cx),
    };
    heartbeat
        .check()
        .map_err(|error| share::group_error_to_refusal(&request.group_id, &error))?;
    let heard = share::ask_coordinator(cx, &request.group_id, heartbeat).await?;
    let assignment = heard.assignment.map(|topics| {
        let topics = topics.iter().map(|(id, indexes)| TopicPartitions {
            topic_id: id.uuid(),
            partitions: indexes.iter().map(|it| it.get()).collect(),
        });
        Assignment {
            topic_partitions: topics.collect(),
        }
    });
    Ok(ShareGroupHeartbeatResponse {
        member_id: Some(request.member_id),
        member_epoch: heard.epoch,
        heartbeat_interval_ms: i32::try_from(heard.heartbeat_interval.as_millis())
            .unwrap_or(i32::MAX),
        assignment,
        ..ShareGroupHeartbeatResponse::default()
    })
}
