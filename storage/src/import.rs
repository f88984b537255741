//! Imports a partition directory that Apache Kafka wrote. The result is a cleanly closed ottla log
//! (decision 0038).
//!
//! - Kafka's files are never modified. Each imported batch is checked for its offset order, epoch
//!   order and CRC (invariants S2, S3, S4).
//! - Indexes, producer state and aborted transactions are rebuilt from the batches, because Kafka
//!   maintains those files by different rules.
//! - An offset gap between two segments is covered by a new segment with an empty batch (a filler),
//!   so no imported segment is modified.
//! - A segment is hard-linked only if it is sealed, synced and committed, because Kafka will not
//!   modify such a segment. All other segments are copied.

mod files;
mod read;
mod restored;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::batch::{BatchView, LogOrder};
use crate::epoch_cache::EpochCache;
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::index::AbortedTxnIndex;
use crate::journal::LogState;
use crate::log::{ActiveSegmentState, SegmentConfig, Transactions, add_batch_to_index};
use crate::producer_state::ProducerStates;
use crate::segment::FileKind;
use crate::time::WallMillis;
use files::LogBuilder;
pub use read::{FileEnd, read_batches, segments};
pub use restored::{RestoreOptions, RestoredLog};

/// A log of a stopped Kafka broker. The offsets come from that broker's checkpoint files.
#[derive(Clone, Debug)]
pub struct KafkaLog {
    /// The partition's directory.
    pub dir: PathBuf,
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub id: LogId,
    /// The log start offset from the checkpoint. If the first segment's base offset is higher, the
    /// log starts there instead.
    pub log_start: Offset,
    /// The offset below which all records were committed.
    pub high_watermark: Offset,
    /// The offset below which all records were synced.
    pub recovery_point: Offset,
    /// Whether Kafka shut down cleanly. After a clean shutdown, an invalid batch means corruption,
    /// so the import fails.
    pub is_clean: bool,
}

/// How a log is imported.
#[derive(Clone, Copy, Debug)]
pub struct ImportOptions<'a> {
    /// The directory to create for the imported log. With `None`, the log is only checked and
    /// nothing is written.
    pub to: Option<&'a Path>,
    /// The id of the device that holds the destination directory `to`. Kafka's segments on the same
    /// device may be hard-linked instead of copied. With `None`, all segments are copied.
    pub links_on: Option<u64>,
    /// The current time, which decides which producer ids have expired.
    pub now: WallMillis,
    /// `producer.id.expiration.ms`: how long the state of an inactive producer is kept.
    pub producer_expiry: Duration,
}

/// The result of importing a log.
#[derive(Clone, Debug, Default)]
pub struct ImportedLog {
    /// The state to record for the log in the data directory's partition journal. `None` if the
    /// import wrote no files.
    pub state: Option<LogState>,
    /// The offset after the last record.
    pub log_end: Offset,
    /// The total size in bytes of the segments that are hard-linked to Kafka's files. A dry run
    /// reports the expected total.
    pub linked_bytes: u64,
    /// The total size in bytes of the segments that are copied from Kafka's files. A dry run
    /// reports the expected total.
    pub copied_bytes: u64,
    /// The size of the tail that was skipped because Kafka had crashed during a write. The tail
    /// begins at the first invalid batch.
    pub torn_bytes: u64,
    /// The first gap between the end offset of one segment and the base offset of the next, if
    /// there is any.
    pub first_gap: Option<Range<Offset>>,
}

/// Why a log cannot be imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A segment has messages with magic 0 or 1.
    #[error(
        "{0} holds messages in a format from before Kafka 0.11, which ottla does not read. Delete \
         those records in Kafka, or copy them to a new topic"
    )]
    OldFormat(PathBuf),
    /// A segment is damaged in a way that an interrupted write does not explain. The fields are its
    /// path and the byte position.
    #[error(
        "{0} is damaged at byte {1}. Let Kafka copy this replica again from another node, or restore the file from a backup"
    )]
    Damaged(PathBuf, u64),
    /// Kafka's cleaner was interrupted while it was replacing segments.
    #[error(
        "Kafka stopped while it was putting {0} in place. Start Kafka once, and stop it cleanly"
    )]
    Swapping(PathBuf),
    /// One of Kafka's files cannot be read.
    #[error("cannot read {0}: {1}")]
    Read(PathBuf, #[source] io::Error),
    /// The new log cannot be written.
    #[error("cannot write to {0}: {1}")]
    Write(PathBuf, #[source] io::Error),
}

/// The state of the log, as rebuilt from the batches read so far.
struct ReplayedState {
    log_start: Offset,
    order: LogOrder,
    /// The leader epochs from Kafka's checkpoint file. `None` if there is no readable checkpoint,
    /// or a batch contradicts it.
    ///
    /// These epochs are preferred to `seen_epochs`, because they include epochs whose batches were
    /// removed by compaction.
    listed_epochs: Option<EpochCache>,
    seen_epochs: EpochCache,
    producers: ProducerStates,
    aborted: AbortedTxnIndex,
    /// The offset gaps between segments, each with the leader epoch of the preceding batch.
    gaps: Vec<(Range<Offset>, Option<LeaderEpoch>)>,
}

impl ReplayedState {
    fn new(first: Offset, log_start: Offset, listed_epochs: Option<EpochCache>) -> Self {
        Self {
            log_start,
            order: LogOrder::new(first, None),
            listed_epochs,
            seen_epochs: EpochCache::new(),
            producers: ProducerStates::new(log_start),
            aborted: AbortedTxnIndex::default(),
            gaps: Vec::new(),
        }
    }

    /// If the batches read so far end below `offset`, records the missing offsets as a gap and
    /// expects the next batch at `offset`.
    fn record_offset_gap_up_to(&mut self, offset: Offset) {
        let end = self.order.next_offset();
        let epoch = self.order.last_epoch();
        if end < offset {
            self.gaps.push((end..offset, epoch));
            self.order = LogOrder::new(offset, epoch);
        }
    }

    /// Applies the next batch to the rebuilt state. Returns false, and changes nothing, if the
    /// batch is invalid or out of order.
    fn apply_batch(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        let mut order = self.order;
        if order.check(batch).is_err() {
            return false;
        }
        if header.last_offset() >= self.log_start {
            if Transactions::replay_txn_batch(&mut self.aborted, &mut self.producers, batch)
                .is_err()
            {
                return false;
            }
            self.listed_epochs.take_if(|listed| {
                listed.epoch_for_offset(header.last_offset()) != header.leader_epoch()
            });
        }
        if let Some(epoch) = header.leader_epoch() {
            self.seen_epochs.assign(epoch, header.base_offset());
        }
        self.order = order;
        true
    }
}

impl KafkaLog {
    /// Checks Kafka's log and calls `each` for every imported batch. If `options.to` is set, also
    /// writes and syncs the new log.
    ///
    /// Nothing is written for an empty log that starts at offset 0.
    ///
    /// # Errors
    /// [`ImportError`]. After an error, the caller must delete the partly written directory.
    pub fn import(
        &self,
        options: ImportOptions<'_>,
        each: &mut dyn FnMut(&BatchView<'_>),
    ) -> Result<ImportedLog, ImportError> {
        let all = segments(&self.dir)?;
        let expired = all
            .partition_point(|(base, _)| *base <= self.log_start)
            .saturating_sub(1);
        let segments = &all[expired..];
        let mut outcome = ImportedLog::default();
        if self.log_start == Offset::ZERO && segments.iter().all(|it| *it == (Offset::ZERO, 0)) {
            return Ok(outcome);
        }
        let first = segments.first().map_or(self.log_start, |(base, _)| *base);
        let log_start = self.log_start.max(first);
        let mut replay =
            ReplayedState::new(first, log_start, read::read_epoch_checkpoint(&self.dir));
        let mut new = options
            .to
            .map(|to| LogBuilder::create(to, self.id))
            .transpose()?;
        for (at, &(base, size)) in segments.iter().enumerate() {
            let later = &segments[at + 1..];
            let next = later.first().map(|(next, _)| *next);
            if size == 0 && next.is_some() {
                continue;
            }
            let path = self.dir.join(FileKind::Log.file_name(base));
            if base.since(replay.order.next_offset()) > Some(files::OFFSET_GAP_MAX) {
                return Err(ImportError::Damaged(path, 0));
            }
            replay.record_offset_gap_up_to(base);
            let is_final =
                next.is_some_and(|next| next <= self.high_watermark.min(self.recovery_point));
            if let Some(new) = new.as_ref().filter(|_| !is_final && base > log_start) {
                // Write a producer snapshot at the segment's start. A later truncation of this
                // segment then need not replay older segments.
                new.write_producer_snapshot(base, &replay.producers)?;
            }
            let (segment, end) = replay_segment(&path, base, next, &mut replay, each)?;
            if end.is_early && (self.is_clean || replay.order.next_offset() < self.recovery_point) {
                return Err(ImportError::Damaged(path, end.position));
            }
            replay
                .producers
                .expire(options.now, options.producer_expiry);
            let mut is_linked = is_final
                && !end.is_early
                && options
                    .links_on
                    .is_some_and(|device| files::may_hard_link(&path, device));
            if let Some(new) = &mut new {
                is_linked = new.link_or_copy_segment(&path, base, segment, is_linked)?;
            }
            if is_linked {
                outcome.linked_bytes += end.position;
            } else {
                outcome.copied_bytes += end.position;
            }
            if end.is_early {
                outcome.torn_bytes = size.saturating_sub(end.position)
                    + later.iter().map(|(_, size)| size).sum::<u64>();
                break;
            }
        }
        outcome.log_end = replay.order.next_offset().max(log_start);
        outcome.first_gap = replay.gaps.first().map(|(gap, _)| gap.clone());
        outcome.state = new
            .map(|new| new.finish(&self.topic, self.high_watermark, replay))
            .transpose()?;
        Ok(outcome)
    }
}

fn replay_segment(
    path: &Path,
    base: Offset,
    next: Option<Offset>,
    replay: &mut ReplayedState,
    each: &mut dyn FnMut(&BatchView<'_>),
) -> Result<(ActiveSegmentState, FileEnd), ImportError> {
    let mut segment = ActiveSegmentState::new(base, &SegmentConfig::default());
    let limit = base
        .saturating_add(crate::batch::OFFSETS_PER_BATCH_MAX + 1)
        .min(next.unwrap_or(Offset::MAX));
    let end = read_batches(path, &mut |batch| {
        let header = batch.header();
        let fits = header.last_offset() < limit && replay.apply_batch(batch);
        if fits {
            add_batch_to_index(&mut segment.index, None, header, segment.size);
            segment.size += header.size() as u64;
            each(batch);
        }
        fits
    })?;
    Ok((segment, end))
}
