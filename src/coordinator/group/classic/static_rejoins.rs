//! Handles static members that rejoin after a restart (KIP-345). Such a member no longer knows its
//! member id, and that old id is fenced.
//!
//! When a static member rejoins a stable group, the coordinator rewrites the record of the whole
//! group. That is expensive if many members restart together. After each rewrite, a large group
//! therefore delays further rejoins briefly, and then stores them in one record.

use std::collections::BTreeMap;

use ottla_storage::time::MonoMillis;

use super::join::refuse_waiting_requests;
use super::member::ClassicMember;
use super::state::State;
use super::{ClassicGroup, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::{InstanceId, MemberId};
use crate::group::pace;
use crate::group::request::{AskId, Join, Joined, Response};

/// After a group's record is rewritten, further rejoins of static members are delayed according to
/// the work that the rewrite took. This many bytes of member data count as one unit of work,
/// because writing them costs about as much as assigning one partition.
const MEMBER_BYTES_PER_WORK_UNIT: usize = 200;

/// The waiting `JoinGroup` requests of restarted static members. A stable group holds them until
/// `pause_end`, so that it rewrites the group's record once for all of them.
#[derive(Clone, Debug, Default)]
pub(super) struct DelayedStaticRejoins {
    waiting: BTreeMap<InstanceId, (AskId, Join)>,
    pause_end: MonoMillis,
}

/// A static member that has rejoined after a restart, and still waits for its `JoinGroup` response.
/// `old` is its previous member id.
struct RejoinedStaticMember {
    ask: AskId,
    join: Join,
    old: MemberId,
}

impl ClassicGroup {
    /// Handles the `JoinGroup` of a static member that has restarted: the request has no member id,
    /// but the group knows its instance id.
    pub(super) fn handle_static_member_rejoin(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        instance: &InstanceId,
        join: &Join,
        fx: &mut Effects,
    ) {
        if let Some((earlier, _)) = self
            .static_rejoins
            .waiting
            .insert(instance.clone(), (ask, join.clone()))
        {
            fx.answer(earlier, Response::Join(Err(GroupError::FencedInstanceId)));
        }
        if self.state == State::Stable && cx.now < self.static_rejoins.pause_end {
            self.timers
                .set(Timer::StaticRejoins, self.static_rejoins.pause_end);
        } else {
            self.process_static_rejoins(cx, fx);
        }
    }

    /// Handles the waiting `JoinGroup` requests of restarted static members. No rebalance is needed
    /// if the group is stable and its chosen protocol stays the same. Otherwise the accepted
    /// members take part in a rebalance.
    pub(super) fn process_static_rejoins(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        self.timers.cancel(&Timer::StaticRejoins);
        let led_before = self.members.leader_id().cloned();
        let mut rejoined = Vec::new();
        for (instance, (ask, join)) in std::mem::take(&mut self.static_rejoins.waiting) {
            match self.replace_static_member(cx, &instance, &join, fx) {
                Ok(old) => rejoined.push(RejoinedStaticMember { ask, join, old }),
                Err(error) => fx.answer(ask, Response::Join(Err(error))),
            }
        }
        let Some(first) = rejoined.first() else {
            return;
        };
        let needs_no_generation =
            self.state == State::Stable && self.protocol == self.members.choose_protocol();
        if !needs_no_generation {
            for one in &rejoined {
                self.defer_join_response(&one.join.new_member, one.ask, fx);
            }
            let why = format_args!(
                "static member {} replaces {}",
                first.join.new_member, first.old
            );
            return self.on_membership_change(cx, why, fx);
        }
        self.write_group_record(fx);
        let work = pace::WORK_UNITS_PER_MEMBER * self.members.len()
            + self.members.memory_bytes() / MEMBER_BYTES_PER_WORK_UNIT;
        self.static_rejoins.pause_end = cx
            .now
            .saturating_add(pace::pause_duration_for_work(work, cx.settings));
        for one in rejoined {
            let answer = self.static_rejoin_response(&one.join, led_before.as_ref());
            fx.answer(one.ask, Response::Join(Ok(answer)));
        }
    }

    /// Refuses the delayed joins of restarted static members, because the generation is ending. The
    /// clients must join again.
    pub(super) fn refuse_static_rejoins(&mut self, fx: &mut Effects) {
        self.timers.cancel(&Timer::StaticRejoins);
        for (ask, _) in std::mem::take(&mut self.static_rejoins.waiting).into_values() {
            fx.answer(ask, Response::Join(Err(GroupError::RebalanceInProgress)));
        }
    }

    /// Replaces the instance's member with the joining member, and returns the old member id.
    fn replace_static_member(
        &mut self,
        cx: &Cx<'_>,
        instance: &InstanceId,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<MemberId, GroupError> {
        // Validate the request again, because other static members may have rejoined while it was
        // delayed.
        self.check_size_limits(cx, join)?;
        if !self.is_protocol_compatible(join) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = &join.new_member;
        let old = self
            .members
            .id_of_instance(instance)
            .filter(|_| self.members.get(id).is_none());
        let old = old.cloned().ok_or(GroupError::UnknownMemberId)?;
        if let Some(former) = self
            .members
            .replace_static_member(&old, ClassicMember::from_join(id.clone(), join))
        {
            refuse_waiting_requests(&former, &GroupError::FencedInstanceId, fx);
        }
        self.timers.cancel(&Timer::Session(old.clone()));
        self.refresh_session(cx, id);
        Ok(old)
    }

    /// Builds the `JoinGroup` response for a static member that has returned without a rebalance.
    fn static_rejoin_response(&self, join: &Join, led_before: Option<&MemberId>) -> Joined {
        let skip_assignment =
            self.members.is_leader(&join.new_member) && join.knows_skipped_assignment;
        let mut answer = self.join_response(&join.new_member, skip_assignment);
        answer.skip_assignment = skip_assignment;
        // If the client does not support `skip_assignment`, name the leader by the member id that
        // it had before this rejoin. Otherwise a returning leader would see its own new id there,
        // and compute an assignment that no member fetches.
        if !join.knows_skipped_assignment
            && let Some(leader) = led_before
        {
            answer.leader = leader.clone();
        }
        answer
    }
}
