//! `ListConfigResources`: lists the config resources of the requested types. Version 0 lists only
//! client metrics subscriptions.

use ottla_controller::command::LOGGERS;
use ottla_metadata::{ConfigResource as Of, MetadataImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::handler::configs::config_resource::{
    RESOURCE_TYPE_BROKER, RESOURCE_TYPE_CLIENT_METRICS, RESOURCE_TYPE_GROUP, RESOURCE_TYPE_TOPIC,
};
use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;
use crate::request::partitions::is_advertised_to_clients;

/// The resource types that a request may name.
const SUPPORTED_RESOURCE_TYPES: [i8; 5] = [
    RESOURCE_TYPE_TOPIC,
    RESOURCE_TYPE_BROKER,
    LOGGERS,
    RESOURCE_TYPE_CLIENT_METRICS,
    RESOURCE_TYPE_GROUP,
];

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse<'r> {
    let refused = |error_code| ListConfigResourcesResponse {
        error_code,
        ..ListConfigResourcesResponse::default()
    };
    if !authorize(cx, Operation::DescribeConfigs, Resource::Cluster) {
        return refused(ErrorCode::ClusterAuthorizationFailed);
    }
    let wanted = match request.resource_types {
        _ if cx.version == 0 => vec![RESOURCE_TYPE_CLIENT_METRICS],
        types if types.is_empty() => SUPPORTED_RESOURCE_TYPES.to_vec(),
        types => types,
    };
    if wanted
        .iter()
        .any(|kind| !SUPPORTED_RESOURCE_TYPES.contains(kind))
    {
        return refused(ErrorCode::UnsupportedVersion);
    }
    let image = cx.broker.metadata.image();
    let of_types = SUPPORTED_RESOURCE_TYPES
        .iter()
        .filter(|kind| wanted.contains(kind));
    let resources = of_types.flat_map(|kind| {
        let names = resource_names(&image, *kind).into_iter();
        names.map(|name| ConfigResource {
            resource_name: name.into(),
            resource_type: *kind,
        })
    });
    ListConfigResourcesResponse {
        config_resources: resources.collect(),
        ..ListConfigResourcesResponse::default()
    }
}

fn resource_names(image: &MetadataImage, kind: i8) -> Vec<String> {
    match kind {
        RESOURCE_TYPE_TOPIC => {
            let topics = image.topics().iter();
            topics.map(|topic| topic.name().to_string()).collect()
        }
        RESOURCE_TYPE_BROKER | LOGGERS => {
            let live = image
                .brokers()
                .iter()
                .filter(|broker| is_advertised_to_clients(broker));
            live.map(|broker| broker.id.to_string()).collect()
        }
        RESOURCE_TYPE_GROUP => {
            let configured = image.configs().iter();
            let groups = configured.filter_map(|(resource, _)| match resource {
                Of::Group(name) => Some(name.to_string()),
                _ => None,
            });
            groups.collect()
        }
        RESOURCE_TYPE_CLIENT_METRICS => {
            let subscriptions = image.configs().subscriptions();
            subscriptions.map(|(name, _)| name.to_owned()).collect()
        }
        _ => Vec::new(),
    }
}
