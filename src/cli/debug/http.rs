//! Gets pages of a node's HTTP listener, with the TLS and the login of the other commands.

use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use ottla_client::{HostPort, Security, tls_way_out};
use ottla_config::DEFAULT_HTTP;
use ottla_net::dial;
use ottla_security::client::Login;
use ottla_security::tls::{self, ClientTls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::output::printable;

const PAGE_BYTES_MAX: usize = 1 << 30;

/// `HOST:PORT`, or the URL that a node logs.
#[derive(Clone, Debug)]
pub(super) struct Url {
    pub(super) address: HostPort,
    /// `None` if it names no scheme.
    pub(super) is_https: Option<bool>,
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
        // The port is needed: the default of a `HostPort` is Kafka's.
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
    /// Without a scheme, TLS is as for the other commands. On this machine plain HTTP is tried next: secured nodes have it by default.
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
        let host = &url.address.host;
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if url.is_https.is_some() || !is_local || !error.is::<NoTls>() {
            return Err(error);
        }
        let plain = Self { tls: None, ..site };
        plain.get(PROBE).await.map(|_| plain)
    }

    pub(super) async fn get(&self, path: &str) -> Result<Vec<u8>> {
        let exchange = async {
            let socket = dial::connect((&self.address.host, self.address.port)).await?;
            let Some(config) = self.tls else {
                return self.exchange(socket, path).await;
            };
            let name = self.address.host.clone().try_into()?;
            let connecting = TlsConnector::from(config.current()).connect(name, socket);
            let stream = connecting.await.map_err(|error| failed_handshake(&error))?;
            self.exchange(stream, path).await
        };
        let answer = tokio::time::timeout(self.within, exchange).await;
        answer.ok().context("no answer in time")?
    }

    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        path: &str,
    ) -> Result<Vec<u8>> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let mut request = Request::get(path).header(HOST, self.address.to_string());
        if let Some(login) = self.login {
            request = request.header(AUTHORIZATION, authorization(login)?);
        }
        let response = match sender.send_request(request.body(String::new())?).await {
            Err(error) if self.tls.is_none() && error.is_parse() => {
                bail!("{error}; if the listener has TLS, write https:// and give --tls-ca")
            }
            response => response?,
        };
        let (head, body) = response.into_parts();
        let body = Limited::new(body, PAGE_BYTES_MAX).collect().await;
        let body = body.map_err(anyhow::Error::from_boxed)?.to_bytes();
        if head.status == StatusCode::UNAUTHORIZED {
            bail!(
                "{}: give --user and the right password, or --token-file",
                head.status
            );
        }
        // A node that is not ready says why.
        if head.status != StatusCode::OK && path != "/readyz" {
            let reason = String::from_utf8_lossy(&body);
            let reason = printable(reason.lines().next().unwrap_or_default());
            bail!("{}: {reason:.200}", head.status);
        }
        Ok(body.into())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the listener does not speak TLS; write http:// in front of its address")]
struct NoTls;

fn failed_handshake(error: &std::io::Error) -> anyhow::Error {
    let reason = tls::explain(error);
    if error.kind() != std::io::ErrorKind::InvalidData || reason.contains("InvalidContentType") {
        return NoTls.into();
    }
    anyhow!("TLS: {reason}; {}", tls_way_out(&reason))
}

fn authorization(login: &Login) -> Result<String> {
    match login {
        Login::Password(login) => {
            let pair = format!("{}:{}", login.user, login.password.expose());
            Ok(format!("Basic {}", BASE64.encode(pair)))
        }
        Login::Token(token) => Ok(format!("Bearer {}", token.expose())),
        Login::Node(_) => bail!("HTTP does not take --secret-file: give --user or --token-file"),
    }
}
