//! Static members that come back without their ids (KIP-345). Their former selves are fenced.
//!
//! Each return to a stable group rewrites the record of the whole group, so a fleet that restarts would write it once for each member.
//! In a large group, the joins that follow a return are therefore held back for a short time, and are then stored in one record.

use std::collections::BTreeMap;

use ottla_storage::time::MonoMillis;

use super::join::answer_parked;
use super::member::ClassicMember;
use super::state::State;
use super::{ClassicGroup, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::{InstanceId, MemberId};
use crate::group::pace;
use crate::group::request::{AskId, Join, Joined, Response};

/// Writing so many bytes is about as much work as assigning a partition.
const BYTES_PER_WORK: usize = 200;

/// The joins that are held back. Only a stable group has any.
#[derive(Clone, Debug, Default)]
pub(super) struct Returns {
    waiting: BTreeMap<InstanceId, (AskId, Join)>,
    pause_end: MonoMillis,
}

/// A member that has taken the place of its former self, and is not answered yet.
struct Returned {
    ask: AskId,
    join: Join,
    old: MemberId,
}

impl ClassicGroup {
    /// A join for an instance that the group has.
    pub(super) fn come_back(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        instance: &InstanceId,
        join: &Join,
        fx: &mut Effects,
    ) {
        if let Some((earlier, _)) = self
            .returns
            .waiting
            .insert(instance.clone(), (ask, join.clone()))
        {
            fx.answer(earlier, Response::Join(Err(GroupError::FencedInstanceId)));
        }
        if self.state == State::Stable && cx.now < self.returns.pause_end {
            self.timers.set(Timer::Returns, self.returns.pause_end);
        } else {
            self.admit_returns(cx, fx);
        }
    }

    /// Gives all that wait their places. The generation goes on, unless it is over anyway or they change its protocol.
    pub(super) fn admit_returns(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        self.timers.cancel(&Timer::Returns);
        let led_before = self.members.leader_id().cloned();
        let mut returned = Vec::new();
        for (instance, (ask, join)) in std::mem::take(&mut self.returns.waiting) {
            match self.take_place(cx, &instance, &join, fx) {
                Ok(old) => returned.push(Returned { ask, join, old }),
                Err(error) => fx.answer(ask, Response::Join(Err(error))),
            }
        }
        let Some(first) = returned.first() else {
            return;
        };
        let needs_no_generation =
            self.state == State::Stable && self.protocol == self.members.choose_protocol();
        if !needs_no_generation {
            for one in &returned {
                self.park_join(&one.join.new_member, one.ask, fx);
            }
            let why = format_args!(
                "static member {} replaces {}",
                first.join.new_member, first.old
            );
            return self.rebalance_or_go_on(cx, why, fx);
        }
        self.write(fx);
        let work = pace::MEMBER_WORK * self.members.len() + self.members.bytes() / BYTES_PER_WORK;
        self.returns.pause_end = cx.now.saturating_add(pace::pause_after(work, cx.settings));
        for one in returned {
            let answer = self.joined_again(&one.join, led_before.as_ref());
            fx.answer(one.ask, Response::Join(Ok(answer)));
        }
    }

    /// The generation ends, so those that wait must join again.
    pub(super) fn refuse_returns(&mut self, fx: &mut Effects) {
        self.timers.cancel(&Timer::Returns);
        for (ask, _) in std::mem::take(&mut self.returns.waiting).into_values() {
            fx.answer(ask, Response::Join(Err(GroupError::RebalanceInProgress)));
        }
    }

    /// Returns the id that the instance had.
    fn take_place(
        &mut self,
        cx: &Cx<'_>,
        instance: &InstanceId,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<MemberId, GroupError> {
        // Others may have come back since the request was checked.
        self.check_room(cx, join)?;
        if !self.can_speak_with(join) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = &join.new_member;
        let old = self
            .members
            .of_instance(instance)
            .filter(|_| self.members.get(id).is_none());
        let old = old.cloned().ok_or(GroupError::UnknownMemberId)?;
        if let Some(former) = self
            .members
            .replace(&old, ClassicMember::joining(id.clone(), join))
        {
            answer_parked(&former, &GroupError::FencedInstanceId, fx);
        }
        self.timers.cancel(&Timer::Session(old.clone()));
        self.refresh_session(cx, id);
        Ok(old)
    }

    /// What a member is told that is back in the running generation.
    fn joined_again(&self, join: &Join, led_before: Option<&MemberId>) -> Joined {
        let skip_assignment =
            self.members.is_leader(&join.new_member) && join.knows_skipped_assignment;
        let mut answer = self.joined(&join.new_member, skip_assignment);
        answer.skip_assignment = skip_assignment;
        // An older client would assign if it heard that it leads, and nobody would hear of that: the others are not to join.
        if !join.knows_skipped_assignment
            && let Some(leader) = led_before
        {
            answer.leader = leader.clone();
        }
        answer
    }
}
