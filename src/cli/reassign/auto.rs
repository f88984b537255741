//! `ottla reassign auto`: sets `balance.enable` for the cluster.

use anyhow::Result;

use super::throttle;
use crate::configs::{self, Change, Kind};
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
    connect: Connect,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.connect.client()?;
    if options.throttle.is_some() {
        throttle::set_default(&mut client, options.throttle).await?;
    }
    let is_on = options.state == "on";
    let change = Change {
        kind: Kind::Broker,
        name: String::new(),
        configs: vec![("balance.enable", Some(is_on.to_string()))],
    };
    configs::alter(&mut client, &[change], false, "balance.enable").await?;
    say(if is_on {
        "the controller balances the brokers: `ottla reassign status` shows its moves"
    } else {
        "the controller does not balance the brokers; moves that have already started continue"
    });
    Ok(())
}
