//! `ListGroups`: the groups that this broker coordinates.

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::request::{ListFilter, Listed};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

use crate::ToErrorCode as _;
use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::Context;

pub(crate) async fn handle(
    cx: &Context,
    request: ListGroupsRequest<'_>,
) -> ListGroupsResponse<'static> {
    let lower = |names: &[std::borrow::Cow<'_, str>]| {
        names
            .iter()
            .map(|name| name.to_ascii_lowercase())
            .collect_tree()
    };
    let filter = ListFilter {
        states: lower(&request.states_filter),
        types: lower(&request.types_filter),
    };
    let may_all = permits(cx, Operation::Describe, Resource::Cluster);
    let mut groups = Vec::new();
    for partition in cx.broker.coordinators.led(&cx.broker.metadata.image()) {
        let listed = cx.broker.coordinators.ask(partition, filter.clone());
        match listed.answer().await {
            Ok(listed) => groups.extend(
                listed
                    .into_iter()
                    .filter(|one| {
                        let id = one.group.as_str();
                        may_all || permits(cx, Operation::Describe, Resource::Group(id))
                    })
                    .map(|one| group_response(&one)),
            ),
            // Another broker now leads this partition of `__consumer_offsets`, and lists its
            // groups.
            Err(GroupError::NotCoordinator) => {}
            // Fail the whole request, because the client would mistake a partial list for a
            // complete one.
            Err(error) => {
                return ListGroupsResponse {
                    error_code: error.code(),
                    ..ListGroupsResponse::default()
                };
            }
        }
    }
    ListGroupsResponse {
        groups,
        ..ListGroupsResponse::default()
    }
}

fn group_response(one: &Listed) -> ListedGroup<'static> {
    ListedGroup {
        group_id: one.group.as_str().to_owned().into(),
        protocol_type: one.protocol_type.to_string().into(),
        group_state: one.state.into(),
        group_type: one.kind.into(),
    }
}
