//! Makes a former source follow its promoted copy (decision 0048).
//!
//! X6: a reversal destroys no record that only this cluster has. A log is cut in place only if that
//! makes it a complete copy. Any other topic is deleted, kept restorable and copied again.

mod facts;
mod judge;

pub(crate) use judge::Obstacle;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, ensure};
use ottla_client::mirror::{KeptTopic, OffsetRange, SincePromotion, TopicReceipt, TopicStatus};
use ottla_client::{Metadata, Topic};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{MirrorChange, MirroredTopic, Phase, Reversal};
use ottla_metadata::{MetadataImage, TopicId, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;

use super::freeze;
use crate::history;
use crate::local::{Local, edited, find, topics_of};
use crate::partition::{Offsets, TopicPartition};
use crate::source::explained;
use crate::status::{Gathered, set_aside};
use crate::sync::settings::Described;
use crate::sync::topics::is_same_topic;
use crate::sync::{Syncer, groups};
use facts::{Pair, Survey};
use judge::{Counterpart, CutProgress, Fate, Pairing, Tail};

/// The phase of a topic between the start of its reversal and the cut.
pub(crate) const REVERSING: Phase = Phase::Frozen(0);

/// The actions of a reversal for the local topics, by topic name.
#[derive(Default)]
pub(crate) struct Plan {
    /// The initial states of the topics that are cut in place.
    pub(crate) states: BTreeMap<String, MirroredTopic>,
    pub(crate) kept: BTreeMap<String, TopicId>,
    pub(crate) receipts: BTreeMap<String, TopicReceipt>,
    /// The offset up to which each partition has the source's records.
    pub(crate) shared_ends: Offsets,
    pub(crate) since: SincePromotion,
}

impl Plan {
    /// Plans a reversal. With `before_promotion`, the plan assumes a planned promotion of the
    /// topics that the source still mirrors.
    pub(crate) async fn make(
        sync: &mut Syncer<'_>,
        metadata: &Metadata,
        described: &Described,
        before_promotion: bool,
    ) -> Result<Self> {
        let local = sync.local;
        let image = local.image();
        let mut plan = Self::default();
        let copies = plan.read_copies(sync).await?;
        let mut pairs = Vec::new();
        let mut alone = Vec::new();
        for own in image.topics().iter() {
            let name = &**own.name();
            let id = own.id().to_string();
            let writer = image.mirrors().writer_of(own.id());
            // A standby also replaces a read-only topic that no mirror writes any more.
            let is_orphan = writer.is_some_and(|it| image.mirrors().find(it).is_none());
            let is_concerned = writer.is_none() || (sync.is_standby && is_orphan);
            if !sync.selection.has_topic(name) || !is_concerned {
                continue;
            }
            let source = metadata.topics.get(name);
            let source_id = source.map(|it| TopicId::new(it.id).to_string());
            let copy = copies
                .get(name)
                .filter(|it| !is_orphan && Some(&it.id) == source_id.as_ref());
            let pairing = Pairing {
                is_standby: sync.is_standby,
                before_promotion,
                partitions: own.partition_count(),
                counterpart: counterpart(source, copy),
                is_deleted_there: plan.since.deleted_topics.contains(&id),
                promoted_here_in: source.and_then(|it| promoted_here_in(&image, own, it, copy)),
            };
            match pairing
                .fate()
                .map_err(|refusal| anyhow!("topic {name}: {refusal}"))?
            {
                Fate::Alone => alone.push(name),
                Fate::Keep(obstacle) => plan.keep(&image, own, obstacle)?,
                Fate::Pair => {
                    let (source, copy) = source.zip(copy).context("a pair has no copy")?;
                    let Some(promotion) = &copy.promotion else {
                        // The planned promotion will leave nothing to cut.
                        let reversal = Reversal {
                            shared_ends: Vec::new(),
                            first_epoch: 0,
                            own_ends: Vec::new(),
                        };
                        plan.states
                            .insert(name.to_owned(), first_state(sync.name, source, 0, reversal));
                        continue;
                    };
                    let settings = described.get(name).and_then(|it| it.as_deref().ok());
                    pairs.push(Pair {
                        own,
                        source,
                        settings: settings.unwrap_or_default(),
                        promotion,
                        is_recreated: copy.source_id != id,
                    });
                }
            }
        }
        if !alone.is_empty() {
            sync.status.notes.push(format!(
                "only this cluster has these topics, which stay writable, because nothing shows \
                 that the source has deleted them: {}",
                alone.join(", ")
            ));
        }
        let survey = Survey::read(sync, &pairs).await?;
        for pair in &pairs {
            plan.add(sync, pair, &survey)?;
        }
        plan.shared_ends = survey.shared_ends;
        // A standby skips this check, because its coordinators remove the members of its groups.
        if !sync.is_standby {
            groups::rewind(local, &cuts(&plan.states), true).await?;
        }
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
        let image = sync.local.image();
        let mut copies = BTreeMap::new();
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

    fn add(&mut self, sync: &mut Syncer<'_>, pair: &Pair<'_>, survey: &Survey) -> Result<()> {
        let Pair { own, promotion, .. } = *pair;
        let image = sync.local.image();
        let name = own.name().to_string();
        let facts = survey.facts(sync.local, pair)?;
        let mut receipt = receipt_of(own);
        for ((index, _), logs) in own.partitions().zip(&facts.partitions) {
            let range = |start: Offset, end: Offset| {
                (start < end).then_some(OffsetRange {
                    partition: index.get(),
                    start: start.get(),
                    end: end.get(),
                })
            };
            let extra = range(logs.shared_end, logs.tail.end);
            // Only a transaction whose marker is among the extra records can have been committed
            // here.
            let first_aborted = logs.tail.first_aborted.filter(|_| extra.is_some());
            receipt.set_aside.extend(extra);
            receipt
                .aborted
                .extend(first_aborted.and_then(|first| range(first, logs.shared_end)));
            receipt
                .trimmed
                .extend(range(logs.start, logs.source_start.min(logs.shared_end)));
        }
        self.receipts.insert(name.clone(), receipt);
        let reversal = Reversal {
            shared_ends: promotion.end_offsets.clone(),
            first_epoch: promotion.first_epoch,
            own_ends: facts
                .partitions
                .iter()
                .map(|it| it.tail.end.get())
                .collect(),
        };
        let state = first_state(sync.name, pair.source, promotion.at_ms, reversal);
        match facts.obstacle() {
            Some(obstacle)
                if obstacle.is_guarded_by_a_stop() && !image.supports(Feature::Failover) =>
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

    pub(crate) fn keep(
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

    /// Checks the frozen logs once more, moves the groups back, and lets the leaders cut and
    /// follow.
    pub(crate) async fn finish(&mut self, local: &Local, name: &str) -> Result<()> {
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
        // Ignore errors: the source may be gone permanently, and the sync also detects a missing
        // start.
        let early_there = sync.retained_at_source(&starts).await.unwrap_or_default();
        let has_tiered_topics = topics_of(&image, name)
            .values()
            .any(|(it, _)| image.is_tiered(it.id()));
        let copies = if has_tiered_topics {
            self.read_copies(&mut sync).await.unwrap_or_default()
        } else {
            BTreeMap::new()
        };
        let mut states = BTreeMap::new();
        let mut replaced = BTreeSet::new();
        for (topic, (own, state)) in topics_of(&image, name)
            .into_iter()
            .filter(|(_, (_, it))| it.phase == REVERSING)
        {
            self.receipts
                .entry(topic.to_owned())
                .or_insert_with(|| receipt_of(own))
                .set_aside = set_aside(state);
            let promotion = copies.get(topic).and_then(|it| it.promotion.as_ref());
            let aborted = promotion.map_or(&[][..], |it| &it.aborted);
            let reversal = state
                .reversal
                .as_ref()
                .with_context(|| format!("the topic {topic} has no stored reversal"))?;
            let mut tails = Vec::new();
            for key in TopicPartition::all_of(own) {
                let end = facts::stored_end(&reversal.own_ends, key.index)?;
                tails.push(Tail {
                    promoted_end: facts::stored_end(&reversal.shared_ends, key.index)?,
                    end: end.with_context(|| format!("no leader has reported the end of {key}"))?,
                    first_aborted: facts::first_aborted(aborted, key.index)?,
                    uploaded_end: facts::uploaded_end(&image, own, key.index)?,
                    lacks_start: early_there.contains(&key),
                });
            }
            match judge::obstacle_to_cut(&tails, facts::config(local, &image, own).cleanup.compact)
            {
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

/// Removes finished reversals from the states of the mirror's topics.
pub(crate) async fn forget_finished(local: &Local, name: &str, gathered: &Gathered) -> Result<()> {
    let forget =
        |topic: &TopicImage, state: &mut MirroredTopic| {
            if state.reversal.is_none() {
                return;
            }
            let partitions = topic.partitions().zip(gathered.about(topic)).map(
                |((_, partition), (_, report))| CutProgress {
                    is_cut: report.is_some_and(|it| it.is_past_reversal),
                    replicas: partition.replicas.len(),
                    in_sync: partition.isr.len(),
                },
            );
            if judge::is_over(&state.phase, &partitions.collect::<Vec<_>>()) {
                state.reversal = None;
            }
        };
    let mut decide = |image: &MetadataImage| {
        let change = edited(image, name, &forget);
        // Without a stored history, only these states show that the mirror is a reversal.
        if change.states.is_empty() || !image.supports(Feature::Failover) {
            return Ok(MirrorChange::default());
        }
        Ok(MirrorChange {
            addition: history::stored(image, name, history::of(image, name)),
            ..change
        })
    };
    local.update(name, &mut decide).await
}

fn counterpart(source: Option<&Topic>, copy: Option<&TopicStatus>) -> Counterpart {
    let Some(source) = source else {
        return Counterpart::Nothing;
    };
    let Some(copy) = copy else {
        return Counterpart::Unrelated;
    };
    let partitions = source.partitions.len();
    match &copy.promotion {
        Some(promotion) => Counterpart::Promoted {
            partitions,
            first_epoch: promotion.first_epoch,
        },
        None => Counterpart::Following { partitions },
    }
}

/// Returns the first epoch of the local topic's promotion, if one of the two topics is a copy of
/// the other. A topic from a backup has a promotion too, but its epochs are unrelated.
fn promoted_here_in(
    image: &MetadataImage,
    own: &TopicImage,
    source: &Topic,
    copy: Option<&TopicStatus>,
) -> Option<i32> {
    let state = image.mirrors().topic(own.id())?;
    let is_original = copy.is_some_and(|it| it.source_id == own.id().to_string());
    let is_related = is_original || is_same_topic(state, source);
    is_related.then_some(state.promotion()?.first_epoch)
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

/// The offsets at which the partitions are cut, for those that have records that the source lacks.
fn cuts(states: &BTreeMap<String, MirroredTopic>) -> Offsets {
    states
        .iter()
        .flat_map(|(name, state)| cuts_of(name, state))
        .collect_tree()
}

pub(crate) fn cuts_of(name: &str, state: &MirroredTopic) -> Offsets {
    let cuts = set_aside(state).into_iter().filter_map(|it| {
        Some((
            TopicPartition::from_wire(name, it.partition)?,
            Offset::from_wire(it.start)?,
        ))
    });
    cuts.collect_tree()
}
