//! The members of a classic group and its leader. Also tracks *pending* members, which have
//! received a member id but not yet joined.
//!
//! - An instance id belongs to one member, and only that member may use it.
//! - A group with members always has a leader, which is one of the members.
//! - `joining`, the byte totals, `votes` and `statics` are derived from the members. Only this file
//!   updates them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::member::{ClassicMember, Member};
use super::votes::Votes;
use crate::group::error::GroupError;
use crate::group::names::{InstanceId, MemberId};
use crate::group::request::{AskId, Protocol};

#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<MemberId, Member>,
    statics: BTreeMap<InstanceId, MemberId>,
    /// The pending members: ids that clients have received but have not joined with yet (KIP-394).
    pending: BTreeSet<MemberId>,
    /// The members from which the group still expects a `SyncGroup` request.
    unsynced: BTreeSet<MemberId>,
    leader: Option<MemberId>,
    /// The number of members with a waiting `JoinGroup` request.
    joining: usize,
    /// The approximate size of all members in memory.
    bytes: usize,
    /// The members' estimated size in the group's record, without their assignments.
    record_bytes_without_assignment: usize,
    votes: Votes,
}

impl Members {
    /// Adds a member, and removes its id from `pending`. The first member becomes the leader.
    /// Returns `false` and changes nothing if the member id or the instance id is already in use.
    pub(super) fn insert(&mut self, member: Member) -> bool {
        let id = member.details.member.clone();
        let instance = member.details.instance.clone();
        let is_taken = instance
            .as_ref()
            .is_some_and(|it| self.statics.contains_key(it));
        if is_taken || self.by_id.contains_key(&id) {
            return false;
        }
        self.pending.remove(&id);
        if let Some(instance) = instance {
            self.statics.insert(instance, id.clone());
        }
        self.votes.add(&member.details.protocols);
        self.bytes += member.details.memory_bytes();
        self.record_bytes_without_assignment += member.details.record_bytes_without_assignment();
        self.joining += usize::from(member.joining.is_some());
        self.leader.get_or_insert_with(|| id.clone());
        self.by_id.insert(id, member);
        true
    }

    /// Removes `id` from the group, and returns the member. Returns `None` if `id` is unknown, or
    /// was issued but has not yet joined.
    pub(super) fn remove(&mut self, id: &MemberId) -> Option<Member> {
        self.pending.remove(id);
        self.unsynced.remove(id);
        let member = self.by_id.remove(id)?;
        if let Some(instance) = &member.details.instance {
            self.statics.remove(instance);
        }
        self.votes.remove(&member.details.protocols);
        self.bytes -= member.details.memory_bytes();
        self.record_bytes_without_assignment -= member.details.record_bytes_without_assignment();
        self.joining -= usize::from(member.joining.is_some());
        if self.leader.as_ref() == Some(id) {
            self.leader = self.by_id.keys().next().cloned();
        }
        Some(member)
    }

    /// Replaces the static member `old` with `new`, the same instance after a restart, and returns
    /// the old member. The new member inherits the old member's assignment and, if applicable, its
    /// role as leader.
    pub(super) fn replace_static_member(
        &mut self,
        old: &MemberId,
        mut new: ClassicMember,
    ) -> Option<Member> {
        let led = self.is_leader(old);
        let was_unsynced = self.unsynced.contains(old);
        let former = self.remove(old)?;
        new.assignment = former.details.assignment.clone();
        let id = new.member.clone();
        self.insert(Member::new(new, false));
        if led {
            self.leader = Some(id.clone());
        }
        if was_unsynced {
            self.unsynced.insert(id);
        }
        Some(former)
    }

    /// Updates a member that has rejoined. Its assignment and its instance id stay the same.
    pub(super) fn update_details(&mut self, mut known: ClassicMember) {
        let Some(member) = self.by_id.get_mut(&known.member) else {
            return;
        };
        self.votes.remove(&member.details.protocols);
        self.votes.add(&known.protocols);
        known.assignment = member.details.assignment.clone();
        known.instance.clone_from(&member.details.instance);
        self.bytes = self.bytes - member.details.memory_bytes() + known.memory_bytes();
        self.record_bytes_without_assignment = self.record_bytes_without_assignment
            - member.details.record_bytes_without_assignment()
            + known.record_bytes_without_assignment();
        member.details = known;
    }

    /// Stores the member's waiting `JoinGroup` request. Returns the member's previous waiting
    /// `JoinGroup` request, if any.
    pub(super) fn set_waiting_join(&mut self, id: &MemberId, ask: AskId) -> Option<AskId> {
        let member = self.by_id.get_mut(id)?;
        let before = member.joining.replace(ask);
        self.joining += usize::from(before.is_none());
        before
    }

    /// Removes and returns the member's waiting `JoinGroup` request.
    pub(super) fn take_waiting_join(&mut self, id: &MemberId) -> Option<AskId> {
        let ask = self.by_id.get_mut(id)?.joining.take()?;
        self.joining -= 1;
        Some(ask)
    }

    /// Stores the member's waiting `SyncGroup` request. Returns the member's previous waiting
    /// `SyncGroup` request, if any.
    pub(super) fn set_waiting_sync(&mut self, id: &MemberId, ask: AskId) -> Option<AskId> {
        self.by_id.get_mut(id)?.syncing.replace(ask)
    }

    /// Removes and returns all waiting `SyncGroup` requests.
    pub(super) fn take_waiting_syncs(&mut self) -> Vec<(MemberId, AskId)> {
        let waiting = self.by_id.iter_mut();
        waiting
            .filter_map(|(id, member)| Some((id.clone(), member.syncing.take()?)))
            .collect()
    }

    /// Called when a generation starts. Clears each member's `is_new` flag, and expects a
    /// `SyncGroup` request from each member.
    pub(super) fn reset_for_new_generation(&mut self) {
        for member in self.by_id.values_mut() {
            member.is_new = false;
        }
        self.unsynced = self.by_id.keys().cloned().collect();
    }

    /// Records that the member has sent `SyncGroup`.
    pub(super) fn mark_sync_received(&mut self, id: &MemberId) {
        self.unsynced.remove(id);
    }

    /// Stops expecting `SyncGroup` requests.
    pub(super) fn stop_expecting_syncs(&mut self) {
        self.unsynced.clear();
    }

    /// Sets each member's assignment to the result of `assign`.
    pub(super) fn set_assignments(
        &mut self,
        mut assign: impl FnMut(&ClassicMember) -> bytes::Bytes,
    ) {
        for member in self.by_id.values_mut() {
            self.bytes -= member.details.memory_bytes();
            member.details.assignment = assign(&member.details);
            self.bytes += member.details.memory_bytes();
        }
    }

    /// Ensures that the leader is a member that has rejoined, preferring the current leader.
    /// Returns `false` if no member has rejoined.
    pub(super) fn elect_leader(&mut self) -> bool {
        let has_joined = |member: &Member| member.joining.is_some();
        if self.leader().is_some_and(has_joined) {
            return true;
        }
        let joined = self.by_id.values().find(|member| has_joined(member));
        let Some(joined) = joined.map(|member| member.details.member.clone()) else {
            return false;
        };
        self.leader = Some(joined);
        true
    }

    /// Makes `id` the leader. Does nothing if there is no such member.
    pub(super) fn set_leader(&mut self, id: MemberId) {
        if self.by_id.contains_key(&id) {
            self.leader = Some(id);
        }
    }

    /// Records a member id that a client has received and must now join with.
    pub(super) fn add_pending_member_id(&mut self, id: MemberId) {
        if !self.by_id.contains_key(&id) {
            self.pending.insert(id);
        }
    }

    /// Checks that a request with these ids comes from a current member. The instance id is checked
    /// first (KIP-345).
    ///
    /// # Errors
    /// `UnknownMemberId`, or `FencedInstanceId` if the instance id is another member's.
    pub(super) fn check_identity(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            let owner = self.id_of_instance(instance);
            if owner.ok_or(GroupError::UnknownMemberId)? != id {
                return Err(GroupError::FencedInstanceId);
            }
        }
        let is_known = self.by_id.contains_key(id);
        is_known.then_some(()).ok_or(GroupError::UnknownMemberId)
    }

    pub(super) fn get(&self, id: &MemberId) -> Option<&Member> {
        self.by_id.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values()
    }

    pub(super) fn ids_matching(&self, matches: impl Fn(&Member) -> bool) -> Vec<MemberId> {
        let matching = self.iter().filter(|member| matches(member));
        matching
            .map(|member| member.details.member.clone())
            .collect()
    }

    /// The member id of the static member with this instance id.
    pub(super) fn id_of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.statics.get(instance)
    }

    pub(super) fn is_pending(&self, id: &MemberId) -> bool {
        self.pending.contains(id)
    }

    /// The number of member ids that clients have received but have not joined with yet.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The approximate size of all members in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The members' estimated size in the group's record, without their assignments.
    pub(super) fn record_bytes_without_assignment(&self) -> usize {
        self.record_bytes_without_assignment
    }

    /// The members from which the group still expects a `SyncGroup` request.
    pub(super) fn ids_without_sync_request(&self) -> &BTreeSet<MemberId> {
        &self.unsynced
    }

    pub(super) fn leader(&self) -> Option<&Member> {
        self.by_id.get(self.leader_id()?)
    }

    pub(super) fn leader_id(&self) -> Option<&MemberId> {
        self.leader.as_ref()
    }

    pub(super) fn is_leader(&self, id: &MemberId) -> bool {
        self.leader.as_ref() == Some(id)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of members with a waiting `JoinGroup` request.
    pub(super) fn joining_count(&self) -> usize {
        self.joining
    }

    /// Whether every member has rejoined and none is pending. A pending member has been given a
    /// member id, but has not yet joined with it (KIP-394).
    pub(super) fn have_all_joined(&self) -> bool {
        self.joining == self.len() && self.pending.is_empty()
    }

    /// The longest rebalance timeout of any member.
    pub(super) fn longest_rebalance_timeout(&self) -> Duration {
        let timeouts = self.iter().map(|member| member.details.rebalance_timeout);
        timeouts.max().unwrap_or_default()
    }

    /// Whether at least one of `protocols` is supported by all members.
    pub(super) fn has_common_protocol(&self, protocols: &[Protocol]) -> bool {
        let mut own = protocols.iter();
        own.any(|protocol| self.votes.is_supported_by_all(&protocol.name, self.len()))
    }

    /// The protocol that wins the members' vote. `None` if there are no members.
    pub(super) fn choose_protocol(&self) -> Option<Arc<str>> {
        let ballots = self
            .iter()
            .map(|member| member.details.protocols.as_slice());
        self.votes.winning_protocol(self.len(), ballots)
    }
}
