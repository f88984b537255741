//! Tests static members, which can leave temporarily and return under a new member id. Only one
//! member can hold an instance id.

use super::*;
use GroupError::{FencedInstanceId, UnknownMemberId, UnreleasedInstanceId};

fn world_with_two_static_members() -> World {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a", &["t"])));
    world.heartbeat_ok(&with_instance_id("i2", join_heartbeat("b", &["t"])));
    let kept = world
        .heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", 1)))
        .assignment
        .unwrap();
    world.heartbeat_ok(&with_instance_id(
        "i1",
        heartbeat_with_partitions("a", 1, &kept),
    ));
    world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    assert_eq!(world.group_state(), "Stable");
    world
}

#[test]
fn a_returning_static_member_keeps_its_partitions_without_a_rebalance() {
    let mut world = world_with_two_static_members();
    let had = world.current_assignment("a").assigned;
    let left = world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    assert_eq!((left.epoch, left.assignment), (-2, None));
    let heard = world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (2, None),
        "it waits for the other one"
    );
    let heard = world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a2", &["t"])));
    assert_eq!((heard.epoch, heard.assignment), (2, Some(had)));
    assert_eq!(
        world
            .heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)))
            .assignment,
        None
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i1", bare_heartbeat("a", 2))),
        FencedInstanceId
    );
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("a", 2)),
        UnknownMemberId
    );
}

#[test]
fn a_static_member_may_return_with_its_old_member_id() {
    let mut world = world_with_two_static_members();
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    assert_eq!(
        world
            .heartbeat_ok(&with_instance_id("i1", join_heartbeat("a", &["t"])))
            .epoch,
        2
    );
    assert_eq!(world.group_state(), "Stable");
}

#[test]
fn an_active_static_member_cannot_be_replaced() {
    let mut world = world_with_two_static_members();
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i1", join_heartbeat("x", &["t"]))),
        UnreleasedInstanceId
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i1", bare_heartbeat("x", 2))),
        FencedInstanceId
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i1", bare_heartbeat("x", -1))),
        FencedInstanceId
    );
    // The member that holds the instance id may repeat its join, for example after a lost response.
    world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a", &["t"])));
}

#[test]
fn an_absent_static_member_is_removed_after_its_session_timeout() {
    let mut world = world_with_two_static_members();
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    world.advance_seconds(30);
    world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    world.advance_seconds(15);
    let heard = world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1])));
}

#[test]
fn a_permanent_leave_frees_a_static_members_partitions_immediately() {
    let mut world = world_with_two_static_members();
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -1)));
    let heard = world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1])));
}

#[test]
fn a_temporary_leave_frees_the_partitions_pending_revocation() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a", &["t"])));
    world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", 1)));
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("b", 2)).assignment,
        Some(world.partitions("t", &[1]))
    );
    let heard = world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a2", &["t"])));
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0])));
}

/// Regression: after all instances had restarted with a different assignor, they kept the old
/// assignor's assignment.
#[test]
fn static_members_that_rejoin_with_another_assignor_get_a_new_assignment() {
    let mut world = world_with_two_static_members();
    for (instance, old, new) in [("i1", "a", "a2"), ("i2", "b", "b2")] {
        world.heartbeat_ok(&with_instance_id(instance, bare_heartbeat(old, -2)));
        let assignor = Some("range".into());
        world.heartbeat_ok(&with_instance_id(
            instance,
            ConsumerHeartbeat {
                assignor,
                ..join_heartbeat(new, &["t"])
            },
        ));
        // Only the first returning member changes the group's assignor, so the assignment epoch is
        // 3 in both iterations.
        assert_eq!(world.group.describe(&world.settings).assignment_epoch, 3);
    }
}

#[test]
fn an_existing_member_cannot_take_another_members_instance_id() {
    let mut world = world_with_two_static_members();
    let had = world.current_assignment("b").assigned;
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    let refused = world.heartbeat_err(&with_instance_id("i1", join_heartbeat("b", &["t"])));
    assert_eq!(refused, UnreleasedInstanceId);
    assert_eq!(world.current_assignment("b").assigned, had);
}

#[test]
fn the_group_state_changes_as_static_members_leave_and_return() {
    let mut world = world_with_two_static_members();
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a", -2)));
    assert_eq!(world.group_state(), "Reconciling");
    world.heartbeat_ok(&with_instance_id("i1", join_heartbeat("a2", &["t"])));
    assert_eq!(world.group_state(), "Stable");
    world.heartbeat_ok(&with_instance_id("i1", bare_heartbeat("a2", -1)));
    assert_eq!(world.group_state(), "Assigning");
    world.heartbeat_ok(&with_instance_id("i2", bare_heartbeat("b", 2)));
    assert_eq!(world.group_state(), "Stable");
}
