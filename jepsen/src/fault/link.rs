//! The byte stream from a client to a node: a plain socket, or TLS with a SCRAM login in a run with
//! `--secure`.

use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::process::Command;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ottla::config::security::Lookup;
use ottla::config::security::sasl::{Mechanism, PasswordLogin};
use ottla::config::security::tls::TlsConfig;
use ottla::metadata::credential::ScramHash;
use ottla::security::client::Login;
use ottla::security::nonce;
use ottla::security::tls::ClientTls;
use ottla::wire::messages::sasl_authenticate::SaslAuthenticateRequest;
use ottla::wire::messages::sasl_handshake::SaslHandshakeRequest;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::client::Connection;

/// The time for each step of a TLS handshake and a login. All clients hash their passwords on one
/// thread, so with a short limit they would time out together and begin again without end.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Unpin> Stream for T {}

pub(crate) type Link = Box<dyn Stream>;

thread_local! {
    /// All clients of a run share its thread.
    static CREDENTIALS: RefCell<Option<(Arc<ClientTls>, Login)>> = const { RefCell::new(None) };
}

/// Creates a certificate for `hosts` and two secrets in `dir`, and makes this thread's clients use
/// them. Returns the settings for the nodes.
pub(super) fn secure(
    dir: &Path,
    hosts: impl Iterator<Item = IpAddr>,
) -> anyhow::Result<Vec<String>> {
    let names: Vec<_> = hosts.map(|host| format!("IP:{host}")).collect();
    let made = Command::new("openssl")
        .args("req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=ottla -keyout node.key -out node.crt -addext".split(' '))
        .arg(format!("subjectAltName={}", names.join(",")))
        .current_dir(dir)
        .output()
        .context("run openssl, which --secure needs")?;
    ensure!(
        made.status.success(),
        "openssl: {}",
        String::from_utf8_lossy(&made.stderr)
    );
    let path = |name: &str| dir.join(name).display().to_string();
    let password = nonce();
    std::fs::write(path("admin.password"), &password)?;
    std::fs::write(path("cluster.secret"), nonce())?;
    let given = |key: &str| (key == "ssl.truststore.location").then(|| path("node.crt"));
    let tls = ClientTls::client(&TlsConfig::resolve(&Lookup::new(&given))?)?;
    let login = PasswordLogin {
        mechanism: Mechanism::Scram(ScramHash::Sha512),
        user: "admin".to_owned(),
        password: password.into(),
    };
    CREDENTIALS.set(Some((tls, Login::Password(login))));
    Ok(vec![
        format!("ssl.keystore.location={}", path("node.crt")),
        format!("ssl.key.location={}", path("node.key")),
        format!("ssl.truststore.location={}", path("node.crt")),
        format!("cluster.secret.file={}", path("cluster.secret")),
        format!("admin.password.file={}", path("admin.password")),
        "listener.security.protocol.map=CONTROLLER:SSL".to_owned(),
        "authorizer.class.name=on".to_owned(),
    ])
}

/// The extra time that an exchange may take because of logins, either its own or those of the
/// thread's other clients.
pub(super) fn login_delay() -> Duration {
    CREDENTIALS.with_borrow(|it| it.as_ref().map_or(Duration::ZERO, |_| ANSWER_WITHIN))
}

/// Opens a TCP connection `within` the given time, and then secures it.
pub(crate) async fn connect(address: SocketAddr, within: Duration) -> io::Result<Link> {
    let socket = timeout(within, TcpStream::connect(address)).await??;
    socket.set_nodelay(true)?;
    let Some((tls, login)) = CREDENTIALS.with_borrow(Clone::clone) else {
        return Ok(Box::new(socket));
    };
    let handshake = TlsConnector::from(tls.current()).connect(address.ip().into(), socket);
    let stream = timeout(ANSWER_WITHIN, handshake).await??;
    let mut connection = Connection::over(Box::new(stream));
    log_in(&mut connection, &login)
        .await
        .map_err(io::Error::other)?;
    Ok(connection.into_link())
}

async fn log_in(connection: &mut Connection, login: &Login) -> anyhow::Result<()> {
    let mechanism = login.mechanism().name().into();
    let answer = connection
        .call(&SaslHandshakeRequest { mechanism }, ANSWER_WITHIN)
        .await?;
    let code = answer.decode()?.error_code;
    ensure!(!code.is_error(), "SaslHandshake: {}", code.name());
    let mut next = Some(login.begin());
    while let Some((message, conversation)) = next {
        let request = SaslAuthenticateRequest {
            auth_bytes: message.into(),
        };
        let answer = connection.call(&request, ANSWER_WITHIN).await?;
        let response = answer.decode()?;
        ensure!(
            !response.error_code.is_error(),
            "SaslAuthenticate: {}",
            response.error_code.name()
        );
        next = conversation.answer(&response.auth_bytes)?;
    }
    Ok(())
}

/// Whether the peer is still connected, as far as the kernel knows. No request may be in flight.
pub(crate) fn is_open(link: &mut Link) -> bool {
    let mut byte = [0];
    let mut cx = Context::from_waker(Waker::noop());
    Pin::new(link)
        .poll_read(&mut cx, &mut ReadBuf::new(&mut byte))
        .is_pending()
}
