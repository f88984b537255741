//! Finds the member that a heartbeat belongs to, and validates the heartbeat's epoch and instance
//! id.
//!
//! - A member that has missed a response still sends its previous epoch. The coordinator accepts
//!   that epoch if the member claims to own only partitions that are assigned to it.
//! - An instance id belongs to one member. A new member can take it over only if the old member has
//!   left temporarily, or if the old member uses the classic protocol. That protocol always allows
//!   a static member to be replaced.

use super::members::Member;
use super::reconcile::{MemberState, owns_only_assigned_partitions};
use super::{ConsumerGroup, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::effects::Effects;
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::record::{ConsumerCurrentValue, Fact};
use crate::group::request::ConsumerHeartbeat;

/// How the sender of a heartbeat relates to the group's members.
#[derive(Debug)]
pub(super) enum SenderMembership {
    /// The sender is not a member yet.
    New,
    /// The sender is already a member.
    Known,
    /// The sender replaces the static member that has the same instance id. The value is that
    /// member's id, which may equal the sender's own.
    Replaces(MemberId),
}

impl ConsumerGroup {
    /// Identifies the sender of a heartbeat. Fails if its member id, instance id or epoch is not
    /// valid.
    pub(super) fn check_sender_membership(
        &self,
        heartbeat: &ConsumerHeartbeat,
    ) -> Result<SenderMembership, GroupError> {
        let id = &heartbeat.member;
        let is_joining = heartbeat.epoch == JOIN_EPOCH;
        let is_member = self.durable_state.member(id).is_some();
        if let Some(instance) = &heartbeat.instance {
            match self.durable_state.member_id_of_instance(instance) {
                None if !is_joining => return Err(GroupError::UnknownMemberId),
                None => {}
                Some(known) if known != id && !is_joining => {
                    return Err(GroupError::FencedInstanceId);
                }
                // A sender that is already a member must not take another member's instance id. The
                // replacement would overwrite the sender's own assignment, and leave the sender's
                // partitions without an owner.
                Some(known) if known != id && is_member => {
                    return Err(GroupError::UnreleasedInstanceId);
                }
                Some(known) if is_joining && self.may_replace_static_member(known) => {
                    return Ok(SenderMembership::Replaces(known.clone()));
                }
                // The sender holds the instance id itself. It may be joining again, after a lost
                // response or a fencing error.
                Some(known) if known == id => {}
                Some(_) => return Err(GroupError::UnreleasedInstanceId),
            }
        }
        if !is_member {
            return if is_joining {
                Ok(SenderMembership::New)
            } else {
                Err(GroupError::UnknownMemberId)
            };
        }
        check_member_epoch(self.durable_state.current_assignment(id), heartbeat)?;
        Ok(SenderMembership::Known)
    }

    /// Whether a new member may take this static member's instance id.
    fn may_replace_static_member(&self, id: &MemberId) -> bool {
        let is_classic = self
            .durable_state
            .member(id)
            .is_some_and(|known| known.classic.is_some());
        is_classic || self.durable_state.current_assignment(id).epoch == STATIC_LEAVE_EPOCH
    }

    /// Transfers a static member's metadata, target and current assignment to the member id `new`,
    /// and resets its member epoch to 0.
    pub(super) fn replace_static_member(
        &mut self,
        old: &MemberId,
        new: &MemberId,
        fx: &mut Effects,
    ) {
        let member = self
            .durable_state
            .member(old)
            .cloned()
            .map(Member::into_record_value);
        let target = self.durable_state.target_assignment(old).cloned();
        let current = ConsumerCurrentValue {
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            ..self.durable_state.current_assignment(old).clone()
        };
        if old != new {
            for fact in [
                Fact::ConsumerCurrent(old.clone(), None),
                Fact::ConsumerTarget(old.clone(), None),
                Fact::ConsumerMember(old.clone(), None),
            ] {
                self.write_fact(fact, fx);
            }
        }
        self.cancel_timers(old);
        self.write_fact(Fact::ConsumerMember(new.clone(), member), fx);
        if let Some(target) = target {
            self.write_fact(Fact::ConsumerTarget(new.clone(), Some(target)), fx);
        }
        self.write_fact(Fact::ConsumerCurrent(new.clone(), Some(current)), fx);
    }
}

/// Checks that the heartbeat has epoch 0 (a join) or the member's current epoch. There are two
/// special cases:
///
/// - The previous epoch is accepted too, if the heartbeat lists its owned partitions and all of
///   them are assigned to the member.
/// - If the member's record has a state that this release does not recognize, the member is fenced,
///   whatever its epoch, until it reports that it owns no partitions.
fn check_member_epoch(
    current: &ConsumerCurrentValue,
    heartbeat: &ConsumerHeartbeat,
) -> Result<(), GroupError> {
    let owned = heartbeat.owned.as_ref();
    if MemberState::of(current) == MemberState::Unknown
        && owned.is_none_or(|owned| !owned.is_empty())
    {
        return Err(GroupError::FencedMemberEpoch("its state is not known"));
    }
    match heartbeat.epoch {
        JOIN_EPOCH => Ok(()),
        epoch if epoch > current.epoch => Err(GroupError::FencedMemberEpoch("it is ahead")),
        epoch if epoch == current.epoch => Ok(()),
        epoch
            if epoch == current.previous_epoch
                && owns_only_assigned_partitions(owned, &current.assigned) =>
        {
            Ok(())
        }
        _ => Err(GroupError::FencedMemberEpoch("it is behind")),
    }
}
