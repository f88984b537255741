//! `ottla reassign`: moves partitions to other brokers, and changes their number of replicas.
//!
//! - A plan has the file format of `kafka-reassign-partitions.sh`, so each tool can read the
//!   other's plans.
//! - The controller executes the moves by itself. No command has to keep running for a move to
//!   finish.

mod apply;
mod auto;
mod cancel;
mod check;
mod departure;
mod directories;
mod drops;
mod factor;
mod flaws;
mod layout;
mod moves;
mod outcomes;
mod plan;
mod plan_file;
mod polling;
mod release;
mod retarget;
mod status;
mod throttle;
pub(crate) mod uneven;
mod verify;
mod weakening;

use std::time::Duration;

use anyhow::Result;
use ottla_client::{Client, Metadata};
use ottla_telemetry::problems::Code;

pub(super) use self::apply::Moving;
pub(super) use self::auto::is_on as is_balancing;
pub(super) use self::departure::plan_without;
pub(super) use self::factor::{dropped_by_factor, with_factor};
pub(super) use self::layout::broker_ids;
pub(super) use self::moves::target_sizes;
pub(super) use self::polling::Polling;
pub(super) use self::release::{
    Finished, forgotten as forgotten_throttles, release as unthrottle, wholly_throttled,
};
pub(super) use self::throttle::{
    ends_by_itself as throttle_ends_by_itself, is_limited, set_for as throttle_topics,
};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Generate a reassignment plan, and show which replicas would move
    Plan(plan::Options),
    /// Start the reassignments in a plan; applying it again has no effect
    Apply(apply::Options),
    /// Show the reassignments in progress
    Status(status::Options),
    /// Check the progress of a plan, and remove its throttle if it is complete
    Verify(verify::Options),
    /// Cancel reassignments, so that partitions keep their original replicas
    #[command(
        after_help = "A move that takes a replica off a decommissioned or dead broker, and whose target is down or full, \
        gets another target instead."
    )]
    Cancel(cancel::Options),
    /// Set or remove the rate limit of the reassignments in progress
    Throttle(throttle::Options),
    /// Turn automatic balancing of replicas, disk usage and leaders on or off
    Auto(auto::Options),
}

/// Summarizes the moves in progress in one line.
pub(super) async fn progress(client: &mut Client) -> Result<String> {
    let status = status::Status::query(client, None).await?;
    if !status.is_empty() {
        return Ok(status.line());
    }
    let obstacles = obstacles(client).await;
    Ok(obstacles.unwrap_or_else(|| "waiting for the controller".to_owned()))
}

/// What holds the controller's moves back, and the cure.
async fn obstacles(client: &mut Client) -> Option<String> {
    let problems = crate::queries::problems::of_controller(client, Code::MoveBlocked).await;
    let lines: Vec<_> = problems
        .iter()
        .map(|it| format!("{}: {}", it.message, it.cure))
        .collect();
    (!lines.is_empty()).then(|| ottla_cli_base::output::printable(&lines.join("; ")))
}

/// Fills in the replicas that moves are adding, if a partition seems to be under-replicated.
/// If the controller does not answer or the user may not ask, all replicas count.
pub(super) async fn note_additions(client: &Client, metadata: &mut Metadata) {
    /// Topics must remain quick to describe while the cluster has no controller.
    const TIMEOUT: Duration = Duration::from_secs(1);
    let short = || metadata.partitions().filter(|it| it.is_under_replicated());
    let leaders = short().filter_map(|it| it.leader);
    let replicas = short().flat_map(|it| it.replicas.iter().copied());
    let Some(broker) = leaders
        .chain(replicas)
        .find_map(|id| metadata.brokers.get(&id))
    else {
        return;
    };
    // Use a separate connection, because after a timeout later requests would wait behind this one.
    let mut client = client.only(broker.address.clone());
    let Ok(Ok(ongoing)) = tokio::time::timeout(TIMEOUT, moves::ongoing(&mut client)).await else {
        return;
    };
    for ((topic, index), ongoing) in ongoing {
        let topic = metadata.topics.get_mut(&topic);
        // The move may have started or changed since the metadata was read.
        if let Some(partition) = topic.and_then(|topic| topic.partitions.get_mut(&index))
            && partition.replicas == ongoing.replicas
        {
            partition.adding = ongoing.adding;
        }
    }
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Plan(options) => plan::run(options).await,
        Command::Apply(options) => apply::run(options).await,
        Command::Status(options) => status::run(options).await,
        Command::Verify(options) => verify::run(options).await,
        Command::Cancel(options) => cancel::run(options).await,
        Command::Auto(options) => auto::run(options).await,
        Command::Throttle(options) => throttle::run(options).await,
    }
}
