//! Registers, fences, unfences, shuts down and unregisters brokers, and updates their partitions
//! accordingly.
//!
//! - Broker epochs come from a counter in the image. A process that registers again keeps its epoch
//!   and state (KAFKA-16952).
//! - A restarted broker gets a new epoch and starts fenced. The old process loses its leaderships
//!   and ISR memberships before the new process is registered, or in the same log entry
//!   (KAFKA-18106).
//! - A clean shutdown proves that a replica is complete only if the replica's directory is still
//!   present. A replica in a missing directory leaves the ISR and the eligible leader replicas
//!   (ELR).
//! - A change to many partitions is committed in several steps. Fencing writes the broker's new
//!   state in the last step, so that the metadata never shows a fenced leader. Unfencing and
//!   controlled shutdown write the new state in the first step.

use std::cell::OnceCell;
use std::sync::Arc;

use ottla_metadata::ids::{Location, is_reserved_directory};
use ottla_metadata::image::{Assignments, BrokerImage};
use ottla_metadata::record::{BrokerChange, Record};
use ottla_metadata::{BrokerEpoch, BrokerId, MetadataImage, PartitionImage};
use ottla_storage::ids::DirectoryId;

use crate::Sessions;
use crate::command::{BrokerState, ChangeBroker, ChangeBrokerError, RegisterBroker, RegisterError};
use crate::decide::missing_disks::lost_directory;
use crate::decide::partitions::{LeaderEligibility, PartitionUpdate};
use crate::decide::{Decision, RECORDS_PER_STEP_MAX, Settings, features};

/// Returns the broker's registration. Fails if the broker is not registered, or if `given` is not
/// its current broker epoch.
pub(super) fn registration_if_epoch_current(
    image: &MetadataImage,
    broker: BrokerId,
    given: BrokerEpoch,
) -> Result<&Arc<BrokerImage>, ChangeBrokerError> {
    let found = image.brokers().find(broker);
    let found = found.ok_or(ChangeBrokerError::NotRegistered { broker })?;
    if found.epoch == given {
        Ok(found)
    } else {
        Err(ChangeBrokerError::StaleEpoch {
            broker,
            current: found.epoch,
            given,
        })
    }
}

/// Registers a broker's process. If the same process is already registered, updates the
/// registration and keeps the broker epoch.
pub(super) fn register(
    settings: &Settings,
    image: &MetadataImage,
    command: &RegisterBroker,
    sessions: &Sessions,
) -> Decision<Result<BrokerEpoch, RegisterError>> {
    if let Err(error) = check_registration(image, command) {
        return Decision::last_step(Vec::new(), Err(error));
    }
    let old = image.brokers().find(command.broker);
    let is_same = |old: &&Arc<BrokerImage>| old.incarnation == command.incarnation;
    if let Some(old) = old.filter(is_same) {
        let amended = BrokerImage {
            endpoints: command.endpoints.clone(),
            rack: command.rack.clone(),
            feature: command.feature,
            // Keep the registered list of directories, because a failed directory must not come
            // back online without a restart.
            ..BrokerImage::clone(old)
        };
        let record = Record::BrokerRegistration(amended.to_record());
        return Decision::last_step(vec![record], Ok(old.epoch));
    }
    let epoch = image.next_broker_epoch();
    if epoch.next().is_none() {
        return Decision::last_step(Vec::new(), Err(RegisterError::NoEpochLeft));
    }
    let integrity =
        |partition: &PartitionImage| replica_integrity_after_restart(old, command, partition);
    let eligibility = LeaderEligibility::new(image).awaiting_last_leader(sessions);
    let (mut records, is_last) =
        remove_from_isrs(settings, image, command.broker, eligibility, integrity);
    if is_last {
        let registered = BrokerImage {
            id: command.broker,
            epoch,
            incarnation: command.incarnation,
            // The image will have this version once the current entry is applied.
            registered_at: image.version().next(),
            endpoints: command.endpoints.clone(),
            rack: command.rack.clone(),
            directories: command.directories.clone(),
            feature: command.feature,
            is_fenced: true,
            in_controlled_shutdown: false,
        };
        records.push(Record::BrokerRegistration(registered.to_record()));
        let newcomer = [(command.broker, command.feature.max)];
        records.extend(features::initial_level_record(
            settings,
            image,
            newcomer.into(),
        ));
    }
    Decision::step(records, Ok(epoch), is_last).awaiting(Some(command.broker))
}

/// Determines whether a restarted broker's replica of `partition` may have lost records.
///
/// At a clean shutdown, a broker saves its epoch, and later reports it as `previous_epoch`. If that
/// is the epoch of the `old` registration, the logs were flushed. Even so, a replica is not trusted
/// if its directory is now missing, because the broker may create an empty log in its place.
fn replica_integrity_after_restart(
    old: Option<&Arc<BrokerImage>>,
    command: &RegisterBroker,
    partition: &PartitionImage,
) -> ReplicaIntegrity {
    let is_there = |directory: &DirectoryId| command.directories.contains(directory);
    let home = partition.home_of(command.broker);
    let Some(directory) = home.or_else(|| partition.directory_of(command.broker)) else {
        return ReplicaIntegrity::Unclean;
    };
    let Some(old) = old else {
        return ReplicaIntegrity::Unclean;
    };
    let has_all = old.directories.iter().all(is_there);
    let location = Location::of(directory);
    if location == Location::Unassigned && !has_all {
        let mut missing = old.directories.iter().copied().filter(|it| !is_there(it));
        return ReplicaIntegrity::Lost(missing.next().filter(|_| missing.next().is_none()));
    }
    let is_proved = command.previous_epoch == Some(old.epoch);
    // The metadata does not say which directory holds an unassigned or damaged replica. Such a
    // replica can therefore be `Clean` only if the broker still has all its previous directories.
    let is_unplaced = matches!(location, Location::Unassigned | Location::Damaged);
    // A disk that the last process did not have shows an older epoch too.
    let is_older_copy = command.previous_epoch.is_some_and(|it| it < old.epoch)
        && old.directories.iter().any(is_there)
        && home.as_ref().is_none_or(is_there);
    if is_proved && ((is_unplaced && has_all) || is_there(&directory)) {
        ReplicaIntegrity::Clean
    } else if is_older_copy {
        ReplicaIntegrity::Restored
    } else {
        ReplicaIntegrity::Unclean
    }
}

fn check_registration(
    image: &MetadataImage,
    command: &RegisterBroker,
) -> Result<(), RegisterError> {
    let broker = command.broker;
    let is_new = image.brokers().find(broker).is_none();
    if is_new && image.assignments(broker) == Assignments::Nothing {
        return Err(RegisterError::Decommissioned { broker });
    }
    validate_directory_ids(&command.directories)?;
    for other in image.brokers().iter().filter(|other| other.id != broker) {
        let owned = command
            .directories
            .iter()
            .find(|dir| other.directories.contains(dir));
        if let Some(directory) = owned {
            return Err(RegisterError::DirectoryOwned {
                owner: other.id,
                directory: *directory,
            });
        }
    }
    let level = image.feature_level();
    let range = command.feature;
    if level > 0 && !(range.min..=range.max).contains(&level) {
        return Err(RegisterError::Feature {
            level,
            min: range.min,
            max: range.max,
        });
    }
    Ok(())
}

fn validate_directory_ids(directories: &[DirectoryId]) -> Result<(), RegisterError> {
    let is_repeated =
        |at: usize, dir: &DirectoryId| directories.iter().take(at).any(|other| other == dir);
    let mut all = directories.iter().enumerate();
    if directories.is_empty()
        || all.any(|(at, dir)| is_reserved_directory(*dir) || is_repeated(at, dir))
    {
        return Err(RegisterError::Directories);
    }
    Ok(())
}

/// Fences, unfences, shuts down or unregisters a broker.
pub(super) fn change_broker_state(
    settings: &Settings,
    image: &MetadataImage,
    command: &ChangeBroker,
    sessions: &Sessions,
) -> Decision<Result<(), ChangeBrokerError>> {
    let broker = match registration_if_epoch_current(image, command.broker, command.epoch) {
        Ok(broker) => broker,
        Err(error) => return Decision::last_step(Vec::new(), Err(error)),
    };
    // A broker that was already gone when this controller began may have stopped cleanly.
    let is_awaited = command.to == BrokerState::Fenced && sessions.is_unheard(broker.id);
    let (records, is_last) = match command.to {
        BrokerState::Fenced => {
            let eligibility = LeaderEligibility::new(image);
            let eligibility = if is_awaited {
                eligibility.awaiting_last_leader(sessions)
            } else {
                eligibility.with_sessions(sessions)
            };
            fence(settings, image, broker, eligibility)
        }
        BrokerState::Unfenced => unfence(settings, image, broker, sessions),
        BrokerState::ShuttingDown => advance_controlled_shutdown(settings, image, broker),
        BrokerState::Unregistered => unregister(settings, image, broker),
    };
    Decision::step(records, Ok(()), is_last).awaiting(is_awaited.then_some(broker.id))
}

/// Fences a broker, which also ends its controlled shutdown. Removing the broker from all its ISRs
/// can take several calls.
///
/// Returns the metadata records, and whether the fencing is complete. If not, the caller must
/// commit the records and call again.
pub(super) fn fence(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
    eligibility: LeaderEligibility<'_>,
) -> (Vec<Record>, bool) {
    let eligibility = eligibility.with_inactive_broker(broker.id);
    let (mut records, is_last) =
        remove_from_isrs_keeping_eligibility(settings, image, broker.id, eligibility);
    if is_last && !broker.is_fenced {
        records.push(broker_change_record(broker, |change| {
            change.fenced = Some(true);
            change.in_controlled_shutdown = broker.in_controlled_shutdown.then_some(false);
        }));
    }
    (records, is_last)
}

/// Unfences a broker, and holds elections in its leaderless partitions. Where the broker is an
/// eligible leader replica (ELR), it may also replace a leader whose log is damaged.
pub(super) fn unfence(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
    sessions: &Sessions,
) -> (Vec<Record>, bool) {
    let mut records = Vec::new();
    if broker.is_fenced || broker.in_controlled_shutdown {
        records.push(broker_change_record(broker, |change| {
            change.fenced = Some(false);
            change.in_controlled_shutdown = broker.in_controlled_shutdown.then_some(false);
        }));
    }
    let eligibility = LeaderEligibility::new(image)
        .with_unfencing_broker(broker.id)
        .with_sessions(sessions);
    // This runs for each heartbeat of an unfenced broker, so scan the partitions only if some of
    // them may need this broker as leader.
    let is_last = image.topics().load(broker.id).awaited == 0
        || update_matching_partitions(
            settings,
            image,
            &mut records,
            eligibility,
            |partition| partition.awaits(broker.id),
            |_| (),
        );
    (records, is_last)
}

/// Starts or continues a controlled shutdown, which moves the broker's leaderships to other
/// replicas. Returns the metadata records of one step, and whether that step is the last.
pub(super) fn advance_controlled_shutdown(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
) -> (Vec<Record>, bool) {
    let mut records = Vec::new();
    if !broker.in_controlled_shutdown {
        records.push(broker_change_record(broker, |change| {
            change.in_controlled_shutdown = Some(true);
        }));
    }
    let eligibility = LeaderEligibility::new(image).with_stopping_broker(broker.id);
    let (moves, is_last) =
        remove_from_isrs_keeping_eligibility(settings, image, broker.id, eligibility);
    records.extend(moves);
    (records, is_last)
}

fn unregister(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
) -> (Vec<Record>, bool) {
    let eligibility = LeaderEligibility::new(image);
    let (mut records, is_last) = remove_from_isrs(settings, image, broker.id, eligibility, |_| {
        ReplicaIntegrity::Unclean
    });
    if is_last {
        let epoch = broker.epoch.get();
        records.push(Record::BrokerRemoval {
            broker: broker.id.get(),
            epoch,
        });
    }
    (records, is_last)
}

/// Builds a record that changes the broker's registration. `set` fills in the changed fields.
pub(super) fn broker_change_record(
    broker: &BrokerImage,
    set: impl FnOnce(&mut BrokerChange),
) -> Record {
    let mut change = BrokerChange {
        broker: broker.id.get(),
        epoch: broker.epoch.get(),
        fenced: None,
        in_controlled_shutdown: None,
        directories: None,
    };
    set(&mut change);
    Record::BrokerChange(change)
}

/// Whether a replica still has all its records after its broker has restarted or was unregistered.
/// This decides whether it may lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplicaIntegrity {
    /// The replica has lost no records, so it can stay eligible to lead.
    Clean,
    /// The replica may have lost acknowledged records, so it leaves both the ISR and the ELR.
    Unclean,
    /// The broker started from an older copy of its data, so an unclean recovery must not assume
    /// that its log is complete.
    Restored,
    /// The replica may have lost acknowledged records, as with `Unclean`. In addition, it is
    /// unknown which directory holds it, if any. If exactly one is missing, the variant names it.
    Lost(Option<DirectoryId>),
}

/// Removes a broker from its ISRs. The broker has lost no records, so its replicas can stay
/// eligible to lead. This runs for every heartbeat of a fenced or stopping broker, so the scan of
/// the partitions is skipped once the broker is in no ISR.
fn remove_from_isrs_keeping_eligibility(
    settings: &Settings,
    image: &MetadataImage,
    broker: BrokerId,
    eligibility: LeaderEligibility<'_>,
) -> (Vec<Record>, bool) {
    let mut records = Vec::new();
    let is_last = image.topics().load(broker).in_sync == 0
        || update_matching_partitions(
            settings,
            image,
            &mut records,
            eligibility,
            |partition| partition.isr.contains(&broker),
            |update| update.remove_from_isr(broker),
        );
    (records, is_last)
}

/// Removes a broker from its ISRs and leaderships. `integrity` says for each partition whether the
/// replica may have lost records. Returns the metadata records, and whether all partitions are
/// done. If not, the caller must commit the records and call again.
fn remove_from_isrs(
    settings: &Settings,
    image: &MetadataImage,
    broker: BrokerId,
    eligibility: LeaderEligibility<'_>,
    integrity: impl Fn(&PartitionImage) -> ReplicaIntegrity,
) -> (Vec<Record>, bool) {
    let mut records = Vec::new();
    let eligibility = eligibility.with_inactive_broker(broker);
    let is_concerned = |partition: &PartitionImage| {
        partition.has_replica(broker)
            && match integrity(partition) {
                ReplicaIntegrity::Clean => partition.isr.contains(&broker),
                ReplicaIntegrity::Unclean => {
                    partition.isr.contains(&broker) || partition.elr.contains(&broker)
                }
                ReplicaIntegrity::Restored | ReplicaIntegrity::Lost(_) => true,
            }
    };
    let leave = |update: &mut PartitionUpdate<'_>| match integrity(update.state_before_update()) {
        ReplicaIntegrity::Clean => update.remove_from_isr(broker),
        ReplicaIntegrity::Restored
            if update.unclean_election_needs_log_comparison()
                && !update.state_before_update().awaits_survivors() =>
        {
            update.remove_from_isr_and_all_elrs(broker);
        }
        ReplicaIntegrity::Unclean | ReplicaIntegrity::Restored => {
            update.remove_from_isr_and_elr(broker);
        }
        ReplicaIntegrity::Lost(missing) => {
            update.remove_from_isr_and_elr(broker);
            update.set_directory(broker, lost_directory(image, missing));
        }
    };
    let is_last = update_matching_partitions(
        settings,
        image,
        &mut records,
        eligibility,
        is_concerned,
        leave,
    );
    (records, is_last)
}

/// Applies `update` to each partition that `is_concerned` selects, and appends the resulting
/// records. Returns false if `records` reached `RECORDS_PER_STEP_MAX` before all partitions were
/// done. Partitions that do not change produce no record.
pub(super) fn update_matching_partitions(
    settings: &Settings,
    image: &MetadataImage,
    records: &mut Vec<Record>,
    eligibility: LeaderEligibility<'_>,
    is_concerned: impl Fn(&PartitionImage) -> bool,
    update: impl Fn(&mut PartitionUpdate<'_>),
) -> bool {
    for topic in image.topics().iter() {
        // Resolve the topic's config only if one of its partitions matches. Resolving a config
        // costs more than scanning many partitions.
        let config = OnceCell::new();
        for (index, partition) in topic.partitions().filter(|(_, each)| is_concerned(each)) {
            let (min_insync, is_unclean_allowed) = *config.get_or_init(|| {
                let min_insync = settings.min_insync_replicas(image, topic);
                (min_insync, settings.allows_unclean_election(image, topic))
            });
            let mut begun =
                PartitionUpdate::new(partition, eligibility, min_insync, is_unclean_allowed);
            update(&mut begun);
            let Some(facts) = begun.build_records(topic.id(), index) else {
                continue;
            };
            if records.len() >= RECORDS_PER_STEP_MAX {
                return false;
            }
            records.extend(facts);
        }
    }
    true
}
