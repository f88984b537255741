//! What the metadata say about mirrors of other clusters (decision 0037). Pure.
//!
//! The types are part of format version 10 of the metadata, so their fields and variants keep their order.

mod effects;
mod history;
mod standby;

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize, rancor};

use crate::acl::{Acl, PatternType, ResourceType};
use crate::epochs::is_near_source;
use crate::quota::{QuotaEntity, QuotaKey, QuotaValue};
use crate::{Overrides, TopicImage};

pub use crate::epochs::MIRROR_LEAD as EPOCH_MARGIN;
pub use history::{MirrorHistory, MissedRecords, PromotedTopic};
pub use standby::{
    BrokerStart, INVENTORY_SCOPE, PasswordPair, ReadOnly, Site, SourcePosition, StandbyChange,
    Standing, USERS_SCOPE,
};

/// A promotion moves the next producer id this far above every id that the mirror has seen.
pub const PRODUCER_ID_MARGIN: i64 = 1 << 40;

/// The mirror of a topic that has none. While such a topic is read-only, its leaders copy it from a backup (decision 0047).
pub const NO_MIRROR: &str = "";

/// The mirror of a copy that a standby has deleted or given up. No mirror can have this name, so a restored copy does not follow a source again.
pub const FORMER_MIRROR: &str = "(former mirror)";

/// A deleted topic has this setting only if a mirror has deleted it, or if it was a standby's copy. It is then not purged early
/// when a disk fills up.
pub const DELETE_PROTECTION: &str = "delete.protection";
/// An encoded change ends with these bytes if it has an [`Addition`]. Any other ends with a boolean.
const HAS_ADDITION: &[u8] = b"v16";
/// It ends with these if it has a [`StandbyChange`].
const HAS_STANDBY_CHANGE: &[u8] = b"v20";

/// The topic settings that describe a cluster and not a topic's records. An operator can change them on a mirrored topic.
const LOCAL_SETTINGS: [&str; 7] = [
    crate::remote::BACKUP_EXCLUDE,
    DELETE_PROTECTION,
    "flush.on.ack",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.insync.replicas",
    "unclean.leader.election.enable",
];

/// Whether a mirror keeps this topic setting equal to the source's.
pub fn follows_source(key: &str) -> bool {
    !LOCAL_SETTINGS.contains(&key) && !is_about_tiering(key)
}

/// The same for a mirror that may be a standby, which also follows the protection from deletion.
pub fn follows_source_of(key: &str, is_standby: bool) -> bool {
    follows_source(key) || (is_standby && key == DELETE_PROTECTION)
}

/// Whether a topic setting belongs to tiered storage.
pub fn is_about_tiering(key: &str) -> bool {
    key.starts_with("remote.") || key.starts_with("local.retention.")
}

/// What an operator has chosen for a mirror.
#[derive(
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
pub struct MirrorOptions {
    /// The bootstrap addresses of the source, each as `HOST:PORT`.
    pub source: Vec<String>,
    /// Names of topics. Without names and patterns, the mirror selects every topic whose name does not start with `__`.
    pub topics: Vec<String>,
    /// Regular expressions that select further topics by their whole names.
    pub patterns: Vec<String>,
    /// Regular expressions for the topics to leave out.
    pub exclude: Vec<String>,
    /// Regular expressions for the groups whose offsets are copied. An empty list selects all groups.
    pub groups: Vec<String>,
    pub copy_groups: bool,
    pub copy_acls: bool,
    pub copy_quotas: bool,
    /// The bytes per second that each broker may fetch from the source.
    pub throttle: Option<u64>,
    /// The replication factor of new topics, or `None` for this cluster's default.
    pub replication_factor: Option<i16>,
    /// How often topics, settings, offsets, ACLs and quotas are compared with the source.
    pub sync_interval_ms: u64,
    /// Whether a compacted topic goes on although the source may have removed tombstones that the mirror has not copied.
    pub allow_missed_deletes: bool,
}

/// The TLS stores and the password with which a mirror connects to its source, in the client's encoding. It is never shown (A3).
#[derive(
    Clone,
    Default,
    PartialEq,
    Eq,
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct SourceSecret(pub String);

impl SourceSecret {
    /// Whether it has a reference or uses OAUTHBEARER, which brokers understand from feature level 16 on.
    pub fn is_version_2(&self) -> bool {
        self.0.ends_with(r#","version":2}"#)
    }
}

impl fmt::Debug for SourceSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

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
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    Running,
    /// The mirror copies nothing, but still measures its lag.
    Paused,
    /// The whole mirror was promoted. It only watches the source for late writes.
    Promoted,
}

/// One mirror.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Mirror {
    pub options: MirrorOptions,
    pub secret: SourceSecret,
    /// The id that the source had when the mirror was created. Nothing is copied from a cluster with another id.
    pub source_cluster: String,
    pub state: MirrorState,
    /// The names of the promoted topics, sorted. The mirror never creates them again.
    pub promoted: Vec<String>,
    /// The ACLs that this mirror has created, sorted. It removes only these.
    pub acls: Vec<Acl>,
    /// The quotas that this mirror has set. It changes and removes only these.
    pub quotas: Vec<(QuotaEntity, QuotaKey, QuotaValue)>,
}

impl Mirror {
    /// Whether the ACL is only about a promoted topic, so that it no longer follows the source.
    pub fn has_released(&self, acl: &Acl) -> bool {
        (acl.resource_type, acl.pattern_type) == (ResourceType::Topic, PatternType::Literal)
            && self.promoted.binary_search(&acl.name).is_ok()
    }
}

/// A topic that a mirror has created or taken over.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirroredTopic {
    /// The mirror's name. It is [`NO_MIRROR`] if the topic was promoted and the mirror was then deleted, or comes from a backup.
    pub mirror: String,
    /// The topic's id at the source.
    pub source_id: [u8; 16],
    pub phase: Phase,
    /// A time, in milliseconds since 1970, by which every record that the source had was copied later. It is only kept up to date
    /// for compacted topics.
    pub complete_at: i64,
    pub stops: Vec<Stop>,
    pub reversal: Option<Reversal>,
}

impl MirroredTopic {
    /// Why the mirror has stopped copying a partition, if it has.
    pub fn stop_of(&self, partition: i32) -> Option<&str> {
        let mut stops = self.stops.iter();
        let stop = stops.find(|stop| stop.partition == partition)?;
        Some(&stop.reason)
    }

    /// Whether clients cannot change the topic.
    pub const fn is_read_only(&self) -> bool {
        !matches!(self.phase, Phase::Promoted(_))
    }

    /// The promotion, once it cannot be undone.
    pub const fn promotion(&self) -> Option<&Promotion> {
        match &self.phase {
            Phase::Aborting(promotion) | Phase::Promoted(promotion) => Some(promotion),
            Phase::Following | Phase::Frozen(_) => None,
        }
    }
}

/// Who writes to a topic. Every change of the phase begins a new leader epoch in all its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Phase {
    /// The mirror writes.
    Following,
    /// Nobody writes, so that a promotion or a reversal can learn where the logs end. The number identifies the attempt.
    Frozen(u64),
    /// A forced promotion writes the markers that abort the source's open transactions.
    Aborting(Promotion),
    /// Clients write.
    Promoted(Promotion),
}

/// Where the source's history of a topic ends and this cluster's begins.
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
pub struct Promotion {
    /// When the topic was promoted, in milliseconds since 1970.
    pub at_ms: i64,
    pub forced: bool,
    /// For each partition, the offset after the last mirrored record.
    pub end_offsets: Vec<i64>,
    /// Every batch with this leader epoch or a later one was written by this cluster, and no other batch was.
    pub first_epoch: i32,
    /// The source has no producer with this id or a higher one.
    pub first_producer_id: i64,
    pub aborted: Vec<OpenTransaction>,
}

/// A transaction of the source whose marker has not arrived in a partition.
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
pub struct OpenTransaction {
    pub partition: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub first_offset: i64,
}

/// Why copying would make the data differ from the source's.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Stop {
    pub partition: i32,
    pub reason: String,
}

/// The source is a former mirror of this topic, and was promoted.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Reversal {
    /// The [`Promotion::end_offsets`] of the source.
    pub shared_ends: Vec<i64>,
    /// The [`Promotion::first_epoch`] of the source.
    pub first_epoch: i32,
    /// Where this cluster's partitions ended at the reversal.
    pub own_ends: Vec<i64>,
}

/// A topic as the source has it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    pub partition_count: i32,
    /// The highest leader epoch among its partitions.
    pub leader_epoch: i32,
    /// The overrides that the local topic needs in order to behave alike.
    pub settings: Vec<(String, String)>,
    /// The state of a topic that the mirror does not have yet. With a reversal in it, the mirror takes over the local topic.
    pub first_state: Option<MirroredTopic>,
}

impl SourceTopic {
    /// Whether the source has used up half of the margin below the local topic's leader epochs.
    pub fn is_near_epochs_of(&self, local: &TopicImage) -> bool {
        local
            .partitions()
            .any(|(_, it)| is_near_source(it.leader_epoch.get(), self.leader_epoch))
    }

    /// The overrides of an existing topic, after those that follow the source have been replaced. The broker's values also
    /// win for the settings of tiered storage, and in a reversal for all local settings.
    pub fn settings_over(&self, local: &Overrides) -> Overrides {
        self.settings_of_copy(local, false)
    }

    /// The same for a mirror that may be a standby.
    pub fn settings_of_copy(&self, local: &Overrides, is_standby: bool) -> Overrides {
        let follows = |key: &str| follows_source_of(key, is_standby);
        let mut settings = local.clone();
        settings.retain(|key, _| !follows(key));
        settings.extend(
            self.settings
                .iter()
                .filter(|(key, _)| {
                    follows(key) || is_about_tiering(key) || self.first_state.is_some()
                })
                .cloned(),
        );
        settings
    }
}

/// What a broker asks the controller to change about one mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorChange {
    /// The [`revision`](crate::image::MirrorsImage::revision) on which the broker has decided.
    pub revision: u64,
    /// The mirror as it is to be, if it changes.
    pub mirror: Option<Mirror>,
    pub is_removal: bool,
    /// The topics to create, or to bring in line with the source.
    pub topics: Vec<SourceTopic>,
    /// New states of topics, by their local ids.
    pub states: Vec<([u8; 16], MirroredTopic)>,
    pub validate_only: bool,
    #[rkyv(with = rkyv::with::Skip)]
    pub addition: Addition,
    #[rkyv(with = rkyv::with::Skip)]
    pub standby: StandbyChange,
}

/// The part of a change that needs feature level 16.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Addition {
    /// The mirror's history, if it changes.
    pub history: Option<MirrorHistory>,
    /// The ids of the topics to delete before any other change. They stay restorable, even if the cluster keeps no other topics.
    pub keep: Vec<[u8; 16]>,
    /// The time of that deletion, in milliseconds since 1970.
    pub now_ms: i64,
}

impl MirrorChange {
    /// The bytes of an `UpdateMirror` request. A change that is too large gives bytes that do not decode.
    pub fn encode(&self) -> Vec<u8> {
        if self.standby != StandbyChange::default() {
            let all = (self.clone(), self.addition.clone(), self.standby.clone());
            let all = rkyv::to_bytes::<rancor::Error>(&all);
            return [&all.unwrap_or_default()[..], HAS_STANDBY_CHANGE].concat();
        }
        if self.addition == Addition::default() {
            return rkyv::to_bytes::<rancor::Error>(self)
                .unwrap_or_default()
                .into_vec();
        }
        let both = rkyv::to_bytes::<rancor::Error>(&(self.clone(), self.addition.clone()));
        [&both.unwrap_or_default()[..], HAS_ADDITION].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if let Some(all) = bytes.strip_suffix(HAS_STANDBY_CHANGE) {
            let (change, addition, standby) =
                rkyv::from_bytes::<(Self, Addition, StandbyChange), rancor::Error>(all).ok()?;
            return Some(Self {
                addition,
                standby,
                ..change
            });
        }
        if let Some(both) = bytes.strip_suffix(HAS_ADDITION) {
            let (change, addition) =
                rkyv::from_bytes::<(Self, Addition), rancor::Error>(both).ok()?;
            return Some(Self { addition, ..change });
        }
        rkyv::from_bytes::<Self, rancor::Error>(bytes).ok()
    }
}
