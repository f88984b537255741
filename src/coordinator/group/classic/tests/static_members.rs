//! Tests static membership (KIP-345). A member keeps its assignment across a restart, and only one
//! member can hold an instance id.

use super::*;

/// Creates a stable group with the static leader "a" (instance "i") and the dynamic follower "b".
fn group_with_static_leader() -> GroupFixture {
    GroupFixture::stable_group_from_joins(vec![static_join_request("i", "a"), join_request("b")])
}

/// Creates a stable group with the dynamic leader "a" and the static follower "b" (instance "i").
fn group_with_static_follower() -> GroupFixture {
    GroupFixture::stable_group_from_joins(vec![join_request("a"), static_join_request("i", "b")])
}

#[test]
fn a_static_member_joins_in_one_round_trip() {
    let mut fixture = GroupFixture::new();
    let ask = fixture.join(Join {
        must_know_id: true,
        ..static_join_request("i", "a")
    });
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.join_response(ask).member, "a".into());
}

#[test]
fn a_restarted_static_member_keeps_its_assignment_without_a_rebalance() {
    let mut fixture = group_with_static_follower();
    let back = fixture.join(static_join_request("i", "b2"));
    let joined = fixture.join_response(back);
    assert_eq!((joined.generation, joined.member.as_str()), (1, "b2"));
    assert_eq!(
        (joined.leader.as_str(), joined.skip_assignment),
        ("a", false)
    );
    assert!(joined.members.is_empty());
    assert_eq!(fixture.state(), "Stable");
    let sync = fixture.sync(sync_request("b2", 1));
    assert_eq!(fixture.assignment_from_sync_response(sync), "b");
    let written = fixture.written.last().unwrap();
    let members: Vec<_> = written
        .members
        .iter()
        .map(|it| it.member.as_str())
        .collect();
    assert_eq!(members, ["a", "b2"]);
}

#[test]
fn a_static_leader_that_comes_back_is_told_not_to_assign() {
    let mut fixture = group_with_static_leader();
    let back = fixture.join(static_join_request("i", "a2"));
    let joined = fixture.join_response(back);
    assert_eq!(
        (joined.leader.as_str(), joined.skip_assignment),
        ("a2", true)
    );
    let members: Vec<_> = joined.members.iter().map(|it| it.member.as_str()).collect();
    assert_eq!(members, ["a2", "b"]);
}

#[test]
fn a_restarted_static_leader_with_an_old_client_is_answered_as_a_follower() {
    let mut fixture = group_with_static_leader();
    let back = fixture.join(Join {
        knows_skipped_assignment: false,
        ..static_join_request("i", "a2")
    });
    let joined = fixture.join_response(back);
    assert_eq!(
        (joined.leader.as_str(), joined.skip_assignment),
        ("a", false)
    );
    assert!(joined.members.is_empty());
    assert!(fixture.group.members.is_leader(&"a2".into()));
}

#[test]
fn a_replaced_static_member_is_fenced_and_changes_nothing() {
    let mut fixture = group_with_static_leader();
    fixture.join(static_join_request("i", "a2"));
    let before = format!("{:?}", fixture.group);
    let by = static_identity("i", "a", 1);
    assert_eq!(
        fixture.heartbeat(by.clone()),
        Err(GroupError::FencedInstanceId)
    );
    assert_eq!(fixture.check_commit(&by), Err(GroupError::FencedInstanceId));
    let sync = fixture.sync(Sync {
        by,
        assignments: assign_each_member_its_own_id(&["b".into()]),
        ..sync_request("a", 1)
    });
    assert_eq!(
        fixture.sync_outcome(sync),
        Err(GroupError::FencedInstanceId)
    );
    let join = fixture.join(Join {
        member: "a".into(),
        ..static_join_request("i", "unused")
    });
    assert_eq!(
        fixture.join_outcome(join),
        Err(GroupError::FencedInstanceId)
    );
    let left = fixture.leave(vec![leaving_static_member("i", "a")]);
    assert_eq!(left, [Err(GroupError::FencedInstanceId)]);
    // Without the instance id, the old member id is simply unknown.
    let heard = fixture.heartbeat(dynamic_identity("a", 1));
    assert_eq!(heard, Err(GroupError::UnknownMemberId));
    assert_eq!(format!("{:?}", fixture.group), before);
}

#[test]
fn a_known_member_with_an_unknown_instance_id_is_rejected() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    let by = static_identity("x", "a", 1);
    assert_eq!(
        fixture.heartbeat(by.clone()),
        Err(GroupError::UnknownMemberId)
    );
    assert_eq!(fixture.check_commit(&by), Err(GroupError::UnknownMemberId));
    let join = fixture.join(Join {
        member: "a".into(),
        ..static_join_request("x", "unused")
    });
    assert_eq!(fixture.join_outcome(join), Err(GroupError::UnknownMemberId));
    assert_eq!(fixture.state(), "Stable");
}

#[test]
fn a_static_member_cannot_use_a_pending_member_id() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.join(Join {
        must_know_id: true,
        ..join_request("b")
    });
    let ask = fixture.join(Join {
        member: "b".into(),
        ..static_join_request("x", "unused")
    });
    assert_eq!(fixture.join_outcome(ask), Err(GroupError::UnknownMemberId));
    assert!(fixture.group.members.is_pending(&"b".into()));
}

#[test]
fn a_static_member_that_changes_the_protocol_begins_a_rebalance() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![
        Join {
            protocols: vec![protocol("sticky", b""), protocol("range", b"")],
            ..join_request("a")
        },
        static_join_request("i", "b"),
    ]);
    assert_eq!(fixture.group.protocol, Some("range".into()));
    let back = fixture.join(Join {
        protocols: vec![protocol("sticky", b"")],
        ..static_join_request("i", "b2")
    });
    assert_eq!(fixture.state(), "PreparingRebalance");
    fixture.join(rejoin_request("a"));
    assert_eq!(fixture.join_response(back).protocol, "sticky".into());
}

#[test]
fn restarting_a_static_member_in_the_sync_phase_causes_a_rebalance() {
    let mut fixture = group_with_static_follower();
    fixture.join(rejoin_request("a"));
    fixture.join(Join {
        member: "b".into(),
        ..static_join_request("i", "unused")
    });
    let former = fixture.sync(Sync {
        by: static_identity("i", "b", 2),
        ..sync_request("b", 2)
    });
    let back = fixture.join(static_join_request("i", "b2"));
    assert_eq!(
        fixture.sync_outcome(former),
        Err(GroupError::FencedInstanceId)
    );
    assert!(fixture.is_unanswered(back));
    let late = fixture.sync(sync_request("a", 2));
    assert_eq!(
        fixture.sync_outcome(late),
        Err(GroupError::RebalanceInProgress)
    );
    fixture.join(rejoin_request("a"));
    assert_eq!(fixture.join_response(back).generation, 3);
}

#[test]
fn a_returning_static_member_joins_the_running_rebalance() {
    let mut fixture = group_with_static_follower();
    let leader = fixture.join(rejoin_request("a"));
    let back = fixture.join(static_join_request("i", "b2"));
    assert_eq!(fixture.join_response(leader).generation, 2);
    assert_eq!(fixture.join_response(back).member, "b2".into());
}

#[test]
fn the_waiting_join_of_a_replaced_member_is_fenced_at_once() {
    let mut fixture = GroupFixture::new();
    let former = fixture.join(static_join_request("i", "a"));
    let back = fixture.join(static_join_request("i", "a2"));
    assert_eq!(
        fixture.join_outcome(former),
        Err(GroupError::FencedInstanceId)
    );
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.join_response(back).members.len(), 1);
}

#[test]
fn a_static_member_that_misses_a_rebalance_stays_in_the_group() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![
        Join {
            rebalance_timeout: Duration::from_millis(SESSION_TIMEOUT_MS / 2),
            ..join_request("a")
        },
        Join {
            rebalance_timeout: Duration::from_millis(SESSION_TIMEOUT_MS / 2),
            ..static_join_request("i", "b")
        },
    ]);
    let leader = fixture.join(Join {
        rebalance_timeout: Duration::from_millis(SESSION_TIMEOUT_MS / 2),
        ..rejoin_request("a")
    });
    fixture.advance_millis(SESSION_TIMEOUT_MS / 2);
    assert_eq!(fixture.join_response(leader).members.len(), 2);
    assert_eq!(fixture.member_ids(), ["a", "b"]);
}

#[test]
fn a_rebalance_with_only_absent_static_members_waits_for_their_session_timeouts() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![
        static_join_request("i", "a"),
        join_request("b"),
    ]);
    // The dynamic member starts a rebalance and then leaves. The static member never rejoins.
    fixture.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_request("b")
    });
    fixture.leave(vec![leaving_member("b")]);
    assert_eq!(fixture.state(), "PreparingRebalance");
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS, &["a"]);
    assert_eq!(fixture.state(), "PreparingRebalance", "nobody leads");
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS, &["a"]);
    assert_eq!(fixture.member_ids(), ["a"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn a_zero_rebalance_timeout_causes_no_busy_loop() {
    let mut fixture = group_with_static_leader();
    fixture.leave(vec![leaving_member("b")]);
    let hasty = Join {
        rebalance_timeout: Duration::ZERO,
        ..static_join_request("i", "unused")
    };
    let hasty = ClassicMember::from_join("a".into(), &hasty);
    fixture.group.members.update_details(hasty);
    fixture.run_on_group(|group, cx, fx| group.rebalance(cx, format_args!("a test"), fx));
    fixture.fire_due_timers();
    let next = fixture.group.next_deadline().unwrap();
    assert_eq!(next.as_millis(), fixture.now + 1_000);
    fixture.advance_millis(SESSION_TIMEOUT_MS);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn an_operator_removes_a_static_member_by_its_instance_id() {
    let mut fixture = group_with_static_leader();
    let left = fixture.leave(vec![
        leaving_static_member("i", ""),
        leaving_static_member("x", ""),
    ]);
    assert_eq!(left, [Ok(()), Err(GroupError::UnknownMemberId)]);
    assert_eq!(fixture.member_ids(), ["b"]);
    assert_eq!(fixture.state(), "PreparingRebalance");
}

#[test]
fn the_sync_timeout_still_applies_after_a_static_member_restarts() {
    let mut fixture = group_with_static_follower();
    fixture.join(rejoin_request("a"));
    fixture.join(Join {
        member: "b".into(),
        ..static_join_request("i", "unused")
    });
    let mut sync = sync_request("a", 2);
    sync.assignments = assign_each_member_its_own_id(&["a".into(), "b".into()]);
    fixture.sync(sync);
    let back = fixture.join(static_join_request("i", "b2"));
    assert_eq!(fixture.join_response(back).generation, 2);
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS, &["a", "b2"]);
    assert_eq!(fixture.member_ids(), ["a"]);
}

/// Creates a group of four static members, and restarts the member "a0", which returns as "b0".
/// After such a restart, a large group briefly delays the joins of other restarted members. A low
/// `work_at_once` makes this small group do so too.
fn group_that_delays_static_rejoins() -> GroupFixture {
    let joins = (0..4).map(|n| static_join_request(&format!("i{n}"), &format!("a{n}")));
    let mut fixture = GroupFixture::stable_group_from_joins(joins.collect());
    fixture.settings.work_at_once = 10;
    fixture.written.clear();
    let first = fixture.join(static_join_request("i0", "b0"));
    assert_eq!(fixture.join_response(first).generation, 1);
    fixture
}

/// Regression: when all members restarted, the coordinator wrote the whole group's record once for
/// each member.
#[test]
fn a_large_group_writes_one_record_for_several_static_rejoins() {
    let mut fixture = group_that_delays_static_rejoins();
    let overtaken = fixture.join(static_join_request("i1", "lost"));
    let asks =
        [1, 2, 3].map(|n| fixture.join(static_join_request(&format!("i{n}"), &format!("b{n}"))));
    fixture.advance_millis(1000);
    assert_eq!(
        fixture.join_outcome(overtaken),
        Err(GroupError::FencedInstanceId)
    );
    assert_eq!(
        asks.map(|ask| fixture.join_response(ask).generation),
        [1; 3]
    );
    assert_eq!(fixture.written.len(), 2);
    assert_eq!(fixture.written[1], fixture.group.value());
    assert_eq!(fixture.member_ids(), ["b0", "b1", "b2", "b3"]);
}

#[test]
fn a_rebalance_rejects_the_delayed_joins_of_static_members() {
    let mut fixture = group_that_delays_static_rejoins();
    let waiting = fixture.join(static_join_request("i1", "b1"));
    fixture.join(join_request("new"));
    assert_eq!(
        fixture.join_outcome(waiting),
        Err(GroupError::RebalanceInProgress)
    );
}
