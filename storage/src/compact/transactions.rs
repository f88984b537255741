//! Tracks transactions during compaction, to find aborted batches and obsolete markers. Pure: it
//! uses no I/O and no clock.
//!
//! Only the marker at the end of a transaction shows whether the transaction was aborted. The
//! cleaner therefore collects the aborted transactions in a first scan, before it decides which
//! batches to keep.
//!
//! - The records of an aborted transaction are removed the first time that their segment is
//!   compacted.
//! - A marker is kept if the cleaner has seen any batch of the marker's transaction in this pass,
//!   even an empty batch. Without the marker, a reader would consider the transaction open.
//! - Any other marker gets an expiry time (its delete horizon), after which the marker may be
//!   removed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::batch::{BatchHeader, EndTxnMarker};
use crate::ids::{Offset, ProducerId};

/// A transaction that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AbortedTxn {
    pub(crate) first_offset: Offset,
    pub(crate) producer: ProducerId,
    /// The offset of the abort marker.
    pub(crate) marker: Offset,
}

/// Collects the aborted transactions of a log from its batches, which must arrive in order.
#[derive(Debug, Default)]
pub(crate) struct AbortedTxnCollector {
    open: BTreeMap<ProducerId, Offset>,
    aborted: Vec<AbortedTxn>,
}

impl AbortedTxnCollector {
    /// Processes the next batch. `marker` is the batch's transaction marker, if it has one.
    pub(crate) fn observe_batch(&mut self, header: &BatchHeader, marker: Option<EndTxnMarker>) {
        let Some(producer) = header.producer_id() else {
            return;
        };
        if !header.attributes().is_control() {
            if header.attributes().is_transactional() {
                self.open
                    .entry(producer)
                    .or_insert_with(|| header.base_offset());
            }
            return;
        }
        if let Some(marker) = marker
            && let Some(first_offset) = self.open.remove(&producer)
            && !marker.is_commit
        {
            self.aborted.push(AbortedTxn {
                first_offset,
                producer,
                marker: header.base_offset(),
            });
        }
    }

    /// The first offset of the earliest transaction whose marker has not been seen yet.
    pub(crate) fn first_open_txn_offset(&self) -> Option<Offset> {
        self.open.values().min().copied()
    }

    pub(crate) fn into_aborted(mut self) -> Vec<AbortedTxn> {
        self.aborted.sort_unstable();
        self.aborted
    }
}

/// Tracks which transactions are open while the cleaner reads a log's batches in order.
#[derive(Clone, Debug)]
pub(crate) struct TxnTracker {
    /// The aborted transactions whose first batch the scan has not reached yet, in offset order.
    upcoming_aborted: VecDeque<AbortedTxn>,
    /// The producers that have an aborted transaction whose start the scan has reached, but not yet
    /// its abort marker. The value says whether the scan has seen a data batch of that transaction.
    aborted: BTreeMap<ProducerId, bool>,
    /// The producers whose current transaction will commit or has no marker yet. A producer is
    /// added when the scan sees its data batch.
    committed: BTreeSet<ProducerId>,
}

impl TxnTracker {
    /// Creates a tracker for a scan that begins at offset `from`. Transactions that were aborted
    /// before `from` are left out, because the scan would never see the markers that end them.
    pub(crate) fn new(aborted: &[AbortedTxn], from: Offset) -> Self {
        let upcoming_aborted = aborted.iter().filter(|txn| txn.marker >= from);
        Self {
            upcoming_aborted: upcoming_aborted.copied().collect(),
            aborted: BTreeMap::new(),
            committed: BTreeSet::new(),
        }
    }

    /// Advances past a data batch. Returns true if the batch belongs to an aborted transaction.
    pub(crate) fn observe_data_batch(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(header.last_offset());
        let Some(producer) = header
            .producer_id()
            .filter(|_| header.attributes().is_transactional())
        else {
            return false;
        };
        if let Some(was_met) = self.aborted.get_mut(&producer) {
            *was_met = true;
            return true;
        }
        self.committed.insert(producer);
        false
    }

    /// Advances past a control batch. `marker` is the batch's transaction marker, if it has one.
    ///
    /// Returns true if the batch is obsolete: either it is empty, or the scan saw no data batch of
    /// its transaction. A batch without a producer id is never obsolete.
    pub(crate) fn observe_control_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> bool {
        self.advance_to(header.last_offset());
        let Some(producer) = header.producer_id() else {
            return false;
        };
        match marker {
            // The batch holds no commit or abort marker. If it is empty, it is left over from an
            // earlier compaction, and is obsolete. Otherwise its control record has an unknown
            // type, and is kept.
            None => header.record_count() == 0,
            Some(marker) if marker.is_commit => !self.committed.remove(&producer),
            Some(_) => !self.aborted.remove(&producer).unwrap_or(false),
        }
    }

    /// Starts tracking the aborted transactions that begin at or before `offset`.
    fn advance_to(&mut self, offset: Offset) {
        while let Some(next) = self
            .upcoming_aborted
            .front()
            .filter(|txn| txn.first_offset <= offset)
        {
            self.aborted.entry(next.producer).or_insert(false);
            self.upcoming_aborted.pop_front();
        }
    }
}
