//! The listener: binds, accepts, and deals each connection to the core with the fewest.
//!
//! - No `SO_REUSEPORT`: a port in use is an error at start, not a second server.
//! - Above `max.connections`, of all clients or of one address, a new connection is closed at once.
//! - The listeners of a node also keep within its [`Descriptors`].

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_security::Policy;
use ottla_telemetry::counters::Counter;
use rustix::io::Errno;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::sync::Notify;

use super::buffer::{Budget, SMALL};
use super::by_ip::{ByIp, ConnectionQuota, Rates};
use super::connection::ConnectionLimits;
use super::core::{CoreConfig, CoreHandle, CoreStart};
use super::descriptors::{Descriptors, Entrance};

/// How long to wait when the process can't accept (no descriptors left).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// For each byte that small requests may have in flight, there are so many for the others.
const SMALL_PART: usize = 8;
/// The connections that may be in their handshake or login at once. Each may hold a small buffer, so between these bounds there are as many as
/// the bytes in flight allow.
const STRANGERS: (usize, usize) = (256, 4_096);

/// What the listener and its cores may use.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// Threads that serve connections.
    pub core_count: usize,
    /// How many connections there may be.
    pub quota: Arc<ConnectionQuota>,
    /// What a connection has to do before it is served.
    pub policy: Arc<Policy>,
    /// Bytes of requests in flight on all connections.
    pub in_flight_bytes: usize,
    /// What one connection may use.
    pub connection: ConnectionLimits,
    /// How long requests in flight may take once the node stops.
    pub grace: Duration,
}

/// Why the server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has the port, or the address is not this machine's.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The address asked for.
        address: SocketAddr,
        /// The system's reason.
        source: io::Error,
    },
    /// No thread or no runtime.
    #[error("cannot start a request thread (data core): {0}")]
    Core(io::Error),
}

/// What a listener does about connections that stand still, or whose other end is gone.
#[derive(Clone, Copy, Debug)]
pub struct Guard {
    /// How long a frame that has begun may bring next to nothing before its connection is closed.
    pub frame_within: Duration,
    /// Bytes in flight that only frames of at most 64 KiB may take, so that none of them waits for what large ones
    /// hold; `None`: all share the same.
    pub small_in_flight_bytes: Option<usize>,
    /// How long the other end may leave probes and answers unacknowledged; `None` leaves it to the system.
    pub silence_max: Option<Duration>,
}

impl Default for Guard {
    /// For clients: they have given up on a request long before it stood still for this long.
    fn default() -> Self {
        Self {
            frame_within: Duration::from_mins(1),
            small_in_flight_bytes: None,
            silence_max: None,
        }
    }
}

/// What the kernel keeps for a listener and its connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    /// The most connections that wait to be accepted; the system's own limit if that is lower.
    pub backlog: i32,
    /// Bytes of a connection's send buffer; `None` lets the system adapt it.
    pub send_buffer_size: Option<usize>,
    /// Bytes of a connection's receive buffer; `None` lets the system adapt it.
    pub receive_buffer_size: Option<usize>,
}

/// A bound socket: what fails at start fails here, before anything else is touched.
#[derive(Debug)]
pub struct Listener {
    name: String,
    socket: TcpListener,
    address: SocketAddr,
    descriptors: Option<Arc<Descriptors>>,
}

impl Listener {
    /// Binds `address` for the listener of that name; port 0 takes a free one. `[::]` is every address of the machine, those of
    /// IPv4 too.
    ///
    /// # Errors
    /// `StartError::Bind`; do not retry before the cause is gone.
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
            // Only for connections of an earlier process that linger in TIME_WAIT.
            socket.set_reuse_address(true)?;
            if address.is_ipv6() {
                // Whatever the machine's default is (ipv6(7), bindv6only).
                socket.set_only_v6(false)?;
            }
            // Connections take the sizes over; a receive buffer counts only if it is set before the handshake.
            if let Some(size) = options.send_buffer_size {
                socket.set_send_buffer_size(size)?;
            }
            if let Some(size) = options.receive_buffer_size {
                socket.set_recv_buffer_size(size)?;
            }
            socket.bind(&address.into())?;
            socket.listen(options.backlog)?;
            let socket = TcpListener::from(socket);
            let address = socket.local_addr()?;
            Ok((socket, address))
        };
        let every_v4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        let is_every = address.ip() == Ipv6Addr::UNSPECIFIED;
        let bound = match bind(address) {
            Err(error) if is_every && is_without_ipv6(&error) => bind(every_v4),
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

    /// Makes the listener keep within the descriptors of its node.
    pub fn set_descriptors(&mut self, descriptors: Arc<Descriptors>) {
        self.descriptors = Some(descriptors);
    }

    /// `None` if the listener is not part of a node.
    pub fn descriptors(&self) -> Option<&Descriptors> {
        self.descriptors.as_deref()
    }

    /// The listener's name, as in `listeners=NAME://host:port`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The socket, for a server of another protocol.
    pub fn into_socket(self) -> TcpListener {
        self.socket
    }

    /// The address with the port that was bound.
    pub fn local_address(&self) -> SocketAddr {
        self.address
    }
}

/// Whether the machine has no IPv6, or has it switched off.
fn is_without_ipv6(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(errno, Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}

/// The connections of a listener.
#[derive(Debug, Default)]
pub struct ConnectionCounts {
    /// The listener's name.
    pub listener: String,
    pub accepted: Counter,
    /// Closed at once because of a limit.
    pub refused: Counter,
    /// Closed because the handshake or a login failed.
    pub unauthenticated: Arc<Counter>,
    by_core: Vec<Arc<AtomicUsize>>,
}

impl ConnectionCounts {
    pub fn open(&self) -> usize {
        self.by_core
            .iter()
            .map(|count| count.load(Ordering::Acquire))
            .sum()
    }
}

/// A running listener and its cores. Dropping it ends them as `stop` does, without waiting for them.
#[derive(Debug)]
pub struct Server {
    counts: Arc<ConnectionCounts>,
    address: SocketAddr,
    accepting: Arc<AtomicBool>,
    stopping: Arc<Notify>,
    /// Taken by `stop`.
    acceptor: Option<Acceptor>,
}

/// The thread that accepts, and what it accepts from.
#[derive(Debug)]
struct Acceptor {
    socket: Arc<TcpListener>,
    thread: JoinHandle<Vec<CoreHandle>>,
}

impl Server {
    /// Starts the cores, then accepts. Small requests have bytes in flight of their own, besides those of the config.
    ///
    /// # Errors
    /// `StartError::Core` if a thread or its runtime can't be made.
    pub fn start<F: CoreStart>(
        listener: Listener,
        config: &ListenerConfig,
        start: &F,
    ) -> Result<Self, StartError> {
        let guard = Guard {
            small_in_flight_bytes: Some(config.in_flight_bytes / SMALL_PART),
            ..Guard::default()
        };
        Self::start_guarded(listener, config, guard, start)
    }

    /// As `start`, with a guard of one's own.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_guarded<F: CoreStart>(
        listener: Listener,
        config: &ListenerConfig,
        guard: Guard,
        start: &F,
    ) -> Result<Self, StartError> {
        let budget = Budget::new(config.in_flight_bytes);
        let small_budget = guard.small_in_flight_bytes.map(Budget::new);
        let stopping = Arc::new(Notify::new());
        let accepting = Arc::new(AtomicBool::new(true));
        let unauthenticated = Arc::<Counter>::default();
        let strangers_max = (config.in_flight_bytes / SMALL).clamp(STRANGERS.0, STRANGERS.1);
        let core = |index| {
            let config = CoreConfig {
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
            CoreHandle::start(config, start.clone())
        };
        let cores = (0..config.core_count.max(1))
            .map(core)
            .collect::<io::Result<Vec<_>>>();
        let cores = cores.map_err(StartError::Core)?;
        let address = listener.address;
        let socket = Arc::new(listener.socket);
        let counts = Arc::new(ConnectionCounts {
            listener: listener.name.clone(),
            unauthenticated,
            by_core: cores.iter().map(|core| core.connections.clone()).collect(),
            ..ConnectionCounts::default()
        });
        let dealer = Dealer {
            counts: counts.clone(),
            socket: socket.clone(),
            accepting: accepting.clone(),
            name: listener.name,
            quota: config.quota.clone(),
            by_ip: ByIp::new(config.quota.clone()),
            rates: Rates::default(),
            entrance: listener.descriptors.map(Entrance::new),
            cores,
        };
        let thread = std::thread::Builder::new()
            .name(format!("accept-{}", dealer.name))
            .spawn(move || dealer.run())
            .map_err(StartError::Core)?;
        Ok(Self {
            counts,
            address,
            accepting,
            stopping,
            acceptor: Some(Acceptor { socket, thread }),
        })
    }

    pub fn counts(&self) -> Arc<ConnectionCounts> {
        self.counts.clone()
    }

    /// The address that clients reach.
    pub fn local_address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting, lets requests in flight finish within the grace, and ends the threads.
    ///
    /// Requests that wait for something to happen must be woken by the service before this.
    pub fn stop(self) {
        Self::stop_all(vec![self]);
    }

    /// The same for several at once: the grace is the same for all.
    pub fn stop_all(servers: Vec<Self>) {
        let mut cores = Vec::new();
        for mut server in servers {
            if let Some(acceptor) = server.acceptor.take() {
                cores.extend(server.refuse(acceptor).join().unwrap_or_default());
                server.stopping.notify_waiters();
            }
        }
        CoreHandle::join_all(cores);
    }

    /// Accepts no more, and gives the port back once the thread that is returned has ended.
    fn refuse(&self, acceptor: Acceptor) -> JoinHandle<Vec<CoreHandle>> {
        self.accepting.store(false, Ordering::Release);
        // The acceptor sits in `accept`, and comes back once its socket is shut down. A connection of our own would
        // bring it back as well, but not where the address has left the machine or its backlog is full.
        if let Err(error) = SockRef::from(&*acceptor.socket).shutdown(Shutdown::Both) {
            tracing::warn!(address = %self.address, %error, "could not shut a listener down");
        }
        acceptor.thread
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(acceptor) = self.acceptor.take() {
            drop(self.refuse(acceptor));
            self.stopping.notify_waiters();
        }
    }
}

/// The accept loop.
struct Dealer {
    counts: Arc<ConnectionCounts>,
    socket: Arc<TcpListener>,
    accepting: Arc<AtomicBool>,
    name: String,
    quota: Arc<ConnectionQuota>,
    by_ip: Arc<ByIp>,
    rates: Rates,
    entrance: Option<Entrance>,
    cores: Vec<CoreHandle>,
}

impl Dealer {
    fn run(mut self) -> Vec<CoreHandle> {
        loop {
            let accepted = self.socket.accept();
            if !self.accepting.load(Ordering::Acquire) {
                return self.cores;
            }
            match accepted {
                Ok((socket, peer)) => {
                    // A socket for both families tells of IPv4 peers as ::ffff:1.2.3.4.
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    self.deal(socket, peer);
                    pause(self.rates.pause(&self.quota));
                }
                Err(error) => self.pause_after(&error),
            }
        }
    }

    fn deal(&mut self, socket: std::net::TcpStream, peer: SocketAddr) {
        let Some(of_ip) = self.by_ip.admit(peer.ip()) else {
            tracing::warn!(listener = %self.name, %peer, "refused a connection: too many from this address (max.connections.per.ip)");
            self.counts.refused.add(1);
            return;
        };
        let Some(delay) = self.rates.delay(&self.quota, peer.ip()) else {
            tracing::warn!(listener = %self.name, %peer, "refused a connection: this address is above its connection_creation_rate");
            self.counts.refused.add(1);
            return;
        };
        let count = self.counts.open();
        let fewest = self.cores.iter().min_by_key(|core| core.connection_count());
        let entrance = self.entrance.as_ref();
        let pass = || entrance.map(|it| it.enter(peer.ip(), &self.counts.refused));
        let is_dealt = count < self.quota.count_max()
            && fewest.is_some_and(|core| core.deal(socket, peer, of_ip, delay, pass()));
        if is_dealt {
            self.counts.accepted.add(1);
        } else {
            self.counts.refused.add(1);
            tracing::warn!(listener = %self.name, %peer, count, "refused a connection: too many \
                are open (max.connections) or waiting to be served");
        }
    }

    fn pause_after(&self, error: &io::Error) {
        // A client that gave up before it was accepted is no reason to pause.
        if error.kind() != io::ErrorKind::ConnectionAborted {
            tracing::warn!(listener = %self.name, %error, "could not accept a connection");
            pause(ACCEPT_PAUSE);
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the accept thread has nothing else to wait for"
)]
fn pause(time: Duration) {
    std::thread::sleep(time);
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::sync::atomic::AtomicUsize;
    use std::sync::mpsc::sync_channel;

    use bytes::BytesMut;
    use ottla_telemetry::clock;

    use super::*;
    use crate::reply::{Reply, Service};

    /// Never answers, and counts what it was asked.
    #[derive(Clone, Default)]
    struct Mute(Arc<AtomicUsize>);

    impl Service for Mute {
        fn start(&self, _frame: BytesMut) -> Reply {
            self.0.fetch_add(1, Ordering::Release);
            Reply::waiting(std::future::pending())
        }
    }

    impl CoreStart for Mute {
        type Service = Self;

        fn start(self, _core: usize) -> Box<dyn Fn(SocketAddr) -> Self> {
            Box::new(move |_| self.clone())
        }
    }

    fn server(core_count: usize, grace: Duration, service: &Mute) -> Server {
        let any = "127.0.0.1:0".parse().unwrap();
        let listener = Listener::bind("TEST".to_owned(), any, SocketOptions::default()).unwrap();
        let config = ListenerConfig {
            core_count,
            quota: Arc::new(ConnectionQuota::new(10, 10)),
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
        Server::start(listener, &config, service).unwrap()
    }

    /// Each core waited for its requests only when the one before had given up: ten seconds for each core.
    #[test]
    fn cores_wait_for_their_requests_at_the_same_time() {
        const CORES: usize = 8;
        let grace = Duration::from_secs(1);
        let mute = Mute::default();
        let servers = [(); 2].map(|()| server(CORES, grace, &mute));
        let clients: Vec<_> = servers
            .iter()
            .flat_map(|server| [server.address; CORES])
            .map(|address| {
                let mut client = std::net::TcpStream::connect(address).unwrap();
                client.write_all(&[0, 0, 0, 1, 0]).unwrap();
                client
            })
            .collect();
        while mute.0.load(Ordering::Acquire) < clients.len() {
            std::thread::yield_now();
        }
        let began = clock::uptime();
        Server::stop_all(servers.into());
        let took = clock::uptime().saturating_sub(began);
        assert!(took >= grace, "nobody was waited for");
        assert!(took < grace * 8, "{took:?}");
        drop(clients);
    }

    /// An interface lost its address, and the node could not be stopped: nothing reached its own listener any more.
    #[test]
    fn a_listener_that_nobody_reaches_stops() {
        let mut server = server(1, Duration::from_secs(5), &Mute::default());
        let real = server.address;
        // Port 0 can't be connected to.
        server.address = "127.0.0.1:0".parse().unwrap();
        let (stop, stopped) = sync_channel(1);
        std::thread::spawn(move || {
            server.stop();
            stop.send(()).unwrap();
        });
        assert_eq!(stopped.recv_timeout(Duration::from_secs(20)), Ok(()));
        assert!(Listener::bind("TEST".to_owned(), real, SocketOptions::default()).is_ok());
    }
}
