//! `ottla reassign auto`: sets `balance.enable` for the cluster.

use anyhow::Result;

use super::throttle;
use crate::configs::{self, Change, Kind};
use crate::dry_run::DryRun;
use crate::output::OutputFormat;
use crate::{Connect, say, value};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Whether the controller balances partitions automatically
    #[arg(value_parser = ["on", "off"])]
    state: String,
    /// Limit each broker's reassignment traffic, in bytes per second, such as 50MiB; the limit
    /// stays until `ottla reassign throttle --off`
    #[arg(long, value_name = "SIZE", value_parser = value::rate)]
    throttle: Option<u64>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    connect: Connect,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.connect.client()?;
    if options.throttle.is_some() && !options.dry_run.is_on {
        throttle::set_default(&mut client, options.throttle).await?;
    }
    let is_on = options.state == "on";
    let change = Change {
        kind: Kind::Broker,
        name: String::new(),
        configs: vec![("balance.enable", Some(is_on.to_string()))],
    };
    configs::alter(
        &mut client,
        &[change],
        options.dry_run.is_on,
        "balance.enable",
    )
    .await?;
    if options.dry_run.is_on {
        let limit = match options.throttle {
            Some(rate) => format!(", and limit moves to {} a second", value::bytes(rate)),
            None => String::new(),
        };
        let change = format!("turn automatic balancing {}{limit}", options.state);
        return options.dry_run.would_succeed(&change, OutputFormat::Table);
    }
    say(if is_on {
        "the controller balances the brokers: `ottla reassign status` shows its moves"
    } else {
        "the controller does not balance the brokers; moves that have already started continue"
    });
    Ok(())
}
