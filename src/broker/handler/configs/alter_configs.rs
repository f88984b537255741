//! `AlterConfigs`: replaces all dynamic configs of a resource. `IncrementalAlterConfigs` supersedes
//! this API.

use ottla_controller::command::{AlterResource, ConfigChange};
use ottla_wire::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use crate::handler::configs::config_resource::{check_access, parse_resource};
use crate::handler::configs::incremental_alter_configs::{
    ErrorCodeAndMessage, submit_valid_changes,
};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterConfigsRequest<'r>,
) -> AlterConfigsResponse<'r> {
    let checked: Vec<_> = request
        .resources
        .iter()
        .map(|resource| authorize_and_parse_resource(cx, resource))
        .collect();
    let results = submit_valid_changes(cx, checked, request.validate_only).await;
    let responses = request.resources.into_iter().zip(results).map(
        |(resource, (error_code, error_message))| AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        },
    );
    AlterConfigsResponse {
        throttle_time_ms: 0,
        responses: responses.collect(),
    }
}

fn authorize_and_parse_resource(
    cx: &Context,
    resource: &AlterConfigsResource<'_>,
) -> Result<AlterResource, ErrorCodeAndMessage> {
    let target = parse_resource(resource.resource_type, &resource.resource_name);
    check_access(cx, Operation::AlterConfigs, &target).map_err(|code| (code, None))?;
    let values = resource.configs.iter().map(|config| {
        (
            config.name.to_string(),
            config.value.as_ref().map(ToString::to_string),
        )
    });
    Ok(AlterResource {
        resource: target,
        change: ConfigChange::Replace(values.collect()),
    })
}
