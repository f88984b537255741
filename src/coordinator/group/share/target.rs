//! The target assignment of a share group that divides the partitions among its members, instead of
//! giving each member all partitions.
//!
//! A *pass* reassigns every topic. In a small group, one heartbeat completes the pass. In a large
//! group, each heartbeat assigns a few topics, and a pause separates two passes. A new member gets
//! one provisional partition of each topic that has not been reassigned yet. This is safe because
//! the members of a share group may consume the same partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_storage::time::MonoMillis;

use super::{ShareMember, assignor};
use crate::group::counts::Counts;
use crate::group::effects::Cx;
use crate::group::names::MemberId;
use crate::group::pace;
use crate::group::request::Partitions;

/// A share group's target assignment, and the progress of the pass that recomputes it topic by
/// topic. This state is not persisted. A new coordinator starts from the members' current
/// assignments.
#[derive(Clone, Debug, Default)]
pub(super) struct TargetAssignment {
    target: BTreeMap<MemberId, Partitions>,
    /// False if members or topics may have changed since the last reassignment of all topics began.
    /// Another reassignment is then needed.
    is_current: bool,
    /// The topics that the running reassignment pass has not assigned yet.
    remaining_topics: Vec<Arc<str>>,
    /// Reassigning all topics is spread over the members' heartbeats. While it handles one
    /// heartbeat, the coordinator assigns at least this many topics, or all that remain.
    topics_per_heartbeat_min: usize,
    next_pass_at: MonoMillis,
}

impl TargetAssignment {
    /// Requests a reassignment of all topics, because members or topics have changed.
    pub(super) const fn invalidate(&mut self) {
        self.is_current = false;
    }

    pub(super) fn restore_member_assignment(&mut self, id: MemberId, assigned: Partitions) {
        self.target.insert(id, assigned);
    }

    pub(super) fn remove_member(&mut self, id: &MemberId) {
        self.target.remove(id);
        self.invalidate();
    }

    /// Reassigns the next few topics, after starting a new pass over all topics if one is due.
    /// Called on heartbeats.
    pub(super) fn reassign_next_topics(
        &mut self,
        cx: &Cx<'_>,
        members: &BTreeMap<MemberId, ShareMember>,
        topics: &Counts<Arc<str>>,
    ) {
        if self.remaining_topics.is_empty() && !self.is_current && cx.now >= self.next_pass_at {
            self.begin_reassignment(cx, members.len(), topics);
        }
        if self.remaining_topics.is_empty() {
            return;
        }
        for id in members.keys() {
            self.target.entry(id.clone()).or_default();
        }
        // Assign at least `topics / members` topics in this heartbeat, so that all are assigned
        // once each member has sent a heartbeat. The quotient is recomputed each time, because
        // members may have left since the reassignment began.
        let own_part = topics.keys().len().div_ceil(members.len().max(1));
        let rest = self
            .remaining_topics
            .len()
            .saturating_sub(own_part.max(self.topics_per_heartbeat_min));
        for name in self.remaining_topics.split_off(rest) {
            let Some(topic) = cx.image.topics().by_name(&name) else {
                continue;
            };
            // `members` and `target` have the same keys, so `zip` pairs each member with its own
            // target.
            let all = members.values().zip(self.target.values_mut());
            let subscribers =
                all.filter_map(|(member, own)| member.topics.contains(&name).then_some(own));
            assignor::assign_topic(topic, subscribers.collect());
        }
    }

    fn begin_reassignment(&mut self, cx: &Cx<'_>, member_count: usize, topics: &Counts<Arc<str>>) {
        let existing = topics
            .keys()
            .filter_map(|name| cx.image.topics().by_name(name));
        let topic_work: usize = existing
            .map(|topic| member_count + topic.partition_count())
            .sum();
        let work = pace::WORK_UNITS_PER_MEMBER * member_count + topic_work;
        self.is_current = true;
        self.remaining_topics = topics.keys().cloned().collect();
        self.topics_per_heartbeat_min = (self
            .remaining_topics
            .len()
            .saturating_mul(cx.settings.work_at_once)
            / work.max(1))
        .max(1);
        self.next_pass_at = cx
            .now
            .saturating_add(pace::pause_duration_for_work(work, cx.settings));
    }

    /// Updates the member's target assignment to match its subscription, and returns the
    /// assignment. If the member has no assignment yet for a subscribed topic, it gets one of the
    /// topic's partitions to start with, until the topic is next reassigned.
    pub(super) fn refresh_member_assignment(
        &mut self,
        image: &MetadataImage,
        id: &MemberId,
        member: &ShareMember,
    ) -> Partitions {
        let mut before = self.target.remove(id).unwrap_or_default();
        let mut own = Partitions::new();
        for topic in member
            .topics
            .iter()
            .filter_map(|name| image.topics().by_name(name))
        {
            let Some(position) = self.target.len().checked_rem(topic.partition_count()) else {
                continue;
            };
            let provisional = || BTreeSet::from_iter(PartitionIndex::from_position(position));
            own.insert(
                topic.id(),
                before.remove(&topic.id()).unwrap_or_else(provisional),
            );
        }
        self.target.insert(id.clone(), own.clone());
        own
    }
}
