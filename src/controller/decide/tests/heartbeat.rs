//! Tests how heartbeats change a broker's state.

use ottla_metadata::ImageVersion;
use ottla_storage::time::MonoMillis;

use super::*;

fn heartbeat(world: &TestCluster, id: i32) -> Heartbeat {
    Heartbeat {
        broker: broker(id),
        epoch: world.broker_epoch(id),
        applied: world.image.version(),
        wants_fence: false,
        wants_shut_down: false,
        offline_directories: vec![],
    }
}

fn shutdown_heartbeat(world: &TestCluster, id: i32) -> Heartbeat {
    Heartbeat {
        wants_shut_down: true,
        ..heartbeat(world, id)
    }
}

/// Processes a heartbeat as the driver does: renews the session, decides the command, and updates
/// the sessions from the new image.
fn process_heartbeat(world: &mut TestCluster, heartbeat: Heartbeat) -> HeartbeatAnswer {
    let now = MonoMillis::ZERO;
    world.sessions.observe(now, &world.image);
    world.sessions.touch(now, &heartbeat);
    let outcome = world.run(Command::Heartbeat(heartbeat));
    world.sessions.observe(now, &world.image);
    match outcome {
        Outcome::Heartbeat(Ok(answer)) => answer,
        other => panic!("{other:?}"),
    }
}

const fn caught_up_answer(is_fenced: bool, should_shut_down: bool) -> HeartbeatAnswer {
    HeartbeatAnswer {
        is_caught_up: true,
        is_fenced,
        should_shut_down,
    }
}

fn is_fenced(world: &TestCluster, id: i32) -> bool {
    world.image.brokers().find(broker(id)).unwrap().is_fenced
}

#[test]
fn a_heartbeat_with_a_wrong_broker_epoch_or_id_is_rejected() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let current = world.broker_epoch(1);
    let given = current.next().unwrap();
    let stale = Heartbeat {
        epoch: given,
        wants_fence: true,
        ..heartbeat(&world, 1)
    };
    let command = Command::Heartbeat(stale.clone());
    let decision = world.decide(&command);
    assert!(decision.records.is_empty());
    let error = ChangeBrokerError::StaleEpoch {
        broker: broker(1),
        current,
        given,
    };
    assert_eq!(decision.outcome, Outcome::Heartbeat(Err(error)));
    let unknown = Heartbeat {
        broker: broker(7),
        ..stale
    };
    let error = ChangeBrokerError::NotRegistered { broker: broker(7) };
    let outcome = world.run(Command::Heartbeat(unknown));
    assert_eq!(outcome, Outcome::Heartbeat(Err(error)));
}

#[test]
fn a_broker_is_unfenced_once_it_is_caught_up_and_ready() {
    let mut world = TestCluster::new(settings());
    world.register(registration(1)).unwrap();
    let registered_at = world.image.version();
    let early = Heartbeat {
        applied: ImageVersion(registered_at.0 - 1),
        ..heartbeat(&world, 1)
    };
    let behind = HeartbeatAnswer {
        is_caught_up: false,
        is_fenced: true,
        should_shut_down: false,
    };
    assert_eq!(process_heartbeat(&mut world, early), behind);
    let unready = Heartbeat {
        wants_fence: true,
        ..heartbeat(&world, 1)
    };
    assert_eq!(
        process_heartbeat(&mut world, unready),
        caught_up_answer(true, false)
    );
    assert!(is_fenced(&world, 1));
    let ready = heartbeat(&world, 1);
    assert_eq!(
        process_heartbeat(&mut world, ready),
        caught_up_answer(false, false)
    );
    assert!(!is_fenced(&world, 1));
}

#[test]
fn a_routine_heartbeat_produces_no_record() {
    let mut world = TestCluster::with_brokers(settings(), 2).with_topic_on_brokers(&[1, 2]);
    let command = Command::Heartbeat(heartbeat(&world, 1));
    let decision = world.decide(&command);
    assert!(decision.records.is_empty() && decision.is_last);
    let outcome = Outcome::Heartbeat(Ok(caught_up_answer(false, false)));
    assert_eq!(decision.outcome, outcome);
}

#[test]
fn a_broker_is_fenced_on_request() {
    let mut world = TestCluster::with_brokers(settings(), 2).with_topic_on_brokers(&[1, 2]);
    let sick = Heartbeat {
        wants_fence: true,
        ..heartbeat(&world, 1)
    };
    assert_eq!(
        process_heartbeat(&mut world, sick),
        caught_up_answer(true, false)
    );
    assert!(is_fenced(&world, 1));
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
}

#[test]
fn a_broker_that_is_fenced_or_leads_nothing_may_shut_down_at_once() {
    let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2, 3]);
    let follower = shutdown_heartbeat(&world, 3);
    assert_eq!(
        process_heartbeat(&mut world, follower),
        caught_up_answer(true, true)
    );
    assert!(is_fenced(&world, 3));
    assert_eq!(world.partition("t", 0).isr, broker_ids(&[1, 2]));
    let again = shutdown_heartbeat(&world, 3);
    assert_eq!(
        process_heartbeat(&mut world, again),
        caught_up_answer(true, true)
    );
    // Broker 1 is a leader, but asks to be fenced as well as shut down. That means it can no longer
    // serve requests, so it need not wait for a leadership handover.
    let sick = Heartbeat {
        wants_fence: true,
        ..shutdown_heartbeat(&world, 1)
    };
    assert_eq!(
        process_heartbeat(&mut world, sick),
        caught_up_answer(true, true)
    );
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
}

#[test]
fn a_leader_may_shut_down_once_all_active_brokers_know_the_new_leader() {
    let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2, 3]);
    let before = world.image.version();
    let first = shutdown_heartbeat(&world, 1);
    assert_eq!(
        process_heartbeat(&mut world, first),
        caught_up_answer(false, false)
    );
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
    let own = world.image.brokers().find(broker(1)).unwrap();
    assert!(!own.is_fenced && own.in_controlled_shutdown);
    // Repeating the heartbeat produces no further records.
    let again = Command::Heartbeat(shutdown_heartbeat(&world, 1));
    assert!(world.decide(&again).records.is_empty());
    let know = heartbeat(&world, 2);
    process_heartbeat(&mut world, know);
    for applied in [before, world.image.version()] {
        let third = Heartbeat {
            applied,
            ..heartbeat(&world, 3)
        };
        process_heartbeat(&mut world, third);
        let again = shutdown_heartbeat(&world, 1);
        let may_go = applied > before;
        assert_eq!(
            process_heartbeat(&mut world, again),
            caught_up_answer(may_go, may_go)
        );
    }
    let own = world.image.brokers().find(broker(1)).unwrap();
    assert!(own.is_fenced && !own.in_controlled_shutdown);
}

#[test]
fn the_last_broker_shuts_down_without_a_successor() {
    let mut world = TestCluster::with_brokers(settings(), 1).with_topic_on_brokers(&[1]);
    let first = shutdown_heartbeat(&world, 1);
    assert_eq!(
        process_heartbeat(&mut world, first),
        caught_up_answer(false, false)
    );
    assert_eq!(world.partition("t", 0).leader, None);
    assert_eq!(world.partition("t", 0).elr, broker_ids(&[1]));
    let second = shutdown_heartbeat(&world, 1);
    assert_eq!(
        process_heartbeat(&mut world, second),
        caught_up_answer(true, true)
    );
}

#[test]
fn replicas_in_a_failed_directory_leave_the_isr() {
    let directories = [1, 2].map(|id| DirectoryId::new(Uuid::from_bytes([0x90 | id; 16])));
    let mut world = TestCluster::with_brokers(settings(), 2);
    world.register_and_unfence(RegisterBroker {
        directories: directories.to_vec(),
        ..registration(3)
    });
    let mut world = world.with_topic_on_brokers(&[3, 1, 2]);
    let partition = world.partition("t", 0);
    let placed = ottla_metadata::record::PartitionChange {
        topic: world.topic("t").id().to_bytes(),
        partition: 0,
        replicas: None,
        directories: Some(vec![
            directories[0].uuid().into_bytes(),
            registration(1).directories[0].uuid().into_bytes(),
            registration(2).directories[0].uuid().into_bytes(),
        ]),
        isr: None,
        elr: None,
        last_known_elr: None,
        adding: None,
        removing: None,
        leader: None,
        leader_epoch: partition.leader_epoch.get(),
        partition_epoch: partition.partition_epoch.next().unwrap().get(),
        recovering: None,
    };
    world.apply(vec![Record::PartitionChange(placed)]);
    let other = Heartbeat {
        offline_directories: vec![directories[1]],
        ..heartbeat(&world, 3)
    };
    assert_eq!(
        process_heartbeat(&mut world, other),
        caught_up_answer(false, false)
    );
    assert_eq!(world.partition("t", 0).leader, Some(broker(3)));
    let own = world.image.brokers().find(broker(3)).unwrap();
    assert_eq!(own.directories, [directories[0]]);
    let holding = Heartbeat {
        offline_directories: directories.to_vec(),
        ..heartbeat(&world, 3)
    };
    assert_eq!(
        process_heartbeat(&mut world, holding),
        caught_up_answer(false, false)
    );
    let partition = world.partition("t", 0);
    assert_eq!(
        (partition.leader, &partition.isr),
        (Some(broker(1)), &broker_ids(&[1, 2]))
    );
    let own = world.image.brokers().find(broker(3)).unwrap();
    assert!(own.directories.is_empty());
}

/// A controller can fail after it has unfenced a broker, but before it has elected the broker. The
/// next heartbeat must hold the elections.
#[test]
fn a_heartbeat_elects_an_unfenced_broker_for_leaderless_partitions() {
    let mut world = TestCluster::with_brokers(settings(), 1).with_topic_on_brokers(&[1]);
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(world.partition("t", 0).leader, None);
    let unfenced = ottla_metadata::record::BrokerChange {
        broker: 1,
        epoch: world.broker_epoch(1).get(),
        fenced: Some(false),
        in_controlled_shutdown: None,
        directories: None,
    };
    world.apply(vec![Record::BrokerChange(unfenced)]);
    let next = heartbeat(&world, 1);
    process_heartbeat(&mut world, next);
    assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
}
