//! The request and the report of `ottla cluster restore`.

use std::fmt;

use ottla_config::NodeConfig;
use serde::Serialize;

use super::import::Finding;
use crate::text::{bytes, counted, rfc3339};

/// What the operator has asked for. The fields are the command's flags.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub struct RestoreRequest {
    pub config: NodeConfig,
    pub from: String,
    pub nodes: Vec<i32>,
    pub backup: Option<i64>,
    pub only_lists: bool,
    pub omits_secrets: bool,
    pub keeps_records: bool,
    pub skipped_topics: Vec<String>,
    pub is_dry_run: bool,
    pub pauses_mirrors: bool,
    /// The ids of the brokers, each with its rack.
    pub racks: Vec<(i32, String)>,
}

impl RestoreRequest {
    /// The optional flags that all nodes must have in common.
    pub fn choices(&self) -> Vec<String> {
        let switches = [
            self.omits_secrets.then_some("--without-secrets"),
            self.keeps_records.then_some("--keep-records"),
            self.pauses_mirrors.then_some("--pause-mirrors"),
        ];
        let skipped = self
            .skipped_topics
            .iter()
            .map(|it| format!("--skip-topic {it}"));
        let racks = self
            .racks
            .iter()
            .map(|(id, rack)| format!("--racks {id}={rack}"));
        switches
            .into_iter()
            .flatten()
            .map(str::to_owned)
            .chain(skipped)
            .chain(racks)
            .collect()
    }
}

/// Is called from time to time with the bytes that are downloaded, and the bytes of all downloads.
pub type Progress = fn(u64, u64);

/// The result of `ottla cluster restore`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum RestoreOutcome {
    Listed { backups: Vec<FoundBackup> },
    Restored(Box<RestoreReport>),
}

/// A backup in a listing. Its moment is also its id.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FoundBackup {
    /// The directory of its cluster.
    pub url: String,
    pub moment_ms: i64,
    /// Whether it lacks some partitions.
    pub partial: bool,
    /// A listing has it for the newest backup of each cluster, if that can be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content: Option<BackupContent>,
}

/// What tells one cluster's backup from another's.
#[derive(Clone, Debug, Serialize)]
pub struct BackupContent {
    pub cluster_id: String,
    pub topics: usize,
    pub bytes: u64,
}

/// The restore of one node.
#[derive(Debug, Default, Serialize)]
pub struct RestoreReport {
    pub done: bool,
    #[serde(flatten)]
    pub backup: FoundBackup,
    pub cluster_id: String,
    pub node: i32,
    pub nodes: Vec<i32>,
    pub restore_id: String,
    /// See [`RestoreRequest::choices`].
    #[serde(skip)]
    pub choices: Vec<String>,
    pub topics: Vec<RestoredTopic>,
    /// The size of the cluster's tiered records, which stay in the old directory for now.
    pub inherited_bytes: u64,
    /// The markers that this node has written to abort open transactions.
    pub abort_markers: u64,
    pub acls: usize,
    pub quotas: usize,
    pub users: Vec<String>,
    pub left_out: Vec<Finding>,
    pub warnings: Vec<String>,
}

/// A topic of the cluster, and this node's share of it.
#[derive(Debug, Default, Serialize)]
pub struct RestoredTopic {
    pub name: String,
    pub id: String,
    pub partitions: usize,
    pub replication_factor: usize,
    pub local_replicas: usize,
    pub local_bytes: u64,
    pub remote_bytes: u64,
}

impl fmt::Display for FoundBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} (backup {} of {})",
            self.url,
            self.moment_ms,
            rfc3339(self.moment_ms)
        )?;
        self.content.as_ref().map_or(Ok(()), |it| {
            write!(
                f,
                ": {} in {}, cluster {}",
                bytes(it.bytes),
                counted(it.topics, "topic"),
                it.cluster_id
            )
        })
    }
}
