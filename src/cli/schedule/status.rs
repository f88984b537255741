//! `ottla schedule list` and `ottla schedule describe`.

use std::io::{self, Write};
use std::slice;

use anyhow::Result;
use ottla_cli_base::output::{Report, Table, optional, partial, print, printable};
use ottla_cli_base::schedules::{self, Partition, Schedule, Wanted};
use ottla_cli_base::value::{rfc3339, span};
use ottla_cli_base::{Reporting, access, say};
use ottla_client::Client;
use serde::Serialize;

#[derive(Debug, clap::Args)]
pub(crate) struct ListOptions {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DescribeOptions {
    /// The schedule
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct List {
    schedules: Vec<Status>,
}

/// A schedule topic, with the sums of its partitions.
#[derive(Debug, Serialize)]
pub(super) struct Status {
    #[serde(flatten)]
    schedule: Schedule,
    state: &'static str,
    /// Null if a partition's count is unknown.
    waiting: Option<i64>,
    next_due_ms: Option<i64>,
    /// The highest among the partitions that report it.
    pub(super) late_ms: Option<i64>,
    partitions: Vec<Partition>,
}

pub(super) async fn list(options: ListOptions) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let found = schedules::among(&mut client, None).await?;
    access::note_hidden(&mut client, "topics").await;
    let schedules = Status::of_all(&mut client, found).await?;
    for status in schedules.iter().filter(|it| !it.schedule.paused) {
        warn_of_troubles(&status.schedule.topic, &status.partitions);
    }
    print(&List { schedules }, options.reporting.format())
}

pub(super) async fn describe(options: DescribeOptions) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let schedule = schedules::named(&mut client, &options.topic).await?;
    print(
        &Status::of(&mut client, schedule).await?,
        options.reporting.format(),
    )
}

/// Names the first partition that has a trouble, and counts the others.
pub(super) fn warn_of_troubles(topic: &str, partitions: &[Partition]) {
    let mut troubles = partitions
        .iter()
        .filter_map(|it| Some((it.partition, it.trouble()?)));
    let Some((partition, trouble)) = troubles.next() else {
        return;
    };
    let others = match troubles.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    say(&format!(
        "warning: {topic}-{partition}{others}: {}",
        printable(trouble)
    ));
}

impl Status {
    pub(super) async fn of(client: &mut Client, schedule: Schedule) -> Result<Self> {
        let names = slice::from_ref(&schedule.topic);
        let mut found = schedules::partitions(client, names, Wanted::default()).await?;
        let partitions = found.remove(&schedule.topic).unwrap_or_default();
        Ok(Self::new(schedule, partitions))
    }

    async fn of_all(client: &mut Client, all: Vec<Schedule>) -> Result<Vec<Self>> {
        let names: Vec<_> = all.iter().map(|it| it.topic.clone()).collect();
        let mut found = schedules::partitions(client, &names, Wanted::default()).await?;
        let status = |schedule: Schedule| {
            let partitions = found.remove(&schedule.topic).unwrap_or_default();
            Self::new(schedule, partitions)
        };
        Ok(all.into_iter().map(status).collect())
    }

    fn new(schedule: Schedule, partitions: Vec<Partition>) -> Self {
        let waiting: Option<i64> = partitions.iter().map(|it| it.waiting).sum();
        let state = if schedule.paused {
            "paused"
        } else if partitions.iter().any(|it| it.obstacle.is_some()) {
            "held-up"
        } else if waiting.is_none() {
            "unknown"
        } else {
            "delivering"
        };
        Self {
            schedule,
            state,
            waiting,
            next_due_ms: partitions.iter().filter_map(|it| it.next_due_ms).min(),
            late_ms: partitions.iter().filter_map(|it| it.late_ms).max(),
            partitions,
        }
    }

    fn waiting_cell(&self) -> String {
        let known = self.partitions.iter().filter_map(|it| it.waiting);
        let missing = self.partitions.len() - known.clone().count();
        partial(known.sum::<i64>().unsigned_abs(), missing, |it| {
            it.to_string()
        })
    }
}

/// Every delivery takes a moment, which is not worth showing.
fn late_cell(late_ms: Option<i64>) -> String {
    optional(late_ms.map(|ms| match ms.unsigned_abs() {
        ..1000 => "0s".to_owned(),
        ms => span(ms),
    }))
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["SCHEDULE", "TARGET", "STATE", "WAITING", "NEXT", "LATE"]);
        for one in &self.schedules {
            table.row([
                &one.schedule.topic,
                &one.schedule.target,
                &one.state,
                &one.waiting_cell(),
                &optional(one.next_due_ms.map(rfc3339)),
                &late_cell(one.late_ms),
            ]);
        }
        table.write(out)
    }
}

impl Report for Status {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let schedule = &self.schedule;
        let replaces = if schedule.replace { "by key" } else { "no" };
        writeln!(out, "Schedule:       {}", printable(&schedule.topic))?;
        writeln!(out, "Target:         {}", printable(&schedule.target))?;
        writeln!(out, "State:          {}", self.state)?;
        let waiting = Some(self.waiting_cell()).filter(|it| !it.is_empty());
        writeln!(
            out,
            "Waiting:        {}",
            waiting.as_deref().unwrap_or("unknown")
        )?;
        writeln!(out, "Replaces:       {replaces}")?;
        writeln!(
            out,
            "Default delay:  {}",
            span(schedule.delay_ms.unsigned_abs())
        )?;
        writeln!(
            out,
            "Longest delay:  {}\n",
            span(schedule.delay_max_ms.unsigned_abs())
        )?;
        let mut table = Table::new(&["PARTITION", "LEADER", "WAITING", "NEXT", "LATE", "OBSTACLE"]);
        for one in &self.partitions {
            table.row([
                &one.partition,
                &optional(one.leader),
                &optional(one.waiting),
                &optional(one.next_due_ms.map(rfc3339)),
                &late_cell(one.late_ms),
                &optional(one.trouble()),
            ]);
        }
        table.write(out)
    }
}
