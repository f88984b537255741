//! The cluster settings that say which tokens give their users groups. A node's own configuration
//! cannot have them, because all nodes must judge a user alike.

use ottla_metadata::MetadataImage;
use ottla_metadata::acl::{Acl, Permission};

use crate::keys::key::list_items;
use crate::keys::security_keys::{ACL_GROUPS_CLAIM, ACL_GROUPS_ISSUERS};
use crate::listener::conflict;
use crate::{ConfigError, StaticConfig};

/// The name of the setting that turns groups on.
pub const CLAIM: &str = ACL_GROUPS_CLAIM.name;
pub const ISSUERS: &str = ACL_GROUPS_ISSUERS.name;
pub const KEYS: [&str; 2] = [CLAIM, ISSUERS];

/// The value of one of [`KEYS`], unless it is empty.
pub fn value<'a>(image: &'a MetadataImage, key: &str) -> Option<&'a str> {
    let value = image.cluster_overrides()?.get(key)?.trim();
    Some(value).filter(|value| !value.is_empty())
}

/// Whether a token's groups count while groups are on. `issuer` is the token's verified issuer, and
/// `is_person` says whether the identity provider's rules have admitted it.
pub fn trusts(image: &MetadataImage, issuer: &str, is_person: bool) -> bool {
    counts(value(image, ISSUERS), issuer, is_person)
}

/// Whether a principal stands for the members of a group's subgroups, as `Group:/a/*` does.
pub fn names_subgroups(principal: &str) -> bool {
    let path = principal.strip_prefix("Group:/");
    path.is_some_and(|it| it.ends_with("/*"))
}

/// Whether an ACL would stop nobody without [`Feature::Subgroups`](ottla_metadata::feature::Feature).
pub fn denies_subgroups(acl: &Acl) -> bool {
    acl.permission == Permission::Deny && names_subgroups(&acl.principal)
}

fn counts(issuers: Option<&str>, issuer: &str, is_person: bool) -> bool {
    issuers.map_or(is_person, |listed| list_items(listed).contains(&issuer))
}

pub(crate) fn refuse_in(values: &StaticConfig) -> Result<(), ConfigError> {
    for key in [ACL_GROUPS_CLAIM, ACL_GROUPS_ISSUERS] {
        if values.text(key.name).is_some_and(|it| !it.is_empty()) {
            let reason = format!(
                "this is a setting of the whole cluster: remove it here, and run `ottla broker config set {}=...`",
                key.name
            );
            return Err(conflict(key, reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The provider may also issue the tokens of applications, whose groups others control.
    #[test]
    fn groups_come_only_from_the_named_issuers() {
        for (issuers, issuer, is_person, expected) in [
            (None, "https://login", true, true),
            (None, "https://login", false, false),
            (
                Some("https://pods, https://login"),
                "https://login",
                false,
                true,
            ),
            (Some("https://pods"), "https://login", true, false),
            (Some("https://login/a"), "https://login", false, false),
        ] {
            assert_eq!(counts(issuers, issuer, is_person), expected, "{issuers:?}");
        }
    }
}
