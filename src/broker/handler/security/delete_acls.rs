//! `DeleteAcls`: deletes the ACLs that match the filters, and returns them.

use std::ops::ControlFlow;

use ottla_metadata::acl::{Acl, AclFilter, visit_matches};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};

use super::{
    Failure, acl_fields, ask_controller, check_access_to_acl_apis, error_code_and_message,
};
use crate::handler::repeated::{ANSWER_TOO_LARGE, AnswerBudget};
use crate::request::authorize::Operation;
use crate::request::context::Context;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DeleteAclsRequest<'r>,
) -> DeleteAclsResponse<'r> {
    let access = check_access_to_acl_apis(cx, Operation::Alter);
    let checked = request.filters.iter().map(|filter| {
        access
            .clone()
            .and_then(|()| acl_fields::parse_filter(filter))
    });
    let checked: Vec<Result<AclFilter, Failure>> = checked.collect();
    let valid: Vec<AclFilter> = checked.iter().flatten().cloned().collect();
    let deleted = if valid.is_empty() {
        Ok(Vec::new())
    } else if is_answer_too_large(cx, &valid) {
        Err(Failure::invalid_request(ANSWER_TOO_LARGE))
    } else {
        ask_controller(cx, cx.broker.admin.controller.delete_acls(valid)).await
    };
    let mut deleted = deleted.map(Vec::into_iter);
    let results = checked.into_iter().map(|filter| {
        let matched = filter.and_then(|_| match &mut deleted {
            Ok(lists) => Ok(lists.next().unwrap_or_default()),
            Err(failure) => Err(failure.clone()),
        });
        let (error_code, error_message) = error_code_and_message(&matched);
        DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: matched
                .unwrap_or_default()
                .into_iter()
                .map(to_matching_acl)
                .collect(),
        }
    });
    DeleteAclsResponse {
        throttle_time_ms: 0,
        filter_results: results.collect(),
    }
}

/// The answer lists an ACL once for each filter that matches it.
fn is_answer_too_large(cx: &Context, filters: &[AclFilter]) -> bool {
    let image = cx.broker.metadata.image();
    let mut budget = AnswerBudget::new();
    let visited = visit_matches(filters, image.acls().iter(), |_, acl| {
        if budget.admit(cx, acl).is_err() {
            return ControlFlow::Break(());
        }
        let text_bytes = acl.name.len() + acl.principal.len() + acl.host.len();
        budget.spend(size_of::<DeleteAclsMatchingAcl<'_>>() + text_bytes);
        ControlFlow::Continue(())
    });
    visited.is_break()
}

fn to_matching_acl<'r>(acl: Acl) -> DeleteAclsMatchingAcl<'r> {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None,
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.into(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
