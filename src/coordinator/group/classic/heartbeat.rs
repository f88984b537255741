//! Handles `Heartbeat`, which keeps a member's session alive and tells the member when it must
//! rejoin.

use super::ClassicGroup;
use super::state::State;
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::request::{AskId, Heartbeat, Identity, Response};

impl ClassicGroup {
    /// Answers a `Heartbeat` request.
    pub(crate) fn heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: &Heartbeat,
        fx: &mut Effects,
    ) {
        let outcome = self.handle_heartbeat(cx, &heartbeat.by);
        fx.answer(ask, Response::Heartbeat(outcome));
    }

    /// Checks the member's identity and generation, and restarts its session timeout if they are
    /// valid.
    fn handle_heartbeat(&mut self, cx: &Cx<'_>, by: &Identity) -> Result<(), GroupError> {
        self.members
            .check_identity(&by.member, by.instance.as_ref())?;
        if by.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        self.refresh_session(cx, &by.member);
        match self.state {
            State::Empty => Err(GroupError::UnknownMemberId),
            State::Preparing(_) => Err(GroupError::RebalanceInProgress),
            State::Completing | State::Stable => Ok(()),
        }
    }
}
