//! The *view* of a partition: a consistent state that readers use without taking a lock.
//!
//! The partition's writer publishes a new view after each change, and then notifies the registered
//! watchers.
//!
//! - A view is immutable. Its high watermark, last stable offset and log are from the same moment,
//!   and they satisfy R1 (`log_start <= high_watermark <= log_end`).
//! - A watcher that registers and then reads the view misses no change. Either the view includes
//!   the change, or the watcher is notified.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_platform::sync::Mutex;
use ottla_storage::epoch_cache::EpochEnd;
use ottla_storage::{LeaderEpoch, LogView, Offset};

use super::core::effect::Refusal;
pub use super::core::partition::EpochState;
use super::news::News;
use super::stalls::WriteProgress;
use ottla_metadata::BrokerId;

/// The view of a partition on this broker.
#[derive(Clone, Debug)]
pub enum View {
    /// The log is not open. `Replica::ask_open` opens it.
    Closed,
    /// The partition refuses every request. The value is the reason.
    Refused(Refusal),
    /// This broker leads the partition.
    Led(Led),
    /// This broker is a follower. The partition may currently have no leader.
    Followed(Followed),
}

/// The view of a partition that this broker follows.
#[derive(Clone, Debug)]
pub struct Followed {
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The partition's leader epoch, which is also set while the partition has no leader.
    pub leader_epoch: LeaderEpoch,
    /// The high watermark that this follower knows.
    pub high_watermark: Offset,
    /// Whether the follower may now fetch from its log end. The log must be ready for appends. With
    /// `flush.on.ack` it must also be flushed, because the leader takes a fetch as an
    /// acknowledgement of all records below the fetch offset. So must a new copy that has just
    /// caught up (invariant R15).
    pub is_fetchable: bool,
    /// Set if `flush.on.ack` and an unfinished flush are the only reason why `is_fetchable` is
    /// false. The value is the offset up to which the log is already flushed. The log can accept
    /// further records during the flush.
    pub flushing_from: Option<Offset>,
    /// The log start offset to report to the leader. While the follower restores records that it
    /// deleted too early, it reports a higher offset than its actual log start. The leader then
    /// does not count it as in sync, because an in-sync follower's log must start no later than the
    /// leader's (invariant R12).
    pub reported_start: Offset,
    /// The log.
    pub log: Arc<LogView>,
}

/// The view of a partition that this broker leads.
#[derive(Clone, Debug)]
pub struct Led {
    /// The leader epoch, the epoch's start offset, and the high watermark.
    pub state: EpochState,
    /// The log.
    pub log: Arc<LogView>,
}

impl Followed {
    /// Returns the offset and the last leader epoch for the next fetch. Both come from the log
    /// instead of the last response, because an empty response carries no epoch (KAFKA-15510).
    ///
    /// A log with records always has a last epoch, because a lost epoch history is rebuilt from the
    /// batch headers. Kafka's fallback for a missing epoch, truncating to the high watermark, is
    /// therefore not needed.
    pub fn goes_on_at(&self) -> (Offset, Option<LeaderEpoch>) {
        (self.log.log_end(), self.log.last_epoch())
    }
}

impl super::Replica {
    /// Whether a follower acknowledges records only once they are flushed (`flush.on.ack`).
    pub fn flushes_on_ack(&self) -> bool {
        self.config.load().settings.flush_on_ack
    }

    /// The partition's `min.insync.replicas`.
    pub fn min_insync_replicas(&self) -> ottla_config::MinInsyncReplicas {
        self.config.load().settings.min_insync_replicas
    }
}

impl Led {
    /// Returns where `epoch` ends in the log. In a topic that is mirrored from another cluster, the
    /// log does not record the current leader epoch. That epoch is then treated as starting at the
    /// log's end.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.log.end_offset_for(epoch).or_else(|| {
            let before = self
                .log
                .last_epoch()
                .filter(|_| epoch < self.state.leader_epoch);
            (epoch <= self.state.leader_epoch).then(|| EpochEnd {
                epoch: before.unwrap_or(epoch),
                end: self.log.log_end(),
            })
        })
    }

    /// Invariant R7: consumers see only the records below this offset.
    pub fn high_watermark(&self) -> Offset {
        self.state.high_watermark
    }

    /// Invariant R7: `read_committed` consumers see only the records below this offset.
    pub fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.state.high_watermark)
    }
}

/// The difference between two consecutive views, as reported to watchers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The number of bytes that have become visible to consumers, or `u64::MAX` if that is unknown.
    /// Always 0 if `is_other` is set.
    pub visible_bytes: u64,
    /// The number of appended bytes, which followers can read at once.
    pub appended_bytes: u64,
    /// Whether there may be a change other than new bytes, such as a new role or log start. The
    /// watcher must then read the view again.
    pub is_other: bool,
}

impl Change {
    /// Returns how many bytes this change adds towards the `min_bytes` of a waiting consumer fetch.
    /// If something other than new bytes may have changed, returns `u64::MAX`, which satisfies any
    /// minimum.
    pub fn for_consumers(self) -> u64 {
        if self.is_other {
            u64::MAX
        } else {
            self.visible_bytes
        }
    }

    /// How many bytes this change contributes to the `min_bytes` of a waiting follower fetch. A
    /// change such as a new role or log start returns `u64::MAX`, which satisfies any minimum.
    pub fn for_followers(self) -> u64 {
        if self.is_other {
            u64::MAX
        } else {
            self.appended_bytes
        }
    }
}

/// A watcher, which is notified of a partition's changes.
pub trait Watch: fmt::Debug + Send + Sync {
    /// Called under the partition's lock after each change. Must not block or submit a request.
    fn changed(&self, change: Change);

    /// Handles a change like `changed`, and returns whether the watcher wants to stay registered.
    fn stays_after(&self, change: Change) -> bool {
        self.changed(change);
        true
    }
}

/// A watcher that records one partition's changes in a shared [`News`], so that a reader can wait
/// for many partitions at once.
#[derive(Debug)]
pub struct Subscriber<K> {
    news: Arc<News<K>>,
    key: K,
    weigh: fn(Change) -> u64,
}

impl<K> Subscriber<K> {
    /// Creates a subscriber that records a partition's changes in `news`, under `key`. `weigh`
    /// converts each change to an amount that counts towards the reader's wake-up threshold, such
    /// as a fetch's `min_bytes`.
    pub fn new(news: Arc<News<K>>, key: K, weigh: fn(Change) -> u64) -> Arc<Self> {
        Arc::new(Self { news, key, weigh })
    }
}

impl<K: Copy + Ord + fmt::Debug + Send + Sync> Watch for Subscriber<K> {
    fn changed(&self, change: Change) {
        self.stays_after(change);
    }

    fn stays_after(&self, change: Change) -> bool {
        self.news.note(self.key, (self.weigh)(change)).is_ok()
    }
}

/// The latest view of a partition, and the partition's watchers.
#[derive(Debug)]
pub(crate) struct PublishedView {
    pub(crate) progress: WriteProgress,
    view: ArcSwap<View>,
    watchers: Mutex<Watchers>,
}

#[derive(Debug, Default)]
struct Watchers {
    next: u64,
    waiting: BTreeMap<u64, Arc<dyn Watch>>,
}

impl PublishedView {
    /// Starts with an initial view, which many partitions may share.
    pub(crate) fn new(view: Arc<View>) -> Self {
        Self {
            progress: WriteProgress::default(),
            view: ArcSwap::new(view),
            watchers: Mutex::default(),
        }
    }

    pub(crate) fn load(&self) -> arc_swap::Guard<Arc<View>> {
        self.view.load()
    }

    /// Makes the view visible to readers, and then notifies the watchers.
    pub(crate) fn publish(&self, view: View, change: Change) {
        self.view.store(Arc::new(view));
        let waiting = &mut self.watchers.lock().waiting;
        waiting.retain(|_, watcher| watcher.stays_after(change));
    }

    /// Registers a watcher, and returns the id with which [`PublishedView::remove_watcher`] removes
    /// it.
    pub(crate) fn add_watcher(&self, watcher: Arc<dyn Watch>) -> u64 {
        let mut watchers = self.watchers.lock();
        let id = watchers.next;
        watchers.next += 1;
        watchers.waiting.insert(id, watcher);
        id
    }

    pub(crate) fn remove_watcher(&self, id: u64) {
        self.watchers.lock().waiting.remove(&id);
    }
}
