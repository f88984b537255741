//! `ottla broker decommission`: removes a broker from the cluster permanently.
//!
//! The controller does all the work, even if this command exits. `recommission` cancels the removal
//! while the broker is still registered, and afterwards allows the broker to join again.
//!
//! Every step can be repeated, so the command outlasts the broker that it talks to.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::failover::{is_interruption, repeat_if_interrupted};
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

/// What the command finds before it changes anything.
struct Start {
    has_begun: bool,
    has_left: bool,
    /// An earlier run of this command has left a throttle for this run to remove.
    was_throttled: bool,
    /// The topics whose throttle is older than the decommission, and stays.
    kept: BTreeSet<String>,
}

impl Start {
    async fn query(client: &mut Client, options: &Options) -> Result<Self> {
        let id = options.broker;
        let has_begun = assignments::is_decommissioned(client, id).await?;
        let was_throttled = has_begun && is_limited(client, id).await?;
        let mut kept = BTreeSet::new();
        if options.throttle.is_some() && !was_throttled {
            kept = wholly_throttled(client).await?;
            // Decommissions that overlap share one throttle, which the last of them removes.
            let cluster = client.cluster().await?;
            let leaving = assignments::leaving(client, &cluster).await?;
            if leaving.iter().any(|other| *other != id) {
                kept.clear();
            }
        }
        Ok(Self {
            has_begun,
            has_left: has_begun && !is_registered(&client.cluster().await?, id),
            was_throttled,
            kept,
        })
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let id = options.broker;
    let client = &mut options.connect.client()?;
    let start = repeat_if_interrupted(client, async |it| Start::query(it, &options).await).await?;
    let is_throttled = start.was_throttled || options.throttle.is_some();
    let finished = Finished::Departure {
        broker: id,
        kept: &start.kept,
    };
    let remove_throttle = async |it: &mut Client| unthrottle(it, finished).await;
    if start.has_left {
        say(&format!("broker {id} has left the cluster already"));
        if start.was_throttled && !options.dry_run.is_on {
            repeat_if_interrupted(client, &remove_throttle).await?;
        }
        return Ok(());
    }
    let plan = async |it: &mut Client| plan_without(it, id, options.throttle, options.force).await;
    let (topics, summary) = repeat_if_interrupted(client, plan).await?;
    if options.dry_run.is_on {
        let validate = async |it: &mut Client| assignments::validate(it, &[id], Some("none")).await;
        repeat_if_interrupted(client, validate).await?;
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
    let ends_by_itself = repeat_if_interrupted(client, async |it| {
        begin(it, &options, &start, &topics, finished).await
    })
    .await?;
    say(&format!(
        "the replicas of broker {id} are moving to other brokers: {summary}"
    ));
    if options.wait {
        let end = wait(client, id).await?;
        if is_throttled {
            repeat_if_interrupted(client, &remove_throttle).await?;
        }
        if end == End::Cancelled {
            bail!(
                "the decommission of broker {id} was cancelled, so it stays in the cluster; \
                 `ottla reassign status` shows the moves that continue"
            );
        }
        let advice = if crate::topic::restorable(client)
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

/// Sets the throttle and starts the decommission. Returns whether the controller removes the
/// throttle by itself.
async fn begin(
    client: &mut Client,
    options: &Options,
    start: &Start,
    topics: &BTreeSet<String>,
    finished: Finished<'_>,
) -> Result<bool> {
    let id = options.broker;
    let ends_by_itself = throttle_ends_by_itself(client).await?;
    if let Some(rate) = options.throttle {
        throttle_topics(client, topics, rate).await?;
    }
    if let Err(error) = assignments::set(client, &[id], Some("none")).await {
        if is_interruption(&error) {
            return Err(error);
        }
        // An interrupted attempt may have succeeded, although the controller refuses to repeat it
        // now that a broker has died.
        if start.has_begun || !assignments::is_decommissioned(client, id).await? {
            if options.throttle.is_some() {
                unthrottle(client, finished).await?;
            }
            return Err(error);
        }
    }
    if ends_by_itself && let Some(rate) = options.throttle {
        throttle_topics(client, topics, rate).await?;
    }
    Ok(ends_by_itself)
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
        if line.as_ref().is_err_and(is_interruption) {
            client.turn_to_next_broker();
        }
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
