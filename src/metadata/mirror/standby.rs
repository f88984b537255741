//! What the metadata say about standbys, and about this cluster as the source of one (decision 0052).
//!
//! [`Site`], [`Standing`] and their parts belong to format version 20 of the metadata, so their fields keep their order.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::MirrorState;
use crate::MetadataImage;
use crate::record::{Record, Resource};

/// The values of `scope` in `DescribeMirrors` whose answers depend on who asks.
pub const INVENTORY_SCOPE: i8 = 4;
pub const USERS_SCOPE: i8 = 5;

/// This cluster as the source of mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Site {
    /// A random id, which the cluster draws when a mirror first asks for it. A cluster that is created anew draws another one.
    pub incarnation: Option<[u8; 16]>,
    /// Whether an operator or a switch has made the cluster read-only.
    pub is_read_only: bool,
    /// The principal that may read the users' credentials.
    pub user_export: Option<String>,
}

/// A mirror's kind, and what it has seen of its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Standing {
    pub is_standby: bool,
    /// Whether the source has shown another history. It stays set until an operator accepts the source.
    pub is_contradicted: bool,
    pub position: Option<SourcePosition>,
    /// The users that both clusters have, sorted by name. It is empty while the mirror copies the users.
    pub passwords: Vec<PasswordPair>,
}

/// How far the metadata of a source had got.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct SourcePosition {
    /// The source's [`Site::incarnation`].
    pub incarnation: Option<[u8; 16]>,
    /// The version of its image.
    pub version: u64,
    /// The registrations in that image.
    pub starts: Vec<BrokerStart>,
}

/// A broker registers with a random id after every start, so two histories never share a registration after they have parted.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct BrokerStart {
    pub broker: i32,
    /// The version of the image that first had the registration.
    pub version: u64,
    pub process: [u8; 16],
}

/// Hashes of a user's salts in both clusters, from the last time at which neither password was known to be newer.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct PasswordPair {
    pub user: String,
    pub there: u64,
    pub here: u64,
}

/// The part of a change that needs feature level 20.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StandbyChange {
    pub site: Option<Site>,
    pub standing: Option<Standing>,
    /// The facts that give a standby its source's ACLs, quotas, users and registry, in the order in which they apply.
    pub facts: Vec<Record>,
}

impl Record {
    /// Whether this fact may be among [`StandbyChange::facts`].
    pub fn is_copied_by_standby(&self) -> bool {
        match self {
            Self::Acl { .. }
            | Self::Quota { .. }
            | Self::Credential { .. }
            | Self::Administrator { .. } => true,
            Self::Config { resource, key, .. } => {
                *resource == Resource::Cluster && key == "schema.registry.enable"
            }
            _ => false,
        }
    }
}

/// Why clients cannot change the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOnly {
    /// It is the standby of another cluster, through the mirror of this name.
    Standby(String),
    /// An operator or a switch has made it read-only.
    Ordered,
}

impl fmt::Display for ReadOnly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standby(mirror) => write!(
                f,
                "This cluster is a standby, and only the mirror {mirror} changes it. Use the \
                 active cluster, or run `ottla mirror switch {mirror}`."
            ),
            Self::Ordered => f.write_str(
                "This cluster was made read-only, usually by a switch to its standby. Use the \
                 active cluster, or run `ottla cluster writable` if this is the active one.",
            ),
        }
    }
}

impl std::error::Error for ReadOnly {}

impl MetadataImage {
    /// Why clients cannot change the cluster, if they cannot.
    pub fn read_only(&self) -> Option<ReadOnly> {
        if let Some(name) = self.mirrors().standby() {
            return Some(ReadOnly::Standby(name.to_owned()));
        }
        self.mirrors()
            .site()
            .is_read_only
            .then_some(ReadOnly::Ordered)
    }
}

impl crate::image::MirrorsImage {
    /// Whether the mirror is a standby, or was one until its promotion.
    pub fn is_standby(&self, name: &str) -> bool {
        self.standing(name).is_some_and(|it| it.is_standby)
    }

    /// The mirror that makes this cluster a standby. It stops doing so with the promotion of its first topic, because a forced
    /// promotion may have to leave some topics for later.
    pub fn standby(&self) -> Option<&str> {
        let mut standbys = self.standings().filter(|(_, it)| it.is_standby);
        let (name, _) = standbys.find(|(name, _)| {
            self.find(name)
                .is_some_and(|it| it.state != MirrorState::Promoted && it.promoted.is_empty())
        })?;
        Some(name)
    }
}
