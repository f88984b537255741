//! Tests the expiry of offsets whose last commit is older than the retention period.

use ottla_storage::batch::BatchView;

use super::conversion::{classic_join_request, join_heartbeat, send_heartbeat};
use super::*;
use crate::group::request::ConsumerHeartbeat;
use crate::runtime::{Machine as _, Output};
use crate::{GroupMachine, batch};

const RETENTION: Duration = Duration::from_secs(20);
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Creates the group "g" with these members, and with an offset in "t" that is older than the
/// retention period.
fn world_with_old_offset(members: Vec<ConsumerHeartbeat>) -> World {
    let mut world = World::new();
    world.settings.offsets_retention = RETENTION;
    world.settings.offsets_retention_check_interval = EXPIRY_CHECK_INTERVAL;
    world.fail_over();
    world.complete_request(commit_request("g", 7));
    for member in members {
        send_heartbeat(&mut world, member).unwrap();
    }
    assert_eq!(
        world.wait_and_fetch_offset(RETENTION + EXPIRY_CHECK_INTERVAL),
        Some(7)
    );
    world
}

fn send_leave_heartbeat(world: &mut World, member: &str) {
    let leaving = ConsumerHeartbeat {
        epoch: -1,
        ..join_heartbeat(member)
    };
    send_heartbeat(world, leaving).unwrap();
}

impl World {
    fn wait_and_fetch_offset(&mut self, wait: Duration) -> Option<i64> {
        self.tick_after(wait);
        self.run_until_idle();
        self.fetch_committed_offset("g", false)
    }
}

/// Regression: for an empty consumer group, the retention period ran from each offset's commit, not
/// from when the group became empty. The group therefore lost old offsets when its only member
/// restarted.
#[test]
fn an_empty_consumer_group_keeps_its_offsets_for_the_whole_retention() {
    // A pattern that matches "t" must keep the offset in "t" from expiring, even though that topic
    // is not in the metadata.
    let by_pattern = ConsumerHeartbeat {
        topics: Some([].into()),
        topics_regex: Some("t.*".into()),
        ..join_heartbeat("m")
    };
    for member in [join_heartbeat("m"), by_pattern] {
        let mut world = world_with_old_offset(vec![member]);
        send_leave_heartbeat(&mut world, "m");
        let almost = RETENTION.saturating_sub(EXPIRY_CHECK_INTERVAL);
        assert_eq!(world.wait_and_fetch_offset(almost), Some(7));
        assert_eq!(world.shard.take_expiry_log_message(false), None);
        assert_eq!(world.wait_and_fetch_offset(EXPIRY_CHECK_INTERVAL), None);
        assert_eq!(world.shard.group_count(), 0);
        let line = r#"groups ["g"] in topics ["t"], because the group has had no members for offsets.retention.minutes"#;
        assert_eq!(world.shard.take_expiry_log_message(false).unwrap(), line);
    }
}

#[test]
fn the_progress_of_schedule_topics_never_expires() {
    use ottla_metadata::schedules::GROUP;
    let mut world = world_with_old_offset(vec![join_heartbeat("m")]);
    world.complete_request(commit_request(GROUP, 5));
    send_leave_heartbeat(&mut world, "m");
    assert_eq!(world.wait_and_fetch_offset(RETENTION * 2), None);
    assert_eq!(world.fetch_committed_offset(GROUP, false), Some(5));
}

#[test]
fn an_unfinished_classic_join_does_not_expire_a_consumer_groups_offsets_early() {
    let mut world = world_with_old_offset(vec![join_heartbeat("m")]);
    send_leave_heartbeat(&mut world, "m");
    world.complete_request(Request::Join(classic_join_request("", None, &["t"])));
    assert_eq!(world.wait_and_fetch_offset(EXPIRY_CHECK_INTERVAL), Some(7));
    world.fail_over();
    assert_eq!(world.wait_and_fetch_offset(EXPIRY_CHECK_INTERVAL), Some(7));
    assert_eq!(world.wait_and_fetch_offset(RETENTION), None);
}

#[test]
fn offsets_do_not_expire_immediately_after_the_last_subscriber_leaves() {
    let other = ConsumerHeartbeat {
        topics: Some(["u".into()].into()),
        ..join_heartbeat("n")
    };
    let mut world = world_with_old_offset(vec![join_heartbeat("m"), other]);
    world.tick_after(EXPIRY_CHECK_INTERVAL / 2);
    send_leave_heartbeat(&mut world, "m");
    assert_eq!(
        world.wait_and_fetch_offset(EXPIRY_CHECK_INTERVAL / 2),
        Some(7)
    );
    assert_eq!(world.wait_and_fetch_offset(EXPIRY_CHECK_INTERVAL), None);
}

/// The retention period of a group's offsets runs from the time when the group became empty, even
/// after a coordinator failover. It does not run from the offset commit or from the failover.
#[test]
fn the_time_at_which_a_group_became_empty_is_read_from_the_log() {
    let mut world = world_with_old_offset(vec![join_heartbeat("m")]);
    send_leave_heartbeat(&mut world, "m");
    let mut left_at = WallMillis::ZERO;
    world.call_shard(|_, cx, _| left_at = cx.wall);
    let bytes = batch::encode(&world.log, left_at).unwrap();
    let cx_after = |wait: Duration| Cx {
        now: MonoMillis::ZERO.saturating_add(wait),
        wall: left_at.saturating_add(wait),
        expiry: left_at.saturating_add(wait),
        image: &world.image,
        settings: &world.settings,
    };
    for (age, is_expired) in [(RETENTION / 2, false), (RETENTION, true)] {
        let mut machine = GroupMachine::default();
        machine.replay(&BatchView::parse(&bytes).unwrap()).unwrap();
        machine.start(&cx_after(age.saturating_sub(EXPIRY_CHECK_INTERVAL)));
        machine.handle(&cx_after(age), Event::Tick);
        let outputs = machine.flush(&cx_after(age)).unwrap();
        let is_writing = outputs.iter().any(|it| matches!(it, Output::Append(_)));
        assert_eq!(is_writing, is_expired, "{age:?}");
    }
}

#[test]
fn all_expired_groups_are_named_in_a_few_log_messages() {
    let mut world = World::new();
    let names: Vec<_> = (0..2000).map(|n| format!("group-{n:04}")).collect();
    for name in &names {
        world.send_request(commit_request(name, 7));
    }
    world.run_until_idle();
    let mut lines = Vec::new();
    world.tick_after(world.settings.offsets_retention);
    for _ in 0..20 {
        lines.extend(world.shard.take_expiry_log_message(false));
        world.append_batches();
        world.advance_high_watermark();
        world.handle_event(Event::Tick);
    }
    assert!((2..=5).contains(&lines.len()), "{}", lines.len());
    assert_eq!(lines.concat().matches("group-").count(), names.len());
}
