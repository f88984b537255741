//! What a failed request to the provider means, and the problem that a person's failure raises.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_telemetry::problems::{Code, Problem, Reporter};
use reqwest::StatusCode;
use tokio::time::timeout;

use super::Provider;
use crate::oauth::EndpointError;
use crate::shortened;

const REPORTED_FOR: Duration = Duration::from_mins(5);
/// The provider wants to see the person again. All but the first are Entra ID's.
const ENDINGS: [&str; 4] = [
    "invalid_grant",
    "interaction_required",
    "login_required",
    "consent_required",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The provider does not answer, or is overloaded.
    Outage,
    /// It does not accept the client's id or secret.
    Client,
    /// The code or the refresh token is of no use.
    Grant,
    /// It refuses for another reason, such as a scope that this person may not have.
    Other,
}

/// A failed request, in the provider's own words.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    text: String,
}

impl Failure {
    /// A3: some providers repeat what they refuse, so the text leaves out the request's `secrets`.
    pub(super) fn of(error: &EndpointError, secrets: &[&str]) -> Self {
        let EndpointError::Status { status, answer } = error else {
            return Self {
                cause: Cause::Outage,
                text: error.to_string(),
            };
        };
        let code = answer["error"].as_str().unwrap_or_default();
        let cause = match code {
            _ if error.is_outage() => Cause::Outage,
            _ if ENDINGS.contains(&code) => Cause::Grant,
            "invalid_client" | "unauthorized_client" => Cause::Client,
            _ if *status == StatusCode::UNAUTHORIZED => Cause::Client,
            _ => Cause::Other,
        };
        let words = ["error", "error_description"].map(|field| answer[field].as_str());
        let words: Vec<_> = words.into_iter().flatten().collect();
        let mut said = words.join(": ");
        for secret in secrets.iter().filter(|it| !it.is_empty()) {
            said = said.replace(secret, "*");
        }
        let text = match shortened(&said) {
            "" => format!("HTTP status {status}"),
            said => format!("HTTP status {status}, {said:?}"),
        };
        Self { cause, text }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Provider {
    /// Only for a failure that a stranger cannot cause: that of a sealed renewal, or of a token that
    /// the provider has just issued.
    pub(super) fn note_failure(&self, reason: &dyn fmt::Display) {
        self.last_failure.send_replace(Some(reason.to_string()));
    }

    pub(super) fn note_success(&self) {
        self.last_failure.send_replace(None);
    }

    pub(crate) async fn report_failures(self: Arc<Self>, mut reporter: Reporter) {
        let mut failures = self.last_failure.subscribe();
        loop {
            let has_changed = timeout(REPORTED_FOR, failures.changed()).await.is_ok();
            let failure = failures.borrow_and_update().clone();
            match failure.filter(|_| has_changed) {
                Some(reason) => {
                    let message = format!("the last sign-in or renewal has failed: {reason}");
                    reporter.raise(Problem::new(Code::SignInFailing, message));
                }
                None => reporter.clear(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn failure(status: u16, answer: Value) -> Failure {
        let status = StatusCode::from_u16(status).unwrap();
        Failure::of(&EndpointError::Status { status, answer }, &["", "code-1"])
    }

    #[test]
    fn an_answer_is_judged_by_its_error_and_its_status() {
        for (status, code, cause) in [
            (400, "invalid_grant", Cause::Grant),
            (401, "invalid_grant", Cause::Grant),
            (400, "interaction_required", Cause::Grant),
            (400, "invalid_client", Cause::Client),
            (401, "access_denied", Cause::Client),
            (400, "not_allowed", Cause::Other),
            (403, "", Cause::Other),
            (429, "", Cause::Outage),
            (502, "invalid_grant", Cause::Outage),
        ] {
            let found = failure(status, json!({ "error": code })).cause;
            assert_eq!(found, cause, "{status} {code}");
        }
    }

    /// A3.
    #[test]
    fn the_providers_words_are_short_text_without_secrets() {
        let description = format!("no code-1\n\u{1b}[0m{}", "x".repeat(9_000));
        let text = failure(
            400,
            json!({"error": "odd", "error_description": description}),
        )
        .to_string();
        assert!(
            text.starts_with(r#"HTTP status 400 Bad Request, "odd: no *\n\u{1b}[0mxx"#),
            "{text}"
        );
        assert!(text.len() < 400);
    }
}
