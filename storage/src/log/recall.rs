//! Recognises the retry of a batch that a producer snapshot has left out, by reading batch headers backwards.
//!
//! Opening a log reads nothing for this. A search happens at most once for each producer that came from a snapshot, and only when
//! that producer would otherwise be refused.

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

/// How many batches a search passes. A producer's batches in flight are only separated by those that others sent meanwhile.
const BATCHES_MAX: usize = 10_000;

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
        let search = |offsets| Backwards::new(&view, offsets).take(BATCHES_MAX);
        self.producers.recall(staged, append.id, search);
        self.producers.check(staged, append, origin)
    }
}

/// The headers of the batches in a range of offsets, the latest first. They end where the log cannot be read.
struct Backwards<'a> {
    view: &'a LogView,
    /// The offsets that have not been read yet.
    offsets: Range<Offset>,
    /// Headers that have been read, in the order of the log.
    pending: VecDeque<BatchHeader>,
}

impl<'a> Backwards<'a> {
    fn new(view: &'a LogView, offsets: Range<Offset>) -> Self {
        Self {
            view,
            offsets: offsets.start.max(view.log_start)..offsets.end,
            pending: VecDeque::new(),
        }
    }

    /// Reads from the last index entry among the unread offsets to their end.
    fn read_more(&mut self) -> Result<(), ReadError> {
        let last = self.offsets.end.saturating_sub(1);
        let Some(segment) = self.view.visible(self.view.segment_at(last)) else {
            self.offsets.end = self.offsets.start;
            return Ok(());
        };
        let headers = last_headers(segment, last).map_err(|error| segment.fault(error))?;
        self.offsets.end = match headers.front() {
            Some(first) => first.base_offset(),
            None => segment.base().min(last),
        };
        self.pending = headers;
        Ok(())
    }
}

impl Iterator for Backwards<'_> {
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
        if headers.len() == BATCHES_MAX {
            headers.pop_front();
        }
        headers.push_back(header);
    }
    Ok(headers)
}
