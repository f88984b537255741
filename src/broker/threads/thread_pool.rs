//! Thread pools for CPU work that may take too long for a data core, such as validating a highly
//! compressed batch.
//!
//! The cost of such work is not known in advance, so it is tried with growing budgets. The data
//! core stops once it has used up [`FIRST_ATTEMPT_BUDGET`]. The pool for short work then starts
//! over with a larger budget. If that is also too small, the pool for long work runs the job
//! without a limit. Short work therefore never queues behind a job with an unlimited budget.
//!
//! - There are few threads, which limits the memory that the work uses.
//! - A connection has at most one request in the pools' queues, because its later requests wait for
//!   the queued request.
//! - A job is skipped if its caller has stopped waiting.

use std::collections::VecDeque;
use std::sync::{Arc, MutexGuard};
use std::thread;
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use tokio::sync::oneshot;

/// The name of this module's logger. Operators' settings refer to it, so it keeps the module's
/// former path.
const LOG_TARGET: &str = "ottla_broker::workers";

/// How much CPU work a job, such as validating a batch, may do before it has to move to the worker
/// pools. That much work takes less than a millisecond. One unit is roughly the cost of
/// decompressing one byte of LZ4, as in [`ottla_storage::validate::check`].
pub(crate) const FIRST_ATTEMPT_BUDGET: usize = 1 << 19;
/// The CPU budget of a job in the pool for short work. One unit is roughly the cost of
/// decompressing one byte of LZ4, so the whole budget takes tens of milliseconds.
const SHORT_WORK_BUDGET: usize = 16 << 20;
const SHORT_WORK_THREADS_MAX: usize = 2;
const LONG_WORK_THREADS_MAX: usize = 4;
/// The nice value of the threads for long work. It gives them a lower CPU priority than the
/// broker's other threads.
const LONG_WORK_NICENESS: i32 = 5;

/// A pool's thread exits after it has been idle for this long, to free its resources.
const THREAD_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

/// A broker's thread pools for short and for long CPU work. Threads start on demand, and exit after
/// being idle for a while.
#[derive(Debug)]
pub(crate) struct WorkerPools {
    short: ThreadPool,
    long: ThreadPool,
}

impl Default for WorkerPools {
    fn default() -> Self {
        Self {
            short: ThreadPool::new("short-work", SHORT_WORK_THREADS_MAX, 0),
            long: ThreadPool::new("long-work", LONG_WORK_THREADS_MAX, LONG_WORK_NICENESS),
        }
    }
}

impl WorkerPools {
    /// Runs `attempt` in the pool for short jobs. Its argument is the amount of work that it may
    /// do, and it returns `None` if that is not enough. It is then run again in the pool for long
    /// jobs, without a limit, and must return `Some`.
    pub(crate) async fn run_with_growing_budget<T: Send + 'static>(
        &self,
        mut attempt: impl FnMut(usize) -> Option<T> + Send + 'static,
    ) -> T {
        for (pool, work_max) in [(&self.short, SHORT_WORK_BUDGET), (&self.long, usize::MAX)] {
            let (answer, answered) = oneshot::channel();
            pool.push(Box::new(move || {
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

/// A thread pool that runs jobs in arrival order.
#[derive(Debug)]
pub(crate) struct ThreadPool {
    name: &'static str,
    thread_count_max: usize,
    niceness: i32,
    queue: Arc<JobQueue>,
}

#[derive(Debug, Default)]
struct JobQueue {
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

impl ThreadPool {
    pub(crate) fn new(name: &'static str, thread_count_max: usize, niceness: i32) -> Self {
        let queue = Arc::default();
        Self {
            name,
            thread_count_max,
            niceness,
            queue,
        }
    }

    pub(crate) fn push(&self, job: Job) {
        let mut state = self.queue.lock_state();
        state.jobs.push_back(job);
        if state.jobs.len() > state.idle_count && state.thread_count < self.thread_count_max {
            match self.start_thread() {
                Ok(()) => state.thread_count += 1,
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, %error, "could not start a thread for {}", self.name);
                    if state.thread_count == 0 {
                        // No thread exists to run the jobs, so run them here, although that blocks
                        // the caller.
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
        self.queue.pushed.notify_one();
    }

    fn start_thread(&self) -> std::io::Result<()> {
        let queue = self.queue.clone();
        let niceness = self.niceness;
        let work = move || {
            if niceness > 0
                && let Err(error) = ottla_platform::process::lower_thread_priority(niceness)
            {
                tracing::debug!(target: LOG_TARGET, %error, "could not give way to other threads");
            }
            queue.run_jobs();
        };
        let thread = thread::Builder::new().name(self.name.to_owned());
        thread.spawn(work).map(drop)
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.queue.lock_state().is_closed = true;
        self.queue.pushed.notify_all();
    }
}

impl JobQueue {
    fn run_jobs(&self) {
        let mut state = self.lock_state();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.lock_state();
            } else if state.is_closed {
                return;
            } else {
                state.idle_count += 1;
                let is_idle = |state: &mut State| state.jobs.is_empty() && !state.is_closed;
                state = self
                    .pushed
                    .wait_timeout_while(state, THREAD_IDLE_TIMEOUT, is_idle);
                state.idle_count -= 1;
                if state.jobs.is_empty() {
                    state.thread_count -= 1;
                    return;
                }
            }
        }
    }

    fn lock_state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    use super::*;

    fn block_on<F: Future>(future: F) -> F::Output {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(future)
    }

    #[test]
    fn unfinished_work_is_retried_with_a_larger_budget() {
        let pools = WorkerPools::default();
        let mut given = Vec::new();
        let done = block_on(pools.run_with_growing_budget(move |work_max| {
            given.push(work_max);
            (work_max > SHORT_WORK_BUDGET).then(|| given.clone())
        }));
        assert_eq!(done, [SHORT_WORK_BUDGET, usize::MAX]);
    }

    /// Short work runs even while all threads for long work are busy.
    #[test]
    fn long_work_does_not_delay_short_work() {
        let pools = Arc::new(WorkerPools::default());
        let mut releases = Vec::new();
        let (begun, all_begun) = sync_channel(LONG_WORK_THREADS_MAX);
        for _ in 0..LONG_WORK_THREADS_MAX * 2 {
            let (release, released) = sync_channel::<()>(0);
            releases.push(release);
            let pools = pools.clone();
            let begun = begun.clone();
            thread::spawn(move || {
                block_on(pools.run_with_growing_budget(move |work_max| {
                    if work_max == SHORT_WORK_BUDGET {
                        return None;
                    }
                    begun.send(()).unwrap();
                    released.recv().ok();
                    Some(())
                }));
            });
        }
        for _ in 0..LONG_WORK_THREADS_MAX {
            all_begun.recv_timeout(Duration::from_secs(20)).unwrap();
        }
        assert_eq!(
            block_on(pools.run_with_growing_budget(Some)),
            SHORT_WORK_BUDGET
        );
    }

    #[test]
    fn a_queued_job_is_skipped_if_its_caller_stopped_waiting() {
        let pools = WorkerPools::default();
        let is_begun = Arc::new(AtomicBool::new(false));
        let begin = is_begun.clone();
        let mut dropped = Box::pin(pools.run_with_growing_budget(move |_| {
            begin.store(true, Ordering::Release);
            Some(())
        }));
        // Keep both threads for short work busy, so that the job stays queued.
        let (release, released) = sync_channel::<()>(0);
        let released = Arc::new(Mutex::new(released));
        for _ in 0..SHORT_WORK_THREADS_MAX {
            let released = released.clone();
            pools.short.push(Box::new(move || {
                released.lock().recv().unwrap();
            }));
        }
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(dropped.as_mut().poll(&mut cx).is_pending());
        drop(dropped);
        for _ in 0..SHORT_WORK_THREADS_MAX {
            release.send(()).unwrap();
        }
        block_on(pools.run_with_growing_budget(Some));
        assert!(!is_begun.load(Ordering::Acquire));
    }
}
