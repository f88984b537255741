//! What the config APIs share: the numbers of resource types, and who may.

use ottla_controller::command::{LOGGERS, NamedResource};
use ottla_wire::error_code::ErrorCode;

use crate::authorize::{Operation, Resource, authorize};
use crate::context::Context;
use crate::read_only;

/// A topic's number.
pub(crate) const TOPIC: i8 = 2;
/// A broker's number.
pub(crate) const BROKER: i8 = 4;
/// The number of a subscription to clients' metrics.
pub(crate) const CLIENT_METRICS: i8 = 16;
/// A consumer group's number.
pub(crate) const GROUP: i8 = 32;

/// The resource of a type's number and a name.
pub(crate) fn named(kind: i8, name: &str) -> NamedResource {
    match kind {
        TOPIC => NamedResource::Topic(name.to_owned()),
        BROKER => NamedResource::Broker(name.to_owned()),
        GROUP => NamedResource::Group(name.to_owned()),
        CLIENT_METRICS => NamedResource::ClientMetrics(name.to_owned()),
        LOGGERS => NamedResource::Loggers(name.to_owned()),
        kind => NamedResource::Other {
            kind,
            name: name.to_owned(),
        },
    }
}

/// The code of a refusal, or that the principal may.
pub(crate) fn check_access(
    cx: &Context,
    operation: Operation,
    resource: &NamedResource,
) -> Result<(), ErrorCode> {
    let (resource, refusal) = match resource {
        NamedResource::Topic(name) => (Resource::Topic(name), ErrorCode::TopicAuthorizationFailed),
        NamedResource::Group(name) => (Resource::Group(name), ErrorCode::GroupAuthorizationFailed),
        NamedResource::Broker(_)
        | NamedResource::ClientMetrics(_)
        | NamedResource::Loggers(_)
        | NamedResource::Other { .. } => (Resource::Cluster, ErrorCode::ClusterAuthorizationFailed),
    };
    if !authorize(cx, operation, resource) {
        return Err(refusal);
    }
    let changes_group =
        operation == Operation::AlterConfigs && matches!(resource, Resource::Group(_));
    if changes_group && read_only::refuses_group_settings(cx) {
        return Err(ErrorCode::PolicyViolation);
    }
    Ok(())
}
