//! `ottla backup list`, `verify`, `pin` and `unpin`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::{Loss, survey};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print_with;
use ottla_cli_base::output::{Report, Table, optional, print, printable};
use ottla_cli_base::value::{age_ms, bytes, cell_bytes, rfc3339, span};
use ottla_cli_base::{Reporting, say, value};
use ottla_client::remote::{Action, StoredBackup, VerifyReport};
use serde::Serialize;

use super::contents::Contents;
use crate::remote::{Done, calls, problems};

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Show this topic's id, offsets, groups and damage in each backup; this needs Alter on the
    /// cluster
    topic: Option<String>,
    /// Show the topic only in this backup; the JSON then has more of its partitions and groups
    #[arg(long, value_name = "ID", requires = "topic")]
    backup: Option<i64>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Read only the objects of this backup
    #[arg(long, value_name = "ID")]
    backup: Option<i64>,
    /// How long to wait for the verification to finish
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Pin {
    /// The id of the backup, as `ottla backup list` shows it
    id: i64,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Unpin {
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pin: Pin,
}

#[derive(Serialize)]
struct Listed {
    backups: Vec<StoredBackup>,
    /// Whether the cluster has yet to look for lost objects.
    checking: bool,
}

pub(super) async fn list(options: List) -> Result<()> {
    match options.topic {
        Some(topic) => list_topic(topic, options.backup, options.reporting).await,
        None => list_all(options.reporting).await,
    }
}

async fn list_topic(topic: String, backup: Option<i64>, reporting: Reporting) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let none = format!("no backup has a topic named {}", printable(&topic));
    let action = Action::List { topic, backup };
    let receipt = calls::act(&mut client, &action, "listing", calls::ACTION_WITHIN).await?;
    if receipt.contents.is_empty() {
        say(&none);
    }
    let contents = Contents {
        backups: &receipt.contents,
        warnings: &receipt.warnings,
    };
    print(&contents, reporting.format())
}

async fn list_all(reporting: Reporting) -> Result<()> {
    let status = calls::checked_status(&mut reporting.connect.client()?).await?;
    // Without the store, the list would lack the pins and the backups that the metadata do not
    // record.
    let doubts = if status.url.is_none() || status.checking {
        problems::of_store(&status)
    } else {
        Vec::new()
    };
    anyhow::ensure!(
        status.configured || status.url.is_none(),
        "the broker that manages backups runs an older release: use `ottla cluster restore --list`"
    );
    print(
        &Listed {
            backups: status.stored_backups,
            checking: status.checking,
        },
        reporting.format(),
    )?;
    problems::fail_on(&doubts)
}

pub(super) async fn verify(options: Verify) -> Result<()> {
    let action = serde_json::to_string(&Action::Verify {
        backup: options.backup,
    })?;
    let job = calls::run_job(
        &mut options.reporting.connect.client()?,
        &action,
        "verification",
        options.within,
    )
    .await?;
    let report = job
        .verification
        .context("the broker did not report the verification")?;
    print_with(&report, options.reporting.format(), write_verification)?;
    problems::fail_on(&report.problems)
}

pub(super) async fn unpin(Unpin { consent, pin }: Unpin) -> Result<()> {
    let id = pin.id;
    let client = pin.reporting.connect.client()?;
    let status = survey(&client, async |client| calls::status(client).await.ok()).await;
    let loss = match status {
        Some(status) => {
            let is_pinned = status
                .stored_backups
                .iter()
                .any(|it| it.moment_ms == id && it.pinned);
            let has_expired = status.backup.retention_ms.is_some_and(|it| age_ms(id) > it);
            let message = format!(
                "backup {id} is older than backup.retention.ms, so the next sweep can delete it"
            );
            (is_pinned && has_expired).then(|| Loss::Copies.of_exactly(1, message))
        }
        None => Some(Loss::Copies.of(
            None,
            format!("whether backup {id} expires at once is unknown"),
        )),
    };
    consent.obtain(Vec::from_iter(loss), pin.dry_run.is_on)?;
    self::pin(pin, false).await
}

pub(super) async fn pin(
    Pin {
        id,
        dry_run,
        reporting,
    }: Pin,
    pinned: bool,
) -> Result<()> {
    if dry_run.is_on {
        let status = calls::status_of_store(&mut reporting.connect.client()?).await?;
        anyhow::ensure!(
            status.stored_backups.iter().any(|it| it.moment_ms == id),
            "there is no backup {id}; `ottla backup list` shows the backups"
        );
        let verb = if pinned { "pin" } else { "unpin" };
        return dry_run.would(&format!("{verb} backup {id}"), reporting.format());
    }
    let receipt = calls::act(
        &mut reporting.connect.client()?,
        &Action::Pin { backup: id, pinned },
        "change of the pin",
        calls::ACTION_WITHIN,
    )
    .await?;
    let state = if pinned {
        "pinned, and stays until you unpin it"
    } else {
        "not pinned, and expires like any other"
    };
    print(
        &Done {
            receipt,
            text: format!("backup {id} is {state}"),
        },
        reporting.format(),
    )
}

impl Report for Listed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["BACKUP", "MOMENT", "AGE", "SIZE", "KIND", "PINNED"]);
        for one in &self.backups {
            let id = one.moment_ms;
            let kind = match (&one.damage, one.partial) {
                (Some(_), _) => "damaged",
                (None, true) => "partial",
                (None, false) if self.checking || one.unchecked => "unchecked",
                (None, false) => "complete",
            };
            let pinned = if one.pinned { "yes" } else { "no" };
            table.row([
                &id,
                &rfc3339(id),
                &span(age_ms(id)),
                &optional(one.bytes.map(cell_bytes)),
                &kind,
                &pinned,
            ]);
        }
        table.write(out)?;
        if self.backups.iter().any(|it| it.damage.is_some()) {
            writeln!(
                out,
                "note: a damaged backup needs a lost object; `ottla backup list TOPIC` shows whether it still has a topic"
            )?;
        }
        Ok(())
    }
}

fn write_verification(report: &VerifyReport, out: &mut dyn Write) -> io::Result<()> {
    let share = if report.problems.is_empty() {
        "all"
    } else {
        "only"
    };
    writeln!(
        out,
        "{share} {} objects ({}) are intact",
        report.objects,
        bytes(report.bytes)
    )
}
