//! The state machine (*shard*) for one partition of `__transaction_state`. It stores the
//! transactional ids, collects their records into batches, and delays responses until those batches
//! are committed.
//!
//! - A request sees all earlier changes, including uncommitted changes. A result or error that
//!   reveals a transactional id's state therefore waits until the id's latest record is committed,
//!   so that no failover can undo it. List requests do not wait.
//! - Invariant C3: the shard requests a transaction's markers only after the record with its
//!   outcome is committed.
//! - A request that arrives while markers are being written waits briefly for them. Kafka refuses
//!   such a request, which makes the client back off.
//! - Invariant X7: no transaction begins in a read-only cluster. A standby also aborts the open
//!   ones and confirms no commit, because a failover may have aborted their records.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Bound;
use std::time::Duration;

use ottla_config::TransactionConfig;
use ottla_storage::Offset;
use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::request::{
    Answer, ListFilter, Listed, Operation, Partitions, Request, Response, TransactionalId, TxnError,
};
use super::state::{Producer, State, Step, Transaction};
use crate::core::deadlines::Deadlines;
use crate::core::uncommitted::Uncommitted;
use crate::core::{self, AskId, BatchId, TopicPartition, Unserved};

/// The clocks, metadata and settings for the shard's decisions.
pub type Cx<'a> = core::Cx<'a, TransactionConfig>;
/// An input to a shard of transactions.
pub(crate) type Event = core::Event<Request>;

/// How long a response waits for the transactional id's latest record to be committed. After that,
/// the request fails with `NotAvailable`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time that a request waits for the previous transaction's markers to be written. The
/// limit is short, because the wait delays later responses on the client's connection.
const MARKER_WAIT_MAX: Duration = Duration::from_millis(100);
/// How many requests per transactional id may wait for markers to be written. Further requests fail
/// with `Concurrent`.
const WAITING_REQUESTS_PER_ID_MAX: usize = 64;
/// The approximate limit on the size of one batch.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The limit on uncommitted records. Once it is reached, requests that write get a retriable error.
const UNCOMMITTED_RECORDS_MAX: usize = 20_000;
/// How many timed-out transactions and expired transactional ids one tick may handle, so that
/// requests do not wait long.
const DEADLINES_PER_TICK_MAX: usize = 64;
/// While this many records are uncommitted, the shard neither aborts timed-out transactions nor
/// expires idle transactional ids. This keeps most of `UNCOMMITTED_RECORDS_MAX` free for clients'
/// requests.
const UNCOMMITTED_RECORDS_TO_PAUSE_EXPIRY: usize = UNCOMMITTED_RECORDS_MAX / 4;
/// The maximum number of transactional ids that one call of `schedule_deadlines` handles.
const IDS_SCHEDULED_PER_CALL_MAX: usize = 256;
/// The maximum number of transactional ids that one `ListPage` request scans.
const IDS_PER_PAGE_MAX: usize = 1024;

/// A record of `__transaction_state`, which holds the new state of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The transactional id, which is the record's key.
    pub id: TransactionalId,
    /// The new state, or `None` if the id has expired.
    pub value: Option<Transaction>,
}

/// The markers of one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The transactional id, which the caller passes to [`Shard::markers_written`].
    pub id: TransactionalId,
    /// The producer id and epoch for the markers' batch headers.
    pub producer: Producer,
    /// True for a commit, false for an abort.
    pub is_commit: bool,
    /// The version of the transaction protocol. In version 2, the markers have a higher epoch than
    /// the transaction's records.
    pub version: TxnVersion,
    /// The partitions that need a marker.
    pub partitions: BTreeSet<TopicPartition>,
}

/// An action that the shard asks its caller to carry out.
#[derive(Clone, Debug)]
pub enum Action {
    /// Append the records in one batch.
    Append(BatchId, Vec<Record>),
    /// Send the response to a request.
    Answer(AskId, Response),
    /// Write the markers, retrying until each is committed in its partition. Then call
    /// [`Shard::markers_written`].
    WriteMarkers(Markers),
    /// Log that this id's transaction is being aborted, because it has exceeded its timeout or the
    /// cluster is a standby.
    TimedOut(TransactionalId),
}

/// The transaction coordinator's state machine for one partition of `__transaction_state`.
#[derive(Clone, Debug, Default)]
pub struct Shard {
    all: BTreeMap<TransactionalId, Transaction>,
    /// When each open transaction times out, and each idle id expires.
    deadlines: Deadlines<TransactionalId>,
    /// The progress of `schedule_deadlines`, which handles a limited number of transactional ids
    /// per call: the time of its last call, and the last id that it handled. `None` if no ids
    /// remain.
    scheduling: Option<(MonoMillis, TransactionalId)>,
    /// The expiration period of idle ids that was used to compute `deadlines`. If the setting
    /// changes, the deadlines are recomputed.
    expiration: Duration,
    /// The transactional ids whose latest replayed record has the state `Prepare`. `start` requests
    /// their markers again.
    prepared: BTreeSet<TransactionalId>,
    /// The ids whose next transaction a read-only cluster has kept from beginning. librdkafka
    /// aborts it when its records time out.
    unopened: BTreeSet<TransactionalId>,
    /// The records for the next batch.
    open_batch: Vec<Record>,
    open_batch_bytes: usize,
    uncommitted: Uncommitted<Vec<Markers>, (AskId, Response)>,
    /// Maps a transactional id to the newest uncommitted batch that changes the id. Responses about
    /// the id wait for that batch to commit.
    last_batch: BTreeMap<TransactionalId, BatchId>,
    /// For each transactional id, the requests that wait until its transaction's markers have been
    /// written, in order of arrival.
    waiting: BTreeMap<TransactionalId, Vec<(AskId, Operation)>>,
    marker_wait_deadlines: Deadlines<TransactionalId>,
}

impl Shard {
    /// The number of transactional ids.
    pub(crate) fn id_count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn find_transaction(&self, id: &str) -> Option<&Transaction> {
        self.all.get(id)
    }

    /// Applies the next record of the log. Must be called before [`Shard::start`].
    pub fn replay(&mut self, Record { id, value }: Record) {
        let state = value.as_ref().map(|it| it.state);
        if matches!(state, Some(State::Prepare { .. })) {
            self.prepared.insert(id.clone());
        } else {
            self.prepared.remove(&id);
        }
        match value {
            Some(value) => self.all.insert(id, value.restored()),
            None => self.all.remove(&id),
        };
    }

    /// Starts the timers, and requests the markers of all prepared transactions. The whole log must
    /// be replayed and committed.
    pub fn start(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        for id in std::mem::take(&mut self.prepared) {
            let markers = self
                .all
                .get(&id)
                .and_then(|it| markers_if_prepared(&id, it));
            actions.extend(markers.map(Action::WriteMarkers));
        }
        self.schedule_deadlines(cx, None);
    }

    /// Schedules the transaction timeout or the expiry of each transactional id that sorts after
    /// `after`. An open transaction that already has a deadline keeps it. One call handles at most
    /// `IDS_SCHEDULED_PER_CALL_MAX` ids, and later ticks continue with the rest.
    fn schedule_deadlines(&mut self, cx: &Cx<'_>, after: Option<&str>) {
        self.expiration = cx.settings.id_expiration;
        let mut ids = ids_after(&self.all, after);
        let mut last = None;
        for (id, transaction) in ids.by_ref().take(IDS_SCHEDULED_PER_CALL_MAX) {
            if transaction.state != State::Ongoing
                || self.deadlines.get(id).is_none()
                || is_standby(cx)
            {
                self.deadlines.put(id.clone(), deadline_of(cx, transaction));
            }
            last = Some(id);
        }
        self.scheduling = ids.next().and(last).map(|id| (cx.now, id.clone()));
    }

    fn uncommitted_record_count(&self) -> usize {
        self.uncommitted.record_count() + self.open_batch.len()
    }

    fn can_write_more_expiry_records(&self) -> bool {
        self.uncommitted_record_count() < UNCOMMITTED_RECORDS_TO_PAUSE_EXPIRY
    }

    /// Handles one event. The resulting records are normally buffered until [`Shard::flush`], so
    /// that several events share a batch.
    pub(crate) fn handle(&mut self, cx: &Cx<'_>, event: Event, actions: &mut Vec<Action>) {
        if self.expiration != cx.settings.id_expiration {
            self.schedule_deadlines(cx, None);
        }
        match event {
            Event::Ask(ask, Request::Of(id, operation)) => {
                self.handle_operation(cx, ask, id, operation, actions);
            }
            Event::Ask(ask, Request::List(filter)) => {
                actions.push(Action::Answer(ask, Ok(self.list_ids(&filter, cx.wall))));
            }
            Event::Ask(ask, Request::ListPage(filter, after)) => {
                let page = self.list_page(&filter, after.as_deref(), cx.wall);
                actions.push(Action::Answer(ask, Ok(page)));
            }
            Event::Tick => self.tick(cx, actions),
            Event::Appended(batch, end) => self.uncommitted.appended(batch, end),
            Event::Committed(high_watermark) => self.handle_high_watermark(high_watermark, actions),
            Event::Metadata(_) if is_standby(cx) => self.schedule_deadlines(cx, None),
            // `Metadata` reports deleted topics. They need no handling here, because the code that
            // sends markers skips them. `Refused` cannot occur, because it applies only to batches
            // with a producer id, and this shard's batches have none.
            Event::Metadata(_) | Event::Refused(..) => {}
        }
    }

    /// Completes the transaction once [`Action::WriteMarkers`] is done, and handles the requests
    /// that were waiting for the markers.
    pub(crate) fn markers_written(
        &mut self,
        cx: &Cx<'_>,
        id: &TransactionalId,
        actions: &mut Vec<Action>,
    ) {
        if let Some(completed) = self.all.get(id).and_then(|it| it.completed(cx.wall)) {
            self.write_state(cx, id, Some(completed), actions);
        }
        self.marker_wait_deadlines.cancel(id);
        for (ask, operation) in self.waiting.remove(id).into_iter().flatten() {
            self.handle_operation(cx, ask, id.clone(), operation, actions);
        }
    }

    /// Turns the records collected since the last flush into one batch, and adds the action that
    /// appends it.
    pub fn flush(&mut self, actions: &mut Vec<Action>) {
        if self.open_batch.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.open_batch);
        self.open_batch_bytes = 0;
        let markers = records
            .iter()
            .filter_map(|it| markers_if_prepared(&it.id, it.value.as_ref()?));
        let batch = self.uncommitted.push(markers.collect(), records.len());
        actions.push(Action::Append(batch, records));
    }

    /// The time at which the caller should send the next [`Event::Tick`].
    pub(crate) fn next_deadline(&self) -> Option<MonoMillis> {
        let all = [
            self.deadlines
                .next()
                .filter(|_| self.can_write_more_expiry_records()),
            self.scheduling.as_ref().map(|(since, _)| *since),
            self.marker_wait_deadlines.next(),
            self.uncommitted.next_deadline(),
        ];
        all.into_iter().flatten().min()
    }

    fn handle_operation(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        id: TransactionalId,
        operation: Operation,
        actions: &mut Vec<Action>,
    ) {
        let step = self.decide_operation(cx, &id, &operation);
        if let (Err(TxnError::ReadOnly), Operation::Add(add, _)) = (&step, &operation)
            && self
                .all
                .get(&id)
                .is_some_and(|it| it.producer == add.producer)
        {
            self.unopened.insert(id.clone());
        }
        let response = match step.and_then(|step| self.check_write_limits(cx, &id, step)) {
            Ok(Step::Answer(answer)) => Ok(answer),
            Ok(Step::Write(next, answer)) => {
                self.write_state(cx, &id, Some(next), actions);
                Ok(answer)
            }
            Ok(Step::Wait(Some(next))) => {
                self.write_state(cx, &id, Some(next), actions);
                return self.handle_operation(cx, ask, id, operation, actions);
            }
            Ok(Step::Wait(None)) => {
                return self.queue_until_markers_written(cx, ask, id, operation, actions);
            }
            Err(error) => Err(error),
        };
        match self.last_batch.get(&id) {
            Some(batch) => {
                let until = cx.now.saturating_add(COMMIT_TIMEOUT);
                self.uncommitted.wait(*batch, until, (ask, response));
            }
            None => actions.push(Action::Answer(ask, response)),
        }
    }

    fn decide_operation(
        &self,
        cx: &Cx<'_>,
        id: &str,
        operation: &Operation,
    ) -> Result<Step, TxnError> {
        if id.is_empty() {
            return Err(TxnError::EmptyId);
        }
        let known = self.all.get(id);
        let of_producer = known.ok_or(TxnError::WrongProducerId);
        let is_open = known.is_some_and(|it| it.state == State::Ongoing);
        match operation {
            // A read-only cluster lets no transaction begin. An open one may still add partitions.
            Operation::Add(..) if !is_open && cx.image.read_only().is_some() => {
                Err(TxnError::ReadOnly)
            }
            Operation::End(end) if end.is_commit && is_standby(cx) => Err(TxnError::ReadOnly),
            Operation::Init(init) => {
                let timeouts = Duration::from_millis(1)..=cx.settings.timeout_max;
                if !timeouts.contains(&duration_from_millis_or_zero(init.timeout_ms)) {
                    return Err(TxnError::InvalidTimeout);
                }
                match known {
                    Some(known) => known.init(init, cx.wall),
                    None => Transaction::first(init, cx.wall),
                }
            }
            Operation::Add(add, _) if awaits_earlier_marker(cx, add) => Err(TxnError::Concurrent),
            Operation::Add(add, version) => of_producer?.add(add, *version, cx.wall),
            Operation::Verify(verify) => of_producer?.verify(verify),
            Operation::End(end) if !end.is_commit && self.unopened.contains(id) => {
                of_producer?.abort_unopened(end, cx.wall)
            }
            Operation::End(end) => of_producer?.end(end, cx.wall),
            Operation::Describe => {
                let known = known.ok_or(TxnError::NotFound)?;
                Ok(Step::Answer(Answer::Described(Box::new(known.clone()))))
            }
        }
    }

    /// Refuses a write while too many records are uncommitted. Also refuses an open transaction
    /// whose record would be too large, because the append would fail and force a reload of the
    /// whole shard.
    fn check_write_limits(&self, cx: &Cx<'_>, id: &str, step: Step) -> Result<Step, TxnError> {
        let (Step::Write(next, _) | Step::Wait(Some(next))) = &step else {
            return Ok(step);
        };
        if self.uncommitted_record_count() >= UNCOMMITTED_RECORDS_MAX {
            return Err(Unserved::NotAvailable.into());
        }
        if next.state == State::Ongoing
            && id.len() + next.bytes() > cx.settings.topic.event_bytes_max()
        {
            return Err(TxnError::TooLarge);
        }
        Ok(step)
    }

    fn queue_until_markers_written(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        id: TransactionalId,
        operation: Operation,
        actions: &mut Vec<Action>,
    ) {
        let waiting = self.waiting.entry(id.clone()).or_default();
        if waiting.len() >= WAITING_REQUESTS_PER_ID_MAX {
            return actions.push(Action::Answer(ask, Err(TxnError::Concurrent)));
        }
        if waiting.is_empty() {
            self.marker_wait_deadlines
                .set(id, cx.now.saturating_add(MARKER_WAIT_MAX));
        }
        waiting.push((ask, operation));
    }

    fn write_state(
        &mut self,
        cx: &Cx<'_>,
        id: &TransactionalId,
        mut value: Option<Transaction>,
        actions: &mut Vec<Action>,
    ) {
        // If the transaction is being committed or aborted and has no partitions, complete it at
        // once. There are no markers to write.
        let is_markerless = |it: &&Transaction| it.partitions.is_empty();
        if let Some(completed) = value
            .as_ref()
            .filter(is_markerless)
            .and_then(|it| it.completed(cx.wall))
        {
            value = Some(completed);
        }
        let bytes = id.len() + value.as_ref().map_or(0, Transaction::bytes);
        if self.open_batch_bytes + bytes > BATCH_BYTES_MAX.min(cx.settings.topic.event_bytes_max())
        {
            self.flush(actions);
        }
        self.open_batch_bytes += bytes;
        let before = match &value {
            Some(value) => self.all.insert(id.clone(), value.clone()),
            None => self.all.remove(id),
        };
        // Do not recompute the deadline while a transaction stays open, so that a jump of the wall
        // clock cannot move the timeout.
        let is_open =
            |it: &Option<Transaction>| it.as_ref().is_some_and(|it| it.state == State::Ongoing);
        if value.is_none() || is_open(&value) {
            self.unopened.remove(id);
        }
        if !(is_open(&before) && is_open(&value)) {
            let next = value.as_ref().and_then(|value| deadline_of(cx, value));
            self.deadlines.put(id.clone(), next);
        }
        self.last_batch.insert(id.clone(), self.uncommitted.next());
        self.open_batch.push(Record {
            id: id.clone(),
            value,
        });
    }

    fn tick(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        for (ask, _) in self.uncommitted.overdue(cx.now) {
            actions.push(Action::Answer(ask, Err(Unserved::NotAvailable.into())));
        }
        while let Some(id) = self.marker_wait_deadlines.pop_due(cx.now) {
            let waiting = self.waiting.remove(&id).into_iter().flatten();
            actions.extend(waiting.map(|(ask, _)| Action::Answer(ask, Err(TxnError::Concurrent))));
        }
        if let Some((_, last)) = self.scheduling.take() {
            self.schedule_deadlines(cx, Some(&last));
        }
        if !self.can_write_more_expiry_records() {
            return;
        }
        for _ in 0..DEADLINES_PER_TICK_MAX {
            let Some(id) = self.deadlines.pop_due(cx.now) else {
                break;
            };
            let open = self.all.get(&id).filter(|it| it.state == State::Ongoing);
            let aborted = open.map(|it| it.aborted(cx.wall));
            actions.extend(aborted.is_some().then(|| Action::TimedOut(id.clone())));
            self.write_state(cx, &id, aborted, actions);
        }
    }

    fn handle_high_watermark(&mut self, high_watermark: Offset, actions: &mut Vec<Action>) {
        let Some(reached) = self.uncommitted.committed(high_watermark) else {
            return;
        };
        self.last_batch.retain(|_, last| *last > reached.last);
        actions.extend(
            reached
                .contents
                .into_iter()
                .flatten()
                .map(Action::WriteMarkers),
        );
        let answers = reached.waiters.into_iter();
        actions.extend(answers.map(|(ask, response)| Action::Answer(ask, response)));
    }

    /// Lists the transactional ids that pass the filter. May be called before `start`.
    pub(crate) fn list_ids(&self, filter: &ListFilter, now: WallMillis) -> Answer {
        Answer::Listed(list_matching_transactions(self.all.iter(), filter, now))
    }

    /// Like `list_ids`, but scans at most `IDS_PER_PAGE_MAX` transactional ids, starting with the
    /// first id that is greater than `after`.
    pub(crate) fn list_page(
        &self,
        filter: &ListFilter,
        after: Option<&str>,
        now: WallMillis,
    ) -> Answer {
        let page = ids_after(&self.all, after).take(IDS_PER_PAGE_MAX);
        let last = page.clone().nth(IDS_PER_PAGE_MAX - 1);
        Answer::Page(
            list_matching_transactions(page, filter, now),
            last.map(|(id, _)| id.clone()),
        )
    }
}

fn ids_after<'a>(
    all: &'a BTreeMap<TransactionalId, Transaction>,
    after: Option<&str>,
) -> btree_map::Range<'a, TransactionalId, Transaction> {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    all.range::<str, _>((from, Bound::Unbounded))
}

fn list_matching_transactions<'a>(
    ids: impl Iterator<Item = (&'a TransactionalId, &'a Transaction)>,
    filter: &ListFilter,
    now: WallMillis,
) -> Vec<Listed> {
    let passes = |(id, it): &(&TransactionalId, &Transaction)| {
        filter
            .states
            .as_ref()
            .is_none_or(|states| states.contains(&it.state))
            && filter
                .producer_ids
                .as_ref()
                .is_none_or(|ids| ids.contains(&it.producer.id))
            && filter
                .older_than_ms
                .is_none_or(|age| now.millis_since(it.started_at) > age)
            && filter
                .pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(id))
    };
    let listed = ids.filter(passes).map(|(id, it)| Listed {
        id: id.clone(),
        producer_id: it.producer.id,
        state: it.state,
    });
    listed.collect()
}

/// Whether a topic in `add` was deleted and restored, and may still lack the marker of this
/// producer's earlier transaction. If so, the producer must wait, because that marker would also
/// end its new transaction.
fn awaits_earlier_marker(cx: &Cx<'_>, add: &Partitions) -> bool {
    let deletions = cx.image.deletions();
    let is_waiting = |of: &TopicPartition| match cx.image.topics().by_name(&of.topic) {
        Some(topic) => deletions
            .find(topic.id())
            .is_some_and(|it| it.lacks_marker(add.producer.id)),
        // The topic exists, but `cx.image` is too old to show it. It could be any deleted topic
        // that was just restored, so check them all.
        None => deletions.iter().any(|it| it.lacks_marker(add.producer.id)),
    };
    !deletions.is_empty() && add.partitions.iter().any(is_waiting)
}

fn is_standby(cx: &Cx<'_>) -> bool {
    cx.image.mirrors().standby().is_some()
}

fn duration_from_millis_or_zero(count: impl TryInto<u64>) -> Duration {
    Duration::from_millis(count.try_into().unwrap_or(0))
}

/// When an open transaction times out, or an idle id expires. Even if the wall clock has jumped
/// back, the deadline is at most one full timeout or expiration period away.
fn deadline_of(cx: &Cx<'_>, transaction: &Transaction) -> Option<MonoMillis> {
    let (now, since, whole) = match transaction.state {
        State::Ongoing if is_standby(cx) => return Some(cx.now),
        State::Ongoing => (
            cx.wall,
            transaction.started_at,
            duration_from_millis_or_zero(transaction.timeout_ms),
        ),
        State::Empty | State::Complete { .. } => {
            (cx.expiry, transaction.updated_at, cx.settings.id_expiration)
        }
        State::Prepare { .. } => return None,
    };
    let left = whole.saturating_sub(duration_from_millis_or_zero(now.millis_since(since)));
    Some(cx.now.saturating_add(left))
}

fn markers_if_prepared(id: &TransactionalId, transaction: &Transaction) -> Option<Markers> {
    let State::Prepare { is_commit } = transaction.state else {
        return None;
    };
    Some(Markers {
        id: id.clone(),
        producer: transaction.producer,
        is_commit,
        version: transaction.version,
        partitions: transaction.partitions.clone(),
    })
}
