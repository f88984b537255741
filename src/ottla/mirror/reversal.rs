//! Makes a former source follow its promoted copy (decision 0048).
//!
//! X6: a reversal destroys no record that only this cluster has. A log is cut in place only if that makes it a complete copy. Any other
//! topic is deleted, kept restorable and copied again.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::mirror::{KeptTopic, OffsetRange, SincePromotion, TopicReceipt, TopicStatus};
use ottla_client::{At, Metadata, Topic};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;

use super::fork::{self, Epochs};
use super::local::{Local, find, topics_of};
use super::partition::{ADDED_LATER, Offsets, TopicPartition, offset, promoted_end};
use super::settings::{Described, Setting, tombstones_last, value};
use super::source::explained;
use super::starts::retained_below;
use super::status::set_aside;
use super::sync::Syncer;
use super::topics::is_same_topic;
use super::{freeze, groups, origin};
use crate::broker::apply::topic_config;
use crate::clock;
use crate::config::{TopicConfig, topic_keys};
use crate::metadata::feature::Feature;
use crate::metadata::mirror::{MirroredTopic, Phase, Promotion, Reversal};
use crate::metadata::{MetadataImage, PartitionIndex, TopicId, TopicImage};

/// The phase of a topic between the start of its reversal and the cut.
pub(super) const REVERSING: Phase = Phase::Frozen(0);

/// What happens to the local topics, by name.
#[derive(Default)]
pub(super) struct Plan {
    /// The first states of the topics that are cut in place.
    pub(super) states: BTreeMap<String, MirroredTopic>,
    pub(super) kept: BTreeMap<String, TopicId>,
    pub(super) receipts: BTreeMap<String, TopicReceipt>,
    /// The offset up to which each partition has the source's records.
    pub(super) shared_ends: Offsets,
    pub(super) since: SincePromotion,
}

/// Why a topic is not cut in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("the source has deleted it since the promotion")]
    Deleted,
    #[error("this cluster has created it anew, and the source has the earlier topic")]
    Recreated,
    #[error("the source lacks records from before this cluster's own promotion")]
    Unfinished,
    #[error("one of the clusters was recovered or restored")]
    NewHistory,
    #[error("the two logs differ before the promotion")]
    Diverged,
    #[error("the source has earlier records, which this cluster has deleted")]
    LacksStart,
    #[error("the two clusters have compacted it with different settings")]
    OtherCompaction,
    #[error("records that the source lacks or has aborted are already in tiered storage")]
    Uploaded,
    #[error("records that the source lacks may have replaced older values by compaction")]
    Compacted,
    #[error("the source may have removed tombstones that this cluster has not seen")]
    MissedDeletes,
    #[error("the source has deleted records that this cluster's retention.ms keeps")]
    Trimmed,
}

/// A local topic and its promoted copy.
struct Pair<'a> {
    own: &'a TopicImage,
    source: &'a Topic,
    settings: &'a [Setting],
    promotion: Promotion,
    /// Whether the copy is of an earlier local topic of that name.
    is_recreated: bool,
}

/// What the leaders of both clusters say about the partitions.
struct Logs {
    starts: Offsets,
    ends: Offsets,
    source_starts: Offsets,
    source_ends: Offsets,
    /// The partitions in which only the source, or only this cluster, has unexpired records at the start.
    early_there: BTreeSet<TopicPartition>,
    early_here: BTreeSet<TopicPartition>,
}

impl Plan {
    /// With `before_promotion`, it assumes a planned promotion of the topics that the source still mirrors.
    pub(super) async fn make(
        sync: &mut Syncer<'_>,
        metadata: &Metadata,
        described: &Described,
        before_promotion: bool,
    ) -> Result<Self> {
        let (local, image, mut plan) = (sync.local, sync.local.image(), Self::default());
        let copies = plan.read_copies(sync).await?;
        let (mut pairs, mut alone) = (Vec::new(), Vec::new());
        for own in image.topics().iter().filter(|it| {
            sync.selection.has_topic(it.name()) && image.mirrors().writer_of(it.id()).is_none()
        }) {
            let (name, id) = (&**own.name(), own.id().to_string());
            let source = metadata.topics.get(name);
            let is_deleted = plan.since.deleted_topics.contains(&id);
            let copy = copies
                .get(name)
                .zip(source)
                .filter(|(copy, source)| copy.id == TopicId::new(source.id).to_string());
            match copy {
                Some((copy, source)) => {
                    check(&image, own, source, copy)?;
                    let settings = described
                        .get(name)
                        .and_then(|it| it.as_deref().ok())
                        .unwrap_or_default();
                    match copy.promotion.clone() {
                        Some(promotion) => pairs.push(Pair {
                            own,
                            source,
                            settings,
                            promotion,
                            is_recreated: copy.source_id != id,
                        }),
                        None if before_promotion => {
                            plan.states.insert(
                                name.to_owned(),
                                first_state(
                                    sync.name,
                                    source,
                                    0,
                                    Reversal {
                                        shared_ends: Vec::new(),
                                        first_epoch: 0,
                                        own_ends: Vec::new(),
                                    },
                                ),
                            );
                        }
                        None => bail!(
                            "topic {name}: the source still mirrors it: run `ottla mirror promote` there first"
                        ),
                    }
                }
                None if is_deleted => {
                    plan.keep(&image, own, Obstacle::Deleted)?;
                }
                None if source.is_none() => alone.push(name),
                None => bail!(
                    "topic {name}: the source has no mirror that copied the local topic, so the \
                     two may have nothing in common: delete the one that you do not need, or leave \
                     the name out with --exclude of `mirror create` or `mirror alter`"
                ),
            }
        }
        if !alone.is_empty() {
            sync.status.notes.push(format!(
                "only this cluster has these topics, which stay writable, because nothing shows \
                 that the source has deleted them: {}",
                alone.join(", ")
            ));
        }
        let logs = plan.read_logs(sync, &pairs).await?;
        for pair in &pairs {
            plan.add(sync, pair, &logs)?;
        }
        groups::rewind(local, &cuts(&plan.states), true).await?;
        Ok(plan)
    }

    /// The topics that the source has mirrored from this cluster.
    async fn read_copies(
        &mut self,
        sync: &mut Syncer<'_>,
    ) -> Result<BTreeMap<String, TopicStatus>> {
        let mirrors = sync
            .source
            .client
            .mirrors(None)
            .await
            .map_err(explained)
            .context(
                "--reverse needs an ottla cluster as the source, and Describe on that cluster",
            )?;
        let (image, mut copies) = (sync.local.image(), BTreeMap::new());
        for mirror in mirrors {
            if mirror.source_cluster_id == sync.local.broker.cluster_id(&image) {
                let since = mirror.since_promotion;
                self.since.deleted_topics.extend(since.deleted_topics);
                self.since.removed_acls.extend(since.removed_acls);
                self.since.removed_quotas.extend(since.removed_quotas);
                self.since
                    .removed_group_settings
                    .extend(since.removed_group_settings);
                self.since.changed_settings.extend(since.changed_settings);
                copies.extend(mirror.topics.into_iter().map(|it| (it.name.clone(), it)));
            }
        }
        Ok(copies)
    }

    async fn read_logs(&mut self, sync: &mut Syncer<'_>, pairs: &[Pair<'_>]) -> Result<Logs> {
        const LEADERS: &str = "cannot read this cluster's partitions, which must all have leaders";
        let (local, image, mut client) = (sync.local, sync.local.image(), sync.local.client());
        let epochs: Epochs = pairs
            .iter()
            .flat_map(|it| {
                TopicPartition::all_of(it.own).map(|key| (key, it.promotion.first_epoch - 1))
            })
            .collect_tree();
        let partitions: Vec<_> = epochs.keys().cloned().collect();
        let starts = fork::offsets(&mut client, &partitions, At::Earliest)
            .await
            .context(LEADERS)?;
        let ends = fork::offsets(&mut client, &partitions, At::Latest)
            .await
            .context(LEADERS)?;
        let source_starts = fork::offsets(&mut sync.source.client, &partitions, At::Earliest)
            .await
            .map_err(explained)?;
        let source_ends = fork::offsets(&mut sync.source.client, &partitions, At::Latest)
            .await
            .map_err(explained)?;
        for pair in pairs {
            for key in TopicPartition::all_of(pair.own) {
                let end = pair
                    .promoted_end(key.index)?
                    .min(key.offset_in(&source_ends)?)
                    .min(key.offset_in(&ends)?);
                self.shared_ends.insert(key, end);
            }
        }
        let undecided = fork::compare_epochs(
            &mut client,
            &mut sync.source.client,
            epochs,
            &mut self.shared_ends,
        )
        .await
        .context("cannot compare the leader epochs of the two clusters")?;
        for key in undecided {
            let common = key.offset_in(&starts)?.max(key.offset_in(&source_starts)?)
                ..key.offset_in(&self.shared_ends)?;
            let end = fork::compare_batches(&mut client, &mut sync.source.client, &key, common)
                .await
                .context("cannot compare the records in tiered storage; repair the store, or delete the local topic to copy it again")?;
            self.shared_ends.insert(key, end);
        }
        let later = |one: &Offsets, other: &Offsets| -> Offsets {
            one.iter()
                .filter(|(key, start)| other.get(*key).is_some_and(|it| *start > it))
                .map(|(key, start)| (key.clone(), *start))
                .collect_tree()
        };
        let early_there = sync
            .retained_at_source(&later(&starts, &source_starts))
            .await?;
        let retention = |name: &str| {
            let own = image
                .topics()
                .by_name(name)
                .filter(|it| config(local, &image, it).cleanup.delete)?;
            own_setting(local, &image, own, topic_keys::RETENTION_MS.key.name)?
                .parse()
                .ok()
                .map(std::time::Duration::from_millis)
        };
        let early_here = retained_below(&mut client, &later(&source_starts, &starts), &retention)
            .await
            .context(LEADERS)?;
        Ok(Logs {
            starts,
            ends,
            source_starts,
            source_ends,
            early_there,
            early_here,
        })
    }

    fn add(&mut self, sync: &mut Syncer<'_>, pair: &Pair<'_>, logs: &Logs) -> Result<()> {
        let Pair {
            own,
            source,
            promotion,
            ..
        } = pair;
        let (image, name, mut receipt) =
            (sync.local.image(), own.name().to_string(), receipt_of(own));
        for key in TopicPartition::all_of(own) {
            let shared = key.offset_in(&self.shared_ends)?;
            let end = key.offset_in(&logs.ends)?;
            let range = |start: Offset, end: Offset| {
                (start < end).then_some(OffsetRange {
                    partition: key.index.get(),
                    start: start.get(),
                    end: end.get(),
                })
            };
            let open = promotion
                .aborted
                .iter()
                .filter(|it| it.partition == key.index.get() && end > shared)
                .map(|it| it.first_offset)
                .min()
                .map(offset)
                .transpose()?;
            receipt.set_aside.extend(range(shared, end));
            receipt
                .aborted
                .extend(open.and_then(|first| range(first, shared)));
            receipt.trimmed.extend(range(
                key.offset_in(&logs.starts)?,
                key.offset_in(&logs.source_starts)?.min(shared),
            ));
        }
        self.receipts.insert(name.clone(), receipt);
        let reversal = Reversal {
            shared_ends: promotion.end_offsets.clone(),
            first_epoch: promotion.first_epoch,
            own_ends: TopicPartition::all_of(own)
                .map(|key| key.offset_in(&logs.ends).map(Offset::get))
                .collect::<Result<_>>()?,
        };
        let state = first_state(sync.name, source, promotion.at_ms, reversal);
        match pair.obstacle(sync.local, logs, &self.shared_ends, &state)? {
            Some(obstacle @ (Obstacle::Compacted | Obstacle::MissedDeletes))
                if !image.supports(Feature::Failover) =>
            {
                sync.status.notes.push(format!(
                    "topic {name} may stop, because {obstacle}: save what you need, and delete the \
                     local topic to copy it again"
                ));
            }
            Some(obstacle) => return self.keep(&image, own, obstacle),
            None => {}
        }
        self.states.insert(name, state);
        Ok(())
    }

    pub(super) fn keep(
        &mut self,
        image: &MetadataImage,
        own: &TopicImage,
        obstacle: Obstacle,
    ) -> Result<()> {
        let name = own.name().to_string();
        ensure!(
            image.supports(Feature::Failover),
            "topic {name} cannot be reversed in place, because {obstacle}, and {}. Alternatively, \
             save what you need and delete the local topic",
            Feature::Failover.refusal_of("keeping the topic restorable")
        );
        self.receipts
            .entry(name.clone())
            .or_insert_with(|| receipt_of(own))
            .kept = Some(KeptTopic {
            id: own.id().to_string(),
            reason: obstacle.to_string(),
        });
        self.kept.insert(name, own.id());
        Ok(())
    }

    /// Checks the frozen logs once more, moves the groups back, and lets the leaders cut and follow.
    pub(super) async fn finish(&mut self, local: &Local, name: &str) -> Result<()> {
        let (bounds, endings) = freeze::settle(local, name, &REVERSING).await?;
        if endings.is_empty() {
            return Ok(());
        }
        local
            .edit_topics(name, &|topic, state| {
                if let Some((reversal, ending)) =
                    state.reversal.as_mut().zip(endings.get(&**topic.name()))
                {
                    reversal.own_ends.clone_from(&ending.end_offsets);
                }
            })
            .await?;
        let image = local.image();
        let mut sync = Syncer::new(local, name, find(&image, name)?)?;
        let starts = bounds
            .iter()
            .map(|(key, log)| (key.clone(), *log.start()))
            .filter(|(_, start)| *start > Offset::ZERO)
            .collect_tree();
        // The source may be gone for good, and the sync finds a missing start too.
        let early_there = sync.retained_at_source(&starts).await.unwrap_or_default();
        let has_tiers = topics_of(&image, name)
            .values()
            .any(|(it, _)| image.is_tiered(it.id()));
        let copies = if has_tiers {
            self.read_copies(&mut sync).await.unwrap_or_default()
        } else {
            BTreeMap::new()
        };
        let (mut states, mut replaced) = (BTreeMap::new(), BTreeSet::new());
        for (topic, (own, state)) in topics_of(&image, name)
            .into_iter()
            .filter(|(_, (_, it))| it.phase == REVERSING)
        {
            self.receipts
                .entry(topic.to_owned())
                .or_insert_with(|| receipt_of(own))
                .set_aside = set_aside(state);
            let promotion = copies.get(topic).and_then(|it| it.promotion.as_ref());
            let lacks_start = TopicPartition::all_of(own)
                .any(|key| early_there.contains(&key))
                .then_some(Obstacle::LacksStart);
            match lacks_start.or_else(|| obstacle_to_cut(local, own, state, promotion)) {
                Some(obstacle) if image.supports(Feature::Failover) => {
                    self.keep(&image, own, obstacle)?;
                    replaced.insert(own.id());
                }
                _ => {
                    states.insert(topic.to_owned(), state.clone());
                }
            }
        }
        sync.copy_again(&replaced, &REVERSING).await?;
        sync.check()?;
        groups::rewind(local, &cuts(&states), false).await?;
        freeze::thaw(local, name, &REVERSING).await
    }
}

impl Pair<'_> {
    fn promoted_end(&self, index: PartitionIndex) -> Result<Offset> {
        if self.is_recreated {
            return Ok(ADDED_LATER);
        }
        promoted_end(&self.promotion.end_offsets, index)
    }

    fn obstacle(
        &self,
        local: &Local,
        logs: &Logs,
        shared: &Offsets,
        state: &MirroredTopic,
    ) -> Result<Option<Obstacle>> {
        let Self {
            own,
            source,
            settings,
            promotion,
            is_recreated,
        } = self;
        let image = local.image();

        let (compacts, tombstones_last) = (
            config(local, &image, own).cleanup.compact,
            tombstones_last(settings),
        );
        let differs = |key| value(settings, key) != own_setting(local, &image, own, key).as_ref();
        // During an outage, the source may have had a shorter `delete.retention.ms` than it has now.
        let is_late = tombstones_last.is_some_and(|it| {
            promotion.forced || clock::wall().saturating_sub(it).as_millis() > promotion.at_ms
        });
        let has_passed = own
            .partitions()
            .any(|(_, it)| it.leader_epoch.get() >= promotion.first_epoch);
        let copied_ends = image
            .mirrors()
            .topic(own.id())
            .and_then(|it| it.promotion())
            .map_or(&[][..], |it| &it.end_offsets);
        let mut is_unfinished = false;
        let mut has_diverged = false;
        let mut is_trimmed = false;
        let mut has_news = false;
        for key in TopicPartition::all_of(own) {
            let shared = key.offset_in(shared)?;
            is_unfinished |= shared < promoted_end(copied_ends, key.index)?;
            has_diverged |= shared
                < self
                    .promoted_end(key.index)?
                    .min(key.offset_in(&logs.ends)?);
            is_trimmed |= logs.early_here.contains(&key) && key.offset_in(&logs.starts)? < shared;
            has_news |= key.offset_in(&logs.source_ends)? > shared;
        }
        Ok([
            is_recreated.then_some(Obstacle::Recreated),
            is_unfinished.then_some(Obstacle::Unfinished),
            (has_passed || origin::has_jumped(source, promotion.first_epoch))
                .then_some(Obstacle::NewHistory),
            has_diverged.then_some(Obstacle::Diverged),
            TopicPartition::all_of(own)
                .any(|key| logs.early_there.contains(&key))
                .then_some(Obstacle::LacksStart),
            (compacts != tombstones_last.is_some()
                || (compacts
                    && (differs(topic_keys::MIN_COMPACTION_LAG_MS.key.name)
                        || differs(topic_keys::DELETE_RETENTION_MS.key.name))))
            .then_some(Obstacle::OtherCompaction),
            is_trimmed.then_some(Obstacle::Trimmed),
            obstacle_to_cut(local, own, state, Some(promotion)),
            (is_late && has_news).then_some(Obstacle::MissedDeletes),
        ]
        .into_iter()
        .flatten()
        .next())
    }
}

/// Clients and uploads can cause these obstacles until the topic is frozen.
fn obstacle_to_cut(
    local: &Local,
    own: &TopicImage,
    state: &MirroredTopic,
    promotion: Option<&Promotion>,
) -> Option<Obstacle> {
    let (image, extra) = (local.image(), set_aside(state));
    // An upload also records the outcomes of its transactions.
    let aborted = promotion
        .iter()
        .flat_map(|it| &it.aborted)
        .map(|it| (it.partition, it.first_offset));
    let is_uploaded = |(partition, offset)| {
        PartitionIndex::from_wire(partition)
            .and_then(|index| image.remote().log(own.id(), index))
            .is_some_and(|it| it.end > offset)
    };
    if extra
        .iter()
        .map(|it| (it.partition, it.start))
        .chain(aborted)
        .any(is_uploaded)
    {
        return Some(Obstacle::Uploaded);
    }
    (!extra.is_empty() && config(local, &image, own).cleanup.compact).then_some(Obstacle::Compacted)
}

fn check(
    image: &MetadataImage,
    own: &TopicImage,
    source: &Topic,
    copy: &TopicStatus,
) -> Result<()> {
    let name = own.name();
    // Epochs tell the order only if one topic is a copy of the other. A topic from a backup has a promotion with unrelated epochs.
    let promotions = image
        .mirrors()
        .topic(own.id())
        .filter(|it| is_same_topic(it, source) || copy.source_id == own.id().to_string())
        .and_then(|it| it.promotion())
        .zip(copy.promotion.as_ref());
    ensure!(
        promotions.is_none_or(|(here, there)| here.first_epoch < there.first_epoch),
        "topic {name}: it was promoted here after it was promoted at the source, so this is the active cluster: reverse the other one"
    );
    ensure!(
        own.partition_count() <= source.partitions.len(),
        "topic {name}: it has {} partitions here, so increase the source's partition count to match first",
        own.partition_count()
    );
    Ok(())
}

fn first_state(
    mirror: &str,
    source: &Topic,
    complete_at: i64,
    reversal: Reversal,
) -> MirroredTopic {
    MirroredTopic {
        mirror: mirror.to_owned(),
        source_id: *source.id.as_bytes(),
        phase: REVERSING,
        complete_at,
        stops: Vec::new(),
        reversal: Some(reversal),
    }
}

fn receipt_of(own: &TopicImage) -> TopicReceipt {
    TopicReceipt {
        name: own.name().to_string(),
        partitions: own.partition_count(),
        ..TopicReceipt::default()
    }
}

fn config(local: &Local, image: &MetadataImage, own: &TopicImage) -> TopicConfig {
    topic_config(local.broker.here(), image, own.id())
}

fn own_setting(
    local: &Local,
    image: &MetadataImage,
    own: &TopicImage,
    key: &str,
) -> Option<String> {
    local
        .broker
        .config_layers(image, image.topic_overrides(own.id()))
        .topic_value(topic_keys::find(key)?)
        .0
}

/// Where the partitions are cut that have records of their own.
fn cuts(states: &BTreeMap<String, MirroredTopic>) -> Offsets {
    states
        .iter()
        .flat_map(|(name, state)| cuts_of(name, state))
        .collect_tree()
}

pub(super) fn cuts_of(name: &str, state: &MirroredTopic) -> Offsets {
    let cuts = set_aside(state).into_iter().filter_map(|it| {
        Some((
            TopicPartition::from_wire(name, it.partition)?,
            Offset::from_wire(it.start)?,
        ))
    });
    cuts.collect_tree()
}
