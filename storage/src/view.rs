//! The read side of a log.
//!
//! A *view* is an immutable, consistent snapshot of a log's start offset, end offset, leader epochs
//! and segments. The writer publishes a new view after each change, so readers never wait for the
//! writer. A read returns a *file range*, which refers to bytes in a segment file.
//!
//! - A read must start at an offset in `log_start..=log_end`. It stops at the reader's upper bound,
//!   such as the high watermark or the last stable offset.
//! - A file range holds only whole batches of one segment, and its bytes are never overwritten.
//! - Invariant S9: a read of a local segment returns only bytes that this process has recently
//!   written or verified. A read of records that were lost to disk damage fails instead of skipping
//!   them.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;

use crate::batch::{
    BatchHeader, BatchView, DecompressError, RecordScanError, RecordScanLimits, RecordSummary,
    TimestampType, scan_records,
};
use crate::directory::Fault;
use crate::epoch_cache::{EpochCache, EpochEnd, EpochEntry};
use crate::fs::{File, read_exact_at};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::index::{AbortedTransaction, IndexLimits, SegmentIndex};
use crate::log::TransactionsView;
use crate::segment::checked::{SegmentExpectations, VerifyingBatchReader};
use crate::segment::file::PathState;
use crate::segment::scan::{HeaderScan, ScanError};
use crate::segment::stored_index::SegmentIndexSnapshot;
use crate::segment::trust::RecentWrites;
use crate::segment::visible::VisibleSegment;
use crate::segment::{MaxTimestampAndOffset, Segment};
use crate::time::WallMillis;

mod copies;
mod damage;
mod empty_batches;
mod excerpt;
mod invariants;
mod verified;

pub use damage::Scrubbed;
pub use empty_batches::Sifted;
pub use excerpt::{Excerpt, SegmentOutline};

pub(crate) use copies::SegmentCopy;

/// An immutable snapshot of a log.
#[derive(Clone, Debug)]
pub struct LogView {
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) epochs: Arc<EpochCache>,
    /// The segments in ascending order, ending with the active segment. The list is empty if the
    /// log was never written.
    pub(crate) segments: Arc<[Arc<Segment>]>,
    pub(crate) active: ActiveSegmentView,
    pub(crate) transactions: TransactionsView,
    /// A counter that a truncation of the log increments. A background task, such as a flush,
    /// compares the values at its start and at its end to detect a truncation in between.
    pub(crate) generation: u64,
    /// How many writes the log had started when this view was published. If the log's count is
    /// higher now, this view is outdated.
    pub(crate) writes: u64,
}

/// The state of the active segment when the view was published.
#[derive(Clone, Debug)]
pub(crate) struct ActiveSegmentView {
    pub(crate) size: u64,
    pub(crate) index: Arc<SegmentIndexSnapshot>,
    pub(crate) max_timestamp: Option<MaxTimestampAndOffset>,
    pub(crate) tail: Option<Tail>,
    pub(crate) written: RecentWrites,
}

/// One of the most recently appended batches. A read that starts at its offset needs no index
/// lookup.
#[derive(Clone, Debug)]
pub(crate) struct Tail {
    pub(crate) base: Offset,
    pub(crate) position: u64,
    pub(crate) copy: Weak<SegmentCopy>,
}

/// The bounds of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadLimits {
    /// The maximum number of bytes to return. The first batch may exceed it if `is_one_batch_due`
    /// is set. Batches are never split.
    pub bytes_max: u64,
    /// Only batches whose last offset is below this offset are returned.
    pub upper_bound: Offset,
    /// Whether the first batch is returned even if it alone is larger than `bytes_max`.
    pub is_one_batch_due: bool,
}

/// Why a read or a lookup failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is not in the log.
    #[error("offset {offset} is outside the log's range of {log_start} to {log_end}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The first offset of the log.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// A segment is damaged or cannot be read.
    #[error("cannot read segment {base}")]
    Segment {
        /// The segment's base offset.
        base: Offset,
        /// The I/O error or the corruption that was found.
        source: ScanError,
    },
    /// The request needs records that this replica has lost. Another replica may still have them.
    #[error("the records at offsets {first} to {last} are damaged or missing in this replica")]
    Lost {
        /// The first lost offset.
        first: Offset,
        /// The last lost offset.
        last: Offset,
    },
    /// A lookup by timestamp has to decompress a batch, and the caller's CPU budget is too small
    /// for that.
    #[error("the lookup exceeded its limit on decompression work")]
    Longer,
    /// The records of a batch cannot be decoded.
    #[error("the records of the batch at offset {base_offset} can not be read")]
    Records {
        /// The batch's base offset.
        base_offset: Offset,
    },
}

impl ReadError {
    /// Converts an I/O error such as `EIO` into a `Fault`. Any other error, including a corrupt,
    /// short or missing segment file, is returned unchanged as `Err(self)`.
    pub(crate) fn try_into_io_fault(self) -> Result<Fault, Self> {
        match self {
            Self::Segment { ref source, .. } if source.is_damage() => Err(self),
            Self::Segment {
                source: ScanError::Io { source, .. },
                ..
            } => Ok(Fault::from_io_error(source)),
            error => Err(error),
        }
    }
}

/// A byte range of a segment file that holds zero or more whole batches, or the copy that
/// [`FileRange::without_empty_batches`] has made of some of them.
///
/// The bytes do not change while this value exists, even if the log is truncated or the file is
/// removed.
#[derive(Clone, Debug)]
pub struct FileRange {
    /// The segment that holds the bytes. While this reference exists, a truncation of the log does
    /// not shorten the segment's file.
    segment: Option<Arc<Segment>>,
    file: Option<Arc<dyn File>>,
    copy: Option<Arc<SegmentCopy>>,
    /// The base offset of the batch at `position`, from a header that may not be verified yet.
    /// `None` if the read began at its upper bound.
    base: Option<Offset>,
    position: u64,
    len: u64,
    has_more: bool,
    is_checked: bool,
    is_at_tail: bool,
}

impl FileRange {
    fn empty() -> Self {
        Self {
            segment: None,
            file: None,
            copy: None,
            base: None,
            position: 0,
            len: 0,
            has_more: false,
            is_checked: true,
            is_at_tail: true,
        }
    }

    /// Whether the bytes are known to be intact, and may be sent to a reader. Only
    /// [`LogView::locate`] returns unchecked ranges.
    pub fn is_checked(&self) -> bool {
        self.is_checked
    }

    /// Returns true if the reader has caught up: the read started at the latest append, or had
    /// already reached its upper bound.
    pub fn is_at_tail(&self) -> bool {
        self.is_at_tail
    }

    /// Makes later reads of this range's segment verify CRCs again, even for recently written or
    /// verified bytes. Call this if the bytes may have been evicted from the page cache, because
    /// the copy on the disk may be damaged.
    pub fn distrust(&self) {
        if let Some(segment) = &self.segment {
            segment.verification_cache.invalidate();
        }
    }

    /// The segment file, or `None` if the range is empty or exists only in memory. When descriptors
    /// are scarce, a small range reopens its file on demand, and `File::fd` may return `None`.
    pub fn file(&self) -> Option<&dyn File> {
        self.file.as_deref()
    }

    /// The bytes at these positions of the file, if they are in memory because they were just
    /// appended or verified.
    pub fn in_memory(&self, positions: Range<u64>) -> Option<&[u8]> {
        self.copy.as_ref()?.get(positions)
    }

    /// Where in the file the range begins.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The size of the range in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the read stopped before its upper bound, either at its size limit or at the end of a
    /// segment that is not the last.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// Whether the range contains no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Fills `buf`, starting `skip` bytes into the range.
    ///
    /// # Errors
    /// `UnexpectedEof` if the range is too short, or the error from reading the file.
    pub fn read_at(&self, buf: &mut [u8], skip: u64) -> io::Result<()> {
        let end = skip
            .checked_add(buf.len() as u64)
            .filter(|end| *end <= self.len);
        match (self.file(), end) {
            (Some(file), Some(_)) => read_exact_at(file, buf, self.position + skip),
            _ if buf.is_empty() => Ok(()),
            (_, end) => {
                let bytes = end.and_then(|end| self.in_memory(skip..end));
                buf.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
                Ok(())
            }
        }
    }

    /// Reads the whole range into memory.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read_to_vec(&self) -> io::Result<Vec<u8>> {
        let len = usize::try_from(self.len).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut bytes = vec![0; len];
        self.read_at(&mut bytes, 0)?;
        Ok(bytes)
    }
}

/// The answer to a lookup by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampHit {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp.
    pub timestamp: WallMillis,
    /// The leader epoch of the record's batch.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A handle on a log's latest view, for readers on any thread.
#[derive(Clone, Debug)]
pub struct LogReader(pub(crate) Arc<ArcSwap<LogView>>);

impl LogReader {
    /// Returns the latest snapshot that the log's writer has published.
    pub fn view(&self) -> Arc<LogView> {
        self.0.load_full()
    }
}

impl LogView {
    /// The view of a log that was never written and has no files yet. If `leader_epoch` is given,
    /// that epoch starts at offset 0.
    pub fn unwritten(leader_epoch: Option<LeaderEpoch>) -> Self {
        let start = Offset::ZERO;
        let epochs = leader_epoch.map(|epoch| EpochEntry { epoch, start });
        let index = SegmentIndex::new(start, IndexLimits::default());
        Self {
            log_start: start,
            log_end: start,
            epochs: Arc::new(EpochCache::from_entries(epochs)),
            segments: Arc::default(),
            active: ActiveSegmentView {
                size: 0,
                index: Arc::new(SegmentIndexSnapshot::snapshot(&index)),
                max_timestamp: None,
                tail: None,
                written: RecentWrites::default(),
            },
            transactions: TransactionsView::default(),
            generation: 0,
            writes: 0,
        }
    }

    /// Whether the log has no files yet. The first write creates them.
    pub fn is_unwritten(&self) -> bool {
        self.segments.is_empty()
    }

    /// The first offset that may be read.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The offset after the last record.
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// The last stable offset (LSO). Invariant R7: every transaction with records between the log
    /// start and the LSO has a commit or abort marker below `high_watermark`.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let first = self.transactions.first_unstable;
        first.map_or(high_watermark, |first| {
            first.max(self.log_start).min(high_watermark)
        })
    }

    /// Whether producer `id` has an open transaction in this log with the producer epoch `epoch`.
    pub fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.transactions.is_open(id, epoch)
    }

    /// The aborted transactions that overlap `range`, which was read from this view at `offset`.
    ///
    /// # Errors
    /// The range's segment is damaged or cannot be read.
    pub fn aborted_in(
        &self,
        offset: Offset,
        range: &FileRange,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let aborted = &self.transactions.aborted;
        let has_any = aborted.aborted_at_or_after(offset).next().is_some();
        let Some(base) = range
            .segment
            .as_ref()
            .filter(|_| has_any)
            .map(|it| it.base())
        else {
            return Ok(Vec::new());
        };
        let at = self.index_of_segment_containing(base);
        let mut end = self.segment_end_offset(at);
        if let Some(segment) = self.segment_at_index(at) {
            let next = segment
                .scan_headers_from(range.position + range.len)
                .and_then(|mut it| it.next());
            let next = next.map_err(|source| segment.on_scan_error(source))?;
            end = next.map_or(end, |(_, header)| header.base_offset());
        }
        Ok(aborted.overlapping_range(offset, end))
    }

    /// The offset at which to continue reading after `range`, or `None` if the range is empty.
    /// `range` must come from this view.
    ///
    /// # Errors
    /// The range's segment is damaged or cannot be read.
    pub fn offset_after(&self, range: &FileRange) -> Result<Option<Offset>, ReadError> {
        let at = range
            .segment
            .as_ref()
            .map(|it| self.index_of_segment_containing(it.base()));
        let Some((at, segment)) = at.and_then(|at| Some((at, self.segment_at_index(at)?))) else {
            return Ok(None);
        };
        let end = range.position + range.len;
        if end == segment.size {
            return Ok(Some(self.segment_end_offset(at)));
        }
        let after = segment.end_offset_at_position(end);
        after
            .map(Some)
            .map_err(|source| segment.on_scan_error(source))
    }

    /// Calls `visit` for each batch header in `range`, until `visit` returns false. `range` must
    /// come from this view.
    ///
    /// # Errors
    /// The range's segment is damaged or cannot be read.
    pub fn walk_headers(
        &self,
        range: &FileRange,
        visit: &mut dyn FnMut(&BatchHeader) -> bool,
    ) -> Result<(), ReadError> {
        let segment = range
            .segment
            .as_ref()
            .and_then(|it| self.segment_at_index(self.index_of_segment_containing(it.base())));
        if let Some((segment, file)) = segment.zip(range.file()) {
            let mut scan = HeaderScan::new(file, range.position, range.position + range.len);
            while scan
                .next()
                .map_err(|source| segment.on_scan_error(source))?
                .is_some_and(|(_, header)| visit(&header))
            {}
        }
        Ok(())
    }

    /// The latest leader epoch that the log knows of.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|latest| latest.epoch)
    }

    /// The leader epochs in the log and their first offsets, in ascending order.
    pub fn epoch_starts(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    pub(crate) fn is_segment_base_offset(&self, offset: Offset) -> bool {
        let found = self.segments.binary_search_by_key(&offset, |it| it.base());
        found.is_ok()
    }

    /// The total size of all segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        (0..self.segments.len())
            .map(|at| self.segment_size(at))
            .sum()
    }

    /// The number of bytes from the batch that holds `offset` to the end of the log. This method
    /// reads the disk only if `offset` is in the middle of a segment. If that read fails, the whole
    /// segment is counted.
    pub fn size_from(&self, offset: Offset) -> u64 {
        let sizes = self.segments.iter().enumerate().map(|(at, segment)| {
            if segment.base() >= offset {
                self.segment_size(at)
            } else if self.segment_end_offset(at) <= offset {
                0
            } else {
                self.bytes_since(offset)
                    .unwrap_or_else(|| self.segment_size(at))
            }
        });
        sizes.sum()
    }

    /// The base offset of the first segment, which may lie below the log start.
    pub(crate) fn first_base(&self) -> Offset {
        self.segments
            .first()
            .map_or(self.log_start, |segment| segment.base())
    }

    /// The base offset of the active segment, or the log end offset if the log has no segment yet.
    pub fn active_base(&self) -> Offset {
        self.active_segment()
            .map_or(self.log_end, |segment| segment.base())
    }

    /// The number of bytes from the batch that holds `offset` to the end of that batch's segment.
    /// Returns `None` if the segment has no batch at or after `offset`, or cannot be read.
    pub(crate) fn bytes_since(&self, offset: Offset) -> Option<u64> {
        let segment = self.segment_at_index(self.index_of_segment_containing(offset))?;
        let (position, _) = segment.first_batch_at_or_after(offset).ok()??;
        Some(segment.size - position)
    }

    pub(crate) fn active_segment(&self) -> Option<&Arc<Segment>> {
        self.segments.last()
    }

    pub(crate) fn segment_at_index(&self, at: usize) -> Option<VisibleSegment<'_>> {
        let segment = self.segments.get(at)?;
        let is_last = at + 1 == self.segments.len();
        let index = is_last.then_some(&*self.active.index);
        Some(VisibleSegment {
            segment,
            size: self.segment_size(at),
            index,
        })
    }

    /// Tries to open each segment's `.log` file before the file is renamed or removed, so that
    /// readers of this view can keep reading. Also makes the segments stop using their index files,
    /// which are not kept open.
    pub(crate) fn open_segment_files_before_rename(&self) {
        for segment in self.segments.iter() {
            // Ignore a failure to open the file. Reads of this segment then fail with a retriable
            // error.
            let _ = segment.file();
            segment.prepare_for_unlink(PathState::Lost);
            segment.stop_using_index_files();
        }
    }

    pub(crate) fn segment_size(&self, at: usize) -> u64 {
        if at + 1 == self.segments.len() {
            self.active.size
        } else {
            self.segments
                .get(at)
                .and_then(|segment| segment.sealed_size())
                .unwrap_or(0)
        }
    }

    /// The position in `segments` of the last segment whose base offset is at most `offset`.
    /// Returns 0 if there is no such segment.
    pub(crate) fn index_of_segment_containing(&self, offset: Offset) -> usize {
        self.segments
            .partition_point(|segment| segment.base() <= offset)
            .saturating_sub(1)
    }

    pub(crate) fn segment_end_offset(&self, at: usize) -> Offset {
        self.segments
            .get(at + 1)
            .map_or(self.log_end, |next| next.base())
    }

    /// The leader epoch of the record at `offset`, or `None` if no known epoch starts at or before
    /// `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_for_offset(offset)
    }

    /// Returns where the leader epoch `epoch` ends: at the start of the log's next higher epoch, or
    /// at the log end offset if `epoch` is the latest. Returns `None` if `epoch` is above all
    /// epochs of the log.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_offset_for(epoch, self.log_end)
    }

    /// Returns consecutive batches, starting with the batch that holds `offset`. Stops at `limits`
    /// or at the end of the segment.
    ///
    /// The range is empty if the first batch does not fit within `limits`.
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`], [`ReadError::Lost`], or `ReadError::Segment` if the segment is
    /// damaged or cannot be read. A damaged segment is also marked for repair.
    pub fn read(&self, offset: Offset, limits: ReadLimits) -> Result<FileRange, ReadError> {
        let range = self.locate(offset, limits)?;
        if range.is_checked {
            return Ok(range);
        }
        self.verify(offset, range, false)
    }

    /// Like [`LogView::read`], but reads only batch headers and verifies no CRCs. If
    /// [`FileRange::is_checked`] is false for the result, the caller must pass it to
    /// [`LogView::verify`] before sending the bytes to a client.
    ///
    /// # Errors
    /// As [`LogView::read`].
    pub fn locate(&self, offset: Offset, limits: ReadLimits) -> Result<FileRange, ReadError> {
        if offset < self.log_start || offset > self.log_end {
            let log_start = self.log_start;
            let log_end = self.log_end;
            return Err(ReadError::OutOfRange {
                offset,
                log_start,
                log_end,
            });
        }
        let upper_bound = limits.upper_bound.min(self.log_end);
        let at = self.index_of_segment_containing(offset);
        let Some(segment) = self.segment_at_index(at).filter(|_| offset < upper_bound) else {
            return Ok(FileRange::empty());
        };
        self.fail_if_segment_is_lost(at)?;
        let fault = |source| segment.on_scan_error(source);
        let tail = self.active.tail.as_ref();
        let tail = tail.filter(|tail| tail.base == offset && segment.index.is_some());
        let (position, base) = match tail {
            Some(tail) => (tail.position, tail.base),
            None => find_read_start(segment, offset).map_err(fault)?,
        };
        let here = (upper_bound < self.segment_end_offset(at)).then_some(upper_bound);
        let mut range = file_range_from_position(segment, position, here, limits).map_err(fault)?;
        range.base = Some(base);
        range.is_at_tail = tail.is_some();
        range.copy = tail.and_then(|tail| tail.copy.upgrade());
        range.is_checked = self.is_range_trusted(segment, offset, &range);
        let next = self.segment_at_index(at + 1);
        range.has_more |= next.is_some_and(|next| next.base() < upper_bound);
        Ok(range)
    }

    /// Returns the end offset and the leader epochs against which the batches of `segment` are
    /// verified. `segment` is `self.segments[at]`.
    pub(crate) fn expected_segment_contents<'a>(
        &'a self,
        at: usize,
        segment: VisibleSegment<'a>,
    ) -> SegmentExpectations<'a> {
        SegmentExpectations {
            segment,
            end: self.segment_end_offset(at),
            epochs: &self.epochs,
        }
    }

    /// Finds the first record whose timestamp is at least `timestamp`. Ignores records below the
    /// log start offset.
    ///
    /// `work_max` is the CPU budget for decompressing each batch. One unit is about the cost of
    /// decompressing one byte of LZ4.
    ///
    /// # Errors
    /// [`ReadError::Longer`] if a batch exceeds the budget. The search also fails if it reaches
    /// lost records, a damaged or unreadable segment, or a batch that cannot be decoded.
    pub fn offset_for_timestamp(
        &self,
        timestamp: WallMillis,
        work_max: usize,
    ) -> Result<Option<TimestampHit>, ReadError> {
        for at in self.index_of_segment_containing(self.log_start)..self.segments.len() {
            self.fail_if_segment_is_lost(at)?;
            let Some(max) = self
                .segment_max_timestamp(at)?
                .filter(|max| max.timestamp >= timestamp)
            else {
                continue;
            };
            // The segment's maximum timestamp is high enough, but its matching records may all be
            // below the log start offset. The search then continues in the next segment.
            let hit = self.find_timestamp_in_segment(at, timestamp.min(max.timestamp), work_max)?;
            if hit.is_some() {
                return Ok(hit);
            }
        }
        Ok(None)
    }

    /// Estimates the timestamp of the first record at or above `offset`. Returns `None` if there is
    /// no such record or it has no timestamp.
    ///
    /// Only batch headers are read. Within a batch, the result is interpolated between the first
    /// and the maximum timestamp. If the header does not give the first timestamp, the maximum is
    /// returned.
    ///
    /// # Errors
    /// A segment is damaged or cannot be read.
    pub fn timestamp_near(&self, offset: Offset) -> Result<Option<WallMillis>, ReadError> {
        let mut offset = offset.max(self.log_start);
        for segment in
            (self.index_of_segment_containing(offset)..).map_while(|at| self.segment_at_index(at))
        {
            let fault = |source| segment.on_scan_error(source);
            while let Some((_, header)) = segment.first_batch_at_or_after(offset).map_err(fault)? {
                // Skip the empty batches that compaction leaves.
                if header.record_count() > 0 {
                    return Ok(interpolate_timestamp(&header, offset));
                }
                offset = header.next_offset();
            }
        }
        Ok(None)
    }

    /// The first offset in `range` that may hold a record for a `read_committed` consumer. Skips
    /// empty batches, transaction markers and aborted transactions. After skipping 1,000 batches,
    /// the search stops and returns the offset that it has reached.
    ///
    /// # Errors
    /// A segment is damaged or cannot be read.
    pub fn first_record_in(&self, range: Range<Offset>) -> Result<Option<Offset>, ReadError> {
        let mut offset = range.start.max(self.log_start);
        let mut batches_left = 1000;
        for segment in
            (self.index_of_segment_containing(offset)..).map_while(|at| self.segment_at_index(at))
        {
            let fault = |source| segment.on_scan_error(source);
            while let Some((_, header)) = segment.first_batch_at_or_after(offset).map_err(fault)? {
                offset = offset.max(header.base_offset());
                if offset >= range.end {
                    return Ok(None);
                }
                let is_data = header.record_count() > 0 && !header.attributes().is_control();
                let is_aborted = || {
                    let aborted = self
                        .transactions
                        .aborted
                        .overlapping_range(offset, header.next_offset());
                    aborted
                        .iter()
                        .any(|it| Some(it.producer_id) == header.producer_id())
                };
                if batches_left == 0 || (is_data && !is_aborted()) {
                    return Ok(Some(offset));
                }
                batches_left -= 1;
                offset = header.next_offset();
            }
        }
        Ok(None)
    }

    /// The first record that has the highest timestamp of the log. Records below the log start do
    /// not count.
    ///
    /// # Errors
    /// As [`LogView::offset_for_timestamp`].
    pub fn max_timestamp(&self, work_max: usize) -> Result<Option<TimestampHit>, ReadError> {
        let mut best: Option<(usize, WallMillis)> = None;
        // Go from the newest segment to the oldest. The oldest segment may contain records below
        // the log start offset, and may then need a full scan. Visiting it last avoids that scan if
        // a newer segment has a higher timestamp.
        for at in (self.index_of_segment_containing(self.log_start)..self.segments.len()).rev() {
            self.fail_if_segment_is_lost(at)?;
            let beats_best = |timestamp| best.is_none_or(|(_, best)| best <= timestamp);
            let stored = self.segment_max_timestamp(at)?;
            if stored.is_some_and(|max| beats_best(max.timestamp))
                && let Some(max) = self.segment_max_timestamp_from_log_start(at, work_max)?
                && beats_best(max)
            {
                best = Some((at, max));
            }
        }
        best.map_or(Ok(None), |(at, max)| {
            self.find_timestamp_in_segment(at, max, work_max)
        })
    }

    /// The highest timestamp in `self.segments[at]`, ignoring records below the log start offset.
    /// If the segment's stored maximum belongs to an ignored record, this scans the batches from
    /// the log start offset on.
    fn segment_max_timestamp_from_log_start(
        &self,
        at: usize,
        work_max: usize,
    ) -> Result<Option<WallMillis>, ReadError> {
        let Some((segment, max)) = self
            .segment_at_index(at)
            .zip(self.segment_max_timestamp(at)?)
        else {
            return Ok(None);
        };
        let is_whole = segment.base() >= self.log_start;
        if is_whole
            || self
                .find_timestamp_in_segment(at, max.timestamp, work_max)?
                .is_some()
        {
            return Ok(Some(max.timestamp));
        }
        let fault = |source| segment.on_scan_error(source);
        let mut reader = VerifyingBatchReader::new(
            self.expected_segment_contents(at, segment),
            segment.file().map_err(fault)?,
            segment.boundary_at_or_before(self.log_start),
            16 << 10,
        );
        let mut highest: Option<WallMillis> = None;
        while let Some(batch) = reader.next().map_err(fault)? {
            let header = batch.header();
            if header.record_count() == 0 || header.last_offset() < self.log_start {
                continue;
            }
            if header.base_offset() >= self.log_start {
                highest = highest.max(Some(header.max_timestamp()));
                continue;
            }
            self.find_timestamp_in_batch(&batch, work_max, |timestamp| {
                highest = highest.max(Some(timestamp));
                false
            })?;
        }
        Ok(highest.filter(|highest| *highest >= WallMillis::ZERO))
    }

    pub(crate) fn segment_max_timestamp(
        &self,
        at: usize,
    ) -> Result<Option<MaxTimestampAndOffset>, ReadError> {
        match self.segment_at_index(at) {
            None => Ok(None),
            Some(segment) if segment.index.is_some() => Ok(self.active.max_timestamp),
            Some(segment) => segment
                .sealed_max_timestamp()
                .map_err(|source| segment.on_scan_error(source)),
        }
    }

    fn find_timestamp_in_segment(
        &self,
        at: usize,
        timestamp: WallMillis,
        work_max: usize,
    ) -> Result<Option<TimestampHit>, ReadError> {
        let Some(segment) = self.segment_at_index(at).filter(|segment| segment.size > 0) else {
            return Ok(None);
        };
        let fault = |source| segment.on_scan_error(source);
        let file = segment.file().map_err(fault)?;
        let mut reader = VerifyingBatchReader::new(
            self.expected_segment_contents(at, segment),
            file,
            segment.boundary_before_timestamp(timestamp),
            16 << 10,
        );
        while let Some(batch) = reader.next().map_err(fault)? {
            let header = batch.header();
            if header.max_timestamp() >= timestamp && header.last_offset() >= self.log_start {
                let hit =
                    self.find_timestamp_in_batch(&batch, work_max, |found| found >= timestamp)?;
                if hit.is_some() {
                    reader.verify_last_batch_offsets().map_err(fault)?;
                    return Ok(hit);
                }
            }
        }
        Ok(None)
    }

    /// Finds the first record in `batch` whose timestamp satisfies `is_wanted`. Ignores records
    /// below the log start offset.
    fn find_timestamp_in_batch(
        &self,
        batch: &BatchView<'_>,
        work_max: usize,
        mut is_wanted: impl FnMut(WallMillis) -> bool,
    ) -> Result<Option<TimestampHit>, ReadError> {
        let header = batch.header();
        let unreadable = || ReadError::Records {
            base_offset: header.base_offset(),
        };

        let codec = header
            .attributes()
            .compression()
            .map_err(|_| unreadable())?;
        let mut hit = None;
        let look = |record: RecordSummary| {
            let offset = header
                .base_offset()
                .saturating_add(u64::from(record.offset_delta.unsigned_abs()));
            if offset < self.log_start || !is_wanted(record.timestamp) {
                return ControlFlow::Continue(());
            }
            hit = Some(TimestampHit {
                offset,
                timestamp: record.timestamp,
                leader_epoch: header.leader_epoch(),
            });
            ControlFlow::Break(())
        };
        let affordable = work_max.checked_div(codec.decompression_cost_per_byte());
        let limits = RecordScanLimits {
            section_size_max: affordable.unwrap_or(usize::MAX),
            ..RecordScanLimits::UNLIMITED
        };
        match scan_records(batch, codec, &limits, None, look) {
            Ok(_) => Ok(hit),
            Err(RecordScanError::Decompress(DecompressError::TooLarge { .. })) => {
                Err(ReadError::Longer)
            }
            Err(_) => Err(unreadable()),
        }
    }
}

fn interpolate_timestamp(header: &BatchHeader, offset: Offset) -> Option<WallMillis> {
    let first = header.base_timestamp();
    let last = header.max_timestamp();
    let is_first_known = header.attributes().timestamp_type() == TimestampType::CreateTime
        && header.delete_horizon().is_none()
        && (WallMillis::ZERO..last).contains(&first);
    if !is_first_known {
        return (last >= WallMillis::ZERO).then_some(last);
    }
    let skipped = i128::from(offset.since(header.base_offset()).unwrap_or(0));
    let passed = i128::from(last.millis_since(first)) * skipped
        / i128::from(header.last_offset_delta().max(1));
    Some(WallMillis::from_millis(
        first.as_millis() + i64::try_from(passed).ok()?,
    ))
}

/// The byte position and the base offset of the batch at which a read of `offset` begins.
fn find_read_start(
    segment: VisibleSegment<'_>,
    offset: Offset,
) -> Result<(u64, Offset), ScanError> {
    // An intact segment must have a batch at or after `offset`: that offset is below the segment's
    // end, and the last batch reaches the end even after compaction. If no batch is found, the
    // segment is therefore corrupt.
    let found = segment.first_batch_at_or_after(offset)?;
    let (position, header) = found.ok_or(ScanError::Corrupt {
        position: segment.size,
    })?;
    Ok((position, header.base_offset()))
}

/// Returns the range of whole batches that begins at the byte position `start` and fits `limits`.
/// `upper_bound` is the offset at which the read must stop, or `None` if the read may continue to
/// the end of this segment.
fn file_range_from_position(
    visible: VisibleSegment<'_>,
    start: u64,
    upper_bound: Option<Offset>,
    limits: ReadLimits,
) -> Result<FileRange, ScanError> {
    let end = match upper_bound {
        None => visible.size,
        // Exclude the batch that contains the bound, because it is not entirely below the bound.
        Some(bound) => visible
            .first_batch_at_or_after(bound)?
            .map_or(visible.size, |(position, _)| position.max(start)),
    };
    let len = if end - start <= limits.bytes_max {
        end - start
    } else {
        size_within_limit(visible, start, end, limits)?
    };
    let file = (len > 0).then(|| visible.segment.handle_for_file_range(len));
    let file = file.transpose().map_err(|source| ScanError::Io {
        position: start,
        source,
    })?;
    Ok(FileRange {
        segment: (len > 0).then(|| Arc::clone(visible.segment)),
        file,
        copy: None,
        base: None,
        position: start,
        len,
        has_more: start + len < end,
        is_checked: false,
        is_at_tail: false,
    })
}

/// Returns the total size of as many whole batches as fit in `limits.bytes_max`, counting from the
/// byte position `start`. If `limits.is_one_batch_due` is set, the first batch is included even if
/// it does not fit.
fn size_within_limit(
    visible: VisibleSegment<'_>,
    start: u64,
    end: u64,
    limits: ReadLimits,
) -> Result<u64, ScanError> {
    let limit = start.saturating_add(limits.bytes_max);
    let indexed = visible.indexed_position_at_or_before(limit);
    let from = indexed
        .filter(|at| (start..end).contains(at))
        .unwrap_or(start);
    let mut scan = HeaderScan::new(visible.file()?, from, end);
    let mut cut = from;
    while let Some((position, header)) = scan.next()? {
        let next = position + header.size() as u64;
        let is_due = limits.is_one_batch_due && position == start;
        if next > limit && !is_due {
            break;
        }
        cut = next;
    }
    Ok(cut - start)
}
