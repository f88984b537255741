//! Reports the recent metrics and events that this broker has recorded. The current ACLs decide
//! which of them the caller sees.

use std::sync::Weak;

use ottla_config::describe::ConfigEntry;
use ottla_telemetry::history::{Entry, Query, Scope};
use ottla_telemetry::problems::Problem;
use ottla_wire::error_code::ErrorCode;

use super::problems::{affected_resources, may_see_problem};
use crate::handler::security::access_status::json_config_entry;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

pub(super) fn history_as_config_entries(
    cx: &Context,
    query: &str,
) -> Result<Vec<ConfigEntry>, ErrorCode> {
    let query: Query = serde_json::from_str(query).map_err(|_| ErrorCode::InvalidRequest)?;
    check_access(cx, &query.scope)?;
    let activity = cx.broker.activity.get().and_then(Weak::upgrade);
    let activity = activity.ok_or(ErrorCode::BrokerNotAvailable)?;
    let sees_lag = |group: &str, topic: &str| {
        permits(cx, Operation::Describe, Resource::Group(group))
            && permits(cx, Operation::Describe, Resource::Topic(topic))
    };
    let is_shown = |problem: &Problem| {
        may_see_problem(cx, problem) && is_problem_relevant_to_scope(problem, &query.scope)
    };
    let mut entries = activity.history(&query, &sees_lag);
    entries.retain(|it| match it {
        Entry::Event(event) => event.problem.as_ref().is_none_or(is_shown),
        _ => true,
    });
    let image = cx.broker.metadata.image();
    let brokers = image.brokers().iter().map(|it| it.id.get()).collect();
    entries.push(Entry::Brokers(brokers));
    Ok(entries
        .iter()
        .map(|it| json_config_entry("history", it))
        .collect())
}

fn check_access(cx: &Context, scope: &Scope) -> Result<(), ErrorCode> {
    let (resource, refusal) = match scope {
        Scope::Cluster | Scope::Broker => {
            (Resource::Cluster, ErrorCode::ClusterAuthorizationFailed)
        }
        Scope::Topic(name) => (Resource::Topic(name), ErrorCode::TopicAuthorizationFailed),
        Scope::Group(name) => (Resource::Group(name), ErrorCode::GroupAuthorizationFailed),
    };
    authorize(cx, Operation::Describe, resource)
        .then_some(())
        .ok_or(refusal)
}

/// Whether the problem is relevant to `scope`. A problem that names no topic or group is relevant
/// to every scope.
fn is_problem_relevant_to_scope(problem: &Problem, scope: &Scope) -> bool {
    let mut affected = affected_resources(problem).peekable();
    affected.peek().is_none()
        || affected.any(|resource| match (scope, resource) {
            (Scope::Cluster | Scope::Broker, _) => true,
            (Scope::Topic(wanted), Resource::Topic(name))
            | (Scope::Group(wanted), Resource::Group(name)) => wanted == name,
            _ => false,
        })
}
