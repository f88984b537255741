//! Decides which of the source's ACLs and quotas a mirror copies. It never changes one that it has not created itself.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::mirror::SyncStatus;

use super::listed;
use super::selection::Selection;
use crate::metadata::MetadataImage;
use crate::metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use crate::metadata::mirror::Mirror;
use crate::metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};
use crate::security::principal::EVERYBODY;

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
    /// The names of the mirror's topics.
    pub(super) topics: BTreeSet<&'a str>,
    pub(super) is_creation: bool,
    pub(super) has_authorizer: bool,
}

impl Access {
    /// Updates the lists in `mirror`. Returns whether the controller has to store it.
    pub(super) fn copy_into(
        &self,
        mirror: &mut Mirror,
        here: &Here<'_>,
        status: &mut SyncStatus,
    ) -> bool {
        let mut is_change = false;
        if let Some(acls) = &self.acls {
            let acls = here.acls(acls, mirror, status);
            is_change |=
                acls != mirror.acls || !acls.iter().all(|it| here.image.acls().contains(it));
            mirror.acls = acls;
        }
        if let Some(quotas) = &self.quotas {
            let quotas = here.quotas(quotas, &mirror.quotas, status);
            is_change |=
                quotas != mirror.quotas || quotas.iter().any(|it| here.quota(it).is_none());
            mirror.quotas = quotas;
        }
        if !self.unknown_quotas.is_empty() {
            status.notes.push(format!(
                "these quotas are not copied, because ottla does not support them: {}",
                listed(&self.unknown_quotas)
            ));
        }
        is_change
    }
}

impl Here<'_> {
    fn acls(&self, source: &[Acl], mirror: &Mirror, status: &mut SyncStatus) -> Vec<Acl> {
        let mut copied = Vec::new();
        let source: BTreeSet<_> = source
            .iter()
            .filter(|acl| self.is_concerned_by(acl) && !mirror.has_released(acl))
            .collect();
        for acl in source {
            let (is_owned, exists) = (
                mirror.acls.binary_search(acl).is_ok(),
                self.image.acls().contains(acl),
            );
            let denies_writes = acl.permission == Permission::Deny
                && matches!(acl.operation, Operation::Write | Operation::IdempotentWrite);
            // A denial for one user that is older than the mirror is a lasting rule, and dropping it would widen that user's rights.
            let is_lasting = acl.principal != EVERYBODY && (self.is_creation || is_owned);
            if denies_writes && !is_lasting && !exists {
                status.notes.push(format!("the ACL \"{acl}\" is not copied, because it looks like a fence for the source's producers: if it should hold here too, add it with `ottla acl add`"));
                continue;
            }
            if denies_writes
                || (acl.permission, acl.operation) == (Permission::Deny, Operation::All)
            {
                status.notes.push(format!("the ACL \"{acl}\" holds here too: if it is only a fence for the source's producers, remove it after the promotion"));
            }
            status.acls += 1;
            if is_owned || !exists {
                copied.push(acl.clone());
            }
        }
        if status.acls > 0 && !self.has_authorizer {
            status.notes.push("the copied ACLs have no effect, because this cluster has no authorizer: set authorizer.class.name".to_owned());
        }
        copied
    }

    fn is_concerned_by(&self, acl: &Acl) -> bool {
        let name = acl.name.as_str();
        self.selection.is_everything()
            || match (acl.resource_type, acl.pattern_type) {
                (ResourceType::Topic, PatternType::Literal) => {
                    name == WILDCARD || self.selection.has_topic(name) || self.topics.contains(name)
                }
                (ResourceType::Topic, PatternType::Prefixed) => self
                    .topics
                    .range(name..)
                    .next()
                    .is_some_and(|it| it.starts_with(name)),
                (kind, _) => matches!(kind, ResourceType::Group | ResourceType::TransactionalId),
            }
    }

    fn quota(&self, (entity, key, _): &Quota) -> Option<QuotaValue> {
        self.image.quotas().find(entity.clone(), *key)
    }

    fn quotas(&self, source: &[Quota], owned: &[Quota], status: &mut SyncStatus) -> Vec<Quota> {
        let owned: BTreeMap<_, _> = owned
            .iter()
            .map(|(entity, key, value)| ((entity, key), value))
            .collect();
        let is_free = |it: &Quota| {
            self.quota(it)
                .is_none_or(|value| owned.get(&(&it.0, &it.1)) == Some(&&value))
        };
        let (mut copied, local): (Vec<_>, Vec<_>) = source.iter().cloned().partition(is_free);
        copied.sort_by(|one, other| (&one.0, one.1).cmp(&(&other.0, other.1)));
        let differing = local
            .iter()
            .filter(|it| self.quota(it) != Some(it.2))
            .count();
        if differing > 0 {
            status.notes.push(format!(
                "this cluster keeps its own value for {differing} of the source's quotas"
            ));
        }
        status.quotas = source.len() - differing;
        copied
    }
}
