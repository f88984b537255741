//! Tests loading a classic group from the log, and converting it to and from a consumer group.

use super::*;
use crate::group::record::ClassicMemberValue;

impl GroupFixture {
    /// Returns the group as the next coordinator would load it after a failover.
    fn after_failover(&self) -> Self {
        let value = self.written.last().unwrap().clone();
        let mut fixture = Self::from_group(ClassicGroup::restored(self.group.id.clone(), value));
        fixture.now = self.now;
        fixture.settings = self.settings.clone();
        fixture.run_on_group(ClassicGroup::start);
        fixture
    }
}

/// Sends a fixed series of requests to a stable group with the leader "a" and the follower "b", and
/// returns the responses.
fn send_scripted_requests(mut fixture: GroupFixture) -> Vec<String> {
    let mut seen = vec![];
    seen.push(format!("{:?}", fixture.group.describe()));
    seen.push(format!("{:?}", fixture.heartbeat(dynamic_identity("a", 1))));
    seen.push(format!("{:?}", fixture.heartbeat(dynamic_identity("b", 2))));
    seen.push(format!(
        "{:?}",
        fixture.check_commit(&dynamic_identity("b", 1))
    ));
    let sync = fixture.sync(sync_request("b", 1));
    seen.push(format!("{:?}", fixture.sync_outcome(sync)));
    let leader = fixture.join(rejoin_request("a"));
    let follower = fixture.join(rejoin_request("b"));
    seen.push(format!("{:?}", fixture.join_outcome(leader)));
    seen.push(format!("{:?}", fixture.join_outcome(follower)));
    seen.push(format!("{:?}", fixture.leave(vec![leaving_member("b")])));
    seen.push(format!("{:?}", fixture.group.describe()));
    fixture.advance_millis(2 * REBALANCE_TIMEOUT_MS);
    seen.push(format!("{:?}", fixture.group.value()));
    seen
}

#[test]
fn a_stable_group_is_unchanged_by_a_failover() {
    let fixture = GroupFixture::stable_group(&["a", "b"]);
    let moved = fixture.after_failover();
    assert_eq!(moved.group.value(), fixture.group.value());
    assert_eq!(
        send_scripted_requests(moved),
        send_scripted_requests(fixture)
    );
}

#[test]
fn a_failover_restarts_the_session_timeouts() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS - 1);
    let mut moved = fixture.after_failover();
    moved.advance_millis(SESSION_TIMEOUT_MS - 1);
    assert_eq!(moved.state(), "Stable");
    moved.advance_millis(1);
    assert_eq!(moved.state(), "Empty");
}

/// The coordinator stores a generation id before it tells the members. If the next coordinator
/// loads a generation that has no assignment yet, it starts a new generation.
///
/// Regression: after a failover during a rebalance, the new coordinator reused the generation id
/// for other members, and then accepted the old group leader's delayed assignment.
#[test]
fn a_generation_id_is_not_reused_after_a_failover() {
    let mut fixture = GroupFixture::new();
    fixture.join(join_request("a"));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    assert_eq!(fixture.state(), "CompletingRebalance");
    let mut moved = fixture.after_failover();
    assert_eq!(moved.state(), "PreparingRebalance");
    let late = moved.sync(sync_request("a", 1));
    assert_eq!(
        moved.sync_outcome(late),
        Err(GroupError::RebalanceInProgress)
    );
    let again = moved.join(rejoin_request("a"));
    assert_eq!(moved.join_response(again).generation, 2);
}

#[test]
fn a_loaded_group_knows_when_it_became_empty() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.leave(vec![leaving_member("a")]);
    let moved = fixture.after_failover();
    assert_eq!(moved.state(), "Empty");
    assert_eq!(moved.group.offsets_expire(), fixture.group.offsets_expire());
    assert!(!moved.group.is_forgettable());
}

#[test]
fn a_loaded_group_above_the_size_limit_rebalances() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.settings.size_max = 1;
    let moved = fixture.after_failover();
    assert_eq!(moved.state(), "PreparingRebalance");
}

#[test]
fn an_inconsistent_record_loads_as_a_valid_group() {
    let member = |member: &str, instance: Option<&str>| ClassicMemberValue {
        member: member.into(),
        instance: instance.map(Into::into),
        client: join_request("a").client,
        rebalance_timeout: Duration::ZERO,
        session_timeout: Duration::ZERO,
        subscription: Bytes::new(),
        assignment: Bytes::new(),
    };
    let value = ClassicValue {
        protocol_type: "".into(),
        generation: -7,
        protocol: None,
        leader: Some("nobody".into()),
        state_since: None,
        members: vec![
            member("a", Some("i")),
            member("b", Some("i")),
            member("a", None),
        ],
    };
    let mut fixture = GroupFixture::from_group(ClassicGroup::restored("g".into(), value));
    assert_eq!(fixture.member_ids(), ["a"]);
    assert!(fixture.group.members.is_leader(&"a".into()));
    fixture.run_on_group(ClassicGroup::start);
    fixture.fire_due_timers();
    assert_eq!((fixture.state(), fixture.group.generation), ("Empty", 1));
}

#[test]
fn conversion_to_a_consumer_group_keeps_the_members_and_rejects_their_waiting_joins() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let joining = fixture.join(rejoin_request("a"));
    let group = std::mem::replace(&mut fixture.group, ClassicGroup::new("g".into()));
    assert!(group.is_of_consumers());
    assert_eq!(group.protocol().map(|it| &**it), Some("range"));
    let mut fx = Effects::default();
    let members = group.into_members(&mut fx);
    fixture.collect_effects(fx);
    let outcome = fixture.join_outcome(joining);
    assert_eq!(outcome, Err(GroupError::RebalanceInProgress));
    let names: Vec<_> = members.iter().map(|it| it.member.as_str()).collect();
    assert_eq!(names, ["a", "b"]);
    assert_eq!(members[1].assignment, "b");
    assert_eq!(members[1].protocols.len(), 2);
}

#[test]
fn conversion_from_a_consumer_group_writes_a_stable_classic_group() {
    let fixture = GroupFixture::stable_group_from_joins(vec![
        join_request("a"),
        static_join_request("i", "b"),
    ]);
    let members = fixture.group.clone().into_members(&mut Effects::default());
    let mut back = GroupFixture::new();
    back.group = back.run_on_group(|_, cx, fx| {
        let assign = |member: &MemberId, said: &Bytes| {
            assert_eq!(said, "says");
            Bytes::from(format!("target of {member}"))
        };
        ClassicGroup::of_members(cx, "g".into(), 7, members, assign, fx)
    });
    back.run_on_group(ClassicGroup::start);
    assert_eq!((back.state(), back.group.generation), ("Stable", 7));
    assert_eq!(back.written, [back.group.value()]);
    assert_eq!(back.heartbeat(dynamic_identity("a", 7)), Ok(()));
    let sync = back.sync(sync_request("b", 7));
    assert_eq!(back.assignment_from_sync_response(sync), "target of b");
    back.run_on_group(|group, cx, fx| group.rebalance(cx, format_args!("a test"), fx));
    let heard = back.heartbeat(dynamic_identity("a", 7));
    assert_eq!(heard, Err(GroupError::RebalanceInProgress));
}

#[test]
fn conversion_from_an_empty_consumer_group_writes_an_empty_classic_group() {
    let mut fixture = GroupFixture::new();
    fixture.group = fixture.run_on_group(|_, cx, fx| {
        ClassicGroup::of_members(cx, "g".into(), 7, vec![], |_, _| Bytes::new(), fx)
    });
    assert_eq!(fixture.state(), "Empty");
    assert_eq!(fixture.written[0].generation, 7);
}
