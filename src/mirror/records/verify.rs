//! The broker's part of `ottla mirror verify`. It reads both clusters as a `read_committed`
//! consumer does.
//!
//! The command asks for one piece of a partition at a time, so a verification of any size holds
//! little memory here.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash as _, Hasher as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_broker::apply::topic_config;
use ottla_client::mirror::{Compared, Holder, Receipt};
use ottla_client::{At, Client, ClientError, Isolation, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_storage::batch::{Batches, EndTxnMarker};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla_wire::records::Records;
use siphasher::sip::SipHasher13;
use tokio::time::Instant;

use crate::complete::Gaps;
use crate::create::receipt;
use crate::failover::fork;
use crate::local::{Local, find, topics_of};
use crate::partition::{TopicPartition, offset, promoted_end};
use crate::source::explained;
use crate::status::Scope;
use crate::sync::Syncer;

const FETCH_BYTES: i32 = 1 << 20;
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
/// A piece ends after this time, or once this many records are held in memory.
const PIECE_DURATION_MAX: Duration = Duration::from_secs(5);
const RECORDS_MAX: usize = 50_000;

/// Runs one sync, and reports the gaps that waiting will not close.
pub(crate) async fn sync(local: &Local, name: &str) -> Result<Receipt> {
    let mut sync = Syncer::new(local, name, find(&local.image(), name)?)?;
    let round = sync.round(&mut BTreeMap::new()).await;
    sync.status
        .problems
        .extend(round.err().map(|error| format!("{error:#}")));
    let topics =
        local
            .gather(Some(name), Scope::Broker)
            .await?
            .topics(&local.image(), name, &sync.status);
    Ok(Receipt {
        missing: Gaps::of(&topics, &sync.status).lasting,
        ..receipt(Vec::new(), sync.status)
    })
}

/// Compares the next piece of a partition, beginning at `from` or at the later of the two starts.
pub(crate) async fn records(
    local: &Local,
    name: &str,
    topic: &str,
    partition: i32,
    from: i64,
) -> Result<Receipt> {
    const HERE: &str = "cannot read the copy";
    let image = local.image();
    let began = Instant::now();
    let key = TopicPartition::from_wire(topic, partition)
        .with_context(|| format!("{partition} is not a valid partition"))?;
    let (topic, state) = topics_of(&image, name)
        .remove(topic)
        .with_context(|| format!("the mirror {name} has no topic {topic}"))?;
    let mut source = local
        .shared_source
        .connect(&local.broker, find(&image, name)?)
        .await?;
    let mut own = local.client();
    let is_compacted = topic_config(local.broker.here(), &image, topic.id())
        .cleanup
        .compact;
    let limit = match state.promotion() {
        Some(promotion) => promoted_end(&promotion.end_offsets, key.index)?,
        None => Offset::MAX,
    }
    .get();
    let keys = std::slice::from_ref(&key);
    let starts = [
        fork::offsets(&mut own, keys, At::Earliest)
            .await
            .context(HERE)?,
        fork::offsets(&mut source.client, keys, At::Earliest)
            .await
            .map_err(explained)?,
    ];
    let mut compared = Compared {
        next: starts
            .iter()
            .flat_map(BTreeMap::values)
            .map(|it| it.get())
            .fold(from, i64::max),
        source_end: limit,
        ..Compared::default()
    };
    loop {
        let from = compared.next;
        let position = offset(from)?;
        let (here, there) = tokio::join!(
            fetch(&mut own, &key, position, Isolation::ReadCommitted),
            fetch(&mut source.client, &key, position, Isolation::ReadCommitted)
        );
        let Some((here, there)) = here.context(HERE)?.zip(there.map_err(explained)?) else {
            // Retention has deleted the offset, or one log ends before the other starts.
            compared.is_at_end = true;
            break;
        };
        let end = here.stable_end.min(there.stable_end).min(limit);
        compared.source_end = there.stable_end.min(limit);
        let (here, there) =
            tokio::task::spawn_blocking(move || (here.digest(from), there.digest(from))).await?;
        let (here, own_next) = here.context(HERE)?;
        let (there, source_next) = there.context("cannot read the source")?;
        compared.next = own_next.min(source_next).min(limit).max(from);
        compare(&here, &there, is_compacted, &mut compared);
        compared.is_at_end = compared.next >= end || compared.next == from;
        if compared.is_at_end
            || compared.keyed.len() >= RECORDS_MAX
            || began.elapsed() >= PIECE_DURATION_MAX
        {
            break;
        }
    }
    if state.promotion().is_some() {
        // After a promotion, later records in either cluster may have replaced any of these by
        // compaction.
        compared.keyed.clear();
    }
    Ok(Receipt {
        compared: Some(compared),
        ..Receipt::default()
    })
}

#[derive(PartialEq, Eq)]
struct Digest {
    key: u64,
    whole: u64,
    is_tombstone: bool,
}

/// The records that a consumer gets, by offset.
type Digests = BTreeMap<i64, Digest>;

fn compare(here: &Digests, there: &Digests, is_compacted: bool, compared: &mut Compared) {
    let both: BTreeMap<_, _> = here
        .range(..compared.next)
        .chain(there.range(..compared.next))
        .collect_tree();
    for (offset, record) in both {
        let own = here.get(offset);
        let other = there.get(offset);
        let holder = match (own, other) {
            (None, _) => Holder::Source,
            (_, None) => Holder::Copy,
            _ => Holder::Both,
        };
        if own == other {
            compared.equal += 1;
        } else if holder == Holder::Both || !is_compacted {
            compared.different += 1;
            compared.first_difference.get_or_insert(*offset);
        }
        if is_compacted {
            compared
                .keyed
                .push((*offset, record.key, holder, record.is_tombstone));
        }
    }
}

pub(crate) struct Fetched {
    pub(crate) bytes: Vec<u8>,
    /// The producer and the first offset of each aborted transaction.
    aborted: BTreeSet<(i64, i64)>,
    pub(crate) stable_end: i64,
}

impl Fetched {
    /// The records from an offset on, and the offset after the last batch that was read.
    fn digest(mut self, from: i64) -> Result<(Digests, i64)> {
        let mut digests = Digests::new();
        let mut next = from;
        for batch in Batches::new(&self.bytes) {
            let batch = match batch {
                Err(error) if error.is_truncation() => break,
                batch => batch?,
            };
            let header = batch.header();
            let base = header.base_offset();
            ensure!(
                batch.is_crc_valid(),
                "the batch at offset {base} has a wrong checksum"
            );
            next = header.next_offset().get();
            let producer = header
                .producer_id()
                .filter(|_| header.attributes().is_transactional());
            let aborted = producer.and_then(|id| {
                self.aborted
                    .range((id.get(), i64::MIN)..(id.get(), next))
                    .next()
                    .copied()
            });
            for record in &batch.records(DECOMPRESSED_BYTES_MAX)? {
                let record = record?;
                if header.attributes().is_control() {
                    if let Some(ended) = aborted.filter(|_| {
                        EndTxnMarker::decode(record.key, record.value)
                            .is_some_and(|it| !it.is_commit)
                    }) {
                        self.aborted.remove(&ended);
                    }
                } else if aborted.is_none() && record.offset.get() >= from {
                    if digests.len() >= RECORDS_MAX {
                        return Ok((digests, record.offset.get()));
                    }
                    let mut hasher = SipHasher13::new();
                    record.key.hash(&mut hasher);
                    let key = hasher.finish();
                    (record.value, record.timestamp.as_millis()).hash(&mut hasher);
                    for it in record.headers {
                        (it.key, it.value).hash(&mut hasher);
                    }
                    digests.insert(
                        record.offset.get(),
                        Digest {
                            key,
                            whole: hasher.finish(),
                            is_tombstone: record.value.is_none(),
                        },
                    );
                }
            }
        }
        Ok((digests, next))
    }
}

/// `None` if the offset is outside the log.
pub(crate) async fn fetch(
    client: &mut Client,
    key: &TopicPartition,
    from: Offset,
    isolation: Isolation,
) -> Result<Option<Fetched>, ClientError> {
    let topic = &key.topic;
    let partition = key.index.get();
    let refused = |code| ClientError::Partition {
        topic: topic.clone(),
        partition,
        code,
    };
    client
        .ask_brokers(
            Topics::Named {
                names: std::slice::from_ref(topic),
                may_create: false,
            },
            async |client, metadata| {
                let known = metadata.existing(topic)?;
                let leader = known
                    .partitions
                    .get(&partition)
                    .and_then(|it| it.leader)
                    .ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
                let partitions = vec![FetchPartition {
                    partition,
                    fetch_offset: from.get(),
                    partition_max_bytes: FETCH_BYTES,
                    ..FetchPartition::default()
                }];
                let request = FetchRequest {
                    max_bytes: FETCH_BYTES,
                    isolation_level: isolation.code(),
                    topics: vec![FetchTopic {
                        topic: topic.into(),
                        topic_id: known.id,
                        partitions,
                    }],
                    ..FetchRequest::default()
                };
                let answer = client.broker(leader)?.call(&request).await?;
                let response = answer.decode()?;
                answer.check(response.error_code)?;
                let data = response
                    .responses
                    .first()
                    .and_then(|it| it.partitions.first())
                    .ok_or_else(|| refused(ErrorCode::ThrottlingQuotaExceeded))?;
                let bytes = data
                    .records
                    .as_ref()
                    .and_then(Records::as_slice)
                    .unwrap_or_default()
                    .to_vec();
                match data.error_code {
                    // The broker may still be reading the records from tiered storage.
                    ErrorCode::None if bytes.is_empty() && from.get() < data.last_stable_offset => {
                        Err(refused(ErrorCode::OffsetNotAvailable))
                    }
                    ErrorCode::None => Ok(Some(Fetched {
                        bytes,
                        aborted: data
                            .aborted_transactions
                            .iter()
                            .flatten()
                            .map(|it| (it.producer_id, it.first_offset))
                            .collect_tree(),
                        stable_end: data.last_stable_offset,
                    })),
                    ErrorCode::OffsetOutOfRange => Ok(None),
                    code => Err(refused(code)),
                }
            },
        )
        .await
}
