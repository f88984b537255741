//! Handles `JoinGroup`: admits members to the next generation, and starts a rebalance when one is
//! needed.
//!
//! A member that joins without an id gets the id in `Join::new_member`, which the broker's handler
//! has generated.

use std::sync::Arc;
use std::time::Duration;

use super::member::{ClassicMember, Member};
use super::state::{JoinPhase, State};
use super::{ClassicGroup, Timer};
use crate::group::effects::{Cx, Effects, Said};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::request::{AskId, Join, Joined, JoinedMember, Response};

/// How long a new member may wait for its first `JoinGroup` response, as in Kafka.
///
/// A client that disconnects before it learns its member id joins again as another member. This
/// timeout removes the abandoned member.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_mins(5);

/// The maximum number of pending members: clients that were given a member id but have not yet sent
/// a `JoinGroup` request with it. The limit is needed because an unused id stays in memory for a
/// session timeout.
const PENDING_MEMBERS_MAX: usize = 10_000;

impl ClassicGroup {
    /// Handles a `JoinGroup` request. The response may be delayed, usually until the next
    /// generation starts.
    pub(crate) fn join(&mut self, cx: &Cx<'_>, ask: AskId, join: &Join, fx: &mut Effects) {
        let outcome = if let Err(error) = self.check_size_limits(cx, join) {
            self.handle_join_over_size_limit(cx, join, &error, fx);
            Err(error)
        } else if !self.is_protocol_compatible(join) {
            Err(GroupError::InconsistentGroupProtocol)
        } else if join.member.is_empty() {
            self.join_without_member_id(cx, ask, join, fx)
        } else {
            self.join_with_member_id(cx, ask, join, fx)
        };
        if let Err(error) = outcome {
            fx.answer(ask, Response::Join(Err(error)));
        }
    }

    /// Checks that after this join the group is still within `group.max.size`, and that the record
    /// that stores the group still fits in a batch.
    ///
    /// - In `PreparingRebalance`, only the first `group.max.size` members to join are accepted, so
    ///   an oversized group shrinks.
    /// - In other states, `group.max.size` refuses only new members. Unlike in Kafka, a restarted
    ///   static member does not count as new.
    pub(super) fn check_size_limits(&self, cx: &Cx<'_>, join: &Join) -> Result<(), GroupError> {
        let own = match &join.instance {
            Some(instance) if join.member.is_empty() => self.members.id_of_instance(instance),
            _ => Some(&join.member),
        };
        let own = own.and_then(|id| self.members.get(id));
        let size_max = cx.settings.size_max;
        let before = own.map_or(0, |member| member.details.record_bytes_without_assignment());
        let id = if join.member.is_empty() {
            &join.new_member
        } else {
            &join.member
        };
        let after = ClassicMember::from_join(id.clone(), join).record_bytes_without_assignment();
        if self.members.record_bytes_without_assignment() - before + after
            > cx.settings.event_bytes_max
        {
            return Err(GroupError::TooLarge);
        }
        let has_room = match self.state {
            State::Empty => true,
            State::Preparing(_) => {
                own.is_some_and(|member| member.joining.is_some())
                    || self.members.joining_count() < size_max
            }
            State::Completing | State::Stable => own.is_some() || self.members.len() < size_max,
        };
        has_room
            .then_some(())
            .ok_or(GroupError::GroupMaxSizeReached)
    }

    /// Logs that a join was refused for exceeding a size limit, and decides whether to remove the
    /// member:
    ///
    /// - An existing member is removed only if the group is preparing a rebalance, because only a
    ///   rebalance can reassign its partitions.
    /// - A pending member, which has an id but has never joined, is always removed.
    fn handle_join_over_size_limit(
        &mut self,
        cx: &Cx<'_>,
        join: &Join,
        error: &GroupError,
        fx: &mut Effects,
    ) {
        fx.note(format_args!("a member was refused: {error}"));
        let id = &join.member;
        let is_own = self
            .members
            .check_identity(id, join.instance.as_ref())
            .is_ok();
        let is_late = is_own && matches!(self.state, State::Preparing(_));
        if is_late || self.members.is_pending(id) {
            self.remove_member(id, fx);
            self.complete_join_if_all_joined(cx, fx);
        }
    }

    /// Whether the joining member has the group's protocol type, and offers a protocol that all
    /// members support. An empty group only requires a protocol type and at least one protocol.
    pub(super) fn is_protocol_compatible(&self, join: &Join) -> bool {
        if self.is_empty() {
            return !join.protocol_type.is_empty() && !join.protocols.is_empty();
        }
        self.protocol_type == join.protocol_type
            && self.members.has_common_protocol(&join.protocols)
    }

    fn join_without_member_id(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<(), GroupError> {
        let id = join.new_member.clone();
        if let Some(instance) = &join.instance {
            if self.members.id_of_instance(instance).is_none() {
                return self.add_member(cx, ask, &id, join, fx);
            }
            self.handle_static_member_rejoin(cx, ask, instance, join, fx);
            return Ok(());
        }
        if !join.must_know_id {
            return self.add_member(cx, ask, &id, join, fx);
        }
        if self.members.pending_count() >= PENDING_MEMBERS_MAX {
            // Clients retry after this error, and there is room again as soon as pending members
            // have joined.
            return Err(GroupError::NotAvailable);
        }
        // The client must join again with its new id (KIP-394). Otherwise a retry after a lost
        // response would add a second member.
        let end = cx.now.saturating_add(join.session_timeout);
        self.timers.set(Timer::Session(id.clone()), end);
        self.members.add_pending_member_id(id);
        Err(GroupError::MemberIdRequired)
    }

    fn join_with_member_id(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<(), GroupError> {
        if join.instance.is_none() && self.members.is_pending(&join.member) {
            return self.add_member(cx, ask, &join.member, join, fx);
        }
        self.members
            .check_identity(&join.member, join.instance.as_ref())?;
        let member = self.members.get(&join.member);
        let member = member.ok_or(GroupError::UnknownMemberId)?;
        let is_as_before = member.details.protocols == join.protocols;
        let is_leader = self.members.is_leader(&join.member);
        let needs_no_generation = match self.state {
            // If its protocols are unchanged, assume that the member missed the response to its
            // previous join, and send that again.
            State::Completing => is_as_before,
            // A join from the leader starts a rebalance, because the leader rejoins when it wants
            // to compute a new assignment.
            State::Stable => is_as_before && !is_leader,
            State::Empty | State::Preparing(_) => false,
        };
        if needs_no_generation {
            let answer = self.join_response(&join.member, is_leader);
            fx.answer(ask, Response::Join(Ok(answer)));
            return Ok(());
        }
        let known = ClassicMember::from_join(join.member.clone(), join);
        self.members.update_details(known);
        self.defer_join_response(&join.member, ask, fx);
        let id = &join.member;
        let said = Said(join.reason.as_deref());
        self.on_membership_change(cx, format_args!("{id} rejoins{said}"), fx);
        Ok(())
    }

    /// Adds a new member, and starts a rebalance unless one is being prepared.
    fn add_member(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        id: &MemberId,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<(), GroupError> {
        let mut member = Member::new(ClassicMember::from_join(id.clone(), join), true);
        member.joining = Some(ask);
        if !self.members.insert(member) {
            return Err(GroupError::UnknownMemberId);
        }
        self.protocol_type = Arc::clone(&join.protocol_type);
        if let State::Preparing(JoinPhase::Initial(delay)) = &mut self.state {
            delay.has_new_member = true;
        }
        let end = cx.now.saturating_add(NEW_MEMBER_JOIN_TIMEOUT);
        self.timers.set(Timer::Session(id.clone()), end);
        let said = Said(join.reason.as_deref());
        self.on_membership_change(cx, format_args!("{id} joins{said}"), fx);
        Ok(())
    }

    /// Holds the member's `JoinGroup` request until the next generation starts. An earlier waiting
    /// request of the member is refused, because the client has evidently abandoned that request.
    pub(super) fn defer_join_response(&mut self, id: &MemberId, ask: AskId, fx: &mut Effects) {
        if let Some(before) = self.members.set_waiting_join(id, ask) {
            fx.answer(before, Response::Join(Err(GroupError::RebalanceInProgress)));
        }
    }

    /// Builds a member's `JoinGroup` response for the current generation.
    pub(super) fn join_response(&self, id: &MemberId, with_members: bool) -> Joined {
        let protocol = self.protocol.clone().unwrap_or_default();
        let members = self.members.iter().map(|member| JoinedMember {
            member: member.details.member.clone(),
            instance: member.details.instance.clone(),
            metadata: member.details.metadata(&protocol),
        });
        Joined {
            generation: self.generation,
            protocol_type: Arc::clone(&self.protocol_type),
            leader: self
                .members
                .leader_id()
                .cloned()
                .unwrap_or_else(|| id.clone()),
            skip_assignment: false,
            member: id.clone(),
            members: if with_members {
                members.collect()
            } else {
                vec![]
            },
            protocol,
        }
    }

    /// Removes a member and refuses its waiting requests. `id` may also be a member id that was
    /// issued but has not yet joined.
    pub(super) fn remove_member(&mut self, id: &MemberId, fx: &mut Effects) {
        self.timers.cancel(&Timer::Session(id.clone()));
        if let Some(member) = self.members.remove(id) {
            refuse_waiting_requests(&member, &GroupError::UnknownMemberId, fx);
        }
    }
}

/// Answers the member's waiting `JoinGroup` and `SyncGroup` requests with `error`.
pub(super) fn refuse_waiting_requests(member: &Member, error: &GroupError, fx: &mut Effects) {
    if let Some(ask) = member.joining {
        fx.answer(ask, Response::Join(Err(error.clone())));
    }
    if let Some(ask) = member.syncing {
        fx.answer(ask, Response::Sync(Err(error.clone())));
    }
}
