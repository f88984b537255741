//! The classic group's part in an online conversion to or from a consumer group (KIP-848).

use std::sync::Arc;

use bytes::Bytes;

use super::join::refuse_waiting_requests;
use super::member::{ClassicMember, Member};
use super::state::State;
use super::{CONSUMER, ClassicGroup};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::{GroupId, MemberId};

impl ClassicGroup {
    /// Returns the members, so that the caller can upgrade this group to a consumer group. Waiting
    /// `JoinGroup` and `SyncGroup` requests fail with `RebalanceInProgress`, so that their clients
    /// join the new group.
    pub(crate) fn into_members(mut self, fx: &mut Effects) -> Vec<ClassicMember> {
        self.refuse_static_rejoins(fx);
        let members = self.members.iter();
        members
            .map(|member| {
                refuse_waiting_requests(member, &GroupError::RebalanceInProgress, fx);
                member.details.clone()
            })
            .collect()
    }

    /// Checks that the members' records will fit in one batch after an upgrade to a consumer group.
    /// The records can grow, because a consumer group stores every protocol that a member offers,
    /// and a classic group stores only the chosen protocol.
    pub(in crate::group) fn check_upgrade_size(&self, cx: &Cx<'_>) -> Result<(), GroupError> {
        if self.members.memory_bytes() > cx.settings.event_bytes_max {
            return Err(GroupError::TooLarge);
        }
        Ok(())
    }

    /// The protocol chosen for the current generation. `None` if the generation has no members.
    pub(crate) fn protocol(&self) -> Option<&Arc<str>> {
        self.protocol.as_ref()
    }

    /// Creates the classic group that replaces a consumer group, and writes its record. The new
    /// group is `Stable`, or `Empty` if it has no members. `assign` maps a member's id and
    /// subscription to the member's assignment.
    ///
    /// If the group has members, the caller must then [start](Self::start) it. If `members` omits
    /// any member of the consumer group, the caller must also call [rebalance](Self::rebalance).
    pub(crate) fn of_members(
        cx: &Cx<'_>,
        id: GroupId,
        generation: i32,
        members: Vec<ClassicMember>,
        mut assign: impl FnMut(&MemberId, &Bytes) -> Bytes,
        fx: &mut Effects,
    ) -> Self {
        let mut group = Self::new(id);
        group.generation = generation;
        group.protocol_type = CONSUMER.into();
        for member in members {
            group.members.insert(Member::new(member, false));
        }
        group.protocol = group.members.choose_protocol();
        let protocol = group.protocol.clone().unwrap_or_default();
        group
            .members
            .set_assignments(|member| assign(&member.member, &member.metadata(&protocol)));
        let state = if group.members.is_empty() {
            State::Empty
        } else {
            State::Stable
        };
        group.enter_state(cx, state);
        group.write_group_record(fx);
        group
    }
}
