//! The timers for the deadlines of the requests that wait on one data core. The thread sleeps until
//! a single wake-up time, the *alarm*, and then fires all due timers.
//!
//! - Deadlines are rounded up to ticks of 4 ms, so a timer never fires early.
//! - The alarm is never later than the first timer. Cancelling a timer does not move the alarm.
//!   Most requests are answered long before their deadlines, and moving the alarm for each answered
//!   request would cost more than an occasional needless wake-up.
//! - The timers do not read a clock. The caller passes in the time.

use std::collections::BTreeMap;
use std::task::Waker;

use ottla_storage::time::MonoMillis;

/// Deadlines are rounded up to a multiple of this many milliseconds (a tick). Timers in the same
/// tick share one wake-up.
const TICK_MILLIS: u64 = 4;

/// Identifies a timer until it fires or is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerId {
    due: MonoMillis,
    serial: u64,
}

/// The pending timers of one data core.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    waiting: BTreeMap<TimerId, Waker>,
    next_serial: u64,
    alarm: Option<MonoMillis>,
}

impl Timers {
    /// When to call `fire_due` next. This may be before the first timer is due, but never after.
    pub(crate) fn next_wake_up(&self) -> Option<MonoMillis> {
        self.alarm
    }

    /// Sets a timer that wakes `waker` once. It is due at `deadline`, rounded up to a multiple of
    /// `TICK_MILLIS`.
    pub(crate) fn set(&mut self, deadline: MonoMillis, waker: Waker) -> TimerId {
        let tick = deadline.as_millis().div_ceil(TICK_MILLIS);
        let due = MonoMillis::from_millis(tick.saturating_mul(TICK_MILLIS));
        let id = TimerId {
            due,
            serial: self.next_serial,
        };
        self.next_serial += 1;
        self.waiting.insert(id, waker);
        self.alarm = Some(self.alarm.map_or(due, |alarm| alarm.min(due)));
        id
    }

    /// Cancels a timer. It does nothing if the timer has already fired.
    pub(crate) fn cancel(&mut self, id: TimerId) {
        self.waiting.remove(&id);
    }

    /// Fires the timers that are due at `now`, and moves the next wake-up to the earliest remaining
    /// timer.
    pub(crate) fn fire_due(&mut self, now: MonoMillis) {
        while let Some(first) = self.waiting.first_entry()
            && first.key().due <= now
        {
            first.remove().wake();
        }
        self.alarm = self.waiting.first_key_value().map(|(id, _)| id.due);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn at_millis(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    proptest! {
        /// The test calls `fire_due` only at the times that `next_wake_up` returns, as a data core
        /// does. Each timer must still fire once, within a tick of its deadline. A cancelled timer
        /// must never fire.
        #[test]
        fn a_timer_fires_once_and_in_time(
            steps in prop::collection::vec((0_u64..300, 0_u64..2000, any::<bool>()), 1..40),
        ) {
            let mut timers = Timers::default();
            let mut set = Vec::new();
            let mut now = 0;
            for (pause, wait, is_cancelled) in steps.into_iter().chain([(3000, 1, true)]) {
                now += pause;
                while let Some(alarm) = timers.next_wake_up().filter(|alarm| *alarm <= at_millis(now)) {
                    timers.fire_due(alarm);
                }
                for (deadline, is_cancelled, count) in &set {
                    let count: &Arc<WakeCounter> = count;
                    let fired = count.0.load(Ordering::Relaxed);
                    if *is_cancelled || now < *deadline {
                        prop_assert_eq!(fired, 0);
                    } else if now >= deadline + TICK_MILLIS {
                        prop_assert_eq!(fired, 1);
                    }
                }
                let count = Arc::new(WakeCounter::default());
                let id = timers.set(at_millis(now + wait), Waker::from(count.clone()));
                if is_cancelled {
                    timers.cancel(id);
                    timers.cancel(id);
                }
                set.push((now + wait, is_cancelled, count));
            }
            prop_assert!(timers.waiting.is_empty());
        }
    }

    /// Regression: a data core woke at the deadline of every request, even of requests that were
    /// already answered. This caused several wake-ups per record.
    #[test]
    fn cancelled_timers_cause_at_most_one_wake_up_per_timeout() {
        let mut timers = Timers::default();
        let mut rings = 0;
        for now in (0..10_000).step_by(20) {
            if timers
                .next_wake_up()
                .is_some_and(|alarm| alarm <= at_millis(now))
            {
                rings += 1;
                timers.fire_due(at_millis(now));
            }
            for wait in [30_000, 500] {
                let id = timers.set(at_millis(now + wait), Waker::noop().clone());
                timers.cancel(id);
            }
        }
        assert!(rings <= 10_000 / 500, "{rings}");
    }

    #[test]
    fn a_stale_id_does_not_cancel_another_timer_of_the_same_deadline() {
        let mut timers = Timers::default();
        let old = timers.set(at_millis(10), Waker::noop().clone());
        timers.cancel(old);
        let count = Arc::new(WakeCounter::default());
        timers.set(at_millis(10), Waker::from(count.clone()));
        timers.cancel(old);
        timers.fire_due(at_millis(20));
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert_eq!(timers.next_wake_up(), None);
    }
}
