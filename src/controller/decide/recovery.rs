//! Unclean recovery (KIP-966): the controller elects the replica with the most complete log when no
//! eligible replica can lead.
//!
//! The replicas report their logs, and [`ranking`] compares them. A report is valid only while its
//! broker epoch and its leader epoch are current. This module decides how long to wait for the
//! reports, and says why it waits.
//!
//! A *member* is a replica that was last known to hold all acknowledged records. The controller
//! normally waits for all members. The special cases are:
//!
//! - If the topic syncs records before acknowledging them, one intact member suffices. But if every
//!   member of such a topic may have lost synced records, the controller normally waits for the
//!   other replicas too.
//! - If the topic allows unclean elections, or an operator requests one, the controller can elect
//!   without hearing from all members. Only these two cases are recorded as an unclean election,
//!   which permits followers to truncate committed records.
//! - A member whose directory is missing has not reported, unless the election may be unclean: see
//!   [`missing_disks`](super::missing_disks).
//! - The topic's setting does not let a copy that a move has left unfinished lead before all members
//!   and all running replicas have reported (invariant R16). It may have hardly any records.
//! - After a recovery of the metadata quorum, all surviving replicas are members, and only an
//!   operator can end the wait for them.

mod waits;

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::ids::DIRECTORY_UNASSIGNED;
use ottla_metadata::ranking::{self, Candidate};
use ottla_metadata::record::Record;
use ottla_metadata::{
    BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicId, TopicImage,
};
use ottla_storage::ids::LeaderEpoch;
use ottla_telemetry::problems::WaitReason;

use crate::command::{ElectReplica, ElectReplicaError, LogReport, RecoverPartitions};
use crate::decide::missing_disks::{
    is_directory_awaited, only_replica_without_home, replicas_without_disks,
};
use crate::decide::partitions::{LeaderEligibility, PartitionUpdate};
use crate::decide::{Decision, Settings};
use crate::{Command, PartitionKey, Sessions};

/// An unclean recovery that could already elect a leader still waits this long for offline brokers
/// to describe their logs. After a power failure, these brokers are probably just starting.
pub const OFFLINE_BROKER_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an unclean recovery postpones an election that is already possible, because an active
/// broker has not yet described its log. Such a broker is probably still recovering the log.
pub const ACTIVE_BROKER_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// What the controller does about a partition's leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// The partition has a leader.
    Needless,
    Elect(BrokerId),
    /// No unclean recovery is held until these brokers return or report. There is at least one.
    Wait(WaitReason, Vec<BrokerId>),
}

/// The settings that determine which replicas must describe their logs before an unclean recovery
/// elects a leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UncleanRecoveryPolicy {
    /// Whether an operator has requested the election.
    is_chosen: bool,
    /// Whether the topic's configuration or an operator allows an unclean election.
    is_unclean_allowed: bool,
    /// Every replica syncs records to disk before it acknowledges them.
    is_flushed: bool,
    /// The topic, if it is flushed only because it inherits its durability. A replica may then have
    /// acknowledged earlier records without a sync, until the metadata say otherwise.
    inheriting_topic: Option<TopicId>,
}

impl UncleanRecoveryPolicy {
    pub(crate) fn for_partition(
        settings: &Settings,
        image: &MetadataImage,
        topic: &TopicImage,
        partition: &PartitionImage,
        is_chosen: bool,
    ) -> Self {
        let follows_topic = !partition.awaits_survivors();
        let has_setting = settings.flushes_on_ack(image, topic, partition);
        let inherits = !has_setting && image.inherits_durability(topic.id());
        Self {
            is_chosen,
            is_unclean_allowed: is_chosen
                || (follows_topic && settings.allows_unclean_election(image, topic)),
            is_flushed: follows_topic && (has_setting || inherits),
            inheriting_topic: inherits.then(|| topic.id()),
        }
    }

    /// Whether `broker` has synced every record that it has acknowledged.
    fn has_synced(self, image: &MetadataImage, broker: BrokerId) -> bool {
        let inheriting = self.inheriting_topic;
        self.is_flushed && inheriting.is_none_or(|topic| image.has_synced(topic, broker))
    }

    /// Whether the controller needs the replicas to report on their logs, because it could elect a
    /// leader by comparing the reports. If not, the partition waits for an eligible leader replica
    /// (ELR) to return, and the brokers need not open the logs.
    pub(crate) fn needs_log_reports(self, partition: &PartitionImage) -> bool {
        partition.elr.is_empty()
            || self.is_unclean_allowed
            || (self.is_flushed && uncleanly_restarted_replicas(partition).next().is_some())
    }
}

/// The replicas that are able to report their logs and to lead.
pub(crate) fn available_replicas<'a>(
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
) -> impl Iterator<Item = BrokerId> + 'a {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|id| {
        LeaderEligibility::new(image).can_lead_as_last_resort(*id, partition.directory_of(*id))
    })
}

/// The replicas that are asked to describe their logs.
pub(crate) fn replicas_to_ask<'a>(
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
    policy: UncleanRecoveryPolicy,
) -> impl Iterator<Item = BrokerId> + 'a {
    let lost = only_replica_without_home(partition).filter(|id| image.brokers().is_active(*id));
    candidates(image, partition, policy).chain(lost.filter(|_| policy.is_unclean_allowed))
}

/// The replicas among which the leader is chosen.
fn candidates<'a>(
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
    policy: UncleanRecoveryPolicy,
) -> impl Iterator<Item = BrokerId> + 'a {
    let empty = replicas_without_disks(image, partition).filter(move |_| policy.is_unclean_allowed);
    available_replicas(image, partition).chain(empty)
}

/// The members of the last known ELR that are not in the ELR, typically because they restarted
/// uncleanly.
pub(super) fn uncleanly_restarted_replicas(
    partition: &PartitionImage,
) -> impl Iterator<Item = BrokerId> {
    let known = partition.last_known_elr.iter().copied();
    known.filter(|id| !partition.elr.contains(id))
}

/// Finds `broker`'s description of its log in `reports`. A report with an outdated broker epoch or
/// leader epoch is ignored.
pub(crate) fn log_report_if_current<'a>(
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

/// The replicas that were last known to hold all acknowledged records.
fn last_known_complete_replicas(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    partition
        .last_known_elr
        .iter()
        .chain(&partition.elr)
        .copied()
}

/// Whether a move is still adding the replica `id`, and it is not known to have been in sync.
pub(super) fn is_unfinished_copy(
    id: BrokerId,
    adding: &[BrokerId],
    elr: &[BrokerId],
    last_known_elr: &[BrokerId],
) -> bool {
    adding.contains(&id) && !elr.contains(&id) && !last_known_elr.contains(&id)
}

/// The logs to compare in an unclean recovery: one for each candidate that has a current report in
/// `reports`.
fn candidate_logs<'a>(
    image: &MetadataImage,
    partition: &PartitionImage,
    policy: UncleanRecoveryPolicy,
    reports: &'a [LogReport],
) -> Vec<(BrokerId, Candidate<'a>)> {
    let reports = candidates(image, partition, policy)
        .filter_map(|id| log_report_if_current(image, partition, reports, id));
    let logs = reports.map(|it| {
        let mut log = Candidate::new(it.last_epoch, &it.epochs, it.high_watermark, it.log_end);
        log.is_intact = it.is_intact && !partition.is_damaged(it.broker);
        log.is_in_doubt = it.is_in_doubt;
        log.is_member =
            partition.is_member(it.broker) && !is_directory_awaited(image, partition, it.broker);
        log.is_wanted = LeaderEligibility::new(image).should_get_leaderships(it.broker);
        (it.broker, log)
    });
    logs.collect()
}

/// Whether some log is known to have all acknowledged records. All of the following must hold:
///
/// - The topic syncs records to disk before it acknowledges them, and did so for all records of
///   this log.
/// - The log is intact, and has lost no synced records.
/// - Its replica was in the ISR or the ELR until an unclean restart, and still has its directory.
fn some_log_has_all_acked_records(
    image: &MetadataImage,
    partition: &PartitionImage,
    policy: UncleanRecoveryPolicy,
    logs: &[(BrokerId, Candidate<'_>)],
) -> bool {
    logs.iter().any(|(broker, log)| {
        log.is_member
            && log.is_sound(partition.leader_epoch)
            && policy.has_synced(image, *broker)
            && uncleanly_restarted_replicas(partition).any(|id| id == *broker)
    })
}

/// Decides an unclean recovery by the replicas' reports. [`Election::heeding_sessions`] has the last
/// word.
pub(crate) fn judge_election(
    image: &MetadataImage,
    partition: &PartitionImage,
    policy: UncleanRecoveryPolicy,
    reports: &[LogReport],
    waited: Duration,
) -> Election {
    if partition.leader.is_some() {
        return Election::Needless;
    }
    if !partition.isr.is_empty() {
        return Election::Wait(WaitReason::EligibleReplica, partition.isr.clone());
    }
    let eligible = available_replicas(image, partition).filter(|id| partition.elr.contains(id));
    let eligible: Vec<_> = eligible.collect();
    if !eligible.is_empty() && !policy.is_chosen {
        // The next heartbeat of such a broker holds a clean election.
        return Election::Wait(WaitReason::Due, eligible);
    }
    let logs = candidate_logs(image, partition, policy, reports);
    let has_answered = |id: BrokerId| logs.iter().any(|(broker, _)| *broker == id);

    let all_active_answered = available_replicas(image, partition).all(has_answered);
    let is_patience_over = all_active_answered || waited >= ACTIVE_BROKER_REPORT_TIMEOUT;
    let is_grace_over = waited >= OFFLINE_BROKER_REPORT_TIMEOUT;
    // A log that `is_in_doubt` may have lost its last records. If the topic syncs records before
    // acknowledging them, that is a reason to wait for the other replicas. In other topics the flag
    // is ignored here, because any crash can cause such a loss.
    let has_credible_member = logs
        .iter()
        .any(|(_, log)| log.is_member && !(policy.is_flushed && log.is_in_doubt));
    let all_members_answered = last_known_complete_replicas(partition).all(has_answered);
    let is_complete = logs.len() == partition.replicas.len()
        || (has_credible_member && all_members_answered && all_active_answered && is_grace_over);
    let has_synced_member = some_log_has_all_acked_records(image, partition, policy, &logs);
    // An empty log on a new disk must not win merely because its broker has started first.
    let awaits_other_logs = !policy.is_chosen
        && waited < ACTIVE_BROKER_REPORT_TIMEOUT
        && replicas_without_disks(image, partition).next().is_some();
    let may_be_unclean = policy.is_unclean_allowed
        && !awaits_other_logs
        && (is_grace_over || uncleanly_restarted_replicas(partition).all(has_answered));
    let can_do_without = may_be_unclean || (has_synced_member && is_grace_over);
    let is_ready = is_complete || (can_do_without && is_patience_over);
    let best = is_ready.then(|| {
        ranking::most_complete(&logs, partition.leader_epoch, partition.awaits_survivors())
    });
    let silent = || waits::Silent::new(image, partition, policy, &logs);
    let Some(best) = best.flatten() else {
        let has_enough_logs = (has_credible_member && all_members_answered)
            || has_synced_member
            || (policy.is_unclean_allowed && !logs.is_empty());
        return if has_enough_logs {
            silent().wait_for_latecomers()
        } else {
            silent().wait_for_missing_logs()
        };
    };
    // As without a move, only an unclean election gives up the disk of a partition's only replica.
    let is_only_disk_missing =
        partition.settled_count() == 1 && logs.iter().all(|(_, log)| !log.is_member);
    let may_be_unfinished = all_members_answered
        && all_active_answered
        && (policy.is_unclean_allowed || !is_only_disk_missing);
    if policy.is_chosen || may_be_unfinished || !is_unfinished_in(partition, best) {
        Election::Elect(best)
    } else {
        silent().wait_beside_unfinished_copy()
    }
}

pub(crate) fn is_unfinished_in(partition: &PartitionImage, id: BrokerId) -> bool {
    is_unfinished_copy(
        id,
        &partition.adding_replicas,
        &partition.elr,
        &partition.last_known_elr,
    )
}

/// Returns the partitions of a `RecoverPartitions` command in which the election loses no
/// acknowledged record that survived the crashes. There are two such cases:
///
/// - A last known member of the ISR or the ELR has synced all acknowledged records.
/// - All last known members have described their logs, and at least one of these logs is intact and
///   has lost no synced records.
pub(crate) fn partitions_with_lossless_election(
    settings: &Settings,
    image: &MetadataImage,
    command: &Command,
) -> BTreeSet<PartitionKey> {
    let Command::RecoverPartitions(command) = command else {
        return BTreeSet::new();
    };
    let found = command.partitions.iter().filter_map(|one| {
        let topic = image.topics().by_id(one.topic)?;
        let partition = topic.partition(one.partition)?;
        let policy = UncleanRecoveryPolicy::for_partition(
            settings,
            image,
            topic,
            partition,
            command.is_chosen,
        );
        let logs = candidate_logs(image, partition, policy, &one.reports);
        let has_all_members = last_known_complete_replicas(partition).all(|id| {
            logs.iter()
                .any(|(broker, log)| *broker == id && log.is_member)
        });
        let has_sound_member = logs
            .iter()
            .any(|(_, log)| log.is_member && log.is_sound(partition.leader_epoch));
        let is_lossless = (has_all_members && has_sound_member)
            || some_log_has_all_acked_records(image, partition, policy, &logs);
        is_lossless.then_some((one.topic, one.partition))
    });
    found.collect()
}

/// Elects leaders for the partitions of a `RecoverPartitions` command. Skips those that must wait
/// for more replicas to report their logs, or for their last leader.
pub(super) fn recover_partitions(
    settings: &Settings,
    image: &MetadataImage,
    command: &RecoverPartitions,
    sessions: &Sessions,
) -> Decision<()> {
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    let is_possible = image.supports(Feature::Repair);
    for logs in command.partitions.iter().filter(|_| is_possible) {
        let topic = image.topics().by_id(logs.topic);
        let found = topic.and_then(|topic| Some((topic, topic.partition(logs.partition)?)));
        let Some((topic, partition)) = found.filter(|_| seen.insert((logs.topic, logs.partition)))
        else {
            continue;
        };
        let policy = UncleanRecoveryPolicy::for_partition(
            settings,
            image,
            topic,
            partition,
            command.is_chosen,
        );
        let key = (logs.topic, logs.partition);
        let mut election = judge_election(image, partition, policy, &logs.reports, logs.waited);
        if !command.is_chosen {
            election = election.heeding_sessions(image, key, partition, sessions);
        }
        if let Election::Elect(leader) = election {
            let elected = forced_election_records(
                settings,
                image,
                topic,
                logs.partition,
                partition,
                leader,
                policy.is_unclean_allowed,
            );
            records.extend(elected.into_iter().flat_map(|(records, _)| records));
        }
    }
    Decision::last_step(records, ())
}

/// Elects the replica that an operator names, even if the partition has a leader.
pub(super) fn elect_replica(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectReplica,
) -> Decision<Result<LeaderEpoch, ElectReplicaError>> {
    match records_to_elect_replica(settings, image, command) {
        Ok((records, epoch)) => Decision::last_step(records, Ok(epoch)),
        Err(error) => Decision::last_step(Vec::new(), Err(error)),
    }
}

fn records_to_elect_replica(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectReplica,
) -> Result<(Vec<Record>, LeaderEpoch), ElectReplicaError> {
    if !image.supports(Feature::Repair) {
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
    let empty = replicas_without_disks(image, partition);
    if !available_replicas(image, partition)
        .chain(empty)
        .any(|id| id == leader)
    {
        return Err(ElectReplicaError::NotAvailable(leader));
    }
    forced_election_records(settings, image, topic, index, partition, leader, true)
        .ok_or(ElectReplicaError::NoEpochLeft)
}

/// Elects `leader`, and returns the metadata records and the new leader epoch. If `is_chosen` is
/// true, the election is recorded as unclean. Followers may then truncate committed records that
/// the new leader lacks.
fn forced_election_records(
    settings: &Settings,
    image: &MetadataImage,
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionImage,
    leader: BrokerId,
    is_chosen: bool,
) -> Option<(Vec<Record>, LeaderEpoch)> {
    let mut update = PartitionUpdate::with_topic_settings(settings, image, topic, partition);
    update.force_leader(leader);
    if is_directory_awaited(image, partition, leader) {
        update.set_directory(leader, DIRECTORY_UNASSIGNED.into());
    }
    let mut records = update.build_records(topic.id(), index)?;
    records.is_unclean = is_chosen;
    let epoch = LeaderEpoch::from_wire(records.change.leader_epoch)?;
    Some((records.into_iter().collect(), epoch))
}
