//! `ottla group export-offsets`: a group's committed offsets, in the CSV format of
//! `kafka-consumer-groups.sh --export`.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::inspect::{self, share_group};
use ottla_cli_base::output::{Report, print, printable};
use ottla_cli_base::{Reporting, access};
use ottla_client::Said;
use ottla_platform::shell::command_for;
use serde::{Deserialize, Serialize};

use super::scope::TopicScope;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The group
    #[arg(value_name = "GROUP")]
    group: String,
    /// Only this topic, or some of its partitions (repeatable)
    #[arg(long = "topic", value_name = "TOPIC[:N,...]")]
    topics: Vec<TopicScope>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Export {
    pub(super) group: Option<String>,
    pub(super) offsets: Vec<Exported>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Exported {
    pub(super) topic: String,
    #[serde(deserialize_with = "ottla_cli_base::input_file::whole")]
    pub(super) partition: i32,
    #[serde(deserialize_with = "ottla_cli_base::input_file::whole")]
    pub(super) offset: i64,
}

impl Report for Export {
    /// There is no header, because Kafka's tool would refuse it. Topic names never need quoting.
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        self.offsets.iter().try_for_each(|one| {
            let topic = printable(&one.topic);
            writeln!(out, "{topic},{},{}", one.partition, one.offset)
        })
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let group = options.group;
    let scopes = options.topics;
    let mut client = options.reporting.connect.client()?;
    let found = share_group(&mut client, &group).await;
    let is_share = found.with_context(|| format!("group {group}"))?.is_some();
    let committed = inspect::offsets(&mut client, &group, is_share).await;
    let mut offsets = Vec::new();
    for ((topic, partition), outcome) in committed.with_context(|| format!("group {group}"))? {
        if !scopes.is_empty() && !scopes.iter().any(|scope| scope.wants(&topic, partition)) {
            continue;
        }
        match outcome {
            Ok(committed) => offsets.extend(committed.map(|one| Exported {
                topic,
                partition,
                offset: one.offset,
            })),
            Err(code) => bail!("nothing was exported: {topic}-{partition}: {}", Said(code)),
        }
    }
    let is_empty = |scope: &&TopicScope| {
        !offsets
            .iter()
            .any(|one| scope.wants(&one.topic, one.partition))
    };
    if let Some(TopicScope { topic, .. }) = scopes.iter().find(is_empty) {
        let finding = format!("group {group} has no offsets in the selected partitions of {topic}");
        let advice = format!(
            "`{}` shows its offsets",
            command_for("group describe", &group, "")
        );
        return Err(access::no_offsets(&mut client, &finding, &advice).await);
    }
    if offsets.is_empty() {
        let finding = format!("group {group} has no offsets");
        let advice = "`ottla group list` shows the groups";
        return Err(access::no_offsets(&mut client, &finding, advice).await);
    }
    if scopes.is_empty() {
        access::note_hidden(&mut client, "topics").await;
    }
    let group = Some(group);
    print(&Export { group, offsets }, options.reporting.format())
}
