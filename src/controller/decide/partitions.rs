//! One partition's change: who is in sync, who may lead, who leads, and which epochs that bumps.
//!
//! - A change that changes nothing is no record; every other one bumps the partition epoch (M2).
//! - The leader epoch rises if the leader changes, to nobody included, or if a replica was removed. It rises, too, when the
//!   replicas that a move has added begin to count for `min.insync.replicas`: a leader that has not heard of it would commit
//!   what fewer have.
//! - The ELR holds who left the ISR below the minimum with everything acknowledged (KIP-966): as the
//!   high watermark stands still there, it can lead without loss. ottla always works so.
//! - A damaged replica leads only if no intact member of the ISR or the ELR can. While another replica leads, it is in neither.
//! - A replica on a full disk yields to an in-sync replica with room, and leaves the ISR unless the minimum needs it (decision 0022).
//! - A sidelined replica does the same, but leaves at least two members in the ISR (decision 0044).
//! - A leader that still runs is replaced only with its consent: see [`handover`].
//! - From feature level 7 on, `recovery` chooses the leader of a partition that has several replicas and no eligible one.

mod handover;

use ottla_config::MinInsyncReplicas;
use ottla_metadata::feature::Feature;
use ottla_metadata::ids::{DIRECTORY_UNASSIGNED, Location};
use ottla_metadata::image::Ailment;
use ottla_metadata::image::{Assignments, RecoveryState};
use ottla_metadata::record::PartitionChange;
use ottla_metadata::{
    BrokerId, BrokerImage, MetadataImage, PartitionImage, PartitionIndex, TopicId, TopicImage,
    is_internal,
};
use ottla_storage::ids::DirectoryId;

use crate::decide::Settings;
use crate::decide::topics::only_directory;
use handover::Handover;

pub(super) use handover::Facts;

/// Who may lead at all: active brokers whose directory of the replica is online.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidates<'a> {
    image: &'a MetadataImage,
    /// Counts as active although the image says otherwise.
    entering: Option<BrokerId>,
    /// Counts as inactive although the image says otherwise.
    leaving: Option<BrokerId>,
    /// The same, but it goes on serving until it has handed its partitions over.
    stopping: Option<BrokerId>,
}

impl<'a> Candidates<'a> {
    /// As the image says.
    pub(super) const fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            entering: None,
            leaving: None,
            stopping: None,
        }
    }

    /// With a broker that is being let in.
    pub(super) const fn with_entering(mut self, broker: BrokerId) -> Self {
        self.entering = Some(broker);
        self
    }

    /// Without a broker that is going.
    pub(super) const fn with_leaving(mut self, broker: BrokerId) -> Self {
        self.leaving = Some(broker);
        self
    }

    /// Without a broker that is beginning a controlled shutdown.
    pub(super) const fn with_stopping(mut self, broker: BrokerId) -> Self {
        self.stopping = Some(broker);
        self
    }

    /// Whether a broker is given leaderships that others could have.
    pub(super) fn is_wanted(self, broker: BrokerId) -> bool {
        self.image.assignments(broker) == Assignments::All
            && self
                .image
                .ailment(broker)
                .is_none_or(|it| it == Ailment::Isolated)
    }

    fn is_acceptable(self, broker: BrokerId, directory: Option<DirectoryId>) -> bool {
        let found = self.active(broker).zip(directory);
        found.is_some_and(|(registration, directory)| registration.is_online(directory))
    }

    /// Whether a replica can lead if no better one can: its broker is active, and its log is online or only damaged.
    pub(super) fn is_available(self, broker: BrokerId, directory: Option<DirectoryId>) -> bool {
        self.is_acceptable(broker, directory)
            || (directory.map(Location::of) == Some(Location::Damaged)
                && self.active(broker).is_some())
    }

    fn active(self, broker: BrokerId) -> Option<&'a BrokerImage> {
        let registration = self.image.brokers().find(broker)?;
        let is_active = (registration.is_active() || self.entering == Some(broker))
            && self.leaving != Some(broker)
            && self.stopping != Some(broker);
        is_active.then_some(registration)
    }

    fn can_describe_logs(self) -> bool {
        self.image.supports(Feature::Repair)
    }
}

/// A change under way: what the partition shall be like, before ELR and election.
#[derive(Clone, Debug)]
pub(super) struct PartitionUpdate<'a> {
    old: &'a PartitionImage,
    candidates: Candidates<'a>,
    isr: Vec<BrokerId>,
    elr: Vec<BrokerId>,
    last_known_elr: Vec<BrokerId>,
    replicas: Vec<BrokerId>,
    adding: Vec<BrokerId>,
    removing: Vec<BrokerId>,
    leader: Option<BrokerId>,
    recovery_state: RecoveryState,
    /// Replicas that may lack acknowledged records from this change on.
    unclean: Vec<BrokerId>,
    /// A replica that leaves the last known ELR, because its log is no longer the one that was in sync.
    forgotten: Option<BrokerId>,
    /// The leader that an unclean recovery or an operator has chosen.
    appointed: Option<BrokerId>,
    /// Replicas that lie elsewhere than the old state says.
    moved: Vec<(BrokerId, DirectoryId)>,
    min_insync_replicas: MinInsyncReplicas,
    is_unclean_election_allowed: bool,
    is_first_preferred: bool,
    handover: Handover,
}

impl<'a> PartitionUpdate<'a> {
    /// Begins with the partition as it is, under the settings of its topic.
    pub(super) fn of(
        settings: &Settings,
        image: &'a MetadataImage,
        topic: &TopicImage,
        partition: &'a PartitionImage,
    ) -> Self {
        Self::new(
            partition,
            Candidates::new(image),
            settings.min_insync_replicas(image, topic),
            settings.allows_unclean_election(image, topic),
        )
    }

    /// Begins with the partition as it is.
    pub(super) fn new(
        old: &'a PartitionImage,
        candidates: Candidates<'a>,
        min_insync_replicas: MinInsyncReplicas,
        is_unclean_election_allowed: bool,
    ) -> Self {
        Self {
            old,
            candidates,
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
            moved: Vec::new(),
            min_insync_replicas,
            is_unclean_election_allowed,
            // A handover that is under way may be for a preferred election.
            is_first_preferred: old.is_handing_over,
            handover: Handover::None,
        }
    }

    /// Lets the first replica lead if it may, whoever leads now.
    pub(super) const fn prefer_first(&mut self) {
        self.is_first_preferred = true;
    }

    /// Lets the first of these brokers that is eligible lead a partition that has no leader.
    pub(super) fn offer_to(&mut self, mut brokers: impl Iterator<Item = BrokerId>) {
        self.leader = brokers.find(|broker| self.is_valid(*broker));
    }

    /// Takes a broker out of the ISR: it has everything acknowledged so far.
    pub(super) fn leave_isr(&mut self, broker: BrokerId) {
        self.isr.retain(|member| *member != broker);
    }

    /// Like [`Self::leave_isr`], unless the ISR would fall below its minimum. Writers would then get errors instead of waiting.
    pub(super) fn leave_isr_if_spare(&mut self, broker: BrokerId) {
        if self.isr.len() > self.min_isr() {
            self.leave_isr(broker);
        }
    }

    /// Takes a broker out of ISR and ELR: it may have lost acknowledged records.
    pub(super) fn lose(&mut self, broker: BrokerId) {
        self.unclean.push(broker);
        self.leave_isr(broker);
    }

    /// Takes away all that a replica had a claim to: another one has taken its place.
    pub(super) fn replace(&mut self, broker: BrokerId) {
        self.lose(broker);
        self.forgotten = Some(broker);
        self.last_known_elr.retain(|member| *member != broker);
    }

    /// Notes that a damaged or lost replica is online again. It may have cut or recreated its log, so an unclean recovery must not
    /// rely on it to hold every acknowledged record.
    pub(super) fn restore(&mut self, broker: BrokerId) {
        if self.is_recovered_by_logs()
            && !self.elr.contains(&broker)
            && !self.old.awaits_survivors()
        {
            self.forgotten = Some(broker);
        }
    }

    /// Makes a replica the leader in a new leader epoch, whether or not it is eligible.
    pub(super) const fn appoint(&mut self, broker: BrokerId) {
        self.appointed = Some(broker);
    }

    /// Whether only `recovery` may elect a replica from outside the ISR and the ELR.
    pub(super) fn is_recovered_by_logs(&self) -> bool {
        self.candidates.can_describe_logs() && self.replicas.len() > 1
    }

    /// Says in which directory a broker's replica lies.
    pub(super) fn set_directory(&mut self, broker: BrokerId, directory: DirectoryId) {
        self.moved.push((broker, directory));
    }

    /// Begins to move the partition to these brokers. The replicas before stay until the new ones are in sync.
    pub(super) fn move_to(&mut self, target: &[BrokerId]) {
        let is_target = |id: &BrokerId| target.contains(id);
        let removing = self.replicas.iter().filter(|id| !is_target(id));
        let removing: Vec<_> = removing.copied().collect();
        self.replicas = [target, &removing].concat();
        // One that a former target has brought is new, too, even if it goes again.
        let adding = self.replicas.iter().filter(|id| !self.old.is_settled(**id));
        self.adding = adding.copied().collect();
        self.removing = removing;
        for added in &self.adding {
            let directory = only_directory(self.candidates.image, *added);
            self.moved
                .extend(directory.map(|directory| (*added, directory)));
        }
    }

    /// Ends a move: the replicas that it brought go. Whether those that stay have everything, and one of them can lead.
    pub(super) fn move_back(&mut self) -> bool {
        if self.move_back_by_handover() {
            return true;
        }
        let adding = std::mem::take(&mut self.adding);
        self.removing.clear();
        let has_intact = |update: &Self| update.members().any(|id| !update.is_damaged(id));
        let had_intact = has_intact(self);
        let drops_member = self.members().any(|id| adding.contains(&id));
        for list in [&mut self.replicas, &mut self.isr, &mut self.elr] {
            list.retain(|id| !adding.contains(id));
        }
        let has_heir = !self.isr.is_empty() || !self.elr.is_empty();
        let can_lead = self.first(Self::can_lead).is_some();
        // A member that is down may come back without its latest records, so it cannot stand in for one that goes.
        let may_wait = self.old.leader.is_none() && !drops_member;
        has_heir && (has_intact(self) || !had_intact) && (can_lead || may_wait)
    }

    /// The partition as it was.
    pub(super) const fn old(&self) -> &PartitionImage {
        self.old
    }

    /// Who is in sync now. The same members in another order are no change.
    pub(super) fn set_isr(&mut self, members: &[BrokerId]) {
        let is_same = members.len() == self.isr.len()
            && members.iter().all(|member| self.isr.contains(member));
        if !is_same {
            self.isr = members.to_vec();
        }
    }

    /// Whether the leader may lack records.
    pub(super) const fn set_recovery_state(&mut self, state: RecoveryState) {
        self.recovery_state = state;
    }

    /// The facts, if anything is different.
    pub(super) fn build(mut self, topic: TopicId, index: PartitionIndex) -> Option<Facts> {
        match self.appointed {
            Some(leader) if self.isr.contains(&leader) => self.leader = Some(leader),
            Some(leader) => self.lead_uncleanly(leader),
            None => self.settle_or_ask_leader(topic),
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
            // A partition that used up its epochs keeps its leader: it changes no more.
            old.change_in_next_epoch(topic, index)?
        } else {
            old.change(topic, index)?
        };
        let change = PartitionChange {
            replicas: changed(&self.replicas, &old.replicas),
            directories: self.moved_directories(),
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
        let is_asked = self.handover == Handover::Asked;
        let stays_asked = old.is_handing_over && !is_new_leader;
        let handover = (is_asked != stays_asked).then_some(is_asked);
        (is_different || handover.is_some()).then_some(Facts { change, handover })
    }

    /// Draws the consequences of the change for the ISR, the ELR, a move and the leader.
    fn settle(&mut self, topic: TopicId) {
        self.eject_damaged();
        self.complete_reassignment();
        self.eject_full();
        self.eject_sidelined(topic);
        self.settle_elr();
        if !self.keeps_full_coordinator(topic) {
            self.elect();
        }
    }

    /// The directories, if a replica lies elsewhere now.
    fn moved_directories(&self) -> Option<Vec<[u8; 16]>> {
        let is_news = |(broker, directory): &(BrokerId, DirectoryId)| {
            self.replicas.contains(broker) && self.old.directory_of(*broker) != Some(*directory)
        };
        if !self.moved.iter().any(is_news) {
            return None;
        }
        let directories = self.replicas.iter().map(|replica| {
            let directory = self.directory_of(*replica);
            directory
                .unwrap_or(DIRECTORY_UNASSIGNED)
                .uuid()
                .into_bytes()
        });
        Some(directories.collect())
    }

    fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let moved = self.moved.iter().find(|(moved, _)| *moved == broker);
        moved.map_or_else(
            || self.old.directory_of(broker),
            |(_, directory)| Some(*directory),
        )
    }

    fn is_damaged(&self, broker: BrokerId) -> bool {
        self.directory_of(broker).map(Location::of) == Some(Location::Damaged)
    }

    /// The members of the ISR, then those of the ELR.
    fn members(&self) -> impl Iterator<Item = BrokerId> {
        let members = self.isr.iter().chain(&self.elr).copied();
        members.filter(|id| !self.unclean.contains(id))
    }

    /// Takes damaged replicas out of the ISR and the ELR, except one that has to lead. If nobody can lead, they all stay eligible.
    fn eject_damaged(&mut self) {
        let mut damaged = self.replicas.clone();
        damaged.retain(|id| self.is_damaged(*id));
        if damaged.is_empty() {
            return;
        }
        if !self.members().any(|id| self.is_acceptable(id)) {
            let leader = self.leader.filter(|leader| self.isr.contains(leader));
            let is_available = |id: &BrokerId| self.is_available(*id);
            let leader = leader.filter(is_available);
            let Some(last) = leader.or_else(|| self.members().find(is_available)) else {
                return;
            };
            damaged.retain(|id| *id != last);
        }
        for id in damaged {
            self.lose(id);
        }
    }

    fn is_full(&self, broker: BrokerId) -> bool {
        self.candidates
            .image
            .is_full(broker, self.directory_of(broker))
    }

    /// Whether a replica with room can lead.
    fn has_room(&self) -> bool {
        let mut replicas = self.replicas.iter();
        replicas.any(|id| self.is_valid(*id) && !self.is_full(*id))
    }

    /// Takes full replicas out of the ISR, the leader last, so that commits do not wait for them. Going below the minimum would
    /// help no writer, and would freeze the high watermark of a new leader short of records that are already committed.
    fn eject_full(&mut self) {
        while self.isr.len() > self.min_isr() {
            let full = self.isr.iter().copied().filter(|id| self.is_full(*id));
            match full.min_by_key(|id| self.leader == Some(*id)) {
                Some(id) if self.has_room() => self.leave_isr(id),
                _ => return,
            }
        }
    }

    fn is_sidelined(&self, broker: BrokerId) -> bool {
        self.candidates.image.ailment(broker).is_some()
    }

    /// Takes sidelined replicas out of the ISR, as long as enough members remain and one of them can lead.
    fn eject_sidelined(&mut self, topic: TopicId) {
        while let Some(&id) = self
            .isr
            .iter()
            .find(|id| self.is_sidelined(**id) && !self.adding.contains(id))
            && self.isr.len() > self.candidates.image.isr_floor(topic).max(self.min_isr())
            && self
                .isr
                .iter()
                .any(|id| self.is_valid(*id) && !self.is_sidelined(*id))
        {
            self.leave_isr(id);
        }
    }

    /// A coordinator still appends on a full disk, but a follower does not. If the ISR cannot do without the full leader of an
    /// internal topic, another leader could therefore commit nothing.
    fn keeps_full_coordinator(&self, topic: TopicId) -> bool {
        let stays = |id: BrokerId| {
            self.is_full(id)
                && self.isr.contains(&id)
                && self.is_acceptable(id)
                && self.candidates.is_wanted(id)
        };
        let topics = self.candidates.image.topics();
        self.leader.is_some_and(stays)
            && topics.by_id(topic).is_some_and(|it| is_internal(it.name()))
    }

    /// All target replicas must be in sync, not only the joining ones (KAFKA-15665). They must also be intact, because a replica
    /// that the move removes may hold the only copy of a damaged range.
    fn complete_reassignment(&mut self) {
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
        let (target, target_isr) = (keep(&self.replicas), keep(&self.isr));
        // A full or sidelined replica that stays cannot catch up, and two moves that are to free two disks would wait for each other.
        // The move ends without it if that leaves no fewer replicas in sync than there were before.
        let before = self.isr.iter().filter(|id| !self.adding.contains(id));
        let minimum = self.min_insync_replicas.of(target.len()).min(target.len());
        let has_enough = target_isr.len() >= before.count().max(minimum);
        let is_excused = |id: &BrokerId| {
            has_enough && (self.is_full(*id) || self.is_sidelined(*id)) && !self.adding.contains(id)
        };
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

    /// The minimum of in-sync replicas for those that count now; a leader is told of them in the same change.
    fn min_isr(&self) -> usize {
        let settled = self.replicas.len() - self.adding.len();
        self.min_insync_replicas.of(settled).min(settled)
    }

    /// Replicas that leave an ISR below the minimum stay eligible to lead (KIP-966); once it has the minimum again they don't.
    fn settle_elr(&mut self) {
        if self.isr.len() >= self.min_isr() {
            self.elr.clear();
            self.last_known_elr.clear();
            return;
        }
        for member in &self.old.isr {
            if !self.elr.contains(member) {
                self.elr.push(*member);
            }
        }
        let (isr, unclean, replicas) = (&self.isr, &self.unclean, &self.replicas);
        self.elr.retain(|member| {
            !isr.contains(member) && !unclean.contains(member) && replicas.contains(member)
        });
        let last_leader = self.old.leader.or_else(|| self.old.isr.first().copied());
        let last_leader = last_leader.filter(|_| self.isr.is_empty() && !self.old.isr.is_empty());
        if self.candidates.can_describe_logs() {
            self.remember_members(last_leader);
        } else {
            self.remember_leader(last_leader);
        }
    }

    /// Keeps every replica that left the ISR or the ELR uncleanly while the high watermark stood still. Each of them once had all
    /// acknowledged records. The last leader comes first, because a lower feature level elects the first one.
    fn remember_members(&mut self, last_leader: Option<BrokerId>) {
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

    /// Below feature level 7 only the last leader is kept, because it probably has the longest log.
    fn remember_leader(&mut self, last_leader: Option<BrokerId>) {
        if let Some(leader) = last_leader {
            self.last_known_elr = vec![leader];
        }
        // A cancelled move may have removed the last leader and its log. Added again, it would be elected with an empty one.
        if self
            .last_known_elr
            .iter()
            .any(|id| !self.replicas.contains(id))
        {
            self.last_known_elr = self.elr.first().copied().into_iter().collect();
        }
    }

    fn elect(&mut self) {
        let is_wanted = |id: &BrokerId| self.candidates.is_wanted(*id);
        let is_fit = |id: BrokerId| self.is_valid(id) && !(self.is_full(id) && self.has_room());
        let first = self.replicas.first().copied();
        let preferred = first.filter(|first| self.is_first_preferred && is_fit(*first));
        let stays = self.leader.filter(|leader| is_fit(*leader));
        let wanted = preferred
            .filter(is_wanted)
            .or_else(|| stays.filter(is_wanted))
            .or_else(|| self.first(|_, id| is_fit(id) && is_wanted(&id)));
        let fit = wanted.or(stays).or_else(|| self.first(|_, id| is_fit(id)));
        if let Some(leader) = fit.or_else(|| self.first(Self::can_lead)) {
            self.take_lead(leader);
        } else if let Some(unclean) = self.unclean_winner() {
            self.lead_uncleanly(unclean);
        } else {
            self.leader = None;
        }
    }

    fn lead_uncleanly(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        self.isr = vec![leader];
        self.elr.clear();
        self.last_known_elr.clear();
        self.recovery_state = RecoveryState::Recovering;
    }

    fn take_lead(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        if self.isr.contains(&leader) {
            return;
        }
        // Out of the ELR: nobody else is in sync with it yet.
        self.isr = vec![leader];
        self.elr.retain(|member| *member != leader);
        let is_kept = self.candidates.can_describe_logs();
        self.last_known_elr
            .retain(|member| is_kept && *member != leader);
        if self.isr.len() >= self.min_isr() {
            // The high watermark moves again, so the others' claims end here.
            self.elr.clear();
            self.last_known_elr.clear();
        }
    }

    /// The last leader alone, if nobody else can be better; else, where allowed, anybody.
    fn unclean_winner(&self) -> Option<BrokerId> {
        if self.is_recovered_by_logs() {
            return None;
        }
        let last_known = self.last_known_elr.first().copied();
        let last_known = last_known.filter(|_| self.isr.is_empty() && self.elr.is_empty());
        let anybody = || {
            let intact = self.first(Self::is_acceptable);
            let found = intact.or_else(|| self.first(Self::is_available));
            found.filter(|_| self.is_unclean_election_allowed)
        };
        last_known
            .filter(|broker| self.is_available(*broker))
            .or_else(anybody)
    }

    fn first(&self, is_right: impl Fn(&Self, BrokerId) -> bool) -> Option<BrokerId> {
        self.replicas
            .iter()
            .copied()
            .find(|replica| is_right(self, *replica))
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        self.isr.contains(&broker) || (self.isr.is_empty() && self.elr.contains(&broker))
    }

    fn is_valid(&self, broker: BrokerId) -> bool {
        self.is_eligible(broker) && self.is_acceptable(broker)
    }

    /// Like `is_valid`, but a damaged replica passes too. `eject_damaged` leaves one eligible only if no intact replica can lead.
    fn can_lead(&self, broker: BrokerId) -> bool {
        self.is_eligible(broker) && self.is_available(broker)
    }

    fn is_available(&self, broker: BrokerId) -> bool {
        let directory = self.directory_of(broker);
        self.replicas.contains(&broker) && self.candidates.is_available(broker, directory)
    }

    fn is_acceptable(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker)
            && self
                .candidates
                .is_acceptable(broker, self.directory_of(broker))
    }
}

#[cfg(test)]
mod tests;
