//! Metadata records, and the encoding of the entries that carry them in the quorum's log. Pure: it
//! uses no I/O and no clock.
//!
//! A record, also called a *fact*, states the result of a decision rather than the command behind
//! it, so every release replays it identically. An entry consists of a 16-byte header (magic,
//! format version, checksum, length) and an rkyv archive. The archive holds the records and the
//! image version on which they are based. See docs/formats/metadata.md for the layout.
//!
//! - The types here belong to the newest format version, and those in `v1` to the first. A released
//!   format never changes.
//! - Entries are written in the format version that equals the cluster's feature level, so the
//!   oldest node can read them.
//! - Decoding never panics. Bytes from a disk are treated as untrusted, like input from the network
//!   (invariant W1).

pub(super) mod v1;

use rkyv::rancor;
use rkyv::{Archive, Deserialize, Serialize};

use crate::acl::Acl;
use crate::credential::{Credential, ScramHash};
use crate::feature::Feature;
use crate::mirror::{Mirror, MirrorHistory, MirroredTopic, Site, Standing};
use crate::node::NodeRecord;
use crate::quota::{QuotaEntity, QuotaKey, QuotaValue};
use crate::remote::{BackupRef, RemoteLog, RemoteStore, StoreHistory};

/// The first four bytes of an encoded entry. The letters stand for "ottla metadata".
const MAGIC: [u8; 4] = *b"OTME";
const HEADER_SIZE: usize = 16;

/// The name of the cluster-wide feature whose level determines which format versions the nodes may
/// write.
pub const FEATURE: &str = "ottla.version";
/// The lowest level of [`FEATURE`] that this release supports.
pub const FEATURE_MIN: u16 = 1;
/// The highest feature level that this release supports. It is also the newest format version of
/// entries and snapshots.
pub const FEATURE_MAX: u16 = Feature::ALL[Feature::ALL.len() - 1].level();

/// One change to the metadata. Ids and epochs are stored as plain values, which the image converts
/// when it applies the record.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Record {
    /// Sets the cluster's level of a feature.
    FeatureLevel {
        /// The feature's name.
        name: String,
        /// The level.
        level: u16,
    },
    /// A broker has registered.
    BrokerRegistration(BrokerRegistration),
    /// Changes some fields of a broker's registration.
    BrokerChange(BrokerChange),
    /// Removes a broker's registration.
    BrokerRemoval {
        /// The broker.
        broker: i32,
        /// The epoch of the registration to remove.
        epoch: i64,
    },
    /// Creates a topic.
    Topic {
        /// The topic's id.
        id: [u8; 16],
        /// The topic's name.
        name: String,
    },
    /// Creates a partition.
    Partition {
        /// The topic.
        topic: [u8; 16],
        /// The partition's index. Partitions must be created consecutively from 0.
        partition: i32,
        /// The partition's initial state.
        state: PartitionState,
    },
    /// Changes some fields of a partition.
    PartitionChange(PartitionChange),
    /// Permanently removes a topic with its partitions and configs.
    TopicRemoval {
        /// The topic.
        id: [u8; 16],
    },
    /// Sets or removes one dynamic config of a resource.
    Config {
        /// The resource to configure.
        resource: Resource,
        /// The key.
        key: String,
        /// The value in canonical text; `None` removes the override.
        value: Option<String>,
    },
    /// Records that all producer ids below `next` are taken.
    ProducerIds {
        /// The broker that received this block of producer ids. It is a dummy value if the record
        /// only skips ids, as in an import.
        broker: i32,
        /// The epoch of `broker`, or a dummy value. This field is ignored when the record is
        /// applied.
        broker_epoch: i64,
        /// The lowest id that has not been allocated.
        next: i64,
    },
    /// Sets or removes a user's credential for one SCRAM mechanism. Added in format version 4, like
    /// `Administrator`, `Acl` and `Quota`.
    Credential {
        user: String,
        hash: ScramHash,
        credential: Option<Credential>,
    },
    /// Sets or clears the name of the first administrator, the super user that is created from the
    /// nodes' settings.
    Administrator { user: Option<String> },
    /// Adds or removes an ACL.
    Acl { acl: Acl, is_present: bool },
    /// Sets or removes a quota of an entity.
    Quota {
        entity: QuotaEntity,
        key: QuotaKey,
        value: Option<QuotaValue>,
    },
    /// Records that a new leader may lack committed records, for example after an unclean election.
    /// Added in format version 7.
    UncleanElection {
        /// The topic.
        topic: [u8; 16],
        /// The partition's index.
        partition: i32,
        /// The leader epoch that the election began.
        leader_epoch: i32,
    },
    /// Deletes a topic, but keeps its partitions and configs for a restore. Added in format version
    /// 8, like the next three variants.
    TopicDeletion {
        /// The topic.
        id: [u8; 16],
        /// The topic's name at the deletion.
        name: String,
        /// The time of the deletion, in milliseconds since 1970.
        deleted_at: i64,
        /// When the controller will purge the topic, in milliseconds since 1970.
        kept_until: i64,
        /// The next unused broker epoch at the time of the deletion. A broker with a lower epoch
        /// has not restarted since the deletion.
        next_broker_epoch: i64,
        /// The lowest producer id that was still unallocated at the time of the deletion. The
        /// producers that had written to the topic by then have lower ids.
        next_producer_id: i64,
    },
    /// Restores a topic that was deleted but not yet purged.
    TopicRestoration {
        /// The topic.
        id: [u8; 16],
        /// The name under which the topic is restored.
        name: String,
    },
    /// Permanently removes a deleted topic, with its partitions and configs.
    TopicPurge {
        /// The topic.
        id: [u8; 16],
        /// The time of the purge, in milliseconds since 1970, to be kept in the image's history of
        /// deletions. If this is `None`, the topic's entry in that history is removed instead.
        ///
        /// For a topic that has already been restored or purged, this must be `None`. The record
        /// then removes only the history entry.
        purged_at: Option<i64>,
    },
    /// Stores the outcome of a transaction that ended after one of its topics was deleted.
    DeferredMarker {
        /// The topic.
        topic: [u8; 16],
        /// The producer.
        producer_id: i64,
        /// The commit or abort marker that has yet to be written to the topic's logs. `None`
        /// records that it has been written.
        marker: Option<DeferredMarker>,
    },
    /// Sets a node's roles and voting status. Added in format version 9.
    Node {
        /// The node.
        node: i32,
        /// The node's new roles and voting status, or `None` to remove the stored values.
        value: Option<NodeRecord>,
    },
    /// Replaces a broker's lists of full and cordoned directories. Added in format version 9.
    DirectoryStates {
        /// The broker.
        broker: i32,
        /// The directories whose disks have no room.
        full: Vec<[u8; 16]>,
        /// The directories that `cordoned.log.dirs` names.
        cordoned: Vec<[u8; 16]>,
    },
    /// Creates, updates or removes a mirror. Added in format version 10.
    Mirror {
        /// The mirror's name.
        name: String,
        /// The mirror's new state, or `None` to remove the mirror.
        value: Option<Box<Mirror>>,
    },
    /// Sets the state of a mirrored or promoted topic. A deleted topic keeps this state until it is
    /// purged. Added in format version 10.
    MirroredTopic {
        /// The topic.
        topic: [u8; 16],
        /// The topic's mirroring state.
        value: Box<MirroredTopic>,
    },
    /// Sets the state of the cluster's directory in the object store.
    RemoteStore(Box<RemoteStore>),
    /// Sets the metadata about a tiered partition's records in the object store. They are removed
    /// from the image when the topic is purged or stops being tiered.
    RemoteLog {
        topic: [u8; 16],
        partition: i32,
        value: Box<RemoteLog>,
    },
    /// Records a finished backup, or removes it if `value` is `None`.
    Backup {
        moment_ms: i64,
        value: Option<Box<BackupRef>>,
    },
    /// Stores a piece of operational state, for example that a broker is slow and should not lead.
    /// Added in format version 14.
    Condition(Box<crate::image::Condition>),
    /// Sets the state used to detect that a clone of this cluster has written to the object store.
    /// Added in format version 15.
    StoreHistory(Box<StoreHistory>),
    /// Sets a mirror's history, which is removed together with the mirror. Added in format
    /// version 16.
    MirrorHistory {
        name: String,
        value: Box<MirrorHistory>,
    },
    /// Asks a partition's leader to hand over its leadership, or withdraws that request. A change
    /// of leader also clears the request. Added in format version 19.
    Handover {
        topic: [u8; 16],
        partition: i32,
        is_asked: bool,
    },
    /// Stores a mirror's `Standing`, which says whether the mirror makes this cluster a standby,
    /// and what the mirror last saw of its source cluster. Removing the mirror removes this state
    /// too. Added in format version 20.
    MirrorStanding { name: String, value: Box<Standing> },
    /// Sets the state that this cluster keeps because other clusters may mirror it. Added in format
    /// version 20.
    Site(Box<Site>),
    /// Records that a partition's new leader was in neither the ISR nor the ELR. Unlike
    /// `UncleanElection`, it permits no replica to truncate committed records. Added in format
    /// version 29.
    OutsiderElection {
        topic: [u8; 16],
        partition: i32,
        /// The leader epoch that the election began.
        leader_epoch: i32,
    },
}

/// A transaction marker that could not be written, because its topic was deleted.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DeferredMarker {
    /// The partitions of the topic that the transaction included.
    pub partitions: Vec<i32>,
    /// The producer epoch in the marker's batch.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that ended the transaction.
    pub coordinator_epoch: i32,
    /// True for a commit, false for an abort.
    pub is_commit: bool,
    /// The version of the transaction protocol: 1 or 2.
    pub transaction_version: i8,
}

impl Record {
    const fn is_client_metrics_config(&self) -> bool {
        matches!(
            self,
            Self::Config {
                resource: Resource::ClientMetrics(_),
                ..
            }
        )
    }

    const fn is_unclean_election(&self) -> bool {
        matches!(self, Self::UncleanElection { .. })
    }

    const fn needs_restorable_topics_feature(&self) -> bool {
        matches!(
            self,
            Self::TopicDeletion { .. }
                | Self::TopicRestoration { .. }
                | Self::TopicPurge { .. }
                | Self::DeferredMarker { .. }
        )
    }

    const fn is_about_users_acls_or_quotas(&self) -> bool {
        matches!(
            self,
            Self::Credential { .. }
                | Self::Administrator { .. }
                | Self::Acl { .. }
                | Self::Quota { .. }
        )
    }
}

/// The error for encoding a record that needs [`Feature::Security`] at too low a feature level.
const SECURITY_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("users, ACLs or quotas");
/// The error for a record that needs [`Feature::ClientMetrics`].
const CLIENT_METRICS_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("subscriptions to clients' metrics");
/// The error for encoding an `UncleanElection` record at a feature level that lacks
/// [`Feature::Repair`].
const UNCLEAN_ELECTIONS_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("records of unclean elections");
/// The error for encoding a record that needs [`Feature::KeptTopics`] (restoring deleted topics) at
/// too low a feature level.
const RESTORABLE_DELETIONS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("kept topics");
/// The error for a record that needs [`Feature::Nodes`].
const NODE_RECORDS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("records of nodes");
/// The error for a record that needs [`Feature::DirectoryStates`].
const DIRECTORY_STATES_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("full or cordoned directories");
/// The error for a record that needs [`Feature::Mirrors`].
const MIRRORS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("mirrors");
const NODE_CONDITIONS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("conditions of nodes");
const REASSIGNMENT_THROTTLES_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("throttles of moves");
const PINS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("pinned voters");
const SYNCS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("syncs of coordinators' topics");
const MIRROR_HISTORIES_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("histories of mirrors");
const LEADER_HANDOVERS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("handovers");
const OUTSIDER_ELECTIONS_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("records of outsider elections");
const STANDBYS_UNSUPPORTED_ERROR: EncodeError = EncodeError::Unknown("standbys");
const OBJECT_STORE_HISTORY_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("stamps of the object store");
const REMOTE_STORAGE_UNSUPPORTED_ERROR: EncodeError =
    EncodeError::Unknown("tiered storage or backups");

/// Fails if one of `records` is of a kind that the format version `level` does not have. Group
/// configs are checked in `v1::to_v1` instead.
///
/// Records that pass need no conversion for any version from 2 on, because the later versions have
/// only appended enum variants.
pub(super) fn check_format_supports_records(
    records: &[Record],
    level: u16,
) -> Result<(), EncodeError> {
    if !Feature::Security.exists_at(level)
        && records.iter().any(Record::is_about_users_acls_or_quotas)
    {
        return Err(SECURITY_UNSUPPORTED_ERROR);
    }
    if !Feature::ClientMetrics.exists_at(level)
        && records.iter().any(Record::is_client_metrics_config)
    {
        return Err(CLIENT_METRICS_UNSUPPORTED_ERROR);
    }
    if !Feature::Repair.exists_at(level) && records.iter().any(Record::is_unclean_election) {
        return Err(UNCLEAN_ELECTIONS_UNSUPPORTED_ERROR);
    }
    if !Feature::KeptTopics.exists_at(level)
        && records.iter().any(Record::needs_restorable_topics_feature)
    {
        return Err(RESTORABLE_DELETIONS_UNSUPPORTED_ERROR);
    }
    if !Feature::Nodes.exists_at(level)
        && records.iter().any(|it| matches!(it, Record::Node { .. }))
    {
        return Err(NODE_RECORDS_UNSUPPORTED_ERROR);
    }
    let has_states = |it: &Record| matches!(it, Record::DirectoryStates { .. });
    if !Feature::DirectoryStates.exists_at(level) && records.iter().any(has_states) {
        return Err(DIRECTORY_STATES_UNSUPPORTED_ERROR);
    }
    let is_mirror =
        |it: &Record| matches!(it, Record::Mirror { .. } | Record::MirroredTopic { .. });
    if !Feature::Mirrors.exists_at(level) && records.iter().any(is_mirror) {
        return Err(MIRRORS_UNSUPPORTED_ERROR);
    }
    let is_remote = |it: &Record| {
        matches!(
            it,
            Record::RemoteStore(_) | Record::RemoteLog { .. } | Record::Backup { .. }
        )
    };
    if !Feature::Remote.exists_at(level) && records.iter().any(is_remote) {
        return Err(REMOTE_STORAGE_UNSUPPORTED_ERROR);
    }
    if !Feature::Checkups.exists_at(level)
        && records.iter().any(|it| matches!(it, Record::Condition(_)))
    {
        return Err(NODE_CONDITIONS_UNSUPPORTED_ERROR);
    }
    if !Feature::Stamps.exists_at(level)
        && records
            .iter()
            .any(|it| matches!(it, Record::StoreHistory(_)))
    {
        return Err(OBJECT_STORE_HISTORY_UNSUPPORTED_ERROR);
    }
    if !Feature::Failover.exists_at(level)
        && records
            .iter()
            .any(|it| matches!(it, Record::MirrorHistory { .. }))
    {
        return Err(MIRROR_HISTORIES_UNSUPPORTED_ERROR);
    }
    let is_handover = |it: &Record| matches!(it, Record::Handover { .. });
    if !Feature::Handovers.exists_at(level) && records.iter().any(is_handover) {
        return Err(LEADER_HANDOVERS_UNSUPPORTED_ERROR);
    }
    let is_about_standbys =
        |it: &Record| matches!(it, Record::MirrorStanding { .. } | Record::Site(_));
    if !Feature::Standby.exists_at(level) && records.iter().any(is_about_standbys) {
        return Err(STANDBYS_UNSUPPORTED_ERROR);
    }
    let is_throttle = |it: &Record| match it {
        Record::Condition(condition) => {
            matches!(**condition, crate::image::Condition::MoveThrottle(_))
        }
        _ => false,
    };
    if !Feature::MoveThrottles.exists_at(level) && records.iter().any(is_throttle) {
        return Err(REASSIGNMENT_THROTTLES_UNSUPPORTED_ERROR);
    }
    let is_sync = |it: &Record| match it {
        Record::Condition(condition) => {
            matches!(**condition, crate::image::Condition::Synced { .. })
        }
        _ => false,
    };
    if !Feature::DurableCoordinators.exists_at(level) && records.iter().any(is_sync) {
        return Err(SYNCS_UNSUPPORTED_ERROR);
    }
    let is_pin = |it: &Record| match it {
        Record::Node {
            value: Some(node), ..
        } => node.seat == crate::node::Seat::Pinned,
        _ => false,
    };
    if !Feature::SpreadVotes.exists_at(level) && records.iter().any(is_pin) {
        return Err(PINS_UNSUPPORTED_ERROR);
    }
    let is_outsider = |it: &Record| matches!(it, Record::OutsiderElection { .. });
    if !Feature::OutsiderElections.exists_at(level) && records.iter().any(is_outsider) {
        return Err(OUTSIDER_ELECTIONS_UNSUPPORTED_ERROR);
    }
    Ok(())
}

/// The resource to which a dynamic config applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum Resource {
    /// A topic, by id, so that a later topic with the same name does not inherit the configs.
    Topic([u8; 16]),
    /// One broker.
    Broker(i32),
    /// All brokers.
    Cluster,
    /// A consumer group or a share group, by name. The group need not exist. Added in format
    /// version 2.
    Group(String),
    /// A client metrics subscription, by name. A subscription consists only of its configs. Added
    /// in format version 6.
    ClientMetrics(String),
}

/// A broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// The broker.
    pub broker: i32,
    /// The broker epoch: the number of this registration, never used twice.
    pub epoch: i64,
    /// The UUID of the process that registered. It changes with every restart.
    pub incarnation: [u8; 16],
    /// The first image version that contains this registration. The broker has caught up once it
    /// has applied that version.
    pub registered_at: u64,
    /// The broker's advertised addresses, one for each listener.
    pub endpoints: Vec<EndpointRecord>,
    /// `broker.rack`: replicas of a partition are spread over racks.
    pub rack: Option<String>,
    /// Data directories that are online.
    pub directories: Vec<[u8; 16]>,
    /// The lowest level of `ottla.version` ([`FEATURE`]) that the broker supports.
    pub feature_min: u16,
    /// The highest feature level that the broker supports.
    pub feature_max: u16,
    /// A fenced broker leads nothing, is in no ISR, and is not shown to clients.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
}

/// A broker's address for one listener.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct EndpointRecord {
    /// The listener's name.
    pub listener: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The security protocol, as its numeric id in Kafka's protocol.
    pub security_protocol: i16,
}

/// A change to a broker's registration. A field that is `None` keeps its old value.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BrokerChange {
    /// The broker.
    pub broker: i32,
    /// The epoch of the registration to change.
    pub epoch: i64,
    /// Whether the broker is fenced.
    pub fenced: Option<bool>,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: Option<bool>,
    /// Data directories that are online.
    pub directories: Option<Vec<[u8; 16]>>,
}

/// The state of a partition. Separate records store the epochs of the last unclean election
/// (`Record::UncleanElection`) and of the last outsider election (`Record::OutsiderElection`), and
/// whether the leader is asked to hand over its leadership (`Record::Handover`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PartitionState {
    /// The broker ids of the replicas. The first one is the preferred leader.
    pub replicas: Vec<i32>,
    /// The directory of each replica; empty when none is assigned yet.
    pub directories: Vec<[u8; 16]>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The replicas that are out of sync but still eligible to lead.
    pub elr: Vec<i32>,
    /// Former ISR or ELR members that may have lost records. Below format version 7, this list
    /// holds only the last leader. After an import, a restore or a quorum recovery, it instead
    /// lists the surviving replicas until a leader is elected.
    pub last_known_elr: Vec<i32>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Replicas that a reassignment removes once those in `adding` are in sync.
    pub removing: Vec<i32>,
    /// The leader's broker id; -1 if there is none.
    pub leader: i32,
    /// The leader epoch. It never decreases. It increases whenever the leader changes or a replica
    /// is removed, and may also increase at other times (invariant M2).
    pub leader_epoch: i32,
    /// Rises by one with each `PartitionChange` (invariant M2).
    pub partition_epoch: i32,
    /// Whether the partition is recovering from an event that may have lost records, such as an
    /// unclean election or a restore.
    pub recovering: bool,
}

/// A change to a partition. A field that is `None` keeps its old value.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PartitionChange {
    /// The topic.
    pub topic: [u8; 16],
    /// The partition's index.
    pub partition: i32,
    /// The new replicas, with the preferred leader first.
    pub replicas: Option<Vec<i32>>,
    /// The new data directory of each replica, in the order of the replicas.
    pub directories: Option<Vec<[u8; 16]>>,
    /// The new in-sync replicas.
    pub isr: Option<Vec<i32>>,
    /// The new eligible leader replicas.
    pub elr: Option<Vec<i32>>,
    /// The new list of former ISR or ELR members that may have lost records.
    pub last_known_elr: Option<Vec<i32>>,
    /// The new list of replicas that a reassignment is adding.
    pub adding: Option<Vec<i32>>,
    /// The new list of replicas that a reassignment is removing.
    pub removing: Option<Vec<i32>>,
    /// The new leader; -1 if nobody leads any more.
    pub leader: Option<i32>,
    /// The leader epoch after the change.
    pub leader_epoch: i32,
    /// The partition epoch after the change, which must be one higher than before.
    pub partition_epoch: i32,
    /// Whether the partition is recovering from an event that may have lost records, such as an
    /// unclean election or a restore.
    pub recovering: Option<bool>,
}

/// One entry of the quorum's log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Entry {
    /// The version of the image on which the controller based the records.
    pub decided_on: u64,
    /// The records, in the order they take effect.
    pub records: Vec<Record>,
}

/// Why an entry or a snapshot could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The format version is unknown: a newer version of ottla wrote it.
    #[error(
        "metadata of format version {found} was written by a newer ottla, and this release reads only versions up to \
         {supported}: upgrade me by installing that release"
    )]
    Newer {
        /// The version found.
        found: u16,
        /// The highest version that this build reads.
        supported: u16,
    },
    /// The bytes are damaged.
    #[error("metadata is corrupt: {reason}")]
    Corrupt {
        /// The check that failed.
        reason: &'static str,
    },
}

/// Why records could not be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A length does not fit into 32 bits.
    #[error("the metadata are too large to encode")]
    TooLarge,
    /// A record does not exist in the requested format version. This is a bug: the code that
    /// created the record should have checked the feature level.
    #[error("metadata of this format version have no {0}")]
    Unknown(&'static str),
}

impl Entry {
    /// Encodes the entry for the quorum's log, in the format version of the feature level `level`.
    ///
    /// # Errors
    /// Fails if the entry is too large, or contains a record that the format version cannot
    /// represent.
    pub fn encode(self, level: u16) -> Result<Vec<u8>, EncodeError> {
        check_format_supports_records(&self.records, level)?;
        let payload = if level < 2 {
            rkyv::to_bytes::<rancor::Error>(&v1::Entry::try_from(self)?)
        } else {
            rkyv::to_bytes::<rancor::Error>(&self)
        };
        encode_frame(MAGIC, level, &payload.map_err(|_| EncodeError::TooLarge)?)
    }

    /// Decodes the output of [`Entry::encode`].
    ///
    /// # Errors
    /// Fails if the bytes are corrupt, or have a format version that is too new for this release.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (version, payload) = decode_frame(MAGIC, bytes)?;
        let entry = match version {
            1 => rkyv::from_bytes::<v1::Entry, rancor::Error>(payload).map(Self::from),
            _ => rkyv::from_bytes::<Self, rancor::Error>(payload),
        };
        entry.map_err(|_| DecodeError::Corrupt { reason: "archive" })
    }
}

/// Prepends the header to `payload`: the magic, the format version, two zero bytes, the checksum
/// and the payload's length.
///
/// The format version equals the feature level `level`. A new cluster, whose level is still 0,
/// writes version 1, which every release can read.
pub(crate) fn encode_frame(
    magic: [u8; 4],
    level: u16,
    payload: &[u8],
) -> Result<Vec<u8>, EncodeError> {
    let length = u32::try_from(payload.len()).map_err(|_| EncodeError::TooLarge)?;
    let mut bytes = Vec::with_capacity(HEADER_SIZE + payload.len());
    bytes.extend_from_slice(&magic);
    bytes.extend_from_slice(&level.max(1).to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    let checksum = checksum(level, &bytes, payload);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(payload);
    Ok(bytes)
}

/// Computes the CRC-32 of the payload. From format version 3 on, the CRC also covers `head`, which
/// holds the magic and the version. A damaged version number could otherwise go unnoticed, because
/// the same payload can be valid in several versions.
fn checksum(version: u16, head: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    if version >= 3 {
        hasher.update(head);
    }
    hasher.update(payload);
    hasher.finalize()
}

/// Validates a frame's header and checksum, and returns its format version and payload.
pub(crate) fn decode_frame(magic: [u8; 4], bytes: &[u8]) -> Result<(u16, &[u8]), DecodeError> {
    const fn corruption_error(reason: &'static str) -> DecodeError {
        DecodeError::Corrupt { reason }
    }
    let (head, payload) = bytes
        .split_at_checked(HEADER_SIZE)
        .ok_or_else(|| corruption_error("shorter than its frame"))?;
    let Some((&found_magic, rest)) = head.split_first_chunk::<4>() else {
        return Err(corruption_error("magic"));
    };
    let Some((&version, rest)) = rest.split_first_chunk::<2>() else {
        return Err(corruption_error("version"));
    };
    let Some((&reserved, rest)) = rest.split_first_chunk::<2>() else {
        return Err(corruption_error("reserved bytes"));
    };
    let Some((&checksum, rest)) = rest.split_first_chunk::<4>() else {
        return Err(corruption_error("checksum"));
    };
    let Some((&length, _)) = rest.split_first_chunk::<4>() else {
        return Err(corruption_error("length"));
    };
    if found_magic != magic {
        return Err(corruption_error("magic"));
    }
    let found = u16::from_le_bytes(version);
    if found > FEATURE_MAX {
        return Err(DecodeError::Newer {
            found,
            supported: FEATURE_MAX,
        });
    }
    if found == 0 || reserved != [0; 2] {
        return Err(corruption_error("version"));
    }
    if usize::try_from(u32::from_le_bytes(length)) != Ok(payload.len()) {
        return Err(corruption_error("length"));
    }
    let covered = head.get(..8).unwrap_or_default();
    if u32::from_le_bytes(checksum) != self::checksum(found, covered, payload) {
        return Err(corruption_error("checksum"));
    }
    Ok((found, payload))
}

#[cfg(test)]
mod tests;
