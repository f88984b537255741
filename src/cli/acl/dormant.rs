//! Warns of ACLs whose principal matches nobody. The cluster stores them all the same, as Kafka
//! does, and a Deny among them protects nothing.

use std::collections::BTreeSet;

use ottla_client::{Client, ClientError};
use ottla_config::security::acl_groups::{CLAIM, ISSUERS, names_subgroups};
use ottla_metadata::acl::{Acl, Permission, WILDCARD};
use ottla_security::access::AccessStatus;
use ottla_security::authorizer::lower_case_address;
use ottla_security::principal::{GROUP, group_name, is_node, user_name};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;

use ottla_cli_base::consequences::{Consequence, Loss};
use ottla_cli_base::{access, say};

/// Whether the cluster gives users groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum GroupSupport {
    On {
        has_subgroups: bool,
    },
    Off,
    /// The broker is Apache Kafka, or does not tell this user.
    #[default]
    Unknown,
}

impl GroupSupport {
    pub(crate) const fn of(status: &AccessStatus) -> Self {
        Self::known(status.has_groups, status.group_rules.has_subgroups)
    }

    pub(crate) const fn known(is_on: bool, has_subgroups: bool) -> Self {
        if is_on {
            Self::On { has_subgroups }
        } else {
            Self::Off
        }
    }

    async fn query(client: &mut Client) -> Self {
        let answer = client.call_any(&access::request()).await;
        let status = answer.ok().and_then(|it| access::read(&it).ok()?);
        status.map_or(Self::Unknown, |(status, _)| Self::of(&status))
    }
}

fn is_user(principal: &str) -> bool {
    user_name(principal).is_some() || is_node(principal)
}

/// The warnings about these principals.
pub(crate) fn warnings<'a>(
    principals: impl Iterator<Item = &'a str>,
    support: GroupSupport,
) -> Vec<String> {
    let (groups, others): (BTreeSet<_>, BTreeSet<_>) = principals
        .filter(|it| !is_user(it))
        .partition(|it| group_name(it).is_some());
    let mut warnings = Vec::new();
    if !others.is_empty() {
        warnings.push(format!(
            "an ACL for {} matches nobody, because a principal is User:NAME or Group:NAME",
            listed(others)
        ));
    }
    if groups.iter().any(|it| group_name(it) == Some(WILDCARD)) {
        warnings.push("Group:* is only a group with the name *: write * for everybody".to_owned());
    }
    let patterns = groups
        .iter()
        .filter(|it| it.ends_with('*') && group_name(it) != Some(WILDCARD));
    let (subgroups, literal): (Vec<&str>, Vec<&str>) = patterns.partition(|it| names_subgroups(it));
    if !literal.is_empty() {
        warnings.push(format!(
            "the * in {} is part of a name, and no wildcard: only a path such as Group:/a/* matches subgroups",
            listed(literal)
        ));
    }
    if support
        == (GroupSupport::On {
            has_subgroups: false,
        })
        && !subgroups.is_empty()
    {
        warnings.push(format!(
            "an ACL for {} matches no subgroup until you run `ottla cluster upgrade`",
            listed(subgroups)
        ));
    }
    let condition = match support {
        GroupSupport::On { .. } => return warnings,
        GroupSupport::Off => "while groups are off",
        GroupSupport::Unknown => "unless groups are on, which this broker does not tell you",
    };
    if !groups.is_empty() {
        warnings.push(format!(
            "an ACL for {} matches nobody {condition}: set {CLAIM} for the cluster, and {ISSUERS} unless the nodes have oidc.issuer",
            listed(groups)
        ));
    }
    warnings
}

/// The warnings about new ACLs that probably match fewer users than their author means. `others`
/// are further ACLs that the cluster will have.
pub(crate) fn near_misses(new: &[Acl], others: &[&Acl]) -> BTreeSet<String> {
    let near_miss = |acl: &Acl| {
        let principal = &acl.principal;
        if let Some(name) = user_name(principal).filter(|it| it.starts_with('/')) {
            return Some(format!(
                "{principal} is a user: write {GROUP}{name} for a group"
            ));
        }
        let names = [group_name(principal).unwrap_or(principal), &acl.name];
        if let Some(name) = names.iter().find(|it| it.trim() != **it) {
            return Some(format!(
                "the spaces of {name:?} are part of the name, so the ACL may match nothing"
            ));
        }
        if acl.permission == Permission::Allow {
            return None;
        }
        let with_principal = |principal| Acl {
            principal,
            ..acl.clone()
        };
        let is_missing = |wanted: &Acl| !new.contains(wanted) && !others.contains(&wanted);
        if let Some(lower) = lower_case_address(principal)
            .map(with_principal)
            .filter(is_missing)
        {
            return Some(format!(
                "a Deny for {principal} stops only that spelling: one for {} stops all of them",
                lower.principal
            ));
        }
        let is_path = group_name(principal).is_some_and(|it| it.starts_with('/'));
        let subgroups = with_principal(format!("{principal}/*"));
        (is_path && !principal.ends_with('*') && is_missing(&subgroups)).then(|| {
            format!("a Deny for {principal} does not stop the members of its subgroups: if it has any, also deny {principal}/*")
        })
    };
    new.iter().filter_map(near_miss).collect()
}

/// Asks the cluster only if some principal is not a user.
pub(super) async fn warn_of(client: &mut Client, acls: &[Acl]) {
    for warning in near_misses(acls, &[]) {
        say(&format!("warning: {warning}"));
    }
    let principals = acls.iter().map(|it| it.principal.as_str());
    if principals.clone().all(is_user) {
        return;
    }
    let support = GroupSupport::query(client).await;
    for warning in warnings(principals, support) {
        say(&format!("warning: {warning}"));
    }
}

/// Lists the ACLs for groups, which a change of the settings for groups wakes or silences.
pub(crate) fn affected<'a>(acls: impl Iterator<Item = &'a Acl>) -> Option<String> {
    let of_groups = acls.filter(|it| group_name(&it.principal).is_some());
    let lines: Vec<_> = of_groups.map(Acl::to_string).collect();
    (!lines.is_empty()).then(|| {
        format!(
            "the settings for groups decide whom these ACLs match. Without {CLAIM} they match nobody, so their Denies stop nobody. \
             With it, a token that lacks the claim gets every Deny:\n  {}",
            lines.join("\n  ")
        )
    })
}

/// Follows a change of the settings for groups.
pub(crate) async fn note_affected(client: &mut Client) {
    match super::all(client).await {
        Ok(acls) => affected(acls.iter())
            .iter()
            .for_each(|text| say(&format!("note: {text}"))),
        Err(error) => say(&format!(
            "warning: the ACLs for groups, which this setting affects, cannot be listed: {}",
            ottla_client::message(&error)
        )),
    }
}

/// Lists the ACLs that the feature level with subgroups wakes, and returns the consequence of the
/// Denies among them.
pub(crate) async fn review_subgroups(client: &mut Client) -> Option<Consequence> {
    let mut woken = match super::all(client).await {
        Ok(acls) => acls,
        // Without an authorizer, no ACL has an effect.
        Err(error) if is_disabled(&error) => return None,
        Err(error) => {
            let reason = ottla_client::message(&error);
            let message =
                format!("this level wakes any ACLs for subgroups, such as Group:/a/*: {reason}");
            return Some(Loss::Access.of(None, message));
        }
    };
    woken.retain(|it| names_subgroups(&it.principal));
    let lines: Vec<_> = woken.iter().map(Acl::to_string).collect();
    if !lines.is_empty() {
        say(&format!(
            "note: from this level on, these ACLs match the members of subgroups:\n  {}",
            lines.join("\n  ")
        ));
    }
    woken.retain(|it| it.permission == Permission::Deny);
    let denied: BTreeSet<_> = woken.iter().map(|it| &it.principal).collect();
    let message = format!("this ends some access of {}", listed(&denied));
    (!denied.is_empty()).then(|| Loss::Access.of_exactly(denied.len(), message))
}

fn is_disabled(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(ClientError::Told {
            code: ErrorCode::SecurityDisabled,
            ..
        })
    )
}

#[cfg(test)]
mod tests {
    use ottla_metadata::acl::{Operation, PatternType, ResourceType};

    use super::*;

    const ON: GroupSupport = GroupSupport::known(true, true);

    #[test]
    fn an_acl_that_matches_less_than_it_seems_to_gets_a_warning() {
        let acl = |permission, principal: &str| Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            name: "t".to_owned(),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission,
        };
        for (permission, principals, expected) in [
            (Permission::Allow, "User:/shop", Some("write Group:/shop")),
            (Permission::Allow, "Group:/a User:Kim@corp", None),
            (Permission::Deny, "Group:/a", Some("also deny Group:/a/*")),
            (Permission::Deny, "Group:/a Group:/a/* Group:b", None),
            (Permission::Deny, "User:Kim@corp", Some("User:kim@corp")),
            (
                Permission::Deny,
                "User:Kim@corp User:kim@corp User:Kim",
                None,
            ),
        ] {
            let acls: Vec<_> = principals
                .split(' ')
                .map(|it| acl(permission, it))
                .collect();
            let found = Vec::from_iter(near_misses(&acls, &[]));
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(expected.is_none_or(|it| found[0].contains(it)), "{found:?}");
        }
    }

    #[test]
    fn a_principal_that_matches_nobody_gets_a_warning() {
        for (principal, support, expected) in [
            ("User:a", GroupSupport::Off, None),
            ("Group:a", ON, None),
            ("Group:/a/*", ON, None),
            ("Group:a/*", ON, Some("no wildcard")),
            (
                "Group:/a/*",
                GroupSupport::known(true, false),
                Some("cluster upgrade"),
            ),
            ("Group:a", GroupSupport::Off, Some("while groups are off")),
            (
                "Group:a",
                GroupSupport::Unknown,
                Some("unless groups are on"),
            ),
            ("Group:*", ON, Some("write * for everybody")),
            ("Role:a", ON, Some("User:NAME or Group:NAME")),
        ] {
            let found = warnings([principal].into_iter(), support);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(expected.is_none_or(|it| found[0].contains(it)), "{found:?}");
        }
    }
}
