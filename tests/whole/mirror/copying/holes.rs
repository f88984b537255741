//! Records that the copy has lost and the source still has.

use serde_json::json;

use super::tiered::TIER;
use crate::lab::Lab;
use crate::lab::problems::Health as _;
use crate::mirror::{await_partition, create, mirror_of, node, source};
use crate::repair::{all_but, consumed, damage, fill};
use crate::tiering::{SETTINGS, chunks, until_local_start};

/// Damages the record at `offset`, and waits until the status names it.
fn lose(target: &mut Lab, offset: i64) {
    target.stop(1);
    damage(target, 1, &[offset]);
    target.start_all();
    target.try_run("log verify --wait", "");
    await_partition(
        target,
        "missing",
        json!([{"partition": 0, "start": offset, "end": offset + 1}]),
    );
}

/// The copy looked complete, and health advised giving the records up.
#[test]
fn a_hole_is_named_and_fetched_again_but_only_from_the_same_topic() {
    let source = node(&[]);
    fill(&source, &[1]);
    let mut target = mirror_of(&source);
    target.run("mirror pause m", "");
    lose(&mut target, 60);
    target.until_problem("replica-damaged", "partition:t-0");
    assert!(!target.health().to_string().contains("skip-lost"));
    target
        .try_run("log repair --skip-lost --yes", "")
        .assert_failed(&["source may have these offsets"]);
    target.run("mirror resume m", "");
    await_partition(&target, "missing", json!([]));
    assert_eq!(consumed(&target), all_but(&[]));

    source.run("topic delete t --yes", "");
    fill(&source, &[1]);
    lose(&mut target, 7);
    target.until_problem("records-lost", "partition:t-0");
}

#[test]
fn a_lost_object_is_named() {
    let source = source();
    let target = node(&SETTINGS);
    target.run(&create(&source, ""), "");
    target.run(TIER, "");
    until_local_start(&target, 1, 2);
    std::fs::remove_file(&chunks(&target)[0]).unwrap();
    target.try_run("remote sweep", "");
    await_partition(
        &target,
        "missing",
        json!([{"partition": 0, "start": 0, "end": 2}]),
    );
}
