//! `ottla quota`: limits how much of each broker's capacity users, client ids and addresses may
//! use.

mod entity;
mod list;
mod set;

use anyhow::Result;

pub(crate) use self::entity::{Words, warning_on_group};
pub(crate) use self::list::all;
pub(crate) use self::set::alter;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Set or remove the quotas of a user, a client id, a combination of both, or an IP address
    Set(set::Options),
    /// List quotas
    #[command(visible_alias = "ls")]
    List(list::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Set(options) => set::run(options).await,
        Command::List(options) => list::run(options).await,
    }
}
