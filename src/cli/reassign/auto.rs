//! `ottla reassign auto`: sets `balance.enable` for the cluster, and tells other commands about it.

use std::collections::BTreeSet;

use anyhow::Result;
use ottla_balance::{Extent, draft};
use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::{Connect, say, value};
use ottla_client::Client;
use ottla_config::keys::broker_keys::BALANCE_ENABLE;

use super::layout::Layout;
use super::plan_file::Target;
use super::throttle;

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
        configs: vec![(BALANCE_ENABLE.name, Some(is_on.to_string()))],
    };
    configs::alter(
        &mut client,
        &[change],
        options.dry_run.is_on,
        BALANCE_ENABLE.name,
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

/// Whether automatic balancing is on. `None` if the user may not read that.
pub(crate) async fn is_on(client: &mut Client) -> Result<Option<bool>> {
    let brokers = client.cluster().await?.brokers;
    let live = brokers.iter().filter(|it| !it.is_fenced);
    let live: Vec<_> = live.map(|it| it.id.to_string()).collect();
    let set = configs::readable(client, Kind::Broker, &live, &[BALANCE_ENABLE.name]).await?;
    let is_on = set.values.iter().any(|(_, value)| value == "true");
    Ok(set.forbidden.is_empty().then_some(is_on))
}

/// Warns if automatic balancing will not leave the cluster as it is with these `targets`.
pub(super) async fn warn_of_undoing(
    client: &mut Client,
    layout: &Layout,
    targets: &[Target],
) -> Result<()> {
    if targets.is_empty() || is_on(client).await? != Some(true) {
        return Ok(());
    }
    let places = layout.places(&BTreeSet::new())?;
    let moves = draft(
        &places,
        &layout.movables_after(targets),
        Extent::Even,
        usize::MAX,
    )
    .moves;
    if !moves.is_empty() {
        say(
            "warning: automatic balancing is on and this leaves the brokers uneven, so the controller \
             will move these partitions or others at once; `ottla reassign auto off` prevents that",
        );
    }
    Ok(())
}
