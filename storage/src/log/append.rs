//! Appends batches on a leader. The caller collects them in an `AppendGroup`, which goes through
//! three steps:
//!
//! - `prepare` checks one batch, and changes neither the log's records nor its producers. It stages
//!   the new producer state in the group, so that later batches are checked against that state.
//! - `write` writes the whole group with one vectored write. If the write fails, the file is
//!   truncated to its old size and the caller must discard the group. Readers cannot see the
//!   batches yet.
//! - `commit` publishes the written batches. It cannot fail.

use std::io::{self, IoSlice};
use std::sync::Arc;

use super::roll::IncomingBatch;
use super::{PartitionLog, WriterPhase};
use crate::batch::{BatchError, BatchHeader, BatchMut, BatchView, CheckError, LogOrder};
use crate::compact::rules::decode_txn_marker;
use crate::directory::{DirectoryFailure, Fault};
use crate::fs::File;
use crate::ids::{LeaderEpoch, Offset};
use crate::producer_state::{
    AppendOrigin, AppendedBatch, ArrivalTimeRange, MarkerAppend, ProducerAppend, ProducerError,
    StagedProducers, TxnContext, TxnVersion, Verdict,
};
use crate::segment::trust::RecentWrites;
use crate::time::WallMillis;
use crate::validate::{Arrival, Policy, ValidateError, Validated, validate};
use crate::view::{SegmentCopy, Tail};

/// The size limit of an `AppendGroup`, so that one partition's write does not delay other
/// partitions for long. A single batch may exceed the limit.
const APPEND_GROUP_BYTES_MAX: u64 = 1 << 20;

/// One batch that a leader is to append.
#[derive(Debug)]
pub struct LeaderAppend<'a> {
    /// Exactly one batch, in the buffer that it arrived in. The log may modify the header in place,
    /// for example to set the base offset.
    pub batch: &'a mut [u8],
    /// The topic's validation rules. They do not apply to a coordinator's own batches.
    pub policy: &'a Policy,
    /// The arrival time and other properties of the request that carried the batch.
    pub arrival: Arrival,
    /// The epoch of this leader.
    pub leader_epoch: LeaderEpoch,
    /// Whether a client or a coordinator sent the batch.
    pub origin: AppendOrigin,
    /// The protocol version and verification state of the batch's transaction, if it has one.
    pub txn: TxnContext,
}

/// The outcome of preparing a batch. The caller must commit the `AppendGroup` before it responds to
/// the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prepared {
    /// The batch was added to the `AppendGroup`, the set of batches that will be written together.
    Append {
        /// The batch's offsets and maximum timestamp.
        at: AppendedBatch,
        /// The append time, if the topic uses `LogAppendTime`.
        log_append_time: Option<WallMillis>,
    },
    /// The batch is a producer's retry. The original is already in the log, or is waiting in the
    /// same `AppendGroup` to be written.
    Duplicate {
        /// The offsets and timestamp that the batch got when the producer first sent it.
        at: AppendedBatch,
    },
}

/// Why `PartitionLog::prepare` did not add a batch to an `AppendGroup`. The log's records, the
/// producer state and the batches that are already in the group are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The batch does not fit into the append group. Write and commit the group, then prepare the
    /// batch again in a new group.
    #[error("the group of batches for one write is full")]
    GroupFull,
    /// The I/O thread is still changing the log's files after a truncation. Retry after
    /// `LogEvent::FilesReady`.
    #[error("a truncation is under way")]
    Truncating,
    /// The disk is full: appends are possible again after `DirectoryEvent::SpaceBack`.
    #[error("no space left on the disk")]
    DiskFull,
    /// The batch needs a new segment, but too many of the log's jobs wait for the I/O thread. Retry
    /// the batch after `LogEvent::CaughtUp`.
    #[error("the data directory has too many pending disk operations")]
    Backlogged,
    /// The directory is offline until a restart.
    #[error(transparent)]
    Offline(Arc<DirectoryFailure>),
    /// A failed write could not be undone, so the log accepts no more appends.
    #[error("the log's end is not known after a failed write")]
    Failed,
    /// The log already has a later leader epoch (invariant S3).
    #[error("leader epoch {found} is older than the log's latest epoch {last}")]
    StaleEpoch {
        /// The latest leader epoch in the log.
        last: LeaderEpoch,
        /// The leader epoch of the refused append.
        found: LeaderEpoch,
    },
    /// The bytes are not a well-formed batch.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The batch is larger than a segment may be.
    #[error("a batch of {size} bytes does not fit a segment of {segment_bytes}")]
    LargerThanSegment {
        /// The batch's size.
        size: u64,
        /// The maximum size of a segment (`segment.bytes`).
        segment_bytes: u32,
    },
    /// The batch's offsets would exceed the highest possible offset.
    #[error("no offsets left")]
    OffsetsExhausted,
    /// A client's batch failed validation.
    #[error(transparent)]
    Invalid(#[from] ValidateError),
    /// A coordinator's batch failed its integrity check.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The batch conflicts with its producer's state, for example because its epoch or sequence
    /// number is wrong.
    #[error(transparent)]
    Producer(#[from] ProducerError),
}

/// Why a group of batches was not written. None of the batches is in the log.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The disk is full: appends are possible again after `DirectoryEvent::SpaceBack`.
    #[error("no space left on the disk")]
    DiskFull,
    /// File descriptors or memory ran out, or the log's subdirectory is missing and must be
    /// repaired. Retry later.
    #[error("out of file descriptors or memory")]
    OutOfResources,
    /// The file system failed; the directory is offline.
    #[error("cannot write to segment {base}")]
    Io {
        /// The segment's base offset.
        base: Offset,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// Batches that are written together.
#[derive(Debug)]
pub struct AppendGroup<'a> {
    pub(super) entries: Vec<PreparedBatch<'a>>,
    pub(super) bytes: u64,
    pub(super) next_offset: Offset,
    staged: StagedProducers,
    /// When the group's last batch arrived.
    received: ArrivalTimeRange,
}

/// A prepared batch.
#[derive(Debug)]
pub(super) struct PreparedBatch<'a> {
    pub(super) bytes: PreparedBatchBytes<'a>,
    pub(super) header: BatchHeader,
}

/// The bytes to write: either the sender's buffer, or a copy that validation has rewritten.
#[derive(Debug)]
pub(super) enum PreparedBatchBytes<'a> {
    Borrowed(&'a [u8]),
    Owned(Vec<u8>),
}

impl PreparedBatchBytes<'_> {
    fn as_slice(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes,
        }
    }
}

/// The result of committing a group of batches, that is, of writing them to this log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The log end offset before these batches were appended.
    pub first_offset: Offset,
    /// The log end after the commit.
    pub log_end: Offset,
    /// The number of bytes appended.
    pub bytes: u64,
}

impl AppendGroup<'_> {}

impl PartitionLog {
    /// Creates an empty append group, whose first batch will start at the log end offset.
    pub fn begin<'a>(&self) -> AppendGroup<'a> {
        AppendGroup {
            entries: Vec::new(),
            bytes: 0,
            next_offset: self.bounds.log_end,
            staged: StagedProducers::new(),
            received: ArrivalTimeRange::UNKNOWN,
        }
    }

    /// Checks one batch. Unless it is a duplicate, assigns its offsets and adds it to the group. If
    /// the group is empty, this may first roll the log.
    ///
    /// # Errors
    /// [`PrepareError`]. Its variants say whether and when the caller can retry.
    pub fn prepare<'a>(
        &mut self,
        group: &mut AppendGroup<'a>,
        append: LeaderAppend<'a>,
    ) -> Result<Prepared, PrepareError> {
        let LeaderAppend {
            batch,
            policy,
            arrival,
            leader_epoch,
            origin,
            txn,
        } = append;
        let now = arrival.now;
        self.check_writable(origin)?;
        let claimed = *BatchView::parse(batch)?.header();
        self.check_epoch_not_stale(leader_epoch)?;
        self.check_batch_fits(group, &claimed, policy, now)?;
        let valid = match origin {
            AppendOrigin::Client => Some(validate(batch, policy, arrival)?),
            AppendOrigin::Coordinator => {
                LogOrder::new(Offset::ZERO, None).check(&BatchView::parse(batch)?)?;
                None
            }
        };
        let header = valid.as_ref().map_or(claimed, |valid| *valid.header());
        let producer = ProducerAppend::of(&header);
        if let Some(producer) = &producer
            && let Verdict::Duplicate(at) =
                self.check_producer_epoch_and_sequence(&mut group.staged, producer, origin)?
        {
            return Ok(Prepared::Duplicate { at });
        }
        if let Some(producer) = producer.filter(|producer| producer.is_transactional) {
            let log_end_at_rebuild = self.transactions.log_end_at_rebuild();
            let verified_from = txn.verified_from.filter(|from| *from >= log_end_at_rebuild);
            let txn = TxnContext {
                verified_from,
                ..txn
            };
            self.producers
                .check_in_transaction(&group.staged, &producer, txn)?;
        }
        let marker = parse_txn_marker(&header, batch, txn.version);
        if let Some(marker) = &marker {
            self.producers.check_marker(&group.staged, marker)?;
        }
        let base = group.next_offset;
        let incoming = IncomingBatch::of(&header, base);
        let next_offset = incoming
            .last_offset
            .checked_add(1)
            .ok_or(PrepareError::OffsetsExhausted)?;
        if group.entries.is_empty() && self.is_roll_due(incoming, 0, now) {
            if self.is_backlogged() {
                // The batch will be retried and validated again. The first validation may have
                // overwritten its timestamp fields with values that a client may not send, so
                // restore the client's values.
                let kind = claimed.attributes().timestamp_type();
                BatchMut::parse(batch)?.set_timestamps(kind, claimed.max_timestamp());
                return Err(PrepareError::Backlogged);
            }
            self.roll(now);
        }
        let log_append_time = valid.as_ref().and_then(Validated::append_time);
        let rewritten = valid.and_then(Validated::into_rewritten);
        let (bytes, header) = stamp_offset_and_epoch(batch, rewritten, base, leader_epoch)?;
        let at = AppendedBatch::of(&header);
        if let Some(producer) = &producer {
            group.staged.add(&self.producers, producer, at);
        }
        if let Some(marker) = &marker {
            group
                .staged
                .add_marker(&self.producers, marker, (base, at.timestamp));
        }
        group.bytes += header.size() as u64;
        group.next_offset = next_offset;
        group.received = ArrivalTimeRange::at(now);
        group.entries.push(PreparedBatch { bytes, header });
        Ok(Prepared::Append {
            at,
            log_append_time,
        })
    }

    /// Checks that the log accepts appends. Coordinators may append even after the disk has filled
    /// up, because the data directory reserves space for that case.
    pub(super) fn check_writable(&mut self, origin: AppendOrigin) -> Result<(), PrepareError> {
        if let Some(failure) = self.shared.directory.failure() {
            return Err(PrepareError::Offline(failure));
        }
        if self.shared.directory.is_full() && origin == AppendOrigin::Client {
            return Err(PrepareError::DiskFull);
        }
        if self.is_ready() {
            return Ok(());
        }
        match self.phase {
            WriterPhase::Failed => Err(PrepareError::Failed),
            _ => Err(PrepareError::Truncating),
        }
    }

    fn check_epoch_not_stale(&self, found: LeaderEpoch) -> Result<(), PrepareError> {
        match self.epochs.latest() {
            Some(latest) if latest.epoch > found => Err(PrepareError::StaleEpoch {
                last: latest.epoch,
                found,
            }),
            _ => Ok(()),
        }
    }

    /// Refuses a batch that is larger than a segment, or that cannot be written together with the
    /// batches already in `group`.
    ///
    /// This check runs before validation, which modifies the batch's buffer. The header `claimed`
    /// may therefore hold wrong values. At worst, they defer the batch to the next group, where it
    /// is validated.
    fn check_batch_fits(
        &self,
        group: &AppendGroup<'_>,
        claimed: &BatchHeader,
        policy: &Policy,
        now: WallMillis,
    ) -> Result<(), PrepareError> {
        let size = claimed.size() as u64;
        let segment_bytes = self.config.segment.bytes;
        if size > u64::from(segment_bytes) {
            return Err(PrepareError::LargerThanSegment {
                size,
                segment_bytes,
            });
        }
        if group.entries.is_empty() {
            return Ok(());
        }
        // The batches of a group are written together, and must fit the size limits together. If
        // the topic sets a compression type, a batch's size after recompression is not known yet,
        // so the batch must start a new group.
        let incoming = IncomingBatch::of(claimed, group.next_offset);
        let is_full = policy.compression.is_some()
            || group.bytes + size > APPEND_GROUP_BYTES_MAX
            || self.is_roll_due(incoming, group.bytes, now);
        if is_full {
            Err(PrepareError::GroupFull)
        } else {
            Ok(())
        }
    }

    /// Puts the group's bytes into the page cache at the log end. An empty group needs no write.
    ///
    /// # Errors
    /// [`WriteError`]. Nothing was appended, and the caller must discard the group. After a
    /// temporary error, retry with a new group.
    pub fn write(&mut self, group: &AppendGroup<'_>) -> Result<(), WriteError> {
        match group.entries.as_slice() {
            [] => Ok(()),
            [entry] => self.write_to_active_segment(&mut [IoSlice::new(entry.bytes.as_slice())]),
            entries => {
                let mut slices: Vec<_> = entries
                    .iter()
                    .map(|entry| IoSlice::new(entry.bytes.as_slice()))
                    .collect();
                self.write_to_active_segment(&mut slices)
            }
        }
    }

    /// Writes at the end of the active segment. A failed write is undone by truncating the file. If
    /// that fails too, sets `WriterPhase::Failed`.
    pub(super) fn write_to_active_segment(
        &mut self,
        slices: &mut [IoSlice<'_>],
    ) -> Result<(), WriteError> {
        let Some(segment) = self.active_segment().cloned() else {
            return Ok(());
        };
        let base = segment.base();
        let position = self.active.size;
        if let Some(now) = segment.home().monotonic_now() {
            self.active.written.record_write(
                &segment.verification_cache,
                position,
                self.bounds.log_end,
                now,
            );
        }
        let result = self.prepare_write(&segment).and_then(|file| {
            let written = write_slices_at(&*file, slices, position);
            if written.is_err() && file.set_len(position).is_err() {
                // Part of the failed write may remain in the file, where it could be mistaken for a
                // later append. So stop appending.
                self.phase = WriterPhase::Failed;
            }
            segment.mark_unsynced();
            written
        });
        result.map_err(|source| {
            // Publish the view even though the write failed. The log counts each write when it
            // begins, and treats it as in progress until a view has the same count. Until then, the
            // log cannot be marked clean in the partition journal.
            self.publish_view();
            if source.kind() == io::ErrorKind::NotFound {
                // Another process has probably deleted the log's directory. Flag the segment for
                // repair, which either recreates the directory or finds that the whole disk is
                // gone.
                segment.report_suspected_damage(&source);
                return WriteError::OutOfResources;
            }
            let fault = Fault::from_io_error(source);
            let error = match &fault {
                Fault::Full => WriteError::DiskFull,
                Fault::OutOfResources(_) => WriteError::OutOfResources,
                Fault::Sync(source) | Fault::Call(source) => WriteError::Io {
                    base,
                    source: source.kind().into(),
                },
            };
            self.shared.directory.handle_fault(fault);
            error
        })
    }

    /// Registers the start of a write, and opens or creates the segment's file.
    fn prepare_write(
        &mut self,
        segment: &Arc<crate::segment::Segment>,
    ) -> io::Result<Arc<dyn File>> {
        self.bounds.writes = self.shared.begin_write()?;
        let (file, is_new) = segment.open_or_create_file()?;
        if is_new {
            self.shared.mark_dir_unsynced();
        }
        Ok(file)
    }

    /// Makes the batches of a written group part of the log, and visible to readers.
    pub fn commit(&mut self, group: AppendGroup<'_>) -> Committed {
        let first_offset = self.bounds.log_end;
        let bytes = group.bytes;
        if group.entries.is_empty() {
            return Committed {
                first_offset,
                log_end: first_offset,
                bytes,
            };
        }
        for entry in &group.entries {
            self.record_written_batch(&entry.header);
        }
        self.active.tail = group.entries.last().map(|entry| {
            let position = self.active.size - entry.header.size() as u64;
            Tail {
                base: entry.header.base_offset(),
                position,
                copy: SegmentCopy::of_append(entry.bytes.as_slice(), position),
            }
        });
        self.producers.set_arrival_time_range(group.received);
        let headers = || group.entries.iter().map(|entry| &entry.header);
        if headers().any(|header| header.attributes().is_control()) {
            // The group has a transaction marker. Apply the batches in order, because a marker
            // affects only the batches before it.
            let batches = group
                .entries
                .iter()
                .map(|entry| BatchView::parse(entry.bytes.as_slice()));
            batches
                .flatten()
                .for_each(|batch| self.update_producer_state(&batch));
        }
        self.producers.commit(group.staged, group.next_offset);
        self.transactions.finish_append(&self.producers, headers());
        self.publish_appended_batches(first_offset, bytes)
    }

    /// Updates the index, the leader epochs and the log end for a batch that was just written to
    /// the active segment.
    pub(super) fn record_written_batch(&mut self, header: &BatchHeader) {
        let position = u32::try_from(self.active.size).unwrap_or(u32::MAX);
        if let Err(error) = self.active.index.observe(header, position) {
            // This error is a bug, because the log should have rolled first. The append continues:
            // the index is only a cache (invariant S8).
            tracing::error!(log = %self.shared.key, %error, "could not update the index of the \
                active segment; no records are affected, but please report this as a bug");
        }
        if self.active.first_timestamp.is_none() && header.max_timestamp() > WallMillis::NONE {
            self.active.first_timestamp = Some(header.max_timestamp());
        }
        if let Some(epoch) = header.leader_epoch() {
            self.record_epoch_start(epoch, header.base_offset());
        }
        if header.record_count() == 0 {
            // Readers find such a batch by verifying it, so it must not count as trusted.
            self.active.written = RecentWrites::default();
        }
        self.active.size += header.size() as u64;
        self.bounds.log_end = header.next_offset();
    }

    pub(super) fn publish_appended_batches(
        &mut self,
        first_offset: Offset,
        bytes: u64,
    ) -> Committed {
        let log_end = self.bounds.log_end;
        self.publish_view();
        self.on_appended(log_end.since(first_offset).unwrap_or(0), bytes);
        Committed {
            first_offset,
            log_end,
            bytes,
        }
    }
}

/// Parses the transaction marker in `batch`. Returns `None` if the batch is not a readable marker.
fn parse_txn_marker(
    header: &BatchHeader,
    batch: &[u8],
    version: TxnVersion,
) -> Option<MarkerAppend> {
    if !header.attributes().is_control() {
        return None;
    }
    Some(MarkerAppend {
        id: header.producer_id()?,
        epoch: header.producer_epoch()?,
        marker: decode_txn_marker(&BatchView::parse(batch).ok()?).ok()??,
        version,
    })
}

/// Writes all of `slices` at `position`, continuing after partial writes.
fn write_slices_at(
    file: &dyn File,
    mut slices: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    while !slices.is_empty() {
        let written = file.write_at(slices, position)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        position += written as u64;
        IoSlice::advance_slices(&mut slices, written);
    }
    Ok(())
}

/// Sets the base offset and leader epoch in the batch's header. If validation produced a
/// `rewritten` copy, uses it instead of `batch`.
fn stamp_offset_and_epoch(
    batch: &mut [u8],
    rewritten: Option<Vec<u8>>,
    base: Offset,
    epoch: LeaderEpoch,
) -> Result<(PreparedBatchBytes<'_>, BatchHeader), BatchError> {
    if let Some(mut bytes) = rewritten {
        let mut batch = BatchMut::parse(&mut bytes)?;
        batch.stamp(base, epoch);
        let header = *batch.header();
        return Ok((PreparedBatchBytes::Owned(bytes), header));
    }
    let mut batch = BatchMut::parse(batch)?;
    batch.stamp(base, epoch);
    let header = *batch.header();
    Ok((PreparedBatchBytes::Borrowed(batch.into_bytes()), header))
}
