//! Collects the results of a request to several partitions. The request has one *part* per
//! partition, and the parts complete independently.
//!
//! Each part is counted before it is submitted, so the request never appears complete too early. A
//! result that arrives after the request has timed out is ignored.

use std::sync::Arc;
use std::task::Poll;

use ottla_platform::sync::Mutex;
use ottla_replica::Replica;
use ottla_replica::request::{AskedBy, Asker, Done, Refusal, RequestError};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_telemetry::holdings::Holder;

use super::context::Context;
use crate::threads::purgatory::WakeCell;

/// A request's result for one partition.
pub(crate) type Outcome = Result<Done, RequestError>;

/// A request's results for each of its partitions (its *parts*), and the waker of the task that
/// waits for these results.
#[derive(Debug)]
pub(crate) struct PendingResults {
    state: Mutex<State>,
    waker: WakeCell,
    holder: Option<Holder>,
}

#[derive(Debug)]
struct State {
    undecided: usize,
    outcomes: Vec<Option<Outcome>>,
}

impl PendingResults {
    /// Creates `part_count` empty result slots, one per partition. The request waits only for the
    /// slots that are then passed to `register_pending_result`.
    pub(crate) fn new(part_count: usize) -> Arc<Self> {
        Self::with_memory_account(part_count, None)
    }

    /// Like `new`, but the memory for any new producer ids in the request counts against the limits
    /// of the client `holder`.
    pub(crate) fn with_memory_account(part_count: usize, holder: Option<Holder>) -> Arc<Self> {
        let outcomes = (0..part_count).map(|_| None).collect();
        let state = Mutex::new(State {
            undecided: 0,
            outcomes,
        });
        Arc::new(Self {
            state,
            waker: WakeCell::default(),
            holder,
        })
    }

    /// Counts one more pending result. Returns the handle through which a replica stores that
    /// result in slot number `part`.
    pub(crate) fn register_pending_result(self: &Arc<Self>, part: usize) -> AskedBy {
        self.state.lock().undecided += 1;
        AskedBy {
            asker: self.clone(),
            part,
        }
    }

    pub(crate) fn has_all_results(&self) -> bool {
        self.state.lock().undecided == 0
    }

    /// Takes the results. `None` means that the partition has not answered, or was never asked.
    pub(crate) fn take_results(&self) -> Vec<Option<Outcome>> {
        std::mem::take(&mut self.state.lock().outcomes)
    }

    /// Waits until no result is pending, or until `deadline`. `replica` maps the index of a result
    /// slot to the replica that fills it.
    pub(crate) async fn await_results_until<'r>(
        &self,
        cx: &Context,
        deadline: MonoMillis,
        replica: impl Fn(usize) -> Option<&'r Arc<Replica>>,
    ) {
        if self.wait_for_all_or_deadline(cx, deadline).await {
            return;
        }
        let open: Vec<_> = {
            let state = self.state.lock();
            let open = state
                .outcomes
                .iter()
                .enumerate()
                .filter(|(_, outcome)| outcome.is_none());
            open.map(|(part, _)| part).collect()
        };
        // The deadline has passed. Tick each replica that has not answered, so that it checks its
        // timeouts. It was given the same deadline, so it now times out the request, unless it is
        // blocked on a disk.
        open.into_iter()
            .filter_map(replica)
            .for_each(|replica| replica.tick());
    }

    /// Waits, without a timeout, until no result is pending.
    pub(crate) async fn await_all_results(&self) {
        std::future::poll_fn(|task| {
            self.waker.register_waker(task.waker());
            if self.has_all_results() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    async fn wait_for_all_or_deadline(&self, cx: &Context, deadline: MonoMillis) -> bool {
        let mut timer = None;
        std::future::poll_fn(|task| {
            self.waker.register_waker(task.waker());
            if self.has_all_results() {
                return Poll::Ready(true);
            }
            if clock::mono() >= deadline {
                return Poll::Ready(false);
            }
            timer.get_or_insert_with(|| cx.core.timer(deadline, task.waker().clone()));
            Poll::Pending
        })
        .await
    }
}

impl Asker for PendingResults {
    fn holder(&self) -> Option<&Holder> {
        self.holder.as_ref()
    }

    fn decided(&self, part: usize, outcome: Outcome) {
        let is_last = {
            let mut state = self.state.lock();
            if let Some(slot) = state.outcomes.get_mut(part) {
                *slot = Some(outcome);
                state.undecided -= 1;
            }
            state.undecided == 0
        };
        if is_last {
            self.waker.wake();
        }
    }
}

/// Turns a missing result into a timeout error.
pub(crate) fn outcome_or_timeout(outcome: Option<Outcome>) -> Outcome {
    outcome.unwrap_or(Err(RequestError::Refused(Refusal::TimedOut)))
}
