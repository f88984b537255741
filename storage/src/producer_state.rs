//! What one partition remembers of its idempotent producers, so that a retry is not a second copy. Pure.
//!
//! - Property 10: each (producer, epoch, sequence) stands at most once in the log, in order.
//! - A check changes nothing. What passes it is *staged*; a group of appends is staged together, so
//!   that a check sees the appends prepared before it; the group is committed after its write, or
//!   dropped, and then nothing has happened.
//! - The state is a function of the log: replaying the log from a snapshot gives the same state. A snapshot keeps only a producer's
//!   last batch, so the ones before it are *recalled* from the log when a retry needs them.
//! - A producer expires by when the broker last saw it, because the timestamps of its records may be of any age.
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
pub(crate) use table::Received;
use table::Table;
pub use transaction::{MarkerAppend, TxnContext, TxnVersion};

use crate::batch::{BatchHeader, BatchView, EndTxnMarker, RecordError, RecordsError};
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

/// Where an append comes from: it decides what is checked.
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
    /// The producer's epoch is over (`INVALID_PRODUCER_EPOCH`).
    #[error("producer {id} sent epoch {found}, but its current epoch is {current}")]
    InvalidEpoch {
        /// The producer.
        id: ProducerId,
        /// The epoch sent.
        found: ProducerEpoch,
        /// The epoch that the log knows.
        current: ProducerEpoch,
    },
    /// A sequence is missing or came twice (`OUT_OF_ORDER_SEQUENCE_NUMBER`).
    #[error("producer {id} sent sequence {found} out of order; expected {expected}")]
    OutOfOrderSequence {
        /// The producer.
        id: ProducerId,
        /// The first sequence sent.
        found: Sequence,
        /// The one that must follow.
        expected: Sequence,
    },
    /// A plain batch while the producer's transaction is open (`INVALID_TXN_STATE`).
    #[error("producer {id} sent a batch outside of its open transaction")]
    InvalidTxnState {
        /// The producer.
        id: ProducerId,
    },
    /// The batch would begin a transaction, and the coordinator has not confirmed it, or a marker has come since. Sent again,
    /// it is verified again.
    #[error("producer {id} has no transaction open here, and none was verified")]
    NotVerified {
        /// The producer.
        id: ProducerId,
    },
    /// A later coordinator has written a marker for the producer (`TRANSACTION_COORDINATOR_FENCED`).
    #[error(
        "a marker for producer {id} has coordinator epoch {found}, but the current epoch is {current}"
    )]
    CoordinatorFenced {
        /// The producer.
        id: ProducerId,
        /// The coordinator epoch in the marker.
        found: i32,
        /// The one that the log knows.
        current: i32,
    },
}

/// What a check found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// To be appended and staged.
    New,
    /// It is in the log already, or staged before: answer with these offsets and append nothing.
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
    /// Committed, or aborted.
    pub is_commit: bool,
}

/// Why a batch of the log could not be replayed: its control record is not readable.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The records section could not be opened.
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

/// A control batch is one small record.
const CONTROL_SIZE_MAX: usize = 1 << 20;

/// The pages of the table that one slice of an expiry looks at: up to 8 000 producers.
const EXPIRY_PAGES_MAX: usize = 64;

/// The producers of one partition as of the end of its log. A clone shares their entries until they change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerStates {
    entries: Table,
    /// The first offsets of the open transactions.
    open: BTreeSet<(Offset, ProducerId)>,
    end: Offset,
    /// Another cluster wrote the batches below this offset, so they are never recalled.
    own_from: Offset,
}

impl ProducerStates {
    /// No producer is known in a log that ends at `end`.
    pub const fn new(end: Offset) -> Self {
        Self {
            entries: Table::new(),
            open: BTreeSet::new(),
            end,
            own_from: Offset::ZERO,
        }
    }

    /// The state that a snapshot file holds, without the producers that have expired by `now`.
    ///
    /// # Errors
    /// [`SnapshotError`]: an earlier file is to be tried.
    pub fn decode(
        snapshot: &[u8],
        end: Offset,
        now: WallMillis,
        expiration: Duration,
    ) -> Result<Self, SnapshotError> {
        let size = snapshot.len() as u64;
        Self::read((snapshot, size), end, Received::UNKNOWN, now, expiration).map_err(|error| {
            match error {
                ReadSnapshotError::Snapshot(error) => error,
                ReadSnapshotError::Io(_) => SnapshotError::Size { size },
            }
        })
    }

    /// As [`Self::decode`], for a file of so many bytes.
    pub(crate) fn read(
        (snapshot, size): (impl Read, u64),
        end: Offset,
        received: Received,
        now: WallMillis,
        expiration: Duration,
    ) -> Result<Self, ReadSnapshotError> {
        let mut states = Self::new(end);
        states.date_by(received);
        snapshot::read(snapshot, size, |id, entry| {
            let seen = received.moment(entry.last_timestamp);
            if entry.txn_first_offset.is_some() || now < seen.saturating_add(expiration) {
                states.put(id, entry);
            }
        })?;
        Ok(states)
    }

    /// The snapshot file of this state. Of each producer only the last batch is kept.
    pub fn encode(&self) -> Vec<u8> {
        snapshot::encode(self.len(), self.iter())
    }

    /// The length of [`Self::encode`].
    pub(crate) fn snapshot_size(&self) -> u64 {
        snapshot::size(self.len()) as u64
    }

    /// A snapshot of the latest `count` producers whose batches all lie below `offset`. A replica that begins there cannot learn of them from its log.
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

    /// Adds the producers that are not known here.
    pub(crate) fn inherit(&mut self, earlier: &Self) {
        for (id, entry) in earlier.iter() {
            if self.get(id).is_none() {
                self.put(id, entry.clone());
            }
        }
    }

    /// Says when the broker has received the batches that follow. Until then, their timestamps are believed.
    pub(crate) fn date_by(&mut self, received: Received) {
        self.entries.received = received;
    }

    /// Lets a known producer count as seen at `moment`, unless it was seen later.
    pub(crate) fn postpone_expiry(&mut self, id: ProducerId, moment: WallMillis) {
        self.entries.postpone_expiry(id, moment);
    }

    /// Whether `append` may be appended, behind what is staged. Nothing is changed.
    ///
    /// # Errors
    /// See [`ProducerError`]; each is final for this batch.
    pub fn check(
        &self,
        staged: &StagedProducers,
        append: &ProducerAppend,
        origin: AppendOrigin,
    ) -> Result<Verdict, ProducerError> {
        let Some(entry) = self.latest(staged, append.id) else {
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

    /// Completes the last batches of a producer that came from a snapshot, once. `search` lists the log's batches in a range of
    /// offsets, the latest first.
    pub(crate) fn recall<I: Iterator<Item = BatchHeader>>(
        &mut self,
        staged: &mut StagedProducers,
        id: ProducerId,
        search: impl FnOnce(Range<Offset>) -> I,
    ) {
        let latest = staged.entries.get_mut(&id);
        if let Some(entry) = latest.or_else(|| self.entries.get_mut(id))
            && let Some(end) = entry.forgotten_below()
        {
            let earlier = search(self.own_from..end);
            entry.recall(earlier.filter(|header| header.producer_id() == Some(id)));
        }
    }

    /// The producer as what is staged will leave it.
    fn latest<'a>(
        &'a self,
        staged: &'a StagedProducers,
        id: ProducerId,
    ) -> Option<&'a ProducerEntry> {
        staged.entries.get(&id).or_else(|| self.entries.get(id))
    }

    /// Takes over what was staged, once it is in the log, which now ends at `end`.
    pub fn commit(&mut self, staged: StagedProducers, end: Offset) {
        for (id, entry) in staged.entries {
            self.put(id, entry);
        }
        self.advance_to(end);
    }

    /// Takes over a batch that is in the log: at recovery, on a follower, and for markers. Nothing
    /// is checked but that a control record can be read.
    ///
    /// # Errors
    /// See [`ReplayError`]; the state is then unchanged.
    pub fn replay(&mut self, batch: &BatchView<'_>) -> Result<Option<CompletedTxn>, ReplayError> {
        let header = batch.header();
        let completed = match header.producer_id() {
            Some(id) if header.attributes().is_control() => self.replay_marker(id, batch)?,
            Some(id) => {
                self.update(id, |entry| entry.append(header));
                None
            }
            None => None,
        };
        self.advance_to(header.next_offset());
        Ok(completed)
    }

    /// As [`Self::replay`], for a batch that is no control batch: its header says everything.
    pub fn replay_data(&mut self, header: &BatchHeader) {
        if let Some(id) = header.producer_id() {
            self.update(id, |entry| entry.append(header));
        }
        self.advance_to(header.next_offset());
    }

    /// Notes that the log now ends at `end`, by batches without a producer.
    pub fn advance_to(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Forgets the producers without an open transaction that were last seen `expiration` ago.
    /// Returns how many.
    pub fn expire(&mut self, now: WallMillis, expiration: Duration) -> usize {
        self.entries.expire(now, expiration, usize::MAX)
    }

    /// Like [`Self::expire`], but stops after a bounded amount of work.
    pub(crate) fn expire_some(&mut self, now: WallMillis, expiration: Duration) -> usize {
        self.entries.expire(now, expiration, EXPIRY_PAGES_MAX)
    }

    /// No producer that can expire has been idle for longer.
    pub(crate) fn idle_since(&self) -> WallMillis {
        self.entries.idle_since()
    }

    /// Forgets what the batches below `offset` have left of the producers with ids below `id`. Another cluster wrote those batches,
    /// so a producer of this one may have the same id.
    pub(crate) fn forget_foreign(&mut self, offset: Offset, id: i64) {
        self.own_from = offset;
        self.entries.retain_below(id, |entry| {
            entry.batches.retain(|batch| batch.at.base_offset >= offset);
            entry.coordinator_epoch = -1;
            !entry.batches.is_empty() || entry.txn_first_offset.is_some()
        });
    }

    /// The end of the log that this is the state of; a snapshot is named after it.
    pub const fn end(&self) -> Offset {
        self.end
    }

    /// The first offset of the oldest open transaction.
    pub fn first_open_transaction(&self) -> Option<Offset> {
        self.open.first().map(|(offset, _)| *offset)
    }

    /// The producers that have a transaction open, each with its epoch.
    pub fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, ProducerEpoch)> {
        let open = self.open.iter();
        open.filter_map(|(_, id)| Some((*id, self.entries.get(*id)?.epoch?)))
    }

    /// How many producers are known.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether none is known.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What is known of one producer.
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
        let records = batch.records(CONTROL_SIZE_MAX);
        let records = records.map_err(|source| ReplayError::Records { base, source })?;
        // Compaction leaves an empty batch where a marker was.
        let Some(record) = records.iter().next() else {
            return Ok(None);
        };
        let record = record.map_err(|source| ReplayError::Record { base, source })?;
        let Some(marker) = EndTxnMarker::decode(record.key, record.value) else {
            return Ok(None);
        };
        let epoch = header.producer_epoch();
        let timestamp = record.timestamp;
        let first = self.update(producer_id, |entry| entry.end_txn(epoch, marker, timestamp));
        Ok(first.map(|first_offset| CompletedTxn {
            producer_id,
            first_offset,
            last_offset: record.offset,
            is_commit: marker.is_commit,
        }))
    }

    fn update<T>(&mut self, id: ProducerId, change: impl FnOnce(&mut ProducerEntry) -> T) -> T {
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

    fn put(&mut self, id: ProducerId, entry: ProducerEntry) {
        self.update(id, |known| *known = entry);
    }
}

/// The producers as a group of appends will leave them, if it is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StagedProducers {
    entries: BTreeMap<ProducerId, ProducerEntry>,
}

impl StagedProducers {
    /// Nothing is staged.
    pub const fn new() -> Self {
        Self {
            entries: BTreeMap::new(),
        }
    }

    /// Stages a batch that was found [`Verdict::New`] in `states`, at the offsets it will have.
    pub fn add(&mut self, states: &ProducerStates, append: &ProducerAppend, at: AppendedBatch) {
        self.entry(states, append.id).append_at(append, at);
    }

    fn entry(&mut self, states: &ProducerStates, id: ProducerId) -> &mut ProducerEntry {
        let known = || states.get(id).cloned().unwrap_or_default();
        self.entries.entry(id).or_insert_with(known)
    }

    /// Whether nothing is staged.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}
