//! Computes a change to one partition: its new ISR, eligible leader replicas (ELR), leader and
//! epochs.
//!
//! A caller creates a `PartitionUpdate`, describes an event such as a broker leaving the ISR, and
//! calls `build_records`. That method completes a reassignment if possible, updates the ELR, elects
//! a leader and returns the records.
//!
//! Epochs:
//!
//! - An update that changes nothing produces no record. Every other update raises the partition
//!   epoch (invariant M2).
//! - The leader epoch rises if the leader changes or is lost, or if a replica is removed. It also
//!   rises when added replicas start to count for `min.insync.replicas`, because a leader that
//!   missed this change would commit records with too few copies.
//!
//! Elections:
//!
//! - The ELR holds the replicas that left the ISR without data loss while the ISR was below its
//!   minimum (KIP-966). The high watermark does not advance in that state, so these replicas have
//!   all committed records and can lead. The ELR is always enabled in ottla.
//! - In a planned change, a running leader is replaced only with its consent: see [`handover`].
//! - If the last member of the ISR leaves without having crashed, the partition waits for it: see
//!   [`last_leader`].
//! - From feature level 7 on, the `recovery` module chooses the leader if a partition has several
//!   replicas and none of them is eligible.
//!
//! Unhealthy replicas:
//!
//! - A damaged replica leads only if no intact member of the ISR or the ELR can. While another
//!   replica leads, the damaged replica is in neither set.
//! - A replica on a full disk normally yields the leadership to an in-sync replica with free space.
//!   It also leaves the ISR, unless the ISR would fall below its minimum (decision 0022).
//! - A replica on a slow or poorly connected broker is treated similarly. In addition, it stays in
//!   the ISR if fewer than two members would remain (decision 0044).

mod handover;
mod last_leader;

use ottla_config::MinInsyncReplicas;
use ottla_metadata::feature::Feature;
use ottla_metadata::ids::{DIRECTORY_UNASSIGNED, Location};
use ottla_metadata::image::Ailment;
use ottla_metadata::image::ReplicaDirectory;
use ottla_metadata::image::{Assignments, RecoveryState};
use ottla_metadata::record::PartitionChange;
use ottla_metadata::{
    BrokerId, BrokerImage, MetadataImage, PartitionImage, PartitionIndex, TopicId, TopicImage,
    is_internal,
};
use ottla_storage::ids::DirectoryId;

use crate::decide::Settings;
use crate::decide::recovery::is_unfinished_copy;
use crate::decide::topics::sole_directory_of_broker;
use handover::HandoverState;
use last_leader::{Awaited, LastLeaderWait};

pub(super) use handover::PartitionRecords;

/// Determines which replicas are able to lead. The broker must be active, and the replica's
/// directory must be online.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderEligibility<'a> {
    image: &'a MetadataImage,
    /// A broker that is being unfenced. It counts as active, although the image does not show that
    /// yet.
    unfencing: Option<BrokerId>,
    /// A broker that counts as inactive regardless of the image, for example because it is being
    /// fenced.
    leaving: Option<BrokerId>,
    /// A broker in controlled shutdown. It counts as inactive, but keeps serving until it has
    /// handed over its partitions.
    stopping: Option<BrokerId>,
    last_leader_wait: LastLeaderWait<'a>,
}

impl<'a> LeaderEligibility<'a> {
    /// Judges every broker by its state in `image`. The `with_` methods add exceptions for single
    /// brokers.
    pub(super) const fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            unfencing: None,
            leaving: None,
            stopping: None,
            last_leader_wait: LastLeaderWait::Unknown,
        }
    }

    /// Treats a broker that is being unfenced as active.
    pub(super) const fn with_unfencing_broker(mut self, broker: BrokerId) -> Self {
        self.unfencing = Some(broker);
        self
    }

    /// Treats `broker` as inactive.
    pub(super) const fn with_inactive_broker(mut self, broker: BrokerId) -> Self {
        self.leaving = Some(broker);
        self
    }

    /// Treats `broker` as being in controlled shutdown.
    pub(super) const fn with_stopping_broker(mut self, broker: BrokerId) -> Self {
        self.stopping = Some(broker);
        self
    }

    /// Whether the broker should get leaderships. A drained, decommissioned, slow or unreachable
    /// broker leads only as a last resort.
    pub(super) fn should_get_leaderships(self, broker: BrokerId) -> bool {
        self.image.assignments(broker) == Assignments::All
            && self
                .image
                .ailment(broker)
                .is_none_or(|it| it == Ailment::Isolated)
    }

    fn is_active_and_online(self, broker: BrokerId, directory: Option<DirectoryId>) -> bool {
        let found = self.active_registration(broker).zip(directory);
        found.is_some_and(|(registration, directory)| registration.is_online(directory))
    }

    /// Whether a replica can lead as a last resort. Its broker must be active, and its log must be
    /// online or merely damaged.
    pub(super) fn can_lead_as_last_resort(
        self,
        broker: BrokerId,
        directory: Option<DirectoryId>,
    ) -> bool {
        self.is_active_and_online(broker, directory)
            || (directory.map(Location::of) == Some(Location::Damaged)
                && self.active_registration(broker).is_some())
    }

    fn active_registration(self, broker: BrokerId) -> Option<&'a BrokerImage> {
        let registration = self.image.brokers().find(broker)?;
        let is_active = (registration.is_active() || self.unfencing == Some(broker))
            && self.leaving != Some(broker)
            && self.stopping != Some(broker);
        is_active.then_some(registration)
    }

    fn supports_log_reports(self) -> bool {
        self.image.supports(Feature::Repair)
    }
}

/// A builder for a change to one partition. It holds the intended state, from which `build_records`
/// derives the ELR and the leader.
#[derive(Clone, Debug)]
pub(super) struct PartitionUpdate<'a> {
    old: &'a PartitionImage,
    eligibility: LeaderEligibility<'a>,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    last_known_elr: Vec<BrokerId>,
    replicas: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
    leader: Option<BrokerId>,
    recovery_state: RecoveryState,
    /// The replicas that this update marks as possibly lacking acknowledged records. They must not
    /// be in the ELR.
    unclean: Vec<BrokerId>,
    /// A replica to remove from the last known ELR, because its log may have been replaced or
    /// truncated since it was in sync.
    forgotten: Option<BrokerId>,
    /// The leader that an unclean recovery or an operator has chosen.
    appointed: Option<BrokerId>,
    awaited: Awaited,
    /// The replicas that get a new directory in this change.
    moved: Vec<(BrokerId, ReplicaDirectory)>,
    min_insync_replicas: MinInsyncReplicas,
    is_unclean_election_allowed: bool,
    /// Whether this update has elected a replica that only that setting allows.
    has_given_up_records: bool,
    is_first_preferred: bool,
    handover: HandoverState,
}

impl<'a> PartitionUpdate<'a> {
    /// Starts an update from the partition's current state, using the settings of its topic.
    pub(super) fn with_topic_settings(
        settings: &Settings,
        image: &'a MetadataImage,
        topic: &TopicImage,
        partition: &'a PartitionImage,
    ) -> Self {
        Self::new(
            partition,
            LeaderEligibility::new(image),
            settings.min_insync_replicas(image, topic),
            settings.allows_unclean_election(image, topic),
        )
    }

    /// Starts an update from the partition's current state.
    pub(super) fn new(
        old: &'a PartitionImage,
        eligibility: LeaderEligibility<'a>,
        min_insync_replicas: MinInsyncReplicas,
        is_unclean_election_allowed: bool,
    ) -> Self {
        Self {
            old,
            eligibility,
            isr: old.isr.clone(),
            elr: old.elr.clone(),
            last_known_elr: old.last_known_elr.clone(),
            replicas: old.replicas.clone(),
            adding: old.adding_replicas.clone(),
            removing: old.removing_replicas.clone(),
            leader: old.leader,
            recovery_state: old.recovery_state,
            unclean: Vec::new(),
            forgotten: None,
            appointed: None,
            awaited: Awaited::Nobody,
            moved: Vec::new(),
            min_insync_replicas,
            is_unclean_election_allowed,
            has_given_up_records: false,
            // A pending leader handover may have been started by a preferred election. Keep
            // preferring the first replica, or this update would cancel that handover.
            is_first_preferred: old.is_handing_over,
            handover: HandoverState::None,
        }
    }

    /// Makes `build_records` try the preferred replica first, even if the partition has another
    /// leader.
    pub(super) const fn request_preferred_election(&mut self) {
        self.is_first_preferred = true;
    }

    /// Gives a leaderless partition a leader: the first of `brokers` that is eligible, active and
    /// online.
    pub(super) fn elect_first_eligible(&mut self, mut brokers: impl Iterator<Item = BrokerId>) {
        self.leader = brokers.find(|broker| self.is_electable(*broker));
    }

    /// Removes a broker from the ISR. The broker has all records committed so far, so it may become
    /// an eligible leader replica (ELR).
    pub(super) fn remove_from_isr(&mut self, broker: BrokerId) {
        self.isr.retain(|member| *member != broker);
    }

    /// Like [`Self::remove_from_isr`], but keeps the broker if the ISR would otherwise fall below
    /// `min.insync.replicas`. With too small an ISR, `acks=all` writes would fail. With the broker
    /// kept, they wait for it instead.
    pub(super) fn remove_from_isr_if_above_minimum(&mut self, broker: BrokerId) {
        if self.isr.len() > self.min_isr() {
            self.remove_from_isr(broker);
        }
    }

    /// Removes a broker from the ISR and the ELR, because it may have lost acknowledged records.
    pub(super) fn remove_from_isr_and_elr(&mut self, broker: BrokerId) {
        self.unclean.push(broker);
        self.remove_from_isr(broker);
    }

    /// Removes a broker from the ISR, the ELR and the last known ELR, because its log was replaced
    /// by a different copy.
    pub(super) fn remove_from_isr_and_all_elrs(&mut self, broker: BrokerId) {
        self.remove_from_isr_and_elr(broker);
        self.forgotten = Some(broker);
        self.last_known_elr.retain(|member| *member != broker);
    }

    /// Notes that a damaged or lost replica is online again. The replica may have truncated or
    /// recreated its log, so an unclean recovery must not assume that the log holds every
    /// acknowledged record.
    pub(super) fn mark_log_as_possibly_replaced(&mut self, broker: BrokerId) {
        if self.unclean_election_needs_log_comparison()
            && !self.elr.contains(&broker)
            && !self.old.awaits_survivors()
        {
            self.forgotten = Some(broker);
        }
    }

    /// Makes a replica the leader in a new leader epoch, whether or not it is eligible.
    pub(super) const fn force_leader(&mut self, broker: BrokerId) {
        self.appointed = Some(broker);
    }

    /// Whether electing a replica from outside the ISR and the ELR requires a comparison of the
    /// logs, which the `recovery` module does.
    pub(super) fn unclean_election_needs_log_comparison(&self) -> bool {
        self.eligibility.supports_log_reports() && self.replicas.len() > 1
    }

    /// Sets the directory that holds the broker's replica.
    pub(super) fn set_directory(&mut self, broker: BrokerId, directory: ReplicaDirectory) {
        self.moved.push((broker, directory));
    }

    /// Starts a reassignment to the brokers in `target`. The old replicas stay until the target
    /// replicas are in sync.
    pub(super) fn start_reassignment(&mut self, target: &[BrokerId]) {
        let is_target = |id: &BrokerId| target.contains(id);
        let removing = self.replicas.iter().filter(|id| !is_target(id));
        let removing: Vec<_> = removing.copied().collect();
        self.replicas = [target, &removing].concat();
        // If an earlier, unfinished reassignment was adding a replica, that replica stays in
        // `adding`, even if `target` omits it.
        let adding = self.replicas.iter().filter(|id| !self.old.is_settled(**id));
        self.adding = adding.copied().collect();
        self.removing = removing;
        for added in &self.adding {
            let directory = sole_directory_of_broker(self.eligibility.image, *added);
            self.moved
                .extend(directory.map(|directory| (*added, directory.into())));
        }
    }

    /// Cancels a reassignment, so that the partition returns to its old replicas. Returns `false`
    /// if that is unsafe, because the partition could lose acknowledged records or be unable to
    /// elect a leader. `self` contains the cancellation even then.
    pub(super) fn cancel_reassignment(&mut self) -> bool {
        if self.try_reverse_reassignment() {
            return true;
        }
        let adding = std::mem::take(&mut self.adding);
        self.removing.clear();
        let has_intact = |update: &Self| {
            update
                .isr_and_elr_members()
                .any(|id| !update.is_damaged(id))
        };
        let had_intact = has_intact(self);
        let drops_member = self.isr_and_elr_members().any(|id| adding.contains(&id));
        for list in [&mut self.replicas, &mut self.isr, &mut self.elr] {
            list.retain(|id| !adding.contains(id));
        }
        let has_heir = !self.isr.is_empty() || !self.elr.is_empty();
        let can_lead = self
            .first_replica_where(Self::is_electable_ignoring_damage)
            .is_some();
        // The cancellation may leave the partition without a leader only if it had none before, and
        // no ISR or ELR member is dropped. Otherwise the partition would depend on the remaining
        // members, which may come back without their latest records.
        let may_wait = self.old.leader.is_none() && !drops_member;
        has_heir && (has_intact(self) || !had_intact) && (can_lead || may_wait)
    }

    /// The partition's state before this update.
    pub(super) const fn state_before_update(&self) -> &PartitionImage {
        self.old
    }

    /// Sets the ISR. A different order of the same members does not count as a change.
    pub(super) fn set_isr(&mut self, members: &[BrokerId]) {
        let is_same = members.len() == self.isr.len()
            && members.iter().all(|member| self.isr.contains(member));
        if !is_same {
            self.isr = members.to_vec();
        }
    }

    pub(super) const fn set_recovery_state(&mut self, state: RecoveryState) {
        self.recovery_state = state;
    }

    /// Completes the update and returns its records, or `None` if nothing has changed or the
    /// partition's epochs are exhausted.
    pub(super) fn build_records(
        mut self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<PartitionRecords> {
        match self.appointed {
            Some(leader) if self.isr.contains(&leader) => {
                self.leader = Some(leader);
                self.update_elr();
            }
            Some(leader) => {
                self.set_unclean_leader(leader);
                self.complete_decommission_if_ready();
            }
            None => self.elect_or_request_handover(topic, index),
        }
        let old = self.old;
        let changed = |new: &[BrokerId], old: &[BrokerId]| {
            (new != old).then(|| new.iter().map(|id| id.get()).collect::<Vec<_>>())
        };
        let is_new_leader = self.leader != old.leader || self.appointed.is_some();
        let lost_a_replica = old.replicas.iter().any(|id| !self.replicas.contains(id));
        let counts_now = |id: &BrokerId| self.replicas.contains(id) && !self.adding.contains(id);
        let has_grown = old.adding_replicas.iter().any(counts_now);
        let epochs = if is_new_leader || lost_a_replica || has_grown {
            // If an epoch would overflow, `?` drops the whole change, and the partition keeps its
            // leader.
            old.change_in_next_epoch(topic, index)?
        } else {
            old.change(topic, index)?
        };
        let change = PartitionChange {
            replicas: changed(&self.replicas, &old.replicas),
            directories: self.directories_if_changed(),
            isr: changed(&self.isr, &old.isr),
            elr: changed(&self.elr, &old.elr),
            last_known_elr: changed(&self.last_known_elr, &old.last_known_elr),
            adding: changed(&self.adding, &old.adding_replicas),
            removing: changed(&self.removing, &old.removing_replicas),
            leader: is_new_leader.then(|| BrokerId::to_wire(self.leader)),
            recovering: (self.recovery_state != old.recovery_state)
                .then_some(self.recovery_state == RecoveryState::Recovering),
            ..epochs
        };
        let is_different = change.replicas.is_some()
            || change.directories.is_some()
            || change.isr.is_some()
            || change.elr.is_some()
            || change.last_known_elr.is_some()
            || change.adding.is_some()
            || change.removing.is_some()
            || change.leader.is_some()
            || change.recovering.is_some();
        let is_requested = self.handover == HandoverState::Requested;
        let stays_requested = old.is_handing_over && !is_new_leader;
        let handover = (is_requested != stays_requested).then_some(is_requested);
        let is_unclean =
            is_new_leader && self.has_given_up_records && self.eligibility.supports_log_reports();
        let is_outsider = |id: BrokerId| {
            self.unclean.contains(&id) || !(old.isr.contains(&id) || old.elr.contains(&id))
        };
        let is_outsider_election = is_new_leader
            && self.leader.is_some_and(is_outsider)
            && self.recovery_state == RecoveryState::Recovering
            && self.eligibility.image.supports(Feature::OutsiderElections);
        (is_different || handover.is_some()).then_some(PartitionRecords {
            change,
            is_unclean,
            is_outsider_election,
            handover,
        })
    }

    /// Derives the final ISR, ELR and leader, and completes a reassignment if possible.
    fn derive_isr_and_leader(&mut self, topic: TopicId, index: PartitionIndex) {
        self.eject_damaged_replicas();
        self.complete_reassignment_if_ready();
        self.eject_replicas_on_full_disks();
        self.eject_unhealthy_replicas(topic);
        if self.must_await_sign_of_life() {
            self.awaited = Awaited::SignOfLife;
            self.leader = None;
            return self.update_elr();
        }
        self.update_elr();
        if let Some(leader) = self.awaited_last_leader((topic, index)) {
            self.awaited = Awaited::LastLeader(leader);
        }
        if !self.keeps_coordinator_despite_full_disk(topic) {
            self.elect_leader();
        }
    }

    /// The directories of all replicas, or `None` if no replica has a new directory.
    fn directories_if_changed(&self) -> Option<Vec<[u8; 16]>> {
        let is_news = |(broker, directory): &(BrokerId, ReplicaDirectory)| {
            self.replicas.contains(broker)
                && self.old.stored_directory_of(*broker) != Some(*directory)
        };
        if !self.moved.iter().any(is_news) {
            return None;
        }
        let stored = self.replicas.iter().map(|id| self.stored_directory_of(*id));
        let stored = stored.map(|it| it.unwrap_or_else(|| DIRECTORY_UNASSIGNED.into()));
        Some(ReplicaDirectory::encode(&stored.collect::<Vec<_>>()))
    }

    fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        self.stored_directory_of(broker).map(|it| it.reported)
    }

    fn stored_directory_of(&self, broker: BrokerId) -> Option<ReplicaDirectory> {
        let moved = self.moved.iter().find(|(moved, _)| *moved == broker);
        moved.map_or_else(
            || self.old.stored_directory_of(broker),
            |(_, directory)| Some(*directory),
        )
    }

    fn is_damaged(&self, broker: BrokerId) -> bool {
        self.directory_of(broker).map(Location::of) == Some(Location::Damaged)
    }

    /// The members of the ISR followed by the members of the ELR. Omits the replicas in
    /// `self.unclean`, which may lack acknowledged records.
    fn isr_and_elr_members(&self) -> impl Iterator<Item = BrokerId> {
        let members = self.isr.iter().chain(&self.elr).copied();
        members.filter(|id| !self.unclean.contains(id))
    }

    /// Removes damaged replicas from the ISR and the ELR, with two exceptions:
    ///
    /// - If only damaged members of these sets are able to lead, one of them stays, so that the
    ///   partition can have a leader.
    /// - If no member is able to lead, all of them stay.
    fn eject_damaged_replicas(&mut self) {
        let mut damaged = self.replicas.clone();
        damaged.retain(|id| self.is_damaged(*id));
        if damaged.is_empty() {
            return;
        }
        if !self
            .isr_and_elr_members()
            .any(|id| self.is_active_and_online(id))
        {
            let leader = self.leader.filter(|leader| self.isr.contains(leader));
            let is_available = |id: &BrokerId| self.can_lead_as_last_resort(*id);
            let leader = leader.filter(is_available);
            let Some(last) = leader.or_else(|| self.isr_and_elr_members().find(is_available))
            else {
                return;
            };
            damaged.retain(|id| *id != last);
        }
        for id in damaged {
            self.remove_from_isr_and_elr(id);
        }
    }

    fn is_on_full_disk(&self, broker: BrokerId) -> bool {
        self.eligibility
            .image
            .is_full(broker, self.directory_of(broker))
    }

    /// Whether any replica with free disk space can lead.
    fn has_electable_replica_with_disk_space(&self) -> bool {
        let mut replicas = self.replicas.iter();
        replicas.any(|id| self.is_electable(*id) && !self.is_on_full_disk(*id))
    }

    /// Removes replicas on full disks from the ISR, so that commits do not wait for them. If the
    /// leader is one of them, it is removed last. Nothing is removed unless some replica with free
    /// disk space can lead.
    ///
    /// This does not shrink the ISR below its minimum. A smaller ISR would not help producers, and
    /// a new leader's high watermark could get stuck below records that are already committed.
    fn eject_replicas_on_full_disks(&mut self) {
        while self.isr.len() > self.min_isr() {
            let full = self
                .isr
                .iter()
                .copied()
                .filter(|id| self.is_on_full_disk(*id));
            match full.min_by_key(|id| self.leader == Some(*id)) {
                Some(id) if self.has_electable_replica_with_disk_space() => {
                    self.remove_from_isr(id);
                }
                _ => return,
            }
        }
    }

    fn is_unhealthy(&self, broker: BrokerId) -> bool {
        self.eligibility.image.ailment(broker).is_some()
    }

    /// Removes slow or poorly connected brokers from the ISR, as long as enough members remain and
    /// a healthy member can lead. Replicas that a reassignment is adding stay in the ISR.
    fn eject_unhealthy_replicas(&mut self, topic: TopicId) {
        while let Some(&id) = self
            .isr
            .iter()
            .find(|id| self.is_unhealthy(**id) && !self.adding.contains(id))
            && self.isr.len() > self.eligibility.image.isr_floor(topic).max(self.min_isr())
            && self
                .isr
                .iter()
                .any(|id| self.is_electable(*id) && !self.is_unhealthy(*id))
        {
            self.remove_from_isr(id);
        }
    }

    /// Whether the leader of an internal topic keeps leading although its disk is full.
    ///
    /// As the leader, the replica can still append the coordinator's records, because the data
    /// directory reserves space for them. As a follower it could not, so a new leader could commit
    /// nothing while this replica is in the ISR.
    fn keeps_coordinator_despite_full_disk(&self, topic: TopicId) -> bool {
        let stays = |id: BrokerId| {
            self.is_on_full_disk(id)
                && self.isr.contains(&id)
                && self.is_active_and_online(id)
                && self.eligibility.should_get_leaderships(id)
        };
        let topics = self.eligibility.image.topics();
        self.leader.is_some_and(stays)
            && topics.by_id(topic).is_some_and(|it| is_internal(it.name()))
    }

    /// After an unclean election of a move's last target, no change of the ISR may follow that would
    /// complete the move. Only a decommission is completed here, because any other old replica may
    /// return, and must then keep its records aside.
    fn complete_decommission_if_ready(&mut self) {
        let is_leaving = |id: &BrokerId| self.eligibility.image.leaving().any(|it| it == *id);
        if !self.removing.is_empty() && self.removing.iter().all(is_leaving) {
            self.complete_reassignment_if_ready();
        }
    }

    /// Completes a reassignment once its new replicas are in sync, unless the others would leave
    /// too small an ISR (KAFKA-15665).
    ///
    /// No target replica may be damaged, because a replica that is being removed may hold the only
    /// good copy of the data.
    fn complete_reassignment_if_ready(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let removing = std::mem::take(&mut self.removing);
        let keep = |list: &[BrokerId]| -> Vec<BrokerId> {
            list.iter()
                .copied()
                .filter(|id| !removing.contains(id))
                .collect()
        };
        let target = keep(&self.replicas);
        let target_isr = keep(&self.isr);
        // The reassignment need not wait for an existing replica that is out of sync, for example
        // because its broker is down or its disk is full. Two reassignments could otherwise
        // deadlock, each waiting for disk space that the other would free.
        //
        // This applies only if the new ISR is at least as large as the old ISR, and meets
        // `min.insync.replicas`.
        let before = self.isr.iter().filter(|id| !self.adding.contains(id));
        let minimum = self.min_insync_replicas.required_of(target.len());
        let has_enough = target_isr.len() >= before.count().max(minimum);
        let is_excused = |id: &BrokerId| has_enough && !self.adding.contains(id);
        let is_ready =
            |id: &BrokerId| (target_isr.contains(id) || is_excused(id)) && !self.is_damaged(*id);
        let is_complete = !target_isr.is_empty() && target.iter().all(is_ready);
        if is_complete {
            self.elr = keep(&self.elr);
            self.replicas = target;
            self.isr = target_isr;
            self.adding.clear();
        } else {
            self.removing = removing;
        }
    }

    /// The effective `min.insync.replicas`, capped at the number of replicas, excluding those that
    /// a reassignment is still adding.
    ///
    /// Uses the replica list as this update has changed it. That is safe, because the leader learns
    /// the new list and the new ISR from the same record.
    fn min_isr(&self) -> usize {
        let settled = self.replicas.len() - self.adding.len();
        self.min_insync_replicas.required_of(settled)
    }

    /// Updates the eligible leader replicas (ELR, KIP-966). While the ISR is below its minimum,
    /// replicas that leave the ISR without data loss join the ELR. Once the ISR reaches the minimum
    /// again, the ELR is cleared. An ISR without a leader commits nothing, whatever its size.
    fn update_elr(&mut self) {
        let stays_leaderless = self.awaited == Awaited::SignOfLife;
        if self.isr.len() >= self.min_isr() && !stays_leaderless {
            self.elr.clear();
            self.last_known_elr.clear();
            return;
        }
        for member in &self.old.isr {
            if !self.elr.contains(member) {
                self.elr.push(*member);
            }
        }
        let isr = &self.isr;
        let unclean = &self.unclean;
        let replicas = &self.replicas;
        self.elr.retain(|member| {
            !isr.contains(member) && !unclean.contains(member) && replicas.contains(member)
        });
        let last_member = self
            .old
            .isr
            .first()
            .filter(|_| self.last_known_elr.is_empty());
        let last_leader = match self.old.leader {
            Some(leader) => (self.isr.is_empty() || stays_leaderless).then_some(leader),
            None => last_member.copied().filter(|_| self.isr.is_empty()),
        };
        if self.eligibility.supports_log_reports() {
            self.update_last_known_elr(last_leader);
        } else {
            self.update_legacy_last_known_elr(last_leader);
        }
    }

    /// Updates the last known ELR while the ISR is below its minimum size. Adds the former ISR and
    /// ELR members that may have lost acknowledged records. Also adds `last_leader`, which is set
    /// only if that leader has just left without a successor from the ISR.
    ///
    /// `last_leader` is put first, because after a downgrade below feature level 7 the controller
    /// elects the first entry.
    fn update_last_known_elr(&mut self, last_leader: Option<BrokerId>) {
        let was_member = |id: &&BrokerId| self.old.isr.contains(id) || self.old.elr.contains(id);
        let left = self.unclean.iter().filter(was_member);
        let mut known = Vec::new();
        for id in last_leader.iter().chain(&self.last_known_elr).chain(left) {
            let is_out = self.replicas.contains(id) && !self.isr.contains(id);
            if is_out && self.forgotten != Some(*id) && !known.contains(id) {
                known.push(*id);
            }
        }
        self.last_known_elr = known;
    }

    /// Updates the last known ELR as feature levels below 7 require. At those levels the list
    /// normally holds just the last leader, because that replica probably has the longest log.
    fn update_legacy_last_known_elr(&mut self, last_leader: Option<BrokerId>) {
        if let Some(leader) = last_leader {
            self.last_known_elr = vec![leader];
        }
        // A cancelled reassignment may have removed the last leader's replica. Drop that broker
        // from the list. Otherwise a later reassignment could add the broker again, and it would be
        // elected with an empty log.
        if self
            .last_known_elr
            .iter()
            .any(|id| !self.replicas.contains(id))
        {
            self.last_known_elr = self.elr.first().copied().into_iter().collect();
        }
    }

    fn elect_leader(&mut self) {
        let is_wanted = |id: &BrokerId| self.eligibility.should_get_leaderships(*id);
        let is_fit = |id: BrokerId| {
            self.is_electable(id)
                && !(self.is_on_full_disk(id) && self.has_electable_replica_with_disk_space())
        };
        let first = self.replicas.first().copied();
        let preferred = first.filter(|first| self.is_first_preferred && is_fit(*first));
        let stays = self.leader.filter(|leader| is_fit(*leader));
        let wanted = preferred
            .filter(is_wanted)
            .or_else(|| stays.filter(is_wanted))
            .or_else(|| self.first_replica_where(|_, id| is_fit(id) && is_wanted(&id)));
        let fit = wanted
            .or(stays)
            .or_else(|| self.first_replica_where(|_, id| is_fit(id)));
        if let Some(leader) =
            fit.or_else(|| self.first_replica_where(Self::is_electable_ignoring_damage))
        {
            self.set_clean_leader(leader);
        } else if let Some(unclean) = self.choose_unclean_leader() {
            self.has_given_up_records = self.last_known_elr.first() != Some(&unclean);
            self.set_unclean_leader(unclean);
        } else {
            self.leader = None;
        }
    }

    fn set_unclean_leader(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        self.isr = vec![leader];
        self.elr.clear();
        self.last_known_elr.clear();
        self.recovery_state = RecoveryState::Recovering;
    }

    fn set_clean_leader(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        if self.isr.contains(&leader) {
            return;
        }
        // The leader comes from the ELR, so no other replica is in sync with it yet.
        self.isr = vec![leader];
        self.elr.retain(|member| *member != leader);
        let is_kept = self.eligibility.supports_log_reports();
        self.last_known_elr
            .retain(|member| is_kept && *member != leader);
        if self.isr.len() >= self.min_isr() {
            // With a large enough ISR, the high watermark can advance again. Replicas outside the
            // ISR may then lack committed records, so they are no longer eligible to lead.
            self.elr.clear();
            self.last_known_elr.clear();
        }
    }

    /// Chooses a leader from outside the ISR and the ELR. If both are empty, the last known leader
    /// is preferred. Any other available replica is chosen only if unclean elections are allowed,
    /// and an unfinished copy only at an operator's request.
    ///
    /// Returns `None` if the choice must be left to the `recovery` module, which first compares the
    /// replicas' logs.
    fn choose_unclean_leader(&self) -> Option<BrokerId> {
        if self.unclean_election_needs_log_comparison() || self.awaited != Awaited::Nobody {
            return None;
        }
        let last_known = self.last_known_elr.first().copied();
        let last_known = last_known.filter(|_| self.isr.is_empty() && self.elr.is_empty());
        let may_choose = |id| {
            self.eligibility.is_for_operator()
                || !is_unfinished_copy(id, &self.adding, &self.elr, &self.last_known_elr)
        };
        let first = |can_lead: fn(&Self, BrokerId) -> bool| {
            self.first_replica_where(|update, id| can_lead(update, id) && may_choose(id))
        };
        let anybody = || {
            let found =
                first(Self::is_active_and_online).or_else(|| first(Self::can_lead_as_last_resort));
            found.filter(|_| self.is_unclean_election_allowed)
        };
        last_known
            .filter(|broker| self.can_lead_as_last_resort(*broker))
            .or_else(anybody)
    }

    fn first_replica_where(&self, is_right: impl Fn(&Self, BrokerId) -> bool) -> Option<BrokerId> {
        self.replicas
            .iter()
            .copied()
            .find(|replica| is_right(self, *replica))
    }

    fn is_eligible_by_isr_or_elr(&self, broker: BrokerId) -> bool {
        let may_succeed = self.isr.is_empty()
            && [Awaited::Nobody, Awaited::LastLeader(broker)].contains(&self.awaited);
        self.isr.contains(&broker) || (may_succeed && self.elr.contains(&broker))
    }

    fn is_electable(&self, broker: BrokerId) -> bool {
        self.is_eligible_by_isr_or_elr(broker) && self.is_active_and_online(broker)
    }

    /// Like `is_electable`, but also accepts a damaged replica. `eject_damaged_replicas` leaves a
    /// damaged replica in the ISR or ELR only if no intact member can lead, so after that call,
    /// this accepts one only as a last resort.
    fn is_electable_ignoring_damage(&self, broker: BrokerId) -> bool {
        self.is_eligible_by_isr_or_elr(broker) && self.can_lead_as_last_resort(broker)
    }

    fn can_lead_as_last_resort(&self, broker: BrokerId) -> bool {
        let directory = self.directory_of(broker);
        self.replicas.contains(&broker)
            && self.eligibility.can_lead_as_last_resort(broker, directory)
    }

    fn is_active_and_online(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
            && self
                .eligibility
                .is_active_and_online(broker, self.directory_of(broker))
    }
}

#[cfg(test)]
mod tests;
