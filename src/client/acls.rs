//! Lists a cluster's ACLs.

use ottla_metadata::acl::{ANY, Acl, Operation, PatternType, Permission, ResourceType};
use ottla_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};

/// The request whose filter matches every ACL.
pub fn all_acls_request() -> DescribeAclsRequest<'static> {
    DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

/// The ACLs of a response, with `None` for each one that has a code of a newer protocol.
pub fn read_acls(response: &DescribeAclsResponse<'_>) -> Vec<Option<Acl>> {
    let acls = response.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(|acl| {
            Some(Acl {
                resource_type: ResourceType::from_code(resource.resource_type)?,
                pattern_type: PatternType::from_code(resource.pattern_type)?,
                name: resource.resource_name.to_string(),
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: Operation::from_code(acl.operation)?,
                permission: Permission::from_code(acl.permission_type)?,
            })
        })
    });
    acls.collect()
}
