//! The combining lock that gives a partition a single writer without giving it a thread.
//!
//! A thread adds its event to a queue and then tries to take the lock. If it succeeds, it processes
//! the queued events of all threads, in groups called *turns*. A dedicated thread would have to be
//! woken for each event, which takes far longer than taking a free lock.
//!
//! An event is either a client's *request* or a *completion*. A completion reports the result of
//! work that the writer started, or an outside decision such as a metadata change.
//!
//! - Only the holder of the lock removes events, so there is one logical writer, which processes
//!   them in queue order.
//! - A submitter that finds the lock taken returns without waiting. This can happen just after the
//!   holder has found the queue empty. To avoid leaving that event unprocessed, the holder checks
//!   the queue again *after* releasing the lock.
//! - Completions overtake requests, and are processed even while the writer accepts no requests.
//!   The queue limits the count and the bytes of requests, but does not limit completions.
//! - A thread that must not be delayed can limit its number of turns. It must then pass the
//!   remaining work to another thread.
//! - The lock is never held across an await. Only `run_completions_blocking` blocks on the lock,
//!   for callers that need an event's result.
//!
//! This file imports nothing from the crate, because the loom tests compile it on its own.

use std::collections::VecDeque;
use std::task::{Poll, Waker};

#[cfg(loom)]
use loom::sync::{Mutex, MutexGuard};
#[cfg(not(loom))]
use std::sync::{Mutex, MutexGuard};

/// The size limits of a partition's request queue, and of one turn (a group of events that are
/// processed together).
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of queued requests.
    pub request_count: usize,
    /// The maximum total size of the queued requests. An empty queue accepts a request of any size.
    pub request_bytes: usize,
    /// The maximum total size of the requests in one call of `Writer::turn`. The first request may
    /// exceed the limit on its own.
    pub turn_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_count: 1024,
            request_bytes: 16 << 20,
            turn_bytes: 1 << 20,
        }
    }
}

/// Processes the queued events. A writer is used only by the thread that holds the combining lock.
pub trait Writer<E> {
    /// Whether the writer currently accepts clients' requests among the events passed to `turn`. An
    /// implementation must not change its answer outside of `turn`.
    fn accepts_requests(&self) -> bool;

    /// Processes `events` in order, and leaves the vector empty. One such call is a *turn*.
    fn turn(&mut self, events: &mut Vec<E>);
}

/// A bounded queue of events, together with the writer that processes the events. Any thread that
/// takes the lock runs the writer.
#[derive(Debug)]
pub struct Combining<E, W> {
    limits: Limits,
    queue: Mutex<Queue<E>>,
    writer: TryLock<WriterState<E, W>>,
}

#[derive(Debug)]
struct WriterState<E, W> {
    writer: W,
    /// The buffer that is passed to `Writer::turn`. It is a field so that its allocation is reused.
    events: Vec<E>,
}

#[derive(Debug)]
struct Queue<E> {
    completions: VecDeque<E>,
    requests: VecDeque<(usize, E)>,
    bytes: usize,
    /// The wakers of submitters that found the queue full.
    waiting: Vec<Waker>,
}

impl<E> Queue<E> {
    fn has_room(&self, size: usize, limits: &Limits) -> bool {
        self.requests.is_empty()
            || (self.requests.len() < limits.request_count
                && self.bytes.saturating_add(size) <= limits.request_bytes)
    }

    fn push_request(&mut self, size: usize, event: E) {
        self.bytes = self.bytes.saturating_add(size);
        self.requests.push_back((size, event));
    }

    fn pop_turn(&mut self, requests_too: bool, turn_bytes: usize, turn: &mut Vec<E>) {
        if turn.capacity() == 0 {
            turn.reserve_exact(self.completions.len());
        }
        turn.extend(self.completions.drain(..));
        if !requests_too {
            return;
        }
        let mut taken: usize = 0;
        while let Some((size, _)) = self.requests.front() {
            if taken > 0 && taken.saturating_add(*size) > turn_bytes {
                break;
            }
            if let Some((size, event)) = self.requests.pop_front() {
                self.bytes = self.bytes.saturating_sub(size);
                // An empty request counts as one byte, so that `turn_bytes` also limits the number
                // of empty requests.
                taken = taken.saturating_add(size.max(1));
                turn.push(event);
            }
        }
    }
}

impl<E, W: Writer<E>> Combining<E, W> {
    /// Creates an empty queue whose events `writer` will process.
    pub fn new(limits: Limits, writer: W) -> Self {
        Self {
            limits,
            queue: Mutex::new(Queue {
                // Allocate little, because most partitions are idle and queue only one event at a
                // time.
                completions: VecDeque::with_capacity(1),
                requests: VecDeque::new(),
                bytes: 0,
                waiting: Vec::new(),
            }),
            writer: TryLock::new(WriterState {
                writer,
                events: Vec::new(),
            }),
        }
    }

    /// Queues a request of `size` bytes. Call `run` afterwards.
    ///
    /// # Errors
    /// Returns the request if the queue is full.
    pub fn submit(&self, size: usize, event: E) -> Result<(), E> {
        let mut queue = lock(&self.queue);
        if !queue.has_room(size, &self.limits) {
            return Err(event);
        }
        queue.push_request(size, event);
        Ok(())
    }

    /// Queues the request in `event`. If the queue is full, returns `Pending` and wakes `waker`
    /// when there may be room.
    ///
    /// After `Ready`, `event` is `None`. Call `run` afterwards.
    pub fn poll_submit(&self, size: usize, event: &mut Option<E>, waker: &Waker) -> Poll<()> {
        let mut queue = lock(&self.queue);
        if !queue.has_room(size, &self.limits) {
            if !queue.waiting.iter().any(|waiting| waiting.will_wake(waker)) {
                queue.waiting.push(waker.clone());
            }
            return Poll::Pending;
        }
        if let Some(event) = event.take() {
            queue.push_request(size, event);
        }
        Poll::Ready(())
    }

    /// Queues a completion, which is any event other than a client's request. It is never refused,
    /// and overtakes the queued requests.
    pub fn complete(&self, event: E) {
        lock(&self.queue).completions.push_back(event);
    }

    /// Processes events until the queue is empty, or holds only requests that the writer does not
    /// accept yet. Returns at once if another thread holds the lock.
    pub fn run(&self) {
        while self.try_run_turns(true, usize::MAX) {}
    }

    /// Like `run`, but processes at most `turn_count` turns. Returns `true` if it stopped with work
    /// left. The caller must then arrange for some thread to process the rest.
    #[must_use]
    pub fn run_for(&self, turn_count: usize) -> bool {
        self.try_run_turns(true, turn_count)
    }

    /// Processes the queued *completions*, which are all events except clients' requests. Does
    /// nothing if another thread holds the lock. Returns `true` if the caller must arrange for a
    /// thread to process the remaining events.
    #[must_use]
    pub fn run_completions(&self) -> bool {
        self.try_run_turns(false, 1)
    }

    /// Like [`Self::run_completions`], but waits for the lock. When it returns, every event that
    /// was queued before the call has been processed, except for clients' requests.
    #[cfg(not(loom))]
    #[must_use]
    pub(crate) fn run_completions_blocking(&self) -> bool {
        self.run_turns(lock(&self.writer.0), false, 1)
    }

    fn try_run_turns(&self, requests_too: bool, turn_count: usize) -> bool {
        let locked = self.writer.try_lock();
        locked.is_some_and(|locked| self.run_turns(locked, requests_too, turn_count))
    }

    /// Runs at most `turn_count` turns, and releases the lock. Returns whether work remains.
    fn run_turns(
        &self,
        mut locked: impl std::ops::DerefMut<Target = WriterState<E, W>>,
        requests_too: bool,
        turn_count: usize,
    ) -> bool {
        let WriterState { writer, events } = &mut *locked;
        for _ in 0..turn_count {
            let waiting = self.take_turn(requests_too && writer.accepts_requests(), events);
            waiting.into_iter().for_each(Waker::wake);
            if events.is_empty() {
                break;
            }
            writer.turn(events);
            events.clear();
        }
        let accepts_requests = writer.accepts_requests();
        drop(locked);
        self.has_work(accepts_requests)
    }

    /// Moves the events of one turn into `turn`. Returns the wakers of the submitters that may now
    /// find room.
    fn take_turn(&self, requests_too: bool, turn: &mut Vec<E>) -> Vec<Waker> {
        let mut queue = lock(&self.queue);
        queue.pop_turn(requests_too, self.limits.turn_bytes, turn);
        if turn.is_empty() {
            Vec::new()
        } else {
            std::mem::take(&mut queue.waiting)
        }
    }

    fn has_work(&self, requests_too: bool) -> bool {
        let queue = lock(&self.queue);
        !queue.completions.is_empty() || (requests_too && !queue.requests.is_empty())
    }
}

// A poisoned lock needs no recovery: another thread has panicked, and that ends the process
// (decision 0021).
#[cfg_attr(
    not(loom),
    expect(clippy::expect_used, reason = "a panicked turn ends the process")
)]
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a turn panicked")
}

/// The lock that protects the writer. It is a type of its own so that the loom tests can replace
/// it.
#[cfg(not(loom))]
#[derive(Debug)]
struct TryLock<T>(Mutex<T>);

#[cfg(not(loom))]
impl<T> TryLock<T> {
    fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(std::sync::TryLockError::WouldBlock) => None,
            Err(std::sync::TryLockError::Poisoned(_)) => Some(lock(&self.0)),
        }
    }
}

#[cfg(loom)]
use model::TryLock;

/// A version of the lock for loom tests, built on an explicit atomic flag. An event could be missed
/// if it is submitted after the lock's holder last checks the queue but before it unlocks. The
/// tests must reach that case, but with loom's own mutex, loom never switches threads at that
/// point.
#[cfg(loom)]
mod model {
    use super::lock;
    use loom::sync::atomic::{AtomicBool, Ordering};
    use loom::sync::{Mutex, MutexGuard};
    use std::ops::{Deref, DerefMut};

    #[derive(Debug)]
    pub(super) struct TryLock<T> {
        taken: AtomicBool,
        value: Mutex<T>,
    }

    impl<T> TryLock<T> {
        pub(super) fn new(value: T) -> Self {
            Self {
                taken: AtomicBool::new(false),
                value: Mutex::new(value),
            }
        }

        pub(super) fn try_lock(&self) -> Option<Guard<'_, T>> {
            self.taken
                .compare_exchange(false, true, Ordering::AcqRel, Ordering::Acquire)
                .ok()?;
            Some(Guard {
                lock: self,
                value: Some(lock(&self.value)),
            })
        }
    }

    pub(super) struct Guard<'a, T> {
        lock: &'a TryLock<T>,
        value: Option<MutexGuard<'a, T>>,
    }

    impl<T> Deref for Guard<'_, T> {
        type Target = T;

        fn deref(&self) -> &T {
            self.value.as_deref().expect("held until dropped")
        }
    }

    impl<T> DerefMut for Guard<'_, T> {
        fn deref_mut(&mut self) -> &mut T {
            self.value.as_deref_mut().expect("held until dropped")
        }
    }

    impl<T> Drop for Guard<'_, T> {
        fn drop(&mut self) {
            self.value = None;
            self.lock.taken.store(false, Ordering::Release);
        }
    }
}

#[cfg(not(loom))]
#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct RecordingWriter {
        closed: bool,
        turns: Vec<Vec<u32>>,
    }

    impl Writer<u32> for RecordingWriter {
        fn accepts_requests(&self) -> bool {
            !self.closed
        }

        fn turn(&mut self, events: &mut Vec<u32>) {
            // The event 1000 makes the writer accept requests.
            if events.contains(&1000) {
                self.closed = false;
            }
            self.turns.push(std::mem::take(events));
        }
    }

    fn queue_with_small_limits(closed: bool) -> Combining<u32, RecordingWriter> {
        let limits = Limits {
            request_count: 3,
            request_bytes: 100,
            turn_bytes: 60,
        };
        Combining::new(
            limits,
            RecordingWriter {
                closed,
                turns: Vec::new(),
            },
        )
    }

    fn recorded_turns(combining: &Combining<u32, RecordingWriter>) -> Vec<Vec<u32>> {
        combining.writer.try_lock().unwrap().writer.turns.clone()
    }

    #[test]
    fn requests_are_grouped_in_order_up_to_the_byte_limit() {
        let combining = queue_with_small_limits(false);
        for (size, event) in [(40, 1), (20, 2), (10, 3)] {
            combining.submit(size, event).unwrap();
        }
        combining.run();
        assert_eq!(recorded_turns(&combining), [vec![1, 2], vec![3]]);
    }

    #[test]
    fn a_full_queue_rejects_requests_until_it_is_drained() {
        let combining = queue_with_small_limits(false);
        for event in 1..=3 {
            combining.submit(1, event).unwrap();
        }
        assert_eq!(combining.submit(1, 4), Err(4));
        let waker = Waker::noop();
        let mut event = Some(4);
        assert!(combining.poll_submit(1, &mut event, waker).is_pending());
        combining.run();
        assert!(combining.poll_submit(1, &mut event, waker).is_ready());
        combining.run();
        assert_eq!(recorded_turns(&combining), [vec![1, 2, 3], vec![4]]);
    }

    #[test]
    fn an_empty_queue_accepts_a_request_above_the_byte_limit() {
        let combining = queue_with_small_limits(false);
        combining.submit(1000, 1).unwrap();
        assert_eq!(combining.submit(1, 2), Err(2));
        combining.run();
        assert_eq!(recorded_turns(&combining), [vec![1]]);
    }

    #[test]
    fn a_run_with_limited_writer_calls_reports_whether_events_remain() {
        let combining = queue_with_small_limits(false);
        combining.submit(40, 1).unwrap();
        combining.submit(40, 2).unwrap();
        combining.complete(7);
        assert!(combining.run_completions());
        assert_eq!(recorded_turns(&combining), [vec![7]]);
        assert!(combining.run_for(1));
        assert_eq!(recorded_turns(&combining), [vec![7], vec![1]]);
        assert!(!combining.run_for(1));
        assert_eq!(recorded_turns(&combining), [vec![7], vec![1], vec![2]]);
    }

    #[test]
    fn completions_are_processed_while_the_writer_accepts_no_requests() {
        let combining = queue_with_small_limits(true);
        combining.submit(1, 1).unwrap();
        combining.run();
        assert!(recorded_turns(&combining).is_empty());
        combining.complete(7);
        combining.run();
        combining.complete(1000);
        combining.run();
        assert_eq!(recorded_turns(&combining), [vec![7], vec![1000], vec![1]]);
    }
}
