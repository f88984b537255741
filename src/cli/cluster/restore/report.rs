//! Reports what a restore has recovered or would recover, and what it omits.

use std::io::{self, Write};

use super::{FoundBackup, RestoreOutcome, RestoreReport};
use crate::output::{Report, Table, joined, optional, printable};
use crate::value::{age_ms, bytes, cell_bytes, rfc3339, span};

impl Report for RestoreOutcome {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Restored(report) => report.write_table(out),
            Self::Listed { backups } => {
                let mut table = Table::new(&[
                    "BACKUP", "MOMENT", "AGE", "TOPICS", "SIZE", "CLUSTER", "FROM", "KIND",
                ]);
                for FoundBackup {
                    url,
                    moment_ms,
                    partial,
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
                        &if *partial { "partial" } else { "complete" },
                    ]);
                }
                table.write(out)
            }
        }
    }
}

impl Report for RestoreReport {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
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
        let node = self.node;
        let id = self.backup.moment_ms;
        let url = printable(&self.backup.url);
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
                "warning: {} of tiered records are still read from {url}. Keep that directory \
                 until `ottla backup status` shows a backup of the new cluster.",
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
                "Node {node} is restored. Restore the other nodes with `--backup {id} --nodes {}`, \
                 and then run `ottla node start` with each node's flags.",
                [vec![joined(&self.nodes)], self.choices.clone()]
                    .concat()
                    .join(" ")
            )
        }
    }
}
