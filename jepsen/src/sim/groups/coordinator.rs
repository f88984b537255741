//! One coordinator, from loading its log to resigning. It models the node's
//! `coordinator::partition`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla::coordinator::group::effects::Cx;
use ottla::coordinator::group::error::GroupError;
use ottla::coordinator::group::request::{AskId, Request, Response};
use ottla::coordinator::group::shard::{Action, BatchId, Event, Shard};
use ottla::coordinator::may_serve;
use ottla_storage::time::MonoMillis;

use super::clean::{self, Left};
use super::log::{Batch, Log};
use crate::rng::Rng;
use crate::sim::check::Violation;

/// The pause between discarding a shard and loading it again.
const BROKEN_MILLIS: u64 = 100;

#[derive(Debug)]
enum State {
    /// The log has been loaded, but not all of it is known to be committed.
    Settling(Box<Shard>),
    Serving(Box<Shard>),
    /// The coordinator serves no requests until this time, and then loads the log again.
    Broken(MonoMillis),
}

/// A coordinator, its log, and its pending requests.
#[derive(Debug)]
pub(super) struct Coordinator {
    /// The coordinator's number. Each successor has a higher one.
    pub(super) life: u64,
    pub(super) log: Log,
    /// How many batches are committed, as far as it knows.
    pub(super) committed: usize,
    /// Decides how its log has been cleaned at each load.
    rng: Rng,
    state: State,
    queue: VecDeque<(BatchId, Arc<Batch>)>,
    /// The pending requests, each with the response that would refuse it.
    pending_requests: BTreeMap<AskId, Response>,
    actions: Vec<Action>,
    /// The answers that the world has not collected yet.
    pub(super) answers: Vec<(AskId, Response)>,
    /// The batches that it decided to write, until the world collects them.
    pub(super) decided: Vec<Arc<Batch>>,
    /// For each load, the numbers of records and of tombstones that cleaning had removed, until the
    /// world collects them.
    pub(super) loads: Vec<(usize, usize)>,
}

impl Coordinator {
    pub(super) fn new(life: u64, log: Log, committed: usize, rng: Rng) -> Self {
        let mut coordinator = Self {
            life,
            committed,
            rng,
            state: State::Broken(MonoMillis::ZERO),
            queue: VecDeque::new(),
            pending_requests: BTreeMap::new(),
            actions: Vec::new(),
            answers: Vec::new(),
            decided: Vec::new(),
            loads: Vec::new(),
            log,
        };
        coordinator.load();
        coordinator
    }

    /// Loads the log, as a cleaner may have left it.
    fn load(&mut self) {
        let left = clean::any(&self.log, self.committed, &mut self.rng);
        self.loads.push((left.gone, left.tombstones_gone));
        self.state = State::Settling(Box::new(replayed(&left)));
    }

    pub(super) fn shard(&self) -> Option<&Shard> {
        match &self.state {
            State::Serving(shard) => Some(shard),
            _ => None,
        }
    }

    pub(super) fn is_waited_for(&self) -> bool {
        !self.pending_requests.is_empty()
    }

    /// Whether this request is pending at this coordinator.
    pub(super) fn is_pending(&self, ask: AskId) -> bool {
        self.pending_requests.contains_key(&ask)
    }

    /// Whether the coordinator is serving and has appended every batch that it decided.
    pub(super) fn is_written(&self) -> bool {
        self.queue.is_empty() && self.shard().is_some()
    }

    pub(super) fn ask(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        request: Request,
    ) -> Result<(), Violation> {
        let error = match &mut self.state {
            State::Serving(shard) => {
                let refused = request.refused(GroupError::NotCoordinator);
                self.pending_requests.insert(ask, refused);
                shard.handle(cx, Event::Ask(ask, request), &mut self.actions);
                return self.act(cx);
            }
            State::Settling(_) => GroupError::LoadInProgress,
            State::Broken(_) => GroupError::NotAvailable,
        };
        self.answers.push((ask, request.refused(error)));
        Ok(())
    }

    pub(super) fn event(&mut self, cx: &Cx<'_>, event: Event) -> Result<(), Violation> {
        if let State::Serving(shard) = &mut self.state {
            shard.handle(cx, event, &mut self.actions);
        }
        self.act(cx)
    }

    /// Handles everything that is due, and checks that nothing is due afterwards.
    pub(super) fn tick(&mut self, cx: &Cx<'_>) -> Result<(), Violation> {
        if let State::Broken(until) = self.state
            && until <= cx.now
        {
            self.load();
        }
        let end = self.log.end(self.log.len());
        if let State::Settling(_) = &self.state
            && may_serve(end, self.log.end(self.committed))
            && let State::Settling(mut shard) =
                std::mem::replace(&mut self.state, State::Broken(cx.now))
        {
            shard.start(cx, &mut self.actions);
            self.state = State::Serving(shard);
        }
        self.event(cx, Event::Tick)?;
        let due = self.shard().and_then(Shard::next_deadline);
        if let Some(due) = due.filter(|due| *due <= cx.now) {
            let text = format!("after a tick at {:?} something is due at {due:?}", cx.now);
            return Err(Violation::new("deadlines", text));
        }
        Ok(())
    }

    pub(super) fn flush(&mut self, cx: &Cx<'_>) -> Result<(), Violation> {
        if let State::Serving(shard) = &mut self.state {
            shard.flush(&mut self.actions);
        }
        self.act(cx)
    }

    /// Appends the next queued batch to the log. Returns whether there was one.
    pub(super) fn append(&mut self, cx: &Cx<'_>) -> Result<bool, Violation> {
        let Some((id, batch)) = self.queue.pop_front() else {
            return Ok(false);
        };
        let end = self.log.push(batch);
        self.event(cx, Event::Appended(id, end))?;
        Ok(true)
    }

    /// Makes the queued appends fail, so that the groups are reloaded from the log. Returns whether
    /// any append was queued.
    pub(super) fn refuse_appends(&mut self, now: MonoMillis) -> bool {
        if self.queue.is_empty() {
            return false;
        }
        self.unload(&GroupError::NotAvailable);
        let until = now.as_millis() + BROKEN_MILLIS;
        self.state = State::Broken(MonoMillis::from_millis(until));
        true
    }

    /// Batches up to `count` are committed.
    pub(super) fn commit(&mut self, cx: &Cx<'_>, count: usize) -> Result<(), Violation> {
        self.committed = count;
        self.event(cx, Event::Committed(self.log.end(count)))
    }

    /// Resigns, and refuses all pending requests.
    pub(super) fn end(&mut self) {
        self.unload(&GroupError::NotCoordinator);
        self.state = State::Broken(MonoMillis::MAX);
    }

    fn unload(&mut self, error: &GroupError) {
        self.queue.clear();
        self.actions.clear();
        for (ask, response) in std::mem::take(&mut self.pending_requests) {
            self.answers.push((ask, response.refused(error.clone())));
        }
    }

    fn act(&mut self, cx: &Cx<'_>) -> Result<(), Violation> {
        for action in std::mem::take(&mut self.actions) {
            match action {
                Action::Append(id, records) => {
                    let batch = Arc::new(Batch::new(records, cx.wall)?);
                    self.decided.push(batch.clone());
                    self.queue.push_back((id, batch));
                }
                Action::AppendInTransaction(..) | Action::AppendMarker(..) => {
                    return Err(Violation::new(
                        "answers",
                        format!("{action:?} without a transaction"),
                    ));
                }
                Action::Note(..) => {}
                Action::Answer(ask, response) => {
                    if self.pending_requests.remove(&ask).is_none() {
                        let text = format!("{ask:?} is answered twice, now with {response:?}");
                        return Err(Violation::new("answers", text));
                    }
                    self.answers.push((ask, response));
                }
            }
        }
        Ok(())
    }
}

/// Builds a shard by replaying a log.
pub(super) fn replayed(log: &Left<'_>) -> Shard {
    let mut shard = Shard::default();
    for (record, at) in &log.records {
        shard.replay((*record).clone(), *at);
    }
    shard
}
