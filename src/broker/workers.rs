//! Threads for work that may take longer than a core has for one request, such as looking at what a few bytes decompress to.
//!
//! - Nobody knows beforehand how long such work is. The core tries, and gives up after [`CORE_WORK`]; a thread for short
//!   work begins again and gives up as well; threads for long work go on to the end. So what is short waits for little.
//! - Threads are few, so is what their work holds in memory. The lines are as long as there are connections: each has one
//!   request in them at most, because later ones are not started before it is done.
//! - Work whose asker is gone is not begun.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};
use std::thread;
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use tokio::sync::oneshot;

/// What a core does itself: less than a millisecond, in the unit of [`ottla_storage::validate::check`].
pub(crate) const CORE_WORK: usize = 1 << 19;
/// What goes on short: some ten milliseconds.
const SHORT_WORK: usize = 16 << 20;
/// Threads of each kind.
const SHORT_COUNT: usize = 2;
const LONG_COUNT: usize = 4;
/// How much the threads for long work leave to others (nice(2)).
const LONG_NICENESS: i32 = 5;

/// A thread that has had no job for so long exits, which frees its stack and its descriptors.
const IDLE_MAX: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

/// The threads of a broker. They start when there is work, and exit when there has been none for a while.
#[derive(Debug)]
pub(super) struct Workers {
    short: Line,
    long: Line,
}

impl Default for Workers {
    fn default() -> Self {
        Self {
            short: Line::new("short-work", SHORT_COUNT, 0),
            long: Line::new("long-work", LONG_COUNT, LONG_NICENESS),
        }
    }
}

impl Workers {
    /// Gives `attempt` more and more work that it may do, until it comes to an end.
    pub(crate) async fn finish<T: Send + 'static>(
        &self,
        mut attempt: impl FnMut(usize) -> Option<T> + Send + 'static,
    ) -> T {
        for (line, work_max) in [(&self.short, SHORT_WORK), (&self.long, usize::MAX)] {
            let (answer, answered) = oneshot::channel();
            line.push(Box::new(move || {
                if !answer.is_closed() {
                    let done = attempt(work_max);
                    let _ = answer.send((done, attempt));
                }
            }));
            match answered.await {
                Ok((Some(done), _)) => return done,
                Ok((None, again)) => attempt = again,
                Err(_) => unreachable!("whoever panics ends the process"),
            }
        }
        unreachable!("there is no more than all the work")
    }
}

/// Jobs in the order of their arrival, and the threads that do them.
#[derive(Debug)]
pub(crate) struct Line {
    name: &'static str,
    thread_count_max: usize,
    niceness: i32,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    pushed: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    thread_count: usize,
    idle_count: usize,
    is_closed: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State")
            .field("jobs", &self.jobs.len())
            .field("thread_count", &self.thread_count)
            .finish_non_exhaustive()
    }
}

impl Line {
    pub(crate) fn new(name: &'static str, thread_count_max: usize, niceness: i32) -> Self {
        let shared = Arc::default();
        Self {
            name,
            thread_count_max,
            niceness,
            shared,
        }
    }

    pub(crate) fn push(&self, job: Job) {
        let mut state = self.shared.state();
        state.jobs.push_back(job);
        if state.jobs.len() > state.idle_count && state.thread_count < self.thread_count_max {
            match self.start_thread() {
                Ok(()) => state.thread_count += 1,
                Err(error) => {
                    tracing::warn!(%error, "could not start a thread for {}", self.name);
                    if state.thread_count == 0 {
                        // Late is better than never.
                        let jobs = std::mem::take(&mut state.jobs);
                        drop(state);
                        for job in jobs {
                            job();
                        }
                        return;
                    }
                }
            }
        }
        drop(state);
        self.shared.pushed.notify_one();
    }

    fn start_thread(&self) -> std::io::Result<()> {
        let (shared, niceness) = (self.shared.clone(), self.niceness);
        let work = move || {
            if niceness > 0
                && let Err(error) = ottla_platform::process::lower_thread_priority(niceness)
            {
                tracing::debug!(%error, "could not give way to other threads");
            }
            shared.work();
        };
        let thread = thread::Builder::new().name(self.name.to_owned());
        thread.spawn(work).map(drop)
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
        self.shared.pushed.notify_all();
    }
}

impl Shared {
    fn work(&self) {
        let mut state = self.state();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.state();
            } else if state.is_closed {
                return;
            } else {
                state.idle_count += 1;
                let is_idle = |state: &mut State| state.jobs.is_empty() && !state.is_closed;
                state = self.pushed.wait_timeout_while(state, IDLE_MAX, is_idle);
                state.idle_count -= 1;
                if state.jobs.is_empty() {
                    state.thread_count -= 1;
                    return;
                }
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    use super::*;

    fn run<F: Future>(future: F) -> F::Output {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(future)
    }

    #[test]
    fn work_is_begun_again_with_more() {
        let workers = Workers::default();
        let mut given = Vec::new();
        let done = run(workers.finish(move |work_max| {
            given.push(work_max);
            (work_max > SHORT_WORK).then(|| given.clone())
        }));
        assert_eq!(done, [SHORT_WORK, usize::MAX]);
    }

    /// Whatever long work there is, short work does not wait for it.
    #[test]
    fn long_work_does_not_hold_short_work() {
        let workers = Arc::new(Workers::default());
        let mut releases = Vec::new();
        let (begun, all_begun) = sync_channel(LONG_COUNT);
        for _ in 0..LONG_COUNT * 2 {
            let (release, released) = sync_channel::<()>(0);
            releases.push(release);
            let (workers, begun) = (workers.clone(), begun.clone());
            thread::spawn(move || {
                run(workers.finish(move |work_max| {
                    if work_max == SHORT_WORK {
                        return None;
                    }
                    begun.send(()).unwrap();
                    released.recv().ok();
                    Some(())
                }));
            });
        }
        for _ in 0..LONG_COUNT {
            all_begun.recv_timeout(Duration::from_secs(20)).unwrap();
        }
        assert_eq!(run(workers.finish(Some)), SHORT_WORK);
    }

    #[test]
    fn work_that_nobody_waits_for_is_not_begun() {
        let workers = Workers::default();
        let is_begun = Arc::new(AtomicBool::new(false));
        let begin = is_begun.clone();
        let mut dropped = Box::pin(workers.finish(move |_| {
            begin.store(true, Ordering::Release);
            Some(())
        }));
        // Both threads are busy meanwhile.
        let (release, released) = sync_channel::<()>(0);
        let released = Arc::new(Mutex::new(released));
        for _ in 0..SHORT_COUNT {
            let released = released.clone();
            workers.short.push(Box::new(move || {
                released.lock().recv().unwrap();
            }));
        }
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(dropped.as_mut().poll(&mut cx).is_pending());
        drop(dropped);
        for _ in 0..SHORT_COUNT {
            release.send(()).unwrap();
        }
        run(workers.finish(Some));
        assert!(!is_begun.load(Ordering::Acquire));
    }
}
