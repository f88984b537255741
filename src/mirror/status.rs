//! The reports that brokers exchange about their partitions, and the status that is built from
//! them.

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_client::Metadata;
use ottla_client::mirror::{
    MirrorStatus, OffsetRange, PartitionState, PartitionStatus, SyncStatus, TopicStatus,
};
use ottla_metadata::mirror::{MirrorState, MirroredTopic, MissedRecords, OpenTransaction, Phase};
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId, TopicImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;
use ottla_wire::Uuid;
use serde::{Deserialize, Serialize};

use super::complete::{Gaps, missing_start, uncopied};
use super::history;
use super::local::{Local, find, topics_of};
use super::partition::{ADDED_LATER, TopicPartition};
use super::sync::Findings;
use crate::sync::groups::Bounds;

/// The field `scope` of `DescribeMirrors`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Cluster = 0,
    /// The [`BrokerReport`]s of the broker that is asked.
    Broker = 1,
    /// Like `Broker`, but the reports include the partitions' producers.
    Producers = 2,
    /// The id of the cluster's incarnation. Mirrors in other clusters request it.
    Incarnation = 3,
    /// The cluster's position in its metadata history. The codes 4, 5 and 7 request the inventory,
    /// the users and the open transactions.
    Position = 6,
}

impl Scope {
    pub(super) fn from_code(code: i8) -> Option<Self> {
        [
            Self::Cluster,
            Self::Broker,
            Self::Producers,
            Self::Incarnation,
            Self::Position,
        ]
        .into_iter()
        .find(|it| *it as i8 == code)
    }
}

/// One broker's report about one mirror.
#[derive(Debug, Serialize, Deserialize)]
pub struct BrokerReport {
    pub mirror: String,
    /// The bytes of records that the broker has fetched.
    pub bytes: u64,
    /// The partitions that the broker leads.
    pub partitions: Vec<PartitionReport>,
    /// Only the broker that syncs the mirror fills in this field and `late_writes`.
    pub sync: Option<SyncStatus>,
    pub late_writes: BTreeMap<String, Vec<OffsetRange>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PartitionReport {
    pub topic: String,
    pub status: PartitionStatus,
    pub(super) topic_id: [u8; 16],
    pub(super) leader_epoch: i32,
    /// Whether every in-sync replica has exactly the leader's log.
    pub(super) is_settled: bool,
    /// Whether the in-sync replicas no longer need the topic's reversal.
    #[serde(default)]
    pub(super) is_past_reversal: bool,
    /// A reason to stop that the metadata do not have yet.
    pub(super) new_stop: Option<String>,
    pub(super) safe_since: Option<i64>,
    pub(super) disk_fault: Option<String>,
    /// The first and the last offset that the source deleted before they were copied.
    pub(super) missed: Option<(i64, i64)>,
    pub(super) producers: Option<Producers>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Producers {
    pub(super) open: Vec<OpenTransaction>,
    pub(super) highest_id: i64,
    /// The producers that have ended a transaction in the partition, each with the timestamp of its
    /// last batch.
    #[serde(default)]
    pub(super) ended: Vec<(i64, i64)>,
}

/// The reports of all brokers.
#[derive(Default)]
pub(super) struct Gathered {
    /// By topic id, partition and leader epoch.
    partitions: BTreeMap<([u8; 16], i32, i32), PartitionReport>,
    findings: BTreeMap<String, Findings>,
}

impl Gathered {
    pub(super) fn of(reports: impl Iterator<Item = BrokerReport>) -> Self {
        let mut all = Self::default();
        for BrokerReport {
            mirror,
            partitions,
            sync,
            late_writes,
            ..
        } in reports
        {
            all.partitions.extend(
                partitions
                    .into_iter()
                    .map(|it| ((it.topic_id, it.status.partition, it.leader_epoch), it)),
            );
            all.findings.extend(sync.map(|status| {
                (
                    mirror,
                    Findings {
                        status,
                        late_writes,
                    },
                )
            }));
        }
        all
    }

    /// Pairs each partition of a topic with its current leader's report, if that leader has
    /// answered.
    pub(super) fn about<'a>(
        &'a self,
        topic: &'a TopicImage,
    ) -> impl Iterator<Item = (PartitionIndex, Option<&'a PartitionReport>)> {
        topic.partitions().map(|(index, partition)| {
            let key = (
                topic.id().to_bytes(),
                index.get(),
                partition.leader_epoch.get(),
            );
            (index, self.partitions.get(&key))
        })
    }

    /// Reports the partitions that their leaders cannot write.
    pub(super) fn add_disk_faults(&self, status: &mut SyncStatus) {
        let faults = listed(self.partitions.values().filter_map(|it| {
            Some(format!(
                "{}-{} ({})",
                it.topic,
                it.status.partition,
                it.disk_fault.as_ref()?
            ))
        }));
        if !faults.is_empty() {
            status.problems.push(format!(
                "this cluster cannot write {faults}: run `ottla cluster health`"
            ));
        }
    }

    /// Adds to `all` the ranges that the source deleted before the leaders copied them, and drops
    /// the ranges of deleted topics.
    pub(super) fn add_missed(&self, image: &MetadataImage, all: &mut Vec<MissedRecords>) {
        for (&(topic, partition, _), report) in &self.partitions {
            let Some((first, last)) = report.missed else {
                continue;
            };
            let new = MissedRecords {
                topic,
                partition,
                first,
                last,
                is_accepted: false,
            };
            match all
                .iter_mut()
                .find(|it| (it.topic, it.partition) == (topic, partition))
            {
                Some(old) if old.last >= last => {}
                Some(old) if old.is_accepted => *old = new,
                Some(old) => old.last = last,
                None => all.push(new),
            }
        }
        all.retain(|it| {
            TopicId::from_wire(it.topic).is_some_and(|id| image.topics().by_id(id).is_some())
        });
    }

    /// The status of a mirror's topics, without late writes.
    pub(super) fn topics(
        &self,
        image: &MetadataImage,
        mirror: &str,
        sync: &SyncStatus,
    ) -> Vec<TopicStatus> {
        let topics = topics_of(image, mirror)
            .into_iter()
            .map(|(name, (topic, state))| {
                let mut partitions = self.partitions(topic, state);
                for one in &mut partitions {
                    if let Some(start) = missing_start(one).copied()
                        && sync
                            .expired_starts
                            .binary_search(&(name.to_owned(), one.partition))
                            .is_ok()
                    {
                        one.missing.retain(|it| *it != start);
                    }
                }
                TopicStatus {
                    name: name.to_owned(),
                    id: topic.id().to_string(),
                    source_id: TopicId::new(Uuid::from_bytes(state.source_id)).to_string(),
                    promotion: state.promotion().cloned(),
                    late_writes: Vec::new(),
                    set_aside: set_aside(state),
                    partitions,
                }
            });
        topics.collect()
    }

    /// Whether a partition with records is waiting although the source names a leader for it.
    pub(super) fn is_waiting_for(&self, source: &Metadata) -> bool {
        self.partitions.values().any(|it| {
            let there = source
                .topics
                .get(&it.topic)
                .and_then(|topic| topic.partitions.get(&it.status.partition));
            let is_empty =
                it.status.end_offset.is_some() && it.status.end_offset == it.status.start_offset;
            it.status.state == PartitionState::Waiting
                && !is_empty
                && there.is_some_and(|it| it.leader.is_some())
        })
    }

    /// Whether a broker still treats one of these sorted topics as mirrored.
    pub(super) fn has_any_of(&self, names: &[String]) -> bool {
        self.partitions
            .values()
            .any(|it| names.binary_search(&it.topic).is_ok())
    }

    pub(super) fn bounds<'a>(&'a self, topics: impl Iterator<Item = &'a TopicImage>) -> Bounds {
        let reports = topics.flat_map(|topic| self.about(topic));
        let bounds = reports.filter_map(|(index, report)| {
            // Omit stopped partitions, in which the source's offsets may refer to other records,
            // and waiting ones, which may be about to stop.
            let PartitionReport { topic, status, .. } = report.filter(|it| {
                !matches!(
                    it.status.state,
                    PartitionState::Stopped | PartitionState::Waiting
                )
            })?;
            Some((
                TopicPartition::new(topic, index),
                Offset::from_wire(status.start_offset?)?..=Offset::from_wire(status.end_offset?)?,
            ))
        });
        bounds.collect_tree()
    }

    fn partitions(&self, topic: &TopicImage, state: &MirroredTopic) -> Vec<PartitionStatus> {
        let statuses = self.about(topic).map(|(index, report)| {
            let partition = index.get();
            let unknown = PartitionStatus {
                partition,
                ..PartitionStatus::default()
            };
            match (&state.phase, report, state.stop_of(partition)) {
                (Phase::Promoted(promotion), ..) => {
                    let end_offset = promotion.end_offsets.get(index.position()).copied();
                    PartitionStatus {
                        state: PartitionState::Promoted,
                        end_offset,
                        ..unknown
                    }
                }
                (_, Some(report), _) => report.status.clone(),
                (_, None, Some(reason)) => PartitionStatus {
                    state: PartitionState::Stopped,
                    reason: Some(reason.to_owned()),
                    ..unknown
                },
                (_, None, None) => {
                    let reason = "no local leader has answered: run `ottla cluster health`";
                    PartitionStatus {
                        reason: Some(reason.to_owned()),
                        ..unknown
                    }
                }
            }
        });
        statuses.collect()
    }
}

/// The status of one mirror, or of all.
pub(super) async fn of_cluster(local: &Local, only: Option<&str>) -> Result<Vec<MirrorStatus>> {
    if let Some(name) = only {
        find(&local.image(), name)?;
    } else if local.image().mirrors().iter().next().is_none() {
        // The other brokers may run a release that does not know the request.
        return Ok(Vec::new());
    }
    let mut gathered = local.gather(only, Scope::Broker).await?;
    let image = local.image();
    let mirrors = image
        .mirrors()
        .iter()
        .filter(|(name, _)| only.is_none_or(|only| *only == ***name));
    let statuses = mirrors.map(|(name, mirror)| {
        let mut findings = gathered.findings.remove(&**name).unwrap_or_default();
        let mut topics = gathered.topics(&image, name, &findings.status);
        for topic in &mut topics {
            topic.late_writes = findings.late_writes.remove(&topic.name).unwrap_or_default();
        }
        let standby = image.mirrors().is_standby(name);
        let missing = if mirror.state == MirrorState::Promoted {
            let is_forced = topics
                .iter()
                .any(|it| it.promotion.as_ref().is_some_and(|it| it.forced));
            let doubt = is_forced.then(|| {
                "a forced promotion may have left records and other changes at the source"
                    .to_owned()
            });
            findings
                .status
                .problems
                .iter()
                .cloned()
                .chain(doubt)
                .collect()
        } else {
            let mut missing = Gaps::of(&topics, &findings.status).all();
            missing.extend(uncopied(&findings.status, standby));
            missing
        };
        MirrorStatus {
            name: name.to_string(),
            state: mirror.state,
            source_cluster_id: mirror.source_cluster.clone(),
            options: mirror.options.clone(),
            complete: missing.is_empty() && topics.iter().all(|it| it.late_writes.is_empty()),
            missing,
            since_promotion: history::since_promotion(&image, name, mirror),
            topics,
            sync: findings.status,
            standby,
        }
    });
    Ok(statuses.collect())
}

/// The offsets that a reversal cuts off.
pub(super) fn set_aside(state: &MirroredTopic) -> Vec<OffsetRange> {
    let ranges = state
        .reversal
        .iter()
        .flat_map(|it| beyond(&it.shared_ends, (0..).zip(it.own_ends.iter().copied())));
    ranges.collect()
}

/// Returns the offset ranges from the `shared_ends` of a promotion to the partitions' `ends`,
/// omitting empty ones.
pub(super) fn beyond(
    shared_ends: &[i64],
    ends: impl Iterator<Item = (i32, i64)>,
) -> Vec<OffsetRange> {
    let ranges = ends.map(|(partition, end)| {
        let start = usize::try_from(partition)
            .ok()
            .and_then(|at| shared_ends.get(at));
        OffsetRange {
            partition,
            start: start.copied().unwrap_or(ADDED_LATER.get()),
            end,
        }
    });
    ranges.filter(|it| it.start < it.end).collect()
}
