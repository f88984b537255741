//! The JSON documents of `DescribeRemote` and `ManageRemote`: the state of the object store, of
//! backups and of sweeps.

use serde::{Deserialize, Serialize};

/// The action of `ManageRemote` that starts a backup. Like the other actions, it returns a
/// [`Ticket`] at once.
pub const BACKUP: &str = "backup";

/// The action that starts a backup which reuses no copy of an earlier one.
pub const FULL_BACKUP: &str = "full-backup";

/// The action that starts a sweep. It is refused while sweeps are held.
pub const SWEEP: &str = "sweep";

/// The action that starts a sweep although sweeps are held, and ends the hold.
pub const SWEEP_AND_RESUME: &str = "sweep-and-resume";

/// The action that only counts what a sweep would delete.
pub const SWEEP_DRY_RUN: &str = "sweep-dry-run";

/// The actions that have arguments. `ManageRemote` carries them as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum Action {
    Pin {
        backup: i64,
        pinned: bool,
    },
    /// Reads one backup, or all backups and tiered records.
    Verify {
        backup: Option<i64>,
    },
    /// Creates the topic `name` from the `topic` in a backup. [`RemoteStatus::restoring`] lists it
    /// until it is complete.
    Restore {
        topic: String,
        name: String,
        backup: Option<i64>,
        keep_records: bool,
    },
    /// Gives a recovered cluster this prefix, or a new one.
    Attach {
        prefix: Option<String>,
    },
    /// Fills [`Receipt::contents`] with what one backup, or each of them, has under the name
    /// `topic`.
    List {
        topic: String,
        backup: Option<i64>,
    },
    /// Chooses and checks the backup as `Restore` does, and creates nothing. It is an action of its
    /// own, because an older broker would ignore a new field of `Restore`.
    PlanRestore {
        topic: String,
        name: String,
        backup: Option<i64>,
        keep_records: bool,
    },
}

/// Identifies work that an operator has started. [`RemoteStatus::jobs`] shows its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    pub id: String,
    /// The broker that does the work. If it answers without listing the job, it has restarted.
    pub broker: i32,
}

/// A backup or a sweep that an operator has started. It is still running while it has no outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    pub id: String,
    pub backup: Option<BackupInfo>,
    pub sweep: Option<SweepReport>,
    pub error: Option<String>,
    pub verification: Option<VerifyReport>,
    /// The outcome of any other action.
    pub receipt: Option<Receipt>,
}

/// What an action has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// The id of the backup that it has used.
    pub backup: Option<i64>,
    pub warnings: Vec<String>,
    /// The topic in the backups that were listed, oldest first, or in the one that a restore has
    /// chosen.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub contents: Vec<TopicInBackup>,
    /// The groups that a restore has given their positions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restored_groups: Vec<String>,
}

/// What one backup has under a topic's name. Its lists may be shortened, but its counts cover
/// everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicInBackup {
    /// The backup's id.
    pub moment_ms: i64,
    /// The backup's prefix, if it is from before the cluster was restored.
    pub prefix: Option<String>,
    pub partial: bool,
    /// `None` if the backup cannot be read.
    pub topic_id: Option<String>,
    pub partition_count: usize,
    /// The offsets of all partitions together.
    pub offset_count: u64,
    pub partitions: Vec<PartitionInBackup>,
    /// `None` if the groups were not read.
    pub group_count: Option<usize>,
    pub groups: Vec<GroupInBackup>,
    /// Whether the store has all objects of the topic's records. `None` if that was not checked.
    pub restorable: Option<bool>,
    /// What the backup lacks of the topic's records and groups.
    pub damage: Vec<String>,
}

/// The offsets of one partition in a backup. The end is exclusive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionInBackup {
    pub partition: i32,
    pub start_offset: i64,
    pub end_offset: i64,
}

/// A group's positions in one topic of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupInBackup {
    pub group: String,
    /// Whether it is a share group.
    pub queue: bool,
    /// The offsets that it has not finished.
    pub lag: i64,
    /// Empty if the answer has no room for them.
    pub offsets: Vec<GroupOffset>,
}

/// The first offset of a partition that a group has not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub partition: i32,
    pub offset: i64,
}

/// The outcome of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifyReport {
    /// The newest backup that was read.
    pub backup: Option<i64>,
    /// The number of intact objects.
    pub objects: u64,
    pub bytes: u64,
    pub problems: Vec<String>,
}

/// A backup in the store, whether or not the metadata record it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredBackup {
    pub moment_ms: i64,
    pub partial: bool,
    pub pinned: bool,
    /// The size of its records, if the metadata record it.
    pub bytes: Option<u64>,
    /// The first lost object that it needs, in a sentence. It is not known while
    /// [`RemoteStatus::checking`] is true.
    pub damage: Option<String>,
    /// Whether the latest sweep could not read a directory, so that the backup may have damage that
    /// is not known.
    pub unchecked: bool,
}

/// Offsets of one partition that a sweep deletes from the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedOffsets {
    /// The topic's name, or its id if the cluster does not know the name.
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    pub last_offset: i64,
}

/// The state of a cluster's object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteStatus {
    /// The cluster's own prefix, or `None` if it has none yet.
    pub url: Option<String>,
    /// The size of the tiered records.
    pub remote_bytes: u64,
    /// The prefix that the cluster was restored from, as long as it still needs that prefix.
    pub restored_from: Option<String>,
    /// The part of `remote_bytes` that has not been copied from there yet.
    pub inherited_bytes: u64,
    /// Whether sweeps wait for an operator, as they do after a recovery of the quorum.
    pub sweeps_held: bool,
    /// Whether the broker in charge is still looking for missing objects, as it does after a
    /// restart or a failover.
    pub checking: bool,
    pub last_sweep: Option<SweepReport>,
    pub backup: BackupStatus,
    /// The brokers that have answered.
    pub brokers: Vec<BrokerStatus>,
    /// The live brokers that have not.
    pub silent_brokers: Vec<i32>,
    /// The brokers that were not asked, because they are fenced.
    pub down_brokers: Vec<i32>,
    pub jobs: Vec<Job>,
    /// Whether `remote.storage.url` is set.
    pub configured: bool,
    /// The topics that are being restored from a backup.
    pub restoring: Vec<String>,
    /// All backups as of the latest sweep, and those that were made since.
    pub stored_backups: Vec<StoredBackup>,
}

/// What one broker does with the store. The counters begin when the broker starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerStatus {
    pub broker: i32,
    /// The segments that are due and not uploaded yet.
    pub waiting_segments: u64,
    pub waiting_bytes: u64,
    /// Since when the oldest of them has been waiting.
    pub waiting_since_ms: Option<i64>,
    pub cache_bytes: u64,
    pub uploaded_bytes: u64,
    pub downloaded_bytes: u64,
    pub put_requests: u64,
    pub get_requests: u64,
    pub list_requests: u64,
    pub delete_requests: u64,
    pub failed_requests: u64,
    /// Objects that did not match their checksum when they were read.
    pub checksum_failures: u64,
    /// What is failing at the moment, in full sentences.
    pub problems: Vec<String>,
    /// What delays an upload or a deletion without being a failure.
    pub notes: Vec<String>,
}

/// The cluster's backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    pub enabled: bool,
    pub interval_ms: u64,
    pub retention_ms: Option<u64>,
    pub count: u64,
    pub oldest: Option<BackupInfo>,
    pub newest: Option<BackupInfo>,
    pub running: bool,
    /// Why the latest attempt failed, if it did.
    pub error: Option<String>,
    /// The latest partial backup, unless a complete one has followed it.
    pub partial: Option<BackupInfo>,
    /// The topics that have `backup.exclude=true`.
    pub excluded_topics: Vec<String>,
    /// When a verification last read all objects.
    pub verified_at_ms: Option<i64>,
}

impl BackupStatus {
    /// Whether there is no backup, or the newest one is older than two intervals.
    pub fn is_overdue(&self, now_ms: i64) -> bool {
        let due_ms = |it: &BackupInfo| {
            it.moment_ms
                .saturating_add_unsigned(self.interval_ms.saturating_mul(2))
        };
        self.newest.as_ref().is_none_or(|it| due_ms(it) < now_ms)
    }
}

/// One backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupInfo {
    /// Everything that was acknowledged before this time is in the backup. The number is also the
    /// backup's id.
    pub moment_ms: i64,
    /// The size of its records, most of which it shares with other backups.
    pub bytes: u64,
    /// Whether users or passwords were left out, because `backup.passphrase` is not set.
    pub lacks_secrets: bool,
    /// The partitions that a partial backup lacks, with the reasons.
    pub lacks: Vec<String>,
}

/// The outcome of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SweepReport {
    pub finished_at_ms: i64,
    pub dry_run: bool,
    pub kept_objects: u64,
    pub kept_bytes: u64,
    /// What was deleted, or would be in a dry run.
    pub deleted_objects: u64,
    pub deleted_bytes: u64,
    /// The topics that have such objects although they are not tiered, by name or else by id.
    pub abandoned_topics: Vec<String>,
    /// Objects that are needed, and that the store did not list.
    pub missing_objects: u64,
    /// Why the sweep left something alone.
    pub problems: Vec<String>,
    pub deleted_backups: Vec<i64>,
    /// The offsets that are then neither tiered nor in a backup, for the first 1000 partitions.
    pub deleted_offsets: Vec<DeletedOffsets>,
    /// The objects that the store would not delete.
    pub refused_objects: u64,
    /// Why something that has expired stays in the store.
    pub delays: Vec<String>,
}
