//! What `ottla quorum recover` prints.

use std::io::{self, Write};

use ottla_cli_base::output::{Table, joined, printable};

use super::{Plan, Position, RecoveryReport};

pub(super) fn write_findings(report: &RecoveryReport, out: &mut dyn Write) -> io::Result<()> {
    let node = report.inventory.node;
    let cluster = printable(&report.inventory.cluster_id);
    write!(out, "Node {node} of cluster {cluster} has ")?;
    match report.inventory.metadata {
        Some(Position { term, index }) => {
            writeln!(out, "the metadata up to term {term}, entry {index}.")?;
        }
        None => writeln!(out, "no usable metadata.")?,
    }
    for damage in &report.damage {
        writeln!(out, "{}.", printable(damage))?;
    }
    if report.lost_entries > 0 {
        writeln!(
            out,
            "Entries that are lost to this damage: at least {}.",
            report.lost_entries
        )?;
    }
    match &report.plan {
        Some(plan) => write_plan(plan, out)?,
        None => writeln!(
            out,
            "The node sets its metadata aside, keeps its partitions, and copies the recovered metadata.\n\
             It keeps logs that the recovered metadata does not know in directories whose names end in -stray."
        )?,
    }
    for warning in &report.warnings {
        writeln!(out, "\nWarning: {}", printable(warning))?;
    }
    Ok(())
}

fn write_plan(plan: &Plan, out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "Any later change to topics, settings, users, ACLs or quotas is lost."
    )?;
    for (title, nodes) in [
        ("Nodes that count as lost", &plan.lost_nodes),
        (
            "Nodes that must rejoin before their partitions get leaders",
            &plan.awaited_nodes,
        ),
    ] {
        if !nodes.is_empty() {
            writeln!(out, "{title}: {}", joined(nodes))?;
        }
    }
    for (title, topics) in [
        (
            "A replica survives that was in sync at that entry. Records that reached only lost nodes later are lost",
            &plan.in_sync,
        ),
        (
            "No surviving replica is known to have been in sync. Acknowledged records may be lost",
            &plan.behind,
        ),
        (
            "No surviving replica has a log. Either nothing was ever written, or all records are lost",
            &plan.empty,
        ),
        ("No replica survives. All records are lost", &plan.lost),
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
    if plan.unknown.is_empty() {
        return Ok(());
    }
    writeln!(
        out,
        "\nThe metadata does not know these logs. They are kept, and served if you add --adopt or --adopt-all:"
    )?;
    let mut table = Table::new(&[
        "TOPIC",
        "ID",
        "NODE",
        "PARTITIONS",
        "BYTES",
        "DISPLACED",
        "ADOPTED AS",
    ]);
    for one in &plan.unknown {
        let name = one.adopted_as.as_deref().unwrap_or_default();
        table.row([
            &one.topic,
            &one.topic_id,
            &one.node,
            &ranges(&one.partitions),
            &one.bytes,
            &one.displaced,
            &name,
        ]);
    }
    table.write(out)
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

pub(super) fn write_table(report: &RecoveryReport, out: &mut dyn Write) -> io::Result<()> {
    write_findings(report, out)?;
    let next = match (report.done, &report.plan) {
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
