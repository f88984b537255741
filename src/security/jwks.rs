//! The keys of a token issuer: read from a file or fetched from a URL, cached, and renewed.
//!
//! - A failed fetch leaves the cached keys in use: an issuer that is away locks nobody out.
//! - A token with an unknown key causes a fetch and waits for it, so the issuer can rotate keys at any time. Fetches keep a distance,
//!   whatever tokens come.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::header::{ACCEPT, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use ottla_config::sasl::TokenConfig;
use ottla_config::security::Lookup;
use ottla_config::tls::TlsConfig;
use ottla_telemetry::clock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::tls::ClientTls;
use super::token::{Claims, KeySet, TokenError};
use super::{SetupError, files};

/// The least time between two fetches.
const DISTANCE: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);
const FETCH_WITHIN: Duration = Duration::from_secs(10);
/// How long a login waits for a key.
const KEY_WITHIN: Duration = Duration::from_secs(3);
const BYTES_MAX: usize = 1 << 20;

type FetchError = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Url(Uri, Option<Arc<ClientTls>>),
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
    /// A file is read at once; a URL is first fetched by [`Issuer::follow`].
    pub(super) fn new(config: &TokenConfig) -> Result<Arc<Self>, SetupError> {
        let url = &config.jwks_url;
        let (source, keys) = if let Some(path) = url.strip_prefix("file:") {
            let path = PathBuf::from(path.strip_prefix("//").unwrap_or(path));
            let keys = parse(&files::read(&path)?)
                .map_err(|error| SetupError::content(path.display(), error))?;
            (Source::File(path), keys)
        } else {
            let uri = url
                .parse::<Uri>()
                .ok()
                .filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
            let uri = uri.ok_or_else(|| {
                SetupError::content(
                    "sasl.oauthbearer.jwks.endpoint.url",
                    "is no file:, http: or https: URL",
                )
            })?;
            let system = || ClientTls::client(&TlsConfig::resolve(&Lookup::new(&|_| None))?);
            let tls = (uri.scheme_str() == Some("https"))
                .then(system)
                .transpose()?;
            (Source::Url(uri, tls), KeySet::default())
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
    pub(super) async fn follow(self: Arc<Self>) {
        let url = &self.config.jwks_url;
        loop {
            let fetched = timeout(FETCH_WITHIN, self.fetch()).await;
            let mut pause = match self.source {
                Source::File(_) => Duration::ZERO,
                Source::Url(..) => self.config.jwks_refresh,
            };
            match fetched.unwrap_or_else(|late| Err(late.into())) {
                Ok(keys) => {
                    let keys = Arc::new(keys);
                    if self.keys.send_replace(keys.clone()) != keys {
                        tracing::info!(url, "loaded the keys that sign tokens");
                    }
                }
                Err(error) => {
                    tracing::warn!(url, %error, "could not load the keys that sign tokens: those loaded before stay in use");
                    self.keys.send_modify(|_| {});
                    pause = RETRY_AFTER;
                }
            }
            sleep(DISTANCE).await;
            let _ = timeout(pause.saturating_sub(DISTANCE), self.wanted.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<KeySet, FetchError> {
        let (uri, tls) = match &self.source {
            Source::File(path) => return parse(&files::read(path)?),
            Source::Url(uri, tls) => (uri, tls),
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let usual = if tls.is_some() { 443 } else { 80 };
        let port = uri.port_u16().unwrap_or(usual);
        let socket = TcpStream::connect((host, port)).await?;
        let body = match tls {
            Some(tls) => {
                let connector = TlsConnector::from(tls.current());
                get(
                    connector
                        .connect(host.to_owned().try_into()?, socket)
                        .await?,
                    uri,
                )
                .await?
            }
            None => get(socket, uri).await?,
        };
        parse(&body)
    }
}

fn parse(bytes: &[u8]) -> Result<KeySet, FetchError> {
    let text = files::text(bytes).unwrap_or_default();
    KeySet::parse(&text).map_err(|error| format!("is no JSON web key set: {error}").into())
}

async fn get(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    uri: &Uri,
) -> Result<Bytes, FetchError> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(
            HOST,
            uri.authority().map_or("", |authority| authority.as_str()),
        )
        .header(ACCEPT, "application/json")
        .body(Empty::<Bytes>::new())?;
    let answer = async move {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("the answer is {}", response.status()).into());
        }
        Ok(Limited::new(response.into_body(), BYTES_MAX)
            .collect()
            .await?
            .to_bytes())
    };
    // The connection ends when the sender is dropped, and its error shows in the answer.
    tokio::join!(answer, connection).0
}
