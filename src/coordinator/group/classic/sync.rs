//! Handles `SyncGroup`, with which the leader sends the generation's assignment and each member
//! receives its part.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::state::State;
use super::{ClassicGroup, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::request::{AskId, Response, Sync, Synced};

impl ClassicGroup {
    /// Handles a `SyncGroup` request. A valid request waits for the leader's assignment, unless the
    /// group already has the assignment.
    pub(crate) fn sync(&mut self, cx: &Cx<'_>, ask: AskId, sync: &Sync, fx: &mut Effects) {
        if let Err(error) = self.check_sync(cx, sync) {
            return fx.answer(ask, Response::Sync(Err(error)));
        }
        let id = &sync.by.member;
        self.members.mark_sync_received(id);
        if self.members.ids_without_sync_request().is_empty() {
            self.timers.cancel(&Timer::Sync);
        }
        if self.state == State::Stable {
            let answer = self.sync_response(id);
            return fx.answer(ask, Response::Sync(answer));
        }
        if let Some(before) = self.members.set_waiting_sync(id, ask) {
            fx.answer(before, Response::Sync(Err(GroupError::RebalanceInProgress)));
        }
        if self.members.is_leader(id) {
            self.complete_sync_phase(cx, &sync.assignments, fx);
        }
    }

    fn check_sync(&self, cx: &Cx<'_>, sync: &Sync) -> Result<(), GroupError> {
        let by = &sync.by;
        self.members
            .check_identity(&by.member, by.instance.as_ref())?;
        if by.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let is_other =
            |said: &Option<Arc<str>>, is: &str| said.as_deref().is_some_and(|it| it != is);
        let protocol = self.protocol.as_deref();
        if is_other(&sync.protocol_type, &self.protocol_type)
            || protocol.is_some_and(|protocol| is_other(&sync.protocol, protocol))
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        // Only the leader's assignments are stored, so only the leader's request has a size limit.
        // The members' current assignments do not count towards the limit, because the request
        // replaces them.
        let settles = self.state == State::Completing && self.members.is_leader(&by.member);
        if settles
            && self.members.record_bytes_without_assignment() + sync.bytes()
                > cx.settings.event_bytes_max
        {
            return Err(GroupError::TooLarge);
        }
        match self.state {
            State::Empty => Err(GroupError::UnknownMemberId),
            State::Preparing(_) => Err(GroupError::RebalanceInProgress),
            State::Completing | State::Stable => Ok(()),
        }
    }

    /// Stores the leader's assignment and answers the waiting members. A member that the leader has
    /// omitted gets an empty assignment, and entries for unknown members are ignored.
    fn complete_sync_phase(
        &mut self,
        cx: &Cx<'_>,
        assignments: &[(MemberId, Bytes)],
        fx: &mut Effects,
    ) {
        debug_assert_eq!(self.state, State::Completing);
        let parts = assignments.iter().map(|(member, part)| (member, part));
        let parts: BTreeMap<_, _> = parts.collect();
        let part = |member: &MemberId| parts.get(member).map(|part| Bytes::clone(part));
        self.members
            .set_assignments(|it| part(&it.member).unwrap_or_default());
        self.enter_state(cx, State::Stable);
        self.write_group_record(fx);
        for (id, ask) in self.members.take_waiting_syncs() {
            fx.answer(ask, Response::Sync(self.sync_response(&id)));
            // Restart the session timer. It may have fired, and been ignored, while the member was
            // waiting.
            self.refresh_session(cx, &id);
        }
    }

    fn sync_response(&self, id: &MemberId) -> Result<Synced, GroupError> {
        let member = self.members.get(id).ok_or(GroupError::UnknownMemberId)?;
        Ok(Synced {
            protocol_type: Arc::clone(&self.protocol_type),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: member.details.assignment.clone(),
        })
    }
}
