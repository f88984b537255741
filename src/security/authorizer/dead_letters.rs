//! Whether a share group's dead letters would disclose records. Pure.
//!
//! An *eavesdropper* may read the letters, but not their source. There are two exceptions:
//!
//! - Whoever has Alter on the cluster could grant itself the source.
//! - An ACL that names the letters exactly is deliberate, unless its user can itself choose where
//!   the group's letters go.

use core::cell::Cell;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use ottla_metadata::acl::Operation::{Alter, AlterConfigs, Read};
use ottla_metadata::acl::Permission::{Allow, Deny};
use ottla_metadata::acl::{Acl, Operation, PatternType, Permission};

use super::{Authorizer, Caller, Resource, Verdict, decides, lower_case_address};
use crate::groups::{self, GroupRules, Groups};
use crate::principal::{EVERYBODY, GROUP, group_name, user_name};
use crate::shortened;

/// The search runs on a thread that serves clients, so it tries no more users and memberships.
const TRIES_MAX: usize = 20_000;
/// Nor does it look at more ACLs, where each counts once for each address that it is tried with.
const WORK_MAX: usize = 500_000;
const TOO_MANY: &str =
    "perhaps somebody (too many users and groups have different ACLs here to try them all)";

/// The way of a share group's dead letters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterRoute {
    pub group: String,
    /// The topic that the group reads.
    pub source: String,
    /// The dead-letter topic.
    pub letters: String,
}

impl LetterRoute {
    /// What happens because of an eavesdropper, as the rest of a sentence about the group.
    pub fn consequence(&self, eavesdropper: &str) -> String {
        format!(
            "writes its dead letters without their records, because {} may read topic {}, but not topic {source}; they can be \
             sent back only while {source} retains them",
            shortened(eavesdropper),
            shortened(&self.letters),
            source = self.source
        )
    }
}

/// The groups with which a user is tried.
struct Membership<'a> {
    names: Vec<&'a str>,
    /// Whether only their Denies apply.
    is_doubted: bool,
}

struct Search<'a, 'r> {
    rules: Authorizer<'a>,
    group_rules: GroupRules,
    group: Resource<'r>,
    source: Resource<'r>,
    letters: Resource<'r>,
    /// The ACLs that matter, by their principals.
    acls: BTreeMap<&'a str, Vec<&'a Acl>>,
    work: Cell<usize>,
}

impl Authorizer<'_> {
    /// Describes a user, with its groups, that could read records in their dead letters although it
    /// may not read them in their topic. Any user that can have groups may have any of them.
    pub fn dead_letter_eavesdropper(
        &self,
        route: &LetterRoute,
        group_rules: GroupRules,
    ) -> Option<String> {
        let mut search = Search {
            rules: *self,
            group_rules,
            group: Resource::Group(&route.group),
            source: Resource::Topic(&route.source),
            letters: Resource::Topic(&route.letters),
            acls: BTreeMap::from([(EVERYBODY, Vec::new())]),
            work: Cell::new(0),
        };
        for (operation, resource) in [
            (Read, search.letters),
            (Read, search.source),
            (AlterConfigs, search.group),
            (Alter, Resource::Cluster),
        ] {
            for acl in search.deciding(operation, resource) {
                search.acls.entry(&acl.principal).or_default().push(acl);
            }
        }
        let found = search.find()?;
        Some(if search.has_given_up() {
            TOO_MANY.to_owned()
        } else {
            found
        })
    }
}

impl<'a> Search<'a, '_> {
    fn deciding(&self, operation: Operation, resource: Resource<'_>) -> Vec<&'a Acl> {
        let (kind, name) = resource.parts();
        let covering = self.rules.acls.covering(kind, name).flatten();
        covering.filter(|acl| decides(acl, operation)).collect()
    }

    fn has_given_up(&self) -> bool {
        self.work.get() > WORK_MAX
    }

    /// Only the users that these ACLs name can differ from everybody else.
    fn find(&self) -> Option<String> {
        let named = self.acls.keys().copied();
        let users = named.filter(|it| user_name(it).is_some() && !self.rules.is_super_user(it));
        let users = self.unlike(users);
        if let Some(user) = users.iter().find(|it| self.eavesdrops(it, &[])) {
            return Some((*user).to_owned());
        }
        let mut members = users;
        members.retain(|it| self.group_rules.holders.include(it));
        if members.is_empty() {
            return None;
        }
        let Some(memberships) = self.memberships(TRIES_MAX / members.len()) else {
            return Some(TOO_MANY.to_owned());
        };
        memberships.into_iter().find_map(|membership| {
            let groups = membership.groups(self.group_rules.has_subgroups);
            let user = members.iter().find(|it| self.eavesdrops(it, &groups))?;
            Some(membership.describe(user))
        })
    }

    /// An eavesdropper needs at most one group for each of four purposes, and stays one without its
    /// other groups. Returns those combinations, the smallest first, or `None` if there are more
    /// than `count_max`.
    fn memberships(&self, count_max: usize) -> Option<Vec<Membership<'a>>> {
        let denies = [
            self.groups_with(Deny, Read, self.source),
            self.groups_with(Deny, Alter, Resource::Cluster),
        ];
        let allows = [
            self.groups_with(Allow, Read, self.letters),
            self.groups_with(Allow, AlterConfigs, self.group),
        ];
        let doubted = combinations(vec![Vec::new()], &denies, count_max)?;
        let known = combinations(doubted.clone(), &allows, count_max)?;
        let of = |is_doubted| move |names| Membership { names, is_doubted };
        let known = known.into_iter().map(of(false));
        Some(known.chain(doubted.into_iter().map(of(true))).collect())
    }

    fn groups_with(
        &self,
        permission: Permission,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Vec<&'a str> {
        let mut acls = self.deciding(operation, resource);
        acls.retain(|it| it.permission == permission && it.principal.starts_with(GROUP));
        let unlike = self.unlike(acls.into_iter().map(|it| &*it.principal));
        unlike.into_iter().filter_map(group_name).collect()
    }

    /// Keeps only the first of the principals that get the same verdicts. This keeps the
    /// combinations few where hundreds of teams have the same rights.
    fn unlike(&self, principals: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
        let traits = |principal: &str| {
            let own = self.acls_of(principal).map(|acl| Acl {
                principal: String::new(),
                ..acl.clone()
            });
            let parents = group_name(principal).into_iter().flat_map(groups::parents);
            let implied = parents.map(|it| format!("{GROUP}{it}"));
            let implied = implied.chain(lower_case_address(principal));
            let implied = implied.filter(|it| self.acls.contains_key(it.as_str()));
            (
                own.collect::<Vec<_>>(),
                implied.collect::<Vec<_>>(),
                self.group_rules.holders.include(principal),
            )
        };
        let mut seen = BTreeSet::new();
        principals.filter(|it| seen.insert(traits(it))).collect()
    }

    fn acls_of(&self, principal: &str) -> impl Iterator<Item = &'a Acl> + use<'a, '_> {
        self.acls.get(principal).into_iter().flatten().copied()
    }

    fn acls_of_groups(&self, entries: &[String]) -> Vec<&'a Acl> {
        let principals = entries
            .iter()
            .map(|it| format!("{GROUP}{}", groups::without_doubt(it)));
        principals.flat_map(|it| self.acls_of(&it)).collect()
    }

    fn eavesdrops(&self, principal: &str, groups: &[String]) -> bool {
        let mut acls = self.acls_of_groups(groups::names(groups));
        acls.extend(self.acls_of(principal).chain(self.acls_of(EVERYBODY)));
        let other_spelling = lower_case_address(principal).unwrap_or_default();
        acls.extend(
            self.acls_of(&other_spelling)
                .filter(|it| it.permission == Deny),
        );
        let lowest = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
        let borders = acls.iter().flat_map(|acl| borders_of(&acl.host));
        let addresses: BTreeSet<_> = borders.chain(lowest).collect();
        self.work
            .update(|it| it.saturating_add(addresses.len().saturating_mul(acls.len() + 1)));
        if self.has_given_up() {
            return true;
        }
        let verdicts = |operation, resource| {
            addresses.iter().map(move |&address| {
                let caller = Caller {
                    principal,
                    address,
                    groups,
                };
                self.rules.judge(caller, operation, resource)
            })
        };
        let may = |operation, resource| verdicts(operation, resource).any(Verdict::is_allowed);
        // A user's other groups could deny it the remaining hosts, so one host is enough.
        let of_groups = self.acls_of_groups(groups);
        let is_denied = |operation, resource: Resource<'_>| {
            let (kind, name) = resource.parts();
            let mut denies = of_groups.iter().filter(|it| it.permission == Deny);
            denies
                .any(|acl| acl.resource_type == kind && acl.covers(name) && decides(acl, operation))
        };
        if !may(Read, self.letters) || (may(Read, self.source) && !is_denied(Read, self.source)) {
            return false;
        }
        let is_administrator = !is_denied(Alter, Resource::Cluster)
            && verdicts(Alter, Resource::Cluster)
                .any(|it| it.is_allowed() && it != Verdict::Unprotected);
        let is_admitted = acls.iter().any(|acl| {
            (acl.resource_type, &*acl.name) == self.letters.parts()
                && (acl.pattern_type, acl.permission) == (PatternType::Literal, Allow)
        });
        !is_administrator && (!is_admitted || may(AlterConfigs, self.group))
    }
}

impl Membership<'_> {
    fn groups(&self, has_subgroups: bool) -> Groups {
        if self.is_doubted {
            Groups::of(&[], &self.names, has_subgroups)
        } else {
            Groups::of(&self.names, &[], has_subgroups)
        }
    }

    fn describe(&self, user: &str) -> String {
        let names: Vec<_> = self.names.iter().map(|it| format!("{GROUP}{it}")).collect();
        let names = names.join(" and ");
        match (user, self.is_doubted) {
            (_, true) => {
                format!("{user} with only the Denies of {names}, as when a token lacks its groups,")
            }
            (EVERYBODY, false) => format!("a member of {names}"),
            (_, false) => format!("{user} as a member of {names}"),
        }
    }
}

/// Extends each of the `sets` by at most one name of each choice. Returns the results without
/// repetitions and the smallest first, or `None` if there are more than `count_max`.
fn combinations<'a>(
    mut sets: Vec<Vec<&'a str>>,
    choices: &[Vec<&'a str>],
    count_max: usize,
) -> Option<Vec<Vec<&'a str>>> {
    for names in choices {
        if sets.len().saturating_mul(names.len() + 1) > count_max.max(1) {
            return None;
        }
        for set in sets.clone() {
            for name in names.iter().filter(|it| !set.contains(it)) {
                let mut larger = [&set[..], &[*name]].concat();
                larger.sort_unstable();
                sets.push(larger);
            }
        }
        sets.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
        sets.dedup();
    }
    Some(sets)
}

/// The first address that an ACL's host stands for, and the one after its last. A verdict can change
/// only at such an address. The wildcard has none.
fn borders_of(host: &str) -> Vec<IpAddr> {
    let single = host.parse::<IpAddr>().map(|it| it.to_canonical().into());
    let Ok(range) = single.or_else(|_| host.parse::<IpNet>()) else {
        return Vec::new();
    };
    let after = match range.broadcast() {
        IpAddr::V4(last) => Ipv4Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
        IpAddr::V6(last) => Ipv6Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
    };
    vec![range.network(), after]
}

#[cfg(test)]
mod tests;
