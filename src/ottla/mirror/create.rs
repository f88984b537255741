//! Creates a mirror with its first topics. Everything that the mirror will ask of the source is tried before anything is stored.

use anyhow::{Context as _, Result, ensure};
use ottla_client::mirror::{Receipt, SyncStatus, TopicReceipt};
use ottla_client::{At, Metadata, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;

use super::access::{Access, Here};
use super::acls::Names;
use super::groups::Groups;
use super::local::{Local, edited, effects};
use super::reversal::Plan;
use super::settings::Described;
use super::source::{explained, partitions_of};
use super::sync::Syncer;
use super::{group_settings, history, origin, schemas, topics};
use crate::clock;
use crate::controller::decide::check_name;
use crate::metadata::MetadataImage;
use crate::metadata::feature::Feature;
use crate::metadata::mirror::{Mirror, MirrorChange, MirrorHistory, MirrorState, SourceSecret};
use crate::metadata::record::Record;
use crate::telemetry::listing::listed;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Reverse,
    /// The dry run of a reversal whose source is not promoted yet.
    ReverseLater,
}

/// A new mirror, and what it has read from its source.
struct Creation<'a> {
    sync: Syncer<'a>,
    mirror: Mirror,
    is_reversal: bool,
    metadata: Metadata,
    wanted: Vec<String>,
    described: Described,
    access: Access,
    group_settings: group_settings::Settings,
    plan: Plan,
}

pub(super) async fn create(
    local: &Local,
    name: &str,
    mut mirror: Mirror,
    direction: Direction,
    dry_run: bool,
) -> Result<Receipt> {
    ensure!(
        check_name(name).is_ok(),
        "the name of a mirror must consist of up to 249 letters, digits, dots, dashes and underscores"
    );
    let (image, is_reversal) = (local.image(), direction != Direction::Forward);
    if let Some(old) = replaced(&image, name, is_reversal)?
        && old.options.source == mirror.options.source
        && mirror.secret == SourceSecret::default()
    {
        mirror.secret = old.secret.clone();
    }
    let mut sync = Syncer::new(local, name, &mirror)?;
    let (cluster_id, metadata) = sync
        .source
        .client
        .identified_metadata(Topics::All)
        .await
        .map_err(explained)?;
    ensure!(
        !is_this_cluster(local, &cluster_id, &metadata),
        "the source is this cluster: --source names the cluster to copy from, and --bootstrap the one to copy to"
    );
    mirror.source_cluster = cluster_id;
    sync.incarnation = origin::incarnation(&mut sync.source).await?;
    if !is_reversal {
        check_named(&mirror.options.topics, &metadata)?;
    }

    let wanted = topics::wanted(&image, name, &mirror, &sync.selection, &metadata);
    topics::compare_sets(
        &image,
        name,
        &mirror,
        &sync.selection,
        &[],
        &metadata,
        &mut sync.status,
    );
    let partitions = partitions_of(&metadata, &wanted);
    sync.source.check_readable(&wanted).await?;
    sync.source.offsets(&partitions, At::Latest).await.1?;
    let described = sync.source.settings(&wanted).await?;
    let access = sync.source.access(&mirror.options).await?;
    let (groups, mut group_settings) = (sync.groups(false).await?, group_settings::Settings::new());
    if let Some(groups) = &groups {
        groups.check(
            &partitions
                .into_iter()
                .map(|it| (it, Offset::ZERO..=Offset::ZERO))
                .collect_tree(),
            &mut sync.status,
        );
        group_settings = sync.read_group_settings(groups).await?;
    }
    if wanted.is_empty() {
        sync.status
            .notes
            .push("the mirror selects no topic that its user can see at the source".to_owned());
    }
    let (mut plan, mut own_groups) = (Plan::default(), None);
    if is_reversal {
        plan = Plan::make(
            &mut sync,
            &metadata,
            &described,
            direction == Direction::ReverseLater,
        )
        .await?;
        own_groups = Some(Groups::read_local(&mut local.client(), &|_| true).await?);
        schemas::note_reversal(&mut sync, &metadata).await;
    }
    schemas::note_if_left_out(&mut sync, &metadata);

    let mut creation = Creation {
        sync,
        mirror,
        is_reversal,
        metadata,
        wanted,
        described,
        access,
        group_settings,
        plan,
    };
    let mut outcome = creation.store(dry_run || is_reversal).await?;
    if let Some(own) = own_groups {
        if !dry_run {
            outcome = creation.reverse(&own, groups.as_ref()).await?;
        }
        outcome
            .changes
            .extend(own.to_carry_over(groups.as_ref(), &creation.plan));
    }
    // The command line of an earlier release prints only the notes.
    let kept = listed(creation.plan.kept.keys());
    if !kept.is_empty() {
        outcome.notes.push(format!(
            "the reversal deletes these local topics, which `ottla topic deleted` then lists as \
             restorable: {kept}"
        ));
    }
    outcome.topics = creation.receipts();
    Ok(outcome)
}

impl Creation<'_> {
    async fn store(&self, validate_only: bool) -> Result<Receipt> {
        let mut outcome = Receipt::default();
        let mut decide = |image: &MetadataImage| {
            Ok(MirrorChange {
                validate_only,
                ..self.decide(image, &mut outcome)?
            })
        };
        self.sync.local.update(self.sync.name, &mut decide).await?;
        Ok(outcome)
    }

    async fn reverse(&mut self, own: &Groups, source: Option<&Groups>) -> Result<Receipt> {
        let local = self.sync.local;
        let mut notes = match source {
            Some(source) => own.yield_to(local, source, &self.plan).await?,
            None => Vec::new(),
        };
        let mut outcome = self.store(false).await?;
        let finished = async {
            notes.extend(own.carry_over(local, source, &self.plan).await?);
            self.sync
                .store_access(&self.access, &self.wanted, true)
                .await?;
            self.plan.finish(local, self.sync.name).await
        };
        finished.await.context(
            "the topics are read-only and no record is lost, but the reversal is not finished: run \
             `ottla mirror resume`",
        )?;
        outcome.notes.extend(notes);
        Ok(outcome)
    }

    fn decide(&self, image: &MetadataImage, outcome: &mut Receipt) -> Result<MirrorChange> {
        let Self {
            sync, access, plan, ..
        } = self;
        let (name, mut status, mut mirror) = (sync.name, sync.status.clone(), self.mirror.clone());
        let old = replaced(image, name, self.is_reversal)?;
        ensure!(
            old.is_none_or(|it| it.source_cluster == mirror.source_cluster),
            "the promoted mirror {name} has another source: delete it, or choose another name"
        );
        let topics =
            sync.comparison(image, &self.metadata)
                .changes(&self.described, plan, &mut status);
        ensure!(status.problems.is_empty(), status.problems.join(". "));
        let mut history = MirrorHistory {
            source_incarnation: sync.incarnation.clone(),
            is_reversal: self.is_reversal,
            ..MirrorHistory::default()
        };
        let here = Here {
            followed: self
                .wanted
                .iter()
                .chain(plan.kept.keys())
                .map(String::as_str)
                .collect_tree(),
            promoted: Names::new(),
            is_creation: true,
            ..sync.here(image, &[])
        };
        let mut changes = Vec::new();
        if self.is_reversal {
            access.adopt(
                &mut mirror,
                &mut history,
                &here,
                &plan.since,
                &mut status.notes,
            );
            // A mirror removes only what it owns, so the rights change in a second step.
            let (mut between, mut after) = (image.clone(), mirror.clone());
            between.apply_records(&[Record::of_mirror(name, &mirror)])?;
            access.copy_into(&mut after, &mut history.clone(), &here, &mut status);
            changes = effects(
                &MirrorChange {
                    mirror: Some(after),
                    ..MirrorChange::default()
                },
                name,
                &between,
            );
            if mirror.options.copy_groups {
                changes.extend(group_settings::adopt(
                    &mut history,
                    image,
                    &self.group_settings,
                    &plan.since,
                ));
            }
        } else {
            access.copy_into(&mut mirror, &mut history, &here, &mut status);
        }
        let mut change = MirrorChange {
            mirror: Some(mirror),
            topics,
            addition: history::stored(image, name, history),
            ..edited(image, name, &|_, state| state.mirror.clear())
        };
        if !plan.kept.is_empty() {
            change.addition.keep = plan.kept.values().map(|id| id.to_bytes()).collect();
            change.addition.now_ms = clock::wall().as_millis();
        }
        if self.is_reversal {
            changes.splice(..0, effects(&change, name, image));
        }
        *outcome = Receipt {
            changes,
            ..receipt(Vec::new(), status)
        };
        Ok(change)
    }

    fn receipts(self) -> Vec<TopicReceipt> {
        let mut receipts = self.plan.receipts;
        for name in self.wanted {
            let receipt = receipts.entry(name.clone()).or_default();
            receipt.partitions = self
                .metadata
                .topics
                .get(&name)
                .map_or(0, |it| it.partitions.len());
            receipt.name = name;
        }
        receipts.into_values().collect()
    }
}

pub(super) fn receipt(
    topics: Vec<TopicReceipt>,
    SyncStatus {
        groups,
        acls,
        quotas,
        notes,
        ..
    }: SyncStatus,
) -> Receipt {
    Receipt {
        topics,
        groups,
        acls,
        quotas,
        notes,
        ..Receipt::default()
    }
}

/// The promoted mirror of this name, which a reversal replaces. Any other mirror of that name is an error.
fn replaced<'i>(
    image: &'i MetadataImage,
    name: &str,
    is_reversal: bool,
) -> Result<Option<&'i Mirror>> {
    let Some(old) = image.mirrors().find(name) else {
        return Ok(None);
    };
    let is_over = old.state == MirrorState::Promoted
        && !image
            .mirrors()
            .topics_of(name)
            .any(|(id, it)| it.is_read_only() && image.topics().by_id(id).is_some());
    ensure!(
        is_reversal && is_over && image.supports(Feature::Failover),
        "a mirror named {name} already exists: change it with `ottla mirror alter`, delete it if it is promoted, or choose another name"
    );
    Ok(Some(old))
}

pub(super) fn check_named(names: &[String], source: &Metadata) -> Result<()> {
    let missing: Vec<_> = names
        .iter()
        .filter(|name| !source.topics.contains_key(*name))
        .collect();
    ensure!(
        missing.is_empty(),
        "the source has no topic {}, or the mirror's user lacks Read on it; --pattern also selects topics that do not exist yet",
        listed(missing)
    );
    Ok(())
}

/// The id alone does not tell, because people copy `CLUSTER_ID` from one configuration to the next.
fn is_this_cluster(local: &Local, cluster_id: &str, source: &Metadata) -> bool {
    let image = local.image();
    let mut endpoints = image.brokers().iter().flat_map(|broker| &broker.endpoints);
    cluster_id == local.broker.cluster_id(&image)
        && endpoints.any(|own| {
            source
                .brokers
                .values()
                .any(|it| it.address.host == own.host && it.address.port == own.port)
        })
}
