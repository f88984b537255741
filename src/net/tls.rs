//! A TLS stream. rustls implements the protocol, and this module moves bytes between rustls and the
//! socket.
//!
//! - The socket is read in large pieces, because rustls by itself would read 4 KiB at a time. A
//!   stream borrows its thread's buffer for that, and returns it as soon as rustls has consumed the
//!   bytes.
//! - No more data is encrypted until all previously encrypted data has been sent.
//! - TLS errors have the kind `InvalidData`.
//! - Once the handshake is complete, dropping the stream sends `close_notify`, if the socket
//!   accepts it without blocking.
//! - Many clients close without `close_notify`, so a closed socket counts as a normal end of the
//!   stream. A truncated frame is still detected, because frames carry their size.

use std::cell::Cell;
use std::io::{self, BufRead as _, IoSlice, Write};
use std::os::fd::AsFd as _;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut, BytesMut};
use rustls::Connection;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _};
use tokio::net::TcpStream;

use super::buffer::SMALL_BUFFER_BYTES;
use super::file_buffer::FILE_BUFFER_BYTES;
use super::low_water::SocketLowWaterMark;
use super::sendfile;

/// The size of a read during the handshake. It is small because the peer has not authenticated yet.
const HANDSHAKE_READ_BYTES: usize = 4 << 10;

thread_local! {
    /// An empty buffer for the next read from a socket.
    static SPARE_BUFFER: Cell<Option<BytesMut>> = const { Cell::new(None) };
}

#[derive(Debug)]
pub(super) struct TlsStream {
    socket: TcpStream,
    tls: Connection,
    /// Bytes from the socket that rustls has not taken yet.
    received: BytesMut,
    /// The number of decrypted bytes that rustls holds.
    plaintext_len: usize,
    /// Whether rustls has met `close_notify` or an error, and takes no more bytes.
    has_ended: bool,
    low_water: SocketLowWaterMark,
}

impl TlsStream {
    /// Runs the handshake of the rustls connection that `begin` creates. Returns the stream, and
    /// the peer's certificate if it sent one.
    pub(super) async fn establish<C: Into<Connection>>(
        socket: TcpStream,
        begin: impl FnOnce() -> Result<C, rustls::Error>,
    ) -> io::Result<(Box<Self>, Option<CertificateDer<'static>>)> {
        let mut stream = Box::new(Self {
            socket,
            tls: begin().map_err(invalid_data_error)?.into(),
            received: BytesMut::new(),
            plaintext_len: 0,
            has_ended: false,
            low_water: SocketLowWaterMark::default(),
        });
        stream.tls.set_buffer_limit(Some(FILE_BUFFER_BYTES));
        loop {
            std::future::poll_fn(|cx| stream.poll_flush(cx)).await?;
            if !stream.tls.is_handshaking() {
                break;
            }
            if stream.received.is_empty() {
                stream.received.reserve(HANDSHAKE_READ_BYTES);
                if stream.socket.read_buf(&mut stream.received).await? == 0 {
                    return Err(closed_during_handshake_error());
                }
            }
            let fed = stream.pass_received_bytes_to_rustls().inspect_err(|_| {
                // The handshake failed. Discard unread bytes, because closing a socket with unread
                // bytes resets the connection. The peer might then never receive the TLS alert.
                let _ = stream
                    .socket
                    .try_read_buf(&mut Vec::with_capacity(SMALL_BUFFER_BYTES));
            });
            if fed? == 0 {
                return Err(closed_during_handshake_error());
            }
        }
        stream.return_buffer_if_empty();
        raise_glibc_trim_threshold();
        let certificate = stream
            .tls
            .peer_certificates()
            .and_then(<[_]>::first)
            .cloned();
        Ok((stream, certificate))
    }

    /// Passes some received bytes to rustls and returns their number, which is 0 once the peer has
    /// sent `close_notify`.
    fn pass_received_bytes_to_rustls(&mut self) -> io::Result<usize> {
        let count = self.tls.read_tls(&mut (&mut self.received).reader())?;
        self.process_tls_records()?;
        Ok(count)
    }

    /// Processes the complete TLS records that rustls has taken. After a failure, rustls keeps
    /// returning the same error.
    fn process_tls_records(&mut self) -> io::Result<()> {
        match self.tls.process_new_packets() {
            Ok(state) => {
                self.plaintext_len = state.plaintext_bytes_to_read();
                self.has_ended = state.peer_has_closed();
                Ok(())
            }
            Err(error) => {
                self.has_ended = true;
                // Send the TLS alert, if that is possible without blocking.
                let _ = self.try_flush(false);
                Err(invalid_data_error(error))
            }
        }
    }

    /// Decrypts received bytes until it finds plaintext or the peer's `close_notify`. Returns
    /// `false` if the received bytes run out first.
    fn decrypt_until_readable(&mut self) -> io::Result<bool> {
        while self.plaintext_len == 0 {
            if self.has_ended {
                return self.process_tls_records().map(|()| true);
            }
            if self.received.is_empty() {
                return Ok(false);
            }
            self.pass_received_bytes_to_rustls()?;
            self.return_buffer_if_empty();
        }
        Ok(true)
    }

    fn return_buffer_if_empty(&mut self) {
        if self.received.is_empty() {
            let mut buffer = std::mem::take(&mut self.received);
            if buffer.try_reclaim(SMALL_BUFFER_BYTES) {
                SPARE_BUFFER.set(Some(buffer));
            }
        }
    }

    /// Returns `Ready` once decrypted data is available or the stream has ended.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.decrypt_until_readable()? {
            if ready!(self.poll_read_ciphertext(cx))? == 0 {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads from the socket into `received`, which must be empty.
    fn poll_read_ciphertext(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(self.socket.poll_read_ready(cx))?;
        let spare = SPARE_BUFFER.take();
        self.received = spare.unwrap_or_else(|| BytesMut::with_capacity(SMALL_BUFFER_BYTES));
        // After a short read, `read_buf` waits for a new readiness event instead of reading again
        // at once. This makes for fewer reads.
        let read = pin!(self.socket.read_buf(&mut self.received)).poll(cx);
        self.return_buffer_if_empty();
        read
    }

    /// Reads decrypted data into the free part of `buffer`. Returns the number of bytes read, which
    /// is 0 at the end of the stream.
    pub(super) fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_read_ready(cx))?;
        let mut total = 0;
        while buffer.has_remaining_mut() {
            // On an error, return the data read so far. The next call reports the error.
            if !self.decrypt_until_readable().unwrap_or(false) {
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
            self.plaintext_len -= count;
            total += count;
        }
        Poll::Ready(Ok(total))
    }

    /// Adjusts the socket's `SO_RCVLOWAT` for a frame that still lacks `missing` bytes. See
    /// [`SocketLowWaterMark`].
    pub(super) fn update_low_water_mark(
        &mut self,
        missing: usize,
        cx: &mut Context<'_>,
    ) -> io::Result<()> {
        self.low_water
            .update_low_water_mark(&self.socket, missing, cx)
    }

    pub(super) fn has_unsent_tls_bytes(&self) -> bool {
        self.tls.wants_write()
    }

    /// Encrypts a prefix of `buffers`, returns its length, and sends as much as the socket accepts.
    /// Fails with `WouldBlock` while earlier bytes are unsent. If `more` is set, the kernel holds
    /// back a final short packet until the next write.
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
        let mut sender = ClosureWriter(|buffers: &[IoSlice<'_>]| {
            sendfile::try_write_buffers(socket, buffers, more)
        });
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
        // Bypass Tokio for this write, because the runtime may be shutting down.
        let socket = self.socket.as_fd();
        let send = |buffers: &[IoSlice<'_>]| ottla_platform::socket::send(socket, buffers, false);
        let _ = self.tls.write_tls(&mut ClosureWriter(send));
    }
}

/// Adapts a function to `Write`, so that rustls can send all its records in one vectored write.
struct ClosureWriter<F>(F);

impl<F: FnMut(&[IoSlice<'_>]) -> io::Result<usize>> Write for ClosureWriter<F> {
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

fn invalid_data_error(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn closed_during_handshake_error() -> io::Error {
    let reason = "the other side closed the connection during the handshake";
    io::Error::new(io::ErrorKind::UnexpectedEof, reason)
}

/// Stops glibc from returning the memory of TLS records to the kernel after each write.
///
/// rustls allocates memory for each record that it encrypts. The records of one write take just
/// over 128 KiB, which is glibc's default threshold for releasing freed memory. Each write would
/// therefore fault its pages in again, which costs a third of the CPU time of a fetch.
///
/// This function allocates and frees one large block, which makes glibc raise the threshold to
/// twice the block's size (see `M_MMAP_THRESHOLD` in mallopt(3)). Calling `mallopt` instead would
/// disable glibc's automatic adjustment.
fn raise_glibc_trim_threshold() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 20)));
}
