//! `ottla schedule pause` and `ottla schedule resume`, which change the topic's `schedule.paused`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::value::span;
use ottla_cli_base::{Reporting, say, schedules};
use ottla_metadata::schedules::PAUSED;
use serde::Serialize;

use super::status::Status;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The schedule
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Changed {
    topic: String,
    paused: bool,
}

pub(super) async fn run(options: Options, paused: bool) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let topic = options.topic;
    let schedule = schedules::named(&mut client, &topic).await?;
    if schedule.paused && !paused {
        let late_ms = Status::of(&mut client, schedule).await?.late_ms;
        if let Some(ms) = late_ms.filter(|it| *it >= 1000) {
            say(&format!(
                "note: records that have been due for up to {} are delivered at once",
                span(ms.unsigned_abs())
            ));
        }
    }
    let change = Change {
        kind: Kind::Topic,
        name: topic.clone(),
        configs: vec![(PAUSED, paused.then(|| "true".to_owned()))],
    };
    let verb = if paused { "pause" } else { "resume" };
    configs::alter(
        &mut client,
        &[change],
        options.dry_run.is_on,
        &format!("cannot {verb}"),
    )
    .await?;
    let format = options.reporting.format();
    if options.dry_run.is_on {
        return options
            .dry_run
            .would_succeed(&format!("{verb} the schedule {topic}"), format);
    }
    print(&Changed { topic, paused }, format)
}

impl Report for Changed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let done = if self.paused { "Paused" } else { "Resumed" };
        writeln!(out, "{done} the schedule {}.", self.topic)
    }
}
