//! Takes the batches without records out of a read, because some consumers cannot get past them
//! (decision 0061).
//!
//! Compaction, a skipped hole and an import leave such batches. Verification notes them in their
//! segment, so a range without any costs no further read.

use std::ops::Range;
use std::sync::Arc;

use super::copies::SegmentCopy;
use super::{FileRange, LogView, ReadError};
use crate::fs::{File, read_exact_at};
use crate::ids::Offset;
use crate::segment::scan::{HeaderScan, ScanError};

/// What remains of a range without its empty batches.
#[derive(Debug)]
pub enum Sifted {
    /// The first batches with records, in their order, or nothing if the range was empty.
    Records(FileRange),
    /// All batches of the range are empty.
    OnlyEmpty {
        /// The last of them.
        last: FileRange,
        /// The offset after it.
        end: Offset,
    },
}

impl LogView {
    /// Whether the segment that holds `offset` is known to have a batch without records. Does no
    /// I/O.
    pub fn has_empty_batches_near(&self, offset: Offset) -> bool {
        let segment = self.segments.get(self.index_of_segment_containing(offset));
        segment.is_some_and(|it| it.has_empty_batch_from(0))
    }
}

impl FileRange {
    /// Leaves out the batches without records. The range must be verified. It is read only if its
    /// segment has such batches, which is never the case for [lately written] records.
    ///
    /// Batches that lie apart are joined in memory, up to a distance of `span_max` bytes. If no
    /// memory is free for that, the result ends before the first empty batch that follows a record.
    ///
    /// [lately written]: LogView::is_lately_written
    ///
    /// # Errors
    /// The segment is damaged or cannot be read.
    pub fn without_empty_batches(self, span_max: u64) -> Result<Sifted, ReadError> {
        debug_assert!(self.is_checked);
        let segment = self.segment.as_ref();
        let segment = segment.filter(|it| it.has_empty_batch_from(self.position));
        let Some((segment, file)) = segment.zip(self.file()) else {
            return Ok(Sifted::Records(self));
        };
        self.sift(file, span_max).map_err(|source| {
            segment.report_error_if_damage(&source);
            let base = segment.base();
            ReadError::Segment { base, source }
        })
    }

    fn sift(&self, file: &dyn File, span_max: u64) -> Result<Sifted, ScanError> {
        // The stretches of adjacent batches with records.
        let mut runs: Vec<Range<u64>> = Vec::new();
        let mut last_empty = None;
        let mut scan = HeaderScan::new(file, self.position, self.position + self.len);
        while let Some((position, header)) = scan.next()? {
            let end = position + header.size() as u64;
            let has_gap = runs.last().is_some_and(|last| last.end < position);
            let must_copy = has_gap || runs.len() > 1;
            if must_copy && end - runs[0].start > span_max {
                break;
            }
            match runs.last_mut() {
                _ if header.record_count() == 0 => {
                    last_empty = Some((position..end, header.next_offset()));
                }
                Some(run) if !has_gap => run.end = end,
                _ => runs.push(position..end),
            }
        }
        Ok(match (runs.as_slice(), last_empty) {
            ([], None) => Sifted::Records(self.clone()),
            ([], Some((bytes, end))) => Sifted::OnlyEmpty {
                last: self.part(bytes),
                end,
            },
            ([only], _) => Sifted::Records(self.part(only.clone())),
            ([first, .., last], _) => {
                let joined = self.join(file, first.start..last.end, &runs)?;
                Sifted::Records(joined.unwrap_or_else(|| self.part(first.clone())))
            }
        })
    }

    fn part(&self, bytes: Range<u64>) -> Self {
        Self {
            position: bytes.start,
            len: bytes.end - bytes.start,
            has_more: self.has_more || bytes.end < self.position + self.len,
            ..self.clone()
        }
    }

    /// Copies the `runs`, which lie within `span`. Returns `None` if no memory is free for that.
    fn join(
        &self,
        file: &dyn File,
        span: Range<u64>,
        runs: &[Range<u64>],
    ) -> Result<Option<Self>, ScanError> {
        let index = |position: u64| usize::try_from(position - span.start).unwrap_or(usize::MAX);
        let Some(mut copy) = SegmentCopy::for_joining(index(span.end)) else {
            return Ok(None);
        };
        let position = span.start;
        read_exact_at(file, &mut copy.buffer, position)
            .map_err(|source| ScanError::Io { position, source })?;
        let mut size = 0;
        for run in runs {
            let bytes = index(run.start)..index(run.end);
            copy.buffer.copy_within(bytes.clone(), size);
            size += bytes.len();
        }
        copy.keep_joined(size);
        Ok(Some(Self {
            file: None,
            position: 0,
            len: size as u64,
            copy: Some(Arc::new(copy)),
            ..self.part(span)
        }))
    }
}
