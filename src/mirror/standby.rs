//! A mirror that keeps this cluster an exact copy of a whole ottla cluster (decision 0052).
//!
//! Records, topics and groups are copied as by any mirror. A standby has nothing of its own, so it
//! needs none of the rules that protect local rights, and it follows deletions.

pub(super) mod rules;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use ottla_client::Metadata;
use ottla_client::mirror::Receipt;
use ottla_config::registry;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Mirror, MirrorChange, MirrorOptions, MirrorState, Site, StandbyChange, Standing,
};
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::{MetadataImage, TopicId};
use ottla_security::principal;
use ottla_telemetry::clock;

use super::create::receipt;
use super::history;
use super::local::{Local, effects, find};
use super::selection::obstacle_to_standby;
use super::sync::Syncer;
use crate::sync::access::Access;
use crate::sync::groups;
use crate::sync::users::Export;

/// The source's state that a standby copies besides topics and groups.
pub(super) struct Original {
    access: Access,
    /// `None` if the source does not export the users, or if they are known to be equal.
    users: Option<Export>,
    user_export: Option<String>,
    has_registry: bool,
}

/// The rights that a mirror has read from the source.
pub(super) enum Rights {
    /// An ordinary mirror copies only some of the rights.
    Chosen(Access),
    Exact(Original),
}

impl Syncer<'_> {
    /// The inventory must have been read in this comparison.
    pub(super) async fn read_access(&mut self, options: &MirrorOptions) -> Result<Access> {
        let mut access = self.source.access(options).await?;
        if let Some(inventory) = &self.inventory {
            access.group_settings.clone_from(&inventory.acl_groups);
            access.has_subgroups = Feature::Subgroups.exists_at(inventory.level);
        }
        Ok(access)
    }

    pub(super) async fn read_rights(&mut self, access: Access) -> Result<Rights> {
        if !self.is_standby {
            return Ok(Rights::Chosen(access));
        }
        let original = self.read_original(access).await?;
        self.count(&original);
        Ok(Rights::Exact(original))
    }

    /// A standby copies only topics that are in the inventory, because it deletes those that are
    /// not.
    pub(super) fn keep_known_topics(&self, metadata: &mut Metadata) -> Result<()> {
        if self.is_standby {
            let inventory = self.inventory.as_ref().context(NO_INVENTORY)?;
            metadata
                .topics
                .retain(|name, it| rules::has_topic(inventory, it.id, name));
        }
        Ok(())
    }

    /// Fails unless this cluster may become a standby of the source.
    pub(super) fn check_standby(&self, mirror: &Mirror) -> Result<()> {
        let obstacle = obstacle_to_standby(&mirror.options)
            .or_else(|| rules::obstacle(&self.local.image(), self.name, self.inventory.as_ref()));
        if let Some(obstacle) = obstacle {
            bail!(obstacle);
        }
        ensure!(
            self.local.broker.config.broker.delete_topics,
            "a standby follows the source's deletions: set delete.topic.enable=true in this cluster"
        );
        Ok(())
    }

    /// Fails if the source is this cluster's standby. Two clusters that are each other's standby
    /// would both be read-only, and delete each other's topics.
    pub(super) fn check_direction(&self) -> Result<()> {
        let image = self.local.image();
        let own_id = self.local.broker.cluster_id(&image);
        let followed = self
            .inventory
            .as_ref()
            .and_then(|it| it.standby_of.as_deref());
        ensure!(
            followed != Some(own_id),
            "the source is the standby of this cluster: run `ottla mirror switch` against it to change the direction"
        );
        Ok(())
    }

    /// Adds a note if the source of a promoted standby still accepts writes. It does so until an
    /// operator or a switch makes it read-only.
    pub(super) fn note_writable_source(&mut self) {
        let is_writable = self
            .inventory
            .as_ref()
            .is_some_and(|it| !it.is_read_only && it.standby_of.is_none());
        if self.is_standby && is_writable {
            self.status.notes.push(format!(
                "the source still accepts writes, which are not copied any more: run `ottla mirror switch {}` here to make it the standby",
                self.name
            ));
        }
    }

    /// Adds the users to the ACLs and quotas. The source audits every export of its users, so the
    /// mirror requests one only after a change.
    async fn read_original(&mut self, access: Access) -> Result<Original> {
        let inventory = self.inventory.as_ref().context(NO_INVENTORY)?;
        let mut original = Original {
            access,
            users: None,
            user_export: None,
            has_registry: inventory.has_registry,
        };
        let Ok(there) = inventory.credentials else {
            return Ok(original);
        };
        original.user_export.clone_from(&inventory.user_export);
        let image = self.local.image();
        let here = Export::of(image.users()).digest();
        if here == there || self.settled_users == Some((there, here)) {
            return Ok(original);
        }
        let export = self.source.users().await?;
        if export
            .facts(image.users(), self.local.own_user())?
            .is_empty()
        {
            self.settled_users = Some((there, here));
        }
        original.users = Some(export);
        Ok(original)
    }

    /// The part of a change that makes this cluster equal to the `original`.
    pub(super) fn equal_to(
        &self,
        image: &MetadataImage,
        original: &Original,
    ) -> Result<StandbyChange> {
        let own_user = self.local.own_user();
        let mut facts = Vec::new();
        if let Some(acls) = &original.access.acls {
            let own_principal = own_user.map(principal::of_user);
            facts = rules::acl_facts(image, acls, own_principal.as_deref());
        }
        rules::add_group_settings(&mut facts, image, &original.access.group_settings)
            .and_then(|()| original.access.check_subgroups(image))
            .map_err(|refusal| anyhow!("{refusal}"))?;
        if let Some(quotas) = &original.access.quotas {
            facts.extend(rules::quota_facts(image, quotas));
        }
        if let Some(users) = &original.users {
            facts.extend(users.facts(image.users(), own_user)?);
        }
        if self.local.has_registry(image) != original.has_registry {
            facts.push(Record::Config {
                resource: Resource::Cluster,
                key: registry::ENABLE.to_owned(),
                value: Some(original.has_registry.to_string()),
            });
        }
        let old = image.mirrors().site();
        let site = Site {
            is_read_only: false,
            user_export: original.user_export.clone(),
            ..old.clone()
        };
        Ok(StandbyChange {
            site: (site != *old).then_some(site),
            standing: None,
            facts,
        })
    }

    /// Deletes the copies of deleted topics, and then copies the rights and the users.
    pub(super) async fn copy_exactly(&mut self, access: Access) -> Result<()> {
        let original = self.read_original(access).await?;
        // Refresh the inventory first, because a right that was just read may belong to a new topic
        // that reuses a deleted topic's name.
        if !self
            .equal_to(&self.local.image(), &original)?
            .facts
            .is_empty()
        {
            self.check_position().await?;
        }
        let inventory = self.inventory.as_ref().context(NO_INVENTORY)?;
        let mut decide = |image: &MetadataImage| {
            if find(image, self.name)?.state != MirrorState::Running {
                return Ok(MirrorChange::default());
            }
            let mut change = MirrorChange {
                standby: self.equal_to(image, &original)?,
                ..MirrorChange::default()
            };
            keep(
                &mut change,
                &rules::deleted_topics(image, self.name, inventory),
            );
            Ok(change)
        };
        self.local.update(self.name, &mut decide).await?;
        self.count(&original);
        Ok(())
    }

    fn count(&mut self, original: &Original) {
        let access = &original.access;
        self.status.acls = access.acls.as_ref().map_or(0, Vec::len);
        self.status.quotas = access.quotas.as_ref().map_or(0, Vec::len);
        let has_authorizer = self.local.broker.security.access.has_authorizer();
        let difference = match (&access.acls, has_authorizer) {
            (Some(_), false) => {
                Some("only the source has an authorizer, so the ACLs have no effect here")
            }
            (None, true) => {
                Some("only this cluster has an authorizer, so it may refuse the source's clients")
            }
            _ => None,
        };
        let difference =
            difference.map(|it| format!("{it}: give both clusters the same authorizer.class.name"));
        self.status.differences.extend(difference);
    }

    /// The standing of a mirror that accepts the source's current state.
    pub(super) fn fresh_standing(&self) -> Standing {
        Standing {
            is_standby: self.is_standby,
            is_contradicted: false,
            position: self.inventory.as_ref().map(|it| it.position.clone()),
            passwords: self.remembered_passwords(),
        }
    }
}

pub(super) const NO_INVENTORY: &str = "the source does not describe itself as a standby needs it: \
    upgrade it again, or grant the mirror's user Describe on the cluster";

/// Fails for a standby that was promoted with `--except`. It is already the active cluster, so it
/// must not follow its source again.
pub(super) fn check_resumable(image: &MetadataImage, name: &str) -> Result<()> {
    let is_partly_promoted =
        image.mirrors().is_standby(name) && !find(image, name)?.promoted.is_empty();
    ensure!(
        !is_partly_promoted,
        "this cluster is already active, and the source would overwrite its changes: promote the \
         remaining topics with `ottla mirror promote {name} --force`"
    );
    Ok(())
}

/// Adds the deletion of topics to a change.
pub(super) fn keep(change: &mut MirrorChange, topics: &BTreeMap<String, TopicId>) {
    if !topics.is_empty() {
        change.addition.keep = topics.values().map(|id| id.to_bytes()).collect();
        change.addition.now_ms = clock::wall().as_millis();
    }
}

/// Describes the topics, rights and users that this cluster loses through a change that makes it a
/// standby.
pub(super) fn removals(change: &MirrorChange, name: &str, image: &MetadataImage) -> Vec<String> {
    let mut removing = MirrorChange::default();
    removing.addition.keep.clone_from(&change.addition.keep);
    removing
        .standby
        .standing
        .clone_from(&change.standby.standing);
    let facts = change.standby.facts.iter();
    removing.standby.facts = facts
        .filter(|it| rules::is_removal(image, it))
        .cloned()
        .collect();
    effects(&removing, name, image)
}

/// Turns a mirror of a whole cluster into a standby. Its copies stay as they are.
pub(super) async fn convert(local: &Local, name: &str, dry_run: bool) -> Result<Receipt> {
    let image = local.image();
    let mirror = find(&image, name)?;
    ensure!(
        mirror.state == MirrorState::Running,
        "the mirror {name} is paused or promoted: resume it, or run `ottla mirror switch` if it is promoted"
    );
    let mut sync = Syncer::new(local, name, mirror)?;
    let mut metadata = sync.source.metadata(None).await?;
    sync.check_origin(&mut metadata).await?;
    sync.check_standby(mirror)?;
    sync.check_direction()?;
    sync.become_standby();
    let access = sync.read_access(&mirror.options).await?;
    let original = sync.read_original(access).await?;
    let of_groups = groups::removals(&mut sync).await?;
    let inventory = sync.inventory.as_ref().context(NO_INVENTORY)?;
    let mut removed = Vec::new();
    let mut decide = |image: &MetadataImage| {
        let old = find(image, name)?;
        ensure!(
            old.state == MirrorState::Running,
            "the mirror has just been paused or promoted"
        );
        let mut standing = history::standing(image, name);
        standing.is_standby = true;
        let mut change = MirrorChange {
            mirror: Some(Mirror {
                promoted: Vec::new(),
                acls: Vec::new(),
                quotas: Vec::new(),
                ..old.clone()
            }),
            standby: StandbyChange {
                standing: Some(standing),
                ..sync.equal_to(image, &original)?
            },
            validate_only: dry_run,
            ..MirrorChange::default()
        };
        let mut topics = rules::own_topics(image, name);
        topics.extend(rules::deleted_topics(image, name, inventory));
        keep(&mut change, &topics);
        removed = removals(&change, name, image);
        Ok(change)
    };
    local.update(name, &mut decide).await?;
    removed.extend(of_groups);
    sync.count(&original);
    sync.compare_the_rest().await?;
    Ok(Receipt {
        removals: removed,
        ..receipt(Vec::new(), sync.status)
    })
}
