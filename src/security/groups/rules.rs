//! Which groups the cluster's settings let a user have. Pure.

use ottla_config::security::acl_groups::{CLAIM, ISSUERS, value};
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use serde::{Deserialize, Serialize};

use crate::principal::{EVERYBODY, user_name};
use crate::provider::may_name_person;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRules {
    pub holders: Holders,
    /// Whether a member of `/a/b` also has the group `/a/*`.
    pub has_subgroups: bool,
}

/// Who can have groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Holders {
    #[default]
    Nobody,
    /// Those who sign in through the identity provider.
    People,
    Anybody,
}

impl GroupRules {
    pub(crate) fn of(image: &MetadataImage) -> Self {
        let is_set = |key| value(image, key).is_some();
        Self {
            holders: Holders::of(is_set(CLAIM), is_set(ISSUERS)),
            has_subgroups: image.supports(Feature::Subgroups),
        }
    }
}

impl Holders {
    pub const fn of(has_claim: bool, has_issuers: bool) -> Self {
        match (has_claim, has_issuers) {
            (false, _) => Self::Nobody,
            (true, false) => Self::People,
            (true, true) => Self::Anybody,
        }
    }

    /// `User:*` stands for any user without ACLs of its own.
    pub(crate) fn include(self, principal: &str) -> bool {
        match self {
            Self::Nobody => false,
            Self::People => {
                principal == EVERYBODY || user_name(principal).is_some_and(may_name_person)
            }
            Self::Anybody => true,
        }
    }
}
