//! Gets pages of a node's HTTP listener, with the TLS and the login of the other commands.

use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use ottla_client::{HostPort, Security, tls_way_out};
use ottla_config::DEFAULT_HTTP;
use ottla_security::client::Login;
use ottla_security::http::{self, HttpError};
use ottla_security::messages::Bearer;
use ottla_security::tls::{Cause, ClientTls};
use reqwest::StatusCode;
use reqwest::redirect::Policy;

use ottla_cli_base::login;
use ottla_cli_base::output::printable;
use ottla_cli_base::profile::Profile;

const PAGE_BYTES_MAX: usize = 1 << 30;

/// `HOST:PORT`, or the URL that a node logs.
#[derive(Clone, Debug)]
pub(super) struct Url {
    pub(super) address: HostPort,
    /// `None` if it names no scheme.
    pub(super) is_https: Option<bool>,
}

impl Url {
    pub(super) fn is_loopback(&self) -> bool {
        let host = &self.address.host;
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// A saved token goes only to its profile's hosts, and leaves this machine only with TLS.
    pub(super) fn may_get_login_of(&self, profile: &Profile) -> bool {
        let has_tls = self
            .is_https
            .unwrap_or_else(|| profile.get("tls") == Some("true"));
        login::has_login_for_host(profile, &self.address.host)
            && profile.login_files().renewal.exists()
            && (has_tls || self.is_loopback())
    }
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (is_https, text) = match text.trim_end_matches('/').split_once("://") {
            Some(("https", rest)) => (Some(true), rest),
            Some(("http", rest)) => (Some(false), rest),
            _ => (None, text.trim_end_matches('/')),
        };
        let address: HostPort = text.parse()?;
        // Require an explicit port, because `HostPort` would default to Kafka's.
        if !text.ends_with(&format!(":{}", address.port)) {
            return Err(format!("expected HOST:PORT, such as {DEFAULT_HTTP}"));
        }
        Ok(Self { address, is_https })
    }
}

/// A listener that has answered.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    address: &'a HostPort,
    tls: Option<&'a ClientTls>,
    login: Option<&'a Login>,
    within: Duration,
}

impl<'a> Site<'a> {
    /// Finds out how to reach the listener. If the URL has no scheme, TLS is used as for the other
    /// commands. For a loopback address, plain HTTP is tried next, because secured nodes serve it
    /// there by default.
    pub(super) async fn find(
        url: &'a Url,
        security: &'a Security,
        within: Duration,
    ) -> Result<Self> {
        const PROBE: &str = "/livez";
        let site = Self {
            address: &url.address,
            tls: security.tls().filter(|_| url.is_https != Some(false)),
            login: security.login(),
            within,
        };
        let Err(error) = site.get(PROBE).await else {
            return Ok(site);
        };
        if url.is_https.is_some() || !url.is_loopback() || !error.is::<NoTls>() {
            return Err(error);
        }
        let plain = Self { tls: None, ..site };
        plain.get(PROBE).await.map(|_| plain)
    }

    pub(super) async fn get(&self, path: &str) -> Result<Vec<u8>> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let client = http::client(self.tls, Policy::none(), self.within)?;
        let request = client.get(format!("{scheme}://{}{path}", self.address));
        let request = match self.login {
            None => request,
            Some(Login::Password(login)) => {
                request.basic_auth(&login.user, Some(login.password.expose()))
            }
            Some(Login::Token(token)) => {
                request.bearer_auth(Bearer::without_extensions(token.expose()))
            }
            Some(Login::Node(_)) => {
                bail!("HTTP does not accept --secret-file: give --user or --token-file")
            }
        };
        let response = request
            .send()
            .await
            .map_err(|error| self.explain(error.into()))?;
        let status = response.status();
        let body = http::body(response, PAGE_BYTES_MAX).await?;
        if status == StatusCode::UNAUTHORIZED {
            bail!(
                "{status}: give --user and the right password, or --token-file; the login of `ottla login` goes only to the hosts \
                 of its profile, and needs HTTPS"
            );
        }
        // If the node is not ready, the body of `/readyz` gives the reason, so keep it.
        if status != StatusCode::OK && path != "/readyz" {
            let reason = String::from_utf8_lossy(&body);
            let reason = printable(reason.lines().next().unwrap_or_default());
            bail!("{status}: {reason:.200}");
        }
        Ok(body)
    }

    fn explain(&self, error: HttpError) -> anyhow::Error {
        match error {
            HttpError::Tls(reason) if reason.cause == Cause::NotTls => NoTls::Plain.into(),
            HttpError::Tls(reason) => anyhow!("TLS: {reason}; {}", tls_way_out(&reason)),
            HttpError::Closed(_) if self.tls.is_some() => NoTls::Closed.into(),
            HttpError::Garbled(_) if self.tls.is_none() => {
                anyhow!("{error}; if the listener has TLS, write https:// and give --tls-ca")
            }
            other => other.into(),
        }
    }
}

/// The failures after which plain HTTP is worth a try.
#[derive(Debug, thiserror::Error)]
enum NoTls {
    #[error("the listener does not speak TLS; write http:// in front of its address")]
    Plain,
    #[error(
        "the listener closed the connection without an answer; if the node is overloaded, try again, \
         and if it serves plain HTTP, write http:// in front of its address"
    )]
    Closed,
}
