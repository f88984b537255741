//! Copies adjacent segments into one new segment, leaving out the records that compaction removes.

use std::sync::Arc;

use super::deletes::BatchDeleteHorizon;
use super::error::CleanError;
use super::group::SegmentOffsetsAndSize;
use super::round_control::CompactionIoControl;

use super::rules::{CompactionRules, RetainedBatchContent};
use super::scan::batch_error;
use super::swap::{CLEANED_SUFFIX, CleanedSegment};
use super::transactions::TxnTracker;
use crate::batch::BatchHeader;
use crate::epoch_cache::EpochCache;
use crate::fs::{File, OpenMode, read_exact_at, write_all_at};
use crate::ids::{LeaderEpoch, Offset};
use crate::index::SegmentIndex;
use crate::log::{LogConfig, LogShared, add_batch_to_index, empty_index};
use crate::segment::checked::{SegmentExpectations, VerifyingBatchReader};
use crate::segment::scan::ScanError;
use crate::segment::visible::VisibleSegment;
use crate::segment::{FileKind, Segment};

/// The state that a compaction pass carries from one group of adjacent segments to the next group.
#[derive(Debug)]
pub(super) struct StateAcrossSegmentGroups {
    pub(super) transactions: TxnTracker,
    /// The leader epoch of the last batch that was read.
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) records_dropped: u64,
    /// The earliest expiry of a tombstone or transaction marker that this pass has found so far. It
    /// is used to schedule the next pass.
    pub(super) first_expiring: Option<BatchDeleteHorizon>,
    /// The expiry of the log's last record, if that is a tombstone. It is not in `first_expiring`.
    pub(super) last_tombstone: Option<BatchDeleteHorizon>,
}

/// Adjacent segments that compaction merges into one new segment.
#[derive(Debug)]
pub(super) struct SegmentGroup<'a> {
    pub(super) originals: Vec<Arc<Segment>>,
    pub(super) members: &'a [SegmentOffsetsAndSize],
    pub(super) epochs: &'a EpochCache,
}

impl SegmentGroup<'_> {
    pub(super) fn base_offset(&self) -> Offset {
        self.members
            .first()
            .map_or(Offset::ZERO, |first| first.base)
    }

    fn end_offset(&self) -> Offset {
        self.members.last().map_or(Offset::ZERO, |last| last.end)
    }

    pub(super) fn size(&self) -> u64 {
        self.members.iter().map(|member| member.size).sum()
    }
}

/// Writes the compacted copy of one or more segments. A single segment may turn out to need no
/// copy, so in that case the new file is not created until compaction changes or drops a batch.
struct CompactedSegmentWriter {
    base: Offset,
    file: Option<Arc<dyn File>>,
    /// The total size in bytes of the batches added to the copy, including bytes that have not been
    /// written to the file yet.
    size: u64,
    pending: Vec<u8>,
    /// The number of bytes written since the last sync. The file is synced when this number reaches
    /// `unsynced_max`.
    unsynced: u64,
    unsynced_max: u64,
    index: SegmentIndex,
    /// The offset after the copy's last batch.
    end: Offset,
}

/// Compacts the adjacent segments in `group` into one new segment, the copy. Returns `None` if
/// `group` is a single segment that needs no change. The copy's contents are synced, but its
/// directory entry is not.
pub(super) fn write_compacted_copy(
    log: &LogShared,
    config: &LogConfig,
    group: &SegmentGroup<'_>,
    rules: &CompactionRules<'_>,
    pass_state: &mut StateAcrossSegmentGroups,
    control: &mut CompactionIoControl<'_>,
) -> Result<Option<CleanedSegment>, CleanError> {
    let mut copy = CompactedSegmentWriter::new(config, group.base_offset());
    if group.members.len() > 1 {
        copy.create_file(log, group, control)?;
    }
    for (at, (original, member)) in group.originals.iter().zip(group.members).enumerate() {
        let is_last_member = at + 1 == group.members.len();
        let base = member.base;
        let fault = |source| CleanError::Segment { base, source };
        let io = |source| {
            fault(ScanError::Io {
                position: 0,
                source,
            })
        };
        let file = original.file().map_err(io)?;
        let segment = VisibleSegment {
            segment: original,
            size: member.size,
            index: None,
        };
        let expected = SegmentExpectations {
            segment,
            end: member.end,
            epochs: group.epochs,
        };
        let mut reader =
            VerifyingBatchReader::new(expected, file, segment.first_boundary(), control.io_bytes);
        while let Some(batch) = reader.next().map_err(fault)? {
            let header = *batch.header();
            let is_first_of_epoch = header.leader_epoch() != pass_state.epoch;
            pass_state.epoch = header.leader_epoch();
            // Two kinds of batch are kept even if they lose all their records. The last batch of
            // the segments being merged makes the copy end where the next segment begins. The first
            // batch of each leader epoch marks that epoch's start offset.
            let is_last = is_last_member && header.next_offset() >= member.end;
            let is_needed = is_first_of_epoch || is_last;
            let compacted = rules.compact_batch(&batch, &mut pass_state.transactions, is_needed);
            let compacted = compacted.map_err(|error| batch_error(&header, error))?;
            pass_state.records_dropped += compacted.records_dropped;
            let expiring = compacted.expires.map(|horizon| BatchDeleteHorizon {
                horizon,
                last_offset: header.last_offset(),
            });
            if compacted.awaits_write {
                pass_state.last_tombstone = expiring;
            } else {
                let known = pass_state.first_expiring;
                pass_state.first_expiring = known.into_iter().chain(expiring).min();
            }
            if copy.file.is_none() && !matches!(compacted.kept, RetainedBatchContent::Whole) {
                copy.create_file(log, group, control)?;
                copy.copy_unchanged_prefix(file, control)?;
            }
            match compacted.kept {
                RetainedBatchContent::Whole => copy.add_batch(batch.bytes(), &header)?,
                RetainedBatchContent::Changed(bytes) => copy.add_batch(&bytes, &header)?,
                RetainedBatchContent::Nothing => {}
            }
            if copy.pending.len() >= control.io_bytes {
                copy.write_buffered_batches(control)?;
            }
            control.on_read(reader.batch_reader().take_bytes_read())?;
        }
    }
    copy.finish(group, control)
}

impl CompactedSegmentWriter {
    fn new(config: &LogConfig, base: Offset) -> Self {
        Self {
            base,
            file: None,
            size: 0,
            pending: Vec::new(),
            unsynced: 0,
            unsynced_max: config.flush.dirty_bytes,
            index: empty_index(base, &config.segment),
            end: base,
        }
    }

    fn create_file(
        &mut self,
        log: &LogShared,
        group: &SegmentGroup<'_>,
        control: &mut CompactionIoControl<'_>,
    ) -> Result<(), CleanError> {
        control.check_free_space(group.size())?;
        let path = log.home.path(self.base, FileKind::Log);
        let path = path.with_added_extension(CLEANED_SUFFIX);
        let file = log.home.fs.open(&path, OpenMode::Create);
        let file = file.map_err(CleanError::from_io_error)?;
        file.set_len(0).map_err(CleanError::from_io_error)?;
        self.file = Some(file);
        // Abort if the log has been closed, because the path could then belong to a recreated topic
        // with the same name. Check after opening the file: if the log is still open now, the file
        // must be its own.
        control.check_not_aborted()
    }

    /// Appends the encoded batch `bytes` to the new segment, and indexes the batch. `original` is
    /// the batch's header before compaction.
    fn add_batch(&mut self, bytes: &[u8], original: &BatchHeader) -> Result<(), CleanError> {
        let position = self.size;
        let end = position + bytes.len() as u64;
        // Fail if the new segment reaches 2 GiB, because an index stores positions in 31 bits. The
        // new segment can outgrow the original segments, since recompression can make a batch
        // larger.
        if end > i32::MAX.unsigned_abs().into() {
            let base = self.base;
            return Err(CleanError::TooLarge { base });
        }
        let header = BatchHeader::decode(bytes).unwrap_or(*original);
        add_batch_to_index(&mut self.index, None, &header, position);
        if self.file.is_some() {
            self.pending.extend_from_slice(bytes);
        }
        self.size = end;
        self.end = original.next_offset();
        Ok(())
    }

    /// Copies the first `self.size` bytes of `original` into the new file. These bytes hold
    /// verified batches that compaction did not change.
    fn copy_unchanged_prefix(
        &mut self,
        original: &dyn File,
        control: &mut CompactionIoControl<'_>,
    ) -> Result<(), CleanError> {
        let common = std::mem::take(&mut self.size);
        while self.size < common {
            let position = self.size;
            let left = common - self.size;
            let count = control
                .io_bytes
                .min(usize::try_from(left).unwrap_or(usize::MAX));
            self.pending.resize(count, 0);
            let read = read_exact_at(original, &mut self.pending, position);
            read.map_err(|source| CleanError::Segment {
                base: self.base,
                source: ScanError::Io { position, source },
            })?;
            self.size += count as u64;
            control.on_read(count as u64)?;
            self.write_buffered_batches(control)?;
        }
        Ok(())
    }

    fn write_buffered_batches(
        &mut self,
        control: &mut CompactionIoControl<'_>,
    ) -> Result<(), CleanError> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let count = self.pending.len() as u64;
        let written = write_all_at(&**file, &self.pending, self.size - count);
        written.map_err(CleanError::from_io_error)?;
        self.pending.clear();
        self.unsynced += count;
        // Sync after every `unsynced_max` bytes. Syncing a whole segment at once could exceed the
        // data directory's I/O timeout, and would delay other syncs.
        if self.unsynced >= self.unsynced_max {
            file.sync().map_err(CleanError::from_sync_error)?;
            self.unsynced = 0;
        }
        control.on_write(count)
    }

    fn finish(
        mut self,
        group: &SegmentGroup<'_>,
        control: &mut CompactionIoControl<'_>,
    ) -> Result<Option<CleanedSegment>, CleanError> {
        let base = self.base;
        let end = group.end_offset();
        let Some(file) = self.file.clone() else {
            return Ok(None);
        };
        if self.end != end {
            // Compaction keeps the last batch, so the copy must end where the original segments
            // end. Otherwise the originals are corrupt.
            let position = self.size;
            let source = ScanError::Corrupt { position };
            return Err(CleanError::Segment { base, source });
        }
        self.write_buffered_batches(control)?;
        // Preserve the modification time, which retention uses if no record has a timestamp.
        if let Some(last) = group.originals.last() {
            let modified = last.modified_time().map_err(|source| CleanError::Segment {
                base: last.base(),
                source: ScanError::Io {
                    position: 0,
                    source,
                },
            })?;
            file.set_modified(modified)
                .map_err(CleanError::from_io_error)?;
        }
        file.sync().map_err(CleanError::from_sync_error)?;
        // Add the final entry to the time index. Ignore an error, because the indexes are only a
        // cache (invariant S8).
        let _ = self.index.close();
        Ok(Some(CleanedSegment {
            originals: group.originals.clone(),
            base,
            end,
            generation: control.generation,
            file,
            size: self.size,
            index: self.index,
        }))
    }
}
