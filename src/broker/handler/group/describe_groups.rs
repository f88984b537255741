//! `DescribeGroups`: describes classic groups, with their members and assignments.

use std::borrow::Cow;

use ottla_coordinator::group::request::{Describe, Described, DescribedMember};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::{GROUP_OPERATIONS, Operation, Resource, allowed_operations};
use crate::request::context::Context;

/// The first version that returns `GROUP_ID_NOT_FOUND` for an unknown group. Earlier versions
/// succeed and report the group as `Dead`.
const FIRST_VERSION_WITH_GROUP_ID_NOT_FOUND: i16 = 6;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeGroupsRequest<'r>,
) -> DescribeGroupsResponse<'r> {
    let names = group::distinct_ids(request.groups);
    let mut groups = Vec::with_capacity(names.len());
    for id in names {
        let mut described = describe_group(cx, id).await;
        if request.include_authorized_operations && described.error_code == ErrorCode::None {
            let resource = Resource::Group(&described.group_id);
            described.authorized_operations = allowed_operations(cx, resource, GROUP_OPERATIONS);
        }
        groups.push(described);
    }
    DescribeGroupsResponse {
        groups,
        ..DescribeGroupsResponse::default()
    }
}

async fn describe_group<'r>(cx: &Context, id: Cow<'r, str>) -> DescribedGroup<'r> {
    if let Err(error_code) = group::check_access(cx, Operation::Describe, &id) {
        return DescribedGroup {
            error_code,
            group_id: id,
            ..DescribedGroup::default()
        };
    }
    match group::ask_coordinator(cx, &id, Describe((&*id).into())).await {
        Ok(described) => group_response(id, described),
        Err(error)
            if error.code() == ErrorCode::GroupIdNotFound
                && cx.version < FIRST_VERSION_WITH_GROUP_ID_NOT_FOUND =>
        {
            DescribedGroup {
                group_id: id,
                group_state: "Dead".into(),
                ..DescribedGroup::default()
            }
        }
        Err(error) => DescribedGroup {
            error_code: error.code(),
            error_message: Some(group::error_message(&id, &error).into()),
            group_state: if error.code() == ErrorCode::GroupIdNotFound {
                "Dead".into()
            } else {
                "".into()
            },
            group_id: id,
            ..DescribedGroup::default()
        },
    }
}

fn group_response(group_id: Cow<'_, str>, described: Described) -> DescribedGroup<'_> {
    DescribedGroup {
        group_id,
        group_state: described.state.into(),
        protocol_type: described.protocol_type.to_string().into(),
        protocol_data: described.protocol.to_string().into(),
        members: described.members.into_iter().map(member_response).collect(),
        ..DescribedGroup::default()
    }
}

fn member_response(member: DescribedMember) -> DescribedGroupMember<'static> {
    DescribedGroupMember {
        member_id: member.member.as_str().to_owned().into(),
        group_instance_id: member.instance.map(|id| id.as_str().to_owned().into()),
        client_id: member.client.id.to_string().into(),
        client_host: member.client.host.to_string().into(),
        member_metadata: member.metadata.to_vec().into(),
        member_assignment: member.assignment.to_vec().into(),
    }
}
