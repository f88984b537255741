//! Supports requests that are *parked*, which means that they wait for new records or for the high
//! watermark.
//!
//! - The number of parked fetches is limited. Beyond the limit, a fetch is answered at once with
//!   the available records. A produce request can always wait, because each connection already
//!   limits its requests in flight.
//! - A request waits on the thread that received it. A wake-up from the same thread costs only a
//!   push to that thread's run queue.
//! - When the node shuts down, all parked fetches are woken, and no more are parked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Waker;

use ottla_platform::sync::Mutex;
use ottla_replica::view::{Change, Watch};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// The waker of one waiting request, which several threads may want to wake.
#[derive(Debug, Default)]
pub(crate) struct WakeCell(Mutex<Option<Waker>>);

impl WakeCell {
    /// Registers the waker. Check the awaited condition again afterwards, so that no wake-up is
    /// missed.
    pub(crate) fn register_waker(&self, waker: &Waker) {
        let mut cell = self.0.lock();
        if !cell.as_ref().is_some_and(|known| known.will_wake(waker)) {
            *cell = Some(waker.clone());
        }
    }

    pub(crate) fn wake(&self) {
        let waker = self.0.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Watch for WakeCell {
    fn changed(&self, _change: Change) {
        self.wake();
    }
}

/// Counts and limits the fetches that are waiting for records.
#[derive(Debug)]
pub struct Purgatory {
    parked: AtomicUsize,
    place_count: usize,
    is_closed: AtomicBool,
    closing: Arc<Notify>,
}

impl Purgatory {
    /// Creates a purgatory for at most `place_count` fetches.
    pub(crate) fn new(place_count: usize) -> Arc<Self> {
        Arc::new(Self {
            parked: AtomicUsize::new(0),
            place_count,
            is_closed: AtomicBool::new(false),
            closing: Arc::default(),
        })
    }

    /// Wakes all waiting fetches, and makes later fetches return without waiting. Called when the
    /// node stops.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.closing.notify_waiters();
    }

    /// Whether the node is stopping.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Waits until the node is stopping.
    pub(crate) async fn wait_until_closed(&self) {
        let closing = self.closing.notified();
        if !self.is_closed() {
            closing.await;
        }
    }

    /// Reserves a slot in which a fetch may wait. Returns `None` if all slots are taken or the node
    /// is stopping.
    pub(crate) fn try_reserve_slot(self: &Arc<Self>) -> Option<PurgatorySlot> {
        let closing = Box::pin(self.closing.clone().notified_owned());
        let place = PurgatorySlot {
            purgatory: self.clone(),
            closing,
        };
        let before = self.parked.fetch_add(1, Ordering::AcqRel);
        let is_free = before < self.place_count && !self.is_closed();
        // If no slot is granted, `place` is dropped here, which undoes the increment of `parked`.
        is_free.then_some(place)
    }

    /// The number of fetches that are waiting for records.
    pub fn parked(&self) -> usize {
        self.parked.load(Ordering::Acquire)
    }
}

/// The slot that a waiting fetch occupies in the purgatory. Dropping this value frees the slot.
#[derive(Debug)]
pub(crate) struct PurgatorySlot {
    purgatory: Arc<Purgatory>,
    /// Resolves when the purgatory closes.
    pub(crate) closing: std::pin::Pin<Box<OwnedNotified>>,
}

impl Drop for PurgatorySlot {
    fn drop(&mut self) {
        self.purgatory.parked.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_purgatory_grants_a_slot_only_after_one_is_dropped() {
        let purgatory = Purgatory::new(2);
        let first = purgatory.try_reserve_slot().unwrap();
        let _second = purgatory.try_reserve_slot().unwrap();
        assert!(purgatory.try_reserve_slot().is_none());
        assert_eq!(purgatory.parked(), 2);
        drop(first);
        assert!(purgatory.try_reserve_slot().is_some());
    }

    #[test]
    fn a_closed_purgatory_grants_no_slot() {
        let purgatory = Purgatory::new(2);
        purgatory.close();
        assert!(purgatory.try_reserve_slot().is_none());
        assert_eq!(purgatory.parked(), 0);
    }
}
