//! Reports what an import has copied or would copy, and what it leaves behind.

use std::io::{self, Write};

use super::ImportReport;
use crate::output::{Report, Table, printable};
use crate::value::{bytes, cell_bytes};

impl Report for ImportReport {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TOPIC", "ID", "PARTITIONS", "LOCAL-REPLICAS", "LOCAL-SIZE"]);
        for topic in &self.topics {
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
            printable(&self.cluster_id),
            self.node
        )?;
        writeln!(
            out,
            "Metadata:  epoch {}, offset {}, from {}",
            self.metadata_epoch,
            self.metadata_offset,
            printable(&self.metadata_directory)
        )?;
        writeln!(
            out,
            "Import id: {} (it must be the same on every node)",
            self.import_id
        )?;
        writeln!(
            out,
            "Segments:  {} linked, {} copied",
            bytes(self.linked_bytes),
            bytes(self.copied_bytes)
        )?;
        writeln!(
            out,
            "Settings:  {}\nACLs:      {}\nQuotas:    {}\nUsers:     {}\n",
            self.settings,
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
        if self.done {
            writeln!(
                out,
                "Node {} is imported. Once all nodes are, run `ottla node start` with the node's flags.",
                self.node
            )?;
        } else if self.refused.is_empty() {
            writeln!(
                out,
                "Node {} can be imported. This was a dry run, and nothing was written.",
                self.node
            )?;
        }
        Ok(())
    }
}
