//! Reads records at given offsets and writes single records. Each request follows its partition's
//! leader until the timeout.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ottla_cli_base::patience::may_pass;
use ottla_client::{
    At, Client, ClientError, Isolation, Link, Metadata, RETRY_BACKOFF, Topics, told,
};
use ottla_storage::batch::{BatchBuilder, Batches, Compression, CompressionLevels, NewRecord};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla_wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_wire::records::Records;
use tokio::time::{Instant, sleep};

use crate::topic::how_to_restore;

/// A broker sends the first batch even if it is larger.
const FETCH_BYTES: i32 = 64 << 10;
const FETCH_WAIT_MS: i32 = 500;
/// These limit the memory of a read, which may run inside a node. A read takes no further batch
/// after `READ_BYTES`.
const READ_BYTES: usize = 4 << 20;
const UNPACKED_BYTES_MAX: usize = 129 << 20;
const HEADERS_MAX: usize = 1 << 20;
const RECORDS_AHEAD: usize = 100;

/// A topic and one of its partitions.
pub(crate) type Place = (String, i32);

pub(crate) struct Record {
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Records with their offsets, and the offset at which the next read continues.
type Page = (BTreeMap<i64, Record>, i64);

pub(crate) struct Logs {
    pub(crate) client: Client,
    known: Metadata,
    /// The records after the one that was last looked up. They are cached because adjacent records
    /// are often wanted together.
    ahead: (Place, BTreeMap<i64, Record>),
}

fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    match error.downcast_ref()? {
        ClientError::Refused { code, .. } | ClientError::Told { code, .. } => Some(*code),
        _ => None,
    }
}

pub(crate) fn is_denial(error: &anyhow::Error) -> bool {
    code_of(error) == Some(ErrorCode::TopicAuthorizationFailed)
}

/// Whether a write has failed because of its record, so that the next record may succeed.
pub(crate) fn is_about_the_record(error: &anyhow::Error) -> bool {
    let codes = [
        ErrorCode::MessageTooLarge,
        ErrorCode::RecordListTooLarge,
        ErrorCode::InvalidRecord,
        ErrorCode::CorruptMessage,
    ];
    !error.is::<ClientError>() || code_of(error).is_some_and(|code| codes.contains(&code))
}

impl Logs {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            known: Metadata::default(),
            ahead: Default::default(),
        }
    }

    async fn look_up(&mut self, topic: &str) -> Result<()> {
        if !self.known.topics.contains_key(topic) {
            let names = &[topic.to_owned()];
            let found = self
                .client
                .metadata(Topics::Named {
                    names,
                    may_create: false,
                })
                .await?;
            self.known.topics.extend(found.topics);
        }
        Ok(())
    }

    pub(crate) async fn partition_count(&mut self, topic: &str) -> Result<i32> {
        self.look_up(topic).await?;
        if self.known.existing(topic).is_err()
            && let Some(advice) = how_to_restore(&mut self.client, topic).await
        {
            bail!(advice);
        }
        Ok(self
            .known
            .existing(topic)?
            .partitions
            .len()
            .max(1)
            .try_into()?)
    }

    /// The offsets that each partition of a topic has now.
    pub(crate) async fn ranges(&mut self, topic: &str) -> Result<Vec<(Place, Range<i64>)>> {
        let places: Vec<_> = (0..self.partition_count(topic).await?)
            .map(|index| (topic.to_owned(), index))
            .collect();
        let level = Isolation::ReadUncommitted;
        let starts = self
            .client
            .all_offsets(&places, At::Earliest, level)
            .await?;
        let ends = self.client.all_offsets(&places, At::Latest, level).await?;
        let ranges = places.into_iter().map(|place| {
            let range = (*starts.get(&place)?)?..(*ends.get(&place)?)?;
            Some((place, range))
        });
        ranges
            .collect::<Option<_>>()
            .with_context(|| format!("a leader of {topic} did not report its offsets; try again"))
    }

    async fn leader(&mut self, place: &Place) -> Result<(Arc<Link>, Uuid)> {
        let (topic, index) = place;
        self.look_up(topic).await?;
        let topic = self.known.existing(topic)?;
        let leader = topic.partitions.get(index).and_then(|it| it.leader);
        let leader = leader.ok_or_else(|| ClientError::Told {
            code: ErrorCode::LeaderNotAvailable,
            message: "the partition has no leader".to_owned(),
        })?;
        Ok((self.client.broker(leader)?, topic.id))
    }

    async fn at_leader<T>(
        &mut self,
        place: &Place,
        call: impl AsyncFn(&Link, Uuid) -> Result<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + self.client.timeout();
        loop {
            let outcome = match self.leader(place).await {
                Ok((link, id)) => call(&link, id).await,
                Err(error) => Err(error),
            };
            if !outcome.as_ref().is_err_and(may_pass) || Instant::now() >= deadline {
                return outcome.with_context(|| format!("{}-{}", place.0, place.1));
            }
            self.known.topics.remove(&place.0);
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Reads up to `count` records from the start of a range.
    pub(crate) async fn read(
        &mut self,
        place: &Place,
        range: Range<i64>,
        count: usize,
    ) -> Result<Page> {
        let call = async |link: &Link, topic_id| {
            let partitions = vec![FetchPartition {
                partition: place.1,
                fetch_offset: range.start,
                partition_max_bytes: FETCH_BYTES,
                ..FetchPartition::default()
            }];
            let request = FetchRequest {
                max_wait_ms: FETCH_WAIT_MS,
                min_bytes: 1,
                max_bytes: FETCH_BYTES,
                topics: vec![FetchTopic {
                    topic: place.0.clone().into(),
                    topic_id,
                    partitions,
                }],
                ..FetchRequest::default()
            };
            let answer = link.call(&request).await?;
            let response = answer.decode()?;
            told(response.error_code, None)?;
            // A broker leaves the partition out while the client is over its quota.
            if let Some(found) = response
                .responses
                .first()
                .and_then(|it| it.partitions.first())
            {
                told(found.error_code, None)?;
                let bytes = found.records.as_ref().and_then(Records::as_slice);
                let page = decode(bytes.unwrap_or_default(), &range, count)?;
                if page.1 > range.start {
                    return Ok(page);
                }
                if found.high_watermark == range.start {
                    told(ErrorCode::OffsetOutOfRange, None)?;
                }
            }
            let message = format!(
                "the leader did not return offset {} in time; it may still be reading from the object store",
                range.start
            );
            bail!(ClientError::Told {
                code: ErrorCode::RequestTimedOut,
                message
            })
        };
        self.at_leader(place, call).await
    }

    /// Returns `None` if the partition does not have the record.
    pub(crate) async fn record_at(&mut self, place: &Place, offset: i64) -> Result<Option<Record>> {
        if place.1 >= self.partition_count(&place.0).await? {
            return Ok(None);
        }
        if self.ahead.0 != *place || !self.ahead.1.contains_key(&offset) {
            match self.read(place, offset..i64::MAX, RECORDS_AHEAD).await {
                Err(error) if code_of(&error) == Some(ErrorCode::OffsetOutOfRange) => {
                    return Ok(None);
                }
                page => self.ahead = (place.clone(), page?.0),
            }
        }
        Ok(self.ahead.1.remove(&offset))
    }

    /// Appends a record with the current timestamp, because retention would soon delete a record
    /// with its original one.
    pub(crate) async fn write(&mut self, place: &Place, record: &Record) -> Result<()> {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|(key, value)| (&key[..], value.as_deref()))
            .collect();
        let mut builder = BatchBuilder::new();
        builder.append(&NewRecord {
            timestamp: clock::wall(),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        })?;
        match self.produce(place, builder.clone().build()?.into()).await {
            // The original producer must have compressed the record to make it fit.
            Err(error) if code_of(&error) == Some(ErrorCode::MessageTooLarge) => {
                let builder = builder.compression(Compression::Zstd, CompressionLevels::default());
                self.produce(place, builder.build()?.into()).await
            }
            outcome => outcome,
        }
    }

    async fn produce(&mut self, place: &Place, batch: Bytes) -> Result<()> {
        let timeout_ms = self.client.timeout_ms();
        let call = async |link: &Link, topic_id| {
            let partition_data = vec![PartitionProduceData {
                index: place.1,
                records: Some(Records::Shared(batch.clone())),
            }];
            let topic_data = vec![TopicProduceData {
                name: place.0.clone().into(),
                topic_id,
                partition_data,
            }];
            let answer = link
                .call(&ProduceRequest {
                    transactional_id: None,
                    acks: -1,
                    timeout_ms,
                    topic_data,
                })
                .await?;
            let response = answer.decode()?;
            let found = response
                .responses
                .first()
                .and_then(|it| it.partition_responses.first());
            let found = found.context("the leader's answer leaves the partition out")?;
            let detail = found
                .record_errors
                .first()
                .and_then(|it| it.batch_index_error_message.as_deref());
            Ok(told(
                found.error_code,
                detail.or(found.error_message.as_deref()),
            )?)
        };
        self.at_leader(place, call).await
    }
}

fn decode(bytes: &[u8], range: &Range<i64>, count: usize) -> Result<Page> {
    let mut records = BTreeMap::new();
    let mut next = range.start;
    let mut size = 0;
    let mut header_count = 0;
    for batch in Batches::new(bytes) {
        let batch = match batch {
            _ if size >= READ_BYTES => break,
            Err(error) if error.is_truncation() => break,
            batch => batch?,
        };
        ensure!(
            batch.is_crc_valid(),
            "the batch at offset {next} is damaged: its checksum is wrong"
        );
        let set = batch.records(UNPACKED_BYTES_MAX)?;
        size += set.body().len();
        for record in set
            .iter()
            .filter(|_| !batch.header().attributes().is_control())
        {
            let record = record?;
            let offset = record.offset.get();
            if !range.contains(&offset) {
                continue;
            }
            header_count += record.headers.count() as usize;
            if records.len() == count || header_count > HEADERS_MAX {
                ensure!(
                    !records.is_empty(),
                    "the record at offset {offset} has more than {HEADERS_MAX} headers"
                );
                return Ok((records, offset));
            }
            let headers = record
                .headers
                .into_iter()
                .map(|it| (it.key.to_vec(), it.value.map(Vec::from)));
            let key = record.key.map(Vec::from);
            let value = record.value.map(Vec::from);
            records.insert(
                offset,
                Record {
                    timestamp_ms: record.timestamp.as_millis(),
                    key,
                    value,
                    headers: headers.collect(),
                },
            );
        }
        next = batch.header().next_offset().get().clamp(next, range.end);
    }
    Ok((records, next))
}
