//! Decides which of the source's ACLs and quotas a mirror copies. It changes only those that it has
//! created or taken over. Pure.

mod quotas;

use std::collections::BTreeMap;

use ottla_client::mirror::{SincePromotion, SyncStatus};
use ottla_config::security::acl_groups;
use ottla_metadata::acl::Acl;
use ottla_metadata::feature::{Feature, LevelTooLow};
use ottla_metadata::mirror::{Mirror, MirrorHistory};
use ottla_metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};
use ottla_metadata::{MetadataImage, is_internal};
use ottla_platform::collect::CollectTree as _;

use super::acls::{self, Lack, Names, Reach};
use crate::selection::Selection;

pub(crate) type Quota = (QuotaEntity, QuotaKey, QuotaValue);

/// The source's ACLs and quotas. If a field is `None`, the local copies stay unchanged.
#[derive(Default)]
pub(crate) struct Access {
    pub(crate) acls: Option<Vec<Acl>>,
    pub(crate) quotas: Option<Vec<Quota>>,
    pub(crate) unknown_quotas: Vec<String>,
    /// Empty for Apache Kafka, whose ACLs for groups match nobody.
    pub(crate) group_settings: GroupSettings,
    /// Whether a member of `/a/b` also has the group `/a/*` there.
    pub(crate) has_subgroups: bool,
}

/// A cluster's settings for groups in ACLs that have a value.
pub(crate) type GroupSettings = BTreeMap<String, String>;

pub(crate) fn group_settings_of(image: &MetadataImage) -> GroupSettings {
    let setting = |key: &str| Some((key.to_owned(), acl_groups::value(image, key)?.to_owned()));
    acl_groups::KEYS
        .into_iter()
        .filter_map(setting)
        .collect_tree()
}

/// The local state that determines which ACLs and quotas are copied.
pub(crate) struct Here<'a> {
    pub(crate) image: &'a MetadataImage,
    pub(crate) selection: &'a Selection,
    pub(crate) followed: Names<'a>,
    pub(crate) promoted: Names<'a>,
    pub(crate) is_creation: bool,
    pub(crate) has_authorizer: bool,
}

impl Access {
    /// Which groups a user has at the source, but may not have in this cluster.
    fn lack_in(&self, image: &MetadataImage) -> Option<Lack> {
        if !self.group_settings.contains_key(acl_groups::CLAIM) {
            None
        } else if self.group_settings == group_settings_of(image) {
            self.lacks_subgroups(image).then_some(Lack::Subgroups)
        } else {
            Some(Lack::Groups)
        }
    }

    fn lacks_subgroups(&self, image: &MetadataImage) -> bool {
        self.has_subgroups && !image.supports(Feature::Subgroups)
    }

    /// Fails if one of the source's Denies for subgroups would stop nobody on a standby, which copies
    /// either all ACLs or none.
    pub(crate) fn check_subgroups(&self, image: &MetadataImage) -> Result<(), LevelTooLow> {
        let has_groups = self.group_settings.contains_key(acl_groups::CLAIM);
        let mut acls = self.acls.iter().flatten();
        if has_groups && self.lacks_subgroups(image) && acls.any(acl_groups::denies_subgroups) {
            let refusal = Feature::Subgroups.refusal_of("the source's Denies for subgroups");
            return Err(refusal.at(image.feature_level()));
        }
        Ok(())
    }

    /// Updates the lists of ACLs and quotas in `mirror` and `history` to match the source.
    pub(crate) fn copy_into(
        &self,
        mirror: &mut Mirror,
        history: &mut MirrorHistory,
        here: &Here<'_>,
        status: &mut SyncStatus,
    ) {
        if let Some(source) = &self.acls {
            let source = source.iter().collect_tree();
            let mut choice = here
                .reach(mirror, history)
                .choose(&source, self.lack_in(here.image));
            status.acls = choice.copy_count;
            status.notes.append(&mut choice.notes);
            status.differences.append(&mut choice.differences);
            store_acls(choice, mirror, history);
            if status.acls > 0 && !here.has_authorizer {
                status.notes.push(
                    "the copied ACLs have no effect, because this cluster has no authorizer: set \
                     authorizer.class.name"
                        .to_owned(),
                );
            }
        }
        if let Some(source) = &self.quotas {
            let choice = quotas::choose(source, here.image.quotas(), &mirror.quotas, history);
            status.quotas = choice.copy_count;
            status.notes.extend(choice.notes);
            mirror.quotas = choice.owned;
            history.shared_quotas = source
                .iter()
                .map(|(entity, key, _)| (entity.clone(), *key))
                .collect();
            history.shared_quotas.sort_unstable();
        }
        if !self.unknown_quotas.is_empty() {
            status.notes.push(format!(
                "these quotas are not copied, because ottla does not support them: {}",
                self.unknown_quotas.join(", ")
            ));
        }
    }

    /// In a reversal, makes the mirror the owner of each local ACL and quota that the source also
    /// has, or is known to have removed. The next sync then treats them as copies.
    pub(crate) fn adopt(
        &self,
        mirror: &mut Mirror,
        history: &mut MirrorHistory,
        here: &Here<'_>,
        since: &SincePromotion,
        notes: &mut Vec<String>,
    ) {
        if let Some(source) = &self.acls {
            let source = source.iter().collect_tree();
            let mut choice = here
                .reach(mirror, history)
                .adopt(&source, &since.removed_acls);
            notes.append(&mut choice.notes);
            store_acls(choice, mirror, history);
        }
        if let Some(source) = &self.quotas {
            let choice = quotas::adopt(source, here.image.quotas(), &since.removed_quotas);
            notes.extend(choice.notes);
            mirror.quotas = choice.owned;
        }
    }
}

fn store_acls(choice: acls::Choice, mirror: &mut Mirror, history: &mut MirrorHistory) {
    mirror.acls = choice.owned.into_iter().collect();
    history.inherited_acls = choice.inherited.into_iter().collect();
    history.shared_acls = choice.shared.into_iter().collect();
}

impl Here<'_> {
    fn reach<'r>(&'r self, mirror: &'r Mirror, history: &'r MirrorHistory) -> Reach<'r> {
        let names = self.image.topics().iter().map(|it| &**it.name());
        let local = names.filter(|it| {
            !is_internal(it) && !self.followed.contains(it) && !self.promoted.contains(it)
        });
        Reach {
            selection: self.selection,
            followed: &self.followed,
            promoted: &self.promoted,
            local: local.collect_tree(),
            existing: self.image.acls(),
            owned: &mirror.acls,
            history,
            is_creation: self.is_creation,
        }
    }
}

#[cfg(test)]
mod tests;
