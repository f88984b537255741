//! Compares the users of two clusters, and decides which credentials a standby copies. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash as _, Hasher as _};

use anyhow::{Context as _, Result};
use ottla_metadata::credential::{Credential, ScramHash};
use ottla_metadata::image::UsersImage;
use ottla_metadata::mirror::PasswordPair;
use ottla_metadata::record::Record;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// The users of a cluster, each with a hash of its salts if the cluster reports one. Every new
/// password comes with a new salt.
pub(crate) type Salts = BTreeMap<String, Option<u64>>;

/// All credentials of a cluster, in the form that it sends to its standby. They must never be
/// displayed or logged (A3).
#[derive(Serialize, Deserialize)]
pub(crate) struct Export {
    administrator: Option<String>,
    credentials: Vec<Exported>,
}

#[derive(Serialize, Deserialize)]
struct Exported {
    user: String,
    mechanism: i8,
    iterations: u32,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl Export {
    pub(crate) fn of(users: &UsersImage) -> Self {
        let credentials = users.iter().map(|(user, hash, it)| Exported {
            user: user.to_owned(),
            mechanism: hash.code(),
            iterations: it.iterations,
            salt: it.salt.clone(),
            stored_key: it.stored_key.clone(),
            server_key: it.server_key.clone(),
        });
        Self {
            administrator: users.administrator().map(str::to_owned),
            credentials: credentials.collect(),
        }
    }

    /// Hashes the export. The digest depends on the keys, so only a principal that may read the
    /// keys receives it.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        self.administrator.hash(&mut hasher);
        for it in &self.credentials {
            (
                &it.user,
                it.mechanism,
                it.iterations,
                &it.salt,
                &it.stored_key,
                &it.server_key,
            )
                .hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Returns the metadata records that make the users `here` equal to the exported ones. The
    /// brokers log in to each other as `own_user`, whose password stays local.
    pub(crate) fn facts(&self, here: &UsersImage, own_user: Option<&str>) -> Result<Vec<Record>> {
        let mut wanted = BTreeMap::new();
        for it in &self.credentials {
            let hash = ScramHash::from_code(it.mechanism).context(
                "the source has credentials for an unknown mechanism: upgrade this cluster",
            )?;
            let credential = Credential {
                salt: it.salt.clone(),
                iterations: it.iterations,
                stored_key: it.stored_key.clone(),
                server_key: it.server_key.clone(),
            };
            wanted.insert((it.user.clone(), hash), Some(credential));
        }
        for (user, hash, _) in here.iter() {
            wanted.entry((user.to_owned(), hash)).or_insert(None);
        }
        let mut facts = Vec::new();
        // Change the administrator first, so that a copied user with the old administrator's name
        // never has that role, even briefly.
        if self.administrator.as_deref() != here.administrator() {
            facts.push(Record::Administrator {
                user: self.administrator.clone(),
            });
        }
        for ((user, hash), credential) in wanted {
            let old = here.find(&user, hash).map(AsRef::as_ref);
            let stays_local = own_user == Some(&user) && old.is_some();
            if old != credential.as_ref() && !stays_local {
                facts.push(Record::Credential {
                    user,
                    hash,
                    credential,
                });
            }
        }
        Ok(facts)
    }
}

/// Hashes each user's salts. The hashes must not change between releases, because mirrors store
/// them and other releases compute them too.
pub(crate) fn salts(users: &UsersImage) -> BTreeMap<String, u64> {
    let mut hashers = BTreeMap::<&str, SipHasher13>::new();
    for (user, _, credential) in users.iter() {
        hashers.entry(user).or_default().write(&credential.salt);
    }
    let hashes = hashers
        .into_iter()
        .map(|(user, it)| (user.to_owned(), it.finish()));
    hashes.collect_tree()
}

/// The result of comparing the users, for a mirror that does not copy them.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Comparison {
    pub(crate) differences: Vec<String>,
    /// The password fingerprints to store for the next comparison.
    pub(crate) pairs: Vec<PasswordPair>,
}

/// Compares the users of two clusters. Passwords cannot be compared directly, so a user's passwords
/// count as different only if exactly one of them has changed since the `remembered` pair.
pub(crate) fn compare(
    there: &Salts,
    here: &BTreeMap<String, u64>,
    remembered: &[PasswordPair],
) -> Comparison {
    let mut comparison = Comparison::default();
    let mut found = BTreeMap::<&str, Vec<&String>>::new();
    for user in there
        .keys()
        .chain(here.keys())
        .collect_tree::<BTreeSet<_>>()
    {
        let difference = match (there.get(user), here.get(user)) {
            (None, _) => Some(
                "only this cluster has these users, so delete them here if the source has deleted them",
            ),
            (_, None) => Some("only the source has these users, so create them here"),
            (Some(None), Some(_)) => None,
            (Some(Some(there)), Some(here)) => {
                let now = PasswordPair {
                    user: user.clone(),
                    there: *there,
                    here: *here,
                };
                let before = remembered
                    .binary_search_by(|it| it.user.cmp(user))
                    .map(|at| &remembered[at]);
                let newer = before
                    .ok()
                    .and_then(|before| Some((before, newer_side(before, &now)?)));
                comparison
                    .pairs
                    .push(newer.map_or(now, |(before, _)| before.clone()));
                newer.map(|(_, difference)| difference)
            }
        };
        if let Some(difference) = difference {
            found.entry(difference).or_default().push(user);
        }
    }
    comparison.differences = found
        .iter()
        .map(|(text, users)| format!("{text}: {}", listed(users)))
        .collect();
    comparison
}

fn newer_side(before: &PasswordPair, now: &PasswordPair) -> Option<&'static str> {
    if now.there == now.here {
        return None;
    }
    match (now.there != before.there, now.here != before.here) {
        (true, false) => Some(
            "the passwords of these users have changed only at the source, so set them here too",
        ),
        (false, true) => Some(
            "the passwords of these users have changed only in this cluster, so set them at the source too",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
