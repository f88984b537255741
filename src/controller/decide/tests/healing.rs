//! Invariant H1: when the controller replaces a replica, and when it must not.

use ottla_config::healing::{KEY, OFF};
use ottla_config::move_throttle::{END, MARKER};
use ottla_metadata::ids::{DIRECTORY_DAMAGED, DIRECTORY_LOST};
use ottla_metadata::image::Vacancy;
use ottla_metadata::node::Seat;

use super::directory_states::report_disk_state;
use super::zoned::Zoned;
use super::*;

fn six_nodes() -> Zoned {
    Zoned::new("abcabc").with("123 456")
}

#[test]
fn a_dead_brokers_replica_is_replaced_in_its_rack_after_30_minutes() {
    let mut zoned = six_nodes();
    assert_eq!(zoned.warnings(), "");
    zoned.stop(3);
    zoned.wait(27);
    assert_eq!(zoned.placement(), "123 456");
    zoned.assert_warns("broker 3: 0 moving, 1 due in 3 min");
    zoned.wait(3);
    assert_eq!(zoned.placement(), "126 456");
    assert!(zoned.world.image.has_any_replica(broker(3)));
    zoned.assert_warns("broker 3: 1 moving");
    zoned.catch_up();
    zoned.wait(600);
    assert_eq!(zoned.world.partition("t", 0).isr, broker_ids(&[1, 2, 6]));
    assert_eq!(zoned.world.image.leaving().count(), 0);
    zoned.assert_warns("has no replicas any more");
    assert!(
        zoned.survey().disks.is_none(),
        "a cluster at rest is not measured"
    );
}

#[test]
fn each_brake_keeps_the_replica_and_is_named() {
    type Cause = fn(&mut Zoned);
    let table: [(&str, Cause); 12] = [
        ("it is turned off", |it| it.declare("5", KEY, OFF)),
        ("it is turned off", |it| it.set("", KEY, OFF).unwrap()),
        ("that broker is drained", |it| {
            it.set("3", "broker.assignments", "replicas").unwrap();
        }),
        ("would crowd", |it| {
            it.set("6", "broker.assignments", "replicas").unwrap();
        }),
        ("would crowd", |it| it.stop(6)),
        ("more than a third", |it| {
            it.stop(4);
            it.stop(5);
        }),
        ("beyond 80 %", |it| it.room.extend([(6, Some(200))])),
        ("do not report", |it| it.room.extend([(1, None)])),
        ("set log.retention.ms=9 on broker 6", |it| {
            it.declare("12456", "log.retention.ms", "5");
            it.declare("3", "log.retention.ms", "9");
        }),
        ("broker 6 has not reported its settings", |it| {
            it.declare("12345", "log.retention.ms", "5");
        }),
        ("logs are damaged", |it| {
            for id in [2, 1] {
                it.world
                    .report_directory(id, DIRECTORY_DAMAGED, "t")
                    .unwrap();
            }
        }),
        ("no leader", |it| {
            for id in [2, 1] {
                it.world.report_directory(id, DIRECTORY_LOST, "t").unwrap();
            }
        }),
    ];
    for (words, cause) in table {
        let mut zoned = six_nodes();
        zoned.stop(3);
        cause(&mut zoned);
        let before = zoned.world.partition("t", 0).clone();
        zoned.wait(2);
        zoned.assert_warns(words);
        zoned.wait(600);
        assert_eq!(zoned.placement(), "123 456", "{words}");
        assert_eq!(*zoned.world.partition("t", 0), before, "{words}");
        zoned.assert_warns(words);
    }
    let mut three = Zoned::new("---").with("123");
    three.stop(3);
    three.wait(600);
    assert_eq!(three.placement(), "123");
    three.assert_warns("no other broker can take them");
}

#[test]
fn healing_elects_no_replica_that_lags() {
    let mut zoned = six_nodes();
    zoned.stop(1);
    zoned.stop(3);
    zoned.start(1);
    zoned.wait(30);
    assert_eq!(zoned.placement(), "126 456");
    let partition = zoned.world.partition("t", 0);
    assert_eq!(partition.leader, Some(broker(2)));
    assert_eq!(partition.isr, [broker(2)]);
}

#[test]
fn a_full_disk_is_no_reason_to_move() {
    let mut zoned = six_nodes();
    zoned.set("", "balance.enable", "true").unwrap();
    report_disk_state(&mut zoned.world, 3, Vacancy::Full);
    zoned.wait(600);
    assert_eq!(zoned.placement(), "123 456");
}

#[test]
fn an_offline_replica_is_replaced_only_if_its_directory_has_failed() {
    let mut zoned = Zoned::new("abcabc").with("123 453");
    zoned
        .world
        .report_directory(3, DIRECTORY_LOST, "t")
        .unwrap();
    zoned.wait(600);
    assert_eq!(zoned.placement(), "123 453");
    zoned.failed.insert(broker(3));
    zoned.wait(0);
    assert_eq!(zoned.placement(), "126 453");
}

#[test]
fn a_few_partitions_move_at_a_time_and_finished_moves_count_against_an_old_measurement() {
    let mut zoned = Zoned::new("abcc").with(&["123"; 12].join(" "));
    zoned.room.insert(4, Some(210));
    zoned.stop(3);
    zoned.wait(30);
    let survey = zoned.survey();
    zoned.wait(1);
    assert_eq!(zoned.placement().matches("124").count(), 8);
    zoned.catch_up();
    zoned.world.run(Command::MoveReplicas(survey));
    assert_eq!(zoned.placement().matches("124").count(), 10);
}

#[test]
fn a_crash_loop_adds_up_but_restarts_and_a_new_controller_begin_again() {
    type Between = fn(&mut Zoned);
    let table: [(Between, &str); 4] = [
        (|it| it.wait(1), "126 456"),
        (|it| it.wait(30), "123 456"),
        (Zoned::catch_up, "123 456"),
        (|it| it.clocks = crate::survey::Clocks::default(), "123 456"),
    ];
    for (between, expected) in table {
        let mut zoned = six_nodes();
        zoned.stop(3);
        zoned.wait(20);
        zoned.start(3);
        between(&mut zoned);
        zoned.wait(0);
        zoned.stop(3);
        zoned.wait(20);
        assert_eq!(zoned.placement(), expected);
    }
}

#[test]
fn the_first_node_of_a_returning_zone_waits_for_the_second() {
    let mut zoned = six_nodes();
    zoned.stop(3);
    zoned.stop(6);
    zoned.wait(600);
    zoned.start(3);
    zoned.wait(4);
    assert_eq!(zoned.placement(), "123 456");
    zoned.wait(1);
    assert_eq!(zoned.placement(), "123 453");
}

#[test]
fn a_decommission_waits_for_its_rack_for_30_minutes_and_for_space() {
    let mut zoned = Zoned::new("abcabc").with("123");
    zoned.stop(6);
    zoned.decommission(3).unwrap();
    zoned.wait(29);
    assert_eq!(zoned.placement(), "123");
    zoned.assert_warns("start or decommission broker 6");
    zoned.room.extend([(4, Some(0)), (5, Some(0))]);
    zoned.wait(1);
    zoned.assert_warns("no other broker has the space");
    zoned.room.insert(5, Some(1));
    zoned.wait(0);
    assert_eq!(zoned.placement(), "125");
}

#[test]
fn a_move_off_a_leaving_or_dead_broker_gets_another_target_even_with_healing_off() {
    for (is_leaving, is_full) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut zoned = Zoned::new("-----").with("123");
        zoned.set("", KEY, OFF).unwrap();
        zoned.world.reassign(Some(&[1, 2, 4])).unwrap();
        if is_leaving {
            zoned.decommission(3).unwrap();
        } else {
            zoned.stop(3);
        }
        if is_full {
            report_disk_state(&mut zoned.world, 4, Vacancy::Full);
        } else {
            zoned.stop(4);
        }
        zoned.wait(29);
        assert_eq!(zoned.placement(), "124");
        zoned.assert_warns("chooses other targets");
        zoned.wait(1);
        zoned.catch_up();
        assert_eq!(
            zoned.world.partition("t", 0).replicas,
            broker_ids(&[1, 2, 5])
        );
    }
}

#[test]
fn a_replica_that_a_move_would_drop_can_replace_a_dead_one() {
    let mut zoned = Zoned::new("----").with("123");
    zoned.world.reassign(Some(&[1, 2, 4])).unwrap();
    zoned.stop(2);
    report_disk_state(&mut zoned.world, 4, Vacancy::Full);
    zoned.wait(30);
    assert_eq!(zoned.placement(), "134");
}

#[test]
fn a_healthy_replica_stays_if_its_target_dies() {
    for (wait, balances, target, expected) in [
        ("1800000", "true", &[1, 2, 4][..], "123"),
        ("1800000", "false", &[1, 2, 4], "124"),
        (OFF, "true", &[1, 2, 4], "124"),
        ("1800000", "false", &[1, 2, 3, 4], "1235"),
    ] {
        let mut zoned = Zoned::new("-----").with("123");
        zoned.set("", KEY, wait).unwrap();
        zoned.set("", "balance.enable", balances).unwrap();
        zoned.world.reassign(Some(target)).unwrap();
        zoned.stop(4);
        zoned.wait(30);
        assert_eq!(zoned.placement(), expected);
    }
}

#[test]
fn a_dead_broker_blocks_balancing_only_with_replicas_or_a_vote() {
    let mut zoned = Zoned::new("---").with("1 1");
    zoned.set("", "balance.enable", "true").unwrap();
    zoned.stop(3);
    zoned.voters.insert(broker(3));
    zoned.wait(0);
    assert_eq!(zoned.placement(), "1 1");
    zoned.voters.clear();
    zoned.wait(0);
    assert_eq!(zoned.placement(), "1 2");
}

#[test]
fn an_upgraded_cluster_copies_nothing_until_healing_is_turned_on() {
    for is_node_dead in [false, true] {
        let mut zoned = Zoned::new("aabc").with("123");
        zoned.world = zoned.world.at_feature_level(26);
        zoned.set("", "balance.enable", "true").unwrap();
        assert!(matches!(
            zoned.set("", KEY, "1000"),
            Err(AlterConfigsError::Level { needed: 27, .. })
        ));
        if is_node_dead {
            zoned.stop(2);
        }
        zoned.wait(600);
        let updates = vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level: 27,
            change: FeatureChange::Upgrade,
        }];
        zoned.world.run(Command::UpdateFeatures(UpdateFeatures {
            updates,
            validate_only: false,
        }));
        zoned.wait(600);
        assert_eq!(zoned.placement(), "123");
        zoned.set("", KEY, "1800000").unwrap();
        zoned.wait(0);
        assert_eq!(zoned.placement(), "143");
    }
}

#[test]
fn a_voter_is_pinned_only_at_a_level_that_can_store_it() {
    let pin = || Command::AlterNodes(AlterNodes::Seats(vec![(broker(2), Seat::Pinned)]));
    let seat = |world: &TestCluster| world.image.node(broker(2)).map(|it| it.seat);
    let mut world = TestCluster::with_brokers(settings(), 3);
    world.run(pin());
    assert_eq!(seat(&world), Some(Seat::Pinned));
    let mut world = world.at_feature_level(26);
    assert_eq!(seat(&world), None);
    world.run(pin());
    assert_eq!(seat(&world), Some(Seat::Promised));
}

/// The partitions of `topic` that are being copied.
fn moving(zoned: &Zoned, topic: &str) -> usize {
    let partitions = zoned.world.topic(topic).partitions();
    partitions.filter(|(_, it)| it.is_reassigning()).count()
}

/// Regression: empty partitions refused writes until one of eight large copies had ended.
#[test]
fn partitions_that_refuse_writes_do_not_wait_for_much_larger_repairs() {
    let words = |word, count| vec![word; count].join(" ");
    let mut zoned = Zoned::new("abcabc")
        .with(&words("153", 9))
        .with_topic("other", "456");
    zoned.scale = 1000;
    zoned.sizes.insert("t".to_owned(), 10_000);
    let topics = [
        ("half", 5000),
        ("third", 3000),
        ("small", 100),
        ("tiny", 10),
        ("empty", 0),
    ];
    for (name, size) in topics {
        zoned = zoned.with_topic(name, &words("123", 9));
        zoned.sizes.insert(name.to_owned(), size);
    }

    // The other topics have two replicas in sync, so only eight repairs run.
    let large = (0..8).map(|partition| Reassignment {
        topic: "t".to_owned(),
        partition,
        replicas: Some(vec![1, 5, 6]),
    });
    zoned
        .world
        .run(Command::AlterReassignments(AlterReassignments {
            partitions: large.collect(),
            allows_other_factor: false,
        }));
    zoned.stop(3);
    zoned.wait(30);
    let counts = |zoned: &Zoned| topics.map(|(name, _)| moving(zoned, name));
    assert_eq!((moving(&zoned, "t"), counts(&zoned)), (8, [0; 5]));

    // Eight empty partitions are at most twice the size of every other, so those wait for them.
    zoned.stop(2);
    zoned.wait(0);
    assert_eq!((moving(&zoned, "t"), counts(&zoned)), (8, [0, 0, 0, 0, 8]));
}

#[test]
fn a_throttle_lasts_while_a_repair_copies_or_is_next_in_line() {
    let is_kept = Zoned::keeps_a_new_throttle;
    let mut zoned = Zoned::new("abcabc").with(&["123"; 20].join(" "));
    zoned.stop(3);
    assert!(!is_kept(&mut zoned), "no repair is due");
    zoned.assert_warns("a broker copies 32 MiB a second");
    zoned.wait(30);
    assert!(is_kept(&mut zoned), "eight repairs copy");
    zoned.assert_warns("a broker copies 976 KiB a second, or 32 MiB for");
    zoned.catch_up();
    assert!(is_kept(&mut zoned), "the others are next in line");
    zoned.set("", MARKER, END).unwrap();
    assert!(zoned.world.image.move_throttles().next().is_some());
    zoned.room.insert(6, Some(200));
    assert!(!is_kept(&mut zoned), "the others are blocked");
}

/// Regression: the new replica raised the derived minimum to 2, and transactions were refused.
#[test]
fn a_repair_does_not_put_a_partition_of_two_replicas_below_its_minimum() {
    let mut zoned = Zoned::new("----").with("12 34");
    zoned.stop(2);
    zoned.wait(30);
    let partition = zoned.world.partition("t", 0);
    assert_eq!((partition.replicas.len(), partition.isr.len()), (3, 1));
    assert!(!MinInsyncReplicas::Derived.is_missed_by(partition));
    assert!(MinInsyncReplicas::Given(2).is_missed_by(partition));
}

/// Regression: the move waited for a change of the ISR that never came.
#[test]
fn electing_the_only_target_completes_the_decommission_of_a_dead_broker() {
    let mut zoned = Zoned::new("--").with("1");
    zoned.stop(1);
    zoned.decommission(1).unwrap();
    zoned.wait(0);
    assert_eq!(zoned.world.partition("t", 0).replicas, broker_ids(&[2, 1]));
    zoned.world.run(Command::ElectReplica(ElectReplica {
        topic: "t".to_owned(),
        partition: 0,
        replica: 2,
        leader_epoch: None,
    }));
    assert_eq!(zoned.world.partition("t", 0).replicas, [broker(2)]);
}
