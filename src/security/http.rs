//! Builds every HTTP client of ottla: for object stores, token issuers, outside registries and the
//! pages of the debug bundle.

mod route;

use std::error::Error;
use std::io;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};
use rustls::{ClientConfig, RootCertStore};

use super::tls::{self, ClientTls};
use super::trust;
pub(crate) use route::Route;

/// Web application firewalls refuse requests without a `User-Agent`.
const USER_AGENT: &str = concat!("ottla/", env!("CARGO_PKG_VERSION"));

/// Why a request failed. The text never contains the URL, which may hold a password.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("TLS: {0}")]
    Tls(tls::Failure),
    #[error("no answer in time")]
    Timeout,
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// The server accepted the connection and closed it before it answered.
    #[error("{0}")]
    Closed(String),
    /// The answer is not HTTP.
    #[error("{0}")]
    Garbled(String),
    #[error("{0}")]
    Other(String),
}

impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        if error.is_timeout() {
            return Self::Timeout;
        }
        let error = error.without_url();
        let mut cause: &(dyn Error + 'static) = &error;
        let mut is_closed = false;
        loop {
            let next = match cause.downcast_ref::<io::Error>() {
                // An `io::Error` skips the error that it wraps when it is asked for its source.
                Some(io) => {
                    is_closed |= matches!(
                        io.kind(),
                        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
                    );
                    io.get_ref().map(|inner| inner as &(dyn Error + 'static))
                }
                None => cause.source(),
            };
            let Some(next) = next else { break };
            cause = next;
        }
        let text = cause.to_string();
        if cause.is::<rustls::Error>() {
            Self::Tls(tls::explain(cause))
        } else if is_closed {
            Self::Closed(text)
        } else if cause.downcast_ref().is_some_and(hyper::Error::is_parse) {
            Self::Garbled(text)
        } else {
            Self::Other(text)
        }
    }
}

/// The settings that every client starts from. It names ottla as its `User-Agent`, ignores proxy
/// variables and follows no redirects.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(USER_AGENT)
        .no_proxy()
        .referer(false)
        .redirect(Policy::none())
}

/// A client that ignores proxy variables. Without `tls` it trusts no HTTPS server. Each request,
/// with its redirects and its body, may take `within`.
///
/// # Errors
/// The client cannot be built.
pub fn client(
    tls: Option<&ClientTls>,
    redirects: Policy,
    within: Duration,
) -> Result<Client, HttpError> {
    let config = match tls {
        Some(tls) => ClientConfig::clone(&tls.current()),
        None => ClientConfig::builder_with_provider(trust::provider().into())
            .with_safe_default_protocol_versions()
            .map_err(|error| HttpError::Tls(tls::Failure::of(&error)))?
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth(),
    };
    Ok(builder(config)
        .redirect(redirects)
        .timeout(within)
        .build()?)
}

/// Reads the body of a response.
///
/// # Errors
/// The connection fails, or the body has more than `bytes_max` bytes.
pub async fn body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, HttpError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Err(HttpError::TooLarge(bytes_max));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The URL without its user, password and query.
pub(crate) fn without_secrets(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}
