//! `ottla schema`: the subjects and versions of a schema registry.

pub mod check;
pub mod config;
pub mod delete;
pub mod diff;
pub mod enable;
mod file;
pub mod import;
pub mod list;
pub mod register;
pub mod show;

use anyhow::Result;

pub use self::config::{LEVELS, MODES};
pub use self::file::read_file;
use ottla_encoding::registry::Registry;

use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::registry_location::Location;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the subjects with their latest versions
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Print a version of a subject, or the schema with an id
    #[command(alias = "get", alias = "describe")]
    Show(show::Options),
    /// Add the schema in a file to a subject
    Register(register::Options),
    /// Add the schemas from a copy of the topic `_schemas` that the registry lacks, with their ids
    Import(import::Options),
    /// Check whether the schema in a file is compatible with a subject (exit code 1 if it is not)
    Check(check::Options),
    /// Show the differences between two versions of a subject, or between a version and a file
    Diff(diff::Options),
    /// Delete a subject or one of its versions
    Delete(delete::Options),
    /// Show or change the compatibility level and the mode, of a subject or of the registry
    Config(config::Options),
    /// Turn on the cluster's own registry after an upgrade
    Enable(enable::Options),
}

pub async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => list::run(options).await,
        Command::Show(options) => show::run(options).await,
        Command::Register(options) => register::run(options).await,
        Command::Import(options) => import::run(options).await,
        Command::Check(options) => check::run(options).await,
        Command::Diff(options) => diff::run(options).await,
        Command::Delete(options) => delete::run(options).await,
        Command::Config(options) => config::run(options).await,
        Command::Enable(options) => enable::run(options).await,
    }
}

/// The flags of every command that calls a registry.
#[derive(Debug, clap::Args)]
struct Common {
    #[command(flatten)]
    reporting: Reporting,
    #[command(flatten)]
    location: Box<Location>,
}

impl Common {
    fn registry(&self) -> Result<Registry> {
        self.location.open(&self.reporting.connect)
    }

    fn print(&self, report: &impl Report) -> Result<()> {
        print(report, self.reporting.format())
    }
}
