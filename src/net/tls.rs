//! A socket with TLS: carries the bytes of a [`Handshake`], and then of its [`Records`].
//!
//! - While the socket has nothing to read, only a record that is incomplete is kept.
//! - Nothing more is encrypted until what was encrypted has been sent.
//! - Errors of TLS have the kind `InvalidData`.
//! - Many clients close without TLS's `close_notify`, so the socket's end is the stream's. Frames carry their size: nothing is cut
//!   off unnoticed.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{BufMut, BytesMut};
use ottla_security::tls::handshake::Handshake;
use ottla_security::tls::records::Records;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _};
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

pub(super) struct TlsStream {
    socket: TcpStream,
    records: Records,
    low_water: LowWater,
}

impl std::fmt::Debug for TlsStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsStream")
            .field("socket", &self.socket)
            .finish_non_exhaustive()
    }
}

impl TlsStream {
    /// Runs the handshake that `begin` returns; the stream, and the peer's certificate if it has shown one.
    pub(super) async fn establish(
        mut socket: TcpStream,
        begin: impl FnOnce() -> Result<Handshake, rustls::Error>,
    ) -> io::Result<(Box<Self>, Option<CertificateDer<'static>>)> {
        let mut handshake = begin().map_err(invalid)?;
        loop {
            let mut output = Vec::new();
            let is_complete = handshake.advance(&mut output).map_err(|error| {
                // The alert, if the socket takes it at once.
                let _ = sendfile::try_write(&socket, &[IoSlice::new(&output)], false);
                // To close with bytes unread would reset the connection, and the alert could be lost.
                let _ = socket.try_read_buf(&mut Vec::with_capacity(SMALL));
                invalid(error)
            })?;
            socket.write_all(&output).await?;
            if is_complete {
                break;
            }
            drop(output);
            handshake.received().reserve(HANDSHAKE_READ_BYTES);
            if socket.read_buf(handshake.received()).await? == 0 {
                let reason = "the other side closed the connection during the handshake";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason));
            }
        }
        keep_freed_memory();
        let certificate = handshake.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.cloned();
        let stream = Self {
            socket,
            records: handshake.finish().map_err(invalid)?,
            low_water: LowWater::default(),
        };
        Ok((Box::new(stream), certificate))
    }

    /// Ready if there is data, or the stream has ended.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.records.is_readable().map_err(|e| self.fail(e))? {
            let Poll::Ready(count) = self.poll_receive(cx)? else {
                // Frees the read buffer, and keeps only the incomplete record.
                let received = self.records.received();
                *received = BytesMut::from(&received[..]);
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
        let received = self.records.received();
        received.reserve(SMALL - received.len());
        // Takes a short read for the end of what is there, and so leaves the next packets to gather.
        pin!(self.socket.read_buf(received)).poll(cx)
    }

    /// Reads into the free part of `buffer`; 0 at the end of the stream.
    pub(super) fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_read_ready(cx))?;
        Poll::Ready(Ok(self.records.read(buffer)))
    }

    /// See [`LowWater::wait_for`].
    pub(super) fn wait_for(&mut self, missing: usize, cx: &mut Context<'_>) -> io::Result<()> {
        self.low_water.wait_for(&self.socket, missing, cx)
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.records.unsent().len() > 0
    }

    /// Encrypts some bytes and sends what the socket takes of them; `WouldBlock` while earlier ones wait. With `more` the
    /// kernel holds a last short packet back for the next write.
    pub(super) fn try_write(&mut self, buffers: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
        self.try_flush(false)?;
        let count = self.records.write(buffers, WRITE_BYTES);
        let count = count.map_err(|error| self.fail(error))?;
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
        self.records.close();
        ready!(self.poll_flush(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn try_flush(&mut self, more: bool) -> io::Result<()> {
        while self.has_unsent() {
            let unsent: Vec<IoSlice<'_>> = self.records.unsent().collect();
            match sendfile::try_write(&self.socket, &unsent, more) {
                Ok(count) => self.records.sent(count),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends the alert, if the socket takes it at once.
    fn fail(&mut self, error: rustls::Error) -> io::Error {
        let _ = self.try_flush(false);
        invalid(error)
    }
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// rustls allocates each record that it encrypts. A piece of a response and its records are just over the 128 KiB at which glibc returns
/// freed memory to the kernel, so each piece would fault its pages in again: a third of the CPU of a read. Freeing one large block raises
/// that limit to twice the block's size (`M_MMAP_THRESHOLD` in mallopt(3)). Setting the limit would stop glibc from adapting it to larger blocks.
fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 20)));
}
