//! Reads an `[[acl]]` block, which declares one ACL for each combination of its users, hosts,
//! operations and resources.

use core::net::IpAddr;

use anyhow::Result;
use ipnet::IpNet;
use ottla_metadata::acl::{Acl, CLUSTER_NAME, PatternType, Permission, ResourceType, WILDCARD};
use ottla_metadata::schemas::acl_name;
use ottla_security::principal::{EVERYBODY, GROUP};

use super::Parser;
use crate::acl::words;
use crate::declared::document::Node;
use crate::declared::owned::{Section, resource_pattern};
use crate::declared::state::Id;

/// The keys that name resources.
pub(in crate::declared) const RESOURCES: [(&str, ResourceType); 7] = [
    ("topic", ResourceType::Topic),
    ("subject", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("cluster", ResourceType::Cluster),
    ("delegation-token", ResourceType::DelegationToken),
    ("token-owner", ResourceType::User),
];
/// A block's lists are multiplied out, so a small file could otherwise exhaust the memory.
const ACLS_MAX: usize = 200_000;

struct Resource {
    kind: ResourceType,
    pattern: PatternType,
    name: String,
}

impl Parser<'_> {
    pub(super) fn acl(&mut self, table: &Node, is_absent: bool) -> Result<()> {
        let mut known = vec!["allow", "deny", "operations", "host", "literal", "owned"];
        known.extend(RESOURCES.map(|(key, _)| key));
        let fields = table.fields(&known)?;
        let items = |key: &'static str| fields.get(key).copied().map_or_default(Node::items);
        let is_literal = fields.get("literal").map(|it| it.flag()).transpose()? == Some(true);
        let hosts = match fields.get("host") {
            Some(list) => self.hosts(list)?,
            None => vec![WILDCARD.to_owned()],
        };
        let mut principals = Vec::new();
        for (key, permission) in [("allow", Permission::Allow), ("deny", Permission::Deny)] {
            for item in items(key) {
                principals.push((permission, self.principal(item)?));
            }
        }
        let mut resources = Vec::new();
        for (key, kind) in RESOURCES {
            for item in items(key) {
                let found = resource(key, kind, item, is_literal)?;
                if key == "topic"
                    && item.text()? != WILDCARD
                    && found.name.contains(['*', ',', ' '])
                {
                    let warning = item.error("this matches no topic: give a name, a prefix followed by *, or a list of them");
                    self.declared.warnings.push(warning.to_string());
                }
                resources.push(found);
            }
        }
        let sizes = [
            principals.len(),
            hosts.len(),
            resources.len(),
            items("operations").len(),
        ];
        let count = sizes.into_iter().fold(1, usize::saturating_mul);
        if count == 0 {
            return Err(table.error("an ACL needs allow or deny, operations, and a resource such as topic; no list may be empty"));
        }
        if count.saturating_add(self.declared.state.acls.len()) > ACLS_MAX {
            return Err(table.error(format!(
                "the files declare more than {ACLS_MAX} ACLs: use prefixes"
            )));
        }
        let mut acls = Vec::new();
        for item in items("operations") {
            let operation = words::operation(item.text()?).map_err(|it| item.invalid(it))?;
            for resource in &resources {
                // Clusters accept ACLs that have no effect, so an export may contain them.
                if let Err(misfit) = words::check_fit(operation, resource.kind) {
                    self.declared.warnings.push(item.error(misfit).to_string());
                }
                for (permission, principal) in &principals {
                    acls.extend(hosts.iter().map(|host| Acl {
                        resource_type: resource.kind,
                        pattern_type: resource.pattern,
                        name: resource.name.clone(),
                        principal: principal.clone(),
                        host: host.clone(),
                        operation,
                        permission: *permission,
                    }));
                }
            }
        }
        let is_owned = fields.get("owned").map_or(Ok(true), |it| it.flag())?;
        for acl in acls {
            if is_owned {
                self.check_owned(Section::Acls, &resource_pattern(&acl), table)?;
            }
            self.declare_acl(acl, table, is_absent)?;
        }
        Ok(())
    }

    /// Blocks of ACLs may overlap, but not contradict each other.
    fn declare_acl(&mut self, acl: Acl, table: &Node, is_absent: bool) -> Result<()> {
        let earlier = self
            .declared
            .places
            .insert(Id::Acl(acl.clone()), table.place.clone());
        let acls = &mut self.declared.state.acls;
        if let Some(place) = earlier.filter(|_| acls.contains(&acl) == is_absent) {
            return Err(table.error(format!(
                "{acl} is also declared at {place}, and absent in only one place: remove one"
            )));
        }
        if !is_absent {
            acls.insert(acl);
        }
        Ok(())
    }

    fn hosts(&mut self, list: &Node) -> Result<Vec<String>> {
        let mut hosts = Vec::new();
        for item in list.items() {
            let host = item.text()?;
            if host != WILDCARD && host.parse::<IpAddr>().is_err() && host.parse::<IpNet>().is_err()
            {
                let warning = item.error(format!(
                    "the host {host} matches no client: give an IP address or a range"
                ));
                self.declared.warnings.push(warning.to_string());
            }
            hosts.push(host.to_owned());
        }
        Ok(hosts)
    }

    /// A principal with a type is used unchanged, because an export must be able to name any
    /// principal that the cluster holds.
    fn principal(&mut self, item: &Node) -> Result<String> {
        let text = item.text()?;
        let is_user = !text.starts_with(GROUP);
        if is_user && text.ends_with('*') && ![WILDCARD, EVERYBODY].contains(&text) {
            let warning = item.error(format!(
                "users have no prefixes, so {text:?} matches only a user with a * in its name"
            ));
            self.declared.warnings.push(warning.to_string());
        }
        if text.contains(':') {
            let advice = match words::principal(text) {
                Ok(meant) if meant != text => Some(format!("write {meant:?}")),
                Ok(_) if text.starts_with("User:") || text.starts_with(GROUP) => None,
                _ => Some("write NAME, User:NAME or Group:NAME".to_owned()),
            };
            if let Some(advice) = advice {
                let warning = item.error(format!("{text:?} matches no user: {advice}"));
                self.declared.warnings.push(warning.to_string());
            }
            return Ok(text.to_owned());
        }
        words::principal(text).map_err(|_| {
            item.invalid(
                "expected a name without spaces around it, or a list such as [\"a\", \"b\"]",
            )
        })
    }
}

fn resource(key: &str, kind: ResourceType, item: &Node, is_literal: bool) -> Result<Resource> {
    let text = match key {
        "cluster" if item.flag()? => CLUSTER_NAME.to_owned(),
        "cluster" => return Err(item.invalid("expected true")),
        _ if item.text()?.is_empty() => {
            return Err(item.invalid("expected a name, a prefix followed by *, or * alone"));
        }
        "subject" => acl_name(item.text()?),
        _ => item.text()?.to_owned(),
    };
    let prefix = text
        .strip_suffix('*')
        .filter(|prefix| !prefix.is_empty() && !is_literal);
    Ok(match prefix {
        Some(prefix) => Resource {
            kind,
            pattern: PatternType::Prefixed,
            name: prefix.to_owned(),
        },
        None => Resource {
            kind,
            pattern: PatternType::Literal,
            name: text,
        },
    })
}
