//! The fixture for testing a classic group with a simulated clock. The submodules test individual
//! rules and random request sequences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_config::GroupConfig;
use ottla_metadata::MetadataImage;
use ottla_storage::time::{MonoMillis, WallMillis};

use super::*;
use crate::group::error::GroupError;
use crate::group::names::InstanceId;
use crate::group::request::{
    AskId, Client, Heartbeat, Identity, Join, Joined, Leave, Leaving, Protocol, Response, Sync,
    Synced,
};

mod history;
mod join;
mod offsets;
mod over_time;
mod restart;
mod static_members;
mod sync_and_leave;

const SESSION_TIMEOUT_MS: u64 = 10_000;
const REBALANCE_TIMEOUT_MS: u64 = 60_000;
const INITIAL_DELAY_MS: u64 = 3_000;
const WALL_CLOCK_START_MS: i64 = 1_000_000;

/// A group with its clock, and the responses and records that it has produced.
struct GroupFixture {
    group: ClassicGroup,
    now: u64,
    settings: GroupConfig,
    image: MetadataImage,
    request_count: u64,
    answers: BTreeMap<AskId, Response>,
    written: Vec<ClassicValue>,
}

impl GroupFixture {
    fn new() -> Self {
        Self::from_group(ClassicGroup::new("g".into()))
    }

    fn from_group(group: ClassicGroup) -> Self {
        Self {
            group,
            now: 0,
            settings: GroupConfig::default(),
            image: MetadataImage::default(),
            request_count: 0,
            answers: BTreeMap::new(),
            written: vec![],
        }
    }

    fn with_group_max_size(size_max: usize) -> Self {
        let mut fixture = Self::new();
        fixture.settings.size_max = size_max;
        fixture
    }

    /// Creates a stable group in generation 1. The first member is the leader, and each member's
    /// assignment is its own id.
    fn stable_group(members: &[&str]) -> Self {
        Self::stable_group_from_joins(members.iter().map(|name| join_request(name)).collect())
    }

    fn stable_group_from_joins(joins: Vec<Join>) -> Self {
        let mut fixture = Self::new();
        let joined: Vec<_> = joins.into_iter().map(|join| fixture.join(join)).collect();
        fixture.advance_millis(INITIAL_DELAY_MS * 2);
        let members: Vec<_> = joined
            .iter()
            .map(|ask| fixture.join_response(*ask).member)
            .collect();
        fixture.sync_all(&members);
        assert_eq!(fixture.state(), "Stable");
        fixture
    }

    /// Sends `SyncGroup` for the followers in `members`, and then for the leader.
    fn sync_all(&mut self, members: &[MemberId]) {
        let leader = self.group.members.leader_id().unwrap().clone();
        for member in members.iter().filter(|member| **member != leader) {
            self.sync(sync_request(member.as_str(), self.group.generation));
        }
        let mut sync = sync_request(leader.as_str(), self.group.generation);
        sync.assignments = assign_each_member_its_own_id(members);
        self.sync(sync);
    }

    fn run_on_group<T>(
        &mut self,
        act: impl FnOnce(&mut ClassicGroup, &Cx<'_>, &mut Effects) -> T,
    ) -> T {
        let mut fx = Effects::default();
        let cx = Cx {
            now: MonoMillis::from_millis(self.now),
            wall: WallMillis::from_millis(WALL_CLOCK_START_MS + i64::try_from(self.now).unwrap()),
            expiry: WallMillis::from_millis(WALL_CLOCK_START_MS + i64::try_from(self.now).unwrap()),
            image: &self.image,
            settings: &self.settings,
        };
        let outcome = act(&mut self.group, &cx, &mut fx);
        self.collect_effects(fx);
        outcome
    }

    fn collect_effects(&mut self, fx: Effects) {
        for (ask, response) in fx.answers {
            assert!(ask.0 < self.request_count, "nobody asked {ask:?}");
            let before = self.answers.insert(ask, response);
            assert!(before.is_none(), "{ask:?} was answered twice");
        }
        for record in fx.records {
            let Fact::Classic(Some(value)) = record.fact else {
                panic!("{record:?}")
            };
            assert_eq!(record.group, self.group.id);
            self.written.push(value);
        }
    }

    fn next_request_id(&mut self) -> AskId {
        self.request_count += 1;
        AskId(self.request_count - 1)
    }

    #[expect(
        clippy::needless_pass_by_value,
        reason = "it is made where it is given"
    )]
    fn join(&mut self, join: Join) -> AskId {
        let ask = self.next_request_id();
        self.run_on_group(|group, cx, fx| group.join(cx, ask, &join, fx));
        ask
    }

    #[expect(
        clippy::needless_pass_by_value,
        reason = "it is made where it is given"
    )]
    fn sync(&mut self, sync: Sync) -> AskId {
        let ask = self.next_request_id();
        self.run_on_group(|group, cx, fx| group.sync(cx, ask, &sync, fx));
        ask
    }

    fn heartbeat(&mut self, by: Identity) -> Result<(), GroupError> {
        let ask = self.next_request_id();
        let group = self.group.id.clone();
        let heartbeat = Heartbeat { group, by };
        self.run_on_group(|group, cx, fx| group.heartbeat(cx, ask, &heartbeat, fx));
        let Some(Response::Heartbeat(outcome)) = self.answers.get(&ask) else {
            panic!("no heartbeat waits")
        };
        outcome.clone()
    }

    fn leave(&mut self, members: Vec<Leaving>) -> Vec<Result<(), GroupError>> {
        let ask = self.next_request_id();
        let group = self.group.id.clone();
        let leave = Leave { group, members };
        self.run_on_group(|group, cx, fx| group.leave(cx, ask, &leave, fx));
        let Some(Response::Leave(Ok(outcomes))) = self.answers.get(&ask) else {
            panic!("no leave waits")
        };
        outcomes.clone()
    }

    fn check_commit(&mut self, by: &Identity) -> Result<(), GroupError> {
        self.run_on_group(|group, cx, _| group.check_commit(cx, by))
    }

    /// Advances the clock, and fires each timer at its deadline.
    fn advance_millis(&mut self, millis: u64) {
        let end = self.now + millis;
        while let Some(next) = self.group.next_deadline() {
            if next.as_millis() > end {
                break;
            }
            self.now = self.now.max(next.as_millis());
            self.fire_due_timers();
        }
        self.now = end;
    }

    fn fire_due_timers(&mut self) {
        self.run_on_group(ClassicGroup::tick);
        let next = self.group.next_deadline();
        assert!(next.is_none_or(|next| next.as_millis() > self.now));
    }

    /// Advances the clock while the members in `alive` send heartbeats.
    fn advance_with_heartbeats(&mut self, millis: u64, alive: &[&str]) {
        let step = SESSION_TIMEOUT_MS / 2;
        for _ in 0..millis / step {
            self.advance_millis(step);
            for member in alive {
                let _ = self.heartbeat(dynamic_identity(member, self.group.generation));
            }
        }
        self.advance_millis(millis % step);
    }

    fn is_unanswered(&self, ask: AskId) -> bool {
        !self.answers.contains_key(&ask)
    }

    fn join_outcome(&self, ask: AskId) -> Result<Joined, GroupError> {
        match self.answers.get(&ask) {
            Some(Response::Join(outcome)) => outcome.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn join_response(&self, ask: AskId) -> Joined {
        self.join_outcome(ask).unwrap()
    }

    fn sync_outcome(&self, ask: AskId) -> Result<Synced, GroupError> {
        match self.answers.get(&ask) {
            Some(Response::Sync(outcome)) => outcome.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn assignment_from_sync_response(&self, ask: AskId) -> Bytes {
        self.sync_outcome(ask).unwrap().assignment
    }

    fn state(&self) -> &'static str {
        self.group.state.name()
    }

    fn member_ids(&self) -> Vec<String> {
        let members = self.group.members.iter();
        members.map(|it| it.details.member.to_string()).collect()
    }
}

fn protocol(name: &str, metadata: &'static [u8]) -> Protocol {
    Protocol {
        name: name.into(),
        metadata: Bytes::from_static(metadata),
    }
}

/// The first `JoinGroup` request of a dynamic member, without the `MemberIdRequired` round trip of
/// KIP-394. Its member id will be `name`.
fn join_request(name: &str) -> Join {
    Join {
        group: "g".into(),
        member: "".into(),
        new_member: name.into(),
        must_know_id: false,
        knows_skipped_assignment: true,
        instance: None,
        client: Client {
            id: "client".into(),
            host: "/127.0.0.1".into(),
        },
        session_timeout: Duration::from_millis(SESSION_TIMEOUT_MS),
        rebalance_timeout: Duration::from_millis(REBALANCE_TIMEOUT_MS),
        protocol_type: "consumer".into(),
        protocols: vec![protocol("range", b"says"), protocol("sticky", b"says")],
        reason: None,
    }
}

/// The join of a member that already has the id `name`.
fn rejoin_request(name: &str) -> Join {
    Join {
        member: name.into(),
        ..join_request("unused")
    }
}

/// The join of a static member without a member id. The member gets `name` as its id.
fn static_join_request(instance: &str, name: &str) -> Join {
    Join {
        instance: Some(instance.into()),
        ..join_request(name)
    }
}

fn dynamic_identity(member: &str, generation: i32) -> Identity {
    Identity {
        member: member.into(),
        instance: None,
        generation,
    }
}

fn static_identity(instance: &str, member: &str, generation: i32) -> Identity {
    Identity {
        instance: Some(instance.into()),
        ..dynamic_identity(member, generation)
    }
}

fn sync_request(member: &str, generation: i32) -> Sync {
    Sync {
        group: "g".into(),
        by: dynamic_identity(member, generation),
        protocol_type: None,
        protocol: None,
        assignments: vec![],
    }
}

/// Gives each member its own id as its assignment.
fn assign_each_member_its_own_id(members: &[MemberId]) -> Vec<(MemberId, Bytes)> {
    let members = members.iter();
    let named = |member: &MemberId| Bytes::copy_from_slice(member.as_str().as_bytes());
    members
        .map(|member| (member.clone(), named(member)))
        .collect()
}

fn leaving_member(member: &str) -> Leaving {
    Leaving {
        member: member.into(),
        instance: None,
        reason: None,
    }
}

fn leaving_static_member(instance: &str, member: &str) -> Leaving {
    Leaving {
        instance: Some(instance.into()),
        ..leaving_member(member)
    }
}
