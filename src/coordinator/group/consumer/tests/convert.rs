//! Tests the upgrade of a classic group to a consumer group, and the downgrade back, while the
//! members keep running.

use ottla_config::group::MigrationPolicy;

use super::*;
use crate::group::classic::ClassicGroup;
use crate::group::record::{ClassicMemberValue, ClassicValue};

/// Builds the record of a stable classic group at generation 5. `members` has each member's id and
/// its partitions of topic `t`.
fn classic_group_record(world: &World, members: &[(&str, &[i32])]) -> ClassicValue {
    let subscription = world.encode_subscription(&["t"], &Partitions::new());
    let members = members.iter().map(|(id, indexes)| ClassicMemberValue {
        member: (*id).into(),
        instance: None,
        client: bare_heartbeat("", 0).client,
        rebalance_timeout: Duration::from_mins(1),
        session_timeout: Duration::from_secs(30),
        assignment: embedded::encode_assignment(
            &world.partitions("t", indexes),
            &subscription,
            &world.image,
        ),
        subscription: subscription.clone(),
    });
    ClassicValue {
        protocol_type: "consumer".into(),
        generation: 5,
        protocol: Some("cooperative-sticky".into()),
        leader: None,
        state_since: None,
        members: members.collect(),
    }
}

fn check_upgradable(world: &mut World, value: &ClassicValue) -> Result<(), GroupError> {
    check_upgrade_for_heartbeat(world, value, &join_heartbeat("m", &["t"]))
}

fn check_upgrade_for_heartbeat(
    world: &mut World,
    value: &ClassicValue,
    joining: &ConsumerHeartbeat,
) -> Result<(), GroupError> {
    world.run_on_group(|_, cx, _| check_upgrade(value, joining, cx))
}

fn upgrade_classic_group(world: &mut World, value: ClassicValue) {
    assert_eq!(check_upgradable(world, &value), Ok(()));
    let classic = ClassicGroup::restored("g".into(), value);
    world.run_on_group(|group, cx, fx| {
        *group = ConsumerGroup::of_classic(cx, "g".into(), classic, fx);
    });
}

#[test]
fn members_keep_their_partitions_in_an_upgrade() {
    let mut world = World::new(&[("t", 3)]);
    let value = classic_group_record(&world, &[("a", &[0, 2]), ("b", &[1])]);
    upgrade_classic_group(&mut world, value);
    assert_eq!(world.group_state(), "Stable");
    assert_eq!(
        world.current_assignment("a").assigned,
        world.partitions("t", &[0, 2])
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("a", 5)),
        Ok(())
    );
    let heard = world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    assert_eq!(
        (heard.epoch, heard.assignment),
        (6, Some(Partitions::new()))
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("a", 5)),
        Err(GroupError::RebalanceInProgress)
    );
    world.advance_seconds(30);
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("b", 5)),
        Err(GroupError::UnknownMemberId),
        "its session"
    );
}

#[test]
fn a_partition_that_the_leader_assigned_twice_gets_one_owner() {
    let mut world = World::new(&[("t", 2)]);
    let value = classic_group_record(&world, &[("a", &[0, 1]), ("b", &[1])]);
    upgrade_classic_group(&mut world, value);
    assert_eq!(
        world.current_assignment("a").assigned,
        world.partitions("t", &[0, 1])
    );
    assert_eq!(world.current_assignment("b").assigned, Partitions::new());
}

#[test]
fn an_upgrade_needs_compatible_members_and_a_policy_that_allows_it() {
    let mut world = World::new(&[("t", 2)]);
    let good = classic_group_record(&world, &[("a", &[0])]);
    let reason = |world: &mut World, value: &ClassicValue| {
        check_upgradable(world, value).unwrap_err().to_string()
    };
    let connect = ClassicValue {
        protocol_type: "connect".into(),
        ..good.clone()
    };
    assert!(reason(&mut world, &connect).contains("not consumers"));
    let mut malformed = good.clone();
    malformed.members[0].subscription = Bytes::from_static(b"?");
    assert!(reason(&mut world, &malformed).contains("malformed"));
    let mut with_user_data = good.clone();
    // An assignment of version 0 with no topics and one byte of user data.
    with_user_data.members[0].assignment = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 7]);
    assert!(reason(&mut world, &with_user_data).contains("custom assignor"));
    let not_begun = ClassicValue {
        protocol: None,
        ..good.clone()
    };
    assert_eq!(
        check_upgradable(&mut world, &not_begun),
        Err(GroupError::NotAvailable)
    );
    world.settings.consumer.size_max = 0;
    assert!(reason(&mut world, &good).contains("group.consumer.max.size"));
    world.settings.consumer.size_max = 2;
    for (policy, is_allowed) in [
        (MigrationPolicy::Bidirectional, true),
        (MigrationPolicy::Upgrade, true),
        (MigrationPolicy::Downgrade, false),
        (MigrationPolicy::Disabled, false),
    ] {
        world.settings.consumer.migration = policy;
        assert_eq!(check_upgradable(&mut world, &good).is_ok(), is_allowed);
        let empty = ClassicValue {
            members: Vec::new(),
            ..good.clone()
        };
        assert_eq!(check_upgradable(&mut world, &empty), Ok(()));
    }
}

/// Regression: while a classic group waits for its leader's `SyncGroup`, its record in the log has
/// no assignments. A coordinator loaded such a group, and upgraded it to the consumer protocol when
/// a new member joined. That member immediately received partitions that a cooperative member (here
/// `a`) was still consuming.
#[test]
fn cooperative_members_keep_their_partitions_in_an_upgrade_during_a_rebalance() {
    let mut world = World::new(&[("t", 4)]);
    let all = world.partitions("t", &[0, 1, 2, 3]);
    let mut value = classic_group_record(&world, &[("a", &[]), ("b", &[])]);
    value.members[0].subscription = world.encode_subscription(&["t"], &all);
    value.members[0].assignment = Bytes::new();
    value.members[1].assignment = Bytes::new();
    upgrade_classic_group(&mut world, value);
    assert_eq!(world.current_assignment("a").assigned, all);
    let heard = world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    assert_eq!(heard.assignment, Some(Partitions::new()));
    // The classic member `a` rejoins twice: to learn what to revoke, and to confirm the revocation.
    // Only then does `m` get partitions.
    world
        .send_join_group(&world.join_group_request("a", &["t"], &all))
        .unwrap();
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("m", 6)).assignment, None);
    let kept = world.current_assignment("a").assigned;
    world
        .send_join_group(&world.join_group_request("a", &["t"], &kept))
        .unwrap();
    assert!(
        world
            .heartbeat_ok(&bare_heartbeat("m", 6))
            .assignment
            .is_some()
    );
}

#[test]
fn an_upgrade_prefers_the_stored_assignment_to_reported_ownership() {
    let mut world = World::new(&[("t", 3)]);
    let mut value = classic_group_record(&world, &[("a", &[0]), ("b", &[1])]);
    value.members[0].subscription =
        world.encode_subscription(&["t"], &world.partitions("t", &[0, 1, 2]));
    upgrade_classic_group(&mut world, value);
    assert_eq!(
        world.current_assignment("a").assigned,
        world.partitions("t", &[0, 2])
    );
    assert_eq!(
        world.current_assignment("b").assigned,
        world.partitions("t", &[1])
    );
}

/// While member `a` is revoking a partition, the consumer group is converted to a classic group and
/// back. `a` must still own that partition afterwards.
#[test]
fn a_partition_pending_revocation_keeps_its_owner_across_a_downgrade_and_an_upgrade() {
    let mut world = World::new(&[("t", 2)]);
    let value = classic_group_record(&world, &[("a", &[0, 1])]);
    let all = world.partitions("t", &[0, 1]);
    upgrade_classic_group(&mut world, value);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world
        .send_join_group(&world.join_group_request("a", &["t"], &all))
        .unwrap();
    assert_eq!(
        world.current_assignment("a").revoking,
        world.partitions("t", &[1])
    );
    world.heartbeat_ok(&bare_heartbeat("m", -1));
    world.run_on_group(|group, cx, fx| {
        let classic = group.clone().into_classic(cx, fx);
        *group = ConsumerGroup::of_classic(cx, "g".into(), classic, fx);
    });
    assert_eq!(world.current_assignment("a").assigned, all);
}

/// Regression: the classic leader computed its assignment before topic `t` grew from one partition
/// to three. A static member then switched protocols without changing its subscription, and the two
/// added partitions were never assigned.
#[test]
fn partitions_that_the_classic_leader_omitted_are_assigned_after_an_upgrade() {
    let mut world = World::new(&[("t", 3)]);
    let mut value = classic_group_record(&world, &[("a", &[0])]);
    value.members[0].instance = Some("i".into());
    upgrade_classic_group(&mut world, value);
    let heard = world.heartbeat_ok(&with_instance_id("i", join_heartbeat("m", &["t"])));
    assert_eq!(heard.epoch, 6);
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1, 2])));
}

#[test]
fn a_rejected_join_does_not_upgrade_a_classic_group() {
    let mut world = World::new(&[("t", 2)]);
    let mut value = classic_group_record(&world, &[("a", &[0])]);
    value.members[0].instance = Some("i".into());
    let no_pattern = ConsumerHeartbeat {
        topics_regex: Some("t(".into()),
        ..join_heartbeat("m", &["t"])
    };
    let empty = ClassicValue {
        members: Vec::new(),
        ..value.clone()
    };
    for value in [&value, &empty] {
        assert!(matches!(
            check_upgrade_for_heartbeat(&mut world, value, &no_pattern),
            Err(GroupError::InvalidRegularExpression(_))
        ));
    }
    world.settings.consumer.size_max = 1;
    assert_eq!(
        check_upgradable(&mut world, &value),
        Err(GroupError::GroupMaxSizeReached)
    );
    // A returning instance or an existing member is admitted even though the group is full.
    let itself = with_instance_id("i", join_heartbeat("m", &["t"]));
    assert_eq!(
        check_upgrade_for_heartbeat(&mut world, &value, &itself),
        Ok(())
    );
    assert_eq!(
        check_upgrade_for_heartbeat(&mut world, &value, &join_heartbeat("a", &["t"])),
        Ok(())
    );
}

#[test]
fn a_group_is_downgraded_when_the_last_member_of_the_new_protocol_leaves() {
    let mut world = World::new(&[("t", 2)]);
    let value = classic_group_record(&world, &[("a", &[0, 1])]);
    upgrade_classic_group(&mut world, value);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    assert!(!world.group.is_to_be_classic(&world.settings));
    let all = world.partitions("t", &[0, 1]);
    let kept = world.partitions("t", &[0]);
    world
        .send_join_group(&world.join_group_request("a", &["t"], &all))
        .unwrap();
    world
        .send_join_group(&world.join_group_request("a", &["t"], &kept))
        .unwrap();
    world.heartbeat_ok(&bare_heartbeat("m", 6));
    world.heartbeat_ok(&bare_heartbeat("m", -1));
    for (policy, is_allowed) in [
        (MigrationPolicy::Bidirectional, true),
        (MigrationPolicy::Upgrade, false),
        (MigrationPolicy::Downgrade, true),
        (MigrationPolicy::Disabled, false),
    ] {
        world.settings.consumer.migration = policy;
        assert_eq!(world.group.is_to_be_classic(&world.settings), is_allowed);
    }
    world.settings.consumer.migration = MigrationPolicy::Bidirectional;
    let mut group = world.group.clone();
    let mut fx = Effects::default();
    let classic = world.run_on_group(|group, cx, _| group.clone().into_classic(cx, &mut fx));
    // The remaining member keeps its generation and its partitions, and must rejoin.
    let value = classic.value();
    assert_eq!((value.generation, value.members.len()), (6, 1));
    let assigned = embedded::decode_assignment(&value.members[0].assignment, &world.image).unwrap();
    assert_eq!(assigned.partitions, kept);
    assert_eq!(classic.describe().state, "PreparingRebalance");
    for record in fx.records {
        group.replay(record.fact);
    }
    assert!(group.is_nothing());
}

#[test]
fn an_empty_group_is_not_downgraded() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world.heartbeat_ok(&bare_heartbeat("m", -1));
    assert!(!world.group.is_to_be_classic(&world.settings));
}

#[test]
fn the_first_assignment_after_an_upgrade_does_not_wait_for_the_interval() {
    let mut world = World::new(&[("t", 2)]);
    world.settings.consumer.assignment_interval = Duration::from_secs(10);
    let value = classic_group_record(&world, &[("a", &[0, 1])]);
    upgrade_classic_group(&mut world, value);
    assert_eq!(world.heartbeat_ok(&join_heartbeat("m", &["t"])).epoch, 6);
    assert!(!world.target_assignment("m").is_empty());
}

/// Regression: a classic member could join although migration was disabled, and its join fenced the
/// running member that had the same instance id.
#[test]
fn no_classic_member_joins_while_migration_is_disabled() {
    let mut world = World::new(&[("t", 2)]);
    world.settings.consumer.migration = MigrationPolicy::Disabled;
    world.heartbeat_ok(&with_instance_id("i", join_heartbeat("m", &["t"])));
    for instance in ["i", "other"] {
        let classic = Join {
            instance: Some(instance.into()),
            ..world.join_group_request("", &["t"], &Partitions::new())
        };
        assert_eq!(
            world.send_join_group(&classic).err(),
            Some(GroupError::InconsistentGroupProtocol)
        );
    }
    world.heartbeat_ok(&with_instance_id("i", bare_heartbeat("m", 1)));
}
