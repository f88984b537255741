//! Handles broker heartbeats. The broker's current state and the heartbeat's flags determine the
//! broker's next state.
//!
//! - A heartbeat with an outdated broker epoch is refused and has no effect.
//! - Newly failed directories are removed first, in a separate commit. The heartbeat is then
//!   evaluated again on the updated metadata.
//! - A controlled shutdown normally completes once the broker leads no partition, and the active
//!   brokers have seen the leader changes.

use ottla_metadata::ids::{DIRECTORY_LOST, Location};
use ottla_metadata::image::BrokerImage;
use ottla_metadata::record::Record;
use ottla_metadata::{ImageVersion, MetadataImage, PartitionImage};
use ottla_storage::ids::DirectoryId;

use crate::Sessions;
use crate::command::{ChangeBrokerError, Heartbeat, HeartbeatAnswer};
use crate::decide::brokers::{
    advance_controlled_shutdown, broker_change_record, fence, registration_if_epoch_current,
    unfence, update_matching_partitions,
};
use crate::decide::partitions::LeaderEligibility;
use crate::decide::{Decision, Settings};

/// Decides the next state of the broker that sent the heartbeat.
pub(super) fn handle_heartbeat(
    settings: &Settings,
    image: &MetadataImage,
    command: &Heartbeat,
    sessions: &Sessions,
) -> Decision<Result<HeartbeatAnswer, ChangeBrokerError>> {
    let broker = match registration_if_epoch_current(image, command.broker, command.epoch) {
        Ok(broker) => broker,
        Err(error) => return Decision::last_step(Vec::new(), Err(error)),
    };
    let failed = &command.offline_directories;
    if broker.directories.iter().any(|dir| failed.contains(dir)) {
        let records = remove_failed_directories(settings, image, broker, failed);
        let answer = heartbeat_answer(broker, command.applied, current_state(broker));
        return Decision::step(records, Ok(answer), false);
    }
    let next = next_state(image, broker, command, sessions);
    let (records, is_last) = match next {
        LifecycleState::Fenced | LifecycleState::ShutDown => {
            let eligibility = LeaderEligibility::new(image).awaiting_last_leader(sessions);
            fence(settings, image, broker, eligibility)
        }
        // Call `unfence` even for an unfenced broker. It holds the elections that have waited for a
        // last leader, and those that a previous controller left undone when it failed.
        LifecycleState::Unfenced => unfence(settings, image, broker, sessions),
        LifecycleState::ControlledShutdown => advance_controlled_shutdown(settings, image, broker),
    };
    let leaves = next != LifecycleState::Unfenced;
    let answer = heartbeat_answer(broker, command.applied, next);
    Decision::step(records, Ok(answer), is_last).awaiting(leaves.then_some(broker.id))
}

/// A broker's current or next state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LifecycleState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutDown,
}

const fn current_state(broker: &BrokerImage) -> LifecycleState {
    if broker.is_fenced {
        LifecycleState::Fenced
    } else if broker.in_controlled_shutdown {
        LifecycleState::ControlledShutdown
    } else {
        LifecycleState::Unfenced
    }
}

fn next_state(
    image: &MetadataImage,
    broker: &BrokerImage,
    wants: &Heartbeat,
    sessions: &Sessions,
) -> LifecycleState {
    let leads = || image.leads_any(broker.id);
    match current_state(broker) {
        LifecycleState::Fenced if wants.wants_shut_down => LifecycleState::ShutDown,
        LifecycleState::Fenced
            if !wants.wants_fence && has_applied_own_registration(broker, wants.applied) =>
        {
            LifecycleState::Unfenced
        }
        LifecycleState::Fenced => LifecycleState::Fenced,
        LifecycleState::Unfenced if wants.wants_shut_down && wants.wants_fence => {
            LifecycleState::ShutDown
        }
        LifecycleState::Unfenced if wants.wants_fence => LifecycleState::Fenced,
        LifecycleState::Unfenced if wants.wants_shut_down && leads() => {
            LifecycleState::ControlledShutdown
        }
        LifecycleState::Unfenced if wants.wants_shut_down => LifecycleState::ShutDown,
        LifecycleState::Unfenced => LifecycleState::Unfenced,
        // A broker that asks to be fenced is unable to serve requests, so it could never hand over
        // its leaderships. Let it shut down now.
        LifecycleState::ControlledShutdown if wants.wants_fence && leads() => {
            LifecycleState::ShutDown
        }
        LifecycleState::ControlledShutdown if leads() => LifecycleState::ControlledShutdown,
        LifecycleState::ControlledShutdown if sessions.is_departure_known(image, broker) => {
            LifecycleState::ShutDown
        }
        LifecycleState::ControlledShutdown | LifecycleState::ShutDown => {
            LifecycleState::ControlledShutdown
        }
    }
}

fn heartbeat_answer(
    broker: &BrokerImage,
    applied: ImageVersion,
    next: LifecycleState,
) -> HeartbeatAnswer {
    HeartbeatAnswer {
        is_caught_up: has_applied_own_registration(broker, applied),
        is_fenced: matches!(next, LifecycleState::Fenced | LifecycleState::ShutDown),
        should_shut_down: next == LifecycleState::ShutDown,
    }
}

fn has_applied_own_registration(broker: &BrokerImage, applied: ImageVersion) -> bool {
    applied >= broker.registered_at
}

/// Removes the replicas in the `failed` directories from their ISRs, and then removes the
/// directories from the broker's registration. If there are many replicas, the work takes several
/// calls.
///
/// A replica whose directory is not known yet might be in a failed directory. It also leaves its
/// ISR, and is marked as lost.
fn remove_failed_directories(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
    failed: &[DirectoryId],
) -> Vec<Record> {
    let id = broker.id;
    let is_unplaced = |partition: &PartitionImage| {
        partition.directory_of(id).map(Location::of) == Some(Location::Unassigned)
    };
    let is_concerned = |partition: &PartitionImage| {
        let directory = partition.directory_of(id);
        let is_failed = directory.is_some_and(|directory| failed.contains(&directory));
        is_unplaced(partition) || (is_failed && partition.isr.contains(&id))
    };
    let mut records = Vec::new();
    let is_last = update_matching_partitions(
        settings,
        image,
        &mut records,
        LeaderEligibility::new(image).with_inactive_broker(id),
        is_concerned,
        |update| {
            update.remove_from_isr(id);
            if is_unplaced(update.state_before_update()) {
                update.set_directory(id, DIRECTORY_LOST.into());
            }
        },
    );
    if is_last {
        let left = broker
            .directories
            .iter()
            .filter(|dir| !failed.contains(dir));
        let left = left.map(|dir| dir.uuid().into_bytes()).collect();
        records.push(broker_change_record(broker, |change| {
            change.directories = Some(left);
        }));
    }
    records
}
