//! `ottla remote`: the object store behind tiered topics and backups (docs/tiered-storage.md).

pub(super) mod calls;
pub(super) mod problems;
mod status;
mod sweep;

use anyhow::Result;

use crate::Reporting;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Show what is stored, what waits for its upload, and what fails (exit code 1 if there is a problem)
    Status(Reporting),
    /// Delete the objects that neither a topic nor a backup needs, without waiting for the next scheduled sweep
    Sweep(sweep::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Status(reporting) => status::run(reporting).await,
        Command::Sweep(options) => sweep::run(options).await,
    }
}
