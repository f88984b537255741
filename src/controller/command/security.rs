//! Changes of users, ACLs and quotas. What can be checked without the metadata was checked by the request's handler.

use ottla_metadata::credential::{Credential, ScramHash};
use ottla_metadata::feature::Feature;
use ottla_metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};

/// Credentials to set or delete.
#[derive(Clone, Debug, Default)]
pub struct AlterCredentials {
    pub changes: Vec<CredentialChange>,
    /// They are those of the first administrator: nothing changes if the cluster has a user already, or has had such an administrator.
    pub is_first_administrator: bool,
    /// They are those of the users that a node's environment names. A cluster takes them once, and keeps the credentials that it has.
    pub are_first_users: bool,
}

/// One user's credential for one mechanism.
#[derive(Clone, Debug)]
pub struct CredentialChange {
    pub user: String,
    pub hash: ScramHash,
    /// `None` deletes it.
    pub credential: Option<Credential>,
}

/// Quotas to set or remove.
#[derive(Clone, Debug, Default)]
pub struct AlterQuotas {
    /// A value of `None` removes the quota.
    pub changes: Vec<(QuotaEntity, QuotaKey, Option<QuotaValue>)>,
    /// Decide, and write nothing.
    pub validate_only: bool,
}

/// Why a user, an ACL or a quota was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    #[error("{}", Feature::Security.refusal().at(*.0))]
    Level(u16),
    /// The cluster has no level yet.
    #[error(
        "users, ACLs and quotas can be changed once all first nodes of the cluster have started"
    )]
    Incomplete,
    #[error("Attempt to delete a user credential that does not exist")]
    NoSuchCredential,
}
