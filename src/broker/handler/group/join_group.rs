//! `JoinGroup`: adds a member that uses the classic protocol to a group. While a classic group
//! rebalances, a successful response waits until the join phase has ended.

use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::{InstanceId, MemberId};
use ottla_coordinator::group::request::{Join, Joined, Protocol};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember,
};
use uuid::Uuid;

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::context::Context;

/// A generated member id starts with the group instance id or client id, truncated to this many
/// bytes. Kafka's clients limit an instance id to 249 characters, so their instance ids are not
/// truncated.
const MEMBER_ID_PREFIX_BYTES_MAX: usize = 255;
/// The first version with a rebalance timeout. Earlier versions use the session timeout instead
/// (KAFKA-8653).
const FIRST_VERSION_WITH_REBALANCE_TIMEOUT: i16 = 1;
/// The first version in which a new member without an instance id receives its member id, and must
/// then join again with it (KIP-394).
const FIRST_VERSION_WITH_MEMBER_ID_REQUIRED: i16 = 4;
/// The first version that sends a missing protocol name as null instead of as an empty string.
const FIRST_VERSION_WITH_NULLABLE_PROTOCOL_NAME: i16 = 7;
/// The first version that can tell the group's leader to skip the assignment (KIP-814).
const FIRST_VERSION_WITH_SKIP_ASSIGNMENT: i16 = 9;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: JoinGroupRequest<'r>,
) -> JoinGroupResponse<'r> {
    let group = match group::check_member_access(cx, &request.group_id) {
        Ok(group) => group,
        Err(code @ ErrorCode::GroupAuthorizationFailed) => {
            return error_response(cx, String::new(), code);
        }
        Err(code) => return error_response(cx, request.member_id.into_owned(), code),
    };
    let instance = request.group_instance_id.as_deref();
    let client = group::client_id_and_host(cx);
    let name = member_id_prefix(instance.unwrap_or(&client.id));
    let new_member = format!("{name}-{}", Uuid::new_v4());
    let timeout = if cx.version >= FIRST_VERSION_WITH_REBALANCE_TIMEOUT {
        request.rebalance_timeout_ms
    } else {
        request.session_timeout_ms
    };
    let join = Join {
        group,
        member: MemberId::from(&*request.member_id),
        new_member: MemberId::from(new_member.as_str()),
        must_know_id: cx.version >= FIRST_VERSION_WITH_MEMBER_ID_REQUIRED,
        knows_skipped_assignment: cx.version >= FIRST_VERSION_WITH_SKIP_ASSIGNMENT,
        instance: instance.map(InstanceId::from),
        client,
        session_timeout: duration_from_wire_ms(request.session_timeout_ms),
        rebalance_timeout: duration_from_wire_ms(timeout),
        protocol_type: group::owned_str(&request.protocol_type),
        protocols: request.protocols.iter().map(owned_protocol).collect(),
        reason: request.reason.as_deref().map(str::to_owned),
    };
    match group::ask_coordinator(cx, &request.group_id, join).await {
        Ok(joined) => success_response(joined),
        Err(error @ GroupError::MemberIdRequired) => error_response(cx, new_member, error.code()),
        // The group's state would be too large to store. Return `GROUP_MAX_SIZE_REACHED`, because
        // clients expect that code in a `JoinGroup` response and report it to the application.
        Err(GroupError::TooLarge) => {
            error_response(cx, String::new(), ErrorCode::GroupMaxSizeReached)
        }
        // As in Kafka, the response repeats the request's member id after these four errors. The
        // last arm leaves the id empty for other errors.
        Err(
            error @ (GroupError::InvalidSessionTimeout
            | GroupError::InconsistentGroupProtocol
            | GroupError::UnknownMemberId
            | GroupError::FencedInstanceId),
        ) => error_response(cx, request.member_id.into_owned(), error.code()),
        Err(error) => error_response(cx, String::new(), error.code()),
    }
}

/// Truncates a client id or group instance id for use as the start of a member id. The whole member
/// id must fit into a protocol string.
fn member_id_prefix(name: &str) -> &str {
    let end = name.floor_char_boundary(MEMBER_ID_PREFIX_BYTES_MAX);
    name.get(..end).unwrap_or(name)
}

fn owned_protocol(protocol: &JoinGroupRequestProtocol<'_>) -> Protocol {
    Protocol {
        name: group::owned_str(&protocol.name),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    }
}

fn duration_from_wire_ms(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

fn success_response(joined: Joined) -> JoinGroupResponse<'static> {
    let members = joined.members.into_iter();
    let members = members.map(|member| JoinGroupResponseMember {
        member_id: member.member.as_str().to_owned().into(),
        group_instance_id: member.instance.map(|id| id.as_str().to_owned().into()),
        metadata: member.metadata.to_vec().into(),
    });
    JoinGroupResponse {
        generation_id: joined.generation,
        protocol_type: Some(joined.protocol_type.to_string().into()),
        protocol_name: Some(joined.protocol.to_string().into()),
        leader: joined.leader.as_str().to_owned().into(),
        skip_assignment: joined.skip_assignment,
        member_id: joined.member.as_str().to_owned().into(),
        members: members.collect(),
        ..JoinGroupResponse::default()
    }
}

fn error_response(
    cx: &Context,
    member_id: String,
    error_code: ErrorCode,
) -> JoinGroupResponse<'static> {
    JoinGroupResponse {
        error_code,
        protocol_name: (cx.version < FIRST_VERSION_WITH_NULLABLE_PROTOCOL_NAME).then(|| "".into()),
        member_id: member_id.into(),
        ..JoinGroupResponse::default()
    }
}
