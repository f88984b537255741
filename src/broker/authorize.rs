//! How handlers ask whether the connection's principal may. The rules are in [`crate::security::authorizer`].

use super::context::Context;
pub use crate::metadata::acl::Operation;
use crate::security::authorizer::Caller;
pub use crate::security::authorizer::Resource;

/// What can be done to a group.
pub const GROUP_OPERATIONS: &[Operation] = &[
    Operation::Read,
    Operation::Delete,
    Operation::Describe,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
];

/// What can be done to the cluster.
pub const CLUSTER_OPERATIONS: &[Operation] = &[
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
    cx.broker
        .security
        .access
        .authorize(caller(cx), operation, resource)
}

/// The same without a log line: for what only filters a listing, or has an alternative.
pub fn permits(cx: &Context, operation: Operation, resource: Resource<'_>) -> bool {
    cx.broker
        .security
        .access
        .permits(caller(cx), operation, resource)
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
