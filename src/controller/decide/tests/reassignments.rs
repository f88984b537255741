//! Tests partition reassignments.

use super::*;

/// A cluster of brokers 1 to 5, with the topic "t" on the brokers `replicas`.
pub(super) fn world_with_replicas(replicas: &[i32]) -> TestCluster {
    TestCluster::with_brokers(settings(), 5).with_topic_on_brokers(replicas)
}

pub(super) fn alter_reassignment(
    world: &mut TestCluster,
    replicas: Option<&[i32]>,
    allows_other_factor: bool,
) -> Result<(), ReassignError> {
    let wanted = Reassignment {
        topic: "t".to_owned(),
        partition: 0,
        replicas: replicas.map(<[i32]>::to_vec),
    };
    let command = AlterReassignments {
        partitions: vec![wanted],
        allows_other_factor,
    };
    match world.run(Command::AlterReassignments(command)) {
        Outcome::AlterReassignments(mut outcome) => outcome.remove(0),
        other => panic!("{other:?}"),
    }
}

pub(super) fn reassign_to(world: &mut TestCluster, replicas: &[i32]) {
    alter_reassignment(world, Some(replicas), true).unwrap();
}

fn cancel_reassignment(world: &mut TestCluster) -> Result<(), ReassignError> {
    alter_reassignment(world, None, true)
}

/// Makes the leader propose `members` as the ISR.
pub(super) fn set_isr(world: &mut TestCluster, members: &[i32]) {
    let partition = world.partition("t", 0);
    let leader = partition.leader.unwrap();
    let one = AlterPartitionOne {
        partition: 0,
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.get(),
        isr: members
            .iter()
            .map(|id| (*id, world.broker_epoch(*id).get()))
            .collect(),
        recovery_state: 0,
    };
    let command = AlterPartition {
        broker: leader,
        epoch: world.broker_epoch(leader.get()),
        topics: vec![(world.topic("t").id(), vec![one])],
    };
    world.run(Command::AlterPartition(command));
}

/// Returns four lists of partition 0 of topic "t": all replicas, the replicas being added, the
/// replicas being removed, and the ISR.
pub(super) fn replica_lists(world: &TestCluster) -> [Vec<i32>; 4] {
    let partition = world.partition("t", 0);
    [
        &partition.replicas,
        &partition.adding_replicas,
        &partition.removing_replicas,
        &partition.isr,
    ]
    .map(|ids| ids.iter().map(|id| id.get()).collect())
}

pub(super) fn steady_state_replica_lists(replicas: &[i32]) -> [Vec<i32>; 4] {
    [replicas.to_vec(), vec![], vec![], replicas.to_vec()]
}

#[test]
fn old_replicas_stay_until_the_new_ones_are_in_sync() {
    let mut world = world_with_replicas(&[1, 2]);
    reassign_to(&mut world, &[3, 2]);
    let [replicas, adding, removing, isr] = replica_lists(&world);
    assert_eq!((replicas, adding), (vec![3, 2, 1], vec![3]));
    assert_eq!((removing, isr), (vec![1], vec![1, 2]));
    let before = world.partition("t", 0).leader_epoch;
    set_isr(&mut world, &[1, 2, 3]);
    assert_eq!(
        replica_lists(&world),
        [vec![3, 2], vec![], vec![], vec![2, 3]]
    );
    let after = world.partition("t", 0);
    assert!(after.leader_epoch > before && after.leader == Some(broker(3)));
}

#[test]
fn a_reassignment_that_adds_no_replica_completes_at_once() {
    let mut world = world_with_replicas(&[1, 2, 3]);
    reassign_to(&mut world, &[2, 1]);
    assert_eq!(
        replica_lists(&world),
        [vec![2, 1], vec![], vec![], vec![1, 2]]
    );
    // Reordering the replicas changes only the preferred leader.
    let before = world.partition("t", 0).leader_epoch;
    reassign_to(&mut world, &[1, 2]);
    assert_eq!(world.partition("t", 0).leader_epoch, before);
    assert_eq!(replica_lists(&world), steady_state_replica_lists(&[1, 2]));
}

/// The minimum ISR size is capped at the replication factor, and replicas that are still being
/// added do not count towards that factor. If they did, the minimum could rise before they have
/// caught up, which would block writes.
#[test]
fn added_replicas_raise_min_isr_only_when_the_move_completes() {
    let mut world = world_with_replicas(&[1]);
    reassign_to(&mut world, &[1, 2, 3]);
    assert_eq!(world.partition("t", 0).settled_count(), 1);
    assert_eq!(world.topic("t").replication_factor(), 1);
    set_isr(&mut world, &[1, 2]);
    let before = world.partition("t", 0).leader_epoch;
    set_isr(&mut world, &[1, 2, 3]);
    assert_eq!(
        replica_lists(&world),
        steady_state_replica_lists(&[1, 2, 3])
    );
    assert_eq!(world.topic("t").replication_factor(), 3);
    assert!(
        world.partition("t", 0).leader_epoch > before,
        "a leader that still counts one replica could commit what only it has"
    );
}

#[test]
fn cancelling_a_reassignment_restores_the_original_replicas() {
    let mut world = world_with_replicas(&[1, 2]);
    assert_eq!(
        cancel_reassignment(&mut world),
        Err(ReassignError::NotReassigning)
    );
    reassign_to(&mut world, &[3, 4]);
    set_isr(&mut world, &[1, 2, 3]);
    // Change the target. Broker 3 stays in `adding`, because it is not an original replica. It is
    // now in `removing` too, because it is not in the new target.
    reassign_to(&mut world, &[4, 5]);
    let [replicas, adding, removing, _] = replica_lists(&world);
    assert_eq!(replicas, [4, 5, 3, 1, 2]);
    assert_eq!((adding, removing), (vec![4, 5, 3], vec![3, 1, 2]));
    cancel_reassignment(&mut world).unwrap();
    assert_eq!(replica_lists(&world), steady_state_replica_lists(&[1, 2]));
}

#[test]
fn cancelling_fails_if_the_original_replicas_lack_records() {
    let mut world = world_with_replicas(&[1]);
    reassign_to(&mut world, &[2, 3]);
    set_isr(&mut world, &[1, 2]);
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
    let before = replica_lists(&world);
    let refused = cancel_reassignment(&mut world);
    assert!(matches!(refused, Err(ReassignError::Unclean { .. })));
    assert_eq!(replica_lists(&world), before);
}

/// Regression: the only replica that was left lacked committed records, but its election was not
/// recorded as unclean. A replica that came back with those records would not have truncated them.
#[test]
fn the_election_after_an_unclean_cancellation_is_recorded() {
    let world = TestCluster::with_brokers(settings(), 3);
    let allowed = [("unclean.leader.election.enable", "true")];
    let mut world = world.with_configured_topic(&[1], &allowed);
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Unfenced);
    assert_eq!(world.partition("t", 0).unclean_epoch, None);
    reassign_to(&mut world, &[2, 3]);
    set_isr(&mut world, &[1, 2]);
    world.change_broker(1, BrokerState::Fenced);
    cancel_reassignment(&mut world).unwrap();
    world.change_broker(1, BrokerState::Unfenced);
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(1)));
    assert_eq!(partition.unclean_epoch, Some(partition.leader_epoch));
}

/// A partition moves from brokers 1 and 2 to brokers 3 and 4, and loses its leader, broker 1. If
/// broker 3 was the only follower in sync, it may have the only copy of the last records, as broker
/// 1 may have lost power. Cancelling would delete that copy.
#[test]
fn cancelling_a_leaderless_move_fails_if_an_added_replica_is_in_the_elr() {
    for (in_sync, is_allowed) in [([1, 3], false), ([1, 2], true)] {
        let world = TestCluster::with_brokers(settings(), 4);
        let mut world = world.with_configured_topic(&[1, 2], &[("min.insync.replicas", "2")]);
        reassign_to(&mut world, &[3, 4]);
        set_isr(&mut world, &in_sync);
        for id in in_sync.into_iter().rev() {
            world.change_broker(u8::try_from(id).unwrap(), BrokerState::Fenced);
        }
        assert_eq!(world.partition("t", 0).leader, None);
        assert_eq!(world.partition("t", 0).elr.len(), 2);
        assert_eq!(
            cancel_reassignment(&mut world).is_ok(),
            is_allowed,
            "{in_sync:?}"
        );
    }
}

#[test]
fn invalid_reassignments_fail_with_specific_errors() {
    let mut world = world_with_replicas(&[1, 2]);
    let before = replica_lists(&world);
    for (replicas, reason) in [
        (vec![], "an empty replica list"),
        (vec![1, 1], "broker 1 more than once"),
        (vec![1, 9], "broker 9, but no such broker"),
        (vec![-1, 2], "broker -1, but no such broker"),
    ] {
        let refused = alter_reassignment(&mut world, Some(&replicas), true).unwrap_err();
        assert!(refused.to_string().contains(reason), "{refused}");
    }
    let other = ReassignError::OtherFactor { from: 2, to: 3 };
    assert_eq!(
        alter_reassignment(&mut world, Some(&[1, 2, 3]), false),
        Err(other)
    );
    alter_reassignment(&mut world, Some(&[2, 1]), false).unwrap();
    reassign_to(&mut world, &[1, 2]);
    assert_eq!(replica_lists(&world), before);
    let named_twice = AlterReassignments {
        partitions: vec![
            Reassignment {
                topic: "t".to_owned(),
                partition: 0,
                replicas: Some(vec![3, 4])
            };
            2
        ],
        allows_other_factor: true,
    };
    let outcome = world.run(Command::AlterReassignments(named_twice));
    assert!(matches!(
        outcome,
        Outcome::AlterReassignments(results) if matches!(results[..], [Ok(()), Err(ReassignError::Duplicate { .. })])
    ));
}

#[test]
fn reassignments_need_their_feature_level() {
    let mut world = world_with_replicas(&[1]);
    let lower = |change| {
        Command::UpdateFeatures(UpdateFeatures {
            updates: vec![FeatureUpdate {
                feature: "ottla.version".to_owned(),
                level: 2,
                change,
            }],
            validate_only: false,
        })
    };
    reassign_to(&mut world, &[1, 2]);
    let refused = world.run(lower(FeatureChange::UnsafeDowngrade));
    assert!(
        format!("{refused:?}").contains("Moving { count: 1 }"),
        "{refused:?}"
    );
    cancel_reassignment(&mut world).unwrap();
    world.run(lower(FeatureChange::SafeDowngrade));
    let refused = alter_reassignment(&mut world, Some(&[1, 2]), true).unwrap_err();
    assert!(refused.to_string().contains("ottla cluster upgrade"));
}
