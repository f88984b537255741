//! Estimates each group's memory use, and how much a request would add to it. The sizes come from
//! running totals, so computing them needs no scan of members or offsets.

use std::collections::BTreeSet;

use ottla_storage::time::WallMillis;

use super::{GroupKind, Groups};
use crate::group::heap;
use crate::group::names::{GroupId, InstanceId, MemberId};
use crate::group::request::Request;

/// The size and the state of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupSizeAndState {
    /// The group's memory use, without its members.
    pub(crate) bytes: usize,
    pub(crate) member_count: usize,
    /// The clients that have received a member id but have not joined with it yet.
    pub(crate) pending_count: usize,
    /// The members' memory use, including that of the pending ones.
    pub(crate) member_bytes: usize,
    /// The number of committed offsets, or of partitions for which a share group has stored state.
    pub(crate) offset_count: usize,
    /// The time of the last commit or the last change of the members, whichever is later.
    pub(crate) active_at: Option<WallMillis>,
    pub(crate) state: &'static str,
    pub(crate) is_share: bool,
}

/// The estimated bytes of memory that a request would add. `group` is set if it would create a
/// group, and `member` if it would add a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EstimatedMemoryGrowth {
    pub(crate) group: Option<usize>,
    pub(crate) member: Option<usize>,
}

impl GroupKind {
    /// Whether a joining member is already in the group. This includes a static member that returns
    /// under a new member id.
    fn contains_member(&self, member: &MemberId, instance: Option<&InstanceId>) -> bool {
        match self {
            Self::Classic(group) => group.contains_member(member, instance),
            Self::Consumer(group) => group.contains_member(member, instance),
            Self::Share(group) => group.contains_member(member),
        }
    }
}

impl Groups {
    /// Returns the groups that may have been changed, created or deleted since the last call.
    pub(crate) fn take_changed_group_ids(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.touched)
    }

    /// Returns the group's estimated memory use and its state, or `None` if there is no such group.
    pub(crate) fn group_size_and_state(&self, id: &GroupId) -> Option<GroupSizeAndState> {
        let group = self.all.get(id)?;
        let ((member_count, epoch), member_bytes) = match &group.kind {
            GroupKind::Classic(it) => (it.size_and_epoch(), it.member_heap_bytes()),
            GroupKind::Consumer(it) => (it.size_and_epoch(), it.member_heap_bytes()),
            GroupKind::Share(it) => (it.size_and_epoch(), it.member_heap_bytes()),
        };
        let (offset_count, offset_bytes) = match &group.kind {
            GroupKind::Share(it) => it.stored_partitions_size(),
            GroupKind::Classic(_) | GroupKind::Consumer(_) => {
                (group.offsets.committed_count(), group.offsets.heap_bytes())
            }
        };
        let has_had_members = member_count > 0 || epoch > 0;
        let table_bytes = heap::MEMBER_TABLES_BYTES * usize::from(has_had_members);
        // Ignore `members_changed_at` if the group never had members, because it may then be just
        // the time when the group was loaded.
        let changed_at = group.members_changed_at.filter(|_| has_had_members);
        Some(GroupSizeAndState {
            bytes: heap::GROUP_BYTES + id.as_str().len() + table_bytes + offset_bytes,
            member_count,
            pending_count: match &group.kind {
                GroupKind::Classic(it) => it.pending_member_count(),
                GroupKind::Consumer(_) | GroupKind::Share(_) => 0,
            },
            member_bytes,
            offset_count,
            active_at: group.offsets.last_commit_time().max(changed_at),
            state: group.kind.to_list_groups_entry().state,
            is_share: matches!(group.kind, GroupKind::Share(_)),
        })
    }

    /// Estimates the memory of the group and the member that the request would create if it
    /// succeeded.
    pub(crate) fn estimate_memory_growth(&self, request: &Request) -> EstimatedMemoryGrowth {
        let (id, joiner) = match request {
            Request::Join(it) => (&it.group, Some((&it.member, it.instance.as_ref()))),
            Request::ConsumerHeartbeat(it) if request.is_join() => {
                (&it.group, Some((&it.member, it.instance.as_ref())))
            }
            Request::ShareHeartbeat(it) if request.is_join() => {
                (&it.group, Some((&it.member, None)))
            }
            Request::CommitOffsets(it) if it.by.generation < 0 => (&it.group, None),
            Request::AlterShareOffsets(it) => (&it.group, None),
            _ => return EstimatedMemoryGrowth::default(),
        };
        let group = self.all.get(id);
        let is_new_member = joiner.is_some_and(|(member, instance)| {
            !group.is_some_and(|group| group.kind.contains_member(member, instance))
        });
        EstimatedMemoryGrowth {
            group: group.is_none().then(|| heap::GROUP_BYTES + request.bytes()),
            member: is_new_member.then(|| heap::MEMBER_BYTES + request.bytes()),
        }
    }
}
