//! Looks for mistakes in the client's registration, which people would otherwise find on the
//! provider's error page.
//!
//! The node begins a sign-in that may ask nobody, and sends a code that cannot exist. It does so
//! after its start, every hour, and after an exchange has failed.

use std::sync::Arc;
use std::time::Duration;

use ottla_telemetry::problems::{Code, Problem, Reporter};
use reqwest::header::LOCATION;
use reqwest::redirect::Policy;
use reqwest::{StatusCode, Url};
use tokio::time::{sleep, timeout};

use super::discovery::Endpoints;
use super::failure::{Cause, Failure};
use super::{Provider, challenge_of};
use crate::nonce;

const INTERVAL: Duration = Duration::from_hours(1);
/// The least time between two probes, and the time between them while one finds a fault.
const INTERVAL_MIN: Duration = Duration::from_secs(10);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The errors of RFC 6749, section 4.1.2.1, that the client's registration causes.
const REGISTRATION_ERRORS: [&str; 3] = [
    "invalid_scope",
    "unauthorized_client",
    "unsupported_response_type",
];

impl Provider {
    pub(crate) async fn keep_probing(self: Arc<Self>, mut reporter: Reporter) {
        let mut known = self.discovery.endpoints.subscribe();
        // The issuer reports a provider whose endpoints cannot be found.
        while let Ok(Some(endpoints)) = known.wait_for(Option::is_some).await.map(|it| it.clone()) {
            let fault = self.find_fault(&endpoints).await;
            match &fault {
                Some(fault) => {
                    let message = format!("people cannot sign in, because {fault}");
                    reporter.raise(Problem::new(Code::SignInFailing, message));
                }
                None => reporter.clear(),
            }
            sleep(INTERVAL_MIN).await;
            if fault.is_none() {
                let _ = timeout(INTERVAL, self.suspicion.notified()).await;
            }
        }
    }

    async fn find_fault(&self, endpoints: &Endpoints) -> Option<String> {
        let verifier = nonce() + &nonce();
        let first = self.console_urls().first()?;
        let exchange = self.send_code(endpoints, first, "ottla-probe", &verifier);
        if let Some(fault) = exchange.await.err().as_ref().and_then(judge_exchange) {
            return Some(fault);
        }
        for console in self.console_urls() {
            let fault = self
                .try_to_begin(endpoints, console, &challenge_of(&verifier))
                .await;
            if fault.is_some() {
                return fault;
            }
        }
        None
    }

    async fn try_to_begin(
        &self,
        endpoints: &Endpoints,
        console: &str,
        challenge: &str,
    ) -> Option<String> {
        let mut url = self.authorization_url(endpoints, console, false, challenge, "ottla-probe");
        url.query_pairs_mut().append_pair("prompt", "none");
        // Only browsers need to reach this endpoint, so a failure to reach it says nothing.
        let client = self.discovery.route.client(Policy::none(), ANSWER_WITHIN);
        let response = client.ok()?.get(url).send().await.ok()?;
        let location = response.headers().get(LOCATION);
        let location = location.and_then(|it| Url::parse(it.to_str().ok()?).ok());
        judge_authorization(response.status(), location.as_ref(), console)
    }
}

/// A provider that knows the client rejects only the code.
fn judge_exchange(failure: &Failure) -> Option<String> {
    match failure.cause {
        Cause::Client => Some(format!(
            "the provider rejects oidc.client.id or oidc.client.secret: {failure}"
        )),
        Cause::Outage => Some(format!("the provider's token endpoint fails: {failure}")),
        Cause::Grant | Cause::Other => None,
    }
}

/// A provider must not redirect to a URI that it does not know, so it shows an error instead.
fn judge_authorization(
    status: StatusCode,
    location: Option<&Url>,
    console: &str,
) -> Option<String> {
    if status == StatusCode::BAD_REQUEST {
        return Some(format!(
            "the provider rejects the start of a sign-in: register exactly {console} as a redirect URI of oidc.client.id"
        ));
    }
    let location = location?;
    let fields = location.fragment().or_else(|| location.query())?;
    let mut fields = form_urlencoded::parse(fields.as_bytes());
    let (_, error) = fields.find(|(name, _)| name == "error")?;
    REGISTRATION_ERRORS.contains(&&*error).then(|| {
        format!(
            "the provider rejects the start of a sign-in ({error}): let the client use the authorization code flow and oidc.scopes"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_proves_a_mistake_is_reported() {
        for (status, location, cause) in [
            (400, "", Some("register exactly https://c/")),
            (302, "https://c/#error=invalid_scope", Some("oidc.scopes")),
            (
                303,
                "https://c/?error=unauthorized_client",
                Some("code flow"),
            ),
            (302, "https://c/#error=login_required", None),
            (302, "https://login/form?request=1", None),
            (200, "", None),
            (403, "", None),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let found =
                judge_authorization(status, Url::parse(location).ok().as_ref(), "https://c/");
            assert_eq!(found.is_some(), cause.is_some(), "{location}");
            assert!(
                found
                    .zip(cause)
                    .is_none_or(|(it, cause)| it.contains(cause))
            );
        }
    }
}
