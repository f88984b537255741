//! `ottla broker decommission`: a broker leaves the cluster for good.
//!
//! The controller does all of it, whether this command lives on or not. `recommission` takes it back as long as the broker is
//! registered, and lets it in anew later.

use std::time::Duration;

use anyhow::Result;
use ottla_client::Client;
use tokio::time::sleep;

use super::assignments;
use crate::reassign::{plan_without, progress, throttle_topics, unthrottle};
use crate::{Connect, confirm, say, value};

/// Between two looks at how far it is.
const PAUSE: Duration = Duration::from_secs(1);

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
    /// Wait until the broker has left, then remove the throttle; the reassignments continue if you
    /// interrupt the command
    #[arg(long)]
    wait: bool,
    /// Start even if the other brokers appear to have too little disk space
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connect: Connect,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let id = options.broker;
    let mut client = options.connect.client()?;
    if !is_registered(&mut client, id).await?
        && assignments::is_decommissioned(&mut client, id).await?
    {
        say(&format!("broker {id} has left the cluster already"));
        return if options.throttle.is_some() {
            unthrottle(&mut client).await
        } else {
            Ok(())
        };
    }
    let (topics, summary) = plan_without(&mut client, id, options.throttle, options.force).await?;
    if !options.yes {
        confirm::ask(
            &format!("Take broker {id} out of the cluster? {summary}."),
            "nothing was changed",
        )?;
    }
    if let Some(rate) = options.throttle {
        throttle_topics(&mut client, &topics, rate).await?;
    }
    if let Err(refusal) = assignments::set(&mut client, &[id], Some("none")).await {
        if options.throttle.is_some() {
            unthrottle(&mut client).await?;
        }
        return Err(refusal);
    }
    say(&format!(
        "the replicas of broker {id} move to others: {summary}"
    ));
    if options.wait {
        wait(&mut client, id).await?;
        if options.throttle.is_some() {
            unthrottle(&mut client).await?;
        }
        say(&format!(
            "broker {id} has left the cluster, and its node ends: its data are not needed any more"
        ));
    }
    Ok(())
}

async fn is_registered(client: &mut Client, id: i32) -> Result<bool> {
    let cluster = client.cluster().await?;
    Ok(cluster.brokers.iter().any(|broker| broker.id == id))
}

/// Returns once the broker is not registered any more. A cluster that does not answer for a moment is asked again.
async fn wait(client: &mut Client, id: i32) -> Result<()> {
    let mut last = String::new();
    loop {
        let line = match is_registered(client, id).await {
            Ok(false) => return Ok(()),
            Ok(true) => progress(client).await,
            Err(error) => Err(error),
        };
        let line = line.unwrap_or_else(|error| format!("{error:#}"));
        if line != last {
            say(&line);
            last = line;
        }
        sleep(PAUSE).await;
    }
}
