//! Handles `LeaveGroup`, with which members leave or an operator removes static members.

use super::ClassicGroup;
use crate::group::effects::{Cx, Effects, Said};
use crate::group::error::GroupError;
use crate::group::request::{AskId, Leave, Leaving, Response};

impl ClassicGroup {
    /// Removes the named members, and answers with one result for each. The whole request causes at
    /// most one rebalance.
    pub(crate) fn leave(&mut self, cx: &Cx<'_>, ask: AskId, leave: &Leave, fx: &mut Effects) {
        let members = leave.members.iter();
        let answers: Vec<_> = members
            .map(|it| self.remove_leaving_member(it, fx))
            .collect();
        let have_members_left = answers.contains(&Ok(RemovedMemberKind::Member));
        let have_pending_left = answers.contains(&Ok(RemovedMemberKind::Pending));
        let answers = answers.into_iter().map(|answer| answer.map(|_| ()));
        fx.answer(ask, Response::Leave(Ok(answers.collect())));
        if have_members_left && !self.is_empty() {
            self.on_membership_change(cx, format_args!("members left"), fx);
        } else if have_pending_left {
            self.complete_join_if_all_joined(cx, fx);
        }
    }

    fn remove_leaving_member(
        &mut self,
        leaving: &Leaving,
        fx: &mut Effects,
    ) -> Result<RemovedMemberKind, GroupError> {
        let instance = leaving.instance.as_ref();
        let id = if leaving.member.is_empty() {
            // Look the member up by its instance id, because an operator who removes a static
            // member may not know the member id.
            let id = instance.and_then(|instance| self.members.id_of_instance(instance));
            id.cloned().ok_or(GroupError::UnknownMemberId)?
        } else if self.members.is_pending(&leaving.member) {
            self.remove_member(&leaving.member, fx);
            return Ok(RemovedMemberKind::Pending);
        } else {
            self.members.check_identity(&leaving.member, instance)?;
            leaving.member.clone()
        };
        self.remove_member(&id, fx);
        let said = Said(leaving.reason.as_deref());
        fx.note(format_args!("member {id} has left{said}"));
        Ok(RemovedMemberKind::Member)
    }
}

/// The kind of member that has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemovedMemberKind {
    /// A member that had joined the group.
    Member,
    /// A client that had received a member id but had not joined with it yet.
    Pending,
}
