//! A client thread as the history sees it: a series of processes, each of which is a
//! `read_committed` consumer with positions.
//!
//! - An operation of unknown outcome ends its process.
//! - A position moves only when the operation that read up to it is recorded as ok.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};
use tokio::time::{Instant, sleep};

use super::client::{
    Call, Client, PAUSE_MAX, RequestError, Target, first_error, key_of, leader, millis, partition,
};
use super::{Run, Thread, records};
use crate::history::{Action, Key, Kind, MicroOp, Note, Offset, Record, Verb};
use crate::transactions::Look;

/// How long a node may hold a fetch, and the bytes of one partition in its answer.
const FETCH_HELD: Duration = Duration::from_millis(10);
const PARTITION_BYTES: i32 = 32 << 10;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
/// The timestamp with which `ListOffsets` asks for the end of a log.
const LATEST: i64 = -1;

/// The next offset to read of each key.
pub(super) type Positions = BTreeMap<Key, u64>;
/// The records of a poll; keys without any are left out.
pub(super) type Polled = Vec<(Key, Vec<Record>)>;

/// The current process of a client thread.
#[derive(Debug)]
pub(super) struct Process {
    client: Client,
    number: u64,
    stride: u64,
    pub(super) positions: Positions,
}

impl Process {
    pub(super) fn new(run: &Rc<dyn Run>, thread: Thread) -> Self {
        Self {
            client: Client::new(run),
            number: thread.number,
            stride: thread.count,
            positions: Positions::new(),
        }
    }

    pub(super) fn run(&self) -> &dyn Run {
        &*self.client.run
    }

    /// Records the start of an operation.
    pub(super) fn invoke(&self, action: Action) {
        self.run()
            .record(self.number, Kind::Invoke, action, Vec::new());
    }

    /// Records the end of an operation. If that ends the process, the next process continues at the
    /// same positions.
    pub(super) fn complete(&mut self, action: Action, kind: Kind, notes: Vec<Note>) {
        self.run().record(self.number, kind, action, notes);
        if kind == Kind::Info {
            self.number += self.stride;
            self.state(Action::Assign(self.positions.keys().copied().collect()));
        }
    }

    /// Records an operation that takes no time and cannot fail.
    pub(super) fn state(&self, action: Action) {
        self.invoke(action.clone());
        self.run().record(self.number, Kind::Ok, action, Vec::new());
    }

    /// Reads these keys from now on. All keys are unassigned first, because the checker assumes
    /// that a key that stays assigned keeps its position.
    pub(super) fn assign(&mut self, positions: Positions) {
        if !self.positions.is_empty() {
            self.state(Action::Assign(Vec::new()));
        }
        if !positions.is_empty() {
            self.state(Action::Assign(positions.keys().copied().collect()));
        }
        self.positions = positions;
    }

    /// Polls the assigned keys that `key`'s leader leads, as an operation of its own.
    pub(super) async fn poll(&mut self, key: Key) -> Option<Polled> {
        let action = |polled| Action::MicroOps(Verb::Poll, vec![MicroOp::Poll(polled)]);
        self.invoke(action(None));
        let mut positions = self.positions.clone();
        let polled = self.fetch(key, &mut positions).await;
        if polled.is_ok() {
            self.positions = positions;
        }
        let (kind, notes) = ending(&polled);
        self.complete(action(polled.clone().ok()), kind, notes);
        polled.ok()
    }

    /// Polls as a part of a larger operation, and advances that operation's `positions`.
    pub(super) async fn fetch(
        &mut self,
        key: Key,
        positions: &mut Positions,
    ) -> Result<Polled, RequestError> {
        let (node, _) = leader(self.run(), key)?;
        let led = positions.iter().filter_map(|(key, position)| {
            let (_, epoch) = self
                .run()
                .leader(*key)
                .filter(|(leader, _)| *leader == node)?;
            let partition = FetchPartition::default()
                .with_partition(partition(*key))
                .with_current_leader_epoch(epoch)
                .with_fetch_offset(position.cast_signed())
                .with_partition_max_bytes(PARTITION_BYTES);
            Some(partition)
        });
        let topic = FetchTopic::default()
            .with_topic(self.client.topic())
            .with_partitions(led.collect());
        let request = FetchRequest::default()
            .with_isolation_level(READ_COMMITTED)
            .with_max_wait_ms(millis(FETCH_HELD))
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let call = Call::new(Target::Leader(key), 12, request, |told| {
            match told.error_code {
                0 => first_error(
                    told.responses
                        .first()?
                        .partitions
                        .iter()
                        .map(|one| one.error_code),
                ),
                code => Some(code),
            }
        });
        let told = self.client.ask(&call).await?;
        let mut polled = Polled::new();
        for told in told.responses.iter().flat_map(|topic| &topic.partitions) {
            let key = key_of(told.partition_index);
            let position = positions.entry(key).or_default();
            let aborted = told.aborted_transactions.iter().flatten();
            let aborted = aborted
                .map(|one| (one.first_offset, one.producer_id.0))
                .collect();
            match records::committed(
                told.records.as_deref().unwrap_or_default(),
                aborted,
                *position,
            ) {
                Ok((records, next)) => {
                    *position = next;
                    polled.extend((!records.is_empty()).then_some((key, records)));
                }
                Err(error) => self
                    .run()
                    .problem(format!("node {node}, key {}: {error}", key.0)),
            }
        }
        Ok(polled)
    }

    /// Asks for the high watermark and the last stable offset of a key, as an operation.
    pub(super) async fn look(&mut self, key: Key) -> Option<Look> {
        self.invoke(Look::action(None));
        let look = async {
            let (_, epoch) = leader(self.run(), key)?;
            Ok(Look {
                key,
                epoch: epoch.unsigned_abs().into(),
                end: self.latest(key, epoch, READ_UNCOMMITTED).await?,
                stable: self.latest(key, epoch, READ_COMMITTED).await?,
            })
        };
        let look = look.await;
        let (kind, notes) = ending(&look);
        self.complete(Look::action(look.clone().ok()), kind, notes);
        look.ok()
    }

    async fn latest(
        &mut self,
        key: Key,
        epoch: i32,
        isolation_level: i8,
    ) -> Result<Offset, RequestError> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(partition(key))
            .with_current_leader_epoch(epoch)
            .with_timestamp(LATEST);
        let topic = ListOffsetsTopic::default()
            .with_name(self.client.topic())
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_isolation_level(isolation_level)
            .with_topics(vec![topic]);
        let call = Call::new(Target::Leader(key), 7, request, |told| {
            let told = told.topics.first()?.partitions.first()?;
            (told.error_code != 0 || told.offset >= 0).then_some(told.error_code)
        });
        let told = self.client.ask(&call).await?;
        Ok(Offset(told.topics[0].partitions[0].offset.cast_unsigned()))
    }

    /// Waits until no transaction is open on these keys, querying each key at least once. Returns
    /// the last stable offsets that it received. A hanging transaction is left for the checker to
    /// find.
    pub(super) async fn await_settled(&mut self, keys: &[Key], until: Instant) -> Positions {
        let mut ends = Positions::new();
        for &key in keys {
            loop {
                let look = self.look(key).await;
                ends.extend(look.map(|look| (key, look.stable.0)));
                if look.is_some_and(Look::is_settled) || Instant::now() >= until {
                    break;
                }
                sleep(PAUSE_MAX).await;
            }
        }
        ends
    }

    /// Waits for all transactions to end, and reads every key from its beginning. Called once all
    /// writes have stopped.
    pub(super) async fn read_everything(&mut self, keys: &[Key], within: Duration) {
        let ends = self.await_settled(keys, Instant::now() + within).await;
        let until = Instant::now() + within;
        self.assign(keys.iter().map(|key| (*key, 0)).collect());
        for (key, end) in ends {
            while self
                .positions
                .get(&key)
                .is_some_and(|position| *position < end)
            {
                if Instant::now() >= until {
                    self.run()
                        .problem("not everything could be read after the faults".to_owned());
                    return;
                }
                if self.poll(key).await.is_none() {
                    sleep(PAUSE_MAX).await;
                }
            }
        }
    }
}

/// The outcome of an operation that only reads.
fn ending<T>(result: &Result<T, RequestError>) -> (Kind, Vec<Note>) {
    match result {
        Ok(_) => (Kind::Ok, Vec::new()),
        Err(error) => (Kind::Fail, vec![error.note()]),
    }
}
