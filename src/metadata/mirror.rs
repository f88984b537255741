//! The metadata of mirrors, which copy topics from other clusters (decision 0037). Pure: it uses no
//! I/O and no clock.
//!
//! A `Mirror` holds a mirror's configuration, and a `MirroredTopic` holds the state of one copied
//! topic. Brokers change both by sending a `MirrorChange` to the controller.
//!
//! `Mirror`, `MirroredTopic` and their parts are stored in metadata format version 10, so their
//! fields and variants must keep their order.

mod effects;
mod history;
mod standby;

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize, rancor};

use crate::acl::{Acl, PatternType, ResourceType};
use crate::epochs::is_below_source_epoch_plus_margin;
use crate::quota::{QuotaEntity, QuotaKey, QuotaValue};
use crate::{Overrides, TopicImage};

pub use history::{MirrorHistory, MissedRecords, PromotedTopic};
pub use standby::{
    BrokerStart, INVENTORY_SCOPE, OpenTransactions, PasswordPair, ReadOnly, Site, SourcePosition,
    StandbyChange, Standing, TRANSACTIONS_SCOPE, USERS_SCOPE,
};

/// When a mirrored topic is promoted (made writable), the cluster's next producer id moves this far
/// above every producer id that the mirror has seen. New local producers then do not collide with
/// the source cluster's producers.
pub const PRODUCER_ID_MARGIN: i64 = 1 << 40;

/// The value of `MirroredTopic::mirror` for a topic that belongs to no mirror. A read-only topic
/// with this value is being restored from a backup (decision 0047).
pub const NO_MIRROR: &str = "";

/// A placeholder for `MirroredTopic::mirror` that detaches a topic from its mirror. No real mirror
/// can have this name, so no mirror resumes copying into the topic. A standby cluster sets it when
/// the mirror deletes the topic, or when the topic is undeleted under a new name.
pub const FORMER_MIRROR: &str = "(former mirror)";

/// The topic setting that protects a topic from deletion.
///
/// On a topic that is already deleted but still restorable, the setting keeps brokers from purging
/// the topic when a disk fills up. A mirror sets it on the topics that it deletes.
pub const DELETE_PROTECTION: &str = "delete.protection";
/// The suffix that tells the decoder that an encoded `MirrorChange` includes an [`Addition`] but no
/// `StandbyChange`.
///
/// A change that includes neither gets no suffix. Such a change ends with a boolean (0 or 1), so it
/// never appears to have a suffix.
const FORMAT_V16_TRAILER: &[u8] = b"v16";
/// The last bytes of an encoded `MirrorChange` that includes a [`StandbyChange`].
const FORMAT_V20_TRAILER: &[u8] = b"v20";

/// Topic settings that are specific to each cluster, so an ordinary mirror does not keep them equal
/// to the source's.
const UNMIRRORED_TOPIC_SETTINGS: [&str; 7] = [
    crate::remote::BACKUP_EXCLUDE,
    DELETE_PROTECTION,
    "flush.on.ack",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.insync.replicas",
    "unclean.leader.election.enable",
];

/// Whether a mirror keeps this topic setting equal to its value in the source cluster.
pub fn follows_source(key: &str) -> bool {
    !UNMIRRORED_TOPIC_SETTINGS.contains(&key) && !is_about_tiering(key)
}

/// Whether a mirror keeps this topic setting equal to its value in the source cluster. It is the
/// same as `follows_source`, except that a standby (an exact, read-only copy of the source cluster)
/// also copies `delete.protection`.
pub fn follows_source_of(key: &str, is_standby: bool) -> bool {
    follows_source(key) || (is_standby && key == DELETE_PROTECTION)
}

/// Whether a topic setting belongs to tiered storage.
pub fn is_about_tiering(key: &str) -> bool {
    key.starts_with("remote.") || key.starts_with("local.retention.")
}

/// The options that an operator has set for a mirror.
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
    /// The names of the topics to mirror. If `topics` and `patterns` are both empty, the mirror
    /// selects all non-internal topics. In that case, an ordinary mirror (not a standby) also skips
    /// names that start with `__`.
    pub topics: Vec<String>,
    /// Regular expressions that select topics to mirror, in addition to `topics`. An expression
    /// must match the whole topic name.
    pub patterns: Vec<String>,
    /// Regular expressions for the topics to leave out.
    pub exclude: Vec<String>,
    /// Regular expressions for the groups whose offsets are copied. An empty list selects all
    /// groups.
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
    /// Whether to keep mirroring a compacted topic even if the source may have removed tombstones
    /// before they were copied.
    pub allow_missed_deletes: bool,
}

/// The TLS stores and the password with which a mirror connects to its source cluster, as
/// serialised by ottla's Kafka client. The value must never appear in logs or other output
/// (invariant A3).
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
    /// Whether the credentials refer to an external secret or use OAUTHBEARER. Both require feature
    /// level 16.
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
    /// All of the mirror's topics were promoted (made writable). The mirror copies nothing, and
    /// only checks whether the source cluster has received records since the promotion.
    Promoted,
}

/// The configuration and state of a mirror, which copies topics from another cluster (the source).
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Mirror {
    pub options: MirrorOptions,
    pub secret: SourceSecret,
    /// The id that the source had when the mirror was created. Nothing is copied from a cluster
    /// with another id.
    pub source_cluster: String,
    pub state: MirrorState,
    /// The sorted names of the topics that were promoted (made writable). The mirror does not
    /// recreate such a topic if it is deleted.
    pub promoted: Vec<String>,
    /// The ACLs that this mirror has created, sorted. An ordinary mirror never removes any other
    /// ACL. A standby's mirror manages all ACLs.
    pub acls: Vec<Acl>,
    /// The quotas that this mirror has set. The mirror changes or removes no other quotas, unless
    /// this cluster is a standby (an exact, read-only copy of the source cluster).
    pub quotas: Vec<(QuotaEntity, QuotaKey, QuotaValue)>,
}

impl Mirror {
    /// Whether the ACL names exactly one topic, and that topic has been promoted (is no longer
    /// mirrored). The mirror no longer syncs such an ACL with the source cluster.
    pub(crate) fn has_released(&self, acl: &Acl) -> bool {
        (acl.resource_type, acl.pattern_type) == (ResourceType::Topic, PatternType::Literal)
            && self.promoted.binary_search(&acl.name).is_ok()
    }
}

/// A topic that a mirror has created or taken over, or that was restored from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirroredTopic {
    /// The mirror's name, or one of two placeholders:
    /// - [`NO_MIRROR`], for a topic from a backup, and for a promoted topic whose mirror was
    ///   deleted;
    /// - `FORMER_MIRROR`, for a standby's copy that the mirror has deleted, or that was undeleted
    ///   under a new name.
    pub mirror: String,
    /// The topic's id in the source cluster, or in the backup.
    pub source_id: [u8; 16],
    pub phase: Phase,
    /// The time as of which this copy of the topic is taken to be complete, in milliseconds
    /// since 1970.
    ///
    /// - For a mirrored topic, the source keeps every tombstone that the copy still needs until
    ///   this time plus `delete.retention.ms`. The mirror advances the time as it catches up, but
    ///   only for compacted topics.
    /// - For a topic that was restored from a backup, this is the backup's timestamp.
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

    /// Whether the topic is read-only for clients.
    pub const fn is_read_only(&self) -> bool {
        !matches!(self.phase, Phase::Promoted(_))
    }

    /// The details of the promotion that makes the topic writable. `None` until a promotion has
    /// become irreversible.
    pub const fn promotion(&self) -> Option<&Promotion> {
        match &self.phase {
            Phase::Aborting(promotion) | Phase::Promoted(promotion) => Some(promotion),
            Phase::Following | Phase::Frozen(_) => None,
        }
    }
}

/// The phase of a mirrored topic, which determines who may write to the topic. A phase change
/// starts a new leader epoch in all partitions.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Phase {
    /// Records are copied from the source cluster or from a backup. Clients cannot write to the
    /// topic.
    Following,
    /// All writes are stopped, so that the log end offsets stay fixed while the topic is promoted
    /// (made writable) or the mirror's direction is reversed. Each attempt at a promotion stores a
    /// random number here, by which it can tell whether it was the one that froze the topic.
    ///
    /// A restore from a backup also uses this phase, until it has stored the consumer groups'
    /// offsets.
    Frozen(u64),
    /// The topic is being promoted by force, so that clients can write to it. Abort markers are
    /// being written for the mirrored transactions that are still open.
    Aborting(Promotion),
    /// The topic was promoted, and clients write to it.
    Promoted(Promotion),
}

/// Describes a topic's promotion, which ends its mirroring and makes it writable. This includes the
/// boundary between the mirrored records and those written locally.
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
    /// The first leader epoch after mirroring ended. Batches with a lower epoch were mirrored, and
    /// all other batches were written locally.
    pub first_epoch: i32,
    /// The mirrored batches may use producer ids below this value. To avoid reusing them, the
    /// promotion raises this cluster's next producer id to at least this value.
    pub first_producer_id: i64,
    pub aborted: Vec<OpenTransaction>,
}

/// A mirrored transaction that is still open in a local partition, because its marker has not been
/// copied from the source cluster.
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

/// A partition that the mirror has stopped copying, because continuing could make it differ from
/// the source.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Stop {
    pub partition: i32,
    pub reason: String,
}

/// Where the logs of both clusters stood when a topic's mirroring direction was reversed. The local
/// topic used to be the source, and now copies from the other cluster.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Reversal {
    /// For each partition, the offset up to which both clusters have the same records. These were
    /// the end offsets of the other cluster's copy when that copy was made writable
    /// ([`Promotion::end_offsets`]).
    pub shared_ends: Vec<i64>,
    /// The first leader epoch in which the other cluster wrote records of its own (its
    /// [`Promotion::first_epoch`]).
    pub first_epoch: i32,
    /// The log end offset of each local partition at the time when the direction of mirroring was
    /// reversed.
    pub own_ends: Vec<i64>,
}

/// The description of a topic in the source cluster.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    pub partition_count: i32,
    /// The highest leader epoch among the topic's partitions in the source cluster.
    pub leader_epoch: i32,
    /// The config overrides that make the local topic behave like the source's.
    pub settings: Vec<(String, String)>,
    /// The topic's initial state, if the topic is new to the mirror. If the state's `reversal` is
    /// set, the mirror takes over the existing local topic instead of creating a topic.
    pub first_state: Option<MirroredTopic>,
}

impl SourceTopic {
    /// Whether the leader epochs of `local` must be raised to stay well above the source's. That is
    /// the case if any local partition is less than `MIRROR_LEAD / 2` epochs ahead of the source.
    pub fn is_near_epochs_of(&self, local: &TopicImage) -> bool {
        local.partitions().any(|(_, it)| {
            is_below_source_epoch_plus_margin(it.leader_epoch.get(), self.leader_epoch)
        })
    }

    /// Merges `self.settings` into the `local` overrides of an existing topic.
    ///
    /// - A setting for which `follows_source` is true gets its value from `self.settings`, or is
    ///   removed if it is absent there.
    /// - Tiered storage settings in `self.settings` replace the local values.
    /// - The rest of `self.settings` is applied only if the topic is new to the mirror
    ///   (`first_state` is set).
    /// - If `is_standby` is set, `delete.protection` is also taken from the source.
    pub fn settings_over(&self, local: &Overrides, is_standby: bool) -> Overrides {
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

/// A change to one mirror, which a broker sends to the controller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorChange {
    /// The hash of the mirror metadata ([`revision`](crate::image::MirrorsImage::revision)) that
    /// the broker saw when it prepared this change. The controller refuses the change if the hash
    /// is different by now.
    pub revision: u64,
    /// The mirror's new state, or `None` to leave it unchanged.
    pub mirror: Option<Mirror>,
    pub is_removal: bool,
    /// The topics to create, or to bring in line with the source.
    pub topics: Vec<SourceTopic>,
    /// The new state of mirrored topics, each with the topic's id in this cluster (not in the
    /// source cluster).
    pub states: Vec<([u8; 16], MirroredTopic)>,
    pub validate_only: bool,
    #[rkyv(with = rkyv::with::Skip)]
    pub addition: Addition,
    #[rkyv(with = rkyv::with::Skip)]
    pub standby: StandbyChange,
}

/// The fields of a `MirrorChange` that need feature level 16.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Addition {
    /// The mirror's history, if it changes.
    pub history: Option<MirrorHistory>,
    /// The ids of the topics to delete, but to keep restorable even if the cluster normally purges
    /// deleted topics at once. They are deleted before the change creates or updates any topic. If
    /// [`MirrorChange::follows_deletions`], they are deleted like any other topic.
    pub keep: Vec<[u8; 16]>,
    /// The time at which the topics in `keep` are deleted, in milliseconds since 1970.
    pub now_ms: i64,
}

impl MirrorChange {
    /// Encodes the change for an `UpdateMirror` request. A change that is too large to encode
    /// causes no error here, but the recipient will fail to decode the returned bytes.
    pub fn encode(&self) -> Vec<u8> {
        if self.standby != StandbyChange::default() {
            let all = (self.clone(), self.addition.clone(), self.standby.clone());
            let all = rkyv::to_bytes::<rancor::Error>(&all);
            return [&all.unwrap_or_default()[..], FORMAT_V20_TRAILER].concat();
        }
        if self.addition == Addition::default() {
            return rkyv::to_bytes::<rancor::Error>(self)
                .unwrap_or_default()
                .into_vec();
        }
        let both = rkyv::to_bytes::<rancor::Error>(&(self.clone(), self.addition.clone()));
        [&both.unwrap_or_default()[..], FORMAT_V16_TRAILER].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if let Some(all) = bytes.strip_suffix(FORMAT_V20_TRAILER) {
            let (change, addition, standby) =
                rkyv::from_bytes::<(Self, Addition, StandbyChange), rancor::Error>(all).ok()?;
            return Some(Self {
                addition,
                standby,
                ..change
            });
        }
        if let Some(both) = bytes.strip_suffix(FORMAT_V16_TRAILER) {
            let (change, addition) =
                rkyv::from_bytes::<(Self, Addition), rancor::Error>(both).ok()?;
            return Some(Self { addition, ..change });
        }
        rkyv::from_bytes::<Self, rancor::Error>(bytes).ok()
    }
}
