//! The users that log in with a password. One of them may be the *first administrator*, a super
//! user created from the nodes' settings.

use std::sync::Arc;

use crate::credential::{Credential, ScramHash};
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::image::{HAD_FIRST_ADMINISTRATOR, MetadataImage};

/// Credentials by user and mechanism. A user exists as long as it has at least one credential.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsersImage {
    credentials: CowMap<(Arc<str>, ScramHash), Arc<Credential>>,
    administrator: Option<Arc<str>>,
    /// The digest of `credentials`. It does not cover `administrator`.
    digest: u64,
}

impl MetadataImage {
    /// Returns why `user` must not be created as the cluster's first administrator, or `None` if
    /// the user may be created.
    pub fn obstacle_to_administrator(&self, user: &str) -> Option<&'static str> {
        let users = self.users();
        if users.administrator().is_some() {
            return Some("the cluster already has a first administrator");
        }
        if self.has_mark(HAD_FIRST_ADMINISTRATOR) {
            return Some("the first administrator was deleted and is not created again");
        }
        if users.is_empty() {
            return None;
        }
        if ScramHash::ALL
            .into_iter()
            .any(|hash| users.find(user, hash).is_some())
        {
            return Some("an ordinary user has that name");
        }
        // Refuse if the cluster has ACLs, because an operator then already manages access.
        // Otherwise a node whose configuration still names a first administrator could add a super
        // user to this cluster.
        if self.acls().iter().next().is_some() {
            return Some("the cluster already has users and ACLs");
        }
        self.read_only().map(|_| "the cluster is read-only")
    }
}

impl UsersImage {
    pub fn find(&self, user: &str, hash: ScramHash) -> Option<&Arc<Credential>> {
        self.credentials.find(&(user.into(), hash))
    }

    /// Every credential, sorted by user and mechanism.
    pub fn iter(&self) -> impl Iterator<Item = (&str, ScramHash, &Credential)> {
        let all = self.credentials.iter();
        all.map(|((user, hash), credential)| (&**user, *hash, &**credential))
    }

    pub const fn is_empty(&self) -> bool {
        self.credentials.len() == 0
    }

    /// The administrator that was created from the nodes' settings. This user is a super user until
    /// it is deleted.
    pub fn administrator(&self) -> Option<&str> {
        self.administrator.as_deref()
    }

    pub(super) fn set_credential(
        &mut self,
        user: &str,
        hash: ScramHash,
        credential: Option<&Credential>,
    ) {
        let key = (user.into(), hash);
        let old = match credential {
            Some(credential) => self.credentials.insert(key, Arc::new(credential.clone())),
            None => self.credentials.remove(&key),
        };
        let of = |one: Option<&Credential>| one.map_or(0, |one| credential_digest(user, hash, one));
        self.digest = self
            .digest
            .wrapping_sub(of(old.as_deref()))
            .wrapping_add(of(credential));
    }

    pub(super) fn set_administrator(&mut self, user: Option<&str>) {
        self.administrator = user.map(Arc::from);
    }

    pub(super) fn digest(&self) -> u64 {
        let administrator = self.administrator().map_or(0, |user| {
            let mut digest = Digest::new(7);
            digest.write_str(user);
            digest.finish()
        });
        self.digest.wrapping_add(administrator)
    }
}

/// Hashes a SCRAM credential for the metadata digest. The secret keys are left out, because digests
/// appear in dumps and logs.
fn credential_digest(user: &str, hash: ScramHash, credential: &Credential) -> u64 {
    let mut digest = Digest::new(6);
    digest.write_str(user);
    digest.write_i32(hash.code().into());
    digest.write_u64(credential.iterations.into());
    digest.write_bytes(&credential.salt);
    digest.finish()
}
