//! Tests which clients may commit and fetch offsets.

use super::*;
use crate::group::consumer::reconcile::{ReconciliationInput, next_assignment};
use crate::group::record::ConsumerCurrentValue;
use GroupError::{StaleMemberEpoch, UnknownMemberId, UnsupportedVersion};

#[test]
fn a_commit_to_a_nonempty_group_needs_a_valid_member_id_and_epoch() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    let group = &world.group;
    assert_eq!(
        group.check_commit(&member_identity("m", 1), true),
        Ok(MayCommit::All)
    );
    assert_eq!(
        group.check_commit(&member_identity("m", 2), true),
        Err(StaleMemberEpoch)
    );
    assert_eq!(
        group.check_commit(&member_identity("n", 1), true),
        Err(UnknownMemberId)
    );
    assert_eq!(
        group.check_commit(&member_identity("", -1), true),
        Err(UnknownMemberId)
    );
    assert!(matches!(
        group.check_commit(&member_identity("m", 1), false),
        Err(UnsupportedVersion(_))
    ));
}

#[test]
fn a_client_without_a_member_id_can_commit_to_an_empty_group() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    world.heartbeat_ok(&bare_heartbeat("m", -1));
    assert_eq!(
        world.group.check_commit(&member_identity("", -1), false),
        Ok(MayCommit::All)
    );
    assert_eq!(
        world.group.check_commit(&member_identity("m", 1), true),
        Err(UnknownMemberId)
    );
}

#[test]
fn a_commit_with_an_old_epoch_is_accepted_for_partitions_owned_since_that_epoch() {
    let mut world = World::new(&[("t", 2)]);
    let topic = world.topic_id("t");
    world.heartbeat_ok(&join_heartbeat("a", &["t"]));
    world.heartbeat_ok(&join_heartbeat("b", &["t"]));
    let kept = world
        .heartbeat_ok(&bare_heartbeat("a", 1))
        .assignment
        .unwrap();
    let of = |world: &World, member: &str, epoch| {
        let may = world
            .group
            .check_commit(&member_identity(member, epoch), true);
        may.map(|may| [0, 1].map(|index| may.check(Some(topic), index).is_ok()))
    };
    // `a` may still commit for partition 1 while it is revoking that partition.
    assert_eq!(of(&world, "a", 1), Ok([true, true]));
    world.heartbeat_ok(&heartbeat_with_partitions("a", 1, &kept));
    assert_eq!(of(&world, "a", 2), Ok([true, true]));
    assert_eq!(
        of(&world, "a", 1),
        Ok([true, false]),
        "1 is not its own any more"
    );
    assert_eq!(of(&world, "a", 0), Ok([false, false]));
    world.heartbeat_ok(&bare_heartbeat("b", 2));
    assert_eq!(of(&world, "b", 1), Ok([false, false]));
    let may = world
        .group
        .check_commit(&member_identity("a", 1), true)
        .unwrap();
    assert_eq!(may.check(None, 0), Err(StaleMemberEpoch));
    assert_eq!(may.check(Some(topic), -1), Err(StaleMemberEpoch));
}

#[test]
fn a_member_must_fetch_offsets_with_its_current_epoch() {
    let mut world = World::new(&[("t", 1)]);
    world.heartbeat_ok(&join_heartbeat("m", &["t"]));
    let group = &world.group;
    assert_eq!(group.check_fetch(&member_identity("m", 1)), Ok(()));
    assert_eq!(
        group.check_fetch(&member_identity("m", 0)),
        Err(StaleMemberEpoch)
    );
    assert_eq!(
        group.check_fetch(&member_identity("n", 1)),
        Err(UnknownMemberId)
    );
    assert_eq!(group.check_fetch(&member_identity("", -1)), Ok(()));
}

/// Invariant C4: a member cannot use an old epoch to commit for a partition that it has revoked.
///
/// Regression: one heartbeat completed the revocation of partition 2 and began to revoke
/// partition 1. Partition 2 wrongly stayed in `assigned_since`, so the member could still commit
/// for it. The stale entry was not written to the log, so the state in memory also differed from
/// the state that a new coordinator would load.
#[test]
fn c4_the_assignment_epoch_of_a_revoked_partition_is_forgotten() {
    let topic = TopicId::from_wire([1; 16]).unwrap();
    let of = |indexes: &[i32]| -> Partitions {
        let indexes = indexes.iter();
        let indexes = indexes.map(|index| PartitionIndex::from_wire(*index).unwrap());
        [(topic, indexes.collect())].into()
    };
    let since = |indexes: &[i32]| {
        let indexes = of(indexes).into_iter();
        let since =
            indexes.map(|(topic, all)| (topic, all.into_iter().map(|it| (it, 1)).collect()));
        since.collect()
    };
    let current = ConsumerCurrentValue {
        epoch: 2,
        previous_epoch: 1,
        state: 1,
        assigned: of(&[0, 1]),
        revoking: of(&[2]),
        assigned_since: since(&[0, 1, 2]),
    };
    let goal = ReconciliationInput {
        epoch: 4,
        target: &of(&[0]),
        subscribed: &[topic].into(),
        owned: Some(&of(&[0, 1])),
        is_free: |_, _| true,
    };
    let next = next_assignment(&current, &goal);
    assert_eq!((next.assigned, next.revoking), (of(&[0]), of(&[1])));
    assert_eq!(next.assigned_since, since(&[0, 1]));
}
