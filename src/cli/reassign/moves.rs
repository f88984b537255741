//! The requests to the controller that start, cancel and list moves.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use ottla_cli_base::extent::Name;
use ottla_client::Client;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_wire::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use ottla_wire::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use serde::Serialize;

/// The maximum number of partitions in one request. Each becomes a fact in a single entry of the
/// metadata log.
const PARTITIONS_MAX: usize = 1000;

/// Kafka's code for a preferred leader election.
const PREFERRED: i8 = 0;

/// A move in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Ongoing {
    /// All current replicas, with those that are being removed last.
    pub(super) replicas: Vec<i32>,
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
}

impl Ongoing {
    pub(super) fn between(from: &[i32], to: &[i32]) -> Self {
        let removing = without(from, to);
        Self {
            replicas: [to, &removing].concat(),
            adding: without(to, from),
            removing,
        }
    }

    /// The replicas before the move.
    pub(super) fn origin(&self) -> Vec<i32> {
        without(&self.replicas, &self.adding)
    }

    /// The replicas after the move.
    pub(super) fn target(&self) -> Vec<i32> {
        without(&self.replicas, &self.removing)
    }
}

pub(super) fn without(all: &[i32], some: &[i32]) -> Vec<i32> {
    all.iter()
        .copied()
        .filter(|id| !some.contains(id))
        .collect()
}

/// Partitions by topic, as requests name them.
pub(super) fn by_topic<'a>(
    names: impl IntoIterator<Item = &'a Name>,
) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in names {
        topics.entry(topic.clone()).or_default().push(*partition);
    }
    topics
}

/// Why the controller refused a partition, or `None` if it accepted it.
pub(super) type Refusal = Option<(ErrorCode, String)>;

/// Requests new replicas for partitions. `None` cancels a partition's move.
pub(super) async fn alter(
    client: &mut Client,
    wanted: &[(Name, Option<Vec<i32>>)],
) -> Result<Vec<(Name, Refusal)>> {
    let mut answered = Vec::new();
    for part in wanted.chunks(PARTITIONS_MAX) {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, partition), replicas) in part {
            let partitions = topics.entry(topic).or_default();
            partitions.push(ReassignablePartition {
                partition_index: *partition,
                replicas: replicas.clone(),
            });
        }
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| ReassignableTopic {
                name: name.into(),
                partitions,
            });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: client.timeout_ms(),
            topics: topics.collect(),
            ..AlterPartitionReassignmentsRequest::default()
        };
        let answer = client.call_any(&request).await?;
        let response = answer.decode()?;
        if let Some(message) = response.error_message.as_deref()
            && response.error_code.is_error()
        {
            bail!("{message} ({})", response.error_code.name());
        }
        answer.check(response.error_code)?;
        for topic in response.responses {
            for partition in topic.partitions {
                let code = partition.error_code;
                let message = partition.error_message.as_deref();
                let message = message.unwrap_or_else(|| code.message()).to_owned();
                let refusal = code.is_error().then_some((code, message));
                let name = (topic.name.to_string(), partition.partition_index);
                answered.push((name, refusal));
            }
        }
    }
    Ok(answered)
}

/// Elects the first replica of each partition as its leader, if that replica is in sync.
pub(super) async fn prefer_leaders(client: &mut Client, names: &[Name]) -> Result<()> {
    for part in names.chunks(PARTITIONS_MAX) {
        let topics = by_topic(part)
            .into_iter()
            .map(|(topic, partitions)| TopicPartitions {
                topic: topic.into(),
                partitions,
            });
        let request = ElectLeadersRequest {
            election_type: PREFERRED,
            topic_partitions: Some(topics.collect()),
            timeout_ms: client.timeout_ms(),
        };
        // Ignore the errors of single partitions. They mean that the preferred replica already
        // leads, or cannot lead yet.
        client.call_any(&request).await?;
    }
    Ok(())
}

/// The number of replicas that each moving partition will have.
pub(crate) async fn target_sizes(client: &mut Client) -> Result<BTreeMap<(String, i32), usize>> {
    let moves = ongoing(client).await?.into_iter();
    Ok(moves
        .map(|(name, it)| (name, it.target().len()))
        .collect_tree())
}

/// Lists the moves in progress.
pub(super) async fn ongoing(client: &mut Client) -> Result<BTreeMap<Name, Ongoing>> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: client.timeout_ms(),
        topics: None,
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let topics = response.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        let name = topic.name.to_string();
        let partitions = topic.partitions.into_iter();
        partitions.map(move |partition| {
            let ongoing = Ongoing {
                replicas: partition.replicas,
                adding: partition.adding_replicas,
                removing: partition.removing_replicas,
            };
            ((name.clone(), partition.partition_index), ongoing)
        })
    });
    Ok(partitions.collect_tree())
}
