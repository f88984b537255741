//! `ottla broker decommission`: removes a broker from the cluster permanently.
//!
//! The controller does all the work, even if this command exits. `recommission` cancels the removal
//! while the broker is still registered, and afterwards allows the broker to join again.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::{Connect, confirm, say, value};
use ottla_client::{Client, Cluster};

use super::assignments;
use crate::reassign::{
    Finished, Polling, is_limited, plan_without, progress, throttle_ends_by_itself,
    throttle_topics, unthrottle, wholly_throttled,
};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The broker's id
    #[arg(value_name = "ID")]
    broker: i32,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Limit the reassignment traffic that each broker sends and fetches, in bytes per second, such
    /// as 50MiB; in-sync replicas are not throttled
    #[arg(long, value_name = "SIZE", value_parser = value::rate)]
    throttle: Option<u64>,
    /// Wait until the broker has left; the reassignments continue if you interrupt the command
    #[arg(long)]
    wait: bool,
    /// Start even if the other brokers appear to have too little disk space; replicas that fit
    /// nowhere wait for space
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    connect: Connect,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let id = options.broker;
    let mut client = options.connect.client()?;
    let has_begun = assignments::is_decommissioned(&mut client, id).await?;
    // An earlier run of this command may have left a throttle for this run to remove.
    let was_throttled = has_begun && is_limited(&mut client, id).await?;
    let is_throttled = was_throttled || options.throttle.is_some();
    let mut kept = BTreeSet::new();
    if is_throttled && !was_throttled {
        kept = wholly_throttled(&mut client).await?;
        // Decommissions that overlap share one throttle, which the last of them removes.
        let cluster = client.cluster().await?;
        let leaving = assignments::leaving(&mut client, &cluster).await?;
        if leaving.iter().any(|other| *other != id) {
            kept.clear();
        }
    }
    let finished = Finished::Departure {
        broker: id,
        kept: &kept,
    };
    if has_begun && !is_registered(&client.cluster().await?, id) {
        say(&format!("broker {id} has left the cluster already"));
        if was_throttled && !options.dry_run.is_on {
            unthrottle(&mut client, finished).await?;
        }
        return Ok(());
    }
    let (topics, summary) = plan_without(&mut client, id, options.throttle, options.force).await?;
    if options.dry_run.is_on {
        assignments::validate(&mut client, &[id], Some("none")).await?;
        let change = format!("take broker {id} out of the cluster: {summary}");
        return options.dry_run.would_succeed(&change, OutputFormat::Table);
    }
    if !options.yes {
        confirm::ask(
            &format!("Take broker {id} out of the cluster? {summary}."),
            "nothing was changed",
        )?;
    }
    client.avoid(id);
    let ends_by_itself = throttle_ends_by_itself(&mut client).await?;
    if let Some(rate) = options.throttle {
        throttle_topics(&mut client, &topics, rate).await?;
    }
    if let Err(refusal) = assignments::set(&mut client, &[id], Some("none")).await {
        if options.throttle.is_some() {
            unthrottle(&mut client, finished).await?;
        }
        return Err(refusal);
    }
    if ends_by_itself && let Some(rate) = options.throttle {
        throttle_topics(&mut client, &topics, rate).await?;
    }
    say(&format!(
        "the replicas of broker {id} are moving to other brokers: {summary}"
    ));
    if options.wait {
        let end = wait(&mut client, id).await?;
        if is_throttled {
            unthrottle(&mut client, finished).await?;
        }
        if end == End::Cancelled {
            bail!(
                "the decommission of broker {id} was cancelled, so it stays in the cluster; \
                 `ottla reassign status` shows the moves that continue"
            );
        }
        let advice = if crate::topic::restorable(&mut client)
            .await
            .is_ok_and(|it| it.is_empty())
        {
            "its data is no longer needed"
        } else {
            "deleted topics have not moved, so keep its data if you may restore one that `ottla topic deleted` lists"
        };
        say(&format!(
            "broker {id} has left the cluster, and its node exits: {advice}"
        ));
    } else if is_throttled && !ends_by_itself {
        say(&format!(
            "the throttle stays after the broker has left: `ottla broker decommission {id} --wait` waits for that and removes it"
        ));
    }
    Ok(())
}

fn is_registered(cluster: &Cluster, id: i32) -> bool {
    cluster.brokers.iter().any(|broker| broker.id == id)
}

/// How a decommission has ended.
#[derive(PartialEq)]
enum End {
    Left,
    Cancelled,
}

/// Waits for the end of the decommission.
async fn wait(client: &mut Client, id: i32) -> Result<End> {
    let mut polling = Polling::new(client.timeout());
    let mut has_begun = false;
    loop {
        let line = match end(client, id, &mut has_begun).await {
            Ok(Some(end)) => return Ok(end),
            Ok(None) => progress(client).await,
            Err(error) => Err(error),
        };
        polling.pause(line).await?;
    }
}

/// The broker that answers may not know of the decommission yet, so it counts as cancelled only
/// after an answer has shown it. `has_begun` remembers that.
async fn end(client: &mut Client, id: i32, has_begun: &mut bool) -> Result<Option<End>> {
    let cluster = client.cluster().await?;
    if !is_registered(&cluster, id) {
        return Ok(Some(End::Left));
    }
    let restrictions = assignments::of_all(client, &cluster).await?;
    match restrictions.get(&id).map(String::as_str) {
        Some("none") => *has_begun = true,
        None | Some("all" | "replicas") if *has_begun => return Ok(Some(End::Cancelled)),
        _ => {}
    }
    Ok(None)
}
