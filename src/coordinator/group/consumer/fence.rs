//! Removes members that leave, or that are fenced because they have missed a deadline.
//!
//! - A removed member owns no partitions, and no record refers to it.
//! - A static member that leaves temporarily keeps its assignment until it returns or its session
//!   ends.

use super::{ConsumerGroup, STATIC_LEAVE_EPOCH, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::{InstanceId, MemberId};
use crate::group::record::{ConsumerCurrentValue, Fact};
use crate::group::request::{ConsumerHeard, ConsumerHeartbeat, Partitions};

impl ConsumerGroup {
    /// Handles a heartbeat with which a member leaves, permanently or temporarily.
    pub(super) fn handle_leave_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        heartbeat: &ConsumerHeartbeat,
        fx: &mut Effects,
    ) -> Result<ConsumerHeard, GroupError> {
        let member = &heartbeat.member;
        match &heartbeat.instance {
            Some(instance) => self.check_member_has_instance_id(instance, member)?,
            None if self.durable_state.member(member).is_none() => {
                return Err(GroupError::UnknownMemberId);
            }
            None => {}
        }
        if heartbeat.epoch == STATIC_LEAVE_EPOCH {
            self.mark_static_member_absent(member, fx);
        } else {
            fx.note(format_args!("member {member} has left"));
            self.remove_members(cx, std::slice::from_ref(member), fx);
        }
        Ok(ConsumerHeard {
            member: member.clone(),
            epoch: heartbeat.epoch,
            heartbeat_interval: std::time::Duration::ZERO,
            assignment: None,
        })
    }

    /// Checks that the instance id belongs to `member`.
    pub(super) fn check_member_has_instance_id(
        &self,
        instance: &InstanceId,
        member: &MemberId,
    ) -> Result<(), GroupError> {
        match self.durable_state.member_id_of_instance(instance) {
            None => Err(GroupError::UnknownMemberId),
            Some(known) if known != member => Err(GroupError::FencedInstanceId),
            Some(_) => Ok(()),
        }
    }

    /// Marks a static member as temporarily absent. The member has stopped consuming, so the
    /// partitions that it was revoking become free. The member keeps the rest of its assignment.
    fn mark_static_member_absent(&mut self, id: &MemberId, fx: &mut Effects) {
        let current = ConsumerCurrentValue {
            epoch: STATIC_LEAVE_EPOCH,
            revoking: Partitions::new(),
            ..self.durable_state.current_assignment(id).clone()
        };
        let current = current.forgetting_what_is_gone();
        self.write_fact(Fact::ConsumerCurrent(id.clone(), Some(current)), fx);
        self.timers.cancel(&(id.clone(), Timer::Rebalance));
    }

    /// Removes the member with the lowest id. While the cluster is a standby, the coordinator calls
    /// this repeatedly to empty the group.
    pub(in crate::group) fn remove_first_member(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let first = self.durable_state.members().keys().next().cloned();
        self.remove_members(cx, first.as_slice(), fx);
    }

    /// Removes the members in `ids`. Bumps the group epoch, unless the group is about to be
    /// downgraded to a classic group. The new target assignment is computed later, when a remaining
    /// member heartbeats or rejoins.
    pub(super) fn remove_members(&mut self, cx: &Cx<'_>, ids: &[MemberId], fx: &mut Effects) {
        let ids = ids
            .iter()
            .filter(|id| self.durable_state.member(id).is_some());
        let ids: Vec<MemberId> = ids.cloned().collect();
        if ids.is_empty() {
            return;
        }
        for id in &ids {
            self.write_member_tombstones(id, fx);
            self.cancel_timers(id);
        }
        // Do not bump the epoch of a group that is about to be downgraded to a classic group. The
        // epoch becomes the classic generation, so a bump would leave the remaining members with an
        // outdated generation. They would then lose their partitions instead of being asked to
        // rejoin.
        if !self.is_to_be_classic(cx.settings) {
            let metadata_hash = self.topics_hash(cx.image);
            self.bump_epoch(metadata_hash, fx);
        }
    }

    /// Writes the tombstones for a member, and for its pattern if no other member uses that
    /// pattern.
    pub(super) fn write_member_tombstones(&mut self, id: &MemberId, fx: &mut Effects) {
        let pattern = self.durable_state.member(id);
        let pattern = pattern.and_then(|member| member.topics_regex.clone());
        for fact in [
            Fact::ConsumerCurrent(id.clone(), None),
            Fact::ConsumerTarget(id.clone(), None),
            Fact::ConsumerMember(id.clone(), None),
        ] {
            self.write_fact(fact, fx);
        }
        if let Some(pattern) = pattern {
            self.drop_pattern_if_unused(&pattern, fx);
        }
    }
}
