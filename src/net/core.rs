//! A *data core*, or *core* for short, is a thread of the data plane. It has its own
//! single-threaded runtime, and serves some of a listener's connections.

use std::cell::RefCell;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd as _;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_security::Policy;
use ottla_telemetry::counters::Counter;
use socket2::{SockRef, TcpKeepalive};
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, mpsc};
use tokio::task::LocalSet;

use super::admit::ConnectionAuthenticator;
use super::buffer::{BufferPool, MemoryBudget, shrink_pool_periodically};
use super::by_ip::PerIpConnectionPermit;
use super::connection::{Connection, ConnectionLimits, EndReason, PerThreadState};
use super::descriptors::{ConnectionLimitingService, DescriptorGuard};
use super::file_buffer;
use super::listener::Guard;
use crate::reply::{CloseReason, Service};

/// The maximum number of accepted sockets that can wait in one data core's queue.
const QUEUED_SOCKETS_MAX: usize = 128;
/// After this many new sockets, a thread lets its connections run. Tokio would take 128 sockets for
/// every 61 tasks that it polls, so a flood would pile up connections that are not yet counted as
/// unauthenticated, or are evicted but still open.
const NEW_SOCKETS_PER_TURN: usize = 8;

/// The listener's handle to one of the threads that serve its connections.
#[derive(Debug)]
pub(crate) struct DataCore {
    sockets: mpsc::Sender<AssignedSocket>,
    pub(super) connections: Arc<AtomicUsize>,
    thread: JoinHandle<()>,
}

/// An accepted socket in a data core's queue. It already counts as one of that thread's
/// connections.
#[derive(Debug)]
struct AssignedSocket {
    socket: TcpStream,
    peer: SocketAddr,
    /// How long to wait before serving the connection, because the client's IP address has exceeded
    /// its connection rate quota.
    delay: Duration,
    count_guards: (ConnectionCountGuard, PerIpConnectionPermit),
    descriptor: Option<DescriptorGuard>,
}

/// A guard that decrements a data core's connection count when it is dropped.
#[derive(Debug)]
struct ConnectionCountGuard(Arc<AtomicUsize>);

impl Drop for ConnectionCountGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The settings and shared state with which a data core starts.
#[derive(Clone, Debug)]
pub(crate) struct DataCoreConfig {
    pub(crate) index: usize,
    pub(crate) limits: ConnectionLimits,
    pub(crate) budget: Arc<MemoryBudget>,
    /// If set, small frames reserve their memory here instead of in `budget`, so that large frames
    /// cannot block them.
    pub(crate) small_budget: Option<Arc<MemoryBudget>>,
    pub(crate) guard: Guard,
    pub(crate) policy: Arc<Policy>,
    /// The maximum number of this thread's connections that can be in their TLS handshake or SASL
    /// login at once.
    pub(crate) strangers_max: usize,
    /// Counts the connections that were closed with `CloseReason::Refused`, for example after a
    /// failed TLS handshake or SASL login.
    pub(crate) unauthenticated: Arc<Counter>,
    /// Signals the shutdown to the connections. The server sets `accepting` to false first.
    pub(crate) stopping: Arc<Notify>,
    pub(crate) accepting: Arc<AtomicBool>,
    /// How long a shutdown waits for requests in flight.
    pub(crate) grace: Duration,
}

/// Creates the services for the connections of a data core. It runs inside that thread's runtime,
/// so it can spawn tasks.
pub trait CoreStart: Clone + Send + 'static {
    /// The service that handles the requests of one connection.
    type Service: Service;

    /// Called once on each data core, with the thread's index as `core`. Returns a function that
    /// creates the service for a connection from the given address.
    fn start(self, core: usize) -> Box<dyn Fn(SocketAddr) -> Self::Service>;
}

impl DataCore {
    /// Spawns the thread, with a single-threaded runtime.
    pub(crate) fn start<F: CoreStart>(config: DataCoreConfig, start: F) -> io::Result<Self> {
        let (sockets, assigned) = mpsc::channel(QUEUED_SOCKETS_MAX);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .on_thread_park(file_buffer::forget)
            .build()?;
        let name = format!("core-{}", config.index);
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            LocalSet::new().block_on(&runtime, serve_assigned_sockets(config, start, assigned));
            // Do not wait for blocking tasks, because a read may be stuck on a hanging disk.
            runtime.shutdown_background();
        })?;
        Ok(Self {
            sockets,
            connections: Arc::default(),
            thread,
        })
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.connections.load(Ordering::Acquire)
    }

    /// Passes a socket to the thread. Blocks while the thread's queue is full, so that a burst of
    /// connections waits in the kernel's backlog instead of being refused. If the thread has
    /// exited, closes the socket and returns `false`.
    pub(super) fn assign_socket(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
        ip_permit: PerIpConnectionPermit,
        delay: Duration,
        descriptor: Option<DescriptorGuard>,
    ) -> bool {
        self.connections.fetch_add(1, Ordering::AcqRel);
        let count_guards = (ConnectionCountGuard(self.connections.clone()), ip_permit);
        self.sockets
            .blocking_send(AssignedSocket {
                socket,
                peer,
                delay,
                count_guards,
                descriptor,
            })
            .is_ok()
    }

    /// Waits for the given threads to close their connections and exit. The caller must have
    /// signalled the shutdown.
    pub(crate) fn join_all(cores: Vec<Self>) {
        // A thread's grace period starts when its `sockets` sender is dropped. The `collect` drops
        // all senders before the first join, so that the grace periods run concurrently.
        let threads: Vec<_> = cores.into_iter().map(|core| core.thread).collect();
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!(
                    "a request thread (data core) panicked: please report this as a bug"
                );
            }
        }
    }
}

async fn serve_assigned_sockets<F: CoreStart>(
    config: DataCoreConfig,
    start: F,
    mut assigned: mpsc::Receiver<AssignedSocket>,
) {
    let shared = Rc::new(PerThreadState {
        pool: RefCell::new(BufferPool::default()),
        budget: config.budget,
        small_budget: config.small_budget,
        limits: config.limits,
        frame_within: config.guard.frame_within,
    });
    let own = shared.clone();
    tokio::task::spawn_local(async move { shrink_pool_periodically(&own.pool).await });
    let authenticator = Rc::new(ConnectionAuthenticator::new(
        config.policy,
        config.strangers_max,
    ));
    let service = start.start(config.index);
    let mut connections = tokio::task::JoinSet::new();
    let mut sockets_in_turn = 0;
    while let Some(AssignedSocket {
        socket,
        peer,
        delay,
        count_guards,
        descriptor,
    }) = assigned.recv().await
    {
        // Subscribe to `stopping` before checking `accepting`, so that a shutdown between the two
        // steps is not missed.
        let stopping = config.stopping.clone().notified_owned();
        if !config.accepting.load(Ordering::Acquire) {
            continue;
        }
        match configure_socket(socket, config.guard.silence_max) {
            Ok(socket) => {
                let service = ConnectionLimitingService::new(service(peer), descriptor);
                let authenticator = authenticator.clone();
                let shared = shared.clone();
                let unauthenticated = config.unauthenticated.clone();
                connections.spawn_local(async move {
                    let displaced = service.wait_until_evicted();
                    // Call `run_connection` inside `select!`. If its future were created earlier
                    // and moved in, the task would reserve memory for two copies of the future.
                    let (end, client_id) = tokio::select! {
                        biased;
                        ended = run_connection(socket, peer, delay, service, authenticator, shared, stopping) => ended,
                        () = displaced => (EndReason::Displaced, None),
                    };
                    unauthenticated.add(matches!(end, EndReason::Closed(CloseReason::Refused(_))).into());
                    end.log(peer, client_id.as_deref());
                    drop(count_guards);
                });
                // Remove the finished tasks, so that the set does not grow without bound.
                while connections.try_join_next().is_some() {}
            }
            Err(error) => tracing::debug!(%peer, %error, "could not take over a connection"),
        }
        sockets_in_turn += 1;
        if sockets_in_turn == NEW_SOCKETS_PER_TURN {
            sockets_in_turn = 0;
            tokio::task::yield_now().await;
        }
    }
    let drained = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(config.grace, drained).await.is_err() {
        tracing::warn!("closed connections whose requests did not finish in time for the shutdown");
    }
}

/// Waits for `delay`, then authenticates and serves one connection. Returns why it ended, and its
/// client id.
async fn run_connection<S: Service>(
    socket: tokio::net::TcpStream,
    peer: SocketAddr,
    delay: Duration,
    mut service: S,
    authenticator: Rc<ConnectionAuthenticator>,
    shared: Rc<PerThreadState>,
    stopping: OwnedNotified,
) -> (EndReason, Option<String>) {
    let mut stopping = Box::pin(stopping);
    let mut client_id = None;
    let admitting = async {
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        authenticator
            .authenticate_if_required(socket, peer.ip(), &mut service, &mut client_id)
            .await
    };
    let admitted = tokio::select! {
        biased;
        admitted = admitting => admitted,
        () = &mut stopping => Err(EndReason::Stopping),
    };
    match admitted {
        Ok(admitted) => {
            Connection::new(admitted, service, shared, stopping)
                .serve_until_closed()
                .await
        }
        Err(end) => (end, client_id),
    }
}

fn configure_socket(
    socket: TcpStream,
    silence_max: Option<Duration>,
) -> io::Result<tokio::net::TcpStream> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    ottla_platform::socket::keep_alive(socket.as_fd())?;
    if let Some(silence_max) = silence_max {
        let socket = SockRef::from(&socket);
        // Start the keepalive probes after half of `silence_max`, to leave time for repeating a
        // lost probe.
        let keepalive = TcpKeepalive::new()
            .with_time(silence_max / 2)
            .with_interval((silence_max / 8).max(Duration::from_secs(1)));
        socket.set_tcp_keepalive(&keepalive)?;
        // This timeout applies both to unanswered keepalive probes and to unacknowledged response
        // data.
        ottla_platform::socket::limit_unacknowledged(socket.as_fd(), silence_max)?;
    }
    tokio::net::TcpStream::from_std(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: when another broker's machine lost power, the connections from that broker
    /// stayed open for ever.
    #[tokio::test]
    async fn every_socket_has_keepalive_and_a_limit_on_silence_sets_the_tcp_user_timeout() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        for silence_max in [None, Some(Duration::from_secs(10))] {
            let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let taken = configure_socket(listener.accept().unwrap().0, silence_max).unwrap();
            let socket = SockRef::from(&taken);
            assert!(socket.keepalive().unwrap());
            #[cfg(target_os = "linux")]
            assert_eq!(socket.tcp_user_timeout().unwrap(), silence_max);
        }
    }
}
