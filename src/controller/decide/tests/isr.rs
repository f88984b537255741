//! Tests ISR changes, including their validation and the order of the checks.

use ottla_metadata::record::PartitionChange;
use ottla_metadata::{PartitionImage, RecoveryState};

use super::*;

/// A cluster of brokers 1 to 4. The topic "t" has replicas on brokers 1, 2 and 3, and broker 1
/// leads it.
fn four_broker_world() -> TestCluster {
    TestCluster::with_brokers(settings(), 4).with_topic_on_brokers(&[1, 2, 3])
}

/// A request to change the ISR of the topic "t" to `isr`. All epochs in the request are up to date.
fn isr_change(world: &TestCluster, isr: &[i32]) -> AlterPartitionOne {
    let partition = world.partition("t", 0);
    AlterPartitionOne {
        partition: 0,
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.get(),
        isr: isr
            .iter()
            .map(|id| {
                let found = world.image.brokers().find(broker(*id));
                (*id, found.map_or(-1, |found| found.epoch.get()))
            })
            .collect(),
        recovery_state: 0,
    }
}

fn alter_partition_command(
    world: &TestCluster,
    sender: i32,
    ones: Vec<AlterPartitionOne>,
) -> Command {
    Command::AlterPartition(AlterPartition {
        broker: broker(sender),
        epoch: world.broker_epoch(sender),
        topics: vec![(world.topic("t").id(), ones)],
    })
}

type AlterPartitionResult = Result<AlteredPartition, AlterPartitionError>;

fn send_isr_changes(
    world: &mut TestCluster,
    sender: i32,
    ones: Vec<AlterPartitionOne>,
) -> Vec<AlterPartitionResult> {
    let command = alter_partition_command(world, sender, ones);
    match world.run(command) {
        Outcome::AlterPartition(Ok(mut topics)) => {
            let (_, altered) = topics.remove(0);
            altered.into_iter().map(|(_, result)| result).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn send_isr_change(
    world: &mut TestCluster,
    sender: i32,
    one: AlterPartitionOne,
) -> AlterPartitionResult {
    send_isr_changes(world, sender, vec![one]).remove(0)
}

#[track_caller]
fn assert_matches_image(altered: &AlteredPartition, partition: &PartitionImage) {
    let shown = AlteredPartition {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        recovery_state: partition.recovery_state,
        partition_epoch: partition.partition_epoch,
    };
    assert_eq!(altered, &shown);
}

/// KAFKA-15021: an ISR change must keep the leader epoch, because a new epoch restarts all
/// followers and fails pending produce requests.
#[test]
fn a_leader_shrinks_and_expands_its_isr_in_one_leader_epoch() {
    let mut world = four_broker_world();
    let before = world.partition("t", 0).clone();
    let shrink = alter_partition_command(&world, 1, vec![isr_change(&world, &[1, 3])]);
    let [Record::PartitionChange(shrunk)] = &world.decide(&shrink).records[..] else {
        panic!()
    };
    assert_eq!(shrunk.leader_epoch, before.leader_epoch.get());
    for isr in [&[1, 3][..], &[1], &[1, 2, 3]] {
        let one = isr_change(&world, isr);
        let altered = send_isr_change(&mut world, 1, one).unwrap();
        let partition = world.partition("t", 0);
        assert_matches_image(&altered, partition);
        assert_eq!(partition.isr, broker_ids(isr));
        assert_eq!(partition.leader_epoch, before.leader_epoch);
    }
    let after = world.partition("t", 0);
    assert_eq!(
        after.partition_epoch.get(),
        before.partition_epoch.get() + 3
    );
}

/// KIP-966: replicas that leave the ISR join the ELR if the ISR falls below `min.insync.replicas`.
/// The ELR is cleared once the ISR is large enough again.
#[test]
fn the_elr_holds_former_members_until_the_isr_regains_its_minimum() {
    let mut world = four_broker_world();
    let one = isr_change(&world, &[1]);
    send_isr_change(&mut world, 1, one).unwrap();
    assert_eq!(world.partition("t", 0).elr, broker_ids(&[2, 3]));
    let one = isr_change(&world, &[1, 2]);
    send_isr_change(&mut world, 1, one).unwrap();
    assert!(world.partition("t", 0).elr.is_empty());
}

#[test]
fn an_unchanged_isr_is_accepted_without_a_record() {
    let mut world = four_broker_world();
    for isr in [[1, 2, 3], [3, 2, 1]] {
        let command = alter_partition_command(&world, 1, vec![isr_change(&world, &isr)]);
        let decision = world.decide(&command);
        assert!(decision.records.is_empty());
        let Outcome::AlterPartition(Ok(topics)) = decision.outcome else {
            panic!()
        };
        let altered = topics[0].1[0].1.as_ref().unwrap();
        assert_matches_image(altered, world.partition("t", 0));
    }
}

#[test]
fn a_request_needs_the_current_broker_epoch() {
    let mut world = four_broker_world();
    let current = world.broker_epoch(1);
    let given = current.next().unwrap();
    let outcome = world.run(Command::AlterPartition(AlterPartition {
        broker: broker(1),
        epoch: given,
        topics: vec![],
    }));
    let stale = ChangeBrokerError::StaleEpoch {
        broker: broker(1),
        current,
        given,
    };
    assert_eq!(outcome, Outcome::AlterPartition(Err(stale)));
}

#[test]
fn an_unknown_topic_does_not_fail_the_other_topics() {
    let mut world = four_broker_world();
    let unknown = TopicId::from_wire([7; 16]).unwrap();
    let known = world.topic("t").id();
    let one = isr_change(&world, &[1, 2]);
    let outcome = world.run(Command::AlterPartition(AlterPartition {
        broker: broker(1),
        epoch: world.broker_epoch(1),
        topics: vec![(unknown, vec![one.clone()]), (known, vec![one])],
    }));
    let Outcome::AlterPartition(Ok(topics)) = outcome else {
        panic!()
    };
    assert_eq!(topics[0].1[0].1, Err(AlterPartitionError::UnknownTopic));
    assert!(topics[1].1[0].1.is_ok());
    assert_eq!(world.partition("t", 0).isr, broker_ids(&[1, 2]));
}

/// Most cases would fail several checks, so the expected errors also test the order of the checks.
#[test]
fn an_invalid_isr_change_gets_the_error_of_the_first_failed_check() {
    use AlterPartitionError as Error;
    let mut world = four_broker_world();
    // Raise the leader epoch and the partition epoch above zero, so that the cases can send stale
    // epochs.
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Unfenced);
    let one = isr_change(&world, &[2, 3, 1]);
    send_isr_change(&mut world, 2, one).unwrap();
    let partition = world.partition("t", 0).clone();
    assert_eq!(partition.leader, Some(broker(2)));
    let leader_epoch = partition.leader_epoch;
    let state = partition.partition_epoch;
    assert!(leader_epoch.get() > 0 && state.get() > 1);
    let good = isr_change(&world, &[2, 3]);
    let bad = || AlterPartitionOne {
        isr: vec![(9, 5)],
        recovery_state: 7,
        ..good.clone()
    };
    let rows = [
        (
            2,
            AlterPartitionOne {
                partition: 5,
                leader_epoch: leader_epoch.get() + 1,
                ..bad()
            },
            Error::UnknownPartition,
        ),
        (
            2,
            AlterPartitionOne {
                partition: -1,
                ..bad()
            },
            Error::UnknownPartition,
        ),
        (
            3,
            AlterPartitionOne {
                leader_epoch: leader_epoch.get() + 1,
                partition_epoch: 0,
                ..bad()
            },
            Error::NotController,
        ),
        (
            3,
            AlterPartitionOne {
                leader_epoch: 0,
                partition_epoch: state.get() + 1,
                ..bad()
            },
            Error::NotController,
        ),
        (
            3,
            AlterPartitionOne {
                leader_epoch: leader_epoch.get() - 1,
                partition_epoch: 0,
                ..bad()
            },
            Error::FencedLeaderEpoch {
                current: leader_epoch,
            },
        ),
        (
            3,
            AlterPartitionOne {
                partition_epoch: 0,
                ..bad()
            },
            Error::NotLeader,
        ),
        (
            2,
            AlterPartitionOne {
                partition_epoch: state.get() - 1,
                ..bad()
            },
            Error::InvalidUpdateVersion { current: state },
        ),
        (2, bad(), Error::NotReplicas),
        (
            2,
            AlterPartitionOne {
                isr: vec![(3, -1), (3, -1)],
                ..bad()
            },
            Error::NotReplicas,
        ),
        (
            2,
            AlterPartitionOne {
                isr: vec![(3, 0)],
                ..bad()
            },
            Error::WithoutLeader,
        ),
        (
            2,
            AlterPartitionOne {
                isr: vec![],
                ..bad()
            },
            Error::WithoutLeader,
        ),
        (
            2,
            AlterPartitionOne {
                isr: vec![(2, -1), (3, 77)],
                recovery_state: 1,
                ..good.clone()
            },
            Error::RecoveryState,
        ),
        (
            2,
            AlterPartitionOne {
                isr: vec![(2, -1)],
                recovery_state: 1,
                ..good.clone()
            },
            Error::RecoveryState,
        ),
    ];
    for (sender, one, error) in rows {
        assert_eq!(
            send_isr_change(&mut world, sender, one.clone()),
            Err(error),
            "{one:?}"
        );
    }
    assert_eq!(world.partition("t", 0), &partition);
    send_isr_change(&mut world, 2, good).unwrap();
}

/// KAFKA-14154: if a partition leader has newer metadata than the controller, its `AlterPartition`
/// must fail with `NotController`. A fencing error would make the leader stop retrying.
#[test]
fn a_leader_with_newer_epochs_than_the_controller_gets_not_controller() {
    let mut world = four_broker_world();
    let good = isr_change(&world, &[1, 2]);
    let ahead = [
        AlterPartitionOne {
            leader_epoch: good.leader_epoch + 1,
            ..good.clone()
        },
        AlterPartitionOne {
            partition_epoch: good.partition_epoch + 1,
            ..good
        },
    ];
    for one in ahead {
        let altered = send_isr_change(&mut world, 1, one);
        assert_eq!(altered, Err(AlterPartitionError::NotController));
    }
}

/// KIP-903: a follower that has restarted since its last fetch from the leader may have a shorter
/// log, so it must not join the ISR.
#[test]
fn a_follower_with_a_stale_broker_epoch_cannot_join_the_isr() {
    let mut world = four_broker_world();
    let seen = isr_change(&world, &[1, 2, 3]).isr;
    let incarnation = Incarnation(Uuid::from_bytes([9; 16]));
    world.register_and_unfence(RegisterBroker {
        incarnation,
        ..registration(3)
    });
    assert_eq!(world.partition("t", 0).isr, broker_ids(&[1, 2]));
    let one = AlterPartitionOne {
        isr: seen,
        ..isr_change(&world, &[1])
    };
    let ineligible = AlterPartitionError::IneligibleReplica { broker: broker(3) };
    assert_eq!(send_isr_change(&mut world, 1, one), Err(ineligible));
    let one = isr_change(&world, &[1, 2, 3]);
    send_isr_change(&mut world, 1, one).unwrap();
}

/// Regression (invariant R4): a leader's request to add a follower to the ISR was delayed. The
/// leader retried, and the controller refused because the follower was fenced. The original request
/// arrived after the follower was unfenced, and was accepted. The follower thus joined the ISR
/// without the records that had been committed since the refusal.
#[test]
fn a_delayed_duplicate_of_a_rejected_isr_expansion_is_rejected_too() {
    let mut world = four_broker_world();
    world.change_broker(3, BrokerState::Fenced);
    let request = isr_change(&world, &[1, 2, 3]);
    let ineligible = AlterPartitionError::IneligibleReplica { broker: broker(3) };
    assert_eq!(
        send_isr_change(&mut world, 1, request.clone()),
        Err(ineligible)
    );
    world.change_broker(3, BrokerState::Unfenced);
    let current = world.partition("t", 0).partition_epoch;
    assert_eq!(
        send_isr_change(&mut world, 1, request),
        Err(AlterPartitionError::InvalidUpdateVersion { current })
    );
    let fresh = isr_change(&world, &[1, 2, 3]);
    let isr = send_isr_change(&mut world, 1, fresh).unwrap().isr;
    assert_eq!(isr, broker_ids(&[1, 2, 3]));
}

/// KIP-841: the controller keeps fenced, stopping and unregistered brokers out of the ISR, even if
/// the leader proposes them.
#[test]
fn only_active_brokers_can_join_the_isr() {
    for to in [
        BrokerState::Fenced,
        BrokerState::ShuttingDown,
        BrokerState::Unregistered,
    ] {
        let mut world = four_broker_world();
        let seen = isr_change(&world, &[1, 2, 3]).isr;
        world.change_broker(3, to);
        let one = AlterPartitionOne {
            isr: seen,
            ..isr_change(&world, &[1])
        };
        let ineligible = AlterPartitionError::IneligibleReplica { broker: broker(3) };
        assert_eq!(
            send_isr_change(&mut world, 1, one),
            Err(ineligible),
            "{to:?}"
        );
    }
    // A broker epoch of -1 means unknown, and matches the current registration.
    let mut world = four_broker_world();
    let one = isr_change(&world, &[1]);
    send_isr_change(&mut world, 1, one).unwrap();
    let one = AlterPartitionOne {
        isr: vec![(1, -1), (2, -1)],
        ..isr_change(&world, &[1])
    };
    assert_eq!(
        send_isr_change(&mut world, 1, one).unwrap().isr,
        broker_ids(&[1, 2])
    );
}

#[test]
fn an_uncleanly_elected_leader_reports_its_recovery() {
    let mut world = TestCluster::with_brokers(settings(), 1).with_topic_on_brokers(&[1]);
    let incarnation = Incarnation(Uuid::from_bytes([9; 16]));
    world
        .register(RegisterBroker {
            incarnation,
            ..registration(1)
        })
        .unwrap();
    world.change_broker(1, BrokerState::Unfenced);
    let before = world.partition("t", 0).clone();
    assert_eq!(before.recovery_state, RecoveryState::Recovering);
    let still = AlterPartitionOne {
        recovery_state: 1,
        ..isr_change(&world, &[1])
    };
    let still = send_isr_change(&mut world, 1, still).unwrap();
    assert_eq!(still.partition_epoch, before.partition_epoch);
    let one = isr_change(&world, &[1]);
    let altered = send_isr_change(&mut world, 1, one).unwrap();
    assert_eq!(altered.recovery_state, RecoveryState::Recovered);
    assert_matches_image(&altered, world.partition("t", 0));
    assert_eq!(altered.leader_epoch, before.leader_epoch);
}

#[test]
fn a_second_change_of_a_partition_in_one_request_is_rejected() {
    let mut world = four_broker_world();
    let first = isr_change(&world, &[1, 2]);
    let second = isr_change(&world, &[1, 3]);
    let altered = send_isr_changes(&mut world, 1, vec![first, second]);
    assert!(altered[0].is_ok());
    assert_eq!(altered[1], Err(AlterPartitionError::Duplicate));
    assert_eq!(world.partition("t", 0).isr, broker_ids(&[1, 2]));
}

/// This reassignment completes when the added replica joins the ISR, and its completion removes the
/// current leader.
#[test]
fn an_isr_change_that_completes_a_reassignment_can_replace_the_leader() {
    let mut world = four_broker_world().at_feature_level(Feature::Handovers.level() - 1);
    let partition = world.partition("t", 0);
    // Start a reassignment that replaces broker 1 with broker 4.
    let change = PartitionChange {
        topic: world.topic("t").id().to_bytes(),
        partition: 0,
        replicas: Some(vec![2, 3, 4, 1]),
        directories: None,
        isr: None,
        elr: None,
        last_known_elr: None,
        adding: Some(vec![4]),
        removing: Some(vec![1]),
        leader: None,
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.next().unwrap().get(),
        recovering: None,
    };
    world.apply(vec![Record::PartitionChange(change)]);
    let before = world.partition("t", 0).clone();
    let one = isr_change(&world, &[1, 2, 3, 4]);
    let altered = send_isr_change(&mut world, 1, one);
    assert_eq!(altered, Err(AlterPartitionError::NewLeaderElected));
    let after = world.partition("t", 0);
    assert_eq!(after.replicas, broker_ids(&[2, 3, 4]));
    assert_eq!(
        (after.leader, &after.isr),
        (Some(broker(2)), &broker_ids(&[2, 3, 4]))
    );
    assert!(after.leader_epoch > before.leader_epoch && !after.is_reassigning());
}

/// Restarts a broker with a new directory in place of its old one.
fn replace_disk(world: &mut TestCluster, id: u8) -> DirectoryId {
    let directory = DirectoryId::new(Uuid::from_bytes([0x40 | id; 16]));
    world.register_and_unfence(RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([0x40 | id; 16])),
        directories: vec![directory],
        ..registration(id)
    });
    directory
}

/// Regression: a node restarted with an empty disk and caught up, but the metadata still placed its
/// replica on the old disk. The replica appeared offline and could never lead, so the partition had
/// no leader once the other replicas failed.
#[test]
fn a_replica_on_a_new_disk_can_lead_once_it_is_reported_and_in_sync() {
    let mut world = four_broker_world();
    let directory = replace_disk(&mut world, 3);
    let others =
        |world: &TestCluster| [1, 2].map(|id| world.partition("t", 0).directory_of(broker(id)));
    let before = others(&world);
    assert_eq!(world.partition("t", 0).isr, broker_ids(&[1, 2]));
    // The replica cannot join the ISR until its broker has reported the new directory.
    let early = isr_change(&world, &[1, 2, 3]);
    let refused = AlterPartitionError::IneligibleReplica { broker: broker(3) };
    assert_eq!(send_isr_change(&mut world, 1, early), Err(refused));
    assert_eq!(world.report_directory(3, directory, "t"), Ok(()));
    let back = isr_change(&world, &[1, 2, 3]);
    send_isr_change(&mut world, 1, back).unwrap();
    let found = world.partition("t", 0).directory_of(broker(3));
    assert_eq!((found, others(&world)), (Some(directory), before));
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(2, BrokerState::Fenced);
    assert_eq!(world.partition("t", 0).leader, Some(broker(3)));
}

/// The partition's only replica has lost its disk, and with it all records. The partition stays
/// offline, because electing the empty replica would hide the loss.
#[test]
fn a_sole_replica_is_not_elected_after_its_disk_is_replaced() {
    let mut world = TestCluster::with_brokers(settings(), 2).with_topic_on_brokers(&[1]);
    let old = world.partition("t", 0).directory_of(broker(1));
    let directory = replace_disk(&mut world, 1);
    let partition = world.partition("t", 0);
    assert_ne!(old, Some(directory));
    assert_eq!(
        (partition.leader, partition.directory_of(broker(1))),
        (None, old)
    );
}

/// A leader retries after a timeout, and the original request may arrive after the retry. Each
/// change must be applied at most once.
#[test]
fn a_repeated_isr_change_is_applied_only_once() {
    let mut world = four_broker_world();
    let shrink = isr_change(&world, &[1, 2]);
    let altered = send_isr_change(&mut world, 1, shrink.clone()).unwrap();
    let expand = isr_change(&world, &[1, 2, 3]);
    assert_eq!(expand.partition_epoch, altered.partition_epoch.get());
    send_isr_change(&mut world, 1, expand).unwrap();
    let before = world.partition("t", 0).clone();
    let again = send_isr_change(&mut world, 1, shrink);
    assert_eq!(world.partition("t", 0), &before);
    let stale = AlterPartitionError::InvalidUpdateVersion {
        current: before.partition_epoch,
    };
    assert_eq!(again, Err(stale));
    // A request for the current ISR with the current epochs succeeds, and changes nothing.
    let one = isr_change(&world, &[1, 2, 3]);
    let altered = send_isr_change(&mut world, 1, one).unwrap();
    assert_matches_image(&altered, &before);
    assert_eq!(world.partition("t", 0), &before);
}
