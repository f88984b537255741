//! Creates a mirror with its first topics. Before it stores anything, it tries every kind of
//! request that the mirror will send to the source.

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::mirror::{Receipt, SyncStatus, TopicReceipt};
use ottla_client::{At, Metadata, Topics};
use ottla_controller::decide::check_name;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Mirror, MirrorChange, MirrorHistory, MirrorOptions, MirrorState, MirroredTopic, SourceSecret,
    StandbyChange,
};
use ottla_metadata::record::Record;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;

use super::local::{Local, edited, effects};
use super::source::{explained, partitions_of};
use super::standby::{Rights, keep, removals, rules};
use super::sync::Syncer;
use super::{history, origin};
use crate::failover::reversal::Plan;
use crate::sync::access::{Access, Here};
use crate::sync::acls::Names;
use crate::sync::groups::{self, Groups};
use crate::sync::settings::Described;
use crate::sync::{group_settings, schemas, topics};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Reverse,
    /// The dry run of a reversal whose source is not promoted yet.
    ReverseLater,
}

#[derive(Clone, Copy)]
pub(super) struct CreateFlags {
    pub(super) direction: Direction,
    pub(super) is_standby: bool,
    pub(super) dry_run: bool,
}

/// Returns a mirror that has not contacted its source yet.
pub(super) const fn new_mirror(
    options: MirrorOptions,
    secret: SourceSecret,
    is_paused: bool,
) -> Mirror {
    Mirror {
        options,
        secret,
        source_cluster: String::new(),
        state: if is_paused {
            MirrorState::Paused
        } else {
            MirrorState::Running
        },
        promoted: Vec::new(),
        acls: Vec::new(),
        quotas: Vec::new(),
    }
}

/// A new mirror, with the state that it has read from its source.
struct Creation<'a> {
    sync: Syncer<'a>,
    mirror: Mirror,
    is_reversal: bool,
    metadata: Metadata,
    wanted: Vec<String>,
    described: Described,
    rights: Rights,
    group_settings: group_settings::Settings,
    plan: Plan,
}

pub(super) async fn create(
    local: &Local,
    name: &str,
    mut mirror: Mirror,
    flags: CreateFlags,
) -> Result<Receipt> {
    let CreateFlags {
        direction,
        is_standby,
        dry_run,
    } = flags;
    ensure!(
        check_name(name).is_ok(),
        "the name of a mirror must consist of up to 249 letters, digits, dots, dashes and underscores"
    );
    let image = local.image();
    let is_reversal = direction != Direction::Forward;
    if let Some(old) = replaced(&image, name, is_reversal || is_standby)?
        && old.options.source == mirror.options.source
        && mirror.secret == SourceSecret::default()
    {
        mirror.secret = old.secret.clone();
    }
    let mut sync = Syncer::ordinary(local, name, &mirror)?;
    let metadata = identify_source(&mut sync, &mut mirror, is_standby).await?;
    if is_standby && !is_reversal {
        sync.check_direction()?;
    }
    sync.init_passwords(is_reversal);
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
    let described = sync.describe_topics(&wanted).await?;
    let access = sync.read_access(&mirror.options).await?;
    let rights = sync.read_rights(access).await?;
    let groups = sync.read_groups(false).await?;
    let mut group_settings = group_settings::Settings::new();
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
    let mut plan = Plan::default();
    let mut own_groups = None;
    if is_reversal {
        plan = Plan::make(
            &mut sync,
            &metadata,
            &described,
            direction == Direction::ReverseLater,
        )
        .await?;
        // A standby keeps no offsets of its own, so it reads no groups for `yield_to` and
        // `carry_over`.
        own_groups = Some(Groups::read_local(&mut local.client(), &|_| !is_standby).await?);
        schemas::note_reversal(&mut sync, &metadata).await;
    }
    schemas::note_if_left_out(&mut sync, &metadata);
    let mut of_groups = Vec::new();
    if is_standby {
        of_groups = groups::removals(&mut sync).await?;
        if !is_reversal {
            plan.kept = rules::own_topics(&image, name);
        }
    }
    sync.compare_the_rest().await?;

    let mut creation = Creation {
        sync,
        mirror,
        is_reversal,
        metadata,
        wanted,
        described,
        rights,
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
    if is_reversal && !kept.is_empty() {
        outcome.notes.push(format!(
            "the reversal deletes these local topics, which `ottla topic deleted` then lists as \
             restorable: {kept}"
        ));
    }
    outcome.removals.extend(of_groups);
    outcome.topics = creation.receipts();
    Ok(outcome)
}

/// Identifies the source cluster, and checks that this cluster may follow it. Returns the source's
/// topics.
async fn identify_source(
    sync: &mut Syncer<'_>,
    mirror: &mut Mirror,
    is_standby: bool,
) -> Result<Metadata> {
    let identified = sync.source.client.identified_metadata(Topics::All).await;
    let (cluster_id, mut metadata) = identified.map_err(explained)?;
    ensure!(
        !is_this_cluster(sync.local, &cluster_id, &metadata),
        "the source is this cluster: --source names the cluster to copy from, and --bootstrap the one to copy to"
    );
    mirror.source_cluster = cluster_id;
    sync.incarnation = origin::incarnation(&mut sync.source).await?;
    sync.inventory = sync.source.inventory().await?;
    if is_standby {
        sync.check_standby(mirror)?;
        sync.become_standby();
    }
    sync.keep_known_topics(&mut metadata)?;
    Ok(metadata)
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
            if let Rights::Chosen(access) = &self.rights {
                self.sync.store_access(access, &self.wanted, true).await?;
            }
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
        let sync = &self.sync;
        let name = sync.name;
        self.check_others(image)?;
        let mut status = sync.status.clone();
        let topics = sync.comparison(image, &self.metadata).changes(
            &self.described,
            &self.plan,
            &mut status,
        );
        ensure!(status.problems.is_empty(), status.problems.join(". "));
        let mut mirror = self.mirror.clone();
        let mut history = MirrorHistory {
            source_incarnation: sync.incarnation.clone(),
            is_reversal: self.is_reversal,
            ..MirrorHistory::default()
        };
        let mut changes = Vec::new();
        let mut standby = StandbyChange::default();
        match &self.rights {
            Rights::Exact(original) => standby = sync.equal_to(image, original)?,
            Rights::Chosen(access) if self.is_reversal => {
                changes = self.adopt(access, image, &mut mirror, &mut history, &mut status)?;
            }
            Rights::Chosen(access) => {
                access.copy_into(&mut mirror, &mut history, &self.here(image), &mut status);
            }
        }
        standby.standing = history::stored_standing(image, name, sync.fresh_standing());
        // The promoted topics of an earlier mirror of this name do not belong to the new one.
        let release = |_: &TopicImage, state: &mut MirroredTopic| {
            if !state.is_read_only() {
                state.mirror.clear();
            }
        };
        let mut change = MirrorChange {
            mirror: Some(mirror),
            topics,
            addition: history::stored(image, name, history),
            standby,
            ..edited(image, name, &release)
        };
        keep(&mut change, &self.plan.kept);
        if self.is_reversal {
            changes.splice(..0, effects(&change, name, image));
        }
        *outcome = Receipt {
            changes,
            ..receipt(Vec::new(), status)
        };
        if sync.is_standby {
            outcome.removals = removals(&change, name, image);
        }
        Ok(change)
    }

    /// Fails if an existing mirror conflicts with the new one.
    fn check_others(&self, image: &MetadataImage) -> Result<()> {
        let Syncer {
            name, is_standby, ..
        } = self.sync;
        let old = replaced(image, name, self.is_reversal || is_standby)?;
        // A standby may replace a mirror of another cluster id, because its source may have been
        // rebuilt.
        ensure!(
            is_standby || old.is_none_or(|it| it.source_cluster == self.mirror.source_cluster),
            "the promoted mirror {name} has another source: delete it, or choose another name"
        );
        if is_standby {
            return self.sync.check_standby(&self.mirror);
        }
        match image.read_only() {
            Some(reason) => bail!(reason),
            None => Ok(()),
        }
    }

    fn here<'h>(&'h self, image: &'h MetadataImage) -> Here<'h> {
        let followed = self.wanted.iter().chain(self.plan.kept.keys());
        Here {
            followed: followed.map(String::as_str).collect_tree(),
            promoted: Names::new(),
            is_creation: true,
            ..self.sync.here(image, &[])
        }
    }

    /// For the reversal of an ordinary mirror, takes over the ACLs, quotas and group settings that
    /// both clusters share. Returns a description of the changes that the mirror will then make to
    /// them.
    fn adopt(
        &self,
        access: &Access,
        image: &MetadataImage,
        mirror: &mut Mirror,
        history: &mut MirrorHistory,
        status: &mut SyncStatus,
    ) -> Result<Vec<String>> {
        let name = self.sync.name;
        let here = self.here(image);
        access.adopt(mirror, history, &here, &self.plan.since, &mut status.notes);
        // A mirror removes only the ACLs and quotas that it owns, so it changes them in a second
        // step, after it has taken them over.
        let mut between = image.clone();
        between.apply_records(&[Record::of_mirror(name, mirror)])?;
        let mut after = mirror.clone();
        access.copy_into(&mut after, &mut history.clone(), &here, status);
        let mut second_step = MirrorChange {
            mirror: Some(after),
            ..MirrorChange::default()
        };
        // The mirror that this one replaces may have been a standby.
        second_step.standby.standing = Some(self.sync.fresh_standing());
        let mut changes = effects(&second_step, name, &between);
        if mirror.options.copy_groups {
            changes.extend(group_settings::adopt(
                history,
                image,
                &self.group_settings,
                &self.plan.since,
            ));
        }
        Ok(changes)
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
        differences,
        ..
    }: SyncStatus,
) -> Receipt {
    Receipt {
        topics,
        groups,
        acls,
        quotas,
        notes,
        differences,
        ..Receipt::default()
    }
}

/// The promoted mirror of this name, which a reversal or a standby replaces. Any other mirror of
/// that name is an error.
fn replaced<'i>(
    image: &'i MetadataImage,
    name: &str,
    may_replace: bool,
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
        may_replace && is_over && image.supports(Feature::Failover),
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

/// Whether the source is this cluster. Equal cluster ids do not prove that, because operators copy
/// `CLUSTER_ID` from one configuration to the next.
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
