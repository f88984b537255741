//! A classic group's rules for committing, expiring and deleting offsets.

use super::state::State;
use super::{CONSUMER, ClassicGroup};
use crate::group::effects::Cx;
use crate::group::error::GroupError;
use crate::group::offsets::Expiry;
use crate::group::request::Identity;

impl ClassicGroup {
    /// Checks that the client `by` may commit offsets. An accepted commit refreshes the member's
    /// session, as a heartbeat does.
    ///
    /// # Errors
    /// - The errors of `check_generation`.
    /// - `RebalanceInProgress` while the group waits for its leader's assignment.
    pub(crate) fn check_commit(&mut self, cx: &Cx<'_>, by: &Identity) -> Result<(), GroupError> {
        self.check_generation(by)?;
        if self.state == State::Completing {
            return Err(GroupError::RebalanceInProgress);
        }
        if !self.is_empty() {
            self.refresh_session(cx, &by.member);
        }
        Ok(())
    }

    /// Checks that `by`, the client that commits offsets, is a member of the current generation. If
    /// the group is empty, any client that sends a negative generation passes. A transactional
    /// offset commit needs only this check (KIP-447).
    ///
    /// # Errors
    /// `UnknownMemberId`, `FencedInstanceId`, `IllegalGeneration`.
    pub(crate) fn check_generation(&self, by: &Identity) -> Result<(), GroupError> {
        if self.is_empty() && by.generation < 0 {
            // Allow the commit of an admin tool, or of a consumer with a manual assignment. The
            // group has no members to disturb.
            return Ok(());
        }
        if by.is_anonymous() {
            return Err(GroupError::UnknownMemberId);
        }
        self.members
            .check_identity(&by.member, by.instance.as_ref())?;
        if by.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        Ok(())
    }

    /// Checks that the group is empty, so that it may be deleted.
    ///
    /// # Errors
    /// `NonEmptyGroup`.
    pub(crate) fn check_delete(&self) -> Result<(), GroupError> {
        let is_empty = self.is_empty();
        is_empty.then_some(()).ok_or(GroupError::NonEmptyGroup)
    }

    /// Checks that the group allows deleting offsets. The caller must still protect the offsets of
    /// subscribed topics.
    ///
    /// # Errors
    /// `NonEmptyGroup` if the members are not consumers, because their subscriptions are then
    /// unknown.
    pub(crate) fn check_delete_offsets(&self) -> Result<(), GroupError> {
        if self.is_empty() || self.is_of_consumers() {
            return Ok(());
        }
        Err(GroupError::NonEmptyGroup)
    }

    /// The rule by which the group's offsets expire in its current state.
    pub(crate) fn offsets_expire(&self) -> Expiry {
        if self.protocol_type.is_empty() {
            return Expiry::SinceCommit;
        }
        match self.state {
            State::Empty => Expiry::SinceEmpty(self.state_since),
            // Consumers' offsets expire in a stable group but not during a rebalance, when a
            // joining member may subscribe to any topic.
            State::Stable if self.is_of_consumers() => Expiry::SinceCommit,
            State::Stable | State::Preparing(_) | State::Completing => Expiry::Never,
        }
    }

    /// Whether the members are consumers. Only then can the coordinator decode their subscriptions,
    /// or upgrade the group (KIP-848).
    pub(crate) fn is_of_consumers(&self) -> bool {
        &*self.protocol_type == CONSUMER
    }
}
