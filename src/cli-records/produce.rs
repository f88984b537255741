//! `ottla produce`: sends lines of input as records.

mod at;
mod decoder;
mod dry_run;
mod exchange;
mod framing;
mod input;
mod json;
mod lines;
mod names;
mod partitioner;
mod progress;
mod queue;
mod report;
pub(crate) mod sampling;
mod schemas;
mod sender;
mod start;
mod transaction;
mod unencoded;

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_storage::batch::Compression;

use self::decoder::{Decoding, Format};
use self::input::{Ends, Parsing};
use self::json::Header;
use self::lines::{Lines, Placement};
pub(crate) use self::partitioner::{Partitioner, crc32_partition};
use self::progress::Progress;
pub(crate) use self::queue::Shape;
use self::schemas::Schemas;
pub(crate) use self::sender::{Sender, Sending, Source};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{OutputFormat, print};
use ottla_cli_base::value::{Bytes, duration, escaped_bytes, size};
use ottla_cli_base::{Reporting, embedded, say};

use self::transaction::TransactionOptions;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "a flag each")]
pub struct Options {
    /// The topic to write to
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// The files to read, or `-` for standard input [default: standard input]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The format of the input [default: text; with --json, json if the input starts with a record]
    #[arg(long, value_name = "FORMAT")]
    input: Option<Format>,
    /// The single byte that ends a record; all other bytes are sent unchanged [default: the end of
    /// a line]
    #[arg(short = 'D', long, value_name = "BYTE", value_parser = escaped_bytes)]
    delimiter: Option<Bytes>,
    /// Split each line into key and value at the first SEP; a line without it has no key; SEP may
    /// contain escapes such as \t and \x00
    #[arg(short = 'K', long, value_name = "SEP", value_parser = escaped_bytes)]
    key_separator: Option<Bytes>,
    /// The key for records that have none
    #[arg(short, long, value_name = "KEY")]
    key: Option<String>,
    /// Add this header to every record (repeatable); without `=`, the header has no value
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,
    /// Have a schedule deliver the records after a delay such as +30m, or at a time such as
    /// 2027-01-31T09:00:00Z (UTC unless it names a zone)
    #[arg(long, value_name = "TIME")]
    at: Option<at::At>,
    /// Send empty keys and values as null
    #[arg(short = 'Z', long)]
    null_on_empty: bool,
    /// The acknowledgements to wait for: 0 (none), 1 (the leader) or all (all in-sync replicas)
    #[arg(
        long,
        value_name = "ACKS",
        default_value = "all",
        allow_hyphen_values = true
    )]
    acks: Acks,
    /// Send all records to this partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// How to choose the partition of each record [default: murmur2, or crc32 if that is how
    /// the keys of a compacted topic were placed]
    #[arg(long, value_name = "NAME")]
    partitioner: Option<Partitioner>,
    /// Read JSON records, and send each to the partition that its field `partition` names
    #[arg(long, conflicts_with_all = ["partition", "partitioner"])]
    keep_partitions: bool,
    /// Compress batches with this codec
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: Codec,
    /// Wait this long for a batch to fill
    #[arg(long, value_name = "TIME", default_value = "5ms", value_parser = duration)]
    linger: Duration,
    /// Send a batch when its records reach this size
    #[arg(long, value_name = "SIZE", default_value = "128KiB", value_parser = size)]
    batch_size: usize,
    /// Fail when a record has waited this long for its acknowledgement
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    delivery_timeout: Duration,
    /// Disable idempotence, so a retry may write a record twice; required for brokers that do not
    /// issue producer ids
    #[arg(long)]
    no_idempotence: bool,
    /// Write all records atomically, in one transaction with this transactional id
    #[arg(long, value_name = "ID", conflicts_with = "no_idempotence", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// The brokers abort the transaction if it stays open longer than this
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration, requires = "transactional_id")]
    transaction_timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
    /// Print nothing on success
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    reporting: Reporting,
    #[command(flatten)]
    schemas: Box<schemas::Flags>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Acks {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    #[value(name = "all", alias = "-1")]
    All,
}

impl Acks {
    pub(crate) fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip,
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
        }
    }
}

pub async fn run(options: Options) -> Result<()> {
    if options.transactional_id.is_some() && options.acks != Acks::All {
        bail!("--transactional-id needs --acks all");
    }
    if options.keep_partitions && options.input == Some(Format::Text) {
        bail!("--keep-partitions needs JSON records, because a line of text names no partition");
    }
    let parsing = options.parsing()?;
    let mut client = options.reporting.connect.client()?;
    if let Some(at) = options.at {
        Box::pin(at.check(&mut client, &options.topic)).await?;
    }
    let schemas = Box::pin(options.schemas.load(&options.reporting.connect, &parsing)).await?;
    let partitioner = match options.partitioner {
        None if options.hashes_keys() => Box::pin(sampling::choose(&client, &options.topic)).await,
        given => given.unwrap_or_default(),
    };
    if options.dry_run.is_on {
        return Box::pin(dry_run::run(&options, client, parsing, schemas)).await;
    }
    let mut sender = Sender::start(client, options.sending(partitioner)).await?;
    let mut lines = options
        .lines(parsing, sender.partition_count()?, schemas)
        .await;
    let outcome = sender.run(&mut lines).await;
    lines.progress.finish();
    let count = sender.summary().read_count();
    let outcome = outcome.and_then(|()| lines.ending(count));
    if outcome.is_ok() && count == 0 && !options.quiet {
        say("warning: the input holds no records, so nothing was sent");
    }
    if let Some(ended) = sender.end_transaction(&outcome).await {
        outcome.context("the transaction was not committed, so read_committed consumers will not see its records")?;
        ended?;
        let summary = sender.into_summary().finish();
        return if options.quiet {
            Ok(())
        } else {
            print(&summary, options.reporting.format())
        };
    }

    let summary = sender.into_summary().finish();
    let records = summary.read_count();
    let unacknowledged = summary.unacknowledged();
    if !options.quiet || unacknowledged > 0 {
        print(&summary, options.reporting.format())?;
    }
    let lost = format!("{unacknowledged} of {records} records were not acknowledged");
    match (outcome, summary.refusal()) {
        (Err(error), _) if unacknowledged > 0 => Err(error.context(lost)),
        (Err(error), _) => Err(error),
        (Ok(()), Some(reason)) => bail!("{lost}: {reason}"),
        (Ok(()), None) => Ok(()),
    }
}

impl Options {
    /// Starts to read the input.
    async fn lines(
        &self,
        parsing: Parsing,
        partition_count: u32,
        schemas: Option<Schemas>,
    ) -> Lines {
        let unencoded = self
            .schemas
            .watch(&self.topic, &self.reporting.connect)
            .await;
        let decoding = self.decoding(&parsing, partition_count, schemas);
        Lines {
            progress: Progress::of(&self.files),
            input: input::read(self.files.clone(), parsing.ends, decoding),
            parsing,
            headers: self.headers(),
            at: self.at,
            unencoded,
            placement: self.placement(),
            failure: None,
        }
    }

    fn parsing(&self) -> Result<Parsing> {
        let ends = match self.delimiter.as_ref().map(|given| given.0.as_slice()) {
            None => Ends::Line,
            Some([byte]) => Ends::Byte(*byte),
            Some(_) => bail!("--delimiter takes one byte"),
        };
        if self
            .key_separator
            .as_ref()
            .is_some_and(|separator| separator.0.is_empty())
        {
            bail!("--key-separator cannot be empty");
        }
        Ok(Parsing {
            ends,
            key_separator: self.key_separator.clone().map(|separator| separator.0),
            fixed_key: self.key.clone().map(String::into_bytes),
            is_empty_null: self.null_on_empty,
        })
    }

    fn decoding(
        &self,
        parsing: &Parsing,
        partition_count: u32,
        schemas: Option<Schemas>,
    ) -> Decoding {
        let implied = match self.reporting.format() {
            _ if self.keep_partitions => Some(Format::Json),
            OutputFormat::Json => None,
            OutputFormat::Table => Some(Format::Text),
        };
        Decoding {
            format: self.input.or(implied),
            // Do not warn scripts that rely on the guess.
            warns_of_guess: std::io::stderr().is_terminal() && !embedded::is_inside_node(),
            default_key: parsing.fixed_key.clone(),
            has_key_separator: parsing.key_separator.is_some(),
            is_empty_null: parsing.is_empty_null,
            kept_partitions: self.keep_partitions.then_some(partition_count),
            schemas: schemas.map(Arc::new),
        }
    }

    /// Whether the records can have keys that decide their partitions.
    fn hashes_keys(&self) -> bool {
        let is_text = self.input.map_or_else(
            || self.reporting.format() == OutputFormat::Table,
            |it| it == Format::Text,
        );
        let has_keys = !is_text || self.key.is_some() || self.key_separator.is_some();
        has_keys && self.partition.is_none() && !self.keep_partitions
    }

    fn placement(&self) -> Placement {
        if self.keep_partitions {
            Placement::Kept
        } else if self.partition.is_some() || self.partitioner.is_some() {
            Placement::Chosen
        } else {
            Placement::Watched
        }
    }

    fn headers(&self) -> Vec<Header> {
        let headers = self
            .headers
            .iter()
            .map(|header| match header.split_once('=') {
                Some((name, value)) => (name.as_bytes().to_vec(), Some(value.as_bytes().to_vec())),
                None => (header.as_bytes().to_vec(), None),
            });
        headers.collect()
    }

    fn sending(&self, partitioner: Partitioner) -> Sending {
        Sending {
            topic: self.topic.clone(),
            is_quiet: self.quiet,
            acks: self.acks.code(),
            // Idempotence requires `acks=all`, because the broker can recognise a duplicate only of
            // a fully acknowledged batch.
            is_idempotent: self.acks == Acks::All && !self.no_idempotence,
            partition: self.partition,
            partitioner,
            shape: Shape {
                size: self.batch_size,
                linger: self.linger,
                codec: self.compression.into(),
            },
            delivery_timeout: self.delivery_timeout,
            transaction: self.transactional_id.clone().map(|id| TransactionOptions {
                id,
                timeout: self.transaction_timeout,
            }),
        }
    }
}
