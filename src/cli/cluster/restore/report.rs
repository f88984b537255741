//! Reports what a restore has recovered or would recover, and what it omits.

use std::io::{self, Write};

use ottla_cli_base::output::{Table, joined, optional, printable};
use ottla_cli_base::value::{age_ms, bytes, cell_bytes, rfc3339, span};

use super::{FoundBackup, RestoreOutcome, RestoreReport};

pub(super) fn write_table(outcome: &RestoreOutcome, out: &mut dyn Write) -> io::Result<()> {
    match outcome {
        RestoreOutcome::Restored(report) => write_restored(report, out),
        RestoreOutcome::Listed { backups } => {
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

fn write_restored(report: &RestoreReport, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITIONS",
        "REPLICATION",
        "LOCAL-REPLICAS",
        "LOCAL-SIZE",
        "REMOTE-SIZE",
    ]);
    for topic in &report.topics {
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
    let node = report.node;
    let id = report.backup.moment_ms;
    let url = printable(&report.backup.url);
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
        printable(&report.cluster_id),
        joined(&report.nodes)
    )?;
    writeln!(
        out,
        "Restore id: {} (it must be the same on every node)",
        report.restore_id
    )?;
    writeln!(
        out,
        "ACLs:       {}\nQuotas:     {}\nUsers:      {}\n",
        report.acls,
        report.quotas,
        report.users.len()
    )?;
    for finding in &report.left_out {
        writeln!(out, "left out: {}", printable(&finding.to_string()))?;
    }
    for warning in &report.warnings {
        writeln!(out, "warning: {}", printable(warning))?;
    }
    if report.inherited_bytes > 0 {
        writeln!(
            out,
            "warning: {} of tiered records are still read from {url}. Keep that directory \
                 until `ottla backup status` shows a backup of the new cluster.",
            bytes(report.inherited_bytes)
        )?;
    }
    if !report.done {
        writeln!(
            out,
            "Node {node} can be restored. This was a dry run, and nothing was written."
        )
    } else if report.nodes == [node] {
        writeln!(
            out,
            "Node {node} is restored. Now run `ottla node start` with the node's flags."
        )
    } else {
        writeln!(
            out,
            "Node {node} is restored. Restore the other nodes with `--backup {id} --nodes {}`, \
                 and then run `ottla node start` with each node's flags.",
            [vec![joined(&report.nodes)], report.choices.clone()]
                .concat()
                .join(" ")
        )
    }
}
