//! Decides whether and in which form one of the source's ACLs is copied.

use ottla_metadata::acl::{Acl, Operation, Permission, ResourceType, WILDCARD};
use ottla_metadata::is_internal;
use ottla_metadata::schemas::{self, is_about_subjects};
use ottla_security::principal::EVERYBODY;

use super::Reach;
use super::patterns::{
    covers_any, has_name_with_prefix, implying, limit, literals, prefix_of, takes_from,
};

pub(super) enum Verdict {
    /// The ACL applies here unchanged.
    Whole,
    /// The ACL covers more than the mirrored topics. It stays, because this cluster had it before
    /// the mirror took it over.
    Inherited,
    /// The ACL covers more than the mirrored topics, so these narrower ACLs replace it.
    Narrowed(Vec<Acl>),
    /// The ACL is too broad, and no part of it can be narrowed to the mirrored topics.
    TooWide,
    /// The ACL names a single topic that the mirror does not follow.
    Unrelated,
    /// The ACL blocks the source's producers before a promotion. Only the listed copies, which the
    /// mirror already owns, apply here.
    Fence(Vec<Acl>),
}

impl Verdict {
    /// The text that follows the ACL in a note for the operator, or `None` if the verdict needs no
    /// note.
    pub(super) const fn reason(&self) -> Option<&'static str> {
        match self {
            Self::Whole | Self::Unrelated => None,
            Self::Inherited => Some(
                "reaches beyond the mirrored topics, and stays because this cluster already had \
                 it: remove it with `ottla acl remove` if nobody needs it",
            ),
            Self::Narrowed(_) => Some(
                "is copied only for the mirrored topics, because it also covers topics that are \
                 local, promoted or left out: if it should apply to those too, add it with `ottla \
                 acl add`",
            ),
            Self::TooWide => Some(
                "is not copied, because it reaches beyond the mirrored topics: if it should \
                 apply here too, add it with `ottla acl add`",
            ),
            Self::Fence(_) => Some(
                "is not copied, because it looks like a fence for the source's producers: if \
                 it should apply here too, add it with `ottla acl add`",
            ),
        }
    }

    /// The ACLs that apply here because the source has `acl`.
    pub(super) fn into_copies(self, acl: &Acl) -> Vec<Acl> {
        match self {
            Self::Whole | Self::Inherited => vec![acl.clone()],
            Self::Narrowed(copies) | Self::Fence(copies) => copies,
            Self::TooWide | Self::Unrelated => Vec::new(),
        }
    }
}

impl Reach<'_> {
    /// `allows` are the copies of the source's Allows. They matter only for a Deny.
    pub(super) fn judge(&self, acl: &Acl, allows: &[Acl]) -> Verdict {
        if self.is_fence(acl, allows) {
            // A narrowed Deny does not exist here as a whole, so it looks new even if it is older
            // than the mirror.
            let mut earlier = self.narrowed(acl, allows);
            earlier.retain(|it| self.owns(it));
            return Verdict::Fence(earlier);
        }
        if self.is_within(acl) {
            return Verdict::Whole;
        }
        let is_about_topics = acl.resource_type == ResourceType::Topic;
        let names_one_topic = is_about_topics && prefix_of(acl).is_none();
        if names_one_topic && self.promoted.contains(&*acl.name) {
            return Verdict::Unrelated;
        }
        if self.is_local(acl) {
            return Verdict::Whole;
        }
        // A right on the cluster cannot be narrowed, and its removal would lock the administrators
        // out.
        if self.owns(acl) && (!is_about_topics || self.is_inherited(acl)) {
            return Verdict::Inherited;
        }
        let copies = self.narrowed(acl, allows);
        if copies.contains(acl) {
            return Verdict::Whole;
        }
        if !copies.is_empty() {
            return Verdict::Narrowed(copies);
        }
        if names_one_topic && !self.local.contains(&*acl.name) {
            return Verdict::Unrelated;
        }
        Verdict::TooWide
    }

    /// Removes from the `copies` of one ACL what a void Deny limits, and returns such a Deny. A wide
    /// Allow stays for the mirrored topics that no such Deny covers.
    pub(super) fn withhold<'d>(
        &self,
        copies: &mut Vec<Acl>,
        void_denies: &[&'d Acl],
    ) -> Option<&'d Acl> {
        let limiting = |allow: &Acl| {
            let mut denies = void_denies.iter().copied();
            denies.find(|deny| !self.is_local(allow) && takes_from(deny, allow))
        };
        let found = copies.iter().find_map(limiting)?;
        let (limited, mut kept): (Vec<_>, Vec<_>) =
            copies.drain(..).partition(|it| limiting(it).is_some());
        let parts = limited.iter().flat_map(|it| literals(it, self.followed));
        kept.extend(parts.filter(|it| limiting(it).is_none()));
        *copies = kept;
        Some(found)
    }

    /// Whether the ACL denies writes from every host to a resource that the mirror copies.
    pub(super) fn stops_producers(&self, acl: &Acl) -> bool {
        let is_for_every_host = acl.host == WILDCARD;
        acl.permission == Permission::Deny
            && includes_writing(acl)
            && is_for_every_host
            && !is_about_subjects(acl)
            && self.concerns(acl)
    }

    fn is_fence(&self, acl: &Acl, allows: &[Acl]) -> bool {
        let is_only_about_writing = acl.operation != Operation::All;
        let may_come_from_here =
            self.history.is_reversal && implying(self.existing, acl).next().is_some();
        let is_newer_than_mirror =
            !(self.is_creation || self.existing.contains(acl) || may_come_from_here);
        if !(is_only_about_writing && is_newer_than_mirror && self.stops_producers(acl)) {
            return false;
        }
        let mut rights = allows.iter().chain(self.existing.iter());
        acl.principal == EVERYBODY
            || !rights.any(|it| includes_writing(it) && limit(acl, it).is_some())
    }

    /// Returns a literal ACL for each mirrored topic that `acl` covers. A narrowed Deny must also
    /// still limit each of the `allows` (X5), unless that would change the rights on a promoted
    /// topic.
    fn narrowed(&self, acl: &Acl, allows: &[Acl]) -> Vec<Acl> {
        let mut copies: Vec<_> = literals(acl, self.followed).collect();
        if acl.permission == Permission::Deny {
            let limits = allows.iter().filter_map(|allow| limit(acl, allow));
            copies.extend(
                limits.filter(|it| self.existing.contains(it) || !covers_any(it, self.promoted)),
            );
        }
        copies
    }

    /// Whether an ACL covers anything that the mirror copies.
    pub(super) fn concerns(&self, acl: &Acl) -> bool {
        let is_general = acl.resource_type != ResourceType::Topic || prefix_of(acl).is_some();
        self.is_within(acl)
            || covers_any(acl, self.followed)
            || (is_general && self.selection.has_prefix(""))
    }

    /// Whether an ACL covers only what the mirror copies.
    fn is_within(&self, acl: &Acl) -> bool {
        // An ACL on schema registry subjects is copied only if the registry's topic is mirrored.
        if is_about_subjects(acl) {
            return self.has_topic(schemas::TOPIC);
        }
        match acl.resource_type {
            ResourceType::Topic => match prefix_of(acl) {
                Some(prefix) => self.has_all_topics(prefix, acl),
                None if is_internal(&acl.name) => self.has_all_topics("", acl),
                None => self.has_topic(&acl.name),
            },
            ResourceType::Group | ResourceType::TransactionalId => true,
            ResourceType::Cluster if opens_topics(acl) => self.has_all_topics("", acl),
            _ => self.selection.has_prefix(""),
        }
    }

    /// Whether the mirror follows the topic, or will once the source creates it.
    fn has_topic(&self, name: &str) -> bool {
        let is_taken = self.local.contains(name) || self.promoted.contains(name);
        self.followed.contains(name) || (self.selection.has_topic(name) && !is_taken)
    }

    /// Whether the mirror covers every present and future topic that starts with `prefix`. A
    /// promoted topic is no obstacle if the mirror has already copied `acl`, because the topic
    /// keeps that ACL.
    fn has_all_topics(&self, prefix: &str, acl: &Acl) -> bool {
        let selects_all =
            self.selection.has_prefix(prefix) && !self.selection.may_exclude_prefix(prefix);
        let reaches_local_topic = has_name_with_prefix(&self.local, prefix);
        let changes_promoted_topic = has_name_with_prefix(self.promoted, prefix) && !self.owns(acl);
        selects_all && !reaches_local_topic && !changes_promoted_topic
    }
}

const fn includes_writing(acl: &Acl) -> bool {
    matches!(
        acl.operation,
        Operation::Write | Operation::IdempotentWrite | Operation::All
    )
}

/// Whether an ACL on the cluster lets a user create, delete, replicate or open any topic.
fn opens_topics(acl: &Acl) -> bool {
    let is_harmless = matches!(
        acl.operation,
        Operation::Describe | Operation::DescribeConfigs | Operation::IdempotentWrite
    );
    acl.permission == Permission::Allow && !is_harmless
}
