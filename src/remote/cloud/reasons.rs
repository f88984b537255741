//! Interprets the errors of `object_store`, and keeps secrets out of their texts (A3).
//!
//! The library's detailed error types are private, so some causes can be told apart only by their
//! texts.

use std::cmp::Reverse;
use std::error::Error;
use std::io;

use ottla_config::RemoteConfig;

use super::aws_profile::Profile;
use crate::transport::HIDDEN;

const REASON_LENGTH_MAX: usize = 400;

/// A shorter secret is not hidden. It is likely to be an ordinary word, and hiding it would garble
/// the errors.
const SECRET_LENGTH_MIN: usize = 8;

/// A run of at least this many letters and digits within a secret is hidden too, because it stays
/// intact when the secret is quoted, encoded or truncated.
const RUN_LENGTH_MIN: usize = 12;

/// Texts that must not appear in an error, although a store or a parser may repeat them. The
/// longest comes first.
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    /// The secrets in the settings, in the environment and in the profile.
    pub(super) fn find(config: &RemoteConfig, profile: Option<&Profile>) -> Self {
        let keys = [&config.access_key, &config.secret_key]
            .into_iter()
            .flatten();
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            secret_in(&name.to_str()?.to_ascii_uppercase(), value.to_str()?).map(str::to_owned)
        });
        let of_profile = profile.into_iter().flat_map(Profile::secrets);
        let mut all = Vec::new();
        for secret in keys
            .map(|it| it.expose().to_owned())
            .chain(variables)
            .chain(of_profile)
        {
            let runs = secret.split(|it: char| !it.is_ascii_alphanumeric());
            all.extend(
                runs.filter(|it| it.len() >= RUN_LENGTH_MIN)
                    .map(str::to_owned),
            );
            all.push(secret.trim().to_owned());
        }
        all.retain(|it| it.len() >= SECRET_LENGTH_MIN);
        all.sort_unstable_by_key(|it| Reverse(it.len()));
        Self(all)
    }

    /// Prepares a text for logging: hides secrets, removes control characters and limits the
    /// length.
    pub(super) fn hide(&self, text: String) -> String {
        let text = self
            .0
            .iter()
            .fold(text, |text, it| text.replace(it, HIDDEN));
        text.chars()
            .filter(|it| !it.is_control())
            .take(REASON_LENGTH_MAX)
            .collect()
    }
}

fn secret_in<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    if name.contains("PROXY") {
        return value.rsplit_once('@')?.0.rsplit(':').next();
    }
    let is_secret = has_any(name, &["AWS_", "AZURE_", "GOOGLE_"])
        && has_any(name, &["KEY", "SECRET", "TOKEN", "CONNECTION_STRING"])
        && !name.ends_with("_FILE");
    is_secret.then_some(value)
}

fn has_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|it| text.contains(it))
}

pub(super) fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    error.source().map_or(error, innermost)
}

/// The text of the innermost cause, which does not contain the request's URL. Only the code and the
/// message of an error page are kept, because the rest may repeat the request's headers.
pub(super) fn reason_of(error: &object_store::Error) -> String {
    let text = innermost(error).to_string();
    if text.starts_with("invalid type:") {
        // The parser quotes its input, which may be a token.
        return "the answer has an unexpected format".to_owned();
    }
    let element = |name: &str| text.split_once(name)?.1.split(['<', '\n']).next();
    let lacks_batches = error.to_string().contains("?delete ")
        && has_any(&text, &["code: 400", "code: 405", "code: 501"]);
    let parts = [
        text.split('<').next(),
        element("<Code>"),
        element("<Message>"),
        lacks_batches.then_some(
            "if the store cannot delete several objects at once, set AWS_DISABLE_BULK_DELETE=true",
        ),
    ];
    parts
        .into_iter()
        .flatten()
        .map(|it| it.trim_end_matches([':', ' ', '.']))
        .collect::<Vec<_>>()
        .join(": ")
}

/// Whether the store has refused an upload for the lack of a checksum, as a bucket with Object Lock
/// does.
pub(super) fn wants_checksum(error: &object_store::Error) -> bool {
    let reason = reason_of(error).to_ascii_lowercase();
    reason.contains("status code: 4") && has_any(&reason, &["content-md5", "checksum"])
}

/// Whether a deletion has failed only because the object does not exist.
pub(super) fn is_gone(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        || error.to_string().ends_with("(code: NoSuchKey)")
}

/// Whether the store has denied the request itself, as opposed to having an outage or rejecting the
/// credentials.
pub(super) fn is_refusal(error: &object_store::Error) -> bool {
    const OUTAGES: [&str; 14] = [
        "AuthenticationFailed",
        "ExpiredToken",
        "InternalError",
        "InvalidAccessKeyId",
        "OperationAborted",
        "RequestTime",
        "ServiceUnavailable",
        "SignatureDoesNotMatch",
        "SlowDown",
        "code: 401",
        "code: 407",
        "code: 408",
        "code: 429",
        "code: 5",
    ];
    let cause = innermost(error);
    if let Some(cause) = cause.downcast_ref::<io::Error>() {
        return cause.kind() == io::ErrorKind::PermissionDenied;
    }
    let text = cause.to_string();
    let is_denied = match error {
        object_store::Error::PermissionDenied { .. }
        | object_store::Error::AlreadyExists { .. }
        | object_store::Error::Precondition { .. } => true,
        // The library does not classify the status of Azure's batches.
        _ if error.to_string().contains("bulk delete request") => text.contains("code: 403"),
        _ => has_any(&text, &["request failed for key", "ObjectLocked", "WORM"]),
    };
    is_denied && !has_any(&text, &OUTAGES)
}

impl crate::Error {
    /// Whether the store is a directory on a read-only file system.
    pub fn is_read_only_file_system(&self) -> bool {
        let sign = io::Error::from(rustix::io::Errno::ROFS).to_string();
        matches!(self, Self::Store(reason) if reason.contains(&sign))
    }
}

/// Whether the error is a throttling response from S3, Azure or Google.
pub(crate) fn is_throttling(error: &crate::Error) -> bool {
    const THROTTLING_SIGNS: [&str; 3] = ["SlowDown", "ServerBusy", "Too Many Requests"];
    matches!(error, crate::Error::Store(reason) if THROTTLING_SIGNS.iter().any(|it| reason.contains(it)))
}
