//! Handles a leader's request to change ISRs. The checks run in the same order as in Kafka, and the
//! first failure is returned.
//!
//! - Each partition succeeds or fails independently.
//! - The partition epoch prevents lost updates. A request must carry the current epoch, so only one
//!   of two concurrent changes succeeds.
//! - A request that changes nothing produces no record, so a leader can safely retry after a lost
//!   response.
//! - When the controller asks a leader to hand over its leadership, the leader agrees by proposing
//!   an ISR without itself.
//! - When the controller refuses to add an ineligible replica to the ISR, it still raises the
//!   partition epoch, so that a delayed copy of the request fails too. After the refusal, the
//!   leader commits records without waiting for that replica, so it would be unsafe to accept the
//!   copy (invariant R4).

use std::collections::BTreeSet;

use ottla_metadata::record::{PartitionChange, Record};
use ottla_metadata::{
    BrokerId, MetadataImage, PartitionEpoch, PartitionImage, PartitionIndex, RecoveryState, TopicId,
};
use ottla_storage::ids::LeaderEpoch;

use crate::command::{
    AlterPartition, AlterPartitionError, AlterPartitionOne, AlteredPartition, AlteredPartitions,
    ChangeBrokerError,
};
use crate::decide::brokers::registration_if_epoch_current;
use crate::decide::partitions::PartitionUpdate;
use crate::decide::{Decision, RECORDS_PER_STEP_MAX, Settings};

/// Validates the ISRs that a leader proposes, and returns the records that set them.
pub(super) fn alter_isrs(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterPartition,
) -> Decision<Result<AlteredPartitions, ChangeBrokerError>> {
    if let Err(error) = registration_if_epoch_current(image, command.broker, command.epoch) {
        return Decision::last_step(Vec::new(), Err(error));
    }
    let mut alteration = AlterPartitionHandler {
        settings,
        image,
        sender: command.broker,
        records: Vec::new(),
        seen: BTreeSet::new(),
    };
    let by_topic = command.topics.iter().map(|(topic, wanted)| {
        let altered = wanted.iter().map(|one| {
            let result = alteration.alter_partition(*topic, one);
            (one.partition, result)
        });
        (*topic, altered.collect())
    });
    let outcome = by_topic.collect();
    Decision::last_step(alteration.records, Ok(outcome))
}

/// The working state for one `AlterPartition` request.
struct AlterPartitionHandler<'a> {
    settings: &'a Settings,
    image: &'a MetadataImage,
    sender: BrokerId,
    records: Vec<Record>,
    seen: BTreeSet<(TopicId, i32)>,
}

impl AlterPartitionHandler<'_> {
    fn alter_partition(
        &mut self,
        id: TopicId,
        wanted: &AlterPartitionOne,
    ) -> Result<AlteredPartition, AlterPartitionError> {
        // Refuse a repeated partition. Both changes would be based on the same metadata, and would
        // get the same partition epoch.
        if !self.seen.insert((id, wanted.partition)) {
            return Err(AlterPartitionError::Duplicate);
        }
        let topic = self.image.topics().by_id(id);
        let topic = topic.ok_or(AlterPartitionError::UnknownTopic)?;
        let index = PartitionIndex::from_wire(wanted.partition);
        let found = index.and_then(|index| Some((index, topic.partition(index)?)));
        let (index, partition) = found.ok_or(AlterPartitionError::UnknownPartition)?;
        self.check_leader_and_epochs(partition, wanted)?;
        let is_proposed = |id: BrokerId| wanted.isr.iter().any(|(it, _)| *it == id.get());
        let is_granted = partition.is_handing_over && !is_proposed(self.sender);
        let mut update =
            PartitionUpdate::with_topic_settings(self.settings, self.image, topic, partition);
        if is_granted {
            update.grant_handover();
        } else {
            update.set_isr(&validate_proposed_isr(partition, self.sender, wanted)?);
        }
        update.set_recovery_state(validate_proposed_recovery_state(partition, wanted)?);
        if self.records.len() >= RECORDS_PER_STEP_MAX {
            return Err(AlterPartitionError::NotAttempted);
        }
        if !is_granted && let Err(refusal) = self.check_members_are_eligible(id, partition, wanted)
        {
            let next = partition.change(id, index);
            self.records.extend(next.map(Record::PartitionChange));
            return Err(refusal);
        }
        let Some(facts) = update.build_records(id, index) else {
            return Ok(response_for_current_state(partition));
        };
        let altered = response_after_change(partition, &facts.change);
        self.records.extend(facts);
        if altered.leader == Some(self.sender) {
            Ok(altered)
        } else {
            Err(AlterPartitionError::NewLeaderElected)
        }
    }

    fn check_leader_and_epochs(
        &self,
        partition: &PartitionImage,
        wanted: &AlterPartitionOne,
    ) -> Result<(), AlterPartitionError> {
        let leader_epoch = partition.leader_epoch;
        let partition_epoch = partition.partition_epoch;
        let is_ahead = wanted.leader_epoch > leader_epoch.get()
            || wanted.partition_epoch > partition_epoch.get();
        if is_ahead {
            return Err(AlterPartitionError::NotController);
        }
        if wanted.leader_epoch != leader_epoch.get() {
            return Err(AlterPartitionError::FencedLeaderEpoch {
                current: leader_epoch,
            });
        }
        if partition.leader != Some(self.sender) {
            return Err(AlterPartitionError::NotLeader);
        }
        if wanted.partition_epoch < partition_epoch.get() {
            return Err(AlterPartitionError::InvalidUpdateVersion {
                current: partition_epoch,
            });
        }
        Ok(())
    }

    /// Checks that every proposed member may be in the ISR. In particular, a member's broker epoch
    /// in the request must be current or -1 (KIP-903). A joining replica's directory must be
    /// online, because the replica could not be elected otherwise.
    fn check_members_are_eligible(
        &self,
        topic: TopicId,
        partition: &PartitionImage,
        wanted: &AlterPartitionOne,
    ) -> Result<(), AlterPartitionError> {
        let members = wanted.isr.iter();
        let members = members.filter_map(|(id, epoch)| Some((BrokerId::from_wire(*id)?, *epoch)));
        for (broker, epoch) in members {
            let registration = self.image.brokers().find(broker);
            let is_eligible = registration.is_some_and(|found| {
                let directory = partition.directory_of(broker);
                let is_online = directory.is_some_and(|directory| found.is_online(directory))
                    || partition.isr.contains(&broker);
                let is_seen = epoch == -1 || epoch == found.epoch.get();
                // A leader that is handing over its leadership stays eligible even during its
                // shutdown. It can then still shrink the ISR to drop a slow follower that delays
                // the handover.
                let is_handing_over = broker == self.sender && partition.is_handing_over;
                (found.is_active() || is_handing_over) && is_seen && is_online
            });
            if !is_eligible || self.image.is_kept_out(topic, partition, broker) {
                return Err(AlterPartitionError::IneligibleReplica { broker });
            }
        }
        Ok(())
    }
}

/// Returns the proposed ISR, provided that it consists of distinct replicas and includes the
/// leader.
fn validate_proposed_isr(
    partition: &PartitionImage,
    leader: BrokerId,
    wanted: &AlterPartitionOne,
) -> Result<Vec<BrokerId>, AlterPartitionError> {
    let mut isr = Vec::new();
    for (id, _) in &wanted.isr {
        let member = BrokerId::from_wire(*id).filter(|member| partition.has_replica(*member));
        // The linear search is cheap even for a huge request, because `isr` never grows beyond the
        // number of replicas.
        let member = member.filter(|member| !isr.contains(member));
        isr.push(member.ok_or(AlterPartitionError::NotReplicas)?);
    }
    if isr.contains(&leader) {
        Ok(isr)
    } else {
        Err(AlterPartitionError::WithoutLeader)
    }
}

fn validate_proposed_recovery_state(
    partition: &PartitionImage,
    wanted: &AlterPartitionOne,
) -> Result<RecoveryState, AlterPartitionError> {
    match wanted.recovery_state {
        0 => Ok(RecoveryState::Recovered),
        1 if wanted.isr.len() <= 1 && partition.recovery_state == RecoveryState::Recovering => {
            Ok(RecoveryState::Recovering)
        }
        _ => Err(AlterPartitionError::RecoveryState),
    }
}

fn response_for_current_state(partition: &PartitionImage) -> AlteredPartition {
    AlteredPartition {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        recovery_state: partition.recovery_state,
        partition_epoch: partition.partition_epoch,
    }
}

fn response_after_change(partition: &PartitionImage, change: &PartitionChange) -> AlteredPartition {
    let old = response_for_current_state(partition);
    let brokers = |ids: &Vec<i32>| {
        ids.iter()
            .copied()
            .filter_map(BrokerId::from_wire)
            .collect()
    };
    let recovery_state = |is_recovering| {
        if is_recovering {
            RecoveryState::Recovering
        } else {
            RecoveryState::Recovered
        }
    };
    AlteredPartition {
        leader: change.leader.map_or(old.leader, BrokerId::from_wire),
        leader_epoch: LeaderEpoch::from_wire(change.leader_epoch).unwrap_or(old.leader_epoch),
        isr: change.isr.as_ref().map_or(old.isr, brokers),
        recovery_state: change.recovering.map_or(old.recovery_state, recovery_state),
        partition_epoch: PartitionEpoch::from_wire(change.partition_epoch)
            .unwrap_or(old.partition_epoch),
    }
}
