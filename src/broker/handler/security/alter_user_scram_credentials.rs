//! `AlterUserScramCredentials`: sets or deletes SCRAM credentials. A client may make one change per
//! user in a request.
//!
//! The handler derives SCRAM's stored key and server key from the salted password. The salted
//! password itself is never stored.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_controller::command::{AlterCredentials, CredentialChange};
use ottla_metadata::credential::ScramHash;
use ottla_security::principal::{FIRST_START, FIRST_USERS};
use ottla_security::scram::{ITERATIONS, SaltedPassword};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};

use super::{Failure, ask_controller, check_cluster_access, error_code_and_message};
use crate::request::authorize::Operation;
use crate::request::context::Context;

type UserAndParsedChange<'r> = (Cow<'r, str>, Result<CredentialChange, Failure>);

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterUserScramCredentialsRequest<'r>,
) -> AlterUserScramCredentialsResponse<'r> {
    let access = check_cluster_access(cx, Operation::Alter);
    let deletions = request
        .deletions
        .iter()
        .map(|one| (one.name.clone(), parse_deletion(&one.name, one.mechanism)));
    let upsertions = request
        .upsertions
        .iter()
        .map(|one| (one.name.clone(), parse_upsertion(one)));
    let mut checked: Vec<UserAndParsedChange<'r>> = deletions.chain(upsertions).collect();
    let is_first_administrator = &*cx.connection.principal == FIRST_START;
    let are_first_users = &*cx.connection.principal == FIRST_USERS;
    if !is_first_administrator && !are_first_users {
        refuse_duplicate_users(&mut checked);
    }
    let changes = checked.iter().filter_map(|(_, change)| change.clone().ok());
    let command = AlterCredentials {
        changes: changes.collect(),
        is_first_administrator,
        are_first_users,
    };
    let altered = match &access {
        Ok(()) if !command.changes.is_empty() => {
            ask_controller(cx, cx.broker.admin.controller.alter_credentials(command)).await
        }
        _ => Ok(Vec::new()),
    };
    let mut altered = altered.map(Vec::into_iter);
    let results = checked.into_iter().map(|(user, change)| {
        let result = access.clone().and(change).and_then(|_| match &mut altered {
            Ok(results) => Ok(results.next().transpose()?),
            Err(failure) => Err(failure.clone()),
        });
        let (error_code, error_message) = error_code_and_message(&result);
        AlterUserScramCredentialsResult {
            user,
            error_code,
            error_message,
        }
    });
    AlterUserScramCredentialsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    }
}

/// Keeps only the first entry of each user, and turns it into an error if the user had several
/// entries.
fn refuse_duplicate_users(checked: &mut Vec<UserAndParsedChange<'_>>) {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    checked.retain(|(user, _)| {
        let is_first = seen.insert(user.clone());
        if !is_first {
            repeated.insert(user.clone());
        }
        is_first
    });
    for (_, change) in checked
        .iter_mut()
        .filter(|(user, change)| change.is_ok() && repeated.contains(user))
    {
        *change = Err(Failure::new(
            ErrorCode::DuplicateResource,
            "A user credential cannot be altered twice in the same request",
        ));
    }
}

fn parse_deletion(user: &str, mechanism: i8) -> Result<CredentialChange, Failure> {
    if user.is_empty() {
        return Err(unacceptable_credential_error("Username must not be empty"));
    }
    let hash = ScramHash::from_code(mechanism);
    Ok(CredentialChange {
        user: user.to_owned(),
        hash: hash.ok_or_else(|| {
            Failure::new(
                ErrorCode::UnsupportedSaslMechanism,
                "Unknown SCRAM mechanism",
            )
        })?,
        credential: None,
    })
}

fn parse_upsertion(upsertion: &ScramCredentialUpsertion<'_>) -> Result<CredentialChange, Failure> {
    let mut change = parse_deletion(&upsertion.name, upsertion.mechanism)?;
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    if iterations < *ITERATIONS.start() {
        return Err(unacceptable_credential_error("Too few iterations"));
    }
    if iterations > *ITERATIONS.end() {
        return Err(unacceptable_credential_error("Too many iterations"));
    }
    if upsertion.salted_password.is_empty() {
        return Err(unacceptable_credential_error(
            "Salted password must not be empty",
        ));
    }
    let salted = SaltedPassword::from_bytes(change.hash, upsertion.salted_password.to_vec());
    change.credential = Some(salted.credential(&upsertion.salt, iterations));
    Ok(change)
}

fn unacceptable_credential_error(message: &'static str) -> Failure {
    Failure::new(ErrorCode::UnacceptableCredential, message)
}
