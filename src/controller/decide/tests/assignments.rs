//! Tests draining, decommissioning and automatic balancing.

use super::reassignments::{
    replica_lists, set_isr, steady_state_replica_lists, world_with_replicas,
};
use super::*;

fn set_broker_assignments_config(
    world: &mut TestCluster,
    id: &str,
    value: Option<&str>,
) -> Result<(), AlterConfigsError> {
    let op = value.map_or(ConfigOp::Delete, |value| {
        ConfigOp::Set(Some(value.to_owned()))
    });
    let resource = AlterResource {
        resource: NamedResource::Broker(id.to_owned()),
        change: ConfigChange::Incremental(vec![("broker.assignments".to_owned(), op)]),
    };
    let command = AlterConfigs {
        resources: vec![resource],
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(command)) {
        Outcome::AlterConfigs(mut outcome) => outcome.remove(0),
        other => panic!("{other:?}"),
    }
}

fn leader(world: &TestCluster) -> Option<i32> {
    world.partition("t", 0).leader.map(BrokerId::get)
}

#[test]
fn a_drained_broker_leads_only_if_no_other_replica_can() {
    let mut world = world_with_replicas(&[1, 2]);
    set_broker_assignments_config(&mut world, "1", Some("replicas")).unwrap();
    world.balance();
    assert_eq!(
        (leader(&world), replica_lists(&world)),
        (Some(2), steady_state_replica_lists(&[1, 2]))
    );
    world.change_broker(2, BrokerState::Fenced);
    assert_eq!(leader(&world), Some(1), "better than nobody");
    world.change_broker(2, BrokerState::Unfenced);
    set_isr(&mut world, &[1, 2]);
    assert_eq!(leader(&world), Some(2), "as soon as another one can");
    let created = world
        .create_topic(new_topic_with_counts("new", 12, 3))
        .unwrap();
    assert_eq!(created.partitions, 12);
    let leads = world
        .topic("new")
        .partitions()
        .filter(|(_, one)| one.leader == Some(broker(1)));
    assert_eq!(leads.count(), 0);
    set_broker_assignments_config(&mut world, "1", None).unwrap();
    world.balance();
    assert_eq!(leader(&world), Some(1));
}

#[test]
fn a_decommissioned_broker_loses_its_replicas_and_needs_recommissioning_to_rejoin() {
    let mut world = world_with_replicas(&[1, 2]);
    set_broker_assignments_config(&mut world, "1", Some("none")).unwrap();
    world.balance();
    let [replicas, adding, removing, _] = replica_lists(&world);
    assert_eq!((replicas, removing), (vec![3, 2, 1], vec![1]));
    assert_eq!(adding, [3]);
    assert_eq!(leader(&world), Some(2));
    let moving = replica_lists(&world);
    world.balance();
    assert_eq!(replica_lists(&world), moving, "it is on its way");
    set_isr(&mut world, &[1, 2, 3]);
    assert!(!world.image.has_any_replica(broker(1)));
    let created = world.create_topic(new_topic_with_counts("new", 20, 3));
    assert!(created.is_ok() && !world.image.has_any_replica(broker(1)));
    world.change_broker(1, BrokerState::Unregistered);
    let refused = world.register(registration(1));
    assert_eq!(
        refused,
        Err(RegisterError::Decommissioned { broker: broker(1) })
    );
    set_broker_assignments_config(&mut world, "1", None).unwrap();
    assert!(world.register(registration(1)).is_ok());
}

/// A new process of the broker can still register while the decommissioning is in progress.
#[test]
fn a_broker_may_restart_during_its_decommissioning() {
    let mut world = world_with_replicas(&[1, 2]);
    set_broker_assignments_config(&mut world, "1", Some("none")).unwrap();
    let restarted = RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([99; 16])),
        ..registration(1)
    };
    assert!(world.register(restarted).is_ok());
}

#[test]
fn decommissioning_is_refused_if_too_few_brokers_would_remain() {
    let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2, 3]);
    let refused = set_broker_assignments_config(&mut world, "1", Some("none")).unwrap_err();
    assert!(
        refused
            .to_string()
            .starts_with("t-0 has 3 replicas, and only 2 brokers"),
        "{refused}"
    );
    set_broker_assignments_config(&mut world, "1", Some("replicas")).unwrap();
    set_broker_assignments_config(&mut world, "2", Some("replicas")).unwrap();
    let refused = set_broker_assignments_config(&mut world, "3", Some("replicas"));
    assert_eq!(refused, Err(AlterConfigsError::NobodyLeft));
    let refused = set_broker_assignments_config(&mut world, "", Some("none"));
    assert!(matches!(
        refused,
        Err(AlterConfigsError::OnlyPerBroker { .. })
    ));
    let refused = set_broker_assignments_config(&mut world, "9", Some("none"));
    assert!(matches!(
        refused,
        Err(AlterConfigsError::UnknownBroker { .. })
    ));
}

fn enable_balancing(world: &mut TestCluster) {
    let op = ConfigOp::Set(Some("true".to_owned()));
    world.run(Command::AlterConfigs(AlterConfigs {
        resources: vec![AlterResource {
            resource: NamedResource::Broker(String::new()),
            change: ConfigChange::Incremental(vec![("balance.enable".to_owned(), op)]),
        }],
        validate_only: false,
    }));
}

#[test]
fn balancing_starts_no_further_moves_until_its_first_moves_finish() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    world
        .create_topic(new_topic_with_counts("many", 30, 1))
        .unwrap();
    world.register_and_unfence(registration(3));
    let balance =
        |world: &mut TestCluster| world.decide(&world.moves_by_sizes(LogSizes::default()));
    let nothing = |world: &mut TestCluster| balance(world).records.is_empty();
    assert!(nothing(&mut world));
    enable_balancing(&mut world);
    assert!(
        world
            .decide(&Command::MoveReplicas(Arc::default()))
            .records
            .is_empty(),
        "until sizes are known"
    );
    let decided = balance(&mut world);
    assert_eq!(decided.records.len(), 8, "a few at a time");
    world.apply(decided.records);
    assert!(nothing(&mut world), "until these have moved");
}

#[test]
fn balancing_swaps_a_large_replica_for_a_small_replica() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    world
        .create_topic(new_topic_with_counts("t", 4, 1))
        .unwrap();
    enable_balancing(&mut world);
    let topic = world.image.topics().by_name("t").unwrap();
    let large = topic
        .partitions()
        .filter(|(_, one)| one.has_replica(broker(1)));
    let sizes = large
        .map(|(index, _)| ((topic.id(), index), 10 << 30))
        .collect();
    world.run(world.moves_by_sizes(Arc::new(sizes)));
    let mut adding: Vec<_> = (0..4)
        .flat_map(|at| world.partition("t", at).adding_replicas.clone())
        .collect();
    adding.sort_unstable();
    assert_eq!(adding, [broker(1), broker(2)]);
}
