//! `CreateAcls`: validates each ACL separately, and adds the valid ACLs with one controller
//! command.

use ottla_metadata::acl::Acl;
use ottla_wire::messages::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};

use super::{
    Failure, acl_fields, ask_controller, check_access_to_acl_apis, error_code_and_message,
};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: CreateAclsRequest<'r>,
) -> CreateAclsResponse<'r> {
    let access = check_access_to_acl_apis(cx, Operation::Alter);
    let checked = request.creations.iter().map(|creation| {
        access
            .clone()
            .and_then(|()| acl_fields::parse_acl(creation))
    });
    let checked: Vec<Result<Acl, Failure>> = checked.collect();
    let created = send_acls_to_controller(cx, checked.iter().flatten().cloned().collect()).await;
    let results = checked.into_iter().map(|acl| {
        let (error_code, error_message) =
            error_code_and_message(&acl.and_then(|_| created.clone()));
        AclCreationResult {
            error_code,
            error_message,
        }
    });
    CreateAclsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    }
}

async fn send_acls_to_controller(cx: &Context, acls: Vec<Acl>) -> Result<(), Failure> {
    if !acls.is_empty() {
        ask_controller(cx, cx.broker.admin.controller.create_acls(acls)).await??;
    }
    Ok(())
}
