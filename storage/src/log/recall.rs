//! Reloads a producer's recent batches from the log. Recognizing a retry needs the producer's last
//! five batches, but a producer snapshot stores only the last one.
//!
//! The batches are reloaded on demand, when the producer's new batch would otherwise be refused as
//! out of order.

use std::collections::VecDeque;
use std::ops::Range;

use super::PartitionLog;
use crate::batch::BatchHeader;
use crate::ids::Offset;
use crate::producer_state::{
    AppendOrigin, ProducerAppend, ProducerError, StagedProducers, Verdict,
};
use crate::segment::scan::ScanError;
use crate::segment::visible::VisibleSegment;
use crate::view::{LogView, ReadError};

/// To recognize a retry, the log searches backwards for the producer's recent batches, through at
/// most this many batch headers. A short search is enough, because batches that were in flight at
/// the same time lie close together in the log.
const SEARCHED_BATCH_HEADERS_MAX: usize = 10_000;

impl PartitionLog {
    /// Checks a batch's epoch and sequence, and detects a retry of any of the producer's last five
    /// batches.
    pub(super) fn check_producer_epoch_and_sequence(
        &mut self,
        staged: &mut StagedProducers,
        append: &ProducerAppend,
        origin: AppendOrigin,
    ) -> Result<Verdict, ProducerError> {
        let verdict = self.producers.check(staged, append, origin);
        if !matches!(verdict, Err(ProducerError::OutOfOrderSequence { .. })) {
            return verdict;
        }
        let view = self.view();
        let search =
            |offsets| ReverseBatchHeaderIter::new(&view, offsets).take(SEARCHED_BATCH_HEADERS_MAX);
        self.producers
            .reload_recent_batches(staged, append.id, search);
        self.producers.check(staged, append, origin)
    }
}

/// Iterates over the batch headers in a range of offsets, newest first. The iteration stops at a
/// read error.
struct ReverseBatchHeaderIter<'a> {
    view: &'a LogView,
    /// The offsets that have not been read yet.
    offsets: Range<Offset>,
    /// The headers that have been read but not yet returned, oldest first.
    pending: VecDeque<BatchHeader>,
}

impl<'a> ReverseBatchHeaderIter<'a> {
    fn new(view: &'a LogView, offsets: Range<Offset>) -> Self {
        Self {
            view,
            offsets: offsets.start.max(view.log_start)..offsets.end,
            pending: VecDeque::new(),
        }
    }

    /// Reads the next group of headers, going backwards, into `pending`. The group starts at the
    /// nearest index entry below `offsets.end` and ends at `offsets.end`. Then moves `offsets.end`
    /// back to the start of the group.
    fn read_earlier_headers(&mut self) -> Result<(), ReadError> {
        let last = self.offsets.end.saturating_sub(1);
        let Some(segment) = self
            .view
            .segment_at_index(self.view.index_of_segment_containing(last))
        else {
            self.offsets.end = self.offsets.start;
            return Ok(());
        };
        let headers =
            read_headers_up_to(segment, last).map_err(|error| segment.on_scan_error(error))?;
        self.offsets.end = match headers.front() {
            Some(first) => first.base_offset(),
            None => segment.base().min(last),
        };
        self.pending = headers;
        Ok(())
    }
}

impl Iterator for ReverseBatchHeaderIter<'_> {
    type Item = BatchHeader;

    fn next(&mut self) -> Option<BatchHeader> {
        while self.pending.is_empty() && !self.offsets.is_empty() {
            if let Err(error) = self.read_earlier_headers() {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(
                    error,
                    "cannot read a producer's earlier batches, so its retry is refused as out of order"
                );
                return None;
            }
        }
        let header = self.pending.pop_back()?;
        (header.last_offset() >= self.offsets.start).then_some(header)
    }
}

/// Returns the headers of the batches that lead up to offset `last`, starting at the nearest index
/// entry at or before that offset. Keeps only the newest `SEARCHED_BATCH_HEADERS_MAX` headers.
fn read_headers_up_to(
    segment: VisibleSegment<'_>,
    last: Offset,
) -> Result<VecDeque<BatchHeader>, ScanError> {
    let mut headers = VecDeque::new();
    if segment.size == 0 {
        return Ok(headers);
    }
    let mut scan = segment.scan_headers_from(segment.boundary_at_or_before(last).position())?;
    while let Some((_, header)) = scan.next()?
        && header.last_offset() <= last
    {
        if headers.len() == SEARCHED_BATCH_HEADERS_MAX {
            headers.pop_front();
        }
        headers.push_back(header);
    }
    Ok(headers)
}
