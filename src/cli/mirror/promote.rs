//! `ottla mirror promote`.

use std::time::Duration;

use anyhow::{Result, bail};
use ottla_client::Client;
use ottla_client::mirror::Order;

use super::receipt::{Action, Outcome};
use super::{Named, send};
use crate::output::print;
use crate::value;
use crate::waiting::Waiting;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Promote only this topic (repeatable)
    #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Do not contact the source: give up the records that were not copied, and abort open transactions
    #[arg(long)]
    force: bool,
    /// Run the checks and show the result, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation of --force
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for the lag to reach zero and for open transactions to finish
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.mirror.reporting.connect.client()?;
    if options.force && !options.dry_run && !options.yes {
        let preview = promote(&mut client, &options, true).await?;
        preview
            .confirm("Promote these topics without any later records that the source may have?")?;
    }
    let outcome = promote(&mut client, &options, options.dry_run).await?;
    print(&outcome, options.mirror.reporting.format())
}

async fn promote<'a>(
    client: &mut Client,
    options: &'a Options,
    dry_run: bool,
) -> Result<Outcome<'a>> {
    let mirror = options.mirror.name.as_str();
    let order = Order::Promote {
        topics: options.topics.clone(),
        force: options.force,
        dry_run,
    };
    let action = if options.force {
        Action::Force
    } else {
        Action::Promote
    };
    let mut waiting = Waiting::new(options.within);
    loop {
        let receipt = send(client, mirror, &order).await?;
        let Some(reason) = &receipt.waiting_for else {
            return Ok(Outcome {
                mirror,
                dry_run,
                receipt,
                action,
            });
        };
        if !waiting.pause(reason).await {
            bail!("the promotion timed out: {reason}; run the command again once that has passed");
        }
    }
}
