//! Binds a port, accepts connections, and assigns each connection to the data core with the fewest
//! connections.
//!
//! - The socket does not use `SO_REUSEPORT`, so a port that is already in use causes an error at
//!   startup.
//! - A new connection that exceeds `max.connections` or `max.connections.per.ip` is closed at once.
//! - A node's listeners also stay within the limits of its [`Descriptors`].

use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_security::Policy;
use ottla_telemetry::counters::Counter;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::sync::Notify;

use super::buffer::{MemoryBudget, SMALL_BUFFER_BYTES};
use super::by_ip::{ConnectionCountsByIp, ConnectionQuota, ConnectionRates};
use super::connection::ConnectionLimits;
use super::core::{CoreStart, DataCore, DataCoreConfig};
use super::descriptors::{Descriptors, ListenerDescriptorAccounting};

/// The pause after `accept` has failed, for example because no file descriptors are left.
const ACCEPT_ERROR_PAUSE: Duration = Duration::from_millis(100);
/// The timeout of the test connection that checks whether something on this machine is already
/// listening at an address.
const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Small requests get their own memory budget, whose size is `ListenerConfig::in_flight_bytes`
/// divided by this number.
const SMALL_REQUEST_BUDGET_DIVISOR: usize = 8;
/// A listener allows `in_flight_bytes / SMALL_BUFFER_BYTES` unauthenticated connections, because
/// each may hold one small buffer. That number is clamped to this minimum and maximum.
const UNAUTHENTICATED_CONNECTION_LIMIT_BOUNDS: (usize, usize) = (256, 4_096);

/// The settings and limits of a listener and its data cores.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// The number of threads that serve connections.
    pub core_count: usize,
    /// The limits on the number and the rate of connections.
    pub quota: Arc<ConnectionQuota>,
    /// The encryption and authentication that the listener requires.
    pub policy: Arc<Policy>,
    /// The memory budget, in bytes, for the unanswered requests of all connections. Small requests
    /// may have an additional budget.
    pub in_flight_bytes: usize,
    /// The limits of each connection.
    pub connection: ConnectionLimits,
    /// How long a shutdown waits for requests in flight.
    pub grace: Duration,
}

/// Why the server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Binding the socket failed, for example because the port is in use or the address does not
    /// belong to this machine.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The address that could not be bound.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// A thread or its runtime could not be created.
    #[error("cannot start a request thread (data core): {0}")]
    Core(io::Error),
}

/// The settings that protect a listener against stalled connections and dead peers.
#[derive(Clone, Copy, Debug)]
pub struct Guard {
    /// A connection is closed if an incomplete frame makes almost no progress for this long. It may
    /// be closed sooner while other connections are waiting for memory.
    pub frame_within: Duration,
    /// The size of a separate memory budget for small frames (at most 64 KiB), so that large frames
    /// cannot block the small ones. With `None`, all frames share one budget.
    pub small_in_flight_bytes: Option<usize>,
    /// How long the peer may leave keepalive probes and sent data unacknowledged. With `None`, the
    /// system's times apply to both.
    pub silence_max: Option<Duration>,
}

impl Default for Guard {
    /// The default timeouts suit client listeners. A frame may stall for a minute, longer than a
    /// client's usual request timeout.
    fn default() -> Self {
        Self {
            frame_within: Duration::from_mins(1),
            small_in_flight_bytes: None,
            silence_max: None,
        }
    }
}

/// The sizes of the kernel's queue and buffers for a listener and its connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    /// The maximum number of connections that wait to be accepted. The system's own limit applies
    /// if it is lower.
    pub backlog: i32,
    /// The size of each connection's send buffer, in bytes. With `None`, the kernel tunes the size.
    pub send_buffer_size: Option<usize>,
    /// The size of each connection's receive buffer, in bytes. With `None`, the kernel tunes the
    /// size.
    pub receive_buffer_size: Option<usize>,
}

/// A bound socket that is not served yet. Binding is a separate step, so that a node with a port
/// conflict fails before it changes anything.
#[derive(Debug)]
pub struct Listener {
    name: String,
    socket: TcpListener,
    address: SocketAddr,
    descriptors: Option<Arc<Descriptors>>,
}

impl Listener {
    /// Binds the listener `name` to `address`. Port 0 selects a free port. `[::]` listens on all of
    /// the machine's IPv6 and IPv4 addresses.
    ///
    /// # Errors
    /// Returns `StartError::Bind`. A retry is pointless until the cause has been fixed.
    pub fn bind(
        name: String,
        address: SocketAddr,
        options: SocketOptions,
    ) -> Result<Self, StartError> {
        let bind = |address: SocketAddr| {
            let socket = Socket::new(
                Domain::for_address(address),
                Type::STREAM,
                Some(Protocol::TCP),
            )?;
            if address.is_ipv6() {
                // Accept IPv4 too, regardless of the machine's default (see bindv6only in ipv6(7)).
                socket.set_only_v6(false)?;
            }
            // Accepted connections inherit these sizes. The receive buffer's size must be set
            // before the TCP handshake to take effect.
            if let Some(size) = options.send_buffer_size {
                socket.set_send_buffer_size(size)?;
            }
            if let Some(size) = options.receive_buffer_size {
                socket.set_recv_buffer_size(size)?;
            }
            bind_unless_another_process_listens(&socket, address)?;
            socket.listen(options.backlog)?;
            let socket = TcpListener::from(socket);
            let address = socket.local_addr()?;
            Ok((socket, address))
        };
        let every_v4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        let is_every = address.ip() == Ipv6Addr::UNSPECIFIED;
        let bound = match bind(address) {
            Err(error) if is_every && is_ipv6_unavailable(&error) => bind(every_v4),
            bound => bound,
        };
        match bound {
            Ok((socket, address)) => Ok(Self {
                name,
                socket,
                address,
                descriptors: None,
            }),
            Err(source) => Err(StartError::Bind { address, source }),
        }
    }

    /// Makes the listener's connections count towards the node's limit on file descriptors.
    pub fn set_descriptors(&mut self, descriptors: Arc<Descriptors>) {
        self.descriptors = Some(descriptors);
    }

    /// The node's accounting of file descriptors, or `None` if `set_descriptors` has not been
    /// called.
    pub fn descriptors(&self) -> Option<&Descriptors> {
        self.descriptors.as_deref()
    }

    /// The listener's name, as in `listeners=NAME://host:port`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the bound socket, for use by a server of another protocol.
    pub fn into_socket(self) -> TcpListener {
        self.socket
    }

    /// The bound address. If port 0 was requested, the address contains the port that the system
    /// chose.
    pub fn local_address(&self) -> SocketAddr {
        self.address
    }
}

/// Binds `socket`, even if connections of an earlier process linger on the port. Fails if another
/// process is listening there.
///
/// On Linux, `SO_REUSEADDR` does exactly that. On macOS, the option would also allow binding
/// `127.0.0.1:9092` while another process listens on `*:9092`, or the reverse. So on macOS, the
/// first attempt is made without the option.
fn bind_unless_another_process_listens(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    if !ottla_platform::uses_linux_calls() {
        match socket.bind(&address.into()) {
            // Set `SO_REUSEADDR` even though the bind has succeeded without it. This branch also
            // runs on Linux (with `OTTLA_PORTABLE=1`), where the next process can reuse the port
            // only if this socket had the option too.
            Ok(()) => return socket.set_reuse_address(true),
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && !is_something_listening_at(address) => {}
            Err(error) => return Err(error),
        }
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())
}

/// Whether a listener accepts connections at this address of the local machine.
fn is_something_listening_at(mut address: SocketAddr) -> bool {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    TcpStream::connect_timeout(&address, LOCAL_CONNECT_TIMEOUT).is_ok()
}

/// Whether `error`, from binding `[::]`, means that IPv6 is unavailable or disabled on this
/// machine.
fn is_ipv6_unavailable(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(errno, Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}

/// The connection counters of a listener.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    /// The listener's name.
    pub listener: String,
    pub accepted: Counter,
    /// Counts the connections that the accept thread refused or evicted, because of a limit on the
    /// number or the rate of connections.
    pub refused: Counter,
    /// Counts the connections that were closed with `CloseReason::Refused`, for example after a
    /// failed TLS handshake or SASL login.
    pub unauthenticated: Arc<Counter>,
    open_by_core: Vec<Arc<AtomicUsize>>,
}

impl ConnectionCounts {
    pub fn open(&self) -> usize {
        self.open_by_core
            .iter()
            .map(|count| count.load(Ordering::Acquire))
            .sum()
    }
}

/// A running listener and its data cores. Dropping it starts the same shutdown as `stop`, but does
/// not wait for the threads.
#[derive(Debug)]
pub struct Server {
    counts: Arc<ConnectionCounts>,
    accepting: Arc<AtomicBool>,
    stopping: Arc<Notify>,
    /// `None` once the server has been stopped.
    acceptor: Option<AcceptThread>,
}

/// The accept thread, and the means to wake it.
#[derive(Debug)]
struct AcceptThread {
    /// A write to this pipe wakes the accept thread so that it can exit. The alternatives are
    /// unreliable. Shutting down the listening socket wakes the thread only on Linux. Connecting to
    /// the socket fails if the machine has lost the address or the backlog is full.
    waker: PipeWriter,
    thread: JoinHandle<Vec<DataCore>>,
}

impl Server {
    /// Starts the data cores and the accept thread. Small requests get a separate budget, in
    /// addition to `config.in_flight_bytes`.
    ///
    /// # Errors
    /// Returns `StartError::Core` if a thread or its runtime cannot be created.
    pub fn start<F: CoreStart>(
        listener: Listener,
        config: &ListenerConfig,
        start: &F,
    ) -> Result<Self, StartError> {
        let guard = Guard {
            small_in_flight_bytes: Some(config.in_flight_bytes / SMALL_REQUEST_BUDGET_DIVISOR),
            ..Guard::default()
        };
        Self::start_guarded(listener, config, guard, start)
    }

    /// Like `start`, but `guard` specifies the timeouts for stalled connections and the memory
    /// budget for small requests.
    ///
    /// # Errors
    /// Fails in the same cases as `start`.
    pub fn start_guarded<F: CoreStart>(
        listener: Listener,
        config: &ListenerConfig,
        guard: Guard,
        start: &F,
    ) -> Result<Self, StartError> {
        let (woken, waker) = io::pipe().map_err(StartError::Core)?;
        // Make the socket non-blocking. Otherwise `accept` could block if a client disconnects
        // after `poll` has reported it.
        listener
            .socket
            .set_nonblocking(true)
            .map_err(StartError::Core)?;
        let budget = MemoryBudget::new(config.in_flight_bytes);
        let small_budget = guard.small_in_flight_bytes.map(MemoryBudget::new);
        let stopping = Arc::new(Notify::new());
        let accepting = Arc::new(AtomicBool::new(true));
        let unauthenticated = Arc::<Counter>::default();
        let strangers_max = (config.in_flight_bytes / SMALL_BUFFER_BYTES).clamp(
            UNAUTHENTICATED_CONNECTION_LIMIT_BOUNDS.0,
            UNAUTHENTICATED_CONNECTION_LIMIT_BOUNDS.1,
        );
        let core = |index| {
            let config = DataCoreConfig {
                index,
                limits: config.connection,
                budget: budget.clone(),
                small_budget: small_budget.clone(),
                guard,
                policy: config.policy.clone(),
                strangers_max: strangers_max.div_ceil(config.core_count.max(1)),
                unauthenticated: unauthenticated.clone(),
                stopping: stopping.clone(),
                accepting: accepting.clone(),
                grace: config.grace,
            };
            DataCore::start(config, start.clone())
        };
        let cores = (0..config.core_count.max(1))
            .map(core)
            .collect::<io::Result<Vec<_>>>();
        let cores = cores.map_err(StartError::Core)?;
        let counts = Arc::new(ConnectionCounts {
            listener: listener.name.clone(),
            unauthenticated,
            open_by_core: cores.iter().map(|core| core.connections.clone()).collect(),
            ..ConnectionCounts::default()
        });
        let accept_loop = AcceptLoop {
            counts: counts.clone(),
            socket: listener.socket,
            woken,
            accepting: accepting.clone(),
            name: listener.name,
            quota: config.quota.clone(),
            by_ip: ConnectionCountsByIp::new(config.quota.clone()),
            rates: ConnectionRates::default(),
            descriptors: listener.descriptors.map(ListenerDescriptorAccounting::new),
            cores,
        };
        let thread = std::thread::Builder::new()
            .name(format!("accept-{}", accept_loop.name))
            .spawn(move || accept_loop.run())
            .map_err(StartError::Core)?;
        Ok(Self {
            counts,
            accepting,
            stopping,
            acceptor: Some(AcceptThread { waker, thread }),
        })
    }

    pub fn counts(&self) -> Arc<ConnectionCounts> {
        self.counts.clone()
    }

    /// Stops accepting connections, gives the requests in flight the grace period to finish, and
    /// waits for the threads to exit.
    ///
    /// Before calling this, wake any requests that are waiting for an event. Otherwise they delay
    /// the shutdown by up to the grace period.
    pub fn stop(self) {
        Self::stop_all(vec![self]);
    }

    /// Stops several servers like `stop`. Their grace periods run concurrently.
    pub fn stop_all(servers: Vec<Self>) {
        let mut cores = Vec::new();
        for mut server in servers {
            if let Some(acceptor) = server.acceptor.take() {
                cores.extend(server.stop_accepting(acceptor).join().unwrap_or_default());
                server.stopping.notify_waiters();
            }
        }
        DataCore::join_all(cores);
    }

    /// Stops accepting connections, and returns the accept thread. The port is released when that
    /// thread has exited.
    fn stop_accepting(&self, mut acceptor: AcceptThread) -> JoinHandle<Vec<DataCore>> {
        self.accepting.store(false, Ordering::Release);
        // The write fails only if the thread has exited already.
        let _ = acceptor.waker.write_all(&[0]);
        acceptor.thread
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(acceptor) = self.acceptor.take() {
            drop(self.stop_accepting(acceptor));
            self.stopping.notify_waiters();
        }
    }
}

/// The state of the thread that accepts connections, applies the connection limits, and assigns
/// each connection to a data core.
struct AcceptLoop {
    counts: Arc<ConnectionCounts>,
    socket: TcpListener,
    /// Becomes readable when the server stops.
    woken: PipeReader,
    accepting: Arc<AtomicBool>,
    name: String,
    quota: Arc<ConnectionQuota>,
    by_ip: Arc<ConnectionCountsByIp>,
    rates: ConnectionRates,
    descriptors: Option<ListenerDescriptorAccounting>,
    cores: Vec<DataCore>,
}

impl AcceptLoop {
    fn run(mut self) -> Vec<DataCore> {
        loop {
            let waited = self.wait_for_connection_or_stop();
            if !self.accepting.load(Ordering::Acquire) {
                return self.cores;
            }
            match waited.and_then(|()| self.socket.accept()) {
                Ok((socket, peer)) => {
                    // A dual-stack socket reports IPv4 peers in the form ::ffff:1.2.3.4. Convert
                    // such an address to plain IPv4.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    self.on_accept(socket, peer);
                    sleep_blocking(self.rates.record_accept(&self.quota));
                }
                Err(error) => self.pause_after_accept_error(&error),
            }
        }
    }

    fn wait_for_connection_or_stop(&self) -> io::Result<()> {
        let mut sources = [
            PollFd::new(&self.socket, PollFlags::IN),
            PollFd::new(&self.woken, PollFlags::IN),
        ];
        retry_on_intr(|| poll(&mut sources, None))?;
        Ok(())
    }

    /// Assigns the connection to a data core, or refuses it if it exceeds a limit.
    fn on_accept(&mut self, socket: TcpStream, peer: SocketAddr) {
        let Some(ip_permit) = self.by_ip.try_add_connection(peer.ip()) else {
            tracing::warn!(listener = %self.name, %peer, "refused a connection: too many from this address (max.connections.per.ip)");
            self.counts.refused.add(1);
            return;
        };
        let Some(delay) = self
            .rates
            .try_admit_under_ip_rate_limit(&self.quota, peer.ip())
        else {
            tracing::warn!(listener = %self.name, %peer, "refused a connection: this address is above its connection_creation_rate");
            self.counts.refused.add(1);
            return;
        };
        let count = self.counts.open();
        let fewest = self.cores.iter().min_by_key(|core| core.connection_count());
        let descriptors = self.descriptors.as_ref();
        let pass = || descriptors.map(|it| it.reserve_descriptor(peer.ip(), &self.counts.refused));
        let is_assigned = count < self.quota.connections_max()
            && fewest
                .is_some_and(|core| core.assign_socket(socket, peer, ip_permit, delay, pass()));
        if is_assigned {
            self.counts.accepted.add(1);
        } else {
            self.counts.refused.add(1);
            tracing::warn!(listener = %self.name, %peer, count, "refused a connection: too many \
                are open (max.connections) or waiting to be served");
        }
    }

    fn pause_after_accept_error(&self, error: &io::Error) {
        // A client that gave up before it was accepted is no reason to pause.
        if !matches!(
            error.kind(),
            io::ErrorKind::ConnectionAborted | io::ErrorKind::WouldBlock
        ) {
            tracing::warn!(listener = %self.name, %error, "could not accept a connection");
            sleep_blocking(ACCEPT_ERROR_PAUSE);
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the accept thread has nothing else to wait for"
)]
fn sleep_blocking(time: Duration) {
    std::thread::sleep(time);
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::sync::Barrier;
    use std::sync::atomic::AtomicUsize;
    use std::sync::mpsc::{SyncSender, sync_channel};

    use bytes::BytesMut;
    use ottla_telemetry::clock;

    use super::*;
    use crate::reply::{Reply, Service};

    /// A service that counts its requests and never answers them.
    #[derive(Clone, Default)]
    struct UnresponsiveService(Arc<AtomicUsize>);

    impl Service for UnresponsiveService {
        fn start(&self, _frame: BytesMut) -> Reply {
            self.0.fetch_add(1, Ordering::Release);
            Reply::waiting(std::future::pending())
        }
    }

    impl CoreStart for UnresponsiveService {
        type Service = Self;

        fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> Self> {
            Box::new(move |_| self.clone())
        }
    }

    fn start_server(
        core_count: usize,
        grace: Duration,
        service: &impl CoreStart,
    ) -> (Server, SocketAddr) {
        let any = "127.0.0.1:0".parse().unwrap();
        let listener = Listener::bind("TEST".to_owned(), any, SocketOptions::default()).unwrap();
        let config = ListenerConfig {
            core_count,
            quota: Arc::new(ConnectionQuota::new(100, 100)),
            policy: Arc::default(),
            in_flight_bytes: 1 << 20,
            connection: ConnectionLimits {
                frame_bytes: 1 << 10,
                in_flight_count: 1,
                in_flight_bytes: 1 << 20,
                idle: Duration::MAX,
            },
            grace,
        };
        let address = listener.local_address();
        (Server::start(listener, &config, service).unwrap(), address)
    }

    /// Holds the data core at a barrier. For each new socket, it then reports how many earlier
    /// sockets' tasks have not run yet.
    #[derive(Clone)]
    struct BacklogProbe(Arc<Barrier>, SyncSender<usize>);

    impl CoreStart for BacklogProbe {
        type Service = UnresponsiveService;

        fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> UnresponsiveService> {
            self.0.wait();
            let tasks = Rc::new(());
            Box::new(move |_| {
                self.1.send(Rc::strong_count(&tasks) - 1).unwrap();
                let task = tasks.clone();
                tokio::task::spawn_local(async move { drop(task) });
                UnresponsiveService::default()
            })
        }
    }

    /// Regression: a thread took sockets faster than it ran their tasks, so a flood could exceed
    /// the limit on unauthenticated connections.
    #[test]
    fn a_thread_serves_its_connections_during_a_burst_of_new_ones() {
        const BURST: usize = 64;
        let (report, backlogs) = sync_channel(BURST);
        let probe = BacklogProbe(Arc::new(Barrier::new(2)), report);
        let (server, address) = start_server(1, Duration::ZERO, &probe);
        let mut clients = Vec::new();
        for _ in 0..BURST {
            clients.push(TcpStream::connect(address).unwrap());
            while server.counts.open() < clients.len() {
                std::thread::yield_now();
            }
        }
        probe.0.wait();
        for _ in 0..BURST {
            let backlog = backlogs.recv_timeout(Duration::from_secs(20)).unwrap();
            assert!(backlog < BURST / 4, "{backlog}");
        }
        server.stop();
    }

    /// Regression: the data cores' grace periods ran one after the other, so a shutdown took ten
    /// seconds per thread.
    #[test]
    fn the_shutdown_grace_periods_of_all_threads_run_concurrently() {
        const THREADS_PER_SERVER: usize = 8;
        let grace = Duration::from_secs(1);
        let mute = UnresponsiveService::default();
        let servers = [(); 2].map(|()| start_server(THREADS_PER_SERVER, grace, &mute));
        let clients: Vec<_> = servers
            .iter()
            .flat_map(|(_, address)| [*address; THREADS_PER_SERVER])
            .map(|address| {
                let mut client = TcpStream::connect(address).unwrap();
                client.write_all(&[0, 0, 0, 1, 0]).unwrap();
                client
            })
            .collect();
        while mute.0.load(Ordering::Acquire) < clients.len() {
            std::thread::yield_now();
        }
        let began = clock::uptime();
        Server::stop_all(servers.map(|(server, _)| server).into());
        let took = clock::uptime().saturating_sub(began);
        assert!(took >= grace, "nobody was waited for");
        assert!(took < grace * 8, "{took:?}");
        drop(clients);
    }

    /// The server does not know its address, which a network interface may lose, so it cannot stop
    /// by connecting to itself.
    #[test]
    fn an_idle_server_stops_and_frees_its_port() {
        let (server, real) =
            start_server(1, Duration::from_secs(5), &UnresponsiveService::default());
        let (stop, stopped) = sync_channel(1);
        std::thread::spawn(move || {
            server.stop();
            stop.send(()).unwrap();
        });
        assert_eq!(stopped.recv_timeout(Duration::from_secs(20)), Ok(()));
        assert!(Listener::bind("TEST".to_owned(), real, SocketOptions::default()).is_ok());
    }
}
