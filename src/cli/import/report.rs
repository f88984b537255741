//! Reports what an import has copied or would copy, and what it leaves behind.

use std::io::{self, Write};

use ottla_cli_base::output::{Table, printable};
use ottla_cli_base::value::{bytes, cell_bytes};

use super::ImportReport;

pub(super) fn write_table(report: &ImportReport, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(&["TOPIC", "ID", "PARTITIONS", "LOCAL-REPLICAS", "LOCAL-SIZE"]);
    for topic in &report.topics {
        table.row([
            &topic.name,
            &topic.id,
            &topic.partitions,
            &topic.local_replicas,
            &cell_bytes(topic.local_bytes),
        ]);
    }
    table.write(out)?;
    writeln!(
        out,
        "\nCluster:   {}, node {}",
        printable(&report.cluster_id),
        report.node
    )?;
    writeln!(
        out,
        "Metadata:  epoch {}, offset {}, from {}",
        report.metadata_epoch,
        report.metadata_offset,
        printable(&report.metadata_directory)
    )?;
    writeln!(
        out,
        "Import id: {} (it must be the same on every node)",
        report.import_id
    )?;
    writeln!(
        out,
        "Segments:  {} linked, {} copied",
        bytes(report.linked_bytes),
        bytes(report.copied_bytes)
    )?;
    writeln!(
        out,
        "Settings:  {}\nACLs:      {}\nQuotas:    {}\nUsers:     {}\n",
        report.settings,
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
    if report.done {
        writeln!(
            out,
            "Node {} is imported. Once all nodes are, run `ottla node start` with the node's flags.",
            report.node
        )?;
    } else if report.refused.is_empty() {
        writeln!(
            out,
            "Node {} can be imported. This was a dry run, and nothing was written.",
            report.node
        )?;
    }
    Ok(())
}
