//! One coordinator in one leader epoch, from loading its log to resigning. It models the node's
//! `coordinator::runtime`.
//!
//! This file checks that each request is answered once, and in time.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::time::Duration;

use ottla::coordinator::core::{AskId, Cx, Event};
use ottla::coordinator::{Encoded, Machine, Output, may_serve};
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::{AppendOrigin, ProducerError, Verdict};
use ottla_storage::time::MonoMillis;

use super::log::{Log, malformed};
use crate::sim::check::Violation;

/// The deadline for an answer. A request may wait for markers and then for a commit, which together
/// take less than this.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// A shard with its pending requests. A `W` identifies the sender of each request.
#[derive(Debug)]
pub(super) struct Coordinator<M, W> {
    pub(super) epoch: i32,
    /// The high watermark as far as this coordinator knows. A deposed one gets no more updates.
    pub(super) high_watermark: Offset,
    /// `None` until all that it has loaded is committed.
    pub(super) serving_since: Option<MonoMillis>,
    shard: M,
    loaded_end: Offset,
    unsent: VecDeque<Encoded>,
    pending_requests: BTreeMap<AskId, (MonoMillis, W)>,
    ask_count: u64,
}

/// A coordinator's output other than appends.
pub(super) struct Said<M: Machine, W> {
    pub(super) answers: Vec<(W, M::Response)>,
    pub(super) work: Vec<M::Work>,
}

impl<M: Machine, W: Debug> Coordinator<M, W> {
    /// Creates the coordinator on the log's current leader. It has not replayed anything yet.
    pub(super) fn new(log: &Log) -> Self {
        Self {
            epoch: log.leader_epoch,
            high_watermark: log.high_watermark(),
            serving_since: None,
            shard: M::default(),
            loaded_end: log.end(),
            unsent: VecDeque::new(),
            pending_requests: BTreeMap::new(),
            ask_count: 0,
        }
    }

    pub(super) fn replay(&mut self, bytes: &[u8]) -> Result<(), Violation> {
        let batch = BatchView::parse(bytes).map_err(malformed)?;
        self.shard.replay(&batch).map_err(malformed)
    }

    /// Gives the waiter back if the shard does not serve yet.
    pub(super) fn ask(
        &mut self,
        cx: &Cx<'_, M::Settings>,
        waiter: W,
        request: M::Request,
    ) -> Option<W> {
        if self.serving_since.is_none() {
            return Some(waiter);
        }
        self.ask_count += 1;
        let ask = AskId(self.ask_count);
        self.pending_requests.insert(ask, (cx.now, waiter));
        self.shard.handle(cx, Event::Ask(ask, request));
        None
    }

    pub(super) fn work_done(&mut self, cx: &Cx<'_, M::Settings>, work: M::Work) {
        self.shard.work_done(cx, work);
    }

    /// Whether every batch that it has decided is in the log.
    pub(super) fn is_written(&self) -> bool {
        self.unsent.is_empty()
    }

    /// Appends the next batch, if there is one, and returns the log's verdict.
    pub(super) fn append(
        &mut self,
        cx: &Cx<'_, M::Settings>,
        log: &mut Log,
    ) -> Result<Option<Result<Verdict, ProducerError>>, Violation> {
        let Some(batch) = self.unsent.pop_front() else {
            return Ok(None);
        };
        let verdict = log.append(batch.bytes, AppendOrigin::Coordinator, batch.txn)?;
        let event = match verdict {
            Ok(_) => Event::Appended(batch.id, log.end()),
            Err(error) => Event::Refused(batch.id, error),
        };
        self.shard.handle(cx, event);
        Ok(Some(verdict))
    }

    /// Follows the high watermark, handles the deadlines that are due, and closes the open batch.
    pub(super) fn work(&mut self, cx: &Cx<'_, M::Settings>) -> Result<Said<M, W>, Violation> {
        let mut said = Said {
            answers: Vec::new(),
            work: Vec::new(),
        };
        if self.serving_since.is_none() {
            if !may_serve(self.loaded_end, self.high_watermark) {
                return Ok(said);
            }
            self.serving_since = Some(cx.now);
            self.shard.start(cx);
        }
        self.shard.handle(cx, Event::Committed(self.high_watermark));
        // Tick only at a deadline, because the node's thread sleeps until then.
        if self.shard.next_deadline().is_some_and(|at| at <= cx.now) {
            self.shard.handle(cx, Event::Tick);
        }
        for output in self.shard.flush(cx).map_err(malformed)? {
            match output {
                Output::Append(batch) => self.unsent.push_back(batch),
                Output::Work(work) => said.work.push(work),
                Output::Answer(ask, response) => {
                    let Some((_, waiter)) = self.pending_requests.remove(&ask) else {
                        let text = format!("{ask:?} is answered twice, now with {response:?}");
                        return Err(Violation::new("answers", text));
                    };
                    said.answers.push((waiter, response));
                }
            }
        }
        if let Some((_, (since, waiter))) = self.pending_requests.first_key_value()
            && cx.now.since(*since) > ANSWER_WITHIN
        {
            let text = format!("{waiter:?} has had no answer since {since:?}");
            return Err(Violation::new("answers", text));
        }
        Ok(said)
    }

    /// Resigns, and returns the waiters of the pending requests.
    pub(super) fn end(self) -> impl Iterator<Item = W> {
        self.pending_requests
            .into_values()
            .map(|(_, waiter)| waiter)
    }
}
