//! `LeaveGroup`: removes members from a group. Before version 3, a request names only one member.

use ottla_coordinator::group::names::{InstanceId, MemberId};
use ottla_coordinator::group::request::{Leave, Leaving};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::context::Context;

/// The first version in which a request can name several members.
const FIRST_VERSION_WITH_MULTIPLE_MEMBERS: i16 = 3;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: LeaveGroupRequest<'r>,
) -> LeaveGroupResponse<'r> {
    let members = if cx.version >= FIRST_VERSION_WITH_MULTIPLE_MEMBERS {
        request.members
    } else {
        vec![MemberIdentity {
            member_id: request.member_id,
            ..MemberIdentity::default()
        }]
    };
    match remove_members(cx, &request.group_id, &members).await {
        Ok(codes) if cx.version >= FIRST_VERSION_WITH_MULTIPLE_MEMBERS => {
            let answers = members.into_iter().zip(codes);
            let answers = answers.map(|(member, error_code)| MemberResponse {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                error_code,
            });
            LeaveGroupResponse {
                members: answers.collect(),
                ..LeaveGroupResponse::default()
            }
        }
        Ok(codes) => response_with_code(codes.first().copied().unwrap_or_default()),
        Err(code) => response_with_code(code),
    }
}

async fn remove_members(
    cx: &Context,
    group: &str,
    members: &[MemberIdentity<'_>],
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let leaving = members.iter().map(|member| Leaving {
        member: MemberId::from(&*member.member_id),
        instance: member.group_instance_id.as_deref().map(InstanceId::from),
        reason: member.reason.as_deref().map(str::to_owned),
    });
    let leave = Leave {
        group: group::check_member_access(cx, group)?,
        members: leaving.collect(),
    };
    let left = group::ask_coordinator(cx, group, leave).await;
    let left = left.map_err(|error| error.code())?;
    Ok(left.iter().map(group::error_code_of).collect())
}

fn response_with_code(error_code: ErrorCode) -> LeaveGroupResponse<'static> {
    LeaveGroupResponse {
        error_code,
        ..LeaveGroupResponse::default()
    }
}
