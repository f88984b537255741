//! The metadata of tiered storage and backups (decisions 0039 and 0040). Pure.
//!
//! The quorum holds one pointer for each tiered partition and for each backup. Everything that grows with the data is in the store.

use rkyv::{Archive, Deserialize, Serialize, rancor};

/// The topic setting that switches tiered storage on.
pub const TIERING: &str = "remote.storage.enable";

/// The topic setting that keeps a topic's records out of the backups.
pub const BACKUP_EXCLUDE: &str = "backup.exclude";

/// A recovery or a restore raises the store's generation by at least this much, so that it exceeds any that the old cluster used.
pub const GENERATION_MARGIN: u64 = 1 << 32;

/// A reference to an object within its directory, with the object's expected size and checksum.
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
    /// A log offset or, for a backup, the time that it captures. Listings of objects are ordered by this number.
    pub number: i64,
    /// The store's generation when the work on the object began.
    pub generation: u64,
    /// A random number, which is new for each attempt to upload.
    pub nonce: u64,
    pub size: u64,
    pub checksum: u32,
}

/// Records that retention deletes together.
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
    /// The leader epoch of the last record.
    pub last_epoch: i32,
    /// The leader epoch in which `manifest` was stored in the metadata.
    pub leader_epoch: i32,
    /// The manifest that lists the log's chunks. It is `None` if, and only if, `start` equals `end`.
    pub manifest: Option<ObjectRef>,
    /// Identifies a series of manifests that all use the same chunks for the same offsets.
    pub lineage: u64,
    pub bytes: u64,
    /// The part of `bytes` that still lies under the prefix from which the cluster was restored.
    pub inherited_bytes: u64,
    pub max_timestamp: i64,
    /// The latest [`Extent::newest_ms`] of its chunks.
    pub newest_ms: i64,
    /// The extent of the first chunk. Retention uses it to check for expired records without a request to the store.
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

    /// Returns the log without the records below `start`. If any records remain, the sizes are overestimates until the manifest is reread.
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

/// The cluster's part of the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RemoteStore {
    /// The random name of the cluster's directory below `remote.storage.url`. A restored cluster begins without one.
    pub id: Option<String>,
    /// A counter that increases with each sweep (a deletion of unneeded objects). Every object is tagged with the generation in which its
    /// upload began.
    pub generation: u64,
    /// Invariant T3: the controller accepts no new reference to an object with a generation below this value. A sweep can therefore safely
    /// delete such objects if they are unreferenced.
    pub fence: u64,
    pub swept_at_ms: i64,
    /// Whether the deletion of unreferenced objects is suspended, because the metadata may have lost references. It resumes when an
    /// operator runs a sweep.
    pub is_held: bool,
    pub origin: Option<Origin>,
}

/// A token that the cluster writes first to its metadata and then to the object store. An unknown stamp in the store therefore shows that a
/// diverged copy of the cluster has written there (decision 0046).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Stamp {
    pub number: u64,
    pub nonce: u64,
}

/// The state used to detect that a diverged copy of this cluster has written to its directory in the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StoreHistory {
    /// The latest stamp. There is none after an upgrade or a recovery of the quorum.
    pub stamp: Option<Stamp>,
    /// The partitions for which a diverged copy of the cluster has uploaded later records, sorted. These partitions reject writes.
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

/// The prefix from which the cluster was restored. The cluster only reads it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Origin {
    pub url: String,
    /// Objects with a generation below this value are stored under `url`.
    pub first_own_generation: u64,
}

/// A reference to a finished backup. `object.number` is the time that the backup captures, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BackupRef {
    pub object: ObjectRef,
    pub bytes: u64,
    pub lacks_secrets: bool,
}

/// A change that a leader requests for its partition's remote log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum LogChange {
    /// Deletes the records below this offset, in both tiers.
    StartAt(i64),
    /// Replaces the log, if its manifest is still `base`. The objects that are new in it have the given generation.
    Replace {
        base: Option<ObjectRef>,
        generation: u64,
        log: Box<RemoteLog>,
    },
}

/// A change to the object store's metadata, which a broker sends to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum RemoteChange {
    /// Sets the name of the cluster's directory. If it already has a name, the response only confirms that the broker's image is current.
    Claim { id: String, now_ms: i64 },
    /// Releases the named directory after `remote.storage.url` has changed. This succeeds only if the directory is not in use.
    Disown(String),
    Log {
        topic: [u8; 16],
        partition: i32,
        leader_epoch: i32,
        change: LogChange,
    },
    /// Records a backup. `basis` is the timestamp of the previous backup, on which the new one builds.
    AddBackup {
        backup: BackupRef,
        basis: Option<i64>,
    },
    /// Removes the backup with this timestamp from the metadata, because its object no longer exists.
    DropBackup(i64),
    BeginSweep {
        now_ms: i64,
        /// Backups with a timestamp before this one have expired, and are removed.
        backups_from_ms: i64,
        /// Whether the sweep also covers the current generation. Uploads that are under way then have to be repeated.
        is_thorough: bool,
        ends_hold: bool,
    },
    /// Replaces the stamp, if it is still `base`. The broker has found no stamp of a diverged cluster, so overtaken partitions accept
    /// writes again, except those that a leader has yet to check after a recovery. This variant and the following ones need level 15.
    Stamp { base: Option<Stamp>, next: Stamp },
    /// Marks these partitions as overtaken by a diverged copy of the cluster, which stops writes to them.
    Overtake(Vec<([u8; 16], i32)>),
    /// Attaches a recovered cluster to the directory `id`, and re-enables tiering for the topics in `tiered`. No object in that directory
    /// has a generation above `generation`.
    Attach {
        id: String,
        generation: u64,
        tiered: Vec<[u8; 16]>,
    },
    /// Creates a topic that stays read-only until its leaders have copied it from the backup.
    BeginRestore(Box<TopicRestore>),
    /// Makes a restored topic writable. For each partition, `ends` holds a leader epoch and the end offset committed in that epoch.
    FinishRestore {
        topic: [u8; 16],
        ends: Vec<(i32, i64)>,
        now_ms: i64,
    },
    /// Lets the leaders start copying a topic from its backup, once the groups' offsets have been restored. This step is needed only for
    /// restores that began at feature level 20 or higher.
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
