//! The state of a partition's idempotent producers, which lets the leader recognise retries instead
//! of appending them again. Pure: it uses no I/O and no clock.
//!
//! Until a producer's state expires, each (epoch, sequence) that the producer sends is appended at
//! most once, and in sequence order.
//!
//! The leader writes several batches at a time. It records each accepted batch in
//! `StagedProducers`, so that the check of the next batch takes the unwritten batches into account.
//! It commits the staged changes after a successful write, and drops them after a failed write.
//!
//! - The state is derived from the log, so replaying the log from a snapshot gives the same state.
//!   A snapshot keeps only the last batch of each producer. Earlier batches are read back from the
//!   log when a retry needs them.
//! - A producer's expiry counts from when the broker last received a batch from it, because record
//!   timestamps may be arbitrarily old.
//!
//! ```text
//! check(staged, append) -> New ---> staged.add(..) ---> write ---> commit(staged)
//!                       -> Duplicate: answer with the offsets of the first copy
//! ```

mod entry;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::ops::Range;
use std::time::Duration;

pub use entry::{AppendedBatch, ProducerAppend, ProducerEntry};
pub(crate) use snapshot::ReadSnapshotError;
pub use snapshot::SnapshotError;
pub(crate) use table::ArrivalTimeRange;
use table::ProducerTable;
pub use transaction::{MarkerAppend, TxnContext, TxnVersion};

use crate::batch::{BatchHeader, BatchView, EndTxnMarker, RecordError, RecordsError};
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// The origin of an append, which determines the checks that apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client's produce request: epoch and sequence are checked.
    Client,
    /// A coordinator's own append: the epoch is checked, the sequence is not.
    Coordinator,
}

/// Why an append is refused. The log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// The producer epoch of the batch or marker is stale (`INVALID_PRODUCER_EPOCH`).
    #[error("producer {id} sent epoch {found}, but its current epoch is {current}")]
    InvalidEpoch {
        /// The producer.
        id: ProducerId,
        /// The producer epoch in the refused batch or marker.
        found: ProducerEpoch,
        /// The producer's current epoch in this log.
        current: ProducerEpoch,
    },
    /// The batch does not start with the next expected sequence number
    /// (`OUT_OF_ORDER_SEQUENCE_NUMBER`).
    #[error("producer {id} sent sequence {found} out of order; expected {expected}")]
    OutOfOrderSequence {
        /// The producer.
        id: ProducerId,
        /// The base sequence of the refused batch.
        found: Sequence,
        /// The sequence number that must come next.
        expected: Sequence,
    },
    /// The producer sent a non-transactional batch while its transaction is open
    /// (`INVALID_TXN_STATE`).
    #[error("producer {id} sent a batch outside of its open transaction")]
    InvalidTxnState {
        /// The producer.
        id: ProducerId,
    },
    /// The batch would begin a transaction in this partition, which needs the coordinator's
    /// confirmation that the partition belongs to the transaction (KIP-890). That confirmation is
    /// missing or out of date. If the client retries, the broker asks again.
    #[error("producer {id} has no transaction open here, and none was verified")]
    NotVerified {
        /// The producer.
        id: ProducerId,
    },
    /// A coordinator with a higher epoch has already written a marker for the producer
    /// (`TRANSACTION_COORDINATOR_FENCED`).
    #[error(
        "a marker for producer {id} has coordinator epoch {found}, but the current epoch is {current}"
    )]
    CoordinatorFenced {
        /// The producer.
        id: ProducerId,
        /// The coordinator epoch in the marker.
        found: i32,
        /// The coordinator epoch of the producer's last marker in this log.
        current: i32,
    },
}

/// The result of checking a batch against the producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The batch is not a retry. The caller records it in `StagedProducers` and appends it to the
    /// log.
    New,
    /// The batch is a retry of a batch that is in the log or about to be written. The caller
    /// responds with the original's offsets.
    Duplicate(AppendedBatch),
}

/// A transaction that a marker has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTxn {
    /// The producer.
    pub producer_id: ProducerId,
    /// The transaction's first offset in this partition.
    pub first_offset: Offset,
    /// The marker's offset.
    pub last_offset: Offset,
    /// True for a commit, false for an abort.
    pub is_commit: bool,
}

/// Why a batch of the log could not be replayed: its control record is not readable.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The batch's records section could not be decoded.
    #[error("the control batch at offset {base} is malformed")]
    Records {
        /// The batch's base offset.
        base: Offset,
        /// The reason.
        source: RecordsError,
    },
    /// The record could not be read.
    #[error("the control batch at offset {base} is malformed")]
    Record {
        /// The batch's base offset.
        base: Offset,
        /// The reason.
        source: RecordError,
    },
}

/// The size limit for decoding a control batch. A valid control batch holds one small record.
const CONTROL_BATCH_BYTES_MAX: usize = 1 << 20;

/// The maximum number of `ProducerTable` pages that one `remove_some_expired` call cleans. A page
/// holds up to 128 producers.
const PAGES_PER_EXPIRY_CALL_MAX: usize = 64;

/// The state of one partition's producers at the end of its log. Cloning is cheap, because the
/// entries are copied only on write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerStates {
    entries: ProducerTable,
    /// The first offsets of the open transactions.
    open: BTreeSet<(Offset, ProducerId)>,
    end: Offset,
    /// Batches below this offset were mirrored from another cluster. When a producer's recent
    /// batches are reloaded from the log to detect duplicates, the search ignores these batches,
    /// because this cluster may have assigned the same producer ids again.
    first_unmirrored_offset: Offset,
}

impl ProducerStates {
    /// Creates an empty state for a log that ends at `end`.
    pub const fn new(end: Offset) -> Self {
        Self {
            entries: ProducerTable::new(),
            open: BTreeSet::new(),
            end,
            first_unmirrored_offset: Offset::ZERO,
        }
    }

    /// Decodes a producer snapshot that was taken at the offset `end`. Omits the producers that
    /// have expired by `now`.
    ///
    /// # Errors
    /// [`SnapshotError`]. The caller should fall back to an earlier snapshot.
    pub fn decode(
        snapshot: &[u8],
        end: Offset,
        now: WallMillis,
        expiration: Duration,
    ) -> Result<Self, SnapshotError> {
        let size = snapshot.len() as u64;
        Self::read_snapshot(
            snapshot,
            size,
            end,
            ArrivalTimeRange::UNKNOWN,
            now,
            expiration,
        )
        .map_err(|error| match error {
            ReadSnapshotError::Snapshot(error) => error,
            ReadSnapshotError::Io(_) => SnapshotError::Size { size },
        })
    }

    /// Like [`Self::decode`], but streams the snapshot from a file of `size` bytes. `received`
    /// bounds the time at which the producers' batches can have arrived. Each producer's last
    /// timestamp is clamped to that range before its expiry is computed.
    pub(crate) fn read_snapshot(
        snapshot: impl Read,
        size: u64,
        end: Offset,
        received: ArrivalTimeRange,
        now: WallMillis,
        expiration: Duration,
    ) -> Result<Self, ReadSnapshotError> {
        let mut states = Self::new(end);
        states.set_arrival_time_range(received);
        snapshot::read(snapshot, size, |id, entry| {
            let seen = received.clamp_timestamp(entry.last_timestamp);
            if entry.txn_first_offset.is_some() || now < seen.saturating_add(expiration) {
                states.set_entry(id, entry);
            }
        })?;
        Ok(states)
    }

    /// Encodes this state as a snapshot file, which keeps only the last batch of each producer.
    pub fn encode(&self) -> Vec<u8> {
        snapshot::encode(self.len(), self.iter())
    }

    /// The number of bytes that [`Self::encode`] would return.
    pub(crate) fn snapshot_size(&self) -> u64 {
        snapshot::encoded_size(self.len()) as u64
    }

    /// Encodes a producer snapshot for a replica whose log starts at `offset`. Such a replica
    /// cannot replay the earlier batches.
    ///
    /// A producer qualifies if its last batch is below `offset` and it has no open transaction. The
    /// snapshot holds the `count` qualifying producers that wrote most recently.
    pub fn encode_below(
        mut producers: Vec<(ProducerId, ProducerEntry)>,
        offset: Offset,
        count: usize,
    ) -> Vec<u8> {
        let is_below = |entry: &ProducerEntry| {
            entry.txn_first_offset.is_none()
                && entry
                    .batches
                    .last()
                    .is_some_and(|it| it.at.last_offset < offset)
        };
        producers.retain(|(_, entry)| is_below(entry));
        producers
            .sort_unstable_by_key(|(_, entry)| entry.batches.last().map(|it| it.at.last_offset));
        let mut latest = producers.split_off(producers.len().saturating_sub(count));
        latest.sort_unstable_by_key(|(id, _)| *id);
        snapshot::encode(latest.len(), latest.iter().map(|(id, entry)| (*id, entry)))
    }

    /// Copies the producers from `earlier` that this state does not have.
    pub(crate) fn add_missing_producers_from(&mut self, earlier: &Self) {
        for (id, entry) in earlier.iter() {
            if self.get(id).is_none() {
                self.set_entry(id, entry.clone());
            }
        }
    }

    /// Sets the earliest and the latest time at which the broker may have received the batches that
    /// will be applied next. A producer's expiry is measured from the timestamp of its last batch,
    /// and that timestamp is first clamped to this range.
    pub(crate) fn set_arrival_time_range(&mut self, received: ArrivalTimeRange) {
        self.entries.received = received;
    }

    /// Raises the producer's last-seen time to at least `time`. Does nothing if the producer is
    /// unknown.
    pub(crate) fn postpone_expiry(&mut self, id: ProducerId, time: WallMillis) {
        self.entries.postpone_expiry(id, time);
    }

    /// Checks the epoch and sequence of `append` against the producer's batches in the log and in
    /// `staged`. Changes nothing.
    ///
    /// # Errors
    /// See [`ProducerError`]. The caller must refuse the batch.
    pub fn check(
        &self,
        staged: &StagedProducers,
        append: &ProducerAppend,
        origin: AppendOrigin,
    ) -> Result<Verdict, ProducerError> {
        let Some(entry) = self.staged_or_committed_entry(staged, append.id) else {
            return Ok(Verdict::New);
        };
        let is_client = origin == AppendOrigin::Client;
        if let Some(batch) = entry.find_duplicate(append).filter(|_| is_client) {
            return Ok(Verdict::Duplicate(batch));
        }
        entry.check_epoch(append)?;
        if is_client {
            entry.check_sequence(append)?;
        }
        entry.check_transaction(append)?;
        Ok(Verdict::New)
    }

    /// Reloads a producer's recent batches from the log, so that retries of these batches are
    /// recognised. This is needed because a snapshot keeps only each producer's last batch.
    /// `search` must return the batch headers in an offset range, newest first.
    pub(crate) fn reload_recent_batches<I: Iterator<Item = BatchHeader>>(
        &mut self,
        staged: &mut StagedProducers,
        id: ProducerId,
        search: impl FnOnce(Range<Offset>) -> I,
    ) {
        let latest = staged.entries.get_mut(&id);
        if let Some(entry) = latest.or_else(|| self.entries.get_mut(id))
            && let Some(end) = entry.missing_batches_end_offset()
        {
            let earlier = search(self.first_unmirrored_offset..end);
            entry.reload_recent_batches(earlier.filter(|header| header.producer_id() == Some(id)));
        }
    }

    /// The producer's latest state: its entry in `staged`, which reflects the batches about to be
    /// written, or else its entry for the batches that are already in the log.
    fn staged_or_committed_entry<'a>(
        &'a self,
        staged: &'a StagedProducers,
        id: ProducerId,
    ) -> Option<&'a ProducerEntry> {
        staged.entries.get(&id).or_else(|| self.entries.get(id))
    }

    /// Applies the staged changes after their batches have been written. `end` is the new log end
    /// offset.
    pub fn commit(&mut self, staged: StagedProducers, end: Offset) {
        for (id, entry) in staged.entries {
            self.set_entry(id, entry);
        }
        self.advance_to(end);
    }

    /// Applies a batch that is already in the log, such as during recovery or on a follower. Epochs
    /// and sequences are not checked. If the batch is a marker, returns the transaction that it
    /// ends.
    ///
    /// # Errors
    /// See [`ReplayError`]; the state is then unchanged.
    pub fn replay(&mut self, batch: &BatchView<'_>) -> Result<Option<CompletedTxn>, ReplayError> {
        let header = batch.header();
        let completed = match header.producer_id() {
            Some(id) if header.attributes().is_control() => self.replay_marker(id, batch)?,
            Some(id) => {
                self.update_entry(id, |entry| entry.replay_data_batch(header));
                None
            }
            None => None,
        };
        self.advance_to(header.next_offset());
        Ok(completed)
    }

    /// Like [`Self::replay`], but takes only the header. The batch must not be a control batch.
    pub(crate) fn replay_data(&mut self, header: &BatchHeader) {
        if let Some(id) = header.producer_id() {
            self.update_entry(id, |entry| entry.replay_data_batch(header));
        }
        self.advance_to(header.next_offset());
    }

    /// Advances the log end offset to `end` without changing any producer.
    pub(crate) fn advance_to(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Removes the producers that have no open transaction and have been idle for at least
    /// `expiration`. Returns how many were removed.
    pub(crate) fn expire(&mut self, now: WallMillis, expiration: Duration) -> usize {
        self.entries.remove_expired(now, expiration, usize::MAX)
    }

    /// Like [`Self::expire`], but stops after a bounded amount of work.
    pub(crate) fn remove_some_expired(&mut self, now: WallMillis, expiration: Duration) -> usize {
        self.entries
            .remove_expired(now, expiration, PAGES_PER_EXPIRY_CALL_MAX)
    }

    /// Returns a time such that every producer was last active at or after it. The result may be
    /// earlier than necessary. Producers with an open transaction are ignored.
    pub(crate) fn idle_since_lower_bound(&self) -> WallMillis {
        self.entries.idle_since_lower_bound()
    }

    /// Forgets the batches that were mirrored from another cluster, because this cluster may assign
    /// the same producer ids again. A batch counts as mirrored if its offset is below `offset` and
    /// its producer id is below `id`.
    pub(crate) fn forget_mirrored_batches(&mut self, offset: Offset, id: i64) {
        self.first_unmirrored_offset = offset;
        self.entries.retain_among_ids_below(id, |entry| {
            entry.batches.retain(|batch| batch.at.base_offset >= offset);
            entry.coordinator_epoch = -1;
            !entry.batches.is_empty() || entry.txn_first_offset.is_some()
        });
    }

    /// The log end offset that this state reflects. A snapshot of the state has this offset in its
    /// file name.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The first offset of the oldest open transaction.
    pub fn first_open_transaction(&self) -> Option<Offset> {
        self.open.first().map(|(offset, _)| *offset)
    }

    /// The producers that have a transaction open, each with its epoch.
    pub(crate) fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, ProducerEpoch)> {
        let open = self.open.iter();
        open.filter_map(|(_, id)| Some((*id, self.entries.get(*id)?.epoch?)))
    }

    /// How many producers are known.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The state of one producer, if it is known.
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(id)
    }

    /// Every producer, lowest id first.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.entries.iter()
    }

    fn replay_marker(
        &mut self,
        producer_id: ProducerId,
        batch: &BatchView<'_>,
    ) -> Result<Option<CompletedTxn>, ReplayError> {
        let header = batch.header();
        let base = header.base_offset();
        let records = batch.records(CONTROL_BATCH_BYTES_MAX);
        let records = records.map_err(|source| ReplayError::Records { base, source })?;
        // Compaction may have removed the marker and left an empty batch.
        let Some(record) = records.iter().next() else {
            return Ok(None);
        };
        let record = record.map_err(|source| ReplayError::Record { base, source })?;
        let Some(marker) = EndTxnMarker::decode(record.key, record.value) else {
            return Ok(None);
        };
        let epoch = header.producer_epoch();
        let timestamp = record.timestamp;
        let first = self.update_entry(producer_id, |entry| entry.end_txn(epoch, marker, timestamp));
        Ok(first.map(|first_offset| CompletedTxn {
            producer_id,
            first_offset,
            last_offset: record.offset,
            is_commit: marker.is_commit,
        }))
    }

    fn update_entry<T>(
        &mut self,
        id: ProducerId,
        change: impl FnOnce(&mut ProducerEntry) -> T,
    ) -> T {
        self.entries.update(id, |entry| {
            let before = entry.txn_first_offset;
            let result = change(entry);
            if entry.txn_first_offset != before {
                if let Some(first) = before {
                    self.open.remove(&(first, id));
                }
                if let Some(first) = entry.txn_first_offset {
                    self.open.insert((first, id));
                }
            }
            result
        })
    }

    fn set_entry(&mut self, id: ProducerId, entry: ProducerEntry) {
        self.update_entry(id, |known| *known = entry);
    }
}

/// The pending changes to the producer state from batches that the leader has accepted but not yet
/// written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StagedProducers {
    entries: BTreeMap<ProducerId, ProducerEntry>,
}

impl StagedProducers {
    /// Creates an empty set of changes.
    pub const fn new() -> Self {
        Self {
            entries: BTreeMap::new(),
        }
    }

    /// Stages a batch for which the check returned [`Verdict::New`]. `at` holds the offsets that
    /// the batch will get.
    pub fn add(&mut self, states: &ProducerStates, append: &ProducerAppend, at: AppendedBatch) {
        self.get_or_copy_entry(states, append.id)
            .apply_append(append, at);
    }

    fn get_or_copy_entry(&mut self, states: &ProducerStates, id: ProducerId) -> &mut ProducerEntry {
        let known = || states.get(id).cloned().unwrap_or_default();
        self.entries.entry(id).or_insert_with(known)
    }

    /// Whether nothing is staged.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}
