//! The request and the report of `ottla quorum recover`. docs/recovery.md describes the fields of
//! the JSON form.

use anyhow::Result;
use ottla_config::NodeConfig;
use serde::{Deserialize, Serialize};

/// What the operator has asked for. The fields are the command's flags.
#[derive(Debug)]
pub struct RecoveryRequest {
    pub config: NodeConfig,
    pub is_dry_run: bool,
    pub rejoin: Option<String>,
    pub survivors: Vec<Inventory>,
    pub lost: Vec<i32>,
    pub adopt: Vec<String>,
    pub adopts_all: bool,
    pub keeps_records: bool,
}

/// Carries a prepared recovery out. The node's directories stay locked until it is called or
/// dropped.
pub type Execute = Box<dyn FnOnce() -> Result<()>>;

/// What was found on a node, and what a recovery makes of it.
#[derive(Debug, Serialize)]
pub struct RecoveryReport {
    /// False in a dry run.
    pub done: bool,
    /// What is wrong with the quorum's files.
    pub damage: Vec<String>,
    /// How many entries of the quorum's log are known to be lost to that damage.
    pub lost_entries: u64,
    pub warnings: Vec<String>,
    /// `None` for a node that rejoins.
    pub plan: Option<Plan>,
    #[serde(flatten)]
    pub inventory: Inventory,
}

/// What one node holds. The recovering node reads this part of the other nodes' reports.
#[derive(Debug, Serialize, Deserialize)]
pub struct Inventory {
    pub cluster_id: String,
    pub node: i32,
    /// The number of the last recovery in which the node took part, or 0.
    pub generation: u16,
    /// The last usable entry of the quorum's log.
    pub metadata: Option<Position>,
    pub logs: Vec<ListedLog>,
}

/// An entry of the quorum's log. A greater one is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// The log of one partition.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedLog {
    pub topic: String,
    pub topic_id: String,
    pub partition: u32,
    pub directory_id: String,
    pub bytes: u64,
    pub last_epoch: Option<i32>,
    /// Whether it was set aside, or gave its name up to a newer topic.
    pub displaced: bool,
}

/// The consequences of a recovery.
#[derive(Debug, Default, Serialize)]
pub struct Plan {
    pub lost_nodes: Vec<i32>,
    /// Nodes whose partitions have no leader until they have rejoined.
    pub awaited_nodes: Vec<i32>,
    /// Partitions of which a replica survives that was in sync.
    pub in_sync: Vec<TopicPartitions>,
    /// Partitions whose surviving replicas are not known to have been in sync.
    pub behind: Vec<TopicPartitions>,
    /// Partitions whose surviving replicas have no log.
    pub empty: Vec<TopicPartitions>,
    /// Partitions without a surviving replica.
    pub lost: Vec<TopicPartitions>,
    pub unknown: Vec<UnknownLogs>,
}

/// Some partitions of a topic.
#[derive(Debug, Serialize)]
pub struct TopicPartitions {
    pub topic: String,
    pub partitions: Vec<i32>,
}

/// The logs of one topic on one node that the metadata does not know.
#[derive(Debug, Serialize)]
pub struct UnknownLogs {
    pub topic: String,
    pub topic_id: String,
    pub node: i32,
    pub partitions: Vec<i32>,
    pub bytes: u64,
    /// Whether any of them is displaced.
    pub displaced: bool,
    /// The topic's name from now on, if the logs are adopted.
    pub adopted_as: Option<String>,
}
