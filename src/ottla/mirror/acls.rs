//! Decides which ACLs a mirror keeps in this cluster. Pure.
//!
//! X5: a mirror grants nothing on a topic that is local or left out, and every Allow that it copies comes with the Denies that limit it.

use std::collections::BTreeSet;

use ottla_platform::collect::CollectTree as _;

use super::selection::Selection;
use crate::metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use crate::metadata::image::AclsImage;
use crate::metadata::is_internal;
use crate::metadata::mirror::MirrorHistory;
use crate::metadata::schemas::{self, is_about_subjects};
use crate::security::principal::EVERYBODY;

pub(super) type Names<'a> = BTreeSet<&'a str>;

/// What a mirror may decide about in this cluster.
pub(super) struct Reach<'a> {
    pub(super) selection: &'a Selection,
    /// The topics that follow the source, or are about to.
    pub(super) followed: Names<'a>,
    pub(super) promoted: Names<'a>,
    /// All other topics of this cluster's users.
    pub(super) local: Names<'a>,
    pub(super) existing: &'a AclsImage,
    /// The ACLs that the mirror has so far, sorted.
    pub(super) owned: &'a [Acl],
    pub(super) history: &'a MirrorHistory,
    pub(super) is_creation: bool,
}

impl Reach<'_> {
    /// The ACLs that should hold here because of the source's.
    pub(super) fn choose(&self, source: &BTreeSet<Acl>, notes: &mut Vec<String>) -> BTreeSet<Acl> {
        let mut chosen = BTreeSet::new();
        // What a Deny has to cover depends on the Allows, so those come first.
        for permission in [Permission::Allow, Permission::Deny] {
            for acl in source.iter().filter(|it| it.permission == permission) {
                let copies = self.copies_of(acl, &chosen, &mut |text| {
                    notes.push(format!("the ACL \"{acl}\" {text}"));
                });
                chosen.extend(copies);
            }
        }
        chosen
    }

    fn copies_of(&self, acl: &Acl, chosen: &BTreeSet<Acl>, note: &mut dyn FnMut(&str)) -> Vec<Acl> {
        let is_denial = acl.permission == Permission::Deny;
        let has_write = |it: &Acl| {
            matches!(
                it.operation,
                Operation::Write | Operation::IdempotentWrite | Operation::All
            )
        };
        if is_denial && has_write(acl) && !is_about_subjects(acl) && self.concerns(acl) {
            let limits_a_right = || {
                chosen
                    .iter()
                    .chain(self.existing.iter())
                    .any(|it| has_write(it) && limit(acl, it).is_some())
            };
            let is_lasting = acl.operation == Operation::All
                || (self.is_creation && self.history.is_reversal)
                || self.existing.contains(acl)
                || (acl.principal != EVERYBODY && (self.is_creation || limits_a_right()));
            if !is_lasting {
                note(
                    "is not copied, because it looks like a fence for the source's producers: if \
                     it should apply here too, add it with `ottla acl add`",
                );
                return Vec::new();
            }
            note(
                "applies here too: if it is only a fence for the source's producers, remove it after the promotion",
            );
        }
        if self.is_within(acl) {
            return vec![acl.clone()];
        }
        if prefix_of(acl).is_none()
            && acl.resource_type == ResourceType::Topic
            && self.promoted.contains(&*acl.name)
        {
            return Vec::new();
        }
        let is_about_topics = acl.resource_type == ResourceType::Topic;
        // A right on the cluster cannot be narrowed, and its removal would lock the administrators out.
        if self.owns(acl)
            && (!is_about_topics || self.history.inherited_acls.binary_search(acl).is_ok())
        {
            note(
                "reaches beyond the mirrored topics, and stays because this cluster already had \
                 it: remove it with `ottla acl remove` if nobody needs it",
            );
            return vec![acl.clone()];
        }
        let mut copies: Vec<_> = literals(acl, &self.followed).collect();
        if is_denial {
            copies.extend(
                chosen
                    .iter()
                    .filter_map(|allow| limit(acl, allow))
                    .filter(|it| {
                        self.existing.contains(it) || literals(it, &self.promoted).next().is_none()
                    }),
            );
        }
        if self.existing.contains(acl) && !self.owns(acl) {
            return vec![acl.clone()];
        }
        if copies.is_empty() {
            if prefix_of(acl).is_some() || !is_about_topics || self.local.contains(&*acl.name) {
                note(
                    "is not copied, because it reaches beyond the mirrored topics: if it should \
                     apply here too, add it with `ottla acl add`",
                );
            }
        } else if !copies.contains(acl) {
            note(
                "is copied only for the mirrored topics, because it also covers topics that are \
                 local, promoted or left out: if it should apply to those too, add it with `ottla \
                 acl add`",
            );
        }
        copies
    }

    fn owns(&self, acl: &Acl) -> bool {
        self.owned.binary_search(acl).is_ok() && self.existing.contains(acl)
    }

    /// Whether an ACL covers only what the mirror copies.
    fn is_within(&self, acl: &Acl) -> bool {
        let has_all = |prefix: &str| {
            self.selection.has_prefix(prefix)
                && !self.selection.may_exclude_prefix(prefix)
                && starting_with(&self.local, prefix).next().is_none()
                && (self.owns(acl) || starting_with(&self.promoted, prefix).next().is_none())
        };
        // An ACL of the schema registry goes wherever the registry's topic goes.
        let (name, prefix) = if is_about_subjects(acl) {
            (schemas::TOPIC, None)
        } else {
            (acl.name.as_str(), prefix_of(acl))
        };
        match (acl.resource_type, prefix) {
            (ResourceType::Topic, Some(prefix)) => has_all(prefix),
            (ResourceType::Topic, None) if is_internal(name) => has_all(""),
            (ResourceType::Topic, None) => {
                self.followed.contains(name)
                    || (self.selection.has_topic(name)
                        && !self.local.contains(name)
                        && !self.promoted.contains(name))
            }
            (ResourceType::Group | ResourceType::TransactionalId, _) => true,
            // The other rights on the cluster let a user create, delete, replicate or open any topic.
            (ResourceType::Cluster, _)
                if acl.permission == Permission::Allow
                    && !matches!(
                        acl.operation,
                        Operation::Describe
                            | Operation::DescribeConfigs
                            | Operation::IdempotentWrite
                    ) =>
            {
                has_all("")
            }
            _ => self.selection.has_prefix(""),
        }
    }

    /// Whether an ACL covers anything that the mirror copies.
    pub(super) fn concerns(&self, acl: &Acl) -> bool {
        let is_general = acl.resource_type != ResourceType::Topic || prefix_of(acl).is_some();
        self.is_within(acl)
            || literals(acl, &self.followed).next().is_some()
            || (is_general && self.selection.has_prefix(""))
    }

    /// Adds what remains of the mirror's ACLs that are no longer `chosen`. The source cannot change the rights of an application that has
    /// moved, and cannot lift a Deny from a local topic.
    pub(super) fn with_remains(
        &self,
        mut chosen: BTreeSet<Acl>,
        notes: &mut Vec<String>,
    ) -> BTreeSet<Acl> {
        let on_promoted = self
            .promoted
            .iter()
            .flat_map(|name| self.existing.covering(ResourceType::Topic, name))
            .flatten();
        let moved: Names<'_> = on_promoted
            .filter(|it| it.permission == Permission::Allow)
            .map(|it| it.principal.as_str())
            .collect_tree();
        let (mut remains, mut implied) = (Vec::new(), BTreeSet::new());
        for acl in self
            .owned
            .iter()
            .filter(|it| !chosen.contains(it) && self.existing.contains(it))
        {
            let is_denial = acl.permission == Permission::Deny;
            // A reversal takes over a wildcard or a prefix that the source has only as literal ACLs. It stays whole until one of those goes.
            let is_only_here = self.history.shared_acls.binary_search(acl).is_err();
            let parts: Vec<_> = literals(acl, &self.followed).collect();
            if is_only_here && !parts.is_empty() && parts.iter().all(|it| chosen.contains(it)) {
                implied.extend(parts.into_iter().filter(|it| !self.existing.contains(it)));
                remains.push(acl.clone());
                continue;
            }
            remains.extend(literals(acl, &self.promoted));
            if is_about_subjects(acl)
                && (self.promoted.contains(schemas::TOPIC)
                    || (is_denial && self.local.contains(schemas::TOPIC)))
            {
                remains.push(acl.clone());
            }
            if is_denial || is_only_here {
                remains.extend(literals(acl, &self.local));
            }
            let has_moved = moved.contains(&*acl.principal)
                || (is_denial
                    && !moved.is_empty()
                    && (acl.principal == EVERYBODY || moved.contains(EVERYBODY)));
            if has_moved
                && (matches!(
                    acl.resource_type,
                    ResourceType::Group | ResourceType::TransactionalId
                ) || acl.operation == Operation::IdempotentWrite)
            {
                notes.push(format!(
                    "the source has removed the ACL \"{acl}\", which stays because its user has a \
                     promoted topic: keep it with `ottla acl add`, or remove it with \
                     `ottla acl remove`"
                ));
                remains.push(acl.clone());
            }
        }
        chosen.retain(|it| !implied.contains(it));
        chosen.extend(remains);
        let is_local_right = |it: &&Acl| {
            it.permission == Permission::Allow
                && !chosen.contains(it)
                && !self.owns(it)
                && literals(it, &self.followed).next().is_some()
        };
        notes.extend(self.existing.iter().filter(is_local_right).map(|acl| {
            format!(
                "the ACL \"{acl}\" grants a right on a mirrored topic that the source does not \
                 grant: remove it here if it was revoked there"
            )
        }));
        chosen
    }
}

/// The start of all names that an ACL covers, or `None` if it covers one name.
fn prefix_of(acl: &Acl) -> Option<&str> {
    match acl.pattern_type {
        PatternType::Prefixed => Some(&acl.name),
        PatternType::Literal => (acl.name == WILDCARD).then_some(""),
    }
}

fn starting_with<'a>(names: &'a Names<'a>, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    names
        .range(prefix..)
        .copied()
        .take_while(move |it| it.starts_with(prefix))
}

/// The same rule for each of the `topics` that an ACL covers.
pub(super) fn literals<'a>(acl: &'a Acl, topics: &'a Names<'a>) -> impl Iterator<Item = Acl> {
    let covered = starting_with(topics, prefix_of(acl).unwrap_or(&acl.name))
        .take_while(|name| acl.resource_type == ResourceType::Topic && acl.covers(name));
    covered.map(|name| Acl {
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
        ..acl.clone()
    })
}

/// The part of a Deny that may limit an Allow. Two patterns either have no name in common, or one contains the other.
fn limit(deny: &Acl, allow: &Acl) -> Option<Acl> {
    let contains = |outer: &Acl, inner: &Acl| match prefix_of(inner) {
        Some(start) => prefix_of(outer).is_some_and(|it| start.starts_with(it)),
        None => outer.covers(&inner.name),
    };
    let has_user = deny.principal == allow.principal
        || deny.principal == EVERYBODY
        || allow.principal == EVERYBODY;
    if allow.permission != Permission::Allow
        || allow.resource_type != deny.resource_type
        || !has_user
    {
        return None;
    }
    let (_, inner) = [(allow, deny), (deny, allow)]
        .into_iter()
        .find(|(outer, inner)| contains(outer, inner))?;
    Some(Acl {
        pattern_type: inner.pattern_type,
        name: inner.name.clone(),
        ..deny.clone()
    })
}
