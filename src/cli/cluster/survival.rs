//! What the loss of each node and rack would stop now, for `ottla cluster status`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_balance::survival::{Members, outages};
use ottla_cli_base::output::Table;
use ottla_cli_base::{access, facts};
use ottla_client::{Client, Cluster, Metadata};
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use serde::Serialize;

use crate::quorum::Quorum;
use crate::reassign::broker_ids;

/// The most partitions and topics that the JSON names for one loss.
const NAMES_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct Survival {
    /// The number of partitions that were checked: those whose settings the user may read.
    checked_partitions: usize,
    /// Whether those are all partitions. If not, a loss may stop more than it seems to.
    complete: bool,
    losses: Vec<Loss>,
    /// The topics that each of the `losses` stops, at the same positions.
    stopped_topics: Vec<StoppedTopics>,
    /// Whether every node has a rack. Otherwise a rack may have more nodes than it seems to.
    are_racks_known: bool,
}

#[derive(Debug, Serialize)]
struct Loss {
    /// `rack` or `node`
    kind: &'static str,
    name: String,
    stops_quorum: bool,
    stopped_partitions: usize,
    /// The first of those partitions. Those of internal topics come last.
    partitions: Vec<String>,
}

#[derive(Debug, Serialize)]
struct StoppedTopics {
    count: usize,
    /// The first of them. Internal topics come last.
    names: Vec<String>,
    #[serde(skip)]
    summary: String,
}

impl Survival {
    /// `minimums` has each topic's `min.insync.replicas`. Returns `None` if a voter is no broker,
    /// and the cluster does not report its rack.
    pub(super) async fn query(
        client: &mut Client,
        cluster: &Cluster,
        quorum: &Quorum,
        metadata: &Metadata,
        minimums: &BTreeMap<String, Option<usize>>,
    ) -> Option<Self> {
        let brokers = cluster.brokers.iter();
        let mut racks: BTreeMap<_, _> = brokers.map(|it| (it.id, it.rack.clone())).collect_tree();
        let voters = quorum.voters();
        if !voters.iter().all(|id| racks.contains_key(id)) {
            let positions = facts::positions(client).await?;
            racks.extend(positions.into_iter().map(|it| (it.node, it.rack)));
        }
        let are_racks_known = racks.values().all(Option::is_some);
        let racks = racks
            .into_iter()
            .filter_map(|(id, rack)| Some((BrokerId::from_wire(id)?, rack)));
        let mut names = Vec::new();
        let mut partitions = Vec::new();
        let mut topics = Vec::from_iter(&metadata.topics);
        topics.sort_by_key(|(name, topic)| {
            topic.is_internal || *name == ottla_metadata::schemas::TOPIC
        });
        for (name, topic) in topics {
            let Some(&Some(minimum)) = minimums.get(name) else {
                continue;
            };
            for (index, one) in &topic.partitions {
                let working = if one.leader.is_some() {
                    broker_ids(&one.isr)
                } else {
                    Vec::new()
                };
                let factor = one.replication_factor();
                partitions.push(Members::of_partition(working, factor, minimum));
                names.push((name, index));
            }
        }
        let quorum = Members::of_quorum(broker_ids(&quorum.answering_voters()), voters.len());
        let (losses, stopped_topics) = outages(&racks.collect_tree(), &quorum, &partitions)
            .into_iter()
            .map(|outage| {
                let stopped = outage
                    .partitions
                    .iter()
                    .filter_map(|position| names.get(*position));
                let mut topics: Vec<_> = stopped.clone().map(|(topic, _)| *topic).collect();
                topics.dedup();
                let stopped = stopped.map(|(topic, index)| format!("{topic}-{index}"));
                let loss = Loss {
                    kind: outage.loss.kind(),
                    name: outage.loss.name(),
                    stops_quorum: outage.stops_quorum,
                    stopped_partitions: outage.partitions.len(),
                    partitions: stopped.take(NAMES_MAX).collect(),
                };
                let topics = StoppedTopics {
                    count: topics.len(),
                    summary: listed(&topics),
                    names: topics.into_iter().take(NAMES_MAX).cloned().collect(),
                };
                (loss, topics)
            })
            .unzip();
        Some(Self {
            checked_partitions: partitions.len(),
            complete: minimums.values().all(Option::is_some) && !access::hides_topics(client).await,
            losses,
            stopped_topics,
            are_racks_known,
        })
    }

    /// Lists only the losses that would stop something.
    pub(super) fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let losses = self.losses.iter().zip(&self.stopped_topics);
        let fatal: Vec<_> = losses
            .filter(|(it, _)| it.stops_quorum || it.stopped_partitions > 0)
            .collect();
        if !self.complete {
            writeln!(
                out,
                "what a failure would stop is unknown for the topics whose partitions or settings you may not describe"
            )?;
            if fatal.is_empty() {
                return Ok(());
            }
        }
        if fatal.is_empty() {
            let count = self.checked_partitions;
            let what = if self.are_racks_known {
                "node or rack"
            } else {
                "node"
            };
            return writeln!(
                out,
                "the quorum and {count} partitions survive the loss of any one {what}"
            );
        }
        let mut table = Table::new(&["WITHOUT", "QUORUM", "STOPPED", "TOPICS"]);
        for (one, topics) in fatal {
            table.row([
                &format!("{} {}", one.kind, one.name),
                &if one.stops_quorum { "stops" } else { "works" },
                &one.stopped_partitions,
                &topics.summary,
            ]);
        }
        table.write(out)
    }
}
