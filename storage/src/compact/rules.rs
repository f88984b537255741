//! Decides which records of each batch compaction keeps. Pure: it uses no I/O and no clock.
//!
//! - For each key, the record with the highest offset is kept.
//! - A tombstone is kept until its *delete horizon*. The cleaner writes this expiry time into the
//!   batch when it first processes the tombstone (KIP-534). A transaction marker gets a delete
//!   horizon once its transaction has no batches left.
//! - Invariant R10: tombstones and markers are also kept while another replica may still need them.
//!   A replica that missed a tombstone or a marker would keep deleted or aborted records.
//! - The log's last record is kept, because some consumers wait for it to know that they have read
//!   everything. A topic with `max.compaction.lag.ms` has no such exception.
//! - Records without a key are removed. No record could ever supersede them, and a compacted topic
//!   does not accept them.
//! - Records beyond the range that the offset map covers are kept, unless they were aborted. A
//!   cleaned segment therefore has no aborted records, and needs no index of aborted transactions.
//!
//! A batch with no records left is normally removed. The following batches keep at least their
//! header:
//!
//! - The last batch of an active producer, which preserves the producer's sequence number.
//! - The last batch of a new segment, which preserves the segment's end offset.
//! - The first batch of a leader epoch, which preserves the epoch's start offset.
//! - The last batch whose delete horizon has passed. It tells a mirroring cluster that it may have
//!   missed a tombstone or a marker, even if `delete.retention.ms` has changed since (invariant
//!   X4).
//!
//! If one of these batches is a marker, its record is kept too, because kafka-python and aiokafka
//! cannot read past an empty marker.

use std::collections::BTreeMap;
use std::time::Duration;

use super::offset_map::OffsetMap;
use super::transactions::TxnTracker;
use crate::batch::{
    BatchHeader, BatchView, BuildError, EndTxnMarker, RawRecord, RecordError, RecordsError,
    rebuild_with_records, rebuild_without_records,
};
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::producer_state::{ProducerEntry, ProducerStates};
use crate::time::WallMillis;

/// The size limit for decoding a control batch. A valid control batch holds one small record.
const CONTROL_BATCH_BYTES_MAX: usize = 1 << 20;

/// Why a batch cannot be compacted.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    /// The batch's records cannot be decompressed.
    #[error(transparent)]
    Records(#[from] RecordsError),
    /// A record can't be read.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The remaining records cannot be encoded as a batch.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Identifies an active producer's last batches. Compaction keeps their headers, which hold the
/// producer's epoch and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastProducerBatches {
    /// The last offset of the producer's last data batch within the range being compacted. Batches
    /// after that range cannot be relied on to preserve the producer's state, because a truncation
    /// may remove them.
    pub(crate) data: Option<Offset>,
    /// The producer's current epoch, but only if the producer's state has no data batch from that
    /// epoch. Compaction then keeps the transaction markers of this epoch, because they may be the
    /// only batches from which the epoch can be recovered.
    pub(crate) marker: Option<ProducerEpoch>,
}

/// The batches to keep for each active producer.
pub(crate) type LastBatchesByProducer = BTreeMap<ProducerId, LastProducerBatches>;

pub(super) fn last_batches_of_producers(producers: &ProducerStates) -> LastBatchesByProducer {
    let last = |entry: &ProducerEntry| LastProducerBatches {
        // `scan_transactions` fills in the last offset of the producer's data later, from the batch
        // headers.
        data: None,
        marker: entry.epoch().filter(|_| entry.last_batch().is_none()),
    };
    producers
        .iter()
        .map(|(id, entry)| (id, last(entry)))
        .collect()
}

/// The inputs from which the cleaner decides whether to keep each record.
#[derive(Debug)]
pub(crate) struct CompactionRules<'a> {
    pub(crate) map: &'a OffsetMap,
    /// The end of the offset range whose keys are in `map`. Records at or above this offset are
    /// kept, unless they were aborted.
    pub(crate) end: Offset,
    /// The wall-clock time of this compaction pass. Tombstones that are seen for the first time
    /// expire at `now + delete_retention`.
    pub(crate) now: WallMillis,
    /// A tombstone or transaction marker has expired if its delete horizon is at or before this
    /// time. The value comes from `Clock::expiry`, which can lag behind `now` so that a clock jump
    /// does not expire data early.
    pub(crate) expiry: WallMillis,
    pub(crate) delete_retention: Duration,
    /// Tombstones and transaction markers at or above this offset are kept even if expired, because
    /// another replica may need them.
    pub(crate) deletable_end: Offset,
    /// The last offset of the newest batch whose delete horizon has passed, within the range being
    /// compacted.
    pub(crate) last_expired: Option<Offset>,
    /// The offset of the log's last record, if that record must be kept.
    pub(crate) last_record: Option<Offset>,
    pub(crate) producers: &'a LastBatchesByProducer,
    /// The maximum decompressed size of a batch, in bytes. A larger batch makes the compaction
    /// fail.
    pub(crate) records_bytes_max: usize,
}

/// The part of a batch that compaction keeps.
#[derive(Debug)]
pub(crate) enum RetainedBatchContent {
    /// The batch is kept unchanged.
    Whole,
    /// The batch is replaced by these bytes.
    Changed(Vec<u8>),
    Nothing,
}

/// The result of compacting one batch.
#[derive(Debug)]
pub(crate) struct BatchCompactionResult {
    pub(crate) kept: RetainedBatchContent,
    pub(crate) records_dropped: u64,
    /// When the cleaner should run again because of this batch:
    ///
    /// - For a kept tombstone or transaction marker, this is its expiry time.
    /// - For dropped transactional data, this is the time to check whether the transaction's marker
    ///   has become removable.
    pub(crate) expires: Option<WallMillis>,
    /// Whether `expires` concerns only the log's last record, which stays until a later write.
    pub(crate) awaits_write: bool,
}

/// Decodes the transaction marker in a control batch. Returns `None` if the batch is empty or holds
/// another kind of control record.
pub(crate) fn decode_txn_marker(batch: &BatchView<'_>) -> Result<Option<EndTxnMarker>, RuleError> {
    let records = batch.records(CONTROL_BATCH_BYTES_MAX)?;
    let first = records.iter().next().transpose()?;
    Ok(first.and_then(|record| EndTxnMarker::decode(record.key, record.value)))
}

impl CompactionRules<'_> {
    /// Compacts `batch`. Call it for each batch in offset order. The caller sets `is_needed` if the
    /// log must preserve the batch's offsets or leader epoch. The batch's header is then kept even
    /// if all its records are removed.
    pub(crate) fn compact_batch(
        &self,
        batch: &BatchView<'_>,
        tracker: &mut TxnTracker,
        is_needed: bool,
    ) -> Result<BatchCompactionResult, RuleError> {
        let header = batch.header();
        let is_mapped = header.base_offset() < self.end;
        let is_needed = is_needed
            || self.is_last_batch_of_producer(header)
            || self.is_last_batch_past_delete_horizon(header);
        if header.attributes().is_control() {
            let is_unneeded = tracker.observe_control_batch(header, decode_txn_marker(batch)?);
            if is_mapped {
                return self.compact_control_batch(batch, is_unneeded, is_needed);
            }
        } else if tracker.observe_data_batch(header) {
            return self.drop_all_records(header, is_needed);
        } else if is_mapped {
            return self.compact_data_batch(batch, is_needed);
        }
        Ok(BatchCompactionResult {
            kept: RetainedBatchContent::Whole,
            records_dropped: 0,
            expires: None,
            awaits_write: false,
        })
    }

    fn compact_control_batch(
        &self,
        batch: &BatchView<'_>,
        is_unneeded: bool,
        is_needed: bool,
    ) -> Result<BatchCompactionResult, RuleError> {
        let header = batch.header();
        let horizon = header.delete_horizon();
        if header.record_count() == 0
            || (is_unneeded && !is_needed && self.may_drop_tombstones_or_marker(header))
        {
            return self.drop_all_records(header, is_needed);
        }
        let mut kept = RetainedBatchContent::Whole;
        if is_unneeded && horizon.is_none() {
            let records = batch.records(CONTROL_BATCH_BYTES_MAX)?;
            let records = records.iter_raw().collect::<Result<Vec<_>, _>>()?;
            kept = RetainedBatchContent::Changed(rebuild_with_records(
                header,
                &records,
                Some(self.new_delete_horizon()),
            )?);
        }
        Ok(BatchCompactionResult {
            kept,
            records_dropped: 0,
            expires: (is_unneeded && !is_needed).then(|| self.effective_delete_horizon(header)),
            awaits_write: false,
        })
    }

    fn compact_data_batch(
        &self,
        batch: &BatchView<'_>,
        is_needed: bool,
    ) -> Result<BatchCompactionResult, RuleError> {
        let header = batch.header();
        let horizon = header.delete_horizon();
        let records = batch.records(self.records_bytes_max)?;
        let mut kept: Vec<RawRecord<'_>> = Vec::new();
        let mut records_dropped = 0;
        let mut has_tombstone = false;
        let mut has_earlier_tombstone = false;
        for raw in records.iter_raw() {
            let raw = raw?;
            let is_tombstone = raw.record.value.is_none();
            // The map of each key's latest offset was built only up to `self.end`, which may lie
            // inside this batch. Keep the records from there on, for the next pass to examine.
            let is_judged = raw.record.offset < self.end;
            let is_over = is_tombstone && self.may_drop_tombstones_or_marker(header);
            let is_last = Some(raw.record.offset) == self.last_record;
            if !is_judged || is_last || (self.is_latest_for_key(&raw) && !is_over) {
                has_tombstone |= is_tombstone && is_judged;
                has_earlier_tombstone |= is_tombstone && is_judged && !is_last;
                kept.push(raw);
            } else {
                records_dropped += 1;
            }
        }
        let new_horizon = (has_tombstone && horizon.is_none()).then(|| self.new_delete_horizon());
        if kept.is_empty() {
            return self.drop_all_records(header, is_needed);
        }
        let kept = if records_dropped == 0 && new_horizon.is_none() {
            RetainedBatchContent::Whole
        } else {
            RetainedBatchContent::Changed(rebuild_with_records(header, &kept, new_horizon)?)
        };
        Ok(BatchCompactionResult {
            kept,
            records_dropped,
            expires: has_tombstone.then(|| self.effective_delete_horizon(header)),
            awaits_write: has_tombstone && !has_earlier_tombstone,
        })
    }

    fn is_latest_for_key(&self, raw: &RawRecord<'_>) -> bool {
        let latest = raw.record.key.map(|key| self.map.get(key));
        // If the key is not in the offset map, no newer record with that key is known, so this
        // record counts as the latest.
        latest.is_some_and(|latest| latest.is_none_or(|latest| raw.record.offset >= latest))
    }

    fn may_drop_tombstones_or_marker(&self, header: &BatchHeader) -> bool {
        header.last_offset() < self.deletable_end
            && Some(header.last_offset()) <= self.last_expired
            && header
                .delete_horizon()
                .is_some_and(|horizon| horizon <= self.expiry)
    }

    /// Whether this is the newest batch whose tombstones or transaction marker have expired.
    /// Compaction keeps that batch's header, so that a cluster that mirrors this log can tell that
    /// it may have missed a deletion.
    ///
    /// Also true for an even newer batch that has a delete horizon but is already empty. Another
    /// replica, whose clock is ahead, may have removed that batch's tombstones as expired.
    fn is_last_batch_past_delete_horizon(&self, header: &BatchHeader) -> bool {
        let offset = Some(header.last_offset());
        let is_emptied = header.record_count() == 0 && header.delete_horizon().is_some();
        offset == self.last_expired || (is_emptied && offset > self.last_expired)
    }

    fn new_delete_horizon(&self) -> WallMillis {
        self.now.saturating_add(self.delete_retention)
    }

    /// Whether the batch must survive compaction to preserve the last sequence number or the epoch
    /// of an active producer.
    fn is_last_batch_of_producer(&self, header: &BatchHeader) -> bool {
        let last = header.producer_id().and_then(|id| self.producers.get(&id));
        let is_control = header.attributes().is_control();
        last.is_some_and(|last| {
            last.data == Some(header.last_offset())
                || (is_control && header.producer_epoch() == last.marker)
        })
    }

    fn effective_delete_horizon(&self, header: &BatchHeader) -> WallMillis {
        header
            .delete_horizon()
            .unwrap_or_else(|| self.new_delete_horizon())
    }

    fn drop_all_records(
        &self,
        header: &BatchHeader,
        is_needed: bool,
    ) -> Result<BatchCompactionResult, RuleError> {
        let kept = match (is_needed, header.record_count()) {
            (false, _) => RetainedBatchContent::Nothing,
            (true, 0) => RetainedBatchContent::Whole,
            (true, _) => RetainedBatchContent::Changed(rebuild_without_records(header)?),
        };
        // If this was the last remaining batch of a transaction, the transaction's marker becomes
        // removable. Set `expires` to schedule a pass that checks the marker again.
        let attributes = header.attributes();
        let may_free_marker =
            !is_needed && attributes.is_transactional() && !attributes.is_control();
        Ok(BatchCompactionResult {
            kept,
            records_dropped: u64::try_from(header.record_count()).unwrap_or_default(),
            expires: may_free_marker.then(|| self.new_delete_horizon()),
            awaits_write: false,
        })
    }
}
