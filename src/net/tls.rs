//! A socket with TLS. rustls runs the protocol, and this file carries its bytes.
//!
//! - The socket is read in large pieces, which are kept only until rustls has taken them. rustls alone would read 4 KiB at a time.
//! - Nothing more is encrypted until what was encrypted has been sent.
//! - Errors of TLS have the kind `InvalidData`.
//! - The peer gets `close_notify` however the connection ends, unless it has stopped reading.
//! - Many clients close without `close_notify`, so the socket's end is the stream's. Frames carry their size, so nothing is cut off
//!   unnoticed.

use std::io::{self, BufRead as _, IoSlice, Write};
use std::os::fd::AsFd as _;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut, BytesMut};
use rustls::Connection;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::net::TcpStream;

use super::buffer::SMALL;
use super::low_water::LowWater;
use super::sendfile;

/// Room for one read during the handshake: the peer is still a stranger.
const HANDSHAKE_READ_BYTES: usize = 4 << 10;
/// What is read of a file at once: it stays in the processor's cache until it is encrypted.
pub(super) const PIECE_BYTES: u32 = 64 << 10;
/// What is encrypted at once: a piece, and the head of its response.
const WRITE_BYTES: usize = PIECE_BYTES as usize + (16 << 10);

#[derive(Debug)]
pub(super) struct TlsStream {
    socket: TcpStream,
    tls: Connection,
    /// Bytes from the socket that rustls has not taken yet.
    received: BytesMut,
    low_water: LowWater,
}

impl TlsStream {
    /// Runs the handshake of the connection that `begin` returns; the stream, and the peer's certificate if it has shown one.
    pub(super) async fn establish<C: Into<Connection>>(
        socket: TcpStream,
        begin: impl FnOnce() -> Result<C, rustls::Error>,
    ) -> io::Result<(Box<Self>, Option<CertificateDer<'static>>)> {
        let mut stream = Box::new(Self {
            socket,
            tls: begin().map_err(invalid)?.into(),
            received: BytesMut::new(),
            low_water: LowWater::default(),
        });
        stream.tls.set_buffer_limit(Some(WRITE_BYTES));
        loop {
            std::future::poll_fn(|cx| stream.poll_flush(cx)).await?;
            if !stream.tls.is_handshaking() {
                break;
            }
            if stream.received.is_empty() {
                stream.received.reserve(HANDSHAKE_READ_BYTES);
                if stream.socket.read_buf(&mut stream.received).await? == 0 {
                    return Err(closed_early());
                }
            }
            let fed = stream.feed().inspect_err(|_| {
                // To close with bytes unread would reset the connection, and the alert could be lost.
                let _ = stream.socket.try_read_buf(&mut Vec::with_capacity(SMALL));
            });
            if fed? == 0 {
                return Err(closed_early());
            }
        }
        keep_freed_memory();
        let certificate = stream
            .tls
            .peer_certificates()
            .and_then(<[_]>::first)
            .cloned();
        Ok((stream, certificate))
    }

    /// Passes some received bytes to rustls and returns their number, which is 0 once the peer has sent `close_notify`.
    fn feed(&mut self) -> io::Result<usize> {
        let count = self.tls.read_tls(&mut (&mut self.received).reader())?;
        self.process()?;
        Ok(count)
    }

    /// Whether there is data, or the peer has closed its side. After a failure, rustls returns the same error again.
    fn process(&mut self) -> io::Result<bool> {
        match self.tls.process_new_packets() {
            Ok(state) => Ok(state.plaintext_bytes_to_read() > 0 || state.peer_has_closed()),
            Err(error) => {
                // The alert, if the socket takes it at once.
                let _ = self.try_flush(false);
                Err(invalid(error))
            }
        }
    }

    fn has_data(&mut self) -> bool {
        self.tls
            .reader()
            .fill_buf()
            .is_ok_and(|data| !data.is_empty())
    }

    /// Decrypts received bytes up to the next data; whether there is any, or the peer has closed its side.
    fn is_readable(&mut self) -> io::Result<bool> {
        while !self.has_data() && !self.process()? {
            if self.received.is_empty() {
                return Ok(false);
            }
            self.feed()?;
        }
        Ok(true)
    }

    /// Ready if there is data, or the stream has ended.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.is_readable()? {
            let Poll::Ready(count) = self.poll_receive(cx)? else {
                self.received = BytesMut::new();
                return Poll::Pending;
            };
            if count == 0 {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(self.socket.poll_read_ready(cx))?;
        self.received.reserve(SMALL);
        // Takes a short read for the end of what is there, and so leaves the next packets to gather.
        pin!(self.socket.read_buf(&mut self.received)).poll(cx)
    }

    /// Reads into the free part of `buffer`; 0 at the end of the stream.
    pub(super) fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_read_ready(cx))?;
        let mut total = 0;
        while buffer.has_remaining_mut() {
            // The next call reports an error, after the caller has taken the data in front of it.
            if !self.is_readable().unwrap_or(false) {
                break;
            }
            let mut reader = self.tls.reader();
            let data = reader.fill_buf()?;
            let count = data.len().min(buffer.remaining_mut());
            if count == 0 {
                break;
            }
            buffer.put_slice(&data[..count]);
            reader.consume(count);
            total += count;
        }
        Poll::Ready(Ok(total))
    }

    /// See [`LowWater::wait_for`].
    pub(super) fn wait_for(&mut self, missing: usize, cx: &mut Context<'_>) -> io::Result<()> {
        self.low_water.wait_for(&self.socket, missing, cx)
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.tls.wants_write()
    }

    /// Encrypts some bytes and sends what the socket takes of them; `WouldBlock` while earlier ones wait. With `more` the
    /// kernel holds a last short packet back for the next write.
    pub(super) fn try_write(&mut self, buffers: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
        self.try_flush(false)?;
        let count = self.tls.writer().write_vectored(buffers)?;
        match self.try_flush(more) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match self.try_flush(false) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_write_ready(cx))?;
                }
                flushed => return Poll::Ready(flushed),
            }
        }
    }

    pub(super) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.tls.send_close_notify();
        ready!(self.poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn try_flush(&mut self, more: bool) -> io::Result<()> {
        let socket = &self.socket;
        let mut sender =
            Sender(|buffers: &[IoSlice<'_>]| sendfile::try_write(socket, buffers, more));
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut sender) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Drop for TlsStream {
    fn drop(&mut self) {
        if self.tls.is_handshaking() {
            return;
        }
        self.tls.send_close_notify();
        // The runtime may be shutting down, so this writes to the socket without asking it.
        let socket = self.socket.as_fd();
        let send = |buffers: &[IoSlice<'_>]| ottla_platform::socket::send(socket, buffers, false);
        let _ = self.tls.write_tls(&mut Sender(send));
    }
}

/// Lets rustls write all its records with one call of a function.
struct Sender<F>(F);

impl<F: FnMut(&[IoSlice<'_>]) -> io::Result<usize>> Write for Sender<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
        (self.0)(buffers)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn closed_early() -> io::Error {
    let reason = "the other side closed the connection during the handshake";
    io::Error::new(io::ErrorKind::UnexpectedEof, reason)
}

/// rustls allocates each record that it encrypts. A piece of a response and its records are just over the 128 KiB at which glibc returns
/// freed memory to the kernel, so each piece would fault its pages in again: a third of the CPU of a read. Freeing one large block raises
/// that limit to twice the block's size (`M_MMAP_THRESHOLD` in mallopt(3)). Setting the limit would stop glibc from adapting it to larger blocks.
fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 20)));
}
