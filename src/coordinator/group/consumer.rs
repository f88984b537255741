//! A group that uses the new consumer protocol (KIP-848), in which the coordinator assigns the
//! partitions.
//!
//! The coordinator computes a *target assignment*, and moves each member's *current assignment*
//! towards it. A member advances when it sends a heartbeat, so the coordinator never has to contact
//! it. Three epochs track this process:
//!
//! 1. The group epoch rises when the members, the topics or the assignor change.
//! 2. The target's epoch is set to the group epoch when the new target is computed.
//! 3. A member's epoch is set to the target's epoch once the member has revoked the partitions that
//!    are not in its target.
//!
//! The group guarantees the following:
//!
//! - Invariant C1: a partition has at most one owner at any time. Another member gets the partition
//!   only after the owner has confirmed the revocation, or is no longer in the group.
//! - The durable state is in `durable_state`, and changes only through written records. Replaying
//!   those records yields the same group. Timers are not durable, so `start` sets them again.

mod assignor;
mod classic_members;
mod convert;
mod describe;
mod durable_state;
mod embedded;
mod fence;
mod heartbeat;
mod members;
mod membership;
mod offsets;
mod reconcile;
mod subscription;
mod target;

use std::time::Duration;

use ottla_storage::time::MonoMillis;

use super::effects::{Cx, Effects};
use super::error::GroupError;
use super::names::{GroupId, InstanceId, MemberId};
use super::record::{ConsumerEpochValue, Fact, Record};
use super::{heap, pace};
use crate::core::deadlines::Deadlines;

pub(crate) use convert::check_upgrade;
pub(crate) use heartbeat::check;
pub(crate) use offsets::MayCommit;

use durable_state::DurableState;
use reconcile::MemberState;
use subscription::PatternRefreshState;

/// The member epoch that a client sends in a heartbeat to join the group.
const JOIN_EPOCH: i32 = 0;
/// The member epoch that a client sends in a heartbeat to leave the group.
const LEAVE_EPOCH: i32 = -1;
/// The epoch with which a static member leaves temporarily. The member keeps this epoch until it
/// returns.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// When many members time out together, they are removed in batches. This pause between batches
/// lets the thread serve other groups.
const PAUSE_BETWEEN_MEMBER_REMOVALS: Duration = Duration::from_millis(1);

/// A consumer group.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerGroup {
    id: GroupId,
    durable_state: DurableState,
    timers: Deadlines<(MemberId, Timer)>,
    /// Whether topics may have been created, deleted or expanded since the group last checked the
    /// hash of its subscribed topics.
    are_topics_stale: bool,
    /// The cached hash of the subscribed topics. It is cleared when the subscriptions or the
    /// metadata change.
    cached_topics_hash: Option<i64>,
    pattern_refresh: PatternRefreshState,
    /// After computing a large target assignment, the group computes no new one before this time.
    /// This field is ignored if the operator has configured an assignment interval.
    next_target_at: MonoMillis,
    /// Timed-out members are removed in limited steps, with a pause in between. This is the time at
    /// which the current pause ends.
    next_removals_at: MonoMillis,
}

/// The kinds of deadline that a member can have. A member that misses a deadline is removed from
/// the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The member must send a heartbeat.
    Session,
    /// The deadline by which the member must confirm that it has given up its revoked partitions.
    Rebalance,
    /// The deadline by which a member that uses the classic protocol must send `JoinGroup` again.
    Join,
    /// The deadline by which a member that uses the classic protocol must send `SyncGroup`.
    Sync,
}

impl ConsumerGroup {
    /// Creates a group without any state, and writes no record.
    pub(crate) fn new(id: GroupId) -> Self {
        Self {
            id,
            durable_state: DurableState::default(),
            timers: Deadlines::default(),
            are_topics_stale: true,
            cached_topics_hash: None,
            pattern_refresh: PatternRefreshState::default(),
            next_target_at: MonoMillis::ZERO,
            next_removals_at: MonoMillis::ZERO,
        }
    }

    /// Creates a group for a member that is about to join, and writes its group epoch. As in Kafka,
    /// that epoch starts at 1, and the first join raises it to 2.
    pub(super) fn create(id: GroupId, fx: &mut Effects) -> Self {
        let mut group = Self::new(id);
        let value = ConsumerEpochValue {
            epoch: 1,
            metadata_hash: 0,
        };
        group.write_fact(Fact::ConsumerEpoch(Some(value)), fx);
        group
    }

    /// Applies the contents of one log record to the group. Records for other kinds of groups are
    /// ignored.
    pub(crate) fn replay(&mut self, fact: Fact) {
        if self.durable_state.apply(fact) {
            self.cached_topics_hash = None;
        }
    }

    /// Whether the group has no durable state, because none has been written yet or the group has
    /// been deleted.
    pub(crate) fn is_nothing(&self) -> bool {
        self.durable_state.has_no_records()
    }

    /// Starts the members' timers after the group was loaded from the log. Each timeout counts from
    /// now.
    pub(crate) fn start(&mut self, cx: &Cx<'_>) {
        let ids: Vec<MemberId> = self.durable_state.members().keys().cloned().collect();
        for id in ids {
            self.restart_session_timer(cx, &id);
            self.update_revocation_timer(cx, &id);
        }
    }

    /// Records that topics may have been created, deleted or expanded. The next heartbeat checks
    /// whether this affects the group.
    pub(crate) const fn metadata_changed(&mut self) {
        self.are_topics_stale = true;
        self.cached_topics_hash = None;
        self.pattern_refresh.is_due = true;
    }

    /// The time at which [`ConsumerGroup::tick`] must be called next.
    pub(crate) fn next_deadline(&self) -> Option<MonoMillis> {
        self.timers.next().map(|at| at.max(self.next_removals_at))
    }

    /// Removes the members that have missed a deadline. One call removes a limited number, and
    /// leaves the rest for a later call.
    pub(crate) fn tick(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let mut late = Vec::new();
        while let Some((id, timer)) = self.timers.pop_due(cx.now) {
            let why = match timer {
                Timer::Session => "its session timed out without a heartbeat",
                Timer::Rebalance => {
                    "it did not release its revoked partitions within the rebalance timeout (max.poll.interval.ms)"
                }
                Timer::Join | Timer::Sync => {
                    "it did not rejoin within the rebalance timeout (max.poll.interval.ms)"
                }
            };
            fx.note(format_args!("member {id} was removed: {why}"));
            late.push(id);
            if late.len() == pace::member_removals_per_step(cx.settings) {
                self.next_removals_at = cx.now.saturating_add(PAUSE_BETWEEN_MEMBER_REMOVALS);
                break;
            }
        }
        late.sort_unstable();
        late.dedup();
        self.remove_members(cx, &late, fx);
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.durable_state.members().is_empty()
    }

    /// The estimated memory use of the members, with their subscriptions and assignments.
    pub(super) fn member_heap_bytes(&self) -> usize {
        heap::MEMBER_BYTES * self.durable_state.members().len() + self.durable_state.heap_bytes()
    }

    /// Whether the group already has this member id or this instance id.
    pub(super) fn contains_member(&self, member: &MemberId, instance: Option<&InstanceId>) -> bool {
        self.durable_state.member(member).is_some()
            || instance.is_some_and(|it| self.durable_state.member_id_of_instance(it).is_some())
    }

    /// Checks that the group is empty, so that it may be deleted.
    ///
    /// # Errors
    /// [`GroupError::NonEmptyGroup`] if the group has members.
    pub(crate) fn check_delete(&self) -> Result<(), GroupError> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(GroupError::NonEmptyGroup)
        }
    }

    /// The tombstones that delete the group, in the order in which they must be written.
    pub(crate) fn tombstones(&self) -> Vec<Fact> {
        self.durable_state.tombstones()
    }

    /// Applies a change of the durable state in memory, and queues its record for the log.
    fn write_fact(&mut self, fact: Fact, fx: &mut Effects) {
        self.replay(fact.clone());
        fx.write(Record {
            group: self.id.clone(),
            fact,
        });
    }

    /// Restarts the member's session timeout.
    fn restart_session_timer(&mut self, cx: &Cx<'_>, id: &MemberId) {
        if let Some(member) = self.durable_state.member(id) {
            let classic = member.classic.as_ref();
            let timeout = classic.map_or_else(
                || cx.timing(&self.id).session_timeout,
                |classic| classic.session_timeout,
            );
            let at = cx.now.saturating_add(timeout);
            self.timers.set((id.clone(), Timer::Session), at);
        }
    }

    /// Restarts the member's rebalance timeout if the member has partitions to revoke, and
    /// otherwise cancels the timeout. Members that use the classic protocol never get this timeout,
    /// because `Timer::Join` serves the same purpose for them.
    fn update_revocation_timer(&mut self, cx: &Cx<'_>, id: &MemberId) {
        let state = MemberState::of(self.durable_state.current_assignment(id));
        let member = self
            .durable_state
            .member(id)
            .filter(|member| member.classic.is_none() && state == MemberState::UnrevokedPartitions);
        let at = member.map(|member| cx.now.saturating_add(member.rebalance_timeout));
        self.timers.put((id.clone(), Timer::Rebalance), at);
    }

    fn cancel_timers(&mut self, id: &MemberId) {
        for timer in [Timer::Session, Timer::Rebalance, Timer::Join, Timer::Sync] {
            self.timers.cancel(&(id.clone(), timer));
        }
    }
}

#[cfg(test)]
mod tests;
