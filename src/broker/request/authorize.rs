//! The authorization checks that handlers make for the connection's principal. The rules are in
//! [`ottla_security::authorizer`].

use std::sync::Arc;

use ottla_coordinator::group::request::Sight;

use super::context::Context;
use super::partitions::{self, PartitionLookupError, TopicNameOrId};
pub(crate) use ottla_metadata::acl::Operation;
use ottla_metadata::{MetadataImage, TopicImage, schedules};
use ottla_security::access::Access;
use ottla_security::authorizer::Caller;
pub(crate) use ottla_security::authorizer::Resource;
use ottla_wire::error_code::ErrorCode;

/// The ACL operations that apply to a group.
pub(crate) const GROUP_OPERATIONS: &[Operation] = &[
    Operation::Read,
    Operation::Delete,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

/// The ACL operations that apply to the cluster.
const CLUSTER_OPERATIONS: &[Operation] = &[
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// The ACL operations that apply to a topic.
pub(crate) const TOPIC_OPERATIONS: &[Operation] = &[
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

fn caller<'a>(cx: &'a Context, groups: &'a [String]) -> Caller<'a> {
    Caller {
        principal: &cx.connection.principal,
        address: cx.connection.peer.ip(),
        groups,
    }
}

/// Has `ask` judge the client with its current groups.
fn judge(
    cx: &Context,
    operation: Operation,
    resource: Resource<'_>,
    ask: fn(&Access, Caller<'_>, Operation, Resource<'_>) -> bool,
) -> bool {
    let access = &cx.broker.security.access;
    let ask = |groups: &[String]| ask(access, caller(cx, groups), operation, resource);
    match &cx.connection.membership {
        Some(membership) => {
            let version = cx.broker.metadata.load().version();
            membership.judge(version, operation, resource, ask)
        }
        None => ask(&[]),
    }
}

/// Whether the principal may do `operation` to `resource`. A denial is logged.
pub(crate) fn authorize(cx: &Context, operation: Operation, resource: Resource<'_>) -> bool {
    let is_allowed = judge(cx, operation, resource, Access::authorize);
    if !is_allowed {
        cx.note_unauthorized();
    }
    is_allowed
}

/// Like `authorize`, but a denial is not logged. Use it to filter a listing, or when another
/// permission would also suffice.
pub(crate) fn permits(cx: &Context, operation: Operation, resource: Resource<'_>) -> bool {
    judge(cx, operation, resource, Access::permits)
}

/// Like `authorize` for a group. Clients may only describe the group that holds the progress of
/// schedule topics, whatever their rights, because a change there would lose or repeat deliveries.
pub(crate) fn authorize_group(cx: &Context, operation: Operation, group: &str) -> bool {
    let is_reserved =
        group == schedules::GROUP && operation != Operation::Describe && !cx.is_internal_request();
    !is_reserved && authorize(cx, operation, Resource::Group(group))
}

/// Looks up a topic by name or id, and checks that the principal may perform `operation` on the
/// topic.
///
/// For a name, the ACLs are checked even if the topic does not exist, so that the error does not
/// reveal which topics exist. An unknown id is reported as unknown without a check, because ids
/// cannot be guessed.
pub(crate) fn find_allowed_topic<'i>(
    cx: &Context,
    image: &'i MetadataImage,
    operation: Operation,
    named: TopicNameOrId<'_>,
) -> Result<&'i Arc<TopicImage>, PartitionLookupError> {
    let found = partitions::find_topic(image, named);
    let name = match (&found, named) {
        (_, TopicNameOrId::Name(name)) => name,
        (Ok(topic), TopicNameOrId::Id(_)) => topic.name(),
        (Err(_), TopicNameOrId::Id(_)) => return found,
    };
    if authorize(cx, operation, Resource::Topic(name)) {
        found
    } else {
        Err(PartitionLookupError::Unknown(
            ErrorCode::TopicAuthorizationFailed,
        ))
    }
}

/// Whether an authorizer is configured. If so, different principals may get different responses to
/// the same request.
pub(crate) fn has_authorizer(cx: &Context) -> bool {
    cx.broker.security.access.has_authorizer()
}

/// A filter with which the group coordinator checks whether the principal may describe a topic.
/// `None` without an authorizer.
pub(crate) fn sight(cx: &Context) -> Option<Sight> {
    has_authorizer(cx).then(|| {
        let security = cx.broker.security.clone();
        let principal = cx.connection.principal.clone();
        let address = cx.connection.peer.ip();
        let membership = cx.connection.membership.clone();
        Sight::new(move |topic| {
            let groups = membership.as_ref().map(|it| it.groups());
            let caller = Caller {
                principal: &principal,
                address,
                groups: groups.as_deref().unwrap_or_default(),
            };
            security
                .access
                .permits(caller, Operation::Describe, Resource::Topic(topic))
        })
    })
}

/// The bit set of the principal's authorized operations on the cluster. It is empty if the
/// principal may not describe the cluster.
pub(crate) fn cluster_operations(cx: &Context) -> i32 {
    if permits(cx, Operation::Describe, Resource::Cluster) {
        allowed_operations(cx, Resource::Cluster, CLUSTER_OPERATIONS)
    } else {
        0
    }
}

/// Whether there is any topic that the principal may write to.
pub(crate) fn may_write_any_topic(cx: &Context) -> bool {
    let groups = cx.connection.groups();
    cx.broker
        .security
        .access
        .may_write_any_topic(caller(cx, &groups))
}

/// Checks which of `operations` the principal may perform on `resource`. Returns a bit set, indexed
/// by Kafka's operation codes.
pub(crate) fn allowed_operations(
    cx: &Context,
    resource: Resource<'_>,
    operations: &[Operation],
) -> i32 {
    let allowed = operations
        .iter()
        .filter(|operation| permits(cx, **operation, resource));
    allowed.fold(0, |bits, operation| bits | (1 << operation.code()))
}
