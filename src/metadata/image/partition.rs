//! The metadata of one partition: its replicas, leader, ISR and ELR. A `PartitionChange` must raise
//! the partition epoch (invariant M2), and must keep the leader and the replica lists consistent
//! (invariant M3).

use ottla_storage::ids::{DirectoryId, LeaderEpoch};

use crate::ids::{DIRECTORY_UNASSIGNED, Location};
use crate::image::digest::Digest;
use crate::image::{RecordError, ReplicaDirectory};
use crate::record::{PartitionChange, PartitionState};
use crate::{BrokerId, PartitionEpoch, PartitionIndex, TopicId};

/// Whether a partition has fewer in-sync replicas than its replication factor. As in Kafka, the
/// replicas that a reassignment is adding do not count towards the replication factor.
pub const fn is_under_replicated(in_sync: usize, replicas: usize, adding: usize) -> bool {
    in_sync < replicas.saturating_sub(adding)
}

/// Whether a leader is still recovering from an unclean election. This is Kafka's
/// `LeaderRecoveryState` (KIP-704).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecoveryState {
    /// The leader was elected cleanly, or has reported that it has recovered from an unclean
    /// election.
    Recovered,
    /// The leader was elected uncleanly and has not yet reported that it has recovered. Also set
    /// while a partition waits for its first leader after a recovery of the quorum.
    Recovering,
}

/// The complete metadata of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionImage {
    /// The replicas in order of preference. The first one is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The directory of each replica as its broker has reported it, in the order of `replicas`.
    pub directories: Vec<DirectoryId>,
    /// The lost replicas whose directories are known. Always empty below feature level 29.
    pub lost_in: Vec<(BrokerId, DirectoryId)>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas, which are outside the ISR but have every committed record
    /// (KIP-966).
    pub elr: Vec<BrokerId>,
    /// Former ISR or ELR members that may have lost records, for example in an unclean shutdown.
    /// The last leader is added when the ISR becomes empty. If the ELR is empty too, the controller
    /// looks among these replicas for the most complete log.
    ///
    /// Below feature level 7, the controller stores only one replica here. A quorum recovery stores
    /// the surviving replicas here.
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment removes once the added ones are in sync.
    pub removing_replicas: Vec<BrokerId>,
    /// The leader, if the partition has one.
    pub leader: Option<BrokerId>,
    /// The leader epoch. It also increases when the partition loses its leader.
    pub leader_epoch: LeaderEpoch,
    /// Increases by one with each `PartitionChange` (invariant M2), so that the controller can
    /// refuse requests based on an outdated state.
    pub partition_epoch: PartitionEpoch,
    /// Whether the leader is still recovering from an unclean election.
    pub recovery_state: RecoveryState,
    /// The leader epoch of the last unclean election that an operator or the topic's setting
    /// allowed. A follower may truncate committed records only if its log ends in an earlier epoch.
    /// Always `None` below feature level 7.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last *outsider election*, whose winner was in neither the ISR nor
    /// the ELR. A log that ends in an earlier epoch may have acknowledged records that all later
    /// leaders lack. Always `None` below feature level 29.
    pub outsider_epoch: Option<LeaderEpoch>,
    /// Whether the controller has asked the leader to hand over its leadership. The election is
    /// delayed, so that the followers can first fetch every record that the leader has
    /// acknowledged.
    pub is_handing_over: bool,
}

impl PartitionImage {
    /// The directory of a replica as its broker has reported it. That is `DIRECTORY_LOST` while the
    /// broker cannot use the replica.
    pub fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let at = self
            .replicas
            .iter()
            .position(|replica| *replica == broker)?;
        self.directories.get(at).copied()
    }

    /// The data directory that holds a replica's log, if the metadata name it. From feature level
    /// 29 on, they also do while the replica is lost.
    pub fn home_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let stored = self.stored_directory_of(broker)?;
        let home = stored.lost_in.unwrap_or(stored.reported);
        (Location::of(home) == Location::Directory).then_some(home)
    }

    /// All that the metadata say about the place of a replica.
    pub fn stored_directory_of(&self, broker: BrokerId) -> Option<ReplicaDirectory> {
        let lost = self.lost_in.iter().find(|(id, _)| *id == broker);
        Some(ReplicaDirectory {
            reported: self.directory_of(broker)?,
            lost_in: lost.map(|(_, home)| *home),
        })
    }

    /// What [`Self::stored_directory_of`] returns for each of `replicas`. A new one is unassigned.
    fn stored_directories(&self, replicas: &[BrokerId]) -> Vec<ReplicaDirectory> {
        let stored = replicas.iter().map(|id| self.stored_directory_of(*id));
        stored
            .map(|it| it.unwrap_or_else(|| DIRECTORY_UNASSIGNED.into()))
            .collect()
    }

    /// `all` is in the order of the replicas.
    fn set_directories(&mut self, all: &[ReplicaDirectory]) {
        self.directories = all.iter().map(|it| it.reported).collect();
        let places = self.replicas.iter().zip(all);
        self.lost_in = places
            .filter_map(|(id, it)| Some((*id, it.lost_in?)))
            .collect();
    }

    /// Whether a broker has reported its replica as damaged.
    pub fn is_damaged(&self, broker: BrokerId) -> bool {
        self.directory_of(broker).map(Location::of) == Some(Location::Damaged)
    }

    /// Whether a reassignment is going on.
    pub const fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The number of replicas, excluding those that a reassignment is still adding.
    ///
    /// `min.insync.replicas` is capped at this number. Counting the new replicas would raise the
    /// cap, so writes could fail until those replicas had caught up.
    pub const fn settled_count(&self) -> usize {
        self.replicas
            .len()
            .saturating_sub(self.adding_replicas.len())
    }

    /// Whether the ISR is smaller than the replication factor. Replicas that a reassignment is
    /// adding do not raise that factor.
    pub const fn is_under_replicated(&self) -> bool {
        let adding = self.adding_replicas.len();
        is_under_replicated(self.isr.len(), self.replicas.len(), adding)
    }

    /// Whether the broker has a replica that is not still being added by a reassignment.
    pub fn is_settled(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker) && !self.adding_replicas.contains(&broker)
    }

    /// Whether the broker is one of the partition's replicas.
    pub fn has_replica(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
    }

    /// Whether the replica was last known to hold all acknowledged records. Such a replica is
    /// called a *member*.
    pub fn is_member(&self, broker: BrokerId) -> bool {
        let lists = [&self.isr, &self.elr, &self.last_known_elr];
        lists.iter().any(|list| list.contains(&broker))
    }

    /// Whether the partition needs a new leader, and `broker` is a candidate.
    ///
    /// - If there is no leader, every replica is a candidate.
    /// - If the leader's log is damaged, the ELR members are the candidates.
    pub fn awaits(&self, broker: BrokerId) -> bool {
        match self.leader {
            None => self.has_replica(broker),
            Some(leader) => self.elr.contains(&broker) && self.is_damaged(leader),
        }
    }

    pub(super) fn from_record(state: &PartitionState) -> Result<Self, RecordError> {
        let mut partition = Self {
            replicas: parse_broker_ids(&state.replicas)?,
            directories: Vec::new(),
            lost_in: Vec::new(),
            isr: parse_broker_ids(&state.isr)?,
            elr: parse_broker_ids(&state.elr)?,
            last_known_elr: parse_broker_ids(&state.last_known_elr)?,
            adding_replicas: parse_broker_ids(&state.adding)?,
            removing_replicas: parse_broker_ids(&state.removing)?,
            leader: parse_leader(state.leader)?,
            leader_epoch: LeaderEpoch::from_wire(state.leader_epoch)
                .ok_or(RecordError::Field("leader epoch"))?,
            partition_epoch: PartitionEpoch::from_wire(state.partition_epoch)
                .ok_or(RecordError::Field("partition epoch"))?,
            recovery_state: recovery_state_from_flag(state.recovering),
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: false,
        };
        partition.set_directories(&ReplicaDirectory::decode(
            &state.directories,
            state.replicas.len(),
        )?);
        partition.check_invariants()?;
        Ok(partition)
    }

    pub(super) fn with_change(&self, change: &PartitionChange) -> Result<Self, RecordError> {
        let mut next = self.clone();
        if let Some(replicas) = &change.replicas {
            next.replicas = parse_broker_ids(replicas)?;
            // A replica keeps its directory when the change doesn't name directories.
            next.set_directories(&self.stored_directories(&next.replicas));
        }
        if let Some(named) = &change.directories {
            next.set_directories(&ReplicaDirectory::decode(named, next.replicas.len())?);
        }
        replace_broker_ids_if_given(&mut next.isr, change.isr.as_ref())?;
        replace_broker_ids_if_given(&mut next.elr, change.elr.as_ref())?;
        replace_broker_ids_if_given(&mut next.last_known_elr, change.last_known_elr.as_ref())?;
        replace_broker_ids_if_given(&mut next.adding_replicas, change.adding.as_ref())?;
        replace_broker_ids_if_given(&mut next.removing_replicas, change.removing.as_ref())?;
        if let Some(named) = change.leader {
            next.leader = parse_leader(named)?;
            next.is_handing_over = false;
        }
        if let Some(recovering) = change.recovering {
            next.recovery_state = recovery_state_from_flag(recovering);
        }
        next.leader_epoch = LeaderEpoch::from_wire(change.leader_epoch)
            .filter(|epoch| *epoch >= self.leader_epoch)
            .ok_or(RecordError::Field("leader epoch"))?;
        let is_new_epoch = next.leader_epoch > self.leader_epoch;
        if next.leader != self.leader && !is_new_epoch {
            return Err(RecordError::Field("leader epoch"));
        }
        // Invariant M2: every change raises the partition epoch by exactly one.
        next.partition_epoch = PartitionEpoch::from_wire(change.partition_epoch)
            .filter(|epoch| self.partition_epoch.next() == Some(*epoch))
            .ok_or(RecordError::Field("partition epoch"))?;
        next.check_invariants()?;
        Ok(next)
    }

    /// Returns a copy that records an unclean election in `leader_epoch`. Fails if `leader_epoch`
    /// is above the current leader epoch, or is not above the epoch of the previous unclean
    /// election.
    pub(super) fn with_unclean_election_epoch(
        &self,
        leader_epoch: i32,
    ) -> Result<Self, RecordError> {
        let epoch = self
            .election_epoch_after(self.unclean_epoch, leader_epoch)
            .ok_or(RecordError::Field("epoch of an unclean election"))?;
        Ok(Self {
            unclean_epoch: Some(epoch),
            ..self.clone()
        })
    }

    /// Like `with_unclean_election_epoch`, for an outsider election.
    pub(super) fn with_outsider_election_epoch(
        &self,
        leader_epoch: i32,
    ) -> Result<Self, RecordError> {
        let epoch = self
            .election_epoch_after(self.outsider_epoch, leader_epoch)
            .ok_or(RecordError::Field("epoch of an outsider election"))?;
        Ok(Self {
            outsider_epoch: Some(epoch),
            ..self.clone()
        })
    }

    fn election_epoch_after(
        &self,
        previous: Option<LeaderEpoch>,
        leader_epoch: i32,
    ) -> Option<LeaderEpoch> {
        LeaderEpoch::from_wire(leader_epoch)
            .filter(|epoch| *epoch <= self.leader_epoch && Some(*epoch) > previous)
    }

    /// The partition as the feature levels below 29 store it, or `None` if that makes no
    /// difference.
    pub(super) fn below_level_29(&self) -> Option<Self> {
        let differs = self.outsider_epoch.is_some() || !self.lost_in.is_empty();
        differs.then(|| Self {
            lost_in: Vec::new(),
            outsider_epoch: None,
            ..self.clone()
        })
    }

    /// Returns a copy with `is_handing_over` set to `is_pending`. The flag stays false if the
    /// partition has no leader, which can happen after a recovery of the quorum.
    pub(super) fn with_leader_handover_pending(&self, is_pending: bool) -> Self {
        Self {
            is_handing_over: is_pending && self.leader.is_some(),
            ..self.clone()
        }
    }

    /// Checks that the ISR and the ELR are disjoint subsets of the replicas, and that the leader is
    /// in the ISR (invariant M3). None of these lists may contain duplicates.
    fn check_invariants(&self) -> Result<(), RecordError> {
        let is_set = |list: &[BrokerId]| {
            list.iter()
                .enumerate()
                .all(|(at, id)| !list.iter().take(at).any(|other| other == id))
        };
        let is_subset = |list: &[BrokerId]| list.iter().all(|id| self.replicas.contains(id));
        if self.replicas.is_empty() || !is_set(&self.replicas) {
            return Err(RecordError::Field("replicas"));
        }
        if !is_set(&self.isr) || !is_subset(&self.isr) {
            return Err(RecordError::Field("isr"));
        }
        let is_disjoint = self.elr.iter().all(|id| !self.isr.contains(id));
        if !is_set(&self.elr) || !is_subset(&self.elr) || !is_disjoint {
            return Err(RecordError::Field("elr"));
        }
        if self
            .leader
            .is_some_and(|leader| !self.isr.contains(&leader))
        {
            return Err(RecordError::Field("leader"));
        }
        Ok(())
    }

    pub(super) fn digest(&self, topic: TopicId, index: PartitionIndex) -> u64 {
        let mut digest = Digest::new(2);
        digest.write_uuid(topic.to_bytes());
        digest.write_i32(index.get());
        let lists = [
            &self.replicas,
            &self.isr,
            &self.elr,
            &self.last_known_elr,
            &self.adding_replicas,
            &self.removing_replicas,
        ];
        for list in lists {
            digest.write_u64(list.len() as u64);
            for id in list {
                digest.write_i32(id.get());
            }
        }
        digest.write_u64(self.directories.len() as u64);
        self.directories
            .iter()
            .for_each(|dir| digest.write_uuid(dir.uuid().into_bytes()));
        digest.write_i32(BrokerId::to_wire(self.leader));
        digest.write_i32(self.leader_epoch.get());
        digest.write_i32(self.partition_epoch.get());
        digest.write_bool(self.recovery_state == RecoveryState::Recovering);
        // Hash `unclean_epoch` only if it is set. A partition without it then has the same digest
        // as in older releases and their snapshots.
        if let Some(epoch) = self.unclean_epoch {
            digest.write_i32(epoch.get());
        }
        // Hash the handover flag only if it is set, so that other partitions have the same digest
        // as in older releases. The value -1 cannot be mistaken for the optional epoch above.
        if self.is_handing_over {
            digest.write_i32(-1);
        }
        // The value -2 tells this epoch from `unclean_epoch`.
        if let Some(epoch) = self.outsider_epoch {
            digest.write_i32(-2);
            digest.write_i32(epoch.get());
        }
        for (id, home) in &self.lost_in {
            digest.write_i32(-3);
            digest.write_i32(id.get());
            digest.write_uuid(home.uuid().into_bytes());
        }
        digest.finish()
    }

    /// Converts the partition to the form used in records. `unclean_epoch`, `outsider_epoch` and
    /// `is_handing_over` are stored in separate records.
    pub(crate) fn to_record(&self) -> PartitionState {
        let is_unassigned = self
            .directories
            .iter()
            .all(|dir| *dir == DIRECTORY_UNASSIGNED);
        PartitionState {
            replicas: raw_broker_ids(&self.replicas),
            directories: if is_unassigned {
                Vec::new()
            } else {
                ReplicaDirectory::encode(&self.stored_directories(&self.replicas))
            },
            isr: raw_broker_ids(&self.isr),
            elr: raw_broker_ids(&self.elr),
            last_known_elr: raw_broker_ids(&self.last_known_elr),
            adding: raw_broker_ids(&self.adding_replicas),
            removing: raw_broker_ids(&self.removing_replicas),
            leader: BrokerId::to_wire(self.leader),
            leader_epoch: self.leader_epoch.get(),
            partition_epoch: self.partition_epoch.get(),
            recovering: self.recovery_state == RecoveryState::Recovering,
        }
    }
}

/// Converts broker ids to the plain numbers used in records.
pub(crate) fn raw_broker_ids(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.get()).collect()
}

fn parse_broker_ids(raw: &[i32]) -> Result<Vec<BrokerId>, RecordError> {
    let ids = raw.iter().map(|id| BrokerId::from_wire(*id));
    ids.collect::<Option<Vec<_>>>()
        .ok_or(RecordError::Field("broker id"))
}

fn replace_broker_ids_if_given(
    list: &mut Vec<BrokerId>,
    named: Option<&Vec<i32>>,
) -> Result<(), RecordError> {
    if let Some(named) = named {
        *list = parse_broker_ids(named)?;
    }
    Ok(())
}

fn parse_leader(raw: i32) -> Result<Option<BrokerId>, RecordError> {
    match raw {
        -1 => Ok(None),
        id => BrokerId::from_wire(id)
            .map(Some)
            .ok_or(RecordError::Field("leader")),
    }
}

const fn recovery_state_from_flag(is_recovering: bool) -> RecoveryState {
    if is_recovering {
        RecoveryState::Recovering
    } else {
        RecoveryState::Recovered
    }
}
