//! Runs tasks in simulated time, and records what they did. The order in which they run depends
//! only on the seed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::plan::KINDS;
use crate::rng::Rng;
use crate::sim::Counts;
use crate::sim::check::Violation;
use crate::sim::simulated::Outcome;
use crate::sim::trace::Trace;

pub(super) struct Executor {
    now: Cell<i64>,
    pub(super) rng: RefCell<Rng>,
    /// The percentage of the calls that meet a fault.
    pub(super) faults: Cell<u64>,
    timers: RefCell<BTreeMap<i64, Vec<oneshot::Sender<()>>>>,
    tasks: RefCell<Vec<Task>>,
    trace: RefCell<Trace>,
    outcome: RefCell<Outcome>,
    is_told: bool,
}

/// The owner of a task. A request in flight outlives the node that sent it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Leader(usize),
    Job(usize),
    Network,
}

struct Task {
    owner: Owner,
    woken: Arc<Woken>,
    work: LocalBoxFuture<'static, ()>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Executor {
    pub(super) fn new(is_told: bool) -> Self {
        let outcome = Outcome {
            violation: None,
            counts: Counts::of_kinds(KINDS),
            acts: 0,
            steps: 0,
            hash: 0,
            story: Vec::new(),
        };
        Self {
            now: Cell::new(0),
            rng: Rng::new(0).into(),
            faults: Cell::new(0),
            timers: RefCell::default(),
            tasks: RefCell::default(),
            trace: RefCell::default(),
            outcome: outcome.into(),
            is_told,
        }
    }

    /// The time in milliseconds.
    pub(super) fn now(&self) -> i64 {
        self.now.get()
    }

    pub(super) fn below(&self, end: i64) -> i64 {
        self.rng
            .borrow_mut()
            .below(end.max(0).unsigned_abs())
            .cast_signed()
    }

    pub(super) fn index(&self, end: usize) -> usize {
        self.rng.borrow_mut().index(end)
    }

    /// Whether this fault happens now. A call can meet about five kinds.
    pub(super) fn fault(&self, kind: &'static str) -> bool {
        let happens = self.rng.borrow_mut().below(500) < self.faults.get();
        self.count_if(happens, kind);
        happens
    }

    pub(super) async fn sleep(&self, millis: i64) {
        let (ring, rung) = oneshot::channel();
        self.timers
            .borrow_mut()
            .entry(self.now() + millis)
            .or_default()
            .push(ring);
        let _ = rung.await;
    }

    pub(super) fn spawn(&self, owner: Owner, work: impl Future<Output = ()> + 'static) {
        self.tasks.borrow_mut().push(Task {
            owner,
            woken: Arc::new(Woken(true.into())),
            work: Box::pin(work),
        });
    }

    pub(super) fn runs(&self, owner: Owner) -> bool {
        self.tasks.borrow().iter().any(|it| it.owner == owner)
    }

    pub(super) fn kill(&self, is_hit: impl Fn(Owner) -> bool) {
        self.tasks.borrow_mut().retain(|it| !is_hit(it.owner));
    }

    pub(super) fn run_for(&self, millis: i64) {
        let end = self.now() + millis;
        while !self.has_failed() {
            if let Some(mut task) = self.next_woken() {
                self.outcome.borrow_mut().steps += 1;
                if task
                    .work
                    .as_mut()
                    .poll(&mut Context::from_waker(&Waker::from(task.woken.clone())))
                    .is_pending()
                {
                    self.tasks.borrow_mut().push(task);
                }
            } else if let Some(timers) = self
                .timers
                .borrow_mut()
                .first_entry()
                .filter(|it| *it.key() <= end)
            {
                // Dropping the senders wakes the sleepers.
                self.now.set(timers.remove_entry().0);
            } else {
                break;
            }
        }
        self.now.set(end);
    }

    fn next_woken(&self) -> Option<Task> {
        let mut tasks = self.tasks.borrow_mut();
        let at = tasks
            .iter()
            .position(|it| it.woken.0.swap(false, Ordering::Relaxed))?;
        Some(tasks.remove(at))
    }

    pub(super) fn count(&self, kind: &'static str) {
        self.outcome.borrow_mut().counts.add(kind);
        self.hash(kind.len() as u64);
        self.tell(format_args!("  {kind}"));
    }

    pub(super) fn count_if(&self, has_happened: bool, kind: &'static str) {
        if has_happened {
            self.count(kind);
        }
    }

    pub(super) fn hash(&self, number: u64) {
        self.trace
            .borrow_mut()
            .add(number ^ self.now().unsigned_abs());
    }

    pub(super) fn tell(&self, line: fmt::Arguments<'_>) {
        if self.is_told {
            self.outcome
                .borrow_mut()
                .story
                .push(format!("{:>7} ms  {line}", self.now()));
        }
    }

    /// Ends the history unless the rule holds.
    pub(super) fn check(&self, holds: bool, rule: &'static str, text: fmt::Arguments<'_>) {
        if !holds && !self.has_failed() {
            self.outcome.borrow_mut().violation = Some(Violation::new(rule, text.to_string()));
        }
    }

    /// Returns the value of a result that must not be an error. An error breaks `rule`.
    pub(super) fn require<T>(
        &self,
        rule: &'static str,
        result: Result<T, impl fmt::Display>,
    ) -> Option<T> {
        result
            .map_err(|error| self.check(false, rule, format_args!("{error}")))
            .ok()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.outcome.borrow().violation.is_some()
    }

    pub(super) fn finish(&self, acts: usize) -> Outcome {
        // The tasks hold references to the executor.
        self.kill(|_| true);
        Outcome {
            acts,
            hash: self.trace.borrow().hash(),
            ..self.outcome.borrow().clone()
        }
    }
}
