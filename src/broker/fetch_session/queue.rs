//! The queue of one session's pending fetches, and the flow-control window that limits their
//! responses (decision 0013). Pure: it uses no I/O and no clock.
//!
//! A follower can keep several fetches pending by sending a flow-control window ([`Grant`]) with
//! each. They are answered in arrival order, and each response continues where the previous one
//! ended. A fetch without a window, such as a consumer's, supersedes all earlier fetches of its
//! session.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Poll, Waker};

use ottla_replica::grant::Grant;

/// With each fetch, a follower reports how many of its earlier fetches are still unanswered. The
/// leader caps that number at this value, because it keeps an entry in `FetchQueue::unconfirmed`
/// for up to that many fetches.
const IN_FLIGHT_MAX: u64 = 128;

/// The queue of pending fetches, which are numbered in arrival order.
#[derive(Debug, Default)]
pub(super) struct FetchQueue {
    /// The sequence number of the oldest fetch that may still be answered. Fetches with lower
    /// numbers are answered or superseded.
    front: u64,
    latest: u64,
    /// The flow-control window from the follower's latest fetch, if it had one. It limits how much
    /// the leader may send without an acknowledgement.
    grant: Option<Grant>,
    /// The responses whose receipt the follower has not confirmed yet, as (fetch number, bytes of
    /// records).
    unconfirmed: VecDeque<(u64, u64)>,
    waiting: BTreeMap<u64, Waker>,
}

impl FetchQueue {
    pub(super) fn latest_fetch_number(&self) -> u64 {
        self.latest
    }

    /// Adds a fetch to the queue, and returns its sequence number. `grant` is the flow-control
    /// window that came with the fetch, if any. Unless both this fetch and the previous one have a
    /// window, this fetch supersedes all earlier ones.
    pub(super) fn enqueue(&mut self, grant: Option<Grant>) -> u64 {
        self.latest += 1;
        if self.grant.and(grant).is_none() {
            self.front = self.latest;
            self.wake_all();
        }
        self.grant = grant;
        let in_flight = grant.map_or(0, |it| u64::from(it.in_flight).min(IN_FLIGHT_MAX));
        self.unconfirmed
            .retain(|(number, _)| number + in_flight >= self.latest);
        self.wake_oldest_fetch();
        self.latest
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        number >= self.front
    }

    /// Whether fetch `number` may read now. It must be first in the queue, and the bytes that were
    /// sent to the follower but not yet confirmed as received must be below the follower's limit.
    pub(super) fn may_read_now(&self, number: u64) -> bool {
        let bytes: u64 = self.unconfirmed.iter().map(|(_, bytes)| bytes).sum();
        number == self.front
            && self
                .grant
                .is_none_or(|it| bytes < u64::from(it.bytes.max(1)))
    }

    /// Resolves to `true` when this fetch may read, or to `false` if it was superseded or its
    /// session was closed before its turn.
    pub(super) fn poll_may_read(
        &mut self,
        number: u64,
        is_closed: bool,
        waker: &Waker,
    ) -> Poll<bool> {
        let is_turn = self.may_read_now(number);
        if is_turn || is_closed || !self.contains(number) {
            return Poll::Ready(is_turn);
        }
        self.waiting.insert(number, waker.clone());
        Poll::Pending
    }

    /// Whether more fetches are pending than the follower allows (`Grant::fetch_count`).
    pub(super) fn has_too_many_fetches(&self) -> bool {
        self.grant
            .is_some_and(|it| self.front + u64::from(it.fetch_count) <= self.latest)
    }

    /// Records that the first fetch in the queue was answered with `bytes` of records, and wakes
    /// the next fetch. Does nothing if the latest fetch carried no flow-control window (`grant`).
    /// Such a fetch supersedes the earlier fetches instead of waiting behind them.
    pub(super) fn mark_oldest_fetch_answered(&mut self, bytes: u64) {
        if self.grant.is_some() {
            self.unconfirmed.push_back((self.front, bytes));
            self.front += 1;
            self.wake_oldest_fetch();
        }
    }

    fn wake_oldest_fetch(&mut self) {
        if let Some(waker) = self.waiting.remove(&self.front) {
            waker.wake();
        }
    }

    pub(super) fn wake_all(&mut self) {
        std::mem::take(&mut self.waiting)
            .into_values()
            .for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn enqueue_with_flow_control(queue: &mut FetchQueue, in_flight: u32) -> u64 {
        queue.enqueue(Some(Grant {
            fetch_count: 3,
            bytes: 100,
            in_flight,
        }))
    }

    #[test]
    fn a_full_byte_window_delays_responses_until_the_follower_confirms_receipt() {
        let mut queue = FetchQueue::default();
        let [first, second, third] =
            [0, 1, 2].map(|in_flight| enqueue_with_flow_control(&mut queue, in_flight));
        assert!(queue.may_read_now(first) && !queue.may_read_now(second));
        queue.mark_oldest_fetch_answered(60);
        assert!(queue.may_read_now(second));
        queue.mark_oldest_fetch_answered(60);
        enqueue_with_flow_control(&mut queue, 3);
        assert!(
            !queue.may_read_now(third),
            "the follower has taken no answer yet"
        );
        enqueue_with_flow_control(&mut queue, 3);
        assert!(queue.may_read_now(third));
    }

    #[test]
    fn an_overfull_queue_is_within_its_limit_again_after_one_answer() {
        let mut queue = FetchQueue::default();
        for in_flight in 0..4 {
            assert!(!queue.has_too_many_fetches());
            enqueue_with_flow_control(&mut queue, in_flight);
        }
        assert!(queue.has_too_many_fetches());
        queue.mark_oldest_fetch_answered(0);
        assert!(!queue.has_too_many_fetches());
    }

    #[test]
    fn a_fetch_without_flow_control_supersedes_earlier_fetches() {
        let mut queue = FetchQueue::default();
        let [_, second] = [0, 1].map(|in_flight| enqueue_with_flow_control(&mut queue, in_flight));
        assert!(
            queue
                .poll_may_read(second, false, Waker::noop())
                .is_pending()
        );
        let plain = queue.enqueue(None);
        assert_eq!(
            queue.poll_may_read(second, false, Waker::noop()),
            Poll::Ready(false)
        );
        assert!(queue.may_read_now(plain));
    }
}
