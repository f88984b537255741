//! Builds a cleanly closed log from the batches of a backup (decision 0040).
//!
//! Invariant B1: each transaction that is open at the end of the backup gets an abort marker, if
//! `RestoreOptions::aborts_in` is set. The markers depend only on the batches and on the caller's
//! arguments, so every replica gets the same bytes.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use super::files::{LogBuilder, OFFSET_GAP_MAX};
use super::read::{read_batches, segments};
use super::{ImportError, ReplayedState};
use crate::batch::{
    BatchBuilder, BatchHeader, BatchView, Batches, EndTxnMarker, LogOrder, OFFSETS_PER_BATCH_MAX,
    ProducerStamp, trim_filler_to_start_at,
};
use crate::directory::Fault;
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::journal::LogState;
use crate::log::{ActiveSegmentState, SegmentConfig, add_batch_to_index};
use crate::producer_state::ProducerEntry;
use crate::time::WallMillis;

const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// Describes a log to restore from a backup, including the settings of its topic.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub id: LogId,
    /// The log's offset range in the backup, from the log start offset to the log end offset.
    pub offsets: Range<Offset>,
    /// The point in time that the backup represents. It is used for the timestamps of abort markers
    /// and for producer expiry.
    pub moment: WallMillis,
    /// Transactions that are open at the end of the backup get abort markers with this leader
    /// epoch. With `None`, they are left open.
    pub aborts_in: Option<LeaderEpoch>,
    /// `segment.bytes`: the size limit of each restored segment.
    pub segment_bytes: u32,
    /// `segment.ms`: the maximum time span of a segment, measured from the timestamp of its first
    /// batch.
    pub segment_age: Duration,
    /// `producer.id.expiration.ms`: how long the state of an inactive producer is kept.
    pub producer_expiry: Duration,
}

/// A log that is being restored from a backup. After an error, the caller must either delete the
/// log's directory or call `resume`.
pub struct RestoredLog {
    options: RestoreOptions,
    new: Option<LogBuilder>,
    replay: ReplayedState,
    active: Option<ActiveSegment>,
    /// The offset after the last batch that `resume` reused from an interrupted restore. `None` if
    /// no batch was reused.
    resumed_at: Option<Offset>,
}

struct ActiveSegment {
    base: Offset,
    first_timestamp: WallMillis,
    file: Option<BufWriter<File>>,
    segment: ActiveSegmentState,
}

impl RestoredLog {
    /// Starts a new log, and creates its directory `dir`. If `dir` is `None`, the batches are only
    /// checked.
    ///
    /// # Errors
    /// The directory already exists, or cannot be written.
    pub fn create(dir: Option<&Path>, options: RestoreOptions) -> io::Result<Self> {
        let start = options.offsets.start;
        let new = dir
            .map(|dir| LogBuilder::create(dir, options.id))
            .transpose()
            .map_err(io::Error::other)?;
        Ok(Self {
            options,
            new,
            replay: ReplayedState::new(start, start, None),
            active: None,
            resumed_at: None,
        })
    }

    /// Resumes an interrupted restore of the same backup. Keeps the intact prefix of the log in
    /// `dir`, and deletes everything else there.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn resume(dir: &Path, options: RestoreOptions) -> io::Result<Self> {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            if path.extension().is_none_or(|it| it != "log") {
                fs::remove_file(path)?;
            }
        }
        let new = LogBuilder::in_existing_dir(dir, options.id).map_err(io::Error::other)?;
        let found = segments(dir).map_err(io::Error::other)?;
        let found: Vec<_> = found
            .iter()
            .map(|(base, _)| (*base, new.segment_path(*base)))
            .collect();
        let mut log = Self {
            new: Some(new),
            ..Self::create(None, options)?
        };
        for (base, path) in found {
            if !log.reuse_segment_of_interrupted_restore(base, &path)? {
                fs::remove_file(path)?;
            }
        }
        Ok(log)
    }

    /// The offset from which the caller must append batches after `resume`. `None` if no batches of
    /// an earlier attempt were kept.
    pub const fn resumed_at(&self) -> Option<Offset> {
        self.resumed_at
    }

    /// Reuses a segment file from an interrupted restore. The file is truncated after its last
    /// valid batch and becomes the active segment. Returns false if the file has no valid batch, or
    /// does not start at the expected offset.
    fn reuse_segment_of_interrupted_restore(
        &mut self,
        base: Offset,
        path: &Path,
    ) -> io::Result<bool> {
        let order = self.replay.order;
        match self.resumed_at {
            Some(end) if base == end => self.expire_producers(),
            None if base <= self.options.offsets.start => {
                self.replay.order = LogOrder::new(base, None);
            }
            _ => return Ok(false),
        }
        let mut segment = ActiveSegmentState::new(base, &SegmentConfig::default());
        let mut first_timestamp = None;
        let end = read_batches(path, &mut |batch| {
            let header = batch.header();
            // Stop at the backup's end offset. The interrupted restore may have appended abort
            // markers beyond it, but `finish` writes those again.
            let is_next =
                header.last_offset() < self.options.offsets.end && self.replay.apply_batch(batch);
            if is_next {
                first_timestamp.get_or_insert_with(|| header.max_timestamp());
                add_batch_to_index(&mut segment.index, None, header, segment.size);
                segment.size += header.size() as u64;
            }
            is_next
        });
        // Fail only on a read error. `OldFormat` is ignored, because the remains of an interrupted
        // write may look like a legacy message.
        if let Err(ImportError::Read(_, error)) = end {
            return Err(error);
        }
        let Some(first_timestamp) = first_timestamp else {
            self.replay.order = order;
            return Ok(false);
        };
        let file = File::options().append(true).open(path)?;
        file.set_len(segment.size)?;
        let file = Some(BufWriter::with_capacity(WRITE_BUFFER_BYTES, file));
        if let Some(full) = self.active.replace(ActiveSegment {
            base,
            first_timestamp,
            file,
            segment,
        }) {
            self.seal_segment(full)?;
        }
        self.resumed_at = Some(self.replay.order.next_offset());
        Ok(true)
    }

    /// Appends the batches in `records`, after checking their offsets, epochs and CRCs (invariants
    /// S2, S3, S4). Skips batches below the log start offset, and batches that `resume` has already
    /// found on disk.
    ///
    /// # Errors
    /// A batch fails a check, or a write fails.
    pub fn append(&mut self, records: &[u8]) -> io::Result<()> {
        for batch in Batches::new(records) {
            let batch = batch.map_err(|_| self.invalid_batch_error())?;
            if self
                .resumed_at
                .is_some_and(|end| batch.header().last_offset() < end)
            {
                continue;
            }
            if let Some(rest) = trim_filler_to_start_at(&batch, self.replay.order.next_offset()) {
                self.append(&rest)?;
            } else if self.active.is_some()
                || batch.header().last_offset() >= self.options.offsets.start
            {
                self.append_batch(&batch)?;
            }
        }
        Ok(())
    }

    /// Makes the log durable. Returns the state to record in the partition journal, or `None` if
    /// the batches were only checked.
    ///
    /// If `options.aborts_in` is set, first appends an abort marker for each open transaction. The
    /// log can thus be longer than the backup.
    ///
    /// # Errors
    /// The appended batches do not end at `options.offsets.end`, or a write fails.
    pub fn finish(mut self) -> io::Result<Option<LogState>> {
        if self.replay.order.next_offset() != self.options.offsets.end {
            return Err(self.invalid_batch_error());
        }
        if let Some(epoch) = self.options.aborts_in {
            self.abort_open_transactions(epoch)?;
        }
        if let Some(active) = self.active.take() {
            self.finish_segment(active)?;
        }
        self.new
            .map(|new| new.finish(&self.options.topic, Offset::MAX, self.replay))
            .transpose()
            .map_err(io::Error::other)
    }

    fn invalid_batch_error(&self) -> io::Error {
        let offset = self.replay.order.next_offset();
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the backup has no valid batch at offset {offset}"),
        )
    }

    fn append_batch(&mut self, batch: &BatchView<'_>) -> io::Result<()> {
        let header = batch.header();
        let mut active = match self.active.take() {
            Some(active) if self.batch_fits_segment(&active, header) => active,
            Some(full) => {
                self.finish_segment(full)?;
                self.begin_segment(header)?
            }
            None => {
                // The log start offset may lie inside the first batch, so allow that batch to begin
                // at a lower offset.
                self.replay.order =
                    LogOrder::new(header.base_offset().min(self.options.offsets.start), None);
                self.begin_segment(header)?
            }
        };
        if !self.replay.apply_batch(batch) {
            return Err(self.invalid_batch_error());
        }
        add_batch_to_index(&mut active.segment.index, None, header, active.segment.size);
        active.segment.size += header.size() as u64;
        let file = self.active.insert(active).file.as_mut();
        file.map_or(Ok(()), |file| file.write_all(batch.bytes()))
    }

    fn batch_fits_segment(&self, active: &ActiveSegment, header: &BatchHeader) -> bool {
        active.segment.size + header.size() as u64 <= u64::from(self.options.segment_bytes)
            && header.last_offset() <= active.base.saturating_add(OFFSETS_PER_BATCH_MAX)
            && header.max_timestamp()
                <= active
                    .first_timestamp
                    .saturating_add(self.options.segment_age)
    }

    /// Creates a new segment for the batch with this header. The segment normally begins where the
    /// previous segment ends.
    ///
    /// A segment can span only `OFFSETS_PER_BATCH_MAX` offsets. If the batch is too far ahead, the
    /// segment begins at the batch's base offset.
    /// `finish` later fills the gap between the two segments with empty batches.
    fn begin_segment(&mut self, header: &BatchHeader) -> io::Result<ActiveSegment> {
        match header.last_offset().since(self.replay.order.next_offset()) {
            Some(span) if span <= OFFSETS_PER_BATCH_MAX => {}
            Some(span) if span <= OFFSET_GAP_MAX => {
                self.replay.record_offset_gap_up_to(header.base_offset());
            }
            _ => return Err(self.invalid_batch_error()),
        }
        let base = self.replay.order.next_offset();
        let file = self
            .new
            .as_ref()
            .map(|new| new.create_segment(base))
            .transpose()?;
        Ok(ActiveSegment {
            base,
            first_timestamp: header.max_timestamp(),
            file: file.map(|file| BufWriter::with_capacity(WRITE_BUFFER_BYTES, file)),
            segment: ActiveSegmentState::new(base, &SegmentConfig::default()),
        })
    }

    /// Expires idle producers, and seals the segment.
    fn finish_segment(&mut self, active: ActiveSegment) -> io::Result<()> {
        self.expire_producers();
        self.seal_segment(active)
    }

    fn expire_producers(&mut self) {
        self.replay
            .producers
            .expire(self.options.moment, self.options.producer_expiry);
    }

    fn seal_segment(&mut self, active: ActiveSegment) -> io::Result<()> {
        let (Some(new), Some(file)) = (&mut self.new, active.file) else {
            return Ok(());
        };
        new.seal_segment(&file.into_inner()?, active.base, active.segment)
            .map_err(Fault::into_source)
    }

    fn abort_open_transactions(&mut self, leader_epoch: LeaderEpoch) -> io::Result<()> {
        let open: Vec<_> = self.replay.producers.open_transactions().collect();
        for (id, epoch) in open {
            let coordinator_epoch = self
                .replay
                .producers
                .get(id)
                .map_or(0, ProducerEntry::coordinator_epoch)
                .max(0);
            let producer = ProducerStamp {
                id,
                epoch,
                base_sequence: None,
            };
            let marker = EndTxnMarker {
                is_commit: false,
                coordinator_epoch,
            };
            let batch =
                BatchBuilder::end_txn(producer, marker, self.options.moment).and_then(|it| {
                    it.base_offset(self.replay.order.next_offset())
                        .leader_epoch(leader_epoch)
                        .build()
                });
            self.append(&batch.map_err(io::Error::other)?)?;
        }
        Ok(())
    }
}
