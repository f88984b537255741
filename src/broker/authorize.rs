//! How handlers ask whether the connection's principal may. The rules are in [`ottla_security::authorizer`].

use std::sync::Arc;

use ottla_coordinator::group::request::Sight;

use super::context::Context;
use super::partitions::{self, Missing, Named};
pub use ottla_metadata::acl::Operation;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_security::authorizer::Caller;
pub use ottla_security::authorizer::Resource;
use ottla_wire::error_code::ErrorCode;

/// What can be done to a group.
pub const GROUP_OPERATIONS: &[Operation] = &[
    Operation::Read,
    Operation::Delete,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

/// What can be done to the cluster.
const CLUSTER_OPERATIONS: &[Operation] = &[
    Operation::Create,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
];

/// What can be done to a topic.
pub const TOPIC_OPERATIONS: &[Operation] = &[
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

fn caller(cx: &Context) -> Caller<'_> {
    Caller {
        principal: &cx.connection.principal,
        address: cx.connection.peer.ip(),
    }
}

/// Whether the principal may do `operation` to `resource`. A denial is logged.
pub fn authorize(cx: &Context, operation: Operation, resource: Resource<'_>) -> bool {
    let is_allowed = cx
        .broker
        .security
        .access
        .authorize(caller(cx), operation, resource);
    if !is_allowed {
        cx.note_unauthorized();
    }
    is_allowed
}

/// The same without a log line: for what only filters a listing, or has an alternative.
pub fn permits(cx: &Context, operation: Operation, resource: Resource<'_>) -> bool {
    cx.broker
        .security
        .access
        .permits(caller(cx), operation, resource)
}

/// The topic that a request names, if the principal may do `operation` to it.
///
/// A name is refused whether or not a topic has it, so that the answer does not tell. An id is not to be guessed.
pub(crate) fn find_allowed_topic<'i>(
    cx: &Context,
    image: &'i MetadataImage,
    operation: Operation,
    named: Named<'_>,
) -> Result<&'i Arc<TopicImage>, Missing> {
    let found = partitions::find_topic(image, named);
    let name = match (&found, named) {
        (_, Named::Name(name)) => name,
        (Ok(topic), Named::Id(_)) => topic.name(),
        (Err(_), Named::Id(_)) => return found,
    };
    if authorize(cx, operation, Resource::Topic(name)) {
        found
    } else {
        Err(Missing::Unknown(ErrorCode::TopicAuthorizationFailed))
    }
}

/// Whether answers can depend on who asks.
pub fn has_authorizer(cx: &Context) -> bool {
    cx.broker.security.access.has_authorizer()
}

/// Which topics the principal may describe, for the group coordinator; `None` if all of them.
pub fn sight(cx: &Context) -> Option<Sight> {
    has_authorizer(cx).then(|| {
        let security = cx.broker.security.clone();
        let (principal, address) = (cx.connection.principal.clone(), cx.connection.peer.ip());
        Sight::new(move |topic| {
            let caller = Caller {
                principal: &principal,
                address,
            };
            security
                .access
                .permits(caller, Operation::Describe, Resource::Topic(topic))
        })
    })
}

/// What the principal may do to the cluster, one bit each; none if it may not describe it.
pub fn cluster_operations(cx: &Context) -> i32 {
    if permits(cx, Operation::Describe, Resource::Cluster) {
        allowed_operations(cx, Resource::Cluster, CLUSTER_OPERATIONS)
    } else {
        0
    }
}

/// Whether there is any topic that the principal may write to.
pub fn may_write_any_topic(cx: &Context) -> bool {
    cx.broker.security.access.may_write_any_topic(caller(cx))
}

/// Those of `operations` that the principal may do, one bit each.
pub fn allowed_operations(cx: &Context, resource: Resource<'_>, operations: &[Operation]) -> i32 {
    let allowed = operations
        .iter()
        .filter(|operation| permits(cx, **operation, resource));
    allowed.fold(0, |bits, operation| bits | (1 << operation.code()))
}
