//! The bounded queues of requests that wait for a partition's log to open, for its disk to catch
//! up, or for a handover to end. Requests keep their order.
//!
//! A request that times out in a queue is never carried out, because the client's retry would then
//! duplicate it.

use std::collections::VecDeque;

use ottla_storage::time::MonoMillis;

use super::super::combining::Limits;
use super::super::core::effect::Refusal;
use super::super::request::{Request, RequestError};
use super::{Driver, Log};

/// Requests that cannot be carried out yet.
#[derive(Debug, Default)]
pub(super) struct WaitingRequests {
    requests: VecDeque<Request>,
    bytes: usize,
    limits: Limits,
    /// A lower bound on the deadlines of the waiting requests.
    next_deadline: Option<MonoMillis>,
    /// Whether a `Resume` event is already queued.
    is_resuming: bool,
    /// Whether the oldest request waits because the log cannot roll another segment until its disk
    /// has caught up.
    is_waiting_for_disk: bool,
}

impl WaitingRequests {
    /// Whether another request may be added.
    pub(super) fn has_room(&self) -> bool {
        self.requests.len() < self.limits.request_count && self.bytes < self.limits.request_bytes
    }

    /// Queues a request, and times out the requests whose deadlines have passed. That may include
    /// the new request.
    pub(super) fn add(&mut self, now: MonoMillis, request: Request) {
        self.expire(now);
        self.push_or_time_out(now, request);
    }

    /// Puts the requests in `earlier` back at the front of the queue, because they must wait for
    /// the disk to catch up.
    pub(super) fn requeue_at_front(&mut self, now: MonoMillis, earlier: Vec<Request>) {
        self.is_waiting_for_disk = true;
        self.prepend(now, earlier);
    }

    fn prepend(&mut self, now: MonoMillis, earlier: Vec<Request>) {
        let later = std::mem::take(&mut self.requests);
        self.bytes = 0;
        for request in earlier.into_iter().chain(later) {
            self.push_or_time_out(now, request);
        }
    }

    fn push_or_time_out(&mut self, now: MonoMillis, request: Request) {
        let deadline = request.deadline();
        if deadline <= now {
            return time_out_request(request);
        }
        let next = self
            .next_deadline
            .map_or(deadline, |next| next.min(deadline));
        self.next_deadline = Some(next);
        self.bytes += request.size();
        self.requests.push_back(request);
    }

    /// Times out the requests whose deadlines have passed.
    pub(super) fn expire(&mut self, now: MonoMillis) {
        if self.next_deadline.is_none_or(|next| next > now) {
            return;
        }
        (self.bytes, self.next_deadline) = (0, None);
        for request in std::mem::take(&mut self.requests) {
            self.push_or_time_out(now, request);
        }
    }

    /// Removes and returns the oldest requests, until their total size reaches `turn_bytes`.
    ///
    /// Stops early if a request of another kind follows a produce request. If the disk is slow, the
    /// produce request may be put back into this queue, and the other request would then overtake
    /// it.
    fn take_oldest(&mut self, now: MonoMillis) -> Vec<Request> {
        self.expire(now);
        let mut turn = Vec::new();
        let mut bytes = 0;
        let is_batch = |request: &Request| matches!(request, Request::Produce(_));
        while bytes < self.limits.turn_bytes
            && let Some(request) = self
                .requests
                .pop_front_if(|next| is_batch(next) || !turn.last().is_some_and(is_batch))
        {
            // An empty request counts as one byte, so that `turn_bytes` also limits the number of
            // requests.
            bytes += request.size().max(1);
            self.bytes -= request.size();
            turn.push(request);
        }
        turn
    }
}

impl Driver {
    /// Whether a request has to wait for a handover. The leader could not answer it after the
    /// change, and its retry would repeat it.
    pub(super) fn must_hold(&self, now: MonoMillis, request: &Request) -> bool {
        (self.held.is_some() || self.core.is_draining(now)) && request.is_repeated_by_retry()
    }

    /// Lets the held writes proceed once the leader has changed, or has stopped waiting for that.
    pub(super) fn release_held_writes(&mut self, now: MonoMillis) {
        if let Some(held) = self.held.take_if(|_| !self.core.is_draining(now)) {
            self.waiting.prepend(now, held.requests.into());
        }
    }

    /// Refuses the requests that have not been started, because this broker no longer leads. They
    /// must not wait for the log, whose disk may hang.
    pub(super) fn refuse_waiting_requests(&mut self) {
        let held = self.held.take().map_or_default(|it| it.requests);
        let waiting = std::mem::take(&mut self.waiting.requests);
        self.waiting.bytes = 0;
        self.waiting.is_waiting_for_disk = false;
        for request in held.into_iter().chain(waiting) {
            let refusal = RequestError::NotLeaderBeforeAppend;
            request.into_result_destination().tell(Err(refusal));
        }
    }

    /// Whether writes wait, before or after their append. A log that is being recovered is reported
    /// as such instead.
    pub(super) fn has_waiting_writes(&self) -> bool {
        let is_queued = !self.waiting.requests.is_empty() && !matches!(self.log, Log::Recovering);
        is_queued || self.core.has_waiting_writes()
    }

    pub(super) fn publish_write_progress(&self, now: MonoMillis) {
        let waiting_at = self.has_waiting_writes().then(|| {
            self.core
                .high_watermark()
                .unwrap_or(self.opened_high_watermark)
        });
        self.published.progress.note(now, waiting_at);
    }

    /// Whether a new request has to wait, either for the log or behind earlier requests.
    pub(super) fn new_request_must_wait(&self) -> bool {
        self.log.blocks_requests() || !self.waiting.requests.is_empty()
    }

    /// Whether the waiting requests cannot be processed yet. Only a leader holds requests back for
    /// a slow disk. Any other replica is going to refuse them, and can do so at once.
    fn is_queue_blocked(&self) -> bool {
        match &self.log {
            Log::Open(log) => {
                self.waiting.is_waiting_for_disk && self.is_leader() && log.is_backlogged()
            }
            log => log.blocks_requests(),
        }
    }

    /// Queues a `Resume` event if the waiting requests can now proceed. The requests do not run at
    /// once, because the current thread may be the I/O thread that opened the log, which has other
    /// partitions to serve.
    pub(super) fn queue_resume_if_unblocked(&mut self) {
        let is_due = !self.waiting.requests.is_empty() && !self.is_queue_blocked();
        if is_due
            && !self.waiting.is_resuming
            && let Some(replica) = self.replica.upgrade()
        {
            self.waiting.is_resuming = true;
            replica.queue_resume_event();
        }
    }

    pub(super) fn resume_waiting_requests(&mut self, now: MonoMillis) {
        self.waiting.is_resuming = false;
        if self.waiting.requests.iter().any(Request::is_produce) {
            self.create_log_if_leader(now);
        }
        if self.is_queue_blocked() {
            return;
        }
        self.waiting.is_waiting_for_disk = false;
        for request in self.waiting.take_oldest(now) {
            self.start_request(now, request);
        }
    }
}

fn time_out_request(request: Request) {
    request
        .into_result_destination()
        .tell(Err(Refusal::TimedOut.into()));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_platform::sync::Mutex;

    use super::*;
    use crate::request::{AskedBy, Asker, DeleteRecords, Done, RequestError};

    /// Records the index (`AskedBy::part`) of each answered request, in order.
    #[derive(Debug, Default)]
    struct AnswerRecorder(Mutex<Vec<usize>>);

    impl Asker for AnswerRecorder {
        fn decided(&self, part: usize, outcome: Result<Done, RequestError>) {
            assert!(outcome.is_err());
            self.0.lock().push(part);
        }
    }

    fn at_millis(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    fn delete_records_request(told: &Arc<AnswerRecorder>, part: usize, deadline: u64) -> Request {
        let asker = told.clone();
        Request::DeleteRecords(DeleteRecords {
            before: None,
            deadline: at_millis(deadline),
            by: AskedBy { asker, part },
        })
    }

    #[test]
    fn waiting_requests_keep_their_order_and_time_out_at_their_deadlines() {
        let told = Arc::new(AnswerRecorder::default());
        let mut waiting = WaitingRequests::default();
        for (part, deadline) in [(0, 50), (1, 10), (2, 40), (3, 60)] {
            waiting.add(at_millis(0), delete_records_request(&told, part, deadline));
        }
        waiting.expire(at_millis(9));
        assert!(told.0.lock().is_empty());
        waiting.expire(at_millis(10));
        waiting.add(at_millis(45), delete_records_request(&told, 4, 45));
        assert_eq!(*told.0.lock(), [1, 2, 4]);
        let left = waiting.take_oldest(at_millis(45)).into_iter();
        let left = left.map(|request| request.into_result_destination().part);
        assert_eq!(left.collect::<Vec<_>>(), [0, 3]);
    }

    #[test]
    fn the_queue_is_bounded_by_request_count() {
        let told = Arc::new(AnswerRecorder::default());
        let mut waiting = WaitingRequests::default();
        for part in 0..Limits::default().request_count {
            assert!(waiting.has_room());
            waiting.add(at_millis(0), delete_records_request(&told, part, 10));
        }
        assert!(!waiting.has_room());
        waiting.expire(at_millis(10));
        assert!(waiting.has_room());
    }

    #[test]
    fn a_request_is_not_resumed_after_its_deadline() {
        let told = Arc::new(AnswerRecorder::default());
        let mut waiting = WaitingRequests::default();
        waiting.add(at_millis(0), delete_records_request(&told, 0, 10));
        waiting.add(at_millis(0), delete_records_request(&told, 1, 11));
        assert_eq!(waiting.take_oldest(at_millis(10)).len(), 1);
        assert_eq!(*told.0.lock(), [0]);
    }
}
