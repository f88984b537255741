//! Parses and validates the ACLs and ACL filters in requests.

use std::borrow::Cow;

use ipnet::IpNet;
use ottla_metadata::acl::{
    ANY, Acl, AclFilter, CLUSTER_NAME, MATCH, Operation, PatternFilter, PatternType, Permission,
    ResourceType,
};
use ottla_wire::messages::create_acls::AclCreation;
use ottla_wire::messages::delete_acls::DeleteAclsFilter;

use super::Failure;

pub(crate) fn parse_acl(creation: &AclCreation<'_>) -> Result<Acl, Failure> {
    let invalid =
        |field: &str, code: i8| Failure::invalid_request(format!("Invalid {field} {code}"));
    let AclCreation {
        resource_type,
        resource_pattern_type: pattern_type,
        operation,
        permission_type,
        ..
    } = *creation;
    let acl = Acl {
        resource_type: ResourceType::from_code(resource_type)
            .ok_or_else(|| invalid("resourceType", resource_type))?,
        pattern_type: PatternType::from_code(pattern_type)
            .ok_or_else(|| invalid("patternType", pattern_type))?,
        name: creation.resource_name.to_string(),
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: Operation::from_code(operation)
            .ok_or_else(|| invalid("operation", operation))?,
        permission: Permission::from_code(permission_type)
            .ok_or_else(|| invalid("permissionType", permission_type))?,
    };
    if acl.resource_type == ResourceType::Cluster && acl.name != CLUSTER_NAME {
        return Err(Failure::invalid_request(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        )));
    }
    if acl.name.is_empty() {
        return Err(Failure::invalid_request("Invalid empty resource name"));
    }
    if !acl.principal.contains(':') {
        return Err(Failure::invalid_request(format!(
            "Could not parse principal from `{}`: write it as User:NAME",
            acl.principal
        )));
    }
    if acl.host.is_empty() || (acl.host.contains('/') && acl.host.parse::<IpNet>().is_err()) {
        return Err(Failure::invalid_request(format!(
            "Invalid host `{}`: write an address, a CIDR range or *",
            acl.host
        )));
    }
    Ok(acl)
}

pub(crate) fn parse_filter(filter: &DeleteAclsFilter<'_>) -> Result<AclFilter, Failure> {
    fn parse_code_or_any<T>(code: i8, known: fn(i8) -> Option<T>) -> Result<Option<T>, Failure> {
        match known(code) {
            None if code != ANY => Err(Failure::invalid_request(format!(
                "The filter has the unknown element {code}."
            ))),
            found => Ok(found),
        }
    }
    let text = |text: &Option<Cow<'_, str>>| text.as_deref().map(str::to_owned);
    Ok(AclFilter {
        resource_type: parse_code_or_any(filter.resource_type_filter, ResourceType::from_code)?,
        pattern: match filter.pattern_type_filter {
            MATCH => PatternFilter::Match,
            code => parse_code_or_any(code, PatternType::from_code)?
                .map_or(PatternFilter::Any, PatternFilter::Exactly),
        },
        name: text(&filter.resource_name_filter),
        principal: text(&filter.principal_filter),
        host: text(&filter.host_filter),
        operation: parse_code_or_any(filter.operation, Operation::from_code)?,
        permission: parse_code_or_any(filter.permission_type, Permission::from_code)?,
    })
}
