//! Tracks leaderless partitions and collects reports on their replicas' logs, so that the most
//! complete replica can be elected. Pure: it uses no I/O and no clock.
//!
//! The caller sends the requests to the brokers, passes in their reports, and submits the resulting
//! election command. The metadata is scanned in full only at first, and when a broker's directories
//! change. Otherwise the cost depends on the metadata changes and on the number of leaderless
//! partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::{
    BrokerId, MetadataDelta, MetadataImage, PartitionImage, PartitionIndex, TopicId,
};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::problems::{ElectionWait, WaitReason};

use crate::command::{LogReport, PartitionLogs, RecoverPartitions};
use crate::decide::RECORDS_PER_STEP_MAX;
use crate::decide::missing_disks::{is_directory_missing, only_replica_without_home};
use crate::decide::recovery::{
    Election, UncleanRecoveryPolicy, available_replicas, is_unfinished_in, judge_election,
    log_report_if_current, replicas_to_ask,
};
use crate::{Sessions, Settings};

/// A partition, by its topic and index.
pub type PartitionKey = (TopicId, PartitionIndex);

/// The maximum number of partitions in one request for log reports or one election command. It is
/// half the limit on metadata records, because each election produces up to two records.
const PARTITIONS_PER_REQUEST_MAX: usize = RECORDS_PER_STEP_MAX / 2;

/// Tracks leaderless partitions, and collects reports on their replicas' logs in order to elect the
/// most complete replica.
#[derive(Clone, Debug, Default)]
pub struct Inquiry {
    image: Option<Arc<MetadataImage>>,
    /// The partitions for which an operator has requested an unclean election. `None` means
    /// automatic recovery: any partition may be recovered, according to its topic's recovery
    /// settings.
    chosen: Option<BTreeSet<PartitionKey>>,
    leaderless: BTreeMap<PartitionKey, LeaderlessPartition>,
}

#[derive(Clone, Debug)]
struct LeaderlessPartition {
    partition: Arc<PartitionImage>,
    policy: UncleanRecoveryPolicy,
    reports: Vec<LogReport>,
    /// When the first replica reported its log. The wait for the other replicas is measured from
    /// this time. If all stored reports become outdated, the next report resets it.
    since: MonoMillis,
}

impl Inquiry {
    /// Creates an `Inquiry` that is limited to `partitions`, for which an operator has requested
    /// unclean elections.
    pub fn chosen(partitions: BTreeSet<PartitionKey>) -> Self {
        Self {
            chosen: Some(partitions),
            ..Self::default()
        }
    }

    /// Whether there is no leaderless partition for which replicas' log reports are being
    /// collected.
    pub fn is_empty(&self) -> bool {
        self.leaderless.is_empty()
    }

    /// The number of leaderless partitions that the inquiry tracks.
    pub fn len(&self) -> usize {
        self.leaderless.len()
    }

    /// Updates the set of leaderless partitions from the latest image. A partition with only one
    /// replica is tracked only while its directory is missing or unknown. Nothing is tracked if the
    /// feature level is too low for `Feature::Repair`.
    pub fn follow(&mut self, settings: &Settings, image: &Arc<MetadataImage>) {
        if !image.supports(Feature::Repair) {
            self.image = None;
            self.leaderless.clear();
            return;
        }
        let mut changed = BTreeSet::new();
        match (self.image.replace(image.clone()), &self.chosen) {
            (Some(old), _) if Arc::ptr_eq(&old, image) => {}
            (Some(old), _) => {
                let delta = MetadataDelta::between(&old, image);
                let partitions = delta.partitions.iter();
                let partitions = partitions.filter(|(key, change)| {
                    change.new.leader.is_none() || self.leaderless.contains_key(key)
                });
                changed.extend(partitions.map(|(key, _)| *key));
                if !delta.configs.is_empty() || !delta.topics_deleted.is_empty() {
                    changed.extend(self.leaderless.keys());
                }
                let mut brokers = delta.brokers.values();
                if brokers.any(|it| {
                    let both = it.old.as_ref().zip(it.new.as_ref());
                    both.is_some_and(|(old, new)| old.directories != new.directories)
                }) {
                    changed.extend(leaderless_partitions(image));
                }
            }
            (None, Some(chosen)) => changed.clone_from(chosen),
            (None, None) => changed.extend(leaderless_partitions(image)),
        }
        for key in changed {
            self.update_leaderless_partition(settings, image, key);
        }
    }

    fn update_leaderless_partition(
        &mut self,
        settings: &Settings,
        image: &MetadataImage,
        key: PartitionKey,
    ) {
        debug_assert!(image.supports(Feature::Repair));
        let old = self.leaderless.remove(&key);
        let topic = image.topics().by_id(key.0);
        let found = topic.and_then(|topic| Some((topic, topic.partition(key.1)?)));
        let is_covered = self.chosen.as_ref().is_none_or(|keys| keys.contains(&key));
        let Some((topic, partition)) = found else {
            return;
        };
        let is_missing = |id: &BrokerId| is_directory_missing(image, partition, *id);
        let needs_reports = partition.replicas.len() > 1
            || partition.replicas.iter().any(is_missing)
            || only_replica_without_home(partition).is_some();
        if partition.leader.is_some() || !needs_reports || !is_covered {
            return;
        }
        let (reports, since) = old.map_or((Vec::new(), MonoMillis::ZERO), |old| {
            (old.reports, old.since)
        });
        let entry = LeaderlessPartition {
            partition: partition.clone(),
            policy: UncleanRecoveryPolicy::for_partition(
                settings,
                image,
                topic,
                partition,
                self.chosen.is_some(),
            ),
            reports,
            since,
        };
        self.leaderless.insert(key, entry);
    }

    /// The reports that have arrived for a partition, and when the first of them did.
    pub fn reports(&self, key: PartitionKey) -> Option<(&[LogReport], MonoMillis)> {
        let one = self.leaderless.get(&key)?;
        Some((&one.reports, one.since))
    }

    /// Returns, for each broker, the partitions whose logs the broker should be asked about. The
    /// caller increments `round` with each call, so that the partitions take turns if they do not
    /// all fit into one request.
    pub fn questions(&self, round: usize) -> BTreeMap<BrokerId, Vec<PartitionKey>> {
        let mut questions: BTreeMap<BrokerId, Vec<PartitionKey>> = BTreeMap::new();
        let Some(image) = &self.image else {
            return questions;
        };
        let first = round
            .wrapping_mul(PARTITIONS_PER_REQUEST_MAX)
            .checked_rem(self.len());
        let first = first.unwrap_or(0);
        let all = self.leaderless.iter();
        let mut is_full = false;
        for (key, one) in all.clone().skip(first).chain(all.take(first)) {
            if !one.policy.needs_log_reports(&one.partition) {
                continue;
            }
            for broker in replicas_to_ask(image, &one.partition, one.policy) {
                if log_report_if_current(image, &one.partition, &one.reports, broker).is_none() {
                    let keys = questions.entry(broker).or_default();
                    keys.push(*key);
                    is_full |= keys.len() == PARTITIONS_PER_REQUEST_MAX;
                }
            }
            if is_full {
                break;
            }
        }
        questions
    }

    /// Stores a replica's report. A report whose leader epoch or broker epoch is not current is
    /// dropped, and will be requested again.
    pub fn hear(&mut self, now: MonoMillis, key: PartitionKey, report: LogReport) {
        let (Some(image), Some(one)) = (&self.image, self.leaderless.get_mut(&key)) else {
            return;
        };
        let is_current = |report: &LogReport| {
            log_report_if_current(
                image,
                &one.partition,
                std::slice::from_ref(report),
                report.broker,
            )
            .is_some()
        };
        if !is_current(&report) {
            return;
        }
        one.reports.retain(is_current);
        if one.reports.is_empty() {
            one.since = now;
        }
        one.reports.retain(|old| old.broker != report.broker);
        one.reports.push(report);
    }

    /// The command that elects leaders for up to `PARTITIONS_PER_REQUEST_MAX` partitions. `None` if
    /// no partition is ready for an election. The partitions take turns by the time, because the
    /// controller skips those that wait for their last leader.
    pub fn due(&self, now: MonoMillis) -> Option<RecoverPartitions> {
        let image = self.image.as_ref()?;
        let turn = usize::try_from(now.as_millis()).ok();
        let first = turn.and_then(|it| it.checked_rem(self.len())).unwrap_or(0);
        let all = self.leaderless.iter();
        let in_turn = all.clone().skip(first).chain(all.take(first));
        let ready = in_turn.filter_map(|(key, one)| {
            let waited = now.since(one.since);
            let election = judge_election(image, &one.partition, one.policy, &one.reports, waited);
            matches!(election, Election::Elect(_)).then(|| PartitionLogs {
                topic: key.0,
                partition: key.1,
                reports: one.reports.clone(),
                waited,
            })
        });
        let partitions: Vec<_> = ready.take(PARTITIONS_PER_REQUEST_MAX).collect();
        (!partitions.is_empty()).then_some(RecoverPartitions {
            partitions,
            is_chosen: self.chosen.is_some(),
        })
    }

    /// Says what each partition without a leader waits for. `image` may be newer than the one that
    /// the inquiry has followed. Below the level of `Feature::Repair`, the result is empty.
    pub fn explain(
        &self,
        now: MonoMillis,
        settings: &Settings,
        image: &MetadataImage,
        sessions: &Sessions,
    ) -> Vec<ElectionWait> {
        let mut found = Vec::new();
        let is_any_awaited = image.topics().loads().any(|(_, it)| it.awaited > 0);
        if !is_any_awaited || !image.supports(Feature::Repair) {
            return found;
        }
        for topic in image.topics().iter() {
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for (index, partition) in topic.partitions().filter(|(_, it)| it.leader.is_none()) {
                let key = (topic.id(), index);
                let policy =
                    UncleanRecoveryPolicy::for_partition(settings, image, topic, partition, false);
                let heard = self.reports(key);
                let reports = heard.map_or_default(|(reports, _)| reports);
                let waited = heard.map_or(Duration::ZERO, |(_, since)| now.since(since));
                let election = judge_election(image, partition, policy, reports, waited);
                let (reason, mut brokers) =
                    match election.heeding_sessions(image, key, partition, sessions) {
                        Election::Needless => continue,
                        Election::Elect(id) => (WaitReason::Due, vec![id]),
                        Election::Wait(reason, brokers) => (reason, brokers),
                    };
                brokers.sort_unstable();
                let running = available_replicas(image, partition);
                let unfinished = running.filter(|id| is_unfinished_in(partition, *id));
                let wait = (reason, brokers, Vec::from_iter(unfinished));
                groups.entry(wait).or_default().push(index.get());
            }
            let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.get()).collect();
            for ((reason, brokers, unfinished), partitions) in groups {
                let chunks = partitions.chunks(ElectionWait::PARTITIONS_MAX);
                found.extend(chunks.map(|partitions| ElectionWait {
                    topic: topic.name().to_string(),
                    partitions: partitions.to_vec(),
                    reason,
                    brokers: numbers(&brokers),
                    unfinished: numbers(&unfinished),
                }));
            }
        }
        found
    }
}

fn leaderless_partitions(image: &MetadataImage) -> impl Iterator<Item = PartitionKey> {
    image.topics().iter().flat_map(|topic| {
        let leaderless = topic.partitions().filter(|(_, one)| one.leader.is_none());
        leaderless.map(|(index, _)| (topic.id(), index))
    })
}
