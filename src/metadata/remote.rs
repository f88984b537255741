//! What the metadata know of the object store (decisions 0039 and 0040). Pure.
//!
//! The quorum holds one pointer for each tiered partition and for each backup. Everything that grows with the data is in the store.

use rkyv::{Archive, Deserialize, Serialize, rancor};

/// The topic setting that switches tiered storage on.
pub const TIERING: &str = "remote.storage.enable";

/// The topic setting that keeps a topic's records out of the backups.
pub const BACKUP_EXCLUDE: &str = "backup.exclude";

/// How far the generation jumps in a recovery or a restore, so that it is above every generation of the history that was left.
pub const GENERATION_MARGIN: u64 = 1 << 32;

/// Names an object within its directory, and says what it must contain.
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
    /// An offset, or the moment of a backup. Listings are ordered by it.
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
    /// The time from which their age is counted.
    pub newest_ms: i64,
}

/// The offsets `start..end` of a partition, as the store holds them.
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
    /// The epoch of the leader that has recorded the manifest.
    pub leader_epoch: i32,
    /// `None` if, and only if, `start` is `end`.
    pub manifest: Option<ObjectRef>,
    /// Manifests of one lineage name the same chunks for the same offsets.
    pub lineage: u64,
    pub bytes: u64,
    /// The part of `bytes` that still lies under the prefix from which the cluster was restored.
    pub inherited_bytes: u64,
    pub max_timestamp: i64,
    /// The latest [`Extent::newest_ms`] of its chunks.
    pub newest_ms: i64,
    /// The first chunk. It tells without a request whether retention has work to do.
    pub oldest: Extent,
}

impl RemoteLog {
    /// A log without records, which goes on at `offset`.
    pub fn empty_at(offset: i64) -> Self {
        Self {
            start: offset,
            end: offset,
            last_epoch: -1,
            max_timestamp: -1,
            ..Self::default()
        }
    }

    /// The log without the records below `start`. Unless none are left, its sizes stay too large until the manifest is read again.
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
    /// Rises with each sweep.
    pub generation: u64,
    /// T3: no record may begin to name an object of a lower generation, so a sweep can delete those that none names.
    pub fence: u64,
    pub swept_at_ms: i64,
    /// Whether sweeps wait for an operator, because the metadata may have forgotten objects.
    pub is_held: bool,
    pub origin: Option<Origin>,
}

/// A token that the metadata record first, and that the store gets afterwards (decision 0046).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Stamp {
    pub number: u64,
    pub nonce: u64,
}

/// The evidence that no other history of this cluster has written to its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StoreHistory {
    /// The latest stamp. There is none after an upgrade or a recovery of the quorum.
    pub stamp: Option<Stamp>,
    /// The partitions for which another history has uploaded later records, in ascending order. They take no writes.
    pub overtaken: Vec<([u8; 16], i32)>,
}

/// A topic that comes back from a backup, with a new id.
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
    /// Objects of lower generations lie there.
    pub first_own_generation: u64,
}

/// A complete backup. The number of its object is its moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct BackupRef {
    pub object: ObjectRef,
    pub bytes: u64,
    pub lacks_secrets: bool,
}

/// What a leader wants to record about its partition.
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

/// What a broker asks the controller to record.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum RemoteChange {
    /// Names the cluster's directory, unless it has one. In that case the answer only confirms that the broker's image is current.
    Claim { id: String, now_ms: i64 },
    /// Gives up the directory of this name if nothing is stored in it, because `remote.storage.url` now leads elsewhere.
    Disown(String),
    Log {
        topic: [u8; 16],
        partition: i32,
        leader_epoch: i32,
        change: LogChange,
    },
    /// Records a backup that builds on the one with the moment `basis`.
    AddBackup {
        backup: BackupRef,
        basis: Option<i64>,
    },
    /// Forgets the backup of this moment, whose object is gone.
    DropBackup(i64),
    BeginSweep {
        now_ms: i64,
        /// Backups of earlier moments have expired.
        backups_from_ms: i64,
        /// Whether the sweep also covers the current generation. Uploads that are under way then have to be repeated.
        is_thorough: bool,
        ends_hold: bool,
    },
    /// Replaces the stamp, if it is still `base`. The broker has found no stamp of another history, so no partition stays overtaken.
    /// This variant and the following ones need feature level 15.
    Stamp { base: Option<Stamp>, next: Stamp },
    /// Stops the writes to these partitions.
    Overtake(Vec<([u8; 16], i32)>),
    /// Gives a recovered cluster the directory `id`, in which no object has a higher `generation`, and tiers these topics again.
    Attach {
        id: String,
        generation: u64,
        tiered: Vec<[u8; 16]>,
    },
    /// Creates a topic that stays read-only until its leaders have copied it from the backup.
    BeginRestore(Box<TopicRestore>),
    /// Makes such a topic writable. Each partition has a leader epoch and the end that was committed in that epoch.
    FinishRestore {
        topic: [u8; 16],
        ends: Vec<(i32, i64)>,
        now_ms: i64,
    },
    /// Lets the leaders fill such a topic, now that the groups have their positions in it. Only a topic that was created at feature
    /// level 20 waits for this.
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
