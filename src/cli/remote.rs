//! `ottla remote`: the object store behind tiered topics and backups (docs/tiered-storage.md).

pub(super) mod calls;
pub(super) mod problems;
mod status;
mod sweep;

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_client::remote::{Action, Receipt};

use ottla_cli_base::Reporting;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Show what is stored, what waits for its upload, and what fails (exit code 1 if there is a
    /// problem)
    Status(Reporting),
    /// Delete the objects that neither a topic nor a backup needs, without waiting for the next
    /// scheduled sweep
    Sweep(sweep::Options),
    /// Tell a cluster that has lost its metadata which prefix in the store is its own
    Attach {
        /// The name of the directory below remote.storage.url, as `ottla remote status` offers it
        #[arg(required_unless_present = "new")]
        prefix: Option<String>,
        /// Begin a new prefix, and leave the earlier tiered records and backups behind
        #[arg(long, conflicts_with = "prefix")]
        new: bool,
        #[command(flatten)]
        dry_run: DryRun,
        #[command(flatten)]
        reporting: Reporting,
    },
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Status(reporting) => status::run(reporting).await,
        Command::Attach {
            prefix,
            dry_run,
            reporting,
            ..
        } if dry_run.is_on => {
            let status = calls::status_of_store(&mut reporting.connect.client()?).await?;
            let change = match prefix {
                Some(prefix) => format!("attach the prefix {prefix}"),
                None if status.url.is_some() => {
                    bail!("the cluster has a prefix already: see `ottla remote status`")
                }
                None => {
                    "begin a new prefix, and leave the earlier tiered records and backups behind"
                        .to_owned()
                }
            };
            dry_run.would(&change, reporting.format())
        }
        Command::Attach {
            prefix, reporting, ..
        } => {
            let receipt = calls::act(
                &mut reporting.connect.client()?,
                &Action::Attach { prefix },
                "attachment",
                calls::ACTION_WITHIN,
            )
            .await?;
            print(
                &Done {
                    receipt,
                    text: "the prefix is attached; `ottla remote status` shows the next step"
                        .to_owned(),
                },
                reporting.format(),
            )
        }
        Command::Sweep(options) => sweep::run(options).await,
    }
}

/// The receipt of an action, and a sentence about it.
#[derive(serde::Serialize)]
pub(super) struct Done {
    #[serde(flatten)]
    pub(super) receipt: Receipt,
    #[serde(skip)]
    pub(super) text: String,
}

impl Report for Done {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", self.text)
    }
}
