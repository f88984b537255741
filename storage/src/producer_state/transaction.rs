//! The checks that a leader makes before a batch begins or ends a transaction in its partition
//! (KIP-890).
//!
//! - A batch that begins a transaction normally needs a verification: the coordinator confirms that
//!   the partition belongs to the transaction. If a marker ends the transaction in the meantime,
//!   the batch is refused. Without these checks, a late batch could open a transaction that never
//!   ends, and block `read_committed` consumers forever.
//! - Invariant C4: a marker with an outdated producer epoch or coordinator epoch is refused.

use super::{ProducerAppend, ProducerEntry, ProducerError, ProducerStates, StagedProducers};
use crate::batch::EndTxnMarker;
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// The version of Kafka's transaction protocol that a transaction follows (KIP-890).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TxnVersion {
    /// A producer keeps its epoch from one transaction to the next.
    #[default]
    V1,
    /// Each transaction has its own producer epoch, and the markers that end it carry the next
    /// epoch.
    V2,
}

/// For a transactional batch, the version of the transaction protocol and whether the coordinator
/// has verified the transaction. Non-transactional batches use the default value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnContext {
    /// The transaction protocol of the request that carried the batch.
    pub version: TxnVersion,
    /// The log end offset just before the broker asked the coordinator to verify the transaction.
    /// `None` means that the batch is not verified. `Offset::MAX` means that verification is
    /// disabled.
    pub verified_from: Option<Offset>,
}

/// A transaction marker (commit or abort) that is to be appended to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerAppend {
    /// The producer whose transaction ends.
    pub id: ProducerId,
    /// The producer epoch in the marker's batch.
    pub epoch: ProducerEpoch,
    /// Whether the transaction commits or aborts, and the coordinator's epoch.
    pub marker: EndTxnMarker,
    /// The protocol of the transaction.
    pub version: TxnVersion,
}

impl ProducerStates {
    /// Checks that a transactional batch either continues an open transaction or is allowed to
    /// begin a new transaction. Call this after [`Self::check`] has returned `Verdict::New` for the
    /// batch.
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
        let entry = self.staged_or_committed_entry(staged, id);
        if entry.is_some_and(|entry| entry.open_epoch() == Some(append.epoch)) {
            return Ok(());
        }
        let last_marker = entry.and_then(|entry| entry.last_v1_marker);
        let is_verified = |from| last_marker.is_none_or(|marker| marker < from);
        if !context.verified_from.is_some_and(is_verified) {
            return Err(ProducerError::NotVerified { id });
        }
        // Each `V2` transaction starts at sequence 0. If a new producer starts at a higher
        // sequence, its first batch is missing.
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

    /// Refuses a transaction marker whose producer epoch or coordinator epoch is stale. The check
    /// uses the producer's state as it will be once the batches in `staged` have been written.
    ///
    /// # Errors
    /// [`ProducerError::InvalidEpoch`], [`ProducerError::CoordinatorFenced`].
    pub fn check_marker(
        &self,
        staged: &StagedProducers,
        append: &MarkerAppend,
    ) -> Result<(), ProducerError> {
        let id = append.id;
        let found = append.epoch;
        let Some(entry) = self.staged_or_committed_entry(staged, id) else {
            return Ok(());
        };
        // A `V2` marker carries the epoch of its transaction plus 1. So if the open transaction has
        // the marker's epoch, the marker belongs to the previous transaction and must be refused.
        // The maximum epoch is exempt, because it cannot be bumped.
        //
        // If no transaction is open, a marker with the current epoch is a harmless retry
        // (KAFKA-19999).
        let is_of_earlier_transaction = append.version == TxnVersion::V2
            && entry.open_epoch() == Some(found)
            && found != ProducerEpoch::MAX;
        if let Some(current) = entry.epoch
            && (found < current || is_of_earlier_transaction)
        {
            return Err(ProducerError::InvalidEpoch { id, found, current });
        }
        let found = append.marker.coordinator_epoch;
        let current = entry.coordinator_epoch;
        if found < current {
            return Err(ProducerError::CoordinatorFenced { id, found, current });
        }
        Ok(())
    }
}

impl StagedProducers {
    /// Stages a marker that has passed [`ProducerStates::check_marker`], with the offset and
    /// timestamp that it will get.
    pub fn add_marker(
        &mut self,
        states: &ProducerStates,
        append: &MarkerAppend,
        (offset, timestamp): (Offset, WallMillis),
    ) {
        let entry = self.get_or_copy_entry(states, append.id);
        entry.end_txn(Some(append.epoch), append.marker, timestamp);
        // A batch can be verified before the marker but arrive after it. In transaction protocol
        // `V1`, record the marker's offset, so that `check_in_transaction` refuses such a batch. In
        // `V2`, the marker bumps the producer epoch, which already fences the batch. Recording the
        // offset there could wrongly refuse the producer's next transaction.
        if append.version == TxnVersion::V1 {
            entry.last_v1_marker = Some(offset);
        }
    }
}

impl ProducerEntry {
    /// The producer epoch of the open transaction, or `None` if no transaction is open.
    pub fn open_epoch(&self) -> Option<ProducerEpoch> {
        self.txn_first_offset.and(self.epoch)
    }
}
