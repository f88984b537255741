//! The state of one producer in one partition, and the checks of its epoch and sequence numbers.

use super::ProducerError;
use crate::batch::{BatchHeader, EndTxnMarker};
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// How many of a producer's latest batches are remembered for duplicate detection. A client may
/// have five batches in flight.
const REMEMBERED_BATCHES_MAX: usize = 5;

/// The producer fields from the header of an idempotent batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerAppend {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The first record's sequence.
    pub first_sequence: Sequence,
    /// The last record's sequence.
    pub last_sequence: Sequence,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

impl ProducerAppend {
    /// Reads the fields from a header. Returns `None` if the batch lacks a producer id, an epoch or
    /// a sequence number.
    pub const fn of(header: &BatchHeader) -> Option<Self> {
        let (Some(id), Some(epoch)) = (header.producer_id(), header.producer_epoch()) else {
            return None;
        };
        let (Some(first_sequence), Some(last_sequence)) =
            (header.base_sequence(), header.last_sequence())
        else {
            return None;
        };
        let is_transactional = header.attributes().is_transactional();
        Some(Self {
            id,
            epoch,
            first_sequence,
            last_sequence,
            is_transactional,
        })
    }
}

/// The offsets and timestamp of an appended batch, from which the produce response is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    /// The first offset.
    pub base_offset: Offset,
    /// The last offset.
    pub last_offset: Offset,
    /// The batch's maximum timestamp. If the topic uses `LogAppendTime`, this is the time of the
    /// append.
    pub timestamp: WallMillis,
}

impl AppendedBatch {
    /// Reads the values from the header of a batch that is already in the log.
    pub const fn of(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset(),
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp(),
        }
    }
}

/// The sequence numbers and offsets of one of a producer's latest batches, kept in order to
/// recognise a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RememberedBatch {
    pub(super) first_sequence: Sequence,
    pub(super) last_sequence: Sequence,
    pub(super) at: AppendedBatch,
}

impl RememberedBatch {
    pub(super) fn has_nonzero_first_sequence(&self) -> bool {
        self.first_sequence != Sequence::ZERO
    }
}

/// The state of one producer in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    pub(super) epoch: Option<ProducerEpoch>,
    /// The last batches of the current epoch, oldest first, at most five.
    pub(super) batches: Vec<RememberedBatch>,
    /// Whether `batches` may lack earlier batches that are in the log, because a snapshot keeps
    /// only the last batch.
    pub(super) may_lack_batches: bool,
    pub(super) last_timestamp: WallMillis,
    /// The coordinator epoch in the producer's last transaction marker, or -1 if no marker is
    /// known.
    pub(super) coordinator_epoch: i32,
    pub(super) txn_first_offset: Option<Offset>,
    /// The offset of the last `TxnVersion::V1` marker that this replica, as the leader, appended
    /// for the producer. The marker invalidates any transaction verification (KIP-890) that began
    /// earlier. Snapshots do not store this field.
    pub(super) last_v1_marker: Option<Offset>,
}

impl Default for ProducerEntry {
    fn default() -> Self {
        Self {
            epoch: None,
            batches: Vec::new(),
            may_lack_batches: false,
            last_timestamp: WallMillis::NONE,
            coordinator_epoch: -1,
            txn_first_offset: None,
            last_v1_marker: None,
        }
    }
}

impl ProducerEntry {
    /// The producer's current epoch; `None` before its first batch.
    pub const fn epoch(&self) -> Option<ProducerEpoch> {
        self.epoch
    }

    /// The sequence of the last record of the current epoch.
    pub fn last_sequence(&self) -> Option<Sequence> {
        self.batches.last().map(|batch| batch.last_sequence)
    }

    /// The last batch of the current epoch.
    pub fn last_batch(&self) -> Option<AppendedBatch> {
        self.batches.last().map(|batch| batch.at)
    }

    /// The timestamp of the last batch or marker.
    pub const fn last_timestamp(&self) -> WallMillis {
        self.last_timestamp
    }

    /// The epoch of the coordinator that wrote the producer's last transaction marker, or -1 if no
    /// marker is known.
    pub const fn coordinator_epoch(&self) -> i32 {
        self.coordinator_epoch
    }

    /// The first offset of the open transaction.
    pub const fn txn_first_offset(&self) -> Option<Offset> {
        self.txn_first_offset
    }

    pub(super) fn find_duplicate(&self, append: &ProducerAppend) -> Option<AppendedBatch> {
        // A leader that had forgotten the producer may have appended its retries again. An older
        // copy of the next batch must not count then, or the sequence would stay behind and the
        // batch after it would be out of order.
        let is_next = self.last_sequence().map(Sequence::next) == Some(append.first_sequence);
        if self.epoch != Some(append.epoch) || is_next {
            return None;
        }
        let is_same = |batch: &&RememberedBatch| {
            batch.first_sequence == append.first_sequence
                && batch.last_sequence == append.last_sequence
        };
        self.batches.iter().find(is_same).map(|batch| batch.at)
    }

    /// The offset below which to search the log for this producer's recent batches, or `None` if no
    /// search is needed. An entry that was loaded from a snapshot may need the search, because a
    /// snapshot keeps only the last batch.
    pub(super) fn missing_batches_end_offset(&self) -> Option<Offset> {
        let earliest = self.batches.first()?;
        let has_room = self.batches.len() < REMEMBERED_BATCHES_MAX;
        (self.may_lack_batches && has_room).then_some(earliest.at.base_offset)
    }

    /// Restores the producer's recent batches from the log, because a snapshot stores only the last
    /// one. `earlier` must yield this producer's batches below
    /// [`Self::missing_batches_end_offset`], newest first. It is read only as far as necessary.
    pub(super) fn reload_recent_batches(&mut self, earlier: impl Iterator<Item = BatchHeader>) {
        let mut appends = earlier.filter_map(|it| Some((ProducerAppend::of(&it)?, it)));
        while self.missing_batches_end_offset().is_some()
            && let Some((append, header)) = appends.next()
            && Some(append.epoch) == self.epoch
        {
            let batch = RememberedBatch {
                first_sequence: append.first_sequence,
                last_sequence: append.last_sequence,
                at: AppendedBatch::of(&header),
            };
            self.batches.insert(0, batch);
            self.may_lack_batches = batch.has_nonzero_first_sequence();
        }
        self.may_lack_batches = false;
    }

    pub(super) fn check_epoch(&self, append: &ProducerAppend) -> Result<(), ProducerError> {
        match self.epoch {
            Some(current) if append.epoch < current => Err(ProducerError::InvalidEpoch {
                id: append.id,
                found: append.epoch,
                current,
            }),
            _ => Ok(()),
        }
    }

    /// An unknown producer may start at any sequence number, because retention may have removed its
    /// earlier batches. A known producer must continue its sequence, or start a new epoch at
    /// sequence 0.
    pub(super) fn check_sequence(&self, append: &ProducerAppend) -> Result<(), ProducerError> {
        let Some(epoch) = self.epoch else {
            return Ok(());
        };
        let last = if epoch == append.epoch {
            self.last_sequence()
        } else {
            None
        };
        let expected = last.map_or(Sequence::ZERO, Sequence::next);
        let found = append.first_sequence;
        if found == expected {
            Ok(())
        } else {
            Err(ProducerError::OutOfOrderSequence {
                id: append.id,
                found,
                expected,
            })
        }
    }

    pub(super) fn check_transaction(&self, append: &ProducerAppend) -> Result<(), ProducerError> {
        if self.txn_first_offset.is_some() && !append.is_transactional {
            return Err(ProducerError::InvalidTxnState { id: append.id });
        }
        Ok(())
    }

    /// Applies a data batch that is already in the log.
    pub(super) fn replay_data_batch(&mut self, header: &BatchHeader) {
        let at = AppendedBatch::of(header);
        if let Some(append) = ProducerAppend::of(header) {
            self.apply_append(&append, at);
        } else {
            // Without a sequence number, the batch cannot be remembered for duplicate detection.
            // Update only the epoch, the timestamp and the open transaction.
            self.switch_to_epoch(header.producer_epoch());
            self.update_timestamp_and_txn_start(at, header.attributes().is_transactional());
        }
    }

    pub(super) fn apply_append(&mut self, append: &ProducerAppend, at: AppendedBatch) {
        self.switch_to_epoch(Some(append.epoch));
        if self.batches.len() >= REMEMBERED_BATCHES_MAX {
            self.batches.remove(0);
        }
        if self.batches.capacity() == 0 {
            // Allocate room for only one batch. In a partition with very many producers, most never
            // send a second batch.
            self.batches.reserve_exact(1);
        }
        let ProducerAppend {
            first_sequence,
            last_sequence,
            ..
        } = *append;
        self.batches.push(RememberedBatch {
            first_sequence,
            last_sequence,
            at,
        });
        self.update_timestamp_and_txn_start(at, append.is_transactional);
    }

    /// Applies a marker. Returns the first offset of the transaction that it ends, if one was open.
    pub(super) fn end_txn(
        &mut self,
        epoch: Option<ProducerEpoch>,
        marker: EndTxnMarker,
        timestamp: WallMillis,
    ) -> Option<Offset> {
        self.switch_to_epoch(epoch);
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_timestamp = timestamp;
        self.txn_first_offset.take()
    }

    fn switch_to_epoch(&mut self, epoch: Option<ProducerEpoch>) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.may_lack_batches = false;
        }
    }

    fn update_timestamp_and_txn_start(&mut self, at: AppendedBatch, is_transactional: bool) {
        self.last_timestamp = at.timestamp;
        if is_transactional {
            self.txn_first_offset.get_or_insert(at.base_offset);
        }
    }
}
