//! The APIs of consumer groups, and their helpers: authorization, calls to the coordinator, and
//! conversions of request fields and errors.

pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(super) mod coordinator_topic;
pub(crate) mod delete_groups;
pub(crate) mod describe_groups;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_groups;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod sync_group;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::Pending;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::{GroupId, InstanceId};
use ottla_coordinator::group::request::{Client, Identity, Question};
use ottla_metadata::PartitionIndex;
use ottla_security::shortened;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode;
use crate::request::authorize::{Operation, authorize_group};
use crate::request::context::Context;
use crate::request::read_only;

/// Sends a request to the group's coordinator and waits for the answer. The caller must have
/// authorized the client.
pub(super) async fn ask_coordinator<Q: Question>(
    cx: &Context,
    group: &str,
    question: Q,
) -> Result<Q::Answer, GroupError> {
    let answer = submit_to_coordinator(cx, group, question).answer().await;
    // Log these errors for the operator. Most responses of the group APIs have no field for an error
    // message, and librdkafka does not show the message of a refused conversion.
    if let Err(error @ (GroupError::TooLarge | GroupError::NotUpgradable(_))) = &answer {
        tracing::warn!(peer = %cx.connection.peer, group = %shortened(group), api = %cx.api, "a request was refused: {error}");
    }
    answer.map_err(|error| match error {
        GroupError::ReadOnly if read_only::only_pauses(cx) => GroupError::LoadInProgress,
        error => error,
    })
}

/// Submits a request to the group's coordinator without waiting, so that the caller can have
/// several requests in flight.
pub(super) fn submit_to_coordinator<Q: Question>(
    cx: &Context,
    group: &str,
    question: Q,
) -> Pending<Q> {
    match offsets_topic_partition(cx, group) {
        Some(partition) => {
            let caller = cx.client_identity_for_memory_limit();
            cx.broker.coordinators.ask_for(caller, partition, question)
        }
        None => Pending::not_coordinator(),
    }
}

/// Returns the group's partition of `__consumer_offsets`, or `None` if that topic does not exist
/// yet.
pub(super) fn offsets_topic_partition(cx: &Context, group: &str) -> Option<PartitionIndex> {
    let (partition, _) = cx
        .broker
        .coordinators
        .locate(&cx.broker.metadata.load(), group)?;
    Some(partition)
}

/// Checks that the client may act as a member of the group, and that the group id is not empty.
pub(super) fn check_member_access(cx: &Context, group: &str) -> Result<GroupId, ErrorCode> {
    check_access(cx, Operation::Read, group)?;
    if group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(GroupId::from(group))
}

/// Authorizes `operation` on the group. Also refuses the request if the cluster's read-only mode
/// forbids it.
pub(super) fn check_access(
    cx: &Context,
    operation: Operation,
    group: &str,
) -> Result<(), ErrorCode> {
    if !authorize_group(cx, operation, group) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    read_only::arrival_error(cx, &cx.broker.metadata.load()).map_or(Ok(()), Err)
}

/// Bundles the member id, group instance id and generation from a request, for the coordinator to
/// verify.
pub(super) fn member_identity(member: &str, instance: Option<&str>, generation: i32) -> Identity {
    Identity {
        member: member.into(),
        instance: instance.map(InstanceId::from),
        generation,
    }
}

/// The client id and host to record for a group member. As in Kafka, the host is an IP address with
/// a leading slash.
pub(super) fn client_id_and_host(cx: &Context) -> Client {
    Client {
        id: cx.client_id.as_deref().unwrap_or_default().into(),
        host: format!("/{}", cx.connection.peer.ip()).into(),
    }
}

pub(super) fn error_code_of(result: &Result<(), GroupError>) -> ErrorCode {
    result
        .as_ref()
        .map_or_else(ToErrorCode::code, |()| ErrorCode::None)
}

/// Returns an error message that names the group. Common errors use Kafka's exact wording, so that
/// operators can search for the text.
pub(super) fn error_message(group: &str, error: &GroupError) -> String {
    let group = shortened(group);
    match error {
        GroupError::GroupIdNotFound => format!("Group {group} not found."),
        GroupError::NotOfKind(kind) => format!("Group {group} is not a {kind} group."),
        GroupError::NotUpgradable(reason) => {
            format!("Cannot upgrade classic group {group} to consumer group because {reason}.")
        }
        _ => format!("Group {group}: {error}."),
    }
}

/// Removes duplicate group ids and keeps the order. Otherwise a request could inflate its response
/// by naming a large group many times.
pub(super) fn distinct_ids(mut names: Vec<Cow<'_, str>>) -> Vec<Cow<'_, str>> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// Copies a string out of the request's buffer, so that the coordinator can keep it.
pub(super) fn owned_str(text: &str) -> Arc<str> {
    Arc::from(text)
}
