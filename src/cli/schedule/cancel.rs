//! `ottla schedule cancel`.

use std::io::{self, Write};

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::Reporting;
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::{Loss, amount};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, counted, print};
use ottla_cli_base::schedules::{self, Wanted};
use ottla_cli_base::value::rfc3339;
use ottla_telemetry::clock;
use serde::Serialize;

use super::records::{self, Key, Place};
use crate::queries::logs::{Logs, Record};

/// A key waits at most once in each partition.
const PLACES_MAX: u16 = 1000;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("which").required(true).args(["key", "key_hex"])))]
pub(crate) struct Options {
    /// The schedule
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    key: Key,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Cancelled {
    topic: String,
    /// The records that were waiting. Null if the user may not read the topic, or a leader has not
    /// answered or has not counted all records.
    records: Option<Vec<Place>>,
    /// False if a record was due before the cancellation was acknowledged, and may have been delivered.
    /// Null if no record is known.
    is_in_time: Option<bool>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let topic = options.topic;
    let schedule = schedules::named(&mut client, &topic).await?;
    ensure!(
        schedule.replace,
        "the schedule {topic} was created without schedule.replace=true, so its records cannot be cancelled; \
         `ottla schedule pause` stops all of its deliveries"
    );
    let key = options.key.bytes();
    let wanted = Wanted {
        count: PLACES_MAX,
        key,
    };
    let found = records::find(&mut client, &schedule, wanted).await.ok();
    // Records that a leader has not counted yet may have the key too.
    let found = found.filter(|(places, partitions)| {
        let mut all = partitions.iter();
        all.all(|it| it.waiting.is_some() && (it.unread == Some(0) || !places.is_empty()))
    });
    let records = found.map(|(places, _)| places);
    let count = records.as_ref().map(|it| it.len() as u64);
    let message = format!(
        "this cancels {} in {topic}",
        amount(count, "waiting record")
    );
    let loss = Loss::Records.of(count, message);
    let losses = Vec::from_iter((count != Some(0)).then_some(loss));
    options.consent.obtain(losses, options.dry_run.is_on)?;
    if options.dry_run.is_on {
        let change = format!("write a cancellation to every partition of {topic}");
        return options.dry_run.would(&change, options.reporting.format());
    }
    let cancellation = Record {
        timestamp_ms: 0,
        key: key.map(Vec::from),
        value: None,
        headers: Vec::new(),
    };
    let mut logs = Logs::new(client);
    let mut partitions: Vec<_> = (0..logs.partition_count(&topic).await?).collect();
    // A partition that is unavailable must not keep the others' records from being cancelled in time.
    partitions.sort_by_key(|index| !records.iter().flatten().any(|it| it.partition == *index));
    for partition in partitions {
        let written = logs.write(&(topic.clone(), partition), &cancellation).await;
        written.context(
            "the cancellation has not reached every partition, so run the command again",
        )?;
    }
    let now = clock::wall().as_millis();
    let is_in_time = records
        .as_ref()
        .filter(|all| !all.is_empty())
        .map(|all| all.iter().all(|it| it.due_ms > now));
    let cancelled = Cancelled {
        topic,
        records,
        is_in_time,
    };
    print(&cancelled, options.reporting.format())
}

impl Report for Cancelled {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let topic = &self.topic;
        let Some(records) = &self.records else {
            return writeln!(
                out,
                "Wrote the cancellation to {topic}. It is unknown whether a record was waiting."
            );
        };
        let Some(first) = records.first() else {
            return writeln!(out, "No record with this key was waiting in {topic}.");
        };
        let due = rfc3339(first.due_ms);
        let which = if records.len() > 1 { "the first " } else { "" };
        writeln!(
            out,
            "Cancelled {} in {topic}, {which}due at {due}.",
            counted(records.len(), "record")
        )?;
        if self.is_in_time == Some(false) {
            writeln!(
                out,
                "That time has passed, so the delivery may have begun already."
            )?;
        }
        Ok(())
    }
}
