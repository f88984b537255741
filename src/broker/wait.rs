//! A request whose parts are decided by several partitions, each in its own time.
//!
//! The parts are counted in before they are submitted, so nobody sees "all decided" too early; an
//! answer that comes after the request has given up finds nothing to change.

use std::sync::Arc;
use std::task::Poll;

use ottla_platform::sync::Mutex;
use ottla_replica::Replica;
use ottla_replica::request::{AskedBy, Asker, Done, Refusal, RequestError};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_telemetry::holdings::Holder;

use super::context::Context;
use super::purgatory::WakeCell;

/// How one part ended.
pub(crate) type Outcome = Result<Done, RequestError>;

/// What the parts of a request have come to.
#[derive(Debug)]
pub(crate) struct Wait {
    state: Mutex<State>,
    waker: WakeCell,
    holder: Option<Holder>,
}

#[derive(Debug)]
struct State {
    undecided: usize,
    outcomes: Vec<Option<Outcome>>,
}

impl Wait {
    /// No part is asked yet.
    pub(crate) fn new(part_count: usize) -> Arc<Self> {
        Self::of_client(part_count, None)
    }

    /// For a request whose new producer ids count for `holder`.
    pub(crate) fn of_client(part_count: usize, holder: Option<Holder>) -> Arc<Self> {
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

    /// Counts one more part to wait for, and returns what its partition reports to.
    pub(crate) fn ask(self: &Arc<Self>, part: usize) -> AskedBy {
        self.state.lock().undecided += 1;
        AskedBy {
            asker: self.clone(),
            part,
        }
    }

    pub(crate) fn is_decided(&self) -> bool {
        self.state.lock().undecided == 0
    }

    /// The outcomes; a part that was asked and is not decided has timed out.
    pub(crate) fn take(&self) -> Vec<Option<Outcome>> {
        std::mem::take(&mut self.state.lock().outcomes)
    }

    /// Waits until all parts are decided, or `deadline`. `replica` finds a part's partition.
    pub(crate) async fn until<'r>(
        &self,
        cx: &Context,
        deadline: MonoMillis,
        replica: impl Fn(usize) -> Option<&'r Arc<Replica>>,
    ) {
        if self.is_decided_until(cx, deadline).await {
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
        // The partitions have the same deadline, so this settles them, unless a disk holds them up.
        open.into_iter()
            .filter_map(replica)
            .for_each(|replica| replica.tick());
    }

    /// Waits until all parts are decided, however long that takes.
    pub(crate) async fn all_decided(&self) {
        std::future::poll_fn(|task| {
            self.waker.set(task.waker());
            if self.is_decided() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    async fn is_decided_until(&self, cx: &Context, deadline: MonoMillis) -> bool {
        let mut timer = None;
        std::future::poll_fn(|task| {
            self.waker.set(task.waker());
            if self.is_decided() {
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

impl Asker for Wait {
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

/// The outcome of a part that was asked.
pub(crate) fn outcome_or_timeout(outcome: Option<Outcome>) -> Outcome {
    outcome.unwrap_or(Err(RequestError::Refused(Refusal::TimedOut)))
}
