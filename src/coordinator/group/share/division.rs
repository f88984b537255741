//! The target assignment of a share group that divides its partitions.
//!
//! A pass divides each topic anew. In a small group it takes one heartbeat. In a large one each heartbeat does its member's part of the
//! pass, and a pause separates two passes. Meanwhile a new member shares one partition of each topic with others, which is always safe.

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

/// Nothing of it is durable. A new coordinator starts from what the members have.
#[derive(Clone, Debug, Default)]
pub(super) struct Division {
    target: BTreeMap<MemberId, Partitions>,
    /// Whether members and topics are as they were when the last pass began.
    is_current: bool,
    /// The topics that the pass has not reached.
    waiting: Vec<Arc<str>>,
    /// How many of them a heartbeat divides, at least.
    topics_at_once: usize,
    next_pass: MonoMillis,
}

impl Division {
    /// Members or topics have changed.
    pub(super) const fn invalidate(&mut self) {
        self.is_current = false;
    }

    pub(super) fn restore(&mut self, id: MemberId, assigned: Partitions) {
        self.target.insert(id, assigned);
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        self.target.remove(id);
        self.invalidate();
    }

    /// Does one heartbeat's part of the work.
    pub(super) fn advance(
        &mut self,
        cx: &Cx<'_>,
        members: &BTreeMap<MemberId, ShareMember>,
        topics: &Counts<Arc<str>>,
    ) {
        if self.waiting.is_empty() && !self.is_current && cx.now >= self.next_pass {
            self.begin_pass(cx, members.len(), topics);
        }
        if self.waiting.is_empty() {
            return;
        }
        for id in members.keys() {
            self.target.entry(id.clone()).or_default();
        }
        // One round of heartbeats ends the pass, however many members have left.
        let own_part = topics.keys().len().div_ceil(members.len().max(1));
        let rest = self
            .waiting
            .len()
            .saturating_sub(own_part.max(self.topics_at_once));
        for name in self.waiting.split_off(rest) {
            let Some(topic) = cx.image.topics().by_name(&name) else {
                continue;
            };
            // Both maps have the same keys.
            let all = members.values().zip(self.target.values_mut());
            let subscribers =
                all.filter_map(|(member, own)| member.topics.contains(&name).then_some(own));
            assignor::assign(topic, subscribers.collect());
        }
    }

    fn begin_pass(&mut self, cx: &Cx<'_>, member_count: usize, topics: &Counts<Arc<str>>) {
        let existing = topics
            .keys()
            .filter_map(|name| cx.image.topics().by_name(name));
        let topic_work: usize = existing
            .map(|topic| member_count + topic.partition_count())
            .sum();
        let work = pace::MEMBER_WORK * member_count + topic_work;
        self.is_current = true;
        self.waiting = topics.keys().cloned().collect();
        self.topics_at_once =
            (self.waiting.len().saturating_mul(cx.settings.work_at_once) / work.max(1)).max(1);
        self.next_pass = cx.now.saturating_add(pace::pause_after(work, cx.settings));
    }

    /// What the member is to have now: at least one partition of each of its topics, and nothing else.
    pub(super) fn target_of(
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
