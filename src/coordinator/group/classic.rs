//! A group that uses the classic protocol (pure).
//!
//! In a rebalance, all members send `JoinGroup`, and the coordinator starts a new generation. One
//! member, the leader, computes the assignment, and each member gets its part with `SyncGroup`.
//! Cooperative rebalancing (KIP-429) needs no support here: the members simply rejoin after they
//! have revoked partitions.
//!
//! - Invariant C1: all members of a generation get parts of the same assignment. A generation
//!   starts only when all remaining members have rejoined, or the rebalance timeout has passed.
//! - Invariant C4: a heartbeat, `SyncGroup` or offset commit is refused if its member id is unknown
//!   or its generation is wrong. There are exceptions for offset commits without a generation, such
//!   as commits to an empty group.
//! - Every request is answered exactly once, either immediately or when its wait ends.
//! - The caller must call [`ClassicGroup::tick`] at [`ClassicGroup::next_deadline`]. A request can
//!   make a timer due immediately.
//!
//! Changes take effect in memory immediately and are never rolled back. If a write fails, the group
//! is reloaded from the log.

use std::sync::Arc;

use bytes::Bytes;
use ottla_storage::time::{MonoMillis, WallMillis};

use self::member::Member;
use self::members::Members;
use self::state::State;
use self::static_rejoins::DelayedStaticRejoins;
use super::effects::{Cx, Effects};
use super::heap;
use super::names::{GroupId, InstanceId, MemberId};
use super::record::{ClassicValue, Fact, Record};
use super::request::{Described, DescribedMember, Listed};
use crate::core::deadlines::Deadlines;

mod commit;
mod handover;
mod heartbeat;
mod join;
mod leave;
mod member;
mod members;
mod rebalance;
mod state;
mod static_rejoins;
mod subscription;
mod sync;
#[cfg(test)]
mod tests;
mod votes;

pub(crate) use self::member::ClassicMember;
pub(crate) use self::subscription::Subscribed;
pub(super) use self::votes::Votes;

/// The protocol type of consumers, as opposed to Kafka Connect's workers and other users of groups.
pub(crate) const CONSUMER: &str = "consumer";

/// The timers of a classic group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Ends the wait for the members' `JoinGroup` requests.
    Join,
    /// Ends the wait for the members' `SyncGroup` requests.
    Sync,
    /// The `JoinGroup` requests of restarted static members are held back until this timer fires,
    /// so that they can be handled together.
    StaticRejoins,
    /// Ends the session of a member, or of a client that has received a member id but has not
    /// joined with it yet.
    Session(MemberId),
}

/// A group of the classic protocol.
#[derive(Clone, Debug)]
pub(crate) struct ClassicGroup {
    id: GroupId,
    state: State,
    /// When the group's state was last set. `None` for a new group, or if the group's record in the
    /// log has no such timestamp.
    state_since: Option<WallMillis>,
    generation: i32,
    /// The members' protocol type, such as `consumer`. Empty in a new group.
    protocol_type: Arc<str>,
    /// The protocol chosen for this generation. `None` if the generation has no members.
    protocol: Option<Arc<str>>,
    members: Members,
    static_rejoins: DelayedStaticRejoins,
    timers: Deadlines<Timer>,
    /// Whether a record with the group's state has been written to `__consumer_offsets`.
    has_log_record: bool,
}

impl ClassicGroup {
    /// Creates an empty group that has no record in the log.
    pub(crate) fn new(id: GroupId) -> Self {
        Self {
            id,
            state: State::Empty,
            state_since: None,
            generation: 0,
            protocol_type: Arc::default(),
            protocol: None,
            members: Members::default(),
            static_rejoins: DelayedStaticRejoins::default(),
            timers: Deadlines::default(),
            has_log_record: false,
        }
    }

    /// Rebuilds a group from its record. The caller must [start](Self::start) the group once the
    /// whole log is replayed.
    pub(crate) fn restored(id: GroupId, value: ClassicValue) -> Self {
        let mut group = Self::new(id);
        group.has_log_record = true;
        group.state_since = value.state_since;
        group.generation = value.generation;
        group.protocol_type = value.protocol_type;
        if value.members.is_empty() {
            return group;
        }
        let protocol = value.protocol.unwrap_or_default();
        for member in value.members {
            let known = ClassicMember::from_record(member, Arc::clone(&protocol));
            group.members.insert(Member::new(known, false));
        }
        if let Some(leader) = value.leader {
            group.members.set_leader(leader);
        }
        group.protocol = Some(protocol);
        group.state = State::Stable;
        group
    }

    /// Starts every member's session timeout, after the group was loaded from the log or converted
    /// from a consumer group.
    ///
    /// The group rebalances if all its members lack an assignment, because the leader's `SyncGroup`
    /// may never have arrived. A group that exceeds `group.max.size` also rebalances, and refuses
    /// the members that rejoin last.
    pub(crate) fn start(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        for id in self.members.ids_matching(|_| true) {
            self.refresh_session(cx, &id);
        }
        let has_nothing = |member: &Member| member.details.assignment.is_empty();
        let is_unsettled = !self.members.is_empty() && self.members.iter().all(has_nothing);
        if is_unsettled || self.members.len() > cx.settings.size_max {
            let why = "the loaded group has no stored assignment, or has more members than group.max.size";
            self.rebalance(cx, format_args!("{why}"), fx);
        }
    }

    /// The deadline of the next timer.
    pub(crate) fn next_deadline(&self) -> Option<MonoMillis> {
        self.timers.next()
    }

    /// The current generation id.
    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// Whether the group is in the state `Empty`. This is false during the initial rebalance delay,
    /// even if all members have left.
    pub(crate) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// Whether the group can be dropped from memory: it has no members, no pending members and no
    /// record in the log. The caller must check for offsets separately.
    pub(crate) fn is_forgettable(&self) -> bool {
        self.is_empty() && self.members.pending_count() == 0 && !self.has_log_record
    }

    /// Describes the group for `DescribeGroups`.
    pub(crate) fn describe(&self) -> Described {
        let stable = self.protocol.as_ref();
        let stable = stable.filter(|_| self.state == State::Stable);
        let members = self.members.iter().map(|member| DescribedMember {
            member: member.details.member.clone(),
            instance: member.details.instance.clone(),
            client: member.details.client.clone(),
            metadata: stable.map_or_default(|it| member.details.metadata(it)),
            assignment: member.details.assignment.clone(),
        });
        Described {
            state: self.state.name(),
            protocol_type: Arc::clone(&self.protocol_type),
            members: members.collect(),
            protocol: stable.cloned().unwrap_or_default(),
        }
    }

    /// The group's entry for `ListGroups`.
    pub(crate) fn listed(&self) -> Listed {
        Listed {
            group: self.id.clone(),
            protocol_type: Arc::clone(&self.protocol_type),
            state: self.state.name(),
            kind: "classic",
        }
    }

    /// The number of members, and the generation.
    pub(crate) fn size_and_epoch(&self) -> (usize, i32) {
        (self.members.len(), self.generation)
    }

    /// The number of clients that have received a member id, but have not joined with it yet.
    pub(super) fn pending_member_count(&self) -> usize {
        self.members.pending_count()
    }

    /// The estimated memory use of the members, including pending members.
    pub(super) fn member_heap_bytes(&self) -> usize {
        heap::MEMBER_BYTES * (self.members.len() + self.members.pending_count())
            + self.members.memory_bytes()
    }

    /// Whether `member` or `instance` is already in the group. A member id that was issued but has
    /// not yet joined also counts.
    pub(super) fn contains_member(&self, member: &MemberId, instance: Option<&InstanceId>) -> bool {
        self.members.get(member).is_some()
            || self.members.is_pending(member)
            || instance.is_some_and(|it| self.members.id_of_instance(it).is_some())
    }

    /// The value of the group's record in the log.
    pub(crate) fn value(&self) -> ClassicValue {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter();
        ClassicValue {
            protocol_type: Arc::clone(&self.protocol_type),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.members.leader_id().cloned(),
            state_since: self.state_since,
            members: members
                .map(|it| it.details.to_record_entry(protocol))
                .collect(),
        }
    }

    /// Writes the group's record, with all members and their assignments.
    fn write_group_record(&mut self, fx: &mut Effects) {
        self.has_log_record = true;
        fx.write(Record {
            group: self.id.clone(),
            fact: Fact::Classic(Some(self.value())),
        });
    }

    /// Writes the group's record with empty assignments. This stores the new generation id, so that
    /// the next coordinator cannot reuse it. If the id were reused, a delayed `SyncGroup` from an
    /// old group leader could set the assignment of a later generation.
    ///
    /// Kafka does not write this record.
    fn write_record_without_assignments(&mut self, fx: &mut Effects) {
        let mut value = self.value();
        for member in &mut value.members {
            member.assignment = Bytes::new();
        }
        self.has_log_record = true;
        fx.write(Record {
            group: self.id.clone(),
            fact: Fact::Classic(Some(value)),
        });
    }

    fn enter_state(&mut self, cx: &Cx<'_>, state: State) {
        self.state = state;
        self.state_since = Some(cx.wall);
    }

    /// Restarts the member's session timeout.
    fn refresh_session(&mut self, cx: &Cx<'_>, id: &MemberId) {
        if let Some(member) = self.members.get(id) {
            let end = cx.now.saturating_add(member.details.session_timeout);
            self.timers.set(Timer::Session(id.clone()), end);
        }
    }
}
