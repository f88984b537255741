//! `DeleteGroups`: deletes empty groups and their committed offsets.

use std::borrow::Cow;
use std::collections::VecDeque;

use ottla_coordinator::group::request::DeleteGroup;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};

use crate::ToErrorCode as _;
use crate::handler::group;
use crate::request::authorize::Operation;
use crate::request::context::Context;

/// The maximum number of groups that one request deletes concurrently. Concurrent deletions can
/// share a batch in `__consumer_offsets`. The limit leaves room in the coordinator's queues for
/// other clients.
const CONCURRENT_DELETIONS_MAX: usize = 64;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DeleteGroupsRequest<'r>,
) -> DeleteGroupsResponse<'r> {
    let begin = |id: Cow<'r, str>| {
        let may = group::check_access(cx, Operation::Delete, &id);
        let pending =
            may.map(|()| group::submit_to_coordinator(cx, &id, DeleteGroup((&*id).into())));
        (id, pending)
    };
    let mut results = Vec::with_capacity(request.groups_names.len());
    let mut ids = request.groups_names.into_iter();
    let mut begun = VecDeque::new();
    loop {
        if begun.is_empty() {
            begun.extend(ids.by_ref().take(CONCURRENT_DELETIONS_MAX).map(&begin));
        }
        let Some((group_id, pending)) = begun.pop_front() else {
            break;
        };
        let (error_code, message) = match pending {
            Err(code) => (code, None),
            Ok(pending) => match pending.answer().await {
                Ok(()) => (ErrorCode::None, None),
                Err(error) => (error.code(), Some(error.to_string())),
            },
        };
        results.push(DeletableGroupResult {
            group_id,
            error_code,
            error_message: message.map(Cow::Owned),
        });
    }
    DeleteGroupsResponse {
        results,
        ..DeleteGroupsResponse::default()
    }
}
