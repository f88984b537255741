//! The state that all requests on one data core share, which consists of their timers.
//!
//! One task drives all of the core's timers by sleeping until their next alarm. If no timer is left then, it sleeps until one is set.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Waker;

use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use tokio::sync::Notify;

use super::timer::{TimerId, Timers};

/// The part of the broker that belongs to one core and never leaves it.
#[derive(Debug)]
pub struct Core {
    timers: RefCell<Timers>,
    /// Wakes the timer task when a new timer is due before the task's planned wake-up.
    alarm_moved: Notify,
}

impl Core {
    /// Creates the state and spawns its timer task. It must be called inside the core's `LocalSet`.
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
            let alarm = self.timers.borrow().alarm();
            let Some(alarm) = alarm else {
                self.alarm_moved.notified().await;
                continue;
            };
            tokio::select! {
                () = tokio::time::sleep(alarm.since(clock::mono())) => self.timers.borrow_mut().advance(clock::mono()),
                () = self.alarm_moved.notified() => {}
            }
        }
    }

    /// Wakes `waker` at `deadline`, unless the returned timer is dropped first.
    pub fn timer(self: &Rc<Self>, deadline: MonoMillis, waker: Waker) -> Timer {
        let mut timers = self.timers.borrow_mut();
        let before = timers.alarm();
        let id = timers.set(deadline, waker);
        if timers.alarm() != before {
            self.alarm_moved.notify_one();
        }
        Timer {
            core: self.clone(),
            id,
        }
    }
}

/// A timer of a core; dropping it cancels it.
#[derive(Debug)]
pub struct Timer {
    core: Rc<Core>,
    id: TimerId,
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.core.timers.borrow_mut().cancel(self.id);
    }
}
