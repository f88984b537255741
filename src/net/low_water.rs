//! Sets a socket's low-water mark (`SO_RCVLOWAT`), so that a connection that receives a long frame
//! wakes up only when many bytes have arrived, instead of for each packet.
//!
//! A client may send one batch as a thousand small TLS records. Reading each TLS record separately
//! costs more than decrypting it.
//!
//! - The mark never exceeds the number of bytes that the frame still lacks, so it never delays the
//!   end of a frame.
//! - If too few bytes arrive to reach the mark, they are read anyway after at most
//!   [`LOW_WATER_RESET_TIMEOUT`], so that a slow client does not appear stalled.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

/// The maximum size of a TLS record in bytes, including its header (RFC 5246, section 6.2.3).
const TLS_RECORD_BYTES_MAX: usize = 5 + (16 << 10) + 2048;
/// The highest `SO_RCVLOWAT` value to set. It is low enough that the received bytes are still in
/// the CPU cache when they are read.
const LOW_WATER_MARK_MAX: usize = 256 << 10;
const LOW_WATER_RESET_TIMEOUT: Duration = Duration::from_millis(20);

/// Manages one socket's `SO_RCVLOWAT`: the number of bytes that must have arrived before the socket
/// is reported as readable.
#[derive(Debug, Default)]
pub(super) struct SocketLowWaterMark {
    /// The socket's current `SO_RCVLOWAT`. 0 stands for the system's default, with which a single
    /// byte makes the socket readable.
    mark: usize,
    /// Detects a frame that has stopped arriving. Holds the number of bytes that the frame still
    /// lacked at the last check, and a timer that restarts whenever this number changes. If the
    /// timer expires, the low-water mark goes back to the default.
    last_progress: Option<(usize, Pin<Box<Sleep>>)>,
}

impl SocketLowWaterMark {
    /// Sets the socket's low-water mark (`SO_RCVLOWAT`), the number of bytes that must arrive
    /// before the socket is reported as readable. `missing` is the number of plaintext bytes that
    /// the current frame still lacks. Call this whenever the socket has nothing to read.
    pub(super) fn update_low_water_mark(
        &mut self,
        socket: &TcpStream,
        missing: usize,
        cx: &mut Context<'_>,
    ) -> io::Result<()> {
        // Subtract one TLS record, because some of the missing bytes may already have been read as
        // part of an incomplete record.
        let wanted = missing
            .saturating_sub(TLS_RECORD_BYTES_MAX)
            .min(LOW_WATER_MARK_MAX);
        let mark = if wanted < TLS_RECORD_BYTES_MAX {
            self.last_progress = None;
            0
        } else if self.check_frame_grew_recently(missing, cx) {
            wanted
        } else {
            0
        };
        if mark != self.mark {
            // No wake-up is lost: if enough bytes for the new mark have already arrived, Linux
            // reports the socket as readable at once.
            ottla_platform::socket::set_low_water(socket.as_fd(), mark)?;
            self.mark = mark;
        }
        Ok(())
    }

    /// Returns whether the current frame has grown within the last `LOW_WATER_RESET_TIMEOUT`.
    /// `missing` is the number of bytes that the frame still lacks. Each change of that number
    /// restarts the timer.
    fn check_frame_grew_recently(&mut self, missing: usize, cx: &mut Context<'_>) -> bool {
        let begin = || {
            (
                missing,
                Box::pin(tokio::time::sleep(LOW_WATER_RESET_TIMEOUT)),
            )
        };
        let (before, timer) = self.last_progress.get_or_insert_with(begin);
        if *before != missing {
            *before = missing;
            timer
                .as_mut()
                .reset(Instant::now() + LOW_WATER_RESET_TIMEOUT);
        }
        timer.as_mut().poll(cx).is_pending()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;

    /// The client sends only ten bytes of a long frame, far below the low-water mark. Without
    /// `LOW_WATER_RESET_TIMEOUT`, the server would never read these bytes, and the frame would
    /// appear stalled.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "the fallback sets no mark")]
    async fn bytes_below_the_low_water_mark_become_readable_after_a_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        // A read that finds nothing clears Tokio's readiness flag, so the socket starts out as not
        // readable.
        server.try_read(&mut [0]).unwrap_err();
        let mut low_water = SocketLowWaterMark::default();
        let mut cx = Context::from_waker(std::task::Waker::noop());
        low_water
            .update_low_water_mark(&server, 1 << 20, &mut cx)
            .unwrap();
        assert_eq!(low_water.mark, LOW_WATER_MARK_MAX);
        client.write_all(&[0; 10]).await.unwrap();
        poll_fn(|cx| {
            low_water
                .update_low_water_mark(&server, 1 << 20, cx)
                .unwrap();
            server.poll_read_ready(cx)
        })
        .await
        .unwrap();
        assert_eq!(low_water.mark, 0);
        low_water
            .update_low_water_mark(&server, 100_000, &mut cx)
            .unwrap();
        assert_eq!(low_water.mark, 100_000 - TLS_RECORD_BYTES_MAX);
        low_water
            .update_low_water_mark(&server, TLS_RECORD_BYTES_MAX, &mut cx)
            .unwrap();
        assert_eq!(low_water.mark, 0);
    }
}
