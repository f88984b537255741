//! The keys of a token issuer: read from a file or fetched from a URL, cached, and renewed.
//!
//! - A failed fetch leaves the cached keys in use: an issuer that is away locks nobody out.
//! - A token with an unknown key causes a fetch and waits for it, so the issuer can rotate keys at
//!   any time. Fetches keep a distance, whatever tokens come.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::sasl::TokenConfig;
use ottla_config::security::Lookup;
use ottla_config::tls::TlsConfig;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem, Reporter};
use reqwest::Url;
use reqwest::header::ACCEPT;
use reqwest::redirect::{Action, Attempt, Policy};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::tls::ClientTls;
use super::token::{Claims, KeySet, TokenError};
use super::{SetupError, files, http};

/// The least time between two fetches.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);
const FETCH_WITHIN: Duration = Duration::from_secs(10);
/// How long a login waits for a key.
const KEY_WITHIN: Duration = Duration::from_secs(3);
const BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 5;

type FetchError = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Url(Url, Arc<ClientTls>),
}

/// Leaves out the parts of a URL that may hold a secret.
impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Url(url, _) => write!(f, "{}{}", url.origin().ascii_serialization(), url.path()),
        }
    }
}

/// Verifies the tokens of one issuer.
#[derive(Debug)]
pub(super) struct Issuer {
    config: TokenConfig,
    source: Source,
    /// Sent anew after every fetch, also after one that failed.
    keys: watch::Sender<Arc<KeySet>>,
    wanted: Notify,
}

impl Issuer {
    /// A file is read at once; a URL is first fetched by [`Issuer::follow`]. Without `tls`, the
    /// system's authorities are trusted.
    pub(super) fn new(
        config: &TokenConfig,
        tls: Option<&TlsConfig>,
    ) -> Result<Arc<Self>, SetupError> {
        let url = &config.jwks_url;
        let (source, keys) = if let Some(path) = url.strip_prefix("file:") {
            let path = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
            let keys = parse(&files::read(&path)?)
                .map_err(|error| SetupError::content(path.display(), error))?;
            (Source::File(path), keys)
        } else {
            let url = Url::parse(url).ok();
            let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.ok_or_else(|| {
                SetupError::content(
                    "sasl.oauthbearer.jwks.endpoint.url",
                    "is not a file:, http: or https: URL",
                )
            })?;
            let system = TlsConfig::resolve(&Lookup::new(&|_| None))?;
            let tls =
                ClientTls::client(tls.filter(|_| url.scheme() == "https").unwrap_or(&system))?;
            (Source::Url(url, tls), KeySet::default())
        };
        Ok(Arc::new(Self {
            config: config.clone(),
            source,
            keys: watch::Sender::new(Arc::new(keys)),
            wanted: Notify::new(),
        }))
    }

    pub(super) async fn verify(&self, token: &str) -> Result<Claims, TokenError> {
        let mut keys = self.keys.subscribe();
        let verify = |keys: &KeySet| keys.verify(token, &self.config, clock::wall());
        let known = keys.borrow_and_update().clone();
        let verified = verify(&known);
        if !matches!(verified, Err(TokenError::UnknownKey(_))) {
            return verified;
        }
        self.wanted.notify_one();
        let _ = timeout(KEY_WITHIN, keys.changed()).await;
        let known = keys.borrow().clone();
        verify(&known)
    }

    /// Keeps the keys up to date, for ever.
    pub(super) async fn follow(self: Arc<Self>, mut reporter: Reporter) {
        let url = self.source.to_string();
        loop {
            let fetched = self.fetch().await;
            let mut pause = match self.source {
                Source::File(_) => Duration::ZERO,
                Source::Url(..) => self.config.jwks_refresh,
            };
            match fetched {
                Ok(keys) => {
                    reporter.clear();
                    let keys = Arc::new(keys);
                    if self.keys.send_replace(keys.clone()) != keys {
                        let usable = keys.len();
                        tracing::info!(url, usable, "loaded the keys that sign tokens");
                    }
                }
                Err(error) => {
                    let effect = describe_effect(&error, self.keys.borrow().len());
                    tracing::warn!(url, %error, "could not load the keys that sign tokens: {effect}");
                    let message = format!(
                        "the keys that sign tokens cannot be loaded from {url} ({error}): {effect}"
                    );
                    reporter.raise(Problem::new(Code::TokenKeysUnavailable, message));
                    self.keys.send_modify(|_| {});
                    pause = RETRY_AFTER;
                }
            }
            sleep(FETCH_INTERVAL_MIN).await;
            let _ = timeout(
                pause.saturating_sub(FETCH_INTERVAL_MIN),
                self.wanted.notified(),
            )
            .await;
        }
    }

    async fn fetch(&self) -> Result<KeySet, FetchError> {
        let (url, tls) = match &self.source {
            Source::File(path) => return parse(&files::read(path)?),
            Source::Url(url, tls) => (url, tls),
        };
        tls.refresh(None, "connections to the token issuer");
        let client = http::client(Some(tls), Policy::custom(redirect), FETCH_WITHIN)?;
        let request = client.get(url.clone()).header(ACCEPT, "application/json");
        let response = request.send().await.map_err(http::HttpError::from)?;
        if !response.status().is_success() {
            return Err(format!(
                "the server responded with HTTP status {}",
                response.status()
            )
            .into());
        }
        parse(&http::body(response, BYTES_MAX).await?)
    }
}

/// Says what a failed fetch means for logins. Only a failure of TLS gets advice about certificates.
fn describe_effect(error: &FetchError, loaded_keys: usize) -> String {
    let effect = match loaded_keys {
        0 => "no token is accepted until they are loaded",
        _ => "the previously loaded keys stay in use",
    };
    match error.downcast_ref() {
        Some(http::HttpError::Tls(_)) => format!(
            "{effect}; if the issuer uses a private certificate authority, set ssl.truststore.location in the JAAS line"
        ),
        _ => effect.to_owned(),
    }
}

fn parse(bytes: &[u8]) -> Result<KeySet, FetchError> {
    let text = files::text(bytes).unwrap_or_default();
    KeySet::parse(&text).map_err(|error| format!("is not a JSON web key set: {error}").into())
}

fn redirect(attempt: Attempt<'_>) -> Action {
    let is_https = |url: &Url| url.scheme() == "https";
    if attempt.previous().iter().any(is_https) && !is_https(attempt.url()) {
        attempt
            .error("the issuer redirects from HTTPS to HTTP, where anybody could replace the keys")
    } else if attempt.previous().len() > REDIRECTS_MAX {
        attempt.error(format!(
            "the issuer redirects more than {REDIRECTS_MAX} times"
        ))
    } else {
        attempt.follow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A firewall's status 403 was reported with advice about certificate authorities.
    #[test]
    fn only_a_failure_of_tls_gets_advice_about_certificates() {
        let errors: [(FetchError, bool); 3] = [
            (http::HttpError::Tls("unknown".to_owned()).into(), true),
            (http::HttpError::Timeout.into(), false),
            ("HTTP status 403".into(), false),
        ];
        for (error, is_advised) in errors {
            for loaded_keys in [0, 1] {
                let text = describe_effect(&error, loaded_keys);
                assert_eq!(text.contains("ssl.truststore"), is_advised, "{text}");
            }
        }
    }
}
