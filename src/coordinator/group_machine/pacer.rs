//! Spreads a burst of responses over time, such as the responses to a large group's members at the
//! end of a rebalance.
//!
//! Each member sends its next request as soon as it gets a response. If all members did so at once,
//! they would delay other clients on the threads that serve requests. The responses are therefore
//! sent in chunks, with a pause after each chunk.

use std::collections::VecDeque;
use std::time::Duration;

use ottla_storage::time::MonoMillis;

/// A burst of responses is sent in chunks of this many, with a pause between chunks. A burst that
/// fits in one chunk is never delayed.
const RESPONSES_PER_CHUNK: usize = 25;
/// A burst of responses is sent in chunks, with this pause between them. Each member sends another
/// request as soon as it has its response, and the pause gives the broker time to serve those
/// requests.
const PAUSE_BETWEEN_CHUNKS: Duration = Duration::from_millis(4);

/// The queue of delayed responses.
#[derive(Debug)]
pub(super) struct ResponseRateLimiter<T> {
    waiting: VecDeque<T>,
    next: MonoMillis,
}

impl<T> Default for ResponseRateLimiter<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            next: MonoMillis::ZERO,
        }
    }
}

impl<T> ResponseRateLimiter<T> {
    /// Queues the responses in `together` if there are more than `RESPONSES_PER_CHUNK`. Returns the
    /// responses to send now: `together` unless it was queued, and the next chunk from the queue if
    /// one is due.
    pub(super) fn pace(&mut self, now: MonoMillis, mut together: Vec<T>) -> Vec<T> {
        if together.len() > RESPONSES_PER_CHUNK {
            self.waiting.extend(together.drain(..));
        }
        if now >= self.next && !self.waiting.is_empty() {
            let count = self.waiting.len().min(RESPONSES_PER_CHUNK);
            together.extend(self.waiting.drain(..count));
            self.next = now.saturating_add(PAUSE_BETWEEN_CHUNKS);
        }
        together
    }

    /// When the next chunk of responses should be sent. `None` if no responses are queued.
    pub(super) fn next_send_time(&self) -> Option<MonoMillis> {
        (!self.waiting.is_empty()).then_some(self.next)
    }

    /// Returns all responses that are still queued.
    pub(super) fn into_queued_responses(self) -> VecDeque<T> {
        self.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_burst_of_responses_is_sent_in_chunks_without_delaying_a_small_burst() {
        let mut pacer = ResponseRateLimiter::default();
        let at = |millis| MonoMillis::ZERO.saturating_add(Duration::from_millis(millis));
        assert_eq!(
            pacer.pace(at(10), (0..120).collect()).len(),
            RESPONSES_PER_CHUNK
        );
        assert_eq!(pacer.next_send_time(), Some(at(14)));
        // A small group's responses do not wait behind the large burst.
        assert_eq!(pacer.pace(at(11), vec![500, 501, 502]), [500, 501, 502]);
        let second = pacer.pace(at(14), Vec::new());
        assert_eq!(second, (25..50).collect::<Vec<_>>());
        let left = (18..=30)
            .step_by(4)
            .map(|time| pacer.pace(at(time), Vec::new()).len());
        assert_eq!(left.collect::<Vec<_>>(), [25, 25, 20, 0]);
        assert_eq!(pacer.next_send_time(), None);
    }
}
