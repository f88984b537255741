//! `ottla topic deleted`, and how `restore` and `purge` find a kept topic.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, print};
use ottla_cli_base::value::rfc3339;
use ottla_client::{Client, ClientError};
use ottla_platform::shell::command_for;
use ottla_wire::Uuid;
use ottla_wire::messages::list_kept_topics::ListKeptTopicsRequest;
use serde::Serialize;

use super::topic_id;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

/// A deleted topic that the cluster keeps.
#[derive(Debug, Serialize)]
pub(super) struct Kept {
    pub(super) topic: String,
    #[serde(skip)]
    pub(super) id: Uuid,
    pub(super) topic_id: String,
    pub(super) partitions: i32,
    pub(super) deleted_at_ms: i64,
    #[serde(rename = "kept_until_ms")]
    pub(super) until_ms: i64,
}

#[derive(Debug, Serialize)]
struct Listing {
    topics: Vec<Kept>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let topics = kept(&mut client, None).await?;
    if topics.is_empty() {
        ottla_cli_base::access::note_hidden(&mut client, "topics").await;
    }
    print(&Listing { topics }, options.reporting.format())
}

/// The kept topics with these names, or all of them. The latest deletion comes first.
pub(super) async fn kept(
    client: &mut Client,
    names: Option<&[String]>,
) -> Result<Vec<Kept>, ClientError> {
    let request = ListKeptTopicsRequest {
        names: names.map(|names| names.iter().map(|name| name.as_str().into()).collect()),
    };
    let answer = client.call_any(&request).await?;
    let topics = answer.decode()?.topics.into_iter().map(|topic| Kept {
        topic: topic.name.into_owned(),
        id: topic.topic_id,
        topic_id: topic_id(topic.topic_id),
        partitions: topic.partition_count,
        deleted_at_ms: topic.deleted_at_ms,
        until_ms: topic.kept_until_ms,
    });
    Ok(topics.collect())
}

/// The names of the deleted topics that can be restored. Apache Kafka and older releases keep none.
pub(crate) async fn restorable(client: &mut Client) -> Result<Vec<String>, ClientError> {
    match kept(client, None).await {
        Err(ClientError::NoCommonVersion { .. }) => Ok(Vec::new()),
        found => Ok(found?.into_iter().map(|it| it.topic).collect()),
    }
}

/// The message for a missing topic, if the cluster still keeps it.
pub(crate) async fn how_to_restore(client: &mut Client, name: &str) -> Option<String> {
    let found = kept(client, Some(&[name.to_owned()])).await.ok()?;
    let until = rfc3339_seconds(found.first()?.until_ms);
    Some(format!(
        "topic {name} was deleted, and `{}` can bring it back until {until}",
        command_for("topic restore", name, "")
    ))
}

/// The message for a name, or a name and an id, that no kept topic has.
pub(super) fn not_kept(name: &str, id: Option<&str>) -> String {
    let id = id.map(|id| format!(" with the id {id}"));
    format!(
        "no deleted topic {name}{} is kept, or you may not describe it; `ottla topic deleted` lists the kept topics",
        id.unwrap_or_default()
    )
}

/// A time to the second.
pub(super) fn rfc3339_seconds(ms: i64) -> String {
    rfc3339(ms - ms % 1000)
}

impl Report for Listing {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.topics.is_empty() {
            return writeln!(out, "No deleted topic is kept.");
        }
        let mut table = Table::new(&["TOPIC", "ID", "PARTITIONS", "DELETED", "KEPT UNTIL"]);
        for kept in &self.topics {
            table.row([
                &kept.topic,
                &kept.topic_id,
                &kept.partitions,
                &rfc3339_seconds(kept.deleted_at_ms),
                &rfc3339_seconds(kept.until_ms),
            ]);
        }
        table.write(out)
    }
}
