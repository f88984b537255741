//! Tests requested elections and the automatic election of preferred leaders.

use ottla_metadata::RecoveryState;
use ottla_storage::time::MonoMillis;

use super::*;
use crate::follow_ups::DelayedCommandTimers;

/// A cluster of three brokers in which broker 2 leads "t", because the preferred replica 1 was
/// temporarily fenced.
fn world_with_non_preferred_leader(settings: Settings) -> TestCluster {
    let mut world = TestCluster::with_brokers(settings, 3).with_topic_on_brokers(&[1, 2, 3]);
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Unfenced);
    assert_eq!(world.partition("t", 0).leader, Some(broker(2)));
    world
}

/// Adds broker 1 to the ISR again.
fn add_broker_1_to_isr(world: &mut TestCluster) {
    let partition = world.partition("t", 0);
    let leader_epoch = partition.leader_epoch;
    let partition_epoch = partition.partition_epoch;
    let members = [2, 3, 1].map(|id| (id, world.broker_epoch(id).get()));
    let one = AlterPartitionOne {
        partition: 0,
        leader_epoch: leader_epoch.get(),
        partition_epoch: partition_epoch.get(),
        isr: members.to_vec(),
        recovery_state: 0,
    };
    let command = AlterPartition {
        broker: broker(2),
        epoch: world.broker_epoch(2),
        topics: vec![(world.topic("t").id(), vec![one])],
    };
    world.run(Command::AlterPartition(command));
    assert_eq!(world.partition("t", 0).isr.len(), 3);
}

fn request_elections(
    world: &mut TestCluster,
    kind: ElectionKind,
    partitions: Option<Vec<(String, Vec<i32>)>>,
) -> Vec<TopicElections> {
    match world.run(Command::ElectLeaders(ElectLeaders { kind, partitions })) {
        Outcome::ElectLeaders(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

/// Requests an election for partition 0 of "t", and returns its result. The request names the
/// partition twice, to test deduplication.
fn elect_leader_of_partition_0(
    world: &mut TestCluster,
    kind: ElectionKind,
) -> Result<(), ElectionError> {
    let requested = Some(vec![("t".to_owned(), vec![0, 0])]);
    let mut elections = request_elections(world, kind, requested);
    assert_eq!(elections.len(), 1);
    let partitions = elections.remove(0).partitions;
    assert_eq!(partitions.len(), 1, "named twice is meant once");
    partitions[0].1
}

#[test]
fn the_preferred_replica_is_elected_once_it_is_in_sync() {
    let mut world = world_with_non_preferred_leader(settings());
    let preferred = ElectionKind::Preferred;
    let not_yet = Err(ElectionError::PreferredNotAvailable);
    assert_eq!(elect_leader_of_partition_0(&mut world, preferred), not_yet);
    add_broker_1_to_isr(&mut world);
    let before = world.partition("t", 0).leader_epoch;
    assert_eq!(elect_leader_of_partition_0(&mut world, preferred), Ok(()));
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(1)));
    assert_eq!(Some(partition.leader_epoch), before.next());
    assert_eq!(partition.isr.len(), 3, "nobody leaves for that");
    let not_needed = Err(ElectionError::NotNeeded);
    assert_eq!(
        elect_leader_of_partition_0(&mut world, preferred),
        not_needed
    );
}

#[test]
fn an_election_for_all_partitions_omits_partitions_that_need_no_new_leader() {
    let mut world = world_with_non_preferred_leader(settings());
    world
        .create_topic(new_topic_with_counts("u", 5, 3))
        .unwrap();
    add_broker_1_to_isr(&mut world);
    let elected = request_elections(&mut world, ElectionKind::Preferred, None);
    let expected = TopicElections {
        topic: "t".to_owned(),
        partitions: vec![(0, Ok(()))],
    };
    assert_eq!(elected, [expected]);
    assert!(request_elections(&mut world, ElectionKind::Preferred, None).is_empty());
}

#[test]
fn a_requested_unclean_election_overrides_the_topic_setting() {
    let mut world = TestCluster::with_brokers(settings(), 2)
        .at_feature_level_without_repair()
        .with_topic_on_brokers(&[1, 2]);
    let unclean = ElectionKind::Unclean;
    let not_needed = Err(ElectionError::NotNeeded);
    assert_eq!(elect_leader_of_partition_0(&mut world, unclean), not_needed);
    world.change_broker(2, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Fenced);
    let nobody = Err(ElectionError::NobodyAvailable);
    assert_eq!(elect_leader_of_partition_0(&mut world, unclean), nobody);
    world.change_broker(2, BrokerState::Unfenced);
    assert_eq!(world.partition("t", 0).leader, None, "1 may have more");
    assert_eq!(elect_leader_of_partition_0(&mut world, unclean), Ok(()));
    let partition = world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(2)));
    assert_eq!(partition.recovery_state, RecoveryState::Recovering);
}

#[test]
fn unknown_partitions_get_an_error() {
    let mut world = TestCluster::with_brokers(settings(), 1).with_topic_on_brokers(&[1]);
    let requested = [("t", vec![0, 1, -1]), ("x", vec![0])];
    let requested = requested.map(|(topic, partitions)| (topic.to_owned(), partitions));
    let elected = request_elections(&mut world, ElectionKind::Preferred, Some(requested.into()));
    let unknown = Err(ElectionError::UnknownPartition);
    assert_eq!(
        elected[0].partitions,
        [
            (-1, unknown),
            (0, Err(ElectionError::NotNeeded)),
            (1, unknown)
        ]
    );
    assert_eq!(elected[1].partitions, [(0, unknown)]);
}

#[test]
fn preferred_leaders_are_elected_automatically_unless_disabled() {
    for rebalances_leaders in [true, false] {
        let mut world = world_with_non_preferred_leader(Settings {
            rebalances_leaders,
            ..settings()
        });
        world.balance();
        assert_eq!(world.partition("t", 0).leader, Some(broker(2)), "1 lags");
        add_broker_1_to_isr(&mut world);
        world.balance();
        let leader = if rebalances_leaders { 1 } else { 2 };
        assert_eq!(world.partition("t", 0).leader, Some(broker(leader)));
        for command in [
            Command::MoveReplicas(Arc::default()),
            Command::BalanceLeaders,
        ] {
            let again = world.decide(&command);
            assert!(again.records.is_empty() && again.is_last);
        }
    }
}

/// With the clock at `second` seconds, updates the timers from the image and runs the commands that
/// are due. Returns the leader of "t".
fn run_timers_and_get_leader(
    world: &mut TestCluster,
    timers: &mut DelayedCommandTimers,
    second: u64,
) -> i32 {
    let now = MonoMillis::ZERO.saturating_add(Duration::from_secs(second));
    timers.update_timers(now, &world.settings, &world.image);
    for command in timers.take_due_commands(now, &world.image, &Arc::default()) {
        world.run(command);
    }
    world.partition("t", 0).leader.unwrap().get()
}

#[test]
fn by_default_the_preferred_replica_leads_again_after_30_seconds_in_sync() {
    for (key, value, last_leader) in [
        ("auto.leader.rebalance.enable", "true", 1),
        ("auto.leader.rebalance.enable", "false", 2),
        ("leader.imbalance.check.interval.seconds", "300", 2),
    ] {
        let given = NodeConfig::load(&Sources {
            flags: [(key.to_owned(), value.to_owned())].into(),
            ..Sources::default()
        });
        let mut world = world_with_non_preferred_leader(Settings::new(&given.unwrap()));
        let mut timers = DelayedCommandTimers::default();
        add_broker_1_to_isr(&mut world);
        assert_eq!(run_timers_and_get_leader(&mut world, &mut timers, 0), 2);
        // Broker 1 drops out of the ISR. Its 30 seconds start again when it is back, at second 20.
        reassignments::set_isr(&mut world, &[2, 3]);
        assert_eq!(run_timers_and_get_leader(&mut world, &mut timers, 10), 2);
        add_broker_1_to_isr(&mut world);
        for (second, expected) in [(20, 2), (49, 2), (50, last_leader)] {
            let leader = run_timers_and_get_leader(&mut world, &mut timers, second);
            assert_eq!(leader, expected, "{key}={value} at {second}");
        }
    }
}

#[test]
fn the_preferred_leader_timer_skips_a_broker_that_lags_in_another_topic() {
    let mut world = world_with_non_preferred_leader(Settings {
        return_delay: Some(PREFERRED_ELECTION_DELAY),
        ..settings()
    });
    world
        .create_topic(new_topic_with_counts("other", 1, 3))
        .unwrap();
    world.change_broker(1, BrokerState::Fenced);
    world.change_broker(1, BrokerState::Unfenced);
    add_broker_1_to_isr(&mut world);
    let mut timers = DelayedCommandTimers::default();
    for second in [0, 100] {
        assert_eq!(
            run_timers_and_get_leader(&mut world, &mut timers, second),
            2
        );
    }
}
