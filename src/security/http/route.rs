//! How this process reaches a token issuer: whom it trusts, and through which proxy.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::Secret;
use ottla_config::keys::broker_keys::SASL_OAUTHBEARER_PROXY_URL;
use ottla_config::security::Lookup;
use ottla_config::security::tls::TlsConfig;
use reqwest::header::ACCEPT;
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Client, Proxy, Response, Url};
use rustls::ClientConfig;

use super::HttpError;
use crate::SetupError;
use crate::tls::ClientTls;

const BODY_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 5;

pub(crate) struct Route {
    tls: Arc<ClientTls>,
    proxy: Option<Box<Proxy>>,
}

/// A3: the proxy's URL may hold a password.
impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Route").finish_non_exhaustive()
    }
}

impl Route {
    /// Without `tls`, the system's authorities are trusted.
    pub(crate) fn new(tls: Option<&TlsConfig>, proxy: Option<&Secret>) -> Result<Self, SetupError> {
        let system = TlsConfig::resolve(&Lookup::new(&|_| None))?;
        Ok(Self {
            tls: ClientTls::client(tls.unwrap_or(&system))?,
            proxy: proxy.map(parse_proxy).transpose()?.map(Box::new),
        })
    }

    /// What to check if the issuer does not answer, as the end of a sentence.
    pub(crate) fn proxy_advice(&self) -> String {
        let proxy = SASL_OAUTHBEARER_PROXY_URL.name;
        match self.proxy {
            Some(_) => format!("; the request went to the proxy of {proxy}"),
            None => format!("; if the issuer can be reached only through a proxy, set {proxy}"),
        }
    }

    /// Reads the trust store again if its file has changed.
    pub(crate) fn refresh_trust(&self) {
        self.tls.refresh(None, "connections to the token issuer");
    }

    /// Each request, with its redirects and its body, may take `within`.
    pub(crate) fn client(&self, redirects: Policy, within: Duration) -> Result<Client, HttpError> {
        let mut builder = super::builder(ClientConfig::clone(&self.tls.current()));
        if let Some(proxy) = &self.proxy {
            builder = builder.proxy(Proxy::clone(proxy));
        }
        Ok(builder.redirect(redirects).timeout(within).build()?)
    }

    /// Asks for a document in one of the media `types`, and follows redirects that are safe.
    pub(crate) async fn get(
        &self,
        url: &Url,
        types: &str,
        within: Duration,
    ) -> Result<Response, HttpError> {
        let client = self.client(Policy::custom(redirect), within)?;
        Ok(client.get(url.clone()).header(ACCEPT, types).send().await?)
    }

    pub(crate) async fn body(response: Response) -> Result<Vec<u8>, HttpError> {
        super::body(response, BODY_BYTES_MAX).await
    }
}

fn parse_proxy(text: &Secret) -> Result<Proxy, SetupError> {
    let url = Url::parse(text.expose()).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    url.and_then(|url| Proxy::all(url).ok()).ok_or_else(|| {
        SetupError::content(
            SASL_OAUTHBEARER_PROXY_URL.name,
            "is not the URL of a proxy, such as http://proxy.example:3128",
        )
    })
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
