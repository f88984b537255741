//! Tests the limits on the work that a large group causes on the coordinator's thread.

use std::sync::Arc;

use super::*;

fn assignor_run_count(world: &World) -> usize {
    let is_target = |record: &&Record| matches!(record.fact, Fact::ConsumerTargetEpoch(_));
    world.log.iter().filter(is_target).count()
}

/// Regression: each join computed the whole assignment, so the work grew quadratically with the
/// number of joins.
#[test]
fn simultaneous_joins_to_a_large_group_run_the_assignor_once() {
    // Each case has the partition count, whether the operator has explicitly set the assignment
    // interval to 0, and the expected number of assignor runs for ten joins. The group counts as
    // large with 1,200 partitions, but not with 800.
    for (partition_count, is_given, expected) in
        [(800, false, 10), (1200, false, 1), (1200, true, 10)]
    {
        let mut world = World::new(&[("t", partition_count)]);
        world.settings.consumer.is_assignment_interval_given = is_given;
        for number in 0..10 {
            world.heartbeat_ok(&join_heartbeat(&format!("m{number}"), &["t"]));
        }
        assert_eq!(assignor_run_count(&world), expected, "{partition_count}");
        world.advance_seconds(1);
        world.heartbeat_ok(&bare_heartbeat("m0", world.current_assignment("m0").epoch));
        let share = world.target_assignment("m9")[&world.topic_id("t")].len();
        assert_eq!(i32::try_from(share), Ok(partition_count / 10));
    }
}

#[test]
fn equal_subscriptions_are_stored_and_hashed_once() {
    let mut world = World::new(&[("t", 1), ("u", 1)]);
    world.heartbeat_ok(&join_heartbeat("a", &["t", "u"]));
    // Put a fake value in the cached hash. The value survives only as long as the group does not
    // hash its topics again.
    world.group.cached_topics_hash = Some(7);
    world.heartbeat_ok(&join_heartbeat("b", &["t", "u"]));
    world.heartbeat_ok(&join_heartbeat("c", &["t"]));
    let topics = |id: &str| &world.group.durable_state.member(&id.into()).unwrap().topics;
    assert!(Arc::ptr_eq(topics("a"), topics("b")));
    world.heartbeat_ok(&bare_heartbeat("a", LEAVE_EPOCH));
    assert_eq!(world.group.durable_state.metadata_hash(), 7);
    world.heartbeat_ok(&bare_heartbeat("b", LEAVE_EPOCH));
    assert_ne!(world.group.durable_state.metadata_hash(), 7);
    assert_eq!(world.group.subscribed_topics().len(), 1);
}

#[test]
fn members_that_time_out_together_are_removed_over_several_ticks() {
    let mut world = World::new(&[("t", 1)]);
    world.settings.work_at_once = 2 * pace::WORK_UNITS_PER_MEMBER;
    for member in ["a", "b", "c", "d", "e"] {
        world.heartbeat_ok(&join_heartbeat(member, &["t"]));
    }
    let mut left = Vec::new();
    while let Some(at) = world.group.next_deadline() {
        assert!(at.as_millis() > world.now);
        world.now = at.as_millis();
        world.run_on_group(ConsumerGroup::tick);
        left.push(world.group.durable_state.members().len());
    }
    assert_eq!(left, [3, 1, 0]);
}

#[test]
fn a_heartbeat_resolves_only_a_few_patterns() {
    let mut world = World::new(&[("t", 1)]);
    for number in 0..10 {
        world.heartbeat_ok(&ConsumerHeartbeat {
            topics_regex: Some(format!("u|x{number}").into()),
            ..join_heartbeat(&format!("m{number}"), &[])
        });
    }
    world.create_topic("u", 1);
    world.advance_seconds(11);
    let mut resolved = Vec::new();
    for _ in 0..3 {
        world.heartbeat_ok(&bare_heartbeat("m0", world.current_assignment("m0").epoch));
        let patterns = world.group.durable_state.resolved_patterns().values();
        resolved.push(patterns.filter(|it| it.topics.contains("u")).count());
    }
    assert_eq!(resolved, [4, 8, 10]);
}
