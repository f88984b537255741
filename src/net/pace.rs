//! Detects a client that stalls in the middle of a frame.
//!
//! The received part of a frame counts against the memory budget. A stalled client would hold that
//! memory for as long as its connection lives, and block other clients. Progress is therefore
//! checked several times per *window*, a period as long as the stall timeout.
//!
//! - Time counts only while the connection is trying to read. A frame that waits for the budget has
//!   not stalled.
//! - In each window, a frame must either complete or grow by `SMALL_BUFFER_BYTES`.
//! - While other connections wait for the budget, the frame must also make some progress between
//!   any two checks.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep};

use super::buffer::SMALL_BUFFER_BYTES;

/// How many times an incomplete frame's progress is checked during one stall timeout (a *window*).
const PROGRESS_CHECKS_PER_STALL_TIMEOUT: u32 = 12;

/// Tracks the progress of one connection's incomplete frame.
#[derive(Debug)]
pub(crate) struct StallDetector {
    within: Duration,
    window: Option<FrameProgressSamples>,
    /// The timer for the next progress check. It is not reset for every frame, which saves work, so
    /// it may still have an earlier frame's deadline. If it fires too early for that reason,
    /// `poll_stalled` corrects the deadline.
    timer: Option<Pin<Box<Sleep>>>,
}

/// One period over which a frame's progress is measured. Each field holds a time, and the number of
/// bytes received by that time.
#[derive(Clone, Copy, Debug)]
struct FrameProgressSamples {
    begin: (Instant, usize),
    last_check: (Instant, usize),
}

impl FrameProgressSamples {
    fn begin(received: usize) -> Self {
        let begin = (Instant::now(), received);
        Self {
            begin,
            last_check: begin,
        }
    }
}

impl StallDetector {
    /// `within` is the stall timeout: a frame has stalled if it grows by less than
    /// `SMALL_BUFFER_BYTES` in that time.
    pub(crate) fn new(within: Duration) -> Self {
        Self {
            within,
            window: None,
            timer: None,
        }
    }

    /// Stops measuring progress. Called when the frame is complete, or when the connection is not
    /// trying to read.
    pub(crate) fn reset(&mut self) {
        self.window = None;
    }

    /// Returns `Ready` once the current frame has stalled. `received` is the number of its bytes
    /// that have arrived. `is_awaited` says whether other connections are waiting for room in the
    /// memory budget.
    pub(crate) fn poll_stalled(
        &mut self,
        received: usize,
        is_awaited: bool,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        loop {
            let window = self
                .window
                .get_or_insert_with(|| FrameProgressSamples::begin(received));
            let due = window.last_check.0 + self.within / PROGRESS_CHECKS_PER_STALL_TIMEOUT;
            let timer = self
                .timer
                .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due)));
            ready!(timer.as_mut().poll(cx));
            let now = Instant::now();
            if now < due {
                timer.as_mut().reset(due);
                continue;
            }
            let is_over = now >= window.begin.0 + self.within;
            let is_slow = is_over && received.saturating_sub(window.begin.1) < SMALL_BUFFER_BYTES;
            if is_slow || (is_awaited && received == window.last_check.1) {
                return Poll::Ready(());
            }
            if is_over {
                *window = FrameProgressSamples::begin(received);
            } else {
                window.last_check = (now, received);
            }
            timer
                .as_mut()
                .reset(now + self.within / PROGRESS_CHECKS_PER_STALL_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn a_frame_counts_as_stalled_only_if_too_few_bytes_arrive_within_the_timeout() {
        const STALL_TIMEOUT: Duration = Duration::from_millis(100);
        let mut detector = StallDetector::new(STALL_TIMEOUT);
        let mut is_stalled = |received: Option<usize>| {
            let mut cx = Context::from_waker(Waker::noop());
            let Some(received) = received else {
                detector.reset();
                return false;
            };
            detector.poll_stalled(received, false, &mut cx).is_ready()
        };
        assert!(!is_stalled(Some(4)));
        tokio::time::sleep(2 * STALL_TIMEOUT).await;
        assert!(
            !is_stalled(Some(4 + SMALL_BUFFER_BYTES)),
            "it brought enough"
        );
        tokio::time::sleep(2 * STALL_TIMEOUT).await;
        assert!(
            is_stalled(Some(4 + SMALL_BUFFER_BYTES + 1)),
            "one byte is not enough"
        );
        assert!(!is_stalled(None));
        assert!(!is_stalled(Some(4)), "another frame");
    }

    /// Simulates the passing of `time`.
    async fn advance_time(detector: &mut StallDetector, time: Duration) {
        let window = detector.window.as_mut().unwrap();
        window.begin.0 -= time;
        window.last_check.0 -= time;
        detector.timer = None;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }

    #[tokio::test]
    async fn a_stall_is_detected_sooner_if_other_connections_wait_for_memory() {
        const STALL_TIMEOUT: Duration = Duration::from_mins(2);
        let mut cx = Context::from_waker(Waker::noop());
        let mut detector = StallDetector::new(STALL_TIMEOUT);
        assert!(detector.poll_stalled(4, true, &mut cx).is_pending());
        for received in 5..9 {
            advance_time(
                &mut detector,
                STALL_TIMEOUT / PROGRESS_CHECKS_PER_STALL_TIMEOUT,
            )
            .await;
            let stalled = detector.poll_stalled(received, true, &mut cx);
            assert!(stalled.is_pending(), "it moves");
        }
        advance_time(
            &mut detector,
            STALL_TIMEOUT / PROGRESS_CHECKS_PER_STALL_TIMEOUT,
        )
        .await;
        assert!(detector.poll_stalled(8, false, &mut cx).is_pending());
        advance_time(
            &mut detector,
            STALL_TIMEOUT / PROGRESS_CHECKS_PER_STALL_TIMEOUT,
        )
        .await;
        assert!(detector.poll_stalled(8, true, &mut cx).is_ready());
    }
}
