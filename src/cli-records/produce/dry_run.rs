//! `ottla produce --dry-run`: reads and encodes all input, but sends nothing and creates no topic.

use std::slice;

use anyhow::Result;
use ottla_cli_base::output::counted;
use ottla_cli_base::say;
use ottla_cli_base::selection::partitions;
use ottla_client::{Client, ClientError, Topics};
use ottla_wire::error_code::ErrorCode;

use super::Options;
use super::input::Parsing;
use super::schemas::Schemas;
use super::sender::Source as _;

pub(super) async fn run(
    options: &Options,
    mut client: Client,
    parsing: Parsing,
    schemas: Option<Schemas>,
) -> Result<()> {
    let topic = &options.topic;
    let names = slice::from_ref(topic);
    let metadata = client
        .first_metadata(Topics::Named {
            names,
            may_create: false,
        })
        .await?;
    let partition_count = match metadata.existing(topic) {
        Ok(found) => {
            partitions(&metadata, names, options.partition.as_slice())?;
            found.partition_count()
        }
        Err(ClientError::Topic {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) => {
            say(&format!(
                "warning: topic {topic} does not exist; the broker would be asked to create it"
            ));
            // Any partition may exist then.
            u32::MAX
        }
        Err(error) => return Err(error.into()),
    };
    let mut lines = options.lines(parsing, partition_count, schemas).await;
    let mut count = 0;
    while let Some(chunk) = lines.next().await {
        lines.review(&chunk);
        count += chunk.decoded.entries.len();
    }
    lines.progress.finish();
    lines.ending(0)?;
    if options.quiet {
        return Ok(());
    }
    let change = format!("send {} to topic {topic}", counted(count, "record"));
    options.dry_run.would(&change, options.reporting.format())
}
