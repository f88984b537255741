//! Decides which parts of a mirror's ACL remain once no ACL at the source justifies it.
//!
//! The source cannot change the rights of an application that has moved to this cluster, and cannot
//! lift a Deny from a local topic.

use std::collections::BTreeSet;

use ottla_metadata::acl::{Acl, Operation, Permission, ResourceType};
use ottla_metadata::image::AclsImage;
use ottla_metadata::schemas::{self, is_about_subjects};
use ottla_platform::collect::CollectTree as _;

use super::patterns::{implying, literals, may_be_anybody, prefix_of, stops};
use super::{Names, Reach};

pub(super) enum Remains {
    /// A reversal took over this wildcard or prefix ACL. The source has it only as literal ACLs,
    /// and has revoked none of them.
    Unrevoked,
    /// The ACL stays, because an application that uses a promoted topic may need it.
    Moved,
    /// The ACL is removed, except for these parts, which cover topics that do not follow the
    /// source.
    Parts(Vec<Acl>),
}

impl Remains {
    /// The note for the operator about the verdict on `acl`, if it needs one.
    pub(super) fn note(&self, acl: &Acl) -> Option<String> {
        match self {
            Self::Unrevoked => Some(format!(
                "the source has the ACL \"{acl}\" only for single topics, so it can grant more \
                 here: it stays until the source revokes the right on one of them"
            )),
            Self::Moved => Some(format!(
                "the source has removed the ACL \"{acl}\", which stays because its user has a \
                 promoted topic: keep it with `ottla acl add`, or remove it with \
                 `ottla acl remove`"
            )),
            Self::Parts(_) => None,
        }
    }

    pub(super) fn into_acls(self, acl: &Acl) -> Vec<Acl> {
        match self {
            Self::Unrevoked | Self::Moved => vec![acl.clone()],
            Self::Parts(parts) => parts,
        }
    }
}

/// The inputs of the decision about each ACL that is no longer copied.
pub(super) struct Removal<'a> {
    reach: &'a Reach<'a>,
    source: AclsImage,
    /// The ACLs that both clusters had at the last sync.
    shared: AclsImage,
    /// The users who have a right on a promoted topic.
    moved: Names<'a>,
}

impl<'a> Removal<'a> {
    pub(super) fn new(reach: &'a Reach<'a>, source: &BTreeSet<&Acl>) -> Self {
        let on_promoted = reach
            .promoted
            .iter()
            .flat_map(|name| reach.existing.covering(ResourceType::Topic, name))
            .flatten();
        let rights = on_promoted.filter(|it| it.permission == Permission::Allow);
        Self {
            reach,
            source: indexed(source.iter().copied()),
            shared: indexed(reach.history.shared_acls.iter()),
            moved: rights.map(|it| it.principal.as_str()).collect_tree(),
        }
    }

    pub(super) fn judge(&self, acl: &Acl) -> Remains {
        let reach = self.reach;
        let is_denial = acl.permission == Permission::Deny;
        let is_only_here = !reach.was_shared(acl);
        let is_wide = acl.resource_type == ResourceType::Topic
            && prefix_of(acl).is_some()
            && !is_about_subjects(acl);
        if is_wide && is_only_here && !self.has_revoked_part_of(acl) {
            return Remains::Unrevoked;
        }
        if self.serves_moved_application(acl) {
            return Remains::Moved;
        }
        let keeps_registry = reach.promoted.contains(schemas::TOPIC)
            || (is_denial && reach.local.contains(schemas::TOPIC));
        if is_about_subjects(acl) && keeps_registry {
            return Remains::Parts(vec![acl.clone()]);
        }
        let mut parts: Vec<_> = literals(acl, reach.promoted).collect();
        if is_denial || is_only_here {
            parts.extend(literals(acl, &reach.local));
        }
        Remains::Parts(parts)
    }

    /// Whether the source had this rule on a mirrored topic and has removed it. A removal needs
    /// such evidence (decision 0048), so a topic on which the source never had the rule does not
    /// count.
    fn has_revoked_part_of(&self, acl: &Acl) -> bool {
        literals(acl, self.reach.followed).any(|part| {
            let source_had_it = implying(&self.shared, &part).next().is_some();
            let source_has_it = implying(&self.source, &part).next().is_some();
            source_had_it && !source_has_it
        })
    }

    fn serves_moved_application(&self, acl: &Acl) -> bool {
        let is_for_applications = matches!(
            acl.resource_type,
            ResourceType::Group | ResourceType::TransactionalId
        ) || acl.operation == Operation::IdempotentWrite;
        let may_meet_moved_user = self
            .moved
            .iter()
            .any(|it| may_be_anybody(it) || stops(&acl.principal, it))
            || (may_be_anybody(&acl.principal) && !self.moved.is_empty());
        let may_limit_moved_user = acl.permission == Permission::Deny && may_meet_moved_user;
        is_for_applications && (self.moved.contains(&*acl.principal) || may_limit_moved_user)
    }
}

fn indexed<'a>(acls: impl Iterator<Item = &'a Acl>) -> AclsImage {
    let mut image = AclsImage::default();
    for acl in acls {
        image.insert(acl);
    }
    image
}
