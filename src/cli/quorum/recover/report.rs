//! What `ottla quorum recover` prints. docs/recovery.md describes the fields of the JSON form.

use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use crate::output::{Report, Table, joined, printable};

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
    /// The topic's name from now on, if the logs are adopted.
    pub adopted_as: Option<String>,
}

impl RecoveryReport {
    pub(super) fn write_findings(&self, out: &mut dyn Write) -> io::Result<()> {
        let (node, cluster) = (self.inventory.node, printable(&self.inventory.cluster_id));
        write!(out, "Node {node} of cluster {cluster} has ")?;
        match self.inventory.metadata {
            Some(Position { term, index }) => {
                writeln!(out, "the metadata up to term {term}, entry {index}.")?;
            }
            None => writeln!(out, "no usable metadata.")?,
        }
        for damage in &self.damage {
            writeln!(out, "{}.", printable(damage))?;
        }
        if self.lost_entries > 0 {
            writeln!(
                out,
                "Entries that are lost to this damage: at least {}.",
                self.lost_entries
            )?;
        }
        match &self.plan {
            Some(plan) => plan.write(out)?,
            None => writeln!(
                out,
                "The node sets its metadata aside, keeps its partitions, and copies the recovered metadata.\n\
                 It keeps logs that the recovered metadata does not know in directories whose names end in -stray."
            )?,
        }
        for warning in &self.warnings {
            writeln!(out, "\nWarning: {}", printable(warning))?;
        }
        Ok(())
    }
}

impl Plan {
    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "Any later change to topics, settings, users, ACLs or quotas is lost."
        )?;
        for (title, nodes) in [
            ("Nodes that count as lost", &self.lost_nodes),
            (
                "Nodes that must rejoin before their partitions get leaders",
                &self.awaited_nodes,
            ),
        ] {
            if !nodes.is_empty() {
                writeln!(out, "{title}: {}", joined(nodes))?;
            }
        }
        for (title, topics) in [
            (
                "A replica survives that was in sync at that entry. Records that reached only lost nodes later are lost",
                &self.in_sync,
            ),
            (
                "No surviving replica is known to have been in sync. Acknowledged records may be lost",
                &self.behind,
            ),
            ("No replica survives. All records are lost", &self.lost),
        ] {
            if !topics.is_empty() {
                writeln!(out, "\n{title}:")?;
                let mut table = Table::new(&["TOPIC", "PARTITIONS"]);
                for one in topics {
                    table.row([&one.topic, &ranges(&one.partitions)]);
                }
                table.write(out)?;
            }
        }
        if self.unknown.is_empty() {
            return Ok(());
        }
        writeln!(
            out,
            "\nThe metadata does not know these logs. They are kept, and served if you add --adopt or --adopt-all:"
        )?;
        let mut table = Table::new(&["TOPIC", "ID", "NODE", "PARTITIONS", "BYTES", "ADOPTED AS"]);
        for one in &self.unknown {
            let name = one.adopted_as.as_deref().unwrap_or_default();
            table.row([
                &one.topic,
                &one.topic_id,
                &one.node,
                &ranges(&one.partitions),
                &one.bytes,
                &name,
            ]);
        }
        table.write(out)
    }
}

/// Ascending numbers as `0-3,7`.
fn ranges(numbers: &[i32]) -> String {
    let runs = numbers.chunk_by(|one, next| one + 1 == *next);
    let runs = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => joined(single),
    });
    joined(&runs.collect::<Vec<_>>())
}

impl Report for RecoveryReport {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_findings(out)?;
        let next = match (self.done, &self.plan) {
            (false, _) => "This was a dry run. Nothing was changed.",
            (true, None) => {
                "The node belongs to the recovered cluster now. Start it with its usual flags."
            }
            (true, Some(_)) => {
                "The quorum is recovered, with this node as its only voter. Start the node with its usual flags.\n\
                 Then run `ottla quorum recover --rejoin` on each other node that has data, and replace lost nodes with empty ones."
            }
        };
        writeln!(out, "\n{next}")
    }
}
