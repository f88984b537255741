//! Tests which throttles the controller removes, and when.

use ottla_config::move_throttle::{BEGIN, DIRECTORY_RATE, END, LEADERS, MARKER, RATES};
use ottla_storage::time::MonoMillis;

use super::reassignments::{reassign_to, set_isr, world_with_replicas};
use super::*;
use crate::follow_ups::DelayedCommandTimers;

const THROTTLE_RATE_KEY: &str = RATES[0];

/// A command that sets the config `key`. The list of throttled leaders is set on the topic "t", and
/// any other key is set on broker 1.
fn command_that_sets_config(key: &str, value: &str, is_for_move: bool) -> Command {
    let resource = if key == LEADERS {
        NamedResource::Topic("t".to_owned())
    } else {
        NamedResource::Broker("1".to_owned())
    };
    let set = |key: &str, value: &str| (key.to_owned(), ConfigOp::Set(Some(value.to_owned())));
    let mut ops = vec![set(key, value)];
    ops.extend(is_for_move.then(|| set(MARKER, BEGIN)));
    let change = ConfigChange::Incremental(ops);
    Command::AlterConfigs(AlterConfigs {
        resources: vec![AlterResource { resource, change }],
        validate_only: false,
    })
}

/// Sets `key` to each space-separated value in `steps`, in order. A leading `+` marks the value as
/// a temporary throttle for a replica move.
fn set_config_values(world: &mut TestCluster, key: &str, steps: &str) {
    for step in steps.split(' ') {
        let command =
            command_that_sets_config(key, step.trim_start_matches('+'), step.starts_with('+'));
        assert_eq!(world.run(command), Outcome::AlterConfigs(vec![Ok(())]));
    }
}

fn end_throttles_and_get_config(world: &mut TestCluster, key: &str) -> Option<String> {
    world.run(Command::EndThrottles(Arc::default()));
    let mut configs = world.image.configs().iter();
    configs.find_map(|(_, values)| values.get(key).cloned())
}

#[test]
fn only_throttles_that_were_set_for_a_move_are_removed() {
    for (key, steps, left) in [
        (THROTTLE_RATE_KEY, "+5", None),
        (THROTTLE_RATE_KEY, "+5 +6", None),
        (THROTTLE_RATE_KEY, "9", Some("9")),
        (THROTTLE_RATE_KEY, "9 +9", Some("9")),
        (THROTTLE_RATE_KEY, "9 +5 +6", Some("9")),
        (THROTTLE_RATE_KEY, "9 +5 7", Some("7")),
        (THROTTLE_RATE_KEY, "+5 7 +6", Some("7")),
        (LEADERS, "+0:1 +0:1,0:2", None),
        (LEADERS, "* +*", Some("*")),
        (LEADERS, "0:1 +*", Some("0:1")),
        (LEADERS, "+0:1 *", Some("*")),
        (LEADERS, "0:1 +0:1,0:2 0:1,0:2,0:3", Some("0:1,0:3")),
    ] {
        let mut world = world_with_replicas(&[1]);
        set_config_values(&mut world, key, steps);
        assert_eq!(
            end_throttles_and_get_config(&mut world, key).as_deref(),
            left,
            "{steps}"
        );
        assert_eq!(world.image.move_throttles().count(), 0, "{steps}");
    }
}

#[test]
fn a_throttle_stays_during_a_reassignment_or_a_decommission() {
    let mut world = world_with_replicas(&[1]);
    set_config_values(&mut world, LEADERS, "+*");
    set_config_values(&mut world, THROTTLE_RATE_KEY, "+5");
    let remaining = |world: &mut TestCluster| {
        [LEADERS, THROTTLE_RATE_KEY].map(|key| end_throttles_and_get_config(world, key).is_some())
    };
    set_config_values(&mut world, "broker.assignments", "none");
    assert_eq!(remaining(&mut world), [true, true]);
    set_config_values(&mut world, "broker.assignments", "all");
    reassign_to(&mut world, &[1, 2]);
    assert_eq!(remaining(&mut world), [true, true]);
    set_isr(&mut world, &[1, 2]);
    assert_eq!(remaining(&mut world), [false, false]);
}

#[test]
fn deleting_a_topic_removes_its_throttle() {
    let mut world = world_with_replicas(&[1]);
    set_config_values(&mut world, LEADERS, "0:1 +*");
    let id = world.topic("t").id().to_bytes();
    world.apply(vec![Record::TopicRemoval { id }]);
    assert_eq!(end_throttles_and_get_config(&mut world, LEADERS), None);
    assert_eq!(world.image.move_throttles().count(), 0);
}

#[test]
fn the_throttle_for_directory_moves_stays_until_its_removal_is_requested() {
    let mut world = world_with_replicas(&[1]);
    set_config_values(&mut world, DIRECTORY_RATE, "9 +5");
    assert_eq!(
        end_throttles_and_get_config(&mut world, DIRECTORY_RATE).unwrap(),
        "5"
    );
    set_config_values(&mut world, MARKER, END);
    assert_eq!(
        end_throttles_and_get_config(&mut world, DIRECTORY_RATE).unwrap(),
        "9"
    );
}

#[test]
fn a_lower_feature_level_neither_removes_nor_accepts_move_throttles() {
    let mut world = world_with_replicas(&[1]);
    set_config_values(&mut world, THROTTLE_RATE_KEY, "+5");
    let mut world = world.at_feature_level(Feature::MoveThrottles.level() - 1);
    world.run(command_that_sets_config(THROTTLE_RATE_KEY, "6", true));
    assert_eq!(
        end_throttles_and_get_config(&mut world, THROTTLE_RATE_KEY).unwrap(),
        "5"
    );
}

#[test]
fn a_new_throttle_postpones_the_removal_of_unneeded_throttles() {
    let at = |second| MonoMillis::ZERO.saturating_add(Duration::from_secs(second));
    let mut world = world_with_replicas(&[1]);
    set_config_values(&mut world, THROTTLE_RATE_KEY, "+5");
    let mut timers = DelayedCommandTimers::default();
    timers.update_timers(at(0), &world.settings, &world.image);
    assert_eq!(timers.next_deadline(), at(5));
    timers.postpone_throttle_removal(
        at(4),
        &world.image,
        &command_that_sets_config(THROTTLE_RATE_KEY, "5", true),
    );
    let mut due = |seconds| timers.take_due_commands(at(seconds), &world.image, &Arc::default());
    assert!(due(8).is_empty());
    assert!(matches!(due(9)[..], [Command::EndThrottles(_)]));
}
