//! `ottla mirror resume`.

use anyhow::Result;
use ottla_cli_base::dry_run::DryRun;
use ottla_client::mirror::Order;

use super::receipt::{Action, Outcome};
use super::{Named, find, send};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Mirror this topic again, after it was promoted and then deleted here (repeatable)
    #[arg(
        long = "topic",
        value_name = "TOPIC",
        value_delimiter = ',',
        conflicts_with = "accept_source"
    )]
    topics: Vec<String>,
    /// Follow a source that was recovered or restored, and take over its settings, ACLs and quotas
    #[arg(long)]
    accept_source: bool,
    #[command(flatten)]
    dry_run: DryRun,
    /// Do not ask for confirmation of --accept-source
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let Options {
        topics,
        accept_source,
        dry_run,
        yes,
        mirror,
    } = options;
    if dry_run.is_on && !accept_source {
        let action = match topics.as_slice() {
            [] => "resume".to_owned(),
            names => format!("copy {} again, and resume", names.join(", ")),
        };
        return mirror.plan(dry_run, &action).await;
    }
    let name = &mirror.name;
    let mut client = mirror.reporting.connect.client()?;
    if !topics.is_empty() {
        let receipt = send(&mut client, name, &Order::CopyAgain { topics }).await?;
        for note in receipt.notes {
            ottla_cli_base::say(&format!("warning: {note}"));
        }
    }
    if !accept_source {
        return mirror.change(&Order::Resume, "resumed").await;
    }
    let standby = find(&mut client, name).await?.standby;
    let mut accept = async |dry_run| {
        anyhow::Ok(Outcome {
            mirror: name,
            standby,
            dry_run,
            receipt: send(&mut client, name, &Order::AcceptSource { dry_run }).await?,
            action: Action::Accept,
        })
    };
    if !dry_run.is_on && !yes {
        accept(true)
            .await?
            .confirm("Follow the source as it is now?")?;
    }
    accept(dry_run.is_on)
        .await?
        .print(mirror.reporting.format())
}
