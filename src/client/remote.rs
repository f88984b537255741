//! The JSON documents of `DescribeRemote` and `ManageRemote`: the state of the object store, of backups and of sweeps.

use serde::{Deserialize, Serialize};

/// The action of `ManageRemote` that starts a backup. Like the other actions, it returns a [`Ticket`] at once.
pub const BACKUP: &str = "backup";

/// The action that starts a backup which reuses no copy of an earlier one.
pub const FULL_BACKUP: &str = "full-backup";

/// The action that starts a sweep. It is refused while sweeps are held.
pub const SWEEP: &str = "sweep";

/// The action that starts a sweep although sweeps are held, and ends the hold.
pub const SWEEP_AND_RESUME: &str = "sweep-and-resume";

/// The action that only counts what a sweep would delete.
pub const SWEEP_DRY_RUN: &str = "sweep-dry-run";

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
    /// Whether the broker in charge is still looking for missing objects, as it does after a restart or a failover.
    pub checking: bool,
    pub last_sweep: Option<SweepReport>,
    pub backup: BackupStatus,
    /// The brokers that have answered.
    pub brokers: Vec<BrokerStatus>,
    /// The live brokers that have not.
    pub silent_brokers: Vec<i32>,
    pub jobs: Vec<Job>,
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

/// One complete backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupInfo {
    /// Everything that was acknowledged before this time is in the backup. The number is also the backup's id.
    pub moment_ms: i64,
    /// The size of its records, most of which it shares with other backups.
    pub bytes: u64,
    /// Whether users or passwords were left out, because `backup.passphrase` is not set.
    pub lacks_secrets: bool,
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
}
