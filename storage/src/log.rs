//! One partition's log: a single writer, many readers that never wait for it.
//!
//! The writer is a plain value that its owner drives with `&mut self`. It starts no thread and waits for no disk but
//! the page cache: whatever syncs, renames, removes or scans is posted to the directory's I/O thread, and
//! [`LogEvent`](crate::LogEvent)s tell when it is done. After every change a new [`LogView`] is published whole.
//!
//! An append has two steps. `prepare` checks a batch and gives it offsets without changing the log; `write` puts a
//! whole group of prepared batches into the page cache with one call; `commit` makes them part of the log. A write
//! that fails or falls short is cut back and fails its group, and the log is as if the group had never been.
//!
//! - S1: `log_start <= log_end`, and `flushed_end <= log_end`.
//! - S2: offsets are dense on a leader and rise on a follower. S3: leader epochs never fall.
//! - S5: nothing below the log end changes, except by truncation and by the cleaner, which takes superseded records; and
//!   even then no byte that a reader may hold a range of is rewritten, because a truncated log goes on in a new file, and
//!   a cleaned segment is one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::snapshots::Snapshots;
use crate::batch::BatchView;
use crate::directory::DirectoryFailure;
use crate::epoch_cache::EpochCache;
use crate::holdup::{Holdup, Kind};
use crate::ids::{LeaderEpoch, Offset};
use crate::index::{IndexLimits, SegmentIndex};
use crate::journal::LogKey;
use crate::producer_state::ProducerStates;
use crate::segment::Segment;
use crate::segment::stored_index::StoredIndex;
use crate::segment::trust::Written;
use crate::time::WallMillis;
use crate::view::{Active, LogReader, LogView};

pub(crate) mod aborted_files;
mod append;
pub(crate) mod aside;
mod backlog;
mod cleaning;
mod config;
pub(crate) mod files;
mod follower;
mod idle;
mod lost;
mod recall;
mod reindex;
mod retention;
mod roll;
mod shared;
mod snapshots;
mod transactions;
mod truncate;

#[cfg(test)]
mod tests;

pub use append::{AppendGroup, Committed, LeaderAppend, PrepareError, Prepared, WriteError};
pub(crate) use cleaning::growing_index;
pub use config::{
    CompactionConfig, FlushConfig, LogConfig, ProducerConfig, RetentionConfig, SegmentConfig,
};
pub use follower::{FollowerAppend, FollowerAppendError};
pub use retention::Removed;
pub(crate) use retention::{expires_at, postdated, removable, tell};
pub(crate) use shared::{Extension, LogShared, Opened};
pub(crate) use transactions::{Doubt, Transactions, VisibleTransactions};
pub use truncate::TruncateError;
pub(crate) use truncate::{TruncationSlot, observe};

/// The writer of one log.
#[derive(Debug)]
pub struct PartitionLog {
    shared: Arc<LogShared>,
    config: Arc<LogConfig>,
    bounds: Bounds,
    segments: Arc<[Arc<Segment>]>,
    active: Growing,
    epochs: Arc<EpochCache>,
    producers: ProducerStates,
    snapshots: Snapshots,
    transactions: Transactions,
    /// The first offset of the transaction that is noted as a holdup.
    noted_transaction: Option<Offset>,
    phase: Phase,
    unflushed: Unflushed,
}

/// The log's ends, and the counters that tell views apart.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    log_start: Offset,
    log_end: Offset,
    generation: u64,
    writes: u64,
}

/// What only the writer knows of the last segment.
#[derive(Debug)]
pub(crate) struct Growing {
    pub(crate) size: u64,
    pub(crate) index: SegmentIndex,
    /// The highest timestamp of the segment's first batch.
    pub(crate) first_timestamp: Option<WallMillis>,
    /// When the segment was begun, and stands in for a first timestamp that is not known. Of one that was found, the first
    /// timestamp, or when it was opened.
    pub(crate) created: Option<WallMillis>,
    pub(crate) tail: Option<(Offset, u64)>,
    pub(crate) written: Written,
}

/// Whether appends are possible.
#[derive(Debug)]
enum Phase {
    Ready,
    /// A truncation's files are being put in place.
    Truncating(Arc<TruncationSlot>),
    /// A failed write could not be cut back: the end of the file is not known.
    Failed,
}

/// What waits for a flush.
#[derive(Clone, Copy, Debug, Default)]
struct Unflushed {
    messages: u64,
    bytes: u64,
}

/// A log as recovery or a clean open found it.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) active: Growing,
    pub(crate) epochs: EpochCache,
    /// What the checkpoint holds of them.
    pub(crate) written_epochs: EpochCache,
    pub(crate) producers: ProducerStates,
    /// The offset from which the producers were replayed.
    pub(crate) replayed_from: Offset,
    pub(crate) transactions: Transactions,
    /// The names of the files that are set aside.
    pub(crate) set_aside: Vec<String>,
}

impl Growing {
    /// A segment that begins at `base`.
    pub(crate) fn new(base: Offset, config: &SegmentConfig) -> Self {
        Self {
            size: 0,
            index: SegmentIndex::new(base, index_limits(config)),
            first_timestamp: None,
            created: None,
            tail: None,
            written: Written::default(),
        }
    }

    pub(crate) fn visible(&self) -> Active {
        Active {
            size: self.size,
            index: Arc::new(StoredIndex::snapshot(&self.index)),
            max_timestamp: self.index.max_timestamp(),
            tail: self.tail,
            written: self.written,
        }
    }
}

pub(crate) fn index_limits(config: &SegmentConfig) -> IndexLimits {
    IndexLimits {
        size_max: usize::try_from(config.index_bytes).unwrap_or(usize::MAX),
        interval: u64::from(config.index_interval_bytes),
    }
}

impl Found {
    pub(crate) fn view(&self) -> LogView {
        LogView {
            log_start: self.log_start,
            log_end: self.log_end,
            epochs: Arc::new(self.epochs.clone()),
            segments: self.segments.clone().into(),
            active: self.active.visible(),
            generation: 0,
            transactions: self.transactions.visible(),
            writes: 0,
        }
    }
}

impl PartitionLog {
    pub(crate) fn new(shared: Arc<LogShared>, config: Arc<LogConfig>, found: Found) -> Self {
        let view = shared.view.load_full();
        shared.set_config(&config);
        shared.home.log.get_or_init(|| Arc::downgrade(&shared));
        let cheap_rolls = &shared.directory.cheap_rolls;
        shared.home.checksums.append_under(cheap_rolls);
        Self {
            shared,
            config,
            bounds: Bounds {
                log_start: view.log_start,
                log_end: view.log_end,
                generation: view.generation,
                writes: view.writes,
            },
            segments: Arc::clone(&view.segments),
            active: found.active,
            epochs: Arc::clone(&view.epochs),
            snapshots: Snapshots::new(&view, &found.producers, found.replayed_from),
            producers: found.producers,
            transactions: found.transactions,
            noted_transaction: None,
            phase: Phase::Ready,
            unflushed: Unflushed::default(),
        }
    }

    /// Which log this is.
    pub fn key(&self) -> LogKey {
        self.shared.key
    }

    /// The log as it is now.
    pub fn view(&self) -> Arc<LogView> {
        self.shared.view.load_full()
    }

    /// A handle for readers on other threads.
    pub fn reader(&self) -> LogReader {
        LogReader(Arc::clone(&self.shared.view))
    }

    /// The first offset that may be read.
    pub fn log_start(&self) -> Offset {
        self.bounds.log_start
    }

    /// The offset after the last record.
    pub fn log_end(&self) -> Offset {
        self.bounds.log_end
    }

    /// Everything below is on stable storage. Never above the log end.
    pub fn flushed_end(&self) -> Offset {
        self.shared.flushed()
    }

    /// The settings in force.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Replaces the settings; what is on disk is not touched.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.shared.set_config(&config);
        self.config = config;
    }

    /// What is known of the log's producers.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Forgets producers that have been idle for longer than the settings say; how many.
    ///
    /// One call forgets a few thousand at most. Call it again while [`Self::producer_expiry_due`] has passed.
    pub fn expire_producers(&mut self, now: WallMillis) -> usize {
        let expiration = self.config.producers.expiry;
        self.snapshots.expire_some(now, expiration);
        self.producers.expire_some(now, expiration)
    }

    /// Why the directory is offline, if it is.
    pub fn directory_failure(&self) -> Option<Arc<DirectoryFailure>> {
        self.shared.directory.failure()
    }

    /// Remembers what the journal is to say of the high watermark, and how far readers and the cleaner may go. Writes nothing.
    pub fn note_high_watermark(&mut self, high_watermark: Offset) {
        let bounded = high_watermark.clamp(self.bounds.log_start, self.bounds.log_end);
        if self.transactions.committed(&self.producers, bounded) {
            self.publish();
        }
        let open = self.transactions.first_unstable();
        let stable_end = open.map_or(bounded, |open| open.min(bounded));
        self.shared.note_high_watermark(bounded, stable_end);
        self.note_oldest_transaction();
    }

    fn note_oldest_transaction(&mut self) {
        let first_offset = self.producers.first_open_transaction();
        if std::mem::replace(&mut self.noted_transaction, first_offset) == first_offset {
            return;
        }
        let oldest = self.producers.open_transactions().next().zip(first_offset);
        let holdup = oldest.map(|((producer, _), first_offset)| Holdup::Transaction {
            producer,
            first_offset,
            since: self.shared.directory.now(),
        });
        self.shared.set_holdup(Kind::Transaction, holdup);
    }

    /// Asks for a flush of everything committed so far; a [`LogEvent::Flushed`](crate::LogEvent) answers.
    pub fn request_flush(&mut self) {
        self.unflushed = Unflushed::default();
        self.shared.request_flush();
    }

    /// Notes that `epoch` begins at the log end, as a new leader does. Needs no sync: if a crash
    /// forgets it, no record of that epoch was kept either.
    ///
    /// False, and nothing happens, if the log has seen a later epoch (S3).
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch) -> bool {
        if self
            .epochs
            .latest()
            .is_some_and(|latest| latest.epoch > epoch)
        {
            return false;
        }
        self.learn_epoch(epoch, self.bounds.log_end);
        self.publish();
        true
    }

    fn learn_epoch(&mut self, epoch: LeaderEpoch, start: Offset) {
        // The usual case costs a comparison; only a change copies the cache, because views share it.
        if self
            .epochs
            .latest()
            .is_none_or(|latest| latest.epoch != epoch)
        {
            Arc::make_mut(&mut self.epochs).assign(epoch, start);
        }
    }

    /// Takes a batch that was written into what is known of producers and transactions.
    fn replay(&mut self, batch: &BatchView<'_>) {
        if let Err(error) = self.transactions.replay(&mut self.producers, batch) {
            // It is in the log all the same; a marker that can not be read ends no transaction.
            tracing::error!(log = %self.shared.key, %error, "cannot read a transaction marker, so its transaction stays open");
        }
    }

    /// The last segment; a log always has one.
    fn active_segment(&self) -> Option<&Arc<Segment>> {
        self.segments.last()
    }

    fn next_view(&self) -> LogView {
        LogView {
            log_start: self.bounds.log_start,
            log_end: self.bounds.log_end,
            epochs: Arc::clone(&self.epochs),
            segments: Arc::clone(&self.segments),
            active: self.active.visible(),
            generation: self.bounds.generation,
            transactions: self.transactions.visible(),
            writes: self.bounds.writes,
        }
    }

    fn publish(&self) {
        self.shared.view.store(Arc::new(self.next_view()));
    }

    /// Takes up what a finished truncation left; true if appends are possible.
    pub fn is_ready(&mut self) -> bool {
        if let Phase::Truncating(slot) = &self.phase
            && slot.is_done.load(Ordering::Acquire)
        {
            if let Some(rebuilt) = slot.take_rebuilt() {
                self.producers = rebuilt.producers;
                self.transactions = rebuilt.transactions;
                self.snapshots =
                    Snapshots::new(&self.view(), &self.producers, rebuilt.replayed_from);
                self.publish();
            }
            self.phase = Phase::Ready;
        }
        matches!(self.phase, Phase::Ready)
    }

    pub(crate) fn shared(&self) -> &Arc<LogShared> {
        &self.shared
    }

    fn request_flush_if_due(&mut self, messages: u64, bytes: u64) {
        self.unflushed.messages = self.unflushed.messages.saturating_add(messages);
        self.unflushed.bytes = self.unflushed.bytes.saturating_add(bytes);
        let flush = &self.config.flush;
        let is_sync_due =
            self.unflushed.messages >= flush.messages || self.unflushed.bytes >= flush.dirty_bytes;
        if flush.on_ack {
            self.request_flush();
        } else if is_sync_due {
            self.unflushed = Unflushed::default();
            self.shared.request_sync();
        }
    }
}
