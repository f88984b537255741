//! The timers that all requests on one data core (a thread that serves connections) share.
//!
//! One task drives all of the thread's timers. The task sleeps until the next timer is due. If
//! there is no timer, it waits for a new one.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Waker;

use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use tokio::sync::Notify;

use super::timer::{TimerId, Timers};

/// The broker's per-thread state: the timers of the requests that the thread handles.
#[derive(Debug)]
pub struct Core {
    timers: RefCell<Timers>,
    /// Wakes the timer task when a new timer is due before the task's planned wake-up.
    alarm_moved: Notify,
}

impl Core {
    /// Creates the calling thread's state, and spawns the task that fires its timers. Call this
    /// inside the thread's `LocalSet`.
    pub fn start() -> Rc<Self> {
        let core = Rc::new(Self {
            timers: RefCell::default(),
            alarm_moved: Notify::new(),
        });
        tokio::task::spawn_local(core.clone().drive_timers());
        core
    }

    async fn drive_timers(self: Rc<Self>) {
        loop {
            let alarm = self.timers.borrow().next_wake_up();
            let Some(alarm) = alarm else {
                self.alarm_moved.notified().await;
                continue;
            };
            tokio::select! {
                () = tokio::time::sleep(alarm.since(clock::mono())) => self.timers.borrow_mut().fire_due(clock::mono()),
                () = self.alarm_moved.notified() => {}
            }
        }
    }

    /// Wakes `waker` at `deadline`, unless the returned timer is dropped first.
    pub(crate) fn timer(self: &Rc<Self>, deadline: MonoMillis, waker: Waker) -> Timer {
        let mut timers = self.timers.borrow_mut();
        let before = timers.next_wake_up();
        let id = timers.set(deadline, waker);
        if timers.next_wake_up() != before {
            self.alarm_moved.notify_one();
        }
        Timer {
            core: self.clone(),
            id,
        }
    }
}

/// A handle to a timer from `Core::timer`. Dropping the handle cancels the timer.
#[derive(Debug)]
pub(crate) struct Timer {
    core: Rc<Core>,
    id: TimerId,
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.core.timers.borrow_mut().cancel(self.id);
    }
}
