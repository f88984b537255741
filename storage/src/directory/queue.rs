//! The work queue of a directory's I/O thread. It holds flushes, jobs and timers.
//!
//! - The queue is bounded. `try_push` refuses a job if the queue is full. Work for an open log
//!   bypasses that check, but each log has only a few flushes and jobs pending.
//! - Flushes have priority, and are dequeued together so that they can share one sync of the
//!   journal.
//! - After a flush, jobs and due timers have priority for as long as the flush took. At least one
//!   job or timer gets to run, so flushes cannot starve other work.
//! - Low-priority flushes, for which no client waits, are dequeued in limited numbers, so that
//!   thousands of them do not delay acknowledgements.
//! - While producers call for short steps, a step has only two jobs or low-priority flushes for
//!   each thread.
//! - Jobs are dequeued in order. Consecutive jobs on the files of different logs may run in
//!   parallel.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};

use super::Directory;
use super::group::{LOGS_PER_SHORT_STEP, LogJob, SyncGroupSize};
use crate::log::LogShared;
use crate::time::MonoMillis;

/// The maximum number of low-priority flushes in one group of flushes. More would delay the flushes
/// for which producers are waiting.
const LOW_PRIORITY_FLUSHES_AT_ONCE_MAX: usize = 64;

/// A task that runs on the I/O thread.
pub(crate) type Job = Box<dyn FnOnce(&Arc<Directory>) + Send>;

/// The next unit of work for the I/O thread.
pub(crate) enum Work {
    /// Flush these logs.
    Flush(Vec<Arc<LogShared>>),
    /// Run this job, with no other job in parallel.
    Job(Job),
    /// Run these jobs in parallel. No two of them use the same log or subdirectory.
    Group(Vec<LogJob>),
    /// The log's flush timer has fired. Flush the log. If the log stays idle, record that it needs
    /// no recovery after a crash.
    Settle(Weak<LogShared>),
}

pub(crate) enum QueuedJob {
    /// A job that runs while no other job does.
    Alone(Job),
    /// A job on the files of one log. It may run in parallel with adjacent jobs in the queue that
    /// concern other logs.
    OfLog(LogJob),
}

/// What the I/O thread does when a timer fires.
pub(crate) enum TimerAction {
    Job(Job),
    /// Flushes a log that has been written to. The reference is weak, so that the timer does not
    /// keep the files of a closed log open.
    Settle(Weak<LogShared>),
}

/// The I/O thread's queue refused a request. Either the queue is full and the caller should retry
/// later, or the directory is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queue of the directory's I/O thread is full")]
pub struct QueueFull;

pub(crate) struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
    capacity: usize,
}

#[derive(Default)]
struct QueueState {
    flushes: Vec<Arc<LogShared>>,
    low_priority_flushes: VecDeque<Arc<LogShared>>,
    jobs: VecDeque<QueuedJob>,
    timers: BTreeMap<(MonoMillis, u64), TimerAction>,
    timers_set: u64,
    /// When the I/O thread started its current flush, for measuring how long the flush takes.
    /// Cleared when the thread asks for more work.
    flush_began: Option<MonoMillis>,
    /// Until this time, jobs and timers have priority over flushes.
    others_until: MonoMillis,
    /// Whether a due timer runs before the next job. Jobs and timers take turns, so that neither
    /// kind starves the other.
    is_timers_turn: bool,
    takes_short_steps: bool,
    /// When the sleeping I/O thread will time out. `None` if the thread is awake or has already
    /// been notified.
    sleeps_until: Option<MonoMillis>,
    is_closed: bool,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.lock();
        f.debug_struct("Queue")
            .field("flushes", &state.flushes.len())
            .field("jobs", &state.jobs.len())
            .field("timers", &state.timers.len())
            .finish_non_exhaustive()
    }
}

impl Queue {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            state: Mutex::default(),
            wake: Condvar::new(),
            capacity,
        }
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }

    /// Wakes the I/O thread if it would sleep past `due`. Otherwise skips the notification, which
    /// would cost a system call.
    fn wake_io_thread_for_deadline(&self, mut state: MutexGuard<'_, QueueState>, due: MonoMillis) {
        if state.sleeps_until.take_if(|until| due < *until).is_some() {
            // Unlock first, because the woken thread needs the lock at once.
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Queues a job, unless the queue is full or closed. Use this method for jobs that could
    /// otherwise pile up without limit.
    pub(crate) fn try_push(&self, job: QueuedJob) -> Result<(), QueueFull> {
        let mut state = self.lock();
        if state.jobs.len() >= self.capacity || state.is_closed {
            return Err(QueueFull);
        }
        state.jobs.push_back(job);
        self.wake_io_thread_for_deadline(state, MonoMillis::ZERO);
        Ok(())
    }

    /// Queues a job, even if the queue is full. No other job runs in parallel with this job.
    pub(crate) fn push_exclusive_job(&self, job: Job) {
        self.push(QueuedJob::Alone(job));
    }

    /// Queues a job, even if the queue is full. The variant of `job` determines whether other jobs
    /// may run in parallel with it.
    pub(crate) fn push(&self, job: QueuedJob) {
        let mut state = self.lock();
        state.jobs.push_back(job);
        self.wake_io_thread_for_deadline(state, MonoMillis::ZERO);
    }

    /// Queues a flush of the log. The caller must ensure that no normal-priority flush of the log
    /// is queued already.
    pub(crate) fn push_flush(&self, log: Arc<LogShared>) {
        let mut state = self.lock();
        state.flushes.push(log);
        self.wake_io_thread_for_deadline(state, MonoMillis::ZERO);
    }

    /// Queues a low-priority flush of the log. Use it instead of [`Queue::push_flush`] if no client
    /// is waiting for the flush.
    pub(crate) fn push_low_priority_flush(&self, log: Arc<LogShared>) {
        let mut state = self.lock();
        state.low_priority_flushes.push_back(log);
        self.wake_io_thread_for_deadline(state, MonoMillis::ZERO);
    }

    pub(crate) fn set_timer(&self, due: MonoMillis, later: TimerAction) {
        let mut state = self.lock();
        state.timers_set += 1;
        let number = state.timers_set;
        state.timers.insert((due, number), later);
        self.wake_io_thread_for_deadline(state, due);
    }

    /// If the earliest timer is a log's flush timer (`Settle`) and has been due for `lateness`,
    /// removes the timer and returns the log.
    pub(crate) fn take_late_flush_timer(
        &self,
        now: MonoMillis,
        lateness: Duration,
    ) -> Option<Weak<LogShared>> {
        let mut state = self.lock();
        let timer = state.timers.first_entry()?;
        let log = match timer.get() {
            TimerAction::Settle(log) if timer.key().0.saturating_add(lateness) <= now => {
                Weak::clone(log)
            }
            _ => return None,
        };
        timer.remove();
        Some(log)
    }

    /// Sets whether producers would notice a long step of the I/O thread.
    pub(crate) fn set_short_steps(&self, are_called_for: bool) {
        self.lock().takes_short_steps = are_called_for;
    }

    /// Takes the next work that is due, without waiting.
    pub(crate) fn take_work(&self, now: MonoMillis) -> Option<Work> {
        self.lock().take_work(now)
    }

    /// Blocks until work is due, and returns that work. `now` reads the clock. Returns `None` if
    /// the queue is closed and no work is due.
    pub(crate) fn wait_for_work(&self, now: impl Fn() -> MonoMillis) -> Option<Work> {
        let mut state = self.lock();
        loop {
            let time = now();
            if let Some(work) = state.take_work(time) {
                return Some(work);
            }
            if state.is_closed {
                return None;
            }
            let idle = state
                .timers
                .keys()
                .next()
                .map_or(Duration::from_hours(1), |(due, _)| due.since(time));
            // Sleep for at least a millisecond, which is the clock's resolution. A wait of zero
            // would make this loop spin.
            let idle = idle.max(Duration::from_millis(1));
            state.sleeps_until = Some(time.saturating_add(idle));
            state = self.wake.wait_timeout(state, idle);
            state.sleeps_until = None;
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Makes the I/O thread exit once all posted work is done. All pending timers are dropped.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        state.timers.clear();
        self.wake.notify_all();
    }
}

impl QueueState {
    fn take_work(&mut self, now: MonoMillis) -> Option<Work> {
        let flush_began = self.flush_began.take();
        if let Some(began) = flush_began {
            // The clock may tick during the shortest flush, which must not earn a whole millisecond.
            let took = now.since(began).saturating_sub(Duration::from_millis(1));
            self.others_until = now.saturating_add(took);
        }
        if flush_began.is_some() || now < self.others_until {
            self.take_jobs_or_timer(now)
                .or_else(|| self.take_flushes(now))
        } else {
            self.take_flushes(now)
                .or_else(|| self.take_jobs_or_timer(now))
        }
    }

    fn take_flushes(&mut self, now: MonoMillis) -> Option<Work> {
        let count_max = if self.takes_short_steps {
            LOGS_PER_SHORT_STEP
        } else {
            LOW_PRIORITY_FLUSHES_AT_ONCE_MAX
        };
        let low_priority_flushes = std::iter::from_fn(|| self.low_priority_flushes.pop_front());
        let low_priority_flushes =
            low_priority_flushes.filter(|log| log.promote_low_priority_flush());
        self.flushes.extend(low_priority_flushes.take(count_max));
        if self.flushes.is_empty() {
            return None;
        }
        self.flush_began = Some(now);
        Some(Work::Flush(std::mem::take(&mut self.flushes)))
    }

    fn take_jobs_or_timer(&mut self, now: MonoMillis) -> Option<Work> {
        let timer = if self.is_timers_turn {
            self.take_due_timer(now)
        } else {
            None
        };
        self.is_timers_turn = timer.is_none();
        timer
            .or_else(|| self.take_jobs())
            .or_else(|| self.take_due_timer(now))
    }

    fn take_jobs(&mut self) -> Option<Work> {
        let mut group = Vec::<LogJob>::new();
        let mut load = SyncGroupSize::default();
        while !(self.takes_short_steps && group.len() == LOGS_PER_SHORT_STEP)
            && let Some(posted) = self.jobs.pop_front()
        {
            match posted {
                QueuedJob::Alone(job) if group.is_empty() => return Some(Work::Job(job)),
                QueuedJob::OfLog(job)
                    if !group.iter().any(|other| other.conflicts_with(&job))
                        && load.try_add_log(job.unsynced_bytes) =>
                {
                    group.push(job);
                }
                later => {
                    self.jobs.push_front(later);
                    break;
                }
            }
        }
        (!group.is_empty()).then_some(Work::Group(group))
    }

    fn take_due_timer(&mut self, now: MonoMillis) -> Option<Work> {
        let first = self.timers.first_entry();
        let timer = first.filter(|timer| timer.key().0 <= now)?;
        Some(match timer.remove() {
            TimerAction::Job(job) => Work::Job(job),
            TimerAction::Settle(log) => Work::Settle(log),
        })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::ids::LogId;
    use crate::journal::LogKey;

    #[test]
    fn conflicting_or_oversized_jobs_start_a_new_group() {
        let queue = Queue::new(8);
        let post = |id, topic: &str, partition, unsynced_bytes| {
            let log = LogId::new(Uuid::from_u128(id));
            queue.push(QueuedJob::OfLog(LogJob {
                key: LogKey { log, partition },
                topic: Arc::from(topic),
                unsynced_bytes,
                work: Box::new(|_| Box::new(|_| ())),
            }));
        };
        post(7, "a", 0, 0);
        post(7, "a", 1, 0);
        post(8, "b", 0, 0);
        // This job must start a new group of parallel jobs. Its log (9) has the same directory,
        // `a-0`, as the first job's log (7).
        post(9, "a", 0, 0);
        // Starts a new group: the topic name differs, but the log id (9) and the partition (0)
        // match the previous job.
        post(9, "c", 0, 0);
        post(9, "c", 1, 0);
        queue.push_exclusive_job(Box::new(|_| ()));
        post(9, "c", 2, 0);
        post(9, "c", 3, 1 << 30);
        let work = std::iter::from_fn(|| queue.take_work(MonoMillis::ZERO));
        let sizes = work.map(|work| match work {
            Work::Group(jobs) => jobs.len(),
            _ => 0,
        });
        assert_eq!(sizes.collect::<Vec<_>>(), [3, 1, 2, 0, 1, 1]);
    }

    /// Regression: a durable write waited for 128 new logs and 64 of their first syncs.
    #[test]
    fn a_short_step_has_few_jobs() {
        let queue = Queue::new(8);
        for partition in 0..100 {
            let log = LogId::new(Uuid::from_u128(1));
            queue.push(QueuedJob::OfLog(LogJob {
                key: LogKey { log, partition },
                topic: Arc::from("t"),
                unsynced_bytes: 0,
                work: Box::new(|_| Box::new(|_| ())),
            }));
        }
        let sizes = [true, false].map(|is_short| {
            queue.set_short_steps(is_short);
            match queue.take_work(MonoMillis::ZERO) {
                Some(Work::Group(jobs)) => jobs.len(),
                _ => 0,
            }
        });
        assert_eq!(sizes, [16, 64]);
    }

    /// Regression test. Retention visits the closed logs in a chain of jobs, in which each job
    /// queues the next. A long chain used to starve the timers for minutes, which delayed timed
    /// flushes and the recovery from a full disk.
    #[test]
    fn a_stream_of_jobs_does_not_starve_timers() {
        let queue = Queue::new(8);
        let at = MonoMillis::from_millis;
        for due in [1, 2, 9] {
            queue.set_timer(at(due), TimerAction::Job(Box::new(|_| ())));
        }
        let mut order = String::new();
        for _ in 0..6 {
            queue.push_exclusive_job(Box::new(|_| ()));
            let jobs = queue.lock().jobs.len();
            assert!(matches!(queue.take_work(at(5)), Some(Work::Job(_))));
            order.push(if queue.lock().jobs.len() < jobs {
                'j'
            } else {
                't'
            });
        }
        assert_eq!(order, "jtjtjj");
    }
}
