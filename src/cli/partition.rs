//! `ottla partition`: commands about the leadership of partitions.

mod elect;
mod losses;

use anyhow::Result;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Compare the replicas of partitions that have no leader or a conflict, and choose a leader
    Elect(elect::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    let Command::Elect(options) = command;
    elect::run(&options).await
}
