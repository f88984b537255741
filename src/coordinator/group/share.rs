//! A share group at its coordinator: its members, their assignment, and its progress in each
//! partition (decision 0041).
//!
//! By default every member gets all partitions of its topics, so a stuck or dead member cannot
//! block a partition for the others. A new assignment takes effect with a member's next heartbeat,
//! and nothing is revoked first.

mod assignor;
mod members;
mod messages;
mod offsets;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_storage::time::MonoMillis;

use self::target::TargetAssignment;
use super::counts::Counts;
use super::effects::Effects;
use super::error::GroupError;
use super::heap;
use super::names::{GroupId, MemberId};
use super::record::{Fact, Record};
use super::request::Listed;
use crate::core::deadlines::Deadlines;
use crate::share::{SnapshotWithDelta, Span};

pub use messages::{
    AlterShareOffsets, DeleteShareOffsets, DescribeShare, FetchShareOffsets, ShareDescribed,
    ShareFact, ShareGroupValue, ShareHeartbeat, ShareMember, ShareOffsets, SharePartition,
    StoreShare,
};

#[derive(Clone, Debug)]
pub(super) struct ShareGroup {
    id: GroupId,
    value: ShareGroupValue,
    members: BTreeMap<MemberId, ShareMember>,
    partitions: BTreeMap<SharePartition, SnapshotWithDelta>,
    /// How many members subscribe to each topic.
    subscribed: Counts<Arc<str>>,
    /// The target assignment. It is unused if every member gets all partitions of its topics, which
    /// is the default.
    target_assignment: TargetAssignment,
    /// Whether the next heartbeat must look for newly created topics. Set initially and after a
    /// change of the cluster metadata.
    are_topics_stale: bool,
    sessions: Deadlines<MemberId>,
    /// The estimated memory use of the members' subscriptions and assignments. `replay` updates
    /// this total for each member record.
    member_bytes: usize,
    span_count: usize,
}

impl ShareGroup {
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            value: ShareGroupValue {
                epoch: 1,
                topics: BTreeMap::new(),
            },
            members: BTreeMap::new(),
            partitions: BTreeMap::new(),
            subscribed: Counts::default(),
            target_assignment: TargetAssignment::default(),
            are_topics_stale: true,
            sessions: Deadlines::default(),
            member_bytes: 0,
            span_count: 0,
        }
    }

    pub(super) fn replay(&mut self, fact: ShareFact) {
        match &fact {
            ShareFact::Group(_) => self.store_fact(fact),
            ShareFact::Member(id, member) => {
                self.member_bytes += member.as_ref().map_or(0, heap::share_member_bytes);
                self.member_bytes -= self.members.get(id).map_or(0, heap::share_member_bytes);
                self.store_fact(fact);
            }
            &(ShareFact::Partition(of, _) | ShareFact::Supplement(of, _)) => {
                self.span_count -= self
                    .partitions
                    .get(&of)
                    .map_or(0, SnapshotWithDelta::span_count);
                self.store_fact(fact);
                self.span_count += self
                    .partitions
                    .get(&of)
                    .map_or(0, SnapshotWithDelta::span_count);
            }
        }
    }

    /// Applies `fact` without updating the estimate of memory use.
    fn store_fact(&mut self, fact: ShareFact) {
        match fact {
            ShareFact::Group(Some(value)) => self.value = value,
            ShareFact::Group(None) => {}
            ShareFact::Member(id, member) => self.put_member(id, member),
            ShareFact::Partition(of, Some(stored)) => {
                self.partitions.entry(of).or_default().set_snapshot(stored);
            }
            ShareFact::Supplement(of, supplement) => {
                if let Some(logged) = self.partitions.get_mut(&of) {
                    logged.set_delta(supplement);
                }
            }
            ShareFact::Partition(of, None) => drop(self.partitions.remove(&of)),
        }
    }

    /// Stores the member, or removes it if `member` is `None`.
    fn put_member(&mut self, id: MemberId, member: Option<ShareMember>) {
        let old = self.members.remove(&id);
        let old_topics = old.as_ref().map(|it| &it.topics);
        let new_topics = member.as_ref().map(|it| &it.topics);
        if old_topics != new_topics {
            for topic in new_topics.into_iter().flatten() {
                self.subscribed.add(topic);
            }
            for topic in old_topics.into_iter().flatten() {
                self.subscribed.remove(topic);
            }
            self.target_assignment.invalidate();
        }
        if let Some(member) = member {
            self.members.insert(id, member);
        }
    }

    /// Applies `fact` in memory, and queues its record for the log.
    fn write_fact(&mut self, fact: ShareFact, fx: &mut Effects) {
        self.replay(fact.clone());
        fx.write(Record {
            group: self.id.clone(),
            fact: Fact::Share(fact),
        });
    }

    fn write_group_record(&mut self, fx: &mut Effects) {
        self.write_fact(ShareFact::Group(Some(self.value.clone())), fx);
    }

    pub(super) fn metadata_changed(&mut self) {
        self.are_topics_stale = true;
        self.target_assignment.invalidate();
    }

    pub(super) fn next_deadline(&self) -> Option<MonoMillis> {
        self.sessions.next()
    }

    pub(super) fn check_empty(&self) -> Result<(), GroupError> {
        if self.members.is_empty() {
            Ok(())
        } else {
            Err(GroupError::NonEmptyGroup)
        }
    }

    /// The records that delete a group without members.
    pub(super) fn tombstones(&self) -> Vec<Fact> {
        self.partition_tombstones(&|_| true)
            .into_iter()
            .chain([ShareFact::Group(None)])
            .map(Fact::Share)
            .collect()
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    pub(super) fn listed(&self) -> Listed {
        Listed {
            group: self.id.clone(),
            protocol_type: "share".into(),
            state: self.state(),
            kind: "share",
        }
    }

    pub(super) fn size_and_epoch(&self) -> (usize, i32) {
        (self.members.len(), self.value.epoch)
    }

    pub(super) fn member_heap_bytes(&self) -> usize {
        heap::MEMBER_BYTES * self.members.len() + self.member_bytes
    }

    /// Returns the number of partitions for which the group has stored state, and the estimated
    /// memory use of that state.
    pub(super) fn stored_partitions_size(&self) -> (usize, usize) {
        let count = self.partitions.len();
        let entry_bytes = heap::OFFSET_BYTES + size_of::<SnapshotWithDelta>();
        (
            count,
            entry_bytes * count + size_of::<Span>() * self.span_count,
        )
    }

    pub(super) fn contains_member(&self, member: &MemberId) -> bool {
        self.members.contains_key(member)
    }

    pub(super) fn describe(&self) -> ShareDescribed {
        ShareDescribed {
            state: self.state(),
            epoch: self.value.epoch,
            members: self.members.clone(),
        }
    }
}
