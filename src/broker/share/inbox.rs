//! The list of a share session's partitions that may have records for it. A fetch visits only these.
//!
//! If one of the session's partitions is not listed here, the session is in the queue of that partition's lender, which lists the
//! partition again when records become available.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use ottla_platform::sync::Mutex;

use super::Key;
use super::lender::Lender;

#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    listed: BTreeSet<Key>,
    /// The partition that was visited last.
    cursor: Key,
    has_news: bool,
    parked: Option<Waker>,
    /// The lender that woke this session's fetch. It wakes only one fetch at a time, and relies on that fetch to wake the next.
    woken_by: Weak<Lender>,
}

impl Inbox {
    /// Adds a partition to the list, and returns whether that woke a waiting fetch.
    pub(super) fn list(&self, key: Key, by: Weak<Lender>) -> bool {
        let mut state = self.0.lock();
        state.listed.insert(key);
        state.has_news = true;
        let Some(parked) = state.parked.take() else {
            return false;
        };
        state.woken_by = by;
        drop(state);
        parked.wake();
        true
    }

    pub(super) fn unlist(&self, key: Key) {
        self.0.lock().listed.remove(&key);
    }

    /// Starts a pass over the listed partitions, and returns their number.
    pub(super) fn begin_pass(&self) -> usize {
        let mut state = self.0.lock();
        state.has_news = false;
        state.listed.len()
    }

    /// The next partition in round-robin order. The order continues across fetches, so that a busy partition cannot starve the others.
    pub(super) fn next(&self) -> Option<Key> {
        let mut state = self.0.lock();
        let mut later = state
            .listed
            .range((Bound::Excluded(state.cursor), Bound::Unbounded));
        state.cursor = *later.next().or_else(|| state.listed.first())?;
        Some(state.cursor)
    }

    /// Makes `next` return the last partition again.
    pub(super) fn repeat_turn(&self) {
        let index = &mut self.0.lock().cursor.1;
        *index = index.saturating_sub(1);
    }

    /// Resolves once a partition has been listed since the last pass began.
    pub(super) fn poll_news(&self, waker: &Waker) -> Poll<()> {
        let mut state = self.0.lock();
        if state.has_news {
            return Poll::Ready(());
        }
        state.parked = Some(waker.clone());
        Poll::Pending
    }

    /// Ends the wait of a fetch, and returns the lender that woke it.
    pub(super) fn unpark(&self) -> Option<Arc<Lender>> {
        let mut state = self.0.lock();
        state.parked = None;
        std::mem::take(&mut state.woken_by).upgrade()
    }

    pub(super) fn interrupt(&self) {
        let mut state = self.0.lock();
        state.has_news = true;
        if let Some(parked) = state.parked.take() {
            parked.wake();
        }
    }
}
