//! Records which directories hold a broker's replicas, as reported by that broker.
//!
//! - Each partition succeeds or fails independently. A broker can safely repeat a report.
//! - A replica that is reported in an offline directory loses its ISR membership and its leadership
//!   in the same record. A damaged replica is the exception: it keeps both if no intact replica can
//!   lead.
//! - A broker reports a replica as lost while its disk hangs. If it was the last member of the ISR,
//!   the partition waits for it.
//! - An out-of-sync replica whose previous directory is offline counts as a new copy, and does not
//!   inherit the old copy's eligibility to lead. If the previous directory is still online, the log
//!   has merely moved and has all its records.
//! - The report of a new copy is refused while the partition waits for the previous directory: see
//!   [`missing_disks`](super::missing_disks).

use std::collections::BTreeSet;

use ottla_metadata::ids::Location;
use ottla_metadata::image::BrokerImage;
use ottla_metadata::record::Record;
use ottla_metadata::{MetadataImage, PartitionImage, PartitionIndex, TopicId};
use ottla_storage::ids::DirectoryId;

use crate::Sessions;
use crate::command::{AssignReplicaError, AssignReplicas, AssignedReplicas, ChangeBrokerError};
use crate::decide::brokers::registration_if_epoch_current;
use crate::decide::missing_disks::{is_directory_awaited, is_directory_missing, lost_directory};
use crate::decide::partitions::{LeaderEligibility, PartitionUpdate};
use crate::decide::{Decision, RECORDS_PER_STEP_MAX, Settings};

/// Records the directory that the broker reports for each replica.
pub(super) fn assign_replicas_to_dirs(
    settings: &Settings,
    image: &MetadataImage,
    command: &AssignReplicas,
    sessions: &Sessions,
) -> Decision<Result<AssignedReplicas, ChangeBrokerError>> {
    let broker = match registration_if_epoch_current(image, command.broker, command.epoch) {
        Ok(broker) => broker,
        Err(error) => return Decision::last_step(Vec::new(), Err(error)),
    };
    let mut assignment = DirectoryAssigner {
        settings,
        image,
        sessions,
        broker,
        records: Vec::new(),
        seen: BTreeSet::new(),
        has_stepped_aside: false,
    };
    let mut outcome = AssignedReplicas::new();
    for (directory, topics) in &command.directories {
        let topics = topics.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter().map(|partition| {
                let result = assignment.assign_partition(*directory, *topic, *partition);
                (*partition, result)
            });
            (*topic, partitions.collect())
        });
        outcome.push((*directory, topics.collect()));
    }
    let awaited = assignment.has_stepped_aside.then_some(broker.id);
    Decision::last_step(assignment.records, Ok(outcome)).awaiting(awaited)
}

/// The working state for one `AssignReplicas` request.
struct DirectoryAssigner<'a> {
    settings: &'a Settings,
    image: &'a MetadataImage,
    sessions: &'a Sessions,
    broker: &'a BrokerImage,
    records: Vec<Record>,
    seen: BTreeSet<(TopicId, i32)>,
    /// Whether an in-sync replica has been reported as lost.
    has_stepped_aside: bool,
}

impl DirectoryAssigner<'_> {
    fn assign_partition(
        &mut self,
        directory: DirectoryId,
        id: TopicId,
        partition: i32,
    ) -> Result<(), AssignReplicaError> {
        // Refuse a repeated partition. Both changes would be based on the same metadata, and would
        // get the same partition epoch.
        if !self.seen.insert((id, partition)) {
            return Err(AssignReplicaError::Duplicate);
        }
        if Location::of(directory) != Location::Directory && !is_lost_or_damaged(directory) {
            return Err(AssignReplicaError::NotADirectory);
        }
        let topic = self.image.topics().by_id(id);
        let topic = topic.ok_or(AssignReplicaError::UnknownTopic)?;
        let index = PartitionIndex::from_wire(partition);
        let found = index.and_then(|index| Some((index, topic.partition(index)?)));
        let (index, partition) = found.ok_or(AssignReplicaError::UnknownPartition)?;
        let known = partition.directory_of(self.broker.id);
        let known = known.ok_or(AssignReplicaError::NotReplica)?;
        let is_elsewhere = partition.home_of(self.broker.id) != Some(directory);
        if is_elsewhere && is_directory_awaited(self.image, partition, self.broker.id) {
            return Err(AssignReplicaError::DirectoryAwaited);
        }
        if self.records.len() >= RECORDS_PER_STEP_MAX {
            return Err(AssignReplicaError::NotAttempted);
        }
        let eligibility = LeaderEligibility::new(self.image);
        let steps_aside =
            Location::of(directory) == Location::Lost && partition.isr.contains(&self.broker.id);
        self.has_stepped_aside |= steps_aside;
        let eligibility = if steps_aside {
            eligibility.awaiting_last_leader(self.sessions)
        } else {
            eligibility.with_sessions(self.sessions)
        };
        let mut update = PartitionUpdate::new(
            partition,
            eligibility,
            self.settings.min_insync_replicas(self.image, topic),
            self.settings.allows_unclean_election(self.image, topic),
        );
        self.on_directory_reported(&mut update, partition, known, directory);
        let facts = update.build_records(topic.id(), index);
        self.records.extend(facts.into_iter().flatten());
        Ok(())
    }

    /// Moves the replica from the directory `known` to `directory`, and updates the ISR and the
    /// ELRs to match.
    fn on_directory_reported(
        &self,
        update: &mut PartitionUpdate<'_>,
        partition: &PartitionImage,
        known: DirectoryId,
        directory: DirectoryId,
    ) {
        let id = self.broker.id;
        let home = partition.home_of(id);
        let to = Location::of(directory);
        let was_elsewhere =
            home != Some(directory) && is_directory_missing(self.image, partition, id);
        // Remove an out-of-sync replica from the ELRs if it was in an offline directory and is now
        // reported elsewhere. It then has a new log, which may lack records. Do not do this if it
        // is reported as lost, because its old directory may yet come back.
        if was_elsewhere && to != Location::Lost && !partition.isr.contains(&id) {
            update.remove_from_isr_and_all_elrs(id);
        }
        if is_lost_or_damaged(known) && home.is_none() && !is_lost_or_damaged(directory) {
            update.mark_log_as_possibly_replaced(id);
        }
        let stored = match to {
            Location::Lost => lost_directory(self.image, home),
            _ => directory.into(),
        };
        update.set_directory(id, stored);
        if !self.broker.is_online(directory) && to != Location::Damaged {
            update.remove_from_isr(id);
        }
    }
}

/// Whether the id is one of the reserved values with which a broker reports a lost or damaged
/// replica.
fn is_lost_or_damaged(directory: DirectoryId) -> bool {
    matches!(Location::of(directory), Location::Lost | Location::Damaged)
}
