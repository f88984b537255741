//! Records the clients' requests and answers and the contents of the committed logs, and checks
//! that they agree.
//!
//! - C3: a write's outcome is that of its producer's next marker in its log, as a `read_committed`
//!   consumer finds it. All writes of a transaction, offsets included, have one outcome. That
//!   outcome matches the producer's answer, and is a commit only if the producer asked for one. An
//!   acknowledged write is in the log, and a batch of data is there only once. Markers are sent
//!   only for a committed outcome, and a transaction is complete only when no log has it open.
//! - C4: a log accepts a write only while the coordinator's committed log has that epoch's
//!   transaction open, with that partition. Once a producer has been given an epoch, no earlier
//!   epoch writes or commits. No two instances are given the same epoch.
//! - C2: a stable offset belongs to a committed transaction, and is not older than any whose commit
//!   was acknowledged before the fetch.
//! - A repeated commit is not refused as long as that commit is the last thing that happened to its
//!   transactional id.
//! - No transaction is open beyond its timeout once its coordinator can write.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla::coordinator::group::record::{Fact, Record as GroupRecord};
use ottla::coordinator::group::request::FetchedOffset;
use ottla::coordinator::transaction::request::{
    Answer, Operation, Response, TransactionalId, TxnError,
};
use ottla::coordinator::transaction::shard::{Markers, Record};
use ottla::coordinator::transaction::state::{Producer, State, Transaction};
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::MonoMillis;

use super::log::{OFFSETS, STATES, malformed, marker_in, name_of, read_first, records_in};
use super::network::{Call, Question};
use crate::sim::check::Violation;
use crate::sim::count::Counts;

/// The partitions that offsets are committed for. All transactional ids share them.
pub(super) const OFFSET_KEYS: usize = 2;

/// For each of those partitions, the position in the offsets log that a stable fetch must reflect.
pub(super) type Floors = [Option<Offset>; OFFSET_KEYS];

macro_rules! ensure {
    ($holds:expr, $rule:literal, $($text:tt)*) => {{
        let holds: bool = $holds;
        if !holds {
            return Err(Violation::new($rule, format!($($text)*)));
        }
    }};
}

/// A transaction as its client sees it.
#[derive(Debug)]
pub(super) struct Begun {
    pub(super) id: usize,
    pub(super) producer: Producer,
    pub(super) version: TxnVersion,
    writes: Vec<usize>,
    is_end_asked: bool,
    is_commit_asked: bool,
    /// Whether it committed, according to the first marker or answer that gave its outcome.
    outcome: Option<bool>,
}

/// A batch of one record, or one offset. Its position in the ledger is its value.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) transaction: usize,
    pub(super) log: usize,
    pub(super) sequence: i32,
    /// Where its last copy is in the committed log.
    at: Option<Offset>,
}

/// The state of a transactional id according to its coordinator's committed log.
#[derive(Debug, Default)]
struct Id {
    state: Option<Transaction>,
    /// The producer of the incomplete transaction, and the time at which its first record was
    /// committed.
    open: Option<(Producer, MonoMillis)>,
    /// The producer whose commit is the last thing that happened to this id.
    committed_by: Option<Producer>,
    /// The last producer that `InitProducerId` returned, and the instance that received it.
    initialized: Option<(Producer, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) transactions: Vec<Begun>,
    pub(super) writes: Vec<Write>,
    ids: BTreeMap<TransactionalId, Id>,
    /// The last transaction that a client has begun in each epoch.
    latest: BTreeMap<Producer, usize>,
    /// The number of transactions that the coordinator has begun in each epoch.
    begun: BTreeMap<Producer, u64>,
    /// The instance that was given each epoch.
    holders: BTreeMap<Producer, u64>,
    /// Committed writes that have no marker yet, by log and producer id.
    unmarked: BTreeMap<(usize, i64), Vec<usize>>,
    pub(super) floors: Floors,
}

pub(super) fn id_name(id: usize) -> TransactionalId {
    format!("id{id}").into()
}

impl Ledger {
    pub(super) fn begin(&mut self, id: usize, producer: Producer, version: TxnVersion) -> usize {
        self.latest.insert(producer, self.transactions.len());
        self.transactions.push(Begun {
            id,
            producer,
            version,
            writes: Vec::new(),
            is_end_asked: false,
            is_commit_asked: false,
            outcome: None,
        });
        self.transactions.len() - 1
    }

    pub(super) fn write(&mut self, transaction: usize, log: usize, sequence: i32) -> usize {
        let write = self.writes.len();
        self.transactions[transaction].writes.push(write);
        self.writes.push(Write {
            transaction,
            log,
            sequence,
            at: None,
        });
        write
    }

    pub(super) fn end_asked(&mut self, transaction: usize, is_commit: bool) {
        let transaction = &mut self.transactions[transaction];
        transaction.is_end_asked = true;
        transaction.is_commit_asked |= is_commit;
    }

    /// Whether a request of version 1 is so late that it could reach the next transaction of its
    /// epoch.
    pub(super) fn is_hazard(&self, call: Call, is_add: bool) -> bool {
        call.transaction.is_some_and(|position| {
            let it = &self.transactions[position];
            let is_followed = self.latest.get(&it.producer) != Some(&position);
            it.version == TxnVersion::V1 && (is_followed || (is_add && it.is_end_asked))
        })
    }

    pub(super) fn begun_count(&self, producer: Producer) -> u64 {
        self.begun.get(&producer).copied().unwrap_or(0)
    }

    /// Whether a transaction is decided and not complete.
    pub(super) fn has_prepared(&self) -> bool {
        let mut states = self.ids.values().filter_map(|id| id.state.as_ref());
        states.any(|it| matches!(it.state, State::Prepare { .. }))
    }

    /// Checks a batch that a leader has appended.
    pub(super) fn appended(&self, log: usize, batch: &BatchView<'_>) -> Result<(), Violation> {
        let Some(write) = write_in(log, batch)? else {
            return Ok(());
        };
        let writer = &self.transactions[self.writes[write].transaction];
        let id = self.ids.get(&id_name(writer.id));
        let is_allowed = id.is_some_and(|id| {
            let has_log = |it: &Transaction| it.partitions.contains(&name_of(log));
            id.open.is_some_and(|(open, _)| open == writer.producer)
                && id.state.as_ref().is_some_and(has_log)
                && !id.is_fenced(writer.producer)
        });
        ensure!(
            is_allowed,
            "C4",
            "log {log} took write {write} of {writer:?}; its id is {id:?}"
        );
        Ok(())
    }

    /// Records and checks the next committed batch of a log.
    pub(super) fn committed(
        &mut self,
        now: MonoMillis,
        log: usize,
        batch: &BatchView<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        if log == STATES {
            let mut records = records_in(batch)?.into_iter();
            return records.try_for_each(|record| self.state_committed(now, record, counts));
        }
        let key = (log, batch.header().producer_id().unwrap_or_default().get());
        if let Some(marker) = marker_in(batch)? {
            let ended = self.unmarked.remove(&key).unwrap_or_default();
            if ended.is_empty() {
                counts.add("marker without an open transaction");
            }
            for write in ended {
                self.ended(self.writes[write].transaction, marker.is_commit, "a marker")?;
            }
        } else if let Some(write) = write_in(log, batch)? {
            let before = self.writes[write].at.replace(batch.header().base_offset());
            ensure!(
                log == OFFSETS || before.is_none(),
                "C3",
                "write {write} is in log {log} twice"
            );
            self.unmarked.entry(key).or_default().push(write);
        }
        Ok(())
    }

    fn ended(&mut self, transaction: usize, is_commit: bool, by: &str) -> Result<(), Violation> {
        let it = &mut self.transactions[transaction];
        let is_same = *it.outcome.get_or_insert(is_commit) == is_commit;
        let word = if is_commit { "commits" } else { "aborts" };
        ensure!(
            is_same && (it.is_commit_asked || !is_commit),
            "C3",
            "{by} {word} {it:?}"
        );
        Ok(())
    }

    fn state_committed(
        &mut self,
        now: MonoMillis,
        Record { id: name, value }: Record,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let id = self.ids.entry(name.clone()).or_default();
        let before = std::mem::replace(&mut id.state, value.clone());
        let committed_by = id.committed_by.take();
        let Some(next) = value else {
            counts.add("transactional id expired");
            ensure!(id.open.is_none(), "C3", "{name} expires as {before:?}");
            return Ok(());
        };
        if before.is_some_and(|it| it.producer.id != next.producer.id) {
            counts.add("epochs used up");
        }
        match (next.state, id.open) {
            (State::Ongoing, None) => {
                id.open = Some((next.producer, now));
                *self.begun.entry(next.producer).or_default() += 1;
            }
            (State::Prepare { is_commit: true }, Some((producer, _))) => {
                ensure!(
                    !id.is_fenced(producer),
                    "C4",
                    "{producer:?} commits; its id is {id:?}"
                );
                id.committed_by = Some(producer);
                counts.add(match next.version {
                    TxnVersion::V1 => "commit, version 1",
                    TxnVersion::V2 => "commit, version 2",
                });
            }
            (State::Prepare { is_commit: false }, _) => {
                let age = next.updated_at.millis_since(next.started_at);
                let is_late = age >= i64::from(next.timeout_ms);
                counts.add(if is_late {
                    "abort at the timeout"
                } else {
                    "abort"
                });
            }
            (State::Empty | State::Complete { .. }, Some((producer, _))) => {
                id.open = None;
                id.committed_by = committed_by;
                let left = self.unmarked.keys().find(|(_, of)| *of == producer.id);
                ensure!(
                    left.is_none(),
                    "C3",
                    "{name} is {next:?} without a marker for {left:?}"
                );
            }
            // A repeated `EndTxn` of version 1 writes the record again.
            (State::Complete { is_commit: true }, None) => id.committed_by = committed_by,
            _ => {}
        }
        Ok(())
    }

    /// Checks a coordinator's request to write markers.
    pub(super) fn markers_asked(&self, markers: &Markers) -> Result<(), Violation> {
        let state = self.ids.get(&markers.id).and_then(|id| id.state.as_ref());
        let is_commit = markers.is_commit;
        let is_decided = state.is_some_and(|it| it.state == State::Prepare { is_commit });
        ensure!(
            is_decided,
            "C3",
            "{markers:?} are sent while the committed log has {state:?}"
        );
        Ok(())
    }

    /// Checks a write that a leader acknowledges.
    pub(super) fn acknowledged(&self, write: usize) -> Result<(), Violation> {
        let it = &self.writes[write];
        ensure!(
            it.at.is_some(),
            "C3",
            "write {write} is acknowledged and not in its log: {it:?}"
        );
        Ok(())
    }

    /// Records and checks a transaction coordinator's answer, whether or not it reaches the client.
    pub(super) fn answered(
        &mut self,
        question: &Question,
        response: &Response,
        is_deposed: bool,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let call = question.call;
        let id = self.ids.entry(id_name(call.id)).or_default();
        if let Ok(Answer::Producer(producer)) = response {
            let holder = *self.holders.entry(*producer).or_insert(call.instance);
            ensure!(
                holder == call.instance,
                "C4",
                "{call:?} is given {producer:?} of instance {holder}"
            );
        }
        match (&question.operation, response, call.transaction) {
            (Operation::Init(_), Ok(Answer::Producer(producer)), _) => {
                if id.initialized.is_some_and(|(_, by)| by != call.instance) {
                    counts.add("fencing by another instance");
                }
                id.initialized = id.initialized.max(Some((*producer, call.instance)));
            }
            (Operation::End(end), Ok(_), Some(transaction)) => {
                self.ended(transaction, end.is_commit, "an answer")?;
                if end.is_commit {
                    counts.add("commit acknowledged");
                    self.raise_floors(transaction);
                }
            }
            (
                Operation::End(end),
                Err(TxnError::Fenced | TxnError::WrongProducerId | TxnError::InvalidState),
                _,
            ) if end.is_commit && !is_deposed => {
                let is_committed = id.committed_by == Some(end.producer);
                ensure!(
                    !is_committed,
                    "retry",
                    "{question:?} gets {response:?}; its id is {id:?}"
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn raise_floors(&mut self, transaction: usize) {
        for write in &self.transactions[transaction].writes {
            let it = &self.writes[*write];
            let floor = &mut self.floors[write % OFFSET_KEYS];
            if it.log == OFFSETS {
                *floor = it.at.max(*floor);
            }
        }
    }

    /// Checks the answer to a stable fetch. `floor` is the partition's floor at the time of the
    /// request.
    pub(super) fn fetched(
        &self,
        fetched: &FetchedOffset,
        floor: Option<Offset>,
    ) -> Result<(), Violation> {
        let write = fetched.committed.as_ref();
        let write = write.and_then(|it| self.writes.get(usize::try_from(it.offset).ok()?));
        let of = write.map(|it| &self.transactions[it.transaction]);
        let is_committed = of.is_none_or(|it| it.outcome == Some(true));
        ensure!(is_committed, "C3", "{fetched:?} is of {of:?}");
        let at = write.and_then(|it| it.at);
        ensure!(
            at >= floor,
            "C2",
            "{fetched:?} is at {at:?}, an acknowledged commit at {floor:?}"
        );
        Ok(())
    }

    /// Checks that no transaction is open beyond its timeout. The coordinator must have handled all
    /// due deadlines and committed all its decisions. No timeout counts from before `not_before`.
    pub(super) fn check_timeouts(
        &self,
        now: MonoMillis,
        not_before: MonoMillis,
    ) -> Result<(), Violation> {
        for id in self.ids.values() {
            if let (Some((_, since)), Some(it)) = (id.open, &id.state) {
                let timeout = Duration::from_millis(it.timeout_ms.unsigned_abs().into());
                let is_over = now.since(since.max(not_before)) >= timeout;
                ensure!(
                    it.state != State::Ongoing || !is_over,
                    "timeout",
                    "at {now:?}: {id:?}"
                );
            }
        }
        Ok(())
    }

    /// Checks that nothing is open once all faults are healed and every timeout has passed. From
    /// now on, a fetch must see every commit.
    pub(super) fn close(&mut self) -> Result<(), Violation> {
        let open = self.ids.values().find(|id| id.open.is_some());
        ensure!(
            open.is_none(),
            "timeout",
            "not complete in the end: {open:?}"
        );
        let unmarked = &self.unmarked;
        ensure!(
            unmarked.is_empty(),
            "timeout",
            "writes without a marker in the end: {unmarked:?}"
        );
        for transaction in 0..self.transactions.len() {
            if self.transactions[transaction].outcome == Some(true) {
                self.raise_floors(transaction);
            }
        }
        Ok(())
    }
}

impl Id {
    /// Producer ids ascend, so the later of two producers is the greater.
    fn is_fenced(&self, producer: Producer) -> bool {
        self.initialized.is_some_and(|(last, _)| producer < last)
    }
}

/// The write that a batch holds, if it is one of a producer.
fn write_in(log: usize, batch: &BatchView<'_>) -> Result<Option<usize>, Violation> {
    let attributes = batch.header().attributes();
    if attributes.is_control() || !attributes.is_transactional() {
        return Ok(None);
    }
    if log != OFFSETS {
        let number = |value: &[u8]| value.try_into().ok().map(usize::from_be_bytes);
        return read_first(batch, |_, value| number(value?)).map(Some);
    }
    match records_in::<GroupRecord>(batch)?.as_slice() {
        [
            GroupRecord {
                fact: Fact::Offset(_, Some(value)),
                ..
            },
        ] => value.offset.try_into().map(Some).map_err(malformed),
        other => Err(malformed(other)),
    }
}
