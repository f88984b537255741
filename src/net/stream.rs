//! The bytes of a connection, plain or inside TLS. A plain stream is its socket and costs nothing more.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut, BytesMut};
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::buffer::SMALL;
use super::low_water::LowWater;
use super::sendfile;

#[derive(Debug)]
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<ReadAhead>>),
}

impl Stream {
    pub(super) fn tls(stream: impl Into<TlsStream<ReadAhead>>) -> Self {
        keep_freed_memory();
        Self::Tls(Box::new(stream.into()))
    }

    /// The socket, if files can be sent to it as they are.
    pub(super) const fn plain(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
        }
    }

    /// Ready if a read is worth a buffer.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_read_ready(cx),
            Self::Tls(tls) => match ready!(Pin::new(tls).poll_fill_buf(cx)) {
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                    Poll::Ready(Err(error))
                }
                _ => Poll::Ready(Ok(())),
            },
        }
    }

    /// Reads into the free part of `buffer`; 0 at the end of the stream.
    pub(super) fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(socket) => poll_socket(socket, cx, buffer),
            Self::Tls(tls) => Poll::Ready(match ready!(pin!(tls.read_buf(buffer)).poll(cx)) {
                // Many clients close without TLS's farewell. Frames carry their size, so nothing is cut off unnoticed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
                read => read,
            }),
        }
    }

    /// Says that nothing could be read, and that the frame which is coming in lacks so many bytes.
    pub(super) fn wait_for(&mut self, missing: usize, cx: &mut Context<'_>) -> io::Result<()> {
        let Self::Tls(tls) = self else { return Ok(()) };
        let (ahead, _) = tls.get_mut();
        ahead.low_water.wait_for(&ahead.socket, missing, cx)
    }

    /// Whether bytes that were written have not reached the socket yet: [`Stream::poll_write_ready`] sends them.
    pub(super) fn has_unsent(&self) -> bool {
        matches!(self, Self::Tls(tls) if tls.get_ref().1.wants_write())
    }

    pub(super) fn poll_write_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_write_ready(cx),
            Self::Tls(tls) => Pin::new(tls).poll_flush(cx),
        }
    }

    /// Writes what there is room for; `WouldBlock` if that is nothing. `more`: a file follows.
    pub(super) fn try_write(
        &mut self,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
        more: bool,
    ) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => sendfile::try_write(socket, buffers, more),
            Self::Tls(tls) => match Pin::new(tls).poll_write_vectored(cx, buffers) {
                Poll::Ready(written) => written,
                Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
            },
        }
    }
}

/// rustls allocates each record. A piece of a response and its records are just over the 128 KiB at which glibc returns freed memory to
/// the kernel, so each piece would fault its pages in again: a third of the CPU of a read. Freeing one large block raises that limit to
/// twice the block's size (`M_MMAP_THRESHOLD` in mallopt(3)). Setting the limit would stop glibc from adapting it to larger blocks.
fn keep_freed_memory() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(1 << 20)));
}

fn poll_socket(
    socket: &TcpStream,
    cx: &mut Context<'_>,
    buffer: &mut impl BufMut,
) -> Poll<io::Result<usize>> {
    loop {
        ready!(socket.poll_read_ready(cx))?;
        match socket.try_read_buf(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return Poll::Ready(read),
        }
    }
}

/// Passes a call on to whichever stream it is.
macro_rules! inner {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).$method($($argument),*),
            Stream::Tls(tls) => Pin::new(tls).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        inner!(self, poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        inner!(self, poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        inner!(self, poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        inner!(self, poll_shutdown(cx))
    }
}

/// A socket that is read in large pieces: rustls asks for 4 KiB at a time, which would be a system call each. While the socket has
/// nothing, there is no buffer.
#[derive(Debug)]
pub(super) struct ReadAhead {
    socket: TcpStream,
    received: BytesMut,
    low_water: LowWater,
}

impl ReadAhead {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self {
            socket,
            received: BytesMut::new(),
            low_water: LowWater::default(),
        }
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self {
            socket, received, ..
        } = self.get_mut();
        if received.is_empty() {
            let mut room = std::mem::take(received);
            ready!(socket.poll_read_ready(cx))?;
            room.reserve(SMALL);
            // Takes a short read for the end of what is there, and so leaves the next packets to gather.
            ready!(pin!(socket.read_buf(&mut room)).poll(cx))?;
            *received = room;
        }
        let count = received.len().min(buffer.remaining());
        buffer.put_slice(received.get(..count).unwrap_or_default());
        received.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
