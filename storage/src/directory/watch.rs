//! Measures how long a directory's unfinished file system calls have been running.
//!
//! A call that does not return indicates a hung disk. The broker's heartbeat uses the age of the
//! oldest call to decide whether the broker can still serve data. Time that an I/O thread spends
//! idle does not count.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::time::MonoMillis;

/// The file system calls in progress. The lock is not held during a call, so it is rarely
/// contended.
#[derive(Debug, Default)]
pub(crate) struct FsCallTracker(Mutex<CallsInProgress>);

#[derive(Debug, Default)]
struct CallsInProgress {
    started: u64,
    under_way: BTreeMap<u64, MonoMillis>,
}

impl FsCallTracker {
    fn lock(&self) -> MutexGuard<'_, CallsInProgress> {
        self.0.lock()
    }

    /// Runs `call`, and lists it as in progress until it returns. The call's age is measured from
    /// `due`. Pass a future time to give a slow call a grace period.
    pub(crate) fn track_call<T>(&self, due: MonoMillis, call: impl FnOnce() -> T) -> T {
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

    /// The age of the oldest file system call in progress, or `None` if there is none. If a call
    /// was given a grace period because it is expected to be slow, its age is measured from the end
    /// of that period.
    pub(crate) fn oldest_call_age(&self, now: MonoMillis) -> Option<Duration> {
        let oldest = self.lock().under_way.values().copied().min()?;
        Some(now.since(oldest))
    }
}
