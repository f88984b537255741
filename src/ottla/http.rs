//! The HTTP listener: the console, the schema registry, metrics, health and dumps, on a thread of its own.
//!
//! - A connection carries one request and has a time limit; their number is bounded.
//! - At that bound a new connection displaces the oldest one of the address that has the most, so slow clients hold up no probe.
//! - Probes are answered on this thread. Pages are made on others, so a large page or a slow disk holds up no probe.

mod console;
mod guard;
mod hosts;
mod registry;
mod routes;
mod sessions;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, LocalSet};
use tokio_rustls::TlsAcceptor;

use crate::config::{ConsoleMode, HttpConfig};
use crate::console::Console;
use crate::monitor::Monitor;
use crate::net::strangers::Strangers;
use crate::net::{Descriptors, Listener};
use crate::security::{Security, tls};
use crate::task;
use guard::{Client, Guard};
use hosts::Hosts;
use routes::Routes;

/// For a listener that is not part of a node, and so has no share of its descriptors.
const CONNECTIONS_MAX: usize = 256;
const HEAD_BYTES_MAX: usize = 32 << 10;
const HEAD_WITHIN: Duration = Duration::from_secs(5);
const CONNECTION_WITHIN: Duration = Duration::from_secs(30);
/// After a failed accept: the process has no descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The running listener. Dropping it closes the port.
#[derive(Debug)]
pub struct HttpServer {
    /// With the port that was bound.
    pub address: SocketAddr,
    /// `http` or `https`.
    pub scheme: &'static str,
    pub has_console: bool,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl HttpServer {
    /// Serves `monitor` to requests that name an IP address, `localhost` or one of `hosts`.
    ///
    /// # Errors
    /// The system refuses a thread or a descriptor.
    pub fn start(
        listener: Listener,
        hosts: Vec<String>,
        (monitor, console): (Arc<Monitor>, Arc<Console>),
        (config, security): (HttpConfig, Arc<Security>),
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .thread_name("http-pages")
            .enable_all()
            .build()?;
        let connections_max = listener
            .descriptors()
            .map_or(CONNECTIONS_MAX, Descriptors::http_connections_max);
        let (address, socket) = (listener.local_address(), listener.into_socket());
        socket.set_nonblocking(true)?;
        let socket = {
            let _runtime = runtime.enter();
            TcpListener::from_std(socket)?
        };
        let scheme = if config.has_tls { "https" } else { "http" };
        let has_console = config.console != ConsoleMode::Off;
        if has_console {
            task::spawn_on(runtime.handle(), monitor.clone().record_lag());
        }
        let routes = Arc::new(Routes::new(
            Hosts::new(hosts),
            Guard { security, config },
            monitor,
            console,
        ));
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = accept(socket, routes, connections_max) => {}
                    _ = stopped => {}
                }
            });
            // A page may wait for a disk that hangs.
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new()
            .name("http".to_owned())
            .spawn(run)?;
        Ok(Self {
            address,
            scheme,
            has_console,
            running: Some((stop, thread)),
        })
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // A panic has been reported by its thread.
            let _ = thread.join();
        }
    }
}

async fn accept(listener: TcpListener, routes: Arc<Routes>, connections_max: usize) {
    let mut connections = JoinSet::new();
    let open = Rc::new(Strangers::new(connections_max));
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((socket, peer)) => {
                    connections.spawn_local(admit(socket, peer, routes.clone(), open.clone()));
                    // A request that has arrived is read before later connections can displace its own.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    tracing::debug!(%error, "could not accept an HTTP connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn admit(socket: TcpStream, peer: SocketAddr, routes: Arc<Routes>, open: Rc<Strangers>) {
    let (_place, displaced) = open.enter(peer.ip().to_canonical());
    tokio::select! {
        biased;
        () = serve(socket, peer, &routes) => {}
        _ = displaced => tracing::debug!(%peer, "closed an HTTP connection to make room"),
    }
}

async fn serve(socket: TcpStream, peer: SocketAddr, routes: &Routes) {
    let mut client = Client {
        address: SocketAddr::new(peer.ip().to_canonical(), peer.port()),
        is_local: peer.ip().to_canonical().is_loopback()
            || socket.local_addr().is_ok_and(|own| own.ip() == peer.ip()),
        certified: None,
        certificates: Vec::new(),
    };
    let policy = &routes.guard.security.http;
    let Some(encryption) = &policy.encryption else {
        return answer(socket, &client, routes).await;
    };
    let accepting = TlsAcceptor::from(encryption.config()).accept(socket);
    let accepting = tls::naming_refused_certificate(accepting);
    let accepted = tokio::time::timeout(HEAD_WITHIN, policy.aside(accepting)).await;
    let reason = match accepted {
        Ok(Some(Ok(stream))) => {
            client.certificates = stream
                .get_ref()
                .1
                .peer_certificates()
                .unwrap_or_default()
                .to_vec();
            let logins = routes.guard.security.logins(&client.certificates);
            match encryption.principal(
                client
                    .certificates
                    .first()
                    .filter(|_| logins.is_certificate_enough()),
            ) {
                Ok(certified) => {
                    client.certified = certified;
                    return answer(stream, &client, routes).await;
                }
                Err(refusal) => refusal.0,
            }
        }
        Ok(Some(Err(error))) if error.kind() == io::ErrorKind::InvalidData => {
            format!("TLS: {}", tls::explain(&error))
        }
        // A check of the port, or a client that has left.
        _ => return,
    };
    tracing::warn!(%peer, reason, "authentication failed over HTTP");
}

async fn answer(socket: impl AsyncRead + AsyncWrite + Unpin, client: &Client, routes: &Routes) {
    let peer = client.address;
    let service = service_fn(move |request: hyper::Request<_>| async move {
        let (head, body) = request.into_parts();
        Ok::<_, Infallible>(routes.answer(&head, body, client).await)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_WITHIN)
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(false)
        .half_close(true)
        .serve_connection(TokioIo::new(socket), service);
    match tokio::time::timeout(CONNECTION_WITHIN, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%peer, %error, "an HTTP connection failed"),
        Err(_) => tracing::debug!(%peer, "an HTTP connection timed out"),
    }
}
