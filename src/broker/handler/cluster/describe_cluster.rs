//! `DescribeCluster`: lists the brokers. On the quorum's listener, it lists the controllers instead
//! (KIP-919).

use ottla_metadata::{BrokerId, MetadataImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use crate::control::members;
use crate::request::authorize::{Operation, Resource, authorize, cluster_operations};
use crate::request::context::Context;
use crate::request::partitions::is_advertised_to_clients;

/// The `endpoint_type` that asks for brokers.
const ENDPOINT_TYPE_BROKER: i8 = 1;
/// The `endpoint_type` that asks for controllers. Only the quorum's listener accepts it.
const ENDPOINT_TYPE_CONTROLLER: i8 = 2;

/// The id to report as the controller, and the brokers or controllers to list in the response.
type ControllerIdAndNodes = (Option<BrokerId>, Vec<DescribeClusterBroker<'static>>);

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(
    cx: &Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse<'static> {
    if let Some((error_code, message)) = refusal_of_request(cx, request.endpoint_type) {
        return DescribeClusterResponse {
            error_code,
            error_message: Some(message.into()),
            endpoint_type: request.endpoint_type,
            ..DescribeClusterResponse::default()
        };
    }
    let image = cx.broker.metadata.image();
    let (controller, brokers) = if cx.connection.is_to_quorum {
        list_controllers(cx, &image)
    } else {
        list_brokers(cx, &image, request.include_fenced_brokers)
    };
    let cluster_authorized_operations = if request.include_cluster_authorized_operations {
        cluster_operations(cx)
    } else {
        i32::MIN
    };
    DescribeClusterResponse {
        endpoint_type: request.endpoint_type,
        cluster_id: cx.broker.cluster_id(&image).to_owned().into(),
        controller_id: BrokerId::to_wire(controller),
        brokers,
        cluster_authorized_operations,
        ..DescribeClusterResponse::default()
    }
}

fn refusal_of_request(cx: &Context, endpoint_type: i8) -> Option<(ErrorCode, String)> {
    let is_to_quorum = cx.connection.is_to_quorum;
    // As in Kafka, a controller requires the Alter permission for this request, while a broker
    // requires no permission.
    if is_to_quorum && !authorize(cx, Operation::Alter, Resource::Cluster) {
        let code = ErrorCode::ClusterAuthorizationFailed;
        return Some((code, code.message().to_owned()));
    }
    let (found, wanted) = match endpoint_type {
        ENDPOINT_TYPE_BROKER if is_to_quorum => ("CONTROLLER", "BROKER"),
        ENDPOINT_TYPE_CONTROLLER if !is_to_quorum => ("BROKER", "CONTROLLER"),
        ENDPOINT_TYPE_BROKER | ENDPOINT_TYPE_CONTROLLER => return None,
        other => {
            let message = format!("Unsupported endpoint type {other}");
            return Some((ErrorCode::UnsupportedEndpointType, message));
        }
    };
    // Version 0 predates `MISMATCHED_ENDPOINT_TYPE`, so its clients get `INVALID_REQUEST` instead.
    let code = if cx.version == 0 {
        ErrorCode::InvalidRequest
    } else {
        ErrorCode::MismatchedEndpointType
    };
    Some((
        code,
        format!(
            "The request was sent to an endpoint of type {found}, but we wanted an endpoint of type {wanted}"
        ),
    ))
}

fn list_brokers(
    cx: &Context,
    image: &MetadataImage,
    includes_fenced: bool,
) -> ControllerIdAndNodes {
    let wanted = image
        .brokers()
        .iter()
        .filter(|broker| includes_fenced || is_advertised_to_clients(broker));
    let brokers = wanted.filter_map(|broker| {
        let endpoint = broker.endpoint(&cx.connection.listener)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.get(),
            host: endpoint.host.clone().into(),
            port: i32::from(endpoint.port),
            rack: broker.rack.clone().map(Into::into),
            is_fenced: broker.is_fenced,
        })
    });
    // Report a broker as the controller to Kafka's clients, because they send requests to the
    // reported node. ottla's own client is told the real controller, even if that node is not a
    // broker.
    let leader = cx
        .broker
        .admin
        .quorum
        .leader()
        .filter(|_| cx.is_from_own_client());
    let separate = leader.filter(|id| image.node(*id).is_some_and(|node| !node.is_broker));
    let controller = separate.unwrap_or_else(|| cx.broker.controller_id(image));
    (Some(controller), brokers.collect())
}

/// Lists the quorum's voters, and the observers that may become voters.
fn list_controllers(cx: &Context, image: &MetadataImage) -> ControllerIdAndNodes {
    let quorum = cx.broker.admin.quorum.metrics();
    let wanted = members::voters_and_observers(&quorum).filter(|(id, _)| {
        quorum.voters.contains_key(&members::node_id(*id))
            || image.node(*id).is_none_or(|node| node.is_controller)
    });
    let controllers = wanted.filter_map(|(id, member)| {
        let (host, port) = members::quorum_endpoint(member)?;
        Some(DescribeClusterBroker {
            broker_id: id.get(),
            host: host.into(),
            port: port.into(),
            ..DescribeClusterBroker::default()
        })
    });
    let controllers: Vec<_> = controllers.collect();
    let is_listed = |id: &BrokerId| controllers.iter().any(|it| it.broker_id == id.get());
    let leader = cx.broker.admin.quorum.leader().filter(is_listed);
    (leader, controllers)
}
