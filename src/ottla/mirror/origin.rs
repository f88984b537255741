//! Tells whether the source is still the cluster that was mirrored. A recovery or a restore keeps the cluster id, but may lose
//! anything else, and the copy may then be all that is left.

use anyhow::{Result, bail, ensure};
use ottla_client::mirror::{Receipt, from_json};
use ottla_client::{ClientError, Metadata, Topic};

use super::create::receipt;
use super::history;
use super::local::{Local, edited, effects, find, topics_of};
use super::reversal::Plan;
use super::source::{Source, explained};
use super::status::Scope;
use super::sync::Syncer;
use super::topics::{self, is_same_topic};
use crate::metadata::MetadataImage;
use crate::metadata::epochs::is_jump;
use crate::metadata::mirror::{MirrorChange, MirrorState, Phase, Stop};
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::describe_mirrors::DescribeMirrorsRequest;

pub(super) const NEW_SOURCE: &str = "the source was recovered, restored or created anew, so the \
    mirror has stopped: keep this copy with `ottla mirror promote --force`, or follow the source \
    with `ottla mirror resume --accept-source`";

/// `None` if the source is Kafka or an older ottla, or if the mirror's user may not describe the cluster.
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

impl Syncer<'_> {
    /// Stops all partitions and fails if the source is a new one.
    pub(super) async fn check_origin(&mut self, metadata: &Metadata) -> Result<()> {
        self.incarnation = incarnation(&mut self.source).await?;
        let mut is_new = false;
        let mut decide = |image: &MetadataImage| {
            find(image, self.name)?;
            let mut history = history::of(image, self.name);
            let jumps = topics_of(image, self.name)
                .into_iter()
                .any(|(name, (own, state))| {
                    let source = metadata.topics.get(name).filter(|it| {
                        state.promotion().is_none()
                            && is_same_topic(state, it)
                            && it.partitions.len() >= own.partition_count()
                    });
                    source
                        .zip(own.partitions().map(|(_, it)| it.leader_epoch.get()).max())
                        .is_some_and(|(source, epoch)| has_jumped(source, epoch))
                });
            is_new = jumps
                || history
                    .source_incarnation
                    .as_ref()
                    .zip(self.incarnation.as_ref())
                    .is_some_and(|(old, new)| old != new);
            if !is_new {
                history.source_incarnation =
                    self.incarnation.clone().or(history.source_incarnation);
                return Ok(MirrorChange {
                    addition: history::stored(image, self.name, history),
                    ..MirrorChange::default()
                });
            }
            Ok(edited(image, self.name, &|topic, state| {
                for (index, _) in topic.partitions() {
                    if state.phase == Phase::Following && state.stop_of(index.get()).is_none() {
                        state.stops.push(Stop {
                            partition: index.get(),
                            reason: NEW_SOURCE.to_owned(),
                        });
                    }
                }
            }))
        };
        self.local.update(self.name, &mut decide).await?;
        if is_new {
            bail!(NEW_SOURCE);
        }
        Ok(())
    }

    /// Fails if the answers since [`Self::check_origin`] may have come from a new source.
    pub(super) async fn confirm_origin(&mut self) -> Result<()> {
        if self.incarnation.is_some() {
            ensure!(
                incarnation(&mut self.source).await? == self.incarnation,
                "the source has changed during the comparison, which has to be repeated"
            );
        }
        Ok(())
    }
}

/// Makes the copy follow the source as it is now. A partition whose records differ from the source's stops again.
pub(super) async fn accept(local: &Local, name: &str, dry_run: bool) -> Result<Receipt> {
    let image = local.image();
    let mirror = find(&image, name)?;
    let mut sync = Syncer::new(local, name, mirror)?;
    sync.incarnation = incarnation(&mut sync.source).await?;
    let metadata = sync.source.metadata(None).await?;
    let wanted = topics::wanted(&image, name, mirror, &sync.selection, &metadata);
    let described = sync.source.settings(&wanted).await?;
    let access = sync.source.access(&mirror.options).await?;
    let mut outcome = Receipt::default();
    let mut decide = |image: &MetadataImage| {
        let (mut mirror, mut history, mut status) = (
            find(image, name)?.clone(),
            history::of(image, name),
            sync.status.clone(),
        );
        ensure!(
            mirror.state != MirrorState::Promoted,
            "the mirror {name} is promoted, and follows no source"
        );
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
        access.copy_into(
            &mut mirror,
            &mut history,
            &sync.here(image, &wanted),
            &mut status,
        );
        let change = MirrorChange {
            mirror: Some(mirror),
            topics: sync.comparison(image, &metadata).changes(
                &described,
                &Plan::default(),
                &mut status,
            ),
            addition: history::stored(image, name, history),
            validate_only: dry_run,
            ..edited(image, name, &|_, state| state.stops.clear())
        };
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
