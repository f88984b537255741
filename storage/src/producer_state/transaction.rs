//! What a leader checks before a batch begins or ends a transaction in its partition (KIP-890).
//!
//! - A batch begins a transaction only if the coordinator has confirmed that the partition is part of it, and no marker has
//!   ended it since. Otherwise nobody would ever end it, and `read_committed` consumers would wait for good.
//! - C4: a marker of an earlier producer epoch or an earlier coordinator ends nothing.

use super::{ProducerAppend, ProducerEntry, ProducerError, ProducerStates, StagedProducers};
use crate::batch::EndTxnMarker;
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// Which protocol a transaction follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TxnVersion {
    /// A producer keeps its epoch from one transaction to the next.
    #[default]
    V1,
    /// Each transaction has an epoch of its own, and its markers carry the next one.
    V2,
}

/// What the broker knows of the transaction that a batch belongs to. Other batches have the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnContext {
    /// The protocol of the request that brought the batch.
    pub version: TxnVersion,
    /// Where the log ended before the coordinator was asked, if it was asked and has confirmed.
    pub verified_from: Option<Offset>,
}

/// A marker that is to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerAppend {
    /// The producer whose transaction ends.
    pub id: ProducerId,
    /// The producer epoch in the marker's batch.
    pub epoch: ProducerEpoch,
    /// The outcome, and the coordinator's epoch.
    pub marker: EndTxnMarker,
    /// The protocol of the transaction.
    pub version: TxnVersion,
}

impl ProducerStates {
    /// Whether a transactional batch that [`Self::check`] found new continues an open transaction, or may begin one.
    ///
    /// # Errors
    /// [`ProducerError::NotVerified`], or [`ProducerError::OutOfOrderSequence`].
    pub fn check_in_transaction(
        &self,
        staged: &StagedProducers,
        append: &ProducerAppend,
        context: TxnContext,
    ) -> Result<(), ProducerError> {
        let id = append.id;
        let entry = self.latest(staged, id);
        if entry.is_some_and(|entry| entry.open_epoch() == Some(append.epoch)) {
            return Ok(());
        }
        let last_marker = entry.and_then(|entry| entry.last_v1_marker);
        let is_verified = |from| last_marker.is_none_or(|marker| marker < from);
        if !context.verified_from.is_some_and(is_verified) {
            return Err(ProducerError::NotVerified { id });
        }
        // An epoch of its own begins at 0, so a first batch that was lost on the way is noticed.
        let is_first = entry.is_none() && context.version == TxnVersion::V2;
        if is_first && append.first_sequence != Sequence::ZERO {
            return Err(ProducerError::OutOfOrderSequence {
                id,
                found: append.first_sequence,
                expected: Sequence::ZERO,
            });
        }
        Ok(())
    }

    /// Whether a marker may be appended, behind what is staged.
    ///
    /// # Errors
    /// [`ProducerError::InvalidEpoch`], [`ProducerError::CoordinatorFenced`].
    pub fn check_marker(
        &self,
        staged: &StagedProducers,
        append: &MarkerAppend,
    ) -> Result<(), ProducerError> {
        let (id, found) = (append.id, append.epoch);
        let Some(entry) = self.latest(staged, id) else {
            return Ok(());
        };
        // With nothing open, the same epoch is a marker that is sent again (KAFKA-19999). What is open in that epoch is the
        // next transaction, unless there is no higher epoch to end it with.
        let is_of_earlier_transaction = append.version == TxnVersion::V2
            && entry.open_epoch() == Some(found)
            && found != ProducerEpoch::MAX;
        if let Some(current) = entry.epoch
            && (found < current || is_of_earlier_transaction)
        {
            return Err(ProducerError::InvalidEpoch { id, found, current });
        }
        let (found, current) = (append.marker.coordinator_epoch, entry.coordinator_epoch);
        if found < current {
            return Err(ProducerError::CoordinatorFenced { id, found, current });
        }
        Ok(())
    }
}

impl StagedProducers {
    /// Stages a marker that has passed [`ProducerStates::check_marker`], at the offset and with the time that it will have.
    pub fn add_marker(
        &mut self,
        states: &ProducerStates,
        append: &MarkerAppend,
        (offset, timestamp): (Offset, WallMillis),
    ) {
        let entry = self.entry(states, append.id);
        entry.end_txn(Some(append.epoch), append.marker, timestamp);
        // One of version 2 fences its transaction by its epoch, and may well come while the next one is verified.
        if append.version == TxnVersion::V1 {
            entry.last_v1_marker = Some(offset);
        }
    }
}

impl ProducerEntry {
    /// The epoch of the open transaction.
    pub fn open_epoch(&self) -> Option<ProducerEpoch> {
        self.txn_first_offset.and(self.epoch)
    }
}
