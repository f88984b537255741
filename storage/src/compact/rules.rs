//! Which records stay, batch by batch. Pure.
//!
//! - Of the records of a key the one with the highest offset stays. A tombstone stays until the delete horizon that the
//!   first round to meet it writes into its batch (KIP-534); so does a marker that nobody needs. R10: both also stay until every
//!   replica has cleaned past them, because a replica that missed them would keep what they delete or abort.
//! - Records without a key go: nothing supersedes them, and a compacted topic accepts none.
//! - What lies at or above the end of the mapped part stays as it is, except for aborted records: a cleaned segment has none,
//!   so it needs no index of aborted transactions.
//! - A batch of which nothing stays goes, unless it is needed: the last one of an active producer keeps its sequence, the
//!   last one of a segment the offset after it, the first one of a leader epoch the epoch's start. A marker that is needed
//!   stays whole, because kafka-python and aiokafka cannot read past a control batch without a record.
//! - The last batch whose delete horizon has passed stays too, if only as a header. A mirror that has missed a tombstone or a marker
//!   therefore always meets such a horizon, whatever `delete.retention.ms` is by then (X4).

use std::collections::BTreeMap;
use std::time::Duration;

use super::offset_map::OffsetMap;
use super::transactions::TxnCourse;
use crate::batch::{
    BatchHeader, BatchView, BuildError, EndTxnMarker, RawRecord, RecordError, RecordsError,
    emptied, retained,
};
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::producer_state::{ProducerEntry, ProducerStates};
use crate::time::WallMillis;

/// A control batch is one small record; a larger one is not read to find out.
const CONTROL_BYTES_MAX: usize = 1 << 20;

/// Why a batch can't be judged.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    /// Its records can't be opened.
    #[error(transparent)]
    Records(#[from] RecordsError),
    /// A record can't be read.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// What stays makes no batch.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// What a cleaned log must keep of an active producer, so that its next batch is in sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastOfProducer {
    /// Where its data end in the part that is cleaned. What lies above may be cut off, and then this is its last batch.
    pub(crate) data: Option<Offset>,
    /// The epoch of its last marker, if no data followed.
    pub(crate) marker: Option<ProducerEpoch>,
}

/// The last of each active producer.
pub(crate) type LastOfProducers = BTreeMap<ProducerId, LastOfProducer>;

pub(super) fn last_of_each(producers: &ProducerStates) -> LastOfProducers {
    let last = |entry: &ProducerEntry| LastOfProducer {
        // Found when the log is surveyed.
        data: None,
        marker: entry.epoch().filter(|_| entry.last_batch().is_none()),
    };
    producers
        .iter()
        .map(|(id, entry)| (id, last(entry)))
        .collect()
}

/// What decides about every record of a round.
#[derive(Debug)]
pub(crate) struct Rules<'a> {
    pub(crate) map: &'a OffsetMap,
    /// The keys of everything below are in the map.
    pub(crate) end: Offset,
    /// New delete horizons are counted from this time.
    pub(crate) now: WallMillis,
    /// A horizon has passed if it is no later than this time.
    pub(crate) expiry: WallMillis,
    pub(crate) delete_retention: Duration,
    /// Tombstones and markers at or above this offset stay, whatever their horizon.
    pub(crate) deletable_end: Offset,
    /// The last offset of the last batch whose delete horizon had passed when the round began.
    pub(crate) last_expired: Option<Offset>,
    pub(crate) producers: &'a LastOfProducers,
    /// A batch that decompresses to more is not judged.
    pub(crate) records_bytes_max: usize,
}

/// What stays of a batch.
#[derive(Debug)]
pub(crate) enum Kept {
    /// All of it, byte for byte.
    Whole,
    /// This, in its place.
    Changed(Vec<u8>),
    Nothing,
}

/// What becomes of a batch.
#[derive(Debug)]
pub(crate) struct Judgement {
    pub(crate) kept: Kept,
    pub(crate) records_dropped: u64,
    /// From when a later round can remove a tombstone or a marker because of this batch.
    pub(crate) expires: Option<WallMillis>,
}

/// What a control batch holds; `None` if it is empty, or no end of a transaction.
pub(crate) fn marker_of(batch: &BatchView<'_>) -> Result<Option<EndTxnMarker>, RuleError> {
    let records = batch.records(CONTROL_BYTES_MAX)?;
    let first = records.iter().next().transpose()?;
    Ok(first.and_then(|record| EndTxnMarker::decode(record.key, record.value)))
}

impl Rules<'_> {
    /// Judges the next batch of the log. `is_needed` says that its offsets or its epoch are needed whatever becomes of
    /// its records.
    pub(crate) fn judge(
        &self,
        batch: &BatchView<'_>,
        course: &mut TxnCourse,
        is_needed: bool,
    ) -> Result<Judgement, RuleError> {
        let header = batch.header();
        let is_mapped = header.base_offset() < self.end;
        let is_needed =
            is_needed || self.is_last_of_producer(header) || self.is_last_expired(header);
        if header.attributes().is_control() {
            let is_unneeded = course.pass_control(header, marker_of(batch)?);
            if is_mapped {
                return self.judge_control(batch, is_unneeded, is_needed);
            }
        } else if course.pass_data(header) {
            return self.without_records(header, is_needed);
        } else if is_mapped {
            return self.judge_data(batch, is_needed);
        }
        Ok(Judgement {
            kept: Kept::Whole,
            records_dropped: 0,
            expires: None,
        })
    }

    fn judge_control(
        &self,
        batch: &BatchView<'_>,
        is_unneeded: bool,
        is_needed: bool,
    ) -> Result<Judgement, RuleError> {
        let header = batch.header();
        let horizon = header.delete_horizon();
        if header.record_count() == 0 || (is_unneeded && !is_needed && self.is_past(header)) {
            return self.without_records(header, is_needed);
        }
        let mut kept = Kept::Whole;
        if is_unneeded && horizon.is_none() {
            let records = batch.records(CONTROL_BYTES_MAX)?;
            let records = records.iter_raw().collect::<Result<Vec<_>, _>>()?;
            kept = Kept::Changed(retained(header, &records, Some(self.next_horizon()))?);
        }
        Ok(Judgement {
            kept,
            records_dropped: 0,
            expires: (is_unneeded && !is_needed).then(|| self.horizon_of(header)),
        })
    }

    fn judge_data(&self, batch: &BatchView<'_>, is_needed: bool) -> Result<Judgement, RuleError> {
        let header = batch.header();
        let horizon = header.delete_horizon();
        let records = batch.records(self.records_bytes_max)?;
        let mut kept: Vec<RawRecord<'_>> = Vec::new();
        let mut records_dropped = 0;
        let mut has_tombstone = false;
        for raw in records.iter_raw() {
            let raw = raw?;
            let is_tombstone = raw.record.value.is_none();
            // The end may lie inside of the batch: what is behind it is judged by the next round.
            let is_judged = raw.record.offset < self.end;
            let is_over = is_tombstone && self.is_past(header);
            if !is_judged || (self.is_latest(&raw) && !is_over) {
                has_tombstone |= is_tombstone && is_judged;
                kept.push(raw);
            } else {
                records_dropped += 1;
            }
        }
        let new_horizon = (has_tombstone && horizon.is_none()).then(|| self.next_horizon());
        if kept.is_empty() {
            return self.without_records(header, is_needed);
        }
        let kept = if records_dropped == 0 && new_horizon.is_none() {
            Kept::Whole
        } else {
            Kept::Changed(retained(header, &kept, new_horizon)?)
        };
        Ok(Judgement {
            kept,
            records_dropped,
            expires: has_tombstone.then(|| self.horizon_of(header)),
        })
    }

    fn is_latest(&self, raw: &RawRecord<'_>) -> bool {
        let latest = raw.record.key.map(|key| self.map.get(key));
        // A key that the map does not know has no record in the dirty part.
        latest.is_some_and(|latest| latest.is_none_or(|latest| raw.record.offset >= latest))
    }

    fn is_past(&self, header: &BatchHeader) -> bool {
        header.last_offset() < self.deletable_end
            && Some(header.last_offset()) <= self.last_expired
            && header
                .delete_horizon()
                .is_some_and(|horizon| horizon <= self.expiry)
    }

    /// A later header without records counts too, because a clock that is behind does not see that its horizon has passed.
    fn is_last_expired(&self, header: &BatchHeader) -> bool {
        let offset = Some(header.last_offset());
        let is_emptied = header.record_count() == 0 && header.delete_horizon().is_some();
        offset == self.last_expired || (is_emptied && offset > self.last_expired)
    }

    fn next_horizon(&self) -> WallMillis {
        self.now.saturating_add(self.delete_retention)
    }

    /// Without it the producer's next batch would be out of order.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = header.producer_id().and_then(|id| self.producers.get(&id));
        let is_control = header.attributes().is_control();
        last.is_some_and(|last| {
            last.data == Some(header.last_offset())
                || (is_control && header.producer_epoch() == last.marker)
        })
    }

    fn horizon_of(&self, header: &BatchHeader) -> WallMillis {
        header
            .delete_horizon()
            .unwrap_or_else(|| self.next_horizon())
    }

    fn without_records(
        &self,
        header: &BatchHeader,
        is_needed: bool,
    ) -> Result<Judgement, RuleError> {
        let kept = match (is_needed, header.record_count()) {
            (false, _) => Kept::Nothing,
            (true, 0) => Kept::Whole,
            (true, _) => Kept::Changed(emptied(header)?),
        };
        // Only a later round can find that the transaction has no batch left.
        let attributes = header.attributes();
        let may_free_marker =
            !is_needed && attributes.is_transactional() && !attributes.is_control();
        Ok(Judgement {
            kept,
            records_dropped: u64::try_from(header.record_count()).unwrap_or_default(),
            expires: may_free_marker.then(|| self.next_horizon()),
        })
    }
}
