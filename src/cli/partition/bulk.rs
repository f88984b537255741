//! `ottla partition elect --preferred` and `--unclean`: elections of many partitions, in which the
//! controller chooses the leaders.
//!
//! The request names only the partitions that the command has found, so a confirmation never covers
//! one that failed later.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::{confirm, consequences, say};
use ottla_client::{Client, Metadata, Partition};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use serde::Serialize;

use super::elect::Options;
use crate::broker::assignments;
use crate::queries::problems::Reported;
use crate::queries::replica_logs;

/// The maximum number of partitions in one request.
const PARTITIONS_MAX: usize = 1000;

/// Kafka's codes for the types of election.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Preferred = 0,
    Unclean = 1,
}

#[derive(Debug, Serialize)]
struct Outcomes {
    partitions: Vec<Outcome>,
}

#[derive(Debug, Serialize)]
struct Outcome {
    topic: String,
    partition: i32,
    /// The leader before the election.
    leader: Option<i32>,
    /// `elected`, `would be elected`, `no longer needed` or `failed`.
    status: &'static str,
    error: Option<String>,
}

/// What the metadata of a partition do not say about its brokers.
struct Brokers {
    drained: BTreeSet<i32>,
    /// They have started without a disk, and can lead with empty logs.
    lacking_directory: BTreeSet<i32>,
}

impl Kind {
    fn is_needed(self, partition: &Partition) -> bool {
        match self {
            Self::Preferred => partition.leader.as_ref() != partition.replicas.first(),
            Self::Unclean => partition.leader.is_none(),
        }
    }

    /// Why the election cannot succeed, as far as the metadata show.
    fn obstacle(self, partition: &Partition, brokers: &Brokers) -> Option<String> {
        match self {
            Self::Preferred => {
                let first = partition.replicas.first()?;
                if brokers.drained.contains(first) {
                    return Some(format!("its preferred broker {first} is drained"));
                }
                let is_ready = partition.isr.contains(first) && !partition.offline.contains(first);
                (!is_ready)
                    .then(|| format!("its preferred replica on broker {first} is not in sync"))
            }
            Self::Unclean => {
                let can_lead =
                    |id| !partition.offline.contains(id) || brokers.lacking_directory.contains(id);
                (!partition.replicas.iter().any(can_lead))
                    .then(|| "none of its replicas is available".to_owned())
            }
        }
    }
}

pub(super) async fn run(options: &Options, kind: Kind) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let metadata =
        replica_logs::scope(&mut client, options.topic.as_ref(), options.partition).await?;
    let cluster = client.cluster().await?;
    let brokers = Brokers {
        drained: assignments::drained(&mut client, &cluster).await?,
        lacking_directory: Reported::query_if_leaderless(&mut client, &metadata)
            .await
            .lacking_directory(),
    };
    let mut partitions = needed(&metadata, kind, &brokers);
    if partitions.is_empty() {
        say(match kind {
            Kind::Preferred => "there is nothing to elect: each partition has its preferred leader",
            Kind::Unclean => "there is nothing to elect: each partition has a leader",
        });
    }
    let mut possible: Vec<_> = partitions
        .iter_mut()
        .filter(|it| it.error.is_none())
        .collect();
    if kind == Kind::Unclean && !possible.is_empty() {
        let names: Vec<_> = possible
            .iter()
            .map(|it| format!("{}-{}", it.topic, it.partition))
            .collect();
        consequences::announce([consequences::of_unclean_election(&names)]);
        if !options.yes && !options.dry_run.is_on {
            confirm::ask("Elect leaders for these partitions?", "nothing was elected")?;
        }
    }
    if options.dry_run.is_on {
        for one in possible {
            one.status = "would be elected";
        }
    } else {
        for part in possible.chunks_mut(PARTITIONS_MAX) {
            elect(&mut client, kind, part).await?;
        }
    }

    let all = partitions.len();
    let failed = partitions.iter().filter(|it| it.error.is_some()).count();
    print(&Outcomes { partitions }, options.reporting.format())?;
    options.dry_run.note_unvalidated();
    if failed > 0 {
        bail!(
            "{failed} of {all} elections are not possible now: check `ottla cluster health` and `ottla broker list`"
        );
    }
    Ok(())
}

/// The partitions that need an election. Each counts as failed until its election has succeeded.
fn needed(metadata: &Metadata, kind: Kind, brokers: &Brokers) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    for (name, topic) in &metadata.topics {
        for (index, partition) in &topic.partitions {
            if kind.is_needed(partition) {
                outcomes.push(Outcome {
                    topic: name.clone(),
                    partition: *index,
                    leader: partition.leader,
                    status: "failed",
                    error: kind.obstacle(partition, brokers),
                });
            }
        }
    }
    outcomes
}

/// Requests the elections, and notes the result of each.
async fn elect(client: &mut Client, kind: Kind, outcomes: &mut [&mut Outcome]) -> Result<()> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for one in &*outcomes {
        topics
            .entry(one.topic.clone())
            .or_default()
            .push(one.partition);
    }
    let topics = topics
        .into_iter()
        .map(|(topic, partitions)| TopicPartitions {
            topic: topic.into(),
            partitions,
        });
    let request = ElectLeadersRequest {
        election_type: kind as i8,
        topic_partitions: Some(topics.collect()),
        timeout_ms: client.timeout_ms(),
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    for one in outcomes {
        let result = response
            .replica_election_results
            .iter()
            .filter(|it| it.topic == one.topic)
            .flat_map(|it| &it.partition_result)
            .find(|it| it.partition_id == one.partition);
        let Some(result) = result else {
            one.error = Some("the response does not mention the partition".to_owned());
            continue;
        };
        match result.error_code {
            ErrorCode::None => one.status = "elected",
            ErrorCode::ElectionNotNeeded => one.status = "no longer needed",
            code => {
                let message = result.error_message.as_deref();
                one.error = Some(message.unwrap_or_else(|| code.message()).to_owned());
            }
        }
    }
    Ok(())
}

impl Report for Outcomes {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.partitions.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "OLD-LEADER", "STATUS"]);
        for one in &self.partitions {
            let status = one.error.as_deref().unwrap_or(one.status);
            table.row([&one.topic, &one.partition, &optional(one.leader), &status]);
        }
        table.write(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offline_replica_can_win_an_unclean_election_only_if_its_disk_is_missing() {
        let partition = Partition {
            error: ErrorCode::LeaderNotAvailable,
            leader: None,
            leader_epoch: 1,
            replicas: vec![1],
            isr: Vec::new(),
            offline: vec![1],
            adding: Vec::new(),
        };
        for (lacking, can_win) in [(1, true), (2, false)] {
            let brokers = Brokers {
                drained: BTreeSet::new(),
                lacking_directory: [lacking].into(),
            };
            let obstacle = Kind::Unclean.obstacle(&partition, &brokers);
            assert_eq!(obstacle.is_none(), can_win);
        }
    }
}
