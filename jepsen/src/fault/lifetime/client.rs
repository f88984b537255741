//! A blocking Kafka client that sends each request once. The `kafka-protocol` crate encodes its
//! requests and records.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::iter;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    FetchRequest, FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::Request;
use kafka_protocol::records::{
    self, Compression, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use uuid::Uuid;

use super::Deadline;
use super::ledger::{Log, Record, Rule};
use super::topics::{self, OF_TIMERS, TIMERS, Topic};
use crate::frames::{self, text};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// The header that holds a record's id, because a tombstone has no value.
const ID: &str = "id";

/// A user and a password.
pub(super) type Login = (&'static str, &'static str);

/// The transactional id, the producer id and the epoch of a transaction.
pub(super) type Producer = (&'static str, i64, i16);

#[derive(Clone, Copy, Debug)]
pub(super) enum Coordinator {
    Group = 0,
    Transaction = 1,
}

/// A consumer cannot get past this offset, because a transaction that begins there is open.
#[derive(Debug, thiserror::Error)]
#[error("the transaction at offset {0} is still open")]
pub(super) struct OpenTransaction(pub(super) i64);

#[derive(Debug)]
pub(super) struct Client {
    addresses: BTreeMap<i32, SocketAddr>,
    login: Option<Login>,
    connections: BTreeMap<i32, TcpStream>,
    topics: BTreeMap<Topic, MetadataResponseTopic>,
    rotation: usize,
}

impl Client {
    pub(super) fn new(addresses: BTreeMap<i32, SocketAddr>, login: Option<Login>) -> Self {
        Self {
            addresses,
            login,
            connections: BTreeMap::new(),
            topics: BTreeMap::new(),
            rotation: 0,
        }
    }

    pub(super) fn call<R: Request>(
        &mut self,
        node: i32,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let answer = self
            .call_raw(node, &frames::encode(request, version, 0)?)
            .with_context(|| format!("node {node} does not answer API {}", R::KEY))?;
        frames::decode::<R>(version, 0, answer)
    }

    pub(super) fn call_raw(&mut self, node: i32, frame: &[u8]) -> Result<Bytes> {
        let mut stream = self
            .connections
            .remove(&node)
            .map_or_else(|| self.connect(node), Ok)?;
        let response = exchange_raw(&mut stream, frame)?;
        self.connections.insert(node, stream);
        Ok(response)
    }

    pub(super) fn connect(&self, node: i32) -> Result<TcpStream> {
        let address = self.addresses.get(&node).context("there is no leader")?;
        let mut stream = TcpStream::connect_timeout(address, ANSWER_WITHIN)
            .with_context(|| format!("cannot connect to node {node}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        if let Some((user, password)) = self.login {
            let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
            accepted(exchange(&mut stream, 1, &handshake)?.error_code)?;
            let login = SaslAuthenticateRequest::default()
                .with_auth_bytes(format!("\0{user}\0{password}").into());
            accepted(exchange(&mut stream, 2, &login)?.error_code)?;
        }
        Ok(stream)
    }

    pub(super) fn next_node(&mut self) -> i32 {
        self.rotation += 1;
        self.addresses
            .keys()
            .cycle()
            .nth(self.rotation % self.addresses.len())
            .copied()
            .unwrap_or(-1)
    }

    /// Asks the next node for the metadata, and returns the ids of the ordinary topics.
    pub(super) fn refresh(&mut self) -> Result<BTreeMap<Topic, Uuid>> {
        let node = self.next_node();
        let all = self
            .call(node, 12, &MetadataRequest::default().with_topics(None))?
            .topics;
        let find = |name: &str| topics::names().chain(OF_TIMERS).find(|it| *it == name);
        self.topics = all
            .into_iter()
            .filter_map(|one| Some((find(one.name.as_ref()?)?, one)))
            .collect();
        Ok(self
            .topics
            .iter()
            .filter(|(name, _)| !OF_TIMERS.contains(name))
            .map(|(name, one)| (*name, one.topic_id))
            .collect())
    }

    /// Does some work with a partition's leader. After a failure, the next call looks the leader up
    /// again.
    pub(super) fn with_leader<T>(
        &mut self,
        topic: Topic,
        partition: i32,
        work: impl FnOnce(&mut Self, i32) -> Result<T>,
    ) -> Result<T> {
        if !self.topics.contains_key(topic) {
            self.refresh()?;
        }
        let mut partitions = self
            .topics
            .get(topic)
            .into_iter()
            .flat_map(|one| &one.partitions);
        let leader = partitions
            .find(|one| one.partition_index == partition)
            .map_or(-1, |one| one.leader_id.0);
        work(self, leader)
            .inspect_err(|_| drop(self.topics.remove(topic)))
            .with_context(|| format!("{topic}-{partition}"))
    }

    pub(super) fn coordinator(&mut self, kind: Coordinator, key: &str) -> Result<i32> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(kind as i8)
            .with_key(text(key));
        let node = self.next_node();
        let response = self.call(node, 3, &request)?;
        accepted(response.error_code)?;
        Ok(response.node_id.0)
    }

    /// Writes with `acks=all`, and returns the offset of the first record. The topic's id keeps a
    /// late request out of a new topic of the same name.
    pub(super) fn produce(
        &mut self,
        node: i32,
        topic: Topic,
        id: Uuid,
        partition: i32,
        records: &[Record],
        producer: Option<Producer>,
    ) -> Result<i64> {
        let batch = batch(topic, records, producer, None)?;
        self.send(node, id, partition, batch, producer)
    }

    /// Writes a timer, or its cancellation if the record is a tombstone.
    pub(super) fn schedule(
        &mut self,
        node: i32,
        partition: i32,
        record: Record,
        due_ms: i64,
    ) -> Result<()> {
        let topic = self.topics.get(TIMERS).context("it does not exist")?;
        let batch = batch(TIMERS, &[record], None, Some(due_ms))?;
        self.send(node, topic.topic_id, partition, batch, None)
            .map(drop)
    }

    fn send(
        &mut self,
        node: i32,
        id: Uuid,
        partition: i32,
        batch: Bytes,
        producer: Option<Producer>,
    ) -> Result<i64> {
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch));
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(1500)
            .with_transactional_id(producer.map(|(name, ..)| text(name).into()))
            .with_topic_data(vec![
                TopicProduceData::default()
                    .with_topic_id(id)
                    .with_partition_data(vec![data]),
            ]);
        let answer = only(only(self.call(node, 13, &request)?.responses)?.partition_responses)?;
        accepted(answer.error_code)?;
        Ok(answer.base_offset)
    }

    pub(super) fn fetch(
        &mut self,
        node: i32,
        topic: Topic,
        partition: i32,
        offset: i64,
    ) -> Result<PartitionData> {
        let wanted = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(8 << 20);
        let request = FetchRequest::default()
            .with_isolation_level(1)
            .with_min_bytes(1)
            .with_max_wait_ms(50)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic(text(topic).into())
                    .with_partitions(vec![wanted]),
            ]);
        only(only(self.call(node, 12, &request)?.responses)?.partitions)
    }

    pub(super) fn high_watermark(&mut self, topic: Topic, partition: i32) -> Result<i64> {
        self.with_leader(topic, partition, |client, node| {
            client.offset_at(node, topic, partition, LATEST)
        })
    }

    pub(super) fn log_start(&mut self, topic: Topic, partition: i32) -> Result<i64> {
        self.with_leader(topic, partition, |client, node| {
            client.offset_at(node, topic, partition, EARLIEST)
        })
    }

    fn offset_at(
        &mut self,
        node: i32,
        topic: Topic,
        partition: i32,
        timestamp: i64,
    ) -> Result<i64> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(timestamp);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![
                ListOffsetsTopic::default()
                    .with_name(text(topic).into())
                    .with_partitions(vec![wanted]),
            ]);
        let answer = only(only(self.call(node, 7, &request)?.topics)?.partitions)?;
        accepted(answer.error_code)?;
        Ok(answer.offset)
    }

    /// Reads a partition with `read_committed`, from its start up to at least `end`.
    pub(super) fn read(&mut self, topic: Topic, partition: i32, end: i64) -> Result<Log> {
        self.with_leader(topic, partition, |client, node| {
            let start = client.offset_at(node, topic, partition, EARLIEST)?;
            let mut log = Log {
                topic,
                partition,
                offsets: start..start,
                records: Vec::new(),
            };
            let mut deadline = Deadline::after(2);
            while log.offsets.end < end {
                let position = log.offsets.end;
                let data = client.fetch(node, topic, partition, position)?;
                accepted(data.error_code).with_context(|| format!("offset {position}"))?;
                if data.last_stable_offset < end.min(data.high_watermark) {
                    bail!(OpenTransaction(data.last_stable_offset));
                }
                append(&mut log, data)?;
                if log.offsets.end > position {
                    deadline = Deadline::after(2);
                }
                ensure!(
                    !deadline.has_passed(),
                    "a consumer gets nothing at offset {position} of {end}"
                );
            }
            Ok(log)
        })
    }
}

fn exchange<R: Request>(stream: &mut TcpStream, version: i16, request: &R) -> Result<R::Response> {
    let answer = exchange_raw(stream, &frames::encode(request, version, 0)?)?;
    frames::decode::<R>(version, 0, answer)
}

fn exchange_raw(stream: &mut TcpStream, frame: &[u8]) -> Result<Bytes> {
    stream.write_all(frame)?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut answer = Vec::new();
    stream
        .take(u32::from_be_bytes(size).into())
        .read_to_end(&mut answer)?;
    Ok(answer.into())
}

pub(super) fn accepted(code: i16) -> Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(error.into()))
}

pub(super) fn only<T>(parts: Vec<T>) -> Result<T> {
    parts.into_iter().next().context("the answer is empty")
}

fn value(record: Record) -> Option<Bytes> {
    (!record.is_tombstone).then(|| format!("the value of record {}", record.id).into())
}

fn batch(
    topic: Topic,
    all: &[Record],
    producer: Option<Producer>,
    due_ms: Option<i64>,
) -> Result<Bytes> {
    let age = if topics::has_old_records(topic) {
        topics::OLD_AGE_MS
    } else {
        0
    };
    let (_, producer_id, producer_epoch) = producer.unwrap_or(("", -1, -1));
    let encoded = all.iter().zip(0..).map(|(record, index)| records::Record {
        transactional: producer.is_some(),
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id,
        producer_epoch,
        timestamp_type: TimestampType::Creation,
        offset: i64::from(index),
        sequence: index - i32::from(producer.is_none()),
        timestamp: ottla::clock::wall().as_millis() - age,
        key: Some(record.key.to_string().into()),
        value: value(*record),
        headers: iter::once((ID, record.id.to_string()))
            .chain(due_ms.map(|ms| ("deliver-at", ms.to_string())))
            .map(|(name, value)| (text(name), Some(value.into())))
            .collect(),
    });
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    RecordBatchEncoder::encode(&mut bytes, &encoded.collect::<Vec<_>>(), &options)?;
    Ok(bytes.freeze())
}

pub(super) fn parse(found: &records::Record) -> Result<Record> {
    let number = |bytes: &Bytes| std::str::from_utf8(bytes).ok()?.parse::<u64>().ok();
    let read = || {
        let id = number(found.headers.get(&text(ID))?.as_ref()?)?
            .try_into()
            .ok()?;
        Some(Record {
            id,
            key: number(found.key.as_ref()?)?,
            is_tombstone: found.value.is_none(),
        })
    };
    read()
        .filter(|record| value(*record) == found.value)
        .ok_or_else(|| {
            Rule::RecordChanged
                .broken(format!("nobody has written {found:?}"))
                .into()
        })
}

/// Adds the committed records of a fetch. As in Kafka's consumers, the broker's list decides which
/// transactions are aborted.
fn append(log: &mut Log, data: PartitionData) -> Result<()> {
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    let mut bytes = data.records.unwrap_or_default();
    let mut aborting = BTreeSet::new();
    // Compaction may have removed the last records of a batch, so its end comes from the header.
    while let Some(header) = bytes.get(..27) {
        let last = i64::from_be_bytes(header[..8].try_into()?)
            + i64::from(i32::from_be_bytes(header[23..].try_into()?));
        aborting.extend(
            aborted
                .extract_if(.., |one| one.first_offset <= last)
                .map(|one| one.producer_id.0),
        );
        for record in RecordBatchDecoder::decode(&mut bytes)
            .map_err(|error| Rule::RecordChanged.broken(error))?
            .records
        {
            if record.control {
                let is_abort = record.key.as_deref() == Some(&[0; 4]);
                aborting.retain(|id| !is_abort || *id != record.producer_id);
            } else if record.offset >= log.offsets.end && !aborting.contains(&record.producer_id) {
                log.records.push((record.offset, parse(&record)?));
            }
        }
        log.offsets.end = log.offsets.end.max(last + 1);
    }
    Ok(())
}
