//! Names the brokers that an election waits for, and adds the waits that only the sessions know.
//! Pure: it uses no I/O and no clock.

use ottla_metadata::ranking::Candidate;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};
use ottla_telemetry::problems::WaitReason;

use super::{Election, UncleanRecoveryPolicy, candidates, is_unfinished_in};
use crate::decide::missing_disks::replicas_without_disks;
use crate::sessions::last_leaders::eligible_last_leader;
use crate::{PartitionKey, Sessions};

/// The replicas of a partition that have not described their logs.
pub(super) struct Silent<'a> {
    image: &'a MetadataImage,
    partition: &'a PartitionImage,
    policy: UncleanRecoveryPolicy,
    replicas: Vec<BrokerId>,
}

impl<'a> Silent<'a> {
    pub(super) fn new(
        image: &'a MetadataImage,
        partition: &'a PartitionImage,
        policy: UncleanRecoveryPolicy,
        logs: &[(BrokerId, Candidate<'_>)],
    ) -> Self {
        let mut replicas = partition.replicas.clone();
        replicas.retain(|id| logs.iter().all(|(broker, _)| broker != id));
        Self {
            image,
            partition,
            policy,
            replicas,
        }
    }

    /// The reports allow an election, but a better log may still appear.
    pub(super) fn wait_for_latecomers(&self) -> Election {
        self.wait_for(WaitReason::LogReports, |id| self.can_report(id))
            .unwrap_or_else(|| Election::Wait(WaitReason::Grace, self.replicas.clone()))
    }

    /// The reports do not allow an election. Names the fewest brokers that can change that.
    pub(super) fn wait_for_missing_logs(&self) -> Election {
        let Self {
            image, partition, ..
        } = *self;
        let is_member = |id| partition.is_member(id);
        let is_eligible = |id| partition.elr.contains(&id);
        let is_synced =
            |id| is_member(id) && self.policy.has_synced(image, id) && !partition.is_damaged(id);
        let lacks_disk = |id| replicas_without_disks(image, partition).any(|it| it == id);
        let members = self.those(is_member);
        let wait = if self.policy.is_unclean_allowed {
            self.wait_for(WaitReason::LogReports, |id| self.can_report(id))
                .or_else(|| {
                    self.wait_for(WaitReason::AnyReplica, |id| {
                        !is_unfinished_in(partition, id)
                    })
                })
        } else if members.iter().all(|id| lacks_disk(*id)) {
            self.wait_for(WaitReason::MissingDisk, is_member)
        } else if members.iter().any(|id| is_synced(*id) && !is_eligible(*id)) {
            self.wait_for(WaitReason::SyncedMember, |id| {
                is_synced(id) || is_eligible(id)
            })
        } else {
            self.wait_for(WaitReason::EligibleReplica, is_eligible)
                .or_else(|| {
                    self.wait_for(WaitReason::AllMembers, |id| {
                        is_member(id) || self.can_report(id)
                    })
                })
        };
        wait.unwrap_or_else(|| Election::Wait(WaitReason::AllReplicas, self.replicas.clone()))
    }

    /// The reports allow an election, but its winner would be an unfinished copy.
    pub(super) fn wait_beside_unfinished_copy(&self) -> Election {
        let is_needed = |id| self.partition.is_member(id) || self.can_report(id);
        self.wait_for(WaitReason::UnfinishedCopy, is_needed)
            .unwrap_or_else(|| {
                // All have reported, so the partition's only replica has lost its disk.
                let mut settled = self.partition.replicas.clone();
                settled.retain(|id| self.partition.is_settled(*id));
                Election::Wait(WaitReason::MissingDisk, settled)
            })
    }

    fn can_report(&self, id: BrokerId) -> bool {
        candidates(self.image, self.partition, self.policy).any(|it| it == id)
    }

    fn those(&self, is_meant: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|id| is_meant(*id)).collect()
    }

    /// `None` if no silent replica is awaited.
    fn wait_for(
        &self,
        reason: WaitReason,
        is_awaited: impl Fn(BrokerId) -> bool,
    ) -> Option<Election> {
        let brokers = self.those(is_awaited);
        (!brokers.is_empty()).then_some(Election::Wait(reason, brokers))
    }
}

impl Election {
    /// Adds the waits for the last leader, and for a starting broker beside an unfinished copy. An
    /// operator's election waits for neither.
    pub(crate) fn heeding_sessions(
        self,
        image: &MetadataImage,
        key: PartitionKey,
        partition: &PartitionImage,
        sessions: &Sessions,
    ) -> Self {
        let holds_back = |last: &BrokerId| match &self {
            Self::Needless => false,
            Self::Elect(id) => sessions.awaits_last_leader(image, key, *last, &[*id]),
            Self::Wait(WaitReason::Due, eligible) => {
                sessions.awaits_last_leader(image, key, *last, eligible)
            }
            Self::Wait(..) => sessions.expects_last_leader(image, key, *last),
        };
        let last_leader =
            eligible_last_leader(&partition.isr, &partition.elr, &partition.last_known_elr);
        if let Some(last) = last_leader.filter(holds_back) {
            return Self::Wait(WaitReason::LastLeader, vec![last]);
        }
        if matches!(self, Self::Elect(id) if is_unfinished_in(partition, id)) {
            let starting = starting_replicas(image, partition, sessions);
            if !starting.is_empty() {
                return Self::Wait(WaitReason::LogReports, starting);
            }
        }
        self
    }
}

/// The replicas whose brokers run and have their directories, but are still fenced. Such a replica
/// may have all records without being in the last known ELR, because it leaves that list when it
/// returns after a hang and a restart.
fn starting_replicas(
    image: &MetadataImage,
    partition: &PartitionImage,
    sessions: &Sessions,
) -> Vec<BrokerId> {
    let mut replicas = partition.replicas.clone();
    replicas.retain(|id| {
        let found = image.brokers().find(*id).zip(partition.directory_of(*id));
        sessions.is_running(*id)
            && found
                .is_some_and(|(broker, directory)| broker.is_fenced && broker.is_online(directory))
    });
    replicas
}
