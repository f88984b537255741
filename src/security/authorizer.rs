//! Whether a principal may do something to a resource: the rules of Kafka's `StandardAuthorizer`,
//! in their order. Pure.
//!
//! 1. Nodes and super users may do everything.
//! 2. An ACL that denies goes before every one that allows.
//! 3. An ACL that allows Read, Write, Delete or Alter also allows Describe, and `AlterConfigs`
//!    allows `DescribeConfigs`. Denying implies nothing.
//! 4. A resource that no ACL covers, whoever it is for, is open only with
//!    `allow.everyone.if.no.acl.found`.
//!
//! Unlike in Kafka, the ACLs of a caller's groups count like its own. So do the Denies for a group
//! that it may have, and those for its email address in lower case.

mod dead_letters;

use std::fmt;

use core::net::IpAddr;
use ipnet::IpNet;
use ottla_config::security::AuthorizerConfig;
use ottla_metadata::acl::{
    Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
};
use ottla_metadata::image::AclsImage;
use ottla_metadata::schemas::{is_about_subjects, topic_of_subject};

use super::groups;
use super::principal::{self, EVERYBODY, GROUP};
pub use dead_letters::LetterRoute;

/// What a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    TransactionalId(&'a str),
    Group(&'a str),
}

impl<'a> Resource<'a> {
    pub const fn parts(self) -> (ResourceType, &'a str) {
        match self {
            Self::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            Self::Topic(name) => (ResourceType::Topic, name),
            Self::TransactionalId(name) => (ResourceType::TransactionalId, name),
            Self::Group(name) => (ResourceType::Group, name),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.parts();
        write!(f, "{kind}:{name}")
    }
}

/// Who asks, and from where.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    pub principal: &'a str,
    pub address: IpAddr,
    /// The entries of its [`Groups`](groups::Groups).
    pub groups: &'a [String],
}

impl Caller<'_> {
    /// Whether the ACLs of this principal apply to the caller.
    pub fn is(&self, principal: &str) -> bool {
        let is_member = |name| {
            groups::names(self.groups)
                .binary_search_by(|it| it.as_str().cmp(name))
                .is_ok()
        };
        [self.principal, EVERYBODY].contains(&principal)
            || principal::group_name(principal).is_some_and(is_member)
    }
}

/// The rule that decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    SuperUser,
    /// Allowed or denied, as it says.
    Acl(&'a Acl),
    /// No ACL covers the resource, and such resources are open.
    Unprotected,
    /// Nothing allows it.
    NoAcl,
}

impl Verdict<'_> {
    pub fn is_allowed(self) -> bool {
        match self {
            Self::SuperUser | Self::Unprotected => true,
            Self::Acl(acl) => acl.permission == Permission::Allow,
            Self::NoAcl => false,
        }
    }
}

impl fmt::Display for Verdict<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("a super user"),
            Self::Acl(acl) => write!(f, "the ACL \"{acl}\""),
            Self::Unprotected => f.write_str(
                "no ACL covers the resource, and allow.everyone.if.no.acl.found is true",
            ),
            Self::NoAcl => f.write_str("no ACL allows it"),
        }
    }
}

/// Everything that decides.
#[derive(Clone, Copy, Debug)]
pub struct Authorizer<'a> {
    pub config: &'a AuthorizerConfig,
    /// The first administrator's name, without `User:`.
    pub administrator: Option<&'a str>,
    pub acls: &'a AclsImage,
}

impl<'a> Authorizer<'a> {
    pub fn judge(
        &self,
        caller: Caller<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict<'a> {
        if self.is_super_user(caller.principal) {
            return Verdict::SuperUser;
        }
        let (kind, name) = resource.parts();
        let mut is_covered = false;
        let mut allowing = None;
        let topic = topic_of_subject(name).filter(|_| kind == ResourceType::Topic);
        for acls in std::iter::once(name)
            .chain(topic)
            .flat_map(|name| self.acls.covering(kind, name))
        {
            is_covered = true;
            for acl in of_caller(acls, caller).filter(|acl| decides(acl, operation)) {
                match acl.permission {
                    Permission::Deny => return Verdict::Acl(acl),
                    Permission::Allow => allowing = allowing.or(Some(acl)),
                }
            }
        }
        match allowing {
            Some(acl) => Verdict::Acl(acl),
            None if !is_covered && self.config.allows_without_acl => Verdict::Unprotected,
            None => Verdict::NoAcl,
        }
    }

    /// Whether there is a name of a topic that the caller may write to: such a caller gets a
    /// producer id.
    pub(crate) fn may_write_any_topic(&self, caller: Caller<'_>) -> bool {
        // Kafka asks about this very name, which finds super users, wildcards and
        // `allow.everyone.if.no.acl.found`.
        if self
            .judge(caller, Operation::Write, Resource::Topic("hardcode"))
            .is_allowed()
        {
            return true;
        }
        let mut allowing = self.acls.iter().filter(|acl| {
            acl.resource_type == ResourceType::Topic
                && acl.permission == Permission::Allow
                && caller.is(&acl.principal)
        });
        allowing.any(|acl| {
            let name = match acl.pattern_type {
                PatternType::Literal => acl.name.clone(),
                // Longer than the prefix, and no topic's name: only prefixes and wildcards deny it.
                PatternType::Prefixed => format!("{}\0", acl.name),
            };
            self.judge(caller, Operation::Write, Resource::Topic(&name))
                .is_allowed()
        })
    }

    fn is_super_user(&self, principal: &str) -> bool {
        principal::is_node(principal)
            || self.config.super_users.contains(principal)
            || (self.administrator.is_some()
                && principal::user_name(principal) == self.administrator)
    }
}

/// Those of a list sorted by principal that are about the caller.
fn of_caller<'a>(acls: &'a [Acl], caller: Caller<'_>) -> impl Iterator<Item = &'a Acl> {
    let certain = of_principal(acls, caller.principal)
        .iter()
        .chain(of_principal(acls, EVERYBODY))
        .chain(of_groups(acls, groups::names(caller.groups)));
    let lower_case = lower_case_address(caller.principal).map(|it| of_principal(acls, &it));
    let doubted = groups::has_doubts(caller.groups).then_some(acls);
    let doubted = doubted.into_iter().flatten().filter(move |acl| {
        principal::group_name(&acl.principal)
            .is_some_and(|it| groups::is_in_doubt(caller.groups, it))
    });
    let possible = lower_case.into_iter().flatten().chain(doubted);
    let about = certain.chain(possible.filter(|acl| acl.permission == Permission::Deny));
    about.filter(move |acl| is_from(&acl.host, caller.address))
}

fn of_principal<'a>(acls: &'a [Acl], principal: &str) -> &'a [Acl] {
    let first = acls.partition_point(|acl| acl.principal.as_str() < principal);
    let from = acls.split_at(first).1;
    let count = from.iter().take_while(|acl| acl.principal == principal);
    from.split_at(count.count()).0
}

/// The principal in lower case, if it is named by an email address that is not. A provider may
/// capitalise an address otherwise than the operator expects.
pub fn lower_case_address(principal: &str) -> Option<String> {
    let name = principal::user_name(principal)?;
    let is_capitalised = name.contains('@') && name.bytes().any(|it| it.is_ascii_uppercase());
    is_capitalised.then(|| principal::of_user(&name.to_ascii_lowercase()).to_string())
}

/// Those of a list sorted by principal that are about one of the sorted groups. Each list skips
/// ahead to the other's next entry, so the shorter one determines the cost.
fn of_groups<'a>(mut acls: &'a [Acl], mut groups: &[String]) -> impl Iterator<Item = &'a Acl> {
    std::iter::from_fn(move || {
        loop {
            let wanted = groups.first()?.as_str();
            let is_before = |acl: &Acl| match principal::group_name(&acl.principal) {
                Some(name) => name < wanted,
                None => acl.principal.as_str() < GROUP,
            };
            acls = acls.split_at(acls.partition_point(is_before)).1;
            let (acl, later) = acls.split_first()?;
            let name = principal::group_name(&acl.principal)?;
            if name == wanted {
                acls = later;
                return Some(acl);
            }
            groups = groups
                .split_at(groups.partition_point(|it| it.as_str() < name))
                .1;
        }
    })
}

fn is_from(host: &str, address: IpAddr) -> bool {
    host == WILDCARD
        || host
            .parse::<IpAddr>()
            .is_ok_and(|host| host.to_canonical() == address)
        || host
            .parse::<IpNet>()
            .is_ok_and(|range| range.contains(&address))
}

/// Whether an ACL says something about the operation.
pub fn decides(acl: &Acl, operation: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let is_implied = matches!(
        (operation, acl.operation),
        (Describe, Read | Write | Delete | Alter) | (DescribeConfigs, AlterConfigs)
    );
    acl.operation == All
        || acl.operation == operation
        || (is_implied && acl.permission == Permission::Allow)
        // Describe is enough to read a subject, so a Deny of Read would otherwise have no effect.
        || (is_implied && acl.operation == Read && is_about_subjects(acl))
}

#[cfg(test)]
mod tests;
