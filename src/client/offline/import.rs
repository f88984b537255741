//! The request and the report of `ottla import kafka`.

use std::fmt;
use std::path::PathBuf;

use ottla_config::NodeConfig;
use serde::Serialize;

/// What the operator has asked for. The fields are the command's flags.
#[derive(Debug)]
pub struct ImportRequest {
    pub config: NodeConfig,
    pub directories: Vec<PathBuf>,
    pub metadata: Vec<PathBuf>,
    pub is_dry_run: bool,
    pub copies_all: bool,
    pub allows_gaps: bool,
}

/// Is called from time to time with the number of logs that are done, and the number of all logs.
pub type Progress = fn(usize, usize);

/// The result of `ottla import kafka`. docs/import.md describes the fields.
#[derive(Debug, Default, Serialize)]
pub struct ImportReport {
    pub done: bool,
    pub cluster_id: String,
    pub node: i32,
    pub import_id: String,
    pub metadata_directory: String,
    pub metadata_epoch: i32,
    pub metadata_offset: i64,
    pub topics: Vec<ImportedTopic>,
    pub linked_bytes: u64,
    pub copied_bytes: u64,
    pub settings: usize,
    pub acls: usize,
    pub quotas: usize,
    pub users: Vec<String>,
    pub left_out: Vec<Finding>,
    pub refused: Vec<Finding>,
    pub warnings: Vec<String>,
}

/// A topic of the cluster, and this node's share of it.
#[derive(Debug, Serialize)]
pub struct ImportedTopic {
    pub name: String,
    pub id: String,
    pub partitions: usize,
    pub local_replicas: usize,
    pub local_bytes: u64,
}

/// Something that is not imported.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub name: String,
    pub reason: String,
}

impl Finding {
    pub fn new(name: String, reason: &dyn fmt::Display) -> Self {
        Self {
            name,
            reason: reason.to_string(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.reason)
    }
}
