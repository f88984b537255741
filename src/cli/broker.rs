//! `ottla broker`: shows the cluster's brokers, and controls which work is assigned to each.

pub(super) mod assignments;
mod config;
mod decommission;
mod describe;
mod drain;
mod list;
pub(crate) mod liveness;

use anyhow::Result;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List the registered brokers, including fenced ones
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Show a broker, its disks, and the topics that use the most space on it
    Describe(describe::Options),
    /// Read and change the settings of running brokers
    #[command(subcommand)]
    Config(config::Command),
    /// Move leadership away from brokers wherever possible, until they are recommissioned
    ///
    /// A drain also stops healing for these brokers: their replicas are not replaced, however long they
    /// are down.
    Drain(drain::Options),
    /// Remove a broker permanently: its replicas move to other brokers, and then its node exits
    Decommission(decommission::Options),
    /// Cancel a drain or a decommission, so that brokers can lead and receive replicas again
    Recommission(drain::Back),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => list::run(options).await,
        Command::Describe(options) => describe::run(options).await,
        Command::Config(command) => config::run(command).await,
        Command::Drain(options) => drain::run(options).await,
        Command::Decommission(options) => decommission::run(options).await,
        Command::Recommission(options) => drain::back(options).await,
    }
}
