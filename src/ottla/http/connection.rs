//! One HTTP connection, from its TLS handshake to its close.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt as _;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::admission::Stage;
use super::guard::{Client, Guard};
use super::intake::Intake;
use super::remembered::Trust;
use super::routes::Routes;
use super::seats::Seat;
use crate::security::tls;

/// Room for a token with 1 500 groups.
const HEAD_BYTES_MAX: usize = 96 << 10;
const DISCARD_BUFFER_BYTES: usize = 16 << 10;

/// A plain or an encrypted stream. With one type for both, hyper's code is compiled once.
trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub(super) async fn serve(socket: TcpStream, peer: SocketAddr, seat: Seat, routes: Arc<Routes>) {
    let mut client = Client {
        address: SocketAddr::new(peer.ip().to_canonical(), peer.port()),
        is_local: peer.ip().to_canonical().is_loopback()
            || socket.local_addr().is_ok_and(|own| own.ip() == peer.ip()),
        certified: None,
        certificates: Vec::new(),
        password: Arc::default(),
    };
    // Otherwise the last part of an answer may wait for the client's delayed acknowledgement.
    let _ = socket.set_nodelay(true);
    let _ = ottla_platform::socket::keep_alive(socket.as_fd());
    let mut stream = None;
    let serving = async {
        let Some((opened, trust)) = open(socket, &mut client, &seat, &routes.guard).await else {
            return;
        };
        let stream = stream.insert(opened);
        answer(stream, &client, trust, &seat, &routes).await;
        linger(stream, &seat).await;
    };
    tokio::select! {
        biased;
        () = serving => return,
        reason = seat.lost() => tracing::debug!(%peer, reason, "closed an HTTP connection"),
    }
    // This sends the closing alert of TLS, unless that means waiting for the client.
    if let Some(stream) = &mut stream {
        stream.shutdown().now_or_never();
    }
}

/// Performs the handshake if the listener has TLS, and notes the client's certificates. `None` if
/// it fails.
async fn open(
    socket: TcpStream,
    client: &mut Client,
    seat: &Seat,
    guard: &Guard,
) -> Option<(Box<dyn Stream>, Option<Trust>)> {
    let policy = &guard.security.http;
    let Some(encryption) = &policy.encryption else {
        return Some((Box::new(socket), None));
    };
    socket.peek(&mut [0]).await.ok()?;
    seat.begin(Stage::Arriving);
    let config = encryption.config();
    let accepting = TlsAcceptor::from(config.clone()).accept(socket);
    let accepting = tls::naming_refused_certificate(accepting);
    let stream = match policy.aside(accepting).await? {
        Ok(stream) => stream,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            log_refusal(client.address, &format!("TLS: {}", tls::explain(&error)));
            return None;
        }
        // A check of the port, or a client that has left.
        Err(_) => return None,
    };
    seat.begin(Stage::Arriving);
    let certificates = stream.get_ref().1.peer_certificates();
    client.certificates = certificates.unwrap_or_default().to_vec();
    client.certified = guard
        .certified(&client.certificates)
        .inspect_err(|refusal| log_refusal(client.address, &refusal.0))
        .ok()?;
    let trust = (!client.certificates.is_empty()).then(|| Trust::new(config));
    Some((Box::new(stream), trust))
}

fn log_refusal(peer: SocketAddr, reason: &str) {
    tracing::warn!(%peer, reason, "authentication failed over HTTP");
}

/// Answers requests until one side ends the connection. `trust` is `None` if the client has shown
/// no certificate.
async fn answer(
    stream: &mut Box<dyn Stream>,
    client: &Client,
    trust: Option<Trust>,
    seat: &Seat,
    routes: &Routes,
) {
    let peer = client.address;
    let trust = trust.as_ref();
    let service = service_fn(move |request: hyper::Request<_>| async move {
        if let Some(Err(refusal)) = trust.map(|it| it.confirm(&routes.guard, client)) {
            log_refusal(peer, &refusal.0);
            // This closes the connection, as a failed handshake would.
            return Err(io::Error::from(io::ErrorKind::PermissionDenied));
        }
        let (head, body) = request.into_parts();
        let mut intake = Intake::new(seat, peer, &head, body);
        let response = routes.answer(&head, &mut intake, client).await;
        Ok(intake.finish(&head, response).await)
    });
    let connection = http1::Builder::new()
        // The seat has the time limits. hyper's would be the same for an idle connection as for an
        // unfinished head.
        .header_read_timeout(None)
        .max_buf_size(HEAD_BYTES_MAX)
        .half_close(true)
        .serve_connection(TokioIo::new(Watched { stream, seat }), service);
    if let Err(error) = connection.await {
        tracing::debug!(%peer, %error, "an HTTP connection failed");
    }
}

/// Closes in stages (RFC 9112, section 9.6). Closing a socket with unread bytes resets it, and the
/// client may lose the answer.
async fn linger(stream: &mut Box<dyn Stream>, seat: &Seat) {
    seat.begin(match seat.stage() {
        Stage::Lagging => Stage::Lagging,
        _ => Stage::Closing,
    });
    // Usually hyper has done this already, and then some systems report an error.
    let _ = stream.shutdown().await;
    let mut discarded = vec![0; DISCARD_BUFFER_BYTES];
    while stream.read(&mut discarded).await.is_ok_and(|it| it > 0) {}
}

/// Tells the seat what hyper does not report: that a request begins to arrive, and that an answer
/// has been written.
struct Watched<'a> {
    stream: &'a mut Box<dyn Stream>,
    seat: &'a Seat,
}

impl AsyncRead for Watched<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        ready!(Pin::new(&mut *self.stream).poll_read(cx, buffer))?;
        if buffer.filled().len() > filled && self.seat.stage() == Stage::Idle {
            self.seat.begin(Stage::Arriving);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Watched<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream).poll_write_vectored(cx, slices)
    }

    /// Without it hyper copies each answer, and a page would give up its permit before it is sent.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// hyper flushes only once its own buffer is empty.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut *self.stream).poll_flush(cx))?;
        self.seat.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(cx)
    }
}
