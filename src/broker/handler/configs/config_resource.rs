//! Resource types and authorization for the config APIs.

use ottla_controller::command::{LOGGERS, NamedResource};
use ottla_wire::error_code::ErrorCode;

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::read_only;

/// The resource type of a topic.
pub(crate) const RESOURCE_TYPE_TOPIC: i8 = 2;
/// The resource type of a broker.
pub(crate) const RESOURCE_TYPE_BROKER: i8 = 4;
/// The resource type of a client metrics subscription.
pub(crate) const RESOURCE_TYPE_CLIENT_METRICS: i8 = 16;
/// The resource type of a group.
pub(crate) const RESOURCE_TYPE_GROUP: i8 = 32;

/// Converts the resource type and name in a request into a `NamedResource`.
pub(crate) fn parse_resource(kind: i8, name: &str) -> NamedResource {
    match kind {
        RESOURCE_TYPE_TOPIC => NamedResource::Topic(name.to_owned()),
        RESOURCE_TYPE_BROKER => NamedResource::Broker(name.to_owned()),
        RESOURCE_TYPE_GROUP => NamedResource::Group(name.to_owned()),
        RESOURCE_TYPE_CLIENT_METRICS => NamedResource::ClientMetrics(name.to_owned()),
        LOGGERS => NamedResource::Loggers(name.to_owned()),
        kind => NamedResource::Other {
            kind,
            name: name.to_owned(),
        },
    }
}

/// Authorizes `operation` on the resource. Also refuses a change to a group's settings if the
/// cluster's read-only mode forbids it.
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
    if changes_group && read_only::refuses_group_config_changes(cx) {
        return Err(ErrorCode::PolicyViolation);
    }
    Ok(())
}
