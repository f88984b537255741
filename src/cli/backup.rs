//! `ottla backup`: backs up the cluster to its object store, and reports how recent the backups are
//! (docs/backup.md).

mod contents;
mod restore;
mod stored;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print_with;
use ottla_cli_base::output::{Report, print, printable};
use ottla_cli_base::value::{age_ms, bytes, rfc3339, span};
use ottla_cli_base::{Reporting, say, value};
use ottla_client::remote::{BACKUP, BackupInfo, BackupStatus, FULL_BACKUP};
use ottla_telemetry::listing::listed;
use serde::Serialize;

use crate::remote::{calls, problems};

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Make a backup, and wait for it (exit code 1 if it fails or is partial)
    Now(Options),
    /// Show the age of the newest backup (exit code 1 if it is missing, overdue or incomplete, or
    /// the store has a problem)
    Status(Reporting),
    /// List the backups in the store, or what each of them has of one topic
    List(stored::List),
    /// Read all backups and tiered records, and compare them with their checksums (exit code 1 if
    /// anything is lost)
    Verify(stored::Verify),
    /// Keep a backup beyond backup.retention.ms
    Pin(stored::Pin),
    /// Let a pinned backup expire again
    Unpin(stored::Unpin),
    /// Bring one topic back from a backup, with its offsets and the positions of its groups
    Restore(restore::Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Upload all records that are not tiered again, instead of building on the previous backup
    #[arg(long)]
    full: bool,
    /// How long to wait for the backup to finish; it continues after that
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Assessed {
    url: Option<String>,
    #[serde(flatten)]
    status: BackupStatus,
    age_ms: Option<u64>,
    /// The ids of the backups that need a lost object.
    damaged: Vec<i64>,
    checking: bool,
    healthy: bool,
    problems: Vec<String>,
    notes: Vec<String>,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(options) => stored::list(options).await,
        Command::Verify(options) => stored::verify(options).await,
        Command::Pin(options) => stored::pin(options, true).await,
        Command::Unpin(options) => stored::unpin(options).await,
        Command::Restore(options) => restore::run(options).await,
        Command::Now(options) => now(options).await,
        Command::Status(reporting) => status(reporting).await,
    }
}

async fn now(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    if options.dry_run.is_on {
        let status = calls::status_of_store(&mut client).await?;
        let url = status.url.context(
            "the cluster has no prefix in the store yet: `ottla remote status` shows why",
        )?;
        let kind = if options.full {
            "a full backup"
        } else {
            "a backup"
        };
        return options
            .dry_run
            .would(&format!("make {kind} in {url}"), options.reporting.format());
    }
    let action = if options.full { FULL_BACKUP } else { BACKUP };
    let job = calls::run_job(&mut client, action, "backup", options.within).await?;
    let backup = job.backup.context("the broker did not report the backup")?;
    if backup.lacks_secrets {
        say(&format!("warning: {}", problems::LACKS_SECRETS));
    }
    let known = problems::failures(&calls::status(&mut client).await.unwrap_or_default());
    for problem in known {
        say(&format!(
            "warning: a problem with the store may affect this backup: {problem}"
        ));
    }
    print_with(&backup, options.reporting.format(), write_backup)?;
    problems::fail_on(job.error.as_slice())
}

async fn status(reporting: Reporting) -> Result<()> {
    let all = calls::checked_status(&mut reporting.connect.client()?).await?;
    let problems = [problems::of_backups(&all), problems::failures(&all)].concat();
    let damaged = all.stored_backups.iter().filter(|it| it.damage.is_some());
    let report = Assessed {
        damaged: damaged.map(|it| it.moment_ms).collect(),
        notes: problems::notes(&all),
        url: all.url,
        checking: all.checking,
        age_ms: all.backup.newest.as_ref().map(|it| age_ms(it.moment_ms)),
        status: all.backup,
        healthy: problems.is_empty(),
        problems,
    };
    print(&report, reporting.format())?;
    problems::fail_on(&report.problems)
}

fn write_backup(backup: &BackupInfo, out: &mut dyn Write) -> io::Result<()> {
    let id = backup.moment_ms;
    let moment = rfc3339(backup.moment_ms);
    let size = bytes(backup.bytes);
    if !backup.lacks.is_empty() {
        return writeln!(
            out,
            "backup {id} is partial: it holds the other partitions as of {moment} ({size}), but lacks {}",
            printable(&listed(&backup.lacks))
        );
    }
    writeln!(
        out,
        "backup {id} holds the records that were acknowledged before {moment} ({size})"
    )
}

impl Report for Assessed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let (Some(url), status) = (&self.url, &self.status) else {
            return Ok(());
        };
        writeln!(out, "store     {}", printable(url))?;
        if status.enabled {
            writeln!(out, "schedule  every {}", span(status.interval_ms))?;
        } else {
            writeln!(out, "schedule  none, because backup.enable is false")?;
        }
        let kept = status.retention_ms.map_or_else(|| "ever".to_owned(), span);
        writeln!(out, "backups   {}, each kept for {kept}", status.count)?;
        for (label, backup) in [("newest", &status.newest), ("oldest", &status.oldest)] {
            if let Some(backup) = backup {
                let id = backup.moment_ms;
                let size = bytes(backup.bytes);
                let moment = rfc3339(id);
                let age = span(age_ms(id));
                writeln!(out, "{label}    {moment} ({age} ago), {size}, id {id}")?;
            }
        }
        if !self.damaged.is_empty() {
            writeln!(out, "damaged   {}", listed(self.damaged.iter().rev()))?;
        }
        if let Some(at) = status.verified_at_ms {
            writeln!(out, "last read {} ago, by a verification", span(age_ms(at)))?;
        }
        if !status.excluded_topics.is_empty() {
            writeln!(
                out,
                "excluded  {}",
                printable(&listed(&status.excluded_topics))
            )?;
        }
        for note in &self.notes {
            writeln!(out, "note: {}", printable(note))?;
        }
        if status.running {
            writeln!(out, "note: a backup is running")?;
        }
        if status.count > 2 {
            writeln!(out, "note: `ottla backup list` lists all backups")?;
        }
        Ok(())
    }
}
