//! The commands that change users, ACLs and quotas. The request handlers have already done all
//! checks that need no metadata.

use ottla_metadata::credential::{Credential, ScramHash};
use ottla_metadata::feature::Feature;
use ottla_metadata::quota::{QuotaEntity, QuotaKey, QuotaValue};

/// Credentials to set or delete.
#[derive(Clone, Debug, Default)]
pub struct AlterCredentials {
    pub changes: Vec<CredentialChange>,
    /// Whether the changes create the cluster's first administrator. Such changes are ignored if,
    /// for example, the cluster has had a first administrator before. See
    /// `MetadataImage::obstacle_to_administrator`.
    pub is_first_administrator: bool,
    /// Whether the changes create the initial users from a node's environment variables. A cluster
    /// creates its initial users only once, and existing users are not overwritten.
    pub are_first_users: bool,
}

/// A change to one user's credential for one SCRAM mechanism.
#[derive(Clone, Debug)]
pub struct CredentialChange {
    pub user: String,
    pub hash: ScramHash,
    /// The new credential, or `None` to delete it.
    pub credential: Option<Credential>,
}

/// Quotas to set or remove.
#[derive(Clone, Debug, Default)]
pub struct AlterQuotas {
    /// The new value for each entity and quota key. A value of `None` removes the quota.
    pub changes: Vec<(QuotaEntity, QuotaKey, Option<QuotaValue>)>,
    /// Whether to validate the request without changing anything.
    pub validate_only: bool,
}

/// Why a user, an ACL or a quota was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    #[error("{}", Feature::Security.refusal().at(*.0))]
    Level(u16),
    /// The cluster has no feature level yet, because some of its initial nodes have not started.
    #[error(
        "users, ACLs and quotas can be changed once all first nodes of the cluster have started"
    )]
    Incomplete,
    #[error("Attempt to delete a user credential that does not exist")]
    NoSuchCredential,
}
