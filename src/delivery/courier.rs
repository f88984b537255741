//! Copies due records to the target: it reads them, packs them into one batch for each of the
//! target's partitions, and finds the record that a target refuses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use ottla_client::{message, partition_of_key};
use ottla_config::schedule::{self, TargetError};
use ottla_metadata::{Overrides, PartitionIndex, TopicImage};
use ottla_replica::ReplicaKey;
use ottla_schedule::{TargetLimits, Turn};
use ottla_storage::Offset;
use ottla_storage::batch::{BatchBuilder, Compression, CompressionLevels, HEADER_SIZE};
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use tokio::time::{Instant, sleep_until};

use crate::cache::{Cache, Cached};
use crate::log;
use crate::partition::Partition;
use crate::producer::{self, Failure, Producer};

const DELIVERY_BYTES_MAX: usize = 1 << 20;
/// A delivery of a few records takes at least this long, so that a steady stream forms batches.
const SMALL_DELIVERY_TIME_MIN: Duration = Duration::from_millis(10);
const SMALL_DELIVERY_RECORDS_MAX: usize = 100;
/// A read also keeps the records that are due this soon.
const CACHE_HORIZON: Duration = Duration::from_secs(10);
/// The partitions of a broker share this evenly.
const CACHES_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Courier {
    cache: Cache,
    /// One for each partition of the target.
    producers: BTreeMap<ReplicaKey, Producer>,
    /// Set while deliveries are kept small, to find the record for which the target has refused a
    /// batch.
    records_max: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) acknowledged: BTreeSet<Offset>,
    /// Why the target does not have the first of the other records. `None` if they were only left
    /// for the next delivery.
    pub(crate) failure: Option<String>,
}

pub(crate) struct Target {
    topic: Arc<TopicImage>,
    limits: TargetLimits,
    /// The number of partitions of the schedule topic.
    source_count: usize,
}

/// The copies for one partition of the target.
struct Parcel {
    batch: BatchBuilder,
    turns: Vec<Turn>,
    compression: Compression,
}

impl Target {
    /// With equal numbers of partitions, a record stays in the partition that its producer has chosen.
    fn partition_for(&self, source: PartitionIndex, key: Option<&[u8]>) -> Option<ReplicaKey> {
        let count = self.topic.partition_count();
        let position = match key {
            Some(key) if count != self.source_count => {
                partition_of_key(key, u32::try_from(count).ok()?) as usize
            }
            _ => source.position() % count,
        };
        Some(ReplicaKey {
            topic: self.topic.id(),
            partition: PartitionIndex::from_position(position)?,
        })
    }
}

impl Courier {
    pub(crate) fn find_target(partition: &Partition) -> Result<Target, TargetError> {
        let broker = partition.broker();
        let id = partition.replica.key().topic;
        let image = broker.metadata.load();
        let none = Overrides::new();
        let own = image.topic_overrides(id).unwrap_or(&none);
        let topic = schedule::find_target(&image, &broker.config_layers(&image, None), own)?;
        let layers = broker.config_layers(&image, image.topic_overrides(topic.id()));
        Ok(Target {
            topic: topic.clone(),
            limits: schedule::target_limits(&layers),
            source_count: image
                .existing_or_kept(id)
                .map_or(0, TopicImage::partition_count),
        })
    }

    /// Delivers the first of `turns`, and as many of the next ones as fit.
    pub(crate) async fn deliver(&mut self, partition: &Partition, turns: &[Turn]) -> Outcome {
        let earliest_end = Instant::now() + SMALL_DELIVERY_TIME_MIN;
        let allowed = self.records_max.unwrap_or(usize::MAX).min(turns.len());
        let outcome = match self.pack(partition, &turns[..allowed]).await {
            Ok((target, parcels)) => self.send(partition, &target, parcels).await,
            Err(error) => Outcome {
                failure: Some(message(&error)),
                ..Outcome::default()
            },
        };
        if turns.len() <= SMALL_DELIVERY_RECORDS_MAX && outcome.acknowledged.len() == turns.len() {
            sleep_until(earliest_end).await;
        }
        outcome
    }

    /// Fails only if the first record cannot be packed. A later one becomes the first of the next
    /// delivery.
    async fn pack(
        &mut self,
        partition: &Partition,
        turns: &[Turn],
    ) -> Result<(Target, BTreeMap<ReplicaKey, Parcel>)> {
        let target = Self::find_target(partition)?;
        let bytes_max = target.limits.batch_bytes_max.min(DELIVERY_BYTES_MAX);
        let source = partition.replica.key().partition;
        let now = clock::wall();
        let mut parcels = BTreeMap::new();
        let mut bytes = HEADER_SIZE;
        for &turn in turns {
            let cached = match self.copy_of(partition, turn, now).await {
                Err(_) if !parcels.is_empty() => break,
                cached => cached?,
            };
            bytes += cached.copy.bytes_max();
            if bytes > bytes_max && !parcels.is_empty() {
                self.cache.add(vec![(turn, cached)], usize::MAX);
                break;
            }
            let to = target.partition_for(source, cached.copy.key());
            let to = to.context("the target has too many partitions")?;
            let parcel = parcels.entry(to).or_insert_with(|| Parcel {
                batch: BatchBuilder::new(),
                turns: Vec::new(),
                compression: cached.compression,
            });
            let origin = format!("{}-{source}@{}", partition.replica.topic(), turn.offset);
            cached.copy.append_to(&mut parcel.batch, &origin, now)?;
            parcel.turns.push(turn);
        }
        Ok((target, parcels))
    }

    async fn copy_of(
        &mut self,
        partition: &Partition,
        turn: Turn,
        now: WallMillis,
    ) -> Result<Cached> {
        if let Some(cached) = self.cache.take(turn) {
            return Ok(cached);
        }
        let horizon = now.max(turn.due).saturating_add(CACHE_HORIZON);
        let copies = log::read_copies(partition, turn, horizon).await?;
        let share = CACHES_BYTES_MAX / partition.broker().schedules.len().max(1);
        self.cache.add(copies, share);
        self.cache
            .take(turn)
            .context("the schedule's log has lost it")
    }

    async fn send(
        &mut self,
        partition: &Partition,
        target: &Target,
        parcels: BTreeMap<ReplicaKey, Parcel>,
    ) -> Outcome {
        self.producers
            .retain(|key, _| key.topic == target.topic.id());
        let sends = parcels.into_iter().map(|(to, parcel)| {
            let producer = self.producers.remove(&to);
            let mut batch = parcel.batch;
            // Compression can also make a batch a little larger.
            if batch.size_uncompressed() <= target.limits.batch_bytes_max / 8 * 7 {
                batch = batch.compression(parcel.compression, CompressionLevels::default());
            }
            async move {
                (
                    to,
                    parcel.turns,
                    producer::send(partition, producer, to, batch).await,
                )
            }
        });
        let mut outcome = Outcome::default();
        let mut failures = Vec::new();
        for (to, turns, sent) in join_all(sends).await {
            match sent {
                Ok(producer) => {
                    self.producers.insert(to, producer);
                    outcome
                        .acknowledged
                        .extend(turns.iter().map(|it| it.offset));
                }
                Err(failure) => failures.push((turns, to.partition, failure)),
            }
        }
        let name = target.topic.name();
        match failures
            .into_iter()
            .min_by_key(|(turns, ..)| turns.first().copied())
        {
            None => self.records_max = self.records_max.and_then(|it| it.checked_mul(2)),
            Some((turns, _, Failure::Refused(_))) if turns.len() > 1 => {
                self.records_max = Some(turns.len() / 2);
            }
            Some((_, index, Failure::Refused(reason))) => {
                self.records_max = Some(1);
                outcome.failure = Some(format!("{name}-{index} refuses it: {reason}"));
            }
            Some((_, index, Failure::Unavailable(reason))) => {
                outcome.failure = Some(format!("{name}-{index} is unavailable: {reason}"));
            }
        }
        outcome
    }
}
