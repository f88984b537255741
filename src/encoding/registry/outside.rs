//! HTTP requests to an outside registry. Redirects are not followed, and no message repeats a URL,
//! which may hold a password.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_client::Relay;
use ottla_config::Secret;
use ottla_config::security::tls::TlsConfig;
use ottla_security::http::{self, HttpError};
use ottla_security::tls::ClientTls;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Method, Url};

const ANSWER_BYTES_MAX: usize = 64 << 20;

pub enum Login {
    Basic(String, Secret),
    Bearer(Secret),
}

pub struct Outside {
    client: reqwest::Client,
    /// The instances of the registry, in the order in which they are tried.
    urls: Vec<Url>,
    login: Option<Login>,
    /// Inside a node, the user of the console for whom the calls are made.
    pub(super) console_user: Option<Arc<dyn Relay>>,
}

/// Reads URLs that are separated by commas.
pub fn urls(list: &str) -> Result<Vec<Url>> {
    let url = |text: &str| {
        Url::parse(text)
            .ok()
            .filter(|url| ["http", "https"].contains(&url.scheme()))
    };
    let urls: Option<_> = list.split(',').map(url).collect();
    urls.context("write the registry's URL as http://HOST:PORT or https://HOST:PORT")
}

impl Outside {
    pub fn new(
        urls: Vec<Url>,
        login: Option<Login>,
        tls: &TlsConfig,
        within: Duration,
        console_user: Option<Arc<dyn Relay>>,
    ) -> Result<Self> {
        let has_tls = urls.iter().any(|url| url.scheme() == "https");
        let tls = has_tls.then(|| ClientTls::client(tls)).transpose()?;
        let client = http::client(tls.as_deref(), Policy::none(), within)?;
        Ok(Self {
            client,
            urls,
            login,
            console_user,
        })
    }

    pub(super) async fn call(
        &mut self,
        method: Method,
        target: &str,
        body: String,
    ) -> Result<(u16, Vec<u8>)> {
        let mut failures = Vec::new();
        for (at, url) in self.urls.iter().enumerate() {
            let origin = url.origin().ascii_serialization();
            // The HTTP client turns a user and a password in the URL into a login.
            let base = match self.login {
                Some(_) => format!("{origin}{}", url.path()),
                None => url.to_string(),
            };
            let request = self.client.request(
                method.clone(),
                format!("{}{target}", base.trim_end_matches('/')),
            );
            let request = match &self.login {
                Some(Login::Basic(user, password)) => {
                    request.basic_auth(user, Some(password.expose()))
                }
                Some(Login::Bearer(token)) => request.bearer_auth(token.expose().trim()),
                None => request,
            };
            let request = request.header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json");
            let error = match request.body(body.clone()).send().await {
                Ok(response) => {
                    self.urls.swap(0, at);
                    return Ok((
                        response.status().as_u16(),
                        http::body(response, ANSWER_BYTES_MAX).await?,
                    ));
                }
                Err(error) => error,
            };
            let may_have_changed = method != Method::GET && !error.is_connect();
            failures.push(match HttpError::from(error) {
                error @ HttpError::Tls(_) => {
                    format!("{origin}: {error} (--registry-ca names the authority to trust)")
                }
                error => format!("{origin}: {error}"),
            });
            if may_have_changed {
                break;
            }
        }
        bail!(
            "cannot reach the schema registry at {}",
            failures.join("; ")
        )
    }
}
