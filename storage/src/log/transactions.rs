//! Tracks a log's aborted transactions and its last stable offset.
//!
//! - Invariant R7: the last stable offset passes the start of a transaction only after its marker
//!   is below the high watermark.
//! - A `LogView` lists the aborted transactions among its records. A transaction must leave the
//!   list when its abort marker is removed. Otherwise a consumer would keep skipping the producer's
//!   batches, waiting for the marker.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::batch::{BatchHeader, BatchView};
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::index::{AbortedTransaction, AbortedTxnIndex, AbortedTxnSnapshot};
use crate::producer_state::{CompletedTxn, ProducerStates, ReplayError};

/// The ids and epochs of the producers with an open transaction, in ascending order. `None` if
/// there are none.
type ProducersInTransaction = Option<Arc<[(ProducerId, ProducerEpoch)]>>;

/// The transactions of a log as readers see them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransactionsView {
    pub(crate) aborted: AbortedTxnSnapshot,
    pub(crate) first_unstable: Option<Offset>,
    open: ProducersInTransaction,
    /// Whether the transaction state may be incomplete, because it was rebuilt from a damaged log
    /// with missing records. Such a state is not saved to disk, which ensures that it is rebuilt
    /// again after the repair.
    pub(crate) is_partial: bool,
}

impl TransactionsView {
    pub(crate) fn is_open(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let open = self.open.as_deref().unwrap_or_default();
        open.binary_search(&(id, epoch)).is_ok()
    }
}

/// A hole (a range of offsets lost to damage) that was found while replaying the log. Lists the
/// transactions that were open at the hole's start, because their markers may be among the lost
/// records.
#[derive(Clone, Debug)]
pub(crate) struct TransactionsOpenAtHole {
    hole_end: Offset,
    open: Vec<ProducerId>,
    first_open: Option<Offset>,
}

impl TransactionsOpenAtHole {
    pub(crate) fn new(hole_end: Offset, producers: &ProducerStates) -> Self {
        Self {
            hole_end,
            open: producers.open_transactions().map(|(id, _)| id).collect(),
            first_open: producers.first_open_transaction(),
        }
    }
}

/// The transaction state that a log's writer keeps.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    aborted: AbortedTxnIndex,
    /// The completed transactions whose markers are still at or above the high watermark, in the
    /// order of the markers.
    ending: VecDeque<CompletedTxn>,
    first_unstable: Option<Offset>,
    open: ProducersInTransaction,
    /// The log end offset when the producer state was last rebuilt. A transaction verification
    /// (KIP-890) that started at a lower log end is no longer valid.
    log_end_at_rebuild: Offset,
    crossed_holes: Vec<TransactionsOpenAtHole>,
}

impl Transactions {
    /// Creates the state for a log whose producers were just rebuilt from its files.
    pub(crate) fn new(
        aborted: AbortedTxnIndex,
        producers: &ProducerStates,
        crossed_holes: Vec<TransactionsOpenAtHole>,
    ) -> Self {
        let mut transactions = Self {
            aborted,
            crossed_holes,
            log_end_at_rebuild: producers.end(),
            ..Self::default()
        };
        transactions.refresh_open_transactions(producers);
        transactions
    }

    /// Applies a batch to `producers`. If the batch aborts a transaction, also adds that
    /// transaction to `aborted`.
    pub(crate) fn replay_txn_batch(
        aborted: &mut AbortedTxnIndex,
        producers: &mut ProducerStates,
        batch: &BatchView<'_>,
    ) -> Result<Option<CompletedTxn>, ReplayError> {
        let completed = producers.replay(batch)?;
        if let Some(txn) = completed.filter(|txn| !txn.is_commit) {
            let next_open = producers.first_open_transaction();
            aborted.push(AbortedTransaction {
                producer_id: txn.producer_id,
                first_offset: txn.first_offset,
                last_offset: txn.last_offset,
                last_stable_offset: next_open.unwrap_or_else(|| txn.last_offset.next()),
            });
        }
        Ok(completed)
    }

    /// Applies an appended batch. Call [`Self::finish_append`] after the last batch of the append.
    pub(super) fn apply_batch(
        &mut self,
        producers: &mut ProducerStates,
        batch: &BatchView<'_>,
    ) -> Result<(), ReplayError> {
        let completed = Self::replay_txn_batch(&mut self.aborted, producers, batch)?;
        self.ending.extend(completed);
        Ok(())
    }

    /// Updates the list of open transactions, after the batches of `headers` were applied to
    /// `producers`.
    pub(super) fn finish_append<'a>(
        &mut self,
        producers: &ProducerStates,
        mut headers: impl Iterator<Item = &'a BatchHeader>,
    ) {
        let continues = |header: &BatchHeader| {
            let open = self.open.as_deref().unwrap_or_default();
            let producer = header.producer_id().zip(header.producer_epoch());
            !header.attributes().is_control()
                && producer.is_some_and(|it| open.binary_search(&it).is_ok())
        };
        if headers.any(|header| header.attributes().is_transactional() && !continues(header)) {
            self.refresh_open_transactions(producers);
        }
    }

    fn refresh_open_transactions(&mut self, producers: &ProducerStates) {
        let mut open: Vec<_> = producers.open_transactions().collect();
        open.sort_unstable();
        self.open = (!open.is_empty()).then(|| open.into());
        self.update_first_unstable(producers);
    }

    fn update_first_unstable(&mut self, producers: &ProducerStates) {
        let ending = self.ending.iter().map(|txn| txn.first_offset);
        let in_doubt = self
            .crossed_holes
            .iter()
            .filter_map(|doubt| doubt.first_open);
        self.first_unstable = ending
            .chain(in_doubt)
            .chain(producers.first_open_transaction())
            .min();
    }

    /// Forgets the ranges of lost offsets below the new log start, so that they no longer hold back
    /// the last stable offset.
    pub(super) fn forget_holes_below(&mut self, producers: &ProducerStates, log_start: Offset) {
        self.crossed_holes
            .retain(|doubt| doubt.hole_end > log_start);
        self.update_first_unstable(producers);
    }

    /// The producers that had an open transaction at the start of `hole`, a range of offsets lost
    /// to damage. Their commit or abort markers may be among the lost records.
    pub(super) fn producers_in_transaction_at_hole(
        &self,
        hole: &std::ops::Range<Offset>,
    ) -> Vec<ProducerId> {
        let doubt = self
            .crossed_holes
            .iter()
            .find(|doubt| doubt.hole_end == hole.end);
        doubt.map_or_default(|doubt| doubt.open.clone())
    }

    /// Marks the transactions with markers below `high_watermark` as stable. Returns whether the
    /// first unstable offset has changed.
    pub(super) fn advance_high_watermark(
        &mut self,
        producers: &ProducerStates,
        high_watermark: Offset,
    ) -> bool {
        let count = self
            .ending
            .partition_point(|txn| txn.last_offset < high_watermark);
        let before = self.first_unstable;
        if count > 0 {
            self.ending.drain(..count);
            self.update_first_unstable(producers);
        }
        self.first_unstable != before
    }

    /// Returns a provisional transaction state for a log that was truncated at `end`. It is used
    /// until the state is rebuilt from the log's files. A transaction whose abort marker was cut
    /// off holds back the last stable offset again.
    ///
    /// The result forgets which transactions were open where records were lost to damage
    /// (`TransactionsOpenAtHole`). The rebuild finds them again. Until then, no snapshot is
    /// written, and `first_unstable` still holds back the last stable offset for them.
    pub(super) fn after_truncation(&self, end: Offset) -> Self {
        let all = self.aborted.snapshot();
        let reopened = all.aborted_at_or_after(end).map(|txn| txn.first_offset);
        let first_unstable = reopened.chain(self.first_unstable).min();
        let mut aborted = AbortedTxnIndex::default();
        all.aborted_in_range(Offset::ZERO, end)
            .for_each(|txn| aborted.push(txn));
        Self {
            aborted,
            first_unstable: first_unstable.filter(|first| *first < end),
            log_end_at_rebuild: end,
            ..Self::default()
        }
    }

    /// Forgets the aborted transactions whose markers are in `from..to`, after retention or the
    /// cleaner has removed their records.
    pub(super) fn forget_aborted_in_range(&mut self, from: Offset, to: Offset) {
        self.aborted.remove_aborted_in_range(from, to);
    }

    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        self.first_unstable
    }

    pub(super) fn log_end_at_rebuild(&self) -> Offset {
        self.log_end_at_rebuild
    }

    pub(crate) fn view_for_readers(&self) -> TransactionsView {
        TransactionsView {
            aborted: self.aborted.snapshot(),
            first_unstable: self.first_unstable,
            open: self.open.clone(),
            is_partial: !self.crossed_holes.is_empty(),
        }
    }
}
