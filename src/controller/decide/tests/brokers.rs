//! Tests the registration, fencing and unfencing of brokers, and the effects on their partitions.

use ottla_metadata::RecoveryState;

use super::*;

fn registration_after_restart(
    id: u8,
    incarnation: u8,
    previous_epoch: Option<BrokerEpoch>,
) -> RegisterBroker {
    let incarnation = Incarnation(Uuid::from_bytes([incarnation; 16]));
    RegisterBroker {
        incarnation,
        previous_epoch,
        ..registration(id)
    }
}

fn broker_epoch(world: &TestCluster, id: i32) -> BrokerEpoch {
    world.image.brokers().find(broker(id)).unwrap().epoch
}

#[test]
fn a_newly_registered_broker_starts_fenced() {
    let mut world = TestCluster::new(settings());
    let first = world.register(registration(1)).unwrap();
    let second = world.register(registration(2)).unwrap();
    assert!(second > first);
    let own = world.image.brokers().find(broker(2)).unwrap();
    assert!(own.is_fenced && !own.in_controlled_shutdown);
    // `registered_at` is the first image version that contains the registration.
    assert_eq!(own.registered_at, world.image.version());
    world.change_broker(1, BrokerState::Unfenced);
    assert!(world.image.brokers().is_active(broker(1)));
}

/// In KAFKA-18106 and KAFKA-18635, a broker that restarted within its session kept leading in the
/// same epoch, possibly with a shorter log. Registering a new process must therefore take the
/// broker out of its ISRs and end its leaderships, even after a clean shutdown.
#[test]
fn a_restarted_broker_loses_its_leaderships_and_isr_memberships() {
    for is_clean in [false, true] {
        let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2, 3]);
        let before = world.partition("t", 0).clone();
        assert_eq!((before.leader, before.isr.len()), (Some(broker(1)), 3));
        let proof = is_clean.then(|| broker_epoch(&world, 1));
        world
            .register(registration_after_restart(1, 9, proof))
            .unwrap();
        let after = world.partition("t", 0);
        assert_eq!(
            (after.leader, &after.isr),
            (Some(broker(2)), &broker_ids(&[2, 3]))
        );
        assert!(after.leader_epoch > before.leader_epoch);
    }
}

/// KAFKA-16952: a broker that registers again must not fence itself or lose its epoch.
#[test]
fn registering_the_same_process_again_keeps_its_epoch_and_state() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let before = broker_epoch(&world, 1);
    let again = RegisterBroker {
        rack: Some("r".to_owned()),
        ..registration(1)
    };
    assert_eq!(world.register(again), Ok(before));
    let own = world.image.brokers().find(broker(1)).unwrap();
    assert!(own.is_active());
    assert_eq!(own.rack.as_deref(), Some("r"));
}

#[test]
fn invalid_registrations_fail_with_specific_errors() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let directory = registration(1).directories[0];
    let reserved = DirectoryId::new(Uuid::from_u128(1));
    for directories in [vec![], vec![reserved], vec![directory, directory]] {
        let wrong = RegisterBroker {
            directories,
            ..registration(2)
        };
        assert_eq!(world.register(wrong), Err(RegisterError::Directories));
    }
    let owned = RegisterBroker {
        directories: vec![directory],
        ..registration(2)
    };
    let error = RegisterError::DirectoryOwned {
        owner: broker(1),
        directory,
    };
    assert_eq!(world.register(owned), Err(error));
    let feature = FeatureRange {
        min: FEATURE_MAX + 1,
        max: FEATURE_MAX + 2,
    };
    let newer = RegisterBroker {
        feature,
        ..registration(2)
    };
    assert_eq!(
        world.register(newer),
        Err(RegisterError::Feature {
            level: FEATURE_MAX,
            min: FEATURE_MAX + 1,
            max: FEATURE_MAX + 2
        })
    );
}

#[test]
fn a_broker_change_needs_the_current_epoch() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let current = broker_epoch(&world, 1);
    let given = current.next().unwrap();
    let change = |broker, epoch| {
        Command::ChangeBroker(ChangeBroker {
            broker,
            epoch,
            to: BrokerState::Fenced,
        })
    };
    let stale = ChangeBrokerError::StaleEpoch {
        broker: broker(1),
        current,
        given,
    };
    assert_eq!(
        world.run(change(broker(1), given)),
        Outcome::ChangeBroker(Err(stale))
    );
    let unknown = ChangeBrokerError::NotRegistered { broker: broker(2) };
    assert_eq!(
        world.run(change(broker(2), given)),
        Outcome::ChangeBroker(Err(unknown))
    );
    let ids = Command::AllocateProducerIds {
        broker: broker(1),
        epoch: given,
    };
    assert_eq!(
        world.run(ids),
        Outcome::AllocateProducerIds(Err(stale.into()))
    );
}

#[test]
fn producer_ids_are_never_given_twice() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    let mut next = 0;
    for id in [1, 2, 1] {
        let command = Command::AllocateProducerIds {
            broker: broker(id),
            epoch: broker_epoch(&world, id),
        };
        let Outcome::AllocateProducerIds(Ok(block)) = world.run(command) else {
            panic!()
        };
        assert_eq!((block.first, block.count), (next, 1_000));
        next += 1_000;
    }
    assert_eq!(world.image.next_producer_id(), next);
}

/// After a clean restart, a single node leads its partitions again without an unclean election.
#[test]
fn a_clean_restart_of_a_single_node_is_a_clean_election() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world.create_topic(new_topic("t")).unwrap();
    let before = world.partition("t", 0).clone();
    let proof = broker_epoch(&world, 1);
    world
        .register(registration_after_restart(1, 9, Some(proof)))
        .unwrap();
    let fenced = world.partition("t", 0).clone();
    assert_eq!((fenced.leader, fenced.isr.len()), (None, 0));
    assert_eq!(fenced.elr, broker_ids(&[1]));
    world.change_broker(1, BrokerState::Unfenced);
    let after = world.partition("t", 0);
    assert_eq!(
        (after.leader, &after.isr),
        (Some(broker(1)), &broker_ids(&[1]))
    );
    assert!(after.elr.is_empty());
    assert_eq!(after.recovery_state, RecoveryState::Recovered);
    // KAFKA-18106: a restarted leader needs a new leader epoch, because its log may be shorter than
    // before the restart.
    assert!(after.leader_epoch > before.leader_epoch);
}

/// After an unclean restart, a single node leads again, but its partitions are marked as
/// recovering. The node registers with the broker epoch of an older clean shutdown, which does not
/// prove that its most recent shutdown was clean.
#[test]
fn an_unclean_restart_of_a_single_node_is_an_unclean_election() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let earlier = broker_epoch(&world, 1);
    world
        .register(registration_after_restart(1, 8, Some(earlier)))
        .unwrap();
    world.change_broker(1, BrokerState::Unfenced);
    world.create_topic(new_topic("t")).unwrap();
    world
        .register(registration_after_restart(1, 9, Some(earlier)))
        .unwrap();
    let fenced = world.partition("t", 0);
    assert!(fenced.isr.is_empty() && fenced.elr.is_empty());
    assert_eq!(fenced.last_known_elr, broker_ids(&[1]));
    world.change_broker(1, BrokerState::Unfenced);
    let after = world.partition("t", 0);
    assert_eq!(after.leader, Some(broker(1)));
    assert_eq!(after.recovery_state, RecoveryState::Recovering);
    assert!(after.last_known_elr.is_empty());
}

#[test]
fn fencing_moves_leaderships_and_fills_the_elr_below_min_isr() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    let assignments = vec![Assignment {
        partition: 0,
        brokers: vec![1, 2, 3],
    }];
    world
        .create_topic(NewTopic {
            assignments,
            ..new_topic("t")
        })
        .unwrap();
    world.change_broker(1, BrokerState::Fenced);
    let one_gone = world.partition("t", 0).clone();
    assert_eq!(
        (one_gone.leader, &one_gone.isr),
        (Some(broker(2)), &broker_ids(&[2, 3]))
    );
    // The ISR still has its minimum of two members, so the ELR stays empty.
    assert!(one_gone.elr.is_empty());
    assert_eq!(one_gone.leader_epoch.get(), 1);
    world.change_broker(3, BrokerState::Fenced);
    let two_gone = world.partition("t", 0).clone();
    assert_eq!(
        (&two_gone.isr, &two_gone.elr),
        (&broker_ids(&[2]), &broker_ids(&[3]))
    );
    // KAFKA-15021: removing a follower from the ISR does not raise the leader epoch.
    assert_eq!(two_gone.leader_epoch.get(), 1);
    world.change_broker(2, BrokerState::Fenced);
    let all_gone = world.partition("t", 0).clone();
    assert_eq!(all_gone.leader, None);
    assert_eq!(all_gone.elr, broker_ids(&[3, 2]));
    assert_eq!(all_gone.last_known_elr, broker_ids(&[2]));
    // Broker 1 cannot lead, because brokers 2 and 3 may have committed records without it. Broker 3
    // can lead, because it is in the ELR.
    world.change_broker(1, BrokerState::Unfenced);
    assert_eq!(world.partition("t", 0).leader, None);
    world.change_broker(3, BrokerState::Unfenced);
    let back = world.partition("t", 0).clone();
    assert_eq!(
        (back.leader, &back.isr, &back.elr),
        (Some(broker(3)), &broker_ids(&[3]), &broker_ids(&[2]))
    );
    assert_eq!(back.recovery_state, RecoveryState::Recovered);
    // An unclean restart removes broker 2 from the ELR, because it may have lost unflushed records.
    world
        .register(registration_after_restart(2, 9, None))
        .unwrap();
    assert!(world.partition("t", 0).elr.is_empty());
}

#[test]
fn a_controlled_shutdown_moves_leaderships_without_fencing_the_broker() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    let assignments = vec![Assignment {
        partition: 0,
        brokers: vec![1, 2],
    }];
    world
        .create_topic(NewTopic {
            assignments,
            ..new_topic("t")
        })
        .unwrap();
    world.change_broker(1, BrokerState::ShuttingDown);
    let partition = world.partition("t", 0);
    assert_eq!(
        (partition.leader, &partition.isr),
        (Some(broker(2)), &broker_ids(&[2]))
    );
    let own = world.image.brokers().find(broker(1)).unwrap();
    assert!(!own.is_fenced && own.in_controlled_shutdown);
    // The new replica goes to broker 2, because broker 1 is shutting down.
    world
        .create_topic(new_topic_with_counts("u", 1, 1))
        .unwrap();
    assert_eq!(world.partition("u", 0).replicas, broker_ids(&[2]));
    world.change_broker(1, BrokerState::Unregistered);
    assert!(world.image.brokers().find(broker(1)).is_none());
    assert_eq!(world.partition("t", 0).replicas, broker_ids(&[1, 2]));
}

#[test]
fn fencing_changes_partitions_in_batches_before_it_changes_the_broker() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world
        .create_topic(new_topic_with_counts("t", 10_000, 1))
        .unwrap();
    let command = Command::ChangeBroker(ChangeBroker {
        broker: broker(1),
        epoch: broker_epoch(&world, 1),
        to: BrokerState::Fenced,
    });
    let mut steps = 0;
    loop {
        let decision = world.decide(&command);
        steps += 1;
        assert!(decision.records.len() <= RECORDS_PER_STEP_MAX + 1);
        let has_fence = decision
            .records
            .iter()
            .any(|r| matches!(r, Record::BrokerChange(_)));
        assert_eq!(has_fence, decision.is_last);
        world.apply(decision.records);
        if decision.is_last {
            break;
        }
    }
    assert_eq!(steps, 3);
    assert!(
        world
            .topic("t")
            .partitions()
            .all(|(_, partition)| partition.leader.is_none())
    );
}
