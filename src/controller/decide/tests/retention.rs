//! Moves and new partitions while the brokers' defaults for retention differ (invariant H3).

use std::collections::BTreeSet;

use super::reassignments::alter_reassignment;
use super::zoned::Zoned;
use super::*;

const RETENTION: &str = "log.retention.ms";

/// The brokers with the digits `for_ever` keep all records, and the others a week's.
fn differing(racks: &str, for_ever: &str) -> Zoned {
    let mut zoned = Zoned::new(racks);
    zoned.declare(&"123456789"[..racks.len()], RETENTION, "604800000");
    zoned.declare(for_ever, RETENTION, "-1");
    zoned
}

/// The refusal of a move of partition 0, or an empty text.
fn refusal(zoned: &mut Zoned, target: &[i32]) -> String {
    let result = alter_reassignment(&mut zoned.world, Some(target), true);
    result.err().map_or_default(|it| it.to_string())
}

/// Regression: Kafka's request moved a topic to new nodes, which deleted all its records.
#[test]
fn a_move_is_refused_if_no_target_keeps_as_much_as_the_present_replicas() {
    let table: [(&str, &[i32], bool); 6] = [
        ("12", &[3, 4], true),
        ("13", &[3], true),
        ("12", &[2, 3], false),
        ("13", &[2, 4], false),
        ("13", &[3, 1], false),
        ("34", &[1, 2], false),
    ];
    for (replicas, target, is_refused) in table {
        let mut zoned = differing("----", "12").with(replicas);
        let said = refusal(&mut zoned, target);
        let advises = said.contains("set retention.ms=-1 on the topic");
        assert_eq!(advises, is_refused, "{replicas} {target:?}: {said}");
        assert_eq!(zoned.placement() == replicas, is_refused, "{said}");
    }
}

#[test]
fn a_topic_with_a_value_of_its_own_moves_anywhere() {
    let mut zoned = differing("--", "1");
    zoned.world = zoned
        .world
        .with_configured_topic(&[1], &[("retention.ms", "-1")]);
    assert_eq!(refusal(&mut zoned, &[2]), "");
}

#[test]
fn a_broker_with_unknown_settings_cannot_be_the_only_one_to_keep_the_records() {
    let mut zoned = Zoned::new("---").with("12");
    zoned.declare("12", RETENTION, "-1");
    assert!(refusal(&mut zoned, &[3]).contains("has not reported its settings"));
    assert_eq!(refusal(&mut zoned, &[2, 3]), "");
}

#[test]
fn a_move_that_is_under_way_can_be_repeated_and_cancelled_whatever_its_target_keeps() {
    for after in ["1", "2"] {
        let mut zoned = differing("--", "12").with("1");
        assert_eq!(refusal(&mut zoned, &[2]), "");
        zoned.declare("12", RETENTION, "604800000");
        zoned.declare(after, RETENTION, "-1");
        assert_eq!(refusal(&mut zoned, &[2]), "");
        alter_reassignment(&mut zoned.world, None, true).unwrap();
        assert_eq!(zoned.placement(), "1");
    }
}

/// Regression: a decommission that had waited took the only destination, which kept less.
#[test]
fn a_decommission_waits_for_a_broker_that_keeps_as_much() {
    let mut zoned = differing("--", "1").with("1");
    zoned.decommission(1).unwrap();
    zoned.wait(1);
    assert_eq!(zoned.placement(), "1");
    zoned.assert_warns("broker 2 keeps fewer records");
    zoned.declare("2", RETENTION, "-1");
    zoned.wait(1);
    assert_eq!(zoned.placement(), "2");
}

/// The digits of the brokers that have a replica of "t".
fn holders(zoned: &Zoned) -> String {
    let digits: BTreeSet<_> = zoned.placement().replace(' ', "").chars().collect();
    digits.into_iter().collect()
}

/// Regression: the partitions that lay only on new nodes kept less than their topic described.
#[test]
fn new_partitions_avoid_brokers_that_keep_less_unless_that_costs_a_replica_or_a_rack() {
    for (racks, for_ever, stopped, factor, expected) in [
        ("abcabc", "123", None, 3, "123"),
        ("abcabc", "1", None, 1, "1"),
        ("abcab", "12", None, 3, "123"),
        ("aaab", "123", None, 3, "1234"),
        ("---", "1", None, 3, "123"),
        ("--", "1", Some(1), 1, "2"),
        ("----", "123", Some(1), 3, "234"),
        ("----", "1", Some(1), 1, "234"),
        ("---", "", None, 1, "123"),
    ] {
        let mut zoned = differing(racks, for_ever);
        if let Some(id) = stopped {
            zoned.stop(id);
        }
        let topic = new_topic_with_counts("t", 12, factor);
        zoned.world.create_topic(topic).unwrap();
        assert_eq!(holders(&zoned), expected, "{racks} {for_ever}");
    }
}

#[test]
fn added_partitions_keep_as_much_as_the_present_ones() {
    for (replicas, expected) in [("1", "12"), ("3", "1234")] {
        let mut zoned = differing("----", "12").with(replicas);
        let more = MorePartitions {
            topic: "t".to_owned(),
            total: 9,
            assignments: None,
        };
        zoned.world.run(Command::CreatePartitions(CreatePartitions {
            topics: vec![more],
            validate_only: false,
        }));
        assert_eq!(holders(&zoned), expected);
    }
}
