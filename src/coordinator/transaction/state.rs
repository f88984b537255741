//! One transactional id: its state, and what each request makes of it.
//!
//! ```text
//! Empty, Complete --add--> Ongoing --end, timeout, another producer--> Prepare --markers--> Complete
//! ```
//!
//! - An abort that the producer did not ask for raises its epoch, and so does every end in version 2 (KIP-890).
//! - The last epoch, 32767, is never given to a producer: it is for the markers that fence the one before. After it the
//!   transactional id goes on with a new producer id.

use std::collections::BTreeSet;

use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::WallMillis;

use super::request::{Answer, End, Init, Partitions, TxnError};
use crate::core::TopicPartition;

/// The highest epoch that a producer is given.
pub const LAST_EPOCH: i16 = i16::MAX - 1;
/// What a record takes in the log besides its names, at most; and so does each of its topics.
const RECORD_BYTES: usize = 96;

/// A producer id with its epoch, as clients write them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// Unique in the cluster.
    pub id: i64,
    /// Rises whenever an earlier producer or transaction is to be fenced.
    pub epoch: i16,
}

/// How far the last transaction of an id is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The producer has not begun one.
    Empty,
    /// It is open.
    Ongoing,
    /// Its outcome is decided, and markers are being written.
    Prepare {
        /// Committed, or aborted.
        is_commit: bool,
    },
    /// Every partition has its marker.
    Complete {
        /// Committed, or aborted.
        is_commit: bool,
    },
}

impl State {
    /// In the order of Kafka's numbers for them.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare { is_commit: true },
        Self::Prepare { is_commit: false },
        Self::Complete { is_commit: true },
        Self::Complete { is_commit: false },
    ];

    /// As Kafka writes it.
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

/// What a coordinator knows of one transactional id: the value of its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Who may write. While markers are written, the epoch that they carry.
    pub producer: Producer,
    /// The producer id before the last change.
    pub previous_id: Option<i64>,
    /// The producer id to go on with once the markers are written, if the epochs are used up.
    pub next_id: Option<i64>,
    /// The epoch of a producer that may have missed being told of the current one. Not in the log.
    pub last_epoch: Option<i16>,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// How far the last transaction is.
    pub state: State,
    /// Those that get a marker.
    pub partitions: BTreeSet<TopicPartition>,
    /// When the last transaction began; [`WallMillis::NONE`] if there was none.
    pub started_at: WallMillis,
    /// When anything last changed; expiry counts from it.
    pub updated_at: WallMillis,
    /// The protocol of the last transaction.
    pub version: TxnVersion,
}

/// What a request leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing changes.
    Answer(Answer),
    /// This is written, and then the request is answered.
    Write(Transaction, Answer),
    /// The request is decided again when the markers are written. Before that, this is written.
    Wait(Option<Transaction>),
}

impl Transaction {
    /// The first producer of a transactional id.
    ///
    /// # Errors
    /// [`TxnError::NeedsProducerId`].
    pub fn first(init: &Init, now: WallMillis) -> Result<Step, TxnError> {
        let producer = Producer::first(init.spare_id)?;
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

    /// The same with what the log leaves out and the state implies.
    #[must_use]
    pub fn restored(mut self) -> Self {
        let has_ended = matches!(self.state, State::Prepare { .. } | State::Complete { .. });
        self.last_epoch = if !has_ended || self.version == TxnVersion::V1 {
            None
        } else if self.has_new_id() {
            Some(LAST_EPOCH)
        } else {
            self.producer.epoch.checked_sub(1)
        };
        self
    }

    /// What its record takes in the log, about.
    pub fn bytes(&self) -> usize {
        let mut last = None;
        let sizes = self.partitions.iter().map(|of| {
            let is_new_topic = last.replace(&of.topic) != Some(&of.topic);
            size_of::<i32>()
                + if is_new_topic {
                    RECORD_BYTES + of.topic.len()
                } else {
                    0
                }
        });
        RECORD_BYTES + sizes.sum::<usize>()
    }

    fn has_new_id(&self) -> bool {
        self.producer.epoch == 0 && self.previous_id.is_some_and(|id| id != self.producer.id)
    }

    fn changed(&self, state: State, now: WallMillis) -> Self {
        Self {
            state,
            previous_id: Some(self.producer.id),
            updated_at: now,
            ..self.clone()
        }
    }

    /// A new producer takes the id over, or the current one gets its next epoch. An open transaction is aborted first.
    ///
    /// # Errors
    /// [`TxnError::Fenced`], [`TxnError::NeedsProducerId`].
    pub fn init(&self, init: &Init, now: WallMillis) -> Result<Step, TxnError> {
        let is_current = init.continues.is_none_or(|it| it == self.producer);
        match self.state {
            State::Prepare { .. } => return Ok(Step::Wait(None)),
            State::Ongoing if is_current => return Ok(Step::Wait(Some(self.aborted(now)))),
            State::Ongoing => return Err(TxnError::Fenced),
            State::Empty | State::Complete { .. } => {}
        }
        let is_behind = |it: Producer| {
            let id = if self.has_new_id() {
                self.previous_id
            } else {
                Some(self.producer.id)
            };
            Some(it.id) == id && Some(it.epoch) == self.last_epoch
        };
        let producer = if is_current {
            self.producer.next(init.spare_id)?
        } else if init.continues.is_some_and(is_behind) {
            self.producer.usable(init.spare_id)?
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
            ..self.changed(State::Empty, now)
        };
        Ok(Step::Write(next, Answer::Producer(producer)))
    }

    fn check(&self, producer: Producer) -> Result<(), TxnError> {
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
    pub fn add(
        &self,
        add: &Partitions,
        version: TxnVersion,
        now: WallMillis,
    ) -> Result<Step, TxnError> {
        // Before the check: the producer may have been told its next producer id already.
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        self.check(add.producer)?;
        let is_open = self.state == State::Ongoing;
        // In version 1 the epoch does not tell transactions apart. Only a write shows that this coordinator is not deposed, and does
        // not answer for an earlier one.
        if is_open && version == TxnVersion::V2 && add.partitions.is_subset(&self.partitions) {
            return Ok(Step::Answer(Answer::Done));
        }
        let mut next = self.changed(State::Ongoing, now);
        next.partitions.extend(add.partitions.iter().cloned());
        next.version = version;
        if !is_open {
            next.started_at = now;
        }
        Ok(Step::Write(next, Answer::Done))
    }

    /// Which of the partitions are not part of the open transaction.
    ///
    /// # Errors
    /// [`TxnError::WrongProducerId`], [`TxnError::Fenced`].
    pub fn verify(&self, verify: &Partitions) -> Result<Step, TxnError> {
        self.check(verify.producer)?;
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        Ok(Step::Answer(Answer::Missing(
            &verify.partitions - &self.partitions,
        )))
    }

    /// Commits or aborts.
    ///
    /// # Errors
    /// [`TxnError::WrongProducerId`], [`TxnError::Fenced`], [`TxnError::InvalidState`], [`TxnError::NeedsProducerId`].
    pub fn end(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        match end.version {
            TxnVersion::V1 => self.end_in_same_epoch(end, now),
            TxnVersion::V2 => self.end_with_next_epoch(end, now),
        }
    }

    fn end_in_same_epoch(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        self.check(end.producer)?;
        let (is_commit, answer) = (end.is_commit, Answer::Producer(self.producer));
        let state = match self.state {
            State::Ongoing => State::Prepare { is_commit },
            _ if self.outcome() != Some(is_commit) => return Err(TxnError::InvalidState),
            State::Prepare { .. } => return Ok(Step::Wait(None)),
            // Written again, so that a deposed coordinator can't answer: to it the end of a later transaction looks like a repeat.
            _ => return Ok(Step::Write(self.clone(), answer)),
        };
        let next = Self {
            version: TxnVersion::V1,
            ..self.changed(state, now)
        };
        Ok(Step::Write(next, answer))
    }

    fn end_with_next_epoch(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        if let Some(outcome) = self.outcome().filter(|_| self.was_ended_by(end.producer)) {
            if outcome != end.is_commit {
                return Err(TxnError::InvalidState);
            }
            return self.end_again(end, now);
        }
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        self.check(end.producer)?;
        // An abort needs no open transaction: the producer can't know whether a partition was added for it.
        let is_open = self.state == State::Ongoing;
        if end.is_commit && !is_open {
            return Err(TxnError::InvalidState);
        }
        let told = self.producer.next(end.spare_id)?;
        let mut next = self.prepared_with_next_epoch(end.is_commit, now);
        next.next_id = (told.id != self.producer.id).then_some(told.id);
        if !is_open {
            next.started_at = now;
        }
        Ok(Step::Write(next, Answer::Producer(told)))
    }

    /// Answers a request for the end that the transaction has had already.
    fn end_again(&self, end: &End, now: WallMillis) -> Result<Step, TxnError> {
        let told = self
            .next_id
            .map_or(self.producer, |id| Producer { id, epoch: 0 });
        if told.epoch <= LAST_EPOCH {
            return Ok(Step::Answer(Answer::Producer(told)));
        }
        // The coordinator aborted it, and had no producer id at hand.
        if matches!(self.state, State::Prepare { .. }) {
            return Ok(Step::Wait(None));
        }
        let producer = Producer::first(end.spare_id)?;
        let next = Self {
            producer,
            ..self.changed(self.state, now)
        };
        Ok(Step::Write(next, Answer::Producer(producer)))
    }

    /// Whether the last transaction was committed, if it has ended.
    fn outcome(&self) -> Option<bool> {
        match self.state {
            State::Prepare { is_commit } | State::Complete { is_commit } => Some(is_commit),
            State::Empty | State::Ongoing => None,
        }
    }

    /// Whether `producer` is who it was before the end of the last transaction raised its epoch.
    fn was_ended_by(&self, producer: Producer) -> bool {
        let was = if self.has_new_id() {
            self.previous_id.map(|id| (id, LAST_EPOCH))
        } else {
            self.producer
                .epoch
                .checked_sub(1)
                .map(|epoch| (self.producer.id, epoch))
        };
        self.version == TxnVersion::V2 && was == Some((producer.id, producer.epoch))
    }

    fn prepared_with_next_epoch(&self, is_commit: bool, now: WallMillis) -> Self {
        let mut next = self.changed(State::Prepare { is_commit }, now);
        next.producer.epoch = self.producer.epoch.saturating_add(1);
        next.last_epoch = Some(self.producer.epoch);
        next.version = TxnVersion::V2;
        next
    }

    /// The open transaction is aborted against its producer's will, which fences that producer.
    #[must_use]
    pub fn aborted(&self, now: WallMillis) -> Self {
        self.prepared_with_next_epoch(false, now)
    }

    /// Every partition has its marker. `None` unless markers were being written.
    pub fn completed(&self, now: WallMillis) -> Option<Self> {
        let State::Prepare { is_commit } = self.state else {
            return None;
        };
        Some(Self {
            producer: self
                .next_id
                .map_or(self.producer, |id| Producer { id, epoch: 0 }),
            next_id: None,
            partitions: BTreeSet::new(),
            ..self.changed(State::Complete { is_commit }, now)
        })
    }
}

impl Producer {
    fn first(spare_id: Option<i64>) -> Result<Self, TxnError> {
        let id = spare_id.ok_or(TxnError::NeedsProducerId)?;
        Ok(Self { id, epoch: 0 })
    }

    /// Itself if a producer may have its epoch, and otherwise a new one.
    fn usable(self, spare_id: Option<i64>) -> Result<Self, TxnError> {
        if self.epoch <= LAST_EPOCH {
            Ok(self)
        } else {
            Self::first(spare_id)
        }
    }

    fn next(self, spare_id: Option<i64>) -> Result<Self, TxnError> {
        let epoch = self.epoch.saturating_add(1);
        Self { epoch, ..self }.usable(spare_id)
    }
}
