//! A connection's byte stream, either plaintext or TLS. A plaintext stream uses its socket
//! directly, with no overhead.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::sendfile;
use super::tls::TlsStream;

#[derive(Debug)]
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

impl Stream {
    /// Returns the socket if the stream is not encrypted, so that `sendfile` can be used.
    pub(super) const fn plaintext_socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
        }
    }

    /// Returns `Ready` if the stream may be readable. This lets the caller wait for data without
    /// holding a read buffer.
    pub(super) fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_read_ready(cx),
            Self::Tls(tls) => tls.poll_read_ready(cx),
        }
    }

    /// Reads into the free part of `buffer`. Returns the number of bytes read, which is 0 at the
    /// end of the stream.
    pub(super) fn poll_read_buf(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        match self {
            // Use `read_buf`, which takes a short read to mean that the socket is now empty.
            // `try_read_buf` would need a second system call to find that out.
            Self::Plain(socket) => pin!(socket.read_buf(buffer)).poll(cx),
            Self::Tls(tls) => tls.poll_read_buf(cx, buffer),
        }
    }

    /// Call this when nothing could be read and the current frame still lacks `missing` bytes. A
    /// TLS stream then adjusts `SO_RCVLOWAT` to avoid a wake-up for each packet. A plaintext stream
    /// does nothing.
    pub(super) fn update_low_water_mark(
        &mut self,
        missing: usize,
        cx: &mut Context<'_>,
    ) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(tls) => tls.update_low_water_mark(missing, cx),
        }
    }

    /// Whether TLS has buffered bytes that have not reached the socket yet.
    /// [`Stream::poll_write_ready`] sends them.
    pub(super) fn has_unsent_tls_bytes(&self) -> bool {
        matches!(self, Self::Tls(tls) if tls.has_unsent_tls_bytes())
    }

    pub(super) fn poll_write_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(socket) => socket.poll_write_ready(cx),
            Self::Tls(tls) => tls.poll_flush(cx),
        }
    }

    /// Writes as many bytes as fit, or fails with `WouldBlock` if no byte fits. Set `more` if a
    /// file range follows at once, so that the kernel can combine both writes in one TCP segment.
    pub(super) fn try_write(&mut self, buffers: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => sendfile::try_write_buffers(socket, buffers, more),
            Self::Tls(tls) => tls.try_write(buffers, more),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Self::Tls(tls) => tls.poll_read_buf(cx, buffer).map_ok(drop),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Tls(tls) => {
                ready!(tls.poll_flush(cx))?;
                Poll::Ready(tls.try_write(&[IoSlice::new(bytes)], false))
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Self::Tls(tls) => tls.poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(tls) => tls.poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    /// Regression: after each request, the stream read the socket a second time and found nothing.
    /// The test also checks that the stream still detects a close that arrives together with the
    /// last bytes.
    #[tokio::test]
    async fn a_short_read_clears_readiness_but_does_not_hide_a_close() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).await.unwrap();
        let mut stream = Stream::Plain(listener.accept().await.unwrap().0);
        let read = async |stream: &mut Stream| {
            let mut buffer = Vec::with_capacity(100);
            let read = poll_fn(|cx| stream.poll_read_buf(cx, &mut buffer));
            read.await.unwrap()
        };
        client.write_all(b"first").await.unwrap();
        assert_eq!(read(&mut stream).await, 5);
        let mut cx = Context::from_waker(Waker::noop());
        assert!(stream.poll_read_ready(&mut cx).is_pending());
        client.write_all(b"last").await.unwrap();
        drop(client);
        assert_eq!(read(&mut stream).await, 4);
        assert_eq!(read(&mut stream).await, 0);
    }
}
