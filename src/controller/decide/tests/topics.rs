//! Tests the creation and deletion of topics, replica placement, and adding partitions.

use std::collections::BTreeSet;

use ottla_storage::time::WallMillis;
use proptest::prelude::*;

use super::*;

fn topic_with_assignments(name: &str, assignments: &[(i32, &[i32])]) -> NewTopic {
    let assignments = assignments.iter().map(|(partition, brokers)| Assignment {
        partition: *partition,
        brokers: brokers.to_vec(),
    });
    NewTopic {
        assignments: assignments.collect(),
        ..new_topic(name)
    }
}

fn topic_with_configs(name: &str, configs: &[(&str, Option<&str>)]) -> NewTopic {
    let configs = configs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned)));
    NewTopic {
        configs: configs.collect(),
        ..new_topic(name)
    }
}

#[test]
fn a_new_partition_is_led_by_its_first_active_replica() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world.change_broker(1, BrokerState::Fenced);
    let created = world
        .create_topic(topic_with_assignments(
            "t",
            &[(0, &[1, 2, 3]), (1, &[3, 1, 2])],
        ))
        .unwrap();
    assert_eq!((created.partitions, created.replication_factor), (2, 3));
    let first = world.partition("t", 0);
    assert_eq!(first.replicas, broker_ids(&[1, 2, 3]));
    assert_eq!(
        (first.leader, &first.isr),
        (Some(broker(2)), &broker_ids(&[2, 3]))
    );
    assert_eq!(
        (first.leader_epoch.get(), first.partition_epoch.get()),
        (0, 0)
    );
    assert_eq!(world.partition("t", 1).leader, Some(broker(3)));
    // Each broker has only one directory, so the controller need not wait for the broker to report
    // where it has put the replica.
    assert_eq!(first.directories[0], registration(1).directories[0]);
}

#[test]
fn topic_defaults_depend_on_the_settings_and_the_broker_count() {
    for (brokers, expected) in [(1, 1), (2, 2), (3, 3), (5, 3)] {
        let mut world = TestCluster::with_brokers(settings(), brokers);
        let created = world.create_topic(new_topic("t")).unwrap();
        assert_eq!(
            (created.partitions, created.replication_factor),
            (1, expected)
        );
    }
    let given = Settings {
        partitions_default: 4,
        replication_factor_default: Some(2),
        ..settings()
    };
    let created = TestCluster::with_brokers(given, 3)
        .create_topic(new_topic("t"))
        .unwrap();
    assert_eq!((created.partitions, created.replication_factor), (4, 2));
}

/// The default replication factor depends on the number of the cluster's initial nodes, even if
/// some have not registered yet. Otherwise the first node to start would create single-replica
/// topics.
#[test]
fn the_default_replication_factor_counts_all_initial_nodes() {
    let three = || Settings {
        founder_count: 3,
        ..settings()
    };
    let one_replica = NewTopic {
        replication_factor: 1,
        ..new_topic("one")
    };
    for registered in [1, 2] {
        let mut world = TestCluster::with_brokers(three(), registered);
        assert_eq!(
            world.create_topic(new_topic("t")),
            Err(PlacementError::TooFewBrokers {
                wanted: 3,
                registered: usize::from(registered),
            }
            .into())
        );
        world.create_topic(one_replica.clone()).unwrap();
    }
    let mut world = TestCluster::with_brokers(three(), 3);
    let created = world.create_topic(new_topic("t")).unwrap();
    assert_eq!(created.replication_factor, 3);
}

#[test]
fn invalid_new_topics_fail_with_specific_errors() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    world.create_topic(new_topic("a.b")).unwrap();
    let long = "x".repeat(250);
    let table: Vec<(NewTopic, CreateTopicError)> = vec![
        (new_topic("__cluster_metadata"), CreateTopicError::Reserved),
        (new_topic(""), CreateTopicError::Name(NameError::Empty)),
        (new_topic("."), CreateTopicError::Name(NameError::Dots)),
        (new_topic(".."), CreateTopicError::Name(NameError::Dots)),
        (
            new_topic(&long),
            CreateTopicError::Name(NameError::Length { name: long.clone() }),
        ),
        (
            new_topic("a b"),
            CreateTopicError::Name(NameError::Characters {
                name: "a b".to_owned(),
            }),
        ),
        (
            new_topic("a.b"),
            CreateTopicError::Exists {
                name: "a.b".to_owned(),
            },
        ),
        (
            new_topic("a_b"),
            CreateTopicError::Collision {
                name: "a_b".to_owned(),
                existing: "a.b".to_owned(),
            },
        ),
        (
            topic_with_configs("t", &[("retention.ms", None), ("k", None)]),
            CreateTopicError::NullConfig {
                keys: vec!["retention.ms".to_owned(), "k".to_owned()],
            },
        ),
        (
            new_topic_with_counts("t", 0, 1),
            CreateTopicError::Partitions,
        ),
        (
            new_topic_with_counts("t", -2, 1),
            CreateTopicError::Partitions,
        ),
        (
            new_topic_with_counts("t", 1, 0),
            PlacementError::NotPositive.into(),
        ),
        (
            new_topic_with_counts("t", 1, -2),
            PlacementError::NotPositive.into(),
        ),
        (
            new_topic_with_counts("t", 1, 3),
            PlacementError::TooFewBrokers {
                wanted: 3,
                registered: 2,
            }
            .into(),
        ),
        (
            new_topic_with_counts("t", 1 << 17, 1),
            OperationTooLarge {
                max: OPERATION_RECORDS_MAX,
            }
            .into(),
        ),
        (
            new_topic_with_counts("t", i32::MAX, 1),
            OperationTooLarge {
                max: OPERATION_RECORDS_MAX,
            }
            .into(),
        ),
        (
            NewTopic {
                partitions: 1,
                ..topic_with_assignments("t", &[(0, &[1])])
            },
            CreateTopicError::NumberWithAssignment {
                what: "numPartitions",
            },
        ),
        (
            NewTopic {
                replication_factor: 1,
                ..topic_with_assignments("t", &[(0, &[1])])
            },
            CreateTopicError::NumberWithAssignment {
                what: "replication factor",
            },
        ),
        (
            topic_with_assignments("t", &[(0, &[1]), (0, &[2])]),
            AssignmentError::DuplicatePartition { partition: 0 }.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[1]), (2, &[2])]),
            AssignmentError::Gap.into(),
        ),
        (
            topic_with_assignments("t", &[(1, &[1])]),
            AssignmentError::Gap.into(),
        ),
        (
            topic_with_assignments("t", &[(-1, &[1])]),
            AssignmentError::Gap.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[])]),
            AssignmentError::Empty.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[1, 2, 1])]),
            AssignmentError::DuplicateBroker { broker: 1 }.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[9])]),
            AssignmentError::UnknownBroker { broker: 9 }.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[-1])]),
            AssignmentError::UnknownBroker { broker: -1 }.into(),
        ),
        (
            topic_with_assignments("t", &[(0, &[1, 2]), (1, &[1])]),
            AssignmentError::ReplicationFactor {
                found: 1,
                expected: 2,
            }
            .into(),
        ),
    ];
    let before = world.image.digest();
    for (wrong, error) in table {
        let command = CreateTopics {
            topics: vec![wrong.clone()],
            validate_only: false,
        };
        let decision =
            crate::decide::topics::create(&world.settings, &world.image, &command, &mut world.draw);
        assert_eq!(decision.outcome, vec![Err(error)], "{wrong:?}");
        assert!(decision.records.is_empty());
    }
    assert_eq!(world.image.digest(), before);
    let config = world.create_topic(topic_with_configs("t", &[("segment.bytes", Some("1"))]));
    assert!(matches!(config, Err(CreateTopicError::Config(_))));
}

#[test]
fn creating_a_topic_fails_if_no_broker_is_active() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world.change_broker(1, BrokerState::Fenced);
    assert_eq!(
        world.create_topic(new_topic("t")),
        Err(PlacementError::NobodyActive.into())
    );
    let manual = world.create_topic(topic_with_assignments("t", &[(0, &[1])]));
    assert_eq!(
        manual,
        Err(AssignmentError::NobodyActive { partition: 0 }.into())
    );
    let none = TestCluster::new(settings()).create_topic(new_topic("t"));
    assert_eq!(none, Err(PlacementError::NobodyActive.into()));
}

#[test]
fn colliding_or_duplicate_names_in_one_request_are_rejected() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let outcome = world.create_topics(vec![
        new_topic("a.b"),
        new_topic("a_b"),
        new_topic("c"),
        new_topic("d"),
        new_topic("d"),
    ]);
    assert!(outcome[0].is_ok());
    assert!(matches!(
        outcome[1],
        Err(CreateTopicError::Collision { .. })
    ));
    assert!(outcome[2].is_ok());
    assert_eq!(outcome[3], Err(CreateTopicError::Duplicate));
    assert_eq!(outcome[4], Err(CreateTopicError::Duplicate));
    assert_eq!(world.image.topics().count(), 2);
}

#[test]
fn a_request_that_needs_too_many_records_creates_no_topic() {
    let small = Settings {
        operation_records_max: 10,
        ..settings()
    };
    let mut world = TestCluster::with_brokers(small, 1);
    let outcome = world.create_topics(vec![
        new_topic_with_counts("a", 4, 1),
        new_topic_with_counts("b", 4, 1),
    ]);
    assert!(outcome.iter().all(Result::is_ok));
    let error = OperationTooLarge { max: 10 };
    assert_eq!(
        world.create_topic(new_topic_with_counts("d", 10, 1)),
        Err(error.into())
    );
    let outcome = world.create_topics(vec![
        new_topic_with_counts("e", 6, 1),
        new_topic_with_counts("f", 6, 1),
    ]);
    assert!(outcome.iter().all(|result| *result == Err(error.into())));
    assert!(world.image.topics().by_name("e").is_none());
    let manual = topic_with_assignments("h", &[(0, &[1]), (1, &[1])]);
    let outcome = world.create_topics(vec![new_topic_with_counts("g", 8, 1), manual]);
    assert_eq!(outcome[1], Err(error.into()));
}

#[test]
fn a_validate_only_request_gets_the_normal_response_but_writes_no_records() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    let before = world.image.clone();
    let topics = vec![
        topic_with_configs("t", &[("retention.ms", Some("7d"))]),
        new_topic("."),
    ];
    let command = Command::CreateTopics(CreateTopics {
        topics,
        validate_only: true,
    });
    let Outcome::CreateTopics(outcome) = world.run(command) else {
        panic!()
    };
    assert_eq!(
        outcome[0].as_ref().unwrap().overrides["retention.ms"],
        "604800000"
    );
    assert!(outcome[1].is_err());
    assert_eq!(world.image.topics(), before.topics());
}

#[test]
fn a_topic_is_deleted_by_name_or_id_and_its_purge_removes_its_configs() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world
        .create_topic(topic_with_configs("a", &[("retention.ms", Some("1"))]))
        .unwrap();
    let id = world.create_topic(new_topic("b")).unwrap().id;
    let unknown = TopicId::from_random(77).unwrap();
    let topics = vec![
        TopicRef::Name("a".to_owned()),
        TopicRef::Id(id),
        TopicRef::Name("x".to_owned()),
        TopicRef::Id(unknown),
    ];
    let now = WallMillis::from_millis(0);
    let Outcome::DeleteTopics(outcome) =
        world.run(Command::DeleteTopics(DeleteTopics { topics, now }))
    else {
        panic!()
    };
    assert_eq!(outcome[0].as_ref().unwrap().name, "a");
    assert_eq!(outcome[1].as_ref().unwrap().name, "b");
    assert_eq!(outcome[2], Err(DeleteTopicError::UnknownName));
    assert_eq!(outcome[3], Err(DeleteTopicError::UnknownId));
    assert_eq!(world.image.topics().count(), 0);
    for deleted in outcome.iter().flatten() {
        world.run(Command::AlterKeptTopics(AlterKeptTopics::Purge(
            deleted.id, now,
        )));
    }
    assert_eq!(world.image.configs().iter().count(), 0);
    // The name can be reused immediately.
    world.create_topic(new_topic("a")).unwrap();
}

#[test]
fn a_topic_is_not_deleted_if_named_twice_or_if_deletion_is_disabled() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let id = world.create_topic(new_topic("a")).unwrap().id;
    let topics = vec![TopicRef::Name("a".to_owned()), TopicRef::Id(id)];
    let command = Command::DeleteTopics(DeleteTopics {
        topics,
        now: WallMillis::from_millis(0),
    });
    let twice = Outcome::DeleteTopics(vec![Err(DeleteTopicError::Duplicate); 2]);
    assert_eq!(world.run(command.clone()), twice);
    world.settings.delete_topics = false;
    let disabled = Outcome::DeleteTopics(vec![Err(DeleteTopicError::Disabled); 2]);
    assert_eq!(world.run(command), disabled);
}

#[test]
fn create_partitions_validates_counts_and_assignments() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world
        .create_topic(new_topic_with_counts("t", 2, 2))
        .unwrap();
    let more = |topic: &str, total, assignments: Option<Vec<Vec<i32>>>| MorePartitions {
        topic: topic.to_owned(),
        total,
        assignments,
    };
    world
        .create_topic(new_topic_with_counts("__consumer_offsets", 2, 2))
        .unwrap();
    let table: Vec<(MorePartitions, Result<(), CreatePartitionsError>)> = vec![
        (
            more("__consumer_offsets", 3, None),
            Err(CreatePartitionsError::Internal {
                topic: "__consumer_offsets".to_owned(),
            }),
        ),
        (more("x", 3, None), Err(CreatePartitionsError::UnknownTopic)),
        (
            more("t", 2, None),
            Err(CreatePartitionsError::Unchanged { current: 2 }),
        ),
        (
            more("t", 1, None),
            Err(CreatePartitionsError::Fewer {
                topic: "t".to_owned(),
                current: 2,
                total: 1,
            }),
        ),
        (
            more("t", -5, None),
            Err(CreatePartitionsError::Fewer {
                topic: "t".to_owned(),
                current: 2,
                total: -5,
            }),
        ),
        (
            more("t", 4, Some(vec![vec![1, 2]])),
            Err(AssignmentError::Count {
                added: 2,
                assigned: 1,
            }
            .into()),
        ),
        (
            more("t", 3, Some(vec![vec![1]])),
            Err(AssignmentError::ReplicationFactor {
                found: 1,
                expected: 2,
            }
            .into()),
        ),
        (
            more("t", i32::MAX, None),
            Err(CreatePartitionsError::TooMany { max: 131_071 }),
        ),
        // 131,072 is the smallest partition count that is refused. If such a topic were deleted,
        // restoring it would take more metadata records than one operation may write.
        (
            more("t", 131_072, None),
            Err(CreatePartitionsError::TooMany { max: 131_071 }),
        ),
        (more("t", 3, Some(vec![vec![3, 1]])), Ok(())),
        (more("t", 5, None), Ok(())),
    ];
    for (command, expected) in table {
        let topics = vec![command.clone()];
        let command = Command::CreatePartitions(CreatePartitions {
            topics,
            validate_only: false,
        });
        assert_eq!(
            world.run(command.clone()),
            Outcome::CreatePartitions(vec![expected]),
            "{command:?}"
        );
    }
    assert_eq!(world.topic("t").partition_count(), 5);
    assert_eq!(world.partition("t", 2).replicas, broker_ids(&[3, 1]));
    assert_eq!(world.partition("t", 4).replicas.len(), 2);
    let twice = vec![more("t", 6, None), more("t", 7, None)];
    let command = CreatePartitions {
        topics: twice,
        validate_only: false,
    };
    let outcome = world.run(Command::CreatePartitions(command));
    assert_eq!(
        outcome,
        Outcome::CreatePartitions(vec![Err(CreatePartitionsError::Duplicate); 2])
    );
    let only = CreatePartitions {
        topics: vec![more("t", 6, None)],
        validate_only: true,
    };
    assert_eq!(
        world.run(Command::CreatePartitions(only)),
        Outcome::CreatePartitions(vec![Ok(())])
    );
    assert_eq!(world.topic("t").partition_count(), 5);
}

/// Regression: the default factor was 2 during the shutdown, and three replicas were refused.
#[test]
fn a_stopping_broker_gets_replicas_like_one_that_is_down() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world.change_broker(3, BrokerState::ShuttingDown);
    for (name, factor) in [("default", -1), ("given", 3)] {
        world
            .create_topic(new_topic_with_counts(name, 6, factor))
            .unwrap();
        for (_, partition) in world.topic(name).partitions() {
            assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 2));
            assert!(partition.replicas[0] != broker(3) && !partition.isr.contains(&broker(3)));
        }
    }
    assert!(!world.image.leads_any(broker(3)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Replicas are distinct, a fenced broker never leads, and a partition uses all racks before it
    /// reuses one. The leaders are even over all brokers, and the replicas within each rack.
    #[test]
    fn placement_spreads_replicas_over_racks_and_leaders_over_unfenced_brokers(
        racks in prop::collection::vec((0_u8..3, prop::bool::weighted(0.2)), 1..13),
        replication_factor in 1_i16..5,
        partitions in 1_i32..40,
        seed in any::<u128>(),
    ) {
        let mut world = TestCluster::new(settings());
        world.draw = Draw::new(seed);
        for ((rack, fenced), id) in racks.iter().zip(1_u8..) {
            world.register_and_unfence(RegisterBroker { rack: Some(rack.to_string()), ..registration(id) });
            if *fenced {
                world.change_broker(id, BrokerState::Fenced);
            }
        }
        let active = racks.iter().filter(|(_, fenced)| !fenced).count();
        let created = world.create_topic(new_topic_with_counts("t", partitions, replication_factor));
        let wanted = usize::try_from(replication_factor).unwrap();
        if active == 0 {
            prop_assert_eq!(created, Err(PlacementError::NobodyActive.into()));
            return Ok(());
        }
        if wanted > racks.len() {
            let error = PlacementError::TooFewBrokers { wanted, registered: racks.len() };
            prop_assert_eq!(created, Err(error.into()));
            return Ok(());
        }
        let rack_of = |id: &BrokerId| racks[usize::try_from(id.get()).unwrap() - 1].0;
        let rack_count = racks.iter().map(|(rack, _)| rack).collect::<BTreeSet<_>>().len();
        let mut led = vec![0_i32; racks.len()];
        let mut held = led.clone();
        for (_, partition) in world.topic("t").partitions() {
            let distinct: BTreeSet<_> = partition.replicas.iter().collect();
            prop_assert_eq!(distinct.len(), wanted);
            let used: BTreeSet<_> = partition.replicas.iter().map(rack_of).collect();
            prop_assert_eq!(used.len(), wanted.min(rack_count));
            prop_assert_eq!(partition.leader, Some(partition.replicas[0]));
            let leader = usize::try_from(partition.replicas[0].get()).unwrap() - 1;
            prop_assert!(!racks[leader].1, "a fenced broker leads");
            led[leader] += 1;
            for id in &partition.replicas {
                held[usize::try_from(id.get()).unwrap() - 1] += 1;
            }
        }
        let gap = |counts: &[i32], rack: Option<u8>| {
            let is_meant = |(own, fenced): &(u8, bool)| !fenced && rack.is_none_or(|it| it == *own);
            let counts = counts.iter().zip(&racks).filter(|(_, it)| is_meant(it)).map(|(n, _)| *n);
            counts.clone().max().unwrap_or(0) - counts.min().unwrap_or(0)
        };
        prop_assert!(gap(&led, None) <= 1, "{led:?}");
        prop_assert!((0..3).all(|rack| gap(&held, Some(rack)) <= 1), "{held:?}");
    }
}
