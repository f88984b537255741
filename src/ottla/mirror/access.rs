//! Decides which of the source's ACLs and quotas a mirror copies. It changes only those that it has created or taken over. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::mirror::{SincePromotion, SyncStatus};
use ottla_platform::collect::CollectTree as _;

use super::acls::{Names, Reach, literals};
use super::selection::Selection;
use crate::metadata::acl::{Acl, Permission};
use crate::metadata::mirror::{Mirror, MirrorHistory};
use crate::metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};
use crate::metadata::{MetadataImage, is_internal};

pub(super) type Quota = (QuotaEntity, QuotaKey, QuotaValue);

/// What the source has. `None` leaves the copies as they are.
#[derive(Default)]
pub(super) struct Access {
    pub(super) acls: Option<Vec<Acl>>,
    pub(super) quotas: Option<Vec<Quota>>,
    pub(super) unknown_quotas: Vec<String>,
}

/// What the choice depends on besides the source.
pub(super) struct Here<'a> {
    pub(super) image: &'a MetadataImage,
    pub(super) selection: &'a Selection,
    pub(super) followed: Names<'a>,
    pub(super) promoted: Names<'a>,
    pub(super) is_creation: bool,
    pub(super) has_authorizer: bool,
}

impl Access {
    /// Updates the lists in `mirror` and `history`.
    pub(super) fn copy_into(
        &self,
        mirror: &mut Mirror,
        history: &mut MirrorHistory,
        here: &Here<'_>,
        status: &mut SyncStatus,
    ) {
        if let Some(source) = &self.acls {
            let reach = here.reach(mirror, history);
            let shared = reach.choose(&source.iter().cloned().collect_tree(), &mut status.notes);
            status.acls = shared.len();
            let mut chosen = reach.with_remains(shared.clone(), &mut status.notes);
            // A promoted topic's ACLs no longer follow the source, but a reversal has to know them.
            history
                .shared_acls
                .retain(|it| literals(it, &here.promoted).next().is_some());
            history.shared_acls.extend(shared);
            history.shared_acls.sort_unstable();
            history.shared_acls.dedup();
            chosen.retain(|it| {
                mirror.acls.binary_search(it).is_ok() || !here.image.acls().contains(it)
            });
            history.inherited_acls.retain(|it| chosen.contains(it));
            mirror.acls = chosen.into_iter().collect();
            if status.acls > 0 && !here.has_authorizer {
                status.notes.push(
                    "the copied ACLs have no effect, because this cluster has no authorizer: set \
                     authorizer.class.name"
                        .to_owned(),
                );
            }
        }
        if let Some(source) = &self.quotas {
            mirror.quotas = here.quotas(source, &mirror.quotas, status);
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

    /// In a reversal, gives the mirror this cluster's ACLs and quotas that the source has too, or is known to have removed. The next
    /// sync then treats them as copies.
    pub(super) fn adopt(
        &self,
        mirror: &mut Mirror,
        history: &mut MirrorHistory,
        here: &Here<'_>,
        since: &SincePromotion,
        notes: &mut Vec<String>,
    ) {
        const STAYS: &str = "stays, because nothing shows that the source has removed it";
        if let Some(source) = &self.acls {
            let (reach, source) = (
                here.reach(mirror, history),
                source.iter().collect_tree::<BTreeSet<_>>(),
            );
            let is_removed = |acl: &Acl| since.removed_acls.contains(&acl.to_string());
            let (mut adopted, mut shared) = (Vec::new(), Vec::new());
            for acl in here.image.acls().iter().filter(|it| reach.concerns(it)) {
                let was_there = |it: &Acl| source.contains(it) || is_removed(it);
                shared.extend(was_there(acl).then(|| acl.clone()));
                // The source may have had a wildcard or a prefix only as literal ACLs.
                if was_there(acl)
                    || literals(acl, &here.followed)
                        .any(|it| it.permission == Permission::Allow && was_there(&it))
                {
                    adopted.push(acl.clone());
                } else {
                    notes.push(format!(
                        "only this cluster has the ACL \"{acl}\", which {STAYS}"
                    ));
                }
            }
            adopted.sort_unstable();
            shared.sort_unstable();
            history.shared_acls = shared;
            history.inherited_acls.clone_from(&adopted);
            mirror.acls = adopted;
        }
        if let Some(source) = &self.quotas {
            let source: BTreeSet<_> = source
                .iter()
                .map(|(entity, key, _)| (entity, *key))
                .collect_tree();
            for (entity, key, value) in here.image.quotas().iter() {
                if source.contains(&(entity, key))
                    || since
                        .removed_quotas
                        .contains(&(entity.to_string(), key.name().to_owned()))
                {
                    mirror.quotas.push((entity.clone(), key, value));
                } else {
                    notes.push(format!(
                        "only this cluster has the quota {} for {entity}, which {STAYS}",
                        key.name()
                    ));
                }
            }
        }
    }
}

impl Here<'_> {
    fn reach<'r>(&'r self, mirror: &'r Mirror, history: &'r MirrorHistory) -> Reach<'r> {
        let names = self.image.topics().iter().map(|it| &**it.name());
        Reach {
            selection: self.selection,
            followed: self.followed.clone(),
            promoted: self.promoted.clone(),
            local: names
                .filter(|it| {
                    !is_internal(it) && !self.followed.contains(it) && !self.promoted.contains(it)
                })
                .collect_tree(),
            existing: self.image.acls(),
            owned: &mirror.acls,
            history,
            is_creation: self.is_creation,
        }
    }

    fn quota(&self, (entity, key, _): &Quota) -> Option<QuotaValue> {
        self.image.quotas().find(entity.clone(), *key)
    }

    fn quotas(&self, source: &[Quota], owned: &[Quota], status: &mut SyncStatus) -> Vec<Quota> {
        let owned: BTreeMap<_, _> = owned
            .iter()
            .map(|(entity, key, value)| ((entity, key), value))
            .collect_tree();
        let is_free = |it: &Quota| {
            self.quota(it)
                .is_none_or(|value| owned.get(&(&it.0, &it.1)) == Some(&&value))
        };
        let (mut copied, local): (Vec<_>, Vec<_>) = source.iter().cloned().partition(is_free);
        copied.sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
        status.quotas = source.len();
        for (entity, key, value) in local.iter().filter(|it| self.quota(it) != Some(it.2)) {
            status.quotas -= 1;
            status.notes.push(format!(
                "the source has the quota {}={} for {entity}, and this cluster keeps its own value",
                key.name(),
                value.get()
            ));
        }
        copied
    }
}
