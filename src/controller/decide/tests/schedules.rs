//! Tests of the rules for the settings of a schedule topic, and for its target.

use ottla_config::Layers;
use ottla_config::schedule::{self, TargetFlaw};
use ottla_metadata::{GROUP_TOPIC, Overrides};

use super::*;

fn overrides(text: &str) -> Overrides {
    let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
    pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn world() -> TestCluster {
    TestCluster::with_brokers(settings(), 1)
        .with_named_topic("plain", &[1], &[])
        .with_named_topic("flushed", &[1], &[("flush.on.ack", "true")])
        .with_named_topic("later", &[1], &[("schedule.target", "plain")])
        .with_named_topic(GROUP_TOPIC, &[1], &[])
}

#[test]
fn a_target_is_an_ordinary_topic_that_is_as_durable_as_its_schedule() {
    let world = world();
    let fixed = StaticConfig::default();
    for (own, flaw) in [
        ("schedule.target=plain", None),
        ("schedule.target=flushed", None),
        ("schedule.target=flushed flush.on.ack=true", None),
        (
            "schedule.target=plain flush.on.ack=true",
            Some(TargetFlaw::LessDurable),
        ),
        (
            "schedule.target=plain flush.messages=1",
            Some(TargetFlaw::LessDurable),
        ),
        ("schedule.target=later", Some(TargetFlaw::Schedule)),
        (
            "schedule.target=__consumer_offsets",
            Some(TargetFlaw::Internal),
        ),
        ("schedule.target=_schemas", Some(TargetFlaw::Internal)),
        ("schedule.target=missing", Some(TargetFlaw::Missing)),
    ] {
        let found =
            schedule::find_target(&world.image, &Layers::of_static(&fixed), &overrides(own));
        assert_eq!(found.err().map(|it| it.flaw), flaw, "{own}");
    }
}

#[test]
fn nothing_that_decides_a_due_time_or_keeps_a_record_can_change() {
    let world = world();
    let old = overrides("schedule.target=plain");
    for (new, refusal) in [
        (
            "schedule.target=plain schedule.paused=true schedule.delay.max.ms=1000",
            None,
        ),
        (
            "schedule.target=plain retention.ms=-1 schedule.delay.ms=0",
            None,
        ),
        (
            "schedule.target=plain schedule.delay.ms=1",
            Some("schedule.delay.ms"),
        ),
        (
            "schedule.target=plain schedule.replace=true",
            Some("schedule.replace"),
        ),
        (
            "schedule.target=plain retention.ms=1",
            Some("retention.ms=-1"),
        ),
        (
            "schedule.target=plain cleanup.policy=compact",
            Some("cleanup.policy=delete"),
        ),
        (
            "schedule.target=plain message.timestamp.type=CreateTime",
            Some("LogAppendTime"),
        ),
        (
            "schedule.target=flushed",
            Some("only when a topic is created"),
        ),
        ("", Some("only when a topic is created")),
    ] {
        let found = schedule::check(&world.image, "later", Some(&old), &mut overrides(new));
        match (found, refusal) {
            (Ok(()), None) => {}
            (Err(error), Some(words)) if error.to_string().contains(words) => {}
            other => panic!("{new}: {other:?}"),
        }
    }
}

#[test]
fn an_ordinary_topic_stores_no_setting_of_schedules() {
    let world = world();
    let mut defaults = overrides("schedule.paused=false retention.ms=1");
    schedule::check(&world.image, "t", None, &mut defaults).unwrap();
    assert_eq!(defaults, overrides("retention.ms=1"));
    schedule::check(
        &world.image,
        "t",
        None,
        &mut overrides("schedule.paused=true"),
    )
    .unwrap_err();
}

#[test]
fn a_schedule_needs_its_feature_level() {
    let world =
        TestCluster::with_brokers(settings(), 1).at_feature_level(Feature::Schedules.level() - 1);
    let found = schedule::check(
        &world.image,
        "t",
        None,
        &mut overrides("schedule.target=plain"),
    );
    assert_eq!(found, Err(schedule::ScheduleError::Level));
}
