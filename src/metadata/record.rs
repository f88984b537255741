//! The facts of the metadata and the entries that carry them through the quorum's log. Pure.
//!
//! - A fact says what is, never what to do: a node of another version replays it identically.
//! - An entry is a frame of 16 bytes (magic, format version, checksum, length) and an rkyv archive of
//!   {image version decided on, facts}. The types here are those of the newest format version, `v1` has those of the
//!   first. Types of a version that was released never change. docs/formats/metadata.md draws the bytes.
//! - The version written is the feature level that the cluster has agreed on: the oldest build in it reads that.
//! - Any bytes decode to an entry or to an error, never to a panic (W1 in spirit: a disk is hostile).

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

/// For "ottla metadata".
const MAGIC: [u8; 4] = *b"OTME";
const FRAME_SIZE: usize = 16;

/// The feature whose level says which format versions may be written.
pub const FEATURE: &str = "ottla.version";
/// The lowest level of [`FEATURE`] that this build works with.
pub const FEATURE_MIN: u16 = 1;
/// The highest: the format versions of entries and snapshots are levels of this feature.
pub const FEATURE_MAX: u16 = Feature::ALL[Feature::ALL.len() - 1].level();

// The levels under their earlier names, which are public. A new feature needs no constant.
pub const GROUP_CONFIGS_SINCE: u16 = Feature::GroupConfigs.level();
pub const LARGE_ENTRIES_SINCE: u16 = Feature::LargeEntries.level();
pub const REASSIGNMENTS_SINCE: u16 = Feature::Reassignments.level();
pub const SECURITY_SINCE: u16 = Feature::Security.level();
pub const TRANSACTIONS_SINCE: u16 = Feature::Transactions.level();
pub const CLIENT_METRICS_SINCE: u16 = Feature::ClientMetrics.level();
pub const REPAIR_SINCE: u16 = Feature::Repair.level();
pub const KEPT_TOPICS_SINCE: u16 = Feature::KeptTopics.level();
pub const NODES_SINCE: u16 = Feature::Nodes.level();
pub const DIRECTORY_STATES_SINCE: u16 = Feature::DirectoryStates.level();
pub const MIRRORS_SINCE: u16 = Feature::Mirrors.level();
pub const REMOTE_SINCE: u16 = Feature::Remote.level();
pub const SHARE_GROUPS_SINCE: u16 = Feature::ShareGroups.level();
pub const FINDINGS_SINCE: u16 = Feature::Findings.level();
pub const CHECKUPS_SINCE: u16 = Feature::Checkups.level();
pub const STAMPS_SINCE: u16 = Feature::Stamps.level();
pub const FAILOVER_SINCE: u16 = Feature::Failover.level();
pub const SHARE_RETRIES_SINCE: u16 = Feature::ShareRetries.level();
pub const SCHEMAS_SINCE: u16 = Feature::Schemas.level();
pub const HANDOVERS_SINCE: u16 = Feature::Handovers.level();

/// One fact. Fields are plain numbers and texts: the image gives them their types and checks them.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Record {
    /// The cluster works with this level of a feature.
    FeatureLevel {
        /// Its name.
        name: String,
        /// The level.
        level: u16,
    },
    /// A broker has registered.
    BrokerRegistration(BrokerRegistration),
    /// Something about a registration is different now.
    BrokerChange(BrokerChange),
    /// A registration is gone.
    BrokerRemoval {
        /// The broker.
        broker: i32,
        /// The registration that is gone.
        epoch: i64,
    },
    /// A topic exists.
    Topic {
        /// Its id.
        id: [u8; 16],
        /// Its name.
        name: String,
    },
    /// A partition exists.
    Partition {
        /// The topic.
        topic: [u8; 16],
        /// From 0, without gaps.
        partition: i32,
        /// Everything about it.
        state: PartitionState,
    },
    /// Some fields of a partition are different now.
    PartitionChange(PartitionChange),
    /// A topic, its partitions and its configs are gone.
    TopicRemoval {
        /// The topic.
        id: [u8; 16],
    },
    /// A config of a resource has this value, or none.
    Config {
        /// What it configures.
        resource: Resource,
        /// The key.
        key: String,
        /// The value in canonical text; `None` removes the override.
        value: Option<String>,
    },
    /// Producer ids below this one were given out.
    ProducerIds {
        /// The broker that got the block.
        broker: i32,
        /// Its registration.
        broker_epoch: i64,
        /// The first id that was not given out.
        next: i64,
    },
    /// A user has this credential for a mechanism, or none. Since version 4, as those below.
    Credential {
        user: String,
        hash: ScramHash,
        credential: Option<Credential>,
    },
    /// This user is the first administrator, or nobody is.
    Administrator { user: Option<String> },
    /// An ACL exists, or does not.
    Acl { acl: Acl, is_present: bool },
    /// An entity has this quota, or none.
    Quota {
        entity: QuotaEntity,
        key: QuotaKey,
        value: Option<QuotaValue>,
    },
    /// An operator or the topic's setting chose an unclean election of this partition. Since version 7.
    UncleanElection {
        /// The topic.
        topic: [u8; 16],
        /// The partition's index.
        partition: i32,
        /// The leader epoch that the election began.
        leader_epoch: i32,
    },
    /// A topic is deleted, and is kept with its partitions and configs. Since version 8, as those below.
    TopicDeletion {
        /// The topic.
        id: [u8; 16],
        /// Its name at the deletion.
        name: String,
        /// Milliseconds since 1970.
        deleted_at: i64,
        /// When the controller purges it, in milliseconds since 1970.
        kept_until: i64,
        /// A registration with a lower epoch is of a process that was running at the deletion.
        next_broker_epoch: i64,
        /// Only a producer with a lower id can have written to the topic.
        next_producer_id: i64,
    },
    /// A kept topic exists again.
    TopicRestoration {
        /// The topic.
        id: [u8; 16],
        /// Its name from now on.
        name: String,
    },
    /// A kept topic, its partitions and its configs are gone.
    TopicPurge {
        /// The topic.
        id: [u8; 16],
        /// When, in milliseconds since 1970. `None` forgets the deletion too, and leaves a restored topic as it is.
        purged_at: Option<i64>,
    },
    /// A producer's transaction has ended after a topic in it was deleted.
    DeferredMarker {
        /// The topic.
        topic: [u8; 16],
        /// The producer.
        producer_id: i64,
        /// The marker that the topic's logs lack; `None` once it is written.
        marker: Option<DeferredMarker>,
    },
    /// A node has these roles and this seat. Since version 9.
    Node {
        /// The node.
        node: i32,
        /// `None` removes the record.
        value: Option<NodeRecord>,
    },
    /// These directories of a broker, and no others, take no new replicas. Since version 9.
    DirectoryStates {
        /// The broker.
        broker: i32,
        /// The directories whose disks have no room.
        full: Vec<[u8; 16]>,
        /// The directories that `cordoned.log.dirs` names.
        cordoned: Vec<[u8; 16]>,
    },
    /// A mirror is like this. Since version 10.
    Mirror {
        /// Its name.
        name: String,
        /// `None` removes it.
        value: Option<Box<Mirror>>,
    },
    /// A topic is mirrored, or was promoted. The record stays while the topic is kept. Since version 10.
    MirroredTopic {
        /// The topic.
        topic: [u8; 16],
        /// Its state.
        value: Box<MirroredTopic>,
    },
    /// The cluster's part of the object store.
    RemoteStore(Box<RemoteStore>),
    /// What the store holds of a tiered partition. It goes when the topic is purged or stops being tiered.
    RemoteLog {
        topic: [u8; 16],
        partition: i32,
        value: Box<RemoteLog>,
    },
    /// A complete backup. `None` means that it has expired.
    Backup {
        moment_ms: i64,
        value: Option<Box<BackupRef>>,
    },
    /// The controller has found something out. Since version 14.
    Condition(Box<crate::image::Condition>),
    /// How far the cluster has written to its object store. Since version 15.
    StoreHistory(Box<StoreHistory>),
    /// What a mirror remembers about its source. It is removed with the mirror. Since version 16.
    MirrorHistory {
        name: String,
        value: Box<MirrorHistory>,
    },
    /// A partition's leader is asked to hand it over, or no longer is. A change of the leader ends that too. Since version 19.
    Handover {
        topic: [u8; 16],
        partition: i32,
        is_asked: bool,
    },
    /// A mirror's kind, and what it has seen of its source. It is removed with the mirror. Since version 20.
    MirrorStanding { name: String, value: Box<Standing> },
    /// This cluster as the source of mirrors. Since version 20.
    Site(Box<Site>),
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
    /// Committed, or aborted.
    pub is_commit: bool,
    /// The version of the transaction protocol: 1 or 2.
    pub transaction_version: i8,
}

impl Record {
    const fn is_subscription(&self) -> bool {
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

    const fn is_about_kept_topic(&self) -> bool {
        matches!(
            self,
            Self::TopicDeletion { .. }
                | Self::TopicRestoration { .. }
                | Self::TopicPurge { .. }
                | Self::DeferredMarker { .. }
        )
    }

    const fn is_security(&self) -> bool {
        matches!(
            self,
            Self::Credential { .. }
                | Self::Administrator { .. }
                | Self::Acl { .. }
                | Self::Quota { .. }
        )
    }
}

/// What versions without [`Feature::Security`] can't hold.
const NO_SECURITY: EncodeError = EncodeError::Unknown("users, ACLs or quotas");
/// What versions without [`Feature::ClientMetrics`] can't hold.
const NO_SUBSCRIPTIONS: EncodeError = EncodeError::Unknown("subscriptions to clients' metrics");
/// Versions without [`Feature::Repair`] cannot hold this record.
const NO_UNCLEAN_ELECTIONS: EncodeError = EncodeError::Unknown("records of unclean elections");
/// Versions without [`Feature::KeptTopics`] cannot hold these records.
const NO_KEPT_TOPICS: EncodeError = EncodeError::Unknown("kept topics");
/// Versions without [`Feature::Nodes`] cannot hold this record.
const NO_NODES: EncodeError = EncodeError::Unknown("records of nodes");
/// Versions without [`Feature::DirectoryStates`] cannot hold this record.
const NO_DIRECTORY_STATES: EncodeError = EncodeError::Unknown("full or cordoned directories");
/// Versions without [`Feature::Mirrors`] cannot hold these records.
const NO_MIRRORS: EncodeError = EncodeError::Unknown("mirrors");
const NO_CONDITIONS: EncodeError = EncodeError::Unknown("conditions of nodes");
const NO_HISTORIES: EncodeError = EncodeError::Unknown("histories of mirrors");
const NO_HANDOVERS: EncodeError = EncodeError::Unknown("handovers");
const NO_STANDBYS: EncodeError = EncodeError::Unknown("standbys");
const NO_STAMPS: EncodeError = EncodeError::Unknown("stamps of the object store");
const NO_REMOTE: EncodeError = EncodeError::Unknown("tiered storage or backups");

/// Refuses facts that readers of a level's format version do not know. Versions 4 and 6 to 10 only appended variants, so the others have the
/// same bytes from version 2 on.
pub(super) fn check_level(records: &[Record], level: u16) -> Result<(), EncodeError> {
    if !Feature::Security.exists_at(level) && records.iter().any(Record::is_security) {
        return Err(NO_SECURITY);
    }
    if !Feature::ClientMetrics.exists_at(level) && records.iter().any(Record::is_subscription) {
        return Err(NO_SUBSCRIPTIONS);
    }
    if !Feature::Repair.exists_at(level) && records.iter().any(Record::is_unclean_election) {
        return Err(NO_UNCLEAN_ELECTIONS);
    }
    if !Feature::KeptTopics.exists_at(level) && records.iter().any(Record::is_about_kept_topic) {
        return Err(NO_KEPT_TOPICS);
    }
    if !Feature::Nodes.exists_at(level)
        && records.iter().any(|it| matches!(it, Record::Node { .. }))
    {
        return Err(NO_NODES);
    }
    let has_states = |it: &Record| matches!(it, Record::DirectoryStates { .. });
    if !Feature::DirectoryStates.exists_at(level) && records.iter().any(has_states) {
        return Err(NO_DIRECTORY_STATES);
    }
    let is_mirror =
        |it: &Record| matches!(it, Record::Mirror { .. } | Record::MirroredTopic { .. });
    if !Feature::Mirrors.exists_at(level) && records.iter().any(is_mirror) {
        return Err(NO_MIRRORS);
    }
    let is_remote = |it: &Record| {
        matches!(
            it,
            Record::RemoteStore(_) | Record::RemoteLog { .. } | Record::Backup { .. }
        )
    };
    if !Feature::Remote.exists_at(level) && records.iter().any(is_remote) {
        return Err(NO_REMOTE);
    }
    if !Feature::Checkups.exists_at(level)
        && records.iter().any(|it| matches!(it, Record::Condition(_)))
    {
        return Err(NO_CONDITIONS);
    }
    if !Feature::Stamps.exists_at(level)
        && records
            .iter()
            .any(|it| matches!(it, Record::StoreHistory(_)))
    {
        return Err(NO_STAMPS);
    }
    if !Feature::Failover.exists_at(level)
        && records
            .iter()
            .any(|it| matches!(it, Record::MirrorHistory { .. }))
    {
        return Err(NO_HISTORIES);
    }
    let is_handover = |it: &Record| matches!(it, Record::Handover { .. });
    if !Feature::Handovers.exists_at(level) && records.iter().any(is_handover) {
        return Err(NO_HANDOVERS);
    }
    let is_about_standbys =
        |it: &Record| matches!(it, Record::MirrorStanding { .. } | Record::Site(_));
    if !Feature::Standby.exists_at(level) && records.iter().any(is_about_standbys) {
        return Err(NO_STANDBYS);
    }
    Ok(())
}

/// What a config belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub enum Resource {
    /// A topic, by id: configs end with their topic, whatever is called like it later.
    Topic([u8; 16]),
    /// One broker.
    Broker(i32),
    /// All brokers.
    Cluster,
    /// A consumer group, by name: it need not exist. Since version 2.
    Group(String),
    /// A subscription to clients' metrics, by name: it is its configs. Since version 6.
    ClientMetrics(String),
}

/// A broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// The broker.
    pub broker: i32,
    /// The broker epoch: the number of this registration, never used twice.
    pub epoch: i64,
    /// The UUID of the process that registered: a restarted broker has another one.
    pub incarnation: [u8; 16],
    /// The version of the image that has this registration, to know when the broker caught up.
    pub registered_at: u64,
    /// Where clients and other brokers reach it, an address for each listener.
    pub endpoints: Vec<EndpointRecord>,
    /// `broker.rack`: replicas of a partition are spread over racks.
    pub rack: Option<String>,
    /// Data directories that are online.
    pub directories: Vec<[u8; 16]>,
    /// The lowest level of [`FEATURE`] it works with.
    pub feature_min: u16,
    /// The highest.
    pub feature_max: u16,
    /// A fenced broker leads nothing, is in no ISR, and is not shown to clients.
    pub fenced: bool,
    /// Whether it is shutting down.
    pub in_controlled_shutdown: bool,
}

/// One address.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct EndpointRecord {
    /// The listener's name.
    pub listener: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Kafka's number of the security protocol.
    pub security_protocol: i16,
}

/// Changed fields of a registration; `None` is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BrokerChange {
    /// The broker.
    pub broker: i32,
    /// The registration that this is about.
    pub epoch: i64,
    /// See [`BrokerRegistration`].
    pub fenced: Option<bool>,
    /// Whether it is shutting down.
    pub in_controlled_shutdown: Option<bool>,
    /// Data directories that are online.
    pub directories: Option<Vec<[u8; 16]>>,
}

/// Everything about a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PartitionState {
    /// Broker ids; the first one leads when it can.
    pub replicas: Vec<i32>,
    /// The directory of each replica; empty when none is assigned yet.
    pub directories: Vec<[u8; 16]>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// Eligible to lead although out of sync.
    pub elr: Vec<i32>,
    /// Replicas that left the last ISR or ELR uncleanly. Below version 7, only the last leader.
    pub last_known_elr: Vec<i32>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<i32>,
    /// Replicas that a reassignment removes once those in `adding` are in sync.
    pub removing: Vec<i32>,
    /// The leader's broker id; -1 if there is none.
    pub leader: i32,
    /// Rises with each change of the leader, and when a replica is removed (M2).
    pub leader_epoch: i32,
    /// Rises by one with each change of the partition (M2).
    pub partition_epoch: i32,
    /// Whether the leader may lack records after an unclean election.
    pub recovering: bool,
}

/// Changed fields of a partition; `None` is unchanged. Epochs are the values after the change.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PartitionChange {
    /// The topic.
    pub topic: [u8; 16],
    /// From 0, without gaps.
    pub partition: i32,
    /// See [`PartitionState`].
    pub replicas: Option<Vec<i32>>,
    /// See [`PartitionState`].
    pub directories: Option<Vec<[u8; 16]>>,
    /// See [`PartitionState`].
    pub isr: Option<Vec<i32>>,
    /// See [`PartitionState`].
    pub elr: Option<Vec<i32>>,
    /// See [`PartitionState`].
    pub last_known_elr: Option<Vec<i32>>,
    /// See [`PartitionState`].
    pub adding: Option<Vec<i32>>,
    /// See [`PartitionState`].
    pub removing: Option<Vec<i32>>,
    /// The new leader; -1 if nobody leads any more.
    pub leader: Option<i32>,
    /// After the change.
    pub leader_epoch: i32,
    /// After the change: one more than before.
    pub partition_epoch: i32,
    /// See [`PartitionState`].
    pub recovering: Option<bool>,
}

/// One entry of the quorum's log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Entry {
    /// The version of the image that the facts were decided on.
    pub decided_on: u64,
    /// The facts, in the order they take effect.
    pub records: Vec<Record>,
}

/// Why bytes of our own metadata could not be read.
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
    /// The bytes are not what was written.
    #[error("metadata is corrupt: {reason}")]
    Corrupt {
        /// What doesn't fit.
        reason: &'static str,
    },
}

/// Why facts could not be made into bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A length is beyond 32 bits.
    #[error("the metadata are too large to encode")]
    TooLarge,
    /// The format version to write has no form for a fact: whoever decided it did not look at the feature level.
    #[error("metadata of this format version have no {0}")]
    Unknown(&'static str),
}

impl Entry {
    /// The bytes for the quorum's log, in the format version that belongs to a feature level.
    ///
    /// # Errors
    /// The entry is beyond any legal size, or says what that version has no form for.
    pub fn encode(self, level: u16) -> Result<Vec<u8>, EncodeError> {
        check_level(&self.records, level)?;
        let payload = if level < 2 {
            rkyv::to_bytes::<rancor::Error>(&v1::Entry::try_from(self)?)
        } else {
            rkyv::to_bytes::<rancor::Error>(&self)
        };
        frame(MAGIC, level, &payload.map_err(|_| EncodeError::TooLarge)?)
    }

    /// Reads what [`Entry::encode`] wrote.
    ///
    /// # Errors
    /// A newer version wrote the bytes, or they are corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (version, payload) = unframe(MAGIC, bytes)?;
        let entry = match version {
            1 => rkyv::from_bytes::<v1::Entry, rancor::Error>(payload).map(Self::from),
            _ => rkyv::from_bytes::<Self, rancor::Error>(payload),
        };
        entry.map_err(|_| DecodeError::Corrupt { reason: "archive" })
    }
}

/// Magic, format version, two zero bytes, checksum and length of the payload, then the payload.
///
/// Level 0 is that of a cluster that has agreed on nothing yet, and the oldest version is what everybody reads.
pub(crate) fn frame(magic: [u8; 4], level: u16, payload: &[u8]) -> Result<Vec<u8>, EncodeError> {
    let length = u32::try_from(payload.len()).map_err(|_| EncodeError::TooLarge)?;
    let mut bytes = Vec::with_capacity(FRAME_SIZE + payload.len());
    bytes.extend_from_slice(&magic);
    bytes.extend_from_slice(&level.max(1).to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    let checksum = checksum(level, &bytes, payload);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(payload);
    Ok(bytes)
}

/// From version 3 on it covers the magic and the version: one version's payload may read as another's.
fn checksum(version: u16, head: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    if version >= 3 {
        hasher.update(head);
    }
    hasher.update(payload);
    hasher.finalize()
}

/// The format version and the payload of a frame whose every byte is accounted for.
pub(crate) fn unframe(magic: [u8; 4], bytes: &[u8]) -> Result<(u16, &[u8]), DecodeError> {
    const fn corrupt(reason: &'static str) -> DecodeError {
        DecodeError::Corrupt { reason }
    }
    let (head, payload) = bytes
        .split_at_checked(FRAME_SIZE)
        .ok_or_else(|| corrupt("shorter than its frame"))?;
    let Some((&found_magic, rest)) = head.split_first_chunk::<4>() else {
        return Err(corrupt("magic"));
    };
    let Some((&version, rest)) = rest.split_first_chunk::<2>() else {
        return Err(corrupt("version"));
    };
    let Some((&reserved, rest)) = rest.split_first_chunk::<2>() else {
        return Err(corrupt("reserved bytes"));
    };
    let Some((&checksum, rest)) = rest.split_first_chunk::<4>() else {
        return Err(corrupt("checksum"));
    };
    let Some((&length, _)) = rest.split_first_chunk::<4>() else {
        return Err(corrupt("length"));
    };
    if found_magic != magic {
        return Err(corrupt("magic"));
    }
    let found = u16::from_le_bytes(version);
    if found > FEATURE_MAX {
        return Err(DecodeError::Newer {
            found,
            supported: FEATURE_MAX,
        });
    }
    if found == 0 || reserved != [0; 2] {
        return Err(corrupt("version"));
    }
    if usize::try_from(u32::from_le_bytes(length)) != Ok(payload.len()) {
        return Err(corrupt("length"));
    }
    let covered = head.get(..8).unwrap_or_default();
    if u32::from_le_bytes(checksum) != self::checksum(found, covered, payload) {
        return Err(corrupt("checksum"));
    }
    Ok((found, payload))
}

#[cfg(test)]
mod tests;
