//! `ottla queue describe`.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::output::{Report, joined, optional, print, printable};
use ottla_cli_base::{Reporting, access, say, share};
use ottla_client::{At, Client, Isolation, message, told};
use ottla_config::share::DEAD_LETTER_TOPIC;
use ottla_platform::shell::command_for;
use serde::Serialize;

use super::summary::Summary;
use super::{COPIES_RECORD, DELIVERY_LIMIT, LOCK, RETRY_DELAY, partitions_of};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The queue
    #[arg(value_name = "QUEUE")]
    group: String,
    #[command(flatten)]
    reporting: Reporting,
}

/// A field is null if it could not be read.
#[derive(Debug, Default, Serialize)]
struct Description {
    #[serde(flatten)]
    summary: Summary,
    lock_ms: Option<u64>,
    max_deliveries: Option<u64>,
    retry_delay_ms: Option<u64>,
    /// Empty if the queue has none.
    dead_letter_topic: Option<String>,
    /// The records of the dead-letter topic that no redrive of this queue has read.
    new_dead_letters: Option<i64>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let queue = &options.group;
    let Some(summary) = Summary::load(&mut client, queue).await? else {
        bail!("queue {queue} does not exist; `ottla queue list` shows the queues");
    };
    let mut description = Description {
        summary,
        ..Description::default()
    };
    if let Err(error) = description.complete(&mut client, queue).await {
        let problem = format!("the description is incomplete: {}", message(&error));
        description.summary.problems.insert(problem);
    }
    description.summary.warn();
    super::retries::review(&mut client, queue).await;
    access::note_hidden(&mut client, "topics").await;
    print(&description, options.reporting.format())
}

impl Description {
    /// Adds the settings and the dead letters, which need more permissions than a worker has.
    async fn complete(&mut self, client: &mut Client, queue: &str) -> Result<()> {
        let settings = configs::all(client, Kind::Group, queue).await?;
        let text = |key: &str| {
            let found = settings.iter().find(|(name, _)| name == key);
            found.map(|(_, value)| value.clone())
        };
        let number = |key: &str| text(key)?.parse::<u64>().ok();
        self.lock_ms = number(LOCK);
        self.max_deliveries = number(DELIVERY_LIMIT);
        self.retry_delay_ms = number(RETRY_DELAY);
        self.dead_letter_topic = text(DEAD_LETTER_TOPIC);
        let topic = text(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty());
        if topic.is_none() || text(COPIES_RECORD).as_deref() != Some("true") {
            say(&format!(
                "note: this queue keeps no copy of its dead jobs; to keep them, run `{}`",
                command_for("queue create", queue, "")
            ));
        }
        if let Some(topic) = topic {
            self.new_dead_letters = Some(count_new_letters(client, queue, &topic).await?);
        }
        Ok(())
    }
}

async fn count_new_letters(client: &mut Client, queue: &str, topic: &str) -> Result<i64> {
    let partitions = partitions_of(client, topic).await?;
    if partitions.is_empty() {
        bail!(
            "the dead-letter topic {topic} does not exist, which can stop deliveries; restore it, or run `{}`",
            command_for("queue create", queue, "")
        );
    }
    let bookmark = share::partitions(client, &share::bookmark_of(queue)).await?;
    let level = Isolation::ReadUncommitted;
    let starts = client.all_offsets(&partitions, At::Earliest, level).await?;
    let ends = client.all_offsets(&partitions, At::Latest, level).await?;
    let mut count = 0_i64;
    for (key, end) in ends {
        let mut first = starts.get(&key).copied().flatten();
        if let Some(position) = bookmark.get(&key) {
            told(position.error, None)?;
            first = first.max(position.start_offset);
        }
        let Some((first, end)) = first.zip(end) else {
            bail!("the offsets of topic {topic} are unknown");
        };
        count = count.saturating_add(end.saturating_sub(first).max(0));
    }
    Ok(count)
}

impl Report for Description {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let counts = &self.summary.counts;
        let lines = [
            ("Queue", self.summary.queue.clone()),
            ("Topics", joined(&self.summary.topics)),
            ("Workers", optional(self.summary.workers)),
            ("Waiting", optional(counts.waiting)),
            ("Delayed", optional(counts.delayed)),
            ("Lent", optional(counts.lent)),
            ("Redelivered", optional(counts.redelivered)),
            ("Timed out", optional(counts.timed_out)),
            ("Expired", optional(counts.expired)),
            ("Dead", optional(counts.dead)),
            ("New dead letters", optional(self.new_dead_letters)),
            (
                "Dead-letter topic",
                optional(self.dead_letter_topic.as_ref()),
            ),
            ("Lock", optional(self.lock_ms.map(exact_span))),
            ("Max deliveries", optional(self.max_deliveries)),
            ("Retry delay", optional(self.retry_delay_ms.map(exact_span))),
        ];
        for (label, value) in lines {
            writeln!(out, "{label:<19}{}", printable(&value))?;
        }
        Ok(())
    }
}

/// Milliseconds in the largest unit that needs no rounding.
fn exact_span(ms: u64) -> String {
    let units = [(3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let fitting = units
        .into_iter()
        .find(|&(size, _)| ms >= size && ms.is_multiple_of(size));
    let (size, unit) = fitting.unwrap_or((1, "ms"));
    format!("{}{unit}", ms / size)
}
