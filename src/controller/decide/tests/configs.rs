//! Tests the validation of dynamic configs and the effects of changing them.

use ottla_config::TopicConfigError;

use super::*;

fn alter_configs(
    world: &mut TestCluster,
    changes: Vec<(NamedResource, ConfigChange)>,
) -> Vec<Result<(), AlterConfigsError>> {
    let resources = changes
        .into_iter()
        .map(|(resource, change)| AlterResource { resource, change });
    let command = AlterConfigs {
        resources: resources.collect(),
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(command)) {
        Outcome::AlterConfigs(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

fn op_setting_config(key: &str, value: &str) -> (String, ConfigOp) {
    (key.to_owned(), ConfigOp::Set(Some(value.to_owned())))
}

fn alter_topic_configs(
    world: &mut TestCluster,
    ops: Vec<(String, ConfigOp)>,
) -> Result<(), AlterConfigsError> {
    let resource = NamedResource::Topic("t".to_owned());
    alter_configs(world, vec![(resource, ConfigChange::Incremental(ops))]).remove(0)
}

fn alter_broker_configs(
    world: &mut TestCluster,
    name: &str,
    ops: Vec<(String, ConfigOp)>,
) -> Result<(), AlterConfigsError> {
    let resource = NamedResource::Broker(name.to_owned());
    alter_configs(world, vec![(resource, ConfigChange::Incremental(ops))]).remove(0)
}

fn one_broker_with_topic() -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 1);
    world.create_topic(new_topic("t")).unwrap();
    world
}

fn topic_override(world: &TestCluster, key: &str) -> Option<String> {
    let overrides = world.image.topic_overrides(world.topic("t").id())?;
    overrides.get(key).cloned()
}

#[test]
fn incremental_alter_configs_supports_set_delete_append_and_subtract() {
    let mut world = one_broker_with_topic();
    alter_topic_configs(
        &mut world,
        vec![
            op_setting_config("retention.ms", " 1d "),
            op_setting_config("segment.bytes", "2MiB"),
        ],
    )
    .unwrap();
    assert_eq!(
        topic_override(&world, "retention.ms").as_deref(),
        Some("86400000")
    );
    assert_eq!(
        topic_override(&world, "segment.bytes").as_deref(),
        Some("2097152")
    );
    // Without an override, the item is appended to the default value, `delete`.
    let append = ConfigOp::Append(Some("compact".to_owned()));
    alter_topic_configs(&mut world, vec![("cleanup.policy".to_owned(), append)]).unwrap();
    assert_eq!(
        topic_override(&world, "cleanup.policy").as_deref(),
        Some("delete,compact")
    );
    let subtract = ConfigOp::Subtract(Some("delete".to_owned()));
    alter_topic_configs(&mut world, vec![("cleanup.policy".to_owned(), subtract)]).unwrap();
    assert_eq!(
        topic_override(&world, "cleanup.policy").as_deref(),
        Some("compact")
    );
    alter_topic_configs(
        &mut world,
        vec![("retention.ms".to_owned(), ConfigOp::Delete)],
    )
    .unwrap();
    assert_eq!(topic_override(&world, "retention.ms"), None);
}

#[test]
fn an_unchanged_value_produces_no_record() {
    let mut world = one_broker_with_topic();
    alter_topic_configs(&mut world, vec![op_setting_config("retention.ms", "5")]).unwrap();
    let ops = vec![
        op_setting_config("retention.ms", "5"),
        ("segment.ms".to_owned(), ConfigOp::Delete),
    ];
    let resource = NamedResource::Topic("t".to_owned());
    let resources = vec![AlterResource {
        resource,
        change: ConfigChange::Incremental(ops),
    }];
    let command = AlterConfigs {
        resources,
        validate_only: false,
    };
    let decision =
        crate::decide::configs::alter(&world.settings, &world.image, &command, &world.sessions);
    assert!(decision.records.is_empty());
    assert_eq!(decision.outcome, vec![Ok(())]);
}

#[test]
fn invalid_topic_config_changes_fail_with_specific_errors() {
    let long = "x".repeat(32_768);
    let table: Vec<(Vec<(String, ConfigOp)>, AlterConfigsError)> = vec![
        (
            vec![
                op_setting_config("retention.ms", "1"),
                op_setting_config("retention.ms", "2"),
            ],
            AlterConfigsError::DuplicateKey {
                key: "retention.ms".to_owned(),
            },
        ),
        (
            vec![("retention.ms".to_owned(), ConfigOp::Set(None))],
            AlterConfigsError::NullValue {
                key: "retention.ms".to_owned(),
            },
        ),
        (
            vec![(
                "retention.ms".to_owned(),
                ConfigOp::Append(Some("1".to_owned())),
            )],
            AlterConfigsError::NotAList {
                op: "APPEND",
                key: "retention.ms".to_owned(),
            },
        ),
        (
            vec![(
                "retention.ms".to_owned(),
                ConfigOp::Subtract(Some("1".to_owned())),
            )],
            AlterConfigsError::NotAList {
                op: "SUBTRACT",
                key: "retention.ms".to_owned(),
            },
        ),
        (
            vec![op_setting_config(
                "leader.replication.throttled.replicas",
                &long,
            )],
            AlterConfigsError::ValueTooLong {
                key: "leader.replication.throttled.replicas".to_owned(),
                max: 32_767,
            },
        ),
    ];
    let mut world = one_broker_with_topic();
    for (ops, error) in table {
        assert_eq!(alter_topic_configs(&mut world, ops), Err(error));
    }
    for wrong in [
        op_setting_config("no.such.key", "1"),
        op_setting_config("segment.bytes", "1"),
        op_setting_config("segment.ms", "x"),
    ] {
        let result = alter_topic_configs(&mut world, vec![wrong]);
        assert!(
            matches!(result, Err(AlterConfigsError::Topic(_))),
            "{result:?}"
        );
    }
    let lag = vec![
        op_setting_config("min.compaction.lag.ms", "2"),
        op_setting_config("max.compaction.lag.ms", "1"),
    ];
    assert!(alter_topic_configs(&mut world, lag).is_err());
    assert_eq!(world.image.configs().iter().count(), 0);
}

#[test]
fn invalid_config_resources_fail_with_specific_errors() {
    let mut world = one_broker_with_topic();
    let none = || ConfigChange::Incremental(vec![]);
    let topic = |name: &str| NamedResource::Topic(name.to_owned());
    let broker = |name: &str| NamedResource::Broker(name.to_owned());
    let other = NamedResource::Other {
        kind: 16,
        name: "m".to_owned(),
    };
    let outcome = alter_configs(
        &mut world,
        vec![
            (topic("x"), none()),
            (topic("."), none()),
            (broker("one"), none()),
            (broker("-1"), none()),
            (broker("7"), none()),
            (other, none()),
            (topic("t"), none()),
        ],
    );
    assert_eq!(
        outcome[0],
        Err(AlterConfigsError::UnknownTopic {
            topic: "x".to_owned()
        })
    );
    assert_eq!(outcome[1], Err(AlterConfigsError::Name(NameError::Dots)));
    assert_eq!(
        outcome[2],
        Err(AlterConfigsError::BrokerName {
            name: "one".to_owned()
        })
    );
    assert_eq!(
        outcome[3],
        Err(AlterConfigsError::BrokerName {
            name: "-1".to_owned()
        })
    );
    assert_eq!(
        outcome[4],
        Err(AlterConfigsError::UnknownBroker {
            broker: super::broker(7)
        })
    );
    assert_eq!(
        outcome[5],
        Err(AlterConfigsError::UnsupportedResource { kind: 16 })
    );
    assert_eq!(outcome[6], Ok(()));
    let twice = alter_configs(&mut world, vec![(topic("t"), none()), (topic("t"), none())]);
    assert_eq!(twice, vec![Err(AlterConfigsError::DuplicateResource); 2]);
}

#[test]
fn only_dynamic_broker_configs_can_be_altered() {
    let mut world = one_broker_with_topic();
    alter_broker_configs(
        &mut world,
        "1",
        vec![op_setting_config("message.max.bytes", "1MiB")],
    )
    .unwrap();
    alter_broker_configs(
        &mut world,
        "",
        vec![
            op_setting_config("log.retention.ms", "1d"),
            op_setting_config("min.insync.replicas", "1"),
        ],
    )
    .unwrap();
    let own = world.image.broker_overrides(broker(1)).unwrap();
    assert_eq!(own["message.max.bytes"], "1048576");
    assert_eq!(
        world.image.cluster_overrides().unwrap()["log.retention.ms"],
        "86400000"
    );
    let error = |key: &str, value: &str, name: &str, world: &mut TestCluster| {
        alter_broker_configs(world, name, vec![op_setting_config(key, value)]).unwrap_err()
    };
    assert_eq!(
        error("num.partitions", "3", "1", &mut world),
        AlterConfigsError::ReadOnly {
            key: "num.partitions".to_owned()
        }
    );
    assert_eq!(
        error("min.insync.replicas", "2", "1", &mut world),
        AlterConfigsError::NotPerBroker {
            key: "min.insync.replicas".to_owned()
        }
    );
    assert_eq!(
        error("log.retention.mss", "2", "", &mut world),
        AlterConfigsError::UnknownBrokerKey {
            key: "log.retention.mss".to_owned()
        }
    );
    assert!(matches!(
        error("message.max.bytes", "x", "1", &mut world),
        AlterConfigsError::Value(_)
    ));
}

#[test]
fn non_incremental_alter_configs_replaces_all_overrides() {
    let mut world = one_broker_with_topic();
    alter_topic_configs(
        &mut world,
        vec![
            op_setting_config("retention.ms", "5"),
            op_setting_config("segment.ms", "6"),
        ],
    )
    .unwrap();
    let resource = NamedResource::Topic("t".to_owned());
    let values = vec![("segment.ms".to_owned(), Some("7".to_owned()))];
    let outcome = alter_configs(
        &mut world,
        vec![(resource.clone(), ConfigChange::Replace(values))],
    );
    assert_eq!(outcome, vec![Ok(())]);
    assert_eq!(topic_override(&world, "retention.ms"), None);
    assert_eq!(topic_override(&world, "segment.ms").as_deref(), Some("7"));
    let null = vec![("segment.ms".to_owned(), None)];
    let outcome = alter_configs(&mut world, vec![(resource, ConfigChange::Replace(null))]);
    assert_eq!(
        outcome,
        vec![Err(AlterConfigsError::NullValue {
            key: "segment.ms".to_owned()
        })]
    );
}

#[test]
fn replacing_all_configs_keeps_the_keys_that_kafka_does_not_know() {
    let topic = NamedResource::Topic("t".to_owned());
    let cluster = NamedResource::Broker(String::new());
    let broker = NamedResource::Broker("1".to_owned());
    let group = NamedResource::Group("g".to_owned());
    for (resource, key, value, other) in [
        (&topic, "flush.on.ack", "true", "false"),
        (&topic, "delete.protection", "true", "false"),
        (
            &topic,
            "errors.deadletterqueue.group.enable",
            "true",
            "false",
        ),
        (&cluster, "flush.on.ack", "true", "false"),
        (&broker, "request.slow.ms", "5", "6"),
        (&group, "share.retry.delay.ms", "5", "6"),
    ] {
        let mut world = one_broker_with_topic();
        let explicit = vec![(key.to_owned(), Some(other.to_owned()))];
        let deletion = vec![(key.to_owned(), ConfigOp::Delete)];
        for (change, expected) in [
            (
                ConfigChange::Incremental(vec![op_setting_config(key, value)]),
                Some(value),
            ),
            (ConfigChange::Replace(Vec::new()), Some(value)),
            (ConfigChange::Replace(explicit), Some(other)),
            (ConfigChange::Incremental(deletion), None),
        ] {
            assert_eq!(
                alter_configs(&mut world, vec![(resource.clone(), change)]),
                [Ok(())]
            );
            let overrides = match resource {
                NamedResource::Topic(name) => world.image.topic_overrides(world.topic(name).id()),
                NamedResource::Group(name) => world.image.group_overrides(name),
                _ if *resource == cluster => world.image.cluster_overrides(),
                _ => world.image.broker_overrides(super::broker(1)),
            };
            let found = overrides.and_then(|it| it.get(key)).map(String::as_str);
            assert_eq!(found, expected, "{resource:?} {key}");
        }
    }
}

#[test]
fn validate_only_writes_nothing() {
    let mut world = one_broker_with_topic();
    let change = ConfigChange::Incremental(vec![op_setting_config("retention.ms", "5")]);
    let resource = NamedResource::Topic("t".to_owned());
    let resources = vec![AlterResource { resource, change }];
    let command = AlterConfigs {
        resources,
        validate_only: true,
    };
    assert_eq!(
        world.run(Command::AlterConfigs(command)),
        Outcome::AlterConfigs(vec![Ok(())])
    );
    assert_eq!(topic_override(&world, "retention.ms"), None);
}

/// Lowering `min.insync.replicas` to the size of the ISR clears the ELR.
#[test]
fn changing_min_isr_updates_the_elr() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world
        .create_topic(new_topic_with_counts("t", 1, 3))
        .unwrap();
    let leader = world.partition("t", 0).leader.unwrap();
    for id in 1..=3_u8 {
        if broker(i32::from(id)) != leader {
            world.change_broker(id, BrokerState::Fenced);
        }
    }
    let partition = world.partition("t", 0);
    assert_eq!((partition.isr.len(), partition.elr.len()), (1, 1));
    alter_topic_configs(
        &mut world,
        vec![op_setting_config("min.insync.replicas", "1")],
    )
    .unwrap();
    assert!(world.partition("t", 0).elr.is_empty());
}

/// With `min.insync.replicas` lowered to 1, a leader can commit records alone. The ELRs must be
/// cleared before that, because their members are assumed to have all committed records.
#[test]
fn a_lower_min_isr_takes_effect_only_after_the_elrs_are_cleared() {
    let mut world = TestCluster::with_brokers(settings(), 3);
    world
        .create_topic(new_topic_with_counts("t", 5_000, 3))
        .unwrap();
    for id in [2, 3] {
        world.change_broker(id, BrokerState::Fenced);
    }
    let eligible = |world: &TestCluster| {
        let topic = world.topic("t");
        let mut partitions = topic.partitions();
        partitions.any(|(_, partition)| !partition.elr.is_empty())
    };
    assert!(eligible(&world));
    let resource = NamedResource::Topic("t".to_owned());
    let change = ConfigChange::Incremental(vec![op_setting_config("min.insync.replicas", "1")]);
    let command = Command::AlterConfigs(AlterConfigs {
        resources: vec![AlterResource { resource, change }],
        validate_only: false,
    });
    let mut steps = 0;
    loop {
        let decision = world.decide(&command);
        world.apply(decision.records);
        steps += 1;
        let is_lowered = topic_override(&world, "min.insync.replicas").is_some();
        assert!(!is_lowered || !eligible(&world));
        assert_eq!(is_lowered, decision.is_last);
        if decision.is_last {
            break;
        }
    }
    assert_eq!(steps, 2);
}

#[test]
fn below_level_7_enabling_unclean_elections_triggers_an_election() {
    let mut world = TestCluster::with_brokers(settings(), 2).at_feature_level_without_repair();
    world
        .create_topic(new_topic_with_counts("t", 1, 2))
        .unwrap();
    let leader = world.partition("t", 0).leader.unwrap();
    let (leading, other) = if leader == broker(1) { (1, 2) } else { (2, 1) };
    world.change_broker(other, BrokerState::Fenced);
    world.change_broker(leading, BrokerState::Fenced);
    world.change_broker(other, BrokerState::Unfenced);
    assert_eq!(world.partition("t", 0).leader, None);
    alter_topic_configs(
        &mut world,
        vec![op_setting_config("unclean.leader.election.enable", "true")],
    )
    .unwrap();
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(i32::from(other))));
    assert_eq!(
        partition.recovery_state,
        ottla_metadata::RecoveryState::Recovering
    );
}

#[test]
fn deleted_topic_retention_is_cluster_wide_and_survives_replacing_all_configs() {
    let mut world = one_broker_with_topic();
    let key = ottla_config::DELETED_TOPIC_RETENTION;
    let refused = alter_broker_configs(&mut world, "1", vec![op_setting_config(key, "0")]);
    assert!(matches!(
        refused,
        Err(AlterConfigsError::NotPerBroker { .. })
    ));
    alter_broker_configs(&mut world, "", vec![op_setting_config(key, "0")]).unwrap();
    let cluster = NamedResource::Broker(String::new());
    let outcome = alter_configs(
        &mut world,
        vec![(cluster, ConfigChange::Replace(Vec::new()))],
    );
    assert_eq!(outcome, vec![Ok(())]);
    assert_eq!(world.image.cluster_overrides().unwrap()[key], "0");
}

fn one_broker_with_object_store() -> TestCluster {
    let mut world = one_broker_with_topic();
    let sources = Sources {
        flags: vec![("remote.storage.url".to_owned(), "file:///a".to_owned())],
        ..Sources::default()
    };
    world.settings.fixed = StaticConfig::read(&sources).unwrap();
    world
}

#[test]
fn tiering_needs_an_object_store_the_feature_level_and_a_non_internal_topic() {
    let enable = |mut world| {
        alter_topic_configs(
            &mut world,
            vec![op_setting_config("remote.storage.enable", "true")],
        )
    };
    assert_eq!(
        enable(one_broker_with_topic()),
        Err(TopicConfigError::RemoteStorage.into())
    );
    assert!(matches!(
        enable(one_broker_with_object_store().at_feature_level_without_repair()),
        Err(AlterConfigsError::Topic(
            TopicConfigError::TieringLevel { .. }
        ))
    ));
    let internal = NewTopic {
        configs: vec![("remote.storage.enable".to_owned(), Some("true".to_owned()))],
        ..new_topic("__consumer_offsets")
    };
    assert_eq!(
        one_broker_with_object_store()
            .create_topic(internal)
            .unwrap_err(),
        TopicConfigError::TieredInternalTopic.into()
    );
}

#[test]
fn turning_tiering_off_requires_delete_on_disable() {
    const TIERING_KEY: &str = "remote.storage.enable";
    let mut world = one_broker_with_object_store();
    alter_topic_configs(&mut world, vec![op_setting_config(TIERING_KEY, "TRUE")]).unwrap();
    for change in [
        ConfigChange::Incremental(vec![op_setting_config(TIERING_KEY, "false")]),
        ConfigChange::Incremental(vec![(TIERING_KEY.to_owned(), ConfigOp::Delete)]),
        ConfigChange::Replace(Vec::new()),
    ] {
        let outcome = alter_configs(
            &mut world,
            vec![(NamedResource::Topic("t".to_owned()), change)],
        );
        assert_eq!(outcome, [Err(TopicConfigError::TieringTurnedOff.into())]);
    }
    let permitted = vec![
        op_setting_config(TIERING_KEY, "false"),
        op_setting_config("remote.log.delete.on.disable", "true"),
    ];
    alter_topic_configs(&mut world, permitted).unwrap();
}

/// After a power failure, the setting made the controller elect the crashed replica, although a
/// stopped one had more records.
#[test]
fn a_partition_cannot_become_durable_while_it_waits_for_an_election() {
    for (key, value, is_for_cluster, has_leader, is_accepted) in [
        ("flush.on.ack", "true", false, true, true),
        ("flush.on.ack", "true", false, false, false),
        ("flush.on.ack", "true", true, false, false),
        ("flush.on.ack", "false", false, false, true),
        ("flush.messages", "1", false, false, false),
        ("flush.messages", "2", false, false, true),
        ("log.flush.interval.messages", "1", true, false, false),
    ] {
        let mut world = TestCluster::with_brokers(settings(), 3)
            .with_configured_topic(&[1, 2], &[("min.insync.replicas", "2")]);
        if !has_leader {
            world.change_broker(2, BrokerState::Fenced);
            world.restart(1, false);
        }
        let ops = vec![op_setting_config(key, value)];
        let outcome = if is_for_cluster {
            alter_broker_configs(&mut world, "", ops)
        } else {
            alter_topic_configs(&mut world, ops)
        };
        assert_eq!(outcome.is_ok(), is_accepted, "{key}={value}: {outcome:?}");
    }
}

/// A replica that had crashed stayed in the ELR, and the setting then made its short log electable.
#[test]
fn a_partition_cannot_become_durable_while_a_replica_outside_the_isr_could_be_elected() {
    for (min_isr, has_crashed, is_accepted) in
        [("1", false, true), ("2", false, false), ("2", true, false)]
    {
        let mut world = TestCluster::with_brokers(settings(), 3)
            .with_configured_topic(&[1, 2], &[("min.insync.replicas", min_isr)]);
        world.change_broker(2, BrokerState::Fenced);
        if has_crashed {
            world.restart(2, false);
        }
        assert_eq!(world.partition("t", 0).leader, Some(broker(1)));
        let ops = vec![op_setting_config("flush.on.ack", "true")];
        match alter_topic_configs(&mut world, ops) {
            Ok(()) => assert!(is_accepted, "{min_isr} {has_crashed}"),
            Err(error) => {
                assert!(!is_accepted, "{error}");
                assert!(error.to_string().contains("Repeat the change when"));
            }
        }
    }
}

/// Elections went by the controller's default, even for a broker that did not have it.
#[test]
fn a_partition_is_durable_by_default_only_if_all_of_its_brokers_are() {
    for (exception, is_durable) in [(2, false), (3, true)] {
        let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2]);
        let declared = [("flush.on.ack".to_owned(), "false".to_owned())];
        world.run(Command::Checkup(Checkup::Settings(
            broker(exception),
            declared.into(),
        )));
        for (name, value) in [("", "true"), (&exception.to_string(), "false")] {
            let ops = vec![op_setting_config("flush.on.ack", value)];
            alter_broker_configs(&mut world, name, ops).unwrap();
        }
        let partition = world.partition("t", 0);
        assert_eq!(
            world
                .settings
                .flushes_on_ack(&world.image, world.topic("t"), partition),
            is_durable
        );
    }
}
