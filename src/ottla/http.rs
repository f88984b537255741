//! The HTTP listener: the console, the schema registry, producing, metrics, health and dumps, on a
//! thread of its own.
//!
//! - Connections are kept alive. Their number is bounded, and so are the requests in progress and
//!   the bytes of their bodies. A request beyond these bounds waits, and then gets status 503. See
//!   [`admission`].
//! - When all connections are taken, a new one replaces one that has been idle or silent for a
//!   while. Until then it waits, even for a probe.
//! - Probes are answered on this thread. Pages are made on others, so a large page or a slow disk
//!   holds up no probe.

mod admission;
mod connection;
mod console;
mod guard;
mod hosts;
mod intake;
mod produce;
mod registry;
mod remembered;
mod routes;
mod seats;
mod sessions;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::FutureExt as _;
use ottla_runtime::task;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::config::{ConsoleMode, HttpConfig};
use crate::console::Console;
use crate::monitor::Monitor;
use crate::net::{Descriptors, Listener};
use crate::security::Security;
use guard::Guard;
use routes::Routes;
use seats::Seats;

/// For a listener that is not part of a node, and so has no share of its descriptors.
const CONNECTIONS_MAX: usize = 256;
/// How long the requests in progress may delay a stop.
const DRAIN_WITHIN: Duration = Duration::from_secs(10);
/// After a failed accept: the process has no descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The running listener. Dropping it closes the port.
#[derive(Debug)]
pub(crate) struct HttpServer {
    /// With the port that was bound.
    pub address: SocketAddr,
    /// `http` or `https`.
    pub scheme: &'static str,
    pub has_console: bool,
    /// Each message asks for a drain, and is dropped when that is done. Closing the channel ends
    /// the thread.
    running: Option<(mpsc::Sender<SyncSender<()>>, JoinHandle<()>)>,
}

impl HttpServer {
    /// Serves `monitor` to requests that name an IP address, `localhost` or one of `hosts`.
    ///
    /// # Errors
    /// The system refuses a thread or a descriptor.
    pub(crate) fn start(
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
        let address = listener.local_address();
        let socket = listener.into_socket();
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
        let counts = monitor.http_counts();
        let routes = Arc::new(Routes::new(
            hosts,
            Guard { security, config },
            monitor,
            console,
        ));
        let (stop, mut drains) = mpsc::channel(1);
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                let seats = Seats::new(connections_max, counts);
                let draining = async {
                    while let Some(_done) = drains.recv().await {
                        let _ = tokio::time::timeout(DRAIN_WITHIN, seats.drain()).await;
                    }
                };
                tokio::select! {
                    () = accept(socket, routes, seats.clone()) => {}
                    () = draining => {}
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

    /// Refuses new produce and registry calls, and blocks until those in progress are answered.
    /// Probes and metrics are still served.
    pub(crate) fn finish_requests(&self) {
        let (done, is_done) = sync_channel(0);
        if let Some((drains, _)) = &self.running
            && drains.try_send(done).is_ok()
        {
            let _ = is_done.recv();
        }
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

async fn accept(listener: TcpListener, routes: Arc<Routes>, seats: Rc<Seats>) {
    loop {
        let accepted = if let Some(waiting) = listener.accept().now_or_never() {
            waiting
        } else {
            seats.note_empty_backlog();
            listener.accept().await
        };
        match accepted {
            Ok((socket, peer)) => {
                let seat = seats.take(peer.ip().to_canonical()).await;
                task::spawn_local(connection::serve(socket, peer, seat, routes.clone()));
                // A request that has arrived is read before later connections can displace its own.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::debug!(%error, "could not accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
