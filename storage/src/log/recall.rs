//! Detects a retry of one of a producer's earlier batches by reading batch headers backwards. A snapshot stores only the last batch.
//!
//! The search does not run when a log is opened. It runs at most once for each producer that was loaded from a snapshot, and only when that
//! producer's batch would otherwise be rejected as out of order.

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

/// The most batches that a search reads. A producer's in-flight batches lie close together, with only concurrent writes between them.
const SEARCH_BATCHES_MAX: usize = 10_000;

impl PartitionLog {
    /// Checks a producer's batch against the last five that it has written.
    pub(super) fn check_producer(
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
        let search = |offsets| ReverseHeaders::new(&view, offsets).take(SEARCH_BATCHES_MAX);
        self.producers
            .reload_recent_batches(staged, append.id, search);
        self.producers.check(staged, append, origin)
    }
}

/// Iterates over the batch headers in a range of offsets, newest first. The iteration stops at a read error.
struct ReverseHeaders<'a> {
    view: &'a LogView,
    /// The offsets that have not been read yet.
    offsets: Range<Offset>,
    /// Headers that have been read, in the order of the log.
    pending: VecDeque<BatchHeader>,
}

impl<'a> ReverseHeaders<'a> {
    fn new(view: &'a LogView, offsets: Range<Offset>) -> Self {
        Self {
            view,
            offsets: offsets.start.max(view.log_start)..offsets.end,
            pending: VecDeque::new(),
        }
    }

    /// Reads the last block of unread headers, which starts at the nearest index entry.
    fn read_more(&mut self) -> Result<(), ReadError> {
        let last = self.offsets.end.saturating_sub(1);
        let Some(segment) = self.view.visible_segment(self.view.segment_at(last)) else {
            self.offsets.end = self.offsets.start;
            return Ok(());
        };
        let headers = last_headers(segment, last).map_err(|error| segment.read_error(error))?;
        self.offsets.end = match headers.front() {
            Some(first) => first.base_offset(),
            None => segment.base().min(last),
        };
        self.pending = headers;
        Ok(())
    }
}

impl Iterator for ReverseHeaders<'_> {
    type Item = BatchHeader;

    fn next(&mut self) -> Option<BatchHeader> {
        while self.pending.is_empty() && !self.offsets.is_empty() {
            if let Err(error) = self.read_more() {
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

/// The batches of a segment that end at or below `last`, from the nearest index entry on.
fn last_headers(
    segment: VisibleSegment<'_>,
    last: Offset,
) -> Result<VecDeque<BatchHeader>, ScanError> {
    let mut headers = VecDeque::new();
    if segment.size == 0 {
        return Ok(headers);
    }
    let mut scan = segment.headers(segment.anchor(last).position())?;
    while let Some((_, header)) = scan.next()?
        && header.last_offset() <= last
    {
        if headers.len() == SEARCH_BATCHES_MAX {
            headers.pop_front();
        }
        headers.push_back(header);
    }
    Ok(headers)
}
