//! What readers see of a partition: one moment of it, whole, without a lock.
//!
//! - A view never changes. Its high watermark, last stable offset and log belong together, and
//!   R1 `log_start <= high_watermark <= log_end` holds in it.
//! - A watcher that registers and then looks at the view misses nothing: either the view shows the
//!   change, or the change finds the watcher.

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
use ottla_metadata::BrokerId;

/// One moment of a partition.
#[derive(Clone, Debug)]
pub enum View {
    /// Its log is not open; asking for it opens it.
    Closed,
    /// It answers every request with this.
    Refused(Refusal),
    /// This broker leads it.
    Led(Led),
    /// This broker follows another one, or nobody for now.
    Followed(Followed),
}

/// One moment of a partition that this broker follows.
#[derive(Clone, Debug)]
pub struct Followed {
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader's epoch, or the last leader's if there is none.
    pub leader_epoch: LeaderEpoch,
    /// How far the partition is known to be committed.
    pub high_watermark: Offset,
    /// Whether this log's end may be told to the leader: it is not being truncated, and it is flushed where it must be.
    pub is_fetchable: bool,
    /// How far the log is flushed, if it takes further records and only a flush keeps it from being fetchable.
    pub flushing_from: Option<Offset>,
    /// The log start that the leader is told. It stays behind records that are being copied again, so that the ISR waits for them (R12).
    pub reported_start: Offset,
    /// The log.
    pub log: Arc<LogView>,
}

/// One moment of a partition that this broker leads.
#[derive(Clone, Debug)]
pub struct Led {
    /// The leader epoch, where it began, and the high watermark.
    pub state: EpochState,
    /// The log.
    pub log: Arc<LogView>,
}

impl Followed {
    /// Where the next fetch goes on, and the last epoch that the log knows: of the log itself, whatever the last answer
    /// brought. One without records says nothing of an epoch (KAFKA-15510).
    ///
    /// There is an epoch as soon as there are records, because every batch carries its leader's and a log that lost its
    /// epochs finds them there. So no follower has to begin at its high watermark for want of an epoch, as Kafka's does.
    pub fn goes_on_at(&self) -> (Offset, Option<LeaderEpoch>) {
        (self.log.log_end(), self.log.last_epoch())
    }
}

impl super::Replica {
    /// Whether a follower acknowledges records only once they are flushed (`flush.on.ack`).
    pub fn flushes_on_ack(&self) -> bool {
        self.config.load().settings.flush_on_ack
    }
}

impl Led {
    /// Where an epoch ends in the log. A mirrored log does not list the leader's own epoch, which then counts as beginning at its end.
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

    /// R7: consumers see what is below.
    pub fn high_watermark(&self) -> Offset {
        self.state.high_watermark
    }

    /// R7: `read_committed` consumers see what is below.
    pub fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.state.high_watermark)
    }
}

/// What changed between two views, for whoever waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Bytes that consumers may now read and could not before. It is `u64::MAX` if there are some and their number is not known.
    pub visible_bytes: u64,
    /// Bytes that were appended: followers may read them at once.
    pub appended_bytes: u64,
    /// Something else changed: look again.
    pub is_other: bool,
}

impl Change {
    /// What the change counts towards the bytes that a consumer's fetch waits for.
    pub fn for_consumers(self) -> u64 {
        if self.is_other {
            u64::MAX
        } else {
            self.visible_bytes
        }
    }

    /// What the change counts towards the bytes that a follower's fetch waits for. A new high watermark alone is no reason to answer.
    pub fn for_followers(self) -> u64 {
        if self.is_other {
            u64::MAX
        } else {
            self.appended_bytes
        }
    }
}

/// Someone who waits for a partition to change.
pub trait Watch: fmt::Debug + Send + Sync {
    /// Called by the writer after each change; must not block, and must not submit to a partition.
    fn changed(&self, change: Change);

    /// Tells of a change, and returns whether the watcher wants to hear of further ones.
    fn stays_after(&self, change: Change) -> bool {
        self.changed(change);
        true
    }
}

/// Watches one partition for a reader of many, and lists its changes in the reader's [`News`].
#[derive(Debug)]
pub struct Subscriber<K> {
    news: Arc<News<K>>,
    key: K,
    weigh: fn(Change) -> u64,
}

impl<K> Subscriber<K> {
    /// The reader knows the partition as `key`, and `weigh` says how much a change counts for it.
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

/// The latest view of a partition, and who waits for the next.
#[derive(Debug)]
pub(crate) struct Published {
    view: ArcSwap<View>,
    watchers: Mutex<Watchers>,
}

#[derive(Debug, Default)]
struct Watchers {
    next: u64,
    waiting: BTreeMap<u64, Arc<dyn Watch>>,
}

impl Published {
    /// Begins with a view that many partitions may share.
    pub(crate) fn new(view: Arc<View>) -> Self {
        Self {
            view: ArcSwap::new(view),
            watchers: Mutex::default(),
        }
    }

    pub(crate) fn load(&self) -> arc_swap::Guard<Arc<View>> {
        self.view.load()
    }

    /// Shows the view to readers, then tells who waits.
    pub(crate) fn publish(&self, view: View, change: Change) {
        self.view.store(Arc::new(view));
        let waiting = &mut self.watchers.lock().waiting;
        waiting.retain(|_, watcher| watcher.stays_after(change));
    }

    /// Registers a watcher; it is forgotten by [`Published::forget`].
    pub(crate) fn watch(&self, watcher: Arc<dyn Watch>) -> u64 {
        let mut watchers = self.watchers.lock();
        let id = watchers.next;
        watchers.next += 1;
        watchers.waiting.insert(id, watcher);
        id
    }

    pub(crate) fn forget(&self, id: u64) {
        self.watchers.lock().waiting.remove(&id);
    }
}
