//! Automatic balancing beside brokers whose settings differ (invariant H3), and its throttle.

use ottla_metadata::image::Vacancy;

use super::directory_states::report_disk_state;
use super::zoned::Zoned;

const RETENTION: &str = "log.retention.ms";

/// Broker 1 has both partitions, and broker 2 none.
fn uneven() -> Zoned {
    let mut zoned = Zoned::new("--").with("1 1");
    zoned.set("", "balance.enable", "true").unwrap();
    zoned
}

/// Regression: the partitions moved to new nodes with the default retention, which deleted records.
#[test]
fn a_new_broker_gets_replicas_once_it_has_declared_settings_that_keep_as_much() {
    let mut zoned = uneven();
    zoned.declare("1", RETENTION, "-1");
    zoned.wait(1);
    zoned.assert_warns("broker 2 has not reported its settings");
    zoned.declare("2", RETENTION, "604800000");
    zoned.wait(1);
    assert_eq!(zoned.placement(), "1 1");
    zoned.assert_warns("set log.retention.ms=-1 on broker 2 and restart it");
    zoned.declare("2", RETENTION, "-1");
    zoned.wait(1);
    assert_eq!(zoned.placement(), "1 2");
    assert_eq!(zoned.warnings(), "");
}

#[test]
fn a_dynamic_setting_of_the_cluster_or_a_missing_key_blocks_nothing() {
    for (key, dynamic) in [(RETENTION, Some("1000")), ("num.partitions", None)] {
        let mut zoned = uneven();
        zoned.declare("1", RETENTION, "-1");
        zoned.declare("2", key, "7");
        if let Some(value) = dynamic {
            zoned.set("", RETENTION, value).unwrap();
        }
        zoned.wait(1);
        assert_eq!(zoned.placement(), "1 2", "{key}");
    }
}

/// Regression: healing does not replace the replicas of a drained broker, but it got more of them.
#[test]
fn a_drained_broker_gets_no_replica() {
    let mut zoned = uneven();
    zoned.set("2", "broker.assignments", "replicas").unwrap();
    zoned.wait(1);
    assert_eq!(zoned.placement(), "1 1");
}

/// Regression: the move held up all balancing until an operator cancelled it.
#[test]
fn a_move_to_a_disk_that_stays_full_is_taken_back() {
    let mut zoned = uneven();
    zoned.wait(1);
    report_disk_state(&mut zoned.world, 2, Vacancy::Full);
    zoned.wait(29);
    assert_eq!(zoned.placement(), "1 2");
    zoned.wait(1);
    assert_eq!(zoned.placement(), "1 1");
}

/// Regression: the rate ended as soon as the next moves concerned other topics.
#[test]
fn a_throttle_lasts_while_balancing_has_further_copies() {
    let mut zoned = Zoned::new("------").with(&["1"; 12].join(" "));
    assert!(!zoned.keeps_a_new_throttle(), "balancing is off");
    zoned.set("", "balance.enable", "true").unwrap();
    for _ in 0..2 {
        assert!(zoned.keeps_a_new_throttle(), "moves are next in line");
        zoned.wait(0);
        assert!(zoned.keeps_a_new_throttle(), "they copy");
        zoned.catch_up();
    }
    assert!(!zoned.keeps_a_new_throttle(), "the brokers are even");
}
