//! Tests which heartbeats are accepted, and how the group epoch, the assignment epoch and the
//! member epochs advance.

use super::*;
use GroupError::{
    FencedMemberEpoch, GroupMaxSizeReached, InvalidRequest, UnknownMemberId, UnsupportedAssignor,
};

#[test]
fn an_invalid_heartbeat_gets_the_same_error_as_in_kafka() {
    let mut world = World::new(&[("t", 1)]);
    let good = join_heartbeat("m", &["t"]);
    let bad = [
        ConsumerHeartbeat {
            group: " ".into(),
            ..good.clone()
        },
        ConsumerHeartbeat {
            member: "".into(),
            ..good.clone()
        },
        with_instance_id("", good.clone()),
        ConsumerHeartbeat {
            rack: Some("".into()),
            ..good.clone()
        },
        ConsumerHeartbeat {
            rebalance_timeout: None,
            ..good.clone()
        },
        ConsumerHeartbeat {
            owned: None,
            ..good.clone()
        },
        ConsumerHeartbeat {
            owned: Some(world.partitions("t", &[0])),
            ..good.clone()
        },
        ConsumerHeartbeat {
            topics: None,
            ..good.clone()
        },
        bare_heartbeat("m", -2),
        with_instance_id("i", bare_heartbeat("m", -3)),
    ];
    for heartbeat in bad {
        assert!(
            matches!(world.heartbeat_err(&heartbeat), InvalidRequest(_)),
            "{heartbeat:?}"
        );
        assert!(world.group.is_nothing());
    }
    let unknown = ConsumerHeartbeat {
        assignor: Some("sticky".into()),
        ..good.clone()
    };
    assert_eq!(world.heartbeat_err(&unknown), UnsupportedAssignor);
    // If a heartbeat has both an invalid field and an unsupported assignor, the error is about the
    // invalid field.
    let both = ConsumerHeartbeat {
        rack: Some("".into()),
        ..unknown
    };
    assert!(matches!(world.heartbeat_err(&both), InvalidRequest(_)));
    world.heartbeat_ok(&good);
}

#[test]
fn the_first_member_gets_all_partitions_in_its_first_response() {
    let mut world = World::new(&[("t", 3)]);
    let heard = world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    assert_eq!(heard.epoch, 1);
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1, 2])));
    assert_eq!(heard.heartbeat_interval, Duration::from_secs(5));
    assert_eq!(world.group_state(), "Stable");
}

#[test]
fn a_response_omits_an_assignment_that_the_member_already_knows() {
    let mut world = World::new(&[("t", 1)]);
    let all = world.partitions("t", &[0]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("m", 1)).assignment, None);
    assert_eq!(
        world
            .heartbeat_ok(&heartbeat_with_partitions("m", 1, &all))
            .assignment,
        None
    );
    // A heartbeat with all fields set is what a client sends after a failed request. Such a client
    // may have missed its assignment, so the response repeats it.
    let full = ConsumerHeartbeat {
        epoch: 1,
        owned: Some(all.clone()),
        ..join_heartbeat("m", &["t"])
    };
    assert_eq!(world.heartbeat_ok(&full).assignment, Some(all));
}

#[test]
fn a_heartbeat_before_joining_gets_unknown_member_id() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("m", 1)),
        UnknownMemberId
    );
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("m", -1)),
        UnknownMemberId
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i", bare_heartbeat("m", 1))),
        UnknownMemberId
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i", bare_heartbeat("m", -2))),
        UnknownMemberId
    );
}

#[test]
fn a_full_group_takes_no_new_member() {
    let mut world = World::new(&[("t", 1)]);
    world.settings.consumer.size_max = 1;
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert_eq!(
        world.heartbeat_err(&join_heartbeat("b", &["t"])),
        GroupMaxSizeReached
    );
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
}

#[test]
fn a_heartbeat_with_a_wrong_member_epoch_is_fenced() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert!(matches!(
        world.heartbeat_err(&bare_heartbeat("a", 2)),
        FencedMemberEpoch(_)
    ));
    world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    let kept = world
        .heartbeat_ok(&bare_heartbeat("a", 1))
        .assignment
        .unwrap();
    assert_eq!(
        world
            .heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept))
            .epoch,
        2
    );
    world.heartbeat_ok(&heartbeat_with_partitions("a", 2, &kept));
    // A heartbeat with the member's previous epoch is refused if it does not list the partitions
    // that the member owns.
    assert!(matches!(
        world.heartbeat_err(&bare_heartbeat("a", 1)),
        FencedMemberEpoch(_)
    ));
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
}

#[test]
fn the_previous_epoch_is_accepted_after_a_lost_response() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let joined = world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    let kept = world
        .heartbeat_ok(&bare_heartbeat("a", 1))
        .assignment
        .unwrap();
    let lost = world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept));
    assert_eq!(lost.epoch, 2);
    let again = world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept));
    assert_eq!((again.epoch, again.assignment), (2, Some(kept)));
    // The previous epoch is refused if the member claims partitions that are not assigned to it.
    let all = world.partitions("t", &[0, 1]);
    assert!(matches!(
        world.heartbeat_err(&heartbeat_with_partitions("a", 1, &all)),
        FencedMemberEpoch(_)
    ));
    // A member may repeat a join whose response was lost.
    let again = world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    assert!(again.epoch >= joined.epoch);
}

#[test]
fn a_new_subscription_or_assignor_bumps_the_epoch_but_a_new_rack_does_not() {
    let mut world = World::new(&[("t", 1), ("u", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    let epoch = |world: &World| world.group.describe(&world.settings).epoch;
    assert_eq!(epoch(&world), 1);
    let elsewhere = ConsumerHeartbeat {
        rack: Some("r2".into()),
        ..bare_heartbeat("m", 1)
    };
    world.heartbeat_ok(&elsewhere);
    assert_eq!(epoch(&world), 1);
    let votes = ConsumerHeartbeat {
        assignor: Some("range".into()),
        ..bare_heartbeat("m", 1)
    };
    world.heartbeat_ok(&votes);
    assert_eq!(epoch(&world), 2);
    assert_eq!(
        world.group.describe(&world.settings).assignor.as_ref(),
        "range"
    );
    let more = ["t".into(), "u".into()];
    let subscribes = ConsumerHeartbeat {
        topics: Some(more.into()),
        ..bare_heartbeat("m", 2)
    };
    let heard = world.heartbeat_ok(&subscribes);
    assert_eq!((heard.epoch, epoch(&world)), (3, 3));
    assert_eq!(heard.assignment.unwrap().len(), 2);
}

#[test]
fn the_group_uses_the_assignor_that_most_members_request() {
    let mut world = World::new(&[("t", 4), ("u", 4)]);
    for (member, assignor) in [("a", "uniform"), ("b", "range"), ("c", "range")] {
        let assignor = Some(assignor.into());
        world.heartbeat_ok(&ConsumerHeartbeat {
            assignor,
            ..join_heartbeat(member, &["t", "u"])
        });
    }
    // Two of the three members asked for the range assignor. It splits the four partitions of each
    // topic in the same way: two for "a", and one each for "b" and "c".
    let first = world.target_assignment("a");
    assert_eq!(first[&world.topic_id("t")], first[&world.topic_id("u")]);
    assert_eq!(first[&world.topic_id("t")].len(), 2);
}

#[test]
fn a_member_without_topics_joins_with_an_empty_assignment() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let heard = world.heartbeat_ok(&join_heartbeat("b", &[]));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (1, Some(Partitions::new()))
    );
    let heard = world.heartbeat_ok(&join_heartbeat("c", &["nowhere"]));
    assert_eq!(heard.assignment, Some(Partitions::new()));
}

#[test]
fn a_leaving_members_partitions_are_reassigned() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    let left = world.heartbeat_ok(&bare_heartbeat("a", -1));
    assert_eq!((left.epoch, left.assignment), (-1, None));
    assert_eq!(world.group_state(), "Assigning");
    let heard = world.heartbeat_ok(&heartbeat_with_partitions("b", 2, &Partitions::new()));
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1])));
    world.heartbeat_ok(&bare_heartbeat("b", -1));
    assert_eq!(
        (world.group_state(), world.group.next_deadline()),
        ("Empty", None)
    );
    assert_eq!(world.group.check_delete(), Ok(()));
    let epoch = world.group.describe(&world.settings).epoch;
    assert!(
        world.heartbeat_ok(&join_heartbeat("a", &["t"])).epoch > epoch,
        "epochs go on after an empty group"
    );
}

#[test]
fn a_deleted_group_leaves_no_state() {
    let mut world = World::new(&[("t", 2)]);
    let by_pattern = ConsumerHeartbeat {
        topics_regex: Some("t.*".into()),
        ..join_heartbeat("a", &[])
    };
    world.heartbeat_ok(&by_pattern);
    assert_eq!(world.group.check_delete(), Err(GroupError::NonEmptyGroup));
    let tombstones = world.group.tombstones();
    for fact in tombstones {
        world.group.replay(fact);
    }
    assert!(world.group.is_nothing());
}

/// Regression: `ConsumerGroupDescribe` showed no owner for a partition that was being revoked.
/// Operators could therefore not see which member was delaying a rebalance.
#[test]
fn a_members_description_includes_its_unrevoked_partitions() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    let kept = world
        .heartbeat_ok(&bare_heartbeat("a", 1))
        .assignment
        .unwrap();
    let described = |world: &World| {
        world.group.describe(&world.settings).members[0]
            .assigned
            .clone()
    };
    assert_eq!(described(&world), world.partitions("t", &[0, 1]));
    world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept));
    assert_eq!(described(&world), kept);
}
