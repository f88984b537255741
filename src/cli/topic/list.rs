//! `ottla topic list`.

use std::io::{self, Write};
use std::str::FromStr;

use anyhow::Result;
use ottla_cli_base::output::{OutputFormat, Report, Table, optional, print, printable};
use ottla_cli_base::selection::{Internal, compile};
use ottla_cli_base::{Reporting, access, say};
use ottla_client::{Metadata, Topic, Topics};
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::describe::{Ends, ends, topic_id};
use super::settings::{Described, Setting, described};
use crate::reassign::note_additions;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only topics whose name contains this text
    #[arg(value_name = "TEXT")]
    matching: Option<String>,
    /// Treat TEXT as a regular expression that must match the whole name
    #[arg(short, long, requires = "matching")]
    regex: bool,
    /// Include internal topics
    #[arg(short, long)]
    internal: bool,
    #[command(flatten)]
    columns: Columns,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct Columns {
    /// Also count the messages of each topic, which takes a request to every leader; this counts
    /// offsets, so it includes transaction markers and records that compaction has removed
    #[arg(short, long)]
    messages: bool,
    /// Print only the names, without a header
    #[arg(short, long, conflicts_with_all = ["messages", "output", "json"])]
    quiet: bool,
}

#[derive(Debug, Serialize)]
struct List {
    topics: Vec<Listed>,
    #[serde(skip)]
    columns: Columns,
}

#[derive(Debug, Serialize)]
struct Listed {
    name: String,
    id: String,
    partitions: usize,
    replication_factor: usize,
    internal: bool,
    under_replicated_partitions: usize,
    leaderless_partitions: usize,
    /// The offsets that the logs span. It is null without `--messages`, or if a leader does not
    /// answer.
    messages: Option<i64>,
    /// The three settings are null if the user may not describe them.
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    cleanup_policy: Option<String>,
}

/// The brokers' responses about the topics.
struct Known {
    metadata: Metadata,
    settings: Described,
    ends: Ends,
}

impl Known {
    fn listed(&self, name: &str, topic: &Topic) -> Listed {
        let partitions = || topic.partitions.values();
        let factors = partitions().map(ottla_client::Partition::replication_factor);
        let leaderless = partitions().filter(|one| !self.metadata.is_available(one));
        let spans = topic.partitions.keys().map(|index| {
            let (start, end) = self.ends.get(&(name.to_owned(), *index))?;
            Some(end.as_ref()?.saturating_sub((*start)?))
        });
        let settings = self.settings.get(name).and_then(|one| one.as_deref().ok());
        let settings = settings.unwrap_or_default();
        Listed {
            name: name.to_owned(),
            id: topic_id(topic.id),
            partitions: topic.partitions.len(),
            replication_factor: factors.max().unwrap_or_default(),
            internal: topic.is_internal,
            under_replicated_partitions: partitions()
                .filter(|one| one.is_under_replicated())
                .count(),
            leaderless_partitions: leaderless.count(),
            messages: spans.sum(),
            retention_ms: value(settings, RETENTION_MS),
            retention_bytes: value(settings, RETENTION_BYTES),
            cleanup_policy: value(settings, CLEANUP_POLICY),
        }
    }
}

fn value<T: FromStr>(settings: &[Setting], key: &str) -> Option<T> {
    let setting = settings.iter().find(|setting| setting.key() == key)?;
    setting.value()?.parse().ok()
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.columns.quiet {
            let mut topics = self.topics.iter();
            return topics.try_for_each(|topic| writeln!(out, "{}", printable(&topic.name)));
        }
        let mut table = Table::new(&["NAME", "PARTITIONS", "REPLICAS", "MESSAGES"]);
        for topic in &self.topics {
            let factor = topic.replication_factor;
            let messages = optional(topic.messages);
            table.row([&topic.name, &topic.partitions, &factor, &messages]);
        }
        if !self.columns.messages {
            table = table.without(&["MESSAGES"]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let text = options.matching.as_deref().unwrap_or_default();
    let pattern = options.regex.then(|| compile(text)).transpose()?;
    let mut client = options.reporting.connect.client()?;
    let metadata = client.metadata(Topics::All).await?;
    let names = Internal::included_if(options.internal).visible(&metadata);
    let names = names.filter(|name| match &pattern {
        Some(pattern) => pattern.matches(name),
        None => name.contains(text),
    });
    let names: Vec<String> = names.cloned().collect();
    if !options.regex && text.contains(['*', '^', '$', '|', '[', '+', '?']) {
        say(
            "warning: no topic name can contain this text; add --regex if it is a regular expression",
        );
    }
    let mut known = Known {
        settings: Described::new(),
        ends: Ends::new(),
        metadata,
    };
    if !options.columns.quiet {
        note_additions(&client, &mut known.metadata).await;
    }
    if options.reporting.format() == OutputFormat::Json {
        let keys = [RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY];
        known.settings = described(&mut client, &names, Some(&keys)).await?;
    }
    if options.columns.messages {
        known.ends = ends(&mut client, &names, &known.metadata).await;
    }
    let topics = names.iter().filter_map(|name| {
        let topic = known.metadata.topics.get(name)?;
        Some(known.listed(name, topic))
    });
    let list = List {
        topics: topics.collect(),
        columns: options.columns,
    };
    let uncounted = list
        .topics
        .iter()
        .filter(|it| options.columns.messages && it.messages.is_none());
    let uncounted: Vec<_> = uncounted.map(|it| it.name.clone()).collect();
    if !uncounted.is_empty() {
        say(&format!(
            "warning: the messages of {} could not be counted; `ottla topic offsets` shows which partitions do not answer",
            listed(&uncounted)
        ));
    }
    if list.topics.is_empty() {
        access::note_hidden(&mut client, "topics").await;
    }
    print(&list, options.reporting.format())
}
