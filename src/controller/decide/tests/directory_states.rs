//! Tests how full and cordoned data directories affect leaders, ISRs and the placement of replicas.

use ottla_metadata::TRANSACTION_TOPIC;
use ottla_metadata::image::{DirectoryStates, Vacancy};

use super::*;

fn three_broker_world(replicas: &[i32]) -> TestCluster {
    TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(replicas)
}

fn directory_report(world: &TestCluster, id: u8, vacancy: Vacancy) -> Command {
    let mut states = DirectoryStates::default();
    match vacancy {
        Vacancy::Open => {}
        Vacancy::Full => states.full = registration(id).directories,
        Vacancy::Cordoned => states.cordoned = registration(id).directories,
    }
    Command::ReportDirectories(ReportDirectories {
        broker: broker(id.into()),
        epoch: world.broker_epoch(id.into()),
        states,
    })
}

pub(super) fn report_disk_state(world: &mut TestCluster, id: u8, vacancy: Vacancy) {
    let outcome = world.run(directory_report(world, id, vacancy));
    assert_eq!(outcome, Outcome::ReportDirectories(Ok(())));
}

fn set_broker_config(
    world: &mut TestCluster,
    name: &str,
    key: &str,
    value: &str,
) -> Result<(), AlterConfigsError> {
    let resources = vec![AlterResource {
        resource: NamedResource::Broker(name.to_owned()),
        change: ConfigChange::Replace(vec![(key.to_owned(), Some(value.to_owned()))]),
    }];
    match world.run(Command::AlterConfigs(AlterConfigs {
        resources,
        validate_only: false,
    })) {
        Outcome::AlterConfigs(mut results) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_leader_with_a_full_disk_leaves_the_isr_until_it_has_space() {
    let mut world = three_broker_world(&[1, 2, 3]);
    report_disk_state(&mut world, 1, Vacancy::Full);
    assert_eq!(world.leader_isr_elr(), (2, vec![2, 3], vec![]));
    let refusal = AlterPartitionError::IneligibleReplica { broker: broker(1) };
    assert_eq!(world.propose_isr(&[1, 2, 3]), Err(refusal));
    report_disk_state(&mut world, 1, Vacancy::Open);
    world.propose_isr(&[1, 2, 3]).unwrap();
    world.balance();
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2, 3], vec![]));
}

#[test]
fn a_leader_with_a_full_disk_stays_until_a_replica_with_free_space_is_in_sync() {
    let mut world = three_broker_world(&[1, 2]);
    report_disk_state(&mut world, 2, Vacancy::Full);
    report_disk_state(&mut world, 1, Vacancy::Full);
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![]));
    report_disk_state(&mut world, 2, Vacancy::Open);
    world.propose_isr(&[1, 2]).unwrap();
    assert_eq!(world.leader_isr_elr(), (2, vec![2], vec![]));
}

#[test]
fn full_disks_never_take_the_isr_below_its_minimum() {
    let mut world = three_broker_world(&[1, 2, 3]);
    report_disk_state(&mut world, 2, Vacancy::Full);
    report_disk_state(&mut world, 1, Vacancy::Full);
    world.balance();
    assert_eq!(world.leader_isr_elr(), (3, vec![1, 3], vec![]));
    // Only brokers with full disks remain. Broker 1 leads anyway, and broker 2 may join the ISR so
    // that the high watermark can advance.
    world.change_broker(3, BrokerState::Fenced);
    assert_eq!(world.leader_isr_elr(), (1, vec![1], vec![3]));
    world.propose_isr(&[1, 2]).unwrap();
    report_disk_state(&mut world, 2, Vacancy::Open);
    assert_eq!(world.leader_isr_elr(), (2, vec![1, 2], vec![]));
}

#[test]
fn a_coordinator_with_a_full_disk_is_replaced_only_if_its_successor_can_commit() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world
        .create_topic(new_topic_with_counts(TRANSACTION_TOPIC, 1, 3))
        .unwrap();
    let leader = |world: &TestCluster| {
        u8::try_from(world.partition(TRANSACTION_TOPIC, 0).leader.unwrap().get()).unwrap()
    };
    for moves in [true, false] {
        let before = leader(&world);
        report_disk_state(&mut world, before, Vacancy::Full);
        assert_eq!(leader(&world) != before, moves);
    }
}

#[test]
fn a_full_directory_does_not_affect_replicas_in_another_directory() {
    let full = registration(3).directories[0];
    let other = registration(9).directories[0];
    let mut world = TestCluster::with_brokers(settings(), 2);
    world.register_and_unfence(RegisterBroker {
        directories: vec![full, other],
        ..registration(3)
    });
    let mut world = world.with_topic_on_brokers(&[3, 1, 2]);
    report_disk_state(&mut world, 3, Vacancy::Full);
    world.report_directory(3, other, "t").unwrap();
    assert_eq!(world.leader_isr_elr(), (3, vec![3, 1, 2], vec![]));
    world.report_directory(3, full, "t").unwrap();
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2], vec![]));
}

#[test]
fn a_full_disk_blocks_a_reassignment_only_if_the_isr_would_shrink() {
    let mut world = TestCluster::with_brokers(settings(), 4).with_topic_on_brokers(&[1, 2, 3]);
    report_disk_state(&mut world, 2, Vacancy::Full);
    world.reassign(Some(&[1, 2, 4])).unwrap();
    world.propose_isr(&[1, 3, 4]).unwrap();
    assert_eq!(world.partition("t", 0).replicas, broker_ids(&[1, 2, 4]));
    world.reassign(Some(&[1, 2])).unwrap();
    assert!(world.partition("t", 0).is_reassigning());
}

#[test]
fn a_full_disk_is_recorded_only_after_all_its_partitions_are_updated() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    let count = i32::try_from(RECORDS_PER_STEP_MAX).unwrap() + 1;
    world
        .create_topic(new_topic_with_counts("t", count, 3))
        .unwrap();
    let first = world.decide(&directory_report(&world, 1, Vacancy::Full));
    world.apply(first.records);
    assert_eq!(world.image.vacancy(broker(1)), Vacancy::Open);
    report_disk_state(&mut world, 1, Vacancy::Full);
    assert_eq!(world.image.topics().load(broker(1)).in_sync, 0);
}

#[test]
fn a_full_broker_gets_new_replicas_only_as_a_last_resort() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    report_disk_state(&mut world, 1, Vacancy::Full);
    world
        .create_topic(new_topic_with_counts("two", 6, 2))
        .unwrap();
    world
        .create_topic(new_topic_with_counts("three", 5, -1))
        .unwrap();
    let load = world.image.topics().load(broker(1));
    assert_eq!((load.replicas, load.in_sync), (5, 0));
    report_disk_state(&mut world, 2, Vacancy::Full);
    report_disk_state(&mut world, 3, Vacancy::Full);
    world
        .create_topic(new_topic_with_counts("t", 1, 3))
        .unwrap();
    assert_eq!(world.partition("t", 0).isr.len(), 3);
}

#[test]
fn new_partitions_span_all_racks_even_if_a_rack_has_only_full_disks() {
    let mut world = TestCluster::new(settings());
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "c")] {
        world.register_and_unfence(RegisterBroker {
            rack: Some(rack.to_owned()),
            ..registration(id)
        });
    }
    report_disk_state(&mut world, 4, Vacancy::Full);
    world
        .create_topic(new_topic_with_counts("t", 6, 3))
        .unwrap();
    let load = world.image.topics().load(broker(4));
    assert_eq!((load.replicas, load.led), (6, 0));
}

#[test]
fn a_cordoned_broker_keeps_its_replicas_and_gets_no_more() {
    let mut world = three_broker_world(&[1, 2]);
    report_disk_state(&mut world, 1, Vacancy::Cordoned);
    report_disk_state(&mut world, 3, Vacancy::Cordoned);
    world.restart(3, true);
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2], vec![]));
    let refusal = PlacementError::Cordoned {
        wanted: 3,
        cordoned: 2,
    };
    assert_eq!(world.create_topic(new_topic("u")), Err(refusal.into()));
    let refusal = AssignmentError::Cordoned { broker: 3 };
    assert_eq!(world.reassign(Some(&[1, 3])), Err(refusal.into()));
    world.reassign(Some(&[2, 1])).unwrap();
}

#[test]
fn balancing_moves_no_replicas_to_full_or_cordoned_brokers() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world
        .create_topic(new_topic_with_counts("t", 4, 1))
        .unwrap();
    world.register_and_unfence(registration(2));
    set_broker_config(&mut world, "", "balance.enable", "true").unwrap();
    for vacancy in [Vacancy::Full, Vacancy::Cordoned, Vacancy::Open] {
        report_disk_state(&mut world, 2, vacancy);
        world.run(world.moves_by_sizes(LogSizes::default()));
        assert_eq!(
            world.image.has_any_replica(broker(2)),
            vacancy == Vacancy::Open
        );
    }
}

#[test]
fn directory_states_survive_a_snapshot_and_need_their_feature_level() {
    let mut world = three_broker_world(&[1, 2]);
    report_disk_state(&mut world, 2, Vacancy::Cordoned);
    report_disk_state(&mut world, 3, Vacancy::Full);
    let mut copy = MetadataImage::default();
    copy.apply_records(&world.image.to_records()).unwrap();
    assert_eq!(copy.vacancy(broker(3)), Vacancy::Full);

    let lower = Command::UpdateFeatures(UpdateFeatures {
        updates: vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level: (Feature::DirectoryStates.level() - 1).try_into().unwrap(),
            change: FeatureChange::SafeDowngrade,
        }],
        validate_only: false,
    });
    assert!(matches!(
        world.run(lower.clone()),
        Outcome::UpdateFeatures(Err(_))
    ));
    report_disk_state(&mut world, 2, Vacancy::Open);
    set_broker_config(&mut world, "2", "cordoned.log.dirs", "*").unwrap();
    assert!(matches!(
        world.run(lower.clone()),
        Outcome::UpdateFeatures(Err(_))
    ));
    set_broker_config(&mut world, "2", "cordoned.log.dirs", "").unwrap();
    assert_eq!(world.run(lower), Outcome::UpdateFeatures(Ok(())));
    assert_eq!(world.image.vacancy(broker(3)), Vacancy::Open);
    report_disk_state(&mut world, 1, Vacancy::Full);
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2], vec![]));
    let refused = set_broker_config(&mut world, "1", "cordoned.log.dirs", "*");
    assert!(matches!(refused, Err(AlterConfigsError::Level { .. })));
}
