//! Finds out whether ACLs hide transactional ids from the user. Coordinators leave such ids out of
//! their lists without an error.
//!
//! Ids that the same ACLs cover get the same verdict. So it is enough to ask about one id for each
//! ACL, and one that no ACL names.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use ottla_client::{Client, all_acls_request, read_acls, told};
use ottla_metadata::acl::{PatternType, ResourceType};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_transactions::DescribeTransactionsRequest;

use ottla_cli_base::say;

/// An id that no ACL is expected to name. It is also appended to prefixes.
const UNNAMED: &str = "~ottla-permission-check";

/// Fails if the user may not describe some transactional id.
pub(super) async fn require_all_ids(client: &mut Client) -> Result<()> {
    let answer = client.call_any(&all_acls_request()).await?;
    let response = answer.decode()?;
    if response.error_code == ErrorCode::SecurityDisabled {
        return Ok(());
    }
    let are_acls_hidden = response.error_code == ErrorCode::ClusterAuthorizationFailed;
    if !are_acls_hidden {
        told(response.error_code, response.error_message.as_deref())?;
    }
    let mut ids = BTreeSet::from([UNNAMED.to_owned()]);
    let acls = read_acls(&response).into_iter().flatten();
    for acl in acls.filter(|acl| acl.resource_type == ResourceType::TransactionalId) {
        ids.insert(match acl.pattern_type {
            PatternType::Literal => acl.name,
            PatternType::Prefixed => format!("{}{UNNAMED}", acl.name),
        });
    }
    ensure!(
        may_describe(client, ids).await?,
        "cannot tell whether a transaction hangs: you need the Describe permission on every transactional id"
    );
    if are_acls_hidden {
        say(
            "warning: a healthy transaction looks hanging if an ACL hides its transactional id from you; \
             with the Describe permission on the cluster, the command rules that out",
        );
    }
    Ok(())
}

/// Any broker can answer, because it checks the permission before it looks for the coordinator.
async fn may_describe(client: &mut Client, ids: BTreeSet<String>) -> Result<bool> {
    let request = DescribeTransactionsRequest {
        transactional_ids: ids.into_iter().map(Into::into).collect(),
    };
    let answer = client.call_any(&request).await?;
    let states = answer.decode()?.transaction_states;
    Ok(states
        .iter()
        .all(|state| state.error_code != ErrorCode::TransactionalIdAuthorizationFailed))
}
