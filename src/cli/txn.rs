//! `ottla txn`: the transactions that coordinators know, and the hanging ones that no coordinator
//! knows.

mod abort;
mod describe;
mod hanging;
mod list;
mod visibility;

use anyhow::Result;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List transactional ids, or find hanging transactions
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Show the producer of a transactional id, and its last transaction
    Describe(describe::Options),
    /// Abort the open transaction of a transactional id, or a hanging transaction in a partition
    Abort(abort::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => list::run(options).await,
        Command::Describe(options) => describe::run(options).await,
        Command::Abort(options) => abort::run(options).await,
    }
}
