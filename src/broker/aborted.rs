//! Tells which batches of a read belong to aborted transactions, for the readers inside a node.

use ottla_storage::batch::BatchHeader;
use ottla_storage::index::AbortedTransaction;
use ottla_storage::{FileRange, LogView, Offset, ReadError};

/// The aborted transactions that overlap one read. The default has none.
#[derive(Debug, Default)]
pub struct AbortedBatches(Vec<AbortedTransaction>);

impl AbortedBatches {
    /// `range` was read from `log` at `offset`.
    ///
    /// # Errors
    /// The range's segment is damaged or cannot be read.
    pub fn of(log: &LogView, offset: Offset, range: &FileRange) -> Result<Self, ReadError> {
        let mut aborted = log.aborted_in(offset, range)?;
        aborted.sort_unstable_by_key(|it| (it.producer_id, it.last_offset));
        Ok(Self(aborted))
    }

    /// Whether the batch has records for a reader: it is neither empty, nor a marker, nor aborted.
    pub fn leave_records_in(&self, header: &BatchHeader) -> bool {
        let producer = header.producer_id();
        let base = header.base_offset();
        let is_earlier =
            |it: &AbortedTransaction| (Some(it.producer_id), it.last_offset) < (producer, base);
        let next_abort = self.0.get(self.0.partition_point(is_earlier));
        let is_aborted = header.attributes().is_transactional()
            && next_abort
                .is_some_and(|it| Some(it.producer_id) == producer && it.first_offset <= base);
        header.record_count() > 0 && !header.attributes().is_control() && !is_aborted
    }
}
