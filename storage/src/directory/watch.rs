//! Measures how long a directory's unfinished file system calls have been running.
//!
//! A call that does not return indicates a hung disk. The broker's heartbeat uses the age of the oldest call to judge the health of the
//! data plane. Time that a thread spends waiting for work does not count.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::time::MonoMillis;

/// The file system calls in progress. The lock is not held during a call, so it is rarely contended.
#[derive(Debug, Default)]
pub(crate) struct Watch(Mutex<Calls>);

#[derive(Debug, Default)]
struct Calls {
    started: u64,
    under_way: BTreeMap<u64, MonoMillis>,
}

impl Watch {
    fn lock(&self) -> MutexGuard<'_, Calls> {
        self.0.lock()
    }

    /// Runs `call` and tracks it while it runs. The call's age counts from `due`, which may lie in the future to give it a grace period.
    pub(crate) fn during<T>(&self, due: MonoMillis, call: impl FnOnce() -> T) -> T {
        let number = {
            let mut calls = self.lock();
            calls.started += 1;
            let number = calls.started;
            calls.under_way.insert(number, due);
            number
        };
        let result = call();
        self.lock().under_way.remove(&number);
        result
    }

    /// The age of the oldest call; `None` if there is none under way.
    pub(crate) fn oldest(&self, now: MonoMillis) -> Option<Duration> {
        let oldest = self.lock().under_way.values().copied().min()?;
        Some(now.since(oldest))
    }
}
