//! Damaged replicas, repairs and scrubs, as a part of the cluster's status.

use std::collections::BTreeSet;
use std::io::{self, Write};

use ottla_cli_base::output::{Table, joined, optional};
use ottla_cli_base::value::{cell_bytes, rfc3339};
use ottla_client::{Client, Metadata};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};
use serde::Serialize;

use crate::queries::replica_logs::{self, ReplicaLog, State};

#[derive(Debug, Default, Serialize)]
pub(super) struct Damage {
    pub(super) damaged_replicas: Vec<ReplicaLog>,
    /// One entry for each live broker that can report them.
    repairs: Vec<Repairs>,
    /// Replicas that are offline although their brokers run, and that no broker has described as
    /// damaged.
    #[serde(skip)]
    offline: Vec<String>,
    /// The names of the partitions with a replica that may lack its last records.
    #[serde(skip)]
    pub(super) in_doubt: BTreeSet<String>,
}

/// A broker's repair activity since it started.
#[derive(Debug, Serialize)]
struct Repairs {
    broker: i32,
    repaired_bytes: u64,
    skipped_offsets: u64,
    scrubbing: bool,
    /// When the last scheduled scrub finished. This may be earlier than the broker's start.
    last_scrub_ms: Option<i64>,
}

impl Damage {
    /// Asks the live brokers. The damaged replicas of a broker that does not answer still appear as
    /// offline in the metadata.
    pub(super) async fn query(client: &Client, metadata: &Metadata) -> Self {
        let answers = replica_logs::query_damaged(client, metadata).await;
        let repairs = answers.iter().filter_map(|(broker, answer)| {
            let it = answer.as_ref().ok()?;
            Some(Repairs {
                broker: *broker,
                repaired_bytes: it.repaired_bytes,
                skipped_offsets: it.skipped_offsets,
                scrubbing: it.scheduled_scrub.is_running || it.requested_scrub.is_running,
                last_scrub_ms: Some(it.scheduled_scrub.finished_ms).filter(|ms| *ms >= 0),
            })
        });
        let repairs = repairs.collect();
        let logs = answers.values().flatten().flat_map(|it| &it.logs);
        let in_doubt = logs
            .filter(|log| log.state == State::InDoubt)
            .map(ReplicaLog::name)
            .collect_tree();
        let damaged_replicas = replica_logs::damaged(answers);
        Self {
            offline: offline(metadata, &damaged_replicas),
            damaged_replicas,
            repairs,
            in_doubt,
        }
    }

    /// Returns one problem for each kind of fault, with the command that deals with it.
    pub(super) fn problems(&self) -> Vec<Problem> {
        let placed = |states: &[State]| {
            let replicas = self.damaged_replicas.iter();
            let replicas = replicas.filter(|one| states.contains(&one.state));
            let names = replicas.map(|one| format!("{} on broker {}", one.name(), one.broker));
            names.collect::<Vec<_>>()
        };
        let partitions = self
            .damaged_replicas
            .chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition));
        let lost = partitions.filter_map(|replicas| {
            let lost: Vec<_> = replica_logs::lost(replicas)
                .iter()
                .map(ToString::to_string)
                .collect();
            let name = replicas.first().filter(|_| !lost.is_empty())?.name();
            Some(format!("{name} (offsets {})", listed(&lost)))
        });
        let kinds = [
            (
                Code::RecordsLost,
                "records are lost in",
                lost.collect(),
                "no replica has them, so consumers stop there and writes may be refused until you \
                 skip them with `ottla log repair --skip-lost`",
            ),
            (
                Code::ReplicaConflict,
                "conflict in",
                placed(&[State::Conflict]),
                "the replica has committed records that the leader lacks, so choose one of the two with `ottla partition elect`",
            ),
            (
                Code::ReplicaDamaged,
                "damage is being repaired in",
                placed(&[State::Checking, State::Repairing]),
                "`ottla log repair` shows the progress",
            ),
            (
                Code::ReplicaOffline,
                "offline on a running broker:",
                self.offline.clone(),
                "the broker's log says why",
            ),
        ];
        let found = kinds
            .into_iter()
            .filter(|(_, _, names, _)| !names.is_empty());
        found
            .map(|(code, what, names, advice)| {
                Problem::new(code, format!("{what} {}: {advice}", listed(&names)))
            })
            .collect()
    }

    pub(super) fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if !self.repairs.is_empty() {
            writeln!(out)?;
            let mut table = Table::new(&[
                "BROKER",
                "REPAIRED",
                "SKIPPED-OFFSETS",
                "SCRUBBING",
                "LAST-SCRUB",
            ]);
            for one in &self.repairs {
                table.row([
                    &one.broker,
                    &cell_bytes(one.repaired_bytes),
                    &one.skipped_offsets,
                    &if one.scrubbing { "yes" } else { "no" },
                    &optional(one.last_scrub_ms.map(rfc3339)),
                ]);
            }
            table.write(out)?;
        }
        if !self.damaged_replicas.is_empty() {
            writeln!(out)?;
            replica_logs::write_table(&self.damaged_replicas, out)?;
        }
        Ok(())
    }
}

/// `damaged` is ordered by partition and broker.
fn offline(metadata: &Metadata, damaged: &[ReplicaLog]) -> Vec<String> {
    let mut found = Vec::new();
    for (name, topic) in &metadata.topics {
        for (index, partition) in &topic.partitions {
            let is_unexplained = |broker: &i32| {
                let key = (name, *index, *broker);
                metadata.brokers.contains_key(broker)
                    && damaged
                        .binary_search_by(|one| (&one.topic, one.partition, one.broker).cmp(&key))
                        .is_err()
            };
            let brokers: Vec<_> = partition
                .offline
                .iter()
                .copied()
                .filter(is_unexplained)
                .collect();
            if !brokers.is_empty() {
                found.push(format!("{name}-{index} on broker {}", joined(&brokers)));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_damage_has_one_line_and_lost_offsets_are_named_once() {
        let replica = |partition, broker, state, lost: Option<std::ops::Range<i64>>| ReplicaLog {
            topic: "t".to_owned(),
            partition,
            broker,
            state,
            lost: lost.into_iter().map(Into::into).collect(),
            ..ReplicaLog::default()
        };
        let damage = Damage {
            damaged_replicas: vec![
                replica(0, 1, State::Lost, Some(10..20)),
                replica(0, 2, State::Lost, Some(10..20)),
                replica(1, 2, State::Conflict, None),
                replica(2, 3, State::Repairing, None),
            ],
            ..Damage::default()
        };
        let lines = damage.problems();
        let starts: Vec<_> = lines
            .iter()
            .map(|line| line.message.split(':').next().unwrap())
            .collect();
        let expected = [
            "records are lost in t-0 (offsets 10-19)",
            "conflict in t-1 on broker 2",
            "damage is being repaired in t-2 on broker 3",
        ];
        assert_eq!(starts, expected);
    }
}
