//! How the patterns of ACLs relate to each other and to topics.

use ottla_metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use ottla_metadata::image::AclsImage;
use ottla_metadata::schemas::{is_about_subjects, topic_of_subject};
use ottla_security::authorizer::{decides, lower_case_address};
use ottla_security::principal::{EVERYBODY, group_name};

use super::Names;

/// The common prefix of all names that the ACL covers, or `None` if it covers a single name.
pub(super) fn prefix_of(acl: &Acl) -> Option<&str> {
    match acl.pattern_type {
        PatternType::Prefixed => Some(&acl.name),
        PatternType::Literal => (acl.name == WILDCARD).then_some(""),
    }
}

pub(super) fn has_name_with_prefix(names: &Names<'_>, prefix: &str) -> bool {
    let first = names.range(prefix..).next();
    first.is_some_and(|it| it.starts_with(prefix))
}

/// Returns a literal ACL with the same rule for each of the `topics` that `acl` covers.
pub(super) fn literals<'a>(acl: &'a Acl, topics: &'a Names<'a>) -> impl Iterator<Item = Acl> {
    let start = prefix_of(acl).unwrap_or(&acl.name);
    let covered = topics
        .range(start..)
        .take_while(|name| acl.resource_type == ResourceType::Topic && acl.covers(name));
    covered.map(|name| Acl {
        pattern_type: PatternType::Literal,
        name: (*name).to_owned(),
        ..acl.clone()
    })
}

pub(super) fn covers_any(acl: &Acl, topics: &Names<'_>) -> bool {
    literals(acl, topics).next().is_some()
}

/// Whether `outer` covers every name that `inner` covers.
fn contains(outer: &Acl, inner: &Acl) -> bool {
    match prefix_of(inner) {
        Some(start) => prefix_of(outer).is_some_and(|it| start.starts_with(it)),
        None => outer.covers(&inner.name),
    }
}

/// Returns the ACLs in `all` that have the same rule as `acl`, and cover at least the same names.
pub(super) fn implying<'a>(all: &'a AclsImage, acl: &'a Acl) -> impl Iterator<Item = &'a Acl> {
    let covering = all.covering(acl.resource_type, &acl.name).flatten();
    covering.filter(|it| {
        it.principal == acl.principal
            && it.host == acl.host
            && it.operation == acl.operation
            && it.permission == acl.permission
            && contains(it, acl)
    })
}

pub(super) fn is_for_group(acl: &Acl) -> bool {
    group_name(&acl.principal).is_some()
}

/// Whether the principal may stand for any user. Only a token shows who is in a group.
pub(super) fn may_be_anybody(principal: &str) -> bool {
    principal == EVERYBODY || group_name(principal).is_some()
}

/// Whether a Deny for `denied` applies to `user` by its name.
pub(super) fn stops(denied: &str, user: &str) -> bool {
    denied == user || lower_case_address(user).is_some_and(|it| it == denied)
}

/// Whether some user would have a right through `allow` that `deny` is meant to take away.
pub(super) fn takes_from(deny: &Acl, allow: &Acl) -> bool {
    let mut operations = Operation::ALL.iter();
    let share_an_operation = operations.any(|it| decides(deny, *it) && decides(allow, *it));
    // The ACLs of a topic also apply to its subjects.
    let cover_a_subject = [(deny, allow), (allow, deny)]
        .into_iter()
        .any(|(of_subject, other)| {
            let topic = topic_of_subject(&of_subject.name);
            let are_of_topics = [deny, allow]
                .iter()
                .all(|it| it.resource_type == ResourceType::Topic);
            allow.permission == Permission::Allow
                && are_of_topics
                && !is_about_subjects(other)
                && is_about_subjects(of_subject)
                && (prefix_of(of_subject).is_some()
                    || topic.is_some_and(|topic| other.covers(topic)))
        });
    share_an_operation && (limit(deny, allow).is_some() || cover_a_subject)
}

/// The part of a Deny that may limit an Allow. Two patterns either have no name in common, or one
/// contains the other.
pub(super) fn limit(deny: &Acl, allow: &Acl) -> Option<Acl> {
    let share_a_user = stops(&deny.principal, &allow.principal)
        || may_be_anybody(&deny.principal)
        || may_be_anybody(&allow.principal);
    let are_related = allow.permission == Permission::Allow
        && allow.resource_type == deny.resource_type
        && share_a_user;
    if !are_related {
        return None;
    }
    if contains(allow, deny) {
        return Some(deny.clone());
    }
    contains(deny, allow).then(|| Acl {
        pattern_type: allow.pattern_type,
        name: allow.name.clone(),
        ..deny.clone()
    })
}
