//! Parses the entity that a quota applies to, such as `user:alice` or `default-client-id`. Entities
//! are positional arguments, because `--user` is the login.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail};
use ottla_metadata::quota::{CLIENT_ID, EntityName, IP, QuotaEntity, USER};

const DEFAULT: &str = "default-";

/// An entity type with a name, or its default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    kind: &'static str,
    name: EntityName,
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected user:NAME, client-id:NAME, ip:ADDRESS, default-user, default-client-id or default-ip";
        let (word, name) = match (text.split_once(':'), text.strip_prefix(DEFAULT)) {
            (Some((word, name)), _) if !name.is_empty() => (word, Some(name)),
            (None, Some(word)) => (word, None),
            _ => return Err(EXPECTED),
        };
        if word.eq_ignore_ascii_case(USER) && name == Some("*") {
            return Err(
                "quotas have no wildcard: default-user applies to each user without a quota of its own",
            );
        }
        let mut kinds = [USER, CLIENT_ID, IP].into_iter();
        let kind = kinds.find(|kind| kind.eq_ignore_ascii_case(word));
        Ok(Self {
            kind: kind.ok_or(EXPECTED)?,
            name: EntityName::from_wire(name),
        })
    }
}

impl Part {
    pub(super) fn is_of(&self, entity: &QuotaEntity) -> bool {
        entity.parts().any(|part| part == (self.kind, &self.name))
    }
}

/// The warning about a quota whose user is probably meant to be a group.
pub(crate) fn warning_on_group(entity: &QuotaEntity) -> Option<String> {
    let Some(EntityName::Named(name)) = &entity.user else {
        return None;
    };
    let is_group = name.starts_with('/') || name.to_ascii_lowercase().starts_with("group:");
    is_group.then(|| {
        format!("quotas know no groups, so this one limits only a user with the name {name}: name each member, or use default-user")
    })
}

pub(super) fn of_parts(parts: &[Part]) -> Result<QuotaEntity> {
    let mut entity = QuotaEntity::default();
    for Part { kind, name } in parts {
        let place = entity.part_mut(kind);
        if place
            .and_then(|place| place.replace(name.clone()))
            .is_some()
        {
            bail!("{kind} is named twice: set the quotas of one at a time");
        }
    }
    if entity.ip.is_some() && parts.len() > 1 {
        bail!("the quota of an address cannot be combined with a user or a client id");
    }
    Ok(entity)
}

/// Formats an entity as the arguments that name it, separated by commas.
pub(crate) struct Words<'a>(pub(crate) &'a QuotaEntity);

impl fmt::Display for Words<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.0.parts().map(|(kind, name)| match name {
            EntityName::Default => format!("{DEFAULT}{kind}"),
            EntityName::Named(name) => format!("{kind}:{name}"),
        });
        f.write_str(&words.collect::<Vec<_>>().join(","))
    }
}
