//! Members of the classic protocol in a consumer group.

use GroupError::{
    FencedInstanceId, GroupMaxSizeReached, IllegalGeneration, InconsistentGroupProtocol,
    MemberIdRequired, RebalanceInProgress, UnknownMemberId,
};
use ottla_config::group::MigrationPolicy;

use super::*;

fn no_partitions() -> Partitions {
    Partitions::new()
}

/// Creates a group in which the classic member `c` owns both partitions, and `m` has just joined
/// with the new protocol.
fn mixed_protocol_group() -> World {
    let mut world = World::new(&[("t", 2)]);
    // This policy forbids downgrades, so the group remains a consumer group while the classic
    // member `c` is its only member.
    world.settings.consumer.migration = MigrationPolicy::Upgrade;
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world.heartbeat_ok(&bare_heartbeat("m", -1));
    let joined = world.send_join_group(&world.join_group_request("c", &["t"], &no_partitions()));
    assert_eq!(joined.unwrap().generation, 3);
    assert_eq!(
        world.send_sync_group(&member_identity("c", 3)),
        Ok(world.partitions("t", &[0, 1]))
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 3)),
        Ok(())
    );
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world
}

#[test]
fn a_classic_member_revokes_partitions_before_others_get_them() {
    let mut world = mixed_protocol_group();
    let all = world.partitions("t", &[0, 1]);
    let kept = world.partitions("t", &[0]);
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 3)),
        Err(RebalanceInProgress)
    );
    let joined = world
        .send_join_group(&world.join_group_request("c", &["t"], &all))
        .unwrap();
    assert_eq!(
        (joined.generation, &*joined.protocol),
        (3, "cooperative-sticky")
    );
    assert!(joined.leader.is_empty() && joined.members.is_empty());
    assert_eq!(
        world.send_sync_group(&member_identity("c", 3)),
        Ok(kept.clone())
    );
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("m", 4)).assignment, None);
    // `c` revokes partition 1 and rejoins.
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 3)),
        Err(RebalanceInProgress)
    );
    let joined = world
        .send_join_group(&world.join_group_request("c", &["t"], &kept))
        .unwrap();
    assert_eq!(joined.generation, 4);
    assert_eq!(world.send_sync_group(&member_identity("c", 4)), Ok(kept));
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 4)),
        Ok(())
    );
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("m", 4)).assignment,
        Some(world.partitions("t", &[1]))
    );
    assert_eq!(world.group_state(), "Stable");
}

#[test]
fn a_classic_member_must_rejoin_once_its_target_partitions_are_free() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world
        .send_join_group(&world.join_group_request("c", &["t"], &no_partitions()))
        .unwrap();
    assert_eq!(
        world.send_sync_group(&member_identity("c", 2)),
        Ok(no_partitions())
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 2)),
        Ok(()),
        "nothing is free"
    );
    let kept = world
        .heartbeat_ok(&bare_heartbeat("m", 1))
        .assignment
        .unwrap();
    world.heartbeat_ok(&heartbeat_with_partitions("m", 1, &kept));
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 2)),
        Err(RebalanceInProgress)
    );
    world
        .send_join_group(&world.join_group_request("c", &["t"], &no_partitions()))
        .unwrap();
    assert_eq!(
        world
            .send_sync_group(&member_identity("c", 2))
            .unwrap()
            .len(),
        1
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 2)),
        Ok(())
    );
}

#[test]
fn a_classic_member_that_does_not_join_again_in_time_is_fenced() {
    let mut world = mixed_protocol_group();
    for _ in 0..6 {
        assert_eq!(
            world.send_classic_heartbeat(&member_identity("c", 3)),
            Err(RebalanceInProgress)
        );
        world.heartbeat_ok(&bare_heartbeat("m", 4));
        world.advance_seconds(10);
    }
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 3)),
        Err(UnknownMemberId)
    );
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("m", 4)).assignment,
        Some(world.partitions("t", &[0, 1]))
    );
}

#[test]
fn a_classic_member_that_does_not_ask_for_its_assignment_in_time_is_fenced() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world
        .send_join_group(&world.join_group_request("c", &["t"], &no_partitions()))
        .unwrap();
    let mut epoch = 1;
    for _ in 0..6 {
        assert_eq!(
            world.send_classic_heartbeat(&member_identity("c", 2)),
            Ok(())
        );
        epoch = world.heartbeat_ok(&bare_heartbeat("m", epoch)).epoch;
        world.advance_seconds(10);
    }
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 2)),
        Err(UnknownMemberId)
    );
}

#[test]
fn a_classic_member_keeps_its_own_session_timeout() {
    let mut world = mixed_protocol_group();
    for _ in 0..2 {
        world.advance_seconds(29);
        assert_eq!(
            world.send_classic_heartbeat(&member_identity("c", 3)),
            Err(RebalanceInProgress)
        );
        world.heartbeat_ok(&bare_heartbeat("m", 4));
    }
    world.advance_seconds(30);
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 3)),
        Err(UnknownMemberId)
    );
    world.heartbeat_ok(&bare_heartbeat("m", 4));
}

#[test]
fn an_invalid_join_is_refused_and_changes_nothing() {
    let mut world = mixed_protocol_group();
    let good = world.join_group_request("d", &["t"], &no_partitions());
    let refusals = [
        (
            Join {
                protocol_type: "connect".into(),
                ..good.clone()
            },
            InconsistentGroupProtocol,
        ),
        (
            Join {
                protocols: Vec::new(),
                ..good.clone()
            },
            InconsistentGroupProtocol,
        ),
        (
            Join {
                member: "".into(),
                ..good.clone()
            },
            MemberIdRequired,
        ),
        (
            Join {
                instance: Some("i".into()),
                ..good.clone()
            },
            UnknownMemberId,
        ),
    ];
    let written = world.log.len();
    for (join, error) in refusals {
        assert_eq!(world.send_join_group(&join).unwrap_err(), error);
    }
    let mut other = good.clone();
    other.protocols[0].name = "range".into();
    assert_eq!(
        world.send_join_group(&other).unwrap_err(),
        InconsistentGroupProtocol
    );
    let mut malformed = good.clone();
    malformed.protocols[0].metadata = Bytes::from_static(&[0, 3, 9]);
    assert_eq!(
        world.send_join_group(&malformed).unwrap_err(),
        InconsistentGroupProtocol
    );
    world.settings.consumer.size_max = 2;
    assert_eq!(
        world.send_join_group(&good).unwrap_err(),
        GroupMaxSizeReached
    );
    assert_eq!(world.log.len(), written);
}

#[test]
fn a_fenced_classic_member_cannot_rejoin_with_owned_partitions() {
    let mut world = mixed_protocol_group();
    world.advance_seconds(30);
    let all = world.partitions("t", &[0, 1]);
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("m", 4)).assignment,
        Some(all.clone())
    );
    let late = world.join_group_request("c", &["t"], &all);
    assert_eq!(world.send_join_group(&late).unwrap_err(), UnknownMemberId);
    let anew = world.join_group_request("c", &["t"], &no_partitions());
    world.send_join_group(&anew).unwrap();
}

#[test]
fn a_classic_request_with_a_wrong_identity_is_rejected() {
    let mut world = mixed_protocol_group();
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("c", 2)),
        Err(IllegalGeneration)
    );
    assert_eq!(
        world.send_sync_group(&member_identity("c", 4)),
        Err(IllegalGeneration)
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("x", 3)),
        Err(UnknownMemberId)
    );
    assert_eq!(
        world.send_classic_heartbeat(&member_identity("m", 4)),
        Err(UnknownMemberId),
        "not classic"
    );
    assert_eq!(
        world.send_sync_group(&member_identity("m", 4)),
        Err(UnknownMemberId)
    );
    assert_eq!(
        world.group.check_commit(&member_identity("c", 2), true),
        Err(IllegalGeneration)
    );
    assert_eq!(
        world.group.check_commit(&member_identity("c", 3), false),
        Ok(MayCommit::All)
    );
    assert_eq!(
        world.group.check_fetch(&member_identity("c", 2)),
        Err(IllegalGeneration)
    );
    let described = world.group.describe(&world.settings);
    let kinds: Vec<bool> = described.members.iter().map(|it| it.is_classic).collect();
    assert_eq!(kinds, [true, false]);
}

#[test]
fn a_static_member_keeps_its_partitions_when_it_switches_protocols() {
    let mut world = World::new(&[("t", 2)]);
    world.heartbeat_ok(&with_instance_id("i", join_heartbeat("m", &["t"])));
    let classic = Join {
        instance: Some("i".into()),
        ..world.join_group_request("", &["t"], &no_partitions())
    };
    let joined = world.send_join_group(&classic).unwrap();
    assert_eq!(joined.member.as_str(), "new");
    let who = Identity {
        instance: Some("i".into()),
        ..member_identity("new", joined.generation)
    };
    assert_eq!(
        world.send_sync_group(&who),
        Ok(world.partitions("t", &[0, 1]))
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i", bare_heartbeat("m", 1))),
        FencedInstanceId
    );
    let stranger = Identity {
        member: "x".into(),
        ..who
    };
    assert_eq!(
        world.send_classic_heartbeat(&stranger),
        Err(FencedInstanceId)
    );
    // The static member switches back from the classic to the consumer protocol. It does not leave
    // the group first, because a classic static member sends no `LeaveGroup`.
    let heard = world.heartbeat_ok(&with_instance_id("i", join_heartbeat("m2", &["t"])));
    assert_eq!(heard.assignment, Some(world.partitions("t", &[0, 1])));
}

/// Regression: after being fenced, librdkafka resets its member id but still reports its old
/// partitions. The coordinator answered `UNKNOWN_MEMBER_ID`, so the client repeated the same
/// request forever.
#[test]
fn a_static_join_without_a_member_id_may_report_stale_partitions() {
    let mut world = mixed_protocol_group();
    let claiming = Join {
        instance: Some("i".into()),
        ..world.join_group_request("", &["t"], &world.partitions("t", &[0, 1]))
    };
    let joined = world.send_join_group(&claiming).unwrap();
    assert_eq!(joined.member.as_str(), "new");
    assert_eq!(
        world.current_assignment("new").assigned,
        no_partitions(),
        "others have them"
    );
}

fn leaving_member(member: &str, instance: Option<&str>) -> Leaving {
    Leaving {
        member: member.into(),
        instance: instance.map(Into::into),
        reason: None,
    }
}

#[test]
fn each_leaving_member_gets_its_own_result() {
    let mut world = mixed_protocol_group();
    let classic = Join {
        instance: Some("i".into()),
        ..world.join_group_request("", &["t"], &no_partitions())
    };
    world.send_join_group(&classic).unwrap();
    let answers = world.send_leave_group(vec![
        leaving_member("c", None),
        leaving_member("c", None),
        leaving_member("x", Some("i")),
        leaving_member("", Some("i")),
        leaving_member("", Some("j")),
        leaving_member("", None),
    ]);
    let unknown = || Err(UnknownMemberId);
    let fenced = Err(FencedInstanceId);
    // The request names member "c" twice. As in Kafka, both entries succeed.
    assert_eq!(
        answers,
        [Ok(()), Ok(()), fenced, Ok(()), unknown(), unknown()]
    );
    assert_eq!(
        world.heartbeat_ok(&bare_heartbeat("m", 4)).assignment,
        Some(world.partitions("t", &[0, 1]))
    );
}

/// KAFKA-18188: an operator can use `LeaveGroup` to remove members of the new protocol too, by
/// instance id or by member id.
#[test]
fn a_leave_group_request_can_remove_members_of_the_new_protocol() {
    let mut world = mixed_protocol_group();
    world.heartbeat_ok(&with_instance_id("i", join_heartbeat("s", &["t"])));
    let answers = world.send_leave_group(vec![
        leaving_member("", Some("i")),
        leaving_member("m", None),
    ]);
    assert_eq!(answers, [Ok(()), Ok(())]);
    assert_eq!(
        world.heartbeat_err(&bare_heartbeat("m", 4)),
        UnknownMemberId
    );
    assert_eq!(
        world.heartbeat_err(&with_instance_id("i", bare_heartbeat("s", 4))),
        UnknownMemberId
    );
}
