//! Measures the steps of the threads that all clients share. A step is work during which the thread
//! serves nobody else.
//!
//! A thread calls [`Steps::attach`] once. After that, any code on it can record a step without a
//! reference to the node. The durations are elapsed time, so they include waiting for a disk or a
//! processor.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::clock;
use crate::histogram::Histogram;

/// A step of this length is logged.
const LONG_STEP: Duration = Duration::from_millis(100);
/// For this long after a line, a thread logs only a step that is twice as long.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// The histograms of one node, by the names of its threads.
#[derive(Debug, Default)]
pub struct Steps(Mutex<BTreeMap<String, Vec<Arc<Mutex<Histogram>>>>>);

/// The state of an attached thread.
struct ThreadSteps {
    histogram: Arc<Mutex<Histogram>>,
    logged: Option<Logged>,
}

/// The last line of a thread.
#[derive(Clone, Copy)]
struct Logged {
    at: Duration,
    step: Duration,
}

thread_local!(static THREAD_STEPS: RefCell<Option<ThreadSteps>> = const { RefCell::new(None) });

impl Steps {
    /// Counts the steps of the calling thread from now on, under the thread's name.
    pub fn attach(&self) {
        let histogram = Arc::<Mutex<Histogram>>::default();
        let mut threads = self.0.lock();
        let namesakes = threads.entry(thread_name()).or_default();
        namesakes.push(histogram.clone());
        THREAD_STEPS.set(Some(ThreadSteps {
            histogram,
            logged: None,
        }));
    }

    /// The steps of each thread since it started. Threads with the same name, such as the cores of
    /// two listeners, are added up.
    pub fn by_thread(&self) -> Vec<(String, Histogram)> {
        let threads = self.0.lock();
        let sums = threads.iter().map(|(name, namesakes)| {
            let mut sum = Histogram::default();
            for histogram in namesakes {
                sum.merge(&histogram.lock());
            }
            (name.clone(), sum)
        });
        sums.collect()
    }
}

fn thread_name() -> String {
    let thread = std::thread::current();
    thread.name().unwrap_or("unnamed").to_owned()
}

/// Records a step of the calling thread, if that is attached. `cause` is formatted only for a long
/// step.
pub fn record(step: Duration, cause: &dyn Display) {
    let is_to_log = THREAD_STEPS
        .with_borrow_mut(|steps| steps.as_mut().is_some_and(|steps| steps.record(step)));
    if is_to_log {
        tracing::info!(
            thread = thread_name(),
            ms = step.as_millis(),
            %cause,
            "a long step kept the other work of this thread waiting"
        );
    }
}

impl ThreadSteps {
    /// Returns whether the step is to be logged.
    fn record(&mut self, step: Duration) -> bool {
        self.histogram.lock().record(step);
        if step < LONG_STEP {
            return false;
        }
        let at = clock::uptime();
        let is_news =
            |last: Logged| at.saturating_sub(last.at) >= QUIET_PERIOD || step >= 2 * last.step;
        let is_to_log = self.logged.is_none_or(is_news);
        if is_to_log {
            self.logged = Some(Logged { at, step });
        }
        is_to_log
    }
}

/// Runs `work` as one step.
pub fn time<T>(cause: &dyn Display, work: impl FnOnce() -> T) -> T {
    let began = clock::uptime();
    let result = work();
    record(clock::uptime().saturating_sub(began), cause);
    result
}

/// Makes each poll of a task a step.
pub fn timed<F: Future>(cause: &'static str, task: F) -> Timed<F> {
    let task = Box::pin(task);
    Timed { cause, task }
}

/// See [`timed`].
#[derive(Debug)]
#[must_use]
pub struct Timed<F> {
    cause: &'static str,
    task: Pin<Box<F>>,
}

impl<F: Future> Future for Timed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let cause = self.cause;
        time(&cause, || self.task.as_mut().poll(cx))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_attached_threads_count_and_namesakes_are_added_up() {
        let steps = Steps::default();
        let work = || {
            record(LONG_STEP, &"before");
            steps.attach();
            record(Duration::from_millis(3), &"after");
        };
        std::thread::scope(|scope| {
            for name in ["core-0", "core-0", "groups"] {
                let thread = std::thread::Builder::new().name(name.to_owned());
                thread.spawn_scoped(scope, work).unwrap();
            }
        });
        let sums = steps.by_thread().into_iter();
        let sums: Vec<_> = sums
            .map(|(name, it)| (name, it.sum().as_millis()))
            .collect();
        assert_eq!(sums, [("core-0".to_owned(), 6), ("groups".to_owned(), 3)]);
    }

    #[test]
    fn long_steps_do_not_flood_the_log_or_hide_a_much_longer_one() {
        let mut steps = ThreadSteps {
            histogram: Arc::default(),
            logged: None,
        };
        let logged =
            [99, 100, 150, 199, 200, 100, 5000].map(|ms| steps.record(Duration::from_millis(ms)));
        assert_eq!(logged, [false, true, false, false, true, false, true]);
    }
}
