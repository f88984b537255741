//! The metadata of tiered storage and backups (decisions 0039 and 0040). Pure: it uses no I/O and
//! no clock.
//!
//! The metadata holds one object reference for each tiered partition and each backup. Lists that
//! grow with the data are in the object store.

use rkyv::{Archive, Deserialize, Serialize, rancor};

/// The topic setting that switches tiered storage on.
pub const TIERING: &str = "remote.storage.enable";

/// The topic setting that keeps a topic's records out of the backups.
pub const BACKUP_EXCLUDE: &str = "backup.exclude";

/// A quorum recovery or a restore from a backup raises `RemoteStore::generation` by at least this
/// much. The new generation then exceeds every generation that the old cluster used.
pub const GENERATION_MARGIN: u64 = 1 << 32;

/// Identifies an object within one directory of the object store, and holds the object's expected
/// size and checksum.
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
pub struct ObjectRef {
    /// A log offset, or a backup's timestamp if the object describes a backup. Listings of objects
    /// are ordered by this number.
    pub number: i64,
    /// The value of `RemoteStore::generation` when the broker started to build this object. That
    /// counter increases with each sweep that deletes unneeded objects from the store.
    pub generation: u64,
    /// A random number, which is new for each attempt to upload.
    pub nonce: u64,
    pub size: u64,
    pub checksum: u32,
}

/// A range of records in the object store that retention deletes as a unit.
#[derive(
    Clone,
    Copy,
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
pub struct Extent {
    pub end: i64,
    pub bytes: u64,
    /// The time from which retention measures the age of these records.
    pub newest_ms: i64,
}

/// The part of a partition that is in the object store, which covers the offsets `start..end`.
#[derive(
    Clone,
    Copy,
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
pub struct RemoteLog {
    pub start: i64,
    pub end: i64,
    /// The leader epoch of the last record, or -1 if the log is empty.
    pub last_epoch: i32,
    /// The leader epoch in which `manifest` was stored in the metadata.
    pub leader_epoch: i32,
    /// The manifest: an object that lists the log's data objects (chunks). It is `None` if, and
    /// only if, `start` equals `end`.
    pub manifest: Option<ObjectRef>,
    /// An id that changes when one of the log's data objects (chunks) is replaced, but not when a
    /// chunk is appended. While the id stays the same, a given offset is always in the same chunk.
    pub lineage: u64,
    pub bytes: u64,
    /// In a cluster that was restored from a backup: the part of `bytes` that is still under the
    /// original cluster's store prefix.
    pub inherited_bytes: u64,
    pub max_timestamp: i64,
    /// The time from which retention measures the age of the log's newest data: the highest
    /// [`Extent::newest_ms`] among its chunks.
    pub newest_ms: i64,
    /// The end offset, size and age of the log's oldest data object. Retention can thus check for
    /// expiry without a request to the store.
    pub oldest: Extent,
}

impl RemoteLog {
    /// An empty log that starts and ends at `offset`.
    pub fn empty_at(offset: i64) -> Self {
        Self {
            start: offset,
            end: offset,
            last_epoch: -1,
            max_timestamp: -1,
            ..Self::default()
        }
    }

    /// Returns the log without the records below `start`. If any records remain, `bytes` and
    /// `inherited_bytes` are not reduced, so they are overestimates until the manifest is reread.
    #[must_use]
    pub fn starting_at(self, start: i64) -> Self {
        let start = start.max(self.start);
        if start < self.end {
            Self { start, ..self }
        } else {
            Self {
                leader_epoch: self.leader_epoch,
                ..Self::empty_at(start)
            }
        }
    }
}

/// The state of this cluster's directory in the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RemoteStore {
    /// The random name of the cluster's directory below `remote.storage.url`. `None` while the
    /// cluster has no directory, for example right after a restore from a backup.
    pub id: Option<String>,
    /// A counter that increases with each sweep (a deletion of unneeded objects). Every object is
    /// tagged with the generation in which its upload began.
    pub generation: u64,
    /// The lowest `generation` that an object may have when a new reference to it is recorded. The
    /// controller refuses new references to older objects (invariant T3). So an older object that
    /// is unreferenced stays unreferenced, and can safely be deleted.
    pub fence: u64,
    pub swept_at_ms: i64,
    /// Whether the automatic deletion of unreferenced objects (the sweep) is suspended. It is
    /// suspended when the metadata may have lost references to objects that are still needed. An
    /// operator must end the suspension explicitly.
    pub is_held: bool,
    pub origin: Option<Origin>,
}

/// A token that reveals whether a clone of the cluster, such as one started from disk snapshots,
/// writes to the same object store (decision 0046). The cluster records each stamp in its metadata
/// before it writes the stamp to the store, so an unknown stamp there is a clone's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Stamp {
    pub number: u64,
    pub nonce: u64,
}

/// The state used to detect that a clone of this cluster has written to this cluster's directory in
/// the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StoreHistory {
    /// The cluster's latest `Stamp`, a token that it also writes to the object store in order to
    /// detect clones of itself. After an upgrade, or after a recovery of the quorum, this is `None`
    /// until the cluster writes a new stamp.
    pub stamp: Option<Stamp>,
    /// The partitions that refuse writes, because a clone of this cluster has uploaded records for
    /// them that this cluster lacks. Each entry is a topic id and a partition index, and the list
    /// is sorted.
    pub overtaken: Vec<([u8; 16], i32)>,
}

/// A topic to restore from a backup. The restored topic gets a new id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TopicRestore {
    pub backup_ms: i64,
    /// The topic's id in the backup.
    pub source_id: [u8; 16],
    pub name: String,
    pub partition_count: i32,
    pub replication_factor: i16,
    /// The highest leader epoch among the partitions in the backup.
    pub leader_epoch: i32,
    pub settings: Vec<(String, String)>,
}

/// The object store prefix that holds the backup from which this cluster was restored. This cluster
/// never writes to that prefix.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Origin {
    pub url: String,
    /// The first generation of objects that this cluster has uploaded itself. Objects of earlier
    /// generations come from the backup, and are stored under `url`.
    pub first_own_generation: u64,
}

/// A reference to a finished backup. `object.number` is the time that the backup captures, in
/// milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BackupRef {
    pub object: ObjectRef,
    pub bytes: u64,
    pub lacks_secrets: bool,
}

/// A change that a leader requests for its partition's remote log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum LogChange {
    /// Deletes the records below this offset, both on the brokers' disks and in the object store.
    StartAt(i64),
    /// Replaces the remote log with `log`, if the current manifest is still `base`. `generation` is
    /// the value that `RemoteStore::generation` had when the upload of the new objects began.
    Replace {
        base: Option<ObjectRef>,
        generation: u64,
        log: Box<RemoteLog>,
    },
}

/// A change to the object store's metadata, which a broker sends to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum RemoteChange {
    /// Sets the name of the cluster's directory in the object store to `id`, unless the directory
    /// already has a name. In that case nothing changes, but the broker can still use the round
    /// trip to confirm that its metadata is current.
    Claim { id: String, now_ms: i64 },
    /// Makes the cluster forget its directory in the object store, after `remote.storage.url` has
    /// changed. The value is the directory's name. The change fails if the directory is still in
    /// use.
    Disown(String),
    Log {
        topic: [u8; 16],
        partition: i32,
        leader_epoch: i32,
        change: LogChange,
    },
    /// Records a backup. `basis` is the timestamp of the previous backup, on which the new one
    /// builds.
    AddBackup {
        backup: BackupRef,
        basis: Option<i64>,
    },
    /// Removes the backup with this timestamp from the metadata, for example because it has expired
    /// or its object is gone.
    DropBackup(i64),
    BeginSweep {
        now_ms: i64,
        /// Backups from before this time have expired, and are removed.
        backups_from_ms: i64,
        /// A sweep deletes unreferenced objects from the object store, but normally spares those
        /// that are newer than the previous sweep. If this is true, it deletes them too, so uploads
        /// in progress must start again.
        is_thorough: bool,
        ends_hold: bool,
    },
    /// Replaces the cluster's `Stamp` with `next`, provided that the current stamp is still `base`.
    /// A stamp is a token in the object store with which clones of a cluster detect each other.
    ///
    /// A broker sends this change after it has found no clone's stamp in the store. The partitions
    /// that refused writes because of a clone (`StoreHistory::overtaken`) therefore accept writes
    /// again, unless a quorum recovery may have lost the references to their uploads.
    ///
    /// This variant and all later variants need at least feature level 15.
    Stamp { base: Option<Stamp>, next: Stamp },
    /// Stops writes to these partitions, because a clone of the cluster has uploaded records for
    /// them that this cluster lacks.
    Overtake(Vec<([u8; 16], i32)>),
    /// Makes a recovered cluster use the existing directory `id` of the object store, and
    /// re-enables tiering for the topics in `tiered`. No object in that directory has a generation
    /// above `generation`.
    Attach {
        id: String,
        generation: u64,
        tiered: Vec<[u8; 16]>,
    },
    /// Starts restoring a topic from a backup. The new topic stays read-only until the partition
    /// leaders have copied all records.
    BeginRestore(Box<TopicRestore>),
    /// Makes a restored topic writable. For each partition, `ends` holds a leader epoch and the end
    /// offset committed in that epoch.
    FinishRestore {
        topic: [u8; 16],
        ends: Vec<(i32, i64)>,
        now_ms: i64,
    },
    /// Lets the leaders start copying a topic from its backup, once the groups' offsets have been
    /// restored. This step is needed only for restores that began at feature level 20 or higher.
    ThawRestore([u8; 16]),
}

impl RemoteChange {
    pub fn encode(&self) -> Vec<u8> {
        rkyv::to_bytes::<rancor::Error>(self)
            .unwrap_or_default()
            .into_vec()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        rkyv::from_bytes::<Self, rancor::Error>(bytes).ok()
    }
}
