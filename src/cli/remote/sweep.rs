//! `ottla remote sweep`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::output::print_with;
use ottla_cli_base::output::{counted, joined, printable};
use ottla_cli_base::value::bytes;
use ottla_cli_base::{Reporting, confirm, say, value};
use ottla_client::Client;
use ottla_client::remote::{SWEEP, SWEEP_AND_RESUME, SWEEP_DRY_RUN, SweepReport};

use super::{calls, problems};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Show the backups and offsets that would be deleted, without deleting them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation, which is needed after `ottla quorum recover`
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for the sweep to finish; it continues after that
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let action = if options.dry_run {
        SWEEP_DRY_RUN
    } else if calls::status(&mut client).await?.sweeps_held {
        if !options.yes {
            say(
                "sweeps are held, because the recovered quorum may have forgotten topics whose records are in the store",
            );
            say(&summary(
                &sweep(&mut client, SWEEP_DRY_RUN, options.within).await?,
            ));
            confirm::deletion_of("these objects, and resume the scheduled sweeps")?;
        }
        SWEEP_AND_RESUME
    } else {
        SWEEP
    };
    let report = sweep(&mut client, action, options.within).await?;
    if report.deleted_objects > 0 {
        consequences::record([Loss::Copies.of(Some(report.deleted_objects), summary(&report))]);
    }
    print_with(&report, options.reporting.format(), write_report)?;
    let refusal = (report.refused_objects > 0).then(|| {
        format!(
            "the store has refused to delete {} objects, so later sweeps will try again",
            report.refused_objects
        )
    });
    problems::fail_on(&[report.problems, Vec::from_iter(refusal)].concat())
}

async fn sweep(client: &mut Client, action: &str, within: Duration) -> Result<SweepReport> {
    let job = calls::run_job(client, action, "sweep", within).await?;
    job.sweep.context("the broker did not report the sweep")
}

fn summary(report: &SweepReport) -> String {
    let objects = |count: u64, size| {
        let count = count.try_into().unwrap_or(usize::MAX);
        format!("{} ({})", counted(count, "object"), bytes(size))
    };
    let deleted = objects(report.deleted_objects, report.deleted_bytes);
    let kept = objects(report.kept_objects, report.kept_bytes);
    let counts = if report.dry_run {
        format!("would delete {deleted} and keep {kept}")
    } else {
        format!("deleted {deleted} and kept {kept}")
    };
    let mut lines = vec![counts];
    if !report.abandoned_topics.is_empty() {
        lines.push(format!(
            "the deletion includes records of topics that no longer exist or are not tiered: {}",
            report.abandoned_topics.join(", ")
        ));
    }
    if !report.deleted_backups.is_empty() {
        lines.push(format!(
            "the deletion includes these expired backups: {}",
            joined(&report.deleted_backups)
        ));
    }
    lines.extend(report.deleted_offsets.iter().map(|it| {
        format!(
            "the deletion includes records that the store may have nowhere else, at the offsets {} to {} of {}-{}",
            it.first_offset, it.last_offset, it.topic, it.partition
        )
    }));
    lines.extend(report.delays.iter().map(|it| format!("note: {it}")));
    lines
        .iter()
        .map(|it| printable(it))
        .collect::<Vec<_>>()
        .join("\n")
}

fn write_report(report: &SweepReport, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{}", summary(report))
}
