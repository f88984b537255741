//! Tests the assignment of replicas to directories, and the handling of failed and missing
//! directories.

use ottla_metadata::RecoveryState;
use ottla_metadata::ids::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED};

use super::*;

fn directory_id(id: u8) -> DirectoryId {
    DirectoryId::new(Uuid::from_bytes([id; 16]))
}

/// The two directories of broker 3.
fn broker_3_dirs() -> Vec<DirectoryId> {
    vec![directory_id(0x91), directory_id(0x92)]
}

/// A cluster with the topic "t" on the brokers `replicas`. Brokers 1 and 2 have one directory each,
/// and broker 3 has two.
fn world_with_two_dirs_on_broker_3(replicas: &[i32]) -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 2);
    world.register_and_unfence(RegisterBroker {
        directories: broker_3_dirs(),
        ..registration(3)
    });
    world.with_topic_on_brokers(replicas)
}

/// The registration of broker 3 after a restart. `proof` is its previous broker epoch, which shows
/// that it shut down cleanly.
fn registration_after_restart(
    incarnation: u8,
    proof: Option<BrokerEpoch>,
    dirs: &[DirectoryId],
) -> RegisterBroker {
    RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([incarnation; 16])),
        previous_epoch: proof,
        directories: dirs.to_vec(),
        ..registration(3)
    }
}

/// Sends a heartbeat in which broker 3 reports failed directories.
fn report_failed_directories(world: &mut TestCluster, failed: &[DirectoryId]) {
    let command = Heartbeat {
        broker: broker(3),
        epoch: world.broker_epoch(3),
        applied: world.image.version(),
        wants_fence: false,
        wants_shut_down: false,
        offline_directories: failed.to_vec(),
    };
    let outcome = world.run(Command::Heartbeat(command));
    assert!(matches!(outcome, Outcome::Heartbeat(Ok(_))), "{outcome:?}");
}

#[test]
fn the_controller_assigns_a_directory_only_if_the_broker_has_just_one() {
    let world = world_with_two_dirs_on_broker_3(&[1, 3]);
    let only = registration(1).directories[0];
    assert_eq!(world.replica_directory("t", 1), Some(only));
    assert_eq!(world.replica_directory("t", 3), Some(DIRECTORY_UNASSIGNED));
}

#[test]
fn reporting_a_directory_twice_bumps_the_partition_epoch_once() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    let before = world.partition("t", 0).clone();
    assert_eq!(world.report_directory(3, broker_3_dirs()[1], "t"), Ok(()));
    let after = world.partition("t", 0).clone();
    assert_eq!(world.replica_directory("t", 3), Some(broker_3_dirs()[1]));
    assert_eq!(
        world.replica_directory("t", 1),
        before.directory_of(broker(1))
    );
    assert_eq!(Some(after.partition_epoch), before.partition_epoch.next());
    // Invariant M2: assigning a directory does not raise the leader epoch.
    assert_eq!(after.leader_epoch, before.leader_epoch);
    assert_eq!((after.leader, &after.isr), (before.leader, &before.isr));
    let version = world.partition("t", 0).partition_epoch;
    assert_eq!(world.report_directory(3, broker_3_dirs()[1], "t"), Ok(()));
    assert_eq!(world.partition("t", 0).partition_epoch, version);
}

#[test]
fn an_invalid_directory_assignment_does_not_fail_the_valid_ones() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    let topic = world.topic("t").id();
    let unknown = TopicId::new(Uuid::from_u128(1 << 100));
    let here = broker_3_dirs()[0];
    let nowhere = DIRECTORY_UNASSIGNED;
    let command = |epoch| {
        let here = vec![(unknown, vec![0]), (topic, vec![-1, 7, 0, 0])];
        let directories = vec![
            (directory_id(0x91), here),
            (nowhere, vec![(topic, vec![1])]),
        ];
        Command::AssignReplicas(AssignReplicas {
            broker: broker(3),
            epoch,
            directories,
        })
    };
    let epoch = world.broker_epoch(3);
    let expected = vec![
        (
            here,
            vec![
                (unknown, vec![(0, Err(AssignReplicaError::UnknownTopic))]),
                (
                    topic,
                    vec![
                        (-1, Err(AssignReplicaError::UnknownPartition)),
                        (7, Err(AssignReplicaError::UnknownPartition)),
                        (0, Ok(())),
                        (0, Err(AssignReplicaError::Duplicate)),
                    ],
                ),
            ],
        ),
        (
            nowhere,
            vec![(topic, vec![(1, Err(AssignReplicaError::NotADirectory))])],
        ),
    ];
    let outcome = world.run(command(epoch));
    assert_eq!(outcome, Outcome::AssignReplicas(Ok(expected)));
    assert_eq!(world.replica_directory("t", 3), Some(here));
    let only = registration(2).directories[0];
    let other = world.report_directory(2, only, "t");
    assert_eq!(other, Err(AssignReplicaError::NotReplica));
    let stale = world.run(command(epoch.next().unwrap()));
    assert!(matches!(stale, Outcome::AssignReplicas(Err(_))));
}

/// Regression: a broker that could not open a log in a healthy directory stayed the partition's
/// leader, but served no requests.
#[test]
fn a_lost_replica_cannot_lead_until_its_directory_is_reported_again() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    let home = broker_3_dirs()[0];
    world.report_directory(3, home, "t").unwrap();
    let before = world.partition("t", 0).clone();
    assert_eq!(world.report_directory(3, DIRECTORY_LOST, "t"), Ok(()));
    let lost = world.partition("t", 0).clone();
    assert_eq!(
        (lost.leader, &lost.isr),
        (Some(broker(1)), &broker_ids(&[1]))
    );
    assert!(lost.leader_epoch > before.leader_epoch);
    assert_eq!(world.replica_directory("t", 3), Some(DIRECTORY_LOST));
    // If no other replica has the acknowledged records, the partition waits for the lost replica.
    let mut world = world_with_two_dirs_on_broker_3(&[3]);
    world.report_directory(3, home, "t").unwrap();
    world.report_directory(3, DIRECTORY_LOST, "t").unwrap();
    let lost = world.partition("t", 0).clone();
    assert_eq!((lost.leader, &lost.elr), (None, &broker_ids(&[3])));
    world.report_directory(3, home, "t").unwrap();
    let found = world.partition("t", 0);
    assert_eq!(
        (found.leader, &found.isr),
        (Some(broker(3)), &broker_ids(&[3]))
    );
    assert_eq!(found.recovery_state, RecoveryState::Recovered);
}

#[test]
fn a_replica_in_an_unregistered_directory_leaves_the_isr() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    world.report_directory(3, directory_id(0x99), "t").unwrap();
    let partition = world.partition("t", 0);
    assert_eq!(
        (partition.leader, &partition.isr),
        (Some(broker(1)), &broker_ids(&[1]))
    );
}

/// If the metadata does not say which directory holds a replica, the replica may have been in the
/// directory that failed. It must be marked as lost. Otherwise the broker could create an empty log
/// in its place.
#[test]
fn a_disk_failure_marks_replicas_with_an_unknown_directory_as_lost() {
    for is_left in [true, false] {
        let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
        report_failed_directories(&mut world, &broker_3_dirs()[..1]);
        let partition = world.partition("t", 0);
        assert_eq!(
            (partition.leader, &partition.isr),
            (Some(broker(1)), &broker_ids(&[1]))
        );
        assert_eq!(world.replica_directory("t", 3), Some(DIRECTORY_LOST));
        let home = broker_3_dirs()[usize::from(is_left)];
        world.report_directory(3, home, "t").unwrap();
        world.change_broker(1, BrokerState::Fenced);
        // Broker 3 cannot lead, because it is not in the ELR. A replica that leaves the ISR joins
        // the ELR only if the ISR falls below its minimum size, which is one here.
        assert_eq!(world.partition("t", 0).leader, None);
        // If broker 3 has the only replica, it leads again once it reports that the replica is in
        // the healthy directory.
        let mut world = world_with_two_dirs_on_broker_3(&[3]);
        report_failed_directories(&mut world, &broker_3_dirs()[..1]);
        assert_eq!(world.partition("t", 0).leader, None);
        world.report_directory(3, home, "t").unwrap();
        let leader = is_left.then_some(broker(3));
        assert_eq!(world.partition("t", 0).leader, leader);
    }
}

#[test]
fn registering_again_without_a_restart_does_not_revive_a_failed_directory() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
    report_failed_directories(&mut world, &broker_3_dirs()[..1]);
    assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
    let amended = RegisterBroker {
        directories: broker_3_dirs(),
        ..registration(3)
    };
    world.register(amended).unwrap();
    let own = world.image.brokers().find(broker(3)).unwrap();
    assert_eq!(own.directories, broker_3_dirs()[1..]);
}

/// Regression: a node shut down cleanly and restarted without one of its data directories. Because
/// of the clean shutdown, the controller assumed that the replica from the missing directory still
/// had its records, and elected the empty replica that replaced it.
#[test]
fn a_replica_in_a_missing_directory_is_not_elected_after_a_clean_restart() {
    let is_placed = |at: Option<usize>, dirs: &[DirectoryId]| {
        let mut world = world_with_two_dirs_on_broker_3(&[3]);
        if let Some(at) = at {
            world.report_directory(3, broker_3_dirs()[at], "t").unwrap();
        }
        let proof = world.broker_epoch(3);
        world
            .register(registration_after_restart(9, Some(proof), dirs))
            .unwrap();
        world.change_broker(3, BrokerState::Unfenced);
        world
    };
    // `at` is the index of the replica's directory, if assigned, and `dirs` are the directories
    // present after the restart. In these cases the replica's directory cannot be missing, so
    // broker 3 is elected.
    for (at, dirs) in [
        (Some(1), &broker_3_dirs()[1..]),
        (Some(0), &broker_3_dirs()[..]),
        (None, &broker_3_dirs()[..]),
    ] {
        let world = is_placed(at, dirs);
        let partition = world.partition("t", 0);
        assert_eq!(partition.leader, Some(broker(3)));
        assert_eq!(partition.recovery_state, RecoveryState::Recovered);
    }
    // No leader is elected if the replica was in the missing directory (`Some(0)`). The same holds
    // if its directory was never reported (`None`), because it may have been the missing one.
    for at in [Some(0), None] {
        let mut world = is_placed(at, &broker_3_dirs()[1..]);
        let partition = world.partition("t", 0).clone();
        assert_eq!(partition.leader, None);
        assert!(partition.isr.is_empty() && partition.elr.is_empty());
        let command = ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: None,
        };
        world.run(Command::ElectLeaders(command));
        assert_eq!(world.partition("t", 0).leader, None);
        // The disk was only unplugged, and returns with its data.
        let proof = world.broker_epoch(3);
        world
            .register(registration_after_restart(
                10,
                Some(proof),
                &broker_3_dirs(),
            ))
            .unwrap();
        world.change_broker(3, BrokerState::Unfenced);
        if at.is_none() {
            world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
        }
        let partition = world.partition("t", 0);
        assert_eq!(partition.leader, Some(broker(3)));
        assert_eq!(partition.recovery_state, RecoveryState::Recovering);
    }
}

/// A replica that is recreated after a disk failure lacks the records of the lost copy, so it must
/// not be eligible to lead.
#[test]
fn a_recreated_replica_does_not_inherit_elr_membership() {
    let mut world = world_with_two_dirs_on_broker_3(&[1, 2, 3]);
    world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
    world.change_broker(3, BrokerState::Fenced);
    world.change_broker(2, BrokerState::Fenced);
    assert_eq!(world.partition("t", 0).elr, broker_ids(&[2]));
    // Broker 3 loses its place in the ELR if it restarts without its failed directory.
    let mut world = world_with_two_dirs_on_broker_3(&[1, 2, 3]);
    world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
    world.change_broker(2, BrokerState::Fenced);
    report_failed_directories(&mut world, &broker_3_dirs()[..1]);
    assert_eq!(world.partition("t", 0).elr, broker_ids(&[3]));
    let proof = world.broker_epoch(3);
    world
        .register(registration_after_restart(
            9,
            Some(proof),
            &broker_3_dirs()[1..],
        ))
        .unwrap();
    assert!(world.partition("t", 0).elr.is_empty());
    // Broker 3 also leaves the ELR if it recreates the replica in its other directory, without a
    // restart.
    let mut world = world_with_two_dirs_on_broker_3(&[1, 2, 3]);
    world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
    world.change_broker(2, BrokerState::Fenced);
    report_failed_directories(&mut world, &broker_3_dirs()[..1]);
    world.report_directory(3, broker_3_dirs()[1], "t").unwrap();
    assert!(world.partition("t", 0).elr.is_empty());
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(world.partition("t", 0).leader, None);
}

#[test]
fn an_operator_can_not_elect_a_replica_whose_directory_is_offline() {
    let mut world = world_with_two_dirs_on_broker_3(&[3, 1]);
    world.report_directory(3, broker_3_dirs()[0], "t").unwrap();
    report_failed_directories(&mut world, &broker_3_dirs()[..1]);
    for kind in [ElectionKind::Preferred, ElectionKind::Unclean] {
        world.run(Command::ElectLeaders(ElectLeaders {
            kind,
            partitions: None,
        }));
        assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
    }
}

/// Regression: if a move between directories completed while the broker was fenced, a partition's
/// only replica was never elected again.
#[test]
fn a_replica_that_moves_to_another_directory_stays_in_the_elr() {
    let mut world = world_with_two_dirs_on_broker_3(&[3]);
    assert_eq!(world.report_directory(3, broker_3_dirs()[0], "t"), Ok(()));
    world.run(Command::RegisterBroker(registration_after_restart(
        0x55,
        Some(world.broker_epoch(3)),
        &broker_3_dirs(),
    )));
    assert_eq!(world.partition("t", 0).elr, [broker(3)]);
    assert_eq!(world.report_directory(3, broker_3_dirs()[1], "t"), Ok(()));
    assert_eq!(world.partition("t", 0).elr, [broker(3)]);
}
