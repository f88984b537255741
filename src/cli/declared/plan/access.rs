//! Plans users and ACLs, and refuses a plan after which its caller could not apply the files again.

use std::collections::BTreeSet;

use core::net::{IpAddr, Ipv4Addr};
use ottla_config::security::{AuthorizerConfig, acl_groups};
use ottla_config::share::{COPIES_RECORDS, DEAD_LETTER_TOPIC};
use ottla_metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use ottla_metadata::credential::ScramHash;
use ottla_metadata::image::AclsImage;
use ottla_metadata::schemas::acl_name;
use ottla_platform::collect::CollectTree as _;
use ottla_security::authorizer::{Authorizer, Caller, LetterRoute, Resource};
use ottla_security::principal::{self, EVERYBODY};

use super::{Action, Effect, Planner, Risk, Step};
use crate::acl::command_to_remove;
use crate::acl::dormant::{self, GroupSupport};
use crate::declared::state::{Id, State};
use crate::quota;

fn mechanisms(hashes: &[ScramHash]) -> String {
    let names: Vec<_> = hashes.iter().map(|it| it.mechanism()).collect();
    names.join(",")
}

impl Planner<'_> {
    pub(super) fn user(&mut self, name: &str) {
        let id = Id::User(name.to_owned());
        let found = self
            .cluster
            .state
            .users
            .get(name)
            .cloned()
            .unwrap_or_default();
        let wanted = self
            .files
            .state
            .users
            .get(name)
            .cloned()
            .unwrap_or_default();
        let added: Vec<_> = wanted.difference(&found).copied().collect();
        if !added.is_empty() {
            let effect = if found.is_empty() {
                Effect::Create
            } else {
                Effect::Change
            };
            let names = mechanisms(&added);
            self.add(Step::new(&id, effect, Action::SetPassword(added)).editing(
                "mechanisms",
                None,
                Some(names),
            ));
        }
        let removed: Vec<_> = found.difference(&wanted).copied().collect();
        if removed.is_empty() {
            return;
        }
        if self
            .cluster
            .caller
            .principal
            .as_deref()
            .and_then(principal::user_name)
            == Some(name)
        {
            self.refuse(&id, "the plan would remove your own login: declare the user without absent, or apply the files as another user");
        }
        let effect = if wanted.is_empty() {
            Effect::Delete
        } else {
            Effect::Change
        };
        let names = mechanisms(&removed);
        let step = Step::new(&id, effect, Action::RemovePassword(removed));
        self.add(
            step.editing("mechanisms", Some(names), None)
                .risking(Risk::Delete),
        );
    }

    /// The ACLs that only `one` has. The caller's own permissions come first, because the first ACL
    /// of a resource can close it to everybody else. Each Deny precedes the other Allows.
    fn only_in(&self, one: &State, other: &State) -> Vec<Acl> {
        let caller = &self.cluster.caller;
        let is_of_own_group = |acl: &Acl| {
            let name = principal::group_name(&acl.principal);
            name.is_some_and(|name| caller.groups.iter().any(|it| it == name))
        };
        let is_own = |acl: &Acl| {
            Some(&acl.principal) == caller.principal.as_ref()
                || (caller.rules.allows_without_acl && is_of_own_group(acl))
        };
        let mut acls: Vec<Acl> = one.acls.difference(&other.acls).cloned().collect();
        acls.sort_by_key(|acl| match acl.permission {
            Permission::Allow if is_own(acl) => 0,
            Permission::Deny => 1,
            Permission::Allow => 2,
        });
        acls
    }

    pub(super) fn add_acls(&mut self) {
        for acl in self.only_in(&self.files.state, &self.cluster.state) {
            self.add(Step::new(&Id::Acl(acl), Effect::Create, Action::AddAcl));
        }
    }

    pub(super) fn remove_acls(&mut self) {
        let remaining = self.image(&self.files.state);
        for acl in self
            .only_in(&self.cluster.state, &self.files.state)
            .into_iter()
            .rev()
        {
            let opens =
                self.cluster.caller.rules.allows_without_acl && !is_covered(&acl, &remaining);
            let is_deny = acl.permission == Permission::Deny;
            let id = Id::Acl(acl);
            let mut step = Step::new(&id, Effect::Delete, Action::RemoveAcl);
            if !is_deny {
                step = step.risking(Risk::Delete);
            }
            if is_deny || opens {
                step = step.risking(Risk::RemoveDeny);
            }
            if opens {
                self.warn(&id, "no ACL remains for this resource, so allow.everyone.if.no.acl.found=true opens it to everybody");
            }
            self.add(step);
        }
    }

    /// Taking an operation out of an entry only leaves its ACL undeclared, although the author may
    /// believe that the right is revoked.
    pub(super) fn warn_of_remaining_rights(&mut self) {
        let principal_of = |id: &Id| match id {
            Id::Acl(acl) => Some(acl.principal.clone()),
            Id::User(name) => Some(principal::of_user(name).to_string()),
            _ => None,
        };
        let named: BTreeSet<String> = self
            .files
            .places
            .keys()
            .filter_map(principal_of)
            .collect_tree();
        let mut lines = Vec::new();
        for acl in &self.cluster.foreign_acls {
            if acl.permission == Permission::Allow && named.contains(&acl.principal) {
                lines.push(match command_to_remove(acl) {
                    Some(command) => format!("{acl} (`{command}`)"),
                    None => acl.to_string(),
                });
            }
        }
        if lines.is_empty() {
            return;
        }
        lines.sort();
        self.plan.warnings.push(format!(
            "principals that these files name keep the following rights, which these files do not declare. Other files may \
             declare them. If none does and a right is not needed, declare it with absent = true, or run its command:\n  {}",
            lines.join("\n  ")
        ));
    }

    fn changes_groups(&self) -> bool {
        self.files
            .state
            .gives_other_groups_than(&self.cluster.state)
    }

    pub(super) fn warn_of_groups(&mut self) {
        let wanted = &self.files.state;
        let mut support = self.cluster.caller.group_support;
        if self.changes_groups() {
            let acls = wanted.acls.iter().chain(&self.cluster.foreign_acls);
            self.plan.warnings.extend(dormant::affected(acls));
            let claim = wanted.settings.get(acl_groups::CLAIM);
            if claim != self.cluster.state.settings.get(acl_groups::CLAIM) {
                support = GroupSupport::known(
                    claim.is_some_and(|it| !it.is_empty()),
                    self.cluster.caller.has_subgroups,
                );
            }
        }
        let principals = wanted.acls.iter().map(|it| it.principal.as_str());
        let groups = principals.filter(|it| principal::group_name(it).is_some());
        self.plan
            .warnings
            .extend(dormant::warnings(groups, support));
        let new = self.only_in(wanted, &self.cluster.state);
        let others: Vec<_> = wanted
            .acls
            .iter()
            .chain(&self.cluster.foreign_acls)
            .collect();
        self.plan
            .warnings
            .extend(dormant::near_misses(&new, &others));
        let quotas = wanted.quotas.keys();
        self.plan
            .warnings
            .extend(quotas.filter_map(quota::warning_on_group));
    }

    pub(super) fn warn_of_dead_letters(&mut self) {
        let Some(before) = &self.cluster.letters else {
            return;
        };
        let (wanted, found) = (&self.files.state, &self.cluster.state);
        let mut after = before.clone();
        after.acls.retain(|it| !found.acls.contains(it));
        after.acls.extend(wanted.acls.iter().cloned());
        after.change_group_settings(|key| {
            let value = wanted.settings.get(key);
            (value != found.settings.get(key)).then(|| value.is_some_and(|it| !it.is_empty()))
        });
        let is_managed =
            |queue: &String| wanted.groups.contains_key(queue) || found.groups.contains_key(queue);
        after.routes.retain(|it| !is_managed(&it.group));
        for (queue, settings) in &wanted.groups {
            let copies = settings.get(COPIES_RECORDS).is_some_and(|it| it == "true");
            let Some(letters) = settings.get(DEAD_LETTER_TOPIC).filter(|_| copies) else {
                continue;
            };
            let present = before.routes.iter().filter(|it| it.group == *queue);
            let declared = wanted.queue_topics.get(queue).into_iter().flatten();
            let sources = present.map(|it| &it.source).chain(declared);
            after.routes.extend(sources.map(|source| LetterRoute {
                group: queue.clone(),
                source: source.clone(),
                letters: letters.clone(),
            }));
        }
        self.plan.warnings.extend(after.warnings_since(before));
    }

    pub(super) fn check_own_access(&mut self) {
        if self.files.state.acls == self.cluster.state.acls && !self.changes_groups() {
            return;
        }
        let caller = &self.cluster.caller;
        let mut loss = self.lost_access(&caller.rules);
        if loss.is_none() && caller.is_guessed {
            loss = self.lost_access(&AuthorizerConfig::default());
        }
        if let Some(loss) = loss {
            self.plan.obstacles.push(format!(
                "the plan would take away your own access: {loss}; keep that permission in the files, or apply them as another user"
            ));
        }
    }

    fn image(&self, state: &State) -> AclsImage {
        let mut image = AclsImage::default();
        for acl in state.acls.iter().chain(&self.cluster.foreign_acls) {
            image.insert(acl);
        }
        image
    }

    fn lost_access(&self, rules: &AuthorizerConfig) -> Option<String> {
        let before = self.image(&self.cluster.state);
        let after = self.image(&self.files.state);
        let allows =
            |acls: &AclsImage, caller: Caller<'_>, operation: Operation, resource: Resource<'_>| {
                let authorizer = Authorizer {
                    config: rules,
                    administrator: None,
                    acls,
                };
                authorizer.judge(caller, operation, resource).is_allowed()
            };
        let wanted = &self.files.state;
        let subjects: Vec<_> = wanted.subjects.keys().map(|it| acl_name(it)).collect();
        let mut resources = vec![Resource::Cluster];
        resources.extend(
            wanted
                .topics
                .keys()
                .chain(&subjects)
                .map(|it| Resource::Topic(it)),
        );
        resources.extend(wanted.groups.keys().map(|it| Resource::Group(it)));
        // The files may own only ACLs, while other files declare the resources.
        for acl in wanted.acls.symmetric_difference(&self.cluster.state.acls) {
            let is_deleted = self.cluster.state.topics.contains_key(&acl.name)
                && !wanted.topics.contains_key(&acl.name);
            match acl.resource_type {
                ResourceType::Topic if !is_deleted => resources.push(Resource::Topic(&acl.name)),
                ResourceType::Group => resources.push(Resource::Group(&acl.name)),
                _ => {}
            }
        }
        let acls: Vec<_> = before.iter().chain(after.iter()).collect();
        for caller in self.possible_callers(&acls) {
            // A caller without this permission is either a super user of Apache Kafka or unable to
            // change ACLs at all.
            if !allows(&before, caller, Operation::Alter, Resource::Cluster) {
                continue;
            }
            // Nobody can tell which groups the caller's token has under other settings.
            let groups = if self.changes_groups() {
                &[]
            } else {
                caller.groups
            };
            let afterwards = Caller { groups, ..caller };
            for &resource in &resources {
                let is_lost = |it: &Operation| {
                    allows(&before, caller, *it, resource)
                        && !allows(&after, afterwards, *it, resource)
                };
                if let Some(operation) = needed_on(resource).iter().copied().find(is_lost) {
                    return Some(format!(
                        "{} would lose {operation} on {resource}",
                        caller.principal
                    ));
                }
            }
        }
        None
    }

    /// Apache Kafka does not report the caller's principal and address. In that case, the caller
    /// may have any principal and address that appears in the ACLs.
    fn possible_callers<'b>(&'b self, acls: &[&'b Acl]) -> Vec<Caller<'b>> {
        let known = &self.cluster.caller;
        let of_cluster = acls
            .iter()
            .copied()
            .filter(|it| it.resource_type == ResourceType::Cluster);
        let principals: BTreeSet<&str> = match &known.principal {
            Some(principal) => BTreeSet::from([principal.as_str()]),
            None => of_cluster
                .clone()
                .map(|it| it.principal.as_str())
                .chain([EVERYBODY])
                .collect_tree(),
        };
        let hosts = of_cluster.filter_map(|it| it.host.split('/').next()?.parse::<IpAddr>().ok());
        let addresses: BTreeSet<IpAddr> = match known.address {
            Some(address) => BTreeSet::from([address]),
            None => hosts
                .chain([IpAddr::V4(Ipv4Addr::UNSPECIFIED)])
                .collect_tree(),
        };
        let mut callers = Vec::new();
        for principal in principals {
            callers.extend(addresses.iter().map(|&address| Caller {
                principal,
                address,
                groups: &known.groups,
            }));
        }
        callers
    }
}

/// Whether every resource that `acl` matches also has an ACL in `others`.
fn is_covered(acl: &Acl, others: &AclsImage) -> bool {
    let name = match acl.pattern_type {
        PatternType::Literal => acl.name.clone(),
        // Only prefixes and wildcards cover this name.
        PatternType::Prefixed => format!("{}\0", acl.name),
    };
    others.covering(acl.resource_type, &name).next().is_some()
}

/// The operations with which `ottla apply` manages a resource.
fn needed_on(resource: Resource<'_>) -> &'static [Operation] {
    use Operation::{Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs};
    match resource {
        Resource::Group(_) => &[DescribeConfigs, AlterConfigs],
        Resource::Cluster => &[Alter, Describe, DescribeConfigs, AlterConfigs, Create],
        _ => &[
            Alter,
            Describe,
            DescribeConfigs,
            AlterConfigs,
            Create,
            Delete,
        ],
    }
}
