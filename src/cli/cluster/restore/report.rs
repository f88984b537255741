//! What a restore has brought back, or would bring back, and what it leaves out.

use std::fmt;
use std::io::{self, Write};

use serde::Serialize;

use crate::import::Finding;
use crate::output::{Report, Table, counted, joined, optional, printable};
use crate::value::{age_ms, bytes, cell_bytes, rfc3339, span};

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
    /// See [`super::RestoreRequest::choices`].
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

impl Report for RestoreOutcome {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Restored(report) => report.write(out),
            Self::Listed { backups } => {
                let mut table = Table::new(&[
                    "BACKUP", "MOMENT", "AGE", "TOPICS", "SIZE", "CLUSTER", "FROM",
                ]);
                for FoundBackup {
                    url,
                    moment_ms,
                    content,
                } in backups
                {
                    let content = content.as_ref();
                    table.row([
                        moment_ms,
                        &rfc3339(*moment_ms),
                        &span(age_ms(*moment_ms)),
                        &optional(content.map(|it| it.topics)),
                        &optional(content.map(|it| cell_bytes(it.bytes))),
                        &optional(content.map(|it| &it.cluster_id)),
                        url,
                    ]);
                }
                table.write(out)
            }
        }
    }
}

impl RestoreReport {
    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITIONS",
            "REPLICATION",
            "LOCAL-REPLICAS",
            "LOCAL-SIZE",
            "REMOTE-SIZE",
        ]);
        for topic in &self.topics {
            table.row([
                &topic.name,
                &topic.partitions,
                &topic.replication_factor,
                &topic.local_replicas,
                &cell_bytes(topic.local_bytes),
                &cell_bytes(topic.remote_bytes),
            ]);
        }
        table.write(out)?;
        let (node, id, url) = (
            self.node,
            self.backup.moment_ms,
            printable(&self.backup.url),
        );
        writeln!(out, "\nBackup:     {id} in {url}")?;
        writeln!(
            out,
            "Moment:     {} ({} ago); it holds the records that were acknowledged before then",
            rfc3339(id),
            span(age_ms(id))
        )?;
        writeln!(
            out,
            "Cluster:    {}, brokers {}",
            printable(&self.cluster_id),
            joined(&self.nodes)
        )?;
        writeln!(
            out,
            "Restore id: {} (it must be the same on every node)",
            self.restore_id
        )?;
        writeln!(
            out,
            "ACLs:       {}\nQuotas:     {}\nUsers:      {}\n",
            self.acls,
            self.quotas,
            self.users.len()
        )?;
        for finding in &self.left_out {
            writeln!(out, "left out: {}", printable(&finding.to_string()))?;
        }
        for warning in &self.warnings {
            writeln!(out, "warning: {}", printable(warning))?;
        }
        if self.inherited_bytes > 0 {
            writeln!(
                out,
                "warning: {} of tiered records are still read from {url}. Keep that directory until `ottla backup status` shows a backup of the new cluster.",
                bytes(self.inherited_bytes)
            )?;
        }
        if !self.done {
            writeln!(
                out,
                "Node {node} can be restored. This was a dry run, and nothing was written."
            )
        } else if self.nodes == [node] {
            writeln!(
                out,
                "Node {node} is restored. Now run `ottla node start` with the node's flags."
            )
        } else {
            writeln!(
                out,
                "Node {node} is restored. Restore the other nodes with `--backup {id} --nodes {}`, and then run `ottla node start` with each node's flags.",
                [vec![joined(&self.nodes)], self.choices.clone()]
                    .concat()
                    .join(" ")
            )
        }
    }
}
