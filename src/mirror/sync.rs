//! Keeps everything but the records equal to the source: topics, partitions, settings, ACLs, quotas and offsets.
//!
//! One broker does this at intervals, and a promotion does it once more.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use ottla_client::mirror::{OffsetRange, SyncStatus};
use ottla_client::{At, Metadata, Topic};
use ottla_storage::pace::Backoff;
use tokio::time::sleep;

use super::access::Here;
use super::groups::{Groups, Occasion};
use super::local::{Local, Refused, find, topics_of};
use super::selection::{Selection, is_chosen};
use super::source::{Source, explained, partitions_of};
use super::status::{Gathered, Scope, beyond};
use super::topics::{self, Comparison, is_same_topic};
use super::{aborts, listed};
use crate::broker::apply::topic_config;
use crate::clock;
use crate::metadata::MetadataImage;
use crate::metadata::epochs::MIRROR_LEAD;
use crate::metadata::mirror::{Mirror, MirrorChange, MirrorState, Phase, SourceTopic, Stop};

/// The first pause after a round with a problem, or with offsets beyond the first copy of the records. It doubles up to the sync interval.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The progress of a compacted topic is stored four times in each `delete.retention.ms`, but not more often than this.
const STORE_EVERY_MIN: Duration = Duration::from_secs(5);

/// The broker that carries out a forced promotion gets this long to abort the transactions itself.
const ABORTS_OVERDUE: Duration = Duration::from_secs(30);

/// What the last round has found.
#[derive(Clone, Default)]
pub(super) struct Findings {
    pub(super) status: SyncStatus,
    pub(super) late_writes: BTreeMap<String, Vec<OffsetRange>>,
}

/// Runs until it is dropped.
pub(super) async fn run(
    local: Local,
    name: Arc<str>,
    mirror: Arc<Mirror>,
    findings: Rc<RefCell<Findings>>,
) {
    let mut sync = match Syncer::new(&local, &name, &mirror) {
        Ok(sync) => sync,
        Err(error) => {
            return findings
                .borrow_mut()
                .status
                .problems
                .push(error.to_string());
        }
    };
    let interval = Duration::from_millis(mirror.options.sync_interval_ms);
    let mut backoff = Backoff::new(RETRY_AFTER, interval);
    loop {
        let (began, before) = (clock::wall(), findings.borrow().clone());
        let mut late_writes = before.late_writes.clone();
        let round = sync.round(&mut late_writes).await;
        sync.note(round);
        let mut status = std::mem::take(&mut sync.status);
        let is_fine = status.problems.is_empty();
        let is_synced = is_fine && mirror.state == MirrorState::Running;
        status.synced_at_ms = is_synced
            .then(|| began.as_millis())
            .or(before.status.synced_at_ms);
        for problem in status
            .problems
            .iter()
            .filter(|it| !before.status.problems.contains(it))
        {
            tracing::warn!(mirror = %name, "{}", ottla_client::printable(problem));
        }
        for topic in late_writes
            .keys()
            .filter(|it| !before.late_writes.contains_key(*it))
        {
            tracing::warn!(mirror = %name, topic, "the source has records that the promoted topic does not have");
        }
        findings.replace(Findings {
            status,
            late_writes,
        });
        if is_fine && sync.has_caught_up {
            backoff.reset();
            sleep(interval).await;
        } else {
            sleep(backoff.fail()).await;
        }
    }
}

/// Compares one mirror with its source, and collects what it finds in `status`.
pub(super) struct Syncer<'a> {
    pub(super) local: &'a Local,
    pub(super) name: &'a str,
    pub(super) source: Source,
    pub(super) selection: Selection,
    pub(super) status: SyncStatus,
    copies_groups: bool,
    /// Whether the controller only checks the changes.
    pub(super) is_dry_run: bool,
    /// Whether offsets were once copied while no partition lagged. Until then they may have been cut to the local logs.
    has_caught_up: bool,
}

impl<'a> Syncer<'a> {
    pub(super) fn new(local: &'a Local, name: &'a str, mirror: &Mirror) -> Result<Self> {
        let selection = Selection::of(&mirror.options)?;
        Ok(Self {
            local,
            name,
            source: Source::of(&local.broker, mirror)?,
            selection,
            status: SyncStatus::default(),
            copies_groups: mirror.options.copy_groups,
            is_dry_run: false,
            has_caught_up: !mirror.options.copy_groups || mirror.state != MirrorState::Running,
        })
    }

    fn note(&mut self, result: Result<()>) {
        self.status
            .problems
            .extend(result.err().map(|error| format!("{error:#}")));
    }

    /// Turns the problems that were found into an error.
    pub(super) fn check(&self) -> Result<()> {
        ensure!(
            self.status.problems.is_empty(),
            self.status.problems.join(". ")
        );
        Ok(())
    }

    async fn round(&mut self, late_writes: &mut BTreeMap<String, Vec<OffsetRange>>) -> Result<()> {
        let local = self.local;
        let gathered = local.gather(Some(self.name), Scope::Broker).await?;
        gathered.add_remarks(&mut self.status);
        self.store_progress(&gathered).await?;
        self.note(aborts::finish(local, self.name, ABORTS_OVERDUE).await);
        let state = find(&local.image(), self.name)?.state;
        let metadata = match self.source.metadata(None).await {
            Err(error) if state == MirrorState::Promoted => {
                self.status
                    .notes
                    .push(format!("late writes cannot be seen: {error}"));
                return Ok(());
            }
            metadata => metadata?,
        };
        self.find_late_writes(&metadata, late_writes).await;
        self.find_late_topics(&metadata).await?;
        if state == MirrorState::Running {
            let topics = self.topics(&metadata, &[]).await;
            self.note(topics);
            let access = self.access().await;
            self.note(access);
            self.offsets(&metadata).await?;
        }
        Ok(())
    }

    /// Puts into the metadata what the next leaders of the partitions have to know.
    async fn store_progress(&self, gathered: &Gathered) -> Result<()> {
        let (local, image) = (self.local, self.local.image());
        local
            .edit_topics(self.name, &|topic, state| {
                if state.phase != Phase::Following {
                    return;
                }
                for (partition, report) in gathered.about(topic) {
                    let reason = report
                        .and_then(|it| it.new_stop.clone())
                        .filter(|_| state.stop_of(partition).is_none());
                    state
                        .stops
                        .extend(reason.map(|reason| Stop { partition, reason }));
                }
                let config = topic_config(local.broker.here(), &image, topic.id());
                let every = (config.delete_retention / 4)
                    .max(STORE_EVERY_MIN)
                    .as_millis();
                let is_due = |since: &i64| {
                    config.cleanup.compact
                        && u128::try_from(since - state.complete_at).is_ok_and(|gain| gain >= every)
                };
                let since = gathered
                    .about(topic)
                    .map(|(_, report)| report?.safe_since)
                    .min()
                    .flatten();
                state.complete_at = since.filter(is_due).unwrap_or(state.complete_at);
            })
            .await
    }

    /// Creates the topics and partitions that are missing here, and copies their settings. If `chosen` has names, it looks only at those.
    pub(super) async fn topics(&mut self, metadata: &Metadata, chosen: &[String]) -> Result<()> {
        let image = self.local.image();
        let mut wanted = topics::wanted(
            &image,
            (self.name, find(&image, self.name)?),
            &self.selection,
            metadata,
        );
        wanted.retain(|name| is_chosen(chosen, name));
        let described = self.source.settings(&wanted).await?;
        let image = self.local.image();
        let changes = self.comparison(&image, metadata).changes(
            &described,
            &BTreeMap::new(),
            &mut self.status,
        );
        let mut gone = topics_of(&image, self.name);
        gone.retain(|name, (_, state)| {
            state.promotion().is_none()
                && is_chosen(chosen, name)
                && !metadata.topics.contains_key(*name)
        });
        if !gone.is_empty() {
            self.status.problems.push(format!(
                "the source has deleted the topic {}, or hides it from the mirror's user: delete it here too, or keep this copy with `ottla mirror promote --force --topic`",
                listed(gone.keys())
            ));
        }
        // One impossible topic must not hold up the others, so a refused change is halved.
        let mut open = vec![&changes[..]];
        while let Some(changes) = open.pop() {
            match self.store_topics(changes).await {
                Err(error) if error.is::<Refused>() && changes.len() > 1 => {
                    open.extend(<[_; 2]>::from(changes.split_at(changes.len() / 2)));
                }
                Err(error) if error.is::<Refused>() => self.note(Err(error)),
                stored => stored?,
            }
        }
        Ok(())
    }

    pub(super) fn comparison<'c>(
        &self,
        image: &'c MetadataImage,
        source: &'c Metadata,
    ) -> Comparison<'c>
    where
        'a: 'c,
    {
        let defaults = self.local.broker.config_layers(image, None);
        Comparison {
            image,
            defaults,
            mirror: self.name,
            source,
            now: clock::wall(),
        }
    }

    async fn store_topics(&self, changes: &[SourceTopic]) -> Result<()> {
        let mut decide = |image: &MetadataImage| {
            let (mirror, own) = (find(image, self.name)?, topics_of(image, self.name));
            let is_still_due = |topic: &&SourceTopic| match own.get(&*topic.name) {
                Some((_, state)) => topic.first_state.is_none() && state.phase == Phase::Following,
                None => {
                    topic.first_state.is_some()
                        && mirror.promoted.binary_search(&topic.name).is_err()
                }
            };
            let topics = changes
                .iter()
                .filter(|_| mirror.state == MirrorState::Running)
                .filter(is_still_due);
            Ok(MirrorChange {
                topics: topics.cloned().collect(),
                validate_only: self.is_dry_run,
                ..MirrorChange::default()
            })
        };
        self.local.update(self.name, &mut decide).await
    }

    /// Copies ACLs and quotas.
    pub(super) async fn access(&mut self) -> Result<()> {
        let access = self
            .source
            .access(&find(&self.local.image(), self.name)?.options)
            .await?;
        let before = self.status.clone();
        let mut decide = |image: &MetadataImage| {
            let mut mirror = find(image, self.name)?.clone();
            let here = Here {
                image,
                selection: &self.selection,
                topics: topics_of(image, self.name).into_keys().collect(),
                is_creation: false,
                has_authorizer: self.local.broker.security.access.has_authorizer(),
            };
            self.status = before.clone();
            let is_change = mirror.state == MirrorState::Running
                && access.copy_into(&mut mirror, &here, &mut self.status);
            Ok(MirrorChange {
                mirror: is_change.then_some(mirror),
                validate_only: self.is_dry_run,
                ..MirrorChange::default()
            })
        };
        self.local.update(self.name, &mut decide).await
    }

    /// The source's groups, if the mirror copies them.
    pub(super) async fn groups(&mut self, require_stable: bool) -> Result<Option<Groups>> {
        if !self.copies_groups {
            return Ok(None);
        }
        let is_wanted = |name: &str| self.selection.has_group(name);
        let groups = Groups::read(&mut self.source.client, &is_wanted, require_stable)
            .await
            .map_err(explained)?;
        if !self.source.lists_all_groups().await? {
            ensure!(
                !groups.is_empty(),
                "the source shows the mirror's user no group, and may be hiding them: grant the user Describe on the cluster and on the groups, or use --no-groups"
            );
            self.status.notes.push("the mirror's user lacks Describe on the source cluster, so groups that it may not describe are left out unnoticed".to_owned());
        }
        Ok(Some(groups))
    }

    async fn offsets(&mut self, metadata: &Metadata) -> Result<()> {
        let Some(groups) = self.groups(false).await? else {
            return Ok(());
        };
        let local = self.local;
        let gathered = local.gather(Some(self.name), Scope::Broker).await?;
        ensure!(
            local.broker.has_controller(),
            "this broker has lost contact with the controller"
        );
        let (mut versions, image) = (local.broker.metadata.versions(), local.image());
        let mut topics = topics_of(&image, self.name);
        topics.retain(|name, (_, state)| {
            state.phase == Phase::Following
                && metadata
                    .topics
                    .get(*name)
                    .is_some_and(|it| is_same_topic(state, it))
        });
        let bounds = gathered.bounds(topics.values().map(|(topic, _)| *topic));
        self.has_caught_up |= topics
            .values()
            .flat_map(|(topic, _)| gathered.about(topic))
            .all(|(_, report)| report.is_some_and(|it| it.status.lag == Some(0)));
        // Once a promotion has begun, these offsets could overwrite newer ones.
        let promoted = versions.wait_for(|_| {
            let now = local.image();
            topics.values().any(|(topic, _)| {
                now.mirrors()
                    .topic(topic.id())
                    .is_none_or(|it| it.phase != Phase::Following)
            })
        });
        tokio::select! {
            biased;
            _ = promoted => Ok(()),
            copied = groups.copy(local, &bounds, Occasion::Sync, &mut self.status) => copied,
        }
    }

    /// Reports the records in topics that the source has created, or created anew, since the promotion.
    async fn find_late_topics(&mut self, metadata: &Metadata) -> Result<()> {
        let image = self.local.image();
        let (mirror, own) = (find(&image, self.name)?, topics_of(&image, self.name));
        let late = metadata
            .topics
            .iter()
            .filter(|(name, topic)| match own.get(name.as_str()) {
                Some((_, state)) => state.promotion().is_some_and(|it| {
                    !is_same_topic(state, topic) && !is_reversed(topic, it.first_epoch)
                }),
                None => {
                    mirror.state == MirrorState::Promoted
                        && self.selection.has_topic(name)
                        && mirror.promoted.binary_search(name).is_err()
                        && !is_reversed(topic, MIRROR_LEAD)
                }
            });
        let late: Vec<_> = late.map(|(name, _)| name.clone()).collect();
        let (ends, _) = self
            .source
            .offsets(&partitions_of(metadata, &late), At::Latest)
            .await;
        let mut written: Vec<_> = ends
            .into_iter()
            .filter(|(_, end)| *end > 0)
            .map(|((name, _), _)| name)
            .collect();
        written.dedup();
        if !written.is_empty() {
            self.status.problems.push(format!("the source has records in {}, which it has created since the promotion: move the producers, and copy the records if you need them", listed(written)));
        }
        Ok(())
    }

    async fn find_late_writes(
        &mut self,
        metadata: &Metadata,
        found: &mut BTreeMap<String, Vec<OffsetRange>>,
    ) {
        let image = self.local.image();
        let mut reversed = Vec::new();
        let promoted = topics_of(&image, self.name)
            .into_iter()
            .filter_map(|(name, (_, state))| {
                let (promotion, topic) = (state.promotion()?, metadata.topics.get(name)?);
                let is_reversed = is_reversed(topic, promotion.first_epoch);
                reversed.extend(is_reversed.then_some(name));
                (is_same_topic(state, topic) && !is_reversed).then(|| (name.to_owned(), promotion))
            });
        let promoted: BTreeMap<_, _> = promoted.collect();
        if !reversed.is_empty() {
            self.status.notes.push(format!("late writes are no longer reported for {}, because the source has been reversed or has recovered its quorum", listed(reversed)));
        }
        found.retain(|name, _| promoted.contains_key(name));
        let names: Vec<_> = promoted.keys().cloned().collect();
        let (ends, _) = self
            .source
            .offsets(&partitions_of(metadata, &names), At::Latest)
            .await;
        for (name, promotion) in promoted {
            let ends = ends.range((name.clone(), 0)..=(name.clone(), i32::MAX));
            let late = beyond(
                &promotion.end_offsets,
                ends.map(|((_, index), end)| (*index, *end)),
            );
            if !late.is_empty() {
                found.insert(name, late);
            }
        }
    }
}

/// After a reversal the source copies this cluster's records, in leader epochs that it would not reach by itself.
fn is_reversed(topic: &Topic, first_epoch: i32) -> bool {
    topic
        .partitions
        .values()
        .all(|it| it.leader_epoch >= first_epoch)
}
