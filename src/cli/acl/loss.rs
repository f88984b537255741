//! Finds whose access a change of the ACLs ends.
//!
//! Each right that the change may touch is tried before and after it, with the brokers' authorizer.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ottla_client::Client;
use ottla_config::security::AuthorizerConfig;
use ottla_metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};
use ottla_metadata::image::AclsImage;
use ottla_platform::collect::CollectTree as _;
use ottla_security::authorizer::{Authorizer, Caller, Resource};
use ottla_security::groups::Groups;
use ottla_security::principal::{self, EVERYBODY, group_name};
use ottla_telemetry::listing::listed;

use ottla_cli_base::access;
use ottla_cli_base::consequences::{Consequence, Loss, survey};

/// A user whom no ACL names.
const STRANGER: &str = "User:";
const UNLISTED: &str = "all users without an ACL";

/// Somebody who sends requests.
#[derive(Clone, Debug)]
struct Person {
    principal: String,
    groups: Groups,
    address: IpAddr,
}

#[derive(Debug, Default)]
struct Situation {
    config: AuthorizerConfig,
    acls: Vec<Acl>,
    are_groups_off: bool,
    /// The cluster has not told this user its super users.
    are_rules_unknown: bool,
    /// Whoever runs the command, if that is known.
    user: Option<Person>,
}

pub(crate) async fn consequences(
    client: &Client,
    added: &[Acl],
    removed: &[Acl],
) -> Vec<Consequence> {
    let is_restrictive = added.iter().any(is_deny) || !removed.iter().all(is_deny);
    if added.is_empty() && !is_restrictive {
        return Vec::new();
    }
    let read = async |client: &mut Client| {
        let mut situation = Situation::without_acls(client).await?;
        // An Allow takes something away only from those for whom the resource was open.
        if is_restrictive || situation.config.allows_without_acl {
            situation.acls = super::all(client).await.ok()?;
        }
        Some(situation)
    };
    match survey(client, read).await {
        Some(situation) => situation.consequences(added, removed),
        None if is_restrictive => {
            let message = "whose access this ends is unknown, because the ACLs cannot be read";
            vec![Loss::Access.of(None, message.to_owned())]
        }
        None => Vec::new(),
    }
}

/// The consequence of a change of the settings that give people their groups.
pub(crate) fn of_other_groups<'a>(acls: impl Iterator<Item = &'a Acl>) -> Option<Consequence> {
    let principals = acls.map(|it| &it.principal);
    let groups: BTreeSet<_> = principals
        .filter(|it| group_name(it).is_some())
        .collect_tree();
    let message = format!(
        "an unknown number of people can lose access, because the ACLs of {} then match other people",
        listed(&groups)
    );
    (!groups.is_empty()).then(|| Loss::Access.of(None, message))
}

fn is_deny(acl: &Acl) -> bool {
    acl.permission == Permission::Deny
}

/// The resource of this name and of the ACL's type, if requests can concern such a resource.
fn resource_of<'a>(acl: &Acl, name: &'a str) -> Option<Resource<'a>> {
    match acl.resource_type {
        ResourceType::Topic => Some(Resource::Topic(name)),
        ResourceType::Group => Some(Resource::Group(name)),
        ResourceType::TransactionalId => Some(Resource::TransactionalId(name)),
        ResourceType::Cluster => Some(Resource::Cluster),
        ResourceType::DelegationToken | ResourceType::User => None,
    }
}

impl Person {
    /// Somebody to whom all of these ACLs apply. `None` if they name two users.
    fn matching(acls: &[&Acl]) -> Option<Self> {
        let mut user = STRANGER;
        let mut groups = Vec::new();
        for acl in acls {
            match group_name(&acl.principal) {
                Some(name) => groups.push(name),
                None if acl.principal == EVERYBODY || acl.principal == user => {}
                None if user == STRANGER => user = &acl.principal,
                None => return None,
            }
        }
        let mut networks = acls.iter().filter_map(|it| it.host.split('/').next());
        let address = networks.find_map(|it| it.parse().ok());
        Some(Self {
            principal: user.to_owned(),
            groups: Groups::of(&groups, &[], false),
            address: address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
        })
    }

    fn user(principal: &str) -> Self {
        Self {
            principal: principal.to_owned(),
            groups: Groups::NONE,
            address: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        }
    }

    fn caller(&self) -> Caller<'_> {
        Caller {
            principal: &self.principal,
            address: self.address,
            groups: &self.groups,
        }
    }
}

impl Situation {
    /// Apache Kafka does not report its rules, and neither does a node to every user.
    async fn without_acls(client: &mut Client) -> Option<Self> {
        let answer = client.call_any(&access::request()).await.ok()?;
        let mut situation = Self {
            user: client
                .user()
                .map(|it| Person::user(&principal::of_user(it))),
            are_rules_unknown: true,
            ..Self::default()
        };
        if let Ok(Some((status, _))) = access::read(&answer) {
            situation.are_rules_unknown = false;
            situation.are_groups_off = !status.has_groups;
            situation.config = AuthorizerConfig {
                super_users: status.super_users.into_iter().collect_tree(),
                allows_without_acl: status.allows_without_acl,
            };
        }
        if let Ok(Some((principal, address))) = access::caller(&answer) {
            situation.user = Some(Person {
                principal,
                groups: access::caller_groups(&answer).ok()?,
                address,
            });
        }
        Some(situation)
    }

    fn consequences(&self, added: &[Acl], removed: &[Acl]) -> Vec<Consequence> {
        let mut comparison = Comparison::new(self, added, removed);
        for allow in removed.iter().filter(|it| !is_deny(it)) {
            comparison.try_right(&[allow], allow, &allow.principal);
        }
        for acl in added {
            if self.config.allows_without_acl {
                comparison.try_right(&[], acl, UNLISTED);
            }
            if is_deny(acl) {
                comparison.try_deny(acl);
            }
        }
        comparison.finish()
    }
}

/// The ACLs before and after a change, and the losses that have been found so far.
struct Comparison<'a> {
    situation: &'a Situation,
    before: AclsImage,
    after: AclsImage,
    losers: BTreeSet<String>,
    rights: BTreeSet<String>,
    includes_user: bool,
}

impl<'a> Comparison<'a> {
    fn new(situation: &'a Situation, added: &[Acl], removed: &[Acl]) -> Self {
        let removed: BTreeSet<_> = removed.iter().collect_tree();
        let mut before = AclsImage::default();
        let mut after = AclsImage::default();
        for acl in &situation.acls {
            before.insert(acl);
            if !removed.contains(acl) {
                after.insert(acl);
            }
        }
        for acl in added {
            after.insert(acl);
        }
        Self {
            situation,
            before,
            after,
            losers: BTreeSet::new(),
            rights: BTreeSet::new(),
            includes_user: false,
        }
    }

    fn allows(
        &self,
        acls: &AclsImage,
        person: &Person,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let authorizer = Authorizer {
            config: &self.situation.config,
            administrator: None,
            acls,
        };
        authorizer
            .judge(person.caller(), operation, resource)
            .is_allowed()
    }

    fn loses(&self, person: &Person, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows(&self.before, person, operation, resource)
            && !self.allows(&self.after, person, operation, resource)
    }

    /// Tries a Deny on each Allow whose resources overlap its own.
    fn try_deny(&mut self, deny: &Acl) {
        let is_pattern = deny.pattern_type == PatternType::Prefixed || deny.name == WILDCARD;
        let covering = self.before.covering(deny.resource_type, &deny.name);
        let mut allows: Vec<_> = covering.flatten().collect();
        if is_pattern {
            let all = self.before.iter();
            allows.extend(
                all.filter(|it| it.resource_type == deny.resource_type && deny.covers(&it.name)),
            );
        }
        allows.retain(|it| !is_deny(it) && Person::matching(&[deny, it]).is_some());
        let allows: Vec<_> = allows.into_iter().cloned().collect();
        for allow in allows {
            let narrower = if deny.covers(&allow.name) {
                &allow
            } else {
                deny
            };
            let right = Acl {
                operation: deny.operation,
                ..narrower.clone()
            };
            let loser = if deny.principal == EVERYBODY {
                &allow
            } else {
                deny
            };
            self.try_right(&[deny, &allow], &right, &loser.principal);
        }
    }

    /// Tries the operation and the resource of `right` for somebody to whom `acls` apply.
    fn try_right(&mut self, acls: &[&Acl], right: &Acl, loser: &str) {
        let Some(shown) = resource_of(right, &right.name) else {
            return;
        };
        // Try a prefix with a name that no literal ACL has, because such an ACL could hide the loss.
        let longer = format!("{}\0", right.name);
        let is_prefix = right.pattern_type == PatternType::Prefixed;
        let resource = resource_of(right, &longer)
            .filter(|_| is_prefix)
            .unwrap_or(shown);
        let Some(person) = Person::matching(acls) else {
            return;
        };
        if self.situation.are_groups_off && !person.groups.is_empty() {
            return;
        }
        let is_any = right.operation == Operation::All || acls.is_empty();
        let operations = Operation::ALL.iter().copied();
        let lost: Vec<_> = operations
            .filter(|it| (is_any || *it == right.operation) && self.loses(&person, *it, resource))
            .collect();
        let Some(first) = lost.first() else {
            return;
        };
        if let Some(user) = &self.situation.user {
            self.includes_user |= lost.iter().any(|it| self.loses(user, *it, resource));
        }
        let operation = if lost.contains(&Operation::All) {
            Operation::All
        } else {
            *first
        };
        let prefix = if is_prefix { "*" } else { "" };
        let host = acls.iter().find(|it| it.host != WILDCARD);
        let origin = host.map_or_default(|it| format!(" from {}", it.host));
        self.losers.insert(loser.to_owned());
        self.rights
            .insert(format!("{operation} on {shown}{prefix}{origin}"));
    }

    /// Whether anybody whom the cluster names may manage users and ACLs.
    fn has_administrator(&self, acls: &AclsImage) -> bool {
        let (kind, name) = Resource::Cluster.parts();
        let named = acls.covering(kind, name).flatten();
        let mut people = named
            .filter_map(|acl| Person::matching(&[acl]))
            .chain([Person::user(STRANGER)]);
        !self.situation.config.super_users.is_empty()
            || people.any(|it| self.allows(acls, &it, Operation::Alter, Resource::Cluster))
    }

    fn finish(self) -> Vec<Consequence> {
        if self.losers.is_empty() {
            return Vec::new();
        }
        let is_countable = !self.losers.contains(UNLISTED) && !self.losers.contains(EVERYBODY);
        let message = format!(
            "this ends the access of {}: {}",
            listed(&self.losers),
            listed(&self.rights)
        );
        let count = is_countable.then_some(self.losers.len() as u64);
        let mut all = vec![Loss::Access.of(count, message)];
        let mut add = |message: &str| all.push(Loss::Access.of_exactly(1, message.to_owned()));
        let user = self.situation.user.as_ref();
        if user.is_some_and(|it| self.loses(it, Operation::Alter, Resource::Cluster)) {
            add("you lose your own right to manage users and ACLs, so you cannot undo this");
        } else if self.includes_user {
            add("you lose some of your own rights");
        }
        if self.has_administrator(&self.before) && !self.has_administrator(&self.after) {
            add(if self.situation.are_rules_unknown {
                "no ACL then lets anybody manage users and ACLs, and whether the cluster has a super user is unknown"
            } else {
                "the last administrator loses the right to manage users and ACLs: you will need a user in super.users, or --secret-file"
            });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such as `+User:a Read t`, where `-` denies, `p.*` is a prefix, and `cluster` is the cluster.
    fn acls(text: &str) -> Vec<Acl> {
        let acl = |line: &str| {
            let [principal, operation, name] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{line}");
            };
            let prefix = name.strip_suffix('*').filter(|it| !it.is_empty());
            let resource = if name == "cluster" {
                Resource::Cluster
            } else {
                Resource::Topic(prefix.unwrap_or(name))
            };
            Acl {
                resource_type: resource.parts().0,
                pattern_type: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed),
                name: resource.parts().1.to_owned(),
                principal: principal[1..].to_owned(),
                host: WILDCARD.to_owned(),
                operation: super::super::words::operation(operation).unwrap(),
                permission: if line.starts_with('+') {
                    Permission::Allow
                } else {
                    Permission::Deny
                },
            }
        };
        text.split_terminator(", ").map(acl).collect()
    }

    fn said(situation: &Situation, added: &str, removed: &str) -> String {
        let all = situation.consequences(&acls(added), &acls(removed));
        let messages: Vec<_> = all.into_iter().map(|it| it.message).collect();
        messages.join("; ").replace("this ends the access of ", "")
    }

    #[test]
    fn only_a_right_that_somebody_had_and_loses_counts() {
        for (existing, added, removed, expected) in [
            (
                "+User:a Read t",
                "",
                "+User:a Read t",
                "User:a: Read on Topic:t",
            ),
            ("+User:a Read t, +User:a All *", "", "+User:a Read t", ""),
            ("+User:a Read t, +User:* Read t", "", "+User:a Read t", ""),
            ("+User:a Read t, -User:a All t", "", "+User:a Read t", ""),
            ("+User:a Read t, -User:a Read t", "", "-User:a Read t", ""),
            ("+User:a Read t", "+User:a Read t*", "+User:a Read t", ""),
            (
                "+Group:g All p.*",
                "",
                "+Group:g All p.*",
                "Group:g: All on Topic:p.*",
            ),
            (
                "+User:a Read t, +User:a Read t*",
                "",
                "+User:a Read t*",
                "User:a: Read on Topic:t*",
            ),
            ("+User:a Read t", "+User:b Read t", "", ""),
            ("+User:a Read t", "-User:b Read t", "", ""),
            ("+User:a Read t", "-User:a Write t", "", ""),
            ("+User:a Read t", "-User:a Read u", "", ""),
            (
                "+User:a Read t",
                "-User:a Describe t",
                "",
                "User:a: Describe on Topic:t",
            ),
            (
                "+User:a Read p.*",
                "-User:a All p.t",
                "",
                "User:a: Read on Topic:p.t",
            ),
            (
                "+User:a Read p.t",
                "-User:a Read p.*",
                "",
                "User:a: Read on Topic:p.t",
            ),
            (
                "+User:a Read t, +User:b Read t",
                "-User:* Read *",
                "",
                "User:a, User:b: Read on Topic:t",
            ),
            (
                "+Group:g Read t",
                "-User:a Read t",
                "",
                "User:a: Read on Topic:t",
            ),
            (
                "+User:* Read t",
                "-Group:g Read t",
                "",
                "Group:g: Read on Topic:t",
            ),
        ] {
            let situation = Situation {
                acls: acls(existing),
                ..Situation::default()
            };
            assert_eq!(
                said(&situation, added, removed),
                expected,
                "{existing}; {added}; {removed}"
            );
        }
    }

    #[test]
    fn the_first_acl_closes_a_resource_that_was_open() {
        let mut situation = Situation::default();
        situation.config.allows_without_acl = true;
        assert_eq!(
            said(&situation, "+User:a Read t", ""),
            format!("{UNLISTED}: All on Topic:t")
        );
        situation.acls = acls("+User:b Read t");
        assert_eq!(said(&situation, "+User:a Read t", ""), "");
    }

    #[test]
    fn ones_own_rights_and_the_last_administrator_are_named() {
        let mut situation = Situation {
            acls: acls("+User:a Alter cluster, +User:a Read t, +User:b All cluster"),
            user: Some(Person::user("User:a")),
            ..Situation::default()
        };
        let both = "+User:a Alter cluster, +User:b All cluster";
        for (removed, is_own, is_last) in [
            ("+User:a Read t", true, false),
            ("+User:a Alter cluster", true, false),
            ("+User:b All cluster", false, false),
            (both, true, true),
        ] {
            let text = said(&situation, "", removed);
            assert_eq!(
                (text.contains("your own"), text.contains("last admin")),
                (is_own, is_last),
                "{text}"
            );
        }
        situation.config.super_users.insert("User:a".to_owned());
        assert_eq!(
            said(&situation, "", both),
            "User:b: All on Cluster:kafka-cluster"
        );
    }
}
