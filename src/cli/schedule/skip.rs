//! `ottla schedule skip`.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::Reporting;
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::Loss;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::schedules::{self, Wanted};
use ottla_client::{Link, told};
use ottla_platform::shell::command_for;
use ottla_wire::messages::skip_scheduled_record::SkipScheduledRecordRequest;
use serde::Serialize;

use super::records;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The schedule
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// The record's partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: i32,
    /// The record's offset, as `ottla schedule describe` shows it
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    offset: i64,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Skipped {
    topic: String,
    partition: i32,
    offset: i64,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let Options {
        partition, offset, ..
    } = options;
    let topic = options.topic;
    let schedule = schedules::named(&mut client, &topic).await?;
    let (_, partitions) = records::find(&mut client, &schedule, Wanted::default()).await?;
    let found = partitions.iter().find(|it| it.partition == partition);
    let found =
        found.with_context(|| format!("the schedule {topic} has no partition {partition}"))?;
    let leader = match (found.leader, found.refused_offset, found.trouble()) {
        (Some(leader), Some(refused), _) if refused == offset => client.broker(leader)?,
        (_, Some(refused), _) => {
            bail!(
                "the delivery in {topic}-{partition} fails at offset {refused}, and only that record can be skipped"
            )
        }
        (_, None, Some(trouble)) => {
            bail!("{topic}-{partition} has no refused record to skip: {trouble}")
        }
        (_, None, None) => bail!("{topic}-{partition} has no refused record to skip"),
    };
    let skipped = Skipped {
        topic,
        partition,
        offset,
    };
    skipped.send(&leader, true).await?;
    let record = format!(
        "the record at offset {offset} of {}-{partition}",
        skipped.topic
    );
    let read = command_for(
        "consume",
        &skipped.topic,
        &format!("-p {partition} --offset {offset} -n 1"),
    );
    let message =
        format!("{record} will never be delivered; `{read}` prints it for at least another hour");
    options.consent.obtain(
        vec![Loss::Records.of_exactly(1, message)],
        options.dry_run.is_on,
    )?;
    if options.dry_run.is_on {
        return options
            .dry_run
            .would_succeed(&format!("skip {record}"), options.reporting.format());
    }
    skipped.send(&leader, false).await?;
    print(&skipped, options.reporting.format())
}

impl Skipped {
    async fn send(&self, leader: &Link, validate_only: bool) -> Result<()> {
        let request = SkipScheduledRecordRequest {
            topic: self.topic.as_str().into(),
            partition: self.partition,
            offset: self.offset,
            validate_only,
        };
        let answer = leader.call(&request).await?;
        let response = answer.decode()?;
        Ok(told(
            response.error_code,
            response.error_message.as_deref(),
        )?)
    }
}

impl Report for Skipped {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self {
            topic,
            partition,
            offset,
        } = self;
        writeln!(
            out,
            "Skipped the record at offset {offset} of {topic}-{partition}."
        )
    }
}
