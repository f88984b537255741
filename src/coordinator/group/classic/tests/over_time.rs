//! Tests session timeouts and rebalance timeouts, which ensure that a group never waits forever.

use super::*;

#[test]
fn a_member_whose_session_ends_is_removed_and_the_others_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS - 1);
    assert_eq!(fixture.heartbeat(dynamic_identity("a", 1)), Ok(()));
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_millis(1);
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.member_ids(), ["a"]);
    let ask = fixture.join(rejoin_request("a"));
    assert_eq!(fixture.join_response(ask).generation, 2);
}

#[test]
fn an_empty_group_is_written_when_its_last_member_expires() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS);
    assert_eq!(fixture.state(), "Empty");
    let value = fixture.written.last().unwrap();
    assert_eq!(value.generation, 2);
    assert_eq!(value.protocol_type, "consumer".into());
    assert_eq!((&value.protocol, &value.leader), (&None, &None));
    assert!(value.members.is_empty());
    let ended = WALL_CLOCK_START_MS + i64::try_from(fixture.now).unwrap();
    assert_eq!(value.state_since, Some(WallMillis::from_millis(ended)));
    assert_eq!(fixture.group.next_deadline(), None);
}

#[test]
fn a_member_that_does_not_rejoin_in_time_is_removed() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let joined = fixture.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_request("b")
    });
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS - 1, &["a"]);
    assert!(
        fixture.is_unanswered(joined),
        "it shows itself, and may be late"
    );
    fixture.advance_millis(1);
    let joined = fixture.join_response(joined);
    assert_eq!(joined.generation, 2);
    assert_eq!(joined.leader, "b".into(), "who leads has to be there");
    assert_eq!(joined.members.len(), 1);
    assert_eq!(fixture.member_ids(), ["b"]);
}

#[test]
fn a_rebalance_waits_for_the_longest_rebalance_timeout() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![
        join_request("a"),
        Join {
            rebalance_timeout: Duration::from_millis(2 * REBALANCE_TIMEOUT_MS),
            ..join_request("b")
        },
    ]);
    let leader = fixture.join(rejoin_request("a"));
    fixture.advance_with_heartbeats(2 * REBALANCE_TIMEOUT_MS - 1, &["b"]);
    assert!(fixture.is_unanswered(leader));
    fixture.advance_millis(1);
    assert_eq!(fixture.join_response(leader).generation, 2);
}

#[test]
fn a_member_with_a_waiting_join_or_sync_does_not_expire() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let leader = fixture.join(rejoin_request("a"));
    fixture.advance_with_heartbeats(3 * SESSION_TIMEOUT_MS, &["b"]);
    assert!(fixture.is_unanswered(leader));
    fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(leader).generation, 2);
    let follower = fixture.sync(sync_request("b", 2));
    fixture.advance_with_heartbeats(3 * SESSION_TIMEOUT_MS, &["a"]);
    assert!(fixture.is_unanswered(follower));
    let mut sync = sync_request("a", 2);
    sync.assignments = assign_each_member_its_own_id(&["b".into()]);
    fixture.sync(sync);
    assert_eq!(fixture.assignment_from_sync_response(follower), "b");
    fixture.advance_millis(SESSION_TIMEOUT_MS - 1);
    assert_eq!(
        fixture.state(),
        "Stable",
        "its session begins with the answer"
    );
    fixture.advance_millis(1);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn the_join_of_a_new_member_times_out_after_five_minutes() {
    let mut fixture = GroupFixture::stable_group_from_joins(vec![Join {
        rebalance_timeout: Duration::from_mins(10),
        ..join_request("a")
    }]);
    let new = fixture.join(join_request("b"));
    fixture.advance_with_heartbeats(5 * 60_000 - 1, &["a"]);
    assert!(fixture.is_unanswered(new));
    fixture.advance_millis(1);
    assert_eq!(fixture.join_outcome(new), Err(GroupError::UnknownMemberId));
    assert_eq!(fixture.member_ids(), ["a"]);
}

#[test]
fn a_member_that_does_not_sync_in_time_is_removed() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.join(rejoin_request("a"));
    fixture.join(rejoin_request("b"));
    let mut sync = sync_request("a", 2);
    sync.assignments = assign_each_member_its_own_id(&["a".into(), "b".into()]);
    fixture.sync(sync);
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS - 1, &["a", "b"]);
    assert_eq!(fixture.state(), "Stable");
    fixture.advance_millis(1);
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert_eq!(fixture.member_ids(), ["a"]);
}

#[test]
fn a_leader_that_sends_no_assignment_in_time_is_removed() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.join(rejoin_request("a"));
    fixture.join(rejoin_request("b"));
    let follower = fixture.sync(sync_request("b", 2));
    fixture.advance_with_heartbeats(REBALANCE_TIMEOUT_MS, &["a"]);
    let outcome = fixture.sync_outcome(follower);
    assert_eq!(outcome, Err(GroupError::RebalanceInProgress));
    let joined = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(joined).leader, "b".into());
    assert_eq!(fixture.member_ids(), ["b"]);
}

#[test]
fn the_sync_timeout_removes_no_member_that_has_synced() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.advance_with_heartbeats(3 * REBALANCE_TIMEOUT_MS, &["a", "b"]);
    assert_eq!(fixture.state(), "Stable");
    assert_eq!(fixture.group.generation, 1);
}

#[test]
fn heartbeats_refresh_the_session_during_a_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.join(rejoin_request("a"));
    fixture.advance_with_heartbeats(2 * SESSION_TIMEOUT_MS, &["b"]);
    assert_eq!(fixture.member_ids(), ["a", "b"]);
    fixture.advance_millis(SESSION_TIMEOUT_MS);
    assert_eq!(fixture.member_ids(), ["a"]);
}

#[test]
fn a_heartbeat_with_a_wrong_generation_does_not_refresh_the_session() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    for generation in [0, 2, -1] {
        fixture.advance_millis(SESSION_TIMEOUT_MS / 5);
        let heard = fixture.heartbeat(dynamic_identity("a", generation));
        assert_eq!(heard, Err(GroupError::IllegalGeneration));
    }
    fixture.advance_millis(SESSION_TIMEOUT_MS * 2 / 5);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn a_pending_member_does_not_keep_a_group_from_becoming_empty() {
    // Client "b" has received a member id but has not joined with it. When "a" leaves, the group
    // becomes empty without waiting for "b".
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.join(Join {
        must_know_id: true,
        ..join_request("b")
    });
    fixture.leave(vec![leaving_member("a")]);
    fixture.fire_due_timers();
    assert_eq!(fixture.state(), "Empty");
    let joined = fixture.join(rejoin_request("b"));
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.join_response(joined).generation, 3);
}

#[test]
fn members_with_a_zero_rebalance_timeout_are_removed() {
    let hasty = |name| Join {
        rebalance_timeout: Duration::ZERO,
        ..join_request(name)
    };
    let mut fixture = GroupFixture::new();
    fixture.join(hasty("a"));
    fixture.join(hasty("b"));
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn an_unused_and_unwritten_group_can_be_dropped() {
    let mut fixture = GroupFixture::new();
    fixture.join(Join {
        must_know_id: true,
        ..join_request("a")
    });
    assert!(!fixture.group.is_forgettable(), "its id is still good");
    fixture.advance_millis(SESSION_TIMEOUT_MS);
    assert!(fixture.group.is_forgettable());
    assert!(!GroupFixture::stable_group(&["a"]).group.is_forgettable());
    let mut left = GroupFixture::stable_group(&["a"]);
    left.leave(vec![leaving_member("a")]);
    assert!(!left.group.is_forgettable(), "the log has a record of it");
}
