//! A group of the new consumer protocol (KIP-848): who is in it, what each member is to read, and how it comes there.
//!
//! - C1: at every moment each partition has one owner at most. Who owns it was told so, and owns it until it says that
//!   it does not, or is fenced. A partition changes hands only over "nobody".
//! - What is durable is in `facts`, and changes only by what is written: `replay` of the records that were written
//!   gives the same group. Timers are not durable; `start` sets them anew.
//! - Three epochs: that of the group rises with every change of its members, topics or assignor, that of the target
//!   assignment follows with the next heartbeat, and that of a member follows when it has given up what it must. None goes back.
//!
//! Members move only with their own heartbeats; there is nothing to send to anybody.

mod assignor;
mod classic_members;
mod convert;
mod describe;
mod embedded;
mod facts;
mod fence;
mod heartbeat;
mod members;
mod offsets;
mod place;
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

pub use convert::check_upgrade;
pub use heartbeat::check;
pub use offsets::MayCommit;

use facts::Facts;
use reconcile::MemberState;
use subscription::Resolving;

/// The epoch with which a member joins.
const JOIN: i32 = 0;
/// The epoch with which a member leaves.
const LEAVE: i32 = -1;
/// The epoch with which a static member leaves for a while, and which it has while it is away.
const LEAVE_FOR_A_WHILE: i32 = -2;

/// Other groups have their turn between two sets of removals.
const REMOVAL_PAUSE: Duration = Duration::from_millis(1);

/// A consumer group.
#[derive(Clone, Debug)]
pub struct ConsumerGroup {
    id: GroupId,
    facts: Facts,
    timers: Deadlines<(MemberId, Timer)>,
    /// Topics came, went or grew since the group's epoch was decided.
    are_topics_stale: bool,
    /// The hash of the subscribed topics, until they or the metadata change.
    known_hash: Option<i64>,
    resolving: Resolving,
    /// The earliest time of the next target assignment, by the size of the last one.
    next_target: MonoMillis,
    /// The earliest time at which more late members are removed.
    next_removals: MonoMillis,
}

/// What a member must do in time, or it is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Show up.
    Session,
    /// Give up what it was told to.
    Rebalance,
    /// Join again (a member of the classic protocol).
    Join,
    /// Ask for its assignment (a member of the classic protocol).
    Sync,
}

impl ConsumerGroup {
    /// A group that nothing is known of.
    pub fn new(id: GroupId) -> Self {
        Self {
            id,
            facts: Facts::default(),
            timers: Deadlines::default(),
            are_topics_stale: true,
            known_hash: None,
            resolving: Resolving::default(),
            next_target: MonoMillis::ZERO,
            next_removals: MonoMillis::ZERO,
        }
    }

    /// Creates a group for a member that is about to join. As in Kafka, a group without subscriptions has epoch 1, so its first
    /// assignment has epoch 2.
    pub(super) fn create(id: GroupId, fx: &mut Effects) -> Self {
        let mut group = Self::new(id);
        let value = ConsumerEpochValue {
            epoch: 1,
            metadata_hash: 0,
        };
        group.write(Fact::ConsumerEpoch(Some(value)), fx);
        group
    }

    /// Takes in a fact of the log; those of other kinds of groups change nothing.
    pub fn replay(&mut self, fact: Fact) {
        if self.facts.apply(fact) {
            self.known_hash = None;
        }
    }

    /// Whether the log has nothing about the group: it was made for a request that was refused, or is deleted.
    pub fn is_nothing(&self) -> bool {
        self.facts.is_nothing()
    }

    /// Begins to watch the members of a group that was loaded: each has its full time again.
    pub fn start(&mut self, cx: &Cx<'_>) {
        let ids: Vec<MemberId> = self.facts.members().keys().cloned().collect();
        for id in ids {
            self.watch_session(cx, &id);
            self.watch_revocation(cx, &id);
        }
    }

    /// Topics came, went or grew: the next heartbeat of any member looks whether that concerns the group.
    pub const fn metadata_changed(&mut self) {
        self.are_topics_stale = true;
        self.known_hash = None;
        self.resolving.is_due = true;
    }

    /// When [`ConsumerGroup::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        self.timers.next().map(|at| at.max(self.next_removals))
    }

    /// Fences the members whose time is up. If they are many, the rest follow after a pause.
    pub fn tick(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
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
            if late.len() == pace::members_at_once(cx.settings) {
                self.next_removals = cx.now.saturating_add(REMOVAL_PAUSE);
                break;
            }
        }
        late.sort_unstable();
        late.dedup();
        self.fence(cx, &late, fx);
    }

    /// Whether nobody is in it.
    pub fn is_empty(&self) -> bool {
        self.facts.members().is_empty()
    }

    /// The memory of the members, with their subscriptions and assignments.
    pub(super) fn member_heap_bytes(&self) -> usize {
        heap::MEMBER * self.facts.members().len() + self.facts.heap_bytes()
    }

    /// Whether the group already counts this member or this instance.
    pub(super) fn has_place_for(&self, member: &MemberId, instance: Option<&InstanceId>) -> bool {
        self.facts.member(member).is_some()
            || instance.is_some_and(|it| self.facts.of_instance(it).is_some())
    }

    /// Whether the group may be deleted.
    ///
    /// # Errors
    /// [`GroupError::NonEmptyGroup`] if somebody is in it.
    pub fn check_delete(&self) -> Result<(), GroupError> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(GroupError::NonEmptyGroup)
        }
    }

    /// What takes everything about the group back, in order.
    pub fn tombstones(&self) -> Vec<Fact> {
        self.facts.tombstones()
    }

    /// The one place where durable state changes.
    fn write(&mut self, fact: Fact, fx: &mut Effects) {
        self.replay(fact.clone());
        fx.write(Record {
            group: self.id.clone(),
            fact,
        });
    }

    /// The member was heard of.
    fn watch_session(&mut self, cx: &Cx<'_>, id: &MemberId) {
        if let Some(member) = self.facts.member(id) {
            let classic = member.classic.as_ref();
            let timeout = classic.map_or_else(
                || cx.timing(&self.id).session_timeout,
                |classic| classic.session_timeout,
            );
            let at = cx.now.saturating_add(timeout);
            self.timers.set((id.clone(), Timer::Session), at);
        }
    }

    /// From now on the member has its time to give up what it must, if there is anything. One of the classic protocol
    /// has time to join again instead.
    fn watch_revocation(&mut self, cx: &Cx<'_>, id: &MemberId) {
        let state = MemberState::of(self.facts.current(id));
        let member = self
            .facts
            .member(id)
            .filter(|member| member.classic.is_none() && state == MemberState::UnrevokedPartitions);
        let at = member.map(|member| cx.now.saturating_add(member.rebalance_timeout));
        self.timers.put((id.clone(), Timer::Rebalance), at);
    }

    fn forget_timers(&mut self, id: &MemberId) {
        for timer in [Timer::Session, Timer::Rebalance, Timer::Join, Timer::Sync] {
            self.timers.cancel(&(id.clone(), timer));
        }
    }
}

#[cfg(test)]
mod tests;
