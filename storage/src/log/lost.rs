//! Builds abort markers for a hole, which is a range of offsets lost to disk damage. The markers
//! are written when an operator accepts the loss.
//!
//! A `read_committed` consumer skips a producer's records from the start of an aborted transaction
//! until it reads the abort marker, so lost abort markers must be recreated. A transaction whose
//! outcome was lost is aborted too, because its commit cannot be confirmed.

use std::collections::BTreeMap;
use std::ops::Range;

use super::PartitionLog;
use crate::batch::{BatchBuilder, EndTxnMarker, ProducerStamp};
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::producer_state::ProducerEntry;
use crate::time::WallMillis;

impl PartitionLog {
    /// Encodes the abort markers to write into `hole`, a range of lost offsets that an operator has
    /// decided to skip.
    pub(crate) fn encode_abort_markers_for_hole(
        &self,
        hole: &Range<Offset>,
        now: WallMillis,
    ) -> Vec<u8> {
        let view = self.view();
        let known = view
            .transactions
            .aborted
            .aborted_in_range(hole.start, hole.end);
        let mut markers: BTreeMap<Offset, ProducerId> = known
            .map(|txn| (txn.last_offset, txn.producer_id))
            .collect();
        let mut free = std::iter::successors(Some(hole.start), |offset| Some(offset.next()))
            .take_while(|offset| *offset < hole.end);
        for producer in self.transactions.producers_in_transaction_at_hole(hole) {
            if let Some(offset) = free.find(|offset| !markers.contains_key(offset)) {
                tracing::error!(log = %self.shared.key, producer = producer.get(), %offset, "aborting \
                    a transaction whose outcome may have been among the lost records");
                markers.insert(offset, producer);
            }
        }
        let batches = markers.into_iter().filter_map(|(offset, id)| {
            let epoch = self
                .producers
                .get(id)
                .and_then(ProducerEntry::epoch)
                .unwrap_or(ProducerEpoch::ZERO);
            let marker = EndTxnMarker {
                is_commit: false,
                coordinator_epoch: 0,
            };
            let batch = BatchBuilder::end_txn(
                ProducerStamp {
                    id,
                    epoch,
                    base_sequence: None,
                },
                marker,
                now,
            )
            .ok()?;
            batch
                .base_offset(offset)
                .leader_epoch(view.epoch_at(offset)?)
                .build()
                .ok()
        });
        batches.flatten().collect()
    }
}
