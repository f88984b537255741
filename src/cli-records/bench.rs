//! `ottla bench`: measures a cluster's throughput and latency from one client.
//!
//! At a fixed rate, latency is measured from the time when a record was due, not from the time when
//! it could be sent. A stall therefore shows in every record that it delayed.

mod load;
mod meter;
mod pace;
mod payload;

use std::cell::RefCell;
use std::num::NonZeroU64;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print;
use ottla_cli_base::value::{duration, size};
use ottla_cli_base::{Reporting, say};
use ottla_client::{Client, Topics};
use ottla_telemetry::clock;
use tokio::sync::Notify;

use self::load::Load;
use self::meter::Meter;
use self::pace::Pace;
use self::payload::{Content, Payloads, STAMP_BYTES};
use super::consume::{self, Extent};
use super::produce::{Acks, Codec, Partitioner, Sender, Sending, Shape};

/// How long records are written when neither a count nor a duration is given.
const DURATION: Duration = Duration::from_secs(10);
/// Larger records and batches than this would not fit a request of Kafka's default size.
const SIZE_MAX: usize = 64 << 20;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Produce generated records, and measure throughput and acknowledgement latency
    Produce(Writing),
    /// Consume a topic from its start to its current end, and measure throughput
    Consume(Reading),
    /// Produce generated records and consume them, and measure end-to-end latency
    #[command(
        mut_arg("rate", |rate| rate.default_value("1000").help("Records per second")),
        mut_arg("linger", |linger| linger.default_value("0ms"))
    )]
    E2e(Writing),
}

#[derive(Debug, clap::Args)]
pub struct Writing {
    /// The topic to write to; use a separate topic, because the records remain in it
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Stop after this many records
    #[arg(short = 'n', long, alias = "num-records", value_name = "N", value_parser = positive)]
    records: Option<NonZeroU64>,
    /// Stop after this time; with --rate, first write all records scheduled until then
    /// [default: 10s, unless --records is given]
    #[arg(short, long, value_name = "TIME", value_parser = with_unit)]
    duration: Option<Duration>,
    /// Records per second [default: unlimited]
    #[arg(short, long, alias = "throughput", value_name = "N", value_parser = positive)]
    rate: Option<NonZeroU64>,
    /// The size of each record's value; several sizes are used in turn; `e2e` needs at least 16
    /// bytes
    #[arg(
        short,
        long,
        alias = "record-size",
        value_name = "SIZE,...",
        default_value = "1KiB"
    )]
    #[arg(value_delimiter = ',', value_parser = bounded_size)]
    size: Vec<usize>,
    /// The kind of data in the values
    #[arg(long, value_name = "KIND", default_value = "text")]
    content: Content,
    /// Compress batches with this codec
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: Codec,
    /// The acknowledgements to wait for: 0 (none), 1 (the leader) or all (all in-sync replicas)
    #[arg(
        long,
        value_name = "ACKS",
        default_value = "all",
        allow_hyphen_values = true
    )]
    acks: Acks,
    /// Wait this long for a batch to fill
    #[arg(long, value_name = "TIME", default_value = "5ms", value_parser = duration)]
    linger: Duration,
    /// Send a batch when its records reach this size
    #[arg(long, value_name = "SIZE", default_value = "512KiB", value_parser = bounded_size)]
    batch_size: usize,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub struct Reading {
    /// The topic to read
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Stop after this many records
    #[arg(short = 'n', long, alias = "num-records", value_name = "N", value_parser = positive)]
    records: Option<NonZeroU64>,
    #[command(flatten)]
    reporting: Reporting,
}

fn positive(text: &str) -> Result<NonZeroU64, &'static str> {
    text.parse().map_err(|_| "expected a whole number above 0")
}

/// Requires a unit. Other flags read a bare number as milliseconds, which no user intends here.
fn with_unit(text: &str) -> Result<Duration, String> {
    match text.parse::<u64>() {
        Ok(number) => Err(format!("expected a unit, as in {number}s")),
        Err(_) => duration(text),
    }
}

fn bounded_size(text: &str) -> Result<usize, String> {
    let size = Some(size(text)?).filter(|size| *size <= SIZE_MAX);
    size.ok_or_else(|| format!("expected at most {}MiB", SIZE_MAX >> 20))
}

pub async fn run(command: Command) -> Result<()> {
    match command {
        Command::Produce(options) | Command::E2e(options) if options.dry_run.is_on => {
            options.plan().await
        }
        Command::Produce(options) => produce(&options).await,
        Command::Consume(options) => consume(&options).await,
        Command::E2e(options) => end_to_end(&options).await,
    }
}

async fn produce(options: &Writing) -> Result<()> {
    let mut sender = options.sender().await?;
    let payloads = Payloads::new(options.content, &options.size);
    let mut meter = Meter::start()?;
    let mut load = Load::new(options.pace(), payloads, Some(&mut meter));
    let outcome = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Ok(()),
        written = sender.run(&mut load) => written,
    };
    let printed = options.report(&meter, &sender);
    outcome.and(printed)
}

async fn consume(options: &Reading) -> Result<()> {
    let client = options.reporting.connect.client()?;
    let reader = consume::open(client, &options.topic, Extent::Stored).await?;
    let meter = Rc::new(RefCell::new(Meter::start()?));
    let counting = Rc::clone(&meter);
    let limit = options.records.map(NonZeroU64::get);
    let read = reader.observe(limit, move |record| {
        let parts = record.key.into_iter().chain(record.value);
        counting
            .borrow_mut()
            .count(parts.map(<[u8]>::len).sum(), None);
    });
    read.await?;
    let meter = meter.borrow();
    let topic = &options.topic;
    if meter.records() == 0 {
        bail!("topic {topic} has no records; `ottla bench produce {topic}` writes some");
    }
    print(&meter.finish(), options.reporting.format())
}

async fn end_to_end(options: &Writing) -> Result<()> {
    if options.size.iter().any(|size| *size < STAMP_BYTES) {
        bail!(
            "--size must be at least {STAMP_BYTES}: each record carries the time at which it was due"
        );
    }
    let mut sender = options.sender().await?;
    let connect = &options.reporting.connect;
    let reader = consume::open(connect.client()?, &options.topic, Extent::New).await?;
    let payloads = Payloads::new(options.content, &options.size);
    let run = payloads.run();
    let meter = Rc::new(RefCell::new(Meter::start()?));
    let arrived = Rc::new(Notify::new());
    let read = reader.observe(None, {
        let meter = Rc::clone(&meter);
        let arrived = Rc::clone(&arrived);
        move |record| {
            let value = record.value.unwrap_or_default();
            if let Some(due) = run.due(value) {
                let latency = clock::uptime().saturating_sub(due);
                meter.borrow_mut().count(value.len(), Some(latency));
                arrived.notify_one();
            }
        }
    });
    let write = async {
        sender
            .run(&mut Load::new(options.pace(), payloads, None))
            .await?;
        let written = sender.summary().read_count() as u64;
        let missing = || written.saturating_sub(meter.borrow().records());
        while missing() > 0 {
            if tokio::time::timeout(connect.timeout, arrived.notified())
                .await
                .is_err()
            {
                bail!(
                    "{} of {written} records did not come back within --timeout",
                    missing()
                );
            }
        }
        Ok(())
    };
    let outcome = tokio::select! {
        written = write => written,
        interrupted = read => interrupted,
    };
    let printed = options.report(&meter.borrow(), &sender);
    outcome.and(printed)
}

impl Writing {
    async fn client(&self) -> Result<Client> {
        // Do not create the topic. One created by a typo would not have the partitions or replicas
        // that the user wants to measure.
        let mut client = self.reporting.connect.client()?;
        let topics = Topics::Named {
            names: std::slice::from_ref(&self.topic),
            may_create: false,
        };
        client.first_metadata(topics).await?.existing(&self.topic)?;
        Ok(client)
    }

    async fn plan(&self) -> Result<()> {
        self.client().await?;
        let amount = match self.records {
            Some(count) => format!("up to {count} records"),
            None => format!("records for {:?}", self.pace().duration),
        };
        self.dry_run.would(
            &format!("write {amount} to topic {}", self.topic),
            self.reporting.format(),
        )
    }

    async fn sender(&self) -> Result<Sender> {
        let client = self.client().await?;
        let sending = Sending {
            topic: self.topic.clone(),
            is_quiet: true,
            acks: self.acks.code(),
            is_idempotent: self.acks == Acks::All,
            partition: None,
            partitioner: Partitioner::Murmur2,
            shape: Shape {
                size: self.batch_size,
                linger: self.linger,
                codec: self.compression.into(),
            },
            delivery_timeout: self.reporting.connect.timeout,
            transaction: None,
        };
        Sender::start(client, sending).await
    }

    /// Prints the measurements, even if the run stopped early.
    fn report(&self, meter: &Meter, sender: &Sender) -> Result<()> {
        let measured = meter.finish();
        if meter.records() == 0 {
            bail!("the run ended before its first record was measured");
        }
        let open = (sender.summary().read_count() as u64).saturating_sub(meter.records());
        if open > 0 {
            say(&format!(
                "warning: {open} records were still in flight, and are not in these figures"
            ));
        }
        print(&measured, self.reporting.format())
    }

    fn pace(&self) -> Pace {
        let unlimited = self.records.map_or(DURATION, |_| Duration::MAX);
        Pace {
            start: clock::uptime(),
            rate: self.rate,
            records: self.records.map_or(u64::MAX, NonZeroU64::get),
            duration: self.duration.unwrap_or(unlimited),
        }
    }
}
