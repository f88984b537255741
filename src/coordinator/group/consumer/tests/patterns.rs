//! Subscriptions by regular expression.

use super::*;
use crate::group::request::Sight;

fn join_heartbeat_with_regex(member: &str, pattern: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        topics: None,
        topics_regex: Some(pattern.into()),
        ..join_heartbeat(member, &[])
    }
}

#[test]
fn a_pattern_subscribes_to_all_matching_topics() {
    let mut world = World::new(&[("ta", 1), ("tb", 1), ("u", 1), ("__consumer_offsets", 1)]);
    let heard = world.heartbeat_ok(&join_heartbeat_with_regex("m", "t."));
    assert_eq!(heard.assignment.unwrap().len(), 2);
    let subscribed = world.group.subscribed_topics();
    let is_subscribed = |name: &str| subscribed.iter().any(|topic| &***topic == name);
    assert!(is_subscribed("ta") && !is_subscribed("u"));
    // As in Kafka, a pattern matches internal topics too.
    let heard = world.heartbeat_ok(&join_heartbeat_with_regex("m", ".*"));
    assert_eq!((heard.epoch, heard.assignment.unwrap().len()), (2, 4));
    assert_eq!(world.group.subscribed_topics().len(), 4);
}

#[test]
fn a_pattern_matches_only_authorized_topics() {
    let limited = |heartbeat| ConsumerHeartbeat {
        sight: Some(Sight::new(|topic| !topic.ends_with("secret"))),
        ..heartbeat
    };
    let mut world = World::new(&[("ta", 1), ("t-secret", 1)]);
    let heard = world.heartbeat_ok(&limited(join_heartbeat_with_regex("m", "t.*")));
    assert_eq!(heard.assignment.unwrap().len(), 1);
    world.create_topic("tb", 1);
    world.create_topic("tb-secret", 1);
    world.advance_seconds(11);
    let heard = world.heartbeat_ok(&limited(bare_heartbeat("m", 1)));
    assert_eq!(heard.assignment.unwrap().len(), 2);
}

#[test]
fn a_member_can_subscribe_by_both_pattern_and_name() {
    let mut world = World::new(&[("ta", 1), ("u", 1)]);
    let both = ConsumerHeartbeat {
        topics_regex: Some("t.*".into()),
        ..join_heartbeat("m", &["u"])
    };
    assert_eq!(world.heartbeat_ok(&both).assignment.unwrap().len(), 2);
}

#[test]
fn an_invalid_pattern_is_rejected_and_changes_nothing() {
    let mut world = World::new(&[("t", 1)]);
    let refused = world.heartbeat_err(&join_heartbeat_with_regex("m", "t("));
    assert!(matches!(refused, GroupError::InvalidRegularExpression(_)));
    assert!(world.group.is_nothing());
    // A join with an invalid pattern must not replace a static member that has left temporarily
    // (epoch -2).
    world.heartbeat_ok(&with_instance_id("i", join_heartbeat("m", &["t"])));
    world.heartbeat_ok(&with_instance_id("i", bare_heartbeat("m", -2)));
    world.heartbeat_err(&with_instance_id("i", join_heartbeat_with_regex("n", "[")));
    assert_eq!(world.current_assignment("m").epoch, -2);
}

#[test]
fn patterns_are_matched_against_new_topics_at_most_every_ten_seconds() {
    let mut world = World::new(&[("ta", 1)]);
    world.heartbeat_ok(&join_heartbeat_with_regex("m", "t.*"));
    world.create_topic("tb", 1);
    world.advance_seconds(10);
    assert_eq!(world.heartbeat_ok(&bare_heartbeat("m", 1)).assignment, None);
    world.advance_seconds(1);
    let heard = world.heartbeat_ok(&bare_heartbeat("m", 1));
    assert_eq!((heard.epoch, heard.assignment.unwrap().len()), (2, 2));
    let written = world.log.len();
    world.advance_seconds(11);
    world.heartbeat_ok(&bare_heartbeat("m", 2));
    assert_eq!(world.log.len(), written, "nothing is new");
}

#[test]
fn a_deleted_topic_is_unassigned_before_the_pattern_refresh() {
    let mut world = World::new(&[("ta", 1), ("tb", 1)]);
    world.heartbeat_ok(&join_heartbeat_with_regex("m", "t.*"));
    world.delete_topic("tb");
    let heard = world.heartbeat_ok(&bare_heartbeat("m", 1));
    assert_eq!(heard.assignment.unwrap().len(), 1);
}

#[test]
fn a_failover_refreshes_the_patterns_immediately() {
    let mut world = World::new(&[("ta", 1)]);
    world.heartbeat_ok(&join_heartbeat_with_regex("m", "t.*"));
    world.create_topic("tb", 1);
    world.fail_over();
    assert_eq!(
        world
            .heartbeat_ok(&bare_heartbeat("m", 1))
            .assignment
            .unwrap()
            .len(),
        2
    );
}

#[test]
fn a_pattern_without_subscribers_is_deleted() {
    let mut world = World::new(&[("ta", 1)]);
    world.heartbeat_ok(&join_heartbeat_with_regex("m", "t.*"));
    world.heartbeat_ok(&join_heartbeat_with_regex("n", "t.*"));
    world.heartbeat_ok(&bare_heartbeat("n", -1));
    assert_eq!(world.group.durable_state.resolved_patterns().len(), 1);
    // Sending an empty string as the pattern ends the member's pattern subscription.
    let epoch = world.current_assignment("m").epoch;
    let no_more = ConsumerHeartbeat {
        topics_regex: Some("".into()),
        ..bare_heartbeat("m", epoch)
    };
    let heard = world.heartbeat_ok(&no_more);
    assert_eq!(heard.assignment, Some(Partitions::new()));
    assert!(world.group.durable_state.resolved_patterns().is_empty());
    world.heartbeat_ok(&join_heartbeat_with_regex("o", "ta"));
    world.heartbeat_ok(&bare_heartbeat("o", -1));
    assert!(world.group.durable_state.resolved_patterns().is_empty());
}

#[test]
fn a_loaded_group_resolves_its_unresolved_patterns() {
    let mut world = World::new(&[("ta", 1)]);
    world.heartbeat_ok(&join_heartbeat_with_regex("m", "t.*"));
    let forget = Fact::ConsumerRegex("t.*".into(), None);
    world.run_on_group(|group, _, fx| group.write_fact(forget, fx));
    world.fail_over();
    world.heartbeat_ok(&bare_heartbeat("m", 1));
    assert_eq!(world.group.durable_state.resolved_patterns().len(), 1);
}

/// Regression: a member that sent a new pattern with each heartbeat made the coordinator scan all
/// topic names each time.
#[test]
fn new_patterns_beyond_the_limit_wait_for_the_next_refresh() {
    let mut world = World::new(&[("ta", 1)]);
    let mut epoch = JOIN_EPOCH;
    for n in 0..20 {
        let changed = ConsumerHeartbeat {
            epoch,
            ..join_heartbeat_with_regex("m", &format!("ta|x{n}"))
        };
        epoch = world.heartbeat_ok(&changed).epoch;
        assert_eq!(
            world.group.durable_state.resolved_patterns().len(),
            usize::from(n < 4),
            "{n}"
        );
    }
    assert_eq!(world.current_assignment("m").assigned, Partitions::new());
    // Although matching new patterns is now postponed, an invalid pattern is still refused
    // immediately.
    let bad = ConsumerHeartbeat {
        epoch,
        ..join_heartbeat_with_regex("m", "(")
    };
    world.heartbeat_err(&bad);
    world.advance_seconds(11);
    let heard = world.heartbeat_ok(&bare_heartbeat("m", epoch));
    assert_eq!(heard.assignment, Some(world.partitions("ta", &[0])));
    assert!(
        world
            .group
            .durable_state
            .resolved_patterns()
            .contains_key("ta|x19")
    );
    // After the refresh, new patterns are resolved immediately again.
    let other = join_heartbeat_with_regex("n", "ta|y");
    world.heartbeat_ok(&other);
    assert_eq!(world.group.durable_state.resolved_patterns().len(), 2);
}
