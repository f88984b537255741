//! What the handlers of groups share: the way to the coordinator, and names that outlive a request.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::Pending;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::{GroupId, InstanceId};
use ottla_coordinator::group::request::{Client, Identity, Question};
use ottla_metadata::PartitionIndex;
use ottla_security::shortened;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode;
use crate::authorize::{Operation, Resource, authorize};
use crate::context::Context;
use crate::read_only;

/// Asks the coordinator of a group. The caller has seen to it that the client may.
pub(super) async fn ask<Q: Question>(
    cx: &Context,
    group: &str,
    question: Q,
) -> Result<Q::Answer, GroupError> {
    let answer = begin(cx, group, question).answer().await;
    // Most responses have no room for a message.
    if let Err(error @ GroupError::TooLarge) = &answer {
        tracing::warn!(peer = %cx.connection.peer, group = %shortened(group), api = %cx.api, "a request was refused: {error}");
    }
    answer
}

/// The same; the answer can be waited for when others have been asked too.
pub(super) fn begin<Q: Question>(cx: &Context, group: &str, question: Q) -> Pending<Q> {
    match partition(cx, group) {
        Some(partition) => {
            let caller = cx.coordinator_caller();
            cx.broker.coordinators.ask_for(caller, partition, question)
        }
        None => Pending::not_coordinator(),
    }
}

/// The partition that holds the group, once there are any.
pub(super) fn partition(cx: &Context, group: &str) -> Option<PartitionIndex> {
    let (partition, _) = cx
        .broker
        .coordinators
        .locate(&cx.broker.metadata.load(), group)?;
    Some(partition)
}

/// The group as a name, if the client may do that to it. Members of a group need one that is not empty.
pub(super) fn member_of(cx: &Context, group: &str) -> Result<GroupId, ErrorCode> {
    check(cx, Operation::Read, group)?;
    if group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(GroupId::from(group))
}

/// Whether the client may.
pub(super) fn check(cx: &Context, operation: Operation, group: &str) -> Result<(), ErrorCode> {
    if !authorize(cx, operation, Resource::Group(group)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    match read_only::refusal(cx) {
        // Java's producer takes any unexpected code here for fatal, and could then not abort its transaction.
        Some(_) if matches!(cx.api, ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit) => {
            Err(ErrorCode::GroupAuthorizationFailed)
        }
        Some(_) => Err(ErrorCode::PolicyViolation),
        None => Ok(()),
    }
}

/// Who a member says that it is.
pub(super) fn identity(member: &str, instance: Option<&str>, generation: i32) -> Identity {
    Identity {
        member: member.into(),
        instance: instance.map(InstanceId::from),
        generation,
    }
}

/// Who is at the other end, as Kafka writes it.
pub(super) fn client(cx: &Context) -> Client {
    Client {
        id: cx.client_id.as_deref().unwrap_or_default().into(),
        host: format!("/{}", cx.connection.peer.ip()).into(),
    }
}

/// The code of a result.
pub(super) fn code(result: &Result<(), GroupError>) -> ErrorCode {
    result
        .as_ref()
        .map_or_else(ToErrorCode::code, |()| ErrorCode::None)
}

/// The message of an error, with the name of the group. Operators search for Kafka's words, so the common ones have them.
pub(super) fn message(group: &str, error: &GroupError) -> String {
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

/// The names in the order of the request, each once. A repeated name would have its group in the answer as often, however large it is.
pub(super) fn distinct(mut names: Vec<Cow<'_, str>>) -> Vec<Cow<'_, str>> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// A text of the request that is kept.
pub(super) fn kept(text: &str) -> Arc<str> {
    Arc::from(text)
}
