//! The metadata of standbys, and of a cluster that is the source of a standby (decision 0052).
//!
//! [`Site`], [`Standing`] and their parts belong to format version 20 of the metadata, so their fields keep their order.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::MirrorState;
use crate::MetadataImage;
use crate::record::{Record, Resource};

/// This constant and `USERS_SCOPE` are the values of `scope` in `DescribeMirrors` for which the response depends on the principal.
pub const INVENTORY_SCOPE: i8 = 4;
pub const USERS_SCOPE: i8 = 5;

/// The state that this cluster keeps in its role as a source for mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Site {
    /// A random id, generated when a mirror first asks for it. A recreated cluster gets a different id.
    pub incarnation: Option<[u8; 16]>,
    /// Whether the cluster was made read-only, either by an operator or by a switchover to its standby.
    pub is_read_only: bool,
    /// The principal that may read the users' credentials.
    pub user_export: Option<String>,
}

/// Records whether a mirror is a standby, and the state of the source that the mirror last observed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Standing {
    pub is_standby: bool,
    /// Whether the source's history has contradicted the copy (invariant X8). The flag stays set until an operator accepts the source.
    pub is_contradicted: bool,
    pub position: Option<SourcePosition>,
    /// The users that both clusters have, sorted by name. It is empty while the mirror copies the users.
    pub passwords: Vec<PasswordPair>,
}

/// A point in the history of the source's metadata.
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
    /// The version of the source's image.
    pub version: u64,
    /// The broker registrations in the source's image.
    pub starts: Vec<BrokerStart>,
}

/// One registration of a source broker. Each start uses a new random id, so two copies of a cluster never share a registration that was
/// made after they diverged.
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

/// Hashes of a user's salts in both clusters, used to detect a password change in only one of them. They date from the last time at which
/// neither password was known to be newer.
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
    /// The records that copy the source's ACLs, quotas, users and schema registry setting to a standby. They are applied in order.
    pub facts: Vec<Record>,
}

impl Record {
    /// Whether this record may be among [`StandbyChange::facts`].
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
    /// The cluster is a standby. The value is the name of its mirror.
    Standby(String),
    /// The cluster was made read-only, either by an operator or by a switchover to its standby.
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
    /// Why the cluster is read-only, or `None` if clients can change it.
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

    /// The name of the mirror that makes this cluster a standby. The cluster stops being a standby as soon as the first topic is promoted,
    /// because a forced promotion may have to leave some topics for later.
    pub fn standby(&self) -> Option<&str> {
        let mut standbys = self.standings().filter(|(_, it)| it.is_standby);
        let (name, _) = standbys.find(|(name, _)| {
            self.find(name)
                .is_some_and(|it| it.state != MirrorState::Promoted && it.promoted.is_empty())
        })?;
        Some(name)
    }
}
