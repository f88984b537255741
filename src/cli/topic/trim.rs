//! `ottla topic trim`: deletes the oldest records of a topic.
//!
//! The offsets are fixed before the confirmation, so records that arrive later are never deleted.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Context, Result, bail};
use ottla_client::{At, Client, ClientError, Isolation, ListedOffsets, Metadata, Said, Topics};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use serde::Serialize;

use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::output::{Report, Table, print};
use ottla_cli_base::selection::partitions;
use ottla_cli_base::value::moment_ms;
use ottla_cli_base::{Reporting, confirm, dry_run, say};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The topic to trim
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    limit: Limit,
    /// Trim only these partitions
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Show what would be deleted, without deleting it
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Limit {
    /// Delete the records before this offset
    #[arg(long, alias = "offset", value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Delete the records before the first one of this time or later, such as 2026-01-31T08:00:00Z
    /// or -7d
    #[arg(long, alias = "to-datetime", value_name = "TIME", value_parser = moment_ms, allow_hyphen_values = true)]
    to_time: Option<i64>,
    /// Delete all records that the topic holds when the command starts
    #[arg(long)]
    all: bool,
}

#[derive(Debug, Serialize)]
struct Trimmed {
    topic: String,
    dry_run: bool,
    partitions: Vec<Cut>,
}

#[derive(Debug, Serialize)]
struct Cut {
    partition: i32,
    previous_start_offset: i64,
    log_start_offset: i64,
    /// The number of deleted offsets. It exceeds the number of records if the log has transaction
    /// markers or was compacted.
    deleted: i64,
    /// Kafka's name of the error.
    error: Option<&'static str>,
}

impl Cut {
    fn new(partition: i32, start: i64, limit: i64) -> Self {
        let log_start_offset = limit.max(start);
        Self {
            partition,
            previous_start_offset: start,
            log_start_offset,
            deleted: log_start_offset.saturating_sub(start),
            error: None,
        }
    }
}

impl Report for Trimmed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["TOPIC", "PARTITION", "OLD-START", "LOG-START", "DELETED"]);
        for cut in &self.partitions {
            let deleted = cut
                .error
                .map_or_else(|| cut.deleted.to_string(), str::to_owned);
            let old = cut.previous_start_offset;
            let new = cut.log_start_offset;
            table.row([&self.topic, &cut.partition, &old, &new, &deleted]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let topic = &options.topic;
    let mut cuts = plan(&mut client, &options).await?;
    let count: i64 = cuts.iter().map(|cut| cut.deleted).sum();
    let mut refusal = None;
    if count > 0 {
        let count = Some(count.unsigned_abs());
        let message = format!(
            "this deletes {} of {topic} for good",
            consequences::records(count)
        );
        consequences::announce([Loss::Records.of(count, message)]);
    }
    if count == 0 {
        say(&format!("topic {topic} has no such records to delete"));
    } else if options.dry_run {
        dry_run::note("this is a dry run, so nothing was deleted");
    } else {
        if !options.yes {
            let question =
                format!("Delete up to {count} records of {topic}? This cannot be undone.");
            confirm::ask(&question, "nothing was deleted")?;
        }
        refusal = delete(&mut client, topic, &mut cuts).await?;
    }
    let report = Trimmed {
        topic: topic.clone(),
        dry_run: options.dry_run,
        partitions: cuts,
    };
    print(&report, options.reporting.format())?;
    match refusal {
        None => Ok(()),
        Some(ErrorCode::PolicyViolation) => bail!(forbidden(topic)),
        Some(code) => bail!("topic {topic} could not be trimmed: {}", Said(code)),
    }
}

fn forbidden(topic: &str) -> String {
    format!(
        "the settings of topic {topic} forbid trimming (POLICY_VIOLATION): its cleanup.policy must \
         include `delete`, neither a mirror nor a restore may be filling it, and the cluster must \
         not be read-only"
    )
}

/// Computes the current and the new start offset of each selected partition.
async fn plan(client: &mut Client, options: &Options) -> Result<Vec<Cut>> {
    let names = std::slice::from_ref(&options.topic);
    let topics = Topics::Named {
        names,
        may_create: false,
    };
    let metadata = client.metadata(topics).await?;
    if metadata.existing(&options.topic)?.is_internal {
        bail!(
            "{} is an internal topic and cannot be trimmed",
            options.topic
        );
    }
    if !ottla_cli_base::schedules::among(client, Some(names))
        .await?
        .is_empty()
    {
        bail!(
            "{} is a schedule, which deletes its delivered records by itself and cannot be trimmed; \
             `ottla schedule cancel` removes a waiting record",
            options.topic
        );
    }
    // The leaders check the policy too, so the user need not be allowed to read it.
    let policies = configs::readable(client, Kind::Topic, names, &["cleanup.policy"]).await?;
    if policies.values.iter().any(|(_, it)| !it.contains("delete")) {
        bail!(forbidden(&options.topic));
    }
    let keys = partitions(&metadata, names, &options.partition)?;
    let level = Isolation::ReadUncommitted;
    let starts = client.all_offsets(&keys, At::Earliest, level).await?;
    // Request the end offset before the offset for the timestamp. A record that arrives in between
    // then lies beyond the cut.
    let ends = client.all_offsets(&keys, At::Latest, level).await?;
    let at_time = match options.limit.to_time {
        Some(ms) => {
            client
                .all_offsets(&keys, At::TimestampMs(ms), level)
                .await?
        }
        None => ListedOffsets::new(),
    };
    let cut = |key: &(String, i32)| {
        let (topic, partition) = key;
        let of = |offsets: &ListedOffsets| offsets.get(key).copied().flatten();
        let span = of(&starts).zip(of(&ends));
        let (start, end) = span.with_context(|| format!("{topic}-{partition} has no offsets"))?;
        let limit = match options.limit {
            Limit { all: true, .. } => end,
            Limit {
                to_offset: Some(offset),
                ..
            } => offset,
            Limit { .. } => of(&at_time).map_or(end, |offset| offset.min(end)),
        };
        if limit > end {
            bail!(
                "offset {limit} is beyond the end of {topic}-{partition}, which is at {end}, so nothing was deleted; select \
                 partitions with --partition, or use --all"
            );
        }
        Ok(Cut::new(*partition, start, limit))
    };
    keys.iter().map(cut).collect()
}

/// Executes the cuts, and updates them from the leaders' responses. Returns the first refusal.
async fn delete(client: &mut Client, topic: &str, cuts: &mut [Cut]) -> Result<Option<ErrorCode>> {
    let topics = Topics::Named {
        names: &[topic.to_owned()],
        may_create: false,
    };
    // A repeated request deletes nothing more, so all of them may be sent again after a change of
    // leader.
    let query = async |client: &Client, metadata: &Metadata| {
        delete_at_leaders(client, metadata, topic, cuts).await
    };
    let answers = client.ask_brokers(topics, query).await.context(
        "some partitions may have been trimmed; `ottla topic offsets --time earliest` shows where they start",
    )?;
    let mut refusal = None;
    for cut in cuts.iter_mut().filter(|cut| cut.deleted > 0) {
        let partition = cut.partition;
        let start = cut.previous_start_offset;
        let answer = answers.get(&partition).copied();
        let answer = answer.unwrap_or(Err(ErrorCode::UnknownServerError));
        refusal = refusal.or_else(|| answer.err());
        *cut = Cut {
            error: answer.err().map(ErrorCode::name),
            ..Cut::new(partition, start, answer.unwrap_or(start))
        };
    }
    Ok(refusal)
}

/// The new start of each partition, or its leader's final refusal.
async fn delete_at_leaders(
    client: &Client,
    metadata: &Metadata,
    topic: &str,
    cuts: &[Cut],
) -> Result<BTreeMap<i32, Result<i64, ErrorCode>>, ClientError> {
    let failure = |partition, code| ClientError::Partition {
        topic: topic.to_owned(),
        partition,
        code,
    };
    let listed = &metadata.existing(topic)?.partitions;
    let mut by_leader: BTreeMap<i32, Vec<DeleteRecordsPartition>> = BTreeMap::new();
    for cut in cuts.iter().filter(|cut| cut.deleted > 0) {
        let leader = listed.get(&cut.partition).and_then(|listed| listed.leader);
        let leader = leader.ok_or_else(|| failure(cut.partition, ErrorCode::LeaderNotAvailable))?;
        let of_leader = by_leader.entry(leader).or_default();
        of_leader.push(DeleteRecordsPartition {
            partition_index: cut.partition,
            offset: cut.log_start_offset,
        });
    }
    let mut answers = BTreeMap::new();
    for (leader, partitions) in by_leader {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: topic.into(),
                partitions,
            }],
            timeout_ms: client.timeout_ms(),
        };
        let answer = client.broker(leader)?.call(&request).await?;
        let response = answer.decode()?;
        for one in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let outcome = match one.error_code {
                ErrorCode::None => Ok(one.low_watermark),
                code if code.is_retriable() => return Err(failure(one.partition_index, code)),
                code => Err(code),
            };
            answers.insert(one.partition_index, outcome);
        }
    }
    Ok(answers)
}
