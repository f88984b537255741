//! Makes mirrored topics writable.
//!
//! 1. A planned promotion checks that the source's end offsets are stable, that nothing is missing
//!    and that no transaction is open. A read-only source is first asked for the transactions
//!    that may still write.
//! 2. The topics are frozen in a new leader epoch. Once the replicas have settled, no later leader
//!    can have a longer log.
//! 3. A planned promotion copies the offsets, and checks the source's ends again. After any failure
//!    up to here, the topics thaw.
//! 4. The promotion is stored. A topic with open transactions stays read-only until their abort
//!    markers are committed.

pub(crate) mod verdicts;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ottla_client::mirror::{PartitionState, Receipt, SyncStatus, TopicReceipt, TopicStatus};
use ottla_client::{At, Metadata, RETRY_BACKOFF};
use ottla_metadata::mirror::{MirrorChange, MirrorState, Phase};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::clock;
use ottla_telemetry::listing::listed;
use tokio::time::{Instant, sleep};

use super::aborts;
use super::freeze::{Endings, NotYet, SETTLE_WITHIN, ending, settle, thaw};
use super::reversal::REVERSING;
use crate::complete::{Gaps, check_ends, named, open_transactions};
use crate::create::receipt;
use crate::history;
use crate::local::{Local, edited, find, topics_of};
use crate::partition::Offsets;
use crate::selection::is_chosen;
use crate::source::partitions_of;
use crate::standby::check_resumable;
use crate::status::{self, Gathered, Scope};
use crate::sync::groups::{self, Bounds, Occasion};
use crate::sync::{Syncer, schedules, topics};
use verdicts::{Candidate, Motion};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_mirror::promote";

/// The source's end offsets must stay unchanged for this many checks, one second apart.
const STEADY_CHECKS: u32 = 3;

struct Attempt<'a> {
    local: &'a Local,
    mirror: &'a str,
    is_whole: bool,
    /// The topics that are not promoted yet, sorted.
    names: Vec<String>,
    frozen: Phase,
}

/// Makes one attempt at a promotion.
pub(crate) async fn promote(
    local: &Local,
    name: &str,
    topics: &[String],
    force: bool,
    dry_run: bool,
) -> Result<Receipt> {
    let result = if force {
        by_force(local, name, topics, dry_run).await
    } else {
        planned(local, name, topics, dry_run).await
    };
    result.or_else(NotYet::into_receipt)
}

async fn planned(local: &Local, name: &str, topics: &[String], dry_run: bool) -> Result<Receipt> {
    let image = local.image();
    let mirror = find(&image, name)?;
    let attempt = Attempt::new(local, name, topics)?;
    if attempt.is_repeat()? {
        return attempt.finish(topics, SyncStatus::default()).await;
    }
    check_resumable(&image, name)?;
    ensure!(
        mirror.state != MirrorState::Paused,
        "the mirror is paused: run `ottla mirror resume`, so that it can catch up"
    );
    let mut sync = Syncer::new(local, name, mirror)?;
    ensure!(
        !sync.is_standby || attempt.is_whole,
        "a standby is promoted as a whole: leave out --topic"
    );
    // On a standby, a dry run really makes the changes that the next sync would make anyway.
    // Otherwise it would fail on a topic that the source has deleted.
    sync.is_dry_run = dry_run && !sync.is_standby;
    let mut metadata = sync.source.metadata(None).await.map_err(|error| {
        anyhow!(
            "{error}. Try again once it answers. If it is gone for good, --force promotes without \
             the records that were not copied"
        )
    })?;
    if !dry_run {
        // An earlier attempt may have been interrupted.
        attempt.set_phase(&Phase::Following).await?;
    }
    sync.check_origin(&mut metadata).await?;
    sync.sync_access(&metadata).await?;
    // Discard the notes so far, because the ACLs are copied again at the end and produce the same
    // notes.
    sync.status = SyncStatus {
        synced_at_ms: Some(clock::wall().as_millis()),
        ..SyncStatus::default()
    };
    sync.sync_topics(&metadata, topics).await?;
    sync.check()?;
    let attempt = Attempt::new(local, name, topics)?;
    schedules::check_promoted_together(&local.image(), name, &attempt.names)?;
    if !sync.is_standby {
        let notes = schedules::planned_promotion_notes(&local.image(), name, &attempt.names);
        sync.status.notes.extend(notes);
    }
    if dry_run && sync.is_standby {
        return attempt.rehearse(&metadata, sync).await;
    }
    check_transactions_have_ended(&mut sync, &metadata).await?;
    let ends = attempt.steady_ends(&mut sync).await?;
    let gathered = local.gather(Some(name), Scope::Producers).await?;
    sync.sync_starts(&gathered).await?;
    sync.store_missed(&gathered).await?;
    Gaps::of(&attempt.statuses(&gathered, &sync.status), &sync.status).check()?;
    let endings = attempt.preview(&gathered)?;
    check_ends(&endings, &ends)?;
    if dry_run {
        sync.sync_access(&metadata).await?;
        copy_offsets(
            &mut sync,
            &ends
                .into_iter()
                .map(|(key, end)| (key, Offset::ZERO..=end))
                .collect_tree(),
        )
        .await?;
        sync.compare_the_rest().await?;
        return Ok(receipt(receipts(endings), sync.status));
    }
    let promoted = async {
        let (bounds, endings) = attempt.freeze().await?;
        sync.sync_access(&metadata).await?;
        copy_offsets(&mut sync, &bounds)
            .await
            .map_err(|error| NotYet(format!("{error:#}")))?;
        sync.compare_the_rest().await?;
        check_ends(&endings, &attempt.source_ends(&mut sync).await?)?;
        attempt.check_frozen(&mut sync).await?;
        attempt.store(&endings).await
    };
    attempt.thaw_on_error(promoted.await).await?;
    sync.note_writable_source();
    attempt.finish(topics, sync.status).await
}

/// A read-only source lets its open transactions finish, and no new one begin. Its logs are
/// therefore final once none is open. The source's feature level does not matter here, because it
/// can be raised during the pause.
async fn check_transactions_have_ended(sync: &mut Syncer<'_>, metadata: &Metadata) -> Result<()> {
    if !sync.inventory.as_ref().is_some_and(|it| it.is_read_only) {
        return Ok(());
    }
    let mut answers = Vec::new();
    for broker in metadata.brokers.keys() {
        let answer = sync.source.open_transactions(*broker).await;
        let answer = answer.map_err(|error| {
            NotYet(format!(
                "broker {broker} of the source has not listed its open transactions: {error:#}"
            ))
        })?;
        let Some(answer) = answer else {
            // With a broker of an older release, no transaction can write during a pause.
            return Ok(());
        };
        answers.push(answer);
    }
    match verdicts::unfinished_transactions(&answers) {
        Some(reason) => bail!(NotYet(reason)),
        None => Ok(()),
    }
}

async fn by_force(local: &Local, name: &str, topics: &[String], dry_run: bool) -> Result<Receipt> {
    let attempt = Attempt::new(local, name, topics)?;
    if attempt.is_repeat()? {
        let notes = vec![
            "the topics were already promoted; the log of the broker that did it lists what a \
             forced promotion left behind"
                .to_owned(),
        ];
        return attempt
            .finish(
                topics,
                SyncStatus {
                    notes,
                    ..SyncStatus::default()
                },
            )
            .await;
    }
    let image = local.image();
    let ends_standby = !attempt.is_whole && image.mirrors().standby() == Some(name);
    // The first promoted topic makes the whole cluster writable, so the source must not count as
    // active any more.
    ensure!(
        !ends_standby || dry_run || find(&image, name)?.state == MirrorState::Paused,
        "a standby is promoted as a whole: leave out --topic. If a topic cannot be promoted yet, fail over with --except"
    );
    let mut known = status::of_cluster(local, Some(name))
        .await?
        .pop()
        .context("the mirror has just been deleted")?;
    known
        .topics
        .retain(|it| attempt.names.binary_search(&it.name).is_ok());
    let missing = Gaps::of(&known.topics, &known.sync).all();
    let behind = known
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.lag_ms.filter(|_| it.lag == Some(0)));
    let complete_at = behind
        .map(|ms| Some(clock::wall().saturating_sub(Duration::from_millis(ms?))))
        .min()
        .flatten();
    let mut status = SyncStatus {
        notes: known.sync.notes,
        differences: known.sync.differences,
        ..SyncStatus::default()
    };
    if ends_standby {
        status.notes.push("this ends the standby: clients can then change the whole cluster, apart from the other topics".to_owned());
    }
    if !known.options.copy_groups {
        status
            .notes
            .push("the mirror has not copied the offsets or settings of any group".to_owned());
    } else if !known.sync.offsets_confirmed {
        let unconfirmed = groups::unconfirmed_warning(local, &attempt.names).await;
        status.differences.extend(unconfirmed);
    }
    if known.options.copy_groups {
        status.notes.push(
            "groups resume at the offsets of the last sync, which can be older than the copied records, so even an exactly-once job \
             may repeat results"
                .to_owned(),
        );
    }
    status.notes.extend(schedules::forced_promotion_notes(
        &image,
        name,
        &attempt.names,
        known.sync.offsets_confirmed,
    ));

    let promoted = async {
        let frozen = if dry_run {
            None
        } else {
            Some(attempt.freeze().await?)
        };
        let gathered = local.gather(Some(name), Scope::Producers).await?;
        let (bounds, mut endings) = match frozen {
            Some(frozen) => frozen,
            None => (Bounds::new(), attempt.preview(&gathered)?),
        };
        for ending in endings.values_mut() {
            ending.forced = true;
        }
        let split = aborts::split_transactions(&local.image(), &gathered, &endings, complete_at);
        if !dry_run {
            status.notes.extend(groups::renew(local, &bounds).await);
            tracing::warn!(
                target: LOG_TARGET,
                mirror = name,
                ?missing,
                split_transactions = ?split,
                differences = ?status.differences,
                notes = ?status.notes,
                "the mirror is promoted by force"
            );
            attempt.store(&endings).await?;
        }
        anyhow::Ok((endings, split))
    };
    let promoted = promoted.await.map_err(|error| match error.downcast() {
        Ok(NotYet(reason)) => NotYet(format!(
            "{reason}, or promote the other topics first with --except and that topic's name"
        ))
        .into(),
        Err(error) => error,
    });
    let (endings, split_transactions) = attempt.thaw_on_error(promoted).await?;
    let outcome = if dry_run {
        receipt(receipts(endings), status)
    } else {
        attempt.finish(topics, status).await?
    };
    Ok(Receipt {
        missing,
        split_transactions,
        ..outcome
    })
}

impl<'a> Attempt<'a> {
    fn new(local: &'a Local, mirror: &'a str, chosen: &[String]) -> Result<Self> {
        let image = local.image();
        find(&image, mirror)?;
        let mut topics = topics_of(&image, mirror);
        for name in chosen {
            ensure!(
                topics.contains_key(name.as_str()),
                "the mirror {mirror} has no topic {name}: `ottla mirror status` lists its topics"
            );
        }
        topics.retain(|name, (_, state)| state.promotion().is_none() && is_chosen(chosen, name));
        ensure!(
            topics.values().all(|(_, it)| it.phase != REVERSING),
            "the reversal is not finished: run `ottla mirror resume`"
        );
        let frozen = Phase::Frozen(uuid::Uuid::new_v4().as_u64_pair().0);
        Ok(Self {
            local,
            mirror,
            is_whole: chosen.is_empty(),
            names: topics.into_keys().map(str::to_owned).collect(),
            frozen,
        })
    }

    /// Whether an earlier attempt has already stored this whole promotion.
    fn is_repeat(&self) -> Result<bool> {
        Ok(self.names.is_empty()
            && (!self.is_whole
                || find(&self.local.image(), self.mirror)?.state == MirrorState::Promoted))
    }

    fn has(&self, topic: &TopicImage) -> bool {
        self.names
            .binary_search_by(|name| name.as_str().cmp(topic.name()))
            .is_ok()
    }

    async fn source_ends(&self, sync: &mut Syncer<'_>) -> Result<Offsets> {
        let partitions =
            partitions_of(&sync.source.metadata(Some(&self.names)).await?, &self.names);
        let (ends, _) = sync.source.offsets(&partitions, At::Latest).await;
        let silent = named(partitions.iter().filter(|it| !ends.contains_key(*it)));
        ensure!(
            silent.is_empty(),
            NotYet(format!("no leader at the source answers for {silent}"))
        );
        Ok(ends)
    }

    async fn steady_ends(&self, sync: &mut Syncer<'_>) -> Result<Offsets> {
        let mut ends = self.source_ends(sync).await?;
        let mut moves = Vec::new();
        for _ in 0..STEADY_CHECKS {
            sleep(Duration::from_secs(1)).await;
            let before = std::mem::replace(&mut ends, self.source_ends(sync).await?);
            moves.push(named(
                ends.keys().filter(|it| ends.get(*it) != before.get(*it)),
            ));
        }
        let is_read_only = sync.inventory.as_ref().is_some_and(|it| it.is_read_only);
        match verdicts::motion(&moves, is_read_only) {
            Motion::Still => Ok(ends),
            Motion::Settling(moved) => bail!(NotYet(format!(
                "the source's end offset has just advanced in {moved}"
            ))),
            Motion::Written(moved) => {
                let fence = if sync.is_standby {
                    "run `ottla cluster read-only` there"
                } else {
                    "deny Write to User:* with an ACL"
                };
                bail!(
                    "the source's end offset is still advancing in {moved}: stop the producers that write there, or {fence}"
                )
            }
        }
    }

    /// Performs the dry run for a standby. It tolerates writes and lag, because a switch makes the
    /// source read-only only after the dry run.
    async fn rehearse(&self, metadata: &Metadata, mut sync: Syncer<'_>) -> Result<Receipt> {
        let gathered = self
            .local
            .gather(Some(self.mirror), Scope::Producers)
            .await?;
        sync.sync_starts(&gathered).await?;
        sync.store_missed(&gathered).await?;
        let mut topics = self.statuses(&gathered, &sync.status);
        for topic in &mut topics {
            topic
                .partitions
                .retain(|it| it.state != PartitionState::Mirroring || !it.missing.is_empty());
        }
        Gaps::of(&topics, &sync.status).check()?;
        let endings = self.preview(&gathered)?;
        let open = open_transactions(&endings);
        if !open.is_empty() {
            sync.status.notes.push(format!("a transaction is open in {open}: a switch waits for it, and nobody can write meanwhile"));
        }
        sync.sync_access(metadata).await?;
        if let Some(groups) = sync.read_groups(false).await? {
            let image = self.local.image();
            let topics = topics_of(&image, self.mirror).into_values();
            groups.check(
                &gathered.bounds(topics.map(|(topic, _)| topic)),
                &mut sync.status,
            );
        }
        sync.compare_the_rest().await?;
        Ok(receipt(receipts(endings), sync.status))
    }

    fn statuses(&self, gathered: &Gathered, sync: &SyncStatus) -> Vec<TopicStatus> {
        let mut topics = gathered.topics(&self.local.image(), self.mirror, sync);
        topics.retain(|it| self.names.binary_search(&it.name).is_ok());
        topics
    }

    /// Repeats the checks after the freeze. Since the first check, the source may have created a
    /// topic, and a local log may have lost records.
    async fn check_frozen(&self, sync: &mut Syncer<'_>) -> Result<()> {
        let metadata = sync.source.metadata(None).await?;
        let image = self.local.image();
        let wanted = topics::wanted(
            &image,
            self.mirror,
            find(&image, self.mirror)?,
            &sync.selection,
            &metadata,
        );
        let new = listed(
            wanted
                .iter()
                .filter(|it| self.is_whole && self.names.binary_search(it).is_err()),
        );
        ensure!(
            new.is_empty(),
            NotYet(format!("the source has just created the topic {new}"))
        );
        let mut topics = self.statuses(
            &self.local.gather(Some(self.mirror), Scope::Broker).await?,
            &sync.status,
        );
        for topic in &mut topics {
            topic.partitions.retain(|it| !it.missing.is_empty());
        }
        Gaps::of(&topics, &sync.status).check()
    }

    /// Returns the promotions at the current log end offsets, without freezing the topics.
    fn preview(&self, gathered: &Gathered) -> Result<Endings> {
        let image = self.local.image();
        let topics = topics_of(&image, self.mirror)
            .into_iter()
            .filter(|(_, (it, _))| self.has(it));
        topics
            .map(|(name, (topic, _))| {
                Ok((name.to_owned(), ending(&image, gathered, topic, false)?))
            })
            .collect()
    }

    async fn set_phase(&self, phase: &Phase) -> Result<()> {
        self.local
            .edit_topics(self.mirror, &|topic, state| {
                if self.has(topic) && state.promotion().is_none() {
                    state.phase = phase.clone();
                }
            })
            .await
    }

    async fn freeze(&self) -> Result<(Bounds, Endings)> {
        self.set_phase(&self.frozen).await?;
        settle(self.local, self.mirror, &self.frozen).await
    }

    async fn thaw_on_error<T>(&self, result: Result<T>) -> Result<T> {
        if result.is_err() {
            let thawed = thaw(self.local, self.mirror, &self.frozen).await;
            thawed.context("the promotion has failed, and the topics stay frozen until you run it again or run `ottla mirror resume`")?;
        }
        result
    }

    async fn store(&self, endings: &Endings) -> Result<()> {
        let mut decide = |image: &MetadataImage| {
            for (name, (topic, state)) in topics_of(image, self.mirror) {
                let topic = Candidate {
                    is_chosen: self.has(topic),
                    phase: &state.phase,
                    has_ending: endings.contains_key(name),
                };
                ensure!(
                    !topic.blocks(&self.frozen, self.is_whole),
                    NotYet(format!("the topic {name} has changed during the promotion"))
                );
            }
            let change = edited(image, self.mirror, &|topic, state| {
                if let Some(promotion) = endings.get(&**topic.name()).cloned() {
                    verdicts::promote(state, promotion);
                }
            });
            let mut mirror = find(image, self.mirror)?.clone();
            mirror.promoted.extend(endings.keys().cloned());
            mirror.promoted.sort_unstable();
            mirror.promoted.dedup();
            let mut history = history::of(image, self.mirror);
            if self.is_whole {
                mirror.state = MirrorState::Promoted;
                history.promoted_topics = history::promoted_topics(image, self.mirror);
            }
            Ok(MirrorChange {
                addition: history::stored(image, self.mirror, history),
                mirror: Some(mirror),
                ..change
            })
        };
        self.local.update(self.mirror, &mut decide).await
    }

    /// Returns once the chosen topics accept writes. If the order is a repetition, the receipt
    /// lists the topics that the first order has promoted.
    async fn finish(&self, chosen: &[String], status: SyncStatus) -> Result<Receipt> {
        aborts::finish(self.local, self.mirror, Duration::ZERO).await?;
        let deadline = Instant::now() + SETTLE_WITHIN;
        // Wait for all leaders, because one that has not applied the promotion would refuse a
        // producer with a non-retriable error.
        while self
            .local
            .gather(Some(self.mirror), Scope::Broker)
            .await?
            .has_any_of(&self.names)
        {
            ensure!(
                Instant::now() < deadline,
                "the promotion is stored, but a broker has not applied it yet: run `ottla cluster health`"
            );
            sleep(RETRY_BACKOFF).await;
        }
        let image = self.local.image();
        let topics = topics_of(&image, self.mirror)
            .into_iter()
            .filter(|(name, (topic, _))| {
                self.has(topic) || (self.names.is_empty() && is_chosen(chosen, name))
            });
        let endings = topics
            .filter_map(|(name, (_, state))| Some((name.to_owned(), state.promotion()?.clone())));
        Ok(receipt(receipts(endings.collect_tree()), status))
    }
}

fn receipts(endings: Endings) -> Vec<TopicReceipt> {
    let receipts = endings.into_iter().map(|(name, it)| TopicReceipt {
        name,
        partitions: it.end_offsets.len(),
        promotion: Some(it),
        ..TopicReceipt::default()
    });
    receipts.collect()
}

async fn copy_offsets(sync: &mut Syncer<'_>, bounds: &Bounds) -> Result<()> {
    let Some(mut groups) = sync.read_groups(true).await? else {
        return Ok(());
    };
    groups
        .complete(
            sync.local,
            &mut sync.source.client,
            &|name| sync.selection.has_group(name),
            bounds,
        )
        .await?;
    let occasion = if sync.is_dry_run {
        Occasion::DryRun
    } else {
        Occasion::Promotion
    };
    sync.copy_group_settings(&groups).await?;
    groups.copy(sync, bounds, occasion).await?;
    let reading = groups.reading(bounds);
    if !reading.is_empty() {
        sync.status.notes.push(format!(
            "these groups still have members at the source, so records that they consume there \
             from now on will be read again here: {}",
            listed(reading)
        ));
    }
    sync.check()
}
