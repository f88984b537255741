//! Reports the holes and suspect segments of a view, and implements the scrub, which finds damage before a reader does.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

use super::{LogView, ReadError};
use crate::checksums::is_damage;
use crate::fs::{OpenMode, bypass_cache};
use crate::ids::Offset;
use crate::index::INDEX_BYTES_MAX;
use crate::log::files::is_small;
use crate::segment::checked::{Anchor, CheckedReader, Expected};
use crate::segment::scan::ScanError;
use crate::segment::{FileKind, Segment};

/// The result of one step of a scrub, the background pass that verifies logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// The offset at which the next step continues, or `None` at the end of the log.
    pub next: Option<Offset>,
    /// The bytes that were read.
    pub bytes: u64,
    /// Whether the segment or one of its indexes failed a check. A damaged segment is marked as suspect, and the next step continues after
    /// it.
    pub is_damaged: bool,
    /// Whether the rest of a segment was left out, because it cannot be read at the moment.
    pub is_unread: bool,
}

impl LogView {
    /// The ranges of offsets whose records this replica has lost, in ascending order. Neighbouring ranges are not merged.
    pub fn holes(&self) -> impl Iterator<Item = Range<Offset>> {
        (0..self.segments.len()).filter_map(|at| self.hole_at(at))
    }

    fn hole_at(&self, at: usize) -> Option<Range<Offset>> {
        let segment = self.segments.get(at).filter(|segment| segment.is_hole())?;
        Some(segment.base().max(self.log_start)..self.end_of(at)).filter(|hole| !hole.is_empty())
    }

    pub(super) fn fail_if_hole(&self, at: usize) -> Result<(), ReadError> {
        self.hole_at(at).map_or(Ok(()), |hole| {
            let last = Offset::from_wire(hole.end.get() - 1).unwrap_or_default();
            Err(ReadError::Lost {
                first: hole.start,
                last,
            })
        })
    }

    /// Whether a segment has failed an integrity check, so that the log must be repaired by salvaging its intact batches.
    pub fn is_suspect(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_suspect())
    }

    /// Makes later reads verify their bytes, even if those were recently written or verified.
    pub fn distrust(&self) {
        self.segments
            .iter()
            .for_each(|segment| segment.trust.revoke());
    }

    /// Verifies about `bytes_max` bytes of one segment, from the batch that holds `from` on. It reads the disk and not the page
    /// cache, where the file system allows that. Damage is reported as it is for any other read.
    pub fn scrub(&self, from: Offset, bytes_max: u64) -> Scrubbed {
        let from = from.max(self.log_start);
        let at = self.segment_at(from);
        let mut scrubbed = Scrubbed {
            next: Some(self.end_of(at)),
            bytes: 0,
            is_damaged: false,
            is_unread: false,
        };
        let segment = self
            .visible_segment(at)
            .filter(|segment| from < self.log_end && !segment.segment.is_hole());
        if let Some(segment) = segment {
            // Report damage only while the I/O thread has no jobs pending for this log. Until they finish, the segment's paths may refer to
            // other files.
            let is_settled = || segment.segment.home().jobs.load(Ordering::Acquire) == 0;
            let was_settled = is_settled();
            let is_first_step = from <= segment.base().max(self.log_start);
            scrubbed.is_damaged = is_first_step
                && segment.index.is_none()
                && was_settled
                && !self.was_closed_without_index(segment.segment)
                && !check_indexes(segment.segment);
            let anchor = if is_first_step {
                segment.start()
            } else {
                segment.anchor(from)
            };
            match verify_on_disk(self.expected_contents(at, segment), anchor, from, bytes_max) {
                Ok(reached) => {
                    scrubbed.bytes = reached.position() - anchor.position();
                    scrubbed.next = Some(reached.offset());
                }
                Err(error) if error.is_damage() && was_settled && is_settled() => {
                    segment.segment.mark_suspect(&error);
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

    /// Whether the segment belongs to a closed log that is so small that no index was written for it. The view of a closed log ends with an
    /// extra empty segment, which is not counted.
    fn was_closed_without_index(&self, segment: &Segment) -> bool {
        let count = self.segments.len().saturating_sub(1);
        let name = FileKind::OffsetIndex.name(segment.base());
        let home = segment.home();
        home.log.get().is_none()
            && is_small(self.log_start, count, self.size_bytes())
            && matches!(home.checksums.expected_crc(&name), Ok(None))
    }
}

/// Verifies batches from `anchor` on, until it has passed the offset `through` and read `bytes_max` bytes, or the segment ends. Returns
/// where it stopped.
fn verify_on_disk(
    expected: Expected<'_>,
    anchor: Anchor,
    through: Offset,
    bytes_max: u64,
) -> Result<Anchor, ScanError> {
    let segment = expected.segment.segment;
    // Open the file by its path, because the segment's own descriptor would not reveal that the file has been removed.
    let file = segment
        .home()
        .fs
        .open(&segment.path(FileKind::Log), OpenMode::Read);
    let file = file.map_err(|source| ScanError::Io {
        position: 0,
        source,
    })?;
    let capacity = usize::try_from(bytes_max.min(1 << 20)).unwrap_or_default();
    let mut reader = CheckedReader::new(expected, &*file, anchor, capacity);
    if bypass_cache(&*file) {
        reader.batches().set_direct();
    }
    while reader.skip()? {
        let place = reader.next_anchor();
        if place.offset() > through && place.position() - anchor.position() >= bytes_max {
            break;
        }
    }
    reader.finish()?;
    Ok(reader.next_anchor())
}

/// Verifies the segment's offset index and time index against their checksums. If one is missing or damaged, requests a rebuild and returns
/// false.
fn check_indexes(segment: &Segment) -> bool {
    [FileKind::OffsetIndex, FileKind::TimeIndex]
        .into_iter()
        .all(|kind| {
            let read = segment
                .home()
                .checksums
                .read(&kind.name(segment.base()), INDEX_BYTES_MAX);
            let error = read
                .err()
                .filter(|error| is_damage(error) || error.kind() == io::ErrorKind::NotFound);
            error
                .inspect(|error| segment.reject_index(kind, error))
                .is_none()
        })
}
