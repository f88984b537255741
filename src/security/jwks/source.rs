//! Where the keys of a token issuer come from, and why they may not arrive.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::sasl::{SaslConfig, TokenConfig};
use reqwest::{StatusCode, Url};
use serde::Deserialize as _;
use serde_json::Value;

use crate::http::{HttpError, Route, without_secrets};
use crate::provider::discovery::Discovery;
use crate::token::KeySet;
use crate::{SetupError, files};

const FETCH_WITHIN: Duration = Duration::from_secs(10);
/// Kubernetes' API server serves only the first of these, which RFC 7517 registers.
const KEY_SET_TYPES: &str = "application/jwk-set+json, application/json";

#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("the issuer has not answered yet")]
    Pending,
    #[error(transparent)]
    File(#[from] SetupError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the server responded with HTTP status {0}")]
    Status(StatusCode),
    #[error("is not a JSON web key set: {0}")]
    NoKeySet(serde_json::Error),
    #[error("the key set has no public key for signatures")]
    NoUsableKey,
    #[error("{0}")]
    Discovery(String),
}

/// A key set, with the JSON from which it was read.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Document {
    pub(super) json: Value,
    pub(super) keys: KeySet,
}

impl Document {
    pub(super) fn of(json: Value) -> Result<Self, FetchError> {
        let keys = KeySet::deserialize(&json).map_err(FetchError::NoKeySet)?;
        Ok(Self { json, keys })
    }

    fn parse(bytes: &[u8]) -> Result<Self, FetchError> {
        let text = files::text(bytes).unwrap_or_default();
        Self::of(serde_json::from_str(&text).map_err(FetchError::NoKeySet)?)
    }

    pub(super) fn read(path: &Path) -> Result<Self, SetupError> {
        Self::parse(&files::read(path)?).map_err(|error| SetupError::content(path.display(), error))
    }
}

#[derive(Debug)]
pub(crate) enum Source {
    File(PathBuf),
    Url(Url, Route),
    /// The key set that the identity provider names.
    Provider(Arc<Discovery>),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file:{}", path.display()),
            Self::Url(url, _) => f.write_str(&without_secrets(url)),
            Self::Provider(discovery) => f.write_str(discovery.url.as_str()),
        }
    }
}

impl Source {
    /// The source of a listener's own issuer.
    pub(crate) fn of_listener(tokens: &TokenConfig, sasl: &SaslConfig) -> Result<Self, SetupError> {
        if let Some(path) = tokens.jwks_url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        let url = Url::parse(&tokens.jwks_url).ok();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| {
            SetupError::content(
                "sasl.oauthbearer.jwks.endpoint.url",
                "is not a file:, http: or https: URL",
            )
        })?;
        let tls = sasl.issuer_tls.as_ref().filter(|_| url.scheme() == "https");
        Ok(Self::Url(url, Route::new(tls, sasl.issuer_proxy.as_ref())?))
    }

    pub(super) async fn fetch(&self) -> Result<Document, FetchError> {
        match self {
            Self::File(path) => Document::parse(&files::read(path)?),
            Self::Url(url, route) => {
                route.refresh_trust();
                Document::parse(&download(route, url, KEY_SET_TYPES).await?)
            }
            Self::Provider(discovery) => {
                discovery.route.refresh_trust();
                let endpoints = discovery.refresh().await?;
                Document::parse(&download(&discovery.route, &endpoints.keys, KEY_SET_TYPES).await?)
            }
        }
    }

    /// What an operator can do about the error, as the end of a sentence.
    pub(super) fn advice(&self, error: &FetchError) -> String {
        let (route, way_to_trust) = match self {
            Self::File(_) => return String::new(),
            Self::Url(_, route) => (route, "set ssl.truststore.location in the JAAS line"),
            Self::Provider(discovery) => (
                &discovery.route,
                "add it to the system's authorities, or name it in SSL_CERT_FILE",
            ),
        };
        let FetchError::Http(error) = error else {
            return String::new();
        };
        match error {
            HttpError::Tls(_) => {
                format!("; if the issuer uses a private certificate authority, {way_to_trust}")
            }
            HttpError::TooLarge(_) => String::new(),
            _ => route.proxy_advice(),
        }
    }

    /// The same for a fetch whose error is not known.
    pub(super) fn proxy_advice(&self) -> String {
        match self {
            Self::File(_) => String::new(),
            Self::Url(_, route) => route.proxy_advice(),
            Self::Provider(discovery) => discovery.route.proxy_advice(),
        }
    }
}

pub(crate) async fn download(route: &Route, url: &Url, types: &str) -> Result<Vec<u8>, FetchError> {
    let response = route.get(url, types, FETCH_WITHIN).await?;
    if !response.status().is_success() {
        return Err(FetchError::Status(response.status()));
    }
    Ok(Route::body(response).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A firewall's status 403 was reported with advice about certificate authorities.
    #[test]
    fn the_advice_fits_the_error() {
        let url = Url::parse("https://login.example/keys").unwrap();
        let source = Source::Url(url, Route::new(None, None).unwrap());
        for (error, about_trust, about_proxy) in [
            (
                HttpError::Tls(crate::tls::Failure::other("unknown".to_owned())).into(),
                true,
                false,
            ),
            (HttpError::Timeout.into(), false, true),
            (FetchError::Status(StatusCode::FORBIDDEN), false, false),
        ] {
            let text = source.advice(&error);
            assert_eq!(text.contains("ssl.truststore"), about_trust, "{text}");
            assert_eq!(text.contains("proxy.url"), about_proxy, "{text}");
        }
    }
}
