//! `DescribeAcls`: returns the ACLs that match a filter, grouped by resource pattern.

use ottla_metadata::acl::Acl;
use ottla_wire::messages::delete_acls::DeleteAclsFilter;
use ottla_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};

use super::{Failure, acl_fields, check_access_to_acl_apis, error_code_and_message};
use crate::request::authorize::Operation;
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeAclsRequest<'r>,
) -> DescribeAclsResponse<'r> {
    let found = matching_acls_by_resource(cx, request);
    let (error_code, error_message) = error_code_and_message(&found);
    DescribeAclsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: error_message.or_else(|| Some("".into())),
        resources: found.unwrap_or_default(),
    }
}

fn matching_acls_by_resource<'r>(
    cx: &Context,
    request: DescribeAclsRequest<'r>,
) -> Result<Vec<DescribeAclsResource<'r>>, Failure> {
    check_access_to_acl_apis(cx, Operation::Describe)?;
    let filter = acl_fields::parse_filter(&DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    })?;
    let image = cx.broker.metadata.image();
    let matched: Vec<&Acl> = image
        .acls()
        .iter()
        .filter(|acl| filter.matches(acl))
        .collect();
    let patterns = matched.chunk_by(|a, b| {
        (a.resource_type, a.pattern_type, &a.name) == (b.resource_type, b.pattern_type, &b.name)
    });
    Ok(patterns.filter_map(resource_response).collect())
}

fn resource_response<'r>(acls: &[&Acl]) -> Option<DescribeAclsResource<'r>> {
    let described = acls.iter().map(|acl| AclDescription {
        principal: acl.principal.clone().into(),
        host: acl.host.clone().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    });
    let first = acls.first()?;
    Some(DescribeAclsResource {
        resource_type: first.resource_type.code(),
        resource_name: first.name.clone().into(),
        pattern_type: first.pattern_type.code(),
        acls: described.collect(),
    })
}
