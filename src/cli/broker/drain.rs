//! `ottla broker drain` and `recommission`: move leaderships off a broker, and allow them to
//! return.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Result;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined, print};
use ottla_cli_base::{Reporting, say, value};
use ottla_client::{Metadata, Partition, Topics};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::assignments;

/// The interval between checks of the partition leaders.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The brokers' ids
    #[arg(required = true, value_name = "ID")]
    brokers: Vec<i32>,
    /// How long to wait for the leaderships to move [default: --timeout]
    #[arg(long, value_name = "TIME", value_parser = value::duration)]
    within: Option<Duration>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Back {
    /// The brokers' ids
    #[arg(required = true, value_name = "ID")]
    brokers: Vec<i32>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Drained {
    brokers: Vec<Left>,
}

#[derive(Debug, Serialize)]
struct Left {
    id: i32,
    /// The number of partitions that the broker still leads because no other replica is in sync.
    leaders: usize,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    if options.dry_run.is_on {
        assignments::validate(&mut client, &options.brokers, Some("replicas")).await?;
        let change = plan(&client.metadata(Topics::All).await?, &options.brokers);
        return options
            .dry_run
            .would_succeed(&change, options.reporting.format());
    }
    assignments::set(&mut client, &options.brokers, Some("replicas")).await?;
    let until = Instant::now() + options.within.unwrap_or(options.reporting.connect.timeout);
    let is_drained = |id: &i32| options.brokers.contains(id);
    let is_led_there = |one: &Partition| one.leader.as_ref().is_some_and(is_drained);
    let metadata = loop {
        let metadata = client.metadata(Topics::All).await?;
        let can_go = |one: &Partition| is_led_there(one) && !one.replicas.iter().all(is_drained);
        if !metadata.partitions().any(can_go) || Instant::now() >= until {
            break metadata;
        }
        sleep(PAUSE).await;
    };
    for (name, topic) in &metadata.topics {
        let staying = topic.partitions.iter().filter(|(_, one)| is_led_there(one));
        let staying: Vec<_> = staying.map(|(index, _)| *index).collect();
        if !staying.is_empty() {
            say(&format!(
                "{name}, partitions {}: no other replica is in sync to become the leader",
                joined(&staying)
            ));
        }
    }
    print(
        &Drained::of(&metadata, &options.brokers),
        options.reporting.format(),
    )
}

/// Says how many leaderships a drain would move.
fn plan(metadata: &Metadata, brokers: &[i32]) -> String {
    let is_drained = |id: &i32| brokers.contains(id);
    let led: Vec<_> = metadata
        .partitions()
        .filter(|one| one.leader.as_ref().is_some_and(is_drained))
        .collect();
    let movable = led.iter().filter(|one| !one.isr.iter().all(is_drained));
    format!(
        "drain broker {}, and move {} of {} leaderships to other brokers",
        joined(brokers),
        movable.count(),
        led.len()
    )
}

pub(super) async fn back(options: Back) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    if options.dry_run.is_on {
        assignments::validate(&mut client, &options.brokers, None).await?;
        let change = format!(
            "let broker {} lead and receive replicas",
            joined(&options.brokers)
        );
        return options
            .dry_run
            .would_succeed(&change, options.reporting.format());
    }
    assignments::set(&mut client, &options.brokers, None).await?;
    let metadata = client.metadata(Topics::All).await?;
    for id in options
        .brokers
        .iter()
        .filter(|id| !metadata.brokers.contains_key(id))
    {
        say(&format!("broker {id} may join again: start its node"));
    }
    print(
        &Drained::of(&metadata, &options.brokers),
        options.reporting.format(),
    )
}

impl Drained {
    fn of(metadata: &Metadata, brokers: &[i32]) -> Self {
        let brokers = brokers.iter().map(|id| Left {
            id: *id,
            leaders: metadata
                .partitions()
                .filter(|one| one.leader == Some(*id))
                .count(),
        });
        Self {
            brokers: brokers.collect(),
        }
    }
}

impl Report for Drained {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["BROKER", "LEADERS"]);
        for broker in &self.brokers {
            table.row([&broker.id, &broker.leaders]);
        }
        table.write(out)
    }
}
