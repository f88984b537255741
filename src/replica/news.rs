//! Tells a reader which of its many partitions have changed, so that it never has to check the
//! others.
//!
//! The partitions' writers add their changes to the reader's list. Each change has a *weight*, such
//! as the number of new bytes.
//!
//! - A change stays listed until the reader takes it. A reader that takes the list and then reads
//!   the partitions misses nothing, because a change becomes visible before it is listed.
//! - A waiting reader is woken when the total weight of the listed changes reaches its threshold.
//! - A reader can disappear without notice, as the client of a fetch session does. If too many
//!   changes accumulate while the reader is not waiting, the list is *abandoned*. Writers then stop
//!   adding to it, and a returning reader must check all its partitions.
//!
//! This file imports nothing of the crate, because the loom tests compile it by itself.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::task::{Poll, Waker};

#[cfg(loom)]
use loom::sync::{Mutex, MutexGuard};
#[cfg(not(loom))]
use std::sync::{Mutex, MutexGuard};

/// The list of partitions that have changed since one reader last took the list. `K` is the
/// reader's key for a partition.
#[derive(Debug)]
pub struct News<K>(Mutex<ChangeListState<K>>);

#[derive(Debug)]
struct ChangeListState<K> {
    changed: BTreeSet<K>,
    weight: u64,
    /// The waiting reader's waker and threshold. The reader is woken when `weight`, the total size
    /// of the listed changes, reaches the threshold.
    waiting: Option<(Waker, u64)>,
    /// The number of further changes that the list accepts while the reader is not waiting. `None`
    /// once the list is abandoned.
    changes_until_abandoned: Option<usize>,
}

/// The list has stopped recording changes, because its reader was inactive for too long. The reader
/// has to create a new list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abandoned;

impl<K: Ord> News<K> {
    /// Creates an empty list. If more than `patience` changes accumulate while the reader is not
    /// waiting, the list stops recording.
    pub fn new(patience: usize) -> Self {
        Self(Mutex::new(ChangeListState {
            changed: BTreeSet::new(),
            weight: 0,
            waiting: None,
            changes_until_abandoned: Some(patience),
        }))
    }

    /// Adds the partition `key` to the reader's list of changed partitions. `weight` is the size of
    /// the change, such as the number of new bytes. Wakes the reader once the total weight reaches
    /// the amount that it is waiting for.
    ///
    /// # Errors
    /// Fails if the list has stopped recording because its reader was inactive for too long. The
    /// caller need not report further changes.
    pub fn note(&self, key: K, weight: u64) -> Result<(), Abandoned> {
        let mut state = self.lock_state();
        if state.waiting.is_none() {
            state.changes_until_abandoned = state
                .changes_until_abandoned
                .and_then(|left| left.checked_sub(1));
        }
        state.changes_until_abandoned.ok_or(Abandoned)?;
        state.changed.insert(key);
        state.weight = state.weight.saturating_add(weight);
        let total = state.weight;
        let woken = state.waiting.take_if(|(_, wanted)| total >= *wanted);
        drop(state);
        if let Some((waker, _)) = woken {
            waker.wake();
        }
        Ok(())
    }

    /// Removes and returns the changed partitions, and cancels the reader's wait.
    ///
    /// `patience` is how many further changes the list accepts while the reader is not waiting.
    /// Beyond that number, the list assumes that the reader has gone, and stops recording.
    ///
    /// # Errors
    /// Fails if the list has stopped recording, which is permanent.
    pub fn take(&self, patience: usize) -> Result<BTreeSet<K>, Abandoned> {
        let mut state = self.lock_state();
        *state.changes_until_abandoned.as_mut().ok_or(Abandoned)? = patience;
        (state.weight, state.waiting) = (0, None);
        Ok(std::mem::take(&mut state.changed))
    }

    /// Returns `Ready` once the changes since the last [`News::take`] have a total weight (such as
    /// a number of new bytes) of at least `wanted`. Also returns `Ready` if changes are no longer
    /// being recorded, because the reader was inactive for too long.
    pub fn poll_weight(&self, wanted: u64, waker: &Waker) -> Poll<()> {
        let mut state = self.lock_state();
        if state.weight >= wanted || state.changes_until_abandoned.is_none() {
            return Poll::Ready(());
        }
        state.waiting = Some((waker.clone(), wanted));
        Poll::Pending
    }

    /// Wakes a waiting reader, even if nothing has changed.
    pub fn interrupt(&self) {
        let waiting = self.lock_state().waiting.take();
        if let Some((waker, _)) = waiting {
            waker.wake();
        }
    }

    fn lock_state(&self) -> MutexGuard<'_, ChangeListState<K>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(not(loom))]
#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_reader_is_woken_once_when_its_threshold_is_reached() {
        let woken = Arc::new(WakeCounter::default());
        let waker = Waker::from(woken.clone());
        let news = News::new(9);
        news.note('a', 3).unwrap();
        assert!(news.poll_weight(10, &waker).is_pending());
        news.note('b', 6).unwrap();
        news.note('c', 0).unwrap();
        assert_eq!(woken.0.load(Ordering::Relaxed), 0);
        news.note('a', 1).unwrap();
        news.note('a', 1).unwrap();
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(news.poll_weight(10, &waker).is_ready());
        assert_eq!(news.take(9), Ok(BTreeSet::from(['a', 'b', 'c'])));
        assert!(news.poll_weight(1, &waker).is_pending());
    }

    #[test]
    fn a_change_list_stops_recording_only_while_no_reader_waits() {
        let news = News::new(2);
        assert!(news.poll_weight(1, Waker::noop()).is_pending());
        for _ in 0..5 {
            news.note('a', 0).unwrap();
        }
        news.take(2).unwrap();
        news.note('a', 0).unwrap();
        news.note('a', 0).unwrap();
        assert_eq!(news.note('b', 0), Err(Abandoned));
        assert!(news.poll_weight(1, Waker::noop()).is_ready());
        assert_eq!(news.take(2), Err(Abandoned));
    }
}
