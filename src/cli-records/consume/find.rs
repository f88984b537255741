//! `ottla find`: prints the newest matching records of a topic, or the first ones from a given
//! position.
//!
//! A search has a time limit, and reports where it can be resumed. Its memory use is bounded by the
//! size of its output.

mod comparison;
mod condition;
mod decoder;
mod filter;
mod path;
mod results;
mod spread;
mod transactions;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::decode_flags::DecodeFlags;
use ottla_cli_base::output::{OutputFormat, Report, Table, joined, print};
use ottla_cli_base::value::{duration, rfc3339};
use ottla_cli_base::{Reporting, embedded, say};
use ottla_client::{
    At, Client, ClientError, Isolation, ListedOffsets, Metadata, RETRY_BACKOFF, Topics,
};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use self::decoder::{Decoder, Undecoded};
use self::filter::Filter;
use self::results::{Match, Range, Results, Scan};
use self::spread::Spread;
use self::transactions::{Outcome, Transactions, Unstable};
use super::decoding::needs_decoding;
use super::format::Shown;
use super::position::{Bounds, StartAt};
use super::printer::bytes_of;
use super::records::{Aborted, for_each_record, next_position};

const FETCH_BYTES: i32 = 1 << 20;
/// How long a fetch waits for records that the broker has to download. Kafka gives its object store
/// the same time.
const FETCH_WAIT_MS: i32 = 500;
const DAMAGED: &str = "the log is damaged or its disk has failed; see `ottla log repair`";
const WITHHELD: &str = "the broker has not delivered the records in time; if the topic is tiered, see `ottla remote status`";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The topic to search
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    filter: filter::Flags,
    /// Search only these partitions
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Search forwards from this position: start, end, an offset, +N, -N or @TIME
    /// [default: backwards from the end]
    #[arg(short, long, value_name = "WHERE", allow_hyphen_values = true)]
    offset: Option<StartAt>,
    /// Continue from where an earlier run of the same search stopped
    #[arg(long, value_name = "PARTITION:OFFSET,...", value_delimiter = ',')]
    resume: Vec<Place>,
    /// Stop after this many matching records, at most 1000; the search also stops after 4 MiB of
    /// matches
    #[arg(short = 'n', long, value_name = "N", default_value = "20", value_parser = clap::value_parser!(u16).range(1..=1000))]
    max_messages: u16,
    /// Stop after this time
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = duration)]
    within: Duration,
    /// The isolation level; `read_committed` also hides everything from the first open transaction on
    /// [default: leave out aborted records, and mark those of open transactions]
    #[arg(long, value_name = "LEVEL")]
    isolation: Option<Isolation>,
    #[command(flatten)]
    reporting: Reporting,
    #[command(flatten)]
    decoding: DecodeFlags,
}

/// A partition and an offset.
#[derive(Clone, Copy, Debug)]
struct Place(i32, i64);

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let place = text.split_once(':').and_then(|(partition, offset)| {
            Some(Self(partition.parse().ok()?, offset.parse().ok()?))
        });
        place.ok_or("expected PARTITION:OFFSET")
    }
}

#[derive(Debug, Serialize)]
struct Found {
    /// As `ottla consume --json` prints them.
    records: Vec<Value>,
    /// The number of records examined, without those that a resumed search will examine again.
    searched: u64,
    /// Whether the time limit was reached. A partition may then have records that belong in this
    /// result.
    timed_out: bool,
    /// Whether there is more to search.
    has_more: bool,
    /// For `--resume`.
    resume: String,
    /// Partitions that were not searched, because they have no leader.
    leaderless: Vec<i32>,
    /// The positions at which the search was still waiting for records when it reached its time
    /// limit.
    unreadable: Vec<Obstacle>,
    /// Partitions whose newest records `read_committed` hides, because a transaction is open.
    uncommitted: Vec<i32>,
    /// Records that did not match, but might have if they could have been decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    undecoded: Option<Undecoded>,
    /// Why the search may not be the one that the user meant, such as a field that no record has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip)]
    lacks_decoder: bool,
}

#[derive(Debug, Serialize)]
struct Obstacle {
    partition: i32,
    offset: i64,
    reason: &'static str,
}

enum Fetched {
    /// Batches, and the aborted transactions among them.
    Records(Vec<u8>, Vec<(i64, i64)>),
    /// Retention has meanwhile deleted this offset and all earlier ones.
    Gone,
    Damaged,
}

pub async fn run(options: Options) -> Result<()> {
    let filter = Filter::new(&options.filter)?;
    let mut client = options.reporting.connect.client()?;
    let metadata = client.metadata(options.topics()).await?;
    let (led, leaderless) = partitions(&options, &metadata)?;
    let registry = options
        .decoding
        .registry_for(&options.topic, &options.reporting.connect)
        .await?;
    let decoder = registry.map(Decoder::new).transpose()?;
    let deadline = Instant::now() + options.within;
    let mut unstable = unstable_parts(&mut client, &options, &led).await?;
    let scans = scans(&mut client, &options, &led).await?;
    let mut uncommitted = Vec::new();
    if options.isolation == Some(Isolation::ReadCommitted) {
        let held = std::mem::take(&mut unstable).into_iter();
        uncommitted.extend(
            held.filter(|(_, it)| it.start < it.end)
                .map(|(index, _)| index),
        );
    }
    let results = Results::new(scans, options.max_messages.into(), options.offset.is_some());
    let mut search = Search {
        client,
        metadata,
        options: &options,
        filter,
        decoder,
        deadline,
        results,
        transactions: Transactions::new(unstable),
        spread: Spread::default(),
        searched: 0,
        encoded: 0,
        obstacles: BTreeMap::new(),
    };
    let timed_out = search.run().await?;
    search.filter.check_understood()?;
    let open = search.results.open();
    search
        .obstacles
        .retain(|partition, _| open.contains(partition));
    if let Some(registry) = search.decoder.as_ref().and_then(Decoder::used_registry) {
        super::decoding::warn_of_foreign_ids(
            &mut search.client,
            registry,
            std::slice::from_ref(&options.topic),
        )
        .await;
    }
    let mut found = Found {
        warnings: search.warnings(),
        lacks_decoder: search.lacks_decoder(),
        searched: search.searched.min(search.results.covered()),
        timed_out,
        has_more: search.results.has_more(),
        resume: search
            .results
            .resume(options.resume.iter().map(|place| (place.0, place.1))),
        leaderless,
        unreadable: std::mem::take(&mut search.obstacles)
            .into_values()
            .collect(),
        uncommitted,
        undecoded: search.decoder.as_mut().and_then(|it| it.undecoded.take()),
        records: search.results.take_records(),
    };
    if found.has_more && options.resume.is_empty() {
        // The result stands without it.
        let _ = search.probe_other_partitions(&led).await;
    }
    found.warnings.extend(search.spread.warning());
    let format = options.reporting.format();
    print(&found, format)?;
    if format == OutputFormat::Table {
        found.explain(options.max_messages.into());
    }
    // The console shows the report, and has no use for an exit code.
    if !found.records.is_empty() || embedded::is_inside_node() {
        return Ok(());
    }
    let topic = &options.topic;
    if found.is_obstructed() {
        bail!("a match may exist, because parts of topic {topic} could not be read");
    }
    if found.timed_out {
        bail!(
            "a match may exist, because the time ran out before all of topic {topic} was searched"
        );
    }
    Ok(())
}

impl Found {
    fn is_obstructed(&self) -> bool {
        !(self.leaderless.is_empty() && self.unreadable.is_empty() && self.undecoded.is_none())
    }

    /// Explains why the table is empty or incomplete.
    fn explain(&self, wanted: usize) {
        let Self {
            searched, resume, ..
        } = self;
        if self.timed_out || (self.has_more && self.records.len() < wanted) {
            let longer = if self.timed_out {
                "raise --within, or "
            } else {
                ""
            };
            say(&format!(
                "stopped after {searched} records: {longer}continue with --resume {resume}"
            ));
        } else if self.has_more && wanted > 1 {
            say(&format!(
                "stopped after {wanted} matches, and there may be more: raise --max-messages, or continue with --resume {resume}"
            ));
        } else if self.records.is_empty() && !self.is_obstructed() && !self.lacks_decoder {
            say(&format!("no match in {searched} records"));
        }
        for warning in &self.warnings {
            say(&format!("warning: {warning}"));
        }
        for Obstacle {
            partition,
            offset,
            reason,
        } in &self.unreadable
        {
            say(&format!(
                "partition {partition} could not be read at offset {offset}: {reason}"
            ));
        }
        if let Some(Undecoded { records, reason }) = &self.undecoded {
            say(&format!(
                "{records} of the records could not be decoded, so only their bytes were searched: {reason}"
            ));
        }
        for record in &self.records {
            for side in ["key", "value"] {
                if let Some(reason) = record[format!("{side}_error")].as_str() {
                    say(&format!(
                        "the {side} at offset {} of partition {} is shown as bytes: {reason}",
                        record["offset"], record["partition"]
                    ));
                }
            }
        }
        if !self.uncommitted.is_empty() {
            say(&format!(
                "a transaction is open in partition {}, so the records from its start on were not searched; `ottla txn list` shows it",
                joined(&self.uncommitted)
            ));
        }
        if !self.leaderless.is_empty() {
            say(&format!(
                "partitions without a leader were not searched: {:?}",
                self.leaderless
            ));
        }
    }
}

impl Options {
    fn topics(&self) -> Topics<'_> {
        Topics::Named {
            names: std::slice::from_ref(&self.topic),
            may_create: false,
        }
    }
}

/// Returns the requested partitions, split into those with a leader and those without.
fn partitions(options: &Options, metadata: &Metadata) -> Result<(Vec<i32>, Vec<i32>)> {
    let topic = &options.topic;
    let all = &metadata.existing(topic)?.partitions;
    if let Some(wanted) = options
        .partition
        .iter()
        .find(|wanted| !all.contains_key(wanted))
    {
        bail!(
            "topic {topic} has {} partitions, numbered from 0, so there is no partition {wanted}",
            all.len()
        );
    }
    let wanted = all
        .keys()
        .filter(|index| options.partition.is_empty() || options.partition.contains(index));
    Ok(wanted.partition(|index| all[*index].leader.is_some()))
}

/// What each partition has beyond its last stable offset, unless transactions do not matter.
async fn unstable_parts(
    client: &mut Client,
    options: &Options,
    partitions: &[i32],
) -> Result<BTreeMap<i32, Unstable>> {
    if options.isolation == Some(Isolation::ReadUncommitted) {
        return Ok(BTreeMap::new());
    }
    let keys: Vec<_> = partitions
        .iter()
        .map(|index| (options.topic.clone(), *index))
        .collect();
    // Request the last stable offset last, so that it does not lag merely because the log has grown
    // in between.
    let ends = client
        .all_offsets(&keys, At::Latest, Isolation::ReadUncommitted)
        .await?;
    let stable = client
        .all_offsets(&keys, At::Latest, Isolation::ReadCommitted)
        .await?;
    let parts = keys.iter().map(|key| {
        let of = |answers: &ListedOffsets| answers.get(key).copied().flatten().unwrap_or(0);
        (
            key.1,
            Unstable {
                start: of(&stable),
                end: of(&ends),
            },
        )
    });
    Ok(parts.collect_tree())
}

/// Determines the offsets to search in each partition.
async fn scans(
    client: &mut Client,
    options: &Options,
    partitions: &[i32],
) -> Result<BTreeMap<i32, Scan>> {
    let topic = &options.topic;
    let level = options.isolation.unwrap_or_default();
    let keys: Vec<_> = partitions
        .iter()
        .map(|index| (topic.clone(), *index))
        .collect();
    let starts = client.all_offsets(&keys, At::Earliest, level).await?;
    let ends = client.all_offsets(&keys, At::Latest, level).await?;
    let at_times = match options.offset {
        Some(StartAt::TimestampMs(ms)) => {
            client
                .all_offsets(&keys, At::TimestampMs(ms), level)
                .await?
        }
        _ => ListedOffsets::new(),
    };
    let resumed: BTreeMap<_, _> = options
        .resume
        .iter()
        .map(|place| (place.0, place.1))
        .collect_tree();
    let scans = keys.iter().map(|key| {
        let of = |answers: &ListedOffsets| answers.get(key).copied().flatten();
        let start = of(&starts).unwrap_or(0);
        let end = of(&ends).unwrap_or(0);
        let bounds = Bounds {
            start,
            end,
            at_timestamp: of(&at_times),
        };
        let position = resumed
            .get(&key.1)
            .copied()
            .unwrap_or_else(|| options.offset.unwrap_or(StartAt::End).resolve(bounds));
        let limit = if options.offset.is_some() { end } else { start };
        (
            key.1,
            Scan::new(
                position.min(end).max(start),
                limit,
                options.max_messages.into(),
            ),
        )
    });
    Ok(scans.collect_tree())
}

struct Search<'a> {
    client: Client,
    metadata: Metadata,
    options: &'a Options,
    filter: Filter,
    decoder: Option<Decoder>,
    deadline: Instant,
    results: Results,
    transactions: Transactions,
    spread: Spread,
    searched: u64,
    /// The number of searched records that seem to need a decoder. Counted only if there is no
    /// decoder.
    encoded: u64,
    /// Where the latest step in each partition got stuck, if it did.
    obstacles: BTreeMap<i32, Obstacle>,
}

impl Search<'_> {
    fn lacks_decoder(&self) -> bool {
        self.encoded > 0 && !self.options.decoding.is_chosen()
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.filter.doubts();
        if self.lacks_decoder() {
            warnings.push(format!(
                "{} of the records seem to be encoded with a schema, but only their bytes were \
                 searched; add --decode, and --registry if the schemas are in an outside registry",
                self.encoded
            ));
        }
        warnings
    }

    /// Searches the partitions in turns, so that a search that times out has covered the first range
    /// of every partition. Returns whether it has timed out.
    async fn run(&mut self) -> Result<bool> {
        while !self.results.open().is_empty() {
            let searched_before = self.searched;
            for partition in self.results.open() {
                if Instant::now() >= self.deadline {
                    return Ok(true);
                }
                self.step(partition).await?;
            }
            // A repair may remove the obstacle. Pause before retrying, because a broker refuses a
            // damaged range immediately.
            if self.searched == searched_before && !self.obstacles.is_empty() {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
        Ok(false)
    }

    /// Searches the next range of offsets of a partition.
    async fn step(&mut self, partition: i32) -> Result<()> {
        let Some(mut range) = self.results.next_range(partition) else {
            return Ok(());
        };
        let mut position = range.from;
        let mut stuck = None;
        while position < range.to && range.wants_fetch() {
            let (records, aborted) = match self.fetch(partition, position).await? {
                Fetched::Records(records, aborted) => (records, aborted),
                Fetched::Gone => {
                    range.is_gone = true;
                    break;
                }
                Fetched::Damaged => {
                    stuck = Some(DAMAGED);
                    break;
                }
            };
            range.bytes += records.len();
            if let Some(offset) = self
                .visit(partition, &records, position, &aborted, &mut range)
                .await?
            {
                position = offset;
                break;
            }
            let next = next_position(&records, position);
            if next == position {
                // The records exist, but the broker cannot serve them yet. Search the other
                // partitions first.
                stuck = Some(WITHHELD);
                break;
            }
            position = next;
        }
        match stuck {
            Some(reason) => self.obstacles.insert(
                partition,
                Obstacle {
                    partition,
                    offset: position,
                    reason,
                },
            ),
            None => self.obstacles.remove(&partition),
        };
        self.results.add(partition, range, position);
        Ok(())
    }

    /// Searches fetched records. Decoding can be slow, so the time may run out, in which case this
    /// returns the first offset that was not searched.
    async fn visit(
        &mut self,
        partition: i32,
        records: &[u8],
        mut position: i64,
        aborted: &Aborted,
        range: &mut Range,
    ) -> Result<Option<i64>> {
        loop {
            let mut missing = None;
            let mut undecided = None;
            let mut is_late = false;
            for_each_record(
                &self.options.topic,
                partition,
                records,
                position,
                aborted.clone(),
                |record: &Shown<'_>| {
                    position = record.offset;
                    if position >= range.to {
                        return Ok(false);
                    }
                    is_late = self.decoder.is_some() && Instant::now() >= self.deadline;
                    let verdict = match &mut self.decoder {
                        Some(_) if is_late => return Ok(false),
                        Some(decoder) => decoder.judge(record, &mut self.filter),
                        None => Ok(self.filter.matches(record).then(Default::default)),
                    };
                    let Ok(readings) = verdict.inspect_err(|id| missing = Some(*id)) else {
                        return Ok(false);
                    };
                    let outcome = match readings {
                        Some(_) => self.transactions.outcome(partition, records, position),
                        None => Ok(Outcome::Committed),
                    };
                    let Ok(outcome) = outcome.inspect_err(|it| undecided = Some(*it)) else {
                        return Ok(false);
                    };
                    self.searched += 1;
                    self.encoded += u64::from(self.decoder.is_none() && needs_decoding(record));
                    range.saw(record.timestamp_ms);
                    if let Some(readings) = readings.filter(|_| outcome != Outcome::Aborted) {
                        if let Some(key) = record.key.filter(|_| self.options.filter.names_key()) {
                            self.spread.saw(key, partition);
                        }
                        range.push(Match::of(record)?.with(readings).marked(outcome.mark()));
                    }
                    Ok(range.wants_more())
                },
            )?;
            if let Some(written) = undecided {
                if Instant::now() >= self.deadline {
                    return Ok(Some(position));
                }
                self.read_ahead(written).await?;
                continue;
            }
            let Some((id, decoder)) = missing.zip(self.decoder.as_mut()) else {
                return Ok(is_late.then_some(position));
            };
            let began = Instant::now();
            if !decoder.load(id).await {
                // Do not count the wait for an unresponsive registry, so that there is still time
                // to show the records as bytes.
                self.deadline += began.elapsed();
            }
        }
    }

    /// Fetches the batches from `position` on.
    async fn fetch(&mut self, partition: i32, position: i64) -> Result<Fetched> {
        let topic = &self.options.topic;
        let isolation = match self.transactions.unstable.get(&partition) {
            Some(unstable) if position < unstable.start => Isolation::ReadCommitted,
            _ => self.options.isolation.unwrap_or_default(),
        };
        let query = async |client: &Client, metadata: &Metadata| {
            let refused = |code| ClientError::Partition {
                topic: topic.clone(),
                partition,
                code,
            };
            let known = metadata.existing(topic)?;
            let leader = known.partitions.get(&partition).and_then(|it| it.leader);
            let link =
                client.broker(leader.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?)?;
            let partitions = vec![FetchPartition {
                partition,
                fetch_offset: position,
                partition_max_bytes: FETCH_BYTES,
                ..FetchPartition::default()
            }];
            let request = FetchRequest {
                min_bytes: 1,
                max_wait_ms: FETCH_WAIT_MS,
                max_bytes: FETCH_BYTES,
                isolation_level: isolation.code(),
                topics: vec![FetchTopic {
                    topic: topic.clone().into(),
                    topic_id: known.id,
                    partitions,
                }],
                ..FetchRequest::default()
            };
            let answer = link.call(&request).await?;
            let response = answer.decode()?;
            answer.check(response.error_code)?;
            // A broker answers a client over its quota without records, and says how long to wait.
            let Some(data) = response
                .responses
                .first()
                .and_then(|it| it.partitions.first())
            else {
                return Err(refused(ErrorCode::ThrottlingQuotaExceeded));
            };
            let visible_end = match isolation {
                Isolation::ReadCommitted => data.last_stable_offset,
                Isolation::ReadUncommitted => data.high_watermark,
            };
            match data.error_code {
                // A new leader has not yet reached the end offset that the old leader reported.
                ErrorCode::None if position >= visible_end => {
                    Err(refused(ErrorCode::OffsetNotAvailable))
                }
                ErrorCode::None => {
                    let aborted = data.aborted_transactions.iter().flatten();
                    let aborted = aborted
                        .map(|one| (one.first_offset, one.producer_id))
                        .collect();
                    Ok(Fetched::Records(bytes_of(data).to_vec(), aborted))
                }
                ErrorCode::OffsetOutOfRange => Ok(Fetched::Gone),
                ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage => Ok(Fetched::Damaged),
                code => Err(refused(code)),
            }
        };
        // After damage, another replica may have become the leader.
        if let Ok(fetched @ (Fetched::Records(..) | Fetched::Gone)) =
            query(&self.client, &self.metadata).await
        {
            return Ok(fetched);
        }
        let fetched = self
            .client
            .ask_brokers(self.options.topics(), query)
            .await?;
        let metadata = self.client.metadata(self.options.topics()).await;
        self.metadata = metadata.context("cannot find the partition leaders")?;
        Ok(fetched)
    }
}

impl Report for Found {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["PARTITION", "OFFSET", "TIME", "KEY", "VALUE"]);
        for record in &self.records {
            let stored = |name: &str| match (&record[name], &record[format!("{name}_base64")]) {
                (Value::String(text), _) => text.clone(),
                (_, Value::String(encoded)) => format!("base64:{encoded}"),
                _ => "null".to_owned(),
            };
            let text = |name: &str| {
                record
                    .get(format!("{name}_decoded"))
                    .map_or_else(|| stored(name), Value::to_string)
            };
            let time = record["timestamp"].as_i64().map_or_default(rfc3339);
            table.row([
                &record["partition"],
                &record["offset"],
                &time,
                &text("key"),
                &match record["transaction"].as_str() {
                    Some("open") => format!("{} (transaction still open)", text("value")),
                    Some(_) => format!("{} (transaction may be open or aborted)", text("value")),
                    None => text("value"),
                },
            ]);
        }
        table.write(out)
    }
}
