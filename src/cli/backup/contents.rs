//! The lines that `ottla backup list TOPIC` and `ottla backup restore` print about a topic in a
//! backup.

use std::io::{self, Write};

use ottla_client::remote::{GroupInBackup, TopicInBackup};
use ottla_telemetry::listing::sentences;
use serde::Serialize;

use ottla_cli_base::output::{Report, Table, optional, printable};
use ottla_cli_base::value::rfc3339;

/// The maximum number of partitions, and of groups, whose offsets one line lists.
const SHOWN_MAX: usize = 8;

#[derive(Serialize)]
pub(super) struct Contents<'a> {
    pub(super) backups: &'a [TopicInBackup],
    pub(super) warnings: &'a [String],
}

impl Report for Contents<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "BACKUP", "MOMENT", "TOPIC-ID", "OFFSETS", "GROUPS", "DAMAGE",
        ]);
        for one in self.backups {
            table.row([
                &one.moment_ms,
                &rfc3339(one.moment_ms),
                &optional(one.topic_id.as_ref()),
                &offsets(one),
                &groups(one),
                &damage(one),
            ]);
        }
        table.write(out)?;
        for neighbours in self.backups.chunk_by(|one, next| one.prefix == next.prefix) {
            let (Some(first), Some(last)) = (neighbours.first(), neighbours.last()) else {
                continue;
            };
            let Some(prefix) = &first.prefix else {
                continue;
            };
            let which = match neighbours {
                [_] => format!("backup {} is", first.moment_ms),
                _ => format!("the backups {} to {} are", first.moment_ms, last.moment_ms),
            };
            writeln!(
                out,
                "note: {which} in the earlier prefix {}",
                printable(prefix)
            )?;
        }
        Ok(())
    }
}

fn offsets(topic: &TopicInBackup) -> String {
    if topic.partition_count > SHOWN_MAX || topic.partitions.len() < topic.partition_count {
        return format!(
            "{} in {} partitions",
            topic.offset_count, topic.partition_count
        );
    }
    let ranges = topic.partitions.iter();
    let ranges = ranges.map(|it| format!("{}..{}", it.start_offset, it.end_offset));
    ranges.collect::<Vec<_>>().join(",")
}

fn groups(topic: &TopicInBackup) -> String {
    let Some(count) = topic.group_count else {
        return "not read".to_owned();
    };
    let shown = topic.groups.iter().take(SHOWN_MAX);
    let mut texts: Vec<_> = shown.map(|it| group(it, topic.partition_count)).collect();
    if count > texts.len() {
        texts.push(format!("{} more", count - texts.len()));
    }
    texts.join(", ")
}

fn group(group: &GroupInBackup, partition_count: usize) -> String {
    let kind = if group.queue { "queue " } else { "" };
    let is_spelled_out = group.offsets.len() == partition_count && partition_count <= SHOWN_MAX;
    if !is_spelled_out {
        return format!("{kind}{} (lag {})", group.group, group.lag);
    }
    let offsets: Vec<_> = group
        .offsets
        .iter()
        .map(|it| it.offset.to_string())
        .collect();
    format!(
        "{kind}{} at {} (lag {})",
        group.group,
        offsets.join(","),
        group.lag
    )
}

fn damage(topic: &TopicInBackup) -> String {
    if !topic.damage.is_empty() {
        return sentences(&topic.damage);
    }
    topic
        .restorable
        .map_or("not checked", |_| "none")
        .to_owned()
}
