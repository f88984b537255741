//! Tests which members may join, and when a generation starts.

use super::*;

#[test]
fn an_empty_group_waits_for_more_members_before_its_first_generation() {
    let mut fixture = GroupFixture::new();
    let first = fixture.join(join_request("a"));
    fixture.advance_millis(INITIAL_DELAY_MS - 1);
    let second = fixture.join(join_request("b"));
    fixture.advance_millis(1);
    assert!(
        fixture.is_unanswered(first),
        "one more came: the delay is extended"
    );
    fixture.advance_millis(INITIAL_DELAY_MS - 1);
    assert!(fixture.is_unanswered(second));
    fixture.advance_millis(1);
    assert_eq!(fixture.join_response(first).generation, 1);
    assert_eq!(fixture.join_response(second).generation, 1);
    assert_eq!(fixture.state(), "CompletingRebalance");
}

#[test]
fn the_initial_delay_is_not_extended_past_the_rebalance_timeout() {
    let mut fixture = GroupFixture::new();
    let join = |name| Join {
        rebalance_timeout: Duration::from_secs(7),
        ..join_request(name)
    };
    let first = fixture.join(join("a"));
    for name in ["b", "c", "d", "e"] {
        fixture.advance_millis(1_500);
        fixture.join(join(name));
    }
    fixture.advance_millis(999);
    assert!(fixture.is_unanswered(first));
    fixture.advance_millis(1);
    assert_eq!(fixture.join_response(first).members.len(), 5);
    assert_eq!(fixture.state(), "CompletingRebalance");
}

#[test]
fn without_an_initial_delay_the_first_join_starts_a_generation() {
    let mut fixture = GroupFixture::new();
    fixture.settings.initial_rebalance_delay = Duration::ZERO;
    let first = fixture.join(join_request("a"));
    fixture.fire_due_timers();
    assert_eq!(fixture.join_response(first).generation, 1);
}

#[test]
fn a_leaving_member_does_not_shorten_the_initial_delay() {
    let mut fixture = GroupFixture::new();
    let first = fixture.join(join_request("a"));
    fixture.join(join_request("b"));
    assert_eq!(fixture.leave(vec![leaving_member("b")]), [Ok(())]);
    assert!(fixture.is_unanswered(first));
    assert_eq!(fixture.leave(vec![leaving_member("a")]), [Ok(())]);
    assert_eq!(
        fixture.join_outcome(first),
        Err(GroupError::UnknownMemberId)
    );
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    assert_eq!(fixture.state(), "Empty");
}

#[test]
fn only_the_leader_receives_the_member_list() {
    let mut fixture = GroupFixture::new();
    let leader = fixture.join(join_request("b"));
    let follower = fixture.join(join_request("a"));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    let leader = fixture.join_response(leader);
    assert_eq!(leader.leader, "b".into());
    assert_eq!(leader.protocol_type, "consumer".into());
    let members: Vec<_> = leader.members.iter().map(|it| it.member.as_str()).collect();
    assert_eq!(members, ["a", "b"]);
    assert_eq!(leader.members[0].metadata, "says");
    let follower = fixture.join_response(follower);
    assert_eq!(follower.leader, "b".into());
    assert!(follower.members.is_empty() && !follower.skip_assignment);
}

/// A classic group is stored as a single record, with all its members. A join is therefore refused
/// if the new member would make that record too large for a batch.
#[test]
fn a_join_is_refused_if_the_group_record_would_exceed_a_batch() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    let half = Bytes::from(vec![0; fixture.settings.event_bytes_max / 2]);
    let large = |name| {
        let mut join = join_request(name);
        join.protocols[0].metadata = half.clone();
        join
    };
    fixture.join(large("b"));
    let too_many = fixture.join(large("c"));
    assert_eq!(fixture.join_outcome(too_many), Err(GroupError::TooLarge));
    let small = fixture.join(join_request("d"));
    assert!(fixture.is_unanswered(small));
}

/// Regression: the size of a group's record was overestimated. The estimate included the metadata
/// of every assignor that a member offered, counted a rejoining member twice, and included both the
/// old and the new assignments.
#[test]
fn the_group_record_size_limit_counts_only_stored_bytes() {
    let large = |mut join: Join| {
        join.protocols = vec![
            protocol("range", &[0; 3000]),
            protocol("sticky", &[0; 3000]),
        ];
        join
    };
    let mut fixture = GroupFixture::new();
    fixture.settings.event_bytes_max = 10_000;
    let mut joins = [join_request("a"), join_request("b")];
    for generation in 1..=2 {
        let asks = joins.map(|join| fixture.join(large(join)));
        fixture.advance_millis(INITIAL_DELAY_MS * 2);
        assert_eq!(
            asks.map(|ask| fixture.join_response(ask).generation),
            [generation; 2]
        );
        let mut sync = sync_request("a", generation);
        let part = Bytes::from_static(&[1; 1500]);
        sync.assignments = vec![("a".into(), part.clone()), ("b".into(), part.clone())];
        let ask = fixture.sync(sync);
        assert_eq!(fixture.assignment_from_sync_response(ask), part);
        joins = [rejoin_request("a"), rejoin_request("b")];
    }
    let handover = fixture.run_on_group(|group, cx, _| group.check_upgrade_size(cx));
    assert_eq!(handover, Err(GroupError::TooLarge));
}

#[test]
fn the_number_of_pending_members_is_limited() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    let nth = |n: usize| Join {
        must_know_id: true,
        new_member: format!("m{n}").into(),
        ..join_request("")
    };
    for n in 0..10_000 {
        let ask = fixture.join(nth(n));
        assert_eq!(fixture.join_outcome(ask), Err(GroupError::MemberIdRequired));
    }
    let ask = fixture.join(nth(10_000));
    assert_eq!(fixture.join_outcome(ask), Err(GroupError::NotAvailable));
    fixture.advance_millis(SESSION_TIMEOUT_MS * 2);
    let ask = fixture.join(nth(10_001));
    assert_eq!(fixture.join_outcome(ask), Err(GroupError::MemberIdRequired));
}

#[test]
fn a_rebalance_waits_for_a_client_that_has_received_a_member_id() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    let given = fixture.join(Join {
        must_know_id: true,
        ..join_request("b")
    });
    assert_eq!(
        fixture.join_outcome(given),
        Err(GroupError::MemberIdRequired)
    );
    assert_eq!(fixture.member_ids(), ["a"]);
    assert_eq!(fixture.state(), "Stable", "an id is not a member yet");
    let leader = fixture.join(rejoin_request("a"));
    assert!(
        fixture.is_unanswered(leader),
        "who has an id is about to come"
    );
    let member = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(leader).generation, 2);
    assert_eq!(fixture.join_response(member).generation, 2);
}

#[test]
fn a_pending_member_expires_after_its_session_timeout() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.join(Join {
        must_know_id: true,
        session_timeout: Duration::from_secs(20),
        ..join_request("b")
    });
    fixture.advance_with_heartbeats(15_000, &["a"]);
    let leader = fixture.join(rejoin_request("a"));
    fixture.advance_millis(4_999);
    assert!(fixture.is_unanswered(leader));
    fixture.advance_millis(1);
    assert_eq!(fixture.join_response(leader).generation, 2);
    let late = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_outcome(late), Err(GroupError::UnknownMemberId));
}

#[test]
fn an_unknown_member_id_is_rejected_in_every_state() {
    let mut fixture = GroupFixture::new();
    let refused = |fixture: &mut GroupFixture| {
        let ask = fixture.join(rejoin_request("x"));
        let heard = fixture.heartbeat(dynamic_identity("x", fixture.group.generation));
        assert_eq!(heard, Err(GroupError::UnknownMemberId));
        let sync = fixture.sync(sync_request("x", fixture.group.generation));
        assert_eq!(fixture.sync_outcome(sync), Err(GroupError::UnknownMemberId));
        assert_eq!(fixture.join_outcome(ask), Err(GroupError::UnknownMemberId));
    };
    refused(&mut fixture);
    fixture.join(join_request("a"));
    assert_eq!(fixture.state(), "PreparingRebalance");
    refused(&mut fixture);
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.state(), "CompletingRebalance");
    refused(&mut fixture);
    fixture.sync_all(&["a".into()]);
    assert_eq!(fixture.state(), "Stable");
    refused(&mut fixture);
}

#[test]
fn a_join_with_an_incompatible_protocol_is_refused() {
    let other_type = Join {
        protocol_type: "connect".into(),
        ..join_request("b")
    };
    let other_protocol = Join {
        protocols: vec![protocol("mine", b"")],
        ..join_request("b")
    };
    let no_protocols = Join {
        protocols: vec![],
        ..join_request("b")
    };
    for join in [other_type, other_protocol, no_protocols] {
        let mut fixture = GroupFixture::stable_group(&["a"]);
        let ask = fixture.join(join);
        let refused = fixture.join_outcome(ask);
        assert_eq!(refused, Err(GroupError::InconsistentGroupProtocol));
        assert_eq!(fixture.state(), "Stable");
    }
}

#[test]
fn a_first_join_without_a_protocol_type_or_protocols_is_refused() {
    let no_type = Join {
        protocol_type: "".into(),
        ..join_request("a")
    };
    let no_protocols = Join {
        protocols: vec![],
        ..join_request("a")
    };
    for join in [no_type, no_protocols] {
        let mut fixture = GroupFixture::new();
        let ask = fixture.join(join);
        let refused = fixture.join_outcome(ask);
        assert_eq!(refused, Err(GroupError::InconsistentGroupProtocol));
        assert!(fixture.group.is_forgettable());
    }
}

#[test]
fn an_empty_group_takes_members_of_another_protocol_type() {
    let mut fixture = GroupFixture::stable_group(&["a"]);
    fixture.leave(vec![leaving_member("a")]);
    let ask = fixture.join(Join {
        protocol_type: "connect".into(),
        ..join_request("b")
    });
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.join_response(ask).protocol_type, "connect".into());
}

#[test]
fn the_common_protocol_with_the_most_votes_is_chosen() {
    let join = |name, protocols: &[&str]| Join {
        protocols: protocols.iter().map(|name| protocol(name, b"")).collect(),
        ..join_request(name)
    };
    let mut fixture = GroupFixture::new();
    let ask = fixture.join(join("a", &["only-a", "range", "sticky"]));
    fixture.join(join("b", &["sticky", "range"]));
    fixture.join(join("c", &["sticky", "range", "only-c"]));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    assert_eq!(fixture.join_response(ask).protocol, "sticky".into());

    let mut tied = GroupFixture::new();
    let ask = tied.join(join("a", &["sticky", "range"]));
    tied.join(join("b", &["range", "sticky"]));
    tied.advance_millis(INITIAL_DELAY_MS * 2);
    assert_eq!(tied.join_response(ask).protocol, "range".into());
}

#[test]
fn a_protocol_listed_twice_counts_once() {
    let mut fixture = GroupFixture::new();
    let twice = vec![protocol("range", b"1"), protocol("range", b"2")];
    fixture.join(Join {
        protocols: twice,
        ..join_request("a")
    });
    let ask = fixture.join(join_request("b"));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    assert_eq!(fixture.join_response(ask).protocol, "range".into());
}

#[test]
fn an_unchanged_follower_rejoins_without_a_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let ask = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(ask).generation, 1);
    assert_eq!(fixture.state(), "Stable");
}

#[test]
fn a_rejoin_of_the_leader_starts_a_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let leader = fixture.join(rejoin_request("a"));
    assert_eq!(fixture.state(), "PreparingRebalance");
    let heard = fixture.heartbeat(dynamic_identity("b", 1));
    assert_eq!(heard, Err(GroupError::RebalanceInProgress));
    let follower = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(leader).generation, 2);
    assert_eq!(fixture.join_response(follower).generation, 2);
}

#[test]
fn a_follower_with_changed_metadata_starts_a_rebalance() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    fixture.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_request("b")
    });
    assert_eq!(fixture.state(), "PreparingRebalance");
    let leader = fixture.join(rejoin_request("a"));
    let joined = fixture.join_response(leader);
    assert_eq!(joined.protocol, "range".into());
    assert_eq!(joined.members[1].metadata, "new");
}

#[test]
fn a_join_repeated_in_the_sync_phase_gets_the_same_response() {
    let mut fixture = GroupFixture::new();
    fixture.join(join_request("a"));
    fixture.join(join_request("b"));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    let leader = fixture.join(rejoin_request("a"));
    assert_eq!(fixture.join_response(leader).members.len(), 2);
    let follower = fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(follower).members.len(), 0);
    assert_eq!(fixture.group.generation, 1);
    let changed = fixture.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_request("b")
    });
    assert_eq!(fixture.state(), "PreparingRebalance");
    assert!(fixture.is_unanswered(changed));
}

#[test]
fn a_second_join_replaces_the_waiting_one() {
    let mut fixture = GroupFixture::stable_group(&["a", "b"]);
    let first = fixture.join(rejoin_request("a"));
    let second = fixture.join(rejoin_request("a"));
    let outcome = fixture.join_outcome(first);
    assert_eq!(outcome, Err(GroupError::RebalanceInProgress));
    fixture.join(rejoin_request("b"));
    assert_eq!(fixture.join_response(second).generation, 2);
}

#[test]
fn a_full_group_has_no_room_for_a_new_member() {
    let mut fixture = GroupFixture::with_group_max_size(1);
    let first = fixture.join(join_request("a"));
    let second = fixture.join(join_request("b"));
    assert_eq!(
        fixture.join_outcome(second),
        Err(GroupError::GroupMaxSizeReached)
    );
    fixture.advance_millis(INITIAL_DELAY_MS);
    assert_eq!(fixture.join_response(first).generation, 1);
    let third = fixture.join(join_request("c"));
    assert_eq!(
        fixture.join_outcome(third),
        Err(GroupError::GroupMaxSizeReached)
    );
    fixture.sync_all(&["a".into()]);
    let fourth = fixture.join(join_request("d"));
    assert_eq!(
        fixture.join_outcome(fourth),
        Err(GroupError::GroupMaxSizeReached)
    );
    assert_eq!(fixture.member_ids(), ["a"]);
}

#[test]
fn an_existing_member_can_rejoin_a_full_group() {
    let mut fixture = GroupFixture::with_group_max_size(2);
    fixture.join(join_request("a"));
    fixture.join(static_join_request("i", "b"));
    fixture.advance_millis(INITIAL_DELAY_MS * 2);
    fixture.sync_all(&["a".into(), "b".into()]);
    let again = fixture.join(static_join_request("i", "b2"));
    assert_eq!(fixture.join_response(again).member, "b2".into());
    let follower = fixture.join(rejoin_request("a"));
    assert!(fixture.is_unanswered(follower));
    let twice = fixture.join(rejoin_request("a"));
    assert!(fixture.is_unanswered(twice));
    let other = fixture.join(Join {
        member: "b2".into(),
        ..static_join_request("i", "unused")
    });
    assert_eq!(fixture.join_response(other).generation, 2);
    assert_eq!(fixture.join_response(twice).generation, 2);
}

#[test]
fn an_oversized_group_keeps_the_members_that_rejoin_first() {
    let mut fixture = GroupFixture::stable_group(&["a", "b", "c"]);
    fixture.settings.size_max = 2;
    let a = fixture.join(rejoin_request("a"));
    let b = fixture.join(rejoin_request("b"));
    let c = fixture.join(rejoin_request("c"));
    assert_eq!(
        fixture.join_outcome(c),
        Err(GroupError::GroupMaxSizeReached)
    );
    assert_eq!(fixture.join_response(a).generation, 2);
    assert_eq!(fixture.join_response(b).generation, 2);
    assert_eq!(fixture.member_ids(), ["a", "b"]);
}

#[test]
fn generations_are_positive() {
    for (before, after) in [(i32::MAX, 1), (-5, 1), (7, 8)] {
        let mut fixture = GroupFixture::new();
        fixture.group.generation = before;
        let ask = fixture.join(join_request("a"));
        fixture.advance_millis(INITIAL_DELAY_MS);
        assert_eq!(fixture.join_response(ask).generation, after);
    }
}
