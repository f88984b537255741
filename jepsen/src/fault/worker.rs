//! A client thread of the workload. It runs one operation at a time, as a series of processes.
//!
//! - An operation of unknown outcome ends its process. The next process has a new number, new
//!   connections and a newly assigned consumer.
//! - Half of the producers are idempotent, and resend a batch that has no clear answer, as Kafka's
//!   clients do. All other operations get one attempt, and a new leader that they discover is used
//!   by the next operation.
//! - A position moves only when the poll that read up to it is recorded as ok.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla::clock;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::Request;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla::wire::records::Records;
use ottla_storage::batch::{BatchBuilder, Batches, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};
use tokio::time::sleep;

use super::client::{Answer, CallError, Connection};
use super::outcome::OperationError;
use super::shared::{Shared, TOPIC};
use super::topic::{millis, produce_request};
use crate::history::{Action, Key, Kind, MicroOp, Note, Offset, Record, Value, Verb};
use crate::rng::Rng;

/// How long a node may hold a produce request, and how long its answer is waited for.
const PRODUCE_HELD: Duration = Duration::from_secs(2);
const PRODUCE_WITHIN: Duration = Duration::from_secs(3);
/// How long an idempotent producer repeats a batch, and the pause between two attempts.
const REPEATED_FOR: Duration = Duration::from_secs(4);
const REPEAT_PAUSE: Duration = Duration::from_millis(50);
/// How long a node may hold a fetch, and how long the client waits for its answer.
const FETCH_HELD: Duration = Duration::from_millis(50);
const FETCH_WITHIN: Duration = Duration::from_millis(1500);
/// How long connecting may take.
const CONNECT_WITHIN: Duration = Duration::from_millis(500);
/// The maximum number of bytes of one partition in an answer.
const PARTITION_BYTES: i32 = 256 << 10;
/// The most values of one send.
const BATCH_MAX: u64 = 3;
/// The percentage of new processes that reread their predecessor's records, and the maximum number
/// of records per key that they reread. Rereading everything each time would make histories grow
/// quadratically.
const REWIND_PERCENT: u64 = 10;
const REWIND_MAX: u64 = 2000;
/// At most one in this many clients waits for one node to answer one kind of request.
const WAITING_ONE_IN: u64 = 6;
/// The number of keys to try when looking for one whose leader is not busy.
const KEY_TRIES: usize = 10;
/// The pause between two attempts of the final readers.
const DRAIN_PAUSE: Duration = Duration::from_millis(50);

/// A client thread.
#[derive(Debug)]
pub(super) struct Worker {
    shared: Rc<Shared>,
    rng: Rng,
    process: u64,
    /// The difference between two successive process numbers of one thread.
    stride: u64,
    connections: BTreeMap<i32, Connection>,
    positions: BTreeMap<Key, u64>,
    is_assigned: bool,
    is_idempotent: bool,
    producer: Option<Producer>,
}

/// An idempotent producer, and the sequence of its next record by key.
#[derive(Debug)]
struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    sequences: BTreeMap<Key, i32>,
}

/// The result of a poll: the records, and the positions after them.
type Polled = (Vec<(Key, Vec<Record>)>, BTreeMap<Key, u64>);

impl Worker {
    /// Thread `number` of `count`.
    pub(super) fn new(shared: Rc<Shared>, number: u64, count: u64, rng: Rng) -> Self {
        let is_idempotent = number % 2 == 1 && shared.keeps_producers;
        Self {
            shared,
            rng,
            process: number,
            stride: count,
            connections: BTreeMap::new(),
            positions: BTreeMap::new(),
            is_assigned: false,
            is_idempotent,
            producer: None,
        }
    }

    /// Runs one operation. Half of the operations are sends, and half are polls.
    pub(super) async fn step(&mut self) {
        if !self.is_assigned {
            let rewinds = self.positions.is_empty() || self.rng.chance(REWIND_PERCENT);
            let positions = if rewinds {
                let near_end = |key: &Key| (*key, self.shared.end(*key).saturating_sub(REWIND_MAX));
                self.shared.keys.iter().map(near_end).collect()
            } else {
                std::mem::take(&mut self.positions)
            };
            self.assign(positions);
        } else if self.rng.chance(50) {
            let key = self.any_key(Verb::Send);
            let count = if self.rng.chance(75) {
                1
            } else {
                1 + self.rng.below(BATCH_MAX)
            };
            self.send(key, count).await;
        } else {
            let key = self.any_key(Verb::Poll);
            self.poll(key).await;
        }
    }

    /// Sends one value to a key, and returns whether it was acknowledged.
    pub(super) async fn send_one(&mut self, key: Key) -> bool {
        self.send(key, 1).await
    }

    /// Reads every key from its beginning to its end, then polls once more. Returns whether it
    /// finished in time.
    pub(super) async fn drain(&mut self, until: Duration) -> bool {
        self.assign(BTreeMap::new());
        let mut left = self.shared.keys.clone();
        while clock::uptime() < until {
            if !self.is_assigned {
                self.assign(BTreeMap::new());
                left.clone_from(&self.shared.keys);
            }
            let Some(&key) = left.first() else {
                // Poll once more, because Jepsen's public checker reports a value as unseen if the
                // very last poll is the first to read it.
                if self.poll(self.any_key_of_all()).await {
                    return true;
                }
                continue;
            };
            let Some(end) = self.end_of(key).await else {
                sleep(DRAIN_PAUSE).await;
                continue;
            };
            let known = self.shared.end(key);
            if end < known {
                self.shared.problem(format!(
                    "partition {} ends at offset {end}, though offset {} was acknowledged or read",
                    key.0,
                    known - 1
                ));
            }
            while self.position(key) < end && clock::uptime() < until && self.is_assigned {
                if !self.poll(key).await {
                    sleep(DRAIN_PAUSE).await;
                }
            }
            if self.position(key) >= end {
                left.remove(0);
            }
        }
        false
    }

    /// Picks a key whose leader does not have many requests in flight. If all clients waited for a
    /// node that is cut off, the other nodes would get no work.
    fn any_key(&mut self, verb: Verb) -> Key {
        let many = usize::try_from(self.stride / WAITING_ONE_IN).unwrap_or(usize::MAX);
        let mut key = Key(0);
        for _ in 0..KEY_TRIES {
            let number = self.rng.index(self.shared.keys.len());
            key = self.shared.keys.get(number).copied().unwrap_or(key);
            let leader = self.shared.view.borrow().leader(key);
            if leader.is_none_or(|leader| self.shared.under_way(leader, verb) <= many) {
                break;
            }
        }
        key
    }

    fn any_key_of_all(&self) -> Key {
        self.shared.keys.first().copied().unwrap_or(Key(0))
    }

    fn position(&self, key: Key) -> u64 {
        self.positions.get(&key).copied().unwrap_or_default()
    }

    fn record(&self, kind: Kind, action: Action, notes: Vec<Note>) {
        let mut recorder = self.shared.recorder.borrow_mut();
        recorder.client(self.process, kind, action, notes);
    }

    /// Assigns all keys to the consumer. A key without a position is read from its beginning.
    fn assign(&mut self, positions: BTreeMap<Key, u64>) {
        let action = Action::Assign(self.shared.keys.clone());
        let is_beginning = positions.values().all(|position| *position == 0);
        let notes: Vec<_> = is_beginning
            .then_some(Note::SeekToBeginning(true))
            .into_iter()
            .collect();
        self.record(Kind::Invoke, action.clone(), notes.clone());
        self.positions = positions;
        self.is_assigned = true;
        self.record(Kind::Ok, action, notes);
    }

    /// Ends the current process. The next operation belongs to a new one.
    fn end_process(&mut self) {
        self.process += self.stride;
        self.connections.clear();
        self.is_assigned = false;
        self.producer = None;
    }

    async fn send(&mut self, key: Key, count: u64) -> bool {
        let values: Vec<_> = (0..count).map(|_| self.shared.next_value()).collect();
        if self.is_idempotent && self.producer.is_none() {
            let made = self.shared.new_producer(self.shared.any_node()).await;
            self.producer = made.ok().map(|(id, epoch)| Producer {
                id,
                epoch,
                sequences: BTreeMap::new(),
            });
        }
        let sequence = self
            .producer
            .as_ref()
            .map(|producer| producer.sequences.get(&key).copied().unwrap_or_default());
        self.record(Kind::Invoke, sends(key, &values, None), Vec::new());
        match self.produce(key, &values, sequence).await {
            Ok(base) => {
                if let Some(producer) = &mut self.producer {
                    let next = sequence.unwrap_or_default() + i32::try_from(count).unwrap_or(0);
                    producer.sequences.insert(key, next);
                }
                let last = base.and_then(|base| base.checked_add(count - 1));
                if let Some(last) = last {
                    self.shared.saw(key, Offset(last));
                }
                self.record(Kind::Ok, sends(key, &values, base), Vec::new());
                true
            }
            Err((kind, error)) => {
                let notes = vec![Note::Error(error.datum())];
                self.record(kind, sends(key, &values, None), notes);
                self.shared.stale.notify_waiters();
                if kind == Kind::Info {
                    self.end_process();
                }
                false
            }
        }
    }

    /// Sends a request to a node, and counts it as in flight until the call ends.
    async fn call<R: Request>(
        &self,
        node: i32,
        connection: &mut Connection,
        verb: Verb,
        key: Key,
        request: &R,
    ) -> Result<Answer<R>, OperationError> {
        let within = match verb {
            Verb::Send => PRODUCE_WITHIN,
            Verb::Poll | Verb::Txn => FETCH_WITHIN,
        };
        let is_sent = Cell::new(false);
        let sent = || {
            self.shared.began_at(node, verb, key);
            is_sent.set(true);
        };
        let answer = connection.call_telling(request, within, sent).await;
        if is_sent.get() {
            self.shared.ended_at(node, verb, key);
        }
        answer.map_err(OperationError::Call)
    }

    /// Produces a batch. Returns the offset of its first value if the broker gave one, or else the
    /// failed operation's outcome and error. Without a sequence there is only one attempt.
    async fn produce(
        &mut self,
        key: Key,
        values: &[Value],
        sequence: Option<i32>,
    ) -> Result<Option<u64>, (Kind, OperationError)> {
        let producer = self.producer.as_ref().zip(sequence);
        let stamp = producer.map(|(producer, sequence)| ProducerStamp {
            id: producer.id,
            epoch: producer.epoch,
            base_sequence: Sequence::from_wire(sequence),
        });
        let batch = aged_batch(values, stamp, self.shared.record_age)
            .map_err(|error| (Kind::Fail, error))?;
        let until = clock::uptime() + REPEATED_FOR;
        let mut kind = Kind::Fail;
        loop {
            let error = match self.attempt(key, &batch).await {
                Ok(base) => return Ok(base),
                // The batch is already in the log, but the broker no longer knows its offset.
                Err(OperationError::Refused(ErrorCode::DuplicateSequenceNumber)) => {
                    return Ok(None);
                }
                Err(error) => error,
            };
            // Once an attempt may have written the batch, a later failure cannot make the outcome
            // `fail`.
            if error.of_send() == Kind::Info {
                kind = Kind::Info;
            }
            // A deposed leader that does not know it yet may lack the previous batch.
            let is_out_of_sequence = matches!(
                error,
                OperationError::Refused(ErrorCode::OutOfOrderSequenceNumber)
            );
            let is_over = clock::uptime() > until;
            if is_over && is_out_of_sequence && kind == Kind::Fail {
                let problem = format!(
                    "the next batch of a producer for partition {} is refused",
                    key.0
                );
                self.shared.problem(problem);
            }
            let is_settled = kind == Kind::Fail && !is_out_of_sequence;
            if stamp.is_none() || is_settled || is_over {
                return Err((kind, error));
            }
            self.shared.stale.notify_waiters();
            sleep(REPEAT_PAUSE).await;
        }
    }

    async fn attempt(&mut self, key: Key, batch: &[u8]) -> Result<Option<u64>, OperationError> {
        let leader = self.shared.view.borrow().leader(key);
        let leader = leader.ok_or(OperationError::NoLeader)?;
        let topic_id = self.shared.view.borrow().topic_id;
        let request = produce_request(
            TOPIC,
            topic_id,
            partition(key),
            batch.to_vec(),
            -1,
            PRODUCE_HELD,
        );
        let mut connection = self.connection(leader).await?;
        let answer = self.call(leader, &mut connection, Verb::Send, key, &request);
        let answer = answer.await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        self.connections.insert(leader, connection);
        let mut told = response.responses.iter();
        let told = told.find_map(|topic| topic.partition_responses.first());
        let told = told.ok_or_else(|| garbled("no partition in it"))?;
        if told.error_code.is_error() {
            return Err(OperationError::Refused(told.error_code));
        }
        Ok(u64::try_from(told.base_offset).ok())
    }

    /// Polls all keys that share `key`'s leader, and returns whether the poll succeeded.
    async fn poll(&mut self, key: Key) -> bool {
        let action = |polled| Action::MicroOps(Verb::Poll, vec![MicroOp::Poll(polled)]);
        self.record(Kind::Invoke, action(None), Vec::new());
        match self.fetch(key).await {
            Ok((polled, positions)) => {
                for (key, records) in &polled {
                    if let Some(last) = records.last() {
                        self.shared.saw(*key, last.offset);
                    }
                }
                self.positions.extend(positions);
                self.record(Kind::Ok, action(Some(polled)), Vec::new());
                true
            }
            Err(error) => {
                let mut notes = vec![Note::Error(error.datum())];
                let is_lost = matches!(error, OperationError::Refused(ErrorCode::OffsetOutOfRange));
                if is_lost {
                    notes.push(Note::EndProcess(true));
                }
                self.record(Kind::Fail, action(None), notes);
                self.shared.stale.notify_waiters();
                if is_lost {
                    *self.shared.out_of_range.borrow_mut() += 1;
                    self.positions.clear();
                    self.end_process();
                }
                false
            }
        }
    }

    async fn fetch(&mut self, key: Key) -> Result<Polled, OperationError> {
        let leader = self.shared.view.borrow().leader(key);
        let leader = leader.ok_or(OperationError::NoLeader)?;
        let request = self.fetch_request(leader);
        let mut connection = self.connection(leader).await?;
        let answer = self.call(leader, &mut connection, Verb::Poll, key, &request);
        let answer = answer.await?;
        let response = answer.decode().map_err(OperationError::Call)?;
        self.connections.insert(leader, connection);
        if response.error_code.is_error() {
            return Err(OperationError::Refused(response.error_code));
        }
        let (mut polled, mut positions) = Polled::default();
        let mut refused = None;
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        for told in partitions {
            let of = u64::try_from(told.partition_index).map(Key);
            let of = of.map_err(|_| garbled("a negative partition"))?;
            if told.error_code == ErrorCode::OffsetOutOfRange {
                return Err(OperationError::Refused(told.error_code));
            }
            if told.error_code.is_error() {
                refused.get_or_insert(told.error_code);
                continue;
            }
            let bytes = told.records.as_ref().and_then(Records::as_slice);
            let read = read_records(bytes.unwrap_or_default(), self.position(of));
            let (records, position) = read.map_err(|problem| {
                let problem = format!("node {leader}, key {}: {problem}", of.0);
                self.shared.problem(problem.clone());
                garbled(&problem)
            })?;
            positions.insert(of, position);
            if !records.is_empty() {
                polled.push((of, records));
            }
        }
        match refused {
            Some(code) if positions.is_empty() => Err(OperationError::Refused(code)),
            _ => Ok((polled, positions)),
        }
    }

    fn fetch_request(&self, leader: i32) -> FetchRequest<'static> {
        let view = self.shared.view.borrow();
        let led = self.shared.keys.iter().filter_map(|key| {
            let known = view.partition(*key)?;
            (known.leader == Some(leader)).then(|| FetchPartition {
                partition: partition(*key),
                current_leader_epoch: known.leader_epoch,
                fetch_offset: i64::try_from(self.position(*key)).unwrap_or(i64::MAX),
                partition_max_bytes: PARTITION_BYTES,
                ..FetchPartition::default()
            })
        });
        FetchRequest {
            max_wait_ms: millis(FETCH_HELD),
            min_bytes: 1,
            topics: vec![FetchTopic {
                topic: TOPIC.into(),
                topic_id: view.topic_id,
                partitions: led.collect(),
            }],
            ..FetchRequest::default()
        }
    }

    /// The end of a key's log for consumers, which is its high watermark.
    async fn end_of(&mut self, key: Key) -> Option<u64> {
        let (leader, epoch) = {
            let view = self.shared.view.borrow();
            let known = view.partition(key)?;
            (known.leader?, known.leader_epoch)
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: TOPIC.into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: partition(key),
                    current_leader_epoch: epoch,
                    // -1 asks for the latest offset.
                    timestamp: -1,
                }],
            }],
            timeout_ms: millis(FETCH_WITHIN),
            ..ListOffsetsRequest::default()
        };
        let mut connection = self.connection(leader).await.ok()?;
        let answer = connection.call(&request, FETCH_WITHIN).await.ok()?;
        let response = answer.decode().ok()?;
        self.connections.insert(leader, connection);
        let told = response.topics.first()?.partitions.first()?;
        if told.error_code.is_error() {
            self.shared.stale.notify_waiters();
            return None;
        }
        u64::try_from(told.offset).ok()
    }

    /// Takes the connection to a node, which the caller puts back after use. A connection that is
    /// known to be closed is replaced, because a request on it would have an unknown outcome
    /// although no node received it.
    async fn connection(&mut self, node: i32) -> Result<Connection, OperationError> {
        let known = self.connections.remove(&node);
        if let Some(mut open) = known
            && open.is_open()
        {
            return Ok(open);
        }
        let address = self.shared.addresses.get(&node).copied();
        let address = address.ok_or(OperationError::NoLeader)?;
        let opened = Connection::open(address, CONNECT_WITHIN).await;
        opened.map_err(OperationError::Call)
    }
}

fn garbled(problem: &str) -> OperationError {
    OperationError::Call(CallError::Garbled(problem.to_owned()))
}

fn sends(key: Key, values: &[Value], base: Option<u64>) -> Action {
    let send = |(value, number)| MicroOp::Send {
        key,
        offset: base.map(|base| Offset(base + number)),
        value,
    };
    let sends = values.iter().copied().zip(0..).map(send);
    Action::MicroOps(Verb::Send, sends.collect())
}

/// A batch of values, as an idempotent producer sends it if there is a stamp.
pub(super) fn batch(
    values: &[Value],
    stamp: Option<ProducerStamp>,
) -> Result<Vec<u8>, OperationError> {
    aged_batch(values, stamp, Duration::ZERO)
}

fn aged_batch(
    values: &[Value],
    stamp: Option<ProducerStamp>,
    age: Duration,
) -> Result<Vec<u8>, OperationError> {
    let mut builder = BatchBuilder::new();
    if let Some(stamp) = stamp {
        builder = builder.producer(stamp);
    }
    for value in values {
        let text = value.0.to_string();
        let record = NewRecord {
            timestamp: clock::wall().saturating_sub(age),
            value: Some(text.as_bytes()),
            ..NewRecord::default()
        };
        let added = builder.append(&record);
        added.map_err(|error| garbled(&error.to_string()))?;
    }
    builder.build().map_err(|error| garbled(&error.to_string()))
}

/// Returns the records from `position` on, and the position after the last complete batch.
pub(super) fn read_records(bytes: &[u8], mut position: u64) -> Result<(Vec<Record>, u64), String> {
    let from = position;
    let mut records = Vec::new();
    for batch in Batches::new(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            // A node may truncate the last batch of an answer.
            Err(error) if error.is_truncation() => break,
            Err(error) => return Err(error.to_string()),
        };
        if !batch.is_crc_valid() {
            return Err(format!("a damaged batch behind offset {position}"));
        }
        let set = batch.records(1 << 20).map_err(|error| error.to_string())?;
        for record in &set {
            let record = record.map_err(|error| error.to_string())?;
            let offset = u64::try_from(record.offset.get()).map_err(|error| error.to_string())?;
            let text = record
                .value
                .and_then(|value| std::str::from_utf8(value).ok());
            let value = text.and_then(|text| text.parse().ok());
            let value = value.ok_or_else(|| format!("offset {offset} holds nobody's value"))?;
            if offset >= from {
                records.push(Record {
                    offset: Offset(offset),
                    value: Value(value),
                });
            }
        }
        let next = u64::try_from(batch.header().next_offset().get());
        position = position.max(next.map_err(|error| error.to_string())?);
    }
    Ok((records, position))
}

fn partition(key: Key) -> i32 {
    i32::try_from(key.0).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_sent_reads_back_from_the_position_on() {
        let bytes = batch(&[Value(5), Value(6), Value(7)], None).unwrap();
        let (records, position) = read_records(&bytes, 1).unwrap();
        let read: Vec<_> = records.iter().map(|r| (r.offset.0, r.value.0)).collect();
        assert_eq!(read, [(1, 6), (2, 7)]);
        assert_eq!(position, 3);
    }

    #[test]
    fn a_damaged_batch_is_told_and_a_cut_one_is_waited_for() {
        let mut bytes = batch(&[Value(5)], None).unwrap();
        assert_eq!(
            read_records(&bytes[..bytes.len() - 1], 0).unwrap(),
            (Vec::new(), 0)
        );
        *bytes.last_mut().unwrap() ^= 1;
        assert!(read_records(&bytes, 0).is_err());
    }
}
