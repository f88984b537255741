//! Appends fetched batches on a follower, keeping the offsets and leader epochs that the leader
//! assigned.
//!
//! - A follower does not repeat the leader's validation. It refuses only a batch that would corrupt
//!   the log, such as one with a wrong CRC, or with offsets or an epoch out of order.
//! - The log can roll between any two batches, so the fetched records may be larger than a segment.
//! - The batches before a refused one stay in the log, and the next fetch continues after them.

use std::io::IoSlice;
use std::sync::Weak;

use super::PartitionLog;
use super::append::{PrepareError, WriteError};
use super::roll::IncomingBatch;
use super::truncate::Disposal;
use super::truncate::TruncateError;
use crate::batch::{
    BatchError, BatchHeader, BatchView, Batches, CheckError, HEADER_SIZE, LogOrder,
    encode_offset_gap_filler, trim_filler_to_start_at,
};
use crate::ids::{LeaderEpoch, Offset};
use crate::producer_state::{AppendOrigin, ArrivalTimeRange, ProducerStates};
use crate::time::WallMillis;
use crate::view::Tail;

/// Batches are combined into one write up to this size. The limit keeps one partition from
/// occupying a data-plane thread for long.
const COMBINED_WRITE_BYTES_MAX: usize = 1 << 20;
/// A follower writes empty batches (fillers) to bridge an offset gap that is too wide for a
/// segment's index. One filler spans at most this many offsets.
const OFFSETS_PER_FILLER_BATCH_MAX: u64 = i32::MAX as u64 - 1;
/// The widest offset gap that a follower fills with empty batches. A segment spans at most 2^31
/// offsets, so a gap of this size takes about 500 segments. A wider gap is not filled, because it
/// may come from a damaged base offset, a field that the CRC does not cover.
const OFFSET_GAP_MAX: u64 = 1 << 40;

/// The result of appending fetched records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerAppend {
    /// The new log end, which is the offset of the next fetch.
    pub log_end: Offset,
    /// The log's latest leader epoch, which the next fetch sends as its last fetched epoch.
    pub last_epoch: Option<LeaderEpoch>,
    /// The bytes appended. An incomplete batch at the end of the fetched records is not counted.
    pub bytes: u64,
}

/// Why not all of the fetched records were appended. The batches before the failure are in the log.
#[derive(Debug, thiserror::Error)]
pub enum FollowerAppendError {
    /// The log does not accept appends now. The inner error says whether to retry.
    #[error(transparent)]
    NotWritable(#[from] PrepareError),
    /// The bytes are not a well-formed batch. Fetch them again.
    #[error("the fetched data after offset {log_end} is not a valid batch")]
    Batch {
        /// The offset after the last valid batch.
        log_end: Offset,
        /// Why the batch could not be parsed.
        source: BatchError,
    },
    /// The batch is corrupt, or its offsets or epoch are out of order. Fetch it again.
    #[error("the fetched data after offset {log_end} is not a valid batch")]
    Check {
        /// The offset after the last valid batch.
        log_end: Offset,
        /// The check that failed.
        source: CheckError,
    },
    /// The file system failed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// This log is empty, and the first fetched batch begins below its end offset. The log
    /// therefore had to start a new segment at the batch's base offset, and that failed.
    #[error(transparent)]
    Restart(#[from] TruncateError),
}

/// Consecutive fetched batches that have been checked, and are written to one segment with one
/// call.
#[derive(Debug, Default)]
struct ConsecutiveBatches {
    headers: Vec<BatchHeader>,
    bytes: usize,
}

impl PartitionLog {
    /// Appends whole batches as a leader sent them. A batch cut off at the end is ignored.
    ///
    /// An empty log also accepts a first batch that starts below the log end. This happens when the
    /// leader's log start lies inside that batch. The log then replaces its segment with one at the
    /// batch's base offset, and keeps its log start. Until the new segment is ready, this method
    /// fails with [`PrepareError::Truncating`], and the follower must fetch the batch again.
    ///
    /// # Errors
    /// [`FollowerAppendError`]. The batches before the failure stay in the log.
    pub fn append_as_follower(
        &mut self,
        records: &[u8],
        now: WallMillis,
    ) -> Result<FollowerAppend, FollowerAppendError> {
        self.append_fetched(records, now, ArrivalTimeRange::at(now))
    }

    /// Like [`Self::append_as_follower`], for batches that may have been written long ago. Producer
    /// expiry counts from each batch's timestamp instead of from `now`. Otherwise a replica that
    /// copies old records would keep producers that expired long ago.
    ///
    /// # Errors
    /// [`FollowerAppendError`]. The batches before the failure stay in the log.
    pub fn append_history(
        &mut self,
        records: &[u8],
        now: WallMillis,
    ) -> Result<FollowerAppend, FollowerAppendError> {
        self.append_fetched(records, now, ArrivalTimeRange::no_later_than(now))
    }

    fn append_fetched(
        &mut self,
        records: &[u8],
        now: WallMillis,
        received: ArrivalTimeRange,
    ) -> Result<FollowerAppend, FollowerAppendError> {
        self.check_writable(AppendOrigin::Client)?;
        self.producers.set_arrival_time_range(received);
        if let Ok(first) = BatchView::parse(records)
            && let Some(rest) = trim_filler_to_start_at(&first, self.bounds.log_end)
        {
            return self.append_fetched(&rest, now, received);
        }
        let first = self.rebase_empty_log_if_batch_spans_end(records, now)?;
        let mut appended = 0;
        let mut rest = records;
        loop {
            let end = if appended == 0 {
                first
            } else {
                self.bounds.log_end
            };
            let (run, fault) = self.collect_batches_for_one_write(rest, end, now);
            if run.headers.is_empty() {
                match fault {
                    // Roll if the next batch needs a new segment. An empty segment is not rolled,
                    // because its successor would be identical.
                    None if self.active.size > 0 && self.first_batch_needs_roll(rest, now) => {
                        if self.is_backlogged() {
                            return Err(PrepareError::Backlogged.into());
                        }
                        self.roll(now);
                        continue;
                    }
                    None => match self.build_gap_filler_batch(rest) {
                        Some(bridge) => {
                            appended += self.append_fetched(&bridge, now, received)?.bytes;
                            continue;
                        }
                        None => break,
                    },
                    Some(fault) => return Err(fault),
                }
            }
            let (bytes, after) = rest.split_at_checked(run.bytes).unwrap_or((rest, &[]));
            self.append_consecutive_batches(bytes, &run)?;
            appended += run.bytes as u64;
            rest = after;
        }
        Ok(FollowerAppend {
            log_end: self.bounds.log_end,
            last_epoch: self.epochs.latest().map(|latest| latest.epoch),
            bytes: appended,
        })
    }

    /// Validates batches from the start of `records`, and collects as many as fit into one write to
    /// the active segment. At an invalid batch, returns the batches before it together with the
    /// error.
    fn collect_batches_for_one_write(
        &self,
        records: &[u8],
        end: Offset,
        now: WallMillis,
    ) -> (ConsecutiveBatches, Option<FollowerAppendError>) {
        let mut run = ConsecutiveBatches::default();
        let mut order = LogOrder::new(end, self.epochs.latest().map(|latest| latest.epoch));
        for batch in Batches::new(records) {
            let log_end = order.next_offset();
            let batch = match batch {
                Ok(batch) => batch,
                Err(source) if source.is_truncation() => break,
                Err(source) => return (run, Some(FollowerAppendError::Batch { log_end, source })),
            };
            let incoming = IncomingBatch::of(batch.header(), batch.header().base_offset());
            let is_full =
                run.bytes > 0 && run.bytes + batch.header().size() > COMBINED_WRITE_BYTES_MAX;
            if is_full || self.is_roll_due(incoming, run.bytes as u64, now) {
                break;
            }
            if let Err(source) = order.check(&batch) {
                return (run, Some(FollowerAppendError::Check { log_end, source }));
            }
            run.bytes += batch.header().size();
            run.headers.push(*batch.header());
        }
        (run, None)
    }

    fn first_batch_needs_roll(&self, records: &[u8], now: WallMillis) -> bool {
        BatchView::parse(records).is_ok_and(|batch| {
            self.is_roll_due(
                IncomingBatch::of(batch.header(), batch.header().base_offset()),
                0,
                now,
            )
        })
    }

    fn append_consecutive_batches(
        &mut self,
        bytes: &[u8],
        run: &ConsecutiveBatches,
    ) -> Result<(), FollowerAppendError> {
        let first_offset = self.bounds.log_end;
        let position = self.active.size;
        self.write_to_active_segment(&mut [IoSlice::new(bytes)])?;
        for header in &run.headers {
            self.record_written_batch(header);
        }
        self.active.tail = run.headers.first().map(|header| Tail {
            base: header.base_offset(),
            position,
            // Few followers have readers.
            copy: Weak::new(),
        });
        for batch in Batches::new(bytes).flatten() {
            self.update_producer_state(&batch);
        }
        self.transactions
            .finish_append(&self.producers, run.headers.iter());
        self.publish_appended_batches(first_offset, bytes.len() as u64);
        Ok(())
    }

    /// Builds an empty batch that fills all or part of the offset gap between the log end and
    /// `records`. A filler is needed when the gap is too wide for one segment's index. Kafka's
    /// cleaner leaves such gaps between segments, but ottla's segments must be contiguous.
    fn build_gap_filler_batch(&self, records: &[u8]) -> Option<[u8; HEADER_SIZE]> {
        let batch = BatchView::parse(records).ok()?;
        let end = self.bounds.log_end;
        let gap = batch.header().base_offset().since(end)?;
        let offsets = end..end.saturating_add(gap.min(OFFSETS_PER_FILLER_BATCH_MAX));
        let fits = self.active.index.can_express(offsets.end);
        ((1..=OFFSET_GAP_MAX).contains(&gap) && fits && batch.is_crc_valid())
            .then(|| encode_offset_gap_filler(&offsets, batch.header().leader_epoch()))
    }

    /// Adds the producers in `earlier` that this log does not know. Their last batches lie below
    /// this log's start, so replaying the log would not find them. Another replica supplies
    /// `earlier` through [`ProducerStates::encode_below`].
    #[expect(clippy::needless_pass_by_value, reason = "the signature is public")]
    pub fn inherit_producers(&mut self, earlier: ProducerStates) {
        let now = self.shared.directory.clock.wall();
        self.producers
            .set_arrival_time_range(ArrivalTimeRange::at(now));
        self.producers.add_missing_producers_from(&earlier);
    }

    /// Forgets the producer state of the batches that a mirror copied from its source cluster. A
    /// batch counts as copied if its producer id is below `first_id` and its leader epoch is below
    /// `first_epoch`.
    pub fn forget_foreign_producers(&mut self, first_epoch: i32, first_id: i64) {
        let mut epochs = self.epochs.entries().iter();
        let own = epochs.find(|it| it.epoch.get() >= first_epoch);
        self.producers
            .forget_mirrored_batches(own.map_or(self.bounds.log_end, |it| it.start), first_id);
    }

    /// Returns the lowest base offset that the next batch may have, which is normally the log end
    /// offset.
    ///
    /// The exception is an empty log whose end offset lies inside the first batch of `records`. The
    /// batch can only be appended whole, so this starts a segment at the batch's base offset, and
    /// returns that offset.
    fn rebase_empty_log_if_batch_spans_end(
        &mut self,
        records: &[u8],
        now: WallMillis,
    ) -> Result<Offset, FollowerAppendError> {
        let end = self.bounds.log_end;
        let Ok(batch) = BatchView::parse(records) else {
            return Ok(end);
        };
        let header = batch.header();
        let base = header.base_offset();
        let is_empty = self.bounds.log_start == end;
        let does_straddle = base < end && end <= header.last_offset();
        if !is_empty || !does_straddle || !batch.is_crc_valid() {
            return Ok(end);
        }
        let active = self.segments.last().map(|active| active.base());
        if self.active.size > 0 || active != Some(base) {
            self.clear_and_restart_at(base, end, now, Disposal::Delete)?;
            self.check_writable(AppendOrigin::Client)?;
        }
        Ok(base)
    }
}
