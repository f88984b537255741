//! A share group at its coordinator: its members, their assignment, and its progress in each partition (decision 0041).
//!
//! By default every member gets all partitions of its topics, so a member that hangs or is gone keeps no partition from the others.
//! A new assignment takes effect with a member's next heartbeat, and nothing is revoked first.

mod assignor;
mod members;
mod messages;
mod offsets;

use std::collections::BTreeMap;

use ottla_storage::time::MonoMillis;

use super::effects::Effects;
use super::error::GroupError;
use super::heap;
use super::names::{GroupId, MemberId};
use super::record::{Fact, Record};
use super::request::{Listed, Partitions};
use crate::core::deadlines::Deadlines;
use crate::share::{Logged, Span};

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
    partitions: BTreeMap<SharePartition, Logged>,
    /// Only a group that divides its partitions needs a target. A new coordinator derives it from what the members have.
    target: BTreeMap<MemberId, Partitions>,
    /// Whether members or topics have changed since the last heartbeat.
    is_target_stale: bool,
    sessions: Deadlines<MemberId>,
    /// The memory of the members' subscriptions and assignments, and the spans of all partitions. `replay` counts both.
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
            target: BTreeMap::new(),
            is_target_stale: true,
            sessions: Deadlines::default(),
            member_bytes: 0,
            span_count: 0,
        }
    }

    pub(super) fn replay(&mut self, fact: ShareFact) {
        match &fact {
            ShareFact::Group(_) => self.apply(fact),
            ShareFact::Member(id, member) => {
                self.member_bytes += member.as_ref().map_or(0, heap::of_share_member);
                self.member_bytes -= self.members.get(id).map_or(0, heap::of_share_member);
                self.apply(fact);
            }
            &(ShareFact::Partition(of, _) | ShareFact::Supplement(of, _)) => {
                self.span_count -= self.partitions.get(&of).map_or(0, Logged::span_count);
                self.apply(fact);
                self.span_count += self.partitions.get(&of).map_or(0, Logged::span_count);
            }
        }
    }

    fn apply(&mut self, fact: ShareFact) {
        match fact {
            ShareFact::Group(Some(value)) => self.value = value,
            ShareFact::Group(None) => {}
            ShareFact::Member(id, Some(member)) => drop(self.members.insert(id, member)),
            ShareFact::Member(id, None) => drop(self.members.remove(&id)),
            ShareFact::Partition(of, Some(stored)) => {
                self.partitions.entry(of).or_default().set_snapshot(stored);
            }
            ShareFact::Supplement(of, supplement) => {
                if let Some(logged) = self.partitions.get_mut(&of) {
                    logged.set_supplement(supplement);
                }
            }
            ShareFact::Partition(of, None) => drop(self.partitions.remove(&of)),
        }
    }

    fn write(&mut self, fact: ShareFact, fx: &mut Effects) {
        self.replay(fact.clone());
        fx.write(Record {
            group: self.id.clone(),
            fact: Fact::Share(fact),
        });
    }

    fn write_value(&mut self, fx: &mut Effects) {
        self.write(ShareFact::Group(Some(self.value.clone())), fx);
    }

    pub(super) fn metadata_changed(&mut self) {
        self.is_target_stale = true;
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
        heap::MEMBER * self.members.len() + self.member_bytes
    }

    /// The number of partitions with progress, and the memory of that progress.
    pub(super) fn progress_count_and_heap_bytes(&self) -> (usize, usize) {
        let count = self.partitions.len();
        let entry_bytes = heap::OFFSET + size_of::<Logged>();
        (
            count,
            entry_bytes * count + size_of::<Span>() * self.span_count,
        )
    }

    pub(super) fn has_place_for(&self, member: &MemberId) -> bool {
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
