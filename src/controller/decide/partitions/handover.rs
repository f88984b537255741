//! Planned leader changes, such as preferred elections. They replace a running leader only with its
//! consent (invariant R14, decision 0051).
//!
//! The leader may have acknowledged records with `acks=1` that no follower has yet. So instead of
//! electing another replica at once, the controller asks the leader to hand over. The controller
//! withdraws that request if, at a later update of the partition, the leader no longer needs to be
//! replaced.

use std::array;
use std::iter::Flatten;

use ottla_metadata::feature::Feature;
use ottla_metadata::record::{PartitionChange, Record};
use ottla_metadata::{BrokerId, PartitionIndex, TopicId};

use super::PartitionUpdate;

/// How far a planned change of leader (a handover) has got in this partition update: whether the
/// current leader is asked to hand its leadership over, or has already agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandoverState {
    None,
    Requested,
    /// The leader has confirmed that its followers have every record that it acknowledged.
    Granted,
}

/// The metadata records that describe a change to one partition.
#[derive(Debug)]
pub(in crate::decide) struct PartitionRecords {
    pub(in crate::decide) change: PartitionChange,
    /// Whether the change is an unclean election that an operator or the topic's setting has
    /// allowed. Replicas may then truncate the committed records that the new leader lacks
    /// (invariant R9).
    pub(in crate::decide) is_unclean: bool,
    /// Whether the change elects a replica that was in neither the ISR nor the ELR, at a feature
    /// level that records this.
    pub(super) is_outsider_election: bool,
    /// The new value of the partition's `is_handing_over` flag, which asks the leader to give up
    /// its leadership. `None` if no record needs to be written for the flag.
    pub(super) handover: Option<bool>,
}

impl IntoIterator for PartitionRecords {
    type Item = Record;
    type IntoIter = Flatten<array::IntoIter<Option<Record>, 4>>;

    fn into_iter(self) -> Self::IntoIter {
        let election = self.is_unclean.then_some(Record::UncleanElection {
            topic: self.change.topic,
            partition: self.change.partition,
            leader_epoch: self.change.leader_epoch,
        });
        let outsider = self
            .is_outsider_election
            .then_some(Record::OutsiderElection {
                topic: self.change.topic,
                partition: self.change.partition,
                leader_epoch: self.change.leader_epoch,
            });
        let handover = self.handover.map(|is_asked| Record::Handover {
            topic: self.change.topic,
            partition: self.change.partition,
            is_asked,
        });
        let change = Record::PartitionChange(self.change);
        [Some(change), election, outsider, handover]
            .into_iter()
            .flatten()
    }
}

impl PartitionUpdate<'_> {
    /// Notes that the leader has agreed to the requested handover, so that this update may elect
    /// another replica.
    pub(in crate::decide) const fn grant_handover(&mut self) {
        self.handover = HandoverState::Granted;
    }

    /// Returns the current leader if it can take part in a planned leader change (a handover). Its
    /// broker must be running, its replica must be online, and the feature level must support
    /// handovers.
    fn leader_able_to_hand_over(&self) -> Option<BrokerId> {
        let image = self.eligibility.image;
        let leader = self.old.leader?;
        let registration = image.brokers().find(leader)?;
        let directory = self.directory_of(leader)?;
        let is_running = !registration.is_fenced && self.eligibility.leaving != Some(leader);
        let has_log = self.replicas.contains(&leader) && registration.is_online(directory);
        let can_hand_over = image.supports(Feature::Handovers);
        (is_running && has_log && can_hand_over).then_some(leader)
    }

    pub(super) fn elect_or_request_handover(&mut self, topic: TopicId, index: PartitionIndex) {
        let Some(leader) = self.leader_able_to_hand_over() else {
            return self.derive_isr_and_leader(topic, index);
        };
        let mut asking = self.clone();
        let is_stopping = !self.is_active_and_online(leader);
        if is_stopping {
            self.remove_from_isr(leader);
        }
        self.derive_isr_and_leader(topic, index);
        let is_replaced = self.leader.is_some_and(|new| new != leader);
        if is_replaced && self.handover != HandoverState::Granted {
            asking.request_handover(leader, self);
            *self = asking;
        }
    }

    /// Keeps `leader` for now, and asks it to hand over its leadership. A reassignment that would
    /// remove the leader stays in progress.
    ///
    /// `settled` is the partition as it would be if the leader were replaced at once. If `settled`
    /// lists a follower as a replica but not in the ISR, that follower leaves the ISR now, without
    /// waiting for the handover.
    fn request_handover(&mut self, leader: BrokerId, settled: &Self) {
        self.handover = HandoverState::Requested;
        if !self.isr.contains(&leader) {
            let position = self.old.isr.iter().take_while(|id| **id != leader).count();
            self.isr.insert(position.min(self.isr.len()), leader);
        }
        self.eject_damaged_replicas();
        let is_ejected = |id: &BrokerId| settled.replicas.contains(id) && !settled.isr.contains(id);
        self.isr.retain(|id| *id == leader || !is_ejected(id));
        self.update_elr();
    }

    /// Cancels a reassignment by starting another one back to the old replicas. Does nothing and
    /// returns false unless both of these hold:
    ///
    /// - One of the replicas being added is already the leader, and is able to hand its leadership
    ///   over.
    /// - All old replicas are electable, so that the reverse reassignment can complete as soon as
    ///   the leader hands over.
    pub(super) fn try_reverse_reassignment(&mut self) -> bool {
        let leader = self.leader_able_to_hand_over();
        let is_led_by_new = leader.is_some_and(|id| self.adding.contains(&id));
        let mut settled = self.replicas.clone();
        settled.retain(|id| !self.adding.contains(id));
        let is_possible = is_led_by_new && settled.iter().all(|id| self.is_electable(*id));
        if is_possible {
            self.start_reassignment(&settled);
        }
        is_possible
    }
}
