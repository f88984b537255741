//! Tests how partitions move between members, and how slow members are fenced.

use super::*;

/// Creates a group in which `a` owns both partitions and has sent no heartbeat since `b` joined.
fn group_after_second_join() -> World {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let heard = world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    assert_eq!(heard.assignment, Some(Partitions::new()), "nothing is free");
    world
}

#[test]
fn a_partition_is_revoked_before_it_is_reassigned() {
    let mut world = group_after_second_join();
    assert_eq!(world.group_state(), "Reconciling");
    let told = world.heartbeat_ok(&bare_heartbeat("a", 1));
    assert_eq!(
        (told.epoch, told.assignment),
        (1, Some(world.partitions("t", &[0])))
    );
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("b", 2)).assignment, None);
    // `b` must wait until `a` confirms that it has revoked partition 1. Neither of the next two
    // heartbeats does so: the first still lists partition 1 as owned, and the second has no list of
    // owned partitions.
    let both = world.partitions("t", &[0, 1]);
    assert_eq!(
        world
            .heartbeat_ok(&heartbeat_with_partitions("a", 1, &both))
            .epoch,
        1
    );
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("a", 1)).epoch, 1);
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("b", 2)).assignment, None);

    let kept = world.partitions("t", &[0]);
    assert_eq!(
        world
            .heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept))
            .epoch,
        2
    );
    let heard = world.heartbeat_ok(&bare_heartbeat("b", 2));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (2, Some(world.partitions("t", &[1])))
    );
    assert_eq!(world.group_state(), "Stable");
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_fenced() {
    let mut world = group_after_second_join();
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    for _ in 0..30 {
        world.advance_seconds(10);
        let _ = world.send_heartbeat(&bare_heartbeat("a", 1));
        world.heartbeat_ok(&bare_heartbeat("b", 2));
    }
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("a", 1)),
        GroupError::UnknownMemberId
    );
    let heard = world.heartbeat_ok(&bare_heartbeat("b", 3));
    assert_eq!(heard.epoch, 3);
    assert_eq!(
        world.current_assignment("b").assigned,
        world.partitions("t", &[0, 1])
    );
}

#[test]
fn a_member_that_revokes_in_time_is_not_fenced() {
    let mut world = group_after_second_join();
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    let kept = world.partitions("t", &[0]);
    world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept));
    for _ in 0..40 {
        world.advance_seconds(10);
        world.heartbeat_ok(&bare_heartbeat("a", 2));
        world.heartbeat_ok(&bare_heartbeat("b", 2));
    }
}

#[test]
fn a_silent_member_is_fenced_after_its_session_timeout() {
    let mut world = group_after_second_join();
    world.advance_seconds(44);
    world.heartbeat_ok(&bare_heartbeat("b", 2));
    world.advance_seconds(1);
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("a", 1)),
        GroupError::UnknownMemberId
    );
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("b", 2)).assignment,
        Some(world.partitions("t", &[0, 1]))
    );
}

#[test]
fn a_failover_restarts_the_session_and_rebalance_timeouts() {
    let mut world = group_after_second_join();
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    world.advance_seconds(44);
    world.fail_over();
    world.advance_seconds(44);
    world.heartbeat_ok(&bare_heartbeat("b", 2));
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    // The failover restarted the rebalance timeout of 300 s too. 44 s have passed since then, so
    // `a` survives the 250 s of this loop, and is fenced 6 s later.
    for _ in 0..25 {
        world.advance_seconds(10);
        world.heartbeat_ok(&bare_heartbeat("b", 2));
        world.heartbeat_ok(&bare_heartbeat("a", 1));
    }
    world.advance_seconds(6);
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("a", 1)),
        GroupError::UnknownMemberId
    );
}

#[test]
fn a_rejoin_completes_the_members_pending_revocation() {
    let mut world = group_after_second_join();
    world.heartbeat_ok(&bare_heartbeat("a", 1));
    let heard = world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (2, Some(world.partitions("t", &[0])))
    );
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("b", 2)).assignment,
        Some(world.partitions("t", &[1]))
    );
}

#[test]
fn added_partitions_are_assigned_with_the_next_heartbeat() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    world.grow_topic_to("t", 3);
    let heard = world.heartbeat_ok(&bare_heartbeat("a", 1));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (2, Some(world.partitions("t", &[0, 1, 2])))
    );
}

#[test]
fn creating_an_unsubscribed_topic_does_not_bump_the_epoch() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    world.create_topic("u", 3);
    let heard = world.heartbeat_ok(&bare_heartbeat("a", 1));
    assert_eq!((heard.epoch, heard.assignment), (1, None));
}

#[test]
fn a_topic_created_after_the_subscription_is_assigned() {
    let mut world = World::new(&[]);
    let heard = world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert_eq!(heard.assignment, Some(Partitions::new()));
    world.create_topic("t", 1);
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("a", 1)).assignment,
        Some(world.partitions("t", &[0]))
    );
}

#[test]
fn a_recreated_topic_counts_as_a_different_topic() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let old = world.partitions("t", &[0]);
    world.delete_topic("t");
    world.create_topic("t", 1);
    let new = world.partitions("t", &[0]);
    assert_ne!(old, new);
    // The member must revoke the deleted topic's partition before it gets the recreated topic's
    // partition.
    let heard = world.heartbeat_ok(&bare_heartbeat("a", 1));
    assert_eq!(heard.assignment, Some(Partitions::new()));
    let heard = world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &Partitions::new()));
    assert_eq!(heard.assignment, Some(new));
}

#[test]
fn unsubscribed_partitions_are_added_to_a_pending_revocation() {
    let mut world = World::new(&[("t", 1), ("u", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t", "u"]));
    world.heartbeat_ok(&join_heartbeat("b", &["t", "u"]));
    let told = world
        .heartbeat_ok(&bare_heartbeat("a", 1))
        .assignment
        .unwrap();
    // `a` unsubscribes from everything while it is revoking one partition. One heartbeat then
    // confirms the revocation of both partitions.
    let none = ConsumerHeartbeat {
        topics: Some(BTreeSet::new()),
        ..bare_heartbeat("a", 1)
    };
    assert_eq!(told.len(), 1);
    let heard = world.heartbeat_ok(&none);
    assert_eq!(heard.assignment, Some(Partitions::new()));
    let current = world.current_assignment("a");
    assert_eq!((current.assigned.len(), current.revoking.len()), (0, 2));
    world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &Partitions::new()));
    let epoch = world.current_assignment("b").epoch;
    let heard = world.heartbeat_ok(&bare_heartbeat("b", epoch));
    assert_eq!(heard.assignment.unwrap().len(), 2);
}

#[test]
fn a_member_with_an_unknown_state_code_is_fenced_until_it_owns_no_partitions() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let mut current = world.current_assignment("a");
    current.state = 9;
    let fact = Fact::ConsumerCurrent("a".into(), Some(current));
    world.run_on_group(|group, _, fx| group.write_fact(fact, fx));
    assert!(matches!(
        world.heartbeat_err(&bare_heartbeat("a", 1)),
        GroupError::FencedMemberEpoch(_)
    ));
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert_eq!(world.group_state(), "Stable");
}

/// KIP-1263: the coordinator computes at most one target assignment per assignment interval, so one
/// computation covers several joins.
#[test]
fn a_new_target_assignment_waits_for_the_assignment_interval() {
    let mut world = World::new(&[("t", 2)]);
    let own = MetadataRecord::Config {
        resource: Resource::Group("g".to_owned()),
        key: "consumer.assignment.interval.ms".to_owned(),
        value: Some("2000".to_owned()),
    };
    world.image.apply_records(&[own]).unwrap();
    let first = world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    assert_eq!(
        first.assignment,
        Some(world.partitions("t", &[0, 1])),
        "at once"
    );
    world.advance_seconds(1);
    let newcomer = world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    assert_eq!(
        (newcomer.epoch, newcomer.assignment),
        (1, Some(Partitions::new()))
    );
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("a", 1)).assignment, None);
    world.advance_seconds(1);
    let told = world.heartbeat_ok(&bare_heartbeat("a", 1));
    assert_eq!(told.assignment, Some(world.partitions("t", &[0])));
}

#[test]
fn unsubscribing_revokes_partitions_without_waiting_for_the_assignment_interval() {
    let mut world = World::new(&[("t", 1), ("u", 1)]);
    let own = MetadataRecord::Config {
        resource: Resource::Group("g".to_owned()),
        key: "consumer.assignment.interval.ms".to_owned(),
        value: Some("2000".to_owned()),
    };
    world.image.apply_records(&[own]).unwrap();
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    let mut other = bare_heartbeat("a", 1);
    other.topics = Some(["u".into()].into());
    let told = world.heartbeat_ok(&other);
    assert_eq!(told.assignment, Some(Partitions::new()));
    world.advance_seconds(2);
    world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &Partitions::new()));
    assert_eq!(
        world.current_assignment("a").assigned,
        world.partitions("u", &[0])
    );
}
