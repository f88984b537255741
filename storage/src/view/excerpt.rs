//! An *excerpt* is a part of a log that can be uploaded to an object store and read without the log
//! (docs/formats/remote-objects.md).
//!
//! An excerpt holds whole batches of one segment, and a list of the aborted transactions that
//! overlap these batches. The list is complete if the batches were below the last stable offset
//! when the excerpt was created.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::{FileRange, LogView, ReadError, ReadLimits};
use crate::batch::Batches;
use crate::epoch_cache::EpochCache;
use crate::fs::{File, StdFs};
use crate::ids::Offset;
use crate::index::{AbortedTransaction, AbortedTxnIndex};
use crate::log::{ActiveSegmentState, SegmentConfig, TransactionsView, add_batch_to_index};
use crate::segment::scan::ScanError;
use crate::segment::{Segment, SegmentDir};
use crate::time::WallMillis;

/// The last bytes of an excerpt: the format version, and the magic.
const VERSION_AND_MAGIC: [u8; 6] = *b"\0\x01OTCK";

/// Consecutive batches of one segment, encoded so that they can be stored in an object store and
/// read without the log.
#[derive(Clone, Debug)]
pub struct Excerpt {
    /// The batches, followed by their aborted transactions and a trailer.
    pub bytes: Vec<u8>,
    /// The number of bytes at the start of `bytes` that hold the batches.
    pub records_bytes: u64,
    /// The offset after the last batch.
    pub end: Offset,
    /// The highest record timestamp in the batches.
    pub max_timestamp: WallMillis,
}

/// The size and age of a segment, for retention decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentOutline {
    /// The offset after the segment's last batch.
    pub end: Offset,
    /// The segment's size in bytes, without the batches below the offset `from` that was passed to
    /// `LogView::outlines`.
    pub bytes: u64,
    /// The segment's highest timestamp, or the time of its last write if no record has a timestamp.
    pub newest: WallMillis,
    /// The segment's highest timestamp. If that is in the future, or no record has a timestamp,
    /// this is the time of the last write instead.
    pub written: WallMillis,
    /// Whether the segment has been rolled. False for the active segment.
    pub is_sealed: bool,
}

impl Excerpt {
    /// Returns the part of an encoded excerpt that holds the batches, or `None` if `bytes` is not
    /// an excerpt.
    pub fn records(bytes: &[u8]) -> Option<&[u8]> {
        Some(split_excerpt(bytes)?.0)
    }
}

/// Splits an encoded `Excerpt` (a part of a log, as stored in the object store) into its batches
/// and its list of aborted transactions.
fn split_excerpt(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, length) = bytes.strip_suffix(&VERSION_AND_MAGIC)?.split_last_chunk()?;
    rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)
}

impl LogView {
    /// Copies the first batches in `offsets` into an `Excerpt`, and verifies their CRCs. Takes up
    /// to `bytes_max` bytes from one segment, but at least one batch.
    ///
    /// # Errors
    /// Fails like [`LogView::read`], or with `ReadError::Records` if `offsets` contains no whole
    /// batch or a copied batch is corrupt.
    pub fn excerpt(&self, offsets: Range<Offset>, bytes_max: u64) -> Result<Excerpt, ReadError> {
        let base = offsets.start;
        let range = self.read(
            base,
            ReadLimits {
                bytes_max,
                upper_bound: offsets.end,
                is_one_batch_due: true,
            },
        )?;
        let aborted = AbortedTransaction::encode_all(self.aborted_in(base, &range)?.into_iter());
        let trailer = [&aborted[..], &range.len.to_be_bytes(), &VERSION_AND_MAGIC].concat();
        let position = range.position;
        let length = usize::try_from(range.len).unwrap_or_default();
        let mut bytes = vec![0; length + trailer.len()];
        let (records, rest) = bytes.split_at_mut(length);
        rest.copy_from_slice(&trailer);
        range
            .read_at(records, 0)
            .map_err(|source| ReadError::Segment {
                base,
                source: ScanError::Io { position, source },
            })?;

        let mut end = None;
        let mut max_timestamp = WallMillis::NONE;
        for batch in Batches::new(records) {
            // The excerpt may become the only copy of these records, so check the CRC even if they
            // were recently written.
            let Some(batch) = batch.ok().filter(crate::batch::BatchView::is_crc_valid) else {
                range.distrust();
                end = None;
                break;
            };
            end = Some(batch.header().next_offset());
            if batch.header().record_count() > 0 {
                max_timestamp = max_timestamp.max(batch.header().max_timestamp());
            }
        }
        let end = end.ok_or(ReadError::Records { base_offset: base })?;
        Ok(Excerpt {
            bytes,
            records_bytes: range.len,
            end,
            max_timestamp,
        })
    }

    /// Creates a view for reading an `Excerpt` (batches encoded for the object store) as if it were
    /// a log whose start offset is `start`.
    ///
    /// `bytes` and `file` must both contain the excerpt. This call parses `bytes`, and later reads
    /// use `file`. `LogView::read` verifies no CRCs on this view, so the caller must ensure that
    /// the file is intact (invariant S9).
    ///
    /// # Errors
    /// The bytes are not an excerpt.
    pub fn of_excerpt(start: Offset, bytes: &[u8], file: Arc<dyn File>) -> io::Result<Self> {
        let invalid = || {
            io::Error::new(
                io::ErrorKind::InvalidData,
                "the object does not hold records in a known format",
            )
        };
        let (records, entries) = split_excerpt(bytes).ok_or_else(invalid)?;
        let first = Batches::new(records)
            .next()
            .and_then(Result::ok)
            .ok_or_else(invalid)?;
        let base = first.header().base_offset().min(start);
        let mut segment_state = ActiveSegmentState::new(base, &SegmentConfig::default());
        let mut segment = Segment::new_unsealed(
            base,
            Arc::new(SegmentDir::new(Arc::new(StdFs), PathBuf::new())),
            Some(file),
        );
        segment.is_excerpt = true;
        let mut epochs = EpochCache::new();
        let mut log_end = start;
        for batch in Batches::new(records) {
            let header = *batch.map_err(|_| invalid())?.header();
            add_batch_to_index(&mut segment_state.index, None, &header, segment_state.size);
            segment.note_batch(segment_state.size, &header);
            segment_state.size += header.size() as u64;
            if let Some(epoch) = header.leader_epoch() {
                epochs.assign(epoch, header.base_offset());
            }
            log_end = header.next_offset();
        }
        let mut aborted = AbortedTxnIndex::default();
        for entry in AbortedTransaction::decode_all(entries).ok_or_else(invalid)? {
            aborted.push(entry);
        }
        let mut transactions = TransactionsView::default();
        transactions.aborted = aborted.snapshot();
        Ok(Self {
            log_start: start,
            log_end,
            epochs: Arc::new(epochs),
            segments: [Arc::new(segment)].into(),
            active: segment_state.view(),
            transactions,
            generation: 0,
            writes: 0,
        })
    }

    /// Returns the total size of the batches in `offsets`, and the number of segments that hold
    /// them. Counts from the batch that holds `offsets.start` to the last batch below
    /// `offsets.end`. Returns `None` if a batch is lost or cannot be read.
    pub fn measure(&self, offsets: Range<Offset>) -> Option<(u64, usize)> {
        let mut bytes = 0;
        let mut segments = 0;
        for range in self.locate_one_range_per_segment(offsets) {
            (bytes, segments) = (bytes + range.ok()?.len, segments + 1);
        }
        Some((bytes, segments))
    }

    /// Whether compaction has removed any record in `offsets`. Records lost to disk damage do not
    /// count. Only batch headers are read.
    ///
    /// # Errors
    /// A segment is damaged or cannot be read, or `offsets` starts outside the log.
    pub fn has_gaps(&self, offsets: Range<Offset>) -> Result<bool, ReadError> {
        let mut next = offsets.start;
        for range in self.locate_one_range_per_segment(offsets.clone()) {
            match range {
                Err(ReadError::Lost { first, last }) if first <= next => next = last.next(),
                Err(ReadError::Lost { .. }) => break,
                range => self.walk_headers(&range?, &mut |header| {
                    let is_whole = header.base_offset() <= next
                        && header.record_count() > header.last_offset_delta();
                    if is_whole {
                        next = header.next_offset();
                    }
                    is_whole
                })?,
            }
        }
        Ok(next < offsets.end)
    }

    /// Locates the batches in `offsets` without verifying them. Returns one file range for each
    /// segment.
    fn locate_one_range_per_segment(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = Result<FileRange, ReadError>> {
        let limits = ReadLimits {
            bytes_max: u64::MAX,
            upper_bound: offsets.end,
            is_one_batch_due: true,
        };
        let segments = self
            .segments
            .iter()
            .skip(self.index_of_segment_containing(offsets.start));
        let starts = segments
            .map(move |it| it.base().max(offsets.start))
            .take_while(move |it| *it < offsets.end);
        starts.map(move |start| self.locate(start, limits))
    }

    /// Returns a copy of this view whose log start offset is `start`, clamped to the range from the
    /// log start to the log end.
    #[must_use]
    pub fn starting_at(&self, start: Offset) -> Self {
        Self {
            log_start: start.clamp(self.log_start, self.log_end),
            ..self.clone()
        }
    }

    /// Returns the size and age of each segment that holds records at or above `from`. Batches
    /// below `from` do not count towards a size.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn outlines(
        &self,
        from: Offset,
        now: WallMillis,
    ) -> Result<Vec<SegmentOutline>, ReadError> {
        let from = from.max(self.log_start);
        let mut outlines = Vec::new();
        for (at, segment) in self
            .segments
            .iter()
            .enumerate()
            .skip(self.index_of_segment_containing(from))
        {
            let base = segment.base();
            let end = self.segment_end_offset(at);
            if end <= from.max(base) {
                continue;
            }
            let max = self.segment_max_timestamp(at)?.map(|it| it.timestamp);
            let written = match max.filter(|max| *max <= now) {
                Some(max) => max,
                None => segment
                    .modified_time()
                    .map_err(|source| ReadError::Segment {
                        base,
                        source: ScanError::Io {
                            position: 0,
                            source,
                        },
                    })?,
            };
            let bytes = if base < from {
                self.bytes_since(from).unwrap_or(0)
            } else {
                self.segment_size(at)
            };
            outlines.push(SegmentOutline {
                end,
                bytes,
                newest: max.unwrap_or(written),
                written,
                is_sealed: at + 1 < self.segments.len(),
            });
        }
        Ok(outlines)
    }

    /// Returns handles to the files of the segments from the offset `from` on. While the caller
    /// holds the handles, this view can read these segments even after they are deleted or
    /// compacted. The exception is a segment that is deleted while too many files are open.
    pub fn pin(&self, from: Offset) -> Vec<Arc<dyn File>> {
        let segments = self
            .segments
            .iter()
            .skip(self.index_of_segment_containing(from));
        segments.map(|segment| segment.file_handle() as _).collect()
    }
}
