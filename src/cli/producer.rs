//! `ottla producer`: shows the state that partition leaders keep about idempotent and transactional
//! producers.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::Result;
use ottla_client::{Client, ClientError, Metadata, Topics};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_producers::{DescribeProducersRequest, TopicRequest};
use serde::Serialize;

use ottla_cli_base::Reporting;
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::value::rfc3339;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List the producers of each partition, and the first offsets of their open transactions
    #[command(visible_alias = "ls")]
    List(Options),
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The topic
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Only this partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    #[command(flatten)]
    reporting: Reporting,
}

/// One producer in one partition.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Producer {
    pub(super) topic: String,
    pub(super) partition: i32,
    #[serde(rename = "producer_id")]
    pub(super) id: i64,
    pub(super) epoch: i32,
    last_sequence: Option<i32>,
    last_timestamp_ms: Option<i64>,
    /// The epoch of the coordinator that wrote the producer's last marker.
    pub(super) coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction.
    pub(super) start_offset: Option<i64>,
}

#[derive(Debug, Serialize)]
pub(super) struct Producers {
    pub(super) producers: Vec<Producer>,
}

impl Report for Producers {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITION",
            "PRODUCER",
            "EPOCH",
            "SEQUENCE",
            "LAST-WRITE",
            "START-OFFSET",
        ]);
        for one in &self.producers {
            table.row([
                &one.topic,
                &one.partition,
                &one.id,
                &one.epoch,
                &optional(one.last_sequence),
                &optional(one.last_timestamp_ms.map(rfc3339)),
                &optional(one.start_offset),
            ]);
        }
        table.write(out)
    }
}

pub(super) async fn run(Command::List(options): Command) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let producers = list(
        &mut client,
        std::slice::from_ref(&options.topic),
        options.partition,
    )
    .await?;
    print(&Producers { producers }, options.reporting.format())
}

/// Lists the producers of the named topics, or of all topics if `names` is empty. `partition`
/// restricts the list to that partition of each topic.
pub(super) async fn list(
    client: &mut Client,
    names: &[String],
    partition: Option<i32>,
) -> Result<Vec<Producer>> {
    let topics = if names.is_empty() {
        Topics::All
    } else {
        let topics = Topics::Named {
            names,
            may_create: false,
        };
        let metadata = client.metadata(topics).await?;
        for name in names {
            let topic = metadata.existing(name)?;
            if let Some(partition) = partition.filter(|it| !topic.partitions.contains_key(it)) {
                anyhow::bail!(
                    "topic {name} has {} partitions, numbered from 0, so there is no partition {partition}",
                    topic.partition_count()
                );
            }
        }
        topics
    };
    let query =
        async |client: &Client, metadata: &Metadata| of_leaders(client, metadata, partition).await;
    let mut producers = client.ask_brokers(topics, query).await?;
    producers.sort_by(|a, b| (&a.topic, a.partition, a.id).cmp(&(&b.topic, b.partition, b.id)));
    Ok(producers)
}

async fn of_leaders(
    client: &Client,
    metadata: &Metadata,
    only: Option<i32>,
) -> Result<Vec<Producer>, ClientError> {
    let refused = |topic: &str, partition, code| ClientError::Partition {
        topic: topic.to_owned(),
        partition,
        code,
    };
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for (name, topic) in &metadata.topics {
        let partitions = topic.partitions.iter();
        for (index, partition) in
            partitions.filter(|(index, _)| only.is_none_or(|only| only == **index))
        {
            let leader = partition
                .leader
                .ok_or_else(|| refused(name, *index, ErrorCode::LeaderNotAvailable))?;
            by_leader
                .entry(leader)
                .or_default()
                .entry(name)
                .or_default()
                .push(*index);
        }
    }
    let mut producers = Vec::new();
    for (leader, topics) in by_leader {
        let topics = topics
            .into_iter()
            .map(|(name, partition_indexes)| TopicRequest {
                name: name.into(),
                partition_indexes,
            });
        let request = DescribeProducersRequest {
            topics: topics.collect(),
        };
        let answer = client.broker(leader)?.call(&request).await?;
        for topic in answer.decode()?.topics {
            for partition in topic.partitions {
                if partition.error_code.is_error() {
                    return Err(refused(
                        &topic.name,
                        partition.partition_index,
                        partition.error_code,
                    ));
                }
                producers.extend(partition.active_producers.iter().map(|state| Producer {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    id: state.producer_id,
                    epoch: state.producer_epoch,
                    last_sequence: Some(state.last_sequence).filter(|it| *it >= 0),
                    last_timestamp_ms: Some(state.last_timestamp).filter(|it| *it >= 0),
                    coordinator_epoch: Some(state.coordinator_epoch).filter(|it| *it >= 0),
                    start_offset: Some(state.current_txn_start_offset).filter(|it| *it >= 0),
                }));
            }
        }
    }
    Ok(producers)
}
