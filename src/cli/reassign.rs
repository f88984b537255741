//! `ottla reassign`: partitions go to other brokers, and get more or fewer replicas.
//!
//! - A plan is a file of `kafka-reassign-partitions.sh`: each tool reads what the other one writes.
//! - The controller carries moves out by itself. Every command here asks, prints and ends; none has to live on.

mod apply;
mod auto;
mod cancel;
mod check;
mod directories;
mod factor;
mod layout;
mod moves;
mod outcomes;
mod plan;
mod plan_file;
mod status;
mod throttle;
mod verify;

use anyhow::Result;

use super::client::Client;

pub(super) use self::apply::Moving;
pub(super) use self::factor::with_factor;
pub(super) use self::plan::without as plan_without;
pub(super) use self::throttle::{clear_if_idle as unthrottle, set_for as throttle_topics};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Say what would have to move, and store it as a plan
    Plan(plan::Options),
    /// Begin what a plan says; doing so again changes nothing
    Apply(apply::Options),
    /// Show the moves that are going on
    Status(status::Options),
    /// Say how far a plan is carried out; once it is, throttles are taken away
    Verify(verify::Options),
    /// Take moves back: partitions stay where they were
    Cancel(cancel::Options),
    /// Hold the moves that are going on to a rate, or to none
    Throttle(throttle::Options),
    /// Have the controller keep replicas, their bytes and leaders even by itself, or not
    Auto(auto::Options),
}

/// How far the moves are that are going on, in a line.
pub(super) async fn progress(client: &mut Client) -> Result<String> {
    let status = status::Status::ask(client, None).await?;
    Ok(if status.is_empty() {
        "waiting for the controller".to_owned()
    } else {
        status.line()
    })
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
