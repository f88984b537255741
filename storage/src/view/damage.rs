//! Reports a log's damage: its *holes* (ranges of lost offsets) and its *suspect* segments
//! (segments that failed an integrity check). Also implements the *scrub*, a background pass that
//! verifies logs in order to find damage before a consumer does.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

use super::{LogView, ReadError};
use crate::checksums::is_corruption_error;
use crate::fs::{OpenMode, can_bypass_cache};
use crate::ids::Offset;
use crate::index::INDEX_BYTES_MAX;
use crate::log::files::is_small_log;
use crate::segment::checked::{BatchBoundary, SegmentExpectations, VerifyingBatchReader};
use crate::segment::scan::ScanError;
use crate::segment::{FileKind, Segment};

/// The result of one step of a scrub, the background pass that verifies logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// The offset at which the scrub of this log continues, or `None` if it has reached the end of
    /// the log.
    pub next: Option<Offset>,
    /// The number of bytes that this step verified, or 0 if the segment was corrupt or unreadable.
    pub bytes: u64,
    /// Whether this step found damage in the segment file or in its index files.
    pub is_damaged: bool,
    /// Whether this step skipped the rest of the segment after a read error, without concluding
    /// that the segment is damaged.
    pub is_unread: bool,
}

impl LogView {
    /// The ranges of offsets whose records this replica has lost, in ascending order. Neighbouring
    /// ranges are not merged.
    pub fn holes(&self) -> impl Iterator<Item = Range<Offset>> {
        (0..self.segments.len()).filter_map(|at| self.lost_offsets_of_segment(at))
    }

    /// If the offsets just below `end` were lost together with their leader epochs, returns the
    /// first of them. They may belong to any epoch between those of their neighbours, whatever
    /// [`Self::end_offset_for`] says.
    pub fn start_of_lost_epochs(&self, end: Offset) -> Option<Offset> {
        let below = self.segments.iter().rev();
        let below = below.skip_while(|segment| segment.base() >= end);
        let first = below.take_while(|it| it.has_lost_epochs()).last()?;
        Some(first.base())
    }

    fn lost_offsets_of_segment(&self, at: usize) -> Option<Range<Offset>> {
        let segment = self.segments.get(at).filter(|segment| segment.is_hole())?;
        Some(segment.base().max(self.log_start)..self.segment_end_offset(at))
            .filter(|hole| !hole.is_empty())
    }

    pub(super) fn fail_if_segment_is_lost(&self, at: usize) -> Result<(), ReadError> {
        self.lost_offsets_of_segment(at).map_or(Ok(()), |hole| {
            let last = Offset::from_wire(hole.end.get() - 1).unwrap_or_default();
            Err(ReadError::Lost {
                first: hole.start,
                last,
            })
        })
    }

    /// Whether a segment has failed an integrity check and awaits repair. The repair copies the
    /// intact batches into new segments.
    pub fn is_suspect(&self) -> bool {
        self.segments
            .iter()
            .any(|segment| segment.is_damage_suspected())
    }

    /// Makes later reads of this log verify CRCs again, even for bytes that were recently written
    /// or verified.
    pub fn distrust(&self) {
        self.segments
            .iter()
            .for_each(|segment| segment.verification_cache.invalidate());
    }

    /// Verifies about `bytes_max` bytes of one segment, starting at or before the offset `from`.
    /// The reads bypass the page cache if the file system supports direct I/O. If a batch is
    /// damaged, the segment is marked for repair and the rest of it is skipped.
    pub fn scrub(&self, from: Offset, bytes_max: u64) -> Scrubbed {
        let from = from.max(self.log_start);
        let at = self.index_of_segment_containing(from);
        let mut scrubbed = Scrubbed {
            next: Some(self.segment_end_offset(at)),
            bytes: 0,
            is_damaged: false,
            is_unread: false,
        };
        let segment = self
            .segment_at_index(at)
            .filter(|segment| from < self.log_end && !segment.segment.is_hole());
        if let Some(segment) = segment {
            // Report damage only if the I/O thread has no pending jobs for this log. A pending job
            // may rename or replace the segment's files, which would look like damage.
            let is_settled = || segment.segment.home().jobs.load(Ordering::Acquire) == 0;
            let was_settled = is_settled();
            let is_first_step = from <= segment.base().max(self.log_start);
            scrubbed.is_damaged = is_first_step
                && segment.index.is_none()
                && was_settled
                && !self.was_closed_without_index(segment.segment)
                && !scrub_indexes(segment.segment);
            let anchor = if is_first_step {
                segment.first_boundary()
            } else {
                segment.boundary_at_or_before(from)
            };
            match verify_batches_on_disk(
                self.expected_segment_contents(at, segment),
                anchor,
                from,
                bytes_max,
            ) {
                Ok(reached) => {
                    scrubbed.bytes = reached.position() - anchor.position();
                    scrubbed.next = Some(reached.offset());
                }
                Err(error) if error.is_damage() && was_settled && is_settled() => {
                    segment.segment.report_suspected_damage(&error);
                    scrubbed.is_damaged = true;
                }
                Err(error) => {
                    scrubbed.is_unread = true;
                    let error = &error as &dyn std::error::Error;
                    tracing::info!(path = %segment.segment.path(FileKind::Log).display(), error, "the scrub cannot read a segment now");
                }
            }
        }
        scrubbed.next = scrubbed.next.filter(|next| *next < self.log_end);
        scrubbed
    }

    /// Whether `segment` belongs to a closed log that was too small to need index files, and
    /// therefore has none.
    fn was_closed_without_index(&self, segment: &Segment) -> bool {
        // Do not count the empty segment that `view_of_closed_log` appends to the view.
        let count = self.segments.len().saturating_sub(1);
        let name = FileKind::OffsetIndex.file_name(segment.base());
        let home = segment.home();
        home.log.get().is_none()
            && is_small_log(self.log_start, count, self.size_bytes())
            && matches!(home.checksums.expected_crc(&name), Ok(None))
    }
}

/// Verifies a segment's batches, starting at `anchor`, and returns the boundary after the last
/// verified batch. Stops at the end of the segment, or as soon as it has both passed the offset
/// `through` and verified `bytes_max` bytes. It can therefore exceed `bytes_max`.
fn verify_batches_on_disk(
    expected: SegmentExpectations<'_>,
    anchor: BatchBoundary,
    through: Offset,
    bytes_max: u64,
) -> Result<BatchBoundary, ScanError> {
    let segment = expected.segment.segment;
    // Open the file by its path, because the segment's own descriptor would not reveal that the
    // file has been removed.
    let file = segment
        .home()
        .fs
        .open(&segment.path(FileKind::Log), OpenMode::Read);
    let file = file.map_err(|source| ScanError::Io {
        position: 0,
        source,
    })?;
    let capacity = usize::try_from(bytes_max.min(1 << 20)).unwrap_or_default();
    let mut reader = VerifyingBatchReader::new(expected, &*file, anchor, capacity);
    if can_bypass_cache(&*file) {
        reader.batch_reader().bypass_cache();
    }
    while reader.verify_and_skip_batch()? {
        let boundary = reader.next_boundary();
        if boundary.offset() > through && boundary.position() - anchor.position() >= bytes_max {
            break;
        }
    }
    reader.verify_last_batch_offsets()?;
    Ok(reader.next_boundary())
}

/// Verifies the segment's offset index and time index against their checksums. If either file is
/// missing or damaged, marks the indexes as unusable and returns false.
fn scrub_indexes(segment: &Segment) -> bool {
    [FileKind::OffsetIndex, FileKind::TimeIndex]
        .into_iter()
        .all(|kind| {
            let read = segment
                .home()
                .checksums
                .read_verified(&kind.file_name(segment.base()), INDEX_BYTES_MAX);
            let error = read.err().filter(|error| {
                is_corruption_error(error) || error.kind() == io::ErrorKind::NotFound
            });
            error
                .inspect(|error| segment.report_bad_index(kind, error))
                .is_none()
        })
}
