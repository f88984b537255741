//! `DescribeNodes`: reports the roles (broker, controller) of the quorum's members, and the nodes
//! that have yet to become voters. Kafka's `DescribeQuorum` has no fields for this information.

use std::collections::BTreeSet;

use ottla_metadata::BrokerId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_nodes::{
    DescribeNodesRequest, DescribeNodesResponse, DescribedNode,
};

use crate::control::members;
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(cx: &Context, request: DescribeNodesRequest) -> DescribeNodesResponse {
    let refused = |error_code| DescribeNodesResponse {
        error_code,
        ..DescribeNodesResponse::default()
    };
    if !authorize(cx, Operation::Describe, Resource::Cluster) {
        return refused(ErrorCode::ClusterAuthorizationFailed);
    }
    if cx.forward_error.is_some() {
        return refused(ErrorCode::NotLeaderOrFollower);
    }
    let quorum = cx.broker.admin.quorum.metrics();
    let image = cx.broker.metadata.image();
    let wanted = BTreeSet::from_iter(request.node_ids);
    let named = members::voters_and_observers(&quorum).filter(|(id, _)| wanted.contains(&id.get()));
    let nodes = named.map(|(id, _)| {
        let record = image.node(id);
        DescribedNode {
            node_id: id.get(),
            is_broker: record.is_none_or(|it| it.is_broker),
            is_controller: record.is_none_or(|it| it.is_controller),
        }
    });
    let awaited = members::awaited_voters(&quorum, &image);
    DescribeNodesResponse {
        nodes: nodes.collect(),
        awaited_voters: awaited.into_iter().map(BrokerId::get).collect(),
        ..DescribeNodesResponse::default()
    }
}
