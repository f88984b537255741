//! The brokers' data directories and the logs in them, as each broker reports them. The cluster
//! metadata contain neither sizes nor paths.

use std::collections::BTreeMap;

use ottla_client::Client;
use ottla_telemetry::facts::{Directory, STORAGE, Storage};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResult,
};
use tokio::task::JoinSet;

use ottla_cli_base::facts;

/// Bytes by topic and partition, and by broker.
pub(crate) type Sizes = BTreeMap<(String, i32), BTreeMap<i32, u64>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct LogDir {
    pub(crate) broker: i32,
    pub(crate) path: String,
    pub(crate) error: ErrorCode,
    pub(crate) is_cordoned: bool,
    /// `None` if the broker does not know.
    pub(crate) free_bytes: Option<u64>,
    pub(crate) total_bytes: Option<u64>,
    /// Bytes by topic and partition.
    pub(crate) logs: BTreeMap<(String, i32), u64>,
    /// The same for unfinished copies of logs that move here from another directory of the broker.
    pub(crate) futures: BTreeMap<(String, i32), u64>,
    /// Only [`query_with_facts`] fills this in. Kafka and older releases do not report it.
    pub(crate) facts: Option<Directory>,
}

/// Like [`query`] for all partitions, and adds what only ottla reports about each directory.
pub(crate) async fn query_with_facts(client: &Client, brokers: &[i32]) -> Vec<LogDir> {
    let mut dirs = query(client, brokers, None).await;
    let mut answering: Vec<_> = dirs.iter().map(|dir| dir.broker).collect();
    answering.dedup();
    let reports = facts::of_each::<Storage>(client, &answering, STORAGE).await;
    for dir in &mut dirs {
        let report = reports.get(&dir.broker);
        dir.facts = report.and_then(|it| it.directories.get(&dir.path)).copied();
    }
    dirs
}

/// Asks these brokers about the given partitions, or about all. A broker that does not respond is
/// omitted from the result.
pub(crate) async fn query(
    client: &Client,
    brokers: &[i32],
    topics: Option<&BTreeMap<String, Vec<i32>>>,
) -> Vec<LogDir> {
    let mut calls = JoinSet::new();
    for broker in brokers.iter().copied() {
        let Ok(link) = client.broker(broker) else {
            continue;
        };
        let wanted = topics.map(|topics| {
            let topics = topics
                .iter()
                .map(|(topic, partitions)| DescribableLogDirTopic {
                    topic: topic.clone().into(),
                    partitions: partitions.clone(),
                });
            topics.collect()
        });
        calls.spawn(async move {
            let request = DescribeLogDirsRequest { topics: wanted };
            let answer = link.call(&request).await.ok()?;
            let results = answer.decode().ok()?.results;
            Some(
                results
                    .iter()
                    .map(|result| LogDir::of(broker, result))
                    .collect::<Vec<_>>(),
            )
        });
    }
    let mut dirs: Vec<_> = calls
        .join_all()
        .await
        .into_iter()
        .flatten()
        .flatten()
        .collect();
    dirs.sort_by_key(|dir| dir.broker);
    dirs
}

pub(crate) fn sizes(dirs: &[LogDir]) -> Sizes {
    let mut sizes = Sizes::new();
    for dir in dirs {
        for (name, bytes) in &dir.logs {
            *sizes
                .entry(name.clone())
                .or_default()
                .entry(dir.broker)
                .or_default() += bytes;
        }
    }
    sizes
}

impl LogDir {
    fn of(broker: i32, result: &DescribeLogDirsResult<'_>) -> Self {
        let mut dir = Self {
            broker,
            path: result.log_dir.to_string(),
            error: result.error_code,
            is_cordoned: result.is_cordoned,
            free_bytes: result.usable_bytes.try_into().ok(),
            total_bytes: result.total_bytes.try_into().ok(),
            ..Self::default()
        };
        for topic in &result.topics {
            for log in &topic.partitions {
                let logs = if log.is_future_key {
                    &mut dir.futures
                } else {
                    &mut dir.logs
                };
                let name = (topic.name.to_string(), log.partition_index);
                logs.insert(name, log.partition_size.try_into().unwrap_or(0));
            }
        }
        dir
    }
}
