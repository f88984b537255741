//! `DescribeUserScramCredentials`: lists the SCRAM mechanisms of users. The response never contains
//! salts or keys.

use std::collections::BTreeMap;

use ottla_metadata::credential::ScramHash;
use ottla_metadata::image::UsersImage;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};

use super::{Failure, check_cluster_access, error_code_and_message};
use crate::request::authorize::Operation;
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeUserScramCredentialsRequest<'r>,
) -> DescribeUserScramCredentialsResponse<'r> {
    let access = check_cluster_access(cx, Operation::Describe);
    let image = cx.broker.metadata.image();
    let asked = request.users.unwrap_or_default();
    // The users to describe. The value is `true` if the request lists the user more than once. An
    // empty request selects all users.
    let mut users: BTreeMap<&str, bool> = BTreeMap::new();
    for user in &asked {
        users
            .entry(&user.name)
            .and_modify(|is_repeated| *is_repeated = true)
            .or_default();
    }
    if asked.is_empty() && access.is_ok() {
        users.extend(image.users().iter().map(|(user, ..)| (user, false)));
    }
    let results = users.into_iter().map(|(user, is_repeated)| {
        let found = access
            .clone()
            .and_then(|()| describe_user(image.users(), user, is_repeated));
        let (error_code, error_message) = error_code_and_message(&found);
        DescribeUserScramCredentialsResult {
            user: user.to_owned().into(),
            error_code,
            error_message: error_message.or_else(|| Some("".into())),
            credential_infos: found.unwrap_or_default(),
        }
    });
    let (error_code, error_message) = error_code_and_message(&access);
    DescribeUserScramCredentialsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: error_message.or_else(|| Some("".into())),
        results: results.collect(),
    }
}

fn describe_user(
    users: &UsersImage,
    user: &str,
    is_repeated: bool,
) -> Result<Vec<CredentialInfo>, Failure> {
    if is_repeated {
        let message = format!(
            "Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
        );
        return Err(Failure::new(ErrorCode::DuplicateResource, message));
    }
    let infos = ScramHash::ALL.into_iter().filter_map(|hash| {
        Some(CredentialInfo {
            mechanism: hash.code(),
            iterations: users.find(user, hash)?.iterations.cast_signed(),
        })
    });
    let infos: Vec<CredentialInfo> = infos.collect();
    if infos.is_empty() {
        let message = format!("Attempt to describe a user credential that does not exist: {user}");
        return Err(Failure::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(infos)
}
