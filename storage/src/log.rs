//! The log of one partition. It has a single writer, and any number of readers, which never wait
//! for the writer.
//!
//! The writer, `PartitionLog`, runs on its caller's thread and writes only to the page cache. It
//! queues slow work such as syncs, renames and removals for the directory's I/O thread, which
//! reports back with a [`LogEvent`](crate::LogEvent). After changing the log, the writer atomically
//! publishes an immutable snapshot, a [`LogView`], for the readers.
//!
//! An append has three steps. `prepare` checks a batch and assigns its offsets. `write` puts a
//! group of prepared batches into the page cache with one call. `commit` makes them part of the
//! log. If the write fails, the whole group fails and the file is truncated to its old size. If
//! that truncation fails too, the log accepts no more appends.
//!
//! - Invariant S1: `log_start <= log_end`, and `flushed_end <= log_end`.
//! - Invariant S2: a leader assigns offsets without gaps, and a follower accepts only increasing
//!   offsets. Invariant S3: leader epochs never decrease.
//! - Invariant S5: nothing below the log end changes, except by truncation, repair and compaction.
//!   Compaction removes only obsolete records. Bytes that a reader may be using are never
//!   overwritten, because a truncated log continues in a new file, and compaction writes new files
//!   too.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::snapshots::SnapshotTracker;
use self::start_sync::StartSync;
use crate::batch::BatchView;
use crate::epoch_cache::EpochCache;
use crate::holdup::{CleanupDelayKind, Holdup};
use crate::ids::{LeaderEpoch, Offset};
use crate::index::{IndexLimits, SegmentIndex};
use crate::journal::LogKey;
use crate::producer_state::ProducerStates;
use crate::segment::Segment;
use crate::segment::stored_index::SegmentIndexSnapshot;
use crate::segment::trust::RecentWrites;
use crate::time::WallMillis;
use crate::view::{ActiveSegmentView, LogReader, LogView, Tail};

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
pub(crate) mod rebuild;
mod recall;
mod reindex;
mod retention;
mod roll;
mod shared;
mod snapshots;
mod start_sync;
mod transactions;
mod truncate;

pub use append::{AppendGroup, Committed, LeaderAppend, PrepareError, Prepared, WriteError};
pub(crate) use cleaning::empty_index;
pub use config::{
    CompactionConfig, FlushConfig, LogConfig, ProducerConfig, RetentionConfig, SegmentConfig,
};
pub use follower::{FollowerAppend, FollowerAppendError};
pub use retention::Removed;
pub(crate) use retention::{
    describe_segment_if_future_dated, expires_at, plan_segment_deletions, report_deleted_segments,
};
pub(crate) use shared::{InitialState, LogShared, UnflushedBatches};
pub(crate) use transactions::{Transactions, TransactionsOpenAtHole, TransactionsView};
pub use truncate::TruncateError;
pub(crate) use truncate::{TruncationResultSlot, add_batch_to_index};

/// The writer of one log.
#[derive(Debug)]
pub struct PartitionLog {
    shared: Arc<LogShared>,
    config: Arc<LogConfig>,
    bounds: OffsetsAndCounters,
    segments: Arc<[Arc<Segment>]>,
    active: ActiveSegmentState,
    epochs: Arc<EpochCache>,
    producers: ProducerStates,
    snapshots: SnapshotTracker,
    transactions: Transactions,
    /// The first offset of the oldest open transaction, as last reported to the data directory.
    /// Used to skip duplicate reports.
    reported_transaction_offset: Option<Offset>,
    phase: WriterPhase,
    unflushed: UnflushedCounts,
    start_sync: StartSync,
}

/// The log's start and end offsets, and the number of truncations (`generation`) and writes since
/// the log was opened.
#[derive(Clone, Copy, Debug)]
struct OffsetsAndCounters {
    log_start: Offset,
    log_end: Offset,
    generation: u64,
    writes: u64,
}

/// The writer's private state of the active segment.
#[derive(Debug)]
pub(crate) struct ActiveSegmentState {
    pub(crate) size: u64,
    pub(crate) index: SegmentIndex,
    /// The highest timestamp of the segment's first batch that has timestamps.
    pub(crate) first_timestamp: Option<WallMillis>,
    /// When the segment was created, for time-based rolling. For a segment loaded from disk, this
    /// is the earlier of its first timestamp and the time of loading.
    pub(crate) created: Option<WallMillis>,
    pub(crate) tail: Option<Tail>,
    pub(crate) written: RecentWrites,
}

/// Whether appends are possible.
#[derive(Debug)]
enum WriterPhase {
    Ready,
    /// Appends must wait, because the I/O thread is still changing the log's files after a
    /// truncation.
    Truncating(Arc<TruncationResultSlot>),
    /// A failed write could not be undone, so the end of the file is unknown.
    Failed,
}

/// The records and bytes that were appended since the writer last requested a flush.
#[derive(Clone, Copy, Debug, Default)]
struct UnflushedCounts {
    messages: u64,
    bytes: u64,
}

/// The state of a log as read from its files when the log is opened, with or without recovery.
#[derive(Debug)]
pub(crate) struct LoadedLog {
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) active: ActiveSegmentState,
    pub(crate) epochs: EpochCache,
    /// The leader epochs that the checkpoint file holds.
    pub(crate) written_epochs: EpochCache,
    pub(crate) producers: ProducerStates,
    /// The offset from which batches were replayed to rebuild `producers`.
    pub(crate) replayed_from: Offset,
    pub(crate) transactions: Transactions,
    /// The names of the log's `.aside` files. These files keep damaged or truncated records so that
    /// an operator can inspect them.
    pub(crate) set_aside: Vec<String>,
}

impl ActiveSegmentState {
    /// Creates the state of an empty segment with the base offset `base`.
    pub(crate) fn new(base: Offset, config: &SegmentConfig) -> Self {
        Self {
            size: 0,
            index: SegmentIndex::new(base, index_limits(config)),
            first_timestamp: None,
            created: None,
            tail: None,
            written: RecentWrites::default(),
        }
    }

    pub(crate) fn view(&self) -> ActiveSegmentView {
        ActiveSegmentView {
            size: self.size,
            index: Arc::new(SegmentIndexSnapshot::snapshot(&self.index)),
            max_timestamp: self.index.max_timestamp(),
            tail: self.tail.clone(),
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

impl LoadedLog {
    pub(crate) fn view(&self) -> LogView {
        LogView {
            log_start: self.log_start,
            log_end: self.log_end,
            epochs: Arc::new(self.epochs.clone()),
            segments: self.segments.clone().into(),
            active: self.active.view(),
            generation: 0,
            transactions: self.transactions.view_for_readers(),
            writes: 0,
        }
    }
}

impl PartitionLog {
    pub(crate) fn new(shared: Arc<LogShared>, config: Arc<LogConfig>, found: LoadedLog) -> Self {
        let view = shared.view.load_full();
        shared.set_config(&config);
        shared.home.log.get_or_init(|| Arc::downgrade(&shared));
        let roll_write_policy = &shared.directory.roll_write_policy;
        shared.home.checksums.enable_appends(roll_write_policy);
        Self {
            shared,
            config,
            bounds: OffsetsAndCounters {
                log_start: view.log_start,
                log_end: view.log_end,
                generation: view.generation,
                writes: view.writes,
            },
            segments: Arc::clone(&view.segments),
            active: found.active,
            epochs: Arc::clone(&view.epochs),
            snapshots: SnapshotTracker::new(&view, &found.producers, found.replayed_from),
            producers: found.producers,
            transactions: found.transactions,
            reported_transaction_offset: None,
            phase: WriterPhase::Ready,
            unflushed: UnflushedCounts::default(),
            start_sync: StartSync::new(view.log_start),
        }
    }

    /// The topic id and partition number of this log.
    pub fn key(&self) -> LogKey {
        self.shared.key
    }

    /// An immutable snapshot of the log's current state.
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

    /// The offset below which all records are on stable storage. It never exceeds the log end.
    pub fn flushed_end(&self) -> Offset {
        self.shared.flushed_offset()
    }

    /// The log's current settings.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// Replaces the settings. Existing files are not changed.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.shared.set_config(&config);
        self.config = config;
    }

    /// The state of the log's producers.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Removes producers that have been idle for longer than the configured expiry and have no open
    /// transaction. Returns how many.
    ///
    /// One call does a limited amount of work. Repeat the call as long as
    /// [`Self::producer_expiry_due`] returns a time in the past.
    pub fn expire_producers(&mut self, now: WallMillis) -> usize {
        let expiration = self.config.producers.expiry;
        self.snapshots.expire_idle_producers(now, expiration);
        self.producers.remove_some_expired(now, expiration)
    }

    /// Records the high watermark, clamped to the log's start and end. Neither the last stable
    /// offset nor compaction advances beyond it.
    ///
    /// This call does no I/O. The value reaches the disk with the log's next record in the
    /// partition journal.
    pub fn note_high_watermark(&mut self, high_watermark: Offset) {
        let bounded = high_watermark.clamp(self.bounds.log_start, self.bounds.log_end);
        if self
            .transactions
            .advance_high_watermark(&self.producers, bounded)
        {
            self.publish_view();
        }
        let open = self.transactions.first_unstable_offset();
        let stable_end = open.map_or(bounded, |open| open.min(bounded));
        self.shared
            .set_high_watermark_and_stable_end(bounded, stable_end);
        self.report_oldest_open_transaction();
    }

    fn report_oldest_open_transaction(&mut self) {
        let first_offset = self.producers.first_open_transaction();
        if std::mem::replace(&mut self.reported_transaction_offset, first_offset) == first_offset {
            return;
        }
        let oldest = self.producers.open_transactions().next().zip(first_offset);
        let holdup = oldest.map(|((producer, _), first_offset)| Holdup::Transaction {
            producer,
            first_offset,
            since: self.shared.directory.now(),
        });
        self.shared
            .set_cleanup_delay_reason(CleanupDelayKind::Transaction, holdup);
    }

    /// Requests a flush of all records appended so far. [`LogEvent::Flushed`](crate::LogEvent)
    /// reports its completion.
    pub fn request_flush(&mut self) {
        self.unflushed = UnflushedCounts::default();
        self.shared.request_flush();
    }

    /// Like [`Self::request_flush`], but syncs the log's own files instead of using the write-ahead
    /// log.
    pub(crate) fn request_sync(&mut self) {
        self.unflushed = UnflushedCounts::default();
        self.shared.request_sync();
    }

    /// Like [`Self::request_sync`], for a log that no client waits for. Only a few such syncs run
    /// between two flushes of other logs.
    pub fn request_low_priority_sync(&mut self) {
        self.unflushed = UnflushedCounts::default();
        self.shared.request_low_priority_flush();
    }

    /// Records that `epoch` starts at the log end, unless it is the latest epoch already. A new
    /// leader calls this. No sync is needed: if a batch of the epoch survives a crash, recovery
    /// restores the epoch from that batch.
    ///
    /// Returns false and changes nothing if the log already has a later epoch (invariant S3).
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch) -> bool {
        if self
            .epochs
            .latest()
            .is_some_and(|latest| latest.epoch > epoch)
        {
            return false;
        }
        self.record_epoch_start(epoch, self.bounds.log_end);
        self.publish_view();
        true
    }

    fn record_epoch_start(&mut self, epoch: LeaderEpoch, start: Offset) {
        // The readers' views share the epoch cache, so `make_mut` copies the cache. Avoid that copy
        // if the epoch is unchanged.
        if self
            .epochs
            .latest()
            .is_none_or(|latest| latest.epoch != epoch)
        {
            Arc::make_mut(&mut self.epochs).assign(epoch, start);
        }
    }

    /// Applies a written batch to the producer and transaction state.
    fn update_producer_state(&mut self, batch: &BatchView<'_>) {
        if let Err(error) = self.transactions.apply_batch(&mut self.producers, batch) {
            // The batch is already in the log, so it is too late to refuse it.
            tracing::error!(log = %self.shared.key, %error, "cannot read a transaction marker, so its transaction stays open");
        }
    }

    /// The last segment, which receives the appends. Always `Some`, because a log has at least one
    /// segment.
    fn active_segment(&self) -> Option<&Arc<Segment>> {
        self.segments.last()
    }

    fn build_view(&self) -> LogView {
        LogView {
            log_start: self.bounds.log_start,
            log_end: self.bounds.log_end,
            epochs: Arc::clone(&self.epochs),
            segments: Arc::clone(&self.segments),
            active: self.active.view(),
            generation: self.bounds.generation,
            transactions: self.transactions.view_for_readers(),
            writes: self.bounds.writes,
        }
    }

    fn publish_view(&self) {
        self.shared.publish_view(Arc::new(self.build_view()));
    }

    /// Whether the log accepts appends. If a truncation has just finished, this first installs the
    /// rebuilt producer state.
    pub fn is_ready(&mut self) -> bool {
        if let WriterPhase::Truncating(slot) = &self.phase
            && slot.is_done.load(Ordering::Acquire)
        {
            if let Some(rebuilt) = slot.take_rebuilt_state() {
                self.producers = rebuilt.producers;
                self.transactions = rebuilt.transactions;
                self.snapshots =
                    SnapshotTracker::new(&self.view(), &self.producers, rebuilt.replayed_from);
                self.ensure_snapshot_if_without_epochs();
                self.publish_view();
            }
            self.phase = WriterPhase::Ready;
        }
        matches!(self.phase, WriterPhase::Ready)
    }

    pub(crate) fn shared(&self) -> &Arc<LogShared> {
        &self.shared
    }

    /// Counts an append, and requests a flush if one is due.
    fn on_appended(&mut self, messages: u64, bytes: u64) {
        self.unflushed.messages = self.unflushed.messages.saturating_add(messages);
        self.unflushed.bytes = self.unflushed.bytes.saturating_add(bytes);
        let flush = &self.config.flush;
        let is_sync_due =
            self.unflushed.messages >= flush.messages || self.unflushed.bytes >= flush.dirty_bytes;
        if flush.on_ack {
            self.request_flush();
        } else if is_sync_due {
            self.request_sync();
        }
    }
}
