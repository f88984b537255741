//! `ottla queue`: a share group together with its topics, its settings and its dead-letter topic.
//!
//! The cluster stores nothing else about a queue, so every share group is a queue, however it was
//! created.

mod create;
mod delete;
mod describe;
mod list;
pub(crate) mod retries;
mod summary;

use anyhow::Result;
use ottla_client::{Client, ClientError, Topics};
use ottla_config::share::TAKES_DEAD_LETTERS;
use ottla_platform::shell::{command_for, flag_with};
use ottla_wire::error_code::ErrorCode;

pub(crate) use self::create::{
    LETTER_OVERHEAD, LETTER_TOPIC_SETTINGS, RETRY_DELAY_MAX, SIZE_SETTING, needed_retry_delay_max,
    required_prefix,
};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::say;

use crate::group::redrive;

pub(crate) const LOCK: &str = "share.record.lock.duration.ms";
pub(crate) const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
pub(crate) const RETRY_DELAY: &str = "share.retry.delay.ms";
pub(crate) const NEEDED_BY_QUEUES: &str = "is a dead-letter topic; without it, the rejected jobs of its \
    queues pile up until deliveries stop";
pub(crate) const COPIES_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const COUNTS: &str = "WAITING jobs have yet to be delivered, and workers hold the LENT ones. DEAD is the total of all jobs that have \
    failed for good, so a redrive does not lower it. \"New dead letters\" in `ottla queue describe` counts those that are \
    not sent back yet.";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Create a queue with its topic and a dead-letter topic, or change the settings of a queue
    Create(create::Options),
    /// List the queues with their workers and jobs
    #[command(visible_alias = "ls", after_help = COUNTS)]
    List(list::Options),
    /// Show the jobs, dead letters and settings of a queue
    #[command(after_help = COUNTS)]
    Describe(describe::Options),
    /// Send the dead letters of a queue back, so that their jobs are delivered again
    Redrive(redrive::Options),
    /// Delete a queue with its progress and its settings, and with --with-topics also its jobs and
    /// dead letters
    Delete(delete::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Create(options) => create::run(options).await,
        Command::List(options) => list::run(options).await,
        Command::Describe(options) => describe::run(options).await,
        Command::Delete(options) => delete::run(options).await,
        Command::Redrive(options) => redrive::run(options, "Leave out --dry-run").await,
    }
}

/// All partitions of a topic. It has none if it does not exist.
pub(crate) async fn partitions_of(client: &mut Client, topic: &str) -> Result<Vec<(String, i32)>> {
    let names = [topic.to_owned()];
    let metadata = client
        .metadata(Topics::Named {
            names: &names,
            may_create: false,
        })
        .await?;
    let found = match metadata.existing(topic) {
        Err(ClientError::Topic {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) => return Ok(Vec::new()),
        found => found?,
    };
    let indexes = found.partitions.keys();
    Ok(indexes.map(|index| (topic.to_owned(), *index)).collect())
}

/// Warns if the topic does not seem to accept dead letters. The brokers may have other rules, or
/// create it themselves.
pub(crate) async fn review_dead_letter_topic(client: &mut Client, topic: &str) {
    let names = [topic.to_owned()];
    let found = configs::described(client, Kind::Topic, &names, &[TAKES_DEAD_LETTERS]).await;
    let is_enabled = found.is_ok_and(|values| values.iter().any(|(_, value)| value == "true"));
    if !is_enabled || !topic.starts_with("dlq.") {
        say(&format!(
            "warning: {topic} may not accept dead letters; by default, the topic must exist, start \
             with `dlq.` and have {TAKES_DEAD_LETTERS}=true"
        ));
    }
}

pub(crate) fn how_to_remove(queue: &str, topic: &str) -> String {
    let command = command_for("group delete-offsets", queue, &flag_with("--topic", topic));
    format!("`{command}` removes it from the queue")
}
