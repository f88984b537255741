//! Lists the partitions of a share session that may have records available. A fetch visits only the
//! listed partitions.
//!
//! A partition that runs out of records is removed from the list, and the session joins that
//! partition's wait queue (see `partition`). When records become available, the partition is added
//! to the list again.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use ottla_platform::sync::Mutex;

use super::TopicIdPartition;
use super::partition::SharePartition;

#[derive(Debug, Default)]
pub(super) struct ReadyPartitionInbox(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    listed: BTreeSet<TopicIdPartition>,
    /// Fetches take the partitions in `listed` in round-robin order. The next partition is the
    /// first one after this key.
    cursor: TopicIdPartition,
    has_news: bool,
    parked: Option<Waker>,
    /// The partition that woke this session's fetch. A partition wakes only one of its waiting
    /// fetches, so this fetch must later wake the next fetch that waits for the same partition.
    woken_by: Weak<SharePartition>,
}

impl ReadyPartitionInbox {
    /// Adds a partition to the list, and returns whether that woke a waiting fetch.
    pub(super) fn mark_ready(&self, key: TopicIdPartition, by: Weak<SharePartition>) -> bool {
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

    pub(super) fn remove_partition(&self, key: TopicIdPartition) {
        self.0.lock().listed.remove(&key);
    }

    /// Clears the pending notification, and returns the number of partitions in the inbox. A share
    /// fetch calls this before each pass over those partitions.
    pub(super) fn begin_pass(&self) -> usize {
        let mut state = self.0.lock();
        state.has_news = false;
        state.listed.len()
    }

    /// The next partition in round-robin order. The order continues across fetches, so that a busy
    /// partition cannot starve the others.
    pub(super) fn next_partition(&self) -> Option<TopicIdPartition> {
        let mut state = self.0.lock();
        let mut later = state
            .listed
            .range((Bound::Excluded(state.cursor), Bound::Unbounded));
        state.cursor = *later.next().or_else(|| state.listed.first())?;
        Some(state.cursor)
    }

    /// Moves the cursor back, so that `next_partition` repeats the partition that it returned most
    /// recently.
    pub(super) fn revisit_last_partition(&self) {
        let index = &mut self.0.lock().cursor.1;
        *index = index.saturating_sub(1);
    }

    /// Returns `Ready` if the share fetch has been notified since it began its latest pass over the
    /// partitions. Otherwise registers `waker`. The notifications come from `mark_ready` and
    /// `wake_fetch`.
    pub(super) fn poll_notified(&self, waker: &Waker) -> Poll<()> {
        let mut state = self.0.lock();
        if state.has_news {
            return Poll::Ready(());
        }
        state.parked = Some(waker.clone());
        Poll::Pending
    }

    /// Removes the waiting fetch's waker. Returns the partition that woke the fetch, if any.
    pub(super) fn unregister_waker(&self) -> Option<Arc<SharePartition>> {
        let mut state = self.0.lock();
        state.parked = None;
        std::mem::take(&mut state.woken_by).upgrade()
    }

    pub(super) fn wake_fetch(&self) {
        let mut state = self.0.lock();
        state.has_news = true;
        if let Some(parked) = state.parked.take() {
            parked.wake();
        }
    }
}
