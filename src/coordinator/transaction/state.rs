//! The state of one transactional id, and the transitions that requests cause.
//!
//! ```text
//! Empty, Complete --add--> Ongoing --end, timeout, another producer--> Prepare --markers--> Complete
//! ```
//!
//! - The producer's epoch rises when the coordinator aborts a transaction by itself. In version 2
//!   of the protocol, it rises at the end of every transaction (KIP-890).
//! - The highest epoch, 32767, is never given to a producer. It is reserved for the markers that
//!   fence epoch 32766. After that, the transactional id continues with a new producer id.

use std::collections::BTreeSet;

use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::WallMillis;

use super::request::{Answer, End, Init, Partitions, TxnError};
use crate::core::TopicPartition;

/// The highest epoch that a producer is given.
pub const LAST_EPOCH: i16 = i16::MAX - 1;
/// An upper bound on the size of a transaction record's fixed fields, that is, all but the
/// transactional id, topic names and partitions. Size estimates also use this value as the overhead
/// of each topic in the record.
const RECORD_OVERHEAD_BYTES: usize = 96;

/// A producer id with its epoch, as clients send them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// The producer id, which is unique in the cluster.
    pub id: i64,
    /// The epoch, which the coordinator raises to fence an earlier producer or transaction.
    pub epoch: i16,
}

/// The state of a transactional id's latest transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The producer has not started a transaction.
    Empty,
    /// The transaction is open.
    Ongoing,
    /// The outcome is decided, and the markers are being written.
    Prepare {
        /// True for a commit, false for an abort.
        is_commit: bool,
    },
    /// The transaction has ended, and its commit or abort marker has been written to every
    /// partition.
    Complete {
        /// True for a commit, false for an abort.
        is_commit: bool,
    },
}

impl State {
    /// All states, indexed by Kafka's codes for them.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare { is_commit: true },
        Self::Prepare { is_commit: false },
        Self::Complete { is_commit: true },
        Self::Complete { is_commit: false },
    ];

    /// Kafka's name for the state.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare { is_commit: true } => "PrepareCommit",
            Self::Prepare { is_commit: false } => "PrepareAbort",
            Self::Complete { is_commit: true } => "CompleteCommit",
            Self::Complete { is_commit: false } => "CompleteAbort",
        }
    }
}

/// The state of one transactional id, as stored in `__transaction_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer id and epoch. In the state `Prepare`, the commit or abort markers are
    /// written with this epoch.
    pub producer: Producer,
    /// The producer id before the last state change. It differs from `producer.id` right after a
    /// new producer id was assigned.
    pub previous_id: Option<i64>,
    /// The producer id to use once the markers are written. Set only if the current id's epochs are
    /// exhausted.
    pub next_id: Option<i64>,
    /// The producer's epoch before the coordinator raised it. A producer that has missed the
    /// change, for example because a response was lost, is recognized by this epoch. The log does
    /// not store this field.
    pub last_epoch: Option<i16>,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// The state of the latest transaction.
    pub state: State,
    /// The transaction's partitions, each of which gets a marker.
    pub partitions: BTreeSet<TopicPartition>,
    /// When the last transaction began. [`WallMillis::NONE`] in the state `Empty`.
    pub started_at: WallMillis,
    /// The time of the last change, from which the id's expiration is counted.
    pub updated_at: WallMillis,
    /// The transaction protocol version of the latest transaction. When the coordinator aborts a
    /// transaction on its own, it sets this to `V2`, because such an abort bumps the producer
    /// epoch, just as the end of a `V2` transaction does.
    pub version: TxnVersion,
}

/// The result of applying a request to a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Answer without changing the state.
    Answer(Answer),
    /// Write the new state, and then answer.
    Write(Transaction, Answer),
    /// The request must wait for the current transaction to end. Write the new state, if there is
    /// one, and handle the request again once the transaction's markers are written.
    Wait(Option<Transaction>),
}

impl Transaction {
    /// Creates the state of a new transactional id for its first producer.
    ///
    /// # Errors
    /// [`TxnError::NeedsProducerId`] if `init` has no `spare_id`.
    pub(crate) fn first(init: &Init, now: WallMillis) -> Result<Step, TxnError> {
        let producer = Producer::with_new_id(init.spare_id)?;
        let first = Self {
            producer,
            previous_id: Some(producer.id),
            next_id: None,
            last_epoch: None,
            timeout_ms: init.timeout_ms,
            state: State::Empty,
            partitions: BTreeSet::new(),
            started_at: WallMillis::NONE,
            updated_at: now,
            version: TxnVersion::V1,
        };
        Ok(Step::Write(first, Answer::Producer(producer)))
    }

    /// Completes a state that was read from the log. The log does not store `last_epoch`, so this
    /// derives it from the other fields.
    #[must_use]
    pub(crate) fn restored(mut self) -> Self {
        let has_ended = matches!(self.state, State::Prepare { .. } | State::Complete { .. });
        self.last_epoch = if !has_ended || self.version == TxnVersion::V1 {
            None
        } else if self.has_new_producer_id() {
            Some(LAST_EPOCH)
        } else {
            self.producer.epoch.checked_sub(1)
        };
        self
    }

    /// The approximate size of the record in the log.
    pub(crate) fn bytes(&self) -> usize {
        let mut last = None;
        let sizes = self.partitions.iter().map(|of| {
            let is_new_topic = last.replace(&of.topic) != Some(&of.topic);
            size_of::<i32>()
                + if is_new_topic {
                    RECORD_OVERHEAD_BYTES + of.topic.len()
                } else {
                    0
                }
        });
        RECORD_OVERHEAD_BYTES + sizes.sum::<usize>()
    }

    fn has_new_producer_id(&self) -> bool {
        self.producer.epoch == 0 && self.previous_id.is_some_and(|id| id != self.producer.id)
    }

    fn with_state(&self, state: State, now: WallMillis) -> Self {
        Self {
            state,
            previous_id: Some(self.producer.id),
            updated_at: now,
            ..self.clone()
        }
    }

    /// Handles `InitProducerId`. Registers a new producer for the transactional id, or raises the
    /// current producer's epoch. An open transaction is aborted first.
    ///
    /// # Errors
    /// [`TxnError::Fenced`], [`TxnError::NeedsProducerId`].
    pub(crate) fn init(&self, init: &Init, now: WallMillis) -> Result<Step, TxnError> {
        let is_current = init.continues.is_none_or(|it| it == self.producer);
        match self.state {
            State::Prepare { .. } => return Ok(Step::Wait(None)),
            State::Ongoing if is_current => return Ok(Step::Wait(Some(self.aborted(now)))),
            State::Ongoing => return Err(TxnError::Fenced),
            State::Empty | State::Complete { .. } => {}
        }
        let is_behind = |it: Producer| {
            let id = if self.has_new_producer_id() {
                self.previous_id
            } else {
                Some(self.producer.id)
            };
            Some(it.id) == id && Some(it.epoch) == self.last_epoch
        };
        let producer = if is_current {
            self.producer.with_next_epoch(init.spare_id)?
        } else if init.continues.is_some_and(is_behind) {
            self.producer
                .with_new_id_if_epochs_exhausted(init.spare_id)?
        } else {
            return Err(TxnError::Fenced);
        };
        let was = init.continues.unwrap_or(self.producer);
        let next = Self {
            producer,
            previous_id: Some(was.id),
            last_epoch: init.continues.map(|it| it.epoch),
            timeout_ms: init.timeout_ms,
            started_at: WallMillis::NONE,
            ..self.with_state(State::Empty, now)
        };
        Ok(Step::Write(next, Answer::Producer(producer)))
    }

    fn check_producer(&self, producer: Producer) -> Result<(), TxnError> {
        if producer.id != self.producer.id {
            Err(TxnError::WrongProducerId)
        } else if producer.epoch != self.producer.epoch || producer.epoch > LAST_EPOCH {
            Err(TxnError::Fenced)
        } else {
            Ok(())
        }
    }

    /// Adds partitions to the open transaction, or begins one with them.
    ///
    /// # Errors
    /// [`TxnError::WrongProducerId`], [`TxnError::Fenced`].
    pub(crate) fn add(
        &self,
        add: &Partitions,
        version: TxnVersion,
        now: WallMillis,
    ) -> Result<Step, TxnError> {
        // Wait for the previous transaction's markers before checking the producer id. If that
        // transaction used up the id's epochs, the client may already have a new id (`next_id`),
        // which becomes valid only once the markers are written.
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        self.check_producer(add.producer)?;
        let is_open = self.state == State::Ongoing;
        // With protocol version 2, skip the write if all partitions are already in the transaction.
        //
        // That would be unsafe with version 1, where consecutive transactions share a producer
        // epoch. A deposed coordinator could mistake an earlier transaction for the current one.
        // Committing a write proves that this node is still the coordinator.
        if is_open && version == TxnVersion::V2 && add.partitions.is_subset(&self.partitions) {
            return Ok(Step::Answer(Answer::Done));
        }
        let mut next = self.with_state(State::Ongoing, now);
        next.partitions.extend(add.partitions.iter().cloned());
        next.version = version;
        if !is_open {
            next.started_at = now;
        }
        Ok(Step::Write(next, Answer::Done))
    }

    /// Finds the requested partitions that are not part of the open transaction.
    ///
    /// # Errors
    /// [`TxnError::WrongProducerId`], [`TxnError::Fenced`].
    pub(crate) fn verify(&self, verify: &Partitions) -> Result<Step, TxnError> {
        self.check_producer(verify.producer)?;
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        Ok(Step::Answer(Answer::Missing(
            &verify.partitions - &self.partitions,
        )))
    }

    /// Commits or aborts the transaction.
    ///
    /// # Errors
    /// [`TxnError::WrongProducerId`], [`TxnError::Fenced`], [`TxnError::InvalidState`],
    /// [`TxnError::NeedsProducerId`].
    pub(crate) fn end(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        match end.version {
            TxnVersion::V1 => self.end_without_epoch_bump(end, now),
            TxnVersion::V2 => self.end_with_epoch_bump(end, now),
        }
    }

    fn end_without_epoch_bump(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        self.check_producer(end.producer)?;
        let is_commit = end.is_commit;
        let answer = Answer::Producer(self.producer);
        let state = match self.state {
            State::Ongoing => State::Prepare { is_commit },
            _ if self.ended_with_commit() != Some(is_commit) => return Err(TxnError::InvalidState),
            State::Prepare { .. } => return Ok(Step::Wait(None)),
            // The request looks like a retry, but a deposed coordinator with outdated state could
            // mistake a later transaction's `EndTxn` for one. So write the unchanged state before
            // answering. The write commits only if this node is still the coordinator.
            _ => return Ok(Step::Write(self.clone(), answer)),
        };
        let next = Self {
            version: TxnVersion::V1,
            ..self.with_state(state, now)
        };
        Ok(Step::Write(next, answer))
    }

    /// Aborts a transaction whose start the coordinator has refused. Version 2 always allows that.
    pub(super) fn abort_unopened(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        match (end.version, self.state) {
            (TxnVersion::V1, State::Prepare { .. }) => Ok(Step::Wait(None)),
            (TxnVersion::V1, State::Empty | State::Complete { .. }) => {
                self.check_producer(end.producer)?;
                let next = Self {
                    version: TxnVersion::V1,
                    ..self.with_state(State::Complete { is_commit: false }, now)
                };
                Ok(Step::Write(next, Answer::Producer(self.producer)))
            }
            _ => self.end(end, now),
        }
    }

    fn end_with_epoch_bump(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        if let Some(outcome) = self
            .ended_with_commit()
            .filter(|_| self.is_producer_before_epoch_bump(end.producer))
        {
            if outcome != end.is_commit {
                return Err(TxnError::InvalidState);
            }
            return self.answer_retried_end_txn(end, now);
        }
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        self.check_producer(end.producer)?;
        // An abort is allowed without an open transaction, because the producer can't know whether
        // a failed `Produce` has opened one.
        let is_open = self.state == State::Ongoing;
        if end.is_commit && !is_open {
            return Err(TxnError::InvalidState);
        }
        let told = self.producer.with_next_epoch(end.spare_id)?;
        let mut next = self.prepare_end_with_epoch_bump(end.is_commit, now);
        next.next_id = (told.id != self.producer.id).then_some(told.id);
        if !is_open {
            next.started_at = now;
        }
        Ok(Step::Write(next, Answer::Producer(told)))
    }

    /// Answers an `EndTxn` request for a transaction that has already ended with the same outcome.
    fn answer_retried_end_txn(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        let told = self
            .next_id
            .map_or(self.producer, |id| Producer { id, epoch: 0 });
        if told.epoch <= LAST_EPOCH {
            return Ok(Step::Answer(Answer::Producer(told)));
        }
        // The producer's epochs are used up, but it has no new producer id yet. That happens if the
        // coordinator itself aborted the transaction, because it has no spare id at such a time.
        // Assign the new id once the markers are written.
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        let producer = Producer::with_new_id(end.spare_id)?;
        let next = Self {
            producer,
            ..self.with_state(self.state, now)
        };
        Ok(Step::Write(next, Answer::Producer(producer)))
    }

    /// `Some(true)` if the latest transaction was committed, and `Some(false)` if it was aborted.
    /// `None` in `Empty` and `Ongoing`.
    fn ended_with_commit(&self) -> Option<bool> {
        match self.state {
            State::Prepare { is_commit } | State::Complete { is_commit } => Some(is_commit),
            State::Empty | State::Ongoing => None,
        }
    }

    /// Whether `producer` is the id and epoch that were current just before the last transaction
    /// ended. In transaction version 2, ending a transaction bumps the epoch. Always false in
    /// version 1 (`V1`).
    fn is_producer_before_epoch_bump(&self, producer: Producer) -> bool {
        let was = if self.has_new_producer_id() {
            self.previous_id.map(|id| (id, LAST_EPOCH))
        } else {
            self.producer
                .epoch
                .checked_sub(1)
                .map(|epoch| (self.producer.id, epoch))
        };
        self.version == TxnVersion::V2 && was == Some((producer.id, producer.epoch))
    }

    fn prepare_end_with_epoch_bump(&self, is_commit: bool, now: WallMillis) -> Self {
        let mut next = self.with_state(State::Prepare { is_commit }, now);
        next.producer.epoch = self.producer.epoch.saturating_add(1);
        next.last_epoch = Some(self.producer.epoch);
        next.version = TxnVersion::V2;
        next
    }

    /// The state in which the coordinator aborts the open transaction on its own initiative. The
    /// abort markers are still to be written. The producer epoch is raised, which fences the
    /// producer.
    #[must_use]
    pub(crate) fn aborted(&self, now: WallMillis) -> Self {
        self.prepare_end_with_epoch_bump(false, now)
    }

    /// The state after all markers have been written. `None` unless the current state is `Prepare`.
    pub(crate) fn completed(&self, now: WallMillis) -> Option<Self> {
        let State::Prepare { is_commit } = self.state else {
            return None;
        };
        Some(Self {
            producer: self
                .next_id
                .map_or(self.producer, |id| Producer { id, epoch: 0 }),
            next_id: None,
            partitions: BTreeSet::new(),
            ..self.with_state(State::Complete { is_commit }, now)
        })
    }
}

impl Producer {
    fn with_new_id(spare_id: Option<i64>) -> Result<Self, TxnError> {
        let id = spare_id.ok_or(TxnError::NeedsProducerId)?;
        Ok(Self { id, epoch: 0 })
    }

    /// Returns `self`, unless its epoch is above `LAST_EPOCH`. In that case, the producer id has
    /// run out of epochs, and the result is the new id `spare_id` with epoch 0.
    fn with_new_id_if_epochs_exhausted(self, spare_id: Option<i64>) -> Result<Self, TxnError> {
        if self.epoch <= LAST_EPOCH {
            Ok(self)
        } else {
            Self::with_new_id(spare_id)
        }
    }

    fn with_next_epoch(self, spare_id: Option<i64>) -> Result<Self, TxnError> {
        let epoch = self.epoch.saturating_add(1);
        Self { epoch, ..self }.with_new_id_if_epochs_exhausted(spare_id)
    }
}
