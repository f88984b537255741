//! One partition's change: who is in sync, who may lead, who leads, and which epochs that bumps.
//!
//! - A change that changes nothing is no record; every other one bumps the partition epoch (M2).
//! - The leader epoch rises if the leader changes, to nobody included, or if a replica was removed. It rises, too, when the
//!   replicas that a move has added begin to count for `min.insync.replicas`: a leader that has not heard of it would commit
//!   what fewer have.
//! - The ELR holds who left the ISR below the minimum with everything acknowledged (KIP-966): as the
//!   high watermark stands still there, it can lead without loss. ottla always works so.

use ottla_config::MinInsyncReplicas;
use ottla_metadata::ids::DIRECTORY_UNASSIGNED;
use ottla_metadata::image::{Assignments, RecoveryState};
use ottla_metadata::record::PartitionChange;
use ottla_metadata::{
    BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicId, TopicImage,
};
use ottla_storage::ids::DirectoryId;

use crate::decide::Settings;
use crate::decide::topics::only_directory;

/// Who may lead at all: active brokers whose directory of the replica is online.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidates<'a> {
    image: &'a MetadataImage,
    /// Counts as active although the image says otherwise.
    entering: Option<BrokerId>,
    /// Counts as inactive although the image says otherwise.
    leaving: Option<BrokerId>,
}

impl<'a> Candidates<'a> {
    /// As the image says.
    pub(super) const fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            entering: None,
            leaving: None,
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

    /// Whether a broker is given leaderships that others could have.
    fn is_wanted(self, broker: BrokerId) -> bool {
        self.image.assignments(broker) == Assignments::All
    }

    fn is_acceptable(self, broker: BrokerId, directory: Option<DirectoryId>) -> bool {
        let Some(registration) = self.image.brokers().find(broker) else {
            return false;
        };
        let is_active = (registration.is_active() || self.entering == Some(broker))
            && self.leaving != Some(broker);
        is_active && directory.is_some_and(|directory| registration.is_online(directory))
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
    unclean: Option<BrokerId>,
    /// Replicas that lie elsewhere than the old state says.
    moved: Vec<(BrokerId, DirectoryId)>,
    min_insync_replicas: MinInsyncReplicas,
    is_unclean_election_allowed: bool,
    is_first_preferred: bool,
}

impl<'a> PartitionUpdate<'a> {
    /// Begins with the partition as it is, under the settings of its topic.
    pub(super) fn of(
        settings: &Settings,
        image: &'a MetadataImage,
        topic: &TopicImage,
        partition: &'a PartitionImage,
    ) -> Self {
        let config = settings.topic_config(image, topic);
        Self::new(
            partition,
            Candidates::new(image),
            config.min_insync_replicas,
            config.unclean_leader_election,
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
            unclean: None,
            moved: Vec::new(),
            min_insync_replicas,
            is_unclean_election_allowed,
            is_first_preferred: false,
        }
    }

    /// Lets the first replica lead if it may, whoever leads now.
    pub(super) const fn prefer_first(&mut self) {
        self.is_first_preferred = true;
    }

    /// Takes a broker out of the ISR: it has everything acknowledged so far.
    pub(super) fn leave_isr(&mut self, broker: BrokerId) {
        self.isr.retain(|member| *member != broker);
    }

    /// Takes a broker out of ISR and ELR: it may have lost acknowledged records.
    pub(super) fn lose(&mut self, broker: BrokerId) {
        self.unclean = Some(broker);
        self.leave_isr(broker);
    }

    /// Takes away all that a replica had a claim to: another one has taken its place.
    pub(super) fn replace(&mut self, broker: BrokerId) {
        self.lose(broker);
        self.last_known_elr.retain(|member| *member != broker);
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
        let adding = std::mem::take(&mut self.adding);
        self.removing.clear();
        for list in [&mut self.replicas, &mut self.isr, &mut self.elr] {
            list.retain(|id| !adding.contains(id));
        }
        let has_heir = !self.isr.is_empty() || !self.elr.is_empty();
        has_heir && (self.old.leader.is_none() || self.first(Self::is_valid).is_some())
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

    /// The fact, if anything is different.
    pub(super) fn build(
        mut self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<PartitionChange> {
        self.complete_reassignment();
        self.settle_elr();
        self.elect();
        let old = self.old;
        let changed = |new: &[BrokerId], old: &[BrokerId]| {
            (new != old).then(|| new.iter().map(|id| id.get()).collect::<Vec<_>>())
        };
        let is_new_leader = self.leader != old.leader;
        let lost_a_replica = old.replicas.iter().any(|id| !self.replicas.contains(id));
        let counts_now = |id: &BrokerId| self.replicas.contains(id) && !self.adding.contains(id);
        let has_grown = old.adding_replicas.iter().any(counts_now);
        let bumped = if is_new_leader || lost_a_replica || has_grown {
            // A partition that used up its epochs keeps its leader: it changes no more.
            old.leader_epoch.next()?
        } else {
            old.leader_epoch
        };
        let change = PartitionChange {
            topic: topic.to_bytes(),
            partition: index.get(),
            replicas: changed(&self.replicas, &old.replicas),
            directories: self.moved_directories(),
            isr: changed(&self.isr, &old.isr),
            elr: changed(&self.elr, &old.elr),
            last_known_elr: changed(&self.last_known_elr, &old.last_known_elr),
            adding: changed(&self.adding, &old.adding_replicas),
            removing: changed(&self.removing, &old.removing_replicas),
            leader: is_new_leader.then(|| BrokerId::to_wire(self.leader)),
            leader_epoch: bumped.get(),
            partition_epoch: old.partition_epoch.next()?.get(),
            recovering: (self.recovery_state != old.recovery_state)
                .then_some(self.recovery_state == RecoveryState::Recovering),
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
        is_different.then_some(change)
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

    /// All target replicas must be in sync, not only the joining ones (KAFKA-15665).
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
        let is_complete = !target_isr.is_empty() && target.iter().all(|id| target_isr.contains(id));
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
        let (isr, unclean, replicas) = (&self.isr, self.unclean, &self.replicas);
        self.elr.retain(|member| {
            !isr.contains(member) && unclean != Some(*member) && replicas.contains(member)
        });
        if self.isr.is_empty() && !self.old.isr.is_empty() {
            // The last leader has the longest log of those that are left.
            let last = self.old.leader.or_else(|| self.old.isr.first().copied());
            self.last_known_elr = last.into_iter().collect();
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
        let first = self.replicas.first().copied();
        let preferred = first.filter(|first| self.is_first_preferred && self.is_valid(*first));
        let stays = self.leader.filter(|leader| self.is_valid(*leader));
        let wanted = preferred
            .filter(is_wanted)
            .or_else(|| stays.filter(is_wanted))
            .or_else(|| self.first(|update, id| update.is_valid(id) && is_wanted(&id)));
        if let Some(leader) = wanted.or(stays).or_else(|| self.first(Self::is_valid)) {
            self.take_lead(leader);
        } else if let Some(unclean) = self.unclean_winner() {
            self.leader = Some(unclean);
            self.isr = vec![unclean];
            self.elr.clear();
            self.last_known_elr.clear();
            self.recovery_state = RecoveryState::Recovering;
        } else {
            self.leader = None;
        }
    }

    fn take_lead(&mut self, leader: BrokerId) {
        self.leader = Some(leader);
        if self.isr.contains(&leader) {
            return;
        }
        // Out of the ELR: nobody else is in sync with it yet.
        self.isr = vec![leader];
        self.elr.retain(|member| *member != leader);
        self.last_known_elr.clear();
        if self.isr.len() >= self.min_isr() {
            // The high watermark moves again, so the others' claims end here.
            self.elr.clear();
        }
    }

    /// The last leader alone, if nobody else can be better; else, where allowed, anybody.
    fn unclean_winner(&self) -> Option<BrokerId> {
        let last_known = match self.last_known_elr.as_slice() {
            [only] if self.isr.is_empty() && self.elr.is_empty() => Some(*only),
            _ => None,
        };
        last_known
            .filter(|broker| self.is_acceptable(*broker))
            .or_else(|| {
                let allowed = self.is_unclean_election_allowed;
                self.first(|update, replica| allowed && update.is_acceptable(replica))
            })
    }

    fn first(&self, is_right: impl Fn(&Self, BrokerId) -> bool) -> Option<BrokerId> {
        self.replicas
            .iter()
            .copied()
            .find(|replica| is_right(self, *replica))
    }

    fn is_valid(&self, broker: BrokerId) -> bool {
        let is_eligible =
            self.isr.contains(&broker) || (self.isr.is_empty() && self.elr.contains(&broker));
        is_eligible && self.is_acceptable(broker)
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
