//! The console's calls for a sign-in (docs/formats/sign-in.md).

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use ottla_client::{HostPort, Security};
use ottla_config::Secret;
use ottla_config::security::Lookup;
use ottla_config::security::oidc::safe_url;
use ottla_config::security::tls::{Store, TlsConfig};
use ottla_security::http::{self, HttpError};
use ottla_security::tls::ClientTls;
use rand::seq::SliceRandom as _;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::output::printable;

/// A node may wait for the provider's endpoints, for its turn, for the provider and for a key.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// A node answers the call `provider` without waiting for anything.
const OFFER_WITHIN: Duration = Duration::from_secs(5);
/// Each of the first consoles gets this head start, so that one call is usually enough.
const HEAD_START: Duration = Duration::from_millis(200);
const HEAD_STARTS_MAX: u32 = 4;
const ANSWER_BYTES_MAX: usize = 1 << 20;
const REASONS_MAX: usize = 3;
const NAME_CHARS_MAX: usize = 60;

/// The address of a console. Its path ends with a slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleUrl(Url);

impl FromStr for ConsoleUrl {
    type Err = String;

    /// People copy the address from the browser, where it has a route.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.split(['#', '?']).next().unwrap_or(text);
        let text = text.trim().trim_end_matches('/');
        let scheme = if text.contains("://") { "" } else { "https://" };
        let url = safe_url(&format!("{scheme}{text}/"));
        url.map(Self)
            .map_err(|reason| format!("the console's address {reason}"))
    }
}

impl fmt::Display for ConsoleUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl ConsoleUrl {
    /// An IPv6 address has no brackets.
    pub fn host(&self) -> &str {
        self.0
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']'])
    }

    /// A name for a profile.
    pub(super) fn as_name(&self) -> String {
        let text = format!("{}{}", self.0.authority(), self.0.path());
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let words: Vec<_> = words.filter(|it| !it.is_empty()).collect();
        format!("{:.NAME_CHARS_MAX$}", words.join("-"))
    }
}

/// It has no `Debug`, which would show the token.
#[derive(Deserialize)]
pub(super) struct Grant {
    pub(super) token: String,
    pub(super) renewal: Option<String>,
    pub(super) lifetime_ms: i64,
    /// For how long it can be renewed. Release 0.1.7 sends neither this nor the URLs.
    pub(super) renewable_ms: Option<i64>,
    #[serde(default)]
    pub(super) console_urls: Vec<String>,
    pub(super) principal: String,
    /// Why the person's groups are unknown, if they are.
    pub(super) groups_unknown: Option<String>,
    #[serde(default)]
    pub(super) listeners: Vec<Listener>,
}

/// A listener that accepts the token.
#[derive(Deserialize)]
pub(super) struct Listener {
    brokers: Vec<String>,
    pub(super) tls: bool,
}

impl Listener {
    pub(super) fn brokers(&self) -> impl Iterator<Item = HostPort> {
        self.brokers.iter().filter_map(|it| it.parse().ok())
    }
}

/// Who a token's owner is for the cluster.
#[derive(Deserialize)]
pub(super) struct User {
    pub(super) principal: String,
    pub(super) groups: Vec<String>,
    /// Why the groups are unknown, if they are.
    pub(super) groups_unknown: Option<String>,
}

/// The answer to the call `provider`.
#[derive(Deserialize)]
struct Offer {
    console_url: String,
    /// Release 0.1.7 has only the one above.
    console_urls: Option<Vec<String>>,
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The login has ended, or the person may not sign in.
    #[error("{0}")]
    Refused(String),
    /// The sign-in may succeed without offline access.
    #[error("{0}")]
    Offline(String),
    /// A later call may succeed.
    #[error("{reason}")]
    Failed {
        reason: String,
        /// Replaces the renewal that the call had.
        renewal: Option<String>,
    },
}

impl CallError {
    const fn failed(reason: String) -> Self {
        Self::Failed {
            reason,
            renewal: None,
        }
    }
}

/// The authorities that are trusted before the system's.
#[derive(Clone)]
pub enum Trust {
    File(PathBuf),
    /// Those of a connection to the brokers.
    Brokers(Arc<Security>),
}

#[derive(Clone)]
pub struct Console {
    pub(super) url: ConsoleUrl,
    trust: Option<Trust>,
    /// The console must list one of these, to show that it belongs to their cluster.
    fellows: Vec<ConsoleUrl>,
}

/// A console that has just answered, and at which people sign in.
pub struct Responsive {
    pub(super) console: Console,
    /// The URL as the node spells it, unless it is the node's default.
    redirect: Option<String>,
    /// Whether the node can leave out offline access.
    pub(super) offers_online: bool,
}

/// Finds a console that answers. The order is random, so that a node which answers but cannot reach
/// the provider is not chosen every time.
pub(super) async fn find_responsive(mut consoles: Vec<Console>) -> Result<Responsive, CallError> {
    consoles.shuffle(&mut rand::rng());
    let mut probes = JoinSet::new();
    for (place, console) in (0..).zip(consoles) {
        probes.spawn(async move {
            sleep(HEAD_START * HEAD_STARTS_MAX.min(place)).await;
            console.probe().await
        });
    }
    let mut reasons = Vec::new();
    while let Some(outcome) = probes.join_next().await {
        match outcome {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) => reasons.push(error.to_string()),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    reasons.sort();
    reasons.truncate(REASONS_MAX);
    Err(CallError::failed(reasons.join("; ")))
}

impl Responsive {
    /// The provider's URL, which is safe to open in a browser.
    pub(super) async fn begin(&self, is_online: bool, challenge: &str, state: &str) -> Result<Url> {
        let request = self.attempt(is_online, json!({ "challenge": challenge, "state": state }));
        let answer: Value = self.console.call("begin", &request, None).await?;
        safe_url(answer["url"].as_str().unwrap_or_default())
            .map_err(|reason| anyhow::anyhow!("the provider's address {reason}"))
    }

    pub(super) async fn finish(
        &self,
        is_online: bool,
        code: &str,
        verifier: &str,
    ) -> Result<Grant, CallError> {
        let request = self.attempt(is_online, json!({ "code": code, "verifier": verifier }));
        self.console.call("finish", &request, None).await
    }

    /// A field with its default is left out, because release 0.1.7 refuses it.
    fn attempt(&self, is_online: bool, mut request: Value) -> Value {
        request["holder"] = "command".into();
        if let Some(redirect) = &self.redirect {
            request["console"] = redirect.as_str().into();
        }
        if is_online {
            request["online"] = true.into();
        }
        request
    }

    pub(super) async fn renew(&self, renewal: &str) -> Result<Grant, CallError> {
        let request = json!({ "renewal": renewal });
        self.console.call("renew", &request, None).await
    }

    pub(super) async fn revoke(&self, renewal: &str) -> Result<()> {
        let request = json!({ "renewal": renewal });
        let answer: Value = self.console.call("revoke", &request, None).await?;
        ensure!(
            answer["revoked"] == true,
            "the provider does not offer that"
        );
        Ok(())
    }

    /// Reports the end of a login that has nothing to revoke, for the audit log.
    pub(super) async fn log_out(&self, token: &Secret) -> Result<Value, CallError> {
        self.console.call("logout", &json!({}), Some(token)).await
    }

    pub(super) async fn user(&self, token: &Secret) -> Result<User, CallError> {
        self.console.call("user", &json!({}), Some(token)).await
    }
}

impl Console {
    pub fn new(url: ConsoleUrl, trust: Option<Trust>) -> Self {
        Self {
            fellows: vec![url.clone()],
            url,
            trust,
        }
    }

    pub(super) fn beside(self, fellows: Vec<ConsoleUrl>) -> Self {
        Self { fellows, ..self }
    }

    /// A code comes from the page at one of the cluster's own addresses, and must not go to another
    /// one. Neither must a renewal.
    pub async fn probe(self) -> Result<Responsive, CallError> {
        let url = &self.url;
        let late = |_| CallError::failed(format!("the console at {url} does not answer"));
        let offer = timeout(OFFER_WITHIN, self.call("provider", &json!({}), None)).await;
        let Offer {
            console_url,
            console_urls,
        } = offer.map_err(late)??;
        let offers_online = console_urls.is_some();
        let listed = console_urls.unwrap_or_else(|| vec![console_url.clone()]);
        let Some(own) = listed.iter().find(|it| it.parse().as_ref() == Ok(url)) else {
            return Err(CallError::failed(format!(
                "{url} says that people sign in at {}: give that address to `ottla login` if it is your cluster's",
                printable(&listed.join(" or "))
            )));
        };
        let mut parsed = listed.iter().filter_map(|it| it.parse().ok());
        if !parsed.any(|it| self.fellows.contains(&it)) {
            return Err(CallError::failed(format!(
                "{url} does not list the console of this profile, so it may belong to another cluster: to sign in there, give \
                 its URL and a new --profile to `ottla login`"
            )));
        }
        Ok(Responsive {
            redirect: Some(own.clone()).filter(|it| *it != console_url),
            offers_online,
            console: self,
        })
    }

    async fn call<T: DeserializeOwned>(
        &self,
        name: &str,
        request: &Value,
        token: Option<&Secret>,
    ) -> Result<T, CallError> {
        let url = &self.url;
        let failed = CallError::failed;
        let (status, body) = self.post(name, request, token).await.map_err(|error| {
            let advice = match error.downcast_ref() {
                Some(HttpError::Tls(_)) => "; give the authority of its certificate with --tls-ca",
                _ => "",
            };
            failed(format!(
                "cannot reach the console at {url} ({error}){advice}"
            ))
        })?;
        let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status.is_success() {
            let unknown = |_| failed(format!("{url} is not a console of ottla"));
            return T::deserialize(&answer).map_err(unknown);
        }
        let Some(reason) = answer["error"].as_str().map(printable) else {
            return Err(failed(format!(
                "{url} answered with the HTTP status {status}: check that it is the console of a running node, and that \
                 http.console is not off"
            )));
        };
        Err(match status {
            StatusCode::UNAUTHORIZED if answer["try_online"] == true => CallError::Offline(reason),
            StatusCode::UNAUTHORIZED => CallError::Refused(reason),
            StatusCode::NOT_FOUND => failed(format!("{url} offers no sign-in: {reason}")),
            _ => CallError::Failed {
                reason,
                renewal: answer["renewal"].as_str().map(str::to_owned),
            },
        })
    }

    /// A proxy in front of the console often has a public certificate, while the brokers have a
    /// private authority. So the system's authorities count too.
    async fn post(
        &self,
        name: &str,
        body: &Value,
        token: Option<&Secret>,
    ) -> Result<(StatusCode, Vec<u8>)> {
        if self.url.0.scheme() != "https" {
            return self.send(None, name, body, token).await;
        }
        let of_file;
        let own = match &self.trust {
            Some(Trust::File(path)) => {
                of_file = trusting(Some(Store::File(path.clone())))?;
                Some(&*of_file)
            }
            Some(Trust::Brokers(security)) => security.tls(),
            None => None,
        };
        if own.is_some() {
            match self.send(own, name, body, token).await {
                Err(error) if matches!(error.downcast_ref(), Some(HttpError::Tls(_))) => {}
                outcome => return outcome,
            }
        }
        let system = trusting(None)?;
        self.send(Some(&system), name, body, token).await
    }

    async fn send(
        &self,
        tls: Option<&ClientTls>,
        name: &str,
        body: &Value,
        token: Option<&Secret>,
    ) -> Result<(StatusCode, Vec<u8>)> {
        let mut request = http::client(tls, Policy::none(), ANSWER_WITHIN)?
            .post(format!("{}console/api/{name}", self.url))
            .header(CONTENT_TYPE, "application/json")
            .body(body.to_string());
        if let Some(token) = token {
            request = request.bearer_auth(token.expose());
        }
        let response = request.send().await.map_err(HttpError::from)?;
        let status = response.status();
        Ok((status, http::body(response, ANSWER_BYTES_MAX).await?))
    }
}

fn trusting(store: Option<Store>) -> Result<Arc<ClientTls>> {
    let mut config = TlsConfig::resolve(&Lookup::new(&|_| None))?;
    config.trust = store;
    Ok(ClientTls::client(&config)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_as_people_copy_it() {
        for (text, url, name) in [
            (
                "https://Ottla.example",
                "https://ottla.example/",
                "ottla.example",
            ),
            (
                "ottla.example:443/kafka/#/topics",
                "https://ottla.example/kafka/",
                "ottla.example-kafka",
            ),
            ("http://[::1]:9644/", "http://[::1]:9644/", "1-9644"),
        ] {
            let parsed: ConsoleUrl = text.parse().unwrap();
            assert_eq!((&*parsed.to_string(), &*parsed.as_name()), (url, name));
        }
        for wrong in ["", "http://ottla.example", "file:///a", "https://u:p@a/"] {
            assert!(wrong.parse::<ConsoleUrl>().is_err(), "{wrong}");
        }
    }
}
