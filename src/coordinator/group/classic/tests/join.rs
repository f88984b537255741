//! Tests which members may join, and when a generation starts.

use super::*;

#[test]
fn an_empty_group_waits_for_more_members_before_its_first_generation() {
    let mut world = World::new();
    let first = world.join(join_as("a"));
    world.advance_millis(INITIAL_DELAY - 1);
    let second = world.join(join_as("b"));
    world.advance_millis(1);
    assert!(
        world.is_waiting(first),
        "one more came: the delay is extended"
    );
    world.advance_millis(INITIAL_DELAY - 1);
    assert!(world.is_waiting(second));
    world.advance_millis(1);
    assert_eq!(world.join_response(first).generation, 1);
    assert_eq!(world.join_response(second).generation, 1);
    assert_eq!(world.state(), "CompletingRebalance");
}

#[test]
fn the_initial_delay_is_not_extended_past_the_rebalance_timeout() {
    let mut world = World::new();
    let join = |name| Join {
        rebalance_timeout: Duration::from_secs(7),
        ..join_as(name)
    };
    let first = world.join(join("a"));
    for name in ["b", "c", "d", "e"] {
        world.advance_millis(1_500);
        world.join(join(name));
    }
    world.advance_millis(999);
    assert!(world.is_waiting(first));
    world.advance_millis(1);
    assert_eq!(world.join_response(first).members.len(), 5);
    assert_eq!(world.state(), "CompletingRebalance");
}

#[test]
fn without_an_initial_delay_the_first_join_starts_a_generation() {
    let mut world = World::new();
    world.settings.initial_rebalance_delay = Duration::ZERO;
    let first = world.join(join_as("a"));
    world.tick();
    assert_eq!(world.join_response(first).generation, 1);
}

#[test]
fn a_leaving_member_does_not_shorten_the_initial_delay() {
    let mut world = World::new();
    let first = world.join(join_as("a"));
    world.join(join_as("b"));
    assert_eq!(world.leave(vec![leaving("b")]), [Ok(())]);
    assert!(world.is_waiting(first));
    assert_eq!(world.leave(vec![leaving("a")]), [Ok(())]);
    assert_eq!(world.join_outcome(first), Err(GroupError::UnknownMemberId));
    world.advance_millis(INITIAL_DELAY * 2);
    assert_eq!(world.state(), "Empty");
}

#[test]
fn only_the_leader_receives_the_member_list() {
    let mut world = World::new();
    let leader = world.join(join_as("b"));
    let follower = world.join(join_as("a"));
    world.advance_millis(INITIAL_DELAY * 2);
    let leader = world.join_response(leader);
    assert_eq!(leader.leader, "b".into());
    assert_eq!(leader.protocol_type, "consumer".into());
    let members: Vec<_> = leader.members.iter().map(|it| it.member.as_str()).collect();
    assert_eq!(members, ["a", "b"]);
    assert_eq!(leader.members[0].metadata, "says");
    let follower = world.join_response(follower);
    assert_eq!(follower.leader, "b".into());
    assert!(follower.members.is_empty() && !follower.skip_assignment);
}

/// The whole group is one record, so a member that would make the record too large for a batch is rejected.
#[test]
fn a_join_is_refused_if_the_group_record_would_exceed_a_batch() {
    let mut world = World::stable(&["a"]);
    let half = Bytes::from(vec![0; world.settings.event_bytes_max / 2]);
    let large = |name| {
        let mut join = join_as(name);
        join.protocols[0].metadata = half.clone();
        join
    };
    world.join(large("b"));
    let too_many = world.join(large("c"));
    assert_eq!(world.join_outcome(too_many), Err(GroupError::TooLarge));
    let small = world.join(join_as("d"));
    assert!(world.is_waiting(small));
}

/// Regression: the size check counted every offered assignor, counted a rejoining member twice, and added new assignments to old ones.
#[test]
fn the_group_record_size_limit_counts_only_stored_bytes() {
    let large = |mut join: Join| {
        join.protocols = vec![
            protocol("range", &[0; 3000]),
            protocol("sticky", &[0; 3000]),
        ];
        join
    };
    let mut world = World::new();
    world.settings.event_bytes_max = 10_000;
    let mut joins = [join_as("a"), join_as("b")];
    for generation in 1..=2 {
        let asks = joins.map(|join| world.join(large(join)));
        world.advance_millis(INITIAL_DELAY * 2);
        assert_eq!(
            asks.map(|ask| world.join_response(ask).generation),
            [generation; 2]
        );
        let mut sync = sync_as("a", generation);
        let part = Bytes::from_static(&[1; 1500]);
        sync.assignments = vec![("a".into(), part.clone()), ("b".into(), part.clone())];
        let ask = world.sync(sync);
        assert_eq!(world.synced_assignment(ask), part);
        joins = [rejoin_as("a"), rejoin_as("b")];
    }
    let handover = world.with(|group, cx, _| group.check_upgrade_size(cx));
    assert_eq!(handover, Err(GroupError::TooLarge));
}

#[test]
fn the_number_of_pending_members_is_limited() {
    let mut world = World::stable(&["a"]);
    let nth = |n: usize| Join {
        must_know_id: true,
        new_member: format!("m{n}").into(),
        ..join_as("")
    };
    for n in 0..10_000 {
        let ask = world.join(nth(n));
        assert_eq!(world.join_outcome(ask), Err(GroupError::MemberIdRequired));
    }
    let ask = world.join(nth(10_000));
    assert_eq!(world.join_outcome(ask), Err(GroupError::NotAvailable));
    world.advance_millis(SESSION_MS * 2);
    let ask = world.join(nth(10_001));
    assert_eq!(world.join_outcome(ask), Err(GroupError::MemberIdRequired));
}

#[test]
fn a_new_member_gets_an_id_and_the_rebalance_waits_for_it() {
    let mut world = World::stable(&["a"]);
    let given = world.join(Join {
        must_know_id: true,
        ..join_as("b")
    });
    assert_eq!(world.join_outcome(given), Err(GroupError::MemberIdRequired));
    assert_eq!(world.member_ids(), ["a"]);
    assert_eq!(world.state(), "Stable", "an id is not a member yet");
    let leader = world.join(rejoin_as("a"));
    assert!(world.is_waiting(leader), "who has an id is about to come");
    let member = world.join(rejoin_as("b"));
    assert_eq!(world.join_response(leader).generation, 2);
    assert_eq!(world.join_response(member).generation, 2);
}

#[test]
fn a_pending_member_expires_after_its_session_timeout() {
    let mut world = World::stable(&["a"]);
    world.join(Join {
        must_know_id: true,
        session_timeout: Duration::from_secs(20),
        ..join_as("b")
    });
    world.advance_with_heartbeats(15_000, &["a"]);
    let leader = world.join(rejoin_as("a"));
    world.advance_millis(4_999);
    assert!(world.is_waiting(leader));
    world.advance_millis(1);
    assert_eq!(world.join_response(leader).generation, 2);
    let late = world.join(rejoin_as("b"));
    assert_eq!(world.join_outcome(late), Err(GroupError::UnknownMemberId));
}

#[test]
fn an_unknown_member_id_is_rejected_in_every_state() {
    let mut world = World::new();
    let refused = |world: &mut World| {
        let ask = world.join(rejoin_as("x"));
        let heard = world.heartbeat(identity("x", world.group.generation));
        assert_eq!(heard, Err(GroupError::UnknownMemberId));
        let sync = world.sync(sync_as("x", world.group.generation));
        assert_eq!(world.sync_outcome(sync), Err(GroupError::UnknownMemberId));
        assert_eq!(world.join_outcome(ask), Err(GroupError::UnknownMemberId));
    };
    refused(&mut world);
    world.join(join_as("a"));
    assert_eq!(world.state(), "PreparingRebalance");
    refused(&mut world);
    world.advance_millis(INITIAL_DELAY);
    assert_eq!(world.state(), "CompletingRebalance");
    refused(&mut world);
    world.sync_all(&["a".into()]);
    assert_eq!(world.state(), "Stable");
    refused(&mut world);
}

#[test]
fn a_join_with_an_incompatible_protocol_is_refused() {
    let other_type = Join {
        protocol_type: "connect".into(),
        ..join_as("b")
    };
    let other_protocol = Join {
        protocols: vec![protocol("mine", b"")],
        ..join_as("b")
    };
    let no_protocols = Join {
        protocols: vec![],
        ..join_as("b")
    };
    for join in [other_type, other_protocol, no_protocols] {
        let mut world = World::stable(&["a"]);
        let ask = world.join(join);
        let refused = world.join_outcome(ask);
        assert_eq!(refused, Err(GroupError::InconsistentGroupProtocol));
        assert_eq!(world.state(), "Stable");
    }
}

#[test]
fn a_first_join_without_a_protocol_type_or_protocols_is_refused() {
    let no_type = Join {
        protocol_type: "".into(),
        ..join_as("a")
    };
    let no_protocols = Join {
        protocols: vec![],
        ..join_as("a")
    };
    for join in [no_type, no_protocols] {
        let mut world = World::new();
        let ask = world.join(join);
        let refused = world.join_outcome(ask);
        assert_eq!(refused, Err(GroupError::InconsistentGroupProtocol));
        assert!(world.group.is_forgettable());
    }
}

#[test]
fn an_empty_group_takes_members_of_another_protocol_type() {
    let mut world = World::stable(&["a"]);
    world.leave(vec![leaving("a")]);
    let ask = world.join(Join {
        protocol_type: "connect".into(),
        ..join_as("b")
    });
    world.advance_millis(INITIAL_DELAY);
    assert_eq!(world.join_response(ask).protocol_type, "connect".into());
}

#[test]
fn the_common_protocol_with_the_most_votes_is_chosen() {
    let join = |name, protocols: &[&str]| Join {
        protocols: protocols.iter().map(|name| protocol(name, b"")).collect(),
        ..join_as(name)
    };
    let mut world = World::new();
    let ask = world.join(join("a", &["only-a", "range", "sticky"]));
    world.join(join("b", &["sticky", "range"]));
    world.join(join("c", &["sticky", "range", "only-c"]));
    world.advance_millis(INITIAL_DELAY * 2);
    assert_eq!(world.join_response(ask).protocol, "sticky".into());

    let mut tied = World::new();
    let ask = tied.join(join("a", &["sticky", "range"]));
    tied.join(join("b", &["range", "sticky"]));
    tied.advance_millis(INITIAL_DELAY * 2);
    assert_eq!(tied.join_response(ask).protocol, "range".into());
}

#[test]
fn a_protocol_listed_twice_counts_once() {
    let mut world = World::new();
    let twice = vec![protocol("range", b"1"), protocol("range", b"2")];
    world.join(Join {
        protocols: twice,
        ..join_as("a")
    });
    let ask = world.join(join_as("b"));
    world.advance_millis(INITIAL_DELAY * 2);
    assert_eq!(world.join_response(ask).protocol, "range".into());
}

#[test]
fn an_unchanged_follower_rejoins_without_a_rebalance() {
    let mut world = World::stable(&["a", "b"]);
    let ask = world.join(rejoin_as("b"));
    assert_eq!(world.join_response(ask).generation, 1);
    assert_eq!(world.state(), "Stable");
}

#[test]
fn a_leader_that_joins_begins_a_rebalance() {
    let mut world = World::stable(&["a", "b"]);
    let leader = world.join(rejoin_as("a"));
    assert_eq!(world.state(), "PreparingRebalance");
    let heard = world.heartbeat(identity("b", 1));
    assert_eq!(heard, Err(GroupError::RebalanceInProgress));
    let follower = world.join(rejoin_as("b"));
    assert_eq!(world.join_response(leader).generation, 2);
    assert_eq!(world.join_response(follower).generation, 2);
}

#[test]
fn a_follower_with_changed_metadata_starts_a_rebalance() {
    let mut world = World::stable(&["a", "b"]);
    world.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_as("b")
    });
    assert_eq!(world.state(), "PreparingRebalance");
    let leader = world.join(rejoin_as("a"));
    let joined = world.join_response(leader);
    assert_eq!(joined.protocol, "range".into());
    assert_eq!(joined.members[1].metadata, "new");
}

#[test]
fn a_repeated_join_is_answered_again_while_the_leader_assigns() {
    let mut world = World::new();
    world.join(join_as("a"));
    world.join(join_as("b"));
    world.advance_millis(INITIAL_DELAY * 2);
    let leader = world.join(rejoin_as("a"));
    assert_eq!(world.join_response(leader).members.len(), 2);
    let follower = world.join(rejoin_as("b"));
    assert_eq!(world.join_response(follower).members.len(), 0);
    assert_eq!(world.group.generation, 1);
    let changed = world.join(Join {
        protocols: vec![protocol("range", b"new")],
        ..rejoin_as("b")
    });
    assert_eq!(world.state(), "PreparingRebalance");
    assert!(world.is_waiting(changed));
}

#[test]
fn a_second_join_replaces_the_waiting_one() {
    let mut world = World::stable(&["a", "b"]);
    let first = world.join(rejoin_as("a"));
    let second = world.join(rejoin_as("a"));
    let outcome = world.join_outcome(first);
    assert_eq!(outcome, Err(GroupError::RebalanceInProgress));
    world.join(rejoin_as("b"));
    assert_eq!(world.join_response(second).generation, 2);
}

#[test]
fn a_full_group_has_no_room_for_a_new_member() {
    let mut world = World::with_size_max(1);
    let first = world.join(join_as("a"));
    let second = world.join(join_as("b"));
    assert_eq!(
        world.join_outcome(second),
        Err(GroupError::GroupMaxSizeReached)
    );
    world.advance_millis(INITIAL_DELAY);
    assert_eq!(world.join_response(first).generation, 1);
    let third = world.join(join_as("c"));
    assert_eq!(
        world.join_outcome(third),
        Err(GroupError::GroupMaxSizeReached)
    );
    world.sync_all(&["a".into()]);
    let fourth = world.join(join_as("d"));
    assert_eq!(
        world.join_outcome(fourth),
        Err(GroupError::GroupMaxSizeReached)
    );
    assert_eq!(world.member_ids(), ["a"]);
}

#[test]
fn an_existing_member_can_rejoin_a_full_group() {
    let mut world = World::with_size_max(2);
    world.join(join_as("a"));
    world.join(static_join_as("i", "b"));
    world.advance_millis(INITIAL_DELAY * 2);
    world.sync_all(&["a".into(), "b".into()]);
    let again = world.join(static_join_as("i", "b2"));
    assert_eq!(world.join_response(again).member, "b2".into());
    let follower = world.join(rejoin_as("a"));
    assert!(world.is_waiting(follower));
    let twice = world.join(rejoin_as("a"));
    assert!(world.is_waiting(twice));
    let other = world.join(Join {
        member: "b2".into(),
        ..static_join_as("i", "unused")
    });
    assert_eq!(world.join_response(other).generation, 2);
    assert_eq!(world.join_response(twice).generation, 2);
}

#[test]
fn an_oversized_group_keeps_the_members_that_rejoin_first() {
    let mut world = World::stable(&["a", "b", "c"]);
    world.settings.size_max = 2;
    let a = world.join(rejoin_as("a"));
    let b = world.join(rejoin_as("b"));
    let c = world.join(rejoin_as("c"));
    assert_eq!(world.join_outcome(c), Err(GroupError::GroupMaxSizeReached));
    assert_eq!(world.join_response(a).generation, 2);
    assert_eq!(world.join_response(b).generation, 2);
    assert_eq!(world.member_ids(), ["a", "b"]);
}

#[test]
fn generations_are_positive() {
    for (before, after) in [(i32::MAX, 1), (-5, 1), (7, 8)] {
        let mut world = World::new();
        world.group.generation = before;
        let ask = world.join(join_as("a"));
        world.advance_millis(INITIAL_DELAY);
        assert_eq!(world.join_response(ask).generation, after);
    }
}
