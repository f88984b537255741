//! Collects the inputs of the [judge](super::judge) from the metadata and from the leaders of both
//! clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_broker::apply::topic_config;
use ottla_client::{At, Topic};
use ottla_config::TopicConfig;
use ottla_config::keys::topic_keys;
use ottla_metadata::mirror::{OpenTransaction, Promotion};
use ottla_metadata::{MetadataImage, PartitionIndex, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;

use super::judge::{Facts, Logs, Tail};
use crate::failover::fork::{self, Epochs};
use crate::local::Local;
use crate::origin::has_jumped;
use crate::partition::{ADDED_LATER, Offsets, TopicPartition, offset, promoted_end};
use crate::records::starts::retained_below;
use crate::source::explained;
use crate::sync::Syncer;
use crate::sync::settings::{Setting, tombstone_retention, value};

const LEADERS: &str = "cannot read this cluster's partitions, which must all have leaders";
const BATCHES: &str = "cannot compare the last records that the two clusters share; repair the log or the object store that has \
    them, or save the records that only this cluster has and delete the local topic to copy it again";

/// A local topic and its promoted copy.
pub(super) struct Pair<'a> {
    pub(super) own: &'a TopicImage,
    pub(super) source: &'a Topic,
    pub(super) settings: &'a [Setting],
    pub(super) promotion: &'a Promotion,
    /// Whether the copy is of an earlier local topic of that name.
    pub(super) is_recreated: bool,
}

/// The offsets that the leaders of both clusters report for the partitions of all pairs.
pub(super) struct Survey {
    starts: Offsets,
    ends: Offsets,
    source_starts: Offsets,
    source_ends: Offsets,
    pub(super) shared_ends: Offsets,
    /// The partitions in which only the source, or only this cluster, has unexpired records at the
    /// start.
    early_there: BTreeSet<TopicPartition>,
    early_here: BTreeSet<TopicPartition>,
}

impl Survey {
    pub(super) async fn read(sync: &mut Syncer<'_>, pairs: &[Pair<'_>]) -> Result<Self> {
        let local = sync.local;
        let image = local.image();
        let mut client = local.client();
        let source = &mut sync.source.client;
        let mut epochs = Epochs::new();
        for pair in pairs {
            epochs.extend(
                TopicPartition::all_of(pair.own).map(|key| (key, pair.promotion.first_epoch - 1)),
            );
        }
        let partitions: Vec<_> = epochs.keys().cloned().collect();
        let starts = fork::offsets(&mut client, &partitions, At::Earliest)
            .await
            .context(LEADERS)?;
        let ends = fork::offsets(&mut client, &partitions, At::Latest)
            .await
            .context(LEADERS)?;
        let source_starts = fork::offsets(source, &partitions, At::Earliest)
            .await
            .map_err(explained)?;
        let source_ends = fork::offsets(source, &partitions, At::Latest)
            .await
            .map_err(explained)?;

        let mut shared_ends = Offsets::new();
        for pair in pairs {
            for key in TopicPartition::all_of(pair.own) {
                let promoted_end = if pair.is_recreated {
                    ADDED_LATER
                } else {
                    promoted_end(&pair.promotion.end_offsets, key.index)?
                };
                let end = promoted_end
                    .min(key.offset_in(&source_ends)?)
                    .min(key.offset_in(&ends)?);
                shared_ends.insert(key, end);
            }
        }
        let compared = fork::compare_epochs(&mut client, source, epochs, &mut shared_ends).await;
        compared.context("cannot compare the leader epochs of the two clusters")?;
        let mut common_starts = starts.clone();
        common_starts.extend(later(&source_starts, &starts));
        let compared =
            fork::compare_batches(&mut client, source, &common_starts, &mut shared_ends).await;
        compared.context(BATCHES)?;

        let early_there = sync
            .retained_at_source(&later(&starts, &source_starts))
            .await?;
        let retention = |name: &str| own_retention(local, &image, name);
        let early_here = retained_below(&mut client, &later(&source_starts, &starts), &retention)
            .await
            .context(LEADERS)?;
        Ok(Self {
            starts,
            ends,
            source_starts,
            source_ends,
            shared_ends,
            early_there,
            early_here,
        })
    }

    /// The partitions are in the order of their indexes.
    pub(super) fn facts(&self, local: &Local, pair: &Pair<'_>) -> Result<Facts> {
        let Pair { own, promotion, .. } = *pair;
        let image = local.image();
        let own_promotion = image
            .mirrors()
            .topic(own.id())
            .and_then(|it| it.promotion());
        let mut partitions = Vec::new();
        for (index, partition) in own.partitions() {
            let key = TopicPartition::new(own.name(), index);
            let tail = Tail {
                promoted_end: stored_end(&promotion.end_offsets, index)?,
                end: key.offset_in(&self.ends)?,
                first_aborted: first_aborted(&promotion.aborted, index)?,
                uploaded_end: uploaded_end(&image, own, index)?,
                lacks_start: self.early_there.contains(&key),
            };
            partitions.push(Logs {
                tail,
                start: key.offset_in(&self.starts)?,
                source_start: key.offset_in(&self.source_starts)?,
                source_end: key.offset_in(&self.source_ends)?,
                shared_end: key.offset_in(&self.shared_ends)?,
                copied_end: match own_promotion {
                    Some(it) => stored_end(&it.end_offsets, index)?,
                    None => None,
                },
                leader_epoch: partition.leader_epoch.get(),
                has_earlier_records: self.early_here.contains(&key),
            });
        }
        let is_same =
            |key| value(pair.settings, key) == own_setting(local, &image, own, key).as_ref();
        Ok(Facts {
            now: clock::wall(),
            partitions,
            is_recreated: pair.is_recreated,
            promoted_at: WallMillis::from_millis(promotion.at_ms),
            is_forced: promotion.forced,
            first_epoch: promotion.first_epoch,
            has_source_jumped: has_jumped(pair.source, promotion.first_epoch),
            is_compacted: config(local, &image, own).cleanup.compact,
            source_tombstone_retention: tombstone_retention(pair.settings),
            has_same_cleaner_settings: is_same(topic_keys::MIN_COMPACTION_LAG_MS.key.name)
                && is_same(topic_keys::DELETE_RETENTION_MS.key.name),
        })
    }
}

/// Returns the offsets of `one` that are greater than the same partition's offset in `other`.
fn later(one: &Offsets, other: &Offsets) -> Offsets {
    let later = one
        .iter()
        .filter(|(key, start)| other.get(*key).is_some_and(|it| *start > it));
    later
        .map(|(key, start)| (key.clone(), *start))
        .collect_tree()
}

/// `None` if the partition did not exist when the `ends` were stored.
pub(super) fn stored_end(ends: &[i64], index: PartitionIndex) -> Result<Option<Offset>> {
    ends.get(index.position()).copied().map(offset).transpose()
}

pub(super) fn first_aborted(
    aborted: &[OpenTransaction],
    index: PartitionIndex,
) -> Result<Option<Offset>> {
    let own = aborted.iter().filter(|it| it.partition == index.get());
    own.map(|it| it.first_offset).min().map(offset).transpose()
}

pub(super) fn uploaded_end(
    image: &MetadataImage,
    own: &TopicImage,
    index: PartitionIndex,
) -> Result<Option<Offset>> {
    image
        .remote()
        .log(own.id(), index)
        .map(|it| offset(it.end))
        .transpose()
}

pub(super) fn config(local: &Local, image: &MetadataImage, own: &TopicImage) -> TopicConfig {
    topic_config(local.broker.here(), image, own.id())
}

/// The age at which this cluster deletes a topic's records.
fn own_retention(local: &Local, image: &MetadataImage, name: &str) -> Option<Duration> {
    let own = image.topics().by_name(name)?;
    if !config(local, image, own).cleanup.delete {
        return None;
    }
    let millis = own_setting(local, image, own, topic_keys::RETENTION_MS.key.name)?;
    millis.parse().ok().map(Duration::from_millis)
}

fn own_setting(
    local: &Local,
    image: &MetadataImage,
    own: &TopicImage,
    key: &str,
) -> Option<String> {
    let layers = local
        .broker
        .config_layers(image, image.topic_overrides(own.id()));
    layers.topic_value(topic_keys::find(key)?).0
}
