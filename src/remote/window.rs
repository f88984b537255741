//! Limits the concurrent transfers of chunks. On a slow link, a few transfers that finish are more
//! useful than many that barely progress.

use std::cell::Cell;
use std::time::Duration;

use tokio::sync::{Mutex, Notify};

const SIZE_FIRST: usize = 4;

/// One transfer that hangs must not hold up all others.
const SIZE_MIN: usize = 2;

/// Admits transfers in the order of their arrival.
#[derive(Debug)]
pub struct Window {
    /// The estimated number of concurrent transfers that the link can sustain.
    size: Cell<usize>,
    limit: Cell<usize>,
    running: Cell<usize>,
    queue: Mutex<()>,
    changed: Notify,
}

/// The permission for one transfer.
#[derive(Debug)]
pub struct Turn<'a>(&'a Window);

impl Default for Window {
    fn default() -> Self {
        Self {
            size: Cell::new(SIZE_FIRST),
            limit: Cell::new(usize::MAX),
            running: Cell::new(0),
            queue: Mutex::new(()),
            changed: Notify::new(),
        }
    }
}

impl Window {
    /// Sets the operator's limit, which also applies to the transfers that are already waiting.
    pub fn set_limit(&self, limit: usize) {
        self.limit.set(limit);
        self.changed.notify_one();
    }

    /// Waits until another transfer may start.
    pub async fn acquire(&self) -> Turn<'_> {
        let _first = self.queue.lock().await;
        while self.running.get() >= self.size.get().min(self.limit.get()) {
            self.changed.notified().await;
        }
        self.running.update(|count| count + 1);
        Turn(self)
    }
}

impl Turn<'_> {
    /// Halves the window if the transfer took longer than `timeout`, and widens a full window if it
    /// was fast.
    pub fn took(&self, time: Duration, timeout: Duration) {
        let size = self.0.size.get();
        let running = self.0.running.get();
        if time >= timeout {
            self.0.size.set((size / 2).max(SIZE_MIN));
        } else if time < timeout / 2 && running >= size {
            self.0.size.set(size + 1);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.running.update(|count| count - 1);
        self.0.changed.notify_one();
    }
}
