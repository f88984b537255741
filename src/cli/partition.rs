//! `ottla partition`: commands about the leadership of partitions.

mod bulk;
mod elect;
mod losses;

use anyhow::Result;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Elect the preferred leaders, or choose one for partitions that have no leader or a conflict
    Elect(elect::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    let Command::Elect(options) = command;
    elect::run(&options).await
}
