//! `ottla mirror`: copies another cluster with the same offsets, and fails over from it
//! (docs/mirror.md).

mod alter;
mod choices;
mod create;
mod delete;
mod list;
mod progress;
mod promote;
mod receipt;
mod resume;
pub(crate) mod site;
mod source_config;
mod status;
mod switch;
mod verify;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use ottla_client::mirror::{MirrorStatus, Order, Receipt};
use ottla_client::{Client, ClientError};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

pub(crate) use self::delete::unpromoted;
use ottla_cli_base::Reporting;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, counted, print, printable};
use ottla_cli_base::waiting::Waiting;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Start copying topics, group offsets, ACLs and quotas from a Kafka or ottla cluster
    Create(Box<create::Options>),
    /// List the mirrors
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Show the lag of mirrors and anything that has stopped (exit code 1 if a mirror has a fault)
    #[command(alias = "describe")]
    Status(status::Options),
    /// Change the options or the credentials of a mirror, or turn it into a standby
    Alter(Box<alter::Options>),
    /// Stop copying until the mirror is resumed
    Pause {
        #[command(flatten)]
        dry_run: DryRun,
        #[command(flatten)]
        mirror: Named,
    },
    /// Continue a paused mirror, and retry its stopped partitions
    Resume(resume::Options),
    /// Stop mirroring topics and make them writable
    Promote(promote::Options),
    /// Make this cluster the active one, and make the ottla cluster that was its source follow it
    Switch(Box<switch::Options>),
    /// Compare the copy with its source, including every record (exit code 1 if they differ)
    Verify(verify::Options),
    /// Delete a mirror and its credentials
    #[command(visible_alias = "rm")]
    Delete(delete::Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Named {
    /// The name of the mirror
    name: String,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Create(options) => create::run(*options).await,
        Command::List(options) => list::run(options).await,
        Command::Status(options) => status::run(options).await,
        Command::Alter(options) => alter::run(*options).await,
        Command::Pause { dry_run, mirror } if dry_run.is_on => mirror.plan(dry_run, "pause").await,
        Command::Pause { mirror, .. } => mirror.change(&Order::Pause, "paused").await,
        Command::Resume(options) => resume::run(options).await,
        Command::Switch(options) => switch::run(*options).await,
        Command::Verify(options) => verify::run(options).await,
        Command::Promote(options) => promote::run(options).await,
        Command::Delete(options) => delete::run(options).await,
    }
}

impl Named {
    /// Checks that the mirror exists, and reports what would be done to it.
    async fn plan(&self, dry_run: DryRun, action: &str) -> Result<()> {
        find(&mut self.reporting.connect.client()?, &self.name).await?;
        dry_run.would(
            &format!("{action} mirror {}", self.name),
            self.reporting.format(),
        )
    }

    /// Sends an order, and reports that the mirror is now `status`.
    async fn change(&self, order: &Order, status: &'static str) -> Result<()> {
        let mut client = self.reporting.connect.client()?;
        let notes = send(&mut client, &self.name, order).await?.notes;
        print(
            &Changed {
                mirror: &self.name,
                status,
                notes,
            },
            self.reporting.format(),
        )
    }
}

#[derive(Debug, Serialize)]
struct Changed<'a> {
    mirror: &'a str,
    status: &'static str,
    notes: Vec<String>,
}

impl Report for Changed<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{} mirror {}", self.status, printable(self.mirror))?;
        write_remarks(out, "note", &self.notes)
    }
}

/// The broker has finished with an order, and has not reported success. After any other error, the
/// order may still be under way.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Declined(String);

async fn send(client: &mut Client, name: &str, order: &Order) -> Result<Receipt> {
    client
        .manage_mirror(name, order)
        .await
        .map_err(|error| match error {
            ClientError::Timeout { .. } | ClientError::Closed { .. } => {
                anyhow!("{error}; `ottla mirror status` shows whether the command took effect")
            }
            _ => explain(error),
        })
}

/// Repeats an order while the broker says that waiting will help.
async fn repeat(
    client: &mut Client,
    name: &str,
    order: &Order,
    within: Duration,
) -> Result<Receipt> {
    let mut waiting = Waiting::new(within);
    let step = if matches!(order, Order::Promote { .. }) {
        "promotion"
    } else {
        "reversal"
    };
    loop {
        let receipt = send(client, name, order).await?;
        let Some(reason) = &receipt.waiting_for else {
            return Ok(receipt);
        };
        ensure!(
            waiting.pause(reason).await,
            Declined(format!(
                "the {step} timed out: {reason}; run the command again once that is resolved"
            ))
        );
    }
}

async fn find(client: &mut Client, name: &str) -> Result<MirrorStatus> {
    let mut found = client.mirrors(Some(name)).await.map_err(explain)?;
    found.pop().with_context(|| {
        format!("there is no mirror {name}; `ottla mirror list` shows the mirrors")
    })
}

fn explain(error: ClientError) -> anyhow::Error {
    match error {
        ClientError::NoCommonVersion { address, .. } => anyhow!(
            "{address} does not support mirrors, so it is Apache Kafka or an older ottla; \
             --bootstrap must name the ottla cluster that receives the copy"
        ),
        // Brokers use this code for most refusals, so it adds nothing to the message.
        ClientError::Told {
            code: ErrorCode::InvalidRequest,
            message,
        } => Declined(printable(&message)).into(),
        other => other.into(),
    }
}

fn write_remarks(out: &mut dyn Write, kind: &str, remarks: &[String]) -> io::Result<()> {
    remarks
        .iter()
        .try_for_each(|remark| writeln!(out, "{kind}: {}", printable(remark)))
}

/// The kind of a mirror, for tables.
const fn kind(is_standby: bool) -> &'static str {
    if is_standby { "standby" } else { "mirror" }
}

/// What a mirror copies besides topics.
fn besides_topics(groups: usize, acls: usize, quotas: usize) -> String {
    format!(
        "the offsets of {}, {} and {}",
        counted(groups, "group"),
        counted(acls, "ACL"),
        counted(quotas, "quota")
    )
}
