//! Unclean recovery (KIP-966): the controller elects the replica with the most complete log when no eligible replica can lead.
//!
//! - Logs are ranked by their last leader epoch, then by their end, and then intact ones come before damaged ones.
//! - A replica outside the last members comes last if its log diverges from the best of theirs. Its later epoch was then never
//!   committed, and a leader after it may have committed other records at those offsets without appending any of its own.
//! - A member, which a snapshot may have restored, comes last if its log diverges below another member's high watermark.
//! - A report counts only while its broker's registration and the partition's leader epoch are those in which it was given.
//! - The controller waits for every replica that was last known to hold all acknowledged records. It stops waiting if one of them
//!   is intact and synced what it acknowledged, if the topic allows unclean elections, or if an operator asks.
//! - Only the last two cases are recorded as an unclean election, which permits followers to cut committed records.
//! - After a recovery of the quorum, the members are the surviving replicas, and only an operator ends the wait for them.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::record::{REPAIR_SINCE, Record};
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicImage};
use ottla_storage::ids::{LeaderEpoch, Offset};

use crate::command::{ElectReplica, ElectReplicaError, LogReport, RecoverPartitions};
use crate::decide::partitions::{Candidates, PartitionUpdate};
use crate::decide::{Decision, Settings};

/// How long the controller waits for absent brokers that it can do without. After a power failure they are probably starting.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// How long it waits for active brokers that it can do without. They are probably recovering their logs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// The settings that decide for which replicas a partition waits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// The topic or an operator allows an unclean election.
    is_unclean_allowed: bool,
    /// `flush.on.ack`.
    is_flushed: bool,
}

impl Policy {
    pub(crate) fn of(
        settings: &Settings,
        image: &MetadataImage,
        topic: &TopicImage,
        partition: &PartitionImage,
        is_chosen: bool,
    ) -> Self {
        let follows_topic = !partition.awaits_survivors();
        Self {
            is_unclean_allowed: is_chosen
                || (follows_topic && settings.allows_unclean_election(image, topic)),
            is_flushed: follows_topic && settings.is_set(image, topic, "flush.on.ack"),
        }
    }

    /// Whether reports can lead to an election. Otherwise the partition waits for a member of its ELR, and no log needs to be opened.
    pub(crate) fn needs_reports(self, partition: &PartitionImage) -> bool {
        partition.elr.is_empty()
            || self.is_unclean_allowed
            || (self.is_flushed && restarted(partition).next().is_some())
    }
}

/// The replicas that can answer and lead.
pub(crate) fn available<'a>(
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
) -> impl Iterator<Item = BrokerId> + 'a {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|id| Candidates::new(image).is_available(*id, partition.directory_of(*id)))
}

/// The replicas that held all acknowledged records before they restarted uncleanly.
fn restarted(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let known = partition.last_known_elr.iter().copied();
    known.filter(|id| !partition.elr.contains(id))
}

/// The report of a replica, if there is one that still describes its log.
pub(crate) fn current<'a>(
    image: &MetadataImage,
    partition: &PartitionImage,
    reports: &'a [LogReport],
    broker: BrokerId,
) -> Option<&'a LogReport> {
    let registered = image.brokers().find(broker)?.epoch;
    reports.iter().find(|report| {
        (report.broker, report.broker_epoch) == (broker, registered)
            && report.leader_epoch == partition.leader_epoch
    })
}

/// The replica to elect, or `None` while the partition has to wait.
pub(crate) fn winner(
    image: &MetadataImage,
    partition: &PartitionImage,
    policy: Policy,
    reports: &[LogReport],
    waited: Duration,
) -> Option<BrokerId> {
    if partition.leader.is_some() || !partition.isr.is_empty() {
        return None;
    }
    let reports =
        available(image, partition).filter_map(|id| current(image, partition, reports, id));
    let reports: Vec<&LogReport> = reports.collect();
    let has_answered = |id: BrokerId| reports.iter().any(|report| report.broker == id);
    // No log can hold an epoch that the partition has not reached, so such a report comes from damaged bytes.
    let is_plausible = |report: &LogReport| report.last_epoch <= Some(partition.leader_epoch);
    let is_intact = |report: &LogReport| {
        report.is_intact && is_plausible(report) && !partition.is_damaged(report.broker)
    };

    let all_active_answered = available(image, partition).all(has_answered);
    let is_patience_over = all_active_answered || waited >= PATIENCE;
    let is_grace_over = waited >= GRACE;
    let members = partition.last_known_elr.iter().chain(&partition.elr);
    let has_members = members.clone().next().is_some();
    let is_complete = reports.len() == partition.replicas.len()
        || (has_members
            && members.clone().all(|id| has_answered(*id))
            && all_active_answered
            && is_grace_over);
    let has_synced_member = policy.is_flushed
        && reports
            .iter()
            .any(|report| is_intact(report) && restarted(partition).any(|id| id == report.broker));
    let may_be_unclean =
        policy.is_unclean_allowed && (is_grace_over || restarted(partition).all(has_answered));
    let can_do_without = may_be_unclean || (has_synced_member && is_grace_over);
    if !(is_complete || (can_do_without && is_patience_over)) {
        return None;
    }

    let extent = |report: &LogReport| (report.last_epoch, report.log_end);
    let is_member = |report: &LogReport| members.clone().any(|id| *id == report.broker);
    // A damaged or empty log may have forgotten its epochs, so it contradicts nothing.
    let of_members = reports
        .iter()
        .filter(|it| is_member(it) && is_intact(it) && it.last_epoch.is_some());
    let best_member = of_members.clone().max_by_key(|report| extent(report));
    let has_abandoned_epoch = |report: &LogReport| {
        of_members
            .clone()
            .any(|it| diverges(report, it, it.high_watermark))
            || (!is_member(report)
                && best_member.is_some_and(|it| diverges(report, it, it.log_end)))
    };
    // An imported log that retention had emptied has no epoch to rank it by, but its high watermark says how far the partition had come.
    let emptied = reports.iter().filter(|it| {
        partition.awaits_survivors() && is_member(it) && is_intact(it) && it.last_epoch.is_none()
    });
    let reached = emptied
        .map(|it| it.high_watermark)
        .max()
        .unwrap_or_default();
    let is_outdated = |report: &LogReport| {
        report.log_end < reached || (reached > Offset::ZERO && !is_member(report))
    };
    // `max_by_key` returns the last of equal logs, which after `rev` is the first in the order of preference.
    let best = reports.iter().rev().max_by_key(|report| {
        let is_wanted = Candidates::new(image).is_wanted(report.broker);
        let is_credible = (
            is_plausible(report),
            !has_abandoned_epoch(report),
            !is_outdated(report),
        );
        (is_credible, extent(report), is_intact(report), is_wanted)
    });
    best.map(|report| report.broker)
}

/// Whether `log` has other epochs than `member` has below the offset `end`.
fn diverges(log: &LogReport, member: &LogReport, end: Offset) -> bool {
    let shared_end = end.min(log.log_end);
    let last_shared = |report: &LogReport| {
        let entry = report.epochs.iter().rfind(|it| it.start < shared_end);
        entry.map(|it| it.epoch)
    };
    let mut later = log
        .epochs
        .iter()
        .filter(|it| Some(it.epoch) > member.last_epoch);
    later.any(|it| it.start < end)
        || last_shared(log)
            .zip(last_shared(member))
            .is_some_and(|(one, other)| one != other)
}

/// Elects a leader for each partition of the command that no longer has to wait.
pub(super) fn recover(
    settings: &Settings,
    image: &MetadataImage,
    command: &RecoverPartitions,
) -> Decision<()> {
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    let is_possible = image.feature_level() >= REPAIR_SINCE;
    for logs in command.partitions.iter().filter(|_| is_possible) {
        let topic = image.topics().by_id(logs.topic);
        let found = topic.and_then(|topic| Some((topic, topic.partition(logs.partition)?)));
        let Some((topic, partition)) = found.filter(|_| seen.insert((logs.topic, logs.partition)))
        else {
            continue;
        };
        let policy = Policy::of(settings, image, topic, partition, command.is_chosen);
        if let Some(leader) = winner(image, partition, policy, &logs.reports, logs.waited) {
            let place = (&**topic, logs.partition, &**partition);
            let elected = appoint(settings, image, place, leader, policy.is_unclean_allowed);
            records.extend(elected.into_iter().flat_map(|(records, _)| records));
        }
    }
    Decision::last(records, ())
}

/// Elects the replica that an operator names, even if the partition has a leader.
pub(super) fn elect_replica(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectReplica,
) -> Decision<Result<LeaderEpoch, ElectReplicaError>> {
    match choose(settings, image, command) {
        Ok((records, epoch)) => Decision::last(records, Ok(epoch)),
        Err(error) => Decision::last(Vec::new(), Err(error)),
    }
}

fn choose(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectReplica,
) -> Result<(Vec<Record>, LeaderEpoch), ElectReplicaError> {
    if image.feature_level() < REPAIR_SINCE {
        return Err(ElectReplicaError::Level(image.feature_level()));
    }
    let topic = image.topics().by_name(&command.topic);
    let (topic, index, partition) = topic
        .zip(PartitionIndex::from_wire(command.partition))
        .and_then(|(topic, index)| Some((&**topic, index, &**topic.partition(index)?)))
        .ok_or(ElectReplicaError::UnknownPartition)?;
    let leader = BrokerId::from_wire(command.replica)
        .filter(|id| partition.has_replica(*id))
        .ok_or(ElectReplicaError::NotReplica(command.replica))?;
    let current = partition.leader_epoch;
    if command.leader_epoch.is_some_and(|seen| seen != current) {
        return Err(ElectReplicaError::OtherEpoch { current });
    }
    if !available(image, partition).any(|id| id == leader) {
        return Err(ElectReplicaError::NotAvailable(leader));
    }
    appoint(settings, image, (topic, index, partition), leader, true)
        .ok_or(ElectReplicaError::NoEpochLeft)
}

/// The records and the leader epoch of one election. `is_chosen` lets followers cut committed records that the new leader lacks.
fn appoint(
    settings: &Settings,
    image: &MetadataImage,
    (topic, index, partition): (&TopicImage, PartitionIndex, &PartitionImage),
    leader: BrokerId,
    is_chosen: bool,
) -> Option<(Vec<Record>, LeaderEpoch)> {
    let mut update = PartitionUpdate::of(settings, image, topic, partition);
    update.appoint(leader);
    let change = update.build(topic.id(), index)?;
    let epoch = LeaderEpoch::from_wire(change.leader_epoch)?;
    let election = Record::UncleanElection {
        topic: change.topic,
        partition: change.partition,
        leader_epoch: change.leader_epoch,
    };
    let mut records = vec![Record::PartitionChange(change)];
    records.extend(is_chosen.then_some(election));
    Some((records, epoch))
}
