//! `ottla topic`: create, list, describe, delete, alter, offsets.

mod alter;
mod config;
mod create;
mod delete;
mod deleted;
mod describe;
mod eligible;
pub(super) mod expiry;
mod grow;
mod list;
mod offsets;
mod purge;
mod restore;
mod settings;
mod trim;

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_config::TopicConfigError;
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

pub(super) use self::create::{create_each, create_one};
pub(super) use self::delete::{delete_request, is_internal, protected};
pub(crate) use self::deleted::{how_to_restore, restorable};
pub(super) use self::describe::topic_id;
pub(super) use self::eligible::{Eligible, eligible_leaders};
pub(super) use self::grow::add_partitions;
pub(super) use self::settings::{MIN_INSYNC_REPLICAS, described, min_insync_replicas, settings};
use ottla_cli_base::output::{OutputFormat, Report, Table, print};
use ottla_client::if_denied;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Create topics
    Create(create::Options),
    /// List topics
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Show settings and partitions of topics
    #[command(
        after_help = "ELR lists the eligible leader replicas, which are outside the ISR but have every acknowledged record. The \
        last known ELR lists those that were eligible earlier. In a tiered topic, SIZE and DISK count only local \
        records, and LOG-START covers both tiers. REMOTE is the size in the object store, LOCAL-START the first \
        offset on the leader's disk, and REMOTE-END the first that is not uploaded."
    )]
    Describe(describe::Options),
    /// Delete topics and their records
    #[command(visible_alias = "rm")]
    Delete(delete::Options),
    /// List the deleted topics that can still be restored
    Deleted(deleted::Options),
    /// Bring a deleted topic back, with its records, settings and committed offsets
    Restore(restore::Options),
    /// Remove deleted topics for good, and free their disk space
    Purge(purge::Options),
    /// Change the settings, partition count or replication factor of topics
    Alter(alter::Options),
    /// Show or change the settings of a topic
    #[command(subcommand)]
    Config(config::Command),
    /// Show the earliest or latest offset of each partition, or the offset for a timestamp
    Offsets(offsets::Options),
    /// Delete the oldest records of a topic, or all of them
    #[command(alias = "trim-prefix")]
    Trim(trim::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Create(options) => create::run(options).await,
        Command::List(options) => list::run(options).await,
        Command::Describe(options) => describe::run(options).await,
        Command::Delete(options) => delete::run(options).await,
        Command::Deleted(options) => deleted::run(options).await,
        Command::Restore(options) => restore::run(options).await,
        Command::Purge(options) => purge::run(options).await,
        Command::Alter(options) => alter::run(options).await,
        Command::Config(command) => config::run(command).await,
        Command::Offsets(options) => offsets::run(options).await,
        Command::Trim(options) => trim::run(options).await,
    }
}

/// The outcome for each topic that a command was asked to change.
#[derive(Debug, Default, Serialize)]
struct Outcomes {
    topics: Vec<TopicOutcome>,
}

#[derive(Debug, Serialize)]
struct TopicOutcome {
    topic: String,
    /// `created`, `exists`, ... or `failed`
    status: &'static str,
    /// Kafka's name of the error.
    error: Option<&'static str>,
    #[serde(skip)]
    code: ErrorCode,
    message: Option<String>,
    /// When a deleted topic that the cluster keeps will be purged.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept_until_ms: Option<i64>,
    /// The groups that read a topic which has grown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<grow::Reader>,
}

impl Outcomes {
    fn done(&mut self, topic: impl Into<String>, status: &'static str) {
        self.topics.push(TopicOutcome {
            topic: topic.into(),
            status,
            error: None,
            code: ErrorCode::None,
            message: None,
            kept_until_ms: None,
            groups: Vec::new(),
        });
    }

    /// Records a failure with the broker's message, or with the code's default message if there is
    /// none.
    fn failed(&mut self, topic: impl Into<String>, code: ErrorCode, message: Option<&str>) {
        let message = message.filter(|text| !text.is_empty());
        self.topics.push(TopicOutcome {
            topic: topic.into(),
            status: "failed",
            error: Some(code.name()),
            code,
            message: Some(message.unwrap_or_else(|| code.message()).to_owned()),
            kept_until_ms: None,
            groups: Vec::new(),
        });
    }

    /// Prints the outcomes. Returns an error if any topic failed, so that the exit code shows it.
    fn finish(&self, format: OutputFormat, action: &str) -> Result<()> {
        print(self, format)?;
        let failed = self
            .topics
            .iter()
            .filter(|topic| topic.error.is_some())
            .count();
        if failed > 0 {
            let errors: String = self.topics.iter().filter_map(|topic| topic.error).collect();
            // The broker returns Kafka's message, which does not say how to fix the problem.
            let no_store = Some(TopicConfigError::RemoteStorage.to_string());
            let advice = if self.topics.iter().any(|topic| topic.message == no_store) {
                "; tiered storage needs remote.storage.url on all ottla brokers"
            } else {
                ""
            };
            bail!(
                "{failed} of {} topics could not be {action}{advice}{}",
                self.topics.len(),
                if_denied(&errors)
            );
        }
        Ok(())
    }
}

impl Report for Outcomes {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TOPIC", "STATUS"]);
        for topic in &self.topics {
            let status = match (topic.error, &topic.message) {
                (Some(error), Some(message)) => format!("{error}: {message}"),
                _ => topic.kept_until_ms.map_or_else(
                    || topic.status.to_owned(),
                    |until| {
                        let until = deleted::rfc3339_seconds(until);
                        format!("deleted; `ottla topic restore` can bring it back until {until}, unless a disk runs low on space")
                    },
                ),
            };
            table.row([&topic.topic, &status]);
        }
        table.write(out)
    }
}
