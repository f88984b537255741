//! `ottla group`: lists, describes, configures and deletes groups, and resets, exports, imports and
//! deletes their offsets.
//!
//! The commands look a group up at its coordinator: first as a group of the consumer protocol
//! (KIP-848), then as a classic group, and then as a share group.

pub(super) mod added;
pub(super) mod ahead;
mod config;
pub(super) mod delete;
mod delete_offsets;
mod describe;
mod export;
mod lag;
pub(super) mod list;
mod offsets_file;
pub(super) mod redrive;
mod reset;
mod scope;
mod table;

use anyhow::Result;
use ottla_cli_base::inspect;
use ottla_client::Client;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List groups with their state and lag
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Show the offsets and lag, the members, or the state of groups
    Describe(describe::Options),
    /// Delete groups that have no members, along with their offsets
    #[command(visible_alias = "rm")]
    Delete(delete::Options),
    /// Reset the committed offsets of a group that has no members
    #[command(visible_alias = "seek")]
    ResetOffsets(reset::Options),
    /// Print a group's committed offsets as CSV or JSON
    #[command(
        after_help = "Each line is topic,partition,offset, as kafka-consumer-groups.sh --from-file expects. The metadata of the \
        commits is left out."
    )]
    #[command(visible_alias = "export")]
    ExportOffsets(export::Options),
    /// Set the committed offsets of a group that has no members from a file
    #[command(
        after_help = "The file may come from another group. If it names several groups in a first column, only the lines of \
        GROUP count. Semicolons, tabs or spaces may separate the fields, and a header may name the columns. An \
        unreadable line or an unknown partition prevents all changes."
    )]
    #[command(visible_alias = "import")]
    ImportOffsets(reset::import::Options),
    /// Delete a group's committed offsets for topics that it no longer consumes
    #[command(
        after_help = "The topics must still exist. For a share group, name only whole topics, and stop all members first."
    )]
    DeleteOffsets(delete_offsets::Options),
    /// Send the dead letters of a share group back to the topics that their records came from
    Redrive(redrive::GroupOptions),
    /// Show or change the settings of a group, such as the lock duration of a share group
    #[command(subcommand)]
    Config(config::Command),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => list::run(options).await,
        Command::Describe(options) => describe::run(options).await,
        Command::Delete(options) => delete::run(options).await,
        Command::ResetOffsets(options) => reset::run(options).await,
        Command::ExportOffsets(options) => export::run(options).await,
        Command::ImportOffsets(options) => reset::import::run(options).await,
        Command::DeleteOffsets(options) => delete_offsets::run(options).await,
        Command::Redrive(options) => Box::pin(redrive::run_for_group(options)).await,
        Command::Config(command) => config::run(command).await,
    }
}

/// The brokers refuse such a change too, but can only say that it is not authorized.
fn check_not_reserved(group: &str) -> Result<()> {
    anyhow::ensure!(
        group != ottla_metadata::schedules::GROUP,
        "the group {group} holds the progress of the schedules, and only the brokers change it; see `ottla schedule --help`"
    );
    Ok(())
}

pub(super) async fn check_exists(client: &mut Client, group: &str) -> Result<()> {
    match inspect::inspect(client, group).await? {
        Some(_) => Ok(()),
        None => Err(inspect::no_such_group(group)),
    }
}
