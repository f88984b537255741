//! An outgoing connection, which can have several requests in flight.
//!
//! Callers write their requests one at a time. A background task reads the responses, which arrive
//! in the same order.
//!
//! - Each response must match the oldest pending request. Any other correlation id breaks the
//!   connection.
//! - The number of pending requests is limited. A further request waits for a free slot.
//! - The receive buffer grows as bytes arrive, so an announced length alone causes no large
//!   allocation.
//! - The task detects a closed connection immediately, even if no request is pending.
//! - A broken connection stays broken, and the caller must open a new one. A connection also counts
//!   as broken shortly before its SASL session expires.

mod secure;

use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_config::security::sasl::Mechanism;
use ottla_platform::socket::limit_unacknowledged;
use ottla_security::{ClientSecurity, tls};
use ottla_wire::writer::{EncodeError, Piece, Segments};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::buffer::SMALL_BUFFER_BYTES;
use super::stream::Stream;
use super::{dial, hosts};

/// The length of a correlation id, which is also the minimum length of a response.
const CORRELATION_ID_BYTES: usize = 4;
/// How long a receive buffer is reused before it is replaced. Reuse avoids expensive page faults.
/// But a buffer that was never replaced would stay large forever after one large response.
const RECEIVE_BUFFER_LIFETIME: Duration = Duration::from_secs(5);

/// The fraction of a SASL session's lifetime during which new requests may start.
const USABLE_SESSION_FRACTION: f64 = 0.85;

/// The limits and timeouts of an outgoing connection.
#[derive(Clone, Copy, Debug)]
pub struct PeerLimits {
    /// The maximum number of requests that wait for a response.
    pub in_flight_count: usize,
    /// The maximum size of a response.
    pub response_bytes: usize,
    /// The timeout of each step of connecting: the TCP connection, the TLS handshake and each SASL
    /// request.
    pub connect: Duration,
    /// How long sent bytes may stay unacknowledged before the kernel closes the connection. `None`
    /// uses the system's default, which is several minutes.
    pub unacknowledged: Option<Duration>,
}

/// The reason why a request got no response. If the request was sent, the peer may still have acted
/// on it.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The TCP connection could not be established, so the request was not sent.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The TLS handshake failed, so the request was not sent.
    #[error("TLS: {0}")]
    Tls(tls::Failure),
    /// The login failed, so the request was not sent.
    #[error("the login failed: {0}")]
    Login(LoginFailure),
    /// The connection ended.
    #[error("the connection was lost: {0}")]
    Closed(#[source] io::Error),
    /// The request was not sent or not answered in time. A timeout on an open connection marks that
    /// connection as broken.
    #[error("timeout: no answer within {} ms", after.as_millis())]
    Timeout {
        /// The timeout that expired.
        after: Duration,
    },
    /// The response's size prefix is too small or too large.
    #[error(
        "the response has an invalid length of {length} bytes: check the port and its security protocol"
    )]
    Frame {
        /// The value of the size prefix.
        length: i32,
    },
    /// The response does not belong to the oldest pending request.
    #[error("received a response to request {found} instead of request {expected}")]
    Correlation {
        /// The correlation id of the oldest pending request.
        expected: i32,
        /// The correlation id in the response.
        found: i32,
    },
    /// The request cannot be encoded.
    #[error("cannot encode the request: {0}")]
    Encode(#[source] EncodeError),
}

/// Why a login failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LoginFailure {
    /// The listener has no SASL.
    #[error("the listener has no {0} logins")]
    NoLogins(Mechanism),
    /// The listener has only other mechanisms.
    #[error("the listener does not offer {tried}, but {}", offered.join(", "))]
    NotOffered {
        tried: Mechanism,
        offered: Vec<String>,
    },
    /// The listener refused the credentials, or its response is invalid.
    #[error("{0}")]
    Refused(String),
}

/// An outgoing connection, on which several requests can be in flight.
#[derive(Debug)]
pub struct PeerConnection {
    peer_ip: IpAddr,
    writer: Mutex<Writer>,
    in_flight_permits: Arc<Semaphore>,
    /// Set after a failure, and never cleared.
    is_broken: Arc<AtomicBool>,
    received_bytes: Arc<AtomicU64>,
    /// After this time no new request should start, because the SASL session is about to expire.
    session_usable_until: Option<Instant>,
    /// The task that reads responses. It owns half of the stream, so it must be aborted to close
    /// the socket.
    reader: AbortHandle,
}

impl Drop for PeerConnection {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

#[derive(Debug)]
struct Writer {
    socket: WriteHalf<Stream>,
    pending: mpsc::Sender<PendingRequest>,
    next_correlation_id: i32,
    /// Whether a partial frame may have been sent, because a write failed or was cancelled.
    may_have_sent_partial_frame: bool,
}

/// A request that is waiting for its response. It counts against `PeerLimits::in_flight_count`
/// until it is dropped.
#[derive(Debug)]
struct PendingRequest {
    correlation_id: i32,
    answer: oneshot::Sender<Result<Bytes, PeerError>>,
    _permit: OwnedSemaphorePermit,
}

/// A future for a response frame, without its size prefix. It has no timeout.
#[derive(Debug)]
pub struct Awaited(oneshot::Receiver<Result<Bytes, PeerError>>);

impl Future for Awaited {
    type Output = Result<Bytes, PeerError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        // A dropped sender means that the reading task exited before it reached this request, so
        // report the connection as closed.
        let closed = |_| Err(PeerError::Closed(io::ErrorKind::ConnectionReset.into()));
        Pin::new(&mut self.0)
            .poll(task)
            .map(|answer| answer.unwrap_or_else(closed))
    }
}

impl PeerConnection {
    /// Connects to `host:port`, and runs the TLS handshake and the login if `security` requires
    /// them. If the peer refuses either step, tries again with `security.fallback`, if there is
    /// one. Must be called within a Tokio runtime, because it spawns a task.
    ///
    /// # Errors
    /// Returns the [`PeerError`] of the last attempt.
    pub async fn open(
        address: (&str, u16),
        limits: PeerLimits,
        security: &ClientSecurity,
    ) -> Result<Self, PeerError> {
        let mut way = security;
        loop {
            match (
                Self::connect_with_exact_security_settings(address, limits, way).await,
                &way.fallback,
            ) {
                (
                    Err(
                        PeerError::Tls(_)
                        | PeerError::Login(_)
                        | PeerError::Closed(_)
                        | PeerError::Frame { .. },
                    ),
                    Some(next),
                ) => way = next,
                (Err(error @ (PeerError::Tls(_) | PeerError::Login(_))), None) => {
                    dial::warn_unreachable(
                        address.0,
                        format_args!(
                            "the TLS handshake or authentication with {}:{} failed: {error}",
                            address.0, address.1
                        ),
                    );
                    return Err(error);
                }
                (opened, _) => return opened,
            }
        }
    }

    async fn connect_with_exact_security_settings(
        address: (&str, u16),
        limits: PeerLimits,
        security: &ClientSecurity,
    ) -> Result<Self, PeerError> {
        let (host, port) = address;
        let Ok(stream) = timeout(limits.connect, dial::connect(address)).await else {
            let error =
                dial::add_host_addresses_to_error(io::ErrorKind::TimedOut.into(), host, port);
            return Err(PeerError::Connect(error));
        };
        let stream = stream.map_err(PeerError::Connect)?;
        let peer_ip = stream.peer_addr().map_err(PeerError::Connect)?.ip();
        stream.set_nodelay(true).map_err(PeerError::Connect)?;
        if let Some(limit) = limits.unacknowledged {
            limit_unacknowledged(stream.as_fd(), limit).map_err(PeerError::Connect)?;
        }
        let stream = match &security.tls {
            Some(tls) => secure::run_tls_handshake(stream, host, tls, limits.connect).await?,
            None => Stream::Plain(stream),
        };
        let mut connection = Self::from_stream(stream, peer_ip, limits);
        hosts::record_connection(host, peer_ip, &connection.is_broken);
        if let Some(login) = &security.login {
            let began = Instant::now();
            let lifetime = secure::log_in(&connection, login, limits.connect).await?;
            connection.session_usable_until = lifetime
                .and_then(|lifetime| began.checked_add(lifetime.mul_f64(USABLE_SESSION_FRACTION)));
        }
        Ok(connection)
    }

    fn from_stream(stream: Stream, peer_ip: IpAddr, limits: PeerLimits) -> Self {
        let (reader, socket) = tokio::io::split(stream);
        let (pending, waiting) = mpsc::channel(limits.in_flight_count.max(1));
        let is_broken = Arc::new(AtomicBool::new(false));
        let received_bytes = Arc::default();
        let reader = tokio::spawn(read_responses(
            BufReader::new(reader),
            limits.response_bytes,
            waiting,
            Arc::clone(&is_broken),
            Arc::clone(&received_bytes),
        ));
        Self {
            peer_ip,
            session_usable_until: None,
            reader: reader.abort_handle(),
            writer: Mutex::new(Writer {
                socket,
                pending,
                next_correlation_id: 0,
                may_have_sent_partial_frame: false,
            }),
            in_flight_permits: Arc::new(Semaphore::new(limits.in_flight_count.max(1))),
            is_broken,
            received_bytes,
        }
    }

    /// The IP address at the other end of the connection.
    pub const fn peer_ip(&self) -> IpAddr {
        self.peer_ip
    }

    /// The total number of response bytes received on this connection. Includes an incomplete
    /// response, but no size prefixes.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// Whether the connection must be replaced, because it has failed or its SASL session is about
    /// to expire.
    pub fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Acquire)
            || self
                .session_usable_until
                .is_some_and(|stale| Instant::now() >= stale)
    }

    /// Sends a request, and returns the response without its size prefix. `encode` receives the
    /// correlation id and builds the request frame. If the future is dropped after the request was
    /// sent, the response is read and discarded.
    ///
    /// # Errors
    /// Returns a [`PeerError`] if encoding or the connection fails, or if no valid response arrives
    /// before the timeout `within`.
    pub async fn call(
        &self,
        encode: impl FnOnce(i32) -> Result<Segments, EncodeError>,
        within: Duration,
    ) -> Result<Bytes, PeerError> {
        self.run_with_timeout(within, async { self.send_request(encode).await?.await })
            .await
    }

    /// Sends a request, and returns a future for its response. The timeout `within` applies only to
    /// sending, not to the wait for the response.
    ///
    /// # Errors
    /// Returns a [`PeerError`] if the request cannot be encoded, or cannot be sent in time.
    pub async fn begin_call(
        &self,
        encode: impl FnOnce(i32) -> Result<Segments, EncodeError>,
        within: Duration,
    ) -> Result<Awaited, PeerError> {
        self.run_with_timeout(within, self.send_request(encode))
            .await
    }

    /// Sends a request to which the peer sends no response.
    ///
    /// # Errors
    /// Returns a [`PeerError`] if the request cannot be encoded, or cannot be sent in the time
    /// `within`.
    pub async fn tell(
        &self,
        encode: impl FnOnce(i32) -> Result<Segments, EncodeError>,
        within: Duration,
    ) -> Result<(), PeerError> {
        self.run_with_timeout(within, async {
            let mut writer = self.writer.lock().await;
            let frame = encode(writer.take_correlation_id()).map_err(PeerError::Encode)?;
            self.write_frame(&mut writer, &frame).await
        })
        .await
    }

    /// Runs `work`, and marks the connection as broken if that takes longer than `within`.
    async fn run_with_timeout<T>(
        &self,
        within: Duration,
        work: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        if let Ok(outcome) = timeout(within, work).await {
            return outcome;
        }
        self.is_broken.store(true, Ordering::Release);
        Err(PeerError::Timeout { after: within })
    }

    async fn send_request(
        &self,
        encode: impl FnOnce(i32) -> Result<Segments, EncodeError>,
    ) -> Result<Awaited, PeerError> {
        let not_connected = |()| PeerError::Closed(io::ErrorKind::NotConnected.into());
        let permit = Arc::clone(&self.in_flight_permits).acquire_owned().await;
        let permit = permit.map_err(|_| not_connected(()))?;
        let (answer, answered) = oneshot::channel();
        // Hold the lock during the write, so that the pending requests are queued in the order in
        // which they are sent.
        let mut writer = self.writer.lock().await;
        let correlation_id = writer.take_correlation_id();
        let frame = encode(correlation_id).map_err(PeerError::Encode)?;
        let pending = PendingRequest {
            correlation_id,
            answer,
            _permit: permit,
        };
        let queued = writer.pending.send(pending).await;
        queued.map_err(|_| not_connected(()))?;
        self.write_frame(&mut writer, &frame).await?;
        Ok(Awaited(answered))
    }

    async fn write_frame(&self, writer: &mut Writer, frame: &Segments) -> Result<(), PeerError> {
        if writer.may_have_sent_partial_frame {
            self.is_broken.store(true, Ordering::Release);
            return Err(PeerError::Closed(io::ErrorKind::NotConnected.into()));
        }
        writer.may_have_sent_partial_frame = true;
        let written = async {
            for piece in &frame.pieces {
                // Requests never contain file ranges.
                let Piece::Bytes(bytes) = piece else { continue };
                writer.socket.write_all(bytes).await?;
            }
            writer.socket.flush().await
        };
        written.await.map_err(|cause| {
            self.is_broken.store(true, Ordering::Release);
            PeerError::Closed(cause)
        })?;
        writer.may_have_sent_partial_frame = false;
        Ok(())
    }
}

impl Writer {
    fn take_correlation_id(&mut self) -> i32 {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1) & i32::MAX;
        id
    }
}

/// Reads responses and delivers them to the pending requests in order, until the connection ends.
async fn read_responses(
    mut reader: BufReader<ReadHalf<Stream>>,
    size_max: usize,
    mut waiting: mpsc::Receiver<PendingRequest>,
    is_broken: Arc<AtomicBool>,
    received_bytes: Arc<AtomicU64>,
) {
    let mut buffer = BytesMut::new();
    let mut made = Instant::now();
    while let Some(pending) =
        wait_for_request_or_disconnect(&mut reader, &mut waiting, &is_broken).await
    {
        if made.elapsed() > RECEIVE_BUFFER_LIFETIME {
            (buffer, made) = (BytesMut::new(), Instant::now());
        }
        let outcome = read_response(
            &mut reader,
            &mut buffer,
            size_max,
            pending.correlation_id,
            &received_bytes,
        )
        .await;
        let failed = outcome.is_err();
        let is_long = outcome
            .as_ref()
            .is_ok_and(|frame| frame.len() > SMALL_BUFFER_BYTES);
        if failed {
            is_broken.store(true, Ordering::Release);
        }
        // Ignore a failure: the caller has dropped the receiver, for example after a timeout.
        let _ = pending.answer.send(outcome);
        if failed {
            return;
        }
        if is_long && !waiting.is_empty() {
            // Yield, so that the caller can drop this response before the next one is read. The
            // buffer's memory can then be reused.
            tokio::task::yield_now().await;
        }
    }
}

/// Waits for the next pending request. If the peer closes the connection or sends unrequested bytes
/// in the meantime, sets `is_broken`. Without this check, the next caller would send on a dead
/// connection, and could not know whether its request had arrived.
async fn wait_for_request_or_disconnect(
    reader: &mut BufReader<ReadHalf<Stream>>,
    waiting: &mut mpsc::Receiver<PendingRequest>,
    is_broken: &AtomicBool,
) -> Option<PendingRequest> {
    let is_answered = tokio::select! {
        biased;
        pending = waiting.recv() => return pending,
        bytes = reader.fill_buf() => bytes.is_ok_and(|bytes| !bytes.is_empty()),
    };
    // Bytes have arrived, or the connection has ended. A request is queued before it is sent, so if
    // the queue is empty, the bytes cannot be a response.
    let pending = waiting.try_recv().ok();
    if !is_answered || pending.is_none() {
        is_broken.store(true, Ordering::Release);
    }
    pending
}

async fn read_response(
    reader: &mut BufReader<ReadHalf<Stream>>,
    buffer: &mut BytesMut,
    size_max: usize,
    correlation_id: i32,
    received_bytes: &AtomicU64,
) -> Result<Bytes, PeerError> {
    let length = reader.read_i32().await.map_err(PeerError::Closed)?;
    let size = usize::try_from(length).ok();
    let Some(size) = size.filter(|size| (CORRELATION_ID_BYTES..=size_max).contains(size)) else {
        return Err(PeerError::Frame { length });
    };
    while buffer.len() < size {
        let missing = size - buffer.len();
        if !buffer.try_reclaim(missing) {
            buffer.reserve(missing.min(buffer.len().max(SMALL_BUFFER_BYTES)));
        }
        let read = reader.read_buf(&mut buffer.limit(missing)).await;
        let count = read.map_err(PeerError::Closed)?;
        if count == 0 {
            return Err(PeerError::Closed(io::ErrorKind::UnexpectedEof.into()));
        }
        received_bytes.fetch_add(count as u64, Ordering::Relaxed);
    }
    let frame = buffer.split().freeze();
    let found = frame.first_chunk().copied().map_or(-1, i32::from_be_bytes);
    if found != correlation_id {
        return Err(PeerError::Correlation {
            expected: correlation_id,
            found,
        });
    }
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// After a peer restarts, the next request must not use the dead connection. Otherwise the
    /// request would fail, and the caller could not tell whether the peer had received it.
    #[test]
    fn an_idle_connection_is_marked_broken_if_the_peer_closes_it_or_sends_unrequested_bytes() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let limits = PeerLimits {
                in_flight_count: 1,
                response_bytes: 1 << 10,
                connect: Duration::from_secs(10),
                unacknowledged: None,
            };
            for says in [&b""[..], b"unasked"] {
                let plain = ClientSecurity::default();
                let opened = PeerConnection::open(("127.0.0.1", port), limits, &plain);
                let (connection, accepted) = tokio::join!(opened, listener.accept());
                let connection = connection.unwrap();
                let mut peer = accepted.unwrap().0;
                assert!(!connection.is_broken());
                peer.write_all(says).await.unwrap();
                if says.is_empty() {
                    drop(peer);
                }
                while !connection.is_broken() {
                    tokio::task::yield_now().await;
                }
            }
        });
    }
}
