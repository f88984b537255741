//! Checks whether the source is still the cluster that was mirrored. After a recovery, a restore or
//! a rollback to a disk snapshot, the source keeps its cluster id but may have lost anything else.
//! The copy may then be the only remaining data.
//!
//! X8: once the source has contradicted the copy, the mirror copies nothing from it until an
//! operator decides.

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::mirror::{Receipt, from_json};
use ottla_client::{ClientError, Metadata, Topic};
use ottla_metadata::epochs::is_jump;
use ottla_metadata::mirror::{
    MirrorChange, MirrorState, MirroredTopic, Phase, StandbyChange, Standing, Stop,
};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_mirrors::DescribeMirrorsRequest;

use super::create::receipt;
use super::history;
use super::local::{Local, edited, effects, find, topics_of};
use super::position::{self, Continuity};
use super::source::{Source, explained};
use super::standby::{NO_INVENTORY, Rights, check_resumable, keep, rules};
use super::status::Scope;
use super::sync::Syncer;
use crate::failover::reversal::Plan;
use crate::records::contradiction::{self, Contradiction, NEW_SOURCE};
use crate::sync::topics::{self, is_same_topic};

/// `None` if the source is Kafka or an older ottla, or if the mirror's user may not describe the
/// cluster.
pub(super) async fn incarnation(source: &mut Source) -> Result<Option<String>> {
    if !source.lists_all_groups().await? {
        return Ok(None);
    }
    let request = DescribeMirrorsRequest {
        name: None,
        scope: Scope::Incarnation as i8,
    };
    let answer = match source.client.call_known(&request).await {
        Err(ClientError::NoCommonVersion { .. }) => return Ok(None),
        answer => answer.map_err(explained)?,
    };
    let response = answer.decode()?;
    if response.error_code == ErrorCode::InvalidRequest {
        return Ok(None);
    }
    answer.check(response.error_code).map_err(explained)?;
    Ok(Some(from_json(&response.mirrors)?))
}

/// Whether a topic's leader epochs show a recovery or a restore since `epoch`.
pub(super) fn has_jumped(topic: &Topic, epoch: i32) -> bool {
    topic
        .partitions
        .values()
        .any(|it| is_jump(epoch, it.leader_epoch))
}

const BEHIND: &str = "the source has answered with older metadata than before, so nothing but records is copied: if \
    this persists, check its health, or follow it as it is now with `ottla mirror resume --accept-source`";

/// Whether the leader epochs of a followed topic show a recovery or a restore.
fn has_jumps(image: &MetadataImage, mirror: &str, source: &Metadata) -> bool {
    topics_of(image, mirror)
        .into_iter()
        .any(|(name, (own, state))| {
            let Some(topic) = source.topics.get(name) else {
                return false;
            };
            let is_comparable = state.promotion().is_none()
                && is_same_topic(state, topic)
                && topic.partitions.len() >= own.partition_count();
            let epoch = own.partitions().map(|(_, it)| it.leader_epoch.get()).max();
            is_comparable && epoch.is_some_and(|epoch| has_jumped(topic, epoch))
        })
}

fn stop(topic: &TopicImage, state: &mut MirroredTopic, reason: &str) {
    for (index, _) in topic.partitions() {
        if state.phase == Phase::Following && state.stop_of(index.get()).is_none() {
            state.stops.push(Stop {
                partition: index.get(),
                reason: reason.to_owned(),
            });
        }
    }
}

/// The change that stops a mirror whose source has another history. It stays stopped even if all
/// its topics are deleted.
fn stopped(image: &MetadataImage, mirror: &str) -> MirrorChange {
    let mut change = edited(image, mirror, &|topic, state| {
        // The advice in other stop reasons cannot work until the source is accepted. A partition
        // that still differs then stops again.
        if state.phase == Phase::Following {
            state.stops.clear();
        }
        stop(topic, state, NEW_SOURCE);
    });
    let standing = Standing {
        is_contradicted: true,
        ..history::standing(image, mirror)
    };
    change.standby.standing = history::stored_standing(image, mirror, standing);
    change
}

/// Stops the copies of topics that the source has created anew. The leaders detect that too, but
/// possibly only after the sync has copied the new topic's ACLs.
fn with_recreated_stopped(image: &MetadataImage, mirror: &str, source: &Metadata) -> MirrorChange {
    if image.mirrors().is_standby(mirror) {
        return MirrorChange::default();
    }
    edited(image, mirror, &|topic, state| {
        let there = source.topics.get(&**topic.name());
        if there.is_some_and(|it| !it.error.is_error() && !is_same_topic(state, it)) {
            stop(topic, state, &Contradiction::Recreated.reason("", false));
        }
    })
}

impl Syncer<'_> {
    /// Fails if the source is a new one, or contradicts the copy in another way.
    pub(super) async fn check_origin(&mut self, metadata: &mut Metadata) -> Result<()> {
        self.incarnation = incarnation(&mut self.source).await?;
        let mut is_new = false;
        let mut decide = |image: &MetadataImage| {
            find(image, self.name)?;
            let mut history = history::of(image, self.name);
            let is_other = matches!((&history.source_incarnation, &self.incarnation), (Some(old), Some(new)) if old != new);
            is_new = is_other || has_jumps(image, self.name, metadata);
            if is_new {
                return Ok(stopped(image, self.name));
            }
            history.source_incarnation = self.incarnation.clone().or(history.source_incarnation);
            Ok(MirrorChange {
                addition: history::stored(image, self.name, history),
                ..with_recreated_stopped(image, self.name, metadata)
            })
        };
        self.local.update(self.name, &mut decide).await?;
        ensure!(!is_new, NEW_SOURCE);
        self.check_position().await?;
        self.keep_known_topics(metadata)?;
        self.check_halt()
    }

    pub(super) fn check_halt(&self) -> Result<()> {
        match contradiction::halt(&self.local.image(), self.name) {
            Some(reason) => bail!(reason),
            None => Ok(()),
        }
    }

    /// Reads the source's inventory, and fails unless its position continues the history that the
    /// mirror has seen.
    pub(super) async fn check_position(&mut self) -> Result<()> {
        // Read this before asking the source. Another broker may store a newer position meanwhile,
        // and the answer would look outdated.
        let seen = history::standing(&self.local.image(), self.name);
        ensure!(!seen.is_contradicted, NEW_SOURCE);
        self.inventory = self.source.inventory().await?;
        let Some(now) = self.inventory.as_ref().map(|it| &it.position) else {
            // A source that was rolled back to an earlier release has forgotten its random
            // incarnation.
            let is_earlier_release = self.incarnation.is_some();
            if is_earlier_release {
                self.local
                    .edit_standing(self.name, &|it| it.position = None)
                    .await?;
            }
            return Ok(());
        };
        match seen
            .position
            .map_or(Continuity::Continues, |seen| position::judge(&seen, now))
        {
            Continuity::Continues => {
                let advance = |standing: &mut Standing| {
                    if standing
                        .position
                        .as_ref()
                        .is_none_or(|it| it.version <= now.version)
                    {
                        standing.position = Some(now.clone());
                    }
                };
                self.local.edit_standing(self.name, &advance).await
            }
            Continuity::Behind => bail!(BEHIND),
            Continuity::Contradicts => {
                self.local
                    .update(self.name, &mut |image| Ok(stopped(image, self.name)))
                    .await?;
                bail!(NEW_SOURCE)
            }
        }
    }

    /// Fails if the answers since [`Self::check_origin`] may have come from a new source.
    pub(super) async fn confirm_origin(&mut self) -> Result<()> {
        let is_same = match &self.inventory {
            Some(inventory) => {
                position::judge(&inventory.position, &self.source.position().await?)
                    == Continuity::Continues
            }
            None => {
                self.incarnation.is_none()
                    || incarnation(&mut self.source).await? == self.incarnation
            }
        };
        ensure!(
            is_same,
            "the source has changed during the comparison, which has to be repeated"
        );
        Ok(())
    }
}

/// Makes the copy follow the source in its current state. A partition whose records differ from the
/// source's stops again.
pub(super) async fn accept(local: &Local, name: &str, dry_run: bool) -> Result<Receipt> {
    let image = local.image();
    let mirror = find(&image, name)?;
    let mut sync = Syncer::new(local, name, mirror)?;
    sync.incarnation = incarnation(&mut sync.source).await?;
    let mut metadata = sync.source.metadata(None).await?;
    sync.inventory = sync.source.inventory().await?;
    sync.keep_known_topics(&mut metadata)?;
    let wanted = topics::wanted(&image, name, mirror, &sync.selection, &metadata);
    let described = sync.source.settings(&wanted).await?;
    let access = sync.read_access(&mirror.options).await?;
    let rights = sync.read_rights(access).await?;
    let mut outcome = Receipt::default();
    let mut decide = |image: &MetadataImage| {
        let mut mirror = find(image, name)?.clone();
        let mut history = history::of(image, name);
        let mut status = sync.status.clone();
        ensure!(
            mirror.state != MirrorState::Promoted,
            "the mirror {name} is promoted, and follows no source"
        );
        check_resumable(image, name)?;
        mirror.state = MirrorState::Running;
        topics::compare_sets(
            image,
            name,
            &mirror,
            &sync.selection,
            &[],
            &metadata,
            &mut status,
        );
        status.notes.push("the copy also follows the source's log starts, and the offsets and settings of its groups".to_owned());
        history.source_incarnation.clone_from(&sync.incarnation);
        let mut plan = Plan::default();
        let mut standby = StandbyChange::default();
        match &rights {
            Rights::Chosen(access) => access.copy_into(
                &mut mirror,
                &mut history,
                &sync.here(image, &wanted),
                &mut status,
            ),
            Rights::Exact(original) => {
                standby = sync.equal_to(image, original)?;
                plan.kept = rules::absent_topics(
                    image,
                    name,
                    sync.inventory.as_ref().context(NO_INVENTORY)?,
                );
                // The deleted topics are not problems, because the receipt lists them as changes.
                status.problems.clear();
            }
        }
        standby.standing = history::stored_standing(image, name, sync.fresh_standing());
        let mut change = MirrorChange {
            mirror: Some(mirror),
            topics: sync
                .comparison(image, &metadata)
                .changes(&described, &plan, &mut status),
            addition: history::stored(image, name, history),
            standby,
            validate_only: dry_run,
            ..edited(image, name, &|_, state| state.stops.clear())
        };
        keep(&mut change, &plan.kept);
        outcome = Receipt {
            changes: effects(&change, name, image),
            missing: status.problems.clone(),
            ..receipt(Vec::new(), status)
        };
        Ok(change)
    };
    local.update(name, &mut decide).await?;
    Ok(outcome)
}
