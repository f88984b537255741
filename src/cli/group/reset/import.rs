//! `ottla group import-offsets`: a reset whose new offsets come from a file.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use ottla_cli_base::{Reporting, input_file, inspect, say};
use ottla_client::Topics;
use ottla_platform::collect::CollectTree as _;

use super::goal::Goal;
use super::{Reset, check_group, conclude, of_scopes, plan};
use crate::group::offsets_file;
use crate::group::scope::TopicScope;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The group; it is created if it does not exist
    #[arg(value_name = "GROUP")]
    group: String,
    /// A file from `ottla group export-offsets` or `kafka-consumer-groups.sh --export`, or - for
    /// standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Create a share group, not a consumer group, if the group does not exist
    #[arg(long)]
    queue: bool,
    /// Only show what would change (default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Apply the new offsets
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    reporting: Reporting,
}

pub(crate) async fn run(options: Options) -> Result<()> {
    let group = options.group;
    crate::group::check_not_reserved(&group)?;
    let name = options.file.display();
    let bytes = input_file::read(&options.file).with_context(|| format!("cannot read {name}"))?;
    let file = offsets_file::parse(&bytes, &group)
        .with_context(|| format!("nothing was imported from {name}"))?;
    for remark in &file.remarks {
        say(remark);
    }
    let mut client = options.reporting.connect.client()?;
    let target = check_group(&mut client, &group, options.queue).await?;
    let mut names: Vec<_> = file.offsets.keys().map(|key| key.0.clone()).collect();
    names.dedup();
    let requested = Topics::Named {
        names: &names,
        may_create: false,
    };
    let scopes = file.offsets.keys().map(|(topic, partition)| TopicScope {
        topic: topic.clone(),
        partitions: Some(vec![*partition]),
    });
    let partitions = of_scopes(
        &scopes.collect::<Vec<_>>(),
        &client.metadata(requested).await?,
    )
    .with_context(|| format!("nothing was imported from {name}"))?;
    let goals = file.offsets.values().map(|offset| Goal::Offset(*offset));
    let committed = inspect::offsets(&mut client, &group, target.is_share).await?;
    let goals = partitions.into_iter().zip(goals).collect_tree();
    let reset = Reset {
        group,
        target,
        executed: options.execute,
        time: None,
        partitions: plan(&mut client, &goals, &committed).await?,
        undo: None,
    };
    conclude(&mut client, reset, options.reporting.format()).await
}
