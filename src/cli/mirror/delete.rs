//! `ottla mirror delete`.

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::{confirm, consequences, say};
use ottla_client::mirror::{MirrorStatus, Order};
use ottla_client::{Client, told};
use ottla_platform::shell::command_for;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;

use super::{Named, counted, find, send};
use crate::topic;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Also delete this cluster's copies of the topics that are not promoted
    #[arg(long)]
    delete_topics: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let name = &options.mirror.name;
    let mut client = options.mirror.reporting.connect.client()?;
    let mirror = find(&mut client, name).await?;
    let topics = unpromoted(&mirror);
    if !topics.is_empty() && !options.delete_topics {
        bail!(
            "mirror {name} still has topics that are not promoted ({}): keep them with \
             `ottla mirror promote {name}`, or add --delete-topics",
            listed(&topics)
        );
    }
    check_unprotected(&mut client, &mirror).await?;
    let doomed = if topics.is_empty() {
        format!("mirror {name}, which a reversal and the detection of late writes need")
    } else {
        format!(
            "mirror {name} and this cluster's copy of {}",
            listed(&topics)
        )
    };
    if !topics.is_empty() {
        consequences::announce(ottla_cli_base::extent::of_deletion(&client, &topics).await);
    }
    if options.dry_run.is_on {
        return options.dry_run.would(
            &format!("delete {doomed}"),
            options.mirror.reporting.format(),
        );
    }
    if !options.yes {
        confirm::deletion_of(&doomed)?;
    }
    if !topics.is_empty() {
        // A running mirror would create the topics again.
        send(&mut client, name, &Order::Pause).await?;
        delete_topics(&mut client, name)
            .await
            .with_context(|| format!("mirror {name} is paused, but not deleted"))?;
    }
    options.mirror.change(&Order::Delete, "deleted").await
}

pub(crate) fn unpromoted(mirror: &MirrorStatus) -> Vec<String> {
    let topics = mirror
        .topics
        .iter()
        .filter(|topic| topic.promotion.is_none());
    topics.map(|topic| topic.name.clone()).collect()
}

/// The controller decides on each topic alone, so it would delete the others and leave the mirror
/// incomplete.
async fn check_unprotected(client: &mut Client, mirror: &MirrorStatus) -> Result<()> {
    // The protection of a standby's copy takes effect only with the promotion.
    if mirror.standby {
        return Ok(());
    }
    let protected = topic::protected(client, &unpromoted(mirror)).await?;
    if let Some(first) = protected.first() {
        bail!(
            "nothing was deleted, because delete.protection is set on {}: lift it in this cluster \
             first, as in `{}`",
            listed(&protected),
            command_for("topic alter", first, "--set delete.protection=false")
        );
    }
    Ok(())
}

async fn delete_topics(client: &mut Client, mirror: &str) -> Result<()> {
    // Topics may have been added or promoted while the command waited for the confirmation.
    let mirror = find(client, mirror).await?;
    check_unprotected(client, &mirror).await?;
    let names = unpromoted(&mirror);
    let request = topic::delete_request(&names, client.timeout_ms());
    let answer = client.call_any(&request).await?;
    for topic in &answer.decode()?.responses {
        if topic.error_code != ErrorCode::UnknownTopicOrPartition {
            told(topic.error_code, topic.error_message.as_deref()).with_context(|| {
                format!(
                    "cannot delete topic {}",
                    topic.name.as_deref().unwrap_or_default()
                )
            })?;
        }
    }
    say(&format!(
        "deleted {}: {}",
        counted(names.len(), "topic"),
        listed(&names)
    ));
    Ok(())
}
